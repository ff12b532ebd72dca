//! The planned switch: fences the source, waits until the mirror has everything, and releases the topics.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_base::uuid_text;
use ottla_client::{Cluster, Isolation, TopicPartition};
use ottla_import::mirror::releasable;
use ottla_import::mirror::release::check_groups;
use ottla_import::{ImportState, Phase, Point, TopicChange};
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::definition::{ReleaseOptions, Selection, Target, owner};
use super::groups::{self, Group};
use super::logs::{self, Log};
use super::records::{State, Status};
use super::{Mirror, Progress};
use crate::acl::{Entry, Operation, Pattern, Permission, Resource, ResourcePattern};
use crate::capture::{RETENTION_KEYS, SourceTopic, TopicFilter, copied_settings};
use crate::import::Destination;
use crate::{Admin, Error, ErrorKind, Offsets, Result, TopicIndex};

/// How long a source that may still be written must stay unchanged.
const QUIET_TIME: Duration = Duration::from_secs(5);

/// How the producers of a source are stopped.
#[derive(Debug, Clone, Default, Serialize)]
#[non_exhaustive]
pub struct Fence {
    /// Whether it is an ACL that denies Write, which does not stop super users. Otherwise the topics are frozen.
    pub is_acl: bool,
    /// The topics that are fenced.
    pub fenced: BTreeSet<String>,
    /// The topics that a promotion will fence.
    pub open: BTreeSet<String>,
    /// The topics that cannot be fenced, each with the reason.
    pub impossible: BTreeMap<String, String>,
}

/// The result of a promotion.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct Promotion {
    /// The topics that are writable at the destination.
    pub topics: Vec<String>,
    /// The source's fence, which stays.
    pub fence: Fence,
    /// The partitions in which the source has records that the destination lacks.
    pub missed: Vec<String>,
}

struct Source {
    admin: Admin,
    owner: String,
    /// `None` if the source is not Ottla.
    importing: Option<Destination>,
    /// The topics of this promotion.
    selected: TopicFilter,
}

pub(super) fn denial(topic: &str) -> (ResourcePattern, Entry) {
    let (principal, host) = ("User:*".to_owned(), "*".to_owned());
    (
        ResourcePattern { resource: Resource::Topic, name: topic.to_owned(), pattern: Pattern::Literal },
        Entry { principal, host, operation: Operation::Write, permission: Permission::Deny },
    )
}

impl Fence {
    fn of_acls(topics: impl Iterator<Item = String>, acls: &[(ResourcePattern, Vec<Entry>)]) -> Fence {
        let mut fence = Fence { is_acl: true, ..Fence::default() };
        for name in topics {
            let (resource, entry) = denial(&name);
            let applies = |it: &ResourcePattern| match it.pattern {
                _ if it.resource != Resource::Topic => false,
                Pattern::Prefixed => name.starts_with(&it.name),
                _ => it.name == name || it.name == "*",
            };
            if acls.iter().any(|(it, entries)| *it == resource && entries.contains(&entry)) {
                fence.fenced.insert(name);
            } else if acls.iter().any(|(it, _)| applies(it)) {
                fence.open.insert(name);
            } else {
                // Either only super users can write it, or allow.everyone.if.no.acl.found is set.
                fence
                    .impossible
                    .insert(name, "it has no ACL, and a first one could also stop its readers".to_owned());
            }
        }
        fence
    }
}

impl Source {
    /// Fails unless `cluster` is the one that the mirror copies.
    async fn of(
        mirror: &Mirror,
        status: &Status,
        cluster: &Cluster,
        selection: &Selection,
    ) -> Result<Source> {
        let name = &mirror.definition.name;
        match status.source_cluster.as_ref().or(mirror.definition.target()?.source_cluster.as_ref()) {
            Some(id) if *id == cluster.cluster_id() => {
                let mut source = Source::new(name, cluster, selection).await?;
                // An earlier release has dealt with these. Without patterns, they are no longer meant.
                if selection.topics.is_none() {
                    source.selected = source.selected.without(status.released.clone());
                }
                Ok(source)
            }
            Some(id) => Err(Error::failed(format!(
                "the mirror {name} copies the cluster {id}, but the source's address leads to {}",
                cluster.cluster_id()
            ))),
            None => Err(Error::failed(format!(
                "the mirror {name} has never reached its source\n    next: ottla mirror status {name}"
            ))),
        }
    }

    async fn new(name: &str, cluster: &Cluster, selection: &Selection) -> Result<Source> {
        // A failed request must not lead to a weaker fence.
        let importing = match Destination::connect(cluster).await {
            Err(error) if error.kind() == crate::ErrorKind::Failed => None,
            connected => Some(connected?),
        };
        Ok(Source {
            admin: Admin::new(cluster),
            owner: owner(name),
            importing,
            selected: selection.filter()?,
        })
    }

    /// Returns the source's topics, and the names of those that both the mirror and the promotion select.
    async fn topics(&self, mirror: &Mirror) -> Result<(TopicIndex, Vec<String>)> {
        let (metadata, filter) = (self.admin.cluster.metadata(None).await?, mirror.definition.filter()?);
        let names = metadata
            .topics
            .iter()
            .filter_map(|topic| topic.name.clone())
            .filter(|name| filter.matches(name) && self.selected.matches(name));
        Ok((TopicIndex::of(&metadata), names.collect()))
    }

    async fn describe(&self, names: &[String]) -> Result<Fence> {
        let mut fence = Fence::default();
        let Some(importing) = &self.importing else {
            return match self.admin.describe_acls(None).await {
                Ok(acls) => Ok(Fence::of_acls(names.iter().cloned(), &acls)),
                Err(why) if why.kind() == ErrorKind::Rejected => {
                    let why = format!("the source is not Ottla, and its ACLs cannot be used: {why}");
                    fence.impossible = names.iter().map(|name| (name.clone(), why.clone())).collect();
                    Ok(fence)
                }
                Err(error) => Err(error),
            };
        };
        let mut topics = importing.each_topic().await?;
        for (name, topic) in names.iter().filter_map(|name| topics.remove_entry(name)) {
            match &topic?.state {
                None => _ = fence.open.insert(name),
                Some(state) if state.phase == Phase::Frozen && state.owner == self.owner => {
                    _ = fence.fenced.insert(name)
                }
                Some(state) => {
                    _ = fence.impossible.insert(name, format!("it is {} for {}", state.phase, state.owner))
                }
            }
        }
        Ok(fence)
    }

    /// Fences or unfences one topic.
    async fn set(&self, name: &str, index: &TopicIndex, is_fenced: bool) -> Result<()> {
        let Some(importing) = &self.importing else {
            let (resource, entry) = denial(name);
            return match is_fenced {
                true => self.admin.create_acls(vec![(resource, entry)]).await?.into_iter().collect(),
                false => self.admin.delete_acls(vec![(resource, Some(entry))]).await?.into_iter().collect(),
            };
        };
        let id = index.id(name);
        let frozen = Some(ImportState::new(Phase::Frozen, &self.owner, id));
        let (from, to) = if is_fenced { (None, frozen) } else { (frozen, None) };
        importing.change_topic(name, &TopicChange::new(id, from, to)).await
    }

    /// Returns the partitions that have records from `from` on. Markers do not count: a fenced producer may abort for ever.
    async fn written(
        &self,
        index: &TopicIndex,
        names: &[String],
        from: &(dyn Fn(&TopicPartition) -> i64 + Sync),
    ) -> Result<Vec<String>> {
        let mut written = Vec::new();
        for (at, end) in
            logs::ends(&self.admin.cluster, partitions(index, names), Isolation::ReadUncommitted).await?
        {
            let log = Log { cluster: self.admin.cluster.clone(), topic_id: index.id(&at.topic), at };
            if !log.has_only_markers(from(&log.at), end).await {
                written.push(log.at.to_string());
            }
        }
        Ok(written)
    }
}

fn partitions(index: &TopicIndex, names: &[String]) -> Vec<TopicPartition> {
    names.iter().filter_map(|name| index.partitions(name)).flatten().collect()
}

/// Returns what the point lacks of the source's ends, and of the groups' offsets that were read before it.
fn uncovered(point: &Point, ends: &Offsets, groups: &[Group]) -> Option<String> {
    for (at, end) in ends {
        if point.partition(&at.topic, at.partition).is_none_or(|it| it.end_offset < *end) {
            return Some(format!("the last point lacks records of {at}"));
        }
    }
    for group in groups {
        for (id, offset) in &group.offsets {
            let at = &groups::topic_partition(id);
            let Some(end) = ends.get(at) else { continue };
            let copied = if group.is_share { &point.shares } else { &point.groups };
            let copied = copied.get(&group.id).and_then(|topics| topics.get(&*at.topic)?.get(&at.partition));
            if copied.is_none_or(|copied| copied.offset < *offset.min(end)) {
                return Some(format!("the last point lacks the offset of the group {} in {at}", group.id));
            }
        }
    }
    None
}

fn check_topics(status: &Status, source: &Source) -> Result<()> {
    status.topic_problem(&|name| source.selected.matches(name)).map_or(Ok(()), |why| {
        Err(Error::failed(format!(
            "a promotion would lose records of the topic {why}\n    next: correct that, or leave the topic out with --exclude"
        )))
    })
}

impl Admin {
    /// Returns how a promotion of the selected topics fences the source, and what is fenced now.
    pub async fn describe_fence(&self, name: &str, selection: &Selection, source: &Cluster) -> Result<Fence> {
        let mirror = self.mirror(name).await?;
        let source = Source::of(&mirror, &mirror.status().await?, source, selection).await?;
        source.describe(&source.topics(&mirror).await?.1).await
    }

    /// Switches to the destination without losing anything. It can be repeated, and leaves the source fenced also if it fails.
    pub async fn promote(
        &self,
        name: &str,
        source: &Cluster,
        skip_active_groups: bool,
        limit: Duration,
        progress: Progress<'_>,
    ) -> Result<Promotion> {
        let mut options = ReleaseOptions::default();
        options.skip_active_groups = skip_active_groups;
        self.promote_of(name, &Selection::default(), source, options, limit, progress).await
    }

    /// Like [`Admin::promote`], for some of the topics. The mirror goes on with the others.
    pub async fn promote_of(
        &self,
        name: &str,
        selection: &Selection,
        source: &Cluster,
        options: ReleaseOptions,
        limit: Duration,
        progress: Progress<'_>,
    ) -> Result<Promotion> {
        let until = Instant::now() + limit;
        let mut mirror = self.mirror(name).await?;
        let status = mirror.status().await?;
        let mut source = Source::of(&mirror, &status, source, selection).await?;
        let target = mirror.definition.target()?;
        let begun = mirror.release(&status).await?.map(|release| release.request);
        match begun.as_ref().or(status.open_request(target.release.as_ref())) {
            Some(request) if !request.is_promotion => {
                return Err(Error::failed(format!(
                    "the mirror {name} was failed over, so it cannot be promoted\n    next: ottla mirror failback saves what only \
                     the source has, and makes it follow this cluster"
                )));
            }
            // A request for other topics would release them although they are not fenced.
            Some(request) if status.state != State::Stopped && Selection::of(request) != *selection => {
                return Err(Error::failed(format!(
                    "the mirror {name} is releasing other topics\n    next: run that command again, and then this one"
                )));
            }
            Some(_) => {}
            None => {
                let selected = source.selected.clone();
                source.selected = selected.clone().without(status.released.clone());
                self.check_promotion(&mirror, &source, (selection, options), limit, progress).await?;
                self.catch_up(&mut mirror, &source, until, progress).await?;
                source.selected = selected;
            }
        }
        let release = self.release_mirror(&mirror, selection.request(options, true), limit, progress).await?;
        let (index, names) = source.topics(&mirror).await?;
        let point = &release.at.point;
        let released = |at: &TopicPartition| {
            let is_same = point
                .topics
                .get(&*at.topic)
                .is_some_and(|it| it.id == uuid_text::encode(&index.id(&at.topic)));
            point.partition(&at.topic, at.partition).filter(|_| is_same).map_or(0, |it| it.end_offset)
        };
        let missed = source.written(&index, &names, &released).await?;
        Ok(Promotion {
            topics: release.at.copies.into_keys().filter(|name| source.selected.matches(name)).collect(),
            fence: source.describe(&names).await?,
            missed,
        })
    }

    /// Fails unless the mirror works, because the source's producers must not be stopped in vain.
    async fn check_promotion(
        &self,
        mirror: &Mirror,
        source: &Source,
        (selection, options): (&Selection, ReleaseOptions),
        limit: Duration,
        progress: Progress<'_>,
    ) -> Result<()> {
        let name = &mirror.definition.name;
        let target = mirror.definition.target()?;
        if target.offsets_pending {
            return Err(Error::failed(format!(
                "the failback has not committed the groups' offsets in the topics that it copies again\n    next: run \
                 ottla mirror failback {name} again, with the same --save-tail"
            )));
        } else if target.paused {
            return Err(Error::failed(format!(
                "the mirror {name} is paused\n    next: ottla mirror resume {name}"
            )));
        }
        // If the broker's clock is behind, only the second new round is known to have begun after this call.
        let began_ms = ottla_base::clock::now_ms();
        let mut rounds = BTreeSet::from([mirror.status().await?.access_ms]);
        mirror.wait_for_point(limit, progress).await?;
        let status = mirror
            .wait(limit, "compared its ACLs with the source's", |status| {
                rounds.insert(status.access_ms);
                Ok((status.access_ms.is_none_or(|at| at > began_ms) || rounds.len() > 2)
                    .then(|| status.clone()))
            })
            .await?;
        check_topics(&status, source)?;
        super::plan::check_complete(&status, options)?;
        let Some(mut planned) = self.plan_release(mirror, &status, selection, options).await? else {
            return Ok(());
        };
        if let Some((_, why)) = planned.scope.offline.first_key_value() {
            return Err(Error::failed(format!(
                "{why}\n    next: start its brokers, or leave it out with --exclude"
            )));
        }
        // The destination's own groups may be beyond this point, but a promotion ends at a later one.
        let plan = &mut planned.plan;
        let shares = mirror.point(&status).await?.unwrap_or_default().point.shares;
        plan.active_groups
            .retain(|group| plan.at.point.groups.contains_key(group) || shares.contains_key(group));
        Ok(check_groups(&plan.active_groups, options)?)
    }

    /// Fences the source's topics, and returns once a recorded point has all that they hold.
    async fn catch_up(
        &self,
        mirror: &mut Mirror,
        source: &Source,
        until: Instant,
        progress: Progress<'_>,
    ) -> Result<()> {
        let (cluster, mut shown) = (&source.admin.cluster, String::new());
        loop {
            let (index, names) = source.topics(mirror).await?;
            let is_fenced = self.fence(mirror, source, &index, &names, progress).await?;
            let began = Instant::now();
            let stable = logs::ends(cluster, partitions(&index, &names), Isolation::ReadCommitted).await?;
            let groups = groups::authorized_in(&source.admin, &index).await?;
            let status = mirror
                .wait_for_point(until.saturating_duration_since(began).max(QUIET_TIME), progress)
                .await?;
            check_topics(&status, source)?;
            let point = mirror.point(&status).await?.unwrap_or_default().point;
            if !is_fenced {
                sleep(QUIET_TIME.saturating_sub(began.elapsed())).await;
            }
            let (index, names) = source.topics(mirror).await?;
            let written = source.written(&index, &names, &|at| stable.get(at).copied().unwrap_or(0)).await?;
            let why = match written.first() {
                Some(at) => format!("{at} has an open transaction, or is still written"),
                None if !partitions(&index, &names).iter().all(|at| stable.contains_key(at)) => {
                    "the source has new partitions".to_owned()
                }
                None => match uncovered(&point, &stable, &groups)
                    .or(self.outdated_setting(source, names).await?)
                {
                    Some(why) => why,
                    None => return Ok(()),
                },
            };
            if Instant::now() > until {
                return Err(Error::failed(format!("nothing was released, because {why}")));
            } else if shown != why {
                progress(&format!("waiting: {why}"));
                shown = why;
            }
        }
    }

    /// Names a retention setting that a copy does not have yet. The mirror reads settings less often than records.
    async fn outdated_setting(&self, source: &Source, names: Vec<String>) -> Result<Option<String>> {
        let destination = Destination::connect(&self.cluster).await?;
        let copies = destination.topics().await?;
        for (name, entries) in source.admin.describe_topic_configs(names, Some(&RETENTION_KEYS)).await? {
            let topic = SourceTopic::new(uuid::Uuid::nil(), 1, 1, copied_settings(entries?));
            let (wanted, copy) = (destination.plan_mirrored(&topic).configs, copies.get(&name));
            let differs = |key: &&str| copy.is_none_or(|copy| copy.configs.get(*key) != wanted.get(*key));
            if let Some(key) = RETENTION_KEYS.into_iter().find(differs) {
                return Ok(Some(format!("the copy of {name} does not have the source's {key} yet")));
            }
        }
        Ok(None)
    }

    /// Returns whether no client can write any of the topics.
    async fn fence(
        &self,
        mirror: &mut Mirror,
        source: &Source,
        index: &TopicIndex,
        names: &[String],
        progress: Progress<'_>,
    ) -> Result<bool> {
        let fence = source.describe(names).await?;
        let target = mirror.definition.target()?;
        if fence.is_acl && target.denied_before.is_none() && !fence.open.is_empty() {
            // A later promotion of other topics does not record them again.
            let filter = mirror.definition.filter()?;
            let metadata = source.admin.cluster.metadata(None).await?.topics.into_iter();
            let all: Vec<String> =
                metadata.filter_map(|it| it.name).filter(|it| filter.matches(it)).collect();
            let denied_before = Some(source.describe(&all).await?.fenced.into_iter().collect());
            let target = Target { denied_before, ..target.clone() };
            self.set_target(&mirror.definition.name, &target).await?;
            mirror.definition.set_target(target);
        }
        for name in &fence.open {
            match source.set(name, index, true).await {
                Err(why) if why.to_string().to_lowercase().contains("authoriz") => {
                    progress(&format!(
                        "cannot fence {name}, so the source must stay unchanged for {} s: {why}",
                        QUIET_TIME.as_secs()
                    ));
                    return Ok(false);
                }
                result => result
                    .map_err(|why| Error::failed(format!("failed to fence {name} at the source: {why}")))?,
            }
        }
        if !fence.open.is_empty() {
            progress(&format!("fenced {} topics at the source", fence.open.len()));
        }
        Ok(!fence.is_acl && fence.impossible.is_empty())
    }

    /// Lets producers write to the source again after a promotion, and returns the topics. If the promotion has succeeded, both
    /// clusters are writable afterwards. With `validate_only` it changes nothing.
    pub async fn unfence(&self, name: &str, source: &Cluster, validate_only: bool) -> Result<Vec<String>> {
        self.unfence_of(name, &Selection::default(), source, validate_only).await
    }

    /// Like [`Admin::unfence`], for some of the topics. While the mirror runs, those that it has released already stay fenced
    /// unless `topics` names them.
    pub async fn unfence_of(
        &self,
        name: &str,
        selection: &Selection,
        source: &Cluster,
        validate_only: bool,
    ) -> Result<Vec<String>> {
        let mut is_complete = selection.is_all();
        // Without the destination, the source is given as both. Its own mirror of that name has the other direction.
        let is_source = source.cluster_id() == self.cluster.cluster_id();
        let (source, before) = match self.find_mirror(name).await?.filter(|_| !is_source) {
            Some(mirror) => {
                let mut status = mirror.status().await?;
                let target = mirror.definition.target()?;
                if status.state == State::Stopped {
                    status.released.clear();
                }
                is_complete &= status.released.is_empty();
                if status.open_request(target.release.as_ref()).is_some() {
                    mirror.unreleased_target().await?;
                }
                (
                    Source::of(&mirror, &status, source, selection).await?,
                    Some((target.clone(), mirror.definition.filter()?)),
                )
            }
            None => (Source::new(name, source, selection).await?, None),
        };
        let metadata = source.admin.cluster.metadata(None).await?;
        let mut names: Vec<String> = metadata.topics.iter().filter_map(|topic| topic.name.clone()).collect();
        names.retain(|name| source.selected.matches(name));
        if source.importing.is_none() {
            let Some((target, filter)) = &before else {
                return Err(Error::failed(format!(
                    "the cluster has no mirror {name}, so its ACLs are not known\n    next: remove the ACLs that deny Write to \
                     User:* with kafka-acls"
                )));
            };
            names.retain(|name| {
                filter.matches(name) && target.denied_before.as_ref().is_some_and(|kept| !kept.contains(name))
            });
        }
        let (index, fenced) = (TopicIndex::of(&metadata), source.describe(&names).await?.fenced);
        if let Some(importing) = source.importing.as_ref().filter(|_| fenced.is_empty())
            && let Some(topic) = releasable(importing.topics().await?, &source.owner).keys().next()
        {
            return Err(Error::failed(format!(
                "nothing is fenced, but {topic} is read-only for the mirror or its failback\n    next: if the other cluster is lost, run ottla \
                 mirror failover {name} against the cluster that has that topic"
            )));
        }
        for topic in fenced.iter().filter(|_| !validate_only) {
            source.set(topic, &index, false).await?;
        }
        if let Some((target, _)) =
            before.filter(|(target, _)| target.denied_before.is_some() && is_complete && !validate_only)
        {
            self.set_target(name, &Target { denied_before: None, ..target }).await?;
        }
        Ok(fenced.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use ottla_import::{GroupOffset, PartitionPoint, TopicPoint};

    use super::*;

    #[test]
    fn a_topic_without_acls_gets_no_denial() {
        let (denied, entry) = denial("a");
        let prefix = ResourcePattern { pattern: Pattern::Prefixed, name: "b".to_owned(), ..denied.clone() };
        let group = ResourcePattern { resource: Resource::Group, name: "*".to_owned(), ..denied.clone() };
        let allowed = vec![Entry { permission: Permission::Allow, ..entry.clone() }];
        let acls = [(denied, vec![entry]), (prefix, allowed.clone()), (group, allowed)];
        let fence = Fence::of_acls(["a", "b1", "c"].map(String::from).into_iter(), &acls);
        assert!(
            fence.fenced.iter().eq(["a"])
                && fence.open.iter().eq(["b1"])
                && fence.impossible.keys().eq(["c"])
        );
    }

    #[test]
    fn a_point_must_have_the_ends_and_the_offsets() {
        let mut point = Point::default();
        point.topics.insert("t".to_owned(), TopicPoint::new(String::new(), vec![PartitionPoint::new(0, 9)]));
        point.groups.insert(
            "g".to_owned(),
            [("t".to_owned(), [(0, GroupOffset::new(5, -1, String::new()))].into())].into(),
        );
        let offsets = |index, offset| Offsets::from([(TopicPartition::new("t", index), offset)]);
        let group = |id: &str, offset| {
            [Group {
                id: id.to_owned(),
                offsets: [(ottla_import::PartitionId::new("t", 0), offset)].into(),
                ..Group::default()
            }]
        };
        assert_eq!(uncovered(&point, &offsets(0, 9), &group("g", 5)), None);
        assert!(
            uncovered(&point, &offsets(0, 10), &[]).is_some()
                && uncovered(&point, &offsets(1, 0), &[]).is_some()
        );
        assert!(uncovered(&point, &offsets(0, 9), &group("g", 6)).is_some());
        assert!(uncovered(&point, &offsets(0, 9), &group("other", 1)).is_some());
    }
}
