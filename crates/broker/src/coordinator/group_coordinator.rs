//! The group coordinator's shards on this node's partitions of `__consumer_offsets`.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::event_loop;
use ottla_config::NodeConfig;
use ottla_coordinator::Moment;
use ottla_groups::consumer::{Assignor, ConsumerConfig, MigrationPolicy};
use ottla_groups::modern::OFFLOAD_FROM;
use ottla_groups::share::ShareConfig;
use ottla_groups::streams::StreamsConfig;
use ottla_groups::{BackgroundTask, Client, Config, Request, Response, Settings, Shard};
use ottla_metadata::delta::Changes;
use ottla_metadata::image::config::{BROKER, GROUP};
use ottla_metadata::{Delta, Image};
use uuid::Uuid;

use super::CoordinatorRuntime;
use super::metadata_image::GroupMetadata;
use crate::partition::ReplicaManager;

/// The group coordinator of this node.
pub(crate) type GroupCoordinator = CoordinatorRuntime<Shard>;
/// A response of a group's shard.
pub(crate) type GroupFuture = super::ResponseFuture<Response>;

impl GroupCoordinator {
    /// Creates the coordinator with empty metadata.
    pub(crate) fn of(config: &NodeConfig) -> GroupCoordinator {
        GroupCoordinator::new(Settings {
            classic: classic(config),
            consumer: consumer(config),
            share: share(config),
            streams: streams(config),
            early_heartbeats: config.early_heartbeats,
            ..Settings::default()
        })
    }

    /// Submits a request to the shard of `partition`. The response may be ready immediately.
    pub(crate) fn submit_request(&self, partition: i32, client: Client<'_>, request: Request) -> GroupFuture {
        self.schedule_operation(partition, |shard, now, token| {
            // These look up topic IDs, and the shard's own update may wait behind a slow disk.
            if matches!(request, Request::OffsetFetch { .. } | Request::TxnOffsetCommit { .. }) {
                shard.configure(self.config(), &BTreeSet::new());
            }
            shard.at(now).handle(now.running_ms, client, token, request);
        })
    }

    /// Deletes one shard's committed offsets of deleted topics.
    pub(crate) fn topics_deleted(&self, partition: i32, topics: &[(&str, Uuid)]) {
        self.send_event(partition, |shard, now| shard.at(now).topics_deleted(now.running_ms, topics));
    }

    /// Passes the current settings to the shard of `partition`, with the topics that have changed.
    pub(crate) fn configure_shard(&self, partition: i32, changed: &BTreeSet<Arc<str>>) {
        self.send_event(partition, |shard, _| shard.configure(self.config(), changed));
    }

    /// Updates the settings if a metadata change affects groups. Then returns the topics that have changed, for
    /// [`GroupCoordinator::configure_shard`].
    pub(crate) fn publish(
        &self,
        delta: &Delta,
        image: &Arc<Image>,
        config: &Arc<NodeConfig>,
    ) -> Option<BTreeSet<Arc<str>>> {
        let changes = delta.changes();
        let is_relevant = |kind: i8| [BROKER, GROUP].contains(&kind);
        let concerns_groups = changes.features
            || !changes.topics.is_empty()
            || !changes.brokers.is_empty()
            || changes.configs.iter().any(|resource| is_relevant(resource.kind));
        concerns_groups.then(|| {
            self.configure(image, config, changes.created_topics().next().map(|_| image.provenance.offset));
            changed_topics(changes, image)
        })
    }

    /// Updates the settings from a new broker configuration.
    pub(crate) fn reconfigure(&self, image: &Arc<Image>, config: &Arc<NodeConfig>) {
        self.configure(image, config, None);
    }

    fn configure(&self, image: &Arc<Image>, config: &Arc<NodeConfig>, newest_topic_version: Option<i64>) {
        let newest = newest_topic_version.unwrap_or_else(|| self.config().image.newest_topic_version());
        let settings = Settings {
            classic: classic(config),
            consumer: consumer(config),
            share: share(config),
            streams: streams(config),
            early_heartbeats: config.early_heartbeats,
            image: Arc::new(GroupMetadata::new(image.clone(), config.clone(), newest)),
        };
        self.set_config(settings);
    }

    /// Runs the shards' background tasks (regex resolution and assignment) until the node stops.
    pub(crate) async fn run_background_tasks(self: Arc<Self>, replicas: Arc<ReplicaManager>) {
        let Some(mut background_tasks) = self.background_tasks() else { return };
        while let Some((partition, task)) = background_tasks.recv().await {
            match task {
                BackgroundTask::Resolve(resolve) => {
                    let (groups, group) = (self.clone(), resolve.group.clone());
                    let resolving = super::regex_resolution::resolve(replicas.clone(), resolve);
                    event_loop::spawn(async move {
                        let Some(found) = resolving.await else { return };
                        let event = |shard: &mut Shard, now: Moment| {
                            shard.at(now).resolved(now.running_ms, &group, found)
                        };
                        groups.deliver_event(partition, event).await;
                    });
                }
                // One at a time, and not in the background queue, where slow I/O would delay the rebalance.
                BackgroundTask::Assign(assign) => {
                    match tokio::task::spawn_blocking(move || assign.run()).await {
                        Ok(assigned) => {
                            let groups = self.clone();
                            let event = |shard: &mut Shard, now: Moment| {
                                shard.at(now).assigned(now.running_ms, assigned)
                            };
                            event_loop::spawn(async move { groups.deliver_event(partition, event).await });
                        }
                        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                        // The node is stopping.
                        Err(_) => return,
                    }
                }
            }
        }
    }
}

fn classic(config: &NodeConfig) -> Config {
    let groups = &config.groups;
    Config {
        min_session_timeout_ms: groups.min_session_timeout_ms,
        max_session_timeout_ms: groups.max_session_timeout_ms,
        initial_rebalance_delay_ms: groups.initial_rebalance_delay_ms,
        max_size: groups.max_size.max(0) as usize,
        offset_metadata_max_size: groups.offset_metadata_max_bytes.max(0) as usize,
        offsets_retention_ms: groups.offsets_retention_ms,
        offsets_retention_check_interval_ms: groups.offsets_retention_check_interval_ms,
        write_timeout_ms: groups.offsets_commit_timeout_ms.into(),
    }
}

fn consumer(config: &NodeConfig) -> ConsumerConfig {
    let settings = config.settings();
    let assignors = settings.list("group.consumer.assignors");
    ConsumerConfig {
        max_size: settings.int("group.consumer.max.size").max(0) as usize,
        session_timeout_ms: settings.int("group.consumer.session.timeout.ms"),
        heartbeat_interval_ms: settings.int("group.consumer.heartbeat.interval.ms"),
        assignment_interval_ms: settings.long("group.consumer.assignment.interval.ms"),
        offloads: settings.boolean("group.consumer.assignor.offload.enable"),
        offload_from: OFFLOAD_FROM,
        assignors: assignors.iter().filter_map(|name| Assignor::named(name)).collect(),
        migration: settings
            .text("group.consumer.migration.policy")
            .and_then(|name| MigrationPolicy::named(&name))
            .unwrap_or_default(),
        regex_refresh_interval_ms: settings.long("group.consumer.regex.refresh.interval.ms"),
    }
}

fn share(config: &NodeConfig) -> ShareConfig {
    let settings = config.settings();
    ShareConfig {
        max_size: settings.int("group.share.max.size").max(0) as usize,
        session_timeout_ms: settings.int("group.share.session.timeout.ms"),
        heartbeat_interval_ms: settings.int("group.share.heartbeat.interval.ms"),
        assignment_interval_ms: settings.long("group.share.assignment.interval.ms"),
        offloads: settings.boolean("group.share.assignor.offload.enable"),
        offload_from: OFFLOAD_FROM,
        initialize_retry_interval_ms: settings.long("group.share.initialize.retry.interval.ms"),
    }
}

fn streams(config: &NodeConfig) -> StreamsConfig {
    let settings = config.settings();
    StreamsConfig {
        max_size: settings.int("group.streams.max.size").max(0) as usize,
        session_timeout_ms: settings.int("group.streams.session.timeout.ms"),
        heartbeat_interval_ms: settings.int("group.streams.heartbeat.interval.ms"),
        assignment_interval_ms: settings.long("group.streams.assignment.interval.ms"),
        offloads: settings.boolean("group.streams.assignor.offload.enable"),
        offload_from: OFFLOAD_FROM,
        initial_rebalance_delay_ms: settings.int("group.streams.initial.rebalance.delay.ms"),
        num_standby_replicas: settings.int("group.streams.num.standby.replicas"),
        num_warmup_replicas: settings.int("group.streams.num.warmup.replicas"),
        task_offset_interval_ms: settings.int("group.streams.task.offset.interval.ms"),
        acceptable_recovery_lag: settings.long("group.streams.acceptable.recovery.lag"),
        rack_aware_assignment_tags: settings.list("group.streams.rack.aware.assignment.tags"),
    }
}

fn changed_topics(changes: &Changes, image: &Image) -> BTreeSet<Arc<str>> {
    let gone = changes.deleted_topics().map(|topic| topic.name.clone());
    let there =
        changes.topics.keys().filter_map(|id| image.topics.by_id(*id)).map(|topic| topic.name.clone());
    gone.chain(there).collect()
}
