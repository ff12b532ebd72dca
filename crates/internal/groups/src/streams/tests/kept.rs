//! Tests that tasks keep their state across role changes, and static members their assignment.

use ottla_protocol::messages::streams_group_heartbeat_request::{KeyValue, TaskOffset};

use super::*;

#[test]
fn standby_becomes_active_in_one_step() {
    // Two members in two processes, each with standbys of the other's active tasks.
    let mut stage = with_standbys(1);
    stage.beat(&join("m2"));
    stage.settle(&["m1", "m2"]);
    let copies = stage.group.currents["m2"].assigned[&(TaskRole::Standby, "1".to_owned())].len();
    assert!(copies > 0, "{:?}", stage.group.currents);
    stage.beat(&heartbeat("m1", -1));
    stage.written();
    stage.now_ms += 1_000;
    let reply = stage.beat(&heartbeat("m2", stage.group.member_epoch("m2")));
    assert!(reply.ends_with(" 0:0,1,2 1:0,1,2 []"), "{reply}");
    assert_eq!((stage.written(), stage.group.state()), ("21+ 20+ 22+".into(), "Stable"));
}

#[test]
fn demoted_member_keeps_a_standby_and_the_new_owner_waits() {
    let mut stage = with_standbys(1);
    stage.settle(&["m1"]);
    stage.beat(&join("m2"));
    stage.now_ms += 1_000;
    let all = stage.obeying("m1");
    stage.beat(&all);
    let current = stage.group.currents["m1"].clone();
    let gives_up = &current.revoking[&(TaskRole::Active, "1".to_owned())];
    assert!(!gives_up.is_empty());
    let copies = &current.assigned[&(TaskRole::Standby, "1".to_owned())];
    assert!(copies.keys().eq(gives_up.keys()), "it is told to keep the state: {current:?}");
    let active = |stage: &Stage| {
        let place = (TaskRole::Active, "1".to_owned());
        stage.group.currents["m2"].assigned.get(&place).map_or(0, BTreeMap::len)
    };
    stage.beat(&stage.obeying("m2"));
    assert_eq!(active(&stage), 0, "the other one may still be at work");
    stage.beat(&stage.obeying("m1"));
    stage.beat(&stage.obeying("m2"));
    assert_eq!(active(&stage), gives_up.len());
}

#[test]
fn members_report_task_offsets() {
    let mut stage = settled();
    stage.written();
    let at = |partition, offset| TaskOffset { subtopology_id: "1".into(), partition, offset };
    let reported = StreamsGroupHeartbeatRequest {
        task_offsets: Some(vec![at(2, 7), at(0, 5)]),
        task_end_offsets: Some(vec![at(0, 6)]),
        ..heartbeat("m1", 3)
    };
    let reply = stage.send(&reported).unwrap().response;
    assert_eq!((reply.task_offset_interval_ms, reply.acceptable_recovery_lag), (60_000, 10_000));
    assert_eq!(stage.written(), "", "no record has it");
    let offsets = |stage: &Stage| {
        let member = stage.group.describe().members.remove(0);
        let all = [member.task_offsets, member.task_end_offsets];
        all.map(|all| all.iter().map(|it| (it.partition, it.offset)).collect::<Vec<_>>())
    };
    assert_eq!(offsets(&stage), [vec![(0, 5), (2, 7)], vec![(0, 6)]]);
    stage.beat(&StreamsGroupHeartbeatRequest { task_offsets: Some(Vec::new()), ..heartbeat("m1", 3) });
    assert_eq!(offsets(&stage), [vec![], vec![(0, 6)]]);
    let twice =
        StreamsGroupHeartbeatRequest { task_offsets: Some(vec![at(1, 7), at(1, 8)]), ..heartbeat("m1", 3) };
    assert_eq!(stage.beat(&twice), "INVALID_REQUEST");
}

#[test]
fn static_member_rejoins_with_its_tasks() {
    let mut stage = settled();
    let of = |mut request: StreamsGroupHeartbeatRequest| {
        request.instance_id = Some("i".into());
        request.process_id = request.process_id.map(|_| "process-of-i".into());
        request
    };
    stage.beat(&of(join("s1")));
    stage.settle(&["m1", "s1"]);
    let has = stage.group.currents["s1"].assigned.clone();
    let (epoch, before) = (stage.group.epoch(), stage.group.member_epoch("s1"));
    assert_eq!(stage.beat(&of(join("s2"))), "UNRELEASED_INSTANCE_ID");
    assert_eq!(stage.beat(&of(heartbeat("s2", before))), "FENCED_INSTANCE_ID");
    assert_eq!(stage.beat(&of(heartbeat("s1", -2))), "-2 - []");
    assert_eq!(stage.written(), "22+");
    assert!(stage.beat(&of(join("s2"))).starts_with(&format!("{before} ")));
    assert_eq!(stage.written(), "22- 21- 19- 19+ 21+ 22+ 22+");
    assert_eq!(stage.group.epoch(), epoch, "nobody else hears of it");
    assert!(stage.group.currents["s2"].assigned.keys().eq(has.keys()));
    assert!(!stage.group.has_member("s1"));
    assert_eq!(stage.beat(&of(heartbeat("s2", -1))), "-1 - []");
    assert_eq!(stage.beat(&of(heartbeat("s2", before))), "UNKNOWN_MEMBER_ID");
}

#[test]
fn missing_client_tags_are_reported() {
    let mut stage = settled();
    let config = StreamsConfig {
        rack_aware_assignment_tags: vec!["zone".into(), "cluster".into()],
        ..StreamsConfig::default()
    };
    let missing = |stage: &Stage| stage.group.missing_tags("m1", &config).map(|it| it.status_detail);
    let reported = "Missing required client tags for rack-aware standby assignment: [zone, cluster]. Configure them via 'client.tag.<tagKey>' in your Streams config.";
    assert_eq!(missing(&stage).as_deref(), Some(reported));
    let tag = |key: &str| KeyValue { key: key.into(), value: "1".into() };
    let tagged = Some(vec![tag("zone"), tag("cluster")]);
    stage.beat(&StreamsGroupHeartbeatRequest { client_tags: tagged, ..heartbeat("m1", 3) });
    assert_eq!(missing(&stage), None);
    stage.written();
    stage.config = config;
    stage.now_ms += 1_000;
    stage.beat(&heartbeat("m1", stage.group.member_epoch("m1")));
    assert!(stage.written().starts_with("17+ "), "other tags are another assignment");
    let noted = stage.group.metadata.last_assignment_configs.clone().unwrap();
    let noted: Vec<(&str, &str)> = noted.iter().map(|it| (&*it.key, &*it.value)).collect();
    assert_eq!(noted, [("num.standby.replicas", "0"), ("rack.aware.assignment.tags", "zone,cluster")]);
}
