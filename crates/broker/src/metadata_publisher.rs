//! Applies metadata changes to this broker: opens, deletes and reconfigures partitions and changes their
//! roles (Kafka's `BrokerMetadataPublisher`).
//!
//! Changes are applied in log order, before the new image is published. A client that sees a partition in the
//! image therefore
//! finds it in the partition table.

mod coordinators;
mod local_logs;

use std::sync::Arc;

use ottla_controller::{LocalBroker, LocalRole};
use ottla_metadata::delta::LocalPartition;
use ottla_metadata::image::Broker;
use ottla_metadata::image::config::{BROKER, CLIENT_METRICS, GROUP, TOPIC};
use ottla_metadata::{Delta, Image};
use tracing::{error, info};
use uuid::Uuid;

use crate::config::dynamic::DynamicConfig;
use crate::config::stores;
use crate::fetcher::ReplicaFetcherManager;
use crate::lifecycle::clock::wall_ms;
use crate::lifecycle::{Lifecycle, Phase};
use crate::log_manager::cleaner::LogCleaner;
use crate::metadata::cache::MetadataCache;
use crate::quota::ClientQuotas;
use crate::quota::connections::{self, ConnectionQuotas};
use crate::security::ListenerSecurity;
use crate::share;
use crate::telemetry::ClientTelemetry;
pub(crate) use coordinators::Coordinators;
pub(crate) use local_logs::LocalLogs;

/// The feature that selects the transaction protocol (KIP-890).
const TRANSACTION_VERSION: &str = "transaction.version";

/// Applies changes of the metadata to the parts of this node.
#[derive(Clone)]
pub(crate) struct BrokerMetadataPublisher {
    pub(crate) config: Arc<DynamicConfig>,
    pub(crate) metadata: Arc<MetadataCache>,
    pub(crate) lifecycle: Arc<Lifecycle>,
    pub(crate) logs: LocalLogs,
    pub(crate) coordinators: Coordinators,
    pub(crate) fetchers: Arc<ReplicaFetcherManager>,
    pub(crate) cleaners: Arc<LogCleaner>,
    pub(crate) admission: Arc<ConnectionQuotas>,
    pub(crate) quotas: Arc<ClientQuotas>,
    pub(crate) telemetry: Arc<ClientTelemetry>,
    pub(crate) secured: Vec<Arc<ListenerSecurity>>,
}

impl BrokerMetadataPublisher {
    /// Applies a metadata delta, then publishes the new image.
    pub(crate) fn publish(&self, delta: Delta) {
        let image = Arc::new(delta.after().clone());
        let lifecycle = &self.lifecycle;
        let me = LocalBroker {
            id: self.config.node_id(),
            incarnation_id: lifecycle.incarnation_id(),
            is_leaving: lifecycle.phase() >= Phase::Leaving,
        };
        let roles = me.roles(&delta);
        self.logs.replicas.brokers().update(&image);
        let level = |image: &Image| image.features.level(TRANSACTION_VERSION);
        if level(&image) != level(&self.metadata.image()) {
            self.coordinators.transactions.set_transaction_version(self.config.file(), level(&image));
        }
        // Update the group coordinator first, so that newly elected shards see the topics.
        self.coordinators.groups.publish(&delta, &image, &self.config.current());
        for (topic, topic_id, index, topic_is_gone) in &roles.deletes {
            self.delete(topic, *topic_id, *index, *topic_is_gone);
        }
        if !roles.deletes.is_empty() {
            self.logs.movers.discard_cancelled(&self.logs.replicas);
        }
        self.apply_roles(&image, roles.partitions);
        self.reconfigure(&delta, &image);
        if !delta.changes().quotas.is_empty() {
            self.quotas.apply_image(&image);
        } else if !delta.changes().brokers.is_empty() || !delta.changes().controllers.is_empty() {
            self.quotas.addresses.find_nodes(&image);
        }
        if delta.changes().configs.iter().any(|resource| resource.kind == CLIENT_METRICS) {
            self.telemetry.subscribe(&image);
        }
        let is_last_to_leave = self.is_last_to_leave(&image);
        let stops_sharing = !share::is_served(&image) && share::is_served(&self.metadata.image());
        let has_other_queues =
            share::has_dead_letters(&image) != share::has_dead_letters(&self.metadata.image());
        let gone: Vec<(&str, Uuid)> =
            delta.changes().deleted_topics().map(|topic| (topic.name.as_ref(), topic.id)).collect();
        // The last broker to stop has no other leader to offer. Clients would cache its final epochs, and
        // then reject the lower epochs of a new cluster at the same address.
        if is_last_to_leave {
            self.metadata.withhold(&image)
        } else {
            self.metadata.show(image)
        }
        if !gone.is_empty() {
            self.coordinators.groups.topics_deleted(&gone);
            let ids: Vec<Uuid> = gone.iter().map(|(_, id)| *id).collect();
            self.coordinators
                .share_coordinator
                .send_event_to_all(|shard, now| shard.topics_deleted(now, &ids));
        }
        if stops_sharing {
            self.coordinators.share.clear();
        }
        let is_set = delta.changes().configs.iter().any(|resource| matches!(resource.kind, GROUP | BROKER));
        if is_set || has_other_queues {
            self.coordinators.share.reconfigured();
        }
    }

    /// Returns whether this node is shutting down and no other broker is active.
    fn is_last_to_leave(&self, image: &Image) -> bool {
        let is_other = |broker: &Arc<Broker>| broker.id != self.config.node_id() && broker.is_active();
        self.lifecycle.phase() >= Phase::Leaving && !image.brokers.values().any(is_other)
    }

    /// Applies the partitions' new roles, opening or creating their logs as needed.
    fn apply_roles(&self, image: &Arc<Image>, partitions: Vec<(LocalPartition, LocalRole)>) {
        for (local, role) in &partitions {
            if matches!(role, LocalRole::Follows { .. } | LocalRole::Rests { .. }) {
                self.coordinators.resign(&local.topic, local.topic_id, local.index);
            }
        }
        self.logs.open_and_apply(image, partitions, |partition, local, role, config| match role {
            LocalRole::Leads { assignment, is_new } => {
                let leader_epoch = assignment.leader_epoch;
                partition.lead(assignment, config);
                if is_new {
                    self.coordinators.on_election(partition, local, leader_epoch);
                }
            }
            LocalRole::Follows { leader, leader_epoch } => partition.follow(leader, leader_epoch, config),
            LocalRole::Rests { leader_epoch } => partition.resign(leader_epoch),
            LocalRole::Holds => {}
        });
    }

    fn delete(&self, topic: &str, topic_id: Uuid, index: i32, topic_is_gone: bool) {
        self.coordinators.resign(topic, topic_id, index);
        let Some(partition) = self.logs.replicas.partitions().remove(topic_id, index) else { return };
        match partition.delete(wall_ms()) {
            Ok(()) if topic_is_gone => info!("deleted partition {topic}-{index}"),
            Ok(()) => info!("deleted partition {topic}-{index}: it was reassigned to other brokers"),
            Err(error) => error!("cannot delete {topic}-{index}: {error}"),
        }
    }

    /// Applies changed dynamic broker configs.
    fn reconfigure_broker(&self, image: &Arc<Image>) {
        let (config, replicas) = (self.config.apply(image), &self.logs.replicas);
        stores::renew(&self.config, &self.secured);
        self.admission.configure(connections::Limits::of(&config, self.config.file()));
        replicas.dirs().iter().for_each(|dir| dir.cordon(&config.dirs.cordoned));
        let rate = |key| config.settings().long(key);
        replicas.brokers().leader_quota.set(rate("leader.replication.throttled.rate"));
        replicas.brokers().follower_quota.set(rate("follower.replication.throttled.rate"));
        replicas.brokers().set_verifies_transactions(config.transactions.verify_partitions);
        self.cleaners.reconfigure(replicas);
        self.coordinators.groups.reconfigure(image, &config);
        self.fetchers.resize(replicas);
    }

    /// Applies changed topic and broker configs to the affected partitions.
    fn reconfigure(&self, delta: &Delta, image: &Arc<Image>) {
        let changed = &delta.changes().configs;
        if changed.is_empty() {
            return;
        }
        if changed.iter().any(|resource| resource.kind == BROKER) {
            self.reconfigure_broker(image);
            for partition in self.logs.replicas.partitions().all() {
                partition.configure(self.logs.replicas.topic_config(image, partition.topic()));
            }
            return;
        }
        for resource in changed.iter().filter(|resource| resource.kind == TOPIC) {
            let partitions = self.logs.replicas.partitions().of_topic(&resource.name);
            if let Some(first) = partitions.first() {
                let config = self.logs.replicas.topic_config(image, first.topic());
                for partition in &partitions {
                    partition.configure(config.clone());
                }
            }
        }
    }
}

#[cfg(test)]
pub(crate) mod tests;
