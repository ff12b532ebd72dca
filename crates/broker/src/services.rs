//! The components of a node that request handlers use.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use ottla_metrics::Windows;
use ottla_metrics::history::NodeHistory;
use ottla_metrics::line_budget::LineBudget;
use ottla_metrics::network::NetworkMetrics;
use ottla_metrics::telemetry::ClientTelemetry;
use ottla_quota::ClientQuotas;
use ottla_quota::connections::ConnectionQuotas;
use parking_lot::Mutex;

use crate::audit::AuditLog;
use crate::config::dynamic::DynamicConfig;
use crate::config::stores;
use crate::controller::producer_ids::ProducerIdManager;
use crate::controller::{ControllerHost, InternalTopics};
use crate::coordinator::{GroupCoordinator, InterBrokerChannel, TransactionCoordinator, partition_for};
use crate::fetch::FetchSessionCache;
use crate::fetcher::ReplicaFetcherManager;
use crate::lifecycle::Lifecycle;
use crate::log_manager::cleaner::LogCleaner;
use crate::log_manager::housekeeping;
use crate::metadata::cache::MetadataCache;
use crate::metadata::topic_names;
use crate::mirror::Mirrors;
use crate::movers::LogDirMover;
use crate::partition::ReplicaManager;
use crate::partition::catching_up::CatchingUp;
use crate::partition::{Partition, Relocation};
use crate::registry::{RecordValidator, SchemaStore};
use crate::security::ListenerSecurity;
use crate::security::authorizer::Authorization;
use crate::security::tokens::DelegationTokens;
use crate::share::{Persister, ShareCoordinator, SharePartitionManager};
use crate::storage::dirs::{DiskEvents, DiskMonitor};
use crate::tables::Tables;
use crate::tier::TieredStorage;

/// Passes another broker's message to the HTTP API. The result is `None` if that has stopped.
pub(crate) type HttpReceiver =
    Box<dyn Fn(Bytes) -> Pin<Box<dyn Future<Output = Option<Bytes>> + Send>> + Send + Sync>;

/// The node's components. They may refer to each other, but never to this struct.
pub(crate) struct Services {
    pub(crate) config: Arc<DynamicConfig>,
    pub(crate) metadata: Arc<MetadataCache>,
    pub(crate) lifecycle: Arc<Lifecycle>,
    pub(crate) replicas: Arc<ReplicaManager>,
    pub(crate) groups: Arc<GroupCoordinator>,
    pub(crate) transactions: Arc<TransactionCoordinator>,
    pub(crate) share_coordinator: Arc<ShareCoordinator>,
    /// The client of the share coordinators.
    pub(crate) persister: Arc<Persister>,
    /// The share partitions that this node leads.
    pub(crate) share: Arc<SharePartitionManager>,
    /// Recent attempts to create internal topics for Kafka Streams applications.
    pub(crate) internal_topics: Arc<InternalTopics>,
    /// The channel for transaction and share group requests to other brokers.
    pub(crate) inter_broker: Arc<InterBrokerChannel>,
    pub(crate) producer_ids: Arc<ProducerIdManager>,
    pub(crate) fetch_sessions: FetchSessionCache,
    pub(crate) fetchers: Arc<ReplicaFetcherManager>,
    pub(crate) mirrors: Arc<Mirrors>,
    pub(crate) tables: Arc<Tables>,
    pub(crate) movers: Arc<LogDirMover>,
    pub(crate) cleaners: Arc<LogCleaner>,
    /// This node's copy of the schema registry.
    pub(crate) schemas: Arc<SchemaStore>,
    pub(crate) validator: RecordValidator,
    pub(crate) tier: Option<TieredStorage>,
    /// The disk space monitor of the log directories.
    pub(crate) volumes: Arc<DiskMonitor>,
    pub(crate) admission: Arc<ConnectionQuotas>,
    pub(crate) quotas: Arc<ClientQuotas>,
    /// Client metrics (KIP-714).
    pub(crate) telemetry: Arc<ClientTelemetry>,
    /// The rate limit on log lines that clients can trigger.
    pub(crate) lines: Arc<LineBudget>,
    pub(crate) audit: Arc<AuditLog>,
    pub(crate) network: NetworkMetrics,
    /// The state that scrapes keep between them.
    pub(crate) windows: Windows,
    /// The last hour of traffic, latency and disk usage.
    pub(crate) history: Mutex<NodeHistory>,
    pub(crate) catching_up: CatchingUp,
    /// The ACL authorizer, or `None` if every request is allowed.
    pub(crate) authorization: Option<Arc<Authorization>>,
    /// Delegation tokens; none without a secret key.
    pub(crate) tokens: Option<Arc<DelegationTokens>>,
    /// The listeners that use TLS or SASL.
    pub(crate) secured: Vec<Arc<ListenerSecurity>>,
    /// Set if this broker serves the HTTP API.
    pub(crate) http_receiver: OnceLock<HttpReceiver>,
    /// Set once the metadata log is open.
    pub(crate) controller: OnceLock<Arc<ControllerHost>>,
}

impl Services {
    pub(crate) fn controller(&self) -> &Arc<ControllerHost> {
        self.controller.get().expect("NODE-2 the controller host is there before anything is served")
    }

    /// Returns the task that reloads the stores of these listeners, and of the connections to other nodes.
    pub(crate) fn watch_stores(
        &self,
        secured: Vec<Arc<ListenerSecurity>>,
    ) -> impl Future<Output = ()> + use<> {
        let replicas = self.replicas.clone();
        async move { stores::watch(replicas.dynamic_config(), secured, &replicas.brokers().alarms).await }
    }

    /// Starts moving a partition to another log directory. The future log must already exist.
    pub(crate) fn begin_move(&self, partition: Arc<Partition>, relocation: Relocation) {
        self.movers.begin((&self.replicas, self.controller()), partition, relocation);
    }

    /// Returns the partition of `__consumer_offsets` that stores a group.
    pub(crate) fn group_partition(&self, group_id: &str) -> i32 {
        let configured = self.config.file().groups.offsets_partitions;
        partition_for(&self.metadata.image(), topic_names::OFFSETS, group_id, configured)
    }

    /// Returns the partition of `__transaction_state` that stores a transactional id.
    pub(crate) fn transaction_partition(&self, transactional_id: &str) -> i32 {
        let configured = self.config.file().transactions.state_partitions;
        partition_for(&self.metadata.image(), topic_names::TRANSACTIONS, transactional_id, configured)
    }
}

impl DiskEvents for Services {
    fn directory_failed(&self) {
        self.replicas.stop_following_offline();
    }

    fn reclaim_space(&self, expires: bool) {
        housekeeping::reclaim_space(&self.replicas, expires);
    }

    fn move_leadership(&self) {
        if let Some(controller) = self.controller.get().filter(|_| self.lifecycle.is_serving()) {
            controller.report_unwritable_dirs();
        }
    }
}
