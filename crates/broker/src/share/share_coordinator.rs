//! The share coordinator's shards on this node's partitions of `__share_group_state`.

use std::sync::Arc;

use ottla_config::NodeConfig;
use ottla_share::{BackgroundTask, Config, Request, Response, Shard, SharePartitionKey};
use tracing::{debug, warn};

use crate::coordinator::{CoordinatorRuntime, ResponseFuture};
use crate::metadata::topic_names;
use crate::partition::ReplicaManager;

/// The share coordinator, which persists the delivery state of share partitions.
pub(crate) type ShareCoordinator = CoordinatorRuntime<Shard>;

impl ShareCoordinator {
    /// Creates the coordinator from the node's configuration.
    pub(crate) fn of(config: &NodeConfig) -> ShareCoordinator {
        let settings = config.settings();
        let key = |name: &str| settings.long(&format!("share.coordinator.{name}"));
        ShareCoordinator::new(Config {
            updates_per_snapshot: u32::try_from(key("snapshot.update.records.per.snapshot")).unwrap_or(0),
            write_timeout_ms: key("write.timeout.ms"),
            cold_snapshot_interval_ms: key("cold.partition.snapshot.interval.ms"),
            prune_interval_ms: key("state.topic.prune.interval.ms"),
        })
    }

    /// Submits a request to the shard of `partition`.
    pub(crate) fn submit(
        &self,
        partition: i32,
        key: &SharePartitionKey,
        request: Request,
    ) -> ResponseFuture<Response> {
        self.schedule_operation(partition, |shard, now, token| shard.handle(now, token, key, request))
    }
}

/// Prunes redundant records from `__share_group_state` until the node stops.
pub(crate) async fn prune_state_topic(coordinator: Arc<ShareCoordinator>, replicas: Arc<ReplicaManager>) {
    let Some(mut background_tasks) = coordinator.background_tasks() else { return };
    while let Some((index, BackgroundTask::Prune(offset))) = background_tasks.recv().await {
        let Ok(partition) = replicas.by_name(topic_names::SHARE, index) else { continue };
        match partition.delete_records(offset) {
            Ok(start) => debug!("pruned {partition:?} to log start offset {start}"),
            Err(error) => warn!("failed to prune {partition:?}: {error}"),
        }
    }
}
