//! Sends ISR shrinks and expansions to the controller (Kafka's `AlterPartitionManager`). One AlterPartition
//! request is in flight at a time, and later changes are batched into the next.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::event_loop;
use ottla_replica::{alter_partition, altered_partitions};
use ottla_replication::leader::{AlterIsrError, AlterPartitionResult};
use tracing::{debug, info};

use crate::controller::ControllerHost;
use crate::partition::broker_registry::Proposed;
use crate::partition::{Partition, ReplicaManager};

/// The timeout of an AlterPartition request.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The retry delay. Slightly longer than the leader's own backoff, so that the next poll proposes again.
const RETRY_BACKOFF: Duration = Duration::from_millis(60);
/// A batch with more ISR changes than this is logged as one summary line.
const MAX_LOGGED_CHANGES: usize = 100;
/// The minimum interval between ISR shrink checks.
const MIN_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// How long a check of the ISR waits for a busy partition.
const MAX_LOCK_WAIT: Duration = Duration::from_secs(5);

/// Sends the queued ISR changes to the controller until the node stops.
pub(crate) async fn run(replicas: Arc<ReplicaManager>, controller: Arc<ControllerHost>) {
    loop {
        let proposals = replicas.brokers().proposals().await;
        let named = proposals.iter().map(|Proposed { partition, proposal, .. }| {
            ((partition.topic_id(), partition.index()), proposal)
        });
        let request = alter_partition(replicas.node_id(), replicas.lifecycle().broker_epoch(), named);
        let results = match controller.send_to_controller(request, TIMEOUT).await {
            Ok(response) => altered_partitions(&response),
            Err(why) => {
                debug!("AlterPartition failed: {why}");
                BTreeMap::new()
            }
        };
        let mut again = Vec::new();
        let (is_flood, mut updated) = (proposals.len() > MAX_LOGGED_CHANGES, 0);
        for Proposed { partition, proposal, old_isr_size } in proposals {
            let key = (partition.topic_id(), partition.index());
            let result =
                results.get(&key).cloned().unwrap_or(AlterPartitionResult::Refused(AlterIsrError::Other));
            match &result {
                AlterPartitionResult::Committed { .. } if is_flood => updated += 1,
                AlterPartitionResult::Committed { isr, partition_epoch, .. } => {
                    let end = partition.high_watermark();
                    let change = match isr.len().cmp(&old_isr_size) {
                        Ordering::Less => "Shrinking ISR: ",
                        Ordering::Greater => "Expanding ISR: ",
                        Ordering::Equal => "",
                    };
                    info!(
                        "[Partition {partition:?}] {change}ISR updated to {isr:?} and version {partition_epoch}, high watermark {end}"
                    );
                }
                AlterPartitionResult::Refused(error) => {
                    debug!("[Partition {partition:?}] the controller rejected the ISR change: {error:?}");
                }
            }
            if let AlterPartitionResult::Committed { isr, .. } = &result {
                replicas.record_isr_change(old_isr_size, isr.len());
            }
            let is_open = result == AlterPartitionResult::Refused(AlterIsrError::Other);
            if partition.is_locked() {
                // A stalled disk must not hold up the ISR changes of other partitions.
                event_loop::spawn(async move {
                    partition.until_unlocked().await;
                    partition.on_alter_partition_response(&proposal, result);
                    if is_open {
                        tokio::time::sleep(RETRY_BACKOFF).await;
                        poll(partition);
                    }
                });
                continue;
            }
            partition.on_alter_partition_response(&proposal, result);
            if is_open {
                again.push(partition);
            }
        }
        if updated > 0 {
            info!("[Partition] ISR of {updated} partitions updated");
        }
        if !again.is_empty() {
            tokio::time::sleep(RETRY_BACKOFF).await;
            for partition in again {
                poll(partition);
            }
        }
    }
}

/// Runs a leader's timed work now, or when its lock is free. If the wait times out, the next ISR check retries.
fn poll(partition: Arc<Partition>) {
    if !partition.is_locked() {
        partition.poll_replicas();
        return;
    }
    event_loop::spawn(async move {
        if tokio::time::timeout(MAX_LOCK_WAIT, partition.until_unlocked()).await.is_ok() {
            partition.poll_replicas();
        }
    });
}

/// Checks every `replica.lag.time.max.ms` / 2 for lagging followers and shrinks the ISR, until the node
/// stops. Each partition's `ottla_replication::Leader::poll` decides on the ISR shrink.
pub(crate) async fn watch(replicas: Arc<ReplicaManager>) {
    let every = Duration::from_millis((replicas.brokers().lag_time_max_ms() / 2).max(1) as u64)
        .max(MIN_CHECK_INTERVAL);
    loop {
        tokio::time::sleep(every).await;
        for partition in replicas.partitions().all() {
            poll(partition);
        }
    }
}
