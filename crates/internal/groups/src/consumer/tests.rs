//! Tests one consumer group with realistic clients. Every step is also rolled back once and replayed from the
//! log.

mod random;

use std::collections::BTreeSet;

use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::consumer_group_heartbeat_request::{
    ConsumerGroupHeartbeatRequest, TopicPartitions,
};

use super::*;
use crate::modern::tests::{Cluster, id_of, replay};

/// A group, a copy replayed from its records, and the records written since the last check.
struct Stage {
    group: ConsumerGroup,
    replayed: ConsumerGroup,
    written: Vec<String>,
    cluster: Cluster,
    config: ConsumerConfig,
    now_ms: i64,
}

impl Stage {
    fn new(topics: &[(&str, i32)]) -> Stage {
        Stage {
            group: ConsumerGroup::new("g"),
            replayed: ConsumerGroup::new("g"),
            written: Vec::new(),
            cluster: Cluster::of(topics),
            config: ConsumerConfig::default(),
            now_ms: 100_000,
        }
    }

    /// Runs a step, rolls it back, and runs it again.
    fn step<T>(
        &mut self,
        mut act: impl FnMut(&mut ConsumerGroup, &Cluster, &ConsumerConfig) -> Result<Step, T>,
    ) -> Result<Step, T> {
        let before = self.group.clone();
        let step = match act(&mut self.group, &self.cluster, &self.config) {
            Ok(step) => step,
            Err(refused) => {
                self.group.needs_metadata_refresh = before.needs_metadata_refresh;
                assert!(self.group == before, "what is refused changes nothing");
                return Err(refused);
            }
        };
        self.group.roll_back(step.undo);
        self.group.needs_metadata_refresh = before.needs_metadata_refresh;
        assert!(self.group == before, "a step that is taken back was never taken");
        let step = act(&mut self.group, &self.cluster, &self.config)?;
        self.written.extend(replay(&mut self.replayed, &step));
        self.replayed.needs_metadata_refresh = self.group.needs_metadata_refresh;
        assert!(self.replayed == self.group, "the log says what the group is");
        Ok(step)
    }

    fn send(&mut self, request: &ConsumerGroupHeartbeatRequest) -> Result<Step, ErrorCode> {
        check(request, &self.config).map_err(|refused| refused.error)?;
        let sender = Sender { client_id: "c", client_host: "/127.0.0.1", wall_ms: self.now_ms };
        self.step(|group, cluster, config| group.heartbeat(sender, request, cluster, config))
            .map_err(|refused| refused.error)
    }

    /// Returns the response's epoch and assignment: `2 0,1`, or `2 -` if the assignment is unchanged.
    fn beat(&mut self, request: &ConsumerGroupHeartbeatRequest) -> String {
        match self.send(request) {
            Err(error) => error.name().to_owned(),
            Ok(Step { response, .. }) => {
                let shown = response.assignment.map(|all| {
                    let partitions = all.topic_partitions.iter().flat_map(|topic| &topic.partitions);
                    format!("[{}]", partitions.map(i32::to_string).collect::<Vec<_>>().join(","))
                });
                format!("{} {}", response.member_epoch, shown.as_deref().unwrap_or("-"))
            }
        }
    }

    fn written(&mut self) -> String {
        std::mem::take(&mut self.written).join(" ")
    }
}

fn join(member: &str, topics: &[&str]) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: member.into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(topics.iter().map(|name| (*name).to_owned()).collect()),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    }
}

fn heartbeat(member: &str, epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: member.into(),
        member_epoch: epoch,
        ..Default::default()
    }
}

fn owning(member: &str, epoch: i32, topic: &str, partitions: &[i32]) -> ConsumerGroupHeartbeatRequest {
    let owned = TopicPartitions { topic_id: id_of(topic), partitions: partitions.to_vec() };
    let topic_partitions = Some(if partitions.is_empty() { Vec::new() } else { vec![owned] });
    ConsumerGroupHeartbeatRequest { topic_partitions, ..heartbeat(member, epoch) }
}

fn of_instance(request: ConsumerGroupHeartbeatRequest, instance: &str) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest { instance_id: Some(instance.into()), ..request }
}

/// The expected responses and records are those of Apache Kafka 4.3.1.
#[test]
fn second_member_gets_partitions_after_the_first_revokes_them() {
    let mut stage = Stage::new(&[("t", 4)]);
    assert_eq!(stage.beat(&join("m1", &["t"])), "2 [0,1,2,3]");
    assert_eq!(stage.written(), "5+ 3+ 7+ 6+ 8+");
    stage.now_ms += 100;
    assert_eq!(stage.beat(&join("m2", &["t"])), "2 []");
    assert_eq!((stage.written(), stage.group.state()), ("5+ 3+ 8+".into(), "Assigning"));
    stage.now_ms += 1_000;
    assert_eq!(stage.beat(&heartbeat("m2", 2)), "3 -");
    assert_eq!((stage.written(), stage.group.state()), ("7+ 7+ 6+ 8+".into(), "Reconciling"));
    assert_eq!(stage.beat(&heartbeat("m1", 2)), "2 [0,1]");
    assert_eq!(stage.beat(&heartbeat("m1", 2)), "2 -");
    assert_eq!(stage.written(), "8+");
    assert_eq!(stage.beat(&owning("m1", 2, "t", &[0, 1])), "3 -");
    assert_eq!(stage.beat(&heartbeat("m2", 3)), "3 [2,3]");
    assert_eq!((stage.written(), stage.group.state()), ("8+ 8+".into(), "Stable"));
    assert_eq!(stage.beat(&heartbeat("m2", 3)), "3 -");
    assert_eq!(stage.beat(&heartbeat("m2", -1)), "-1 -");
    assert_eq!(stage.written(), "8- 7- 5- 3+");
    stage.now_ms += 1_000;
    assert_eq!(stage.beat(&heartbeat("m1", 3)), "4 [0,1,2,3]");
}

#[test]
fn future_assignment_timestamp_does_not_delay_assignment() {
    let mut stage = Stage::new(&[("t", 4)]);
    stage.beat(&join("m1", &["t"]));
    // Another coordinator takes over, whose clock is right.
    stage.now_ms -= 50_000;
    assert_eq!(stage.beat(&join("m2", &["t"])), "3 []");
    assert_eq!(stage.beat(&heartbeat("m1", 2)), "2 [0,1]");
}

#[test]
fn member_with_an_empty_subscription_is_accepted() {
    let mut stage = Stage::new(&[("t", 4)]);
    assert_eq!(stage.beat(&join("m1", &[])), "1 []");
    assert_eq!(stage.written(), "5+ 8+");
    let request = ConsumerGroupHeartbeatRequest {
        subscribed_topic_names: Some(vec!["t".into(), "gone".into(), "t".into()]),
        ..heartbeat("m1", 1)
    };
    assert_eq!(stage.beat(&request), "2 [0,1,2,3]");
    assert!(stage.group.is_subscribed_to("gone") && !stage.group.is_subscribed_to("u"));
    // Unsubscribed topics are revoked before the next target assignment.
    stage.now_ms += 10;
    let request =
        ConsumerGroupHeartbeatRequest { subscribed_topic_names: Some(vec![]), ..heartbeat("m1", 2) };
    assert_eq!(stage.beat(&request), "2 []");
    stage.now_ms += 1_000;
    assert_eq!(stage.beat(&owning("m1", 2, "t", &[])), "3 -");
    assert_eq!(stage.group.state(), "Stable");
}

#[test]
fn stale_epoch_is_fenced_unless_a_response_was_lost() {
    let mut stage = Stage::new(&[("t", 2)]);
    stage.beat(&join("m1", &["t"]));
    assert_eq!(stage.beat(&heartbeat("m1", 3)), "FENCED_MEMBER_EPOCH");
    assert_eq!(stage.beat(&heartbeat("m2", 2)), "UNKNOWN_MEMBER_ID");
    stage.cluster = Cluster::of(&[("t", 3)]);
    stage.group.topics_changed(["t"]);
    stage.now_ms += 1_000;
    assert_eq!(stage.beat(&heartbeat("m1", 2)), "3 [0,1,2]", "a topic has grown");
    assert_eq!(stage.beat(&heartbeat("m1", 2)), "FENCED_MEMBER_EPOCH", "it does not say what it has");
    assert_eq!(
        stage.beat(&owning("m1", 2, "t", &[0, 7])),
        "FENCED_MEMBER_EPOCH",
        "it has what it was not given"
    );
    assert_eq!(stage.beat(&owning("m1", 2, "t", &[0, 1])), "3 -");
    // Rejoining changes nothing and returns the full assignment.
    stage.written();
    assert_eq!(stage.beat(&join("m1", &["t"])), "3 [0,1,2]");
    assert_eq!(stage.written(), "");
}

#[test]
fn static_member_leaves_and_rejoins_with_a_new_member_id() {
    let mut stage = Stage::new(&[("t", 2)]);
    assert_eq!(stage.beat(&of_instance(join("m1", &["t"]), "i")), "2 [0,1]");
    assert_eq!(stage.beat(&of_instance(join("m2", &["t"]), "i")), "UNRELEASED_INSTANCE_ID");
    assert_eq!(stage.beat(&of_instance(heartbeat("m2", 2), "i")), "FENCED_INSTANCE_ID");
    assert_eq!(stage.beat(&of_instance(heartbeat("m1", 2), "j")), "UNKNOWN_MEMBER_ID");
    stage.written();
    assert_eq!(stage.beat(&of_instance(heartbeat("m1", -2), "i")), "-2 -");
    assert_eq!(stage.written(), "8+");
    assert_eq!(stage.beat(&of_instance(join("m2", &["t"]), "i")), "2 [0,1]");
    assert_eq!(stage.written(), "8- 7- 5- 5+ 7+ 8+ 8+");
    assert_eq!(stage.beat(&of_instance(heartbeat("m1", 2), "i")), "FENCED_INSTANCE_ID");
    assert_eq!(stage.beat(&of_instance(heartbeat("m2", -1), "i")), "-1 -");
    assert_eq!(stage.group.state(), "Empty");
}

#[test]
fn regex_matches_nothing_until_it_is_resolved() {
    let mut stage = Stage::new(&[("t", 2), ("u", 1)]);
    let expression =
        |request| ConsumerGroupHeartbeatRequest { subscribed_topic_regex: Some("t.*".into()), ..request };
    let request =
        expression(ConsumerGroupHeartbeatRequest { subscribed_topic_names: None, ..join("m1", &[]) });
    assert_eq!(stage.beat(&request), "1 []");
    assert_eq!(stage.written(), "5+ 8+");
    assert_eq!(stage.group.unresolved(), BTreeSet::from(["t.*"]));
    let found = Resolved { topics: vec!["t".into()], version: 5, timestamp: 7 };
    let found = vec![("t.*".to_owned(), found.clone()), ("other".to_owned(), found)];
    stage.step(|group, cluster, _| Ok::<_, ()>(group.resolved(found.clone(), cluster))).unwrap();
    assert_eq!(stage.written(), "16+ 3+");
    assert!(stage.group.unresolved().is_empty() && stage.group.is_subscribed_to("t"));
    assert_eq!(stage.beat(&heartbeat("m1", 1)), "2 [0,1]");
    // A second subscriber reuses the resolved expression. It is deleted with its last subscriber.
    stage.now_ms += 1_000;
    assert_eq!(stage.beat(&expression(join("m2", &["u"]))), "3 [0]");
    for member in ["m1", "m2"] {
        stage.written();
        let epoch = stage.group.currents[member].epoch;
        stage.beat(&ConsumerGroupHeartbeatRequest {
            subscribed_topic_regex: Some(String::new()),
            ..heartbeat(member, epoch)
        });
    }
    assert!(stage.written().starts_with("5+ 16- 3+"), "after the last");
}

#[test]
fn member_that_does_not_revoke_is_removed() {
    let mut stage = Stage::new(&[("t", 4)]);
    stage.beat(&join("m1", &["t"]));
    stage.now_ms += 1_000;
    stage.beat(&join("m2", &["t"]));
    let step = stage.send(&heartbeat("m1", 2)).unwrap();
    assert_eq!(step.rebalance_timer, RebalanceTimer::Start { timeout_ms: 60_000 });
    assert_eq!(stage.send(&heartbeat("m1", 2)).unwrap().rebalance_timer, RebalanceTimer::Unchanged);
    assert!(stage.group.is_revoking("m1") && !stage.group.is_revoking("m2"));
    let over = stage.step(|group, cluster, _| group.remove_member("m1", cluster).ok_or(()));
    assert_eq!(over.unwrap().records.len(), 4);
    assert!(stage.group.remove_member("m1", &stage.cluster).is_none(), "it is gone already");
    stage.now_ms += 1_000;
    assert_eq!(stage.beat(&heartbeat("m2", 3)), "4 [0,1,2,3]");
}

#[test]
fn invalid_heartbeats_are_rejected() {
    let mut stage = Stage::new(&[]);
    let first = join("m", &[]);
    let with = |change: fn(&mut ConsumerGroupHeartbeatRequest)| {
        let mut request = first.clone();
        change(&mut request);
        request
    };
    for request in [
        with(|it| it.group_id = " ".into()),
        with(|it| it.member_id = String::new()),
        with(|it| it.instance_id = Some(String::new())),
        with(|it| it.rack_id = Some(" ".into())),
        with(|it| it.rebalance_timeout_ms = -1),
        with(|it| it.topic_partitions = None),
        with(|it| it.subscribed_topic_names = None),
        with(|it| it.member_epoch = -2),
        with(|it| it.member_epoch = -3),
    ] {
        assert_eq!(stage.beat(&request), "INVALID_REQUEST", "{request:?}");
    }
    let goes_on = with(|it| (it.rebalance_timeout_ms, it.topic_partitions) = (-1, None));
    assert_eq!(stage.beat(&goes_on), "UNKNOWN_MEMBER_ID", "who takes itself for a member joins anew");
    assert_eq!(stage.beat(&with(|it| it.server_assignor = Some("sticky".into()))), "UNSUPPORTED_ASSIGNOR");
    stage.config.max_size = 1;
    assert_eq!(stage.beat(&first), "1 []");
    assert_eq!(stage.beat(&join("other", &[])), "GROUP_MAX_SIZE_REACHED");
}

#[test]
fn group_is_described_and_deleted_by_its_tombstones() {
    let mut stage = Stage::new(&[("t", 2), ("u", 2)]);
    let request =
        ConsumerGroupHeartbeatRequest { server_assignor: Some("range".into()), ..join("m1", &["u", "t"]) };
    stage.beat(&request);
    let name = |id| ["t"].into_iter().find(|name| id_of(name) == id).map(str::to_owned);
    let described = stage.group.describe(Assignor::Uniform, name);
    assert_eq!((&*described.group_state, &*described.assignor_name), ("Stable", "range"));
    assert_eq!((described.group_epoch, described.assignment_epoch), (2, 2));
    let member = &described.members[0];
    assert_eq!((member.member_epoch, member.member_type, &*member.client_host), (2, 1, "/127.0.0.1"));
    assert_eq!(member.subscribed_topic_names, ["t", "u"]);
    assert_eq!(member.assignment, member.target_assignment);
    let [topic] = &member.assignment.topic_partitions[..] else {
        panic!("the other topic has no name any more")
    };
    assert_eq!((&*topic.topic_name, &topic.partitions[..]), ("t", &[0, 1][..]));
    for change in stage.group.tombstones() {
        assert_eq!(change.record("g").value, None);
        drop(stage.group.apply(change));
    }
    assert!(stage.group.is_empty() && stage.group.currents.is_empty() && stage.group.targets.is_empty());
}

#[test]
fn static_member_returns_to_a_full_group() {
    let mut stage = Stage::new(&[("t", 2)]);
    stage.config.max_size = 1;
    assert_eq!(stage.beat(&of_instance(join("m1", &["t"]), "i")), "2 [0,1]");
    assert_eq!(stage.beat(&of_instance(join("m2", &["t"]), "i")), "UNRELEASED_INSTANCE_ID");
    stage.beat(&of_instance(heartbeat("m1", -2), "i"));
    assert_eq!(stage.beat(&of_instance(join("m3", &["t"]), "j")), "GROUP_MAX_SIZE_REACHED");
    assert_eq!(stage.beat(&of_instance(join("m2", &["t"]), "i")), "2 [0,1]");
}

#[test]
fn new_assignor_causes_a_new_assignment() {
    let mut stage = Stage::new(&[("t", 2)]);
    stage.beat(&of_instance(join("m1", &["t"]), "i"));
    let mut last = "m1";
    for (member, assignor, epoch) in [("m2", Some("uniform"), 2), ("m3", Some("range"), 3), ("m4", None, 4)] {
        stage.beat(&of_instance(heartbeat(last, -2), "i"));
        stage.now_ms += 1_000;
        let server_assignor = assignor.map(str::to_owned);
        let request = ConsumerGroupHeartbeatRequest { server_assignor, ..join(member, &["t"]) };
        assert_eq!(stage.beat(&of_instance(request, "i")), format!("{epoch} [0,1]"), "after {last}");
        last = member;
    }
}

#[test]
fn regex_without_matches_causes_a_new_assignment() {
    let mut stage = Stage::new(&[("t", 2)]);
    stage.beat(&ConsumerGroupHeartbeatRequest {
        subscribed_topic_regex: Some("x.*".into()),
        ..join("m1", &[])
    });
    stage.written();
    let found = vec![("x.*".to_owned(), Resolved { topics: Vec::new(), version: 5, timestamp: 7 })];
    stage.step(|group, cluster, _| Ok::<_, ()>(group.resolved(found.clone(), cluster))).unwrap();
    assert_eq!(stage.written(), "16+ 3+");
}
