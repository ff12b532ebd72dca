//! Plans of releases, without a cluster.

use uuid::Uuid;

use super::*;
use crate::mirror::records::ReleaseRequest;
use crate::mirror::releasable;
use crate::{GroupOffset, ImportState};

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

    fn plan(&self, latest: bool) -> Result<ReleasePlan, Refusal> {
        let scope = Scope::new(&self.status, self.copies.clone(), None, BTreeMap::new())?;
        ReleasePlan::new(&self.status, self.recorded.as_ref(), &scope, &self.reports, latest)
    }

    fn old(&mut self) -> &mut Report {
        self.reports.get_mut(&PartitionId::new("old", 0)).unwrap()
    }
}

/// The ends of `inherited-0`, `new-0`, `old-0` and `old-1`.
fn ends(plan: &ReleasePlan) -> Vec<i64> {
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
    assert_eq!(plan.at.point.groups.len(), 1);
}

#[test]
fn a_topic_that_was_sick_for_every_point_keeps_what_was_copied() {
    let mut case = Case::new();
    case.status.topics.entry("new".to_owned()).or_default().problem = Some("new-1 has no leader".to_owned());
    let plan = case.plan(false).unwrap();
    assert_eq!((ends(&plan), plan.outdated), (vec![10, 10, 7, 0], [("new".to_owned(), 0)].into()));
}

#[test]
fn latest_keeps_the_committed_records_and_is_the_only_way_without_a_point() {
    let mut case = Case::new();
    let plan = case.plan(true).unwrap();
    assert_eq!((ends(&plan), plan.at.point.groups.len()), (vec![10; 4], 1));
    assert!(plan.at.point.partition("old", 0).unwrap().commits.is_empty(), "it may be a later transaction");
    case.recorded = None;
    assert!(case.plan(false).is_err());
    assert_eq!(ends(&case.plan(true).unwrap()), [10; 4]);
}

#[test]
fn a_point_does_not_apply_to_a_topic_that_was_copied_again() {
    let mut case = Case::new();
    case.copies.get_mut("old").unwrap().id = Uuid::from_u128(4);
    let plan = case.plan(false).unwrap();
    assert_eq!((ends(&plan), plan.at.point.groups.len()), (vec![10, 0, 0, 0], 0));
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
        [(&*recreated, 4, true), (&recreated, 5, false), ("offline", 4, true), (DELETED, 4, false)]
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

#[test]
fn unselected_and_offline_copies_stay_read_only() {
    let case = Case::new();
    let scope = |is_selected: Option<&dyn Fn(&str) -> bool>, offline: &[&str]| {
        let offline = offline.iter().map(|name| ((*name).to_owned(), "no leader".to_owned())).collect();
        let scope = Scope::new(&case.status, case.copies.clone(), is_selected, offline).ok()?;
        Some((scope.copies.keys().cloned().collect::<Vec<_>>().join(" "), scope.is_partial()))
    };
    assert_eq!(scope(None, &[]), Some(("inherited new old".to_owned(), false)));
    assert_eq!(scope(Some(&|_| true), &[]), Some(("inherited new old".to_owned(), false)));
    assert_eq!(scope(None, &["new"]), Some(("inherited old".to_owned(), true)));
    assert_eq!(scope(Some(&|name| name == "old"), &["new"]), Some(("old".to_owned(), true)));
    assert_eq!(scope(Some(&|name| name == "new"), &["new"]), None);
    assert_eq!(scope(Some(&|name| name == "mistyped"), &[]), None);
}

#[test]
fn groups_that_a_release_moves_backwards_are_named() {
    let mut plan = Case::new().plan(false).unwrap();
    let group = |id: &str, offset| Group {
        id: id.to_owned(),
        offsets: [(PartitionId::new("old", 0), offset)].into(),
        ..Group::default()
    };
    plan.add_local_groups(vec![group("g", 7), group("ahead", 9), group("behind", 3)]);
    assert_eq!(
        (plan.rewound_groups.join(" "), plan.local_groups.join(" ")),
        ("g".to_owned(), "ahead".to_owned())
    );
}

#[test]
fn a_partial_release_never_takes_another_copy_and_opens_ready_topics_last() {
    let mut case = Case::new();
    let request = ReleaseRequest { is_partial: true, ..ReleaseRequest::default() };
    let mut release = Release { request, at: case.plan(false).unwrap().at, ..Release::default() };
    release.at.copies.remove("new");
    let next = |case: &Case, release: &Release| {
        let (topics, _) = next_topics(&case.status, release, case.copies.clone(), &BTreeMap::new()).unwrap();
        topics.keys().cloned().collect::<Vec<_>>().join(" ")
    };
    assert_eq!(next(&case, &release), "inherited old");
    case.copies.get_mut("old").unwrap().state.as_mut().unwrap().phase = Phase::Ready;
    assert_eq!(next(&case, &release), "inherited");
    case.copies.retain(|name, _| name == "new");
    assert_eq!(next(&case, &release), "");
    release.request.is_partial = false;
    assert_eq!(next(&case, &release), "new");
}
