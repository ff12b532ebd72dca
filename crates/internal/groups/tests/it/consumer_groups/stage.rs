//! A test harness: a shard with its log, and one-line request helpers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_coordinator::{CoordinatorShard as _, Effect};
use ottla_groups::consumer::{Topic, Topics, VisibleTopics, topic_hash};
use ottla_groups::{
    Append, Assign, BackgroundTask, Client, CoordinatorMetadataImage, LogRecord, Record, Request, Response,
    Settings, Shard,
};
use ottla_protocol::consumer_protocol::consumer_protocol_assignment::{
    ConsumerProtocolAssignment, TopicPartition,
};
use ottla_protocol::consumer_protocol::consumer_protocol_subscription::ConsumerProtocolSubscription;
use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::consumer_group_heartbeat_request::{
    ConsumerGroupHeartbeatRequest, TopicPartitions,
};
use ottla_protocol::messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use ottla_protocol::messages::heartbeat_request::HeartbeatRequest;
use ottla_protocol::messages::join_group_request::JoinGroupRequest;
use ottla_protocol::messages::join_group_response::JoinGroupResponse;
use ottla_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use ottla_protocol::wire::Message;
use uuid::Uuid;

use crate::support::requests::{join_group, sync_group};

const CLIENT: Client<'static> = Client { id: "c", host: "/127.0.0.1", api_version: 9 };

/// Topics with four partitions each.
#[derive(Debug)]
struct Image(&'static [&'static str]);

pub(crate) fn id_of(topic: &str) -> Uuid {
    Uuid::from_u128(topic.bytes().fold(0, |id, byte| id * 256 + u128::from(byte)))
}

impl Topics for Image {
    fn topic(&self, name: &str) -> Option<Topic> {
        let hash = topic_hash(id_of(name), name, &vec![BTreeSet::new(); 4]);
        self.0.contains(&name).then_some(Topic { id: id_of(name), partitions: 4, hash })
    }
}

impl CoordinatorMetadataImage for Image {
    fn topic_name(&self, id: Uuid) -> Option<String> {
        self.0.iter().find(|name| id_of(name) == id).map(|name| (*name).to_owned())
    }

    fn topic_names(&self) -> Vec<Arc<str>> {
        self.0.iter().map(|name| (*name).into()).collect()
    }

    fn version(&self) -> i64 {
        7
    }

    fn newest_topic_version(&self) -> i64 {
        5
    }

    fn group_setting(&self, group: &str, key: &str) -> Option<i32> {
        (group == "slow" && key == "consumer.heartbeat.interval.ms").then_some(9_000)
    }

    fn group_text(&self, group: &str, key: &str) -> Option<String> {
        (group == "inline" && key == "consumer.assignor.offload.enable").then(|| "false".to_owned())
    }
}

fn settings() -> Settings {
    let mut settings = Settings { image: Arc::new(Image(&["t", "u"])), ..Settings::default() };
    settings.classic.initial_rebalance_delay_ms = 0;
    settings
}

/// A shard, and the records that its partition has.
pub(crate) struct Stage {
    pub(crate) shard: Shard,
    pub(crate) log: Vec<Record>,
    pub(crate) now_ms: i64,
    /// Whether every append fails.
    pub(crate) is_full: bool,
    /// The offloaded assignments in progress.
    pub(crate) background_tasks: Vec<Assign>,
    settings: Settings,
    drawn: u128,
}

impl Stage {
    pub(crate) fn new() -> Stage {
        Stage::with(|_| {})
    }

    /// Creates a harness with modified settings.
    pub(crate) fn with(change: impl FnOnce(&mut Settings)) -> Stage {
        let mut settings = settings();
        change(&mut settings);
        let mut shard = Shard::with(settings.clone());
        shard.loaded(0);
        let (log, background_tasks) = (Vec::new(), Vec::new());
        Stage { shard, log, now_ms: 100_000, is_full: false, background_tasks, settings, drawn: 0 }
    }

    /// Creates a harness with early heartbeats enabled.
    pub(crate) fn hurrying() -> Stage {
        Stage::with(|settings| settings.early_heartbeats = true)
    }

    /// Completes the oldest offloaded assignment.
    pub(crate) fn compute(&mut self) {
        let assigned = self.background_tasks.remove(0).run();
        self.shard.assigned(self.now_ms, assigned);
        self.settle();
    }

    /// A shard that has read the same log.
    pub(crate) fn next(&self) -> Shard {
        let mut shard = Shard::with(self.settings.clone());
        for (offset, record) in (0..).zip(&self.log) {
            let (key, value) = (&record.key[..], record.value.as_deref());
            shard.replay(LogRecord { offset, producer_id: -1, key, value }).unwrap();
        }
        shard
    }

    /// Replaces the shard with a new coordinator that has loaded the log.
    pub(crate) fn fail_over(&mut self) {
        self.shard = self.next();
        self.shard.loaded(self.now_ms);
    }

    fn settle(&mut self) -> Option<Response> {
        let mut reply = None;
        while let Some(effect) = self.shard.next_effect() {
            match effect {
                Effect::Append(Append { id, records, .. }) => {
                    let base = self.log.len() as i64;
                    let outcome = if self.is_full { Err(ErrorCode::KafkaStorageError) } else { Ok(base) };
                    if outcome.is_ok() {
                        self.log.extend(records);
                    }
                    self.shard.appended(self.now_ms, id, outcome);
                }
                Effect::Reply { response, .. } => reply = Some(response),
                Effect::Task(BackgroundTask::Resolve(resolve)) => {
                    let found = resolve.run(self.now_ms);
                    self.shard.resolved(self.now_ms, &resolve.group, found);
                }
                Effect::Task(BackgroundTask::Assign(assign)) => self.background_tasks.push(assign),
                Effect::Notice(_) => {}
            }
        }
        reply
    }

    pub(crate) fn call(&mut self, request: Request) -> Option<Response> {
        self.shard.handle(self.now_ms, CLIENT, 1, request);
        self.settle()
    }

    pub(crate) fn send(&mut self, request: ConsumerGroupHeartbeatRequest) -> ConsumerGroupHeartbeatResponse {
        self.shard.consumer_group_heartbeat(self.now_ms, CLIENT, 1, &request, VisibleTopics::default());
        match self.settle() {
            Some(Response::ConsumerGroupHeartbeat(output)) => output,
            other => panic!("{other:?}"),
        }
    }

    /// Returns the error, or the response's epoch and partitions.
    pub(crate) fn beat(&mut self, request: ConsumerGroupHeartbeatRequest) -> String {
        let output = self.send(request);
        let Some(error) = ErrorCode::from_i16(output.error_code).filter(|error| *error != ErrorCode::None)
        else {
            let shown = output.assignment.map(|all| {
                let of = all.topic_partitions.into_iter();
                of.map(|it| (id_name(it.topic_id), it.partitions)).collect::<BTreeMap<_, _>>()
            });
            return format!("{} {shown:?}", output.member_epoch);
        };
        error.name().to_owned()
    }

    /// Advances the clock, firing the timers one at a time.
    pub(crate) fn pass(&mut self, ms: i64) {
        let end = self.now_ms + ms;
        while let Some(next) = self.shard.next_deadline().filter(|next| *next <= end) {
            self.now_ms = next.max(self.now_ms);
            self.shard.tick(self.now_ms);
            self.settle();
        }
        self.now_ms = end;
    }

    /// Joins, advancing the clock until the response arrives.
    pub(crate) fn join_classic(&mut self, member: &str) -> JoinGroupResponse {
        let output = ConsumerProtocolSubscription { topics: vec!["t".into()], ..Default::default() };
        let mut metadata = vec![0, 3];
        output.encode(&mut metadata, 3).unwrap();
        let request = JoinGroupRequest { rebalance_timeout_ms: 60_000, ..join_group("g", member, metadata) };
        self.drawn += 1;
        let mut reply = self.call(Request::JoinGroup { request, fresh: Uuid::from_u128(self.drawn) });
        if reply.is_none() {
            self.shard.tick(self.now_ms);
            reply = self.settle();
        }
        match reply {
            Some(Response::JoinGroup(output)) => output,
            None => JoinGroupResponse {
                error_code: ErrorCode::RequestTimedOut.code(),
                member_id: member.into(),
                ..Default::default()
            },
            other => panic!("{other:?}"),
        }
    }

    /// Sends a SyncGroup, with the assignment if the member is the leader.
    pub(crate) fn sync_classic(
        &mut self,
        member: &str,
        generation_id: i32,
        assigned: &[(String, Vec<i32>)],
    ) -> (i16, Vec<i32>) {
        let assignments = assigned.iter().map(|(member, partitions)| {
            let of_topic = TopicPartition { topic: "t".into(), partitions: partitions.clone() };
            let assignment =
                ConsumerProtocolAssignment { assigned_partitions: vec![of_topic], user_data: None };
            let mut bytes = vec![0, 3];
            assignment.encode(&mut bytes, 3).unwrap();
            SyncGroupRequestAssignment { member_id: member.clone(), assignment: bytes.into() }
        });
        let output = match self.call(sync_group("g", member, generation_id, assignments.collect())) {
            Some(Response::SyncGroup(output)) => output,
            None => return (ErrorCode::RequestTimedOut.code(), Vec::new()),
            other => panic!("{other:?}"),
        };
        if output.assignment.is_empty() {
            return (output.error_code, Vec::new());
        }
        let assignment = ConsumerProtocolAssignment::decode_front(&output.assignment[2..], 3).unwrap();
        (output.error_code, assignment.assigned_partitions.into_iter().flat_map(|it| it.partitions).collect())
    }

    /// The leader assigns itself these bytes.
    pub(crate) fn sync_classic_bytes(&mut self, member: &str, assignment: &[u8]) {
        let own =
            SyncGroupRequestAssignment { member_id: member.into(), assignment: assignment.to_vec().into() };
        self.call(sync_group("g", member, 1, vec![own]));
    }

    pub(crate) fn beat_classic(&mut self, member: &str, generation_id: i32) -> i16 {
        let request = HeartbeatRequest {
            group_id: "g".into(),
            member_id: member.into(),
            generation_id,
            ..Default::default()
        };
        match self.call(Request::Heartbeat(request)) {
            Some(Response::Heartbeat(output)) => output.error_code,
            other => panic!("{other:?}"),
        }
    }
}

fn id_name(id: Uuid) -> &'static str {
    ["t", "u"].into_iter().find(|name| id_of(name) == id).unwrap_or("?")
}

pub(crate) fn join(member: &str, topics: &[&str]) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: member.into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(topics.iter().map(|name| (*name).to_owned()).collect()),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    }
}

/// Builds a heartbeat that reports the owned partitions.
pub(crate) fn owning(
    member: &str,
    member_epoch: i32,
    topic: &str,
    partitions: &[i32],
) -> ConsumerGroupHeartbeatRequest {
    let owned = TopicPartitions { topic_id: id_of(topic), partitions: partitions.to_vec() };
    ConsumerGroupHeartbeatRequest { topic_partitions: Some(vec![owned]), ..heartbeat(member, member_epoch) }
}

pub(crate) fn heartbeat(member: &str, member_epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: member.into(),
        member_epoch,
        ..Default::default()
    }
}
