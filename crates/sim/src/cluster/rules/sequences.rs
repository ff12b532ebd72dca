//! Invariants 24 and 25: a producer's records are stored once and in order, and it never gets an out-of-order
//! sequence error.

use std::collections::BTreeMap;

use ottla_protocol::ErrorCode;

use super::hold;
use super::records::{PartitionHistory, Record};

/// The last sequence of each producer, and the offset of each write.
#[derive(Debug, Default)]
pub struct Sequences {
    /// By producer id and epoch.
    last: BTreeMap<(i64, i16), i32>,
    writes: BTreeMap<u64, i64>,
}

impl Sequences {
    /// Resets the state after records were lost.
    pub fn forget(&mut self) {
        *self = Sequences::default();
    }

    /// Adds a record without checking it.
    pub fn restore(&mut self, record: &Record) {
        let (id, epoch, _, last) = record.producer;
        if id >= 0 && record.number > 0 {
            self.last.insert((id, epoch), last);
            self.writes.insert(record.number, record.base);
        }
    }

    /// Checks a committed record. Coordinators' records have no write number and are skipped.
    pub fn committed(&mut self, record: &Record) {
        let (id, epoch, first, _) = record.producer;
        if id < 0 || record.number == 0 {
            return;
        }
        let before = self.writes.get(&record.number).copied();
        hold!(24, before.is_none(), "write {} is at {before:?} and at {}", record.number, record.base);
        let last = self.last.get(&(id, epoch)).copied();
        let follows = last.is_none_or(|last| first == last + 1);
        hold!(24, follows, "sequence {first} of producer {id} follows {last:?} at {}", record.base);
        self.restore(record);
    }
}

/// Checks that a sequence error can be explained by an unclean election or by deleted records.
pub fn refused(history: Option<&PartitionHistory>, error: ErrorCode) {
    let lost = history.is_some_and(|it| it.had_unclean_election() || it.has_deletions);
    hold!(25, lost, "an idempotent producer received {error:?} without an unclean election");
}
