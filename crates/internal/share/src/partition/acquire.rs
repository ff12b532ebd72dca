//! Record acquisition: records awaiting redelivery first, then new records.

use std::sync::Arc;

use ottla_base::mutant;

use super::window::State;
use super::{Settings, SharePartition};

/// The offset range of a record batch in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogBatch {
    /// Its first offset.
    pub first: i64,
    /// Its last offset.
    pub last: i64,
    /// Whether it belongs to an aborted transaction and the group uses `read_committed`.
    pub is_aborted: bool,
}

/// The interpretation of `MaxRecords` (`share.acquire.mode`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AcquireMode {
    /// Acquire whole batches, so the last one may exceed the limit.
    BatchOptimized,
    /// Never exceed the limit.
    RecordLimit,
}

/// The limits of a ShareFetch request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AcquireLimits {
    /// The maximum number of records to acquire.
    pub max_records: i64,
    /// The approximate number of records per acquired range. Ranges end at batch boundaries.
    pub batch_size: i64,
    /// Whether `max_records` is a soft or a hard limit.
    pub mode: AcquireMode,
}

/// A range of records acquired by a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Acquired {
    /// The first offset.
    pub first: i64,
    /// The last offset.
    pub last: i64,
    /// The delivery count, including this delivery.
    pub delivery_count: i16,
}

impl SharePartition {
    /// Acquires for `member` the available records in `batches`, which were read from `fetch_offset`.
    pub fn acquire(
        &mut self,
        now_ms: i64,
        member: &str,
        fetch_offset: i64,
        batches: &[LogBatch],
        limits: AcquireLimits,
        settings: &Settings,
    ) -> Vec<Acquired> {
        let (Some(front), Some(back)) = (batches.first(), batches.last()) else { return Vec::new() };
        self.archive_gap(fetch_offset, front.first - 1);
        let member: Arc<str> = member.into();
        let until_ms = now_ms.saturating_add(settings.lock_ms);
        let mut got: Vec<Acquired> = Vec::new();
        let mut left = limits.max_records;
        let mut at = fetch_offset.max(front.first).max(self.window.start());
        while at <= back.last && left > 0 {
            let is_kept = |state: &State| match state {
                State::Acquired { transition: None, .. } => !mutant::is("given-while-held"),
                state => *state != State::Available,
            };
            let (last, delivery_count, most) = match self.window.at(at) {
                Some((_, run)) if is_kept(&run.state) => {
                    at = run.last + 1;
                    continue;
                }
                Some((_, run)) => {
                    let (first, last) = run.batch.unwrap_or((at, run.last));
                    let most = redelivery_batch_limit(run.delivery_count, last - first + 1, settings);
                    let last = if most.is_some() { self.window.last_alike(run) } else { run.last };
                    (last.min(back.last), run.delivery_count, most)
                }
                // New records, limited below by the in-flight window.
                None => (back.last, 0, None),
            };
            if most.is_some() && !got.is_empty() {
                // Records that failed repeatedly are delivered alone, so that they do not cause others to
                // fail.
                break;
            }
            let is_new = at >= self.window.end();
            let capacity = if is_new { settings.max_in_flight - self.window.width() } else { i64::MAX };
            let count = left.min(capacity);
            if count <= 0 {
                break;
            }
            let last = most.map_or(last, |most| last.min(at + most - 1));
            let last = cut(batches, at, last, count, limits.mode);
            let delivery_count = delivery_count.saturating_add(1);
            let state = State::Acquired { member: member.clone(), until_ms, transition: None };
            if is_new {
                self.window.push(last, state, delivery_count);
            } else {
                for (_, run) in self.window.range_mut(at, last) {
                    (run.state, run.delivery_count) = (state.clone(), delivery_count);
                }
            }
            match got.last_mut() {
                Some(before) if before.last == at - 1 && before.delivery_count == delivery_count => {
                    before.last = last;
                }
                _ => got.push(Acquired { first: at, last, delivery_count }),
            }
            left -= last - at + 1;
            at = last + 1;
            if most.is_some() {
                break;
            }
        }
        if !got.is_empty() {
            self.lock(until_ms);
        }
        let got = self.without_aborted(got, batches);
        self.window.advance();
        let got: Vec<Acquired> =
            got.into_iter().flat_map(|range| divided(range, batches, limits.batch_size)).collect();
        for range in &got {
            for (_, run) in self.window.range_mut(range.first, range.last) {
                run.batch.get_or_insert((range.first, range.last));
            }
        }
        got
    }

    /// Archives an offset range that log compaction has removed.
    fn archive_gap(&mut self, first: i64, last: i64) {
        if first > last {
            return;
        }
        for (_, run) in self.window.range_mut(first, last) {
            if run.state == State::Available {
                run.state = State::Archived;
            }
        }
        if self.window.end() <= last {
            self.window.push(last, State::Archived, 0);
        }
        self.window.advance();
    }

    /// Archives the records of aborted transactions and removes them from the acquired ranges.
    fn without_aborted(&mut self, got: Vec<Acquired>, batches: &[LogBatch]) -> Vec<Acquired> {
        if !batches.iter().any(|batch| batch.is_aborted) {
            return got;
        }
        let mut left = Vec::new();
        for mut range in got {
            for batch in batches.iter().filter(|batch| batch.is_aborted) {
                let (first, last) = (batch.first.max(range.first), batch.last.min(range.last));
                if first > last {
                    continue;
                }
                for (_, run) in self.window.range_mut(first, last) {
                    run.state = State::Archived;
                }
                if range.first < first {
                    left.push(Acquired { last: first - 1, ..range });
                }
                range.first = last + 1;
            }
            if range.first <= range.last {
                left.push(range);
            }
        }
        left
    }
}

/// The most records of a batch of `count` that are redelivered together; `None` for no limit. From half of the delivery limit
/// on, each delivery halves the number, and the last one has a single record, which isolates a record that cannot be processed.
fn redelivery_batch_limit(delivery_count: i16, count: i64, settings: &Settings) -> Option<i64> {
    let limit = settings.delivery_limit;
    let from = (limit + 1) / 2;
    if limit <= 2 || delivery_count < from.max(2) {
        return None;
    }
    if delivery_count >= limit - 1 {
        return Some(1);
    }
    Some((count >> (delivery_count - from.max(2) + 1)).max(1))
}

/// Returns the last offset to acquire for `count` records from `first`, capped at `last`.
fn cut(batches: &[LogBatch], first: i64, last: i64, count: i64, mode: AcquireMode) -> i64 {
    if last - first < count {
        return last;
    }
    let exact = first + count - 1;
    match mode {
        AcquireMode::RecordLimit => exact,
        AcquireMode::BatchOptimized => {
            let at = batches.partition_point(|batch| batch.last < exact);
            batches.get(at).map_or(last, |batch| batch.last.min(last))
        }
    }
}

/// Splits a range at batch boundaries into parts of about `size` records.
fn divided(range: Acquired, batches: &[LogBatch], size: i64) -> Vec<Acquired> {
    if range.last - range.first < size.max(1) {
        return vec![range];
    }
    let mut parts = Vec::new();
    let mut first = range.first;
    for batch in batches {
        if batch.first > range.last {
            break;
        }
        if batch.first - first >= size.max(1) {
            parts.push(Acquired { first, last: batch.first - 1, ..range });
            first = batch.first;
        }
    }
    parts.push(Acquired { first, ..range });
    parts
}
