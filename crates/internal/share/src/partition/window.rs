//! The in-flight window between the start and end offsets, stored as runs of records with the same state.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::DeadLetterCause;
use crate::state_batch::DeliveryState;

/// The state of an in-flight record (Kafka's `RecordState`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum State {
    /// It can be acquired.
    Available,
    /// A member has acquired it.
    Acquired {
        member: Arc<str>,
        /// The lock deadline, on the monotonic clock.
        until_ms: i64,
        /// The state it enters when the pending write completes. It cannot be acknowledged again until then.
        transition: Option<NextState>,
    },
    Acknowledged,
    /// It is being written to the dead-letter queue, with the reason if known. It cannot be acquired.
    Archiving(Option<DeadLetterCause>),
    Archived,
}

/// The state that acquired records move to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum NextState {
    Available,
    Acknowledged,
    Archiving(DeadLetterCause),
    Archived,
}

impl NextState {
    pub(super) fn delivery_state(self) -> DeliveryState {
        match self {
            NextState::Available => DeliveryState::Available,
            NextState::Acknowledged => DeliveryState::Acknowledged,
            NextState::Archiving(_) => DeliveryState::Archiving,
            NextState::Archived => DeliveryState::Archived,
        }
    }

    fn is_over(self) -> bool {
        matches!(self, NextState::Acknowledged | NextState::Archived)
    }
}

impl From<NextState> for State {
    fn from(next: NextState) -> State {
        match next {
            NextState::Available => State::Available,
            NextState::Acknowledged => State::Acknowledged,
            NextState::Archiving(cause) => State::Archiving(Some(cause)),
            NextState::Archived => State::Archived,
        }
    }
}

/// Consecutive records with the same state and delivery count.
#[derive(Debug, Clone)]
pub(super) struct Run {
    pub(super) last: i64,
    pub(super) state: State,
    pub(super) delivery_count: i16,
    /// The offsets of the batch in which these records were first acquired, or read from the stored state. Redeliveries are
    /// throttled to a fraction of its size.
    pub(super) batch: Option<(i64, i64)>,
}

impl Run {
    fn is_finished(&self) -> bool {
        matches!(self.state, State::Acknowledged | State::Archived)
    }
}

/// The in-flight records. Every offset in `start..end` is in exactly one run.
#[derive(Debug)]
pub(super) struct Window {
    start: i64,
    end: i64,
    runs: BTreeMap<i64, Run>,
}

impl Window {
    pub(super) fn new(start: i64) -> Window {
        Window { start, end: start, runs: BTreeMap::new() }
    }

    pub(super) fn start(&self) -> i64 {
        self.start
    }

    pub(super) fn end(&self) -> i64 {
        self.end
    }

    pub(super) fn width(&self) -> i64 {
        self.end - self.start
    }

    pub(super) fn runs(&self) -> impl Iterator<Item = (i64, &Run)> {
        self.runs.iter().map(|(first, run)| (*first, run))
    }

    pub(super) fn runs_mut(&mut self) -> impl Iterator<Item = (i64, &mut Run)> {
        self.runs.iter_mut().map(|(first, run)| (*first, run))
    }

    /// The run that has this offset, and where it begins.
    pub(super) fn at(&self, offset: i64) -> Option<(i64, &Run)> {
        let (first, run) = self.runs.range(..=offset).next_back()?;
        (run.last >= offset).then_some((*first, run))
    }

    /// Splits the runs at the range's bounds and returns those inside it.
    pub(super) fn range_mut(&mut self, first: i64, last: i64) -> impl Iterator<Item = (i64, &mut Run)> {
        let first = first.max(self.start);
        let last = last.min(self.end - 1);
        if first <= last {
            self.split(first);
            self.split(last + 1);
        }
        let last = last.max(first - 1);
        self.runs.range_mut(first..last + 1).map(|(first, run)| (*first, run))
    }

    /// The last offset of the records from `run` on that have its state, delivery count and batch.
    pub(super) fn last_alike(&self, run: &Run) -> i64 {
        let is_alike = |next: &&Run| {
            next.state == run.state && next.delivery_count == run.delivery_count && next.batch == run.batch
        };
        let following = self.runs.range(run.last + 1..).map(|(_, next)| next);
        following.take_while(is_alike).last().map_or(run.last, |next| next.last)
    }

    /// Splits the run containing `offset`, so that a run starts there.
    fn split(&mut self, offset: i64) {
        if let Some((_, run)) = self.runs.range_mut(..offset).next_back()
            && run.last >= offset
        {
            let right = run.clone();
            run.last = offset - 1;
            self.runs.insert(offset, right);
        }
    }

    /// Extends the window to `last` with a new run.
    pub(super) fn push(&mut self, last: i64, state: State, delivery_count: i16) {
        assert!(last >= self.end, "SHARE-2 the window ends at {} and grows to {last}", self.end);
        let batch = (delivery_count > 0 && state == State::Available).then_some((self.end, last));
        self.runs.insert(self.end, Run { last, state, delivery_count, batch });
        self.end = last + 1;
    }

    /// Advances the start offset past complete records.
    pub(super) fn advance(&mut self) {
        while let Some(first) = self.runs.first_entry() {
            if !first.get().is_finished() {
                return;
            }
            self.start = first.remove().last + 1;
        }
        self.start = self.end;
    }

    /// Drops everything before `start`.
    pub(super) fn cut(&mut self, start: i64) {
        if start >= self.end {
            *self = Window::new(start);
            return;
        }
        self.split(start);
        self.runs = self.runs.split_off(&start);
        self.start = start;
        self.advance();
    }

    /// Counts the complete records, including those that complete with a pending write.
    pub(super) fn finished(&self) -> i32 {
        let is_done = |run: &Run| match run.state {
            State::Acquired { transition: Some(transition), .. } => transition.is_over(),
            _ => run.is_finished(),
        };
        let done: i64 =
            self.runs().filter(|(_, run)| is_done(run)).map(|(first, run)| run.last - first + 1).sum();
        i32::try_from(done).unwrap_or(i32::MAX)
    }
}
