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
