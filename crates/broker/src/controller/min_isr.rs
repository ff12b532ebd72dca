//! Applies a `min.insync.replicas` that has been raised in the node's file.
//!
//! With ELR, the first controller stores its own value as a cluster-wide dynamic setting, which overrides every file. Apache Kafka
//! therefore ignores later changes of the files. Here a node remembers its file's value, and raises the cluster's with it, unless an
//! operator has set that to something else.

use std::sync::Arc;
use std::time::Duration;

use ottla_log::fs::RealDisk;
use ottla_metadata::image::ConfigResource;
use ottla_metadata::image::config::{BROKER, MIN_INSYNC_REPLICAS};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::IncrementalAlterConfigsRequest;
use ottla_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use ottla_quorum::files;
use tracing::{info, warn};

use super::{ControllerHost, ControllerRequest as _};

/// Has the file's value at the last start. It is in the metadata log's directory, which every node has.
const FILE_NAME: &str = "ottla-min-insync-replicas";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(3600);

async fn raise(controller: &ControllerHost, to: i32) -> Result<(), String> {
    let config = AlterableConfig {
        name: MIN_INSYNC_REPLICAS.to_owned(),
        config_operation: 0,
        value: Some(to.to_string()),
    };
    let resource =
        AlterConfigsResource { resource_type: BROKER, resource_name: String::new(), configs: vec![config] };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    let response =
        controller.send_to_controller(request, REQUEST_TIMEOUT).await.map_err(|why| why.to_string())?;
    match ErrorCode::from_i16(IncrementalAlterConfigsRequest::code(&response)) {
        Some(ErrorCode::None) => Ok(()),
        code => Err(code.map_or("an unknown error", ErrorCode::name).to_owned()),
    }
}

impl ControllerHost {
    /// Compares the file's value with that of the last start, and raises the cluster's in the background if it is due. Call it
    /// once the node has caught up with the metadata log.
    pub(crate) fn apply_min_isr(self: &Arc<Self>) {
        let path = self.quorum.directory().join(FILE_NAME);
        let configured = self.replicas.static_config().topic_defaults.min_insync_replicas;
        let stored = files::read(&RealDisk, &path).ok().flatten().unwrap_or_default();
        let former: Option<i32> = str::from_utf8(&stored).ok().and_then(|text| text.trim().parse().ok());
        let remember = move || {
            if let Err(error) = files::replace(&RealDisk, &path, format!("{configured}\n").as_bytes()) {
                warn!(
                    "failed to write {}: {error}; the next change of {MIN_INSYNC_REPLICAS} may not be applied",
                    path.display()
                );
            }
        };
        if former.is_some_and(|former| former < configured) && former == self.cluster_min_isr() {
            let controller = self.clone();
            return self.channel.spawn(async move {
                match raise(&controller, configured).await {
                    Ok(()) => {
                        info!("raised the cluster's {MIN_INSYNC_REPLICAS} to {configured}, as in this node's file");
                        tokio::task::spawn_blocking(remember);
                    }
                    // The next start tries again.
                    Err(why) => warn!("failed to raise the cluster's {MIN_INSYNC_REPLICAS} to {configured}: {why}"),
                }
            });
        }
        self.ignored_min_isr().inspect(|notice| warn!("{notice}"));
        if former != Some(configured) {
            remember();
        }
    }

    fn cluster_min_isr(&self) -> Option<i32> {
        self.replicas.image().configs.get(&ConfigResource::cluster(), MIN_INSYNC_REPLICAS)?.parse().ok()
    }

    /// Returns a notice if the cluster's `min.insync.replicas` overrides a higher one in this node's file.
    pub(crate) fn ignored_min_isr(&self) -> Option<String> {
        let configured = self.replicas.static_config().topic_defaults.min_insync_replicas;
        let stored = self.cluster_min_isr().filter(|stored| *stored < configured)?;
        Some(format!(
            "{MIN_INSYNC_REPLICAS}={configured} in this node's file has no effect, because the cluster's dynamic setting is \
             {stored}; raise it with kafka-configs.sh --entity-type brokers --entity-default --alter --add-config \
             {MIN_INSYNC_REPLICAS}={configured}"
        ))
    }
}
