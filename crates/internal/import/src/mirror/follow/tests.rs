//! A mirror of a healthy topic beside a sick one.

use uuid::Uuid;

use super::*;
use crate::command::Report;
use crate::importer::{Action, Event, Failure};
use crate::{DestinationTopic, ImportState, PartitionPoint, Phase, TopicPoint};

struct Case {
    follower: Follower,
    importer: Importer,
    now_ms: i64,
}

impl Case {
    fn new() -> Case {
        let original = SourceTopic { id: Uuid::from_u128(9), partitions: 1, ..SourceTopic::default() };
        let state = Some(ImportState::new(Phase::Copying, "m", original.id));
        let copy = DestinationTopic { id: Uuid::from_u128(1), partitions: 1, state, ..Default::default() };
        let source: BTreeMap<_, _> = ["good", "sick"].map(|name| (name.to_owned(), original.clone())).into();
        let local: Topics = source.keys().map(|name| (name.clone(), copy.clone())).collect();
        let mut case = Case {
            follower: Follower::new("m", Status::default(), None),
            importer: Importer::new(),
            now_ms: 0,
        };
        case.importer.isolate_failures();
        for (name, topic) in case.follower.choose(&source, &local, &|_| true, 0).unwrap() {
            case.follower.handle_prepared(&name, &topic, &local, None, &mut case.importer);
        }
        case
    }

    /// Lets the leaders report a log of five records for this long. The sick one fails if it has a failure.
    fn run(&mut self, ms: i64, failure: Option<&Failure>) {
        let mut report = Report::default();
        (report.end_offset, report.high_watermark) = (5, 5);
        for _ in 0..ms / 100 {
            self.now_ms += 100;
            for action in self.importer.poll(self.now_ms) {
                let Action::AskLeader(id, _) = action else { continue };
                let failure = failure.filter(|_| *id.topic == *"sick");
                self.importer.handle_report(&id, failure.cloned().map_or(Ok(report), Err), self.now_ms);
            }
            while let Some(event) = self.importer.next_event() {
                let Event::Position(id, position) = event else { panic!("{event:?}") };
                self.follower.handle_position(id, position);
            }
            self.follower.suspend_stalled(&mut self.importer);
        }
    }

    /// Offers a point of these topics. Returns the topics of the recorded one, and those that it leaves out.
    fn offer(&mut self, names: &[&str], left_out: &[&str]) -> Option<(String, String)> {
        let topic = TopicPoint::new(String::new(), vec![PartitionPoint::new(0, 5)]);
        self.follower.handle_point(Point {
            time_ms: self.now_ms,
            topics: names.iter().map(|name| ((*name).to_owned(), topic.clone())).collect(),
            left_out: left_out.iter().map(|name| ((*name).to_owned(), "denied".to_owned())).collect(),
            ..Point::default()
        });
        self.follower.take_point(&self.importer).then_some(())?;
        let point = &self.follower.found()?.point;
        let words = |names: Vec<&str>| names.join(" ");
        Some((
            words(point.topics.keys().map(String::as_str).collect()),
            words(point.left_out.keys().map(String::as_str).collect()),
        ))
    }

    fn problem(&self) -> Option<String> {
        self.follower.report().topics["sick"].problem.clone()
    }
}

fn recorded(topics: &str, left_out: &str) -> Option<(String, String)> {
    Some((topics.to_owned(), left_out.to_owned()))
}

#[test]
fn a_copy_that_commits_nothing_is_left_out_until_it_recovers() {
    for failure in [Failure::Retriable("no leader".to_owned()), Failure::Fatal("too large".to_owned())] {
        let mut case = Case::new();
        case.run(PATIENCE_MS - 1_000, Some(&failure));
        assert_eq!(case.offer(&["good", "sick"], &[]), None, "an election leaves no topic out");
        case.run(2_000, Some(&failure));
        assert_eq!(case.offer(&["good", "sick"], &[]), recorded("good", "sick"));
        assert!(case.problem().unwrap().contains(&failure.to_string()));

        case.run(6_000, None);
        assert_eq!(case.offer(&["good", "sick"], &[]), recorded("good sick", ""));
        assert_eq!(case.problem(), None);
    }
}

#[test]
fn a_topic_that_the_source_leaves_out_keeps_its_cut_and_its_time() {
    let mut case = Case::new();
    case.run(100, None);
    assert_eq!(case.offer(&["good", "sick"], &[]), recorded("good sick", ""));
    case.run(100, None);
    assert_eq!(case.offer(&["good"], &["sick"]), recorded("good sick", "sick"));
    assert_eq!(
        case.follower.status.topics.values().map(|it| it.current_at_ms).collect::<Vec<_>>(),
        [200, 100]
    );
    assert!(case.problem().unwrap().contains("denied"));
    assert_eq!(case.offer(&["good", "sick"], &[]), recorded("good sick", ""));
}

#[test]
fn a_source_without_its_topics_yields_no_newer_point() {
    let mut case = Case::new();
    case.run(100, None);
    case.offer(&["good", "sick"], &[]);
    case.run(100, None);
    ["good", "sick"].into_iter().for_each(|name| case.follower.stop(name, "it was created again"));
    assert_eq!((case.offer(&[], &[]), case.follower.status.point_ms), (None, Some(100)));
}
