//! Restores a point into a cluster. Its progress is the destination's logs and import states, so it survives a kill at any step.

mod access;
mod existing;
mod groups;
pub(crate) mod plan;
pub(crate) mod read;
mod retention;
pub(crate) mod warnings;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use ottla_admin::Admin;
use ottla_admin::access::Acl;
use ottla_admin::capture::TopicFilter;
use ottla_admin::import::{Destination, DestinationTopic, TopicPlan};
use ottla_client::Cluster;
use ottla_import::importer::Event;
use ottla_import::{ImportState, PartitionId, PartitionPoint, Phase, Point};
use serde::Serialize;
use tokio::time::{MissedTickBehavior, interval};

use crate::coverage::{Coverage, lacks};
use crate::format::state::{PartitionKey, SavedPoint};
use crate::task::{Task, finish};
use crate::{Backup, Error, ErrorKind, Result};
pub use plan::{Plan, PlannedTopic};
use read::{Chunk, Extent, Reader};

/// The size of the uncommitted batches at which reading pauses.
const MAX_QUEUED_BYTES: usize = 16 << 20;
const TICK: Duration = Duration::from_secs(1);
/// The time without progress after which a restore gives up.
const PATIENCE: Duration = Duration::from_secs(300);
/// How often the replicas are allowed to compact and upload what they have.
const ADVANCE_INTERVAL: Duration = Duration::from_secs(10);
const RESUME: &str = "run the same command again to continue";

/// The settings of a [`Restore`].
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct RestoreOptions {
    /// Restores the last point at or before this time, in milliseconds since the Unix epoch.
    pub at_ms: Option<i64>,
    /// Comma-separated Java regular expressions for the topics' names in the backup. The schemas are always included.
    pub topics: Option<String>,
    /// The same for the topics to leave out.
    pub exclude: Option<String>,
    /// New names by old ones.
    pub renames: BTreeMap<String, String>,
    /// Whether to create the ACLs and SCRAM users even if the source has removed them since, or the destination lets others read
    /// the topics. If only some topics are restored, only they get ACLs.
    pub acls: bool,
    /// Whether to create no ACLs and no SCRAM users.
    pub no_acls: bool,
    /// Whether to restore a point in which some topics are older than the others, or missing. Transactions may then be partial.
    pub allow_outdated_topics: bool,
    /// Whether to go on although groups may be missing, or schema IDs mean something else at the destination.
    pub allow_incomplete: bool,
    /// Whether a restore of all topics sets the quotas of the entities that have none.
    pub quotas: bool,
    /// Whether to set all quotas, also if the entities have others or only some topics are restored.
    pub overwrites_quotas: bool,
    /// Whether to set the groups' offsets.
    pub offsets: bool,
    /// Whether to set only those, in topics that the cluster has already.
    pub offsets_only: bool,
    /// Comma-separated Java regular expressions for the groups whose offsets are set. `None` selects all.
    pub groups: Option<String>,
    /// Whether to leave out the groups that have members, instead of failing.
    pub skip_active_groups: bool,
    /// The number of replicas, instead of the source's.
    pub replication_factor: Option<i16>,
}

impl Default for RestoreOptions {
    fn default() -> RestoreOptions {
        RestoreOptions {
            at_ms: None,
            topics: None,
            exclude: None,
            renames: BTreeMap::new(),
            acls: false,
            no_acls: false,
            allow_outdated_topics: false,
            allow_incomplete: false,
            quotas: true,
            overwrites_quotas: false,
            offsets: true,
            offsets_only: false,
            groups: None,
            skip_active_groups: false,
            replication_factor: None,
        }
    }
}

impl RestoreOptions {
    /// Returns whether only a part of the backup is wanted, so that the rest of the cluster must stay as it is.
    fn is_partial(&self) -> bool {
        self.topics.is_some() || self.exclude.is_some() || self.offsets_only
    }

    /// Returns whether the patterns select a topic, by its name in the backup.
    fn filter(&self) -> Result<TopicFilter> {
        TopicFilter::new(Some(self.topics.as_deref().unwrap_or(".*")), self.exclude.as_deref())
            .map_err(Error::refused)
    }
}

/// How far a restore is.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Progress {
    /// The offsets that the destination has committed, in all partitions.
    pub offsets: i64,
    /// The size of the batches that this run has sent.
    pub bytes: u64,
    /// Whether the topics are being made writable.
    pub is_releasing: bool,
    /// The cause of the latest retry.
    pub obstacle: Option<String>,
}

/// The result of a restore.
#[derive(Debug, Clone, Default, Serialize)]
#[non_exhaustive]
pub struct Restored {
    /// For each retention setting that was raised, the arguments of `kafka-configs` that set it back.
    pub retention_reversals: Vec<String>,
}

#[derive(Debug)]
struct Target {
    source_name: String,
    plan: TopicPlan,
    existing: Option<DestinationTopic>,
    /// Its oldest batch, and the size of its largest partition.
    extent: Extent,
}

impl Target {
    fn phase(&self) -> Option<Phase> {
        Some(self.existing.as_ref()?.state.as_ref()?.phase)
    }
}

/// A planned restore. The principal needs ALTER on the cluster.
#[derive(Debug)]
pub struct Restore {
    backup: Backup,
    cluster: Cluster,
    destination: Destination,
    manifest: u64,
    owner: String,
    /// The point in the backup, without the users, quotas and settings that are left out.
    saved: SavedPoint,
    /// The ACLs to create.
    acls: BTreeSet<Acl>,
    /// Whether the destination seems to be the cluster that was backed up, without having lost its metadata.
    is_live_source: bool,
    /// Whether one of its topics proves that.
    has_source_topic: bool,
    /// The topics and the point, with the destination's names.
    targets: BTreeMap<String, Target>,
    /// The names in the backup of the selected topics that need no records, by their names in the destination.
    restored_names: BTreeMap<String, String>,
    point: Point,
    plan: Plan,
}

type Read = Task<(Reader, Result<Option<Vec<Chunk>>>)>;

fn read_next(mut reader: Reader) -> Read {
    Task::spawn(async move {
        let chunks = reader.next().await;
        (reader, chunks)
    })
}

impl Restore {
    /// Returns what [`Restore::execute`] will do.
    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// Restores the topics, and makes them writable. `observe` is called once a second.
    pub async fn execute(mut self, observe: &mut dyn FnMut(&Progress)) -> Result<Restored> {
        if !self.plan.refusals.is_empty() {
            return Err(Error::refused(format_args!(
                "nothing was changed, because {}",
                self.plan.refusals.join("\n    and ")
            )));
        }
        let admin = Admin::new(&self.cluster);
        // No record must be readable before the ACLs that protect it exist.
        self.set_access(&admin).await?;
        if self.targets.is_empty() {
            self.set_quotas(&admin).await?;
            self.set_share_offsets(&admin).await?;
            return self.commit_offsets().await.map(|()| Restored::default());
        }
        self.backup.observer = None;
        let is_copied = self.phase() > Some(Phase::Copying);
        let mut bytes = 0;
        if is_copied {
            for (name, topic) in
                self.targets.iter().filter_map(|(name, it)| Some((name, it.existing.as_ref()?)))
            {
                let Some(state) = topic.state.clone() else { continue };
                self.destination.importer().add_topic(name, topic.id, state, topic.partitions);
            }
        } else {
            self.create_topics().await?;
            bytes = match self.copy(observe).await {
                Ok(bytes) => bytes,
                Err(error) => return Err(self.backup.with_complete_point(error).await),
            };
            self.set_share_offsets(&admin).await?;
        }
        // Earlier, they could slow down the restore itself.
        self.set_quotas(&admin).await?;
        // The records have aged since an interrupted release.
        let defaults = if is_copied { None } else { Some(retention::defaults(&self.cluster).await) };
        retention::raise(&admin, &self.targets, defaults.as_ref()).await?;
        self.release(bytes, observe).await?;
        let topics = self.destination.each_topic().await;
        let topics = topics.map_err(Error::cluster("read the settings of the restored topics"))?;
        let reversals = self.targets.iter().filter_map(|(name, target)| {
            Some(retention::reversals(name, &target.plan.configs, &topics.get(name)?.as_ref().ok()?.configs))
        });
        Ok(Restored { retention_reversals: reversals.flatten().collect() })
    }

    /// Returns the furthest phase of an earlier run.
    fn phase(&self) -> Option<Phase> {
        self.targets.values().filter_map(Target::phase).max()
    }

    fn partitions(&self) -> impl Iterator<Item = (PartitionKey, &PartitionPoint)> {
        let topics = self.point.topics.iter();
        topics.flat_map(|(name, topic)| (0..).map(|index| (name.clone(), index)).zip(&topic.partitions))
    }

    /// Returns what the partitions need after their positions.
    fn needed(&self, position: impl Fn(&PartitionKey) -> i64) -> Coverage {
        let mut needed = Coverage::default();
        for (key, point) in self.partitions() {
            let source = (self.targets[&key.0].source_name.clone(), key.1);
            let offsets = point.log_start.max(position(&key))..point.end_offset;
            needed.add(&key, &self.saved.partitions[&source].lineage, offsets);
        }
        needed
    }

    async fn create_topics(&mut self) -> Result<()> {
        for (name, target) in self.targets.iter().filter(|(_, target)| target.phase() < Some(Phase::Copying))
        {
            let Some(topic) = &target.existing else { continue };
            let copying = ImportState::new(Phase::Copying, &self.owner, target.plan.source_topic_id);
            if !existing::take_over(&self.destination, name, topic, &copying).await? {
                return Err(Error::refused(format_args!(
                    "the topic {name} has got records since the plan, and keeps them; stop its producers, and plan again"
                )));
            }
        }
        let plans = self.targets.iter().map(|(name, target)| (name.clone(), target.plan.clone())).collect();
        for (name, result) in self.destination.prepare(&self.owner, &plans).await {
            result.map_err(Error::cluster(format_args!("create the topic {name}")))?;
        }
        Ok(())
    }

    /// Appends the point's batches, waits until they are committed, and returns their size.
    async fn copy(&mut self, observe: &mut dyn FnMut(&Progress)) -> Result<u64> {
        let count = self.partitions().count();
        // Where each partition's queue in the importer ends.
        let mut positions: BTreeMap<PartitionKey, i64> = BTreeMap::new();
        let mut read: Option<Read> = None;
        let mut has_read_all = false;
        let mut bytes = 0;
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut advanced_at = Instant::now();
        // The committed offsets at the last tick, and the last time at which anything was read or committed.
        let mut offsets = 0;
        let mut moved_at = Instant::now();
        loop {
            if read.is_none() && !has_read_all && positions.len() == count {
                let needed = self.needed(|key| positions.get(key).copied().unwrap_or_default());
                read = Some(read_next(Reader::new(&self.backup, self.manifest + 1, needed)));
            }
            let importer = self.destination.importer();
            if has_read_all && importer.queued_bytes() == 0 && importer.has(&self.point) {
                return Ok(bytes);
            }
            let has_space = importer.queued_bytes() < MAX_QUEUED_BYTES;
            tokio::select! {
                event = self.destination.next() => match event {
                    Some(Event::Position(id, position)) => {
                        // The importer has dropped the partition's queue, so reading begins again.
                        positions.insert((id.topic.to_string(), id.index), position.map_or(0, |it| it.offset));
                        (read, has_read_all) = (None, false);
                    }
                    Some(Event::Failed(why)) => return Err(stopped(&why)),
                    _ => {}
                },
                (reader, chunks) = finish(&mut read), if has_space => {
                    moved_at = Instant::now();
                    match chunks.map_err(read_failed)? {
                        Some(chunks) => {
                            read = Some(read_next(reader));
                            bytes += self.append(chunks, &mut positions)?;
                        }
                        None => has_read_all = true,
                    }
                }
                _ = ticks.tick() => {
                    let progress = self.progress(bytes, false);
                    if std::mem::replace(&mut offsets, progress.offsets) != offsets {
                        moved_at = Instant::now();
                    }
                    check_patience(moved_at, &progress)?;
                    observe(&progress);
                    if has_read_all {
                        self.check_complete(&positions)?;
                    } else if advanced_at.elapsed() >= ADVANCE_INTERVAL {
                        advanced_at = Instant::now();
                        self.advance();
                    }
                }
            }
        }
    }

    fn append(&mut self, chunks: Vec<Chunk>, positions: &mut BTreeMap<PartitionKey, i64>) -> Result<u64> {
        let mut bytes = 0;
        for Chunk { partition, batches, end } in chunks {
            let (id, size) = (PartitionId::new(partition.0.as_str(), partition.1), batches.len());
            let position = positions.entry(partition).or_default();
            // If the importer drops them, its next event has the partition's position.
            let appended = self.destination.importer().append(&id, *position, batches);
            if appended.map_err(|error| Error::new(ErrorKind::Damaged, error))? {
                (*position, bytes) = (end, bytes + size as u64);
            }
        }
        Ok(bytes)
    }

    /// Fails if a partition's last batch does not end at its point, which the destination would then never reach.
    fn check_complete(&self, positions: &BTreeMap<PartitionKey, i64>) -> Result<()> {
        for (key, point) in self.partitions() {
            let position = positions.get(&key).copied().unwrap_or_default().max(point.log_start);
            if position < point.end_offset {
                return Err(lacks(&key, position));
            }
        }
        Ok(())
    }

    /// No release goes back behind the committed batches, because all of them belong to the point.
    fn advance(&mut self) {
        let (mut committed, importer) = (Point::default(), self.destination.importer());
        for (name, topic) in &self.point.topics {
            let mut topic = topic.clone();
            for (index, point) in (0..).zip(&mut topic.partitions) {
                let end = importer.committed(&PartitionId::new(name.as_str(), index));
                *point = PartitionPoint::new(0, end.unwrap_or_default().min(point.end_offset));
            }
            committed.topics.insert(name.clone(), topic);
        }
        importer.advance(&committed);
    }

    fn progress(&mut self, bytes: u64, is_releasing: bool) -> Progress {
        let (importer, mut offsets) = (self.destination.importer(), 0i64);
        for (name, topic) in &self.point.topics {
            for (index, point) in (0..).zip(&topic.partitions) {
                let committed = importer.committed(&PartitionId::new(name.as_str(), index));
                let end = if is_releasing { point.end_offset } else { committed.unwrap_or_default() };
                offsets = offsets.saturating_add(end.saturating_sub(point.log_start).max(0));
            }
        }
        Progress { offsets, bytes, is_releasing, obstacle: importer.obstacle().map(str::to_owned) }
    }

    async fn release(&mut self, bytes: u64, observe: &mut dyn FnMut(&Progress)) -> Result<()> {
        self.destination.importer().release(&self.point).map_err(Error::refused)?;
        let (start, mut ticks) = (Instant::now(), interval(TICK));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                event = self.destination.next() => match event {
                    Some(Event::Released) => return Ok(()),
                    Some(Event::Failed(why)) => return Err(stopped(&why)),
                    _ => {}
                },
                _ = ticks.tick() => {
                    let progress = self.progress(bytes, true);
                    check_patience(start, &progress)?;
                    observe(&progress);
                }
            }
        }
    }
}

fn stopped(why: &str) -> Error {
    Error::new(
        ErrorKind::Cluster,
        format_args!("the restore has stopped: {why}; its topics stay read-only; {RESUME}"),
    )
}

fn read_failed(error: Error) -> Error {
    let next = if error.is_damage() { "if a prune was running, " } else { "" };
    Error::new(error.kind(), format_args!("{error}; the topics stay read-only; {next}{RESUME}"))
}

fn check_patience(since: Instant, progress: &Progress) -> Result<()> {
    if since.elapsed() < PATIENCE {
        return Ok(());
    }
    let why = progress.obstacle.as_deref().unwrap_or("the cluster does not respond");
    Err(stopped(&format!("no progress for {} s: {why}", PATIENCE.as_secs())))
}
