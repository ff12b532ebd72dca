//! Records for a member: those that wait to be handed out again first, then what was never handed out.

use std::sync::Arc;

use ottla_records::mutant;

use super::window::State;
use super::{Settings, SharePartition};

/// A batch of the log, as far as it matters here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogBatch {
    /// Its first offset.
    pub first: i64,
    /// Its last offset.
    pub last: i64,
    /// Whether it belongs to a transaction that was aborted, and the group reads what is committed.
    pub is_aborted: bool,
}

/// How `MaxRecords` is meant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AcquireMode {
    /// Batches are not torn: the last one may go beyond it.
    BatchOptimized,
    /// There are never more.
    RecordLimit,
}

/// What a member asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Wanted {
    /// So many records.
    pub max_records: i64,
    /// So many records in each range, nearly: ranges end with batches of the log.
    pub batch_size: i64,
    /// How the number is meant.
    pub mode: AcquireMode,
}

/// Records that a member has from now on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Acquired {
    /// The first offset.
    pub first: i64,
    /// The last offset.
    pub last: i64,
    /// How often they were handed out, this time included.
    pub delivery_count: i16,
}

impl SharePartition {
    /// Gives `member` what it may have of `batches`, which were read from `fetch_offset` on.
    pub fn acquire(
        &mut self,
        now_ms: i64,
        member: &str,
        fetch_offset: i64,
        batches: &[LogBatch],
        wanted: Wanted,
        settings: &Settings,
    ) -> Vec<Acquired> {
        let (Some(front), Some(back)) = (batches.first(), batches.last()) else { return Vec::new() };
        self.pass_over(fetch_offset, front.first - 1);
        let member: Arc<str> = member.into();
        let until_ms = now_ms.saturating_add(settings.lock_ms);
        let mut got: Vec<Acquired> = Vec::new();
        let mut left = wanted.max_records;
        let mut at = fetch_offset.max(front.first).max(self.window.start());
        while at <= back.last && left > 0 {
            let is_kept = |state: &State| match state {
                State::Acquired { settles: None, .. } => !mutant::is("given-while-held"),
                state => *state != State::Available,
            };
            let (last, delivery_count, most) = match self.window.at(at) {
                Some((_, run)) if is_kept(&run.state) => {
                    at = run.last + 1;
                    continue;
                }
                Some((_, run)) => {
                    let (first, last) = run.batch.unwrap_or((at, run.last));
                    let most = most_together(run.delivery_count, last - first + 1, settings);
                    let last = if most.is_some() { self.window.last_alike(run) } else { run.last };
                    (last.min(back.last), run.delivery_count, most)
                }
                // What is new has room as long as the window is not too wide.
                None => (back.last, 0, None),
            };
            if most.is_some() && !got.is_empty() {
                // What has failed its members before is not to take others along.
                break;
            }
            let is_new = at >= self.window.end();
            let room = if is_new { settings.max_in_flight - self.window.width() } else { i64::MAX };
            let count = left.min(room);
            if count <= 0 {
                break;
            }
            let last = most.map_or(last, |most| last.min(at + most - 1));
            let last = cut(batches, at, last, count, wanted.mode);
            let delivery_count = delivery_count.saturating_add(1);
            let state = State::Acquired { member: member.clone(), until_ms, settles: None };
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
            got.into_iter().flat_map(|range| divided(range, batches, wanted.batch_size)).collect();
        for range in &got {
            for (_, run) in self.window.range_mut(range.first, range.last) {
                run.batch.get_or_insert((range.first, range.last));
            }
        }
        got
    }

    /// There are no records between these offsets any more: the log was compacted.
    fn pass_over(&mut self, first: i64, last: i64) {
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

    /// Gives up what belongs to aborted transactions, and leaves it out.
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
fn most_together(delivery_count: i16, count: i64, settings: &Settings) -> Option<i64> {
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

/// The last offset of `count` records from `first` on, at most `last`.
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

/// A range in parts of `size` records or a little more, each of which ends with a batch of the log.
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
