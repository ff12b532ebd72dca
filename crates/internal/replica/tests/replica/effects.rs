//! The notifications that replica calls produce.

use ottla_protocol::ErrorCode;

use crate::support::{led_by_one, three};

#[test]
fn only_records_and_watermarks_wake_delayed_operations() {
    let [mut one, mut two, _] = led_by_one(&[1, 2]);
    assert!(one.effects().wakes && two.effects().wakes, "their parts are new");
    two.fetch(&mut one).unwrap();
    assert!(one.effects().wakes, "the low watermark is known");
    let end = one.append(1, "a");
    let effects = one.effects();
    assert_eq!((effects.wakes, effects.high_watermark), (true, None), "a follower has something to fetch");
    two.fetch(&mut one).unwrap();
    assert!(!one.effects().wakes && !two.effects().wakes, "nobody knows yet that two have it");
    two.fetch(&mut one).unwrap();
    for member in [&mut one, &mut two] {
        let effects = member.effects();
        assert_eq!((effects.wakes, effects.high_watermark), (true, Some(end)));
        assert!(!member.effects().wakes, "told once");
    }
    two.fetch(&mut one).unwrap();
    assert!(!one.effects().wakes && !two.effects().wakes);
}

#[test]
fn losing_leadership_completes_delayed_operations() {
    let [mut one, _, _] = three();
    one.lead(1, &[1, 2]);
    let end = one.append(1, "a");
    let _ = one.effects();
    one.follow(2, 2);
    let effects = one.effects();
    assert!(effects.wakes && effects.asks_anew);
    assert_eq!(one.replica.acked(1, end), Some(Err(ErrorCode::NotLeaderOrFollower)));
    one.follow(2, 2);
    let effects = one.effects();
    assert!(!effects.wakes && !effects.asks_anew, "that is known");
    one.replica.resign(3);
    assert!(one.effects().wakes);
}

#[test]
fn a_new_log_start_offset_has_effects_on_leader_and_follower() {
    let [mut one, mut two, _] = led_by_one(&[1, 2]);
    let end = one.append(1, "a");
    for _ in 0..3 {
        two.fetch(&mut one).unwrap();
    }
    let _ = (one.effects(), two.effects());
    assert_eq!(one.replica.delete_records(-1, &one.node), Ok(end));
    assert!(one.effects().wakes, "or no follower would look at it before the next record");
    two.fetch(&mut one).unwrap();
    assert!(two.effects().wakes);
    // The follower's own retention must be reported to the leader.
    one.append(1, "b");
    for _ in 0..2 {
        two.fetch(&mut one).unwrap();
    }
    let _ = two.effects();
    let end = two.high_watermark();
    two.replica.maintain(&two.node, |log| log.delete_records_before(end)).unwrap().unwrap();
    let effects = two.effects();
    assert!(effects.wakes && effects.asks_anew);
}

#[test]
fn a_closed_replica_wakes_waiters_and_rejects_requests() {
    let [mut one, _, _] = three();
    one.lead(1, &[1, 2]);
    let end = one.append(1, "a");
    let _ = one.effects();
    assert!(one.replica.end().is_some());
    assert!(one.effects().wakes);
    assert_eq!(one.replica.acked(1, end), Some(Err(ErrorCode::NotLeaderOrFollower)));
    assert_eq!(one.replica.admit(false).err(), Some(ErrorCode::UnknownTopicOrPartition));
    one.lead(2, &[1]);
    assert!(one.replica.leader().is_none() && one.replica.end().is_none());
}

#[test]
fn a_skipped_epoch_counts_as_a_new_leadership() {
    let [mut one, _, _] = three();
    one.lead(1, &[1, 2]);
    assert_eq!([1, 2, 3].map(|epoch| one.replica.remains_leader_in(epoch)), [true, true, false]);
    one.follow(2, 2);
    assert!(!one.replica.remains_leader_in(3));
}
