//! The leader's handling of its own appends and of follower fetches.

use ottla_base::ids::Offset;

use super::{Leader, LogEnds, Progress, Remote};
use crate::{BrokerEpoch, BrokerId, Brokers, UNKNOWN_BROKER_EPOCH, invariants};

/// The reason why a follower's fetch is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FetchRejection {
    /// The broker is not, or not yet, a replica. The error is UNKNOWN_LEADER_EPOCH if the fetch has a leader
    /// epoch, so that the follower retries, and otherwise NOT_LEADER_OR_FOLLOWER.
    #[error("broker {0} is not a replica of the partition")]
    NotAReplica(BrokerId),
    /// The fetch was sent before its broker restarted: NOT_LEADER_OR_FOLLOWER.
    #[error("broker {id} fetched with broker epoch {epoch}, it is registered with {registered}")]
    StaleBrokerEpoch {
        /// The replica.
        id: BrokerId,
        /// The broker epoch in the fetch.
        epoch: BrokerEpoch,
        /// The broker epoch in the metadata image.
        registered: BrokerEpoch,
    },
    /// The offset is negative or after the log end offset: OFFSET_OUT_OF_RANGE.
    #[error("offset {offset} is not within the log, which ends at {log_end}")]
    OutOfRange {
        /// The fetch offset.
        offset: Offset,
        /// The leader's log end.
        log_end: Offset,
    },
}

impl Leader {
    /// Records the new log end offset after an append. If the leader is the only in-sync replica, the high
    /// watermark advances immediately.
    pub fn appended(&mut self, log_end: Offset, brokers: &impl Brokers, now_ms: i64) -> Progress {
        invariants::leader_appends(self.log_end, log_end);
        let half = self.settings.replica_lag_time_max_ms / 2;
        for remote in &mut self.remotes {
            // Fetches of an idle partition are not reported here, so credit a caught-up follower with its
            // broker's last fetch.
            if remote.is_idle_at(self.log_end, now_ms - half)
                && let Some(at) = brokers.last_fetch_ms(remote.id)
            {
                remote.record_idle_fetch(at);
            }
        }
        self.log_end = log_end;
        let mut progress = Progress::default();
        self.advance_watermark(brokers, now_ms, &mut progress);
        progress
    }

    /// Records that the log has restarted after committed records in tiered storage, before any append in this epoch.
    pub fn log_restarted(&mut self, log: LogEnds) {
        invariants::watermark_is_inside(log.start, log.high_watermark, log.end);
        (self.log_start, self.log_end, self.high_watermark) = (log.start, log.end, log.high_watermark);
        self.epoch_start = log.end;
    }

    /// Records that an import has truncated or restarted the log. The high watermark may fall, and the followers' offsets are
    /// unknown until they fetch again.
    pub fn log_replaced(&mut self, log: LogEnds, brokers: &impl Brokers, now_ms: i64) -> Progress {
        self.has_truncated |= log.end < self.log_end && !self.remotes.is_empty();
        invariants::watermark_is_inside(log.start, log.high_watermark, log.end);
        (self.log_start, self.log_end, self.high_watermark) = (log.start, log.end, log.high_watermark);
        self.epoch_start = self.epoch_start.min(log.end);
        self.watermark_limit = Offset::MAX;
        for remote in &mut self.remotes {
            *remote = Remote::new(remote.id, self.isr.contains(&remote.id), now_ms);
        }
        let mut progress = Progress::default();
        self.advance_watermark(brokers, now_ms, &mut progress);
        progress
    }

    /// Returns whether the log has lost records in this leader epoch that a follower may have fetched. The followers' offsets then
    /// prove nothing, because a request or response from before the truncation may arrive after it. The next epoch discards them.
    pub fn has_truncated(&self) -> bool {
        self.has_truncated
    }

    /// Returns whether the whole log is committed, and every replica that could be elected has exactly this log.
    pub fn has_replicated_to_isr(&self) -> bool {
        let mut electable = self.remotes.iter().filter(|remote| self.in_maximal_isr(remote.id));
        !self.is_under_min_isr()
            && self.high_watermark == self.log_end
            && electable.all(|remote| remote.log_end == Some(self.log_end))
    }

    /// Like [`Leader::has_replicated_to_isr`], for all replicas.
    pub fn has_replicated_to_all(&self) -> bool {
        self.has_replicated_to_isr() && self.remotes.iter().all(|remote| remote.log_end == Some(self.log_end))
    }

    /// Records a new log start offset after DeleteRecords or retention. It must not exceed the high
    /// watermark.
    pub fn log_start_raised(&mut self, log_start: Offset, brokers: &impl Brokers) -> Progress {
        let before = self.low_watermark(brokers);
        self.log_start = self.log_start.max(log_start);
        invariants::watermark_is_inside(self.log_start, self.high_watermark, self.log_end);
        let low = self.low_watermark(brokers);
        Progress { low_watermark: (low > before).then_some(low), ..Progress::default() }
    }

    /// Updates a follower's state from its fetch (Kafka's `updateFollowerFetchState`). This may advance the
    /// high and low watermarks and propose an ISR expansion.
    ///
    /// Call it only for fetches in the current leader epoch that [`crate::compare_ends`] found to match.
    /// `broker_epoch` is -1 if the request has none.
    ///
    /// # Errors
    /// The fetch is rejected, and no state changes.
    pub fn follower_fetched(
        &mut self,
        replica: BrokerId,
        broker_epoch: BrokerEpoch,
        fetch_offset: Offset,
        follower_log_start: Offset,
        brokers: &impl Brokers,
        now_ms: i64,
    ) -> Result<Progress, FetchRejection> {
        let log_end = self.log_end;
        if !(0..=log_end).contains(&fetch_offset) {
            return Err(FetchRejection::OutOfRange { offset: fetch_offset, log_end });
        }
        let at = self.remotes.iter().position(|remote| remote.id == replica);
        let at = at.ok_or(FetchRejection::NotAReplica(replica))?;
        if let Some(registered) = brokers.alive_epoch(replica)
            && broker_epoch != UNKNOWN_BROKER_EPOCH
            && registered > broker_epoch
        {
            return Err(FetchRejection::StaleBrokerEpoch { id: replica, epoch: broker_epoch, registered });
        }
        let mut progress = Progress::default();
        let start_moves = self.remotes[at].log_start != Some(follower_log_start);
        let low = if start_moves { self.low_watermark(brokers) } else { Offset::MAX };
        self.remotes[at].fetched(fetch_offset, follower_log_start, broker_epoch, log_end, now_ms);
        if start_moves {
            // It falls if the follower has a new disk, which can make a waiting DeleteRecords request fail.
            progress.low_watermark = Some(self.low_watermark(brokers)).filter(|moved| *moved != low);
        }
        progress.proposal = self.propose_expansion(at, brokers);
        self.advance_watermark(brokers, now_ms, &mut progress);
        Ok(progress)
    }

    /// Records that `replica` stopped fetching this partition at `since_ms` although its broker is alive, for
    /// example because its disk is full or its log failed. Unless it has fetched since, it can leave the ISR
    /// without `acks=all` waiting for `replica.lag.time.max.ms`.
    pub fn follower_left(
        &mut self,
        replica: BrokerId,
        since_ms: i64,
        brokers: &impl Brokers,
        now_ms: i64,
    ) -> Progress {
        let left = |remote: &&mut Remote| {
            remote.id == replica && remote.last_fetch_ms().is_none_or(|at| at <= since_ms)
        };
        let Some(remote) = self.remotes.iter_mut().find(left) else { return Progress::default() };
        remote.left();
        self.poll(brokers, now_ms)
    }

    /// Returns whether `replica` has not been sent the current high watermark. If so, its fetch should
    /// complete early even without records, to keep followers that serve consumers up to date (KIP-392).
    pub fn owes_watermark(&self, replica: BrokerId) -> bool {
        self.remote(replica).is_some_and(|remote| remote.sent_watermark() < self.high_watermark)
    }

    /// Records that a fetch response carried `high_watermark` to `replica`.
    pub fn watermark_sent(&mut self, replica: BrokerId, high_watermark: Offset) {
        if let Some(remote) = self.remotes.iter_mut().find(|remote| remote.id == replica) {
            remote.set_sent_watermark(high_watermark);
        }
    }
}
