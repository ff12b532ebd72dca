//! Stores and removes the [`RecordedDeletion`]s of DeleteRecords in the cluster's metadata.

use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::image::ConfigResource;
use ottla_metadata::image::config::BROKER;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::IncrementalAlterConfigsRequest;
use ottla_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use ottla_replica::RecordedDeletion;
use tokio::time::sleep;
use tracing::debug;

use super::ControllerHost;

const SET: i8 = 0;
const DELETE: i8 = 1;
/// The most settings in one request.
const MAX_CHANGES: usize = 1_000;
/// The interval at which existing records are checked, and the timeout of their removal.
const REMOVAL_INTERVAL: Duration = Duration::from_secs(5);

impl ControllerHost {
    /// Records deletions. Returns why that has failed.
    pub(crate) async fn record_deletions(
        &self,
        deletions: &[RecordedDeletion],
        timeout: Duration,
    ) -> Result<(), String> {
        let set = |deletion: &RecordedDeletion| AlterableConfig {
            name: deletion.key(),
            config_operation: SET,
            value: Some(deletion.leader_epoch.to_string()),
        };
        for chunk in deletions.chunks(MAX_CHANGES) {
            self.alter_cluster_settings(chunk.iter().map(set).collect(), timeout).await?;
        }
        Ok(())
    }

    async fn alter_cluster_settings(
        &self,
        configs: Vec<AlterableConfig>,
        timeout: Duration,
    ) -> Result<(), String> {
        let resources =
            vec![AlterConfigsResource { resource_type: BROKER, resource_name: String::new(), configs }];
        let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
        let response = self.send_to_controller(request, timeout).await.map_err(|why| why.to_string())?;
        match response.responses.iter().find(|it| it.error_code != 0) {
            Some(failed) => {
                let name = ErrorCode::from_i16(failed.error_code).map_or("an unknown error", ErrorCode::name);
                Err(format!("IncrementalAlterConfigs failed with {name}"))
            }
            None => Ok(()),
        }
    }
}

/// Removes the records that are no longer needed, until the node stops: those of this broker's leaders, and those of deleted topics.
pub(crate) async fn remove_outlived(controller: Arc<ControllerHost>) {
    let replicas = &controller.replicas;
    let mut images = replicas.image_changes();
    loop {
        images.mark_unchanged();
        let image = replicas.image();
        let settings = image.configs.of(&ConfigResource::cluster());
        let recorded: Vec<RecordedDeletion> =
            settings.into_iter().flat_map(|it| RecordedDeletion::all(it)).collect();
        let is_outlived = |deletion: &&RecordedDeletion| {
            let (topic_id, index) = (deletion.topic_id, deletion.index);
            match replicas.partitions().by_id(topic_id, index) {
                Some(partition) => partition.has_outlived(deletion),
                None => image.topics.by_id(topic_id).is_none(),
            }
        };
        let delete =
            |it: &RecordedDeletion| AlterableConfig { name: it.key(), config_operation: DELETE, value: None };
        let removals: Vec<AlterableConfig> =
            recorded.iter().filter(is_outlived).take(MAX_CHANGES).map(delete).collect();
        drop(image);
        if !removals.is_empty()
            && let Err(why) = controller.alter_cluster_settings(removals, REMOVAL_INTERVAL).await
        {
            debug!("failed to remove the records of finished deletions: {why}");
        }
        if recorded.is_empty() && images.changed().await.is_err() {
            return;
        } else if !recorded.is_empty() {
            sleep(REMOVAL_INTERVAL).await;
        }
    }
}
