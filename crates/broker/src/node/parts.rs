//! Constructs a node's components and starts a broker's background tasks.

use std::sync::{Arc, OnceLock};

use ottla_config::NodeConfig;
use ottla_metrics::line_budget::LineBudget;
use ottla_metrics::telemetry::ClientTelemetry;
use ottla_quota::ClientQuotas;
use ottla_quota::connections::{self, ConnectionQuotas};

use crate::audit::AuditLog;
use crate::config::connections::OutboundSecurity;
use crate::config::dynamic::DynamicConfig;
use crate::controller::{alter_partition, broker_liveness, expired_tokens, silent_brokers, stalled_disks};
use crate::coordinator::{
    GroupCoordinator, InterBrokerChannel, TransactionCoordinator, TransactionMarkerWriter,
};
use crate::fetch::FetchSessionCache;
use crate::lifecycle::Lifecycle;
use crate::lifecycle::supervise;
use crate::log_manager::housekeeping;
use crate::metadata::cache::MetadataCache;
use crate::metadata_publisher::{BrokerMetadataPublisher, Coordinators, DirQueues, LocalLogs};
use crate::network::listen::BoundListener;
use crate::partition::ReplicaManager;
use crate::registry::{RecordValidator, SchemaStore};
use crate::security::authorizer::Authorization;
use crate::security::tokens::DelegationTokens;
use crate::services::Services;
use crate::share::{self, Persister, ShareCoordinator, SharePartitionManager};
use crate::start_error::StartError;
use crate::storage::dirs::{Dirs, DiskMonitor};
use crate::tier::TieredStorage;

/// The rate limit on log lines that clients can trigger: the burst, and the milliseconds per further line.
const LINES: (u32, i64) = (200, 1_000);

/// Constructs the node's components.
pub(super) fn services(
    config: NodeConfig,
    outbound: OutboundSecurity,
    lifecycle: Lifecycle,
    dirs: &Dirs,
    sockets: &[BoundListener],
) -> Result<Services, StartError> {
    let (lifecycle, metadata) = (Arc::new(lifecycle), Arc::<MetadataCache>::default());
    let volumes = DiskMonitor::new(dirs, &config);
    let dynamic = Arc::new(DynamicConfig::new(config, outbound.clone()));
    let replicas = ReplicaManager::new(dynamic.clone(), metadata.clone(), lifecycle.clone(), dirs);
    let file = dynamic.file();
    let lines = Arc::new(LineBudget::new(LINES.0, LINES.1));
    let replicas = Arc::new(replicas);
    let audit = Arc::new(AuditLog::new(file, lifecycle.cluster_id()));
    let inter_broker = Arc::new(InterBrokerChannel::new(file, outbound.to_brokers, metadata.clone()));
    let share_coordinator = Arc::new(ShareCoordinator::of(file));
    let persister = Arc::new(Persister::new(
        dynamic.clone(),
        metadata.clone(),
        share_coordinator.clone(),
        inter_broker.clone(),
    ));
    Ok(Services {
        http_receiver: OnceLock::new(),
        groups: Arc::new(GroupCoordinator::of(file)),
        transactions: Arc::new(TransactionCoordinator::of(file)),
        share: Arc::new(SharePartitionManager::new(replicas.clone(), persister.clone())),
        share_coordinator,
        persister,
        internal_topics: Arc::default(),
        inter_broker,
        producer_ids: Arc::default(),
        fetch_sessions: FetchSessionCache::for_consumers(file.requests.fetch_session_slots.max(0) as usize),
        fetchers: Arc::default(),
        mirrors: Arc::default(),
        tables: Arc::new(crate::tables::Tables::open(&replicas)?),
        movers: Arc::default(),
        cleaners: Arc::default(),
        schemas: Arc::new(SchemaStore::new(&replicas, audit.clone())),
        validator: RecordValidator::default(),
        tier: TieredStorage::open(&replicas)?,
        volumes: Arc::new(volumes),
        admission: ConnectionQuotas::new(connections::Limits::of(file, file)),
        quotas: Arc::new(ClientQuotas::new(file)),
        authorization: Authorization::of(file, Some(audit.clone()))?.map(Arc::new),
        audit,
        tokens: DelegationTokens::of(file),
        telemetry: Arc::new(ClientTelemetry::new(file.settings().int("telemetry.max.bytes"), lines.clone())),
        secured: sockets.iter().filter_map(|socket| socket.security.clone()).collect(),
        lines,
        network: Default::default(),
        windows: Default::default(),
        history: Default::default(),
        catching_up: Default::default(),
        controller: OnceLock::new(),
        replicas,
        config: dynamic,
        metadata,
        lifecycle,
    })
}

/// Rejects a broker without tiered storage that has a tiered partition, as Apache Kafka does.
pub(super) fn check_tiered_topics(services: &Services) -> Result<(), StartError> {
    let (replicas, image) = (&services.replicas, services.metadata.image());
    let partitions = if services.tier.is_none() { replicas.partitions().all() } else { Vec::new() };
    match partitions
        .iter()
        .find(|it| it.is_tiered() && replicas.topic_config(&image, it.topic()).remote_storage)
    {
        Some(partition) => Err(StartError::setting(format!(
            "topic {} has remote.storage.enable=true, but tiered storage is off on this broker; set ottla.tiered.url, or remote.log.storage.system.enable=true with the rsm.config keys",
            partition.topic()
        ))),
        None => Ok(()),
    }
}

/// Constructs the metadata publisher.
pub(super) fn publisher(services: &Services) -> BrokerMetadataPublisher {
    BrokerMetadataPublisher {
        config: services.config.clone(),
        metadata: services.metadata.clone(),
        lifecycle: services.lifecycle.clone(),
        queues: Arc::new(DirQueues::new(services.replicas.clone())),
        authorization: services.authorization.clone(),
        logs: LocalLogs {
            replicas: services.replicas.clone(),
            movers: services.movers.clone(),
            controller: services.controller().clone(),
        },
        coordinators: coordinators(services),
        producer_ids: services.producer_ids.clone(),
        fetchers: services.fetchers.clone(),
        cleaners: services.cleaners.clone(),
        admission: services.admission.clone(),
        quotas: services.quotas.clone(),
        telemetry: services.telemetry.clone(),
        secured: services.secured.clone(),
    }
}

fn coordinators(services: &Services) -> Coordinators {
    Coordinators {
        groups: services.groups.clone(),
        transactions: services.transactions.clone(),
        share_coordinator: services.share_coordinator.clone(),
        share: services.share.clone(),
    }
}

/// Starts the background tasks that every node runs from startup.
pub(super) fn run_node(services: &Arc<Services>) {
    let (lifecycle, controller) = (&services.lifecycle, services.controller());
    supervise::spawn(lifecycle, "broker liveness watch", broker_liveness::run(controller.clone()));
    supervise::spawn(lifecycle, "silent broker watch", silent_brokers::run(controller.clone()));
    supervise::spawn(lifecycle, "key store watch", services.watch_stores(services.secured.clone()));
    supervise::spawn(lifecycle, "inter-broker channel", services.inter_broker.clone().run());
    supervise::spawn(lifecycle, "audit writer", crate::audit_writer::run(services.clone()));
    supervise::spawn(lifecycle, "certificate watch", services.clone().warn_of_certificates());
    if let Some(tokens) = &services.tokens {
        supervise::spawn(lifecycle, "token sweep", expired_tokens::run(controller.clone(), tokens.sweep_ms));
    }
}

/// Starts the background tasks of a broker that has joined the cluster.
pub(super) fn run_broker(services: &Arc<Services>) {
    let Services { groups, transactions, share_coordinator, replicas, inter_broker, lifecycle, .. } =
        &**services;
    let controller = services.controller();
    let markers = TransactionMarkerWriter {
        transactions: transactions.clone(),
        groups: groups.clone(),
        replicas: replicas.clone(),
        inter_broker: inter_broker.clone(),
    };
    supervise::spawn(lifecycle, "group timer", groups.clone().run_timers());
    supervise::spawn(
        lifecycle,
        "group background tasks",
        groups.clone().run_background_tasks(replicas.clone()),
    );
    supervise::spawn(lifecycle, "transaction timer", transactions.clone().run_timers());
    supervise::spawn(lifecycle, "share state timer", share_coordinator.clone().run_timers());
    supervise::spawn(lifecycle, "share timer", services.share.clone().run_timers());
    let queues = share::DeadLetterQueues {
        replicas: replicas.clone(),
        inter_broker: inter_broker.clone(),
        lines: services.lines.clone(),
    };
    supervise::spawn(lifecycle, "dead-letter writer", queues.run(services.share.clone()));
    let cleaning = share::prune_state_topic(share_coordinator.clone(), replicas.clone());
    supervise::spawn(lifecycle, "share state cleaner", cleaning);
    supervise::spawn(lifecycle, "marker writer", markers.run());
    supervise::spawn(lifecycle, "housekeeping", housekeeping::run(replicas.clone()));
    let coordinators = coordinators(services);
    let repairer = crate::repair::Repairer {
        replicas: replicas.clone(),
        controller: controller.clone(),
        inter_broker: inter_broker.clone(),
        on_whole: Box::new(move |partition| coordinators.retry_loading(partition)),
    };
    repairer.start();
    services.cleaners.start(replicas);
    services.start_plugins();
    services.schemas.attach(controller);
    services.tier.iter().for_each(|tier| tier.start(controller));
    // The history and the quorum's alarms share this task's timer, so that they add no wake-up.
    let sampled = services.clone();
    let disks = stalled_disks::watch(controller.clone(), move || {
        sampled.sample_history_if_due();
        sampled.collect_usage_if_due();
        sampled.controller().update_quorum_alarms(&sampled.controller().quorum().status());
    });
    supervise::spawn(lifecycle, "stalled disk watch", disks);
    let prefetcher = services.clone();
    supervise::spawn(lifecycle, "producer id task", async move {
        prefetcher.producer_ids.prepare(prefetcher.controller()).await;
    });
    supervise::spawn(lifecycle, "ISR task", alter_partition::run(replicas.clone(), controller.clone()));
    supervise::spawn(lifecycle, "log end reporter", crate::controller::log_ends::run(controller.clone()));
    let remover = crate::controller::recorded_deletions::remove_outlived(controller.clone());
    supervise::spawn(lifecycle, "remover of recorded deletions", remover);
    let balancer = crate::balancer::run(replicas.clone(), controller.clone(), inter_broker.clone());
    supervise::spawn(lifecycle, "balancer", balancer);
    supervise::spawn(lifecycle, "mirror manager", services.mirrors.clone().run(replicas.clone()));
    supervise::spawn(lifecycle, "table manager", services.tables.clone().run(controller.clone()));
    supervise::spawn(lifecycle, "ISR watch", alter_partition::watch(replicas.clone()));
    supervise::spawn(lifecycle, "replica fetcher manager", services.fetchers.clone().run(replicas.clone()));
}
