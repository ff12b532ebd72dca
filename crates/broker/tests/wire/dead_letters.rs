//! Dead-letter queues of share groups (KIP-1191): rejected records are written to the group's dead-letter
//! topic.

use std::time::{Duration, Instant};

use ottla_protocol::messages::{
    ShareAcknowledgeRequest, ShareFetchRequest, ShareGroupHeartbeatRequest,
    share_acknowledge_request as acknowledge, share_fetch_request as fetching,
};
use ottla_records::BatchIter;
use uuid::Uuid;

use crate::fetch::{fetch, part};
use crate::metrics::metrics;
use crate::offsets::find_group;
use crate::support::{Client, GROUP, Server, TEST_TIMEOUT, batch};

const RELEASE: i8 = 2;
const REJECT: i8 = 3;

/// A member of the group `g`, which reads partition 0 of one topic.
pub(crate) struct Member {
    client: Client,
    id: String,
    topic_id: Uuid,
    /// The share session epoch.
    epoch: i32,
}

impl Member {
    pub(crate) fn join(server: &Server, topic: &str, topic_id: Uuid) -> Member {
        let (mut client, id) = (server.client(), Uuid::new_v4().to_string());
        find_group(&mut client, "g");
        let request = ShareGroupHeartbeatRequest {
            group_id: "g".into(),
            member_id: id.clone(),
            subscribed_topic_names: Some(vec![topic.into()]),
            ..Default::default()
        };
        let since = Instant::now();
        loop {
            let response = client.call(1, &request);
            if response.assignment.as_ref().is_some_and(|it| !it.topic_partitions.is_empty()) {
                return Member { client, id, topic_id, epoch: 0 };
            }
            assert!(since.elapsed() < TEST_TIMEOUT, "{response:?}");
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Fetches until records are acquired, and returns their ranges with the delivery counts.
    pub(crate) fn get(&mut self) -> Vec<(i64, i64, i16)> {
        let since = Instant::now();
        loop {
            let got = self.fetch_up_to(i32::MAX);
            if !got.is_empty() {
                return got;
            }
            assert!(since.elapsed() < TEST_TIMEOUT, "nothing is handed out");
        }
    }

    /// Returns the ranges that one fetch of `max_bytes` acquires.
    pub(crate) fn fetch_up_to(&mut self, max_bytes: i32) -> Vec<(i64, i64, i16)> {
        self.fetch(1, max_bytes, 200)
    }

    pub(crate) fn fetch(&mut self, min_bytes: i32, max_bytes: i32, max_wait_ms: i32) -> Vec<(i64, i64, i16)> {
        let partition = fetching::FetchPartition { partition_index: 0, ..Default::default() };
        let topic = fetching::FetchTopic { topic_id: self.topic_id, partitions: vec![partition] };
        let request = ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some(self.id.clone()),
            share_session_epoch: self.epoch,
            max_wait_ms,
            min_bytes,
            max_bytes,
            max_records: 100,
            batch_size: 100,
            topics: vec![topic],
            ..Default::default()
        };
        let response = self.client.call(1, &request);
        assert_eq!(response.error_code, 0, "{response:?}");
        self.epoch += 1;
        let partitions = response.responses.into_iter().flat_map(|topic| topic.partitions);
        let got = partitions.flat_map(|it| it.acquired_records);
        got.map(|it| (it.first_offset, it.last_offset, it.delivery_count)).collect()
    }

    fn acknowledge_as(&mut self, offset: i64, ack_type: i8) {
        let ack_batch = acknowledge::AcknowledgementBatch {
            first_offset: offset,
            last_offset: offset,
            acknowledge_types: vec![ack_type],
        };
        let partition = acknowledge::AcknowledgePartition {
            partition_index: 0,
            acknowledgement_batches: vec![ack_batch],
        };
        let topic = acknowledge::AcknowledgeTopic { topic_id: self.topic_id, partitions: vec![partition] };
        let request = ShareAcknowledgeRequest {
            group_id: Some("g".into()),
            member_id: Some(self.id.clone()),
            share_session_epoch: self.epoch,
            topics: vec![topic],
            ..Default::default()
        };
        let response = self.client.call(1, &request);
        assert_eq!(response.responses[0].partitions[0].error_code, 0, "{response:?}");
        self.epoch += 1;
    }
}

pub(crate) fn set(server: &Server, group: &[(&str, &str)]) {
    server.client().set_configs(GROUP, "g", group);
}

/// Starts a node whose topic `t` has one batch of `values`, and joins a group that reads it from the start.
pub(crate) fn joined(extra: &str, group: &[(&str, &str)], values: &[&str]) -> (Server, Member) {
    let server = Server::newest(extra);
    set(&server, &[&[("share.auto.offset.reset", "earliest")][..], group].concat());
    let topic_id = server.topic("t", 1, &[]);
    server.client().append("t", 0, batch(values));
    let member = Member::join(&server, "t", topic_id);
    (server, member)
}

/// Waits for dead letters and returns the value, offset, delivery count and reason of each. Sorted by offset,
/// because they are written concurrently.
fn letters(
    server: &Server,
    queue: &'static str,
    count: usize,
) -> Vec<(Option<String>, String, String, String)> {
    let (mut client, since) = (server.client(), Instant::now());
    loop {
        let response = client.call(12, &fetch(&[part(queue, 0, 0)])).responses[0].partitions[0].clone();
        let bytes = response.records.as_ref().and_then(|records| records.as_bytes());
        let mut found = Vec::new();
        for batch in BatchIter::verified(bytes.map_or(&[][..], |bytes| &bytes[..])) {
            for record in batch.unwrap().plain_records().unwrap() {
                let record = record.unwrap();
                let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
                let actual: Vec<(String, String)> =
                    record.headers.iter().map(|it| (text(it.key), text(it.value.unwrap()))).collect();
                let header = |name: &str| actual.iter().find(|(key, _)| key == name).unwrap().1.clone();
                assert_eq!(header("__dlq.errors.topic"), "t");
                assert_eq!(header("__dlq.errors.group"), "g");
                assert_eq!(header("__dlq.errors.partition"), "0");
                let (offset, count) = (header("__dlq.errors.offset"), header("__dlq.errors.delivery.count"));
                found.push((record.value.map(text), offset, count, header("__dlq.errors.message")));
            }
        }
        if found.len() >= count {
            found.sort_by_key(|letter: &(_, String, _, _)| letter.1.parse::<i64>().unwrap());
            return found;
        }
        assert!(since.elapsed() < TEST_TIMEOUT, "{found:?}, error {}", response.error_code);
        std::thread::sleep(Duration::from_millis(20));
    }
}

pub(crate) const NODE: &str = "share.coordinator.state.topic.replication.factor=1\n\
                    share.coordinator.state.topic.num.partitions=1\n\
                    share.coordinator.state.topic.min.isr=1\n";

#[test]
fn rejected_records_reach_the_dead_letter_queue() {
    let node = format!("{NODE}errors.deadletterqueue.auto.create.topics.enable=true");
    let group = [
        ("share.delivery.count.limit", "2"),
        ("errors.deadletterqueue.topic.name", "dlq.t"),
        ("errors.deadletterqueue.copy.record.enable", "true"),
    ];
    let (server, mut member) = joined(&node, &group, &["rejected", "never done"]);
    assert_eq!(member.get(), [(0, 1, 1)]);
    let actual = |server: &Server| {
        let all = metrics(server);
        ["kafka_server_sharepartitionmetrics_inflightmessagecount", "ottla_share_group_most_deliveries"]
            .map(|name| all[&format!("{name}{{group=\"g\",topic=\"t\",partition=\"0\"}}")])
    };
    assert_eq!(actual(&server), [2.0, 1.0]);
    member.acknowledge_as(0, REJECT);
    member.acknowledge_as(1, RELEASE);
    assert_eq!(member.get(), [(1, 1, 2)]);
    assert_eq!(actual(&server), [1.0, 2.0]);
    member.acknowledge_as(1, RELEASE);
    let letter = |value: &str, offset: &str, count: &str, why: &str| {
        (Some(value.to_owned()), offset.to_owned(), count.to_owned(), why.to_owned())
    };
    assert_eq!(
        letters(&server, "dlq.t", 2),
        [
            letter("rejected", "0", "1", "Offset rejected by client."),
            letter("never done", "1", "2", "Offset delivery count exceeded the threshold."),
        ]
    );
    // The group continues after them.
    server.client().append("t", 0, batch(&["next"]));
    assert_eq!(member.get(), [(2, 2, 1)]);
}

#[test]
fn a_topic_that_takes_no_dead_letters_gets_none() {
    let server = Server::newest(NODE);
    set(&server, &[("share.auto.offset.reset", "earliest"), ("errors.deadletterqueue.topic.name", "dlq.t")]);
    let (topic_id, _) = (server.topic("t", 1, &[]), server.topic("dlq.t", 1, &[]));
    server.client().append("t", 0, batch(&["a", "b"]));
    let mut member = Member::join(&server, "t", topic_id);
    assert_eq!(member.get(), [(0, 1, 1)]);
    member.acknowledge_as(0, REJECT);
    member.acknowledge_as(1, REJECT);
    server.client().append("t", 0, batch(&["c"]));
    assert_eq!(member.get(), [(2, 2, 1)], "the group goes on all the same");
    member.acknowledge_as(2, REJECT);
    assert!(letters(&server, "dlq.t", 0).is_empty());
}
