//! Reports where this broker's logs end, for the elections that [compare them](ottla_metadata::decide::log_end_report).

use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::decide::{LogEnd, log_end_report};
use tokio::time::{sleep, timeout};
use tracing::debug;
use uuid::Uuid;

use super::ControllerHost;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The shortest and the longest pause between two reports. A change of the metadata ends the longer one.
const PAUSES: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(500));

/// Runs until the node stops. A report is repeated until its partitions have leaders, because only the active controller has it.
pub(crate) async fn run(controller: Arc<ControllerHost>) {
    let replicas = &controller.replicas;
    let mut images = replicas.image_changes();
    let log_end = |topic_id: Uuid, index: i32| match replicas.partitions().by_id(topic_id, index) {
        Some(partition) => partition.try_log_ends(),
        None => replicas.partitions().is_offline(topic_id, index).then(|| vec![LogEnd::NONE]),
    };
    loop {
        controller.log_end_awaited.notified().await;
        loop {
            images.mark_unchanged();
            let (id, epoch) = (replicas.node_id(), replicas.lifecycle().broker_epoch());
            let voters = controller.quorum.voter_ids();
            let Some(report) = log_end_report(&replicas.image(), &voters, (id, epoch), log_end) else {
                break;
            };
            if epoch >= 0
                && let Err(why) = controller.send_to_controller(report, REQUEST_TIMEOUT).await
            {
                debug!("failed to report the log ends of partitions without a leader: {why}");
            }
            sleep(PAUSES.0).await;
            _ = timeout(PAUSES.1, images.changed()).await;
        }
    }
}

impl ControllerHost {
    /// Starts the reports. Call it after publishing an image in which a partition awaits this broker's log end.
    pub(crate) fn report_log_ends(&self) {
        self.log_end_awaited.notify_one();
    }
}
