//! The state that the tasks of tiered storage share, and the loops that watch the store and the configuration.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use arc_swap::ArcSwap;
use ottla_config::TieredConfig;
use ottla_protocol::ErrorCode;
use ottla_remote_storage::RemoteStorage;
use ottla_replica::{FetchRead, Replica};
use ottla_replication::follower::Fetch;
use ottla_tiering::RemoteLog;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{Notify, Semaphore, oneshot, watch};
use tokio::time::{sleep, timeout};
use tracing::{error, info};
use uuid::Uuid;

use super::metadata::RemoteLogMetadata;
use super::metrics::Counters;
use super::peers::BrokerClient;
use super::status::PartitionStatus;
use crate::controller::ControllerHost;
use crate::lifecycle::clock::wall_ms;
use crate::lifecycle::supervise::Supervised;
use crate::metrics::line_budget::LineBudget;
use crate::partition::tier::{Lookup, RemoteFetch, RemoteTier, TimestampQuery};
use crate::partition::{Partition, ReplicaManager};
use crate::quota::replication::Throttle;

/// The interval at which a working store is checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// The task interval while the metadata is loading.
const LOADING_INTERVAL: Duration = Duration::from_secs(2);
/// The longest pause between two checks of a failing store.
const MAX_CHECK_BACKOFF: Duration = Duration::from_secs(5);
/// The lookups by timestamp that run at once, and those that may wait.
const LOOKUPS: (usize, usize) = (32, 100_000);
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

/// The result of the last check of the store. Uploads and deletions wait until it is up.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum StoreState {
    Unchecked,
    Up,
    Down(String),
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
    pub(super) is_store_identified: AtomicBool,
    pub(super) check_store: Notify,
    pub(super) check_journal: Notify,
    /// The partitions that have a leader task, each with whether it must run once more.
    pub(super) leader_tasks: Mutex<HashMap<Key, bool>>,
    pub(super) follower_tasks: Mutex<HashSet<Key>>,
    /// The ids of the segments that are being uploaded.
    pub(super) uploading: Mutex<HashSet<Uuid>>,
    pub(super) statuses: Mutex<HashMap<Key, PartitionStatus>>,
    pub(super) copiers: Semaphore,
    pub(super) expirers: Semaphore,
    pub(super) followers: Semaphore,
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
            is_store_identified: AtomicBool::new(false),
            check_store: Notify::new(),
            check_journal: Notify::new(),
            leader_tasks: Mutex::default(),
            follower_tasks: Mutex::default(),
            uploading: Mutex::default(),
            statuses: Mutex::default(),
            copiers: Semaphore::new(config.copier_threads.max(1)),
            expirers: Semaphore::new(config.expiration_threads.max(1)),
            followers: Semaphore::new(config.follower_threads.max(1)),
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
        self.spawn(self.clone().clean_up_uploads());
        self.spawn(self.clone().clean_up_deleted_topics(controller.clone()));
    }

    /// Spawns a task on the `tier` threads. Its panic fails the node.
    pub(super) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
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
        *self.store.borrow() == StoreState::Up
    }

    async fn watch_store(self: Arc<Self>) {
        let mut failures = 0u32;
        loop {
            let state = match self.storage.check(self.replicas.node_id()).await {
                Ok(()) => StoreState::Up,
                Err(error) => StoreState::Down(error.to_string()),
            };
            let before = self.store.send_replace(state.clone());
            if let StoreState::Down(why) = &state {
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
                self.schedule_all();
            }
            sleep(self.backoff(1)).await;
            let _ = timeout(CHECK_INTERVAL, self.check_store.notified()).await;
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
            self.counters.retain(|topic| partitions.name(topic).is_some());
            let interval = millis(self.config.load().task_interval_ms);
            // Remote retention waits for the whole metadata topic.
            sleep(if self.metadata.is_loaded() { interval } else { interval.min(LOADING_INTERVAL) }).await;
        }
    }

    fn schedule_all(self: &Arc<Self>) {
        self.replicas.partitions().all().iter().for_each(|partition| self.schedule_leader(partition));
    }
}

impl RemoteTier for RemoteLogManager {
    fn remote_log(&self, partition: &Partition) -> Option<Arc<RemoteLog>> {
        self.metadata.remote_log(&partition.topic_id_partition())
    }

    fn fetch(
        &self,
        partition: &Arc<Partition>,
        replica: &Replica,
        fetch: RemoteFetch,
        read: &mut FetchRead,
    ) -> Result<(), ErrorCode> {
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
        self.schedule_leader(partition);
    }

    fn start_follower(self: Arc<Self>, partition: &Arc<Partition>, request: Fetch) {
        self.spawn_follower_start(partition.clone(), request);
    }
}
