//! Response ordering, and decisions whose append fails.

use crate::support::Node;
use ottla_controller::{Effect, NotCommitted, Periods};
use ottla_metadata::Decision;
use ottla_protocol::metadata_records::{ConfigRecord, MetadataRecord};

const NEVER: Periods = Periods { no_op_ms: None, balance_ms: None, unclean_ms: i64::MAX / 2 };

/// A topic's configuration, as a record that a decision appends.
fn config(name: &str, value: &str) -> (MetadataRecord, i16) {
    let record = ConfigRecord {
        resource_type: 2,
        resource_name: "orders".into(),
        name: name.into(),
        value: Some(value.into()),
    };
    (record.into(), 0)
}

#[test]
fn responses_are_sent_on_commit_in_order() {
    let mut node = Node::start(NEVER);
    node.lead(1);
    assert_eq!(node.responses(), []);
    let first = node.decide(Decision::of(vec![config("retention.ms", "1")], "first"));
    let second = node.decide(Decision::of(vec![config("retention.ms", "2")], "second"));
    node.decide(Decision::read("read"));
    assert_eq!(node.responses(), [], "what was read is not committed either");
    node.commit_next();
    assert_eq!(node.responses(), [("first", Ok(first))]);
    node.commit_next();
    assert_eq!(node.responses(), [("second", Ok(second)), ("read", Ok(second))]);
    node.decide(Decision::read("at rest"));
    assert_eq!(node.responses(), [("at rest", Ok(second))]);
}

#[test]
fn a_controller_is_active_once_its_first_records_are_committed() {
    let mut node = Node::start(NEVER);
    node.quorum_elects(Some(1), 1, true);
    assert!(node.controller.is_active(), "it decides already");
    assert_eq!(node.active, []);
    while node.commit_next() {}
    assert_eq!(node.active, [Some(1)]);
    node.quorum_elects(Some(2), 2, false);
    assert_eq!(node.active, [Some(1), None]);
    assert!(node.controller.begin_decision(0).is_none());
}

#[test]
fn losing_leadership_fails_pending_responses_and_reverts() {
    let mut node = Node::start(NEVER);
    node.lead(1);
    let committed = node.controller.controller().image().clone();
    node.decide(Decision::of(vec![config("retention.ms", "1")], "lost"));
    assert_ne!(node.controller.controller().image(), &committed);
    node.quorum_elects(Some(2), 2, false);
    assert_eq!(node.responses(), [("lost", Err(NotCommitted::NotController))]);
    assert_eq!(node.controller.controller().image(), &committed);
}

#[test]
fn a_failed_append_makes_the_controller_resign() {
    let mut node = Node::start(NEVER);
    node.lead(7);
    let committed = node.controller.controller().image().clone();
    node.decide(Decision::of(vec![config("retention.ms", "1")], "refused"));
    node.controller.append_failed(6, &"of a former lead");
    node.carry_out();
    assert_eq!((node.responses(), node.resigned.clone()), (vec![], vec![]));
    node.controller.append_failed(7, &"the batch was not appended");
    node.controller.append_failed(7, &"nor was the one after it");
    node.carry_out();
    assert_eq!(node.responses(), [("refused", Err(NotCommitted::NotController))]);
    assert_eq!((node.resigned.clone(), node.active.last()), (vec![7], Some(&None)));
    assert_eq!(node.controller.controller().image(), &committed);
}

#[test]
fn an_oversized_decision_changes_nothing() {
    let mut node = Node::start(NEVER);
    node.lead(1);
    let (before, next) = (node.controller.controller().image().clone(), node.controller.next_offset());
    let value = "x".repeat(30_000);
    let records = (0..300).map(|number| config(&number.to_string(), &value)).collect();
    node.decide(Decision::atomic(records, "too large"));
    assert_eq!(node.responses(), [("too large", Err(NotCommitted::TooLarge))]);
    node.decide(Decision::atomic(vec![config("key", &value.repeat(2))], "too long"));
    assert_eq!(node.responses().last(), Some(&("too long", Err(NotCommitted::TooLarge))));
    assert_eq!((node.controller.controller().image(), node.controller.next_offset()), (&before, next));
}

#[test]
fn stopping_fails_pending_responses() {
    let mut node = Node::start(NEVER);
    node.lead(1);
    node.decide(Decision::of(vec![config("retention.ms", "1")], "waits"));
    node.controller.stop();
    node.carry_out();
    assert_eq!(node.responses(), [("waits", Err(NotCommitted::Stopped))]);
}

#[test]
fn only_the_active_controller_runs_periodic_tasks() {
    let mut node = Node::start(Periods { no_op_ms: Some(500), ..NEVER });
    assert_eq!(node.controller.next_timeout(), i64::MAX);
    node.lead(1);
    assert_eq!(node.controller.next_timeout(), 500);
    node.controller.handle_timeout(499);
    assert_eq!(node.controller.poll_effect(), None);
    node.controller.handle_timeout(500);
    let effect = node.controller.poll_effect();
    assert!(matches!(effect, Some(Effect::Append { epoch: 1, ref values }) if values.len() == 1));
    assert_eq!(node.controller.next_timeout(), 1_000);
    node.quorum_elects(None, 2, false);
    assert_eq!(node.controller.next_timeout(), i64::MAX);
}
