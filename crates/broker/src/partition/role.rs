//! What this node is to a partition, as the metadata, the controller and the clock say.

use std::sync::Arc;

use ottla_config::TopicRules;
use ottla_protocol::ErrorCode;
use ottla_replication::BrokerId;
use ottla_replication::leader::{AlterPartitionAnswer, Assignment, Proposal};

use super::Partition;

impl Partition {
    /// Leads the partition as `assignment` says, which may be as before but for its replicas.
    pub(crate) fn lead(self: &Arc<Self>, assignment: Assignment, config: Arc<TopicRules>) {
        self.act(|replica, around| replica.lead(assignment, config, around));
    }

    /// Follows another broker from now on.
    pub(crate) fn follow(self: &Arc<Self>, leader: BrokerId, leader_epoch: i32, config: Arc<TopicRules>) {
        self.act(|replica, around| replica.follow(leader, leader_epoch, config, around));
    }

    /// Nobody leads it.
    pub(crate) fn resign(self: &Arc<Self>, leader_epoch: i32) {
        self.act(|replica, _| replica.resign(leader_epoch));
    }

    /// The controller's answer to a proposal.
    pub(crate) fn answered(self: &Arc<Self>, proposal: &Proposal, answer: AlterPartitionAnswer) {
        self.act(|replica, around| replica.answered(proposal, answer, around));
    }

    /// The leader's work by the clock. Returns in how many milliseconds it has to be done again; nothing where this
    /// node does not lead other replicas.
    pub(crate) fn poll_replicas(self: &Arc<Self>) -> Option<i64> {
        self.act(|replica, around| replica.poll(around))
    }

    /// A replica said at `since_ms` that it does not fetch this partition any more.
    pub(crate) fn follower_left(self: &Arc<Self>, replica: BrokerId, since_ms: i64) {
        self.act(|led, around| led.follower_left(replica, since_ms, around));
    }

    /// The leader that this node follows, and in which epoch.
    pub(crate) fn following(&self) -> Option<(BrokerId, i32)> {
        let state = self.state.lock();
        state.replica.follower().map(|follower| (follower.leader(), follower.leader_epoch()))
    }

    /// Whether a produce with acks=all that was appended in `leader_epoch` and ends before `required` may be answered:
    /// `None` while it has to wait.
    pub(crate) fn acked(&self, leader_epoch: i32, required: i64) -> Option<Result<(), ErrorCode>> {
        self.state.lock().replica.acked(leader_epoch, required)
    }
}
