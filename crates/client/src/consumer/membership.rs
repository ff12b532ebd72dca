//! Group membership inside `poll`: joining, revoking and assigning partitions, and closing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use super::assignor::Subscription;
use super::group::{self, Identity, Joined};
use super::partition_state::PartitionState;
use super::reconcile::HeartbeatTask;
use super::settings::GroupSettings;
use super::tasks::Event;
use super::{Consumer, ConsumerError, Mode, Polled, Start, heartbeat};
use crate::TopicPartition;

/// How long an auto-commit may delay a rebalance.
const COMMIT_WITHIN: Duration = Duration::from_secs(5);

/// The state of a classic group member.
#[derive(Debug)]
enum Stage {
    /// Not in a generation; the next poll joins.
    Out,
    Joining(JoinHandle<()>),
    In,
}

/// A member of a group.
#[derive(Debug)]
pub(super) struct Membership {
    pub(super) settings: GroupSettings,
    pub(super) identity: Identity,
    stage: Stage,
    beat: Option<JoinHandle<()>>,
    /// Replaces `stage` and `beat` with `group.protocol=consumer`.
    pub(super) heartbeat_task: Option<HeartbeatTask>,
    pub(super) began: Instant,
    pub(super) polled: Arc<AtomicU64>,
    /// On the group leader: the partition counts of the last assignment. A change triggers a rebalance.
    assigned_topics: Option<BTreeMap<Arc<str>, i32>>,
}

impl Membership {
    pub(super) fn new(settings: GroupSettings) -> Membership {
        Membership {
            settings,
            identity: Identity::unknown(),
            stage: Stage::Out,
            beat: None,
            heartbeat_task: None,
            began: Instant::now(),
            polled: Arc::default(),
            assigned_topics: None,
        }
    }

    /// The generation of a classic group, or the member's epoch.
    pub(super) fn generation(&self) -> i32 {
        self.heartbeat_task
            .as_ref()
            .map_or(self.identity.generation, |heartbeat_task| *heartbeat_task.epoch.borrow())
    }

    /// Resets the `max.poll.interval.ms` timer.
    pub(super) fn polled(&self) {
        self.polled.store(self.began.elapsed().as_millis() as u64, Ordering::Relaxed);
    }

    /// Requests a rejoin unless one is in progress.
    pub(super) fn rejoin(&mut self) {
        if matches!(self.stage, Stage::In) {
            self.stage = Stage::Out;
        }
    }

    fn stop_heartbeats(&mut self) {
        if let Some(beat) = self.beat.take() {
            beat.abort();
        }
    }
}

impl Drop for Membership {
    fn drop(&mut self) {
        self.stop_heartbeats();
        if let Stage::Joining(task) = &self.stage {
            task.abort();
        }
    }
}

impl Consumer {
    /// Returns the member id, which is empty before the consumer has joined.
    pub fn member_id(&self) -> &str {
        self.membership.as_ref().map_or("", |membership| &membership.identity.member)
    }

    /// Returns the classic group's generation, or the member epoch with `group.protocol=consumer`; -1 if
    /// there is none.
    pub fn generation(&self) -> i32 {
        self.membership.as_ref().map_or(-1, Membership::generation)
    }

    /// Advances a rebalance: revokes partitions if needed, then starts to join.
    pub(super) async fn step_group(&mut self) {
        // Pending assignment changes must be returned to the application first.
        if !self.pending_changes.is_empty() {
            return;
        }
        let topics: Vec<Arc<str>> = match &self.mode {
            Mode::Topics(topics) => topics.iter().cloned().collect(),
            // A pattern cannot be matched before the first metadata response.
            Mode::Matching { .. } if self.metadata_refresh.at.is_none() => return,
            Mode::Matching { topics, .. } => topics.iter().cloned().collect(),
            Mode::Nothing | Mode::Assigned => return,
        };
        if self.settings.group.as_ref().is_some_and(|group| group.is_assigned_remotely) {
            return self.reconcile(topics).await;
        }
        let out = |membership: &&mut Membership| matches!(membership.stage, Stage::Out);
        let Some(membership) = self.membership.as_mut().filter(out) else { return };
        let cooperative = membership.settings.cooperative();
        if !cooperative && !self.places.is_empty() {
            self.commit_before_rebalance().await;
            let all = self.assignment();
            self.pending_changes.push_back((Polled::Revoked(all.clone()), all));
            return;
        }
        // Do not claim partitions of unsubscribed topics.
        let mut owned = self.assignment();
        owned.retain(|partition| topics.contains(&partition.topic));
        let Some(membership) = self.membership.as_mut() else { return };
        membership.stop_heartbeats();
        let generation = membership.identity.generation;
        let rack = membership.settings.rack.clone();
        let subscription = Subscription { topics, owned, generation, rack };
        let (cluster, event_sender) = (self.cluster.clone(), self.event_sender.clone());
        let (settings, identity) = (membership.settings.clone(), membership.identity.clone());
        membership.stage = Stage::Joining(tokio::spawn(async move {
            let joined = group::join(cluster, settings, identity, subscription).await;
            // The consumer may be gone.
            let _ = event_sender.send(Event::Joined(joined));
        }));
    }

    /// Applies the assignment of a new generation and starts heartbeats.
    pub(super) async fn joined(&mut self, joined: Joined) {
        let Some(membership) = self.membership.as_mut() else { return };
        if joined.forgotten && !self.places.is_empty() {
            let all: Vec<TopicPartition> = std::mem::take(&mut self.places).into_keys().collect();
            self.pending_changes.push_back((Polled::Lost(all), Vec::new()));
        }
        self.stats.joins += 1;
        membership.identity = joined.identity.clone();
        membership.assigned_topics = joined.assigned_topics;
        membership.stage = Stage::In;
        membership.polled();
        membership.stop_heartbeats();
        membership.beat = Some(tokio::spawn(group::beat(
            self.cluster.clone(),
            membership.settings.clone(),
            joined.identity,
            membership.polled.clone(),
            membership.began,
            self.event_sender.clone(),
        )));
        let gone: Vec<TopicPartition> =
            self.places.keys().filter(|partition| !joined.assignment.contains(partition)).cloned().collect();
        let mut added = Vec::new();
        for partition in joined.assignment {
            if !self.places.contains_key(&partition) {
                self.last_position_version += 1;
                self.places.insert(
                    partition.clone(),
                    PartitionState::new(Start::Committed, self.last_position_version),
                );
                added.push(partition);
            }
        }
        if !gone.is_empty() {
            self.commit_before_rebalance().await;
            self.pending_changes.push_back((Polled::Revoked(gone.clone()), gone));
            // Rejoin, so that the next generation assigns the revoked partitions to other members (KIP-429).
            if let Some(membership) = self.membership.as_mut() {
                membership.rejoin();
            }
        }
        self.metadata_refresh.stale = true;
        self.pending_changes.push_back((Polled::Assigned(added), Vec::new()));
    }

    /// Handles a rebalance of `generation` that a heartbeat reported.
    pub(super) fn rejoin(&mut self, generation: i32) {
        if let Some(membership) = self.membership.as_mut()
            && membership.identity.generation == generation
        {
            membership.rejoin();
        }
    }

    /// Handles the loss of membership: all partitions are lost.
    pub(super) fn lost(
        &mut self,
        generation: i32,
        error: Option<ConsumerError>,
    ) -> Result<(), ConsumerError> {
        let Some(membership) = self.membership.as_mut() else { return Ok(()) };
        if membership.identity.generation != generation || !matches!(membership.stage, Stage::In) {
            return Ok(());
        }
        membership.stop_heartbeats();
        membership.identity = Identity::unknown();
        membership.stage = Stage::Out;
        self.lose_all();
        error.map_or(Ok(()), Err)
    }

    /// Drops all partitions and reports them as lost.
    pub(super) fn lose_all(&mut self) {
        let all: Vec<TopicPartition> = std::mem::take(&mut self.places).into_keys().collect();
        if !all.is_empty() {
            self.pending_changes.push_back((Polled::Lost(all), Vec::new()));
        }
    }

    /// Resets the membership after a fatal join error. The next poll starts over.
    pub(super) fn not_joined(&mut self) {
        if let Some(membership) = self.membership.as_mut() {
            membership.identity = Identity::unknown();
            membership.stage = Stage::Out;
        }
    }

    /// Rejoins if the topics matching the pattern have changed or, on the group leader, a partition count has
    /// changed.
    pub(super) fn topics_changed(&mut self, counts: &BTreeMap<Arc<str>, i32>) {
        let mut changed = false;
        if let Mode::Matching { matches, internal, topics } = &mut self.mode {
            let matches = matches.get_mut();
            let wanted =
                counts.keys().filter(|name| matches(name) && (*internal || !is_internal(name))).cloned();
            let wanted = wanted.collect();
            changed = *topics != wanted;
            *topics = wanted;
        }
        let Some(membership) = self.membership.as_mut() else { return };
        if let (Stage::In, Some(assigned_topics)) = (&membership.stage, &membership.assigned_topics) {
            let wanted = |name: &Arc<str>| match &self.mode {
                Mode::Topics(topics) | Mode::Matching { topics, .. } => topics.contains(name),
                Mode::Nothing | Mode::Assigned => false,
            };
            changed |=
                counts.iter().any(|(name, count)| wanted(name) && assigned_topics.get(name) != Some(count));
        }
        if changed {
            membership.rejoin();
        }
    }

    /// Commits the positions before partitions are revoked, if auto-commit is enabled.
    pub(super) async fn commit_before_rebalance(&mut self) {
        if self.settings.auto_commit.is_some() {
            match timeout(COMMIT_WITHIN, self.commit()).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => tracing::warn!("auto-commit before the rebalance failed: {error}"),
                Err(_) => tracing::warn!("auto-commit before the rebalance timed out"),
            }
        }
    }

    /// Commits the positions if auto-commit is enabled, then leaves the group.
    ///
    /// # Errors
    /// The error of the commit. The consumer leaves the group regardless.
    pub async fn close(mut self) -> Result<(), ConsumerError> {
        for partition in std::mem::take(&mut self.revoking) {
            self.places.remove(&partition);
        }
        let committed = match self.settings.auto_commit {
            Some(_) if !self.places.is_empty() => self.commit().await,
            _ => Ok(()),
        };
        if let Some(mut membership) = self.membership.take() {
            membership.stop_heartbeats();
            if let Stage::Joining(task) = &membership.stage {
                task.abort();
            }
            let has_heartbeat_task = membership.heartbeat_task.take().is_some();
            let (cluster, Membership { settings, identity, .. }) = (&self.cluster, &membership);
            let leave = async {
                if has_heartbeat_task {
                    heartbeat::leave(cluster, settings, &identity.member).await;
                } else if !settings.is_assigned_remotely {
                    group::leave(cluster, settings, identity, "the consumer is being closed").await;
                }
            };
            let _ = timeout(COMMIT_WITHIN, leave).await;
        }
        committed
    }
}

/// Returns whether this is one of Kafka's internal topics.
fn is_internal(topic: &str) -> bool {
    matches!(
        topic,
        "__consumer_offsets"
            | "__transaction_state"
            | "__share_group_state"
            | ottla_base::AUDIT_TOPIC
            | ottla_base::HTTP_TOPIC
            | ottla_base::TABLES_TOPIC
    )
}
