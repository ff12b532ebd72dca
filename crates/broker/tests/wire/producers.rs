//! Idempotent producers: duplicates get their original offset, and sequence gaps are rejected.

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::describe_producers_request::TopicRequest;
use ottla_protocol::messages::{DescribeProducersRequest, InitProducerIdRequest};
use ottla_records::clock::now_ms;
use ottla_records::{BatchBuilder, NewRecord};

use crate::support::{Client, Server, code};

pub(crate) fn numbered(producer: (i64, i16), sequence: i32, count: usize) -> Vec<u8> {
    let mut builder = BatchBuilder::new(0).producer(producer.0, producer.1, sequence);
    for n in 0..count {
        builder.append(&NewRecord::new(
            now_ms(),
            None,
            Some(format!("{}", sequence as usize + n).as_bytes()),
        ));
    }
    builder.build()
}

pub(crate) fn producer_id(client: &mut Client) -> i64 {
    let request = InitProducerIdRequest {
        transactional_id: None,
        transaction_timeout_ms: 1000,
        producer_id: -1,
        producer_epoch: -1,
        ..Default::default()
    };
    let response = client.call(4, &request);
    assert_eq!((response.error_code, response.producer_epoch), (0, 0));
    response.producer_id
}

#[test]
fn duplicates_and_gaps() {
    let server = Server::start().with_topic("t", 1);
    let mut client = server.client();
    let id = producer_id(&mut client);
    assert!(producer_id(&mut client) > id);
    for n in 0..5 {
        assert_eq!(client.append("t", 0, numbered((id, 0), n * 2, 2)), i64::from(n) * 2);
    }
    for n in 0..5 {
        let again = client.append("t", 0, numbered((id, 0), n * 2, 2));
        assert_eq!(again, i64::from(n) * 2, "a duplicate of one of the last five batches gets its offset");
    }
    let refused = |client: &mut Client, epoch, sequence, count, error: ErrorCode| {
        let response = client.produce("t", 0, numbered((id, epoch), sequence, count));
        assert_eq!((response.error_code, response.base_offset), (code(error), -1), "{epoch} {sequence}");
    };
    refused(&mut client, 0, 12, 1, ErrorCode::OutOfOrderSequenceNumber);
    refused(&mut client, 0, 8, 3, ErrorCode::OutOfOrderSequenceNumber);
    assert_eq!(client.append("t", 0, numbered((id, 0), 10, 1)), 10);
    refused(&mut client, 1, 5, 1, ErrorCode::OutOfOrderSequenceNumber);
    assert_eq!(client.append("t", 0, numbered((id, 1), 0, 1)), 11, "a new epoch begins at 0");
    refused(&mut client, 0, 11, 1, ErrorCode::InvalidProducerEpoch);
    let topic = |name: &str| TopicRequest { name: name.into(), partition_indexes: vec![0] };
    let requested = DescribeProducersRequest { topics: ["t", "none", "a/b"].map(topic).to_vec() };
    let actual = client.call(0, &requested).topics;
    let known = &actual[0].partitions[0].active_producers[0];
    assert_eq!((known.producer_id, known.producer_epoch, known.last_sequence), (id, 1, 0));
    assert_eq!(known.current_txn_start_offset, -1);
    assert_eq!(actual[1].partitions[0].error_code, code(ErrorCode::UnknownTopicOrPartition));
    assert_eq!(actual[2].partitions[0].error_code, code(ErrorCode::InvalidTopicException));
}

#[test]
fn producer_state_survives_a_restart() {
    let server = Server::start().with_topic("t", 1);
    let mut client = server.client();
    let id = producer_id(&mut client);
    client.append("t", 0, numbered((id, 0), 0, 3));
    client.append("t", 0, numbered((id, 0), 3, 1));
    let server = server.restart();
    let mut client = server.client();
    assert_eq!(client.append("t", 0, numbered((id, 0), 3, 1)), 3);
    assert_eq!(client.append("t", 0, numbered((id, 0), 4, 1)), 4);
    let response = client.produce("t", 0, numbered((id, 0), 9, 1));
    assert_eq!(response.error_code, code(ErrorCode::OutOfOrderSequenceNumber));
    assert!(producer_id(&mut client) > id, "no id is given twice");
}

#[test]
fn duplicates_also_wait_for_the_flush() {
    let server = Server::start();
    server.topic("t", 1, &[("flush.messages", "1")]);
    let mut client = server.client();
    let id = producer_id(&mut client);
    for n in 0..20 {
        assert_eq!(client.append("t", 0, numbered((id, 0), n, 1)), i64::from(n));
        assert_eq!(client.append("t", 0, numbered((id, 0), n, 1)), i64::from(n));
    }
}

#[test]
fn a_new_producers_batch_does_not_overtake_one_that_failed() {
    let server = Server::start();
    server.topic("full", 1, &[]);
    server.topic("corrupt", 1, &[]);
    server.topic("large", 1, &[("max.message.bytes", "100")]);
    let (mut client, producer) = (server.client(), (producer_id(&mut server.client()), 0));
    let mut corrupt = numbered(producer, 0, 2);
    *corrupt.last_mut().unwrap() ^= 1;
    let mut fails = |topic, batch, error| assert_eq!(client.produce(topic, 0, batch).error_code, code(error));
    fails("missing", numbered(producer, 0, 2), ErrorCode::UnknownTopicOrPartition);
    server.topic("missing", 1, &[]);
    fails("corrupt", corrupt, ErrorCode::CorruptMessage);
    fails("large", numbered(producer, 0, 9), ErrorCode::MessageTooLarge);
    server.node.simulate_full_disks(true);
    fails("full", numbered(producer, 0, 2), ErrorCode::KafkaStorageError);
    server.node.simulate_full_disks(false);
    for topic in ["full", "corrupt", "large", "missing"] {
        for client in [&mut client, &mut server.client()] {
            let overtaking = client.produce(topic, 0, numbered(producer, 2, 1));
            assert_eq!(overtaking.error_code, code(ErrorCode::NotEnoughReplicas), "{topic}");
        }
        assert_eq!(client.append(topic, 0, numbered(producer, 0, 2)), 0);
        assert_eq!(client.append(topic, 0, numbered(producer, 2, 1)), 2);
    }
    let other = (producer_id(&mut client), 0);
    assert_eq!(
        client.append("full", 0, numbered(other, 7, 1)),
        3,
        "its earlier records may have been deleted"
    );
}
