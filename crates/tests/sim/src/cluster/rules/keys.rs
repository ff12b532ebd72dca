//! Invariant 40: a compacted replica has the latest committed value of every key at its original offset, and
//! exposes no aborted record. Tombstones stay readable for `delete.retention.ms`.

use std::collections::{BTreeMap, BTreeSet};

use ottla_log::{Log, ReadUpTo};
use ottla_records::Record;

use super::exemptions::Exemption;
use super::stored::Stored;
use super::{hold, ledger};
use crate::cluster::reader;

/// The transaction status of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TxnStatus {
    /// Its transaction has not ended.
    Open,
    Committed,
    Aborted,
}

#[derive(Debug)]
struct Line {
    key: Vec<u8>,
    /// `None` for a tombstone.
    value: Option<Vec<u8>>,
    status: TxnStatus,
}

impl Line {
    fn deletes(&self, key: &[u8]) -> bool {
        self.value.is_none() && self.key == key && self.status == TxnStatus::Committed
    }
}

/// All records that are committed in one compacted partition.
#[derive(Debug, Default)]
pub struct Keys {
    /// The first known offset. Earlier records are from before an unclean election that lost some.
    start: i64,
    is_restarted: bool,
    lines: BTreeMap<i64, Line>,
    /// Records of transactions that have not ended, by producer.
    open: BTreeMap<i64, Vec<i64>>,
    /// The start of the first compaction that saw each tombstone, on its node's wall clock.
    met: BTreeMap<i64, i64>,
}

impl Keys {
    /// Forgets all records, and continues at `start`.
    pub fn restart_at(&mut self, start: i64) {
        *self = Keys { start, is_restarted: true, ..Keys::default() };
    }

    /// Applies the newly committed records of a leader's log.
    pub fn committed(&mut self, log: Stored<'_>, from: i64, to: i64) {
        ledger::each_record(log, from, to, |header, record| {
            if let Some(commit) = ledger::end_of_transaction(header, record) {
                let status = if commit { TxnStatus::Committed } else { TxnStatus::Aborted };
                for offset in self.open.remove(&header.producer_id).unwrap_or_default() {
                    self.lines.get_mut(&offset).expect("SIM: it was noted").status = status;
                }
                return;
            }
            let is_open = header.is_transactional();
            if is_open {
                self.open.entry(header.producer_id).or_default().push(record.offset);
            }
            let line = Line {
                key: record.key.expect("SIM: what is compacted has keys").to_vec(),
                value: record.value.map(<[u8]>::to_vec),
                status: if is_open { TxnStatus::Open } else { TxnStatus::Committed },
            };
            self.lines.insert(record.offset, line);
        });
    }

    fn first_open(&self) -> i64 {
        self.open.values().flatten().min().copied().unwrap_or(i64::MAX)
    }

    /// Checks that this log has, for every key, the last value committed below `to` or a newer one.
    ///
    /// Returns the offsets of the visible tombstones.
    pub fn are_in(&self, log: &Log, to: i64, whose: &str) -> BTreeSet<i64> {
        let mut deletions = BTreeSet::new();
        // A newly opened log may expose transactions before their end is known elsewhere.
        let to = to.min(log.last_stable_offset()).min(self.first_open());
        let mut found = BTreeMap::new();
        each_visible(log, |record| {
            let key = record.key.unwrap_or_default();
            let line = self.lines.get(&record.offset);
            let is_it = line.is_some_and(|line| {
                line.status == TxnStatus::Committed
                    && line.key == key
                    && line.value.as_deref() == record.value
            });
            let is_known = (self.start..to).contains(&record.offset);
            hold!(40, is_it || !is_known, "{whose} returns {record:?}, but {line:?} was written");
            match found.get_mut(key) {
                Some(newest) => *newest = record.offset,
                None => drop(found.insert(key.to_vec(), record.offset)),
            }
            if record.value.is_none() {
                deletions.insert(record.offset);
            }
        });
        let mut newest = BTreeMap::new();
        for (offset, line) in self.lines.range(..to).filter(|(_, line)| line.status == TxnStatus::Committed) {
            newest.insert(&line.key, *offset);
        }
        for (key, offset) in newest {
            let seen = found.get(key).copied();
            let fits = match seen {
                Some(seen) => seen >= offset,
                None => self.lines.range(offset..).any(|(_, line)| line.deletes(key)),
            };
            // The replica may have fetched from a log in which the record was already compacted away, or a
            // restart may have lowered its high watermark. Nodes may also have seen a transaction marker that
            // is not committed yet.
            let mut later = self.lines.range(log.last_stable_offset().max(to)..);
            let fits = fits || later.any(|(_, line)| line.status != TxnStatus::Aborted && line.key == *key);
            let key = String::from_utf8_lossy(key);
            hold!(
                40,
                fits,
                "the newest record of {key:?} below {to} is at {offset}, {whose} has {seen:?} in {:?} up to {}",
                log.segments().collect::<Vec<_>>(),
                log.log_end()
            );
        }
        deletions
    }

    /// Returns the offsets of the visible tombstones in a log.
    pub fn deletions(&self, log: &Log) -> BTreeSet<i64> {
        let mut found = BTreeSet::new();
        if self.lines.values().any(|line| line.value.is_none()) {
            each_visible(log, |record| {
                if record.value.is_none() {
                    found.insert(record.offset);
                }
            });
        }
        found
    }

    /// Records that a compaction which started at `since_ms` will see these tombstones.
    pub fn meets(&mut self, deletions: &BTreeSet<i64>, since_ms: i64) {
        for offset in deletions {
            let met = self.met.entry(*offset).or_insert(since_ms);
            *met = (*met).min(since_ms);
        }
    }

    /// Checks that a compaction which started at `since_ms` removed only expired or superseded tombstones.
    /// `there` holds the remaining ones.
    pub fn went(
        &self,
        (before, there): (&BTreeSet<i64>, &BTreeSet<i64>),
        log: &Log,
        since_ms: i64,
        tombstone_ms: i64,
    ) {
        let end = log.last_stable_offset();
        for offset in before.difference(there) {
            // The compaction may have begun with other records at these offsets.
            let is_unknown = self.is_restarted && !self.met.contains_key(offset);
            let line = self.lines.get(offset).filter(|_| !Exemption::NotCompared.applies(is_unknown));
            let Some(line) = line else { continue };
            let mut later = self.lines.range(offset + 1..end.max(offset + 1));
            let is_outdated =
                later.any(|(_, other)| other.status != TxnStatus::Aborted && other.key == line.key);
            let due_ms = self.met.get(offset).map_or(i64::MAX, |met| met + tombstone_ms);
            let key = String::from_utf8_lossy(&line.key);
            hold!(
                40,
                is_outdated || since_ms >= due_ms,
                "the tombstone of {key:?} at {offset} was removed {} ms too early",
                due_ms - since_ms
            );
        }
    }
}

/// Visits the records that a `read_committed` consumer sees in the whole log.
fn each_visible(log: &Log, mut see: impl FnMut(&Record<'_>)) {
    let mut at = log.log_start();
    loop {
        let read = log.read(at, 1 << 20, true, ReadUpTo::LastStableOffset);
        let read = read.expect("invariant 17 broken: a log cannot be read");
        let bytes = read.slice.to_vec().expect("invariant 17 broken: a log cannot be read");
        let aborted = read.aborted.iter().map(|it| (it.producer_id, it.first_offset)).collect();
        let next = reader::visible(&bytes, aborted, at, &mut see);
        if next == at {
            return;
        }
        at = next;
    }
}
