//! The follower state machine: decides what to fetch and how to apply each response to the local log.

mod offsets;
mod response;
mod truncation;

pub use offsets::OffsetsError;
pub use response::{Advance, Append, AppendFailure, FetchError, FetchResult, Step};

use ottla_base::ids::{LeaderEpoch, Offset};
use ottla_base::mutant;

use crate::{BrokerId, invariants};

/// The follower's configuration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// `replica.fetch.backoff.ms`: how long to wait after an error.
    pub fetch_backoff_ms: i64,
}

/// The bounds of the local log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogEnds {
    /// The log start offset.
    pub start: Offset,
    /// The log end offset.
    pub end: Offset,
    /// The latest epoch in the leader epoch cache, or `None` if the cache is empty.
    pub last_epoch: Option<LeaderEpoch>,
}

/// The follower's next action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Send a Fetch request.
    Fetch(Fetch),
    /// Send a ListOffsets request and pass the response to [`Follower::handle_list_offsets_response`].
    AskOffset(OffsetQuery),
    /// Truncate the local log, then call [`Follower::truncated`].
    Truncate {
        /// The new log end.
        to: Offset,
    },
    /// Back off.
    Wait {
        /// The end of the backoff, in ms.
        until_ms: i64,
    },
    /// Do nothing until a new leader epoch arrives or the log is repaired.
    Stopped(Failure),
}

/// One partition of a Fetch request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fetch {
    /// The leader epoch known to the follower (CurrentLeaderEpoch).
    pub leader_epoch: LeaderEpoch,
    /// The fetch offset, which is the follower's log end offset.
    pub offset: Offset,
    /// The epoch of the follower's last record (LastFetchedEpoch; `None` is -1 on the wire).
    pub last_epoch: Option<LeaderEpoch>,
    /// The follower's log start offset.
    pub log_start: Offset,
    /// The follower's high watermark (Fetch v18).
    pub high_watermark: Offset,
}

impl Fetch {
    /// The log start offset that marks a [comparison](Fetch::comparison).
    const COMPARISON: Offset = -2;

    /// Returns a request for batches that the follower already has, in order to compare them. It does not count as progress.
    #[must_use]
    pub fn comparison(self, offset: Offset) -> Fetch {
        Fetch { offset, last_epoch: None, log_start: Fetch::COMPARISON, ..self }
    }

    /// Returns whether this is a [comparison](Fetch::comparison).
    #[inline]
    pub fn is_comparison(&self) -> bool {
        self.log_start == Fetch::COMPARISON
    }
}

/// One partition of a follower's ListOffsets request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetQuery {
    /// The leader epoch known to the follower (CurrentLeaderEpoch).
    pub leader_epoch: LeaderEpoch,
    /// The offset to look up.
    pub which: LeaderOffset,
}

/// An end of the leader's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaderOffset {
    /// The log end offset: ListOffsets with timestamp -1, sent as a replica.
    Latest,
    /// The log start: timestamp -2.
    Earliest,
}

/// The reason why a follower stopped fetching.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The leader has a newer leader epoch, which a later metadata image will bring.
    Fenced,
    /// The local log could not be written.
    Storage,
    /// The fetched records do not continue the local log.
    Unexpected,
}

/// The follower's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    /// Fetching normally.
    Fetching,
    /// Must truncate to this offset before fetching.
    Truncating(Offset),
    /// Looking up the leader's offsets after OFFSET_OUT_OF_RANGE. Holds the leader's log end offset once it
    /// is known.
    OutOfRange(Option<Offset>),
    /// Stopped by a failure.
    Failed(Failure),
}

/// The state of a follower in one leader epoch. Create a new one for each epoch.
///
/// Call [`Follower::next`], do what it returns and report the result. Apply each returned [`Step`] to the log
/// before the next call. No method blocks.
#[derive(Debug)]
pub struct Follower {
    leader: BrokerId,
    leader_epoch: LeaderEpoch,
    settings: Settings,
    log: LogEnds,
    high_watermark: Offset,
    state: State,
    delayed_until: Option<i64>,
    /// The high watermark in the leader's last response.
    leader_watermark: Option<Offset>,
    appending: Option<Append>,
    /// The log may start at this offset or before it; see [`Follower::is_start_unverified`].
    verified_start: Offset,
}

impl Follower {
    /// Starts following `leader` from the local log end offset. `high_watermark` is the last known one.
    ///
    /// A log without leader epochs cannot be compared with the leader's, so it is first truncated to the high
    /// watermark.
    pub fn new(
        leader: BrokerId,
        leader_epoch: LeaderEpoch,
        settings: Settings,
        log: LogEnds,
        high_watermark: Offset,
    ) -> Follower {
        let high_watermark = high_watermark.min(log.end).max(log.start);
        invariants::watermark_is_inside(log.start, high_watermark, log.end);
        let must_truncate = log.last_epoch.is_none() || mutant::is("cut-to-watermark");
        let must_truncate = must_truncate && high_watermark < log.end;
        Follower {
            leader,
            leader_epoch,
            settings,
            log,
            high_watermark,
            state: if must_truncate { State::Truncating(high_watermark) } else { State::Fetching },
            delayed_until: None,
            leader_watermark: None,
            appending: None,
            verified_start: 0,
        }
    }

    /// Returns the next action. It changes no state, so it returns the same request until the response is
    /// handled.
    pub fn next(&self, now_ms: i64) -> Next {
        if let State::Failed(failure) = self.state {
            return Next::Stopped(failure);
        }
        if let Some(until_ms) = self.delayed_until.filter(|until| *until > now_ms) {
            return Next::Wait { until_ms };
        }
        let query_offset = |which| Next::AskOffset(OffsetQuery { leader_epoch: self.leader_epoch, which });
        match self.state {
            State::Truncating(to) => Next::Truncate { to },
            State::OutOfRange(None) => query_offset(LeaderOffset::Latest),
            State::OutOfRange(Some(_)) => query_offset(LeaderOffset::Earliest),
            State::Fetching | State::Failed(_) => Next::Fetch(self.fetch()),
        }
    }

    fn fetch(&self) -> Fetch {
        Fetch {
            leader_epoch: self.leader_epoch,
            offset: self.log.end,
            last_epoch: self.log.last_epoch,
            log_start: self.log.start,
            high_watermark: self.high_watermark,
        }
    }

    /// Starts the fetch backoff. Call it also when a request gets no response.
    pub fn delay(&mut self, now_ms: i64) {
        // Without any backoff, a failing truncation would be retried in a busy loop.
        self.delayed_until = Some(now_ms.saturating_add(self.settings.fetch_backoff_ms.max(1)));
    }

    fn fail(&mut self, failure: Failure) {
        self.state = State::Failed(failure);
        self.appending = None;
    }

    /// Returns the leader's broker id.
    pub fn leader(&self) -> BrokerId {
        self.leader
    }

    /// Returns the leader epoch.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    /// Returns the current state.
    pub fn state(&self) -> State {
        self.state
    }

    /// Returns the end of the backoff after an error, in ms.
    pub fn delayed_until(&self) -> Option<i64> {
        self.delayed_until
    }

    /// Returns the bounds of the local log.
    pub fn log(&self) -> LogEnds {
        self.log
    }

    /// Returns the local high watermark: the leader's, capped at the local log end offset.
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// Returns how far the log end offset is behind the leader's high watermark, or `None` before the first
    /// response.
    pub fn lag(&self) -> Option<i64> {
        self.leader_watermark.map(|committed| (committed - self.log.end).max(0))
    }

    /// Records that retention raised the local log start offset. The high watermark is raised to at least
    /// that.
    pub fn log_start_raised(&mut self, log_start: Offset) {
        self.log.start = self.log.start.max(log_start);
        self.log.end = self.log.end.max(self.log.start);
        self.high_watermark = self.high_watermark.max(self.log.start);
    }
}
