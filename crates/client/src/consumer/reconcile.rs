//! Reconciliation in the consumer group protocol (KIP-848), like `ConsumerMembershipManager`: revoke
//! partitions, add the new ones, then acknowledge the assignment.

use std::sync::Arc;

use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::group::Identity;
use super::heartbeat::{Member, Target, Wish};
use super::partition_state::PartitionState;
use super::{Consumer, ConsumerError, Polled, Start};
use crate::TopicPartition;

/// A handle to the heartbeat task. Dropping it aborts the task.
#[derive(Debug)]
pub(super) struct Heart {
    task: JoinHandle<()>,
    wish: watch::Sender<Wish>,
    /// The member epoch; -1 until the member has joined.
    pub(super) epoch: watch::Receiver<i32>,
    /// The target assignment that is not reconciled yet.
    pub(super) target: Option<Target>,
}

impl Drop for Heart {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Consumer {
    /// Takes one step towards the target assignment. All earlier changes must have been returned to the
    /// application.
    pub(super) async fn reconcile(&mut self, topics: Vec<Arc<str>>) {
        let Some(membership) = self.membership.as_mut() else { return };
        let Some(heart) = &mut membership.heart else { return self.begin_beating(topics) };
        if heart.wish.borrow().topics != topics {
            heart.wish.send_modify(|wish| wish.topics = topics);
        }
        let Some(target) = &heart.target else { return };
        let gone: Vec<TopicPartition> =
            self.places.keys().filter(|partition| !target.partitions.contains(partition)).cloned().collect();
        if !gone.is_empty() {
            self.commit_before_change().await;
            self.told.push_back((Polled::Revoked(gone.clone()), gone));
            return;
        }
        let added: Vec<TopicPartition> = target
            .partitions
            .iter()
            .filter(|partition| !self.places.contains_key(partition))
            .cloned()
            .collect();
        heart.wish.send_modify(|wish| wish.reached = target.number);
        heart.target = None;
        for partition in &added {
            self.eras += 1;
            self.places.insert(partition.clone(), PartitionState::new(Start::Committed, self.eras));
        }
        self.stats.joins += 1;
        self.news.stale = true;
        self.told.push_back((Polled::Assigned(added), Vec::new()));
    }

    fn begin_beating(&mut self, topics: Vec<Arc<str>>) {
        let Some(membership) = self.membership.as_mut() else { return };
        if membership.identity.member.is_empty() {
            // The member id is kept across rejoins (KIP-1082).
            membership.identity.member = super::heartbeat::member_id();
        }
        membership.polled();
        let (wish, wished) = watch::channel(Wish { topics, reached: 0 });
        let (tells_epoch, epoch) = watch::channel(Identity::nobody().generation);
        let member = Member {
            cluster: self.cluster.clone(),
            settings: membership.settings.clone(),
            id: membership.identity.member.clone(),
            wish: wished,
            epoch: tells_epoch,
            polled: membership.polled.clone(),
            began: membership.began,
            tell: self.tell.clone(),
        };
        membership.heart = Some(Heart { task: tokio::spawn(member.live()), wish, epoch, target: None });
    }

    /// Sets a new target assignment.
    pub(super) fn aim_at(&mut self, target: Target) {
        if let Some(heart) = self.membership.as_mut().and_then(|membership| membership.heart.as_mut()) {
            heart.target = Some(target);
        }
    }

    /// Handles the loss of membership: all partitions are lost, and the next poll rejoins.
    pub(super) fn expelled(&mut self, error: Option<ConsumerError>) -> Result<(), ConsumerError> {
        if let Some(membership) = self.membership.as_mut() {
            membership.heart = None;
        }
        self.lose_all();
        error.map_or(Ok(()), Err)
    }
}
