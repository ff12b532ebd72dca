//! Tests one streams group with realistic clients. Every step is also rolled back once and replayed from the
//! log.

mod kept;
mod random;
mod records;
mod warmup;

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::streams_group_heartbeat_request::{
    CopartitionGroup, Endpoint, StreamsGroupHeartbeatRequest, Subtopology, TaskIds, TopicInfo, Topology,
};
use ottla_protocol::messages::streams_group_heartbeat_response::{
    StreamsGroupHeartbeatResponse, TaskIds as TaskIdsGiven,
};

use super::*;
use crate::modern::Sender;
use crate::modern::tests::{Cluster, replay};

struct Stage {
    group: StreamsGroup,
    replayed: StreamsGroup,
    written: Vec<String>,
    cluster: Cluster,
    config: StreamsConfig,
    is_delayed: bool,
    now_ms: i64,
}

impl Stage {
    fn new() -> Stage {
        Stage {
            group: StreamsGroup::new("g"),
            replayed: StreamsGroup::new("g"),
            written: Vec::new(),
            cluster: Cluster::of(&[("in", 3), ("other", 3)]),
            config: StreamsConfig::default(),
            is_delayed: false,
            now_ms: 100_000,
        }
    }

    fn follow(&mut self, step: &Step) {
        self.written.extend(replay(&mut self.replayed, step));
        assert_eq!(self.replayed.logged(), self.group.logged(), "the log says what the group is");
    }

    /// Runs a heartbeat, rolls it back, and runs it again.
    fn send(&mut self, request: &StreamsGroupHeartbeatRequest) -> Result<Step, ErrorCode> {
        check(request).map_err(|refused| refused.error)?;
        let sender = Sender { client_id: "c", client_host: "/127.0.0.1", wall_ms: self.now_ms };
        let before = self.group.clone();
        let mut beat = || self.group.heartbeat(sender, request, &self.cluster, &self.config, self.is_delayed);
        let first = beat();
        match first {
            Ok(step) => self.group.roll_back(step.undo),
            Err(refused) => {
                assert_eq!(self.group.logged(), before.logged(), "what is refused changes nothing");
                return Err(refused.error);
            }
        }
        assert_eq!(self.group.logged(), before.logged(), "a step that is taken back was never taken");
        self.group = before;
        let step =
            self.group.heartbeat(sender, request, &self.cluster, &self.config, self.is_delayed).unwrap();
        self.follow(&step);
        Ok(step)
    }

    /// Returns the response's epoch, tasks and statuses: `2 0:0,1 [3]`, or `2 - []` if the tasks are
    /// unchanged.
    fn beat(&mut self, request: &StreamsGroupHeartbeatRequest) -> String {
        match self.send(request) {
            Err(error) => error.name().to_owned(),
            Ok(Step { response, .. }) => shown(&response),
        }
    }

    /// Builds a heartbeat that acknowledges the member's whole assignment.
    fn obeying(&self, member: &str) -> StreamsGroupHeartbeatRequest {
        let current = &self.group.currents[member];
        let in_role = |role| {
            let of_role = current.assigned.iter().filter(|((of, _), _)| *of == role);
            let ids = of_role.map(|((_, part), has)| TaskIds {
                subtopology_id: part.clone(),
                partitions: has.keys().copied().collect(),
            });
            Some(ids.collect())
        };
        StreamsGroupHeartbeatRequest {
            active_tasks: in_role(TaskRole::Active),
            standby_tasks: in_role(TaskRole::Standby),
            warmup_tasks: in_role(TaskRole::Warmup),
            ..owning(member, current.epoch, &[])
        }
    }

    /// Sends heartbeats until all members have reconciled.
    fn settle(&mut self, members: &[&str]) {
        for _ in 0..4 {
            self.now_ms += 1_000;
            for member in members {
                self.beat(&self.obeying(member));
            }
        }
        assert_eq!(self.group.state(), "Stable");
        self.written.clear();
    }

    fn written(&mut self) -> String {
        std::mem::take(&mut self.written).join(" ")
    }

    /// Creates the missing internal topics.
    fn create(&mut self, step: &Step) {
        let made = step.task.iter().map(|topic| (topic.name.clone(), topic.num_partitions));
        self.cluster.0.extend(made);
        self.group.topics_changed(step.task.iter().map(|topic| &*topic.name));
    }
}

fn shown(response: &StreamsGroupHeartbeatResponse) -> String {
    let list = |tasks: &Option<Vec<TaskIdsGiven>>, mark: &str| {
        let tasks = tasks.as_ref()?;
        let of = |it: &TaskIdsGiven| {
            let partitions: Vec<String> = it.partitions.iter().map(i32::to_string).collect();
            format!("{mark}{}:{}", it.subtopology_id, partitions.join(","))
        };
        Some(tasks.iter().map(of).collect::<Vec<_>>())
    };
    let tasks = list(&response.active_tasks, "").map(|mut active| {
        active.extend(list(&response.standby_tasks, "s").unwrap());
        active.join(" ")
    });
    let codes: Vec<i8> = response.status.as_ref().unwrap().iter().map(|status| status.status_code).collect();
    format!("{} {} {codes:?}", response.member_epoch, tasks.as_deref().unwrap_or("-"))
}

fn info(name: &str, partitions: i32) -> TopicInfo {
    TopicInfo { name: name.into(), partitions, ..Default::default() }
}

/// A topology that reads `in` and counts by another key.
fn counting() -> Topology {
    let first = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["in".into()],
        repartition_sink_topics: vec!["g-by-repartition".into()],
        ..Default::default()
    };
    let second = Subtopology {
        subtopology_id: "1".into(),
        repartition_source_topics: vec![info("g-by-repartition", 0)],
        state_changelog_topics: vec![info("g-count-changelog", 0)],
        ..Default::default()
    };
    Topology { epoch: 0, subtopologies: vec![first, second] }
}

fn join(member: &str) -> StreamsGroupHeartbeatRequest {
    StreamsGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: member.into(),
        endpoint_information_epoch: -1,
        rebalance_timeout_ms: 60_000,
        topology: Some(counting()),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        process_id: Some(format!("process-of-{member}")),
        ..Default::default()
    }
}

fn heartbeat(member: &str, member_epoch: i32) -> StreamsGroupHeartbeatRequest {
    StreamsGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: member.into(),
        member_epoch,
        ..Default::default()
    }
}

fn owning(member: &str, epoch: i32, tasks: &[(&str, &[i32])]) -> StreamsGroupHeartbeatRequest {
    let tasks = tasks.iter().map(|(part, partitions)| TaskIds {
        subtopology_id: (*part).to_owned(),
        partitions: partitions.to_vec(),
    });
    StreamsGroupHeartbeatRequest {
        active_tasks: Some(tasks.collect()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..heartbeat(member, epoch)
    }
}

/// The expected records are those of Apache Kafka 4.4.0.
#[test]
fn tasks_are_assigned_once_topics_exist_and_the_initial_delay_ends() {
    let mut stage = Stage::new();
    stage.is_delayed = true;
    let joined = stage.send(&join("m1")).unwrap();
    assert_eq!(shown(&joined.response), "1  [5, 3]");
    assert_eq!((stage.written(), stage.group.state()), ("19+ 23+ 17+ 22+".into(), "NotReady"));
    let missing: Vec<(&str, i32)> = joined.task.iter().map(|it| (&*it.name, it.num_partitions)).collect();
    assert_eq!(missing, [("g-by-repartition", 3), ("g-count-changelog", 3)]);
    assert_eq!(stage.beat(&heartbeat("m1", 1)), "1 - [5, 3]");
    assert_eq!(stage.written(), "");
    stage.create(&joined);
    assert_eq!(stage.beat(&heartbeat("m1", 1)), "1 - [5]");
    assert_eq!((stage.written(), stage.group.state()), ("17+".into(), "Assigning"));
    let step = stage.group.assign_late(stage.now_ms, &stage.cluster, &stage.config);
    stage.follow(&step);
    assert_eq!(stage.written(), "21+ 20+");
    stage.is_delayed = false;
    assert_eq!(stage.beat(&heartbeat("m1", 1)), "3 0:0,1,2 1:0,1,2 []");
    assert_eq!((stage.written(), stage.group.state()), ("22+".into(), "Stable"));
    assert_eq!(stage.beat(&heartbeat("m1", -1)), "-1 - []");
    assert_eq!((stage.written(), stage.group.state()), ("22- 21- 19- 17+ 20+".into(), "Empty"));
    let gone: Vec<u8> = stage.group.tombstones().iter().map(|it| it.record("g").key[1]).collect();
    assert_eq!(gone, [20, 17, 23]);
}

/// A group that `m1` has joined, and whose internal topics have just been created.
fn with_standbys(count: i32) -> Stage {
    let mut stage = Stage::new();
    stage.config.num_standby_replicas = count;
    let joined = stage.send(&join("m1")).unwrap();
    stage.create(&joined);
    stage
}

/// A group whose topics exist, with one member that owns all tasks in epoch 3.
fn settled() -> Stage {
    let mut stage = with_standbys(0);
    stage.now_ms += 1_000;
    assert_eq!(stage.beat(&heartbeat("m1", 2)), "3 0:0,1,2 1:0,1,2 []");
    stage
}

#[test]
fn second_member_gets_tasks_after_the_first_revokes_them() {
    let mut stage = settled();
    assert_eq!(stage.beat(&join("m2")), "3  [5]");
    stage.now_ms += 1_000;
    assert_eq!(stage.beat(&heartbeat("m2", 3)), "4 - []");
    let reply = stage.beat(&heartbeat("m1", 3));
    assert!(reply.starts_with("3 0:") && reply.ends_with("[]"), "{reply}");
    assert_eq!(stage.beat(&heartbeat("m1", 3)), "3 - []");
    let kept = stage.group.currents["m1"].assigned.clone();
    let owned: Vec<(String, Vec<i32>)> =
        kept.iter().map(|((_, part), has)| (part.clone(), has.keys().copied().collect())).collect();
    let owned: Vec<(&str, &[i32])> = owned.iter().map(|(part, has)| (&**part, &**has)).collect();
    assert_eq!(stage.beat(&owning("m1", 3, &owned)), "4 - []");
    assert!(stage.beat(&heartbeat("m2", 4)).starts_with("4 "));
    assert_eq!(stage.group.state(), "Stable");
    let count =
        |member: &str| -> usize { stage.group.currents[member].assigned.values().map(BTreeMap::len).sum() };
    assert_eq!((count("m1"), count("m2")), (3, 3));
    // It may no longer commit for revoked tasks. For retained tasks the previous epoch is accepted.
    let commit = |topic: &str, at| {
        let of = crate::modern::Committer { member: "m1", epoch: 3, api_version: Some(9) };
        stage.group.check_commit(of, [(stage.group.reader_of(topic), at)].into_iter())
    };
    let (part, partitions) = kept.iter().next().unwrap();
    let (name, at) =
        (if part.1 == "0" { "in" } else { "g-by-repartition" }, *partitions.keys().next().unwrap());
    assert_eq!(commit(name, at), Ok(()));
    assert_eq!(commit("elsewhere", 0), Err(ErrorCode::StaleMemberEpoch));
}

#[test]
fn standbys_are_in_other_processes() {
    let mut stage = with_standbys(1);
    let neighbour = StreamsGroupHeartbeatRequest { process_id: join("m1").process_id, ..join("m2") };
    stage.beat(&neighbour);
    stage.beat(&join("m3"));
    stage.settle(&["m1", "m2", "m3"]);
    let mut processes: BTreeMap<(String, i32), BTreeSet<String>> = BTreeMap::new();
    for (id, current) in &stage.group.currents {
        for ((_, part), partitions) in &current.assigned {
            for partition in partitions.keys() {
                let of = processes.entry((part.clone(), *partition)).or_default();
                let process = stage.group.members[id].process_id.clone();
                assert!(of.insert(process), "a process has {part}_{partition} twice");
            }
        }
    }
    assert!(
        processes.iter().all(|((part, _), of)| of.len() == if part == "1" { 2 } else { 1 }),
        "{processes:?}"
    );
}

#[test]
fn statuses_report_what_blocks_the_application() {
    let mut stage = Stage::new();
    stage.cluster.0.remove("in");
    assert_eq!(stage.beat(&join("m1")), "2  [1]");
    stage.cluster.0.insert("in".into(), 3);
    stage.group.topics_changed(["in"]);
    assert_eq!(stage.beat(&heartbeat("m1", 2)), "2 - [5, 3]");
    let shutdown = StreamsGroupHeartbeatRequest { shutdown_application: true, ..heartbeat("m1", 2) };
    assert_eq!(stage.beat(&shutdown), "2 - [5, 3, 4]");
    assert_eq!(stage.beat(&join("m2")), "2  [5, 3, 4]");
    stage.beat(&heartbeat("m1", -1));
    assert!(stage.beat(&heartbeat("m2", 2)).ends_with("4]"), "the others hear of it, too");
    stage.beat(&heartbeat("m2", -1));
    assert!(!stage.beat(&join("m3")).contains('4'));
}

#[test]
fn a_group_has_one_topology() {
    let mut stage = settled();
    let with = |change: fn(&mut Topology)| {
        let mut request = join("m2");
        change(request.topology.as_mut().unwrap());
        request
    };
    assert_eq!(stage.beat(&with(|it| it.subtopologies.truncate(1))), "INVALID_REQUEST");
    assert_eq!(stage.beat(&with(|it| it.epoch = -1)), "STREAMS_INVALID_TOPOLOGY");
    let twice = with(|it| it.subtopologies[1].subtopology_id = "0".into());
    assert_eq!(stage.beat(&twice), "STREAMS_INVALID_TOPOLOGY");
    let sized = with(|it| it.subtopologies[1].state_changelog_topics[0].partitions = 3);
    assert_eq!(stage.beat(&sized), "STREAMS_INVALID_TOPOLOGY");
    assert!(stage.beat(&with(|it| it.subtopologies.reverse())).starts_with("3 "), "the order does not count");
    let mut stage = Stage::new();
    let unread = with(|it| it.subtopologies[0].repartition_sink_topics.clear());
    assert_eq!(stage.beat(&unread), "STREAMS_INVALID_TOPOLOGY");
    let circle = with(|it| {
        it.subtopologies[0].source_topics.clear();
        it.subtopologies[0].repartition_source_topics = vec![info("back", 0)];
        it.subtopologies[1].repartition_sink_topics = vec!["back".into()];
    });
    assert_eq!(stage.beat(&circle), "STREAMS_INVALID_TOPOLOGY");
    assert!(stage.group.is_empty() && stage.written().is_empty());
}

#[test]
fn copartitioned_topics_have_equal_partition_counts() {
    let mut stage = Stage::new();
    let mut request = join("m1");
    let part = &mut request.topology.as_mut().unwrap().subtopologies[1];
    part.source_topics = vec!["other".into()];
    part.copartition_groups = vec![CopartitionGroup {
        source_topics: vec![0],
        repartition_source_topics: vec![0],
        ..Default::default()
    }];
    stage.cluster.0.insert("other".into(), 5);
    let joined = stage.send(&request).unwrap();
    let made: Vec<i32> = joined.task.iter().map(|topic| topic.num_partitions).collect();
    assert_eq!(made, [5, 5], "the repartition topic follows the one that is there");
    let mut stage = Stage::new();
    stage.cluster.0.insert("other".into(), 5);
    request.topology.as_mut().unwrap().subtopologies[1].repartition_source_topics[0].partitions = 4;
    assert_eq!(stage.beat(&request), "2  [2]");
    stage.cluster.0.insert("other".into(), 4);
    stage.cluster.0.insert("g-count-changelog".into(), 9);
    stage.group.topics_changed(["other"]);
    assert_eq!(stage.beat(&heartbeat("m1", 2)), "2 - [5, 2]", "a topic of that name has another size");
}

#[test]
fn stale_epoch_is_fenced_unless_a_response_was_lost() {
    let mut stage = settled();
    assert_eq!(stage.beat(&heartbeat("m1", 9)), "FENCED_MEMBER_EPOCH");
    assert_eq!(stage.beat(&heartbeat("m1", 2)), "FENCED_MEMBER_EPOCH", "it does not say what it has");
    assert_eq!(stage.beat(&owning("m1", 2, &[("0", &[7])])), "FENCED_MEMBER_EPOCH");
    assert_eq!(stage.beat(&owning("m1", 2, &[("0", &[1])])), "3 0:0,1,2 1:0,1,2 []");
    assert_eq!(stage.beat(&owning("m1", 3, &[("9", &[1])])), "INVALID_REQUEST");
    assert_eq!(stage.beat(&owning("m1", 3, &[("0", &[3])])), "INVALID_REQUEST");
    assert_eq!(stage.beat(&heartbeat("m2", 3)), "UNKNOWN_MEMBER_ID");
    assert_eq!(stage.beat(&join("m1")), "3 0:0,1,2 1:0,1,2 []");
    stage.config.max_size = 1;
    assert_eq!(stage.beat(&join("m2")), "GROUP_MAX_SIZE_REACHED");
    assert_eq!(stage.beat(&join("m1")), "3 0:0,1,2 1:0,1,2 []", "who is there has room");
    for wrong in [
        StreamsGroupHeartbeatRequest { instance_id: Some(" ".into()), ..join("m") },
        StreamsGroupHeartbeatRequest { topology: None, ..join("m") },
        StreamsGroupHeartbeatRequest { active_tasks: None, ..join("m") },
        StreamsGroupHeartbeatRequest { topology: Some(counting()), ..heartbeat("m", 3) },
        StreamsGroupHeartbeatRequest { active_tasks: Some(Vec::new()), ..heartbeat("m", 3) },
        heartbeat("m", -2),
    ] {
        assert_eq!(stage.beat(&wrong), "INVALID_REQUEST", "{wrong:?}");
    }
}

#[test]
fn user_endpoints_are_reported_with_their_partitions() {
    let mut stage = settled();
    let endpoint = Endpoint { host: "here".into(), port: 80 };
    let request = StreamsGroupHeartbeatRequest { user_endpoint: Some(endpoint), ..heartbeat("m1", 3) };
    stage.now_ms += 1_000;
    stage.beat(&request);
    let joined = stage.send(&join("m2")).unwrap().response;
    let [one] = &joined.partitions_by_user_endpoint.unwrap()[..] else {
        panic!("one member has an endpoint")
    };
    let topics: Vec<(&str, usize)> =
        one.active_partitions.iter().map(|it| (&*it.topic, it.partitions.len())).collect();
    assert_eq!(topics, [("in", 3), ("g-by-repartition", 3)]);
    let again = StreamsGroupHeartbeatRequest {
        endpoint_information_epoch: joined.endpoint_information_epoch,
        ..heartbeat("m2", joined.member_epoch)
    };
    assert_eq!(stage.send(&again).unwrap().response.partitions_by_user_endpoint, None);
    let described = stage.group.describe();
    assert_eq!(described.topology.unwrap().subtopologies.unwrap()[1].state_changelog_topics[0].partitions, 3);
    assert_eq!(described.members[0].user_endpoint.as_ref().unwrap().port, 80);
}
