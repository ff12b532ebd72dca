//! The task of a tiered partition. A leader applies remote retention and uploads segments, until there is nothing left to
//! do. Every replica checks the remote segments that its local retention will rely on.
//!
//! A partition has one such task at most, so its deletions never race with its uploads.

use std::sync::Arc;
use std::time::Duration;

use ottla_replica::TierHold;
use ottla_tiering::{DeletionReason, SegmentTask};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::manager::{Key, RemoteLogManager, key};
use super::metrics::Counter;
use super::steps::UploadSource;
use crate::partition::Partition;
use crate::partition::tier::RemoteTier;

/// The pause before a task starts, in which the last records of a rolled segment are usually committed.
const START_DELAY: Duration = Duration::from_millis(100);
/// The most deletions between two uploads.
const DELETIONS_PER_TURN: usize = 32;
/// The interval at which a throttled upload looks at the quota, which may change.
const QUOTA_CHECK_SECONDS: f64 = 0.5;

impl RemoteLogManager {
    pub(super) fn schedule_partition(self: &Arc<Self>, partition: &Arc<Partition>) {
        if self.has_work(partition) && self.partition_tasks.lock().insert(key(partition), true).is_none() {
            self.spawn(self.clone().work(key(partition)));
        }
    }

    fn has_work(&self, partition: &Partition) -> bool {
        partition.is_tiered()
            || (partition.is_leader() && self.remote_log(partition).is_some_and(|log| !log.is_empty()))
    }

    async fn work(self: Arc<Self>, key: Key) {
        let mut failures = 0u32;
        while self.take_request(key) {
            let partition = self.replicas.partitions().by_id(key.0, key.1);
            if partition.is_some_and(|it| it.tier_hold() == TierHold::None) {
                sleep(START_DELAY).await;
            }
            while let Some(partition) =
                self.replicas.partitions().by_id(key.0, key.1).filter(|it| self.has_work(it))
            {
                let (progressed, error) = self.turn(&partition).await;
                error.iter().for_each(|why| self.log_error(why));
                failures = if error.is_some() && !progressed { failures.saturating_add(1) } else { 0 };
                self.statuses.lock().entry(key).or_default().task_error = error;
                if failures > 0 {
                    sleep(self.backoff(failures)).await;
                } else if !progressed {
                    break;
                }
            }
        }
    }

    /// Returns whether the task has been scheduled since it last asked. If not, it must end.
    fn take_request(&self, key: Key) -> bool {
        let mut tasks = self.partition_tasks.lock();
        let is_requested = tasks.remove(&key) == Some(true);
        if is_requested {
            tasks.insert(key, false);
        }
        is_requested
    }

    /// Returns whether anything was deleted or uploaded, and a failure. A failure of one does not stop the other.
    async fn turn(self: &Arc<Self>, partition: &Arc<Partition>) -> (bool, Option<String>) {
        partition.restore_remote_epochs().await;
        if !partition.is_leader() {
            return (false, Box::pin(self.verify_segments(partition)).await.err());
        }
        self.refresh_backlog(partition);
        if let Err(why) = Box::pin(self.resume(partition)).await {
            return (false, Some(why));
        }
        if let Err(why) = self.metadata.loaded(&partition.topic_id_partition()).await {
            return (false, Some(format!("tiered storage of {partition:?} is waiting: {why}")));
        }
        // Boxed, because thousands of idle partitions have a task at the same moment.
        let expired = Box::pin(self.expire(partition)).await;
        let uploaded = Box::pin(self.upload_next(partition)).await;
        let verified = Box::pin(self.verify_segments(partition)).await;
        (expired == Ok(true) || uploaded == Ok(true), uploaded.err().or(expired.err()).or(verified.err()))
    }

    async fn expire(self: &Arc<Self>, partition: &Arc<Partition>) -> Result<bool, String> {
        // If partitions were ever added to the metadata topic, earlier segments are in another one. Until that is read, they
        // would look expired.
        if !self.metadata.is_loaded() {
            return Ok(false);
        }
        let _permit = self.expirers.acquire().await;
        let manager = self.clone();
        // The metadata is taken under the partition's lock, so that it includes whatever local retention has relied on.
        let expired = partition.in_disk_queue(move |partition, replica, host| {
            let remote = manager.remote_log(partition)?;
            // Tiering may be enabled again at any moment, and the segments are then needed.
            let limit = if replica.config().remote_storage { DELETIONS_PER_TURN } else { 1 };
            let expired = replica.apply_total_retention(&remote, limit, host);
            Some((expired, replica.leader_view(host)?, remote))
        });
        let Some((expired, view, remote)) = expired.await.flatten() else { return Ok(false) };
        if partition.is_tiered() {
            self.check_history(partition, &view, &remote);
        }
        let mut result = Ok(false);
        for (segment, reason) in expired {
            if !self.store.borrow().access().allows_deletions() || !partition.is_leader() {
                break;
            }
            let is_copy = reason == DeletionReason::TieringDisabled && segment.end_offset >= view.log_start;
            let task = if is_copy { SegmentTask::delete_copy(segment) } else { SegmentTask::delete(segment) };
            // One object that cannot be deleted must not hold up the others.
            result = result.and(self.delete(task, reason).await.map(|()| true));
        }
        result
    }

    async fn upload_next(self: &Arc<Self>, partition: &Arc<Partition>) -> Result<bool, String> {
        // Do not queue behind other partitions' uploads for nothing.
        if self.refresh_backlog(partition) == Some(0) {
            return Ok(false);
        }
        let _permit = self.copiers.acquire().await;
        if !self.is_store_up() {
            return Ok(false);
        }
        self.check_samples().await?;
        let manager = self.clone();
        let next = partition.in_disk_queue(move |partition, replica, host| {
            let remote = manager.remote_log(partition)?;
            let next = replica.next_upload(&partition.topic_id_partition(), Uuid::new_v4(), &remote, host);
            if matches!(next, Ok(None)) && !replica.config().remote().is_copy_due(0, 0) {
                manager.reset_lag_time(partition);
            }
            Some((next.transpose()?, replica.leader_epoch()))
        });
        let Some((next, leader_epoch)) = next.await.flatten() else { return Ok(false) };
        let (segment, files) = next.map_err(|error| {
            self.counters.add(&partition.shared_topic(), Counter::CopyErrors, 1);
            format!("failed to prepare the next upload of {partition:?}: {error}")
        })?;
        self.wait_for_copy_quota(segment.size).await;
        // Every replica deletes its own copy once this one is uploaded.
        let verified = partition.verify_segment(&files.identity).await;
        verified.map_err(|why| format!("failed to verify the next upload of {partition:?}: {why}"))?;
        self.check_marker().await?;
        self.upload(segment, UploadSource { partition: partition.clone(), leader_epoch, files })
            .await
            .map(|()| true)
    }

    /// Waits until the earlier uploads are within `remote.log.manager.copy.max.bytes.per.second`. As in Kafka, a segment is
    /// counted whole before it is copied.
    async fn wait_for_copy_quota(&self, bytes: u32) {
        let (owed, since) = &mut *self.copy_debt.lock().await;
        loop {
            let rate = self.config.load().copy_bytes_per_second.max(1) as f64;
            *owed -= rate * std::mem::replace(since, Instant::now()).elapsed().as_secs_f64();
            if *owed <= 0.0 {
                *owed = bytes.into();
                return;
            }
            sleep(Duration::from_secs_f64((*owed / rate).min(QUOTA_CHECK_SECONDS))).await;
        }
    }
}
