//! The share partitions that this node leads and the members' share sessions (Kafka's
//! `SharePartitionManager`).

use std::collections::{HashMap, HashSet};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use ottla_protocol::ErrorCode;
use ottla_share::{
    Acknowledged, Request, SessionError, SessionOwner, SessionPartition, SharePartitionKey, ShareSessions,
    member_error,
};
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, mpsc};
use tracing::{debug, info};
use uuid::Uuid;

use super::connection::ShareConnection;
use super::group_config::{ShareGroupConfig, ShareGroupConfigs};
use super::persister::Persister;
use super::reset;
use super::share_partition::{AckResult, DeadLetterEntry, LedSharePartition, SharePartitionStats};
use crate::partition::ReplicaManager;

/// A state write in progress.
type Storing = Pin<Box<dyn Future<Output = Result<(), ErrorCode>> + Send>>;

/// A member's acknowledgements for one partition, or their validation error.
pub(crate) type PartitionAcks = ((Uuid, i32), Result<Vec<Acknowledged>, ErrorCode>);
/// The result of the acknowledgements for one partition.
pub(crate) type Outcome = ((Uuid, i32), Result<(), ErrorCode>);

/// Share partitions and sessions of this node.
pub(crate) struct SharePartitionManager {
    replicas: Arc<ReplicaManager>,
    persister: Arc<Persister>,
    configs: ShareGroupConfigs,
    led: RwLock<HashMap<SharePartitionKey, Arc<LedSharePartition>>>,
    sessions: Mutex<ShareSessions>,
    connections: AtomicU64,
    started: Instant,
    next_tick_ms: AtomicI64,
    earlier: Notify,
    dead_letters: mpsc::UnboundedSender<DeadLetterEntry>,
    to_queues: Mutex<Option<mpsc::UnboundedReceiver<DeadLetterEntry>>>,
}

impl SharePartitionManager {
    pub(crate) fn new(replicas: Arc<ReplicaManager>, persister: Arc<Persister>) -> SharePartitionManager {
        let most = replicas.static_config().settings().int("group.share.max.share.sessions");
        let (dead_letters, to_queues) = mpsc::unbounded_channel();
        SharePartitionManager {
            replicas,
            persister,
            configs: ShareGroupConfigs::default(),
            led: RwLock::default(),
            sessions: Mutex::new(ShareSessions::new(usize::try_from(most).unwrap_or(0))),
            connections: AtomicU64::new(0),
            started: Instant::now(),
            next_tick_ms: AtomicI64::new(i64::MAX),
            earlier: Notify::new(),
            dead_letters,
            to_queues: Mutex::new(Some(to_queues)),
        }
    }

    pub(super) fn replicas(&self) -> &ReplicaManager {
        &self.replicas
    }

    /// Returns the time on the monotonic clock used for acquisition locks.
    pub(super) fn now_ms(&self) -> i64 {
        self.started.elapsed().as_millis() as i64
    }

    /// Returns a group's configuration.
    pub(crate) fn config(&self, group_id: &str) -> Arc<ShareGroupConfig> {
        self.configs.of(self.replicas.dynamic_config(), self.replicas.metadata(), group_id)
    }

    /// Drops the cached configurations after a group or broker configuration change.
    pub(crate) fn reconfigured(&self) {
        self.configs.changed();
    }

    pub(super) fn next_connection(&self) -> u64 {
        self.connections.fetch_add(1, Ordering::Relaxed)
    }

    /// Updates the member's session for a ShareFetch and returns the session's partitions.
    pub(crate) fn fetch(
        self: &Arc<Self>,
        owner: &SessionOwner,
        epoch: i32,
        connection: &ShareConnection,
        added: &[(Uuid, i32)],
        forgotten: &[(Uuid, i32)],
    ) -> Result<Vec<SessionPartition>, SessionError> {
        let number = connection.opens(self, owner);
        self.sessions.lock().fetch(owner, epoch, number, added, forgotten)
    }

    /// Removes the members that have no session.
    pub(super) fn retain_with_session(&self, owners: &mut Vec<SessionOwner>) {
        let sessions = self.sessions.lock();
        owners.retain(|owner| sessions.contains(owner));
    }

    /// Returns the topics in the member's session.
    pub(crate) fn session_topics(&self, owner: &SessionOwner) -> HashSet<Uuid> {
        self.sessions.lock().partitions(owner).iter().map(|it| it.topic_id).collect()
    }

    /// Advances the member's session for a ShareAcknowledge.
    pub(crate) fn step(&self, owner: &SessionOwner, epoch: i32) -> Result<(), SessionError> {
        self.sessions.lock().acknowledge(owner, epoch)
    }

    /// Records that a response to the member has included these partitions for the first time.
    pub(super) fn mark_sent(&self, owner: &SessionOwner, sent: &HashSet<(Uuid, i32)>) {
        if !sent.is_empty() {
            self.sessions.lock().mark_all_sent(owner, sent);
        }
    }

    /// Closes the member's session and releases its acquired records.
    pub(crate) fn close(self: &Arc<Self>, owner: &SessionOwner) {
        self.sessions.lock().close(owner);
        self.release(owner);
    }

    /// Closes the member's session and releases its records if the session was on this connection.
    pub(super) fn disconnected(self: &Arc<Self>, owner: &SessionOwner, connection: u64) {
        if self.sessions.lock().disconnected(owner, connection) {
            debug!("member {} of share group {} disconnected", owner.member_id, owner.group_id);
            self.release(owner);
        }
    }

    fn release(self: &Arc<Self>, owner: &SessionOwner) {
        let config = self.config(&owner.group_id);
        let is_last = !self.sessions.lock().has_group(&owner.group_id);
        for share in self.of_group(&owner.group_id) {
            let store = share.release(&owner.member_id, &config.settings);
            self.store(&share, store);
            if is_last && share.retire() {
                self.forget(&share);
            }
        }
    }

    /// Returns the progress of one group, or of all groups, in the partitions that this node leads.
    pub(crate) fn stats(&self, group_id: Option<&str>) -> Vec<(SharePartitionKey, SharePartitionStats)> {
        let all = match group_id {
            Some(group_id) => self.of_group(group_id),
            None => self.led.read().values().cloned().collect(),
        };
        let now_ms = self.now_ms();
        let stats = all.iter().filter_map(|share| {
            let lock_ms = self.config(&share.key.group_id).settings.lock_ms;
            Some((share.key.clone(), share.stats(now_ms, lock_ms)?))
        });
        stats.collect()
    }

    fn of_group(&self, group_id: &str) -> Vec<Arc<LedSharePartition>> {
        self.led.read().values().filter(|share| share.key.group_id == group_id).cloned().collect()
    }

    /// Returns the share partition if it is in memory.
    pub(super) fn led(&self, key: &SharePartitionKey) -> Option<Arc<LedSharePartition>> {
        self.led.read().get(key).cloned()
    }

    /// Takes the receiver of dead letters. Only the first call returns it.
    pub(super) fn dead_letters(&self) -> Option<mpsc::UnboundedReceiver<DeadLetterEntry>> {
        self.to_queues.lock().take()
    }

    /// Removes a share partition unless it has been replaced.
    fn forget(&self, share: &Arc<LedSharePartition>) {
        let mut led = self.led.write();
        if led.get(&share.key).is_some_and(|now| Arc::ptr_eq(now, share)) {
            led.remove(&share.key);
        }
        drop(led);
        // Waiting fetches look the partition up again.
        share.waiters.wake_all();
    }

    /// Returns the share partition. On first use, creates it and starts loading its state.
    ///
    /// # Errors
    /// Fails if this node does not lead the partition or the share partition has stopped with an error.
    pub(crate) fn get(
        self: &Arc<Self>,
        group_id: &str,
        topic_id: Uuid,
        partition: i32,
    ) -> Result<Arc<LedSharePartition>, ErrorCode> {
        let key = SharePartitionKey { group_id: group_id.to_owned(), topic_id, partition };
        if let Some(share) = self.led(&key) {
            let Some(why) = share.ended() else { return Ok(share) };
            self.forget(&share);
            return Err(why);
        }
        let led = self.replicas.by_id(topic_id, partition)?;
        let image = self.replicas.image();
        let known = image.topics.by_id(topic_id).and_then(|topic| topic.partition(partition));
        let leader_epoch = known.filter(|known| known.leader == self.replicas.node_id());
        let leader_epoch = leader_epoch.ok_or(ErrorCode::NotLeaderOrFollower)?.leader_epoch;
        let share = {
            let mut all = self.led.write();
            if let Some(share) = all.get(&key) {
                return Ok(share.clone());
            }
            let share =
                Arc::new(LedSharePartition::new(key.clone(), led, leader_epoch, self.dead_letters.clone()));
            all.insert(key, share.clone());
            share
        };
        crate::event_loop::spawn(self.clone().begin(share.clone()));
        Ok(share)
    }

    /// Loads a share partition's state and starts serving it.
    async fn begin(self: Arc<Self>, share: Arc<LedSharePartition>) {
        let stored = self.persister.send(&share.key, share.load_request()).await;
        let begun = match stored {
            Ok(stored) if stored.start_offset >= 0 => Ok((stored.start_offset, stored)),
            Ok(stored) => {
                let reset = self.config(&share.key.group_id).reset;
                reset::offset(&share.partition, reset).await.map(|start| (start, stored))
            }
            Err(error) => Err(error),
        };
        match begun {
            Ok((start, stored)) => {
                debug!("initialized share partition {} at offset {start}", share.key);
                share.begin(start, &stored);
            }
            Err(error) => {
                info!("failed to load the state of share partition {}: {error}", share.key);
                share.end(member_error(error));
            }
        }
    }

    /// Applies a member's acknowledgements immediately. Pass the return value to [`wait_for_acks`] to wait
    /// for the results.
    pub(super) fn apply_acks(
        self: &Arc<Self>,
        owner: &SessionOwner,
        acks: &[PartitionAcks],
    ) -> Vec<((Uuid, i32), AckResult)> {
        let pending = |(at, ranges): &PartitionAcks| match ranges {
            Ok(ranges) => (*at, self.acknowledge(owner, *at, ranges)),
            Err(error) => (*at, AckResult::Now(Err(*error))),
        };
        acks.iter().map(pending).collect()
    }

    /// Like [`SharePartitionManager::apply_acks`], and waits for the results.
    pub(crate) async fn acknowledge_all(
        self: &Arc<Self>,
        owner: &SessionOwner,
        acks: &[PartitionAcks],
    ) -> Vec<Outcome> {
        wait_for_acks(self.apply_acks(owner, acks)).await
    }

    /// Applies a member's acknowledgements for one partition.
    fn acknowledge(
        self: &Arc<Self>,
        owner: &SessionOwner,
        (topic_id, partition): (Uuid, i32),
        ranges: &[Acknowledged],
    ) -> AckResult {
        let SessionOwner { group_id, member_id } = owner;
        let key = SharePartitionKey { group_id: group_id.clone(), topic_id, partition };
        let Some(share) = self.led(&key) else {
            let here = self.replicas.by_id(topic_id, partition).map(drop);
            return AckResult::Now(here.and(Err(ErrorCode::UnknownTopicOrPartition)));
        };
        let config = self.config(group_id);
        let (pending, store) = share.acknowledge(self.now_ms(), member_id, ranges, &config.settings);
        self.store(&share, store);
        self.schedule(share.next_deadline());
        pending
    }

    /// Persists the state, and then any changes made in the meantime. If the coordinator is local and has no
    /// followers to wait for, this completes before returning; otherwise it continues in a task.
    pub(super) fn store(self: &Arc<Self>, share: &Arc<LedSharePartition>, store: Option<Request>) {
        let Some(mut store) = store else { return };
        loop {
            let mut storing = self.storing(share, store);
            let outcome = match storing.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
                Poll::Ready(outcome) => outcome,
                Poll::Pending => {
                    let (manager, share) = (self.clone(), share.clone());
                    crate::event_loop::spawn(async move {
                        let mut outcome = storing.await;
                        while let Some(store) = manager.stored(&share, outcome) {
                            outcome = manager.storing(&share, store).await;
                        }
                    });
                    return;
                }
            };
            match self.stored(share, outcome) {
                Some(next) => store = next,
                None => return,
            }
        }
    }

    fn storing(&self, share: &Arc<LedSharePartition>, store: Request) -> Storing {
        let (persister, key) = (self.persister.clone(), share.key.clone());
        Box::pin(async move { persister.send(&key, store).await.map(drop) })
    }

    /// Handles the result of a state write and returns the next write, if any.
    fn stored(
        self: &Arc<Self>,
        share: &Arc<LedSharePartition>,
        outcome: Result<(), ErrorCode>,
    ) -> Option<Request> {
        let settings = self.config(&share.key.group_id).settings;
        let next = share.stored(self.now_ms(), outcome, &settings);
        // Released records may have been acquired again, or their locks may have expired.
        self.schedule(share.next_deadline());
        let has_ended = share.ended().is_some();
        match outcome {
            Err(error) if has_ended => {
                info!(
                    "failed to persist the state of share partition {}: {error}; it will be reloaded",
                    share.key
                );
            }
            Err(error) => info!("failed to persist the state of share partition {}: {error}", share.key),
            Ok(()) => {}
        }
        if has_ended || next.is_none() && share.can_be_removed() {
            self.forget(share);
        }
        next
    }

    /// Stops the share partitions of a partition that was deleted or that this node no longer leads.
    pub(crate) fn partition_left(&self, topic_id: Uuid, partition: i32) {
        if self.led.read().is_empty() {
            return;
        }
        let is_its = |key: &SharePartitionKey| key.topic_id == topic_id && key.partition == partition;
        let gone: Vec<_> =
            self.led.write().extract_if(|key, _| is_its(key)).map(|(_, share)| share).collect();
        for share in gone {
            share.end(ErrorCode::NotLeaderOrFollower);
        }
    }

    /// Drops all sessions and share partitions when share groups are disabled.
    pub(crate) fn clear(&self) {
        self.sessions.lock().clear();
        let gone: Vec<_> = self.led.write().drain().map(|(_, share)| share).collect();
        for share in gone {
            share.end(ErrorCode::UnsupportedVersion);
        }
    }

    pub(super) fn schedule(&self, deadline_ms: Option<i64>) {
        if let Some(deadline_ms) = deadline_ms
            && deadline_ms < self.next_tick_ms.fetch_min(deadline_ms, Ordering::SeqCst)
        {
            self.earlier.notify_one();
        }
    }

    /// Expires acquisition locks until the node stops.
    pub(crate) async fn run_timers(self: Arc<Self>) {
        loop {
            let wait_ms = self.next_tick_ms.load(Ordering::SeqCst).saturating_sub(self.now_ms());
            tokio::select! {
                () = self.earlier.notified() => continue,
                () = tokio::time::sleep(Duration::from_millis(wait_ms.clamp(0, 60_000) as u64)) => {}
            }
            self.next_tick_ms.store(i64::MAX, Ordering::SeqCst);
            let all: Vec<_> = self.led.read().values().cloned().collect();
            for share in all {
                let settings = self.config(&share.key.group_id).settings;
                let store = share.tick(self.now_ms(), &settings);
                self.store(&share, store);
                self.schedule(share.next_deadline());
            }
        }
    }
}

/// Waits for the acknowledgement result of each partition.
pub(super) async fn wait_for_acks(pending: Vec<((Uuid, i32), AckResult)>) -> Vec<Outcome> {
    let mut outcomes = Vec::with_capacity(pending.len());
    for (at, pending) in pending {
        outcomes.push((at, pending.wait().await));
    }
    outcomes
}
