//! A regression guard on the cost of a burst of proposals, counted in fsyncs.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;

use crate::durability::Watched;
use crate::node::{Node, fixed};

#[test]
fn ten_thousand_proposals_share_about_ten_fsyncs() {
    let directory = tempfile::tempdir().expect("a directory");
    let disk = Watched::default();
    let syncs = disk.syncs.clone();
    let node = Node::on_disk(Arc::new(disk), directory.path(), fixed(1, &[1])).expect("opens");
    let before = syncs.load(Ordering::SeqCst);
    let deadline = Instant::now() + Duration::from_secs(120);
    let pause = node.pause();
    let (sender, outcomes) = crossbeam_channel::unbounded();
    for _ in 0..10_000 {
        let sender = sender.clone();
        node.handle.propose(None, vec![Bytes::from_static(b"a metadata record")], move |result| {
            let _ = sender.send(result.is_ok());
        });
    }
    drop((sender, pause));
    for _ in 0..10_000 {
        assert_eq!(outcomes.recv_deadline(deadline), Ok(true));
    }
    // One iteration handles 1,024 commands with one fsync.
    let spent = syncs.load(Ordering::SeqCst) - before;
    assert!(spent <= 12, "10,000 proposals took {spent} fsyncs");
    node.stop();
}
