//! Restores a topic of which only its objects are left. The cluster chooses a new topic id, so the segments are copied.
//!
//! The steps are: create the topic with writes blocked, copy, record the copies, wait until the leaders have continued
//! their logs after them, and allow writes. The copies have the same ids in every attempt, so each step can be repeated.

use std::collections::HashSet;
use std::fmt::Write as _;
use std::time::Duration;

use ottla_admin::moves::bytes;
use ottla_admin::{Admin, ConfigChange, NewTopic, all_ok};
use ottla_base::uuid_text;
use ottla_client::{Cluster, TopicPartition};
use ottla_config::Resource;
use ottla_remote_storage::{ErrorKind, History};
use ottla_tiering::TopicIdPartition;
use serde::Serialize;
use uuid::Uuid;

use super::{Plan, StoredTopic};
use crate::native::tier::metadata::{Metadata, record_uploads};
use crate::native::tier::status::{TieredPartitions, failed};
use crate::native::tier::store::Store;
use crate::native::tier::topics::{
    TIMEOUT_MS, WRITE_BLOCK, is_blocked, offsets_of, partitions_of, retry, settings_of,
};
use crate::native::tier::{RecoverOptions, TierError};

/// The topic's own settings are lost, and no default may expire its records.
const SETTINGS: [(&str, &str); 5] = [
    ("cleanup.policy", "delete"),
    ("remote.storage.enable", "true"),
    ("retention.ms", "-1"),
    ("retention.bytes", "-1"),
    WRITE_BLOCK,
];
const REPLICAS: usize = 3;
/// The id with which the command tests its access to the store.
const NO_NODE: i32 = -1;

#[derive(Serialize)]
pub(super) struct Restore {
    topic: String,
    source_topic: String,
    source_topic_id: String,
    /// `None` if the topic exists.
    replicas: Option<i16>,
    partition_count: i32,
    partitions: Vec<Partition>,
}

#[derive(Serialize)]
struct Partition {
    partition: i32,
    segments: usize,
    bytes: u64,
    start_offset: i64,
    /// The offset after the last record.
    end_offset: i64,
    /// The first and the last offset of each gap.
    gaps: Vec<[i64; 2]>,
    aborted_transactions: usize,
    #[serde(skip)]
    history: History,
}

/// What the cluster has under the name of the topic to restore.
enum Target {
    Absent,
    /// A topic that is empty, or has only a part of the copy.
    Usable,
    Restored,
    Taken(&'static str),
}

fn admin(cluster: &Cluster) -> Admin {
    Admin::new(cluster).broker_timeout(Duration::from_millis(TIMEOUT_MS as u64))
}

impl Plan {
    pub(super) async fn add_lost(
        &mut self,
        cluster: &Cluster,
        source: &Store,
        topic: &StoredTopic,
        metadata: &Metadata,
        options: &RecoverOptions,
    ) -> Result<(), TierError> {
        let (mut partitions, mut notes) = (Vec::new(), Vec::new());
        for (partition, stored) in &topic.partitions {
            let mut note = |detail| notes.push(topic.note(format!("partition {partition}: {detail}")));
            for it in stored {
                if let Err(why) = &it.metadata {
                    note(format!("the segment of {} is left out: {why}", it.objects[0].0));
                }
            }
            let history = match source.storage.history(stored, options.include_deleted).await {
                Ok(Some(history)) => history,
                Ok(None) => continue,
                // One topic with a damaged object or a lost key must not hold up the others.
                Err(error) if error.kind() != ErrorKind::Unavailable => {
                    self.skipped.push(topic.note(error.to_string()));
                    return Ok(());
                }
                Err(error) => return Err(source.failed("read")(error)),
            };
            if history.deleted_segments > 0 {
                let count = history.deleted_segments;
                note(format!(
                    "{count} segment(s) before the log start offset are left out; --include-deleted copies them"
                ));
            }
            if !history.discarded_epochs.is_empty() {
                let epochs = &history.discarded_epochs;
                note(format!(
                    "records of leader epochs {epochs:?} are left out, because a later leader discarded them; --max-leader-epoch selects them"
                ));
            }
            partitions.push(Partition {
                partition: *partition,
                segments: history.segments(),
                bytes: history.bytes(),
                start_offset: history.offsets.start,
                end_offset: history.offsets.end,
                gaps: history.gaps.iter().map(|gap| [gap.start, gap.end - 1]).collect(),
                aborted_transactions: history.undecided_transactions(),
                history,
            });
        }
        if partitions.is_empty() {
            self.notes.extend(notes);
            return Ok(());
        }
        let mut restore = Restore {
            topic: options.new_name.clone().unwrap_or_else(|| topic.name.clone()),
            source_topic: topic.name.clone(),
            source_topic_id: uuid_text::encode(&topic.id),
            replicas: None,
            partition_count: topic.partitions.keys().max().map_or(0, |last| last.saturating_add(1)),
            partitions,
        };
        match restore.target(cluster, metadata).await? {
            Target::Absent => {
                let brokers = cluster.nodes().iter().filter(|node| !node.fenced).count();
                restore.replicas = Some(options.replicas.unwrap_or(brokers.clamp(1, REPLICAS) as i16));
            }
            Target::Usable => {}
            Target::Restored => {
                self.notes.push(topic.note(format!("it is already restored as {}", restore.topic)));
                return Ok(());
            }
            Target::Taken(why) => {
                let detail = format!(
                    "topic {} exists, and {why}; choose another name with --topic-id and --as",
                    restore.topic
                );
                self.skipped.push(topic.note(detail));
                return Ok(());
            }
        }
        self.notes.extend(notes);
        let gap = restore.partitions.iter().find_map(|it| Some((it.partition, *it.gaps.first()?)));
        match gap.filter(|_| !options.skip_gaps) {
            Some((partition, [first, last])) => self.skipped.push(topic.note(format!(
                "no whole segment has the offsets {first} to {last} of partition {partition}; restore its objects, or add --skip-gaps"
            ))),
            None => self.restore.push(restore),
        }
        Ok(())
    }
}

impl Restore {
    async fn target(&self, cluster: &Cluster, metadata: &Metadata) -> Result<Target, TierError> {
        let partitions = partitions_of(cluster, &self.topic).await?;
        let Some(&(topic_id, _)) = partitions.values().next() else { return Ok(Target::Absent) };
        let settings = settings_of(cluster, &self.topic, None).await?;
        let copies: HashSet<Uuid> =
            self.partitions.iter().flat_map(|it| it.history.copy_ids(topic_id)).collect();
        if !is_blocked(&settings) && copies.iter().any(|id| metadata.state(*id).is_some()) {
            return Ok(Target::Restored);
        }
        for (partition, offsets) in offsets_of(cluster, &partitions).await? {
            if offsets.end > metadata.finished_end(topic_id, partition)
                || metadata.finished(topic_id, partition).any(|segment| !copies.contains(&segment.id))
            {
                return Ok(Target::Taken("has other records"));
            }
        }
        Ok(if partitions.len() < self.partition_count as usize {
            Target::Taken("has too few partitions")
        } else if !is_blocked(&settings) && settings.contains_key(WRITE_BLOCK.0) {
            Target::Taken("sets max.message.bytes, which this command would replace")
        } else {
            Target::Usable
        })
    }

    pub(super) async fn execute(
        &self,
        cluster: &Cluster,
        source: &Store,
        store: &Store,
    ) -> Result<(), TierError> {
        store.storage.check(NO_NODE).await.map_err(store.failed("write to"))?;
        match self.replicas {
            Some(replicas) => self.create(cluster, replicas).await?,
            None => self.alter(cluster, &SETTINGS.map(|(key, value)| (key, Some(value)))).await?,
        }
        let partitions = self.wait_for_leaders(cluster, true).await?;
        let topic_id = partitions.values().next().map(|(id, _)| *id).unwrap_or_default();
        let existing = store.storage.inventory(|partition, _| partition.topic_id == topic_id).await;
        let (existing, mut copies) = (existing.map_err(store.failed("list"))?, Vec::new());
        let scratch = store.scratch.as_deref().expect("TIER-20 a writable store has a folder");
        for Partition { partition, history, .. } in &self.partitions {
            let target = TopicIdPartition::new(self.topic.as_str(), topic_id, *partition);
            let copied =
                store.storage.copy_history(&source.storage, history, &target, &existing, scratch).await;
            copies.push(copied.map_err(|error| TierError::new(format!("failed to copy {target}: {error}")))?);
            eprintln!("copied {} segment(s) of {target}", history.segments());
        }
        // A record that was written before the block would be mistaken for the copy of its offset.
        let is_same = partitions_of(cluster, &self.topic).await?.values().all(|(id, _)| *id == topic_id);
        if !is_same || !matches!(self.target(cluster, &Metadata::load(cluster).await?).await?, Target::Usable)
        {
            return Err(TierError::new(format!(
                "topic {} was written to or replaced meanwhile, so the copies are not recorded; remove its {} setting, and choose another name with --as",
                self.topic, WRITE_BLOCK.0
            )));
        }
        for copies in copies {
            record_uploads(cluster, copies).await?;
        }
        retry(&format!("start the logs of {} after their copies", self.topic), async || {
            self.start_logs(cluster).await
        })
        .await?;
        self.alter(cluster, &[(WRITE_BLOCK.0, None)]).await?;
        self.wait_for_leaders(cluster, false).await.map(drop)
    }

    async fn create(&self, cluster: &Cluster, replicas: i16) -> Result<(), TierError> {
        let configs = SETTINGS.map(|(name, value)| (name.into(), value.into())).into();
        let topic = NewTopic::new(&self.topic, Some(self.partition_count), Some(replicas)).configs(configs);
        let results = admin(cluster).create_topics(vec![topic], false).await;
        results.and_then(all_ok).map(drop).map_err(|error| self.failed("CreateTopics", &error))
    }

    /// Sets keys of the topic, or removes those without a value.
    async fn alter(&self, cluster: &Cluster, changes: &[(&str, Option<&str>)]) -> Result<(), TierError> {
        let configs = changes.iter().map(|(name, value)| (*name, value.map(str::to_owned)));
        let altered = admin(cluster)
            .alter_configs(vec![ConfigChange::new(Resource::Topic, &self.topic, configs)], false)
            .await;
        altered.map_err(|error| self.failed("IncrementalAlterConfigs", &error))
    }

    fn failed(&self, request: &str, error: &ottla_admin::Error) -> TierError {
        let cause = failed(error, format_args!("{request} for topic {}", self.topic));
        match error.rejection() {
            Some((_, message)) => TierError::new(format!("{cause}: {}", message.unwrap_or("no details"))),
            None => cause,
        }
    }

    /// Waits until every live broker has the topic with or without the write block, and returns its partitions.
    async fn wait_for_leaders(
        &self,
        cluster: &Cluster,
        blocked: bool,
    ) -> Result<TieredPartitions, TierError> {
        retry(&format!("configure topic {}", self.topic), async || {
            let partitions = partitions_of(cluster, &self.topic).await?;
            if partitions.is_empty() || partitions.values().any(|(_, leader)| *leader < 0) {
                return Err(TierError::new("a partition has no leader"));
            }
            for node in cluster.nodes().iter().filter(|node| !node.fenced) {
                if is_blocked(&settings_of(cluster, &self.topic, Some(node.id)).await?) != blocked {
                    return Err(TierError::new(format!("broker {} has not applied the change", node.id)));
                }
            }
            Ok(partitions)
        })
        .await
    }

    /// Succeeds once each log ends after its copies and starts where its history does, which may be inside a segment.
    async fn start_logs(&self, cluster: &Cluster) -> Result<(), TierError> {
        let leaders = partitions_of(cluster, &self.topic).await?;
        let offsets = offsets_of(cluster, &leaders).await?;
        for Partition { partition, history, .. } in &self.partitions {
            let Some(offsets) = offsets.get(partition).filter(|it| it.end >= history.next_offset()) else {
                return Err(TierError::new(format!(
                    "the leader of partition {partition} has not reached offset {}; run ottla tier status, and check that it runs this release",
                    history.next_offset()
                )));
            };
            if offsets.log_start < history.offsets.start {
                let at = TopicPartition::new(self.topic.as_str(), *partition);
                let results = admin(cluster)
                    .delete_records_on(leaders[&at].1, &[(at, history.offsets.start)].into())
                    .await;
                results.and_then(all_ok).map_err(|error| failed(&error, "DeleteRecords"))?;
            }
        }
        Ok(())
    }

    pub(super) fn print(&self) {
        let target = match self.replicas {
            Some(replicas) => format!(
                "a new topic {} ({} partitions, {replicas} replicas)",
                self.topic, self.partition_count
            ),
            None => format!("the existing topic {}", self.topic),
        };
        println!(
            "copy {} (topic id {}) into {target}, with unlimited retention",
            self.source_topic, self.source_topic_id
        );
        for it in &self.partitions {
            let (first, last) = (it.start_offset, it.end_offset - 1);
            let mut line = format!(
                "  partition {}: offsets {first} to {last}, {} segment(s), {}",
                it.partition,
                it.segments,
                bytes(it.bytes)
            );
            for [first, last] in &it.gaps {
                let _ = write!(line, "; offsets {first} to {last} are lost");
            }
            if it.aborted_transactions > 0 {
                let _ = write!(
                    line,
                    "; {} transaction(s) with an unknown outcome are aborted",
                    it.aborted_transactions
                );
            }
            println!("{line}");
        }
    }
}
