//! Compares the two clusters: where each log of the old source is cut, what is saved, and which groups go back.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::PathBuf;

use ottla_base::mutant;
use ottla_records::Entry;
use serde::Serialize;

use super::recopy::{self, Cleanup, Comparison};
use super::{Clusters, Failback, OffsetQuery, Side, gaps};
use crate::command::{Command, Report};
use crate::mirror::{Group, Offsets, Refusal, Reports, Topics, inspect_leaders, to_each};
use crate::{DestinationTopic, PartitionId};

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
    pub(super) cuts: Offsets,
    #[serde(skip)]
    pub(super) lowered: Vec<Group>,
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
    aborted: BTreeMap<i64, i64>,
}

impl Tail {
    /// Returns whether a batch is in the tail, or in a transaction that only the tail may have committed.
    #[doc(hidden)]
    pub fn has(&self, entry: &Entry<'_>) -> bool {
        let is_aborted = entry.as_batch().is_some_and(|batch| {
            let first = self.aborted.get(&batch.producer_id);
            batch.is_transactional() && first.is_some_and(|first| *first <= batch.base_offset)
        });
        entry.last_offset() >= self.from || is_aborted
    }
}

/// Returns the offsets before `cut` that must be saved. The reverse mirror deletes those below the primary's log start offset. A
/// topic that is deleted would otherwise depend on the primary until it is copied, and on what the primary has compacted.
fn head(log_start: i64, cut: i64, primary_start: i64, is_saved_whole: bool) -> Range<i64> {
    log_start..if is_saved_whole { cut } else { primary_start.min(cut) }
}

/// What both clusters report about the topics that are not cut yet.
struct Logs {
    leaders: Reports,
    replicas: BTreeMap<PartitionId, Vec<Report>>,
    cuts: Offsets,
    /// The new primary's log start offsets, and its first offsets that have not expired.
    starts: Offsets,
    unexpired: Offsets,
    resized: BTreeSet<PartitionId>,
    own_cleanups: BTreeMap<String, Cleanup>,
    primary_cleanups: BTreeMap<String, Cleanup>,
}

/// One partition of the old source.
struct Partition<'a> {
    id: PartitionId,
    leader: &'a Report,
    cut: i64,
    primary_start: i64,
    /// The first offsets of the transactions that the new primary has aborted across the cut, by producer ID.
    aborted: BTreeMap<i64, i64>,
}

impl Partition<'_> {
    /// Adds the records that are removed from the partition to the topic's plan.
    fn add_saved(mut self, topic: &mut FailbackTopic, is_saved_whole: bool) {
        let partition = self.id.index;
        let head = head(self.leader.log_start, self.cut, self.primary_start, is_saved_whole);
        let (from, to) = (self.cut.max(self.leader.log_start), self.leader.end_offset);
        let first_unsaved = head.end.max(head.start);
        if first_unsaved >= self.cut {
            self.aborted.clear();
        }
        if from < to {
            let aborted_from = self.aborted.values().min().map(|first| first_unsaved.max(*first));
            topic.tails.push(Tail { partition, from, to, aborted_from, aborted: self.aborted });
        }
        if !head.is_empty() {
            let aborted = BTreeMap::new();
            topic.heads.push(Tail { partition, from: head.start, to: head.end, aborted_from: None, aborted });
        }
    }
}

fn is_tiered(topic: &DestinationTopic) -> bool {
    topic.configs.get("remote.storage.enable").is_some_and(|it| it == "true")
}

impl Failback {
    /// Compares the two clusters. It changes nothing, but reads the records that the old source would keep.
    pub async fn plan<C: Clusters>(&self, clusters: &mut C) -> Result<FailbackPlan, C::Error> {
        self.compare(clusters, true).await
    }

    /// Without `finds_gaps` it is fast, but may miss a topic that must be copied again.
    pub(super) async fn compare<C: Clusters>(
        &self,
        clusters: &mut C,
        finds_gaps: bool,
    ) -> Result<FailbackPlan, C::Error> {
        let (topics, notes) = self.divide(clusters.topics(Side::Old).await?);
        let logs = self.read_logs(clusters, &topics).await?;
        let mut plan = FailbackPlan::default();
        for (name, topic) in &topics {
            plan.topics.push(self.plan_topic(clusters, (name, topic), &logs, finds_gaps).await?);
        }
        let left_alone = |(name, note)| FailbackTopic { name, note: Some(note), ..FailbackTopic::default() };
        plan.topics.extend(notes.into_iter().map(left_alone));
        plan.removes_schemas =
            plan.topics.iter().any(|it| it.name == self.schemas_topic && !it.tails.is_empty());
        plan.cuts = logs.cuts;
        if !plan.cuts.is_empty() {
            let removes_records = self.removes_records(clusters, &plan, &topics).await;
            let groups = clusters.groups().await?;
            self.plan_groups(&mut plan, groups, &logs.leaders, removes_records);
        }
        Ok(plan)
    }

    async fn read_logs<C: Clusters>(&self, clusters: &mut C, topics: &Topics) -> Result<Logs, C::Error> {
        let leaders = clusters.ask_leaders(Side::Old, inspect_leaders(topics)).await?;
        let replicas = clusters.ask_replicas(to_each(topics, &self.owner, &Command::Inspect)).await?;
        let cuts = self.common_prefixes(clusters, &leaders).await?;
        let shared = cuts.iter().filter(|(_, cut)| **cut > 0).map(|(id, _)| (id.clone(), OffsetQuery::Start));
        let starts = clusters.list_offsets(Side::Primary, shared.collect()).await?;
        let names: Vec<String> = topics.keys().cloned().collect();
        let own_cleanups = clusters.cleanups(Side::Old, names.clone()).await?;
        let primary_cleanups = clusters.cleanups(Side::Primary, names).await?;
        let mut shortened = starts.clone();
        shortened.retain(|id, start| replicas.get(id).into_iter().flatten().any(|it| it.log_start > *start));
        let unexpired = recopy::unexpired_starts(clusters, shortened, &primary_cleanups).await?;
        let resized = recopy::resized(clusters, topics, &self.primary_topics, &cuts).await?;
        Ok(Logs { leaders, replicas, cuts, starts, unexpired, resized, own_cleanups, primary_cleanups })
    }

    async fn plan_topic<C: Clusters>(
        &self,
        clusters: &mut C,
        (name, topic): (&String, &DestinationTopic),
        logs: &Logs,
        finds_gaps: bool,
    ) -> Result<FailbackTopic, C::Error> {
        let primary = &self.primary_topics[name];
        let cleanup = logs.primary_cleanups[name];
        let age_ms = clusters.wall_ms() - self.release.first_ms.unwrap_or(self.release.time_ms);
        let mut obstacle = cleanup
            .may_lack_tombstones(age_ms)
            .then(|| "the release is older than its delete.retention.ms".to_owned());
        let mut partitions = Vec::new();
        for index in 0..topic.partitions {
            let id = PartitionId::new(name.as_str(), index);
            let (Some(leader), Some(replicas)) = (logs.leaders.get(&id), logs.replicas.get(&id)) else {
                return Err(Refusal::unreported(&id).into());
            };
            let cut = logs.cuts[&id];
            let primary_start = logs.starts.get(&id).copied().unwrap_or(cut);
            let mut aborted = BTreeMap::new();
            let is_cut_inside = leader.log_start.max(primary_start) < cut && cut < leader.end_offset;
            if is_cut_inside && !mutant::is("failback-saves-only-tail") {
                aborted = clusters.aborted_across(&id, primary.id, cut).await?;
            }
            let comparison = Comparison {
                cut,
                // A tiered topic is never compacted.
                aborted_from: aborted.values().min().copied().filter(|_| !is_tiered(topic)),
                primary_start: logs.unexpired.get(&id).copied().unwrap_or(primary_start),
                replicas,
                is_resized: logs.resized.contains(&id),
                own: logs.own_cleanups[name],
                primary: cleanup,
            };
            obstacle = obstacle.or(comparison.obstacle().map(|why| format!("{id} {why}")));
            partitions.push(Partition { id, leader, cut, primary_start, aborted });
        }
        if finds_gaps && obstacle.is_none() && !cleanup.is_compacted {
            let kept = partitions.iter().map(|it| (it.id.clone(), it.primary_start..it.cut)).collect();
            let found = gaps::find(clusters, topic.id, kept, is_tiered(topic)).await?;
            obstacle = found.map(|id| format!("{id} has offsets without records before the cut"));
        }
        let mut planned = FailbackTopic {
            name: name.clone(),
            is_copied_again: obstacle.is_some(),
            note: obstacle
                .map(|why| format!("is deleted here and copied again from the start, because {why}")),
            ..FailbackTopic::default()
        };
        // A tiered topic may not fit on any disk.
        let is_saved_whole = planned.is_copied_again && !is_tiered(primary);
        partitions.into_iter().for_each(|partition| partition.add_saved(&mut planned, is_saved_whole));
        Ok(planned)
    }

    /// Finds the offset up to which each pair of logs is equal, as a follower does (KIP-279).
    async fn common_prefixes<C: Clusters>(
        &self,
        clusters: &mut C,
        logs: &Reports,
    ) -> Result<Offsets, C::Error> {
        let mut cuts = Offsets::new();
        let mut epochs = BTreeMap::new();
        for (id, report) in logs {
            let released = self.release.at.point.partition(&id.topic, id.index).map_or(0, |it| it.end_offset);
            let copied =
                self.release.last_epochs.get(&*id.topic).and_then(|it| *it.get(id.index as usize)?);
            cuts.insert(id.clone(), released.min(report.end_offset));
            epochs.extend(copied.zip(report.last_epoch).map(|(copied, own)| (id.clone(), copied.min(own))));
        }
        while !epochs.is_empty() {
            let own = clusters.epoch_ends(Side::Old, &epochs).await?;
            let own_epochs = own.iter().map(|(id, (epoch, _))| (id.clone(), *epoch)).collect();
            let theirs = clusters.epoch_ends(Side::Primary, &own_epochs).await?;
            for (id, requested) in std::mem::take(&mut epochs) {
                // Logs that cannot be compared have nothing in common.
                let (own_epoch, own_end) = own.get(&id).copied().unwrap_or((requested, 0));
                let (their_epoch, their_end) = theirs.get(&id).copied().unwrap_or((own_epoch, own_end));
                cuts.entry(id.clone()).and_modify(|cut| *cut = own_end.min(their_end).min(*cut));
                if their_epoch < own_epoch.min(requested) {
                    epochs.insert(id, their_epoch);
                }
            }
        }
        Ok(cuts)
    }

    /// Returns whether a tail may have records, or commit earlier ones. After a promotion, fenced producers leave only markers.
    async fn removes_records<C: Clusters>(
        &self,
        clusters: &mut C,
        plan: &FailbackPlan,
        topics: &Topics,
    ) -> bool {
        for FailbackTopic { name, tails, .. } in &plan.topics {
            for tail in tails {
                let id = PartitionId::new(name.as_str(), tail.partition);
                if !self.release.has_only_promotions()
                    || !clusters.has_only_markers(&id, topics[name].id, tail.from..tail.to).await
                {
                    return true;
                }
            }
        }
        false
    }

    /// Lowers the offsets beyond a cut. An idle group also goes back to the release's offsets, as its later output is removed.
    /// Without such an offset, all of a group's output may be in the tails.
    fn plan_groups(
        &self,
        plan: &mut FailbackPlan,
        groups: Vec<Group>,
        logs: &Reports,
        removes_records: bool,
    ) {
        let recopied: BTreeSet<String> =
            plan.topics.iter().filter(|it| it.is_copied_again).map(|it| it.name.clone()).collect();
        for mut group in groups {
            // The deletion of a topic deletes its offsets, so they are committed again even if they stay the same.
            let mut kept = group.offsets.clone();
            kept.retain(|id, _| recopied.contains(&*id.topic));
            let released = self.release.at.point.groups.get(&group.id);
            let released = |id: &PartitionId| Some(released?.get(&*id.topic)?.get(&id.index)?.offset);
            let is_idle = !group.has_members && !mutant::is("failback-keeps-offsets");
            let may_restart = removes_records && !group.is_share;
            let is_share = group.is_share;
            group.lower(|id| {
                if is_share && logs.get(id)?.end_offset <= *plan.cuts.get(id)? {
                    return None;
                }
                let limit = match released(id) {
                    Some(offset) if is_idle => offset,
                    None if may_restart => logs.get(id)?.log_start,
                    _ => i64::MAX,
                };
                Some(limit.min(*plan.cuts.get(id)?))
            });
            let is_restarted = may_restart && group.offsets.keys().any(|id| released(id).is_none());
            kept.append(&mut group.offsets);
            group.offsets = kept;
            if !group.offsets.is_empty() {
                plan.groups.push(group.id.clone());
                plan.restarted_groups.extend(is_restarted.then(|| group.id.clone()));
                plan.active_groups.extend(group.has_members.then(|| group.id.clone()));
                plan.lowered.push(group);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_records::{BatchBuilder, NewRecord};

    use super::*;

    #[test]
    fn what_the_primary_lacks_before_the_cut_is_saved() {
        assert_eq!([0, 5, 9].map(|start| head(2, 7, start, false).count()), [0, 3, 5]);
        assert_eq!(head(2, 7, 0, true), 2..7);
        assert!(head(8, 7, 9, true).is_empty());
    }

    #[test]
    fn the_start_of_an_aborted_transaction_is_saved_with_the_tail() {
        let tail =
            Tail { partition: 0, from: 9, to: 12, aborted_from: Some(4), aborted: [(7, 5), (8, 4)].into() };
        let saved = |(offset, producer)| {
            let mut batch = BatchBuilder::new(offset).producer(producer, 0, 0).transactional(true);
            batch.append(&NewRecord::new(1, None, None));
            tail.has(&Entry::parse(&batch.build()).unwrap())
        };
        assert_eq!([(4, 7), (5, 7), (6, 6), (9, 6)].map(saved), [false, true, false, true]);
    }
}
