//! Tests offloaded assignment: other groups are served in the meantime, and stale results are discarded.

use ottla_groups::modern::OFFLOAD_FROM;
use ottla_protocol::messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;

use crate::consumer_groups::stage::{Stage, heartbeat, join, owning};

const ALL: &str = "Some({\"t\": [0, 1, 2, 3]})";

/// A shard that offloads every assignment. The first member has joined and its assignment is in progress.
fn stage(first: ConsumerGroupHeartbeatRequest) -> Stage {
    let mut stage = Stage::with(|settings| settings.consumer.offload_from = 0);
    assert_eq!(stage.beat(first), "1 Some({})");
    assert_eq!(stage.background_tasks.len(), 1);
    stage
}

fn of(group: &str, request: ConsumerGroupHeartbeatRequest) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest { group_id: group.into(), ..request }
}

#[test]
fn small_group_is_served_while_a_large_one_is_being_assigned() {
    let mut stage = Stage::hurrying();
    // They join within one assignment interval, so only the first is assigned.
    for at in 1..OFFLOAD_FROM {
        stage.beat(join(&format!("m{at}"), &["t"]));
    }
    assert!(stage.background_tasks.is_empty());
    stage.pass(1_000);
    let output = stage.send(join("last", &["t", "u"]));
    assert_eq!((output.member_epoch, output.heartbeat_interval_ms), (2, 50));
    assert_eq!(stage.beat(of("small", join("m", &["t"]))), format!("2 {ALL}"));
    stage.pass(5_000);
    assert_eq!(stage.send(heartbeat("m2", 2)).heartbeat_interval_ms, 500);
    assert_eq!(stage.background_tasks.len(), 1, "one at a time");
    stage.compute();
    let epoch = OFFLOAD_FROM + 1;
    assert_eq!(stage.beat(heartbeat("last", 2)), format!("{epoch} Some({{\"u\": [0, 1, 2, 3]}})"));
    assert_eq!(stage.next().dump(), stage.shard.dump());
}

#[test]
fn group_can_disable_offloading() {
    let mut stage = stage(join("m", &["t"]));
    assert_eq!(stage.beat(of("inline", join("m", &["t"]))), format!("2 {ALL}"));
}

#[test]
fn member_joining_meanwhile_waits_for_the_next_assignment() {
    let mut stage = stage(join("m1", &["t"]));
    stage.beat(join("m2", &["t"]));
    stage.compute();
    assert_eq!(stage.beat(heartbeat("m1", 1)), format!("2 {ALL}"));
    assert_eq!(stage.beat(heartbeat("m2", 1)), "2 None");
    assert!(stage.background_tasks.is_empty());
    stage.pass(1_000);
    stage.beat(heartbeat("m2", 2));
    stage.compute();
    assert_eq!(stage.beat(heartbeat("m1", 2)), "2 Some({\"t\": [0, 1]})");
    stage.beat(owning("m1", 2, "t", &[0, 1]));
    assert_eq!(stage.beat(heartbeat("m2", 2)), "3 Some({\"t\": [2, 3]})");
}

#[test]
fn member_that_left_meanwhile_gets_no_target() {
    let mut stage = stage(join("gone", &["t"]));
    stage.beat(join("m", &["t"]));
    stage.beat(heartbeat("gone", -1));
    stage.compute();
    assert!(!stage.shard.dump()[0].contains("gone"), "{:?}", stage.shard.dump());
    stage.pass(1_000);
    stage.beat(heartbeat("m", 1));
    stage.compute();
    assert_eq!(stage.beat(heartbeat("m", 2)), format!("4 {ALL}"));
    assert_eq!(stage.next().dump(), stage.shard.dump());
}

#[test]
fn static_member_replacement_restarts_the_assignment() {
    let fixed = |request| ConsumerGroupHeartbeatRequest { instance_id: Some("i".into()), ..request };
    let mut stage = stage(fixed(join("old", &["t"])));
    stage.beat(fixed(heartbeat("old", -2)));
    assert_eq!(stage.beat(fixed(join("new", &["t"]))), "1 Some({})");
    stage.compute();
    stage.compute();
    assert_eq!(stage.beat(fixed(heartbeat("new", 1))), format!("2 {ALL}"));
}

#[test]
fn assignment_for_a_rolled_back_step_is_discarded() {
    let mut stage = stage(join("m", &["t"]));
    stage.compute();
    stage.beat(heartbeat("m", 1));
    stage.pass(1_000);
    stage.is_full = true;
    assert_eq!(stage.beat(join("refused", &["t"])), "NOT_COORDINATOR");
    stage.is_full = false;
    let before = stage.log.len();
    stage.compute();
    assert_eq!((stage.log.len(), stage.background_tasks.len()), (before, 0));
    assert_eq!(stage.beat(heartbeat("m", 2)), "2 None");
}

#[test]
fn assignment_is_recomputed_after_a_failed_write() {
    let mut stage = stage(join("m", &["t"]));
    stage.is_full = true;
    stage.compute();
    stage.is_full = false;
    assert_eq!(stage.next().dump(), stage.shard.dump());
    assert_eq!(stage.beat(heartbeat("m", 1)), "1 None");
    stage.compute();
    assert_eq!(stage.beat(heartbeat("m", 1)), format!("2 {ALL}"));
}

#[test]
fn new_coordinator_ignores_assignments_of_the_old_one() {
    let mut stage = stage(join("m", &["u"]));
    stage.fail_over();
    stage.beat(join("m", &["t"]));
    let before = stage.log.len();
    stage.compute();
    assert_eq!(stage.log.len(), before);
    stage.compute();
    assert_eq!(stage.beat(heartbeat("m", 1)), format!("3 {ALL}"));
}
