//! Orders of events that once kept a release from ending.

use super::tests::{command, importer, point, report};
use super::*;

#[test]
fn an_importer_whose_topic_has_moved_on_stops_instead_of_waiting() {
    // A late request of its predecessor has made the topic ready.
    let (mut importer, id) = (importer(&[("a", Phase::Releasing)]), PartitionId::new("a", 0));
    importer.release(&point(&["a"])).unwrap();
    for now_ms in [0, WRONG_STATE_MS] {
        assert!(matches!(command(&mut importer, now_ms), Command::Finish(_)));
        importer.handle_report(&id, report(Verdict::WrongState, 2, 2), now_ms);
    }
    let [Action::ChangeTopic(_, change)] = &importer.poll(WRONG_STATE_MS)[..] else { panic!() };
    assert_eq!(change, &TopicChange::new(change.topic_id, change.from.clone(), change.from.clone()));
    importer.handle_topic_changed("a", Err(Failure::Fatal("it is ready".into())), WRONG_STATE_MS);
    assert_eq!(importer.next_event(), Some(Event::Failed("it is ready".into())));
}

#[test]
fn a_truncated_partition_gets_one_new_leader_epoch_however_late_its_leader_learns_of_it() {
    let (mut importer, id) = (importer(&[("a", Phase::Releasing)]), PartitionId::new("a", 0));
    importer.release(&point(&["a"])).unwrap();
    for now_ms in [0, RETRY_MS] {
        assert!(matches!(command(&mut importer, now_ms), Command::Finish(_)));
        importer.handle_report(&id, report(Verdict::NeedsEpoch, 2, 2), now_ms);
        let [Action::ChangeTopic(_, change)] = &importer.poll(now_ms)[..] else { panic!() };
        assert_eq!((&change.to, change.epoch_step, &change.min_epochs[..]), (&change.from, 0, &[(0, 6)][..]));
        importer.handle_topic_changed("a", Ok(()), now_ms);
    }
    assert!(matches!(command(&mut importer, 2 * RETRY_MS), Command::Finish(_)));
    importer.handle_report(&id, report(Verdict::Done, 2, 2), 2 * RETRY_MS);
    assert!(matches!(importer.poll(2 * RETRY_MS)[..], [Action::CommitOffsets(_)]));
}
