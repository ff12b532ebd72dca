//! Replication, watermarks and the ISR across three brokers.

use std::sync::Arc;

use ottla_config::TopicConfig;
use ottla_protocol::ErrorCode;
use ottla_replica::{Fetched, FollowerRequest, OffsetSpec, Reader, Requester};
use ottla_replication::follower::Fetch;
use ottla_replication::leader::{AlterPartitionResult, Recovery};

use crate::support::{Member, epoch_of, led_by_one, three};

#[test]
fn an_append_is_acked_once_every_replica_in_sync_has_it() {
    let [mut one, mut two, mut three] = led_by_one(&[1, 2, 3]);
    let end = one.append(1, "a");
    assert_eq!(one.replica.acked(1, end), None);
    two.fetch(&mut one).unwrap();
    two.fetch(&mut one).unwrap();
    three.fetch(&mut one).unwrap();
    assert_eq!(
        (one.replica.acked(1, end), one.high_watermark()),
        (None, 0),
        "3 has it, and has not reported it yet"
    );
    three.fetch(&mut one).unwrap();
    assert_eq!((one.replica.acked(1, end), one.high_watermark()), (Some(Ok(())), end));
    assert_eq!(three.high_watermark(), end, "that very answer told it");
    assert_eq!(two.high_watermark(), 0);
    two.fetch(&mut one).unwrap();
    assert_eq!(two.high_watermark(), end);
    assert!(one.bytes() == two.bytes() && two.bytes() == three.bytes());
    assert_eq!(one.replica.acked(0, end), Some(Err(ErrorCode::NotLeaderOrFollower)), "of another epoch");
}

#[test]
fn a_deposed_leader_truncates_and_lowers_its_checkpoints() {
    let [mut one, mut two, mut three] = led_by_one(&[1, 2, 3]);
    let common = one.append(1, "both");
    for _ in 0..2 {
        two.fetch(&mut one).unwrap();
        three.fetch(&mut one).unwrap();
    }
    one.append(1, "alone");
    two.lead(2, &[2, 3]);
    two.append(2, "new");
    two.append(2, "newer");
    one.follow(2, 2);
    one.fetch(&mut two).unwrap();
    assert_eq!(one.end(), common, "cut to where the logs part");
    assert_eq!(
        *one.node.lowered.borrow(),
        [0, 0],
        "the checkpoint is lowered before the truncation, and again before the log grows"
    );
    one.fetch(&mut two).unwrap();
    assert_eq!(one.bytes(), two.bytes());
}

#[test]
fn follower_honours_flush_messages_before_its_next_fetch() {
    let [mut one, mut two, _] = led_by_one(&[1, 2]);
    one.append(1, "first");
    two.fetch(&mut one).unwrap();
    let recovery_point = |member: &Member| member.replica.log().unwrap().recovery_point();
    assert_eq!(recovery_point(&two), 0, "nobody asked for a flush");
    let config = TopicConfig { flush_messages: 1, ..(*two.config).clone() };
    two.replica.configure(Arc::new(config), &two.node);
    one.append(1, "second");
    two.fetch(&mut one).unwrap();
    assert_eq!(recovery_point(&two), two.end());
}

#[test]
fn caught_up_follower_rejoins_the_isr_and_counts_from_then_on() {
    let [mut one, mut two, _] = three();
    one.lead(1, &[1]);
    let first = one.append(1, "a");
    assert_eq!(one.replica.acked(1, first), Some(Ok(())), "alone in sync");
    two.follow(1, 1);
    two.fetch(&mut one).unwrap();
    two.fetch(&mut one).unwrap();
    let proposal = one.effects().proposal.expect("2 has everything");
    let members: Vec<_> = proposal.isr.iter().map(|it| (it.id, it.broker_epoch)).collect();
    assert_eq!(members, [(1, epoch_of(1)), (2, epoch_of(2))]);
    let committed = AlterPartitionResult::Committed {
        leader_epoch: 1,
        partition_epoch: 2,
        isr: vec![1, 2],
        recovery: Recovery::Recovered,
    };
    one.replica.handle_alter_partition_response(&proposal, committed, &one.node);
    let second = one.append(1, "b");
    assert_eq!(one.replica.acked(1, second), None, "2 is waited for");
    two.fetch(&mut one).unwrap();
    two.fetch(&mut one).unwrap();
    assert_eq!(one.replica.acked(1, second), Some(Ok(())));
}

#[test]
fn fetches_of_others_and_of_earlier_incarnations_do_not_count() {
    let [mut one, mut two, _] = led_by_one(&[1, 2, 3]);
    let fetch = Fetch { leader_epoch: 1, offset: 0, last_epoch: None, log_start: 0, high_watermark: 0 };
    let mut read = |id, broker_epoch, leader_epoch| {
        let reader = Reader::Replica { id, broker_epoch, counts: true };
        one.replica.fetch(&Fetch { leader_epoch, ..fetch }, 1 << 20, true, reader, &one.node).err()
    };
    assert_eq!(read(2, epoch_of(2), 1), None);
    assert_eq!(read(2, epoch_of(2) - 1, 1), Some(ErrorCode::NotLeaderOrFollower));
    assert_eq!(read(9, 90, 1), Some(ErrorCode::UnknownLeaderEpoch));
    assert_eq!(read(2, epoch_of(2), 0), Some(ErrorCode::FencedLeaderEpoch));
    let reader = Reader::Replica { id: 2, broker_epoch: epoch_of(2), counts: true };
    let led = two.replica.fetch(&fetch, 1, true, reader, &two.node);
    assert_eq!(led.err(), Some(ErrorCode::NotLeaderOrFollower));
}

#[test]
fn a_new_leader_withholds_the_latest_offset_until_it_is_known() {
    let [mut one, mut two, mut three] = three();
    one.lead(1, &[1, 2, 3]);
    two.follow(1, 1);
    let end = one.append(1, "a");
    two.fetch(&mut one).unwrap();
    // The new leader's high watermark is below what broker 1 may have reported to clients.
    two.lead(2, &[2, 3]);
    let requests = |member: &mut Member, requester| {
        member.replica.offset_of(OffsetSpec::Latest, requester, -1).map(|found| found.map(|f| f.offset))
    };
    let consumer = Requester::Consumer { read_committed: false };
    assert_eq!(requests(&mut two, consumer), Err(ErrorCode::OffsetNotAvailable));
    assert_eq!(requests(&mut two, Requester::Broker), Ok(Some(end)), "a broker gets the offset");
    // A follower responds only to debugging tools.
    three.follow(2, 2);
    assert_eq!(requests(&mut three, Requester::Broker), Err(ErrorCode::NotLeaderOrFollower));
    assert_eq!(requests(&mut three, Requester::Debugger), Ok(Some(0)));
    three.fetch(&mut two).unwrap();
    three.fetch(&mut two).unwrap();
    assert_eq!(requests(&mut two, consumer), Ok(Some(end)));
}

#[test]
fn records_are_deleted_when_every_replica_has_deleted_them() {
    let [mut one, mut two, mut three] = led_by_one(&[1, 2, 3]);
    let end = one.append(1, "a");
    for _ in 0..3 {
        two.fetch(&mut one).unwrap();
        three.fetch(&mut one).unwrap();
    }
    assert_eq!(one.replica.delete_records(-1, &one.node), Ok(end));
    assert_eq!(one.replica.low_watermark(&one.node), Ok(0));
    for replica in [&mut two, &mut three] {
        assert_eq!(one.replica.low_watermark(&one.node), Ok(0));
        // The response carries the new log start offset, and the next fetch confirms it.
        replica.fetch(&mut one).unwrap();
        replica.fetch(&mut one).unwrap();
    }
    assert_eq!(one.replica.low_watermark(&one.node), Ok(end));
    assert_eq!(two.replica.low_watermark(&two.node), Err(ErrorCode::NotLeaderOrFollower));
}

#[test]
fn throttling_applies_only_to_followers_outside_the_isr() {
    let [mut one, mut two, mut three] = led_by_one(&[1, 2]);
    let end = one.append(1, "a");
    one.node.may_send.set(false);
    two.fetch(&mut one).unwrap();
    three.fetch(&mut one).unwrap();
    assert_eq!((two.end(), three.end()), (end, 0));
    one.node.may_send.set(true);
    three.fetch(&mut one).unwrap();
    assert_eq!(three.end(), end);
}

#[test]
fn a_response_from_before_a_leader_change_is_ignored() {
    let [mut one, mut two, mut three] = three();
    one.lead(1, &[1, 2, 3]);
    one.append(1, "of 1");
    three.follow(1, 1);
    let FollowerRequest::Fetch(requested) = three.replica.next_request(&three.node) else {
        panic!("it fetches")
    };
    let records = one.bytes();
    two.lead(2, &[2, 3]);
    three.follow(2, 2);
    let late = ottla_replica::Fetched { records: &records, ..Default::default() };
    assert_eq!(three.replica.fetched(&requested, Ok(late), &three.node), 0);
    assert_eq!(three.end(), 0);
}

#[test]
fn a_follower_accepts_a_jump_only_if_the_leader_vouches_for_it() {
    let [mut one, mut two, _] = led_by_one(&[1, 2]);
    one.append(1, "a");
    let mut moved = one.bytes();
    moved[6] ^= 2;
    let mut fetch = |has_gaps| {
        two.node.now_ms.set(two.node.now_ms.get() + 10_000);
        let FollowerRequest::Fetch(request) = two.replica.next_request(&two.node) else { panic!("no fetch") };
        let fetched =
            Fetched { diverging: None, records: &moved, has_gaps, high_watermark: 1_000, log_start: 0 };
        two.replica.fetched(&request, Ok(fetched), &two.node);
        (two.end(), two.replica.refused_jump().map(|jump| jump.0.clone()))
    };
    assert_eq!(fetch(false), (0, Some(0..512)));
    assert_eq!(fetch(true), (513, None));
}
