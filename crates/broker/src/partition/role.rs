//! Role changes of a partition (become leader, become follower) and the leader's ISR maintenance.

use std::sync::Arc;

use ottla_config::TopicConfig;
use ottla_protocol::ErrorCode;
use ottla_replication::BrokerId;
use ottla_replication::leader::{AlterPartitionResult, Assignment, Proposal, Remote};

use super::Partition;
use crate::storage::nonblocking::RequestError;

impl Partition {
    /// Becomes leader, or updates the replicas and ISR if already leader (Kafka's `makeLeader`).
    pub(crate) fn lead(self: &Arc<Self>, assignment: Assignment, config: Arc<TopicConfig>) {
        let mut state = self.state.lock();
        self.prepare_config(&mut state, &config);
        let is_new = !state.replica.remains_leader_in(assignment.leader_epoch);
        self.call(&mut state, |replica, host| replica.lead(assignment, config, host));
        if is_new {
            self.begin_tier_hold(&mut state);
        }
        self.summary.lock().measure(&state.replica);
        self.dispatch_effects(state);
        self.notify_tier();
    }

    /// Becomes a follower of `leader` (Kafka's `makeFollower`).
    pub(crate) fn follow(self: &Arc<Self>, leader: BrokerId, leader_epoch: i32, config: Arc<TopicConfig>) {
        let mut state = self.state.lock();
        self.prepare_config(&mut state, &config);
        self.call(&mut state, |replica, host| replica.follow(leader, leader_epoch, config, host));
        self.dispatch_effects(state);
    }

    /// Stops leading or following, because the partition has no leader.
    pub(crate) fn resign(self: &Arc<Self>, leader_epoch: i32) {
        self.with_replica(|replica, _| replica.resign(leader_epoch));
    }

    /// Applies the controller's AlterPartition response to `proposal`.
    pub(crate) fn on_alter_partition_response(
        self: &Arc<Self>,
        proposal: &Proposal,
        result: AlterPartitionResult,
    ) {
        self.with_replica(|replica, host| replica.handle_alter_partition_response(proposal, result, host));
    }

    /// Runs the leader's timed work, such as shrinking the ISR. Returns the milliseconds until the next call,
    /// or `None` if this node leads no followers or the lock is busy.
    pub(crate) fn poll_replicas(self: &Arc<Self>) -> Option<i64> {
        self.try_with_replica(|replica, host| replica.poll(host))?
    }

    /// Records that `replica` removed this partition from its fetch session at `since_ms`.
    pub(crate) fn follower_left(self: &Arc<Self>, replica: BrokerId, since_ms: i64) {
        self.try_with_replica(|leader, host| leader.follower_left(replica, since_ms, host));
    }

    /// Stops waiting for follower `replica` if it lacks records and has not fetched them since `since_ms`.
    pub(crate) fn follower_stalled(self: &Arc<Self>, replica: BrokerId, since_ms: i64) {
        self.try_with_replica(|own, host| {
            let log_end = own.log().map(|log| log.log_end());
            let is_behind = |remote: &Remote| {
                remote.id() == replica
                    && remote.log_end() != log_end
                    && remote.last_caught_up_ms().is_some_and(|at| at <= since_ms)
            };
            if own.leader().is_some_and(|leader| leader.remotes().iter().any(is_behind)) {
                own.follower_left(replica, since_ms, host);
            }
        });
    }

    /// Returns whether an `acks=all` append in `leader_epoch` is acknowledged, or false while it must wait.
    /// `required` is the offset after its last record.
    pub(crate) fn acked(&self, leader_epoch: i32, required: i64) -> Result<bool, RequestError> {
        Ok(self.lock_for_request()?.replica.acked(leader_epoch, required).transpose()?.is_some())
    }

    /// Returns the leader epoch, and the followers that must [confirm](ottla_replica::Replica::leadership_witnesses) it.
    pub(crate) fn leadership_witnesses(&self) -> Result<(i32, Vec<BrokerId>), RequestError> {
        let state = self.lock_for_request()?;
        let witnesses = state.replica.leadership_witnesses().filter(|_| !self.is_deposed());
        Ok((state.replica.leader_epoch(), witnesses.ok_or(ErrorCode::NotLeaderOrFollower)?))
    }

    /// Like [`Partition::acked`], for `acks=1`.
    pub(super) fn acked_unreplicated(&self, leader_epoch: i32, required: i64) -> Result<bool, RequestError> {
        let mut state = self.lock_for_request()?;
        let done =
            self.call(&mut state, |replica, host| replica.acked_unreplicated(leader_epoch, required, host));
        // A lease that was renewed just now counts only once the acknowledgement is noted.
        Ok(done.transpose()?.is_some()
            && (state.replica.acked(leader_epoch, required).is_some()
                || self.acknowledges_by_lease(leader_epoch, required)))
    }
}
