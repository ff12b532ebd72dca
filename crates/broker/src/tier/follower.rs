//! Starts a follower from the tier: it takes the leader epochs and producer state of a remote segment, and copies only
//! the records after it (Kafka's `TierStateMachine`).

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use ottla_log::LogPrefix;
use ottla_remote_storage::IndexKind;
use ottla_replication::follower::Fetch;
use ottla_tiering::{RemoteLog, RemoteSegment};
use tracing::info;

use super::manager::{RemoteLogManager, key};
use super::metrics::Counter;
use super::peers::{EARLIEST, EARLIEST_LOCAL, Route};
use crate::partition::Partition;

impl RemoteLogManager {
    /// Makes one attempt. After a failure, the follower's next fetch causes another.
    pub(super) fn spawn_follower_start(self: &Arc<Self>, partition: Arc<Partition>, request: Fetch) {
        if !self.follower_tasks.lock().insert(key(&partition)) {
            return;
        }
        let manager = self.clone();
        self.spawn(async move {
            let topic = partition.shared_topic();
            manager.counters.add(&topic, Counter::BuildStateRequests, 1);
            if let Err(why) = manager.start_from_tier(&partition, request).await {
                manager.counters.add(&topic, Counter::BuildStateErrors, 1);
                manager.log_error(&format!(
                    "failed to start the follower of {partition:?} from tiered storage: {why}; retrying"
                ));
            }
            manager.follower_tasks.lock().remove(&key(&partition));
        });
    }

    async fn start_from_tier(&self, partition: &Arc<Partition>, request: Fetch) -> Result<(), String> {
        let name = partition.topic_id_partition();
        self.metadata.loaded(&name).await?;
        let _permit = self.followers.acquire().await;
        let Some((leader, leader_epoch)) =
            partition.following().filter(|(_, epoch)| *epoch == request.leader_epoch)
        else {
            return Ok(());
        };
        let (to, own) = (Route { partition: name.partition, leader, leader_epoch }, self.replicas.node_id());
        let local_start = self.brokers.list_offset(&name.topic, to, own, EARLIEST_LOCAL).await?;
        let log_start = self.brokers.list_offset(&name.topic, to, own, EARLIEST).await?;
        if log_start >= local_start {
            // The remote records have expired meanwhile, so the next fetch is out of range.
            return Ok(());
        }
        let newest_first = self.config.load().fetch_last_tiered_offset && request.offset == request.log_start;
        let mut candidates = self.metadata.loaded(&name).await?.starting_points(local_start, newest_first);
        let mut failure = format!(
            "no remote segment is known that reaches the leader's local log start offset {local_start}"
        );
        let mut epoch_ends = HashMap::new();
        for segment in &candidates {
            for (epoch, _) in segment.leader_epochs.iter() {
                if let Entry::Vacant(new) = epoch_ends.entry(*epoch) {
                    new.insert(self.brokers.epoch_end(&name.topic, to, *epoch).await?);
                }
            }
        }
        RemoteLog::retain_safe_starting_points(&mut candidates, local_start, |epoch| {
            epoch_ends.get(&epoch).copied()
        });
        for segment in candidates {
            // One damaged object must not keep the replica out of the ISR.
            match self.start_after(partition, request, &segment, log_start).await {
                Err(why) if self.is_store_readable() => failure = why,
                result => return result,
            }
        }
        Err(failure)
    }

    /// Reads the state that a log needs to continue after `segment`.
    pub(super) async fn read_prefix(&self, segment: &Arc<RemoteSegment>) -> Result<LogPrefix, String> {
        let read = |kind| self.storage.read_index(segment, kind);
        let (epochs, producers) =
            tokio::try_join!(read(IndexKind::LeaderEpoch), read(IndexKind::ProducerSnapshot))
                .map_err(|error| self.store_failed(&error))?;
        Ok(LogPrefix::new(segment.next_offset(), epochs.into(), producers.into()))
    }

    async fn start_after(
        &self,
        partition: &Arc<Partition>,
        request: Fetch,
        segment: &Arc<RemoteSegment>,
        log_start: i64,
    ) -> Result<(), String> {
        let prefix = self.read_prefix(segment).await?;
        let started = partition.in_disk_queue(move |_, replica, host| {
            replica.start_from_tier(&request, &prefix, log_start, host)
        });
        if started
            .await
            .transpose()
            .map_err(|error| format!("cannot use the indexes of remote {segment}: {error}"))?
            == Some(true)
        {
            info!(
                "the follower of {partition:?} continues at offset {}; the records from offset {log_start} on are in tiered storage",
                segment.next_offset()
            );
        }
        Ok(())
    }
}
