//! Invariants 24 and 25: a producer's records are stored once and in order, and it never gets an out-of-order
//! sequence error.

use std::collections::{BTreeMap, BTreeSet};

use ottla_log::{BATCHES_REMEMBERED, Log};
use ottla_protocol::ErrorCode;

use super::exemptions::Exemption;
use super::hold;
use super::records::Record;

/// The last sequence of each producer, and the offset of each write.
#[derive(Debug, Default)]
pub struct Sequences {
    /// By producer id and epoch.
    last: BTreeMap<(i64, i16), i32>,
    writes: BTreeMap<u64, i64>,
    /// The producers whose deleted batches some leader did not know, with that leader's log start offset.
    forgotten: BTreeMap<i64, i64>,
    /// The producers whose first batch was written after the last unclean election.
    recent: BTreeSet<i64>,
}

impl Sequences {
    /// Records an unclean election, which may lose the batches of all producers so far.
    pub fn unclean_election(&mut self) {
        self.recent.clear();
    }

    /// Resets the state to the `kept` records after an unclean election.
    pub fn restart<'a>(&mut self, kept: impl Iterator<Item = &'a Record>) {
        (self.last, self.writes) = Default::default();
        kept.for_each(|record| self.restore(record));
    }

    /// Adds a record without checking it.
    fn restore(&mut self, record: &Record) {
        let (id, epoch, _, last) = record.producer;
        if id >= 0 && record.number > 0 && !self.writes.contains_key(&record.number) {
            self.last.insert((id, epoch), last);
            self.writes.insert(record.number, record.base);
        }
    }

    /// Notes the producers that could retry a deleted batch which a new leader does not know.
    pub fn leader_begins<'a>(&mut self, log: &Log, newest_first: impl Iterator<Item = &'a Record>) {
        let (start, mut counts) = (log.log_start(), BTreeMap::new());
        for record in newest_first.filter(|it| it.producer.0 >= 0 && it.number > 0) {
            let (id, count) = (record.producer.0, counts.entry(record.producer.0).or_insert(0));
            *count += 1;
            let batches = log.producer(id).map_or(&[][..], |entry| entry.batches());
            let is_known = batches.iter().any(|it| it.last_offset + 1 == record.next);
            if *count <= BATCHES_REMEMBERED && record.base < start && !is_known {
                let before = self.forgotten.entry(id).or_default();
                *before = start.max(*before);
            }
        }
    }

    /// Checks a committed record. Coordinators' records have no write number and are skipped. `unclean` is the epoch of the
    /// last unclean election.
    pub fn committed(&mut self, record: &Record, unclean: i32, has_lost_records: bool) {
        let (id, epoch, first, _) = record.producer;
        if id < 0 || record.number == 0 {
            return;
        }
        if let Some(before) = self.writes.get(&record.number) {
            let is_deleted = self.forgotten.get(&id).is_some_and(|start| before < start);
            let is_exempt = Exemption::DeletedBatch.applies(is_deleted);
            hold!(24, is_exempt, "write {} is at {before} and at {}", record.number, record.base);
            return;
        }
        let last = self.last.get(&(id, epoch)).copied();
        let follows = last.is_none_or(|last| first == last + 1);
        // Only a leader that does not know the producer accepts a gap.
        let is_gap_lost = has_lost_records
            && Some(first) > last
            && self.forgotten.contains_key(&id)
            && !self.recent.contains(&id);
        hold!(
            24,
            follows || Exemption::LostSequences.applies(is_gap_lost),
            "sequence {first} of producer {id} follows {last:?} at {}",
            record.base
        );
        if first == 0 && record.epoch >= unclean {
            self.recent.insert(id);
        }
        self.restore(record);
    }

    /// Checks a sequence error that producer `id` received.
    pub fn refused(&self, id: i64, error: ErrorCode, has_lost_records: bool) {
        let is_exempt = Exemption::LostSequences.applies(has_lost_records && !self.recent.contains(&id))
            || Exemption::DeletedBatch.applies(self.forgotten.contains_key(&id));
        hold!(25, is_exempt, "producer {id} received {error:?}, although none of its batches was lost");
    }
}
