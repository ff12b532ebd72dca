//! Continues a leader's log after the remote segments, if it has lost records or was created for a recovery.

use std::sync::Arc;
use std::time::Duration;

use ottla_replica::TierHold;
use ottla_tiering::{LeaderView, METADATA_TOPIC, RemoteLog, RemoteSegment};
use tokio::time::timeout;
use tracing::warn;

use super::alarms::Subject;
use super::manager::{RemoteLogManager, StoreState, key};
use crate::partition::Partition;

/// How long a leader that has no reason to suspect a loss waits for the metadata before it accepts appends.
const LOAD_WAIT: Duration = Duration::from_secs(5);
/// How long such a leader searches the store if its log is empty.
const SEARCH_WAIT: Duration = Duration::from_secs(2);
/// The most segments that are recorded in one batch.
const BATCH_SEGMENTS: usize = 256;
const STALLED: &str = "its log directory does not respond";

async fn end_hold(partition: &Arc<Partition>, epoch: i32) -> Result<(), String> {
    let is_held = partition.in_disk_queue(move |_, replica, host| {
        replica.end_tier_hold(epoch, host);
        replica.leader_epoch() == epoch && replica.tier_hold() != TierHold::None
    });
    if is_held.await.ok_or(STALLED)? {
        return Err("its open transactions could not be aborted (server.log has the cause; without tiering, abort them with \
                    kafka-transactions.sh)".into());
    }
    Ok(())
}

impl RemoteLogManager {
    /// Adopts the remote segments beyond a leader's log end, and ends its [hold](TierHold).
    pub(super) async fn resume(&self, partition: &Arc<Partition>) -> Result<(), String> {
        let (Some(epoch), hold) = (partition.led_epoch(), partition.tier_hold()) else { return Ok(()) };
        let result = match self.adopt(partition, hold).await {
            Ok(()) if hold == TierHold::None => return Ok(()),
            Ok(()) => end_hold(partition, epoch).await,
            Err(why) => Err(why),
        };
        let result = result.map_err(|why| {
            format!(
                "{partition:?} may have records in tiered storage beyond its log end, and failed to continue after them: {why}; \
                 it is unavailable until a retry succeeds, or until its tiering is disabled"
            )
        });
        self.set_alarm(
            Subject::History(key(partition)),
            Some(partition.shared_topic()),
            result.clone().err(),
        );
        result
    }

    async fn adopt(&self, partition: &Arc<Partition>, hold: TierHold) -> Result<(), String> {
        let name = partition.topic_id_partition();
        if hold == TierHold::Writes || (hold == TierHold::All && !self.metadata.exists()) {
            let _ = timeout(LOAD_WAIT, self.metadata.loaded(&name)).await;
        } else if hold == TierHold::All {
            self.metadata.catch_up(&name).await?;
        }
        if hold == TierHold::Writes && partition.log_end() == 0 {
            // Nothing suggests a loss, so an outage of the store or of the metadata must not keep the partition from serving.
            match timeout(SEARCH_WAIT, self.search_store(partition)).await {
                Ok(Ok(stored)) => self.record(partition, &stored).await?,
                failed => {
                    let why =
                        failed.ok().and_then(Result::err).unwrap_or_else(|| "it does not respond".to_owned());
                    warn!(
                        "failed to search the store for segments of the empty partition {partition:?}: {why}; assuming none"
                    );
                }
            }
        }
        let is_longer = |remote: &Arc<RemoteLog>| remote.finished_from(partition.log_end()).next().is_some();
        if hold != TierHold::None
            && partition.log_start() == partition.log_end()
            && let Some(remote) = self.metadata.remote_log(&name)
            && (hold == TierHold::All || is_longer(&remote))
        {
            let stored = self.unrecorded_segments(partition, &remote).await?;
            self.record(partition, &stored).await?;
        }
        while let Some(remote) = self.metadata.remote_log(&name).filter(is_longer) {
            let known = remote.clone();
            let found = partition.in_disk_queue(move |_, replica, host| replica.continuation(&known, host));
            let Some(segment) = found.await.ok_or(STALLED)? else { break };
            let prefix = self.read_prefix(&segment).await?;
            let adopted = partition
                .in_disk_queue(move |_, replica, host| replica.adopt(&segment, &prefix, &remote, host));
            adopted.await.ok_or(STALLED)?.map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    /// Like [`RemoteLogManager::unrecorded_segments`], with the latest metadata.
    async fn search_store(&self, partition: &Partition) -> Result<Vec<Arc<RemoteSegment>>, String> {
        let name = partition.topic_id_partition();
        if self.metadata.exists() {
            self.metadata.catch_up(&name).await?;
        }
        match self.metadata.remote_log(&name) {
            Some(remote) => self.unrecorded_segments(partition, &remote).await,
            None => Ok(Vec::new()),
        }
    }

    /// Returns the whole segments in the store that the metadata lacks, because it may have been lost with the log.
    async fn unrecorded_segments(
        &self,
        partition: &Partition,
        remote: &RemoteLog,
    ) -> Result<Vec<Arc<RemoteSegment>>, String> {
        let _permit = self.verifiers.acquire().await;
        let state = self.store.borrow().clone();
        if let StoreState::Down(why) = state {
            return Err(why);
        }
        let (name, from) = (partition.topic_id_partition(), partition.log_start());
        let stored = Box::pin(self.storage.inventory_of(&name, |id| remote.segment(id).is_none())).await;
        let whole =
            stored.map_err(|error| self.store_failed(&error))?.into_iter().filter_map(|it| it.metadata.ok());
        Ok(whole
            .filter(|it| {
                it.end_offset >= from && !remote.is_deletion_recorded(it.last_epoch(), it.end_offset)
            })
            .collect())
    }

    async fn record(&self, partition: &Partition, segments: &[Arc<RemoteSegment>]) -> Result<(), String> {
        if !segments.is_empty() {
            let count = segments.len();
            warn!(
                "the store has {count} segments of {partition:?} that {METADATA_TOPIC} lacks; recording them"
            );
        }
        for batch in segments.chunks(BATCH_SEGMENTS) {
            let records: Vec<_> = batch.iter().flat_map(|segment| segment.records()).collect();
            self.metadata.publish(&records).await?;
        }
        Ok(())
    }

    /// Raises an alarm if a leader's log has a gap, or leaves remote segments out.
    pub(super) fn check_history(&self, partition: &Partition, view: &LeaderView, remote: &RemoteLog) {
        let gap = view.gap(remote, view.log_start).map(|gap| {
            format!(
                "{METADATA_TOPIC} has no segment and no deletion for the offsets {} to {} of {partition:?}; their objects and the \
                 log start offset are kept; run `ottla tier recover`, or give them up with kafka-delete-records.sh",
                gap.start,
                gap.end - 1
            )
        });
        let message = gap.or_else(|| {
            let first = view.unreferenced(remote).next()?;
            Some(format!(
                "remote {first} has records that are not in the leader's log, as after an unclean election or a lost disk; such \
                 segments are not served, and are kept until retention or DeleteRecords passes them"
            ))
        });
        self.set_alarm(Subject::History(key(partition)), Some(partition.shared_topic()), message);
    }
}
