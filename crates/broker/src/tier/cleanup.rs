//! Deletes the objects that no leader is responsible for: those of interrupted uploads and of deleted topics.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_base::uuid_text;
use ottla_remote_storage::ErrorKind;
use ottla_tiering::{
    DeletionReason, MetadataRecord, RemoteLog, RemoteSegment, SegmentTask, TopicIdPartition,
};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use uuid::Uuid;

use super::alarms::Subject;
use super::manager::{RemoteLogManager, millis};
use crate::controller::ControllerHost;
use crate::lifecycle::clock::wall_ms;

/// A store may complete a request after its sender gave up or was killed. So the objects of an interrupted upload are
/// deleted again at these ages, and only then forgotten.
const CLEAN_UP_AFTER: [Duration; 4] =
    [Duration::ZERO, Duration::from_secs(5), Duration::from_secs(60), Duration::from_secs(900)];
const RETRY: Duration = Duration::from_secs(2);
/// The time without progress after which the next broker takes over the deletion of a partition's segments.
const TAKEOVER: Duration = Duration::from_secs(5);
const METADATA_TIMEOUT: Duration = Duration::from_secs(30);
/// The most topic deletions that are remembered until their segments are marked.
const MAX_DELETED_TOPICS: usize = 1 << 20;
/// The interval at which the objects of unknown topics are looked for, because an operator may have removed them.
const UNKNOWN_TOPIC_CHECK: Duration = Duration::from_secs(60);

impl RemoteLogManager {
    async fn until_store_deletes(&self) {
        let _ = self.store.subscribe().wait_for(|state| state.access().allows_deletions()).await;
    }

    pub(super) async fn clean_up_uploads(self: Arc<Self>) {
        let mut rounds = HashMap::new();
        loop {
            self.until_store_deletes().await;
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
            self.until_store_deletes().await;
            if CLEAN_UP_AFTER.get(*done).is_some_and(|age| found.elapsed() >= *age) {
                let deleted =
                    self.delete(SegmentTask::clean_up(segment.clone()), DeletionReason::UnfinishedUpload);
                result = result.and(deleted.await.map(|()| *done += 1));
            }
            if *done == CLEAN_UP_AFTER.len() {
                self.storage.forget_upload(&segment).await.map_err(failed)?;
            }
        }
        result?;
        Ok(rounds.values().filter_map(|(found, done)| Some(*found + *CLEAN_UP_AFTER.get(*done)?)).min())
    }

    pub(super) fn note_deleted_topic(&self, topic_id: Uuid) {
        let mut deleted = self.deleted_topics.lock();
        if deleted.len() == MAX_DELETED_TOPICS {
            deleted.pop_front();
        }
        deleted.push_back(topic_id);
    }

    /// Returns the segments of the partitions whose topics are not in the cluster metadata.
    fn logs_without_topic(&self) -> Vec<(TopicIdPartition, Arc<RemoteLog>)> {
        let image = self.replicas.image();
        let logs = self.metadata.logs_of(|topic_id| image.topics.by_id(topic_id).is_none());
        logs.into_iter()
            .filter_map(|log| Some((log.segments().next()?.partition.clone(), log.clone())))
            .collect()
    }

    /// Returns the records that mark the partitions whose topic's deletion this process has seen. The cluster metadata keeps
    /// no trace of a deletion after its next snapshot.
    fn deletion_marks(&self) -> Vec<MetadataRecord> {
        let mut logs = self.logs_without_topic();
        logs.retain(|(_, log)| !log.is_partition_deleted());
        let mut unseen: HashSet<Uuid> = logs.iter().map(|(partition, _)| partition.topic_id).collect();
        for topic_id in self.deleted_topics.lock().iter().take_while(|_| !logs.is_empty()) {
            unseen.remove(topic_id);
        }
        let deleted = logs.into_iter().filter(|(partition, _)| !unseen.contains(&partition.topic_id));
        deleted
            .map(|(it, _)| MetadataRecord::partition_deleted(it, self.replicas.node_id(), wall_ms()))
            .collect()
    }

    /// Puts the marks that are not published yet into the next snapshot.
    pub(super) fn mark_deleted_topics_locally(&self) {
        self.metadata.apply_locally(self.deletion_marks());
    }

    pub(super) async fn clean_up_deleted_topics(self: Arc<Self>, controller: Arc<ControllerHost>) {
        // For each partition of a deleted topic: its number of segments, and when that last changed.
        let mut progress: HashMap<TopicIdPartition, (usize, Instant)> = HashMap::new();
        // When each unknown topic was first seen, or its objects were last looked for.
        let mut unknown: HashMap<Uuid, Instant> = HashMap::new();
        let mut failures = 0u32;
        loop {
            let interval = millis(self.config.load().task_interval_ms).min(TAKEOVER);
            sleep(if failures > 0 { self.backoff(failures) } else { interval }).await;
            let mut result = Ok(());
            for mark in self.deletion_marks() {
                result = self.metadata.publish(&[mark]).await;
                if result.is_err() {
                    self.mark_deleted_topics_locally();
                    break;
                }
            }
            let (mut logs, before, mut due) =
                (self.logs_without_topic(), std::mem::take(&mut progress), Vec::new());
            for (partition, log) in &logs {
                if log.segments().all(|segment| log.deletion_without_topic(segment).is_none()) {
                    continue;
                }
                let count = log.segments().len();
                let seen = before
                    .get(partition)
                    .copied()
                    .filter(|(known, _)| *known == count)
                    .unwrap_or((count, Instant::now()));
                if seen.1.elapsed() >= self.takeover_delay(log) {
                    due.push(partition.clone());
                }
                progress.insert(partition.clone(), seen);
            }
            if !due.is_empty() && self.store.borrow().access().allows_deletions() {
                result = result.and(self.delete_partitions(&controller, due).await);
            }
            logs.retain(|(_, log)| !log.is_partition_deleted());
            self.report_unknown_topics(&logs, &mut unknown).await;
            failures =
                result.inspect_err(|why| self.log_error(why)).map_or(failures.saturating_add(1), |()| 0);
        }
    }

    /// Raises an alarm for each topic that stays unknown for longer than the cluster metadata usually lags.
    async fn report_unknown_topics(
        &self,
        logs: &[(TopicIdPartition, Arc<RemoteLog>)],
        since: &mut HashMap<Uuid, Instant>,
    ) {
        let before = std::mem::take(since);
        for (partition, log) in logs {
            let (subject, name) = (Subject::UnknownTopic(partition.topic_id), &partition.topic);
            let mut seen = before.get(&partition.topic_id).copied().unwrap_or_else(Instant::now);
            if seen.elapsed() >= TAKEOVER && self.metadata.is_loaded() {
                let message = format!(
                    "topic {name} with id {} has remote segments, but the controller neither knows it nor has recorded its \
                     deletion, as after the loss of its log; the segments are kept; `ottla tier recover` makes them readable",
                    uuid_text::encode(&partition.topic_id)
                );
                self.set_alarm(subject, Some(name.clone()), Some(message));
            }
            if seen.elapsed() >= UNKNOWN_TOPIC_CHECK && self.is_store_up() {
                let finished: Vec<_> = log.finished_from(0).collect();
                for segment in finished {
                    match self.storage.check_segment(segment).await {
                        Err(error) if error.kind() == ErrorKind::NotFound => self.metadata.forget(segment),
                        _ => break,
                    }
                }
                seen = Instant::now();
            }
            since.insert(partition.topic_id, seen);
        }
        self.alarms
            .retain(|subject| !matches!(subject, Subject::UnknownTopic(id) if !since.contains_key(&id)));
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
                    let _permit = manager.expirers.acquire().await;
                    if !manager.store.borrow().access().allows_deletions() {
                        break;
                    }
                    // Another broker may have deleted it meanwhile.
                    let log = manager.metadata.remote_log(&partition).unwrap_or_default();
                    if let Some(segment) = log.segment(segment.id)
                        && let Some(reason) = log.deletion_without_topic(segment)
                    {
                        let task = SegmentTask::delete(RemoteSegment::clone(segment));
                        drop(log);
                        result = result.and(Box::pin(manager.delete(task, reason)).await);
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
