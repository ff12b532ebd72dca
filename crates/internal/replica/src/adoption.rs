//! A replica that has lost part of its state gets it back from tiered storage: the leader epochs of its remote records, or,
//! on a leader, the records after its log end.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_base::mutant;
use ottla_import::Phase;
use ottla_log::{Error, LogPrefix};
use ottla_records::control::end_transaction_batch;
use ottla_replication::leader::LogEnds;
use ottla_tiering::{RemoteLog, RemoteSegment};
use tracing::{error, info, warn};

use crate::role::Role;
use crate::tier::lineage;
use crate::{Host, Replica};

/// The requests that a new leader rejects until it knows whether the store has records beyond its log end.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum TierHold {
    /// It serves all requests.
    #[default]
    None,
    /// Appends and the fetches of followers, because the remote metadata is not loaded yet, or the store is searched for
    /// the records of an empty log.
    Writes,
    /// All requests, because its log replaces a lost one or is known to be short.
    All,
}

impl Replica {
    /// Returns whether this replica leads, and no other can have led before `leader_epoch`. Ask before [`Replica::lead`].
    #[must_use]
    pub fn remains_leader_in(&self, leader_epoch: i32) -> bool {
        self.leader().is_some() && leader_epoch <= self.leader_epoch.saturating_add(1)
    }

    /// Call this when the replica has just become the leader. `remote` is `None` until the metadata is loaded. If the result
    /// is a [hold](Replica::tier_hold), [adopt](Replica::adopt) any continuation and call [`Replica::end_tier_hold`].
    ///
    /// Only a leader that is alone in the ISR can have lost committed records, and only if it had a predecessor.
    pub fn begin_tier_hold(&mut self, remote: Option<&RemoteLog>, host: &impl Host) {
        // A topic that was created again starts above leader epoch 0, but in partition epoch 0.
        let is_alone =
            self.leader().is_some_and(|leader| leader.isr().len() == 1 && leader.partition_epoch() > 0);
        let is_suspect = is_alone && self.leader_epoch > 0 && !mutant::is("tier-leader-shadows-store");
        self.tier_hold = match (&self.log, remote) {
            _ if !is_suspect || !self.config.remote_storage => TierHold::None,
            (Some(log), _) if log.log_end() == 0 && self.may_have_lost_log => TierHold::All,
            _ if !self.lost_markers().is_empty() => TierHold::All,
            // A process before this one may have created the log.
            (Some(log), _) if log.log_end() == 0 => TierHold::Writes,
            (_, None) => TierHold::Writes,
            (_, Some(remote)) => self.continuation(remote, host).map_or(TierHold::None, |_| TierHold::All),
        };
        self.effects.wakes = true;
    }

    /// Returns the requests that this leader rejects with NOT_LEADER_OR_FOLLOWER.
    #[inline]
    #[must_use]
    pub fn tier_hold(&self) -> TierHold {
        let applies =
            self.tier_hold != TierHold::None && self.config.remote_storage && self.leader().is_some();
        if applies { self.tier_hold } else { TierHold::None }
    }

    /// Ends the hold, if this replica still leads in `leader_epoch`. It first aborts the transactions whose markers were lost.
    /// If that fails, the hold stays; call this again later.
    pub fn end_tier_hold(&mut self, leader_epoch: i32, host: &impl Host) {
        if self.leader_epoch == leader_epoch && self.leader().is_some() {
            self.abort_lost_transactions(TierHold::None, host);
        }
    }

    /// Returns the [open transactions](Replica::open_transactions) that have only remote records. Such records were uploaded
    /// after their transaction had ended, so this log has lost the marker.
    fn lost_markers(&self) -> Vec<((i64, i16), i32)> {
        // An import brings these markers again, at their own offsets.
        let is_importing = self.config.import().is_some()
            && !matches!(self.import_phase(), Some(Phase::Frozen | Phase::Ready));
        let log = self.log.as_ref().filter(|log| !is_importing && log.log_start() < log.local_log_start());
        let Some(log) = log else { return Vec::new() };
        let is_local = |offset: i64| offset >= log.local_log_start();
        let remote: BTreeSet<i64> = log
            .producers()
            .filter(|(_, it)| it.open_transaction().is_some_and(|first| !is_local(first)))
            .filter(|(_, it)| !it.batches().last().is_some_and(|batch| is_local(batch.last_offset)))
            .map(|(id, _)| id)
            .collect();
        self.open_transactions().into_iter().filter(|((id, _), _)| remote.contains(id)).collect()
    }

    /// Aborts the transactions whose markers were lost, and then sets the hold to `next`. The producer's next marker would
    /// otherwise decide them. The ISR may be too small, because the markers must precede every other append.
    fn abort_lost_transactions(&mut self, next: TierHold, host: &impl Host) {
        self.tier_hold = TierHold::None;
        self.effects.wakes = true;
        let lost = self.lost_markers();
        for &(producer, coordinator_epoch) in &lost {
            let marker = end_transaction_batch(0, -1, host.wall_ms(), producer, false, coordinator_epoch);
            if let Err(why) = self.write_own(&marker, host) {
                error!(
                    "failed to abort the transaction of producer {} in {self:?}: {why:?}; the partition is unavailable until a retry \
                     succeeds",
                    producer.0
                );
                self.tier_hold = TierHold::All;
                return;
            }
        }
        if !lost.is_empty() {
            warn!(
                "aborted {} transactions of {self:?}, which ended in records that were not uploaded",
                lost.len()
            );
            self.flush_own_appends(host);
        }
        // Only now, because a producer with an open transaction stays.
        self.forget_copied_producers();
        self.tier_hold = next;
    }

    /// Returns the remote segment after which this leader's log should continue, if it ends earlier.
    #[must_use]
    pub fn continuation(&self, remote: &RemoteLog, host: &impl Host) -> Option<Arc<RemoteSegment>> {
        self.leader_view(host).filter(|_| self.config.remote_storage)?.continuation(remote).cloned()
    }

    /// Restarts this leader's log after `segment`, whose indexes are in `prefix`. Returns false if that is no longer its
    /// [continuation](Replica::continuation).
    ///
    /// # Errors
    /// `prefix` is damaged, or the disk failed. The leader then rejects all requests until a retry succeeds.
    pub fn adopt(
        &mut self,
        segment: &RemoteSegment,
        prefix: &LogPrefix,
        remote: &RemoteLog,
        host: &impl Host,
    ) -> Result<bool, Error> {
        let is_current = self.continuation(remote, host).is_some_and(|current| current.id == segment.id);
        let start = self.leader_view(host).filter(|_| is_current).map(|view| view.continued_start(remote));
        let (Some(start), Some(log), Role::Leads(leader)) = (start, &mut self.log, &mut self.role) else {
            return Ok(false);
        };
        let (end, hold) = (log.log_end(), std::mem::replace(&mut self.tier_hold, TierHold::All));
        self.effects.wakes = true;
        log.dir().check_descriptors()?;
        host.lower_checkpoints(0, start)?;
        let restarted = log.restart_after(prefix, start, host.wall_ms());
        log.begin_epoch(self.leader_epoch);
        leader.log_restarted(LogEnds {
            start: log.log_start(),
            end: log.log_end(),
            high_watermark: log.high_watermark(),
        });
        restarted.and(host.lower_checkpoints(log.recovery_point(), log.first_dirty()))?;
        warn!(
            "the log of {self:?} ended at offset {end}, but tiered storage has the offsets {start} to {}; continuing after them",
            segment.end_offset
        );
        self.checkpoint_tiered_start();
        self.abort_lost_transactions(hold, host);
        self.restore_remote_epochs(remote).map(|()| true)
    }

    /// Restores the leader epochs of the remote records from their segments, if the log has lost them.
    ///
    /// # Errors
    /// The disk failed.
    pub fn restore_remote_epochs(&mut self, remote: &RemoteLog) -> Result<(), Error> {
        let Some(log) = self.log.as_mut().filter(|log| log.lacks_remote_epochs()) else { return Ok(()) };
        log.restore_leader_epochs()?;
        let known = lineage(log);
        let restored = remote.extend_back(&known, log.log_start());
        if restored != known {
            log.set_remote_epochs(restored.epochs());
            log.save_log_start()?;
            let from = log.epochs().first().map_or(0, |first| first.start_offset);
            info!("restored the leader epochs of {self:?} from offset {from} on from its remote segments");
        }
        Ok(())
    }
}
