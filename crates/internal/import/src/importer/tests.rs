//! The order of the importer's requests. The simulator's scenario `recovery` runs it against real replicas.

use ottla_records::{BatchBuilder, NewRecord};

use super::*;
use crate::{EPOCH_JUMP, PartitionPoint, TopicPoint};

pub(super) fn importer(topics: &[(&str, Phase)]) -> Importer {
    let mut importer = Importer::new();
    for (name, phase) in topics {
        importer.add_topic(name, Uuid::from_u128(1), ImportState::new(*phase, "test", Uuid::from_u128(2)), 1);
    }
    importer
}

fn batch(offset: Offset, epoch: LeaderEpoch) -> Bytes {
    let mut batch = BatchBuilder::new(offset).leader_epoch(epoch);
    batch.append(&NewRecord::new(1, None, Some(b"v")));
    batch.build().into()
}

pub(super) fn report(
    verdict: Verdict,
    end_offset: Offset,
    high_watermark: Offset,
) -> Result<Report, Failure> {
    Ok(Report { verdict, end_offset, high_watermark, leader_epoch: 5, ..Report::default() })
}

pub(super) fn command(importer: &mut Importer, now_ms: i64) -> Command {
    match &importer.poll(now_ms)[..] {
        [Action::AskLeader(_, request)] => request.command.clone(),
        other => panic!("{other:?}"),
    }
}

/// Returns an importer that copies the empty partition `a-0`.
fn copying() -> (Importer, PartitionId) {
    let (mut importer, id) = (importer(&[("a", Phase::Copying)]), PartitionId::new("a", 0));
    assert_eq!(command(&mut importer, 0), Command::Inspect);
    importer.handle_report(&id, report(Verdict::Done, 0, 0), 0);
    assert_eq!(importer.next_event(), Some(Event::Position(id.clone(), None)));
    (importer, id)
}

pub(super) fn point(topics: &[&str]) -> Point {
    let topic =
        |name: &&str| (name.to_string(), TopicPoint::new(String::new(), vec![PartitionPoint::new(0, 2)]));
    Point { topics: topics.iter().map(topic).collect(), next_producer_id: 90, ..Point::default() }
}

/// Lets every request succeed, and returns what was requested.
fn release(importer: &mut Importer) -> Vec<String> {
    let mut steps = Vec::new();
    for _ in 0..10 {
        for action in importer.poll(0) {
            steps.push(match action {
                Action::AskLeader(id, _) => {
                    importer.handle_report(&id, report(Verdict::Done, 2, 2), 0);
                    format!("finish {id}")
                }
                Action::ChangeTopic(name, change) => {
                    importer.handle_topic_changed(&name, Ok(()), 0);
                    let phase = change.to.map_or("open".to_owned(), |state| state.phase.to_string());
                    format!("{phase} {name} {} {}", change.epoch_step / EPOCH_JUMP, change.next_producer_id)
                }
                _ => {
                    importer.handle_offsets_committed(Ok(()), 0);
                    "offsets".to_owned()
                }
            });
        }
    }
    assert_eq!(importer.next_event(), Some(Event::Released));
    steps
}

#[test]
fn the_leader_epoch_is_raised_before_a_batch_of_a_later_epoch() {
    let (mut importer, id) = copying();
    assert_eq!(importer.append(&id, 0, batch(0, 5)), Ok(true));
    let [Action::ChangeTopic(_, change)] = &importer.poll(0)[..] else { panic!() };
    assert_eq!(change.min_epochs, [(0, 5 + EPOCH_MARGIN)]);
    importer.handle_topic_changed("a", Ok(()), 0);
    assert_eq!(command(&mut importer, 0), Command::Append { end_offset: 0, batches: vec![batch(0, 5)] });
}

#[test]
fn batches_are_kept_until_they_are_committed_and_sent_from_the_leaders_end() {
    let (mut importer, id) = copying();
    importer.append(&id, 0, [batch(0, 1), batch(1, 1)].concat().into()).unwrap();
    command(&mut importer, 0);
    importer.handle_report(&id, Err(Failure::Retriable("the leader has changed".into())), 0);
    assert_eq!((importer.poll(1), importer.deadline_ms()), (vec![], Some(RETRY_MS)));
    command(&mut importer, RETRY_MS);
    importer.handle_report(&id, report(Verdict::Mismatch, 1, 0), RETRY_MS);
    assert_eq!(command(&mut importer, 1_000), Command::Append { end_offset: 1, batches: vec![batch(1, 1)] });
    assert!(!importer.has(&point(&["a"])));
    importer.handle_report(&id, report(Verdict::Done, 2, 2), 1_000);
    assert!(importer.has(&point(&["a"])));
    assert_eq!((importer.queued_bytes(), importer.next_event()), (0, None));
}

#[test]
fn batches_that_were_read_for_another_position_leave_no_hole() {
    let (mut importer, id) = copying();
    assert_eq!(importer.append(&id, 4, batch(4, 1)), Ok(false));
    assert!(importer.skip(&id, 0, 4));
    assert!(importer.append(&id, 4, batch(2, 1)).is_err());
    assert_eq!(importer.append(&id, 4, batch(4, 1)), Ok(true));
}

#[test]
fn no_topic_opens_before_all_have_finished() {
    let mut importer = importer(&[("a", Phase::Releasing), ("b", Phase::Copying)]);
    assert_eq!(importer.release(&point(&["a"])), Err(InputError::NotInPoint(PartitionId::new("b", 0))));
    importer.release(&point(&["a", "b"])).unwrap();
    assert_eq!(
        release(&mut importer).join(", "),
        "releasing b 1 0, finish a-0, finish b-0, offsets, ready a 1 90, ready b 1 90, open a 0 0, open b 0 0"
    );
}

#[test]
fn offsets_are_not_set_again_once_a_topic_may_be_open() {
    let mut importer = importer(&[("b", Phase::Ready)]);
    importer.release(&point(&["a", "b"])).unwrap();
    assert_eq!(release(&mut importer), ["open b 0 0"]);
}

#[test]
fn a_log_that_lacks_the_point_stops_the_release() {
    let mut importer = importer(&[("a", Phase::Releasing)]);
    importer.release(&point(&["a"])).unwrap();
    command(&mut importer, 0);
    importer.handle_report(&PartitionId::new("a", 0), report(Verdict::Unreachable, 1, 1), 0);
    assert!(matches!(importer.next_event(), Some(Event::Failed(_))));
    assert_eq!(importer.poll(10_000), []);
}
