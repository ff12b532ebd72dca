//! Chooses the topics that a failover or a promotion makes writable, and the offset at which each partition is released.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use ottla_base::uuid_text;
use serde::Serialize;

use super::follow::{COPY_AGAIN, DELETED};
use super::records::{RecordedPoint, Release, ReleaseOptions, Status};
use super::{Group, Refusal, Reports, Topics};
use crate::command::Report;
use crate::{DestinationTopic, PartitionId, PartitionPoint, Phase, Point, TopicPoint};

const LATEST: &str = "--latest releases what was copied, but transactions may then be partial";

/// The topics of one release.
#[derive(Debug, Clone, Default)]
pub struct Scope {
    /// The copies that become writable.
    pub copies: Topics,
    /// The selected copies that stay read-only, each with the reason.
    pub offline: BTreeMap<String, String>,
    /// The mirror's topics that are not selected.
    pub remaining: Vec<String>,
}

impl Scope {
    /// Divides the `releasable` topics. Without `is_selected`, all of them are selected.
    pub fn new(
        status: &Status,
        mut releasable: Topics,
        is_selected: Option<&dyn Fn(&str) -> bool>,
        mut offline: BTreeMap<String, String>,
    ) -> Result<Scope, Refusal> {
        let has_patterns = is_selected.is_some();
        let is_selected = is_selected.unwrap_or(&|_| true);
        let names = releasable.keys().chain(status.topics.keys());
        let mut remaining: Vec<String> = names.filter(|name| !is_selected(name)).cloned().collect();
        remaining.sort_unstable();
        remaining.dedup();
        offline.retain(|name, _| is_selected(name) && releasable.contains_key(name));
        releasable.retain(|name, _| is_selected(name) && !offline.contains_key(name));
        let scope = Scope { copies: releasable, offline, remaining };
        if !scope.copies.is_empty() {
            return Ok(scope);
        }
        let why = match scope.offline.first_key_value() {
            Some((name, why)) => {
                format!("the copy of {name} is offline: {why}\n    next: start its brokers, or delete that topic")
            }
            // The command is run again, or the rest of the copies was deleted.
            None if status.released.iter().any(|name| is_selected(name)) => return Ok(scope),
            None if has_patterns => {
                "no copy matches --topics and --exclude\n    next: ottla mirror status lists the topics".to_owned()
            }
            None => "the mirror has copied no topic\n    next: check its source and patterns; ottla mirror status shows problems"
                .to_owned(),
        };
        Err(Refusal(why))
    }

    /// Returns whether the mirror goes on after the release.
    pub fn is_partial(&self) -> bool {
        !self.offline.is_empty() || !self.remaining.is_empty()
    }
}

/// What a release would do now. The public `FailoverPlan` of `ottla-admin` describes the fields.
#[derive(Debug, Clone, Default)]
pub struct ReleasePlan {
    pub topics: Vec<ReleasedTopic>,
    pub missing: Vec<String>,
    pub outdated: BTreeMap<String, i64>,
    pub active_groups: Vec<String>,
    pub local_groups: Vec<String>,
    pub rewound_groups: Vec<String>,
    pub split_groups: Vec<String>,
    /// The offsets that must be committed before the release is recorded.
    pub lowered: Vec<Group>,
    pub at: RecordedPoint,
}

/// One topic of the plan of a failover.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct ReleasedTopic {
    /// Its name.
    pub name: String,
    /// The number of partitions.
    pub partitions: i32,
    /// The number of copied offsets after the point, which are removed.
    pub removed: i64,
    /// What is special about it.
    pub notes: Vec<String>,
}

/// Where one copy's partitions are released.
struct Cutter<'a> {
    name: &'a str,
    /// The topic's part of the last point.
    recorded: Option<&'a TopicPoint>,
    /// Whether it is in no point, and may have records that are older than the point. They must not be removed as new ones.
    is_unknown: bool,
    latest: bool,
}

impl Cutter<'_> {
    fn cut(&self, index: i32, report: &Report) -> Result<PartitionPoint, Refusal> {
        let is_reachable = |it: &PartitionPoint| {
            let is_copied = it.end_offset <= report.end_offset || it.log_start >= it.end_offset;
            is_copied && it.end_offset >= report.min_truncation
        };
        let is_latest = |it: &PartitionPoint| it.end_offset >= report.high_watermark && is_reachable(it);
        let cut = match self.recorded.and_then(|topic| topic.partitions.get(index as usize)) {
            Some(recorded) if !self.latest || is_latest(recorded) => recorded.clone(),
            _ if self.latest || self.is_unknown => {
                PartitionPoint::new(report.log_start, report.high_watermark.max(report.log_start))
            }
            _ => PartitionPoint::new(report.log_start, report.log_start),
        };
        if is_reachable(&cut) {
            return Ok(cut);
        }
        Err(Refusal(format!(
            "{}-{index} cannot be released at offset {}: its log ends at {}, and cannot be truncated below {}\n    next: \
             --exclude leaves the topic read-only; {LATEST}",
            self.name, cut.end_offset, report.end_offset, report.min_truncation
        )))
    }

    /// Returns what is special about the cuts of a topic with so many partitions.
    fn note(&self, phase: Phase, partitions: usize) -> Option<String> {
        let note = match self.recorded.map(|topic| topic.partitions.len()) {
            _ if phase == Phase::Truncating => {
                "its failback is unfinished, and it keeps what it has now; a tail that was removed is only in the saved files"
            }
            _ if self.latest => return None,
            None if self.is_unknown => {
                "is in no point, and keeps what was copied; transactions may be partial"
            }
            None => "is newer than the point, and is released empty",
            Some(known) if known < partitions => {
                return Some(format!(
                    "the partitions from {known} on are newer than the point, and are released empty"
                ));
            }
            Some(_) => return None,
        };
        Some(note.to_owned())
    }
}

/// Returns whether the points have gone on without a topic that the source still has.
fn is_outdated(status: &Status, name: &str, is_in_a_point: bool) -> bool {
    let Some(topic) = status.topics.get(name) else { return false };
    let has_original = !topic.problem.as_ref().is_some_and(|it| it.starts_with(DELETED));
    has_original && (is_in_a_point || topic.problem.is_some()) && Some(topic.current_at_ms) < status.point_ms
}

fn unlisted(name: &str) -> Refusal {
    Refusal(format!("a broker does not list all partitions of {name} yet\n    next: try again"))
}

impl ReleasePlan {
    /// Fails if the topics cannot be released that way.
    pub fn new(
        status: &Status,
        recorded: Option<&RecordedPoint>,
        scope: &Scope,
        reports: &Reports,
        latest: bool,
    ) -> Result<ReleasePlan, Refusal> {
        if recorded.is_none() && !latest {
            return Err(Refusal(format!(
                "the mirror has no consistent point yet\n    next: wait for one; {LATEST}"
            )));
        }
        let is_in_scope = |name: &String| {
            scope.copies.contains_key(name)
                || scope.offline.contains_key(name)
                || scope.remaining.binary_search(name).is_ok()
        };
        let missing = status.topics.keys().filter(|name| !is_in_scope(name)).cloned().collect();
        let mut plan = ReleasePlan { missing, ..ReleasePlan::default() };
        plan.at.point.time_ms = status.point_ms.unwrap_or(0);
        plan.at.point.next_producer_id = recorded.map_or(0, |it| it.point.next_producer_id);
        for (name, copy) in &scope.copies {
            let id = uuid_text::encode(&copy.id);
            let own = recorded.filter(|it| it.copies.get(name) == Some(&id));
            let recorded = own.and_then(|it| it.point.topics.get(name));
            let is_truncating = copy.state.as_ref().is_some_and(|state| state.phase == Phase::Truncating);
            let is_unknown = recorded.is_none()
                && (is_truncating || status.may_predate(&id) || is_outdated(status, name, false));
            plan.add_topic(status, copy, &Cutter { name, recorded, is_unknown, latest }, reports)?;
        }
        if let Some(recorded) = recorded {
            plan.add_groups(recorded);
        }
        Ok(plan)
    }

    fn add_topic(
        &mut self,
        status: &Status,
        copy: &DestinationTopic,
        cutter: &Cutter<'_>,
        reports: &Reports,
    ) -> Result<(), Refusal> {
        let name = cutter.name;
        let Some(state) = copy.state.as_ref().filter(|state| state.phase <= Phase::Copying) else {
            return Err(Refusal(format!(
                "a release of {name} has begun, and this mirror has no record of its point\n    next: delete that topic"
            )));
        };
        if cutter.recorded.is_some_and(|topic| topic.partitions.len() > copy.partitions as usize) {
            return Err(unlisted(name));
        }
        let mut cuts = Vec::new();
        let mut removed = 0;
        for index in 0..copy.partitions {
            let id = PartitionId::new(name, index);
            let report = reports.get(&id).ok_or_else(|| Refusal::unreported(&id))?;
            let cut = cutter.cut(index, report)?;
            removed += (report.end_offset - cut.end_offset).max(0);
            cuts.push(cut);
        }
        let mut notes: Vec<String> = cutter.note(state.phase, cuts.len()).into_iter().collect();
        if let Some(topic) = status.topics.get(name) {
            let problem = topic.problem.as_deref();
            // If the source is lost, that remedy would delete the only copy.
            notes.extend(problem.map(|it| it.trim_end_matches(COPY_AGAIN).trim_end_matches("; ").to_owned()));
            if is_outdated(status, name, cutter.recorded.is_some()) {
                self.outdated.insert(name.to_owned(), cutter.recorded.map_or(0, |_| topic.current_at_ms));
            }
        }
        self.topics.push(ReleasedTopic {
            name: name.to_owned(),
            partitions: copy.partitions,
            removed,
            notes,
        });
        let source_id = uuid_text::encode(&state.source_topic_id);
        self.at.point.topics.insert(name.to_owned(), TopicPoint::new(source_id, cuts));
        self.at.copies.insert(name.to_owned(), uuid_text::encode(&copy.id));
        Ok(())
    }

    fn add_groups(&mut self, recorded: &RecordedPoint) {
        let is_same =
            |name: &str| self.at.copies.get(name).is_some_and(|id| recorded.copies.get(name) == Some(id));
        let mut groups = recorded.point.filtered(is_same).groups;
        for (name, offsets) in groups.values_mut().flatten() {
            for (index, offset) in offsets {
                let end = self.at.point.partition(name, *index).map_or(0, |it| it.end_offset);
                if offset.offset > end {
                    offset.offset = end;
                    offset.leader_epoch = -1;
                }
            }
        }
        let is_split = |group: &&String| {
            let mut topics = recorded.point.groups[*group].keys();
            topics.any(|name| !self.at.copies.contains_key(name))
        };
        self.split_groups = groups.keys().filter(is_split).cloned().collect();
        self.at.point.groups = groups;
    }

    /// Returns whether records after the point are removed, so that the destination's own groups must be checked.
    pub fn removes_records(&self) -> bool {
        self.topics.iter().any(|topic| topic.removed > 0)
    }

    /// Finds the destination's groups that the point moves backwards, and those that would skip the records after a cut.
    pub fn add_local_groups(&mut self, groups: Vec<Group>) {
        let removes_records = self.removes_records();
        let point = &self.at.point;
        for mut group in groups {
            let mirrored = point.groups.get(&group.id);
            let mirrored = |at: &PartitionId| Some(mirrored?.get(&*at.topic)?.get(&at.index)?.offset);
            if group.offsets.iter().any(|(at, own)| mirrored(at).is_some_and(|offset| offset < *own)) {
                self.rewound_groups.push(group.id.clone());
            }
            group.lower(|at| match mirrored(at) {
                None if removes_records => Some(point.partition(&at.topic, at.index)?.end_offset),
                _ => None,
            });
            if !group.offsets.is_empty() {
                let list = if group.has_members { &mut self.active_groups } else { &mut self.local_groups };
                list.push(group.id.clone());
                self.lowered.push(group);
            }
        }
        self.active_groups.sort_unstable();
        self.active_groups.dedup();
    }
}

/// Fails if the members of one of the `active` groups would hold up the release.
pub fn check_groups(active: &[String], options: ReleaseOptions) -> Result<(), Refusal> {
    if active.is_empty() || options.skip_active_groups {
        return Ok(());
    }
    Err(Refusal(format!(
        "the offsets of groups that have members at the destination, or no coordinator, cannot be set: {}\n    next: stop their consumers, or \
         add --skip-active-groups to leave their offsets as they are",
        active.join(", ")
    )))
}

/// Returns the read-only topics that one importer must release next, and their point. There are none once the release is done.
///
/// An importer takes one topic in the phase `Ready` as proof that all of its topics are at the point. That is not so if a copy
/// was offline meanwhile, so such topics get an importer of their own. They come last, because their consumers would keep the
/// others' offsets from being set.
pub fn next_topics(
    status: &Status,
    release: &Release,
    releasable: Topics,
    offline: &BTreeMap<String, String>,
) -> Result<(Topics, Point), Refusal> {
    let is_recorded = |name: &String, copy: &DestinationTopic| {
        release.at.copies.get(name) == Some(&uuid_text::encode(&copy.id))
    };
    // The creation of such a topic was in flight. It is released empty, so one that the mirror has not created stays read-only.
    let is_late = |copy: &DestinationTopic| {
        !release.request.is_partial && !status.may_predate(&uuid_text::encode(&copy.id))
    };
    let turn = |name: &String, copy: &DestinationTopic| {
        let is_ready = copy.state.as_ref().is_some_and(|state| state.phase == Phase::Ready);
        let waits = offline.contains_key(name) && !is_ready;
        (is_recorded(name, copy) || is_late(copy)).then_some((waits, is_ready))
    };
    let first = releasable.iter().filter_map(|(name, copy)| turn(name, copy)).min();
    let mut topics = releasable;
    topics.retain(|name, copy| first.is_some() && turn(name, copy) == first);
    let mut point = release
        .at
        .point
        .filtered(|name| topics.get_key_value(name).is_some_and(|(name, copy)| is_recorded(name, copy)));
    for (name, copy) in &topics {
        let cut = point.topics.entry(name.clone()).or_default();
        if cut.partitions.len() > copy.partitions as usize {
            return Err(unlisted(name));
        }
        cut.partitions.resize(copy.partitions as usize, PartitionPoint::new(0, 0));
    }
    Ok((topics, point))
}
