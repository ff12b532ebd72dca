//! Requests that list a partition twice get one result for it. Also Produce requests that are rejected as a
//! whole.

use bytes::Bytes;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use ottla_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::produce_response::PartitionProduceResponse;
use ottla_protocol::messages::{AlterReplicaLogDirsRequest, DeleteRecordsRequest, ProduceRequest};
use ottla_records::clock::now_ms;
use ottla_records::{BatchBuilder, Compression, NewRecord};

use crate::fetch::{fetch, part, read};
use crate::offsets::{moment, offset_at};
use crate::support::{Client, Server, batch, code};
use crate::transactions::records;

/// A request that names these partitions of topics in this order.
fn produce(acks: i16, parts: Vec<(&str, i32, Vec<u8>)>) -> ProduceRequest {
    let mut topics: Vec<TopicProduceData> = Vec::new();
    for (topic, index, batch) in parts {
        let data = PartitionProduceData { index, records: Some(Bytes::from(batch).into()) };
        match topics.last_mut().filter(|last| last.name == topic) {
            Some(last) => last.partition_data.push(data),
            None => topics.push(TopicProduceData {
                name: topic.to_owned(),
                partition_data: vec![data],
                ..Default::default()
            }),
        }
    }
    ProduceRequest { acks, timeout_ms: 60_000, topic_data: topics, ..Default::default() }
}

fn partition_responses(
    client: &mut Client,
    request: &ProduceRequest,
) -> Vec<(String, PartitionProduceResponse)> {
    let topics = client.call(11, request).responses.into_iter();
    topics.flat_map(|t| t.partition_responses.into_iter().map(move |p| (t.name.clone(), p))).collect()
}

#[test]
fn duplicate_list_offsets_partition_gets_one_error() {
    let server = Server::start().with_topic("t", 2);
    let mut client = server.client();
    client.append("t", 1, batch(&["x"]));
    let mut twice = moment("t", 0, -1);
    let of = |index, timestamp| moment("t", index, timestamp).topics[0].partitions[0].clone();
    twice.topics[0].partitions.extend([of(1, -1), of(0, -2)]);
    twice.topics.extend(moment("u", 0, -1).topics);
    twice.topics.extend(moment("t", 0, 5).topics);
    let response = client.call(2, &twice);
    let actual: Vec<_> = response
        .topics
        .iter()
        .flat_map(|t| {
            t.partitions.iter().map(|p| (t.name.as_str(), p.partition_index, p.error_code, p.offset))
        })
        .collect();
    let (invalid, unknown) = (code(ErrorCode::InvalidRequest), code(ErrorCode::UnknownTopicOrPartition));
    assert_eq!(actual, [("t", 0, invalid, -1), ("t", 1, 0, 1), ("u", 0, unknown, -1)]);
}

#[test]
fn of_records_for_one_partition_the_last_are_taken() {
    let server = Server::start();
    server.topic("t", 2, &[]);
    server.topic("u", 1, &[]);
    let mut client = server.client();
    let parts = [("t", 0, "a"), ("t", 1, "b"), ("t", 0, "c"), ("u", 0, "d"), ("t", 1, "e")];
    let parts = parts.map(|(topic, index, value)| (topic, index, batch(&[value])));
    let actual = partition_responses(&mut client, &produce(1, parts.into()));
    let actual: Vec<_> =
        actual.iter().map(|(t, p)| (t.as_str(), p.index, p.error_code, p.base_offset)).collect();
    assert_eq!(actual, [("t", 0, 0, 0), ("t", 1, 0, 0), ("u", 0, 0, 0)]);
    // The same holds for sessionless fetches.
    let wanted = [part("t", 0, 9), part("t", 1, 0), part("u", 0, 0), part("t", 0, 0)];
    let response = client.call(12, &fetch(&wanted));
    let read = response.responses.iter().flat_map(|t| t.partitions.iter().map(read));
    assert_eq!(read.collect::<Vec<_>>(), [["c"], ["e"], ["d"]]);
}

#[test]
fn records_are_deleted_up_to_the_offset_that_is_named_last() {
    let server = Server::start();
    // With an empty cleanup policy, DeleteRecords is the only way to delete.
    server.topic("t", 2, &[("cleanup.policy", "")]);
    let mut client = server.client();
    client.append("t", 0, batch(&["a", "b", "c"]));
    let topic = |partitions: &[(i32, i64)]| DeleteRecordsTopic {
        name: "t".into(),
        partitions: partitions
            .iter()
            .map(|&(partition_index, offset)| DeleteRecordsPartition { partition_index, offset })
            .collect(),
    };
    let topics = vec![topic(&[(0, 3), (1, 0)]), topic(&[(0, 2)])];
    let response = client.call(2, &DeleteRecordsRequest { topics, timeout_ms: 60_000 });
    assert_eq!(response.topics.len(), 1);
    let actual =
        response.topics[0].partitions.iter().map(|p| (p.partition_index, p.error_code, p.low_watermark));
    assert_eq!(actual.collect::<Vec<_>>(), [(0, 0, 2), (1, 0, 0)]);
}

#[test]
fn duplicate_replica_move_gets_one_result() {
    let server = Server::start().with_topic("t", 2);
    let dir = |path: &str, partitions: &[i32]| AlterReplicaLogDir {
        path: path.into(),
        topics: vec![AlterReplicaLogDirTopic { name: "t".into(), partitions: partitions.into() }],
    };
    let dirs = vec![dir("/nowhere", &[0, 1, 0]), dir("/elsewhere", &[0])];
    let response = server.client().call(2, &AlterReplicaLogDirsRequest { dirs });
    assert_eq!(response.results.len(), 1);
    let actual = response.results[0].partitions.iter().map(|p| (p.partition_index, p.error_code));
    let error = code(ErrorCode::LogDirNotFound);
    assert_eq!(actual.collect::<Vec<_>>(), [(0, error), (1, error)]);
}

#[test]
fn a_part_that_may_not_be_written_keeps_the_whole_request_out() {
    let server = Server::start().with_topic("t", 3);
    let mut client = server.client();
    let of_transaction = |producer_id| records((producer_id, 0), 0, &["v"]);
    let without_id =
        || vec![("t", 0, batch(&["x"])), ("t", 1, of_transaction(5)), ("none", 0, batch(&["x"]))];
    let actual = partition_responses(&mut client, &produce(-1, without_id()));
    let error = code(ErrorCode::TransactionalIdAuthorizationFailed);
    let plain: Vec<_> =
        actual.iter().map(|(t, p)| (t.as_str(), p.index, p.error_code, p.base_offset)).collect();
    assert_eq!(plain, [("t", 0, error, -1), ("t", 1, error, -1), ("none", 0, error, -1)]);
    assert!(actual.iter().all(|(_, p)| p.error_message.is_none()));

    let mut two =
        produce(-1, vec![("t", 0, batch(&["x"])), ("t", 1, of_transaction(5)), ("t", 2, of_transaction(6))]);
    two.transactional_id = Some("tx".into());
    let actual = partition_responses(&mut client, &two);
    assert!(
        actual.len() == 3
            && actual.iter().all(|(_, p)| p.error_code == code(ErrorCode::InvalidProducerIdMapping))
    );
    let text = "Transactional records contained more than one producer ID";
    assert!(actual.iter().all(|(_, p)| p.error_message.as_deref() == Some(text)));

    client.send(11, &produce(0, without_id()));
    assert!(client.is_closed());
    let ends = [0, 1, 2].map(|index| offset_at(&mut server.client(), "t", index, -1));
    assert_eq!(ends, [0; 3], "nothing was written");
}

#[test]
fn produce_error_has_the_log_start_offset_and_names_the_partition() {
    let server = Server::start();
    server.topic("t", 1, &[("cleanup.policy", "compact,delete")]);
    let mut client = server.client();
    client.append("t", 0, batch(&["a", "b", "c"]));
    crate::delete_records::delete(&mut client, "t", 0, 2);
    let mut keyless = BatchBuilder::new(0).compression(Compression::Zstd, None);
    keyless.append(&NewRecord::new(now_ms(), None, Some(b"v")));
    let refused = client.produce("t", 0, keyless.build());
    assert_eq!((refused.error_code, refused.log_start_offset), (code(ErrorCode::InvalidRecord), 2));
    let text = "Compacted topic cannot accept message without key in topic partition t-0";
    assert_eq!(refused.record_errors[0].batch_index_error_message.as_deref(), Some(text));
    assert!(refused.error_message.unwrap().contains(text));
    // The error for a malformed batch carries no log start offset.
    assert_eq!(client.produce("t", 0, vec![]).log_start_offset, -1);
    let mut corrupt = batch(&["x"]);
    *corrupt.last_mut().unwrap() ^= 1;
    assert_eq!(client.produce("t", 0, corrupt).log_start_offset, -1);
}
