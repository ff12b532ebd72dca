//! The state that the tasks of tiered storage share, and the loops that watch the store and the configuration.

use std::collections::{HashMap, HashSet, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use ottla_config::TieredConfig;
use ottla_metrics::line_budget::LineBudget;
use ottla_quota::replication::Throttle;
use ottla_remote_storage::{ErrorKind, RemoteStorage};
use ottla_replica::{FetchRead, ReadError, Replica};
use ottla_replication::follower::Fetch;
use ottla_tiering::{RemoteLog, StoreAccess};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Notify, Semaphore, oneshot, watch};
use tokio::time::sleep;
use tracing::{error, info};
use uuid::Uuid;

use super::alarms::{Alarms, Subject};
use super::metadata::RemoteLogMetadata;
use super::metrics::Counters;
use super::peers::BrokerClient;
use super::status::PartitionStatus;
use crate::controller::ControllerHost;
use crate::lifecycle::clock::wall_ms;
use crate::lifecycle::supervise::Supervised;
use crate::partition::tier::{Lookup, RemoteFetch, RemoteTier, TimestampQuery};
use crate::partition::{Partition, ReplicaManager};

/// The interval at which a working store is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// The task interval while the metadata is loading.
const LOADING_INTERVAL: Duration = Duration::from_secs(2);
/// The longest pause between two checks of a failing store.
const MAX_CHECK_BACKOFF: Duration = Duration::from_secs(5);
/// The lookups by timestamp that run at once, and those that may wait.
const LOOKUPS: (usize, usize) = (32, 100_000);
/// The replicas that read their remote segments at once, before local retention relies on them.
const VERIFIERS: usize = 16;
/// The rate limit on error lines: the burst, and the milliseconds per further line.
const LINES: (u32, i64) = (100, 1_000);

/// A topic id and a partition index.
pub(super) type Key = (Uuid, i32);

pub(super) fn key(partition: &Partition) -> Key {
    (partition.topic_id(), partition.index())
}

pub(super) fn millis(ms: i64) -> Duration {
    Duration::from_millis(ms.clamp(1, i32::MAX.into()).unsigned_abs())
}

/// The result of the last check of the store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum StoreState {
    Unchecked,
    Up,
    /// It can be read, but a write has failed.
    NoWrites(String),
    Down(String),
}

impl StoreState {
    pub(super) fn access(&self) -> StoreAccess {
        match self {
            StoreState::Up => StoreAccess::All,
            StoreState::NoWrites(_) => StoreAccess::NoWrites,
            StoreState::Unchecked | StoreState::Down(_) => StoreAccess::None,
        }
    }
}

pub(super) struct RemoteLogManager {
    pub(super) replicas: Arc<ReplicaManager>,
    pub(super) config: ArcSwap<TieredConfig>,
    pub(super) storage: RemoteStorage,
    pub(super) location: String,
    pub(super) metadata: Arc<RemoteLogMetadata>,
    pub(super) brokers: BrokerClient,
    runtime: Handle,
    pub(super) store: watch::Sender<StoreState>,
    /// The uploaders of which a segment was read since the last check of the store.
    pub(super) identified: Mutex<HashSet<i32>>,
    /// For each replica, the remote segments with local records that this process has read.
    pub(super) verified: Mutex<HashMap<Key, HashSet<Uuid>>>,
    /// The topics of the latest RemoveTopicRecords that this process has replayed.
    pub(super) deleted_topics: Mutex<VecDeque<Uuid>>,
    pub(super) alarms: Alarms,
    pub(super) check_store: Notify,
    pub(super) check_journal: Notify,
    /// The partitions that have a task, each with whether it must run once more.
    pub(super) partition_tasks: Mutex<HashMap<Key, bool>>,
    pub(super) follower_tasks: Mutex<HashSet<Key>>,
    /// The ids of the segments that are being uploaded.
    pub(super) uploading: Mutex<HashSet<Uuid>>,
    pub(super) statuses: Mutex<HashMap<Key, PartitionStatus>>,
    pub(super) copiers: Semaphore,
    pub(super) expirers: Semaphore,
    pub(super) followers: Semaphore,
    pub(super) verifiers: Semaphore,
    pub(super) running_lookups: Semaphore,
    pub(super) queued_lookups: Arc<Semaphore>,
    /// The uploaded bytes that the copy quota had not covered yet at that instant.
    pub(super) copy_debt: tokio::sync::Mutex<(f64, tokio::time::Instant)>,
    pub(super) fetch_quota: Throttle,
    pub(super) counters: Counters,
    lines: LineBudget,
}

impl RemoteLogManager {
    pub(super) fn new(
        replicas: Arc<ReplicaManager>,
        config: TieredConfig,
        storage: RemoteStorage,
        location: String,
        runtime: Handle,
    ) -> RemoteLogManager {
        let settings = replicas.static_config().settings();
        RemoteLogManager {
            metadata: Arc::new(RemoteLogMetadata::new(replicas.clone())),
            brokers: BrokerClient::new(&replicas),
            store: watch::Sender::new(StoreState::Unchecked),
            identified: Mutex::default(),
            verified: Mutex::default(),
            deleted_topics: Mutex::default(),
            alarms: Alarms::default(),
            check_store: Notify::new(),
            check_journal: Notify::new(),
            partition_tasks: Mutex::default(),
            follower_tasks: Mutex::default(),
            uploading: Mutex::default(),
            statuses: Mutex::default(),
            copiers: Semaphore::new(config.copier_threads.max(1)),
            expirers: Semaphore::new(config.expiration_threads.max(1)),
            followers: Semaphore::new(config.follower_threads.max(1)),
            verifiers: Semaphore::new(VERIFIERS),
            running_lookups: Semaphore::new(LOOKUPS.0),
            queued_lookups: Arc::new(Semaphore::new(LOOKUPS.1)),
            copy_debt: (0.0, tokio::time::Instant::now()).into(),
            fetch_quota: Throttle::new(
                settings.int("remote.log.manager.fetch.quota.window.num"),
                settings.int("remote.log.manager.fetch.quota.window.size.seconds"),
            ),
            counters: Counters::default(),
            lines: LineBudget::new(LINES.0, LINES.1),
            config: ArcSwap::from_pointee(config),
            replicas,
            storage,
            location,
            runtime,
        }
    }

    pub(super) fn start(self: &Arc<Self>, controller: &Arc<ControllerHost>) {
        self.spawn(self.clone().watch_config());
        self.spawn(self.clone().watch_store());
        self.spawn(self.metadata.clone().run(controller.clone(), self.config.load_full()));
        self.spawn(self.clone().schedule_periodically());
        self.spawn(self.clone().schedule_after_uploads());
        self.spawn(self.clone().watch_identity());
        self.spawn(self.clone().restore_lost_records());
        self.spawn(self.clone().clean_up_uploads());
        self.spawn(self.clone().clean_up_deleted_topics(controller.clone()));
    }

    /// Spawns a task on the `tier` threads. Its panic fails the node.
    pub(super) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed(Box::pin(work));
    }

    fn spawn_boxed(&self, work: Pin<Box<dyn Future<Output = ()> + Send>>) {
        let supervised = Supervised::new(self.replicas.lifecycle(), "tiered storage task");
        self.runtime.spawn(async move {
            let _supervised = supervised;
            work.await;
        });
    }

    /// Returns the pause after this many failures in a row.
    pub(super) fn backoff(&self, failures: u32) -> Duration {
        let config = self.config.load();
        let doubled = config.retry_backoff_ms.saturating_mul(1 << failures.saturating_sub(1).min(16));
        millis(doubled.min(config.retry_backoff_max_ms))
    }

    pub(super) fn log_error(&self, message: &str) {
        if let Some(suppressed) = self.lines.spend(wall_ms()) {
            error!("{message}{suppressed}");
        }
    }

    pub(super) fn is_store_up(&self) -> bool {
        self.store.borrow().access().allows_uploads()
    }

    pub(super) fn is_store_readable(&self) -> bool {
        self.store.borrow().access() != StoreAccess::None
    }

    async fn store_state(&self) -> StoreState {
        let Err(error) = self.storage.check(self.replicas.node_id()).await else { return StoreState::Up };
        if self.is_store_up() {
            // The next request may take as long to fail.
            self.store.send_replace(StoreState::Down(error.to_string()));
        }
        let is_ours = match self.storage.check_owner().await {
            Ok(true) => true,
            // A store that Apache Kafka has filled has no space for the marker.
            Ok(false) => error.kind() != ErrorKind::NoBucket && self.check_samples().await.is_ok(),
            Err(error) => {
                self.distrust_store(&error);
                false
            }
        };
        if is_ours { StoreState::NoWrites(error.to_string()) } else { StoreState::Down(error.to_string()) }
    }

    async fn watch_store(self: Arc<Self>) {
        let mut failures = 0u32;
        loop {
            let state = self.store_state().await;
            let before = self.store.send_replace(state.clone());
            self.identified.lock().clear();
            if before.access() != state.access() && self.is_store_readable() {
                self.schedule_all();
            }
            if let StoreState::Down(why) | StoreState::NoWrites(why) = &state {
                if failures.is_multiple_of(60) {
                    error!(
                        "the remote store {} cannot be used: {why}; local segments are kept, and uploads resume when it works",
                        self.location
                    );
                }
                failures = failures.saturating_add(1);
                sleep(self.backoff(failures).min(MAX_CHECK_BACKOFF)).await;
                continue;
            }
            failures = 0;
            if before != state {
                info!("the remote store {} is available", self.location);
            }
            sleep(self.backoff(1)).await;
            tokio::select! {
                () = sleep(CHECK_INTERVAL) => {}
                () = self.check_store.notified() => {}
                () = self.storage.persistent_failure() => {}
            }
        }
    }

    /// Applies dynamic broker configurations.
    async fn watch_config(self: Arc<Self>) {
        let (mut images, mut applied) = (self.replicas.image_changes(), None);
        loop {
            let node = self.replicas.config();
            if applied.replace(node.clone()).is_none_or(|before| !Arc::ptr_eq(&before, &node))
                && let Some(config) = node.tiered().map(Arc::new)
            {
                self.fetch_quota.set(config.fetch_bytes_per_second);
                let before = self.config.swap(config.clone());
                self.resize(|it| &it.copiers, before.copier_threads, config.copier_threads);
                self.resize(|it| &it.expirers, before.expiration_threads, config.expiration_threads);
                self.resize(|it| &it.followers, before.follower_threads, config.follower_threads);
            }
            if images.changed().await.is_err() {
                return;
            }
        }
    }

    fn resize(self: &Arc<Self>, pool: fn(&RemoteLogManager) -> &Semaphore, from: usize, to: usize) {
        let (manager, from, to) = (self.clone(), from.max(1), to.max(1));
        pool(self).add_permits(to.saturating_sub(from));
        self.spawn(async move {
            if let Ok(surplus) = pool(&manager).acquire_many(from.saturating_sub(to) as u32).await {
                surplus.forget();
            }
        });
    }

    async fn schedule_periodically(self: Arc<Self>) {
        loop {
            self.schedule_all();
            let partitions = self.replicas.partitions();
            self.statuses
                .lock()
                .retain(|(id, index), _| partitions.by_id(*id, *index).is_some_and(|it| it.is_leader()));
            let tiered = |(id, index): Key| partitions.by_id(id, index).filter(|it| it.is_tiered());
            self.verified.lock().retain(|key, _| tiered(*key).is_some());
            self.alarms.retain(|subject| match subject {
                Subject::History(key) => tiered(key).is_some_and(|it| it.is_leader()),
                Subject::Segment(key) => tiered(key).is_some(),
                Subject::Store | Subject::Metadata | Subject::UnknownTopic(_) => true,
            });
            self.counters.retain(|topic| partitions.name(topic).is_some());
            let interval = millis(self.config.load().task_interval_ms);
            // Remote retention waits for the whole metadata topic.
            sleep(if self.metadata.is_loaded() { interval } else { interval.min(LOADING_INTERVAL) }).await;
        }
    }

    async fn schedule_after_uploads(self: Arc<Self>) {
        loop {
            for (topic_id, index) in self.metadata.next_uploads().await {
                self.replicas.partitions().by_id(topic_id, index).inspect(|it| self.schedule_partition(it));
            }
        }
    }

    fn schedule_all(self: &Arc<Self>) {
        self.replicas.partitions().all().iter().for_each(|partition| self.schedule_partition(partition));
    }
}

impl RemoteTier for RemoteLogManager {
    fn remote_log(&self, partition: &Partition) -> Option<Arc<RemoteLog>> {
        self.metadata.remote_log(&partition.topic_id_partition())
    }

    fn verified(&self, partition: &Partition, remote: &RemoteLog) -> RemoteLog {
        remote.restricted_to(self.verified.lock().get(&key(partition)).into_iter().flatten().copied())
    }

    fn confirm_store(self: Arc<Self>) {
        self.check_marker_blocking();
    }

    fn topic_deleted(&self, topic_id: Uuid) {
        self.note_deleted_topic(topic_id);
    }

    fn fetch(
        &self,
        partition: &Arc<Partition>,
        replica: &Replica,
        fetch: RemoteFetch,
        read: &mut FetchRead,
    ) -> Result<(), ReadError> {
        self.read_cached(partition, replica, fetch, read)
    }

    fn fetch_max_wait(&self) -> Duration {
        millis(self.config.load().fetch_max_wait_ms)
    }

    fn offset_at(
        self: Arc<Self>,
        partition: Arc<Partition>,
        query: TimestampQuery,
    ) -> oneshot::Receiver<Lookup> {
        self.spawn_lookup(partition, query)
    }

    fn schedule(self: Arc<Self>, partition: &Arc<Partition>) {
        self.schedule_partition(partition);
    }

    fn start_follower(self: Arc<Self>, partition: &Arc<Partition>, request: Fetch) {
        self.spawn_follower_start(partition.clone(), request);
    }
}
