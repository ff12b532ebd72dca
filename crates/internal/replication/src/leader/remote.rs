//! The leader's view of a follower, derived from its fetches (Kafka's `ReplicaState`).

use ottla_base::ids::Offset;

use crate::{BrokerEpoch, BrokerId};

/// The time of an event that never happened.
const NEVER: i64 = i64::MIN;

/// The leader's view of one follower.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remote {
    pub(super) id: BrokerId,
    pub(super) log_end: Option<Offset>,
    pub(super) log_start: Option<Offset>,
    pub(super) broker_epoch: Option<BrokerEpoch>,
    /// The leader's log end offset at the last fetch (the highest seen).
    last_fetch_leader_end: Offset,
    last_fetch_ms: i64,
    last_caught_up_ms: i64,
    sent_watermark: Offset,
}

impl Remote {
    /// An ISR member starts as caught up at `now_ms`; other followers must catch up first.
    pub(super) fn new(id: BrokerId, in_sync: bool, now_ms: i64) -> Remote {
        Remote {
            id,
            log_end: None,
            log_start: None,
            broker_epoch: None,
            last_fetch_leader_end: Offset::MAX,
            last_fetch_ms: NEVER,
            last_caught_up_ms: if in_sync { now_ms } else { NEVER },
            sent_watermark: -1,
        }
    }

    /// Starts a new epoch of the same leader. The follower keeps its offsets, and its lag timer restarts if
    /// it is in the ISR. Fetches of earlier epochs do not count towards rejoining the ISR.
    pub(super) fn begin_epoch(&mut self, in_sync: bool, leader_end: Offset, now_ms: i64) {
        let time = if in_sync { now_ms } else { NEVER };
        (self.last_fetch_ms, self.last_caught_up_ms) = (time, time);
        self.last_fetch_leader_end = leader_end;
    }

    /// Records a fetch at `fetch_offset` while the leader's log ended at `leader_end`.
    ///
    /// A follower that fetches at the log end offset is caught up now. One that has reached the log end
    /// offset of its previous fetch was caught up at the time of that fetch. A follower that is always one
    /// batch behind therefore stays in sync.
    pub(super) fn fetched(
        &mut self,
        fetch_offset: Offset,
        log_start: Offset,
        broker_epoch: BrokerEpoch,
        leader_end: Offset,
        now_ms: i64,
    ) {
        let seen = self.last_fetch_leader_end;
        if fetch_offset >= leader_end {
            self.last_caught_up_ms = self.last_caught_up_ms.max(now_ms);
        } else if fetch_offset >= seen {
            self.last_caught_up_ms = self.last_caught_up_ms.max(self.last_fetch_ms);
        }
        // The first fetch has no previous log end offset to compare with.
        self.last_fetch_leader_end = if seen == Offset::MAX { leader_end } else { seen.max(leader_end) };
        self.last_fetch_ms = now_ms;
        self.log_end = Some(fetch_offset);
        self.log_start = Some(log_start);
        self.broker_epoch = Some(broker_epoch);
    }

    /// Returns whether the follower is at the log end offset and was last recorded as caught up before
    /// `since_ms`.
    pub(super) fn is_idle_at(&self, leader_end: Offset, since_ms: i64) -> bool {
        self.log_end == Some(leader_end)
            && self.last_caught_up_ms != NEVER
            && self.last_caught_up_ms < since_ms
    }

    /// Records that the follower stopped fetching. It stays in sync only until the next append.
    pub(super) fn left(&mut self) {
        self.last_caught_up_ms = NEVER;
    }

    /// Records that the follower was still at the log end offset when its broker fetched at `at_ms`.
    pub(super) fn record_idle_fetch(&mut self, at_ms: i64) {
        self.last_caught_up_ms = self.last_caught_up_ms.max(at_ms);
        self.last_fetch_ms = self.last_fetch_ms.max(at_ms);
    }

    /// Returns whether the follower is at the log end offset, or was within the last `lag_ms`.
    pub fn is_caught_up(&self, leader_end: Offset, now_ms: i64, lag_ms: i64) -> bool {
        self.log_end == Some(leader_end)
            || (self.last_caught_up_ms != NEVER && now_ms.saturating_sub(self.last_caught_up_ms) <= lag_ms)
    }

    /// Returns the follower's broker id.
    pub fn id(&self) -> BrokerId {
        self.id
    }

    /// Returns the follower's log end offset (its last fetch offset), or `None` before the first fetch.
    pub fn log_end(&self) -> Option<Offset> {
        self.log_end
    }

    /// Returns the follower's log start offset, or `None` before the first fetch.
    pub fn log_start(&self) -> Option<Offset> {
        self.log_start
    }

    /// Returns the time of the last fetch, in ms.
    pub fn last_fetch_ms(&self) -> Option<i64> {
        (self.last_fetch_ms != NEVER).then_some(self.last_fetch_ms)
    }

    /// Returns the last time the follower was caught up, in ms.
    pub fn last_caught_up_ms(&self) -> Option<i64> {
        (self.last_caught_up_ms != NEVER).then_some(self.last_caught_up_ms)
    }

    /// Returns the broker epoch in the last fetch.
    pub fn broker_epoch(&self) -> Option<BrokerEpoch> {
        self.broker_epoch
    }

    pub(super) fn sent_watermark(&self) -> Offset {
        self.sent_watermark
    }

    pub(super) fn set_sent_watermark(&mut self, high_watermark: Offset) {
        self.sent_watermark = self.sent_watermark.max(high_watermark);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_batch_behind_all_the_time_is_in_sync() {
        let mut remote = Remote::new(2, false, 0);
        for round in 0..100 {
            remote.fetched(round * 10, 0, 1, (round + 1) * 10, round * 400);
        }
        assert_eq!(remote.last_caught_up_ms(), Some(98 * 400));
        assert!(remote.is_caught_up(1000, 98 * 400 + 30_000, 30_000));
        assert!(!remote.is_caught_up(1000, 98 * 400 + 30_001, 30_000));
    }

    #[test]
    fn two_batches_behind_is_out_of_sync() {
        let mut remote = Remote::new(2, false, 0);
        for round in 0..100 {
            remote.fetched(round * 10, 0, 1, (round + 2) * 10, round * 400);
        }
        assert_eq!(remote.last_caught_up_ms(), None);
        assert!(!remote.is_caught_up(5000, 0, i64::MAX));
    }

    #[test]
    fn new_epoch_resets_the_lag_time_of_isr_members_only() {
        let mut member = Remote::new(2, true, 5);
        assert!(member.is_caught_up(10, 15, 10));
        member.begin_epoch(true, 10, 100);
        assert!(member.is_caught_up(10, 110, 10));
        member.fetched(10, 0, 1, 10, 120);
        member.begin_epoch(false, 10, 130);
        assert_eq!((member.last_caught_up_ms(), member.log_end()), (None, Some(10)));
    }
}
