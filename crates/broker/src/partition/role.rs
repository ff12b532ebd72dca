//! Role changes of a partition (become leader, become follower) and the leader's ISR maintenance.

use std::sync::Arc;

use ottla_config::TopicRules;
use ottla_protocol::ErrorCode;
use ottla_replication::BrokerId;
use ottla_replication::leader::{AlterPartitionResult, Assignment, Proposal};

use super::Partition;

impl Partition {
    /// Becomes leader, or updates the replicas and ISR if already leader (Kafka's `makeLeader`).
    pub(crate) fn lead(self: &Arc<Self>, assignment: Assignment, config: Arc<TopicRules>) {
        self.with_replica(|replica, host| replica.lead(assignment, config, host));
    }

    /// Becomes a follower of `leader` (Kafka's `makeFollower`).
    pub(crate) fn follow(self: &Arc<Self>, leader: BrokerId, leader_epoch: i32, config: Arc<TopicRules>) {
        self.with_replica(|replica, host| replica.follow(leader, leader_epoch, config, host));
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
    /// or `None` if this node leads no followers.
    pub(crate) fn poll_replicas(self: &Arc<Self>) -> Option<i64> {
        self.with_replica(|replica, host| replica.poll(host))
    }

    /// Records that `replica` removed this partition from its fetch session at `since_ms`.
    pub(crate) fn follower_left(self: &Arc<Self>, replica: BrokerId, since_ms: i64) {
        self.with_replica(|leader, host| leader.follower_left(replica, since_ms, host));
    }

    /// Returns the leader and leader epoch, if this node is a follower.
    pub(crate) fn following(&self) -> Option<(BrokerId, i32)> {
        let state = self.state.lock();
        state.replica.follower().map(|follower| (follower.leader(), follower.leader_epoch()))
    }

    /// Returns the outcome of an `acks=all` append in `leader_epoch`, or `None` while it must wait.
    /// `required` is the offset after its last record.
    pub(crate) fn acked(&self, leader_epoch: i32, required: i64) -> Option<Result<(), ErrorCode>> {
        self.state.lock().replica.acked(leader_epoch, required)
    }
}
