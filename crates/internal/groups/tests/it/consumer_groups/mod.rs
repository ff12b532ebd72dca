//! Tests consumer groups on a shard: replay, rollback of failed writes, and groups with members of both
//! protocols.

mod offloaded_assignment;
mod random;
mod recreated_topics;
mod stage;

use ottla_groups::consumer::MigrationPolicy;
use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;

use stage::{Stage, heartbeat, join, owning};

#[test]
fn new_coordinator_restores_the_group() {
    let mut stage = Stage::new();
    assert_eq!(stage.beat(join("m1", &["t"])), "2 Some({\"t\": [0, 1, 2, 3]})");
    stage.pass(1_000);
    assert_eq!(stage.beat(join("m2", &["t"])), "3 Some({})");
    assert_eq!(stage.beat(heartbeat("m1", 2)), "2 Some({\"t\": [0, 1]})");
    assert_eq!(stage.next().dump(), stage.shard.dump());
    stage.fail_over();
    assert_eq!(stage.beat(heartbeat("m1", 2)), "2 None");
    // It never revokes its partitions and is removed after its rebalance timeout.
    for _ in 0..2 {
        stage.pass(20_000);
        stage.beat(heartbeat("m1", 2));
        stage.beat(heartbeat("m2", 3));
    }
    stage.pass(20_000);
    assert_eq!(stage.beat(heartbeat("m1", 2)), "UNKNOWN_MEMBER_ID");
    assert_eq!(stage.beat(heartbeat("m2", 3)), "4 Some({\"t\": [0, 1, 2, 3]})");
    stage.pass(45_000);
    assert_eq!(stage.beat(heartbeat("m2", 4)), "UNKNOWN_MEMBER_ID", "it was silent");
    assert_eq!(stage.beat(heartbeat("m2", 0)), "INVALID_REQUEST");
}

/// Returns a group in which `m1`, with epoch 2, has just been sent the revocation of the partitions that `m2` waits for.
fn revoking() -> Stage {
    let mut stage = Stage::new();
    stage.beat(join("m1", &["t"]));
    stage.beat(owning("m1", 2, "t", &[0, 1, 2, 3]));
    stage.pass(1_000);
    stage.beat(join("m2", &["t"]));
    assert_eq!(stage.beat(heartbeat("m1", 2)), "2 Some({\"t\": [0, 1]})");
    stage
}

#[test]
fn assignment_is_repeated_until_it_is_acknowledged() {
    let mut stage = revoking();
    stage.pass(4_999);
    assert_eq!(stage.beat(heartbeat("m1", 2)), "2 None", "it may still be revoking");
    stage.pass(1);
    assert_eq!(stage.beat(heartbeat("m1", 2)), "2 Some({\"t\": [0, 1]})");
    assert_eq!(stage.beat(owning("m1", 2, "t", &[0, 1])), "3 None");
    // The response with the released partitions is lost too. No timer would ever remove this member.
    assert_eq!(stage.beat(heartbeat("m2", 3)), "3 Some({\"t\": [2, 3]})");
    stage.is_full = true;
    assert_eq!(stage.beat(join("m3", &["t"])), "NOT_COORDINATOR");
    stage.is_full = false;
    stage.pass(5_000);
    assert_eq!(stage.beat(heartbeat("m2", 3)), "3 Some({\"t\": [2, 3]})");
    assert_eq!(stage.beat(owning("m2", 3, "t", &[2, 3])), "3 None");
    stage.pass(5_000);
    assert_eq!([stage.beat(heartbeat("m1", 3)), stage.beat(heartbeat("m2", 3))], ["3 None"; 2]);
}

#[test]
fn heartbeat_from_an_abandoned_connection_acknowledges_no_revocation() {
    for late in [join("m1", &["t"]), owning("m1", 2, "t", &[0])] {
        let mut stage = revoking();
        let mut beat = |connection, request| {
            stage.shard.on_connection(connection);
            stage.beat(request)
        };
        assert_eq!(beat(8, heartbeat("m1", 2)), "2 None");
        assert_eq!(beat(7, late), "COORDINATOR_LOAD_IN_PROGRESS");
        assert_eq!(beat(1, heartbeat("m2", 3)), "3 None");
        // A retry shows that the connection is in use.
        assert_eq!(beat(7, owning("m1", 2, "t", &[0, 1])), "3 None");
        assert_eq!(beat(1, heartbeat("m2", 3)), "3 Some({\"t\": [2, 3]})");
    }
}

#[test]
fn late_heartbeat_acknowledges_no_revocation_after_a_failover_or_behind_a_pool() {
    // The connections of the heartbeats since the coordinator has loaded the group. The late ones arrive on 7 and 9.
    for earlier in [&[][..], &[8, 7, 7, 8]] {
        let mut stage = revoking();
        stage.fail_over();
        let mut beat = |connection, request| {
            stage.shard.on_connection(connection);
            stage.beat(request)
        };
        for connection in earlier {
            beat(*connection, heartbeat("m1", 2));
        }
        assert_eq!(beat(7, owning("m1", 2, "t", &[0])), "COORDINATOR_LOAD_IN_PROGRESS");
        assert_eq!(beat(9, join("m1", &["t"])), "COORDINATOR_LOAD_IN_PROGRESS");
        assert_eq!(beat(1, heartbeat("m2", 3)), "3 None");
        assert_eq!(beat(10, owning("m1", 2, "t", &[0, 1, 2, 3])), "2 None", "it gives up nothing");
        // A pool that never uses a connection twice only delays the acknowledgement.
        assert_eq!((11..30).position(|it| beat(it, owning("m1", 2, "t", &[0, 1])) == "3 None"), Some(4));
        assert_eq!(beat(1, heartbeat("m2", 3)), "3 Some({\"t\": [2, 3]})");
    }
}

#[test]
fn member_behind_a_connection_pool_stays_and_can_leave() {
    let mut stage = revoking();
    let mut is_rejected = |connection, epoch| {
        stage.shard.on_connection(connection);
        stage.beat(heartbeat("m2", epoch)) == "COORDINATOR_LOAD_IN_PROGRESS"
    };
    assert_eq!((0..90).filter(|turn| is_rejected(turn % 30, 3)).count(), 4);
    assert_eq!([is_rejected(30, 3), is_rejected(0, 3), is_rejected(1, -1)], [false, true, false]);
}

#[test]
fn new_coordinator_repeats_a_pending_revocation() {
    let mut stage = revoking();
    stage.fail_over();
    stage.beat(heartbeat("m1", 2));
    stage.pass(5_000);
    assert_eq!(stage.beat(heartbeat("m1", 2)), "2 Some({\"t\": [0, 1]})");
}

#[test]
fn rebalance_timeout_applies_again_after_a_failed_write() {
    let heartbeats = |stage: &mut Stage, count| {
        for _ in 0..count {
            stage.beat(heartbeat("m1", 2));
            stage.beat(heartbeat("m2", 3));
            stage.pass(20_000);
        }
    };
    // The write that fails is the member's acknowledgement, or its removal.
    for is_acknowledgement in [true, false] {
        let mut stage = revoking();
        stage.is_full = true;
        match is_acknowledgement {
            true => assert_eq!(stage.beat(owning("m1", 2, "t", &[0, 1])), "NOT_COORDINATOR"),
            false => heartbeats(&mut stage, 3),
        }
        stage.is_full = false;
        heartbeats(&mut stage, 3);
        assert_eq!(stage.beat(heartbeat("m1", 2)), "UNKNOWN_MEMBER_ID");
    }
}

#[test]
fn failed_writes_are_rolled_back() {
    let mut stage = Stage::new();
    stage.is_full = true;
    assert_eq!(stage.beat(join("m1", &["t"])), "NOT_COORDINATOR");
    assert_eq!(stage.shard.size(), (0, 0));
    stage.is_full = false;
    stage.beat(join("m1", &["t"]));
    stage.beat(join("m2", &["t"]));
    let before = stage.shard.dump();
    stage.is_full = true;
    // Both sessions expire together, and the removals are retried one at a time.
    stage.pass(46_000);
    assert_eq!(stage.shard.dump(), before);
    stage.is_full = false;
    stage.pass(1_000);
    assert!(stage.shard.dump()[0].contains("members: {}"), "{:?}", stage.shard.dump());
    assert_eq!(stage.next().dump(), stage.shard.dump());
}

#[test]
fn group_configs_and_regex_subscriptions_apply() {
    let mut stage = Stage::new();
    let request = ConsumerGroupHeartbeatRequest { group_id: "slow".into(), ..join("m", &["t"]) };
    assert_eq!(stage.send(request).heartbeat_interval_ms, 9_000);

    let request =
        ConsumerGroupHeartbeatRequest { subscribed_topic_regex: Some("[tv]".into()), ..join("m", &[]) };
    assert_eq!(stage.beat(request.clone()), "1 Some({})");
    assert_eq!(stage.beat(heartbeat("m", 1)), "2 Some({\"t\": [0, 1, 2, 3]})");
    let request = ConsumerGroupHeartbeatRequest { subscribed_topic_regex: Some("(".into()), ..request };
    assert_eq!(stage.beat(request), "INVALID_REGULAR_EXPRESSION");
    let mut loading = stage.next();
    loading.resolved(stage.now_ms, "g", vec![("[tv]".into(), Default::default())]);
    assert_eq!(loading.dump(), stage.shard.dump(), "the late result of an earlier shard is ignored");
}

#[test]
fn a_group_changes_its_protocol_while_members_are_in_it() {
    let mut stage = Stage::new();
    let output = stage.join_classic("");
    assert_eq!(output.error_code, ErrorCode::MemberIdRequired.code());
    let member = output.member_id;
    assert_eq!(stage.join_classic(&member).generation_id, 1);
    let all = vec![(member.clone(), vec![0, 1, 2, 3])];
    assert_eq!(stage.sync_classic(&member, 1, &all), (0, vec![0, 1, 2, 3]));

    // It had no partitions to revoke yet.
    assert_eq!(stage.beat(join("m", &["t"])), "2 Some({})");
    assert_eq!(stage.next().dump(), stage.shard.dump());
    assert_eq!(stage.beat_classic(&member, 1), ErrorCode::RebalanceInProgress.code());
    assert_eq!(stage.join_classic(&member).generation_id, 2);
    assert_eq!(stage.sync_classic(&member, 2, &[]).1.len(), 2);
    assert_eq!(stage.beat_classic(&member, 2), 0);
    assert!(stage.beat(heartbeat("m", 2)).starts_with("2 Some"), "the other half");
    assert_eq!(stage.next().dump(), stage.shard.dump());

    stage.is_full = true;
    assert_eq!(stage.beat(heartbeat("m", -1)), "NOT_COORDINATOR");
    assert_eq!(stage.beat_classic(&member, 2), 0, "it is a consumer group all the same");
    stage.is_full = false;
    assert_eq!(stage.beat(heartbeat("m", -1)), "-1 None");
    assert_eq!(stage.beat_classic(&member, 2), ErrorCode::RebalanceInProgress.code());
    assert_eq!(stage.join_classic(&member).generation_id, 3);
    assert_eq!(stage.sync_classic(&member, 3, &all), (0, vec![0, 1, 2, 3]));
    assert_eq!(stage.next().dump(), stage.shard.dump());
}

#[test]
fn a_rejected_upgrade_names_its_cause() {
    let with_user_data = [0, 0, 0, 0, 0, 0, 0, 0, 0, 1, b'x'];
    for (assignment, cause) in
        [(&with_user_data[..], "switch to a default assignor"), (&[0, 0, 1], "malformed")]
    {
        let mut stage = Stage::new();
        let member = stage.join_classic("").member_id;
        stage.join_classic(&member);
        stage.sync_classic_bytes(&member, assignment);
        let message = stage.send(join("m", &["t"])).error_message.unwrap_or_default();
        assert!(
            message.starts_with("Cannot upgrade classic group g to") && message.contains(cause),
            "{message}"
        );
    }
}

#[test]
fn a_rejected_join_to_a_consumer_group_has_no_member_id() {
    let mut stage = Stage::with(|settings| settings.consumer.migration = MigrationPolicy::Disabled);
    stage.beat(join("m", &["t"]));
    let response = stage.join_classic("classic");
    assert_eq!(
        (response.error_code, &*response.member_id),
        (ErrorCode::InconsistentGroupProtocol.code(), "")
    );
}

#[test]
fn disconnected_member_expires_sooner() {
    let has = |stage: &Stage, member: &str| stage.shard.dump()[0].contains(&format!("\"{member}\""));
    let mut stage = Stage::new();
    stage.beat(join("m", &["t"]));
    let first_ms = stage.now_ms;
    stage.pass(4_000);
    assert_eq!(stage.beat(heartbeat("m", 2)), "2 None");
    stage.shard.member_disconnected(stage.now_ms, "g", "m", first_ms, 0);
    stage.pass(44_999);
    assert!(has(&stage, "m"), "it was heard since, by another connection");

    assert_eq!(stage.beat(heartbeat("m", 2)), "2 None");
    stage.beat(ConsumerGroupHeartbeatRequest { instance_id: Some("i".into()), ..join("static", &["t"]) });
    let last_ms = stage.now_ms;
    stage.pass(1_000);
    for member in ["m", "static", "nobody"] {
        stage.shard.member_disconnected(stage.now_ms, "g", member, last_ms, 0);
    }
    stage.pass(17_999);
    assert!(has(&stage, "m") && has(&stage, "static"));
    stage.pass(1);
    assert!(!has(&stage, "m") && has(&stage, "static"), "{:?}", stage.shard.dump());
    stage.pass(25_999);
    assert!(has(&stage, "static"), "it is expected back");
    assert_eq!(stage.next().dump(), stage.shard.dump());
}

#[test]
fn disconnected_classic_member_expires_sooner() {
    let mut stage = Stage::new();
    let member = stage.join_classic("").member_id;
    stage.join_classic(&member);
    stage.sync_classic(&member, 1, &[(member.clone(), vec![0])]);
    stage.shard.member_disconnected(stage.now_ms, "g", &member, stage.now_ms, 0);
    stage.pass(17_000);
    assert_eq!(stage.beat_classic(&member, 1), 0, "it is back");
    stage.shard.member_disconnected(stage.now_ms, "g", &member, stage.now_ms, 17_000);
    stage.pass(33_000);
    assert_eq!(stage.beat_classic(&member, 1), 0, "its heartbeats are far apart");
    stage.shard.member_disconnected(stage.now_ms, "g", &member, stage.now_ms, 0);
    stage.pass(18_000);
    assert_eq!(stage.beat_classic(&member, 1), ErrorCode::UnknownMemberId.code());
}

#[test]
fn members_awaiting_partitions_heartbeat_early() {
    let mut stage = Stage::hurrying();
    let interval = |stage: &mut Stage, request| stage.send(request).heartbeat_interval_ms;
    assert_eq!(interval(&mut stage, join("m1", &["t"])), 10, "it is to begin to read");
    let next = [(); 3].map(|()| interval(&mut stage, heartbeat("m1", 2)));
    assert_eq!(next, [10, 10, 1_000], "others may follow it");
    stage.pass(300);
    // The assignment interval is one second.
    assert_eq!(interval(&mut stage, join("m2", &["t"])), 700);
    stage.pass(700);
    assert_eq!(interval(&mut stage, heartbeat("m2", 2)), 500, "m1 has them still");
    assert_eq!(interval(&mut stage, heartbeat("m1", 2)), 1_000, "it is to give some of them up");
    assert_eq!(stage.beat(heartbeat("m2", 3)), "3 None");
    stage.beat(owning("m1", 2, "t", &[0, 1]));
    assert_eq!(stage.beat(heartbeat("m2", 3)), "3 Some({\"t\": [2, 3]})");
    assert_eq!([(); 3].map(|()| interval(&mut stage, heartbeat("m2", 3))), [10, 10, 1_000]);
    stage.pass(29_999);
    assert_eq!(interval(&mut stage, heartbeat("m2", 3)), 1_000);
    stage.pass(1);
    assert_eq!(interval(&mut stage, heartbeat("m2", 3)), 5_000);
    assert_eq!(interval(&mut stage, heartbeat("m1", 3)), 5_000);
    // One member has disconnected, so the other heartbeats sooner.
    stage.shard.member_disconnected(stage.now_ms, "g", "m1", stage.now_ms, 0);
    assert_eq!(interval(&mut stage, heartbeat("m2", 3)), 1_000);
    stage.pass(18_000);
    assert_eq!(stage.beat(heartbeat("m2", 3)), "4 Some({\"t\": [0, 1, 2, 3]})");
}

#[test]
fn classic_members_that_are_left_alone_in_a_consumer_group_get_all_partitions() {
    for offload_from in [0, usize::MAX] {
        let mut stage = Stage::with(|settings| {
            settings.consumer.migration = MigrationPolicy::Upgrade;
            settings.consumer.offload_from = offload_from;
        });
        let wait = |stage: &mut Stage| {
            stage.pass(1_000);
            (0..stage.background_tasks.len()).for_each(|_| stage.compute());
        };
        let member = stage.join_classic("").member_id;
        stage.join_classic(&member);
        stage.sync_classic(&member, 1, &[(member.clone(), vec![0, 1, 2, 3])]);
        stage.beat(join("m", &["t"]));
        wait(&mut stage);
        assert_eq!(stage.join_classic(&member).generation_id, 2);
        assert_eq!(stage.sync_classic(&member, 2, &[]).1.len(), 2);
        assert_eq!(stage.beat(heartbeat("m", -1)), "-1 None");
        wait(&mut stage);
        stage.beat_classic(&member, 2);
        wait(&mut stage);
        assert_eq!(stage.beat_classic(&member, 2), ErrorCode::RebalanceInProgress.code());
        assert_eq!(stage.join_classic(&member).generation_id, 3);
        assert_eq!(stage.sync_classic(&member, 3, &[]), (0, vec![0, 1, 2, 3]));
    }
}
