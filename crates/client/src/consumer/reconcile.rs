//! Reconciliation in the consumer group protocol (KIP-848), like `ConsumerMembershipManager`: revoke
//! partitions, add the new ones, then acknowledge the assignment.

use std::sync::Arc;

use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::group::Identity;
use super::heartbeat::{HeartbeatState, Member, Target};
use super::partition_state::PartitionState;
use super::{Consumer, ConsumerError, Polled, Start};
use crate::TopicPartition;

/// A handle to the heartbeat task. Dropping it aborts the task.
#[derive(Debug)]
pub(super) struct HeartbeatTask {
    task: JoinHandle<()>,
    reported_state: watch::Sender<HeartbeatState>,
    /// The member epoch; -1 until the member has joined.
    pub(super) epoch: watch::Receiver<i32>,
    /// The target assignment that is not reconciled yet.
    pub(super) target: Option<Target>,
}

impl Drop for HeartbeatTask {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Consumer {
    /// Takes one step towards the target assignment. All earlier changes must have been returned to the
    /// application.
    pub(super) async fn reconcile(&mut self, topics: Vec<Arc<str>>) {
        let Some(membership) = self.membership.as_mut() else { return };
        let Some(heartbeat_task) = &mut membership.heartbeat_task else {
            return self.start_heartbeats(topics);
        };
        if heartbeat_task.reported_state.borrow().topics != topics {
            heartbeat_task.reported_state.send_modify(|reported_state| reported_state.topics = topics);
        }
        let Some(target) = &heartbeat_task.target else { return };
        let gone: Vec<TopicPartition> =
            self.places.keys().filter(|partition| !target.partitions.contains(partition)).cloned().collect();
        if !gone.is_empty() {
            self.commit_before_rebalance().await;
            self.pending_changes.push_back((Polled::Revoked(gone.clone()), gone));
            return;
        }
        let added: Vec<TopicPartition> = target
            .partitions
            .iter()
            .filter(|partition| !self.places.contains_key(partition))
            .cloned()
            .collect();
        heartbeat_task.reported_state.send_modify(|reported_state| reported_state.reached = target.number);
        heartbeat_task.target = None;
        for partition in &added {
            self.last_position_version += 1;
            self.places
                .insert(partition.clone(), PartitionState::new(Start::Committed, self.last_position_version));
        }
        self.stats.joins += 1;
        self.metadata_refresh.stale = true;
        self.pending_changes.push_back((Polled::Assigned(added), Vec::new()));
    }

    fn start_heartbeats(&mut self, topics: Vec<Arc<str>>) {
        let Some(membership) = self.membership.as_mut() else { return };
        if membership.identity.member.is_empty() {
            // The member id is kept across rejoins (KIP-1082).
            membership.identity.member = super::heartbeat::member_id();
        }
        membership.polled();
        let (reported_state, state_receiver) = watch::channel(HeartbeatState { topics, reached: 0 });
        let (epoch_sender, epoch) = watch::channel(Identity::unknown().generation);
        let member = Member {
            cluster: self.cluster.clone(),
            settings: membership.settings.clone(),
            id: membership.identity.member.clone(),
            reported_state: state_receiver,
            epoch: epoch_sender,
            polled: membership.polled.clone(),
            began: membership.began,
            event_sender: self.event_sender.clone(),
        };
        membership.heartbeat_task =
            Some(HeartbeatTask { task: tokio::spawn(member.run()), reported_state, epoch, target: None });
    }

    /// Sets a new target assignment.
    pub(super) fn set_target(&mut self, target: Target) {
        if let Some(heartbeat_task) =
            self.membership.as_mut().and_then(|membership| membership.heartbeat_task.as_mut())
        {
            heartbeat_task.target = Some(target);
        }
    }

    /// Handles the loss of membership: all partitions are lost, and the next poll rejoins.
    pub(super) fn expelled(&mut self, error: Option<ConsumerError>) -> Result<(), ConsumerError> {
        if let Some(membership) = self.membership.as_mut() {
            membership.heartbeat_task = None;
        }
        self.lose_all();
        error.map_or(Ok(()), Err)
    }
}
