//! A leader whose log was restarted after remote segments, without the markers of their transactions.

use std::sync::Arc;

use ottla_import::EPOCH_JUMP;
use ottla_log::LogConfig;
use ottla_records::builder::{BatchBuilder, NewRecord};
use ottla_replica::{FollowerRequest, TierHold};
use ottla_tiering::RemoteLog;

use crate::support::{Member, three};

/// Appends one transactional record of a producer in leader epoch 1.
fn replicate(member: &mut Member, producer: i64, sequence: i32) {
    let builder = BatchBuilder::new(member.end()).leader_epoch(1);
    let mut batch = builder.producer(producer, 0, sequence).transactional(true);
    batch.append(&NewRecord::new(1, None, Some(b"v")));
    member.replica.log_mut().unwrap().append_as_follower(0, 1, &batch.build()).unwrap();
}

/// Returns a replica that stopped right after the restart of its log. Producers 7 and 8 have remote records at 0 and 1.
fn restarted() -> Member {
    let [mut one, mut two, _] = three();
    replicate(&mut two, 7, 0);
    replicate(&mut two, 8, 0);
    let uploaded = two.replica.log_mut().unwrap();
    uploaded.roll(0).unwrap();
    Arc::make_mut(&mut one.config).remote_storage = true;
    one.replica.log_mut().unwrap().restart_after(&uploaded.prefix(2, 0).unwrap(), 0, 0).unwrap();
    one
}

/// Elects the replica, and returns the producers whose transactions it aborts.
fn aborted_at_election(one: &mut Member) -> Vec<i64> {
    one.lead(3, &[1]);
    one.replica.begin_tier_hold(Some(&RemoteLog::default()), &one.node);
    assert_eq!(one.replica.tier_hold(), TierHold::All);
    one.replica.end_tier_hold(3, &one.node);
    assert_eq!(one.replica.tier_hold(), TierHold::None);
    let aborted = one.replica.log().unwrap().aborted_transactions(0, one.end()).unwrap();
    aborted.iter().map(|it| it.producer_id).collect()
}

#[test]
fn an_interrupted_adoption_aborts_its_transactions_at_the_next_election() {
    assert_eq!(aborted_at_election(&mut restarted()), [7, 8]);
}

#[test]
fn a_transaction_with_local_records_may_be_ongoing_and_stays_open() {
    let mut one = restarted();
    replicate(&mut one, 8, 1);
    replicate(&mut one, 9, 0);
    assert_eq!(aborted_at_election(&mut one), [7]);
}

#[test]
fn with_flush_messages_the_markers_are_committed_without_another_append() {
    let mut one = restarted();
    one.follow(2, 2);
    let log = one.replica.log_mut().unwrap();
    log.set_config(LogConfig { flush_messages: 1, ..log.config().clone() }.into());
    aborted_at_election(&mut one);
    assert_eq!(one.replica.log().unwrap().last_stable_offset(), 4);
}

#[test]
fn an_interrupted_adoption_of_copied_segments_forgets_their_producers() {
    let (mut one, epoch) = (restarted(), EPOCH_JUMP + 3);
    one.lead(epoch, &[1]);
    one.replica.begin_tier_hold(Some(&RemoteLog::default()), &one.node);
    one.replica.end_tier_hold(epoch, &one.node);
    assert_eq!((one.end(), one.replica.log().unwrap().producers().count()), (4, 0));
}

#[test]
fn a_follower_without_leader_epochs_or_local_records_starts_over_unless_it_is_electable() {
    for (is_electable, offset, producers) in
        [(None, None, 2), (Some(true), Some(2), 2), (Some(false), Some(0), 0)]
    {
        let mut one = restarted();
        one.replica.log_mut().unwrap().set_remote_epochs(&[]);
        one.node.is_electable.set(is_electable);
        one.follow(2, 3);
        let fetched = match one.replica.next_request(&one.node) {
            FollowerRequest::Fetch(fetch) => Some(fetch.offset),
            _ => None,
        };
        assert_eq!((fetched, one.replica.log().unwrap().producers().count()), (offset, producers));
        // The leader may add it to the ISR again because of that fetch.
        one.node.is_electable.set(Some(false));
        one.replica.next_request(&one.node);
        assert_eq!(one.end(), offset.unwrap_or(0));
    }
}

#[test]
fn an_empty_leader_needs_the_store_only_if_its_log_may_replace_a_lost_one() {
    for (first_epoch, hold) in [(0, TierHold::Writes), (1, TierHold::All)] {
        let [mut one, ..] = three();
        Arc::make_mut(&mut one.config).remote_storage = true;
        one.follow(2, first_epoch);
        one.lead(2, &[1]);
        one.replica.begin_tier_hold(Some(&RemoteLog::default()), &one.node);
        assert_eq!(one.replica.tier_hold(), hold);
    }
}
