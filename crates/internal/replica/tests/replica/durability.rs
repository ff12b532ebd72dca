//! Rolled segments are flushed in every role, and a follower does not fetch past a gap that may be a hole.

use std::io::{ErrorKind, IoSlice};
use std::path::Path;
use std::sync::Arc;

use ottla_log::fs::{Disk, Fault, OpenMode, SimDisk};
use ottla_log::{DirOptions, LogConfig, LogDir};
use ottla_replica::FollowerRequest;

use crate::support::{Member, led_by_one, three};

/// A leader and its follower, with three segments of one record each.
fn with_three_segments() -> (Member, Member) {
    let [mut leader, mut follower, _] = led_by_one(&[1, 2]);
    for member in [&mut leader, &mut follower] {
        let log = member.replica.log_mut().unwrap();
        log.set_config(LogConfig { segment_bytes: 100, compact: true, ..log.config().clone() }.into());
    }
    for value in ["a", "b", "c"] {
        leader.append(1, value);
        follower.fetch(&mut leader).unwrap();
    }
    (leader, follower)
}

#[test]
fn leaders_and_followers_flush_rolled_segments_one_flush_at_a_time() {
    let (leader, follower) = with_three_segments();
    for mut member in [leader, follower] {
        let work = member.replica.take_segment_flush(&member.node).unwrap();
        member.replica.log_mut().unwrap().roll(1).unwrap();
        assert!(member.replica.take_segment_flush(&member.node).is_none());
        member.replica.segments_flushed(work.run().as_ref(), &member.node);
        assert_eq!(member.replica.log().unwrap().recovery_point(), 2);
        let work = member.replica.take_segment_flush(&member.node).unwrap();
        member.replica.segments_flushed(work.run().as_ref(), &member.node);
        assert_eq!(member.replica.log().unwrap().recovery_point(), 3);
        assert!(member.replica.take_segment_flush(&member.node).is_none());
    }
}

#[test]
fn with_flush_messages_a_record_is_committed_only_after_the_leaders_flush() {
    let [mut leader, mut follower, _] = led_by_one(&[1, 2]);
    let log = leader.replica.log_mut().unwrap();
    log.set_config(LogConfig { flush_messages: 1, ..log.config().clone() }.into());
    let flushes = ["a", "b"].map(|value| {
        leader.append(1, value);
        leader.replica.log_mut().unwrap().flush_work().unwrap().unwrap()
    });
    while follower.end() < 2 {
        follower.fetch(&mut leader).unwrap();
    }
    follower.fetch(&mut leader).unwrap();
    for (flushed, work) in (0..).zip(flushes) {
        assert_eq!(leader.high_watermark(), flushed);
        leader.replica.flushed(&work.run().unwrap(), &leader.node);
    }
    assert_eq!(leader.high_watermark(), 2);
}

/// Loses the middle segment's record in a log without boundary files, as Apache Kafka writes it. Returns the log's new disk.
fn recover_with_a_hole(member: &mut Member) -> SimDisk {
    let log = member.replica.end().unwrap();
    let (disk, config) = (SimDisk::new(), log.config().clone());
    disk.create_dir(Path::new("/d")).unwrap();
    let dir =
        LogDir::open(Path::new("/d"), DirOptions { disk: Arc::new(disk.clone()), ..DirOptions::default() })
            .unwrap();
    let path = Path::new("/d/t-0");
    disk.create_dir(path).unwrap();
    for (base, _) in log.segments() {
        let name = format!("{base:020}.log");
        let copy = disk.open(&path.join(&name), OpenMode::Create).unwrap();
        if base != 1 {
            copy.write_at(&mut [IoSlice::new(&std::fs::read(log.path().join(name)).unwrap())], 0).unwrap();
        }
    }
    let options = ottla_log::OpenOptions::new(config.into(), 0, false);
    let (log, _) = ottla_log::Log::open(&dir, &ottla_log::PartitionDir::current("t", 0), &options).unwrap();
    member.replica = ottla_replica::Replica::new(log, member.config.clone());
    disk
}

#[test]
fn a_follower_fetches_an_unverified_gap_again_after_a_full_disk_at_any_step() {
    let mut recovered = 0;
    for step in 0.. {
        let (_, mut follower) = with_three_segments();
        let disk = recover_with_a_hole(&mut follower);
        follower.follow(1, 1);
        // With these, the truncation ends with a flush, which writes the leader epochs.
        let log = follower.replica.log_mut().unwrap();
        log.set_config(LogConfig { flush_messages: 1, ..log.config().clone() }.into());
        log.set_hold(Some(0));
        log.begin_epoch(2);
        let failing = disk.calls() + step;
        disk.fail_at(failing, Fault::Error(ErrorKind::StorageFull));
        let _ = follower.replica.next_request(&follower.node);
        if disk.calls() <= failing {
            break;
        }
        follower.node.now_ms.set(10_000);
        match follower.replica.next_request(&follower.node) {
            FollowerRequest::Fetch(fetch) => assert_eq!(fetch.offset, 1, "step {step}"),
            // The log directory went offline.
            FollowerRequest::Nothing => continue,
            other => panic!("step {step}: {other:?}"),
        }
        let later = disk.stat(Path::new("/d/t-0/00000000000000000002.log")).unwrap();
        assert!(later.is_none(), "step {step}: a restart would bring the truncated segment back");
        recovered += 1;
    }
    assert!(recovered > 0);
}

#[test]
fn a_follower_fetches_an_unverified_gap_again() {
    let (mut leader, mut follower) = with_three_segments();
    recover_with_a_hole(&mut follower);
    follower.follow(1, 1);
    let next_request = follower.replica.next_request(&follower.node);
    assert!(matches!(next_request, FollowerRequest::Fetch(fetch) if fetch.offset == 1), "{next_request:?}");
    while follower.end() < 3 {
        follower.fetch(&mut leader).unwrap();
    }
    let segments = |member: &Member| member.replica.log().unwrap().segments().collect::<Vec<_>>();
    assert_eq!(segments(&follower), segments(&leader));
}

#[test]
fn a_leader_keeps_the_records_after_an_unverified_gap() {
    let (_, mut member) = with_three_segments();
    recover_with_a_hole(&mut member);
    member.lead(2, &[2]);
    member.follow(1, 3);
    let next_request = member.replica.next_request(&member.node);
    assert!(matches!(next_request, FollowerRequest::Fetch(fetch) if fetch.offset == 3), "{next_request:?}");
}

#[test]
fn a_deposed_leader_flushes_what_flush_messages_owes_before_it_fetches() {
    let [mut member, ..] = three();
    member.lead(1, &[1, 2]);
    let log = member.replica.log_mut().unwrap();
    log.set_config(LogConfig { flush_messages: 1, ..log.config().clone() }.into());
    member.append(1, "a");
    assert_eq!(member.replica.log().unwrap().recovery_point(), 0);
    member.follow(2, 2);
    assert_eq!(member.replica.log().unwrap().recovery_point(), 1);
}
