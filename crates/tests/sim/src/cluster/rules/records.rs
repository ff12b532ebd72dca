//! Invariants 12, 13, 17, 18 and 20: committed records keep their offsets and bytes, cleanly elected leaders
//! have them, and only committed records are acknowledged. After an unclean election, the new leader's log
//! determines what was lost.

use std::collections::BTreeMap;

use ottla_log::{Log, ReadUpTo};

use super::deletions::Deletions;
use super::exemptions::Exemption;
use super::hold;
use super::sequences::Sequences;
use super::stored::Stored;
use crate::cluster::partition::Partition;

/// A committed batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    pub base: i64,
    pub next: i64,
    pub epoch: i32,
    /// The number of the write that produced it.
    pub number: u64,
    /// Id, epoch, first and last sequence.
    pub producer: (i64, i16, i32, i32),
    pub crc: u32,
}

impl Record {
    /// Returns the fields that compaction preserves.
    fn place(&self) -> (i64, i64, i32, (i64, i16, i32, i32)) {
        (self.base, self.next, self.epoch, self.producer)
    }
}

/// The committed records of one partition.
#[derive(Debug, Default)]
pub struct PartitionHistory {
    records: BTreeMap<i64, Record>,
    /// The batches as stored in a log. `begins` has each batch's position and base offset.
    bytes: Vec<u8>,
    begins: Vec<(usize, i64)>,
    /// The first offset of `records`.
    start: i64,
    end: i64,
    pub sequences: Sequences,
    pub deletions: Deletions,
    /// The epoch of an unclean election whose leader has not started yet.
    open: Option<i32>,
    /// The epoch of the last unclean election; 0 for none.
    unclean: i32,
    /// The committed end offset at that election, and the epoch of the last leader before it.
    replaced_end: i64,
    replaced_epoch: i32,
    /// The log end offset of the leader that it elected. A follower may know that more of it was committed.
    inherited_end: i64,
    /// Whether an unclean election has lost committed records, or may have.
    has_lost_records: bool,
    /// The highest epoch in which a leader has started.
    newest: i32,
    /// Producer ids and epochs may have been reused, so writes cannot be attributed.
    pub producers_are_unsure: bool,
    /// Set when an older leader committed something.
    pub suspect: Option<i32>,
    /// Whether compaction removes records.
    pub is_compacted: bool,
    /// Whether invariant 52 checks the log start offset, instead of 70.
    pub is_tiered: bool,
}

/// Batches of a log between two offsets.
pub fn read<'a>(log: impl Into<Stored<'a>>, from: i64, to: i64) -> Vec<Record> {
    let mut found = Vec::new();
    each(log, from, to, |record, _| found.push(record));
    found
}

/// Visits the batches between two offsets, with their bytes.
pub fn each<'a>(log: impl Into<Stored<'a>>, from: i64, to: i64, mut see: impl FnMut(Record, &[u8])) {
    log.into().each(from, to, |batch| {
        let header = batch.header();
        let record = Record {
            base: header.base_offset,
            next: header.next_offset(),
            epoch: header.partition_leader_epoch,
            number: number(&batch.body()[..batch.body().len().min(40)]),
            producer: (
                header.producer_id,
                header.producer_epoch,
                header.base_sequence,
                header.last_sequence(),
            ),
            crc: header.crc,
        };
        see(record, batch.bytes());
    });
}

/// Parses the write's number, between `#` and `.` at the start of the first record's value.
fn number(body: &[u8]) -> u64 {
    // The lengths before the value are zigzag-encoded and even, so none of them equals `#`.
    let value = body.splitn(2, |byte| *byte == b'#').nth(1).unwrap_or_default();
    let digits = value.split(|byte| *byte == b'.').next().unwrap_or_default();
    std::str::from_utf8(digits).ok().and_then(|digits| digits.parse().ok()).unwrap_or(0)
}

impl PartitionHistory {
    /// Returns the committed end offset.
    pub fn end(&self) -> i64 {
        self.end
    }

    /// Returns true while the losses of an unclean election are unknown.
    pub fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// Returns the first offset of the known records.
    pub fn start(&self) -> i64 {
        self.start
    }

    /// Whether a leader was elected that was in neither the ISR nor the ELR.
    pub fn had_unclean_election(&self) -> bool {
        self.unclean > 0
    }

    /// Whether such an election has lost committed records.
    pub fn has_lost_records(&self) -> bool {
        self.has_lost_records
    }

    /// Whether an unclean election has replaced the leader of `epoch`.
    pub fn is_replaced(&self, epoch: i32) -> bool {
        Exemption::UncleanElection.applies(epoch < self.unclean)
    }

    /// Whether a replica's log has been compared with a leader's since its restart and the last unclean election.
    pub fn is_compared(&self, partition: &Partition) -> bool {
        !Exemption::NotCompared.applies(self.is_open() || partition.compared_in < Some(self.unclean))
    }

    /// Returns the highest high watermark that a compared replica may have.
    pub fn highest_watermark(&self) -> i64 {
        self.end.max(self.inherited_end)
    }

    /// A leader was elected that may lack records.
    pub fn unclean_election(&mut self, epoch: i32) {
        self.open = Some(epoch);
        self.unclean = epoch;
        self.sequences.unclean_election();
        (self.replaced_end, self.replaced_epoch) = (self.end, self.newest);
    }

    /// Notes which producers a new leader knows.
    pub fn leads(&mut self, log: &Log) {
        if log.log_start() > 0 {
            self.sequences.leader_begins(log, self.records.values().rev());
        }
    }

    /// Checks the log of a new leader.
    pub fn begins(&mut self, epoch: i32, leader: &Partition) {
        if self.is_replaced(epoch) || epoch < self.newest {
            // This leader learned of its election late and has already been replaced.
            return;
        }
        self.newest = epoch;
        match self.open {
            Some(_) => self.settle_anew(leader),
            None => self.complete(leader),
        }
    }

    /// Records that a leader takes back records from tiered storage, which an unclean election had lost.
    pub fn adopts(&mut self, epoch: i32) {
        if epoch >= self.unclean.max(self.newest) {
            self.unclean_election(epoch);
        }
    }

    /// Replaces the history with the log of an uncleanly elected leader. Every later member of the ISR has all of that log.
    fn settle_anew(&mut self, leader: &Partition) {
        let log = leader.log();
        // The markers of an adoption and the batch after a gap are appended at once, but are committed like other records.
        let own = log.epochs().iter().find(|it| it.epoch >= self.newest);
        let inherited = own.map_or(log.log_end(), |it| it.start_offset.max(log.high_watermark()));
        (self.open, self.inherited_end) = (None, inherited);
        self.deletions.unclean_leader(log);
        let local = read(leader, 0, inherited);
        // An offset and a leader epoch identify a batch and all batches before it.
        let is_known =
            |it: &&Record| self.records.get(&it.base).is_some_and(|known| known.place() == it.place());
        let shared_end = local.iter().rfind(is_known).map(|it| it.next);
        self.has_lost_records |=
            shared_end.unwrap_or(0) < self.end || (shared_end.is_none() && log.local_log_start() > 0);
        // Records that a later leader did not have contradict what it served, just as lost ones do.
        self.has_lost_records |= local.iter().any(|it| it.next > self.end && it.epoch < self.replaced_epoch);
        if self.has_lost_records {
            match shared_end {
                // Compaction may have removed some of the unknown records, so the history restarts after them.
                _ if self.is_compacted => self.restart_at(inherited),
                Some(end) => self.truncate(end),
                None => self.restart_at(local.first().map_or(inherited, |it| it.base)),
            }
            each(leader, self.end, inherited, |record, bytes| self.push(record, bytes));
        }
        self.sequences.restart(self.records.values());
    }

    fn restart_at(&mut self, offset: i64) {
        self.truncate(0);
        (self.start, self.end) = (offset, offset);
    }

    fn truncate(&mut self, end: i64) {
        self.records.split_off(&end);
        let kept = self.begins.partition_point(|(_, base)| *base < end);
        self.bytes.truncate(self.begins.get(kept).map_or(self.bytes.len(), |(begin, _)| *begin));
        self.begins.truncate(kept);
        self.end = end;
    }

    fn push(&mut self, record: Record, bytes: &[u8]) {
        hold!(12, record.base == self.end, "{record:?} is committed at {}", self.end);
        self.end = record.next;
        self.begins.push((self.bytes.len(), record.base));
        self.bytes.extend_from_slice(bytes);
        self.records.insert(record.base, record);
    }

    /// Checks that a log has deleted no committed record without a decision.
    pub fn check_start(&self, log: &Log) {
        if !self.is_tiered && !self.is_compacted {
            let (start, end) = (log.log_start(), self.highest_watermark());
            hold!(
                70,
                start <= end,
                "{} starts at {start}, after the committed offset {end}",
                log.path().display()
            );
            self.deletions.check_kept(log, self.records.values());
        }
    }

    /// Checks that this log has all committed records.
    pub fn complete(&self, partition: &Partition) {
        let log = partition.log();
        if self.is_open() {
            return;
        }
        hold!(
            13,
            log.log_end() >= self.end,
            "a log ends at {}, below the committed offset {}",
            log.log_end(),
            self.end
        );
        self.deletions.check_deleted(log);
        self.same(partition, self.end, 13);
    }

    /// Checks that a log equals the committed records up to `to`.
    pub fn same(&self, partition: &Partition, to: i64, rule: u32) {
        let log = partition.log();
        if log.is_damaged() && partition.original.is_none() {
            // Without its recovery point, a log takes a torn segment for a damaged one. It is compared after its repair.
            return;
        }
        if self.is_compacted {
            // Invariant 40 checks which records remain.
            for batch in read(partition, self.start, to) {
                let written = self.records.get(&batch.base);
                let fits = written.is_some_and(|it| it.place() == batch.place());
                assert!(fits, "invariant {rule} broken: {written:?} was committed, but a log has {batch:?}");
            }
            return;
        }
        self.check_start(log);
        let from = self.start.max(log.local_log_start());
        if from >= to {
            return;
        }
        // The log may start inside a batch.
        let first = self.begins.partition_point(|(_, base)| *base <= from).saturating_sub(1);
        if partition.is_sound() && self.has_bytes(log, first, to) {
            return;
        }
        let mut has = read(partition, from, to).into_iter();
        for record in self.records.range(..to).map(|(_, record)| record).filter(|it| it.next > from) {
            let other = has.next();
            assert!(
                other.as_ref() == Some(record),
                "invariant {rule} broken: {record:?} was committed, but a log has {other:?}"
            );
        }
    }

    /// The fast path of the comparison: returns true if a log has exactly the committed bytes from the batch with the index
    /// `first` up to the offset `to`.
    fn has_bytes(&self, log: &Log, first: usize, to: i64) -> bool {
        let end = self.begins.partition_point(|(_, base)| *base < to);
        let end = self.begins.get(end).map_or(self.bytes.len(), |(begin, _)| *begin);
        let mut at = self.begins.get(first).map_or(end, |(begin, _)| *begin);
        while at < end {
            let next = self.begins.binary_search_by_key(&at, |(begin, _)| *begin);
            let Ok(next) = next.map(|next| self.begins[next].1) else { return false };
            let Ok(read) = log.read(next.max(log.local_log_start()), 1 << 20, true, ReadUpTo::LogEnd) else {
                return false;
            };
            let Ok(bytes) = read.slice.to_vec() else { return false };
            let len = bytes.len().min(end - at);
            if len == 0 || bytes[..len] != self.bytes[at..at + len] {
                return false;
            }
            at += len;
        }
        true
    }

    /// Records a leader's new high watermark.
    pub fn committed(&mut self, epoch: i32, high_watermark: i64, leader: &Partition) {
        if self.is_replaced(epoch) {
            // This leader does not know yet that it was replaced.
            self.has_lost_records |= high_watermark > self.replaced_end;
            return;
        }
        if self.is_open() {
            self.newest = self.newest.max(epoch);
            self.settle_anew(leader);
        }
        if high_watermark <= self.end {
            return;
        }
        let from = self.end;
        each(leader, from, high_watermark, |record, bytes| {
            if !Exemption::LostCoordinatorState.applies(self.producers_are_unsure) {
                self.sequences.committed(&record, self.unclean, self.has_lost_records);
            }
            self.push(record, bytes);
        });
        hold!(19, self.end == high_watermark, "the high watermark {high_watermark} is inside of a batch");
        if epoch < self.newest {
            self.suspect = Some(self.newest);
        }
    }

    /// Checks a write that was acknowledged at offset `base`.
    pub fn acknowledged(&self, epoch: i32, base: i64, number: u64) {
        // A retry may be acknowledged at an offset from before the known history.
        if self.is_replaced(epoch)
            || Exemption::UncleanElection.applies(self.is_open() || base < self.start)
            || Exemption::LostCoordinatorState.applies(self.producers_are_unsure)
        {
            return;
        }
        let found = self.records.get(&base).map(|record| record.number);
        hold!(
            18,
            found == Some(number),
            "write {number} was acknowledged at {base}, but {found:?} is committed there"
        );
    }
}
