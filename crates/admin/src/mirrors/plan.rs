//! Chooses where each partition is released.

use std::collections::BTreeMap;

use ottla_base::uuid_text;
use ottla_import::command::{Command, Report};
use ottla_import::{PartitionId, PartitionPoint, Phase, TopicPoint};
use serde::Serialize;

use super::definition::ReleaseOptions;
use super::groups::{self, Group};
use super::logs::{retried, to_each};
use super::records::{RecordedPoint, Status};
use crate::import::{Destination, DestinationTopic};
use crate::{Admin, Error, Result};

/// The remedy for a copy that cannot be continued.
pub(super) const COPY_AGAIN: &str = "its copy is kept; delete the topic at the destination to copy it again";

pub(super) type Topics = BTreeMap<String, DestinationTopic>;
pub(super) type Reports = BTreeMap<PartitionId, Report>;

/// What a failover would do now.
#[derive(Debug, Clone, Default, Serialize)]
#[non_exhaustive]
pub struct FailoverPlan {
    /// The time of the last consistent point, in milliseconds since the Unix epoch.
    pub point_ms: Option<i64>,
    /// The topics that become writable.
    pub topics: Vec<ReleasedTopic>,
    /// The source's topics that have no copy, and so are not released.
    pub missing: Vec<String>,
    /// The topics that the mirror stopped following before the point, with the time of their own last point. Later transactions
    /// lack their records in these topics.
    pub outdated: BTreeMap<String, i64>,
    /// Up to 50 topics that a failback has deleted, and that are not copied again yet. Only its saved files have all their records.
    pub incomplete: Vec<String>,
    /// The number of groups whose offsets are set.
    pub groups: usize,
    /// The groups that have members at the destination, so that their offsets cannot be set.
    pub active_groups: Vec<String>,
    /// The destination's own groups that have consumed removed records. Their offsets are lowered.
    pub local_groups: Vec<String>,
    #[serde(skip)]
    pub(super) lowered: Vec<Group>,
    #[serde(skip)]
    pub(super) at: RecordedPoint,
}

/// One topic of a [`FailoverPlan`].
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

fn owned_from(mut topics: Topics, owner: &str, phase: Phase) -> Topics {
    topics
        .retain(|_, it| it.state.as_ref().is_some_and(|state| state.owner == owner && state.phase >= phase));
    topics
}

/// Keeps the topics that the mirror copies or releases. One that is frozen belongs to the other direction.
pub(super) fn copies(topics: Topics, owner: &str) -> Topics {
    owned_from(topics, owner, Phase::Copying)
}

/// Keeps the copies, and the topics that an unfinished failback has made read-only.
pub(super) fn releasable(topics: Topics, owner: &str) -> Topics {
    owned_from(topics, owner, Phase::Truncating)
}

pub(super) async fn inspect(destination: &Destination, copies: &Topics, owner: &str) -> Result<Reports> {
    destination.ask_leaders(to_each(copies, owner, &Command::Inspect)).await
}

/// Returns the point of a partition that keeps no record.
pub(super) fn empty(report: &Report) -> PartitionPoint {
    PartitionPoint::new(report.log_start, report.log_start)
}

impl FailoverPlan {
    /// Fails if the topics cannot be released that way.
    pub(super) fn new(
        status: &Status,
        recorded: Option<&RecordedPoint>,
        copies: &Topics,
        reports: &Reports,
        latest: bool,
    ) -> Result<FailoverPlan> {
        const LATEST: &str = "--latest releases what was copied, but transactions may then be partial";
        if recorded.is_none() && !latest {
            return Err(Error::failed(format!(
                "the mirror has no consistent point yet\n    next: wait for one; {LATEST}"
            )));
        }
        if copies.is_empty() {
            return Err(Error::failed(
                "the mirror has copied no topic\n    next: check its source and patterns; ottla mirror status shows problems".to_owned(),
            ));
        }
        let missing = status.topics.keys().filter(|name| !copies.contains_key(*name)).cloned().collect();
        let mut plan = FailoverPlan { point_ms: status.point_ms, missing, ..FailoverPlan::default() };
        plan.at.point.time_ms = status.point_ms.unwrap_or(0);
        plan.at.point.next_producer_id = recorded.map_or(0, |it| it.point.next_producer_id);
        for (name, copy) in copies {
            let Some(state) = copy.state.as_ref().filter(|state| state.phase <= Phase::Copying) else {
                return Err(Error::failed(format!(
                    "a release of {name} has begun, and this mirror has no record of its point\n    next: delete that topic"
                )));
            };
            let id = uuid_text::encode(&copy.id);
            let cut = recorded
                .filter(|it| it.copies.get(name) == Some(&id))
                .and_then(|it| it.point.topics.get(name));
            if cut.is_some_and(|cut| cut.partitions.len() > copy.partitions as usize) {
                return Err(Error::failed(format!(
                    "a broker does not list all partitions of {name} yet\n    next: try again"
                )));
            }
            // Its records may be older than the mirror, so their absence from the point does not make them new.
            let is_unknown = cut.is_none() && (state.phase == Phase::Truncating || status.may_predate(&id));
            let (mut partitions, mut removed) = (Vec::new(), 0);
            for index in 0..copy.partitions {
                let at = PartitionId::new(name.as_str(), index);
                let report = reports
                    .get(&at)
                    .ok_or_else(|| Error::failed(format!("{at} has not reported its log")))?;
                let is_reachable = |it: &PartitionPoint| {
                    (it.end_offset <= report.end_offset || it.log_start >= it.end_offset)
                        && it.end_offset >= report.min_truncation
                };
                let chosen = match cut.and_then(|cut| cut.partitions.get(index as usize)) {
                    Some(it) if !latest || it.end_offset >= report.high_watermark && is_reachable(it) => {
                        it.clone()
                    }
                    _ if latest || is_unknown => {
                        PartitionPoint::new(report.log_start, report.high_watermark.max(report.log_start))
                    }
                    _ => empty(report),
                };
                if !is_reachable(&chosen) {
                    return Err(Error::failed(format!(
                        "{at} cannot be released at offset {}: its log ends at {}, and cannot be truncated below {}\n    next: \
                         {LATEST}",
                        chosen.end_offset, report.end_offset, report.min_truncation
                    )));
                }
                removed += (report.end_offset - chosen.end_offset).max(0);
                partitions.push(chosen);
            }
            let note = match cut.map(|cut| cut.partitions.len()) {
                _ if state.phase == Phase::Truncating => Some(
                    "its failback is unfinished, and it keeps what it has now; a tail that was removed is only in the saved files"
                        .to_owned(),
                ),
                _ if latest => None,
                None if is_unknown => {
                    Some("is in no point, and keeps what was copied; transactions may be partial".to_owned())
                }
                None => Some("is newer than the point, and is released empty".to_owned()),
                Some(known) if known < partitions.len() => Some(format!(
                    "the partitions from {known} on are newer than the point, and are released empty"
                )),
                Some(_) => None,
            };
            let reported = status.topics.get(name);
            let mut problem = reported.and_then(|topic| topic.problem.clone());
            if let Some(cause) = problem.as_ref().and_then(|it| it.strip_suffix(COPY_AGAIN)) {
                // If the source is lost, that remedy would delete the only copy.
                problem = Some(cause.trim_end_matches("; ").to_owned());
                let own_ms =
                    reported.map(|topic| topic.current_at_ms).filter(|at_ms| Some(*at_ms) < status.point_ms);
                plan.outdated.extend(own_ms.map(|at_ms| (name.clone(), at_ms)));
            }
            let notes = note.into_iter().chain(problem).collect();
            plan.topics.push(ReleasedTopic {
                name: name.clone(),
                partitions: copy.partitions,
                removed,
                notes,
            });
            plan.at
                .point
                .topics
                .insert(name.clone(), TopicPoint::new(uuid_text::encode(&state.source_topic_id), partitions));
            plan.at.copies.insert(name.clone(), id);
        }
        if let Some(recorded) = recorded {
            plan.add_groups(recorded);
        }
        Ok(plan)
    }

    fn add_groups(&mut self, recorded: &RecordedPoint) {
        let is_same =
            |name: &str| self.at.copies.get(name).is_some_and(|id| recorded.copies.get(name) == Some(id));
        let mut groups = recorded.point.renamed(|name| is_same(name).then(|| name.to_owned())).groups;
        for (name, offsets) in groups.values_mut().flatten() {
            for (index, offset) in offsets {
                let end = self.at.point.partition(name, *index).map_or(0, |it| it.end_offset);
                if offset.offset > end {
                    (offset.offset, offset.leader_epoch) = (end, -1);
                }
            }
        }
        (self.groups, self.at.point.groups) = (groups.len(), groups);
    }

    /// Finds the groups that have members, and those outside the point that would skip the records after a cut.
    pub(super) async fn find_groups(&mut self, admin: &Admin, destination: &Destination) -> Result<()> {
        let point = &self.at.point;
        self.active_groups = destination.active_groups(point).await?;
        if self.topics.iter().all(|topic| topic.removed == 0) {
            return Ok(());
        }
        for mut group in retried(|| groups::authorized(admin)).await? {
            let mirrored = point.groups.get(&group.id);
            group.lower(|at| match mirrored.and_then(|topics| topics.get(&*at.topic)?.get(&at.partition)) {
                Some(_) => None,
                None => Some(point.partition(&at.topic, at.partition)?.end_offset),
            });
            if !group.offsets.is_empty() {
                let list = if group.has_members { &mut self.active_groups } else { &mut self.local_groups };
                list.push(group.id.clone());
                self.lowered.push(group);
            }
        }
        self.active_groups.sort_unstable();
        self.active_groups.dedup();
        Ok(())
    }

    /// Fails if a group's members would hold up the release.
    pub fn check_groups(&self, options: ReleaseOptions) -> Result<()> {
        if self.active_groups.is_empty() || options.skip_active_groups {
            return Ok(());
        }
        Err(Error::failed(format!(
            "the offsets of groups that have members at the destination cannot be set: {}\n    next: stop their consumers, or \
             add --skip-active-groups to leave their offsets as they are",
            self.active_groups.join(", ")
        )))
    }
}

#[cfg(test)]
mod tests {
    use ottla_import::{GroupOffset, ImportState};
    use uuid::Uuid;

    use super::*;

    struct Case {
        status: Status,
        recorded: Option<RecordedPoint>,
        copies: Topics,
        reports: Reports,
    }

    fn id(number: u128) -> String {
        uuid_text::encode(&Uuid::from_u128(number))
    }

    impl Case {
        /// A point at offset 7 of `old-0`. Every log has 10 committed records and 2 more.
        fn new() -> Case {
            let mut recorded = RecordedPoint::default();
            let mut cut = PartitionPoint::new(0, 7);
            cut.commits = vec![42];
            recorded.point.topics.insert("old".to_owned(), TopicPoint::new(id(9), vec![cut]));
            recorded.copies.insert("old".to_owned(), id(1));
            let offsets = [(0, GroupOffset::new(6, 2, String::new()))].into();
            recorded.point.groups.insert("g".to_owned(), [("old".to_owned(), offsets)].into());
            let status = Status { point_ms: Some(5), inherited: Some([id(3)].into()), ..Status::default() };
            let mut case =
                Case { status, recorded: Some(recorded), copies: Topics::new(), reports: Reports::new() };
            for (name, number, partitions) in [("old", 1, 2), ("new", 2, 1), ("inherited", 3, 1)] {
                let state = Some(ImportState::new(Phase::Copying, "mirror.dr", Uuid::from_u128(9)));
                let (id, configs) = (Uuid::from_u128(number), BTreeMap::new());
                case.copies.insert(
                    name.to_owned(),
                    DestinationTopic { id, partitions, replication_factor: 1, state, configs },
                );
                let mut report = Report::default();
                (report.high_watermark, report.end_offset) = (10, 12);
                case.reports.extend((0..partitions).map(|index| (PartitionId::new(name, index), report)));
            }
            case
        }

        fn plan(&self, latest: bool) -> Result<FailoverPlan> {
            FailoverPlan::new(&self.status, self.recorded.as_ref(), &self.copies, &self.reports, latest)
        }

        fn old(&mut self) -> &mut Report {
            self.reports.get_mut(&PartitionId::new("old", 0)).unwrap()
        }
    }

    /// The ends of `inherited-0`, `new-0`, `old-0` and `old-1`.
    fn ends(plan: &FailoverPlan) -> Vec<i64> {
        plan.at.point.topics.values().flat_map(|topic| &topic.partitions).map(|it| it.end_offset).collect()
    }

    #[test]
    fn only_what_is_newer_than_the_point_is_released_empty() {
        let plan = Case::new().plan(false).unwrap();
        assert_eq!(ends(&plan), [10, 0, 7, 0]);
        assert_eq!(
            plan.topics.iter().map(|it| (it.removed, it.notes.len())).collect::<Vec<_>>(),
            [(2, 1), (12, 1), (17, 1)]
        );
        assert_eq!(plan.at.point.partition("old", 0).unwrap().commits, [42]);
        assert_eq!(plan.groups, 1);
    }

    #[test]
    fn latest_keeps_the_committed_records_and_is_the_only_way_without_a_point() {
        let mut case = Case::new();
        let plan = case.plan(true).unwrap();
        assert_eq!((ends(&plan), plan.groups), (vec![10; 4], 1));
        assert!(
            plan.at.point.partition("old", 0).unwrap().commits.is_empty(),
            "it may be a later transaction"
        );
        case.recorded = None;
        assert!(case.plan(false).is_err());
        assert_eq!(ends(&case.plan(true).unwrap()), [10; 4]);
    }

    #[test]
    fn a_point_does_not_apply_to_a_topic_that_was_copied_again() {
        let mut case = Case::new();
        case.copies.get_mut("old").unwrap().id = Uuid::from_u128(4);
        let plan = case.plan(false).unwrap();
        assert_eq!((ends(&plan), plan.groups), (vec![10, 0, 0, 0], 0));
    }

    #[test]
    fn a_point_that_a_log_cannot_reach_is_refused() {
        let mut case = Case::new();
        case.old().min_truncation = 8;
        assert!(case.plan(false).is_err());
        (case.old().min_truncation, case.old().high_watermark, case.old().end_offset) = (0, 4, 4);
        assert!(case.plan(false).is_err());
        let offset = &case.plan(true).unwrap().at.point.groups["g"]["old"][&0];
        assert_eq!((offset.offset, offset.leader_epoch), (4, -1));
    }

    #[test]
    fn topics_without_a_copy_are_named_and_one_copy_is_needed() {
        let mut case = Case::new();
        case.status.topics.extend(["old", "gone"].map(|name| (name.to_owned(), Default::default())));
        assert_eq!(case.plan(false).unwrap().missing, ["gone"]);
        case.copies.clear();
        assert!(case.plan(false).is_err() && case.plan(true).is_err());
    }

    #[test]
    fn a_topic_of_an_unfinished_failback_keeps_its_records() {
        let mut case = Case::new();
        for (name, phase) in [("new", Phase::Truncating), ("inherited", Phase::Frozen)] {
            case.copies.get_mut(name).unwrap().state.as_mut().unwrap().phase = phase;
        }
        case.copies = releasable(case.copies, "mirror.dr");
        assert_eq!(ends(&case.plan(false).unwrap()), [10, 7, 0]);
    }

    #[test]
    fn a_copy_that_cannot_be_continued_is_outdated_once_there_is_a_later_point() {
        let (mut case, recreated) = (Case::new(), format!("recreated; {COPY_AGAIN}"));
        for (problem, at_ms, is_outdated) in
            [(&*recreated, 4, true), (&recreated, 5, false), ("deleted", 4, false)]
        {
            let topic = case.status.topics.entry("old".to_owned()).or_default();
            (topic.problem, topic.current_at_ms) = (Some(problem.to_owned()), at_ms);
            assert_eq!(
                case.plan(false).unwrap().outdated.contains_key("old"),
                is_outdated,
                "{problem} at {at_ms}"
            );
        }
    }

    #[test]
    fn a_release_without_its_record_is_not_continued() {
        let mut case = Case::new();
        case.copies.get_mut("old").unwrap().state.as_mut().unwrap().phase = Phase::Releasing;
        assert!(case.plan(false).is_err() && case.plan(true).is_err());
    }
}
