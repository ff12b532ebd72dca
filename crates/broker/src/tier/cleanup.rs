//! Deletes the objects that no leader is responsible for: those of interrupted uploads and of deleted topics.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_tiering::{RemoteLog, RemoteSegment, SegmentTask, TopicIdPartition};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use uuid::Uuid;

use super::manager::{RemoteLogManager, StoreState, millis};
use crate::controller::ControllerHost;

/// A store may complete a request after its sender gave up or was killed. So the objects of an interrupted upload are
/// deleted again at these ages, and only then forgotten.
const CLEAN_UP_AFTER: [Duration; 4] =
    [Duration::ZERO, Duration::from_secs(5), Duration::from_secs(60), Duration::from_secs(900)];
const RETRY: Duration = Duration::from_secs(2);
/// The time without progress after which the next broker takes over the deletion of a partition's segments.
const TAKEOVER: Duration = Duration::from_secs(5);
const METADATA_TIMEOUT: Duration = Duration::from_secs(30);

impl RemoteLogManager {
    async fn until_store_is_up(&self) {
        let _ = self.store.subscribe().wait_for(|state| *state == StoreState::Up).await;
    }

    pub(super) async fn clean_up_uploads(self: Arc<Self>) {
        let mut rounds = HashMap::new();
        loop {
            self.until_store_is_up().await;
            let due = self.sweep_journal(&mut rounds).await.unwrap_or_else(|why| {
                self.log_error(&why);
                Some(Instant::now() + RETRY)
            });
            let wait = due.map_or(Duration::MAX, |due| due.saturating_duration_since(Instant::now()));
            let _ = timeout(wait, self.check_journal.notified()).await;
        }
    }

    /// Runs the clean-ups that are due and returns the time of the next. `rounds` has, for each interrupted upload, the
    /// time at which it was found and the number of its clean-ups.
    async fn sweep_journal(
        &self,
        rounds: &mut HashMap<Uuid, (Instant, usize)>,
    ) -> Result<Option<Instant>, String> {
        let failed = |error| format!("failed to clean up after interrupted uploads: {error}");
        let listed = self.storage.journaled_uploads().await.map_err(failed)?;
        let ended: HashSet<Uuid> =
            listed.iter().map(|it| it.id).filter(|id| !self.uploading.lock().contains(id)).collect();
        // An upload may have completed since the first listing. Only an entry that outlives its task is a leftover.
        let mut leftovers = self.storage.journaled_uploads().await.map_err(failed)?;
        leftovers.retain(|segment| ended.contains(&segment.id));
        rounds.retain(|id, _| leftovers.iter().any(|segment| segment.id == *id));
        let mut result = Ok(());
        for segment in leftovers {
            let (found, done) = rounds.entry(segment.id).or_insert((Instant::now(), 0));
            self.until_store_is_up().await;
            if CLEAN_UP_AFTER.get(*done).is_some_and(|age| found.elapsed() >= *age) {
                result = result
                    .and(self.delete(SegmentTask::clean_up(segment.clone())).await.map(|()| *done += 1));
            }
            if *done == CLEAN_UP_AFTER.len() {
                self.storage.forget_upload(&segment).await.map_err(failed)?;
            }
        }
        result?;
        Ok(rounds.values().filter_map(|(found, done)| Some(*found + *CLEAN_UP_AFTER.get(*done)?)).min())
    }

    pub(super) async fn clean_up_deleted_topics(self: Arc<Self>, controller: Arc<ControllerHost>) {
        // For each partition of an unknown topic: its number of segments, and when that last changed.
        let mut progress: HashMap<TopicIdPartition, (usize, Instant)> = HashMap::new();
        let mut failures = 0u32;
        loop {
            let interval = millis(self.config.load().task_interval_ms).min(TAKEOVER);
            sleep(if failures > 0 { self.backoff(failures) } else { interval }).await;
            self.until_store_is_up().await;
            let (image, before, mut due) = (self.replicas.image(), std::mem::take(&mut progress), Vec::new());
            for log in self.metadata.logs_of(|topic_id| image.topics.by_id(topic_id).is_none()) {
                let Some(partition) = log.segments().next().map(|segment| segment.partition.clone()) else {
                    continue;
                };
                let count = log.segments().len();
                let seen = before
                    .get(&partition)
                    .copied()
                    .filter(|(known, _)| *known == count)
                    .unwrap_or((count, Instant::now()));
                if seen.1.elapsed() >= self.takeover_delay(&log) {
                    due.push(partition.clone());
                }
                progress.insert(partition, seen);
            }
            let result = if due.is_empty() { Ok(()) } else { self.delete_partitions(&controller, due).await };
            failures =
                result.inspect_err(|why| self.log_error(why)).map_or(failures.saturating_add(1), |()| 0);
        }
    }

    /// The last uploader goes first, and then each broker in turn. Two brokers at once would only repeat work.
    fn takeover_delay(&self, log: &RemoteLog) -> Duration {
        let own = self.replicas.node_id();
        if log.segments().next_back().is_some_and(|segment| segment.broker_id == own) {
            return Duration::ZERO;
        }
        TAKEOVER
            * (1 + self.replicas.image().brokers.values().filter(|it| it.id < own && !it.fenced).count()
                as u32)
    }

    async fn delete_partitions(
        self: &Arc<Self>,
        controller: &ControllerHost,
        partitions: Vec<TopicIdPartition>,
    ) -> Result<(), String> {
        // A topic is also unknown to a broker whose cluster metadata lags behind the topic's creation.
        let image = timeout(METADATA_TIMEOUT, controller.current_image()).await.ok().flatten();
        let image = image.ok_or("failed to confirm the deletion of a tiered topic: the active controller is unavailable; retrying")?;
        let mut tasks = JoinSet::new();
        for partition in
            partitions.into_iter().filter(|partition| image.topics.by_id(partition.topic_id).is_none())
        {
            let manager = self.clone();
            tasks.spawn(async move {
                let (listed, mut result) =
                    (manager.metadata.remote_log(&partition).unwrap_or_default(), Ok(()));
                for segment in listed.segments() {
                    manager.until_store_is_up().await;
                    let _permit = manager.expirers.acquire().await;
                    // Another broker may have deleted it meanwhile.
                    let current = manager
                        .metadata
                        .remote_log(&partition)
                        .and_then(|log| log.segment(segment.id).cloned());
                    if let Some(segment) = current {
                        let task = SegmentTask::delete(RemoteSegment::clone(&segment));
                        result = result.and(Box::pin(manager.delete(task)).await);
                    }
                }
                result
            });
        }
        let mut result = Ok(());
        while let Some(deleted) = tasks.join_next().await {
            match deleted {
                Ok(deleted) => result = result.and(deleted),
                Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                // The node is stopping.
                Err(_) => {}
            }
        }
        result
    }
}
