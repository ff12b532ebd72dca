//! Invariants 12, 13, 17, 18 and 20: committed records keep their offsets and bytes, cleanly elected leaders
//! have them, and only committed records are acknowledged. After an unclean election, the new leader's log
//! determines what was lost.

use std::collections::BTreeMap;

use ottla_log::{Log, ReadUpTo};
use ottla_records::BatchIter;

use super::hold;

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
    sequences: super::sequences::Sequences,
    /// The epoch of an unclean election whose leader has not started yet.
    open: Option<i32>,
    /// The epoch of the last unclean election; 0 for none.
    unclean: i32,
    /// The highest epoch in which a leader has started.
    newest: i32,
    /// Producer ids and epochs may have been reused, so writes cannot be attributed.
    pub producers_are_unsure: bool,
    /// Set when an older leader committed something.
    pub suspect: Option<i32>,
    /// Compaction removes records, so the losses of an unclean election cannot be determined.
    pub is_compacted: bool,
    /// Whether the log start offset has risen. A new replica does not know the producers of the deleted records.
    pub has_deletions: bool,
}

/// Batches of a log between two offsets.
pub fn read(log: &Log, from: i64, to: i64) -> Vec<Record> {
    let mut found = Vec::new();
    each(log, from, to, |record, _| found.push(record));
    found
}

/// Visits the batches between two offsets, with their bytes.
pub fn each(log: &Log, from: i64, to: i64, mut see: impl FnMut(Record, &[u8])) {
    let mut at = from.max(log.local_log_start());
    while at < to {
        let read =
            log.read(at, 1 << 20, true, ReadUpTo::LogEnd).expect("invariant 17 broken: a log cannot be read");
        let bytes = read.slice.to_vec().expect("invariant 17 broken: a log cannot be read");
        let before = at;
        for batch in BatchIter::verified(&bytes) {
            let Ok(batch) = batch else { break };
            let header = *batch.header();
            at = header.next_offset();
            if header.next_offset() <= from || header.base_offset >= to {
                continue;
            }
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
        }
        assert!(at > before, "invariant 22 broken: no whole batch at {before}");
    }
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

    /// Whether records may have been lost by an election.
    pub fn had_unclean_election(&self) -> bool {
        self.unclean > 0
    }

    /// A leader was elected that may lack records.
    pub fn unclean_election(&mut self, epoch: i32) {
        self.open = Some(epoch);
        self.unclean = epoch;
    }

    /// Checks the log of a new leader.
    pub fn begins(&mut self, epoch: i32, log: &Log) {
        if epoch < self.unclean || epoch < self.newest {
            // This leader learned of its election late and has already been replaced.
            return;
        }
        self.newest = epoch;
        match self.open {
            Some(_) if self.is_compacted => {}
            Some(_) => self.settle_anew(log),
            None => self.complete(log),
        }
    }

    /// Records that a leader has taken back records from tiered storage, which an unclean election had lost.
    pub fn adopted(&mut self, epoch: i32, log: &Log) {
        if epoch >= self.unclean.max(self.newest) {
            self.unclean_election(epoch);
            self.begins(epoch, log);
        }
    }

    /// Truncates the history to the log of an uncleanly elected leader.
    fn settle_anew(&mut self, log: &Log) {
        self.open = None;
        if log.is_tiered() && self.start.max(log.local_log_start()) > 0 {
            // The history restarts at the local records. Invariant 51 covers the remote ones.
            let mut local = read(log, 0, log.log_end()).into_iter();
            let kept = local.rfind(|it| self.records.get(&it.base) == Some(it)).map_or(0, |it| it.next);
            (self.records, self.bytes, self.begins) = Default::default();
            (self.start, self.end) = (log.local_log_start(), log.local_log_start());
            self.sequences.forget();
            return self.committed(self.newest, kept, log);
        }
        let has: BTreeMap<i64, Record> =
            read(log, 0, self.end.min(log.log_end())).into_iter().map(|it| (it.base, it)).collect();
        let lost =
            self.records.iter().find(|(base, record)| has.get(base) != Some(record)).map(|(base, _)| *base);
        if let Some(lost) = lost {
            self.records.split_off(&lost);
            let kept = self.begins.partition_point(|(_, base)| *base < lost);
            self.bytes.truncate(self.begins.get(kept).map_or(self.bytes.len(), |(begin, _)| *begin));
            self.begins.truncate(kept);
            self.end = lost;
        }
        self.sequences.forget();
        for record in self.records.values() {
            self.sequences.restore(record);
        }
    }

    /// Checks that this log has all committed records.
    pub fn complete(&self, log: &Log) {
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
        self.same(log, self.end, 13);
    }

    /// Checks that a log equals the committed records up to `to`.
    pub fn same(&self, log: &Log, to: i64, rule: u32) {
        if self.is_compacted {
            // Invariant 40 checks which records remain.
            for batch in read(log, 0, to) {
                let written = self.records.get(&batch.base);
                let fits = written.is_some_and(|it| it.place() == batch.place());
                assert!(fits, "invariant {rule} broken: {written:?} was committed, but a log has {batch:?}");
            }
            return;
        }
        if self.has_bytes(log, to) {
            return;
        }
        let from = if log.is_tiered() || self.has_deletions {
            self.start.max(log.local_log_start()).min(to)
        } else {
            self.start.min(to)
        };
        let mut has = read(log, from, to).into_iter();
        for record in self.records.range(from..to).map(|(_, record)| record) {
            let other = has.next();
            assert!(
                other.as_ref() == Some(record),
                "invariant {rule} broken: {record:?} was committed, but a log has {other:?}"
            );
        }
    }

    /// The fast path of the comparison: returns true if a log has exactly the committed bytes up to `to`.
    fn has_bytes(&self, log: &Log, to: i64) -> bool {
        let end = self.begins.partition_point(|(_, base)| *base < to);
        let end = self.begins.get(end).map_or(self.bytes.len(), |(begin, _)| *begin);
        let mut at = 0;
        while at < end {
            let next = self.begins.binary_search_by_key(&at, |(begin, _)| *begin);
            let Ok(next) = next.map(|next| self.begins[next].1) else { return false };
            let Ok(read) = log.read(next, 1 << 20, true, ReadUpTo::LogEnd) else { return false };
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
    pub fn committed(&mut self, epoch: i32, high_watermark: i64, log: &Log) {
        if epoch < self.unclean {
            // This leader does not know yet that it was replaced.
            return;
        }
        if self.is_open() && self.is_compacted {
            return;
        }
        if self.is_open() {
            self.newest = self.newest.max(epoch);
            self.settle_anew(log);
        }
        if high_watermark <= self.end {
            return;
        }
        let from = self.end;
        each(log, from, high_watermark, |record, bytes| {
            hold!(12, record.base == self.end, "{record:?} is committed at {}", self.end);
            self.end = record.next;
            if !self.producers_are_unsure && !self.has_deletions {
                self.sequences.committed(&record);
            }
            self.begins.push((self.bytes.len(), record.base));
            self.bytes.extend_from_slice(bytes);
            self.records.insert(record.base, record);
        });
        hold!(19, self.end == high_watermark, "the high watermark {high_watermark} is inside of a batch");
        if epoch < self.newest {
            self.suspect = Some(self.newest);
        }
    }

    /// Checks a write that was acknowledged at offset `base`.
    pub fn acknowledged(&self, epoch: i32, base: i64, number: u64) {
        if epoch < self.unclean || self.is_open() || self.producers_are_unsure || base < self.start {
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
