//! State that all partitions share: the registered brokers, the AlterPartition queue, the fetcher queues and
//! the replication quotas.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Instant;

use arc_swap::ArcSwap;
use foldhash::HashMap;
use ottla_config::NodeConfig;
use ottla_metadata::Image;
use ottla_metadata::image::config::ConfigMap;
use ottla_metadata::image::{ConfigResource, Topics};
use ottla_quota::replication::Throttle;
use ottla_replica::{ProducerBatch, ProducerOrder, RecordedDeletion, TopicKey};
use ottla_replication::leader::Proposal;
use ottla_replication::{Broker, BrokerId, Brokers};
use parking_lot::Mutex;
use tokio::sync::Notify;
use uuid::Uuid;

use crate::alarms::Alarms;
use crate::metadata::deletions::RecordedDeletions;
use crate::partition::controller_contact::ControllerContact;
use crate::partition::fetch_queue::FetchQueue;
use crate::partition::log_start::LogStartQueues;
use crate::partition::pins::Pins;
use crate::partition::repair::Repairs;
use crate::partition::replication_links::ReplicationLinks;
use crate::partition::tier::RemoteTier;
use crate::partition::waits::Waits;
use crate::partition::{Partition, Wait};

/// A registered broker, as far as replication is concerned.
#[derive(Debug, Clone, PartialEq, Eq)]
struct RegisteredBroker {
    broker: Broker,
    rack: Option<Arc<str>>,
    can_import: bool,
}

/// How long a follower is assumed to serve a consumer that was redirected to it. The consumer returns to the leader after
/// `metadata.max.age.ms`, by default five minutes.
const REDIRECT_MS: i64 = 600_000;

/// The times of a broker's last activity as a follower of any partition, or `i64::MIN`.
#[derive(Debug)]
struct FollowerTimes {
    fetch_ms: AtomicI64,
    /// When a consumer was last redirected to it.
    redirect_ms: AtomicI64,
}

/// The cluster state that all of this node's partitions share.
#[derive(Debug)]
pub(crate) struct BrokerRegistry {
    node_id: BrokerId,
    lag_time_max_ms: i64,
    fetch_backoff_ms: i64,
    clock: Instant,
    brokers: ArcSwap<HashMap<BrokerId, RegisteredBroker>>,
    /// The partitions' registrations in the same image.
    topics: ArcSwap<Topics>,
    /// The cluster-wide settings, which are stored after `topics`.
    settings: ArcSwap<ConfigMap>,
    /// ISR changes that are waiting to be sent to the controller.
    proposals: Mutex<Vec<Proposed>>,
    proposed: Notify,
    /// The partitions that the replica fetchers must look at again.
    pub(crate) fetch_queue: FetchQueue,
    /// The open connections to leaders and from followers.
    pub(crate) links: ReplicationLinks,
    pub(crate) pins: Pins,
    /// The partitions whose DeleteRecords waits for a checkpoint.
    pub(crate) log_starts: Arc<LogStartQueues>,
    /// The leader and follower replication quotas.
    pub(crate) leader_quota: Throttle,
    pub(crate) follower_quota: Throttle,
    /// `transaction.partition.verification.enable`: accept transactional records only if the coordinator
    /// confirms the transaction.
    verifies_transactions: AtomicBool,
    followers: ArcSwap<HashMap<BrokerId, Arc<FollowerTimes>>>,
    /// Whether the metadata has reached this process's registration.
    has_current_metadata: AtomicBool,
    /// Locked only when a batch fails, or is the first of its producer in a partition.
    producer_order: Mutex<ProducerOrder>,
    tier: OnceLock<Weak<dyn RemoteTier>>,
    pub(crate) alarms: Alarms,
    /// For each topic with an Iceberg table, the offset of each partition before which the table has every record.
    pub(crate) table_floors: ArcSwap<std::collections::BTreeMap<uuid::Uuid, Vec<i64>>>,
    pub(crate) repairs: Repairs,
    pub(super) waits: Waits,
    pub(crate) deletions: RecordedDeletions,
    pub(crate) controller_contact: ControllerContact,
}

/// An ISR shrink or expansion that a partition leader proposes.
#[derive(Debug)]
pub(crate) struct Proposed {
    pub(crate) partition: Arc<Partition>,
    pub(crate) proposal: Proposal,
    /// The size of the ISR that the proposal changes. The new ISR may arrive as metadata before the controller's response.
    pub(crate) old_isr_size: usize,
}

impl BrokerRegistry {
    /// Creates a registry with no brokers.
    pub(crate) fn of(config: &NodeConfig) -> Arc<BrokerRegistry> {
        let (replication, settings) = (&config.replication, config.settings());
        let windows = (
            settings.int("replication.quota.window.num"),
            settings.int("replication.quota.window.size.seconds"),
        );
        let backoff_ms = i64::from(replication.fetch_backoff_ms);
        let brokers = BrokerRegistry::new(config.node_id, replication.lag_time_max_ms, backoff_ms, windows);
        brokers.set_verifies_transactions(config.transactions.verify_partitions);
        brokers
    }

    /// Creates a registry from `replica.lag.time.max.ms`, `replica.fetch.backoff.ms` and the replication
    /// quota's `windows` (count, seconds each).
    pub(crate) fn new(
        node_id: BrokerId,
        lag_time_max_ms: i64,
        fetch_backoff_ms: i64,
        windows: (i32, i32),
    ) -> Arc<BrokerRegistry> {
        Arc::new(BrokerRegistry {
            node_id,
            lag_time_max_ms,
            fetch_backoff_ms,
            clock: Instant::now(),
            brokers: ArcSwap::default(),
            topics: ArcSwap::default(),
            settings: ArcSwap::default(),
            proposals: Mutex::default(),
            proposed: Notify::new(),
            fetch_queue: FetchQueue::default(),
            links: ReplicationLinks::default(),
            pins: Pins::default(),
            log_starts: Arc::default(),
            leader_quota: Throttle::new(windows.0, windows.1),
            follower_quota: Throttle::new(windows.0, windows.1),
            verifies_transactions: AtomicBool::new(true),
            followers: ArcSwap::default(),
            has_current_metadata: AtomicBool::new(false),
            producer_order: Mutex::default(),
            tier: OnceLock::new(),
            controller_contact: ControllerContact::default(),
            alarms: Alarms::default(),
            table_floors: ArcSwap::default(),
            repairs: Repairs::default(),
            waits: Waits::default(),
            deletions: RecordedDeletions::default(),
        })
    }

    pub(crate) fn verifies_transactions(&self) -> bool {
        self.verifies_transactions.load(Ordering::Relaxed)
    }

    pub(crate) fn set_verifies_transactions(&self, verifies: bool) {
        self.verifies_transactions.store(verifies, Ordering::Relaxed);
    }

    pub(crate) fn has_current_metadata(&self) -> bool {
        self.has_current_metadata.load(Ordering::Acquire)
    }

    pub(crate) fn set_has_current_metadata(&self) {
        self.has_current_metadata.store(true, Ordering::Release);
    }

    /// Returns the broker's tiered storage, if it has any.
    pub(crate) fn tier(&self) -> Option<Arc<dyn RemoteTier>> {
        self.tier.get()?.upgrade()
    }

    #[cfg(feature = "tiered-storage")]
    pub(crate) fn set_tier(&self, tier: Weak<dyn RemoteTier>) {
        self.tier.get_or_init(|| tier);
    }

    /// Returns this broker's id.
    pub(crate) fn node_id(&self) -> BrokerId {
        self.node_id
    }

    pub(crate) fn lag_time_max_ms(&self) -> i64 {
        self.lag_time_max_ms
    }

    pub(crate) fn fetch_backoff_ms(&self) -> i64 {
        self.fetch_backoff_ms
    }

    /// Returns the monotonic time in milliseconds.
    pub(crate) fn now_ms(&self) -> i64 {
        self.clock.elapsed().as_millis() as i64
    }

    /// Updates the brokers from a new metadata image.
    pub(crate) fn update(&self, image: &Image) {
        self.topics.store(Arc::new(image.topics.clone()));
        self.settings.store(image.configs.of(&ConfigResource::cluster()).cloned().unwrap_or_default());
        let brokers = image.brokers.iter().map(|(id, known)| {
            let broker = Broker {
                epoch: known.epoch,
                fenced: known.fenced,
                shutting_down: known.in_controlled_shutdown,
            };
            let can_import = known.features.contains_key(ottla_metadata::features::IMPORT);
            (*id, RegisteredBroker { broker, rack: known.rack.as_deref().map(Arc::from), can_import })
        });
        let brokers: HashMap<_, _> = brokers.collect();
        if **self.brokers.load() != brokers {
            let before = self.followers.load();
            let never =
                || Arc::new(FollowerTimes { fetch_ms: i64::MIN.into(), redirect_ms: i64::MIN.into() });
            let times = |id: &BrokerId| (*id, before.get(id).map_or_else(never, Arc::clone));
            self.followers.store(Arc::new(brokers.keys().map(times).collect()));
            self.brokers.store(Arc::new(brokers));
        }
    }

    /// Returns a partition's leader epoch in the latest metadata image.
    pub(super) fn leader_epoch(&self, topic_id: Uuid, index: i32) -> Option<i32> {
        let topics = self.topics.load();
        Some(topics.by_id(topic_id)?.partition(index)?.leader_epoch)
    }

    /// See [`Host::is_electable`](ottla_replica::Host::is_electable).
    pub(crate) fn is_electable(&self, topic_id: Uuid, index: i32, leader_epoch: i32) -> Option<bool> {
        let topics = self.has_current_metadata().then(|| self.topics.load())?;
        let partition =
            topics.by_id(topic_id)?.partition(index).filter(|it| it.leader_epoch == leader_epoch)?;
        Some(partition.isr.contains(&self.node_id) || partition.elr().contains(&self.node_id))
    }

    /// See [`Host::is_being_added`](ottla_replica::Host::is_being_added).
    pub(super) fn is_being_added(&self, topic_id: Uuid, index: i32) -> bool {
        let topics = self.topics.load();
        let partition = topics.by_id(topic_id).and_then(|topic| topic.partition(index));
        partition.is_some_and(|it| it.adding().contains(&self.node_id))
    }

    /// See [`Host::recorded_deletion`](ottla_replica::Host::recorded_deletion).
    pub(super) fn recorded_deletion(&self, topic_id: Uuid, index: i32) -> Option<RecordedDeletion> {
        RecordedDeletion::latest(&self.settings.load(), topic_id, index)
    }

    /// Returns whether the metadata is current, and has all replicas of a partition in its ISR.
    /// Without a lease, the metadata of a partition with several replicas may be of any age.
    pub(super) fn is_fully_replicated(&self, topic_id: Uuid, index: i32, has_lease: bool) -> bool {
        let topics = self.has_current_metadata().then(|| self.topics.load());
        let partition = topics.as_ref().and_then(|topics| topics.by_id(topic_id)?.partition(index));
        partition.is_some_and(|it| it.isr.len() == it.replicas.len() && (has_lease || it.isr.len() == 1))
    }

    pub(crate) fn can_import(&self, id: BrokerId) -> bool {
        self.brokers.load().get(&id).is_some_and(|known| known.can_import)
    }

    pub(crate) fn rack(&self, id: BrokerId) -> Option<Arc<str>> {
        self.brokers.load().get(&id).and_then(|known| known.rack.clone())
    }

    /// Records a follower fetch from broker `id`.
    pub(crate) fn record_fetch(&self, id: BrokerId) {
        if let Some(times) = self.followers.load().get(&id) {
            times.fetch_ms.store(self.now_ms(), Ordering::Relaxed);
        }
    }

    /// Records that a consumer was redirected to broker `id` (KIP-392).
    pub(crate) fn record_redirect(&self, id: BrokerId) {
        if let Some(times) = self.followers.load().get(&id) {
            times.redirect_ms.store(self.now_ms(), Ordering::Relaxed);
        }
    }

    /// Returns whether consumers may be waiting on broker `id` for partitions that this broker leads.
    pub(crate) fn serves_consumers(&self, id: BrokerId) -> bool {
        let at_ms =
            self.followers.load().get(&id).map_or(i64::MIN, |it| it.redirect_ms.load(Ordering::Relaxed));
        at_ms != i64::MIN && self.now_ms() - at_ms < REDIRECT_MS
    }

    /// See [`ProducerOrder::failed`].
    #[must_use]
    pub(crate) fn batch_failed(&self, partition: (TopicKey, i32), batch: ProducerBatch) -> bool {
        self.producer_order.lock().failed(self.now_ms(), partition, batch)
    }

    /// See [`ProducerOrder::admits`].
    pub(super) fn admits_first_batch(&self, partition: &Partition, batch: ProducerBatch) -> bool {
        let topic = [TopicKey::of_id(partition.topic_id()), TopicKey::of_name(partition.topic())];
        let is_admitted = self.producer_order.lock().admits(self.now_ms(), (topic, partition.index()), batch);
        if !is_admitted {
            partition.note_wait(Wait::ProducerOrder);
        }
        is_admitted
    }

    /// Queues an ISR change for the next AlterPartition request.
    pub(crate) fn propose(&self, proposed: Proposed) {
        self.proposals.lock().push(proposed);
        self.proposed.notify_one();
    }

    /// Waits for ISR changes and takes all that are queued.
    pub(crate) async fn proposals(&self) -> Vec<Proposed> {
        loop {
            let proposals = std::mem::take(&mut *self.proposals.lock());
            if !proposals.is_empty() {
                return proposals;
            }
            self.proposed.notified().await;
        }
    }

    /// Notifies the replica fetchers that the partition's leader, directory or fetch state has changed.
    pub(crate) fn notify_fetcher(&self, partition: &Arc<Partition>) {
        self.fetch_queue.push(partition);
    }
}

impl Brokers for BrokerRegistry {
    fn broker(&self, id: BrokerId) -> Option<Broker> {
        self.brokers.load().get(&id).map(|known| known.broker)
    }

    fn last_fetch_ms(&self, id: BrokerId) -> Option<i64> {
        let at = self.followers.load().get(&id)?.fetch_ms.load(Ordering::Relaxed);
        (at != i64::MIN).then_some(at)
    }
}
