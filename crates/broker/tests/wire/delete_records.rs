//! Deleting records from the start of a log, by DeleteRecords and by retention.

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::DeleteRecordsRequest;
use ottla_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use ottla_records::Compression;

use crate::fetch::{fetch, part, read};
use crate::offsets::moment;
use crate::support::{Client, Server, batch, batch_at, code, large, wait_until};

/// Deletes the records before `offset`. Returns the error code and the low watermark.
pub(crate) fn delete(client: &mut Client, topic: &str, partition_index: i32, offset: i64) -> (i16, i64) {
    let partitions = vec![DeleteRecordsPartition { partition_index, offset }];
    let topics = vec![DeleteRecordsTopic { name: topic.into(), partitions }];
    let response = client.call(2, &DeleteRecordsRequest { topics, timeout_ms: 60_000 });
    let actual = &response.topics[0].partitions[0];
    (actual.error_code, actual.low_watermark)
}

fn earliest(client: &mut Client, topic: &str) -> i64 {
    client.call(5, &moment(topic, 0, -2)).topics[0].partitions[0].offset
}

#[test]
fn a_deletion_without_followers_needs_no_timeout() {
    let server = Server::start().with_topic("t", 1);
    let mut client = server.client();
    for offset in 1..=5 {
        client.append("t", 0, batch(&["x"]));
        let partitions = vec![DeleteRecordsPartition { partition_index: 0, offset }];
        let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions }];
        let response = client.call(2, &DeleteRecordsRequest { topics, timeout_ms: 0 });
        let actual = &response.topics[0].partitions[0];
        assert_eq!((actual.error_code, actual.low_watermark), (0, offset));
    }
}

#[test]
fn records_are_deleted_up_to_an_offset() {
    let server = Server::start();
    server.topic("t", 1, &[]);
    server.topic("compact", 1, &[("cleanup.policy", "compact")]);
    let mut client = server.client();
    for _ in 0..5 {
        client.append("t", 0, batch(&["x", "y"]));
    }
    assert_eq!(delete(&mut client, "t", 0, 3), (0, 3));
    assert_eq!(earliest(&mut client, "t"), 3);
    let checkpoint = std::fs::read_to_string(server.path().join("log-start-offset-checkpoint"));
    assert!(
        checkpoint.unwrap().starts_with("0\n2\nt 0 3\n#checksum "),
        "it is checkpointed before the response"
    );
    assert_eq!(delete(&mut client, "t", 0, 1), (0, 3), "deleted already");
    let below = client.call(12, &fetch(&[part("t", 0, 2)])).responses[0].partitions[0].clone();
    assert_eq!(below.error_code, code(ErrorCode::OffsetOutOfRange));
    let rest = client.call(12, &fetch(&[part("t", 0, 3)])).responses[0].partitions[0].clone();
    assert_eq!(
        (rest.log_start_offset, read(&rest).len()),
        (3, 8),
        "whole batches, from the one with the offset on"
    );
    assert_eq!(delete(&mut client, "t", 0, 11), (code(ErrorCode::OffsetOutOfRange), -1));
    assert_eq!(delete(&mut client, "t", 0, -2), (code(ErrorCode::OffsetOutOfRange), -1));
    assert_eq!(delete(&mut client, "t", 7, 0), (code(ErrorCode::UnknownTopicOrPartition), -1));
    assert_eq!(delete(&mut client, "compact", 0, 0), (code(ErrorCode::PolicyViolation), -1));
    crate::offsets::find_group(&mut client, "g");
    let internal = delete(&mut client, "__consumer_offsets", 0, 0);
    assert_eq!(internal, (code(ErrorCode::InvalidTopicException), -1));
    assert_eq!(delete(&mut client, "__transaction_state", 0, 0).0, code(ErrorCode::UnknownTopicOrPartition));
    assert_eq!(delete(&mut client, "t", 0, -1), (0, 10), "all there is");
    assert_eq!(client.append("t", 0, batch(&["next"])), 10);
    let server = server.restart();
    assert_eq!(earliest(&mut server.client(), "t"), 10, "it stays deleted");
}

#[test]
fn retention_takes_old_segments() {
    let server = Server::with("log.retention.check.interval.ms=50\nlog.segment.delete.delay.ms=0");
    server.topic("old", 1, &[("retention.ms", "1000")]);
    server.topic("big", 1, &[("retention.bytes", "1500000"), ("segment.bytes", "1048576")]);
    let mut client = server.client();
    client.append("old", 0, batch_at(1_000, &["long ago"]));
    for _ in 0..4 {
        client.append("big", 0, large(900_000, Compression::None));
    }
    wait_until("both are trimmed", || earliest(&mut client, "old") == 1 && earliest(&mut client, "big") >= 2);
    assert_eq!(earliest(&mut client, "big"), 2, "no more than is over the limit");
    assert_eq!(client.append("old", 0, batch(&["new"])), 1);
}
