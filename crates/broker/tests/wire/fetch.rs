//! Fetch over the wire: long polling, size limits, offsets and epochs, in every version.

use std::time::{Duration, Instant};

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::FetchRequest;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_records::Compression;
use uuid::Uuid;

use crate::support::{Client, LONG_WAIT_MS, Server, batch, code, large, values};

/// Returns a topic name with a partition's fetch parameters.
pub(crate) type Part = (&'static str, FetchPartition);

pub(crate) fn part(topic: &'static str, partition: i32, fetch_offset: i64) -> Part {
    (topic, FetchPartition { partition, fetch_offset, partition_max_bytes: 10 << 20, ..Default::default() })
}

/// Returns a sessionless fetch that does not wait.
pub(crate) fn fetch(parts: &[Part]) -> FetchRequest {
    let topic = |(topic, part): &Part| FetchTopic {
        topic: (*topic).to_owned(),
        partitions: vec![part.clone()],
        ..Default::default()
    };
    FetchRequest {
        max_bytes: 50 << 20,
        session_epoch: -1,
        topics: parts.iter().map(topic).collect(),
        ..Default::default()
    }
}

/// Returns a sessionless fetch that waits for the first byte.
pub(crate) fn long_poll(max_wait_ms: i32, parts: &[Part]) -> FetchRequest {
    FetchRequest { max_wait_ms, min_bytes: 1, ..fetch(parts) }
}

/// Returns a fetch that identifies the topic by id.
fn by_id(id: Uuid, part: Part) -> FetchRequest {
    let mut request = fetch(&[part]);
    request.topics[0].topic_id = id;
    request.topics[0].topic.clear();
    request
}

pub(crate) fn read(data: &PartitionData) -> Vec<String> {
    values(data.records.as_ref().unwrap().as_bytes().unwrap())
}

fn one(client: &mut Client, request: &FetchRequest) -> PartitionData {
    client.call(12, request).responses[0].partitions[0].clone()
}

#[test]
fn a_waiting_fetch_wakes_when_something_is_produced() {
    let server = Server::with("num.network.threads=2").with_topic("t", 2);
    let (mut consumer, mut producer) = (server.client(), server.client());
    for n in 0..10 {
        let wanted = [part("t", 0, 0), part("t", 1, n)];
        let id = consumer.send(12, &long_poll(LONG_WAIT_MS, &wanted[1..]));
        std::thread::sleep(Duration::from_millis(20));
        producer.append("t", 1, batch(&[&format!("v{n}")]));
        let (correlation_id, response) = consumer.receive::<FetchRequest>(12);
        assert_eq!(correlation_id, id);
        assert_eq!(read(&response.responses[0].partitions[0]), [format!("v{n}")]);
    }
}

#[test]
fn a_waiting_fetch_returns_after_max_wait() {
    let server = Server::start().with_topic("t", 1);
    let (mut consumer, mut producer) = (server.client(), server.client());
    let begun = Instant::now();
    let response = one(&mut consumer, &long_poll(250, &[part("t", 0, 0)]));
    let took = begun.elapsed();
    assert_eq!((response.error_code, response.high_watermark, read(&response).len()), (0, 0, 0));
    assert!(took >= Duration::from_millis(245), "{took:?}");
    // Less than `min_bytes` arrives, so the response waits for `max_wait_ms`.
    let patient = FetchRequest { max_wait_ms: 400, min_bytes: 5_000, ..fetch(&[part("t", 0, 0)]) };
    producer.append("t", 0, batch(&["little"]));
    let begun = Instant::now();
    consumer.send(12, &patient);
    let (_, response) = consumer.receive::<FetchRequest>(12);
    assert!(begun.elapsed() >= Duration::from_millis(350), "{:?}", begun.elapsed());
    assert_eq!(read(&response.responses[0].partitions[0]), ["little"]);
    // `min_bytes` is reached in two appends.
    consumer.send(12, &FetchRequest { max_wait_ms: LONG_WAIT_MS, ..patient });
    std::thread::sleep(Duration::from_millis(30));
    producer.append("t", 0, large(2_000, Compression::None));
    producer.append("t", 0, large(4_000, Compression::None));
    let (_, response) = consumer.receive::<FetchRequest>(12);
    assert_eq!(response.responses[0].partitions[0].high_watermark, 3);
}

#[test]
fn an_unknown_topic_does_not_end_a_fetch_early() {
    let server = Server::start().with_topic("t", 1);
    let mut client = server.client();
    let begun = Instant::now();
    let wanted = [part("gone", 0, 0), part("t", 0, 0)];
    let response = client.call(12, &long_poll(300, &wanted));
    assert!(begun.elapsed() >= Duration::from_millis(290), "a client would ask again at once, for ever");
    let gone = &response.responses.iter().find(|t| t.topic == "gone").unwrap().partitions[0];
    assert_eq!(gone.error_code, code(ErrorCode::UnknownTopicOrPartition));
    // A fetch of only unknown partitions does not wait.
    client.call(12, &long_poll(LONG_WAIT_MS, &wanted[..1]));
    // Deleting the topic completes the waiting fetch immediately.
    let id = client.send(12, &long_poll(LONG_WAIT_MS, &wanted[1..]));
    crate::topics::delete(&mut server.client(), "t");
    let (correlation_id, response) = client.receive::<FetchRequest>(12);
    assert_eq!(correlation_id, id);
    assert!(response.responses[0].partitions[0].error_code != 0);
}

#[test]
fn fetch_at_the_end_of_a_segment_does_not_wait_for_min_bytes() {
    let server = Server::start();
    server.topic("t", 1, &[("segment.bytes", "1048576")]);
    let mut client = server.client();
    client.append("t", 0, batch(&["first"]));
    for _ in 0..2 {
        client.append("t", 0, large(900_000, Compression::None));
    }
    let wanted = fetch(&[part("t", 0, 0)]);
    let response =
        one(&mut client, &FetchRequest { max_wait_ms: LONG_WAIT_MS, min_bytes: 1_500_000, ..wanted });
    assert_eq!((read(&response).len(), response.high_watermark), (2, 3));
}

#[test]
fn a_partition_gets_nothing_rather_than_a_part_of_its_first_batch() {
    let server = Server::start().with_topic("t", 2);
    let mut client = server.client();
    for index in 0..2 {
        client.append("t", index, large(10_000, Compression::None));
        client.append("t", index, large(10_000, Compression::None));
    }
    let wanted = [part("t", 0, 0), part("t", 1, 0)];
    let sizes = |client: &mut Client, request: &FetchRequest| -> Vec<usize> {
        let response = client.call(12, request);
        let parts = response.responses.iter().flat_map(|t| t.partitions.clone());
        parts.map(|p| read(&p).len()).collect()
    };
    assert_eq!(sizes(&mut client, &fetch(&wanted)), [2, 2]);
    // The first batch of the response is always returned.
    for max_bytes in [0, 1, 5_000] {
        assert_eq!(sizes(&mut client, &FetchRequest { max_bytes, ..fetch(&wanted) }), [1, 0], "{max_bytes}");
    }
    let mut narrow = wanted;
    narrow[0].1.partition_max_bytes = 5;
    for (max_bytes, second) in [(15_000, 0), (20_000, 0), (20_150, 1), (40_000, 2)] {
        let request = FetchRequest { max_bytes, ..fetch(&narrow) };
        assert_eq!(sizes(&mut client, &request), [1, second], "{max_bytes}");
    }
    narrow[1].1.partition_max_bytes = 5;
    assert_eq!(sizes(&mut client, &fetch(&narrow)), [1, 0]);
}

#[test]
fn invalid_offsets_and_epochs_have_their_errors() {
    let server = Server::start().with_topic("t", 1);
    let mut client = server.client();
    client.append("t", 0, batch(&["a", "b"]));
    let mut error = |fetch_offset, current_leader_epoch| {
        let (topic, part) = part("t", 0, fetch_offset);
        one(&mut client, &fetch(&[(topic, FetchPartition { current_leader_epoch, ..part })])).error_code
    };
    assert_eq!(error(0, -1), 0);
    assert_eq!(error(2, 0), 0, "the end");
    assert_eq!(error(3, -1), code(ErrorCode::OffsetOutOfRange));
    assert_eq!(error(-1, -1), code(ErrorCode::OffsetOutOfRange));
    assert_eq!(error(0, 1), code(ErrorCode::UnknownLeaderEpoch));
    // A restart bumps the leader epoch, so the old one is fenced.
    let server = server.restart();
    let mut client = server.client();
    let (topic, wanted) = part("t", 0, 0);
    let stale = fetch(&[(topic, FetchPartition { current_leader_epoch: 0, ..wanted })]);
    for version in 9..=12 {
        let response = client.call(version, &stale);
        assert_eq!(response.responses[0].partitions[0].error_code, code(ErrorCode::FencedLeaderEpoch));
    }
}

#[test]
fn every_version_reads_the_same() {
    let server = Server::start();
    let id = server.topic("t", 1, &[]);
    let mut client = server.client();
    client.append("t", 0, batch(&["a", "b"]));
    for version in 4..=12 {
        let response = client.call(version, &fetch(&[part("t", 0, 1)]));
        assert_eq!(read(&response.responses[0].partitions[0]), ["a", "b"], "version {version}");
    }
    for version in 13..=17 {
        let response = client.call(version, &by_id(id, part("t", 0, 0)));
        assert_eq!(read(&response.responses[0].partitions[0]), ["a", "b"], "version {version}");
        let response = client.call(version, &by_id(Uuid::from_u128(9), part("t", 0, 0)));
        let refused = &response.responses[0].partitions[0];
        assert_eq!(refused.error_code, code(ErrorCode::UnknownTopicId));
        // Empty, whereas a successful `read_uncommitted` fetch has null.
        assert!(refused.aborted_transactions.as_ref().is_some_and(Vec::is_empty));
    }
    let committed = FetchRequest { isolation_level: 1, ..fetch(&[part("t", 0, 0)]) };
    let response = one(&mut client, &committed);
    assert_eq!((response.last_stable_offset, response.aborted_transactions), (2, Some(vec![])));
}
