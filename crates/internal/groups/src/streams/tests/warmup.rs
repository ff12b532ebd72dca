//! Tests that a stateful task moves only after its new owner has warmed up.

use ottla_protocol::messages::streams_group_heartbeat_request::TaskOffset;

use super::*;

/// Returns a member's stateful tasks in a role.
fn has(stage: &Stage, member: &str, role: TaskRole) -> Vec<i32> {
    let tasks = stage.group.currents[member].assigned.get(&(role, "1".to_owned()));
    tasks.into_iter().flat_map(|tasks| tasks.keys().copied()).collect()
}

/// A 4.4 client without local state.
fn newcomer(member: &str) -> StreamsGroupHeartbeatRequest {
    StreamsGroupHeartbeatRequest { task_offsets: Some(Vec::new()), ..join(member) }
}

/// Reports the given lag for a task.
fn behind(stage: &mut Stage, member: &str, partition: i32, lag: i64) {
    let at = |offset| Some(vec![TaskOffset { subtopology_id: "1".into(), partition, offset }]);
    let (task_offsets, task_end_offsets) = (at(1_000_000 - lag), at(1_000_000));
    stage.beat(&StreamsGroupHeartbeatRequest { task_offsets, task_end_offsets, ..stage.obeying(member) });
}

fn notes_warmups(stage: &Stage) -> bool {
    stage.group.metadata.last_assignment_configs.iter().flatten().any(|it| it.key == "num.warmup.replicas")
}

/// One member owns all tasks, and a second has joined.
fn warming(max_concurrent: i32) -> Stage {
    let mut stage = settled();
    stage.config.num_warmup_replicas = max_concurrent;
    stage.beat(&newcomer("m2"));
    stage.settle(&["m1", "m2"]);
    stage
}

#[test]
fn task_stays_active_until_its_new_owner_has_caught_up() {
    let mut stage = warming(2);
    assert_eq!(has(&stage, "m1", TaskRole::Active), [0, 1, 2]);
    assert_eq!(has(&stage, "m2", TaskRole::Warmup), [1, 2]);
    let stateless = &stage.group.currents["m2"].assigned[&(TaskRole::Active, "0".to_owned())];
    assert_eq!(stateless.len(), 1, "what has no state does not wait");
    assert!(notes_warmups(&stage), "Apache Kafka is to assign anew");
    let epoch = stage.group.epoch();
    behind(&mut stage, "m2", 2, 10_001);
    stage.settle(&["m1", "m2"]);
    assert_eq!(stage.group.epoch(), epoch);

    behind(&mut stage, "m2", 2, 10_000);
    assert_eq!(has(&stage, "m2", TaskRole::Warmup), [1, 2], "it keeps the state while the other one ends");
    stage.settle(&["m1", "m2"]);
    assert_eq!(has(&stage, "m1", TaskRole::Active), [0, 1]);
    assert_eq!([TaskRole::Active, TaskRole::Warmup].map(|role| has(&stage, "m2", role)), [[2], [1]]);

    behind(&mut stage, "m2", 1, 0);
    stage.settle(&["m1", "m2"]);
    assert_eq!(has(&stage, "m2", TaskRole::Active), [1, 2]);
    assert!(!notes_warmups(&stage) && has(&stage, "m2", TaskRole::Warmup).is_empty());
}

#[test]
fn concurrent_warmups_are_limited() {
    let mut stage = warming(1);
    assert_eq!(has(&stage, "m2", TaskRole::Warmup), [1]);
    behind(&mut stage, "m2", 1, 0);
    stage.settle(&["m1", "m2"]);
    assert_eq!([TaskRole::Active, TaskRole::Warmup].map(|role| has(&stage, "m2", role)), [[1], [2]]);
    stage.config.num_warmup_replicas = 0;
    stage.settle(&["m1", "m2"]);
    assert_eq!(has(&stage, "m2", TaskRole::Active), [1, 2]);
}

#[test]
fn member_without_task_offsets_needs_no_warmup() {
    let mut stage = settled();
    stage.beat(&join("of-4.3"));
    stage.settle(&["m1", "of-4.3"]);
    assert_eq!(has(&stage, "of-4.3", TaskRole::Active), [1, 2]);

    let mut stage = warming(2);
    stage.now_ms += 2 * 60_000;
    stage.settle(&["m1", "m2"]);
    assert_eq!(has(&stage, "m2", TaskRole::Active), [1, 2]);
}

#[test]
fn warming_member_takes_a_task_without_an_active_owner() {
    let mut stage = warming(2);
    stage.beat(&heartbeat("m1", -1));
    stage.settle(&["m2"]);
    assert_eq!(has(&stage, "m2", TaskRole::Active), [0, 1, 2]);
}

#[test]
fn warmup_continues_after_coordinator_failover() {
    let mut stage = warming(2);
    stage.group = stage.replayed.clone();
    stage.beat(&newcomer("m3"));
    stage.beat(&heartbeat("m3", -1));
    stage.settle(&["m1", "m2"]);
    assert_eq!(has(&stage, "m2", TaskRole::Warmup), [1, 2]);
}

#[test]
fn a_thread_of_the_same_process_has_the_state() {
    let mut stage = settled();
    stage.beat(&StreamsGroupHeartbeatRequest { process_id: Some("process-of-m1".into()), ..newcomer("m2") });
    stage.settle(&["m1", "m2"]);
    assert_eq!(has(&stage, "m2", TaskRole::Active), [1, 2]);
}

#[test]
fn stalled_warmup_is_not_awaited_forever() {
    let mut stage = warming(2);
    for lag in [900_000, 800_000, 700_000] {
        stage.now_ms += 100_000;
        behind(&mut stage, "m2", 1, lag);
    }
    stage.settle(&["m1", "m2"]);
    assert_eq!(has(&stage, "m2", TaskRole::Warmup), [1, 2]);
    stage.now_ms += 2 * 60_000;
    behind(&mut stage, "m2", 1, 700_000);
    stage.settle(&["m1", "m2"]);
    assert_eq!(has(&stage, "m2", TaskRole::Active), [1, 2]);
}

#[test]
fn rejected_heartbeat_keeps_the_state_of_other_members() {
    let mut stage = warming(2);
    behind(&mut stage, "m2", 1, 900_000);
    let before = stage.group.own.progress.clone();
    let wrong = owning("m1", stage.group.member_epoch("m1"), &[("1", &[7])]);
    assert_eq!(stage.beat(&wrong), "INVALID_REQUEST");
    assert_eq!(stage.group.own.progress, before);
}

#[test]
fn newly_started_standby_does_not_attract_the_active_task() {
    let mut stage = settled();
    (stage.config.num_warmup_replicas, stage.config.num_standby_replicas) = (1, 1);
    stage.beat(&newcomer("m2"));
    stage.settle(&["m1", "m2"]);
    assert_eq!(has(&stage, "m2", TaskRole::Standby), [0, 2]);
    stage.beat(&newcomer("m3"));
    stage.beat(&heartbeat("m3", -1));
    stage.settle(&["m1", "m2"]);
    assert_eq!(has(&stage, "m1", TaskRole::Active), [0, 1, 2]);
}

#[test]
fn lost_promotion_response_is_resent() {
    let mut stage = warming(2);
    let unaware = stage.obeying("m2");
    stage.beat(&heartbeat("m1", -1));
    stage.now_ms += 1_000;
    let reply = stage.beat(&unaware);
    assert!(reply.ends_with(" 0:0,1,2 1:0,1,2 []"), "{reply}");
    assert_eq!(stage.beat(&unaware), reply);
}

#[test]
fn promoted_task_is_withheld_from_its_process_until_acknowledged() {
    let mut stage = warming(2);
    // Only its standbys: a stateless task pending revocation would block the others too.
    let unaware = StreamsGroupHeartbeatRequest { active_tasks: Some(Vec::new()), ..stage.obeying("m2") };
    stage.beat(&heartbeat("m1", -1));
    stage.now_ms += 1_000;
    stage.beat(&unaware);
    stage.now_ms += 1_000;
    stage.beat(&StreamsGroupHeartbeatRequest { process_id: Some("process-of-m2".into()), ..newcomer("m3") });
    stage.beat(&unaware);
    stage.beat(&stage.obeying("m3"));
    assert!(has(&stage, "m3", TaskRole::Active).is_empty());
    stage.settle(&["m2", "m3"]);
    assert_eq!(has(&stage, "m3", TaskRole::Active), [1, 2]);
}

#[test]
fn missing_topic_revokes_all_tasks_until_it_returns() {
    let mut stage = warming(2);
    stage.cluster.0.remove("in");
    stage.group.topics_changed(["in"]);
    for member in ["m1", "m2", "m1", "m2"] {
        stage.now_ms += 1_000;
        assert!(stage.beat(&stage.obeying(member)).ends_with("[1]"), "MISSING_SOURCE_TOPICS");
    }
    assert!(stage.group.currents.values().all(|it| it.assigned.is_empty() && it.revoking.is_empty()));
    stage.cluster.0.insert("in".into(), 3);
    stage.group.topics_changed(["in"]);
    stage.settle(&["m1", "m2"]);
    assert_eq!(
        ["m1", "m2"].map(|member| has(&stage, member, TaskRole::Active).len()).iter().sum::<usize>(),
        3
    );
}
