//! Stores the registry's checkpoint in the cluster's metadata.

use std::sync::Arc;
use std::time::Duration;

use ottla_base::import::STATE_KEY;
use ottla_metadata::Image;
use ottla_metadata::image::ConfigResource;
use ottla_metadata::image::config::BROKER;
use ottla_protocol::messages::IncrementalAlterConfigsRequest;
use ottla_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use ottla_registry::consistency::{CHECKPOINT_KEY, Checkpoint};
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::warn;
use uuid::Uuid;

use super::SchemaStore;
use super::brokers::error_name;
use super::driver::NAME;
use crate::lifecycle::supervise::Supervised;

/// An update waits for this long, and at most as long again, so that one node makes it for many writes.
const DELAY_MS: u64 = 500;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause after a failure, at first and at most.
const PAUSE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(30));

pub(super) fn stored(image: &Image) -> Option<&str> {
    image.configs.get(&ConfigResource::cluster(), CHECKPOINT_KEY)
}

pub(super) fn is_imported(image: &Image, topic: &str) -> bool {
    image.configs.get(&ConfigResource::topic(topic), STATE_KEY).is_some()
}

/// Only a change of the copy leads to an update, so a checkpoint that the operator has deleted stays away until the next write.
pub(super) async fn run(store: Arc<SchemaStore>, mut latest: watch::Receiver<Option<Checkpoint>>) {
    let _supervised = Supervised::new(store.replicas.lifecycle(), NAME);
    let exists = || stored(&store.replicas.image()).is_some();
    while latest.changed().await.is_ok() {
        if exists() {
            sleep(Duration::from_millis(DELAY_MS + Uuid::new_v4().as_u64_pair().1 % DELAY_MS)).await;
            if !exists() {
                continue;
            }
        }
        let mut pause = PAUSE.0;
        loop {
            let Some(checkpoint) = latest.borrow_and_update().clone() else { break };
            let Err(why) = update(&store, &checkpoint).await else { break };
            if pause == PAUSE.0 {
                warn!(
                    "failed to set {CHECKPOINT_KEY}, and will retry: {why}. Until then, a loss of the latest schemas is not \
                     noticed after a restart. The brokers' principal needs AlterConfigs on the cluster"
                );
            }
            sleep(pause).await;
            pause = PAUSE.1.min(pause * 2);
        }
    }
}

async fn update(store: &SchemaStore, checkpoint: &Checkpoint) -> Result<(), String> {
    let image = store.replicas.image();
    if !checkpoint.replaces(stored(&image)) || is_imported(&image, &store.settings.topic) {
        return Ok(());
    }
    let (name, value) = (CHECKPOINT_KEY.to_owned(), Some(checkpoint.to_string()));
    let configs = vec![AlterableConfig { name, config_operation: 0, value }];
    let resources =
        vec![AlterConfigsResource { resource_type: BROKER, resource_name: String::new(), configs }];
    let request = IncrementalAlterConfigsRequest { resources, validate_only: false };
    let controller = store.controller.get().ok_or("this broker has not joined the cluster")?;
    let response =
        controller.send_to_controller(request, REQUEST_TIMEOUT).await.map_err(|why| why.to_string())?;
    match response.responses.iter().find(|it| it.error_code != 0) {
        Some(failed) => Err(format!("IncrementalAlterConfigs failed with {}", error_name(failed.error_code))),
        None => Ok(()),
    }
}
