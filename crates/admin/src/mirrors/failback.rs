//! Turns a mirror's old source into a mirror of the cluster that has taken over, and copies only the difference.
//!
//! Its progress is the import states of the old source's topics, so it continues when it is run again.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ottla_base::uuid_text;
use ottla_client::{Cluster, TopicPartition};
use ottla_import::command::{Command, Report, Request, Verdict};
use ottla_import::{ImportState, PartitionId, Phase, TopicChange};
use serde::Serialize;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::definition::{Target, owner};
use super::groups::{self, Group};
use super::logs::{self, Log, epoch_ends, to_each};
use super::plan::{Reports, Topics};
use super::recopy::{self, Cleanup, Comparison, Side};
use super::records::{Release, State};
use super::saved_offsets::SavedOffsets;
use super::{Mirror, NewMirror, POLL_INTERVAL, Progress, freeze, gaps, tail};
use crate::capture::{SCHEMAS_TOPIC, TopicFilter};
use crate::import::Destination;
use crate::{Admin, Error, ErrorCode, GroupType, Offsets, Result, TopicIndex};

/// How long a step waits for the replicas.
const STEP_TIMEOUT: Duration = Duration::from_secs(60);

/// What a failback would do now.
#[derive(Debug, Clone, Default, Serialize)]
#[non_exhaustive]
pub struct FailbackPlan {
    /// The topics that the failover or promotion has released, and the old source's others that the mirror selects.
    pub topics: Vec<FailbackTopic>,
    /// The groups whose offsets are lowered, or committed again in a topic that is copied again.
    pub groups: Vec<String>,
    /// Those of them that return to the start of a partition, because the release has no offset for them there.
    pub restarted_groups: Vec<String>,
    /// Those of them that have members at the old source, which prevents that.
    pub active_groups: Vec<String>,
    /// Whether schemas are removed, whose IDs the new primary may give to others.
    pub removes_schemas: bool,
    /// The files with the tails and heads, after the failback.
    pub saved: Vec<PathBuf>,
    #[serde(skip)]
    cuts: Offsets,
    #[serde(skip)]
    lowered: Vec<Group>,
}

/// One topic of a [`FailbackPlan`].
#[derive(Debug, Clone, Default, Serialize)]
#[non_exhaustive]
pub struct FailbackTopic {
    /// Its name.
    pub name: String,
    /// The records after the cuts, which only the old source has.
    pub tails: Vec<Tail>,
    /// The records before the cuts that are saved too: those that the new primary no longer has, or all if the topic is deleted.
    pub heads: Vec<Tail>,
    /// Whether the old source's topic is deleted, and copied again from the start.
    pub is_copied_again: bool,
    /// Why it is copied again, or left alone.
    pub note: Option<String>,
}

/// Records of a partition that are saved, because the failback removes them from the old source.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Tail {
    /// The partition's index.
    pub partition: i32,
    /// The first offset that the old source still has.
    pub from: i64,
    /// The offset after the last one.
    pub to: i64,
    /// Where the first transaction begins that was open at `from`, and that the new primary has aborted. The old source may have
    /// committed such transactions, so their earlier batches are saved too.
    pub aborted_from: Option<i64>,
    /// The first offsets of those transactions, by producer ID.
    #[serde(skip)]
    pub(super) aborted: BTreeMap<i64, i64>,
}

/// A failback whose clusters have been checked.
pub struct Failback {
    name: String,
    owner: String,
    old: Admin,
    destination: Destination,
    primary: Cluster,
    primary_topics: Topics,
    release: Release,
    reverse: NewMirror,
    /// The old source's mirror of the same name, and whether it is the reverse mirror.
    existing: Option<(Mirror, bool)>,
}

/// Returns the offsets before `cut` that must be saved. The reverse mirror deletes those below the primary's log start offset. A
/// topic that is deleted would otherwise depend on the primary until it is copied, and on what the primary has compacted.
fn head(log_start: i64, cut: i64, primary_start: i64, is_saved_whole: bool) -> Range<i64> {
    log_start..if is_saved_whole { cut } else { primary_start.min(cut) }
}

impl Admin {
    /// Prepares the failback of this cluster, which was the source of the mirror `name` on `primary`. `reverse` says how this
    /// cluster's brokers reach `primary`; the topics are those of the first mirror.
    pub async fn failback(&self, name: &str, primary: &Cluster, mut reverse: NewMirror) -> Result<Failback> {
        let destination = Destination::connect(&self.cluster).await?;
        let forward = Admin::new(primary).find_mirror(name).await?.ok_or_else(|| {
            Error::failed(format!(
                "{} has no mirror {name}\n    next: give the cluster that has taken over as --source, and the old source as \
                 --bootstrap-server",
                reverse.source
            ))
        })?;
        let status = forward.status().await?;
        let Some(release) = forward.release(&status).await?.filter(|_| status.state == State::Stopped) else {
            return Err(Error::failed(format!(
                "the mirror {name} of {} has not released its topics\n    next: fail over or promote first, and give that \
                 cluster as --source",
                reverse.source
            )));
        };
        let pinned = status.source_cluster.or(forward.definition.target()?.source_cluster.clone());
        if let Some(pinned) = pinned.filter(|id| *id != self.cluster.cluster_id()) {
            return Err(Error::failed(format!(
                "the mirror {name} has copied the cluster {pinned}, and this is {}",
                self.cluster.cluster_id()
            )));
        }
        let mut existing = None;
        if let Some(mirror) = self.find_mirror(name).await? {
            let status = mirror.status().await?;
            let is_reverse = mirror.definition.target()?.current_at_ms == Some(release.time_ms);
            let is_later = mirror.release(&status).await?.is_some_and(|own| own.time_ms > release.time_ms);
            if status.release_offset.is_some() && (is_reverse || is_later || status.state != State::Stopped) {
                return Err(Error::failed(format!(
                    "this cluster has taken over again since that release\n    next: to mirror it to {}, swap the two addresses",
                    reverse.source
                )));
            } else if status.release_offset.is_none() && !is_reverse {
                return Err(Error::failed(format!(
                    "this cluster has another mirror {name}\n    next: delete it first"
                )));
            }
            existing = Some((mirror, is_reverse));
        }
        let primary_topics = primary_topics(primary, &reverse.source, &release).await?;
        (reverse.topics, reverse.exclude) = (forward.definition.topics, forward.definition.exclude);
        reverse.source_cluster_id = Some(primary.cluster_id());
        match self.create_mirror_topic(name, &reverse, None, true).await {
            Err(error) if error.is(ErrorCode::TopicAlreadyExists) => {}
            result => result?,
        }
        Ok(Failback {
            name: name.to_owned(),
            owner: owner(name),
            old: self.clone(),
            destination,
            primary_topics,
            primary: primary.clone(),
            release,
            reverse,
            existing,
        })
    }
}

/// Describes the topics of the cluster that has taken over. Fails if it has handed them on.
async fn primary_topics(primary: &Cluster, address: &str, release: &Release) -> Result<Topics> {
    let topics = async { Destination::connect(primary).await?.topics().await };
    let topics = topics
        .await
        .map_err(|why| Error::failed(format!("failed to read the topics of {address}: {why}")))?;
    match release.superseded(&topics) {
        Some(why) => Err(Error::failed(format!(
            "{address} is no longer the primary: its {why}\n    next: give the cluster that has taken over last as --source"
        ))),
        None => Ok(topics),
    }
}

impl Failback {
    /// Returns the old source's topics that have not been cut yet, and the reason for each one that is left alone.
    async fn topics(&self) -> Result<(Topics, BTreeMap<String, String>)> {
        let (mut uncut, mut notes, mut old) =
            (Topics::new(), BTreeMap::new(), self.destination.topics().await?);
        for (name, cut) in &self.release.at.point.topics {
            let primary = self
                .primary_topics
                .get(name)
                .filter(|it| self.release.at.copies.get(name) == Some(&uuid_text::encode(&it.id)));
            let note = match (old.remove(name), primary) {
                (None, _) => "does not exist here, and is copied from the start".to_owned(),
                (Some(_), None) => "was deleted at the new primary, and is left alone".to_owned(),
                (Some(topic), Some(primary)) => match &topic.state {
                    Some(state) if *state == ImportState::new(Phase::Copying, &self.owner, primary.id) => {
                        continue;
                    }
                    _ if uuid_text::encode(&topic.id) != cut.id => {
                        "is not the topic that was mirrored, and is left alone".to_owned()
                    }
                    Some(state) if state.owner != self.owner || state.phase > Phase::Truncating => {
                        format!("is {} for {}, and is left alone", state.phase, state.owner)
                    }
                    _ => {
                        uncut.insert(name.clone(), topic);
                        continue;
                    }
                },
            };
            notes.insert(name.clone(), note);
        }
        let filter = TopicFilter::new(self.reverse.topics.as_deref(), self.reverse.exclude.as_deref())?;
        for (name, _) in old.into_iter().filter(|(name, it)| it.state.is_none() && filter.matches(name)) {
            notes.insert(
                name,
                "was not released by the mirror, so its records are only here; it is left alone".to_owned(),
            );
        }
        Ok((uncut, notes))
    }

    /// Compares the two clusters. It changes nothing, but reads the records that the old source would keep.
    pub async fn plan(&self) -> Result<FailbackPlan> {
        self.compare(true).await
    }

    /// Without `finds_gaps` it is fast, but may miss a topic that must be copied again.
    async fn compare(&self, finds_gaps: bool) -> Result<FailbackPlan> {
        let (topics, notes) = self.topics().await?;
        let leaders = self.destination.ask_leaders(to_each(&topics, &self.owner, &Command::Inspect)).await?;
        let replicas =
            self.destination.ask_replicas(to_each(&topics, &self.owner, &Command::Inspect)).await?;
        let mut plan =
            FailbackPlan { cuts: self.common_prefixes(&leaders).await?, ..FailbackPlan::default() };
        let shared = plan.cuts.iter().filter(|(_, cut)| **cut > 0).map(|(at, _)| at.clone());
        let starts = logs::starts(&self.primary, shared).await?;
        let own_cleanups = Cleanup::of(&self.old.cluster, topics.keys().cloned().collect()).await?;
        let cleanups = Cleanup::of(&self.primary, topics.keys().cloned().collect()).await?;
        let mut shortened = starts.clone();
        shortened.retain(|at, start| {
            let replicas = replicas.get(&PartitionId::new(at.topic.clone(), at.partition));
            replicas.into_iter().flatten().any(|it| it.log_start > *start)
        });
        let unexpired = recopy::unexpired_starts(&self.primary, shortened, &cleanups).await?;
        let resized = recopy::resized(
            Side { cluster: &self.destination, topics: &topics },
            Side { cluster: &Destination::connect(&self.primary).await?, topics: &self.primary_topics },
            &plan.cuts,
        )
        .await?;
        for (name, topic) in &topics {
            let note = cleanups[name]
                .may_lack_tombstones(self.release.time_ms)
                .then(|| "the release is older than its delete.retention.ms".to_owned());
            let mut planned = FailbackTopic { name: name.clone(), note, ..FailbackTopic::default() };
            let (primary, mut partitions, mut kept) = (&self.primary_topics[name], Vec::new(), Vec::new());
            // A tiered topic may not fit on any disk, and is never compacted.
            let [was_tiered, is_tiered] = [topic, primary]
                .map(|it| it.configs.get("remote.storage.enable").is_some_and(|it| it == "true"));
            for partition in 0..topic.partitions {
                let id = PartitionId::new(name.as_str(), partition);
                let (Some(leader), Some(replicas)) = (leaders.get(&id), replicas.get(&id)) else {
                    return Err(Error::failed(format!("{id} has not reported its log")));
                };
                let at = TopicPartition::new(name.as_str(), partition);
                let cut = plan.cuts[&at];
                let (primary_start, mut aborted) = (starts.get(&at).copied().unwrap_or(cut), BTreeMap::new());
                if leader.log_start.max(primary_start) < cut && cut < leader.end_offset {
                    let log = Log { cluster: self.primary.clone(), at: at.clone(), topic_id: primary.id };
                    aborted = log.aborted_across(cut).await?;
                }
                let comparison = Comparison {
                    cut,
                    aborted_from: aborted.values().min().copied().filter(|_| !was_tiered),
                    primary_start: unexpired.get(&at).copied().unwrap_or(primary_start),
                    replicas,
                    is_resized: resized.contains(&id),
                    own: own_cleanups[name],
                    primary: cleanups[name],
                };
                planned.note = planned.note.or(comparison.obstacle().map(|why| format!("{id} {why}")));
                partitions.push((partition, cut, leader, primary_start, aborted));
                kept.push((
                    Log { cluster: self.old.cluster.clone(), at, topic_id: topic.id },
                    primary_start..cut,
                ));
            }
            if finds_gaps && planned.note.is_none() && !cleanups[name].is_compacted {
                let found = gaps::find(&self.destination, &kept, was_tiered).await?;
                planned.note = found.map(|id| format!("{id} has offsets without records before the cut"));
            }
            planned.is_copied_again = planned.note.is_some();
            for (partition, cut, leader, primary_start, mut aborted) in partitions {
                let head = head(leader.log_start, cut, primary_start, planned.is_copied_again && !is_tiered);
                let (from, to, unsaved) =
                    (cut.max(leader.log_start), leader.end_offset, head.end.max(head.start));
                if from < to {
                    if unsaved >= cut {
                        aborted.clear();
                    }
                    let aborted_from = aborted.values().min().map(|first| unsaved.max(*first));
                    planned.tails.push(Tail { partition, from, to, aborted_from, aborted });
                }
                if !head.is_empty() {
                    let (from, to) = (head.start, head.end);
                    planned.heads.push(Tail {
                        partition,
                        from,
                        to,
                        aborted_from: None,
                        aborted: BTreeMap::new(),
                    });
                }
            }
            planned.note = planned
                .note
                .map(|why| format!("is deleted here and copied again from the start, because {why}"));
            plan.topics.push(planned);
        }
        plan.topics.extend(notes.into_iter().map(|(name, note)| FailbackTopic {
            name,
            note: Some(note),
            ..Default::default()
        }));
        plan.removes_schemas = plan.topics.iter().any(|it| it.name == SCHEMAS_TOPIC && !it.tails.is_empty());
        self.plan_groups(&mut plan, &leaders).await?;
        Ok(plan)
    }

    /// Finds the offset up to which each pair of logs is equal, as a follower does (KIP-279).
    async fn common_prefixes(&self, logs: &BTreeMap<PartitionId, Report>) -> Result<Offsets> {
        let (mut cuts, mut epochs) = (Offsets::new(), BTreeMap::new());
        for (PartitionId { topic, index }, report) in logs {
            let at = TopicPartition::new(topic.clone(), *index);
            let released = self.release.at.point.partition(topic, *index).map_or(0, |it| it.end_offset);
            let copied =
                self.release.last_epochs.get(&**topic).and_then(|epochs| *epochs.get(*index as usize)?);
            cuts.insert(at.clone(), released.min(report.end_offset));
            epochs.extend(copied.zip(report.last_epoch).map(|(copied, own)| (at, copied.min(own))));
        }
        while !epochs.is_empty() {
            let own = epoch_ends(&self.old.cluster, &epochs).await?;
            let theirs =
                epoch_ends(&self.primary, &own.iter().map(|(at, (epoch, _))| (at.clone(), *epoch)).collect())
                    .await?;
            for (at, asked) in std::mem::take(&mut epochs) {
                // Logs that cannot be compared have nothing in common.
                let (own_epoch, own_end) = own.get(&at).copied().unwrap_or((asked, 0));
                let (their_epoch, their_end) = theirs.get(&at).copied().unwrap_or((own_epoch, own_end));
                cuts.entry(at.clone()).and_modify(|cut| *cut = own_end.min(their_end).min(*cut));
                if their_epoch < own_epoch.min(asked) {
                    epochs.insert(at, their_epoch);
                }
            }
        }
        Ok(cuts)
    }

    /// Returns whether a tail may have records, or commit earlier ones. After a promotion, fenced producers leave only markers.
    async fn removes_records(&self, plan: &FailbackPlan, index: &TopicIndex) -> bool {
        for FailbackTopic { name, tails, .. } in &plan.topics {
            for tail in tails {
                let at = TopicPartition::new(name.as_str(), tail.partition);
                let log = Log { cluster: self.old.cluster.clone(), at, topic_id: index.id(name) };
                if !self.release.request.is_promotion || !log.has_only_markers(tail.from, tail.to).await {
                    return true;
                }
            }
        }
        false
    }

    /// Lowers the offsets beyond a cut. An idle group also goes back to the release's offsets, as its later output is removed.
    /// Without such an offset, all of a group's output may be in the tails.
    async fn plan_groups(&self, plan: &mut FailbackPlan, logs: &Reports) -> Result<()> {
        if plan.cuts.is_empty() {
            return Ok(());
        }
        let index = self.old.topic_index().await?;
        let removes_records = self.removes_records(plan, &index).await;
        let recopied: BTreeSet<_> =
            plan.topics.iter().filter(|it| it.is_copied_again).map(|it| it.name.clone()).collect();
        for mut group in groups::all(&self.old, &index).await? {
            let mut kept = group.offsets.clone();
            kept.retain(|at, _| recopied.contains(&*at.topic));
            let released = self.release.at.point.groups.get(&group.id);
            let released = |at: &TopicPartition| Some(released?.get(&*at.topic)?.get(&at.partition)?.offset);
            let (is_idle, may_restart) =
                (!group.has_members, removes_records && group.kind != GroupType::Share);
            group.lower(|at| {
                let limit = match released(at) {
                    Some(offset) if is_idle => offset,
                    None if may_restart => {
                        logs.get(&PartitionId::new(at.topic.clone(), at.partition))?.log_start
                    }
                    _ => i64::MAX,
                };
                Some(limit.min(*plan.cuts.get(at)?))
            });
            let is_restarted = may_restart && group.offsets.keys().any(|at| released(at).is_none());
            kept.append(&mut group.offsets);
            group.offsets = kept;
            if !group.offsets.is_empty() {
                plan.groups.push(group.id.clone());
                plan.restarted_groups.extend(is_restarted.then(|| group.id.clone()));
                plan.active_groups.extend(group.has_members.then(|| group.id.clone()));
                plan.lowered.push(group);
            }
        }
        Ok(())
    }

    /// Saves the tails below `dir`, removes them, and returns what it has done once the reverse mirror runs.
    pub async fn run(&self, dir: &Path, limit: Duration, progress: Progress<'_>) -> Result<FailbackPlan> {
        let offsets = SavedOffsets::new(dir, self.release.time_ms);
        if let Some((mirror, true)) = &self.existing
            && let Target { offsets_pending: true, recopied, .. } = mirror.definition.target()?
        {
            offsets.check_saved(recopied)?;
        }
        check_groups(&self.compare(false).await?)?;
        tail::check_dir(dir)?;
        let mut topics = self.topics().await?.0;
        freeze::run(&self.old.cluster, &mut topics, &self.owner, limit, progress).await.map_err(|why| {
            Error::failed(format!(
                "{why}\nthis cluster's topics may be frozen now; the same command continues the failback. To give up, run ottla \
                 mirror unfence {} with this cluster as both --bootstrap-server and --source",
                self.name
            ))
        })?;
        let steps = async {
            let plan = self.cut(&topics, dir, limit, progress).await?;
            self.start_mirror(limit).await?;
            offsets.restore(&self.old, limit).await?;
            let mirror = self.old.mirror(&self.name).await?;
            if mirror.definition.target()?.offsets_pending {
                let target = mirror.unreleased_target().await?;
                self.store_target(&Target { paused: false, offsets_pending: false, ..target }).await?;
            }
            Ok::<_, Error>(plan)
        };
        steps.await.map_err(|why| {
            Error::failed(format!(
                "{why}\nthis cluster's topics may be read-only now; the same command continues the failback. If {} is lost, \
                 ottla mirror failover {} --latest makes them writable",
                self.reverse.source, self.name
            ))
        })
    }

    /// Hands the frozen topics over to the reverse mirror without their tails.
    async fn cut(
        &self,
        topics: &Topics,
        dir: &Path,
        limit: Duration,
        progress: Progress<'_>,
    ) -> Result<FailbackPlan> {
        // The mirror comes first, because only its failover makes the topics writable without the primary.
        match &self.existing {
            Some((_, true)) if topics.is_empty() => {}
            Some((_, true)) => self.old.pause_mirror(&self.name, limit).await?,
            earlier => {
                if let Some((mirror, _)) = earlier {
                    self.delete(mirror.log.topic_id).await?;
                }
                self.old
                    .create_mirror_topic(&self.name, &self.reverse, Some(self.release.time_ms), false)
                    .await?;
            }
        }
        let state = |name: &str, phase| Some(self.state(name, phase));
        for (name, topic) in topics {
            let change = TopicChange::new(topic.id, topic.state.clone(), state(name, Phase::Truncating));
            self.destination.change_topic(name, &change).await?;
        }
        // Only a leader that rejects producers accepts this command, which removes nothing.
        let probe = to_each(topics, &self.owner, &Command::Truncate { end_offset: i64::MAX - 1 });
        self.settle(probe, "become read-only", |it| {
            it.verdict != Verdict::WrongState && it.high_watermark >= it.end_offset
        })
        .await?;

        let mut plan = self.plan().await?;
        check_groups(&plan)?;
        let mut truncations = Vec::new();
        for topic in plan.topics.iter().filter(|topic| topics.contains_key(&topic.name)) {
            let (name, id) = (topic.name.as_str(), topics[&topic.name].id);
            for tail in topic.heads.iter().chain(&topic.tails) {
                let log = Log {
                    cluster: self.old.cluster.clone(),
                    at: TopicPartition::new(name, tail.partition),
                    topic_id: id,
                };
                plan.saved.extend(tail::save(&log, tail, dir).await?);
            }
            for index in (0..topics[name].partitions).filter(|_| !topic.is_copied_again) {
                let cut = plan.cuts.get(&TopicPartition::new(name, index));
                let end_offset =
                    *cut.ok_or_else(|| Error::failed(format!("{name} has changed during the failback")))?;
                truncations.push((
                    PartitionId::new(name, index),
                    Request::new(id, &self.owner, Command::Truncate { end_offset }),
                ));
            }
        }
        if !plan.saved.is_empty() {
            progress(&format!("saved the records in {} files below {}", plan.saved.len(), dir.display()));
        }
        // Saving may have taken long, and nothing is removed unless the primary still has the topics.
        let current = primary_topics(&self.primary, &self.reverse.source, &self.release).await?;
        if let Some(name) = topics
            .keys()
            .find(|name| current.get(*name).is_none_or(|it| it.id != self.primary_topics[*name].id))
        {
            return Err(Error::failed(format!("{name} was deleted at {}", self.reverse.source)));
        }
        self.prepare_deletions(&plan, dir).await?;
        // The offsets go first: after a failover in between, a group beyond a log's end would skip new records.
        groups::commit(&self.old, &plan.lowered).await?;
        self.settle(truncations, "removed its tail on every replica", |it| it.verdict == Verdict::Done)
            .await?;
        for topic in plan.topics.iter().filter(|topic| topics.contains_key(&topic.name)) {
            let (name, id) = (topic.name.as_str(), topics[&topic.name].id);
            // Before a deletion, the controller confirms that no failover has released the topic meanwhile.
            let next = if topic.is_copied_again { Phase::Truncating } else { Phase::Copying };
            let change = TopicChange::new(id, state(name, Phase::Truncating), state(name, next));
            self.destination.change_topic(name, &change).await?;
            if topic.is_copied_again {
                self.delete(id).await?;
            }
        }
        Ok(plan)
    }

    /// Records what is needed after the topics that are copied again have been deleted, also if this command is killed.
    async fn prepare_deletions(&self, plan: &FailbackPlan, dir: &Path) -> Result<()> {
        let names: Vec<&str> =
            plan.topics.iter().filter(|it| it.is_copied_again).map(|it| it.name.as_str()).collect();
        if names.is_empty() {
            return Ok(());
        }
        let offsets = SavedOffsets::new(dir, self.release.time_ms);
        names.iter().try_for_each(|name| offsets.save(name, &plan.lowered))?;
        let mut target = self.reverse_mirror(STEP_TIMEOUT).await?.unreleased_target().await?;
        (target.paused, target.offsets_pending) = (true, true);
        target.add_recopied(names);
        self.store_target(&target).await
    }

    /// Sets the target, and waits until it can be read, because the next command writes the target that it reads.
    async fn store_target(&self, target: &Target) -> Result<()> {
        self.old.set_target(&self.name, target).await?;
        let until = Instant::now() + STEP_TIMEOUT;
        while self.old.mirror(&self.name).await?.definition.target()? != target {
            if Instant::now() > until {
                return Err(Error::failed(format!(
                    "the settings of the mirror {} have not reached the brokers",
                    self.name
                )));
            }
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Deletes a topic of the old source. If the request is retried, its first attempt may have done that.
    async fn delete(&self, topic_id: Uuid) -> Result<()> {
        match self.old.delete_topic_by_id(topic_id).await {
            Err(why) if why.is(ErrorCode::UnknownTopicId) => Ok(()),
            result => result,
        }
    }

    /// Repeats each request until its report is as wanted.
    async fn settle(
        &self,
        mut requests: Vec<(PartitionId, Request)>,
        what: &str,
        is_done: fn(&Report) -> bool,
    ) -> Result<()> {
        let (mut until, mut raised) = (Instant::now() + STEP_TIMEOUT, BTreeMap::new());
        loop {
            let reports = self.destination.ask_leaders(requests.clone()).await?;
            requests.retain(|(id, _)| !reports.get(id).is_some_and(is_done));
            let Some((id, _)) = requests.first() else { return Ok(()) };
            if Instant::now() > until
                || reports.get(id).is_some_and(|it| {
                    it.verdict == Verdict::Unreachable && it.high_watermark >= it.end_offset
                })
            {
                return Err(Error::failed(format!(
                    "{id} has not {what}\n    next: start all of its replicas, and run the command again"
                )));
            }
            // This time grows with the number of topics, and is not spent waiting for the replicas.
            let began = Instant::now();
            self.raise_epochs(&requests, &reports, &mut raised).await?;
            until += began.elapsed();
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Gives a new leader epoch to each partition whose truncation needs one in order to settle. `raised` has the epochs
    /// of earlier calls, which a leader may not know yet.
    async fn raise_epochs(
        &self,
        requests: &[(PartitionId, Request)],
        reports: &Reports,
        raised: &mut BTreeMap<PartitionId, i32>,
    ) -> Result<()> {
        let mut wanted: BTreeMap<(&str, Uuid), Vec<(i32, i32)>> = BTreeMap::new();
        for (id, request) in requests {
            if let Some(report) = reports.get(id).filter(|it| it.verdict == Verdict::NeedsEpoch) {
                let epoch = report.leader_epoch.saturating_add(1);
                if raised.insert(id.clone(), epoch) != Some(epoch) {
                    wanted.entry((&id.topic, request.topic_id)).or_default().push((id.index, epoch));
                }
            }
        }
        for ((name, id), epochs) in wanted {
            let state = Some(self.state(name, Phase::Truncating));
            let mut change = TopicChange::new(id, state.clone(), state);
            for epochs in epochs.chunks(TopicChange::MAX_EPOCHS) {
                change.min_epochs = epochs.to_vec();
                self.destination.change_topic(name, &change).await?;
            }
        }
        Ok(())
    }

    /// Returns the import state that the reverse mirror's topic has in this phase.
    fn state(&self, name: &str, phase: Phase) -> ImportState {
        ImportState::new(phase, &self.owner, self.primary_topics[name].id)
    }

    /// Waits until the old source shows the reverse mirror, and its topic has a leader.
    async fn reverse_mirror(&self, limit: Duration) -> Result<Mirror> {
        let until = Instant::now() + limit;
        let mirror = loop {
            match self.old.mirror(&self.name).await {
                Ok(mirror) if mirror.definition.target()?.current_at_ms == Some(self.release.time_ms) => {
                    break mirror;
                }
                result if Instant::now() > until => break result?,
                _ => sleep(POLL_INTERVAL).await,
            }
        };
        mirror.wait(limit, "started", |_| Ok(Some(()))).await?;
        Ok(mirror)
    }

    async fn start_mirror(&self, limit: Duration) -> Result<()> {
        let mirror = self.reverse_mirror(limit).await?;
        self.old.resume_mirror(&self.name, self.reverse.throttle, Some(&self.reverse.properties)).await?;
        mirror
            .wait(limit, "begun to copy", |status| Ok((status.state == State::Mirroring).then_some(())))
            .await
    }
}

fn check_groups(plan: &FailbackPlan) -> Result<()> {
    if plan.active_groups.is_empty() {
        return Ok(());
    }
    Err(Error::failed(format!(
        "these groups need other offsets, and still have members at the old source: {}\n    next: stop their \
         consumers, and run the command again",
        plan.active_groups.join(", ")
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_the_primary_lacks_before_the_cut_is_saved() {
        assert_eq!([0, 5, 9].map(|start| head(2, 7, start, false).count()), [0, 3, 5]);
        assert_eq!(head(2, 7, 0, true), 2..7);
        assert!(head(8, 7, 9, true).is_empty());
    }
}
