//! Applies metadata changes to this broker: opens, deletes and reconfigures partitions and changes their
//! roles (Kafka's `BrokerMetadataPublisher`).
//!
//! Changes are applied in log order, before the new image is published. A client that sees a partition in the image
//! therefore finds it in the partition table, unless its disk is stalled ([`dir_queues`]).

mod coordinators;
mod dir_queues;
mod local_logs;
mod strays;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use ottla_controller::{LocalBroker, LocalRole};
use ottla_metadata::decide::awaits_log_end;
use ottla_metadata::delta::LocalPartition;
use ottla_metadata::image::Broker;
use ottla_metadata::image::config::{BROKER, CLIENT_METRICS, GROUP, TOPIC, is_cluster_state};
use ottla_metadata::{Delta, Image};
use ottla_metrics::telemetry::ClientTelemetry;
use ottla_quota::ClientQuotas;
use ottla_quota::connections::{self, ConnectionQuotas};
use tracing::error;
use uuid::Uuid;

use crate::alarms::Alarm;
use crate::config::dynamic::DynamicConfig;
use crate::config::stores;
use crate::controller::producer_ids::ProducerIdManager;
use crate::fetcher::ReplicaFetcherManager;
use crate::lifecycle::clock::wall_ms;
use crate::lifecycle::{Lifecycle, Phase};
use crate::log_manager::cleaner::LogCleaner;
use crate::metadata::cache::MetadataCache;
use crate::metadata::topic_names;
use crate::security::ListenerSecurity;
use crate::security::authorizer::Authorization;
use crate::share;
pub(crate) use coordinators::Coordinators;
pub(crate) use dir_queues::DirQueues;
pub(crate) use local_logs::LocalLogs;

/// The feature that selects the transaction protocol (KIP-890).
const TRANSACTION_VERSION: &str = "transaction.version";

/// Applies changes of the metadata to the parts of this node.
#[derive(Clone)]
pub(crate) struct BrokerMetadataPublisher {
    pub(crate) config: Arc<DynamicConfig>,
    pub(crate) metadata: Arc<MetadataCache>,
    pub(crate) lifecycle: Arc<Lifecycle>,
    pub(crate) queues: Arc<DirQueues>,
    pub(crate) authorization: Option<Arc<Authorization>>,
    pub(crate) logs: LocalLogs,
    pub(crate) coordinators: Coordinators,
    pub(crate) producer_ids: Arc<ProducerIdManager>,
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
        let is_registered =
            image.broker(me.id).is_some_and(|known| known.incarnation_id == me.incarnation_id);
        self.queues.refresh();
        self.producer_ids.apply(&delta);
        self.logs.replicas.brokers().update(&image);
        let level = |image: &Image| image.features.level(TRANSACTION_VERSION);
        if level(&image) != level(&self.metadata.image()) {
            self.coordinators.transactions.set_transaction_version(self.config.file(), level(&image));
            let transactions = self.coordinators.transactions.clone();
            self.for_shards(topic_names::TRANSACTIONS, transactions.led(), move |index| {
                transactions.configure_shard(index)
            });
        }
        let has_new_defaults = delta.changes().features && self.apply_metadata_version(&image);
        // Update the group coordinator first, so that newly elected shards see the topics.
        if let Some(changed) = self.coordinators.groups.publish(&delta, &image, &self.config.current()) {
            self.configure_groups(changed);
        }
        // The broker defaults come first, because a log that is opened inherits them.
        if has_broker_changes(&delta) {
            self.reconfigure_broker(&image);
        } else if delta.changes().configs.iter().any(|resource| resource.kind == BROKER) {
            self.config.apply(&image);
        }
        // A starting node replays old images. They would delete or set aside logs that a later one assigns to it again.
        if self.logs.replicas.has_begun() {
            let roles = me.roles(&delta);
            self.delete(&image, roles.deletes);
            self.apply_roles(&image, roles.partitions);
            self.reconfigure(&delta, &image, has_new_defaults);
        } else if is_registered || self.logs.controller.is_initial_load_complete(&image) {
            self.config.set_complete();
            let alarms = &self.logs.replicas.brokers().alarms;
            self.secured.iter().for_each(|listener| listener.establish(&*self.config, alarms));
            // Other brokers must reach this node's controller during log recovery.
            self.metadata.set_credentials(image.clone());
            self.logs.replicas.begin();
            self.apply_roles(
                &image,
                me.roles(&Delta::between(Image::default(), (*image).clone())).partitions,
            );
        }
        for topic in delta.changes().deleted_topics().filter(|it| image.topics.id_of(&it.name).is_none()) {
            self.logs.replicas.brokers().alarms.clear(Alarm::InvalidSetting, &topic.name);
        }
        // Only now does every partition have the configuration of this image.
        if is_registered
            && self.queues.behind().is_empty()
            && !self.logs.replicas.brokers().has_current_metadata()
        {
            self.logs.replicas.brokers().set_has_current_metadata();
            self.apply_roles(&image, me.lagging_followers(&image));
        }
        if self.queues.behind().is_empty() {
            self.logs.replicas.brokers().deletions.applied(image.provenance.offset);
        }
        if !delta.changes().quotas.is_empty() {
            self.quotas.apply_image(&image, &delta.changes().quotas);
        } else if !delta.changes().brokers.is_empty() || !delta.changes().controllers.is_empty() {
            self.quotas.addresses.find_nodes(&image);
        }
        if delta.changes().configs.iter().any(|resource| resource.kind == CLIENT_METRICS) {
            self.telemetry.subscribe(&image);
        }
        self.authorization
            .iter()
            .for_each(|authorization| authorization.apply(&image, &delta.changes().acls));
        let is_last_to_leave = self.is_last_to_leave(&image);
        let stops_sharing = !share::is_served(&image) && share::is_served(&self.metadata.image());
        let has_other_queues =
            share::has_dead_letters(&image) != share::has_dead_letters(&self.metadata.image());
        let gone: Vec<(Arc<str>, Uuid)> =
            delta.changes().deleted_topics().map(|topic| (topic.name.clone(), topic.id)).collect();
        // The last broker to stop has no other leader to offer. Clients would cache its final epochs, and
        // then reject the lower epochs of a new cluster at the same address.
        if is_last_to_leave {
            self.metadata.withhold(&image)
        } else {
            self.metadata.show(image)
        }
        if delta.partition_changes().filter_map(|it| it.after).any(|it| awaits_log_end(it, me.id)) {
            self.logs.controller.report_log_ends();
        }
        if !gone.is_empty() {
            self.topics_deleted(gone);
        }
        if stops_sharing {
            self.coordinators.share.clear();
        }
        let is_set = delta.changes().configs.iter().any(|resource| matches!(resource.kind, GROUP | BROKER));
        if is_set || has_other_queues {
            self.coordinators.share.reconfigured();
        }
    }

    /// Ends or keeps the behaviour of older releases. Returns whether the defaults of topics have changed.
    fn apply_metadata_version(&self, image: &Image) -> bool {
        self.logs.replicas.new_dir_ids().store(image);
        let version = image.features.metadata_version;
        version.is_some_and(|version| self.config.levels().set_metadata_version(version.level()))
    }

    /// Returns whether this node is shutting down and no other broker is active.
    fn is_last_to_leave(&self, image: &Image) -> bool {
        let is_other = |broker: &Arc<Broker>| broker.id != self.config.node_id() && broker.is_active();
        self.lifecycle.phase() >= Phase::Leaving && !image.brokers.values().any(is_other)
    }

    /// Runs `work` for these shards of a coordinator. A shard's lock may be held during disk I/O, so the work is queued like
    /// that of its partition.
    fn for_shards(&self, topic: &str, shards: Vec<i32>, work: impl Fn(i32) + Send + Sync + 'static) {
        let partitions = self.logs.replicas.partitions();
        let keys = shards
            .into_iter()
            .filter_map(|index| Some(((partitions.by_name(topic, index)?.topic_id(), index), index)));
        self.queues.run(keys, move |_, shards| shards.into_iter().for_each(&work));
    }

    fn configure_groups(&self, changed: BTreeSet<Arc<str>>) {
        let groups = self.coordinators.groups.clone();
        self.for_shards(topic_names::OFFSETS, groups.led(), move |index| {
            groups.configure_shard(index, &changed)
        });
    }

    /// Deletes the committed offsets and the share state of deleted topics.
    fn topics_deleted(&self, gone: Vec<(Arc<str>, Uuid)>) {
        let ids: Vec<Uuid> = gone.iter().map(|(_, id)| *id).collect();
        let (groups, shares) =
            (self.coordinators.groups.clone(), self.coordinators.share_coordinator.clone());
        self.for_shards(topic_names::OFFSETS, groups.led(), move |index| {
            groups.topics_deleted(index, &gone.iter().map(|(name, id)| (&**name, *id)).collect::<Vec<_>>());
        });
        self.for_shards(topic_names::SHARE, shares.led(), move |index| {
            shares.send_event(index, |shard, now| shard.topics_deleted(now, &ids));
        });
    }

    /// Applies the partitions' new roles, opening or creating their logs as needed.
    fn apply_roles(&self, image: &Arc<Image>, partitions: Vec<(LocalPartition, LocalRole)>) {
        let coordinators = self.coordinators.clone();
        self.logs.open_and_apply(&self.queues, image, partitions, move |partition, local, role, config| {
            if matches!(role, LocalRole::Follows { .. } | LocalRole::Rests { .. }) {
                coordinators.resign(&local.topic, local.topic_id, local.index);
            }
            match role {
                LocalRole::Leads { assignment, is_new } => {
                    let leader_epoch = assignment.leader_epoch;
                    partition.lead(assignment, config);
                    if is_new {
                        coordinators.on_election(partition, local, leader_epoch);
                    }
                }
                LocalRole::Follows { leader, leader_epoch } => partition.follow(leader, leader_epoch, config),
                LocalRole::Rests { leader_epoch } => partition.resign(leader_epoch),
                LocalRole::Holds => {}
            }
        });
    }

    /// Removes the partitions that `image` no longer assigns to this broker. Each has its topic's name and id, its index,
    /// and whether the whole topic is gone. Their logs are deleted only on a recorded decision.
    fn delete(&self, image: &Arc<Image>, deleted: Vec<(Arc<str>, Uuid, i32, bool)>) {
        if deleted.is_empty() {
            return;
        }
        self.logs.remove_offline(&self.queues, image, &deleted);
        let (logs, coordinators, image) = (self.logs.clone(), self.coordinators.clone(), image.clone());
        let table = self.logs.replicas.partitions();
        // A partition stays in the table until its queue gets to it, because an earlier change there would open it again.
        let deleted = deleted.into_iter().map(|(topic, id, index, _)| {
            let resignation = table.by_id(id, index).map(|partition| partition.begin_resignation());
            ((id, index), (topic, id, index, resignation))
        });
        self.queues.run(deleted, move |_, deleted| {
            let mut by_dir: HashMap<usize, Vec<(&str, i32)>> = HashMap::new();
            for (topic, id, index, _resignation) in &deleted {
                coordinators.resign(topic, *id, *index);
                let Some(partition) = logs.replicas.partitions().remove(*id, *index) else {
                    continue;
                };
                let (me, deletions) = (logs.replicas.node_id(), &logs.replicas.brokers().deletions);
                let reason = deletions.decision(&image, me, (*id, *index), partition.latest_epoch());
                if let Err(error) = partition.remove(reason, wall_ms()) {
                    error!("cannot remove {topic}-{index}: {error}");
                }
                by_dir.entry(partition.dir()).or_default().push((topic, *index));
            }
            for (dir, deleted) in by_dir.into_iter().map(|(at, deleted)| (&logs.replicas.dirs()[at], deleted))
            {
                if let Err(error) = dir.reset_checkpoints(&deleted) {
                    error!(
                        "failed to remove the checkpoints of deleted partitions in {}: {error}",
                        dir.path().display()
                    );
                }
            }
            // The future logs are in other directories. A mover thread discards them too, once it gets to them.
            if !logs.replicas.dirs().iter().any(|dir| dir.is_unresponsive()) {
                logs.movers.discard_cancelled(&logs.replicas);
            }
        });
    }

    /// Applies changed dynamic broker configs.
    fn reconfigure_broker(&self, image: &Arc<Image>) {
        let (config, replicas) = (self.config.apply(image), &self.logs.replicas);
        stores::renew(&self.config, &self.secured, &replicas.brokers().alarms);
        self.admission.configure(connections::Limits::of(&config, self.config.file()));
        for dir in replicas.dirs() {
            dir.cordon(&config.dirs.cordoned);
            dir.io().configure(&config);
        }
        let rate = |key| config.settings().long(key);
        replicas.brokers().leader_quota.set(rate("leader.replication.throttled.rate"));
        replicas.brokers().follower_quota.set(rate("follower.replication.throttled.rate"));
        replicas.brokers().set_verifies_transactions(config.transactions.verify_partitions);
        self.cleaners.reconfigure(replicas);
        self.coordinators.groups.reconfigure(image, &config);
        self.configure_groups(BTreeSet::new());
        self.fetchers.resize(replicas);
    }

    /// Applies changed topic and broker configs to the affected partitions.
    fn reconfigure(&self, delta: &Delta, image: &Arc<Image>, has_new_defaults: bool) {
        let changed = &delta.changes().configs;
        if changed.is_empty() && !has_new_defaults {
            return;
        }
        let (replicas, is_broker) = (&self.logs.replicas, has_broker_changes(delta));
        let partitions = if is_broker || has_new_defaults {
            replicas.partitions().all()
        } else {
            let topics = changed.iter().filter(|resource| resource.kind == TOPIC);
            topics.flat_map(|resource| replicas.partitions().of_topic(&resource.name)).collect()
        };
        // A partition with a backlog may not be open yet.
        let keys = partitions
            .iter()
            .map(|partition| (partition.topic_id(), partition.index()))
            .chain(self.queues.behind());
        let mut configs = HashMap::new();
        let items = keys.filter_map(|key| {
            let topic = image.topics.by_id(key.0)?;
            Some((
                key,
                (
                    key,
                    configs.entry(key.0).or_insert_with(|| replicas.topic_config(image, &topic.name)).clone(),
                ),
            ))
        });
        let replicas = replicas.clone();
        self.queues.run(items, move |_, items| {
            for ((topic_id, index), config) in items {
                replicas.partitions().by_id(topic_id, index).inspect(|partition| partition.configure(config));
            }
        });
    }
}

#[cfg(test)]
pub(crate) mod tests;

/// Returns whether broker configs have changed, apart from the state that brokers keep among them, which configures nothing.
fn has_broker_changes(delta: &Delta) -> bool {
    delta.changes().configs.iter().filter(|resource| resource.kind == BROKER).any(|resource| {
        let [(old_state, old), (new_state, new)] = [delta.before(), delta.after()].map(|image| {
            let values = image.configs.of(resource).into_iter().flat_map(|values| values.iter());
            values.partition::<Vec<_>, _>(|(key, _)| is_cluster_state(key))
        });
        // A key that is written again without a change reloads the key stores.
        old_state == new_state || old != new
    })
}
