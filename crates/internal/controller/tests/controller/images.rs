//! Image publishing and snapshot scheduling.

use crate::support::Node;
use ottla_controller::{Backlog, Periods, SnapshotRules, snapshot_id};
use ottla_quorum::Listener;

const PERIODS: Periods = Periods { no_op_ms: Some(1), balance_ms: None, unclean_ms: i64::MAX / 2 };

#[test]
fn publishing_shows_the_committed_records() {
    let mut node = Node::start(PERIODS);
    node.lead(1);
    assert_eq!(node.loader.image().provenance.offset, -1, "nothing was published yet");
    let deltas = node.loader.publish();
    let last = deltas.last().expect("the first records").after();
    assert_eq!(last, node.loader.image());
    assert_eq!(last.provenance.offset, node.loader.last_offset());
    assert_eq!(last.features, node.controller.controller().image().features);
    assert!(node.loader.publish().is_empty());
}

#[test]
fn publishing_waits_for_the_backlog_to_drain() {
    let rules = SnapshotRules { after_bytes: 1, after_ms: None };
    let mut node = Node::with(PERIODS, Backlog::new(1), rules);
    node.lead(1);
    node.controller.handle_timeout(1);
    node.carry_out();
    // The quorum tries to continue while a batch is still held.
    let events = node.hold_next();
    assert!(!node.listener.has_room());
    assert!(node.loader.publish().is_empty() && node.loader.snapshot_due(0).is_none());
    drop(events);
    assert!(node.listener.has_room());
    assert!(!node.loader.publish().is_empty());
    assert!(node.loader.snapshot_due(0).is_some_and(|why| why.contains("1 bytes")));
    let id = snapshot_id(node.loader.image()).expect("the image ends at a batch boundary");
    assert_eq!(id.end_offset, node.loader.last_offset() + 1);
    node.loader.snapshot_begun(0);
    assert_eq!(node.loader.snapshot_due(0), None);
}
