//! Fetches from before a leader's truncation that arrive after it.

use ottla_replica::{Fetched, Reader};
use ottla_replication::follower::Fetch;

use super::*;
use crate::support::epoch_of;

/// Returns a cluster whose leader has just removed its second batch, and an abandoned fetch of that batch by broker 2.
fn truncated() -> (Cluster, Fetch) {
    let mut cluster = Cluster::copying();
    cluster.append(&[plain(0, 3)]).expect("appended");
    cluster.sync_all();
    cluster.append(&[plain(2, 3)]).expect("appended");
    cluster.enter(Some(Phase::Releasing), 0, RELEASING);
    let Member { replica, node, .. } = &mut cluster.members[1];
    let FollowerRequest::Fetch(fetch) = replica.next_request(node) else { panic!("it does not fetch") };
    assert_eq!(cluster.sync_all(), (0, 4));
    assert_eq!(cluster.finish(0, 2, &[]), Verdict::Unsettled);
    (cluster, fetch)
}

#[test]
fn a_late_response_brings_no_batch_back_after_finish_has_settled() {
    let (mut cluster, fetch) = truncated();
    cluster.sync_all();
    cluster.settle(0, 2, &[]);
    let Member { replica, node, .. } = &mut cluster.members[1];
    replica.fetched(
        &fetch,
        Ok(Fetched { records: &plain(2, 3), high_watermark: 4, ..Fetched::default() }),
        node,
    );
    assert_eq!(cluster.members[1].end(), 2);
}

#[test]
fn a_late_request_does_not_settle_finish_for_a_follower_that_has_more() {
    let (mut cluster, fetch) = truncated();
    cluster.sync(2);
    let Member { replica, node, .. } = cluster.leader();
    let reader = Reader::Replica { id: 2, broker_epoch: epoch_of(2), counts: true };
    replica.fetch(&fetch, 1 << 20, true, reader, node).expect("it matches the log");
    assert_eq!((cluster.finish(0, 2, &[]), cluster.members[1].end()), (Verdict::NeedsEpoch, 4));
    cluster.settle(0, 2, &[]);
    assert_eq!(cluster.members[1].end(), 2);
}
