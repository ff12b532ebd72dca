//! Tests of producer retries, ordering and sequence numbers against a scripted leader.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use crate::script::{frame, leading, listen, supporting};
use ottla_client::{Cluster, Producer, ProducerError, Properties, ToSend};
use ottla_protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use ottla_protocol::messages::{
    InitProducerIdRequest, InitProducerIdResponse, ProduceRequest, ProduceResponse,
};
use ottla_protocol::wire::Message;
use ottla_protocol::{ApiKey, ErrorCode};
use ottla_records::Batch;
use parking_lot::Mutex;

/// The leader's reaction to a request: an error code, or a disconnect before or after the batch is written.
#[derive(Clone, Copy, PartialEq)]
enum Then {
    Code(ErrorCode),
    Loses,
    Writes,
}

/// A batch as the leader saw it: epoch, first sequence, values.
type Seen = (i16, i32, Vec<String>);

async fn leader(then: &'static [Then]) -> (Cluster, Arc<Mutex<Vec<Seen>>>) {
    leader_known_after(0, then).await
}

/// The first Metadata responses advertise an address that refuses connections.
async fn leader_known_after(wrong_answers: u32, then: &'static [Then]) -> (Cluster, Arc<Mutex<Vec<Seen>>>) {
    let told = AtomicU32::new(0);
    let seen: Arc<Mutex<Vec<Seen>>> = Arc::default();
    let (port, log) = (Arc::new(AtomicU32::new(0)), seen.clone());
    let own = port.clone();
    let listening = listen(move |head, body| {
        let apis = [ApiKey::ApiVersions, ApiKey::Metadata, ApiKey::InitProducerId, ApiKey::Produce];
        match head.api {
            ApiKey::ApiVersions => Some(vec![frame(head, &supporting(&apis))]),
            ApiKey::Metadata => {
                let is_known = told.fetch_add(1, Ordering::SeqCst) >= wrong_answers;
                let port = if is_known { own.load(Ordering::SeqCst) as i32 } else { 1 };
                Some(vec![frame(head, &leading(uuid::Uuid::from_u128(7), port))])
            }
            ApiKey::InitProducerId => {
                let request = InitProducerIdRequest::decode(body, head.version).unwrap();
                assert_eq!((request.transactional_id, request.producer_id), (None, -1));
                let response =
                    InitProducerIdResponse { producer_id: 77, producer_epoch: 0, ..Default::default() };
                Some(vec![frame(head, &response)])
            }
            ApiKey::Produce => {
                let request = ProduceRequest::decode(body, head.version).unwrap();
                let topic = &request.topic_data[0];
                assert_eq!(topic.topic_id, uuid::Uuid::from_u128(7));
                let records = topic.partition_data[0].records.as_ref().unwrap();
                let bytes = records.as_bytes().unwrap();
                let batch = Batch::parse(bytes).unwrap();
                batch.verify().unwrap();
                assert_eq!(batch.producer_id, 77);
                let text = |value: &[u8]| String::from_utf8(value.to_vec()).unwrap();
                let values = batch.plain_records().unwrap().map(|r| text(r.unwrap().value.unwrap()));
                let mut log = log.lock();
                let what = then.get(log.len()).copied().unwrap_or(Then::Writes);
                log.push((batch.producer_epoch, batch.base_sequence, values.collect()));
                let error_code = match what {
                    Then::Loses => return None,
                    Then::Writes => 0,
                    Then::Code(code) => code.code(),
                };
                let partition =
                    PartitionProduceResponse { error_code, base_offset: 40, ..Default::default() };
                let topic = TopicProduceResponse {
                    topic_id: topic.topic_id,
                    partition_responses: vec![partition],
                    ..Default::default()
                };
                Some(vec![frame(head, &ProduceResponse { responses: vec![topic], ..Default::default() })])
            }
            _ => None,
        }
    })
    .await;
    port.store(listening.into(), Ordering::SeqCst);
    let properties = Properties::new();
    (Cluster::connect(&format!("127.0.0.1:{listening}"), &properties).await.unwrap(), seen)
}

/// The timeouts with which a test tries in turn. On a busy machine, a short one may expire before the first response.
const TIMEOUTS_MS: [u32; 3] = [1_000, 5_000, 60_000];

fn quick() -> Properties {
    Properties::new().with("retry.backoff.ms", "5").with("linger.ms", "1")
}

fn record(value: &str) -> ToSend<'_> {
    ToSend { topic: "t", value: Some(value.as_bytes()), ..Default::default() }
}

#[tokio::test]
async fn a_batch_is_sent_again_under_its_sequence() {
    let lost = &[
        Then::Loses,
        Then::Code(ErrorCode::NotLeaderOrFollower),
        Then::Code(ErrorCode::DuplicateSequenceNumber),
    ];
    let (cluster, seen) = leader(lost).await;
    let producer = Producer::new(cluster, &quick()).await.unwrap();
    let first = producer.send(&record("a")).await.unwrap();
    producer.send(&record("b")).await.unwrap();
    // The first attempt wrote the batch, and the broker no longer knows its offset.
    assert_eq!(first.await.unwrap().offset, -1);
    let next = producer.send(&record("c")).await.unwrap();
    assert_eq!(next.await.unwrap().offset, 40);
    let both = || vec!["a".to_owned(), "b".to_owned()];
    let expected = [(0, 0, both()), (0, 0, both()), (0, 0, both()), (0, 2, vec!["c".to_owned()])];
    assert_eq!(*seen.lock(), expected);
    assert_eq!(producer.stats().delivered, 3);
}

#[tokio::test]
async fn a_batch_that_is_refused_leaves_no_gap_in_the_sequences() {
    let (cluster, seen) = leader(&[Then::Writes, Then::Code(ErrorCode::InvalidRecord), Then::Writes]).await;
    let producer = Producer::new(cluster, &quick()).await.unwrap();
    producer.send(&record("a")).await.unwrap().await.unwrap();
    let error = producer.send(&record("b")).await.unwrap().await.unwrap_err();
    assert_eq!(error.code(), Some(ErrorCode::InvalidRecord));
    producer.send(&record("c")).await.unwrap().await.unwrap();
    let sequences: Vec<(i16, i32)> =
        seen.lock().iter().map(|(epoch, sequence, _)| (*epoch, *sequence)).collect();
    assert_eq!(sequences, [(0, 0), (0, 1), (1, 0)], "a new epoch begins at 0");
}

#[tokio::test]
async fn out_of_order_sequence_bumps_the_epoch() {
    let (cluster, seen) = leader(&[Then::Writes, Then::Code(ErrorCode::OutOfOrderSequenceNumber)]).await;
    let producer = Producer::new(cluster, &quick()).await.unwrap();
    producer.send(&record("a")).await.unwrap().await.unwrap();
    producer.send(&record("b")).await.unwrap().await.unwrap();
    let sequences: Vec<(i16, i32)> =
        seen.lock().iter().map(|(epoch, sequence, _)| (*epoch, *sequence)).collect();
    assert_eq!(sequences, [(0, 0), (0, 1), (1, 0)]);
}

#[tokio::test]
async fn batch_expires_after_the_delivery_timeout() {
    const NEVER: Then = Then::Code(ErrorCode::NotEnoughReplicas);
    let mut last = String::new();
    for timeout in TIMEOUTS_MS {
        let (cluster, seen) = leader(&[NEVER; 20_000]).await;
        let properties = quick()
            .with("delivery.timeout.ms", &timeout.to_string())
            .with("request.timeout.ms", &(timeout - 100).to_string());
        let producer = Producer::new(cluster, &properties).await.unwrap();
        let error = producer.send(&record("a")).await.unwrap().await.unwrap_err();
        assert!(matches!(error, ProducerError::Expired { records: 1, .. }), "{error}");
        let (text, attempts) = (error.to_string(), seen.lock().len());
        assert!(text.starts_with("Expiring 1 record(s) for t-0:"), "{text}");
        if attempts > 2 && text.ends_with("Last: NOT_ENOUGH_REPLICAS") {
            return;
        }
        last = format!("after {attempts} attempts: {text}");
    }
    panic!("the batch must be retried until it expires; {last}");
}

#[tokio::test]
async fn only_what_was_sent_counts_as_a_retry() {
    let (cluster, seen) = leader_known_after(8, &[]).await;
    let properties = quick().with("retries", "1").with("reconnect.backoff.ms", "1");
    let producer = Producer::new(cluster, &properties).await.unwrap();
    assert_eq!(producer.send(&record("a")).await.unwrap().await.unwrap().offset, 40);
    assert_eq!(seen.lock().len(), 1);
}

#[tokio::test]
async fn close_flushes_buffered_records() {
    let (cluster, seen) = leader(&[]).await;
    let properties = Properties::new().with("linger.ms", "600000").with("delivery.timeout.ms", "1200000");
    let producer = Producer::new(cluster, &properties).await.unwrap();
    let sent = producer.send(&record("a")).await.unwrap();
    assert!(sent.poll_now().is_none(), "it lingers");
    producer.close(Duration::from_secs(60)).await;
    assert_eq!(sent.await.unwrap().offset, 40);
    assert_eq!(seen.lock().len(), 1);
}

#[tokio::test]
async fn records_that_cannot_be_sent_are_refused_at_once() {
    let (cluster, _) = leader(&[]).await;
    let producer = Producer::new(cluster, &quick()).await.unwrap();
    let large = "x".repeat(2 << 20);
    let error = producer.send(&record(&large)).await.unwrap_err();
    assert!(matches!(error, ProducerError::TooLarge { max: 1_048_576, .. }), "{error}");
    let mut text = String::new();
    for timeout in TIMEOUTS_MS {
        let properties = quick().with("max.block.ms", &timeout.to_string());
        let producer = Producer::new(leader(&[]).await.0, &properties).await.unwrap();
        text = producer.send(&ToSend { partition: Some(9), ..record("a") }).await.unwrap_err().to_string();
        if text
            == format!(
                "Partition 9 of topic t with partition count 1 is not present in metadata after {timeout} ms."
            )
        {
            return;
        }
    }
    panic!("the error must name the partition and the timeout: {text}");
}

#[tokio::test]
async fn a_batch_that_is_too_large_is_split_until_a_single_record_is() {
    const LARGE: Then = Then::Code(ErrorCode::MessageTooLarge);
    let (cluster, seen) = leader(&[LARGE, Then::Writes, LARGE, LARGE]).await;
    let properties = quick()
        .with("linger.ms", "60000")
        .with("delivery.timeout.ms", "120000")
        .with("max.in.flight.requests.per.connection", "1");
    let producer = Producer::new(cluster, &properties).await.unwrap();
    let mut sent = Vec::new();
    for value in ["a", "b", "c", "d"] {
        sent.push(producer.send(&record(value)).await.unwrap());
    }
    producer.flush().await;
    let results: Vec<_> =
        sent.iter().map(|it| it.poll_now().unwrap().map(|it| it.offset).map_err(|it| it.code())).collect();
    assert_eq!(results, [Ok(40), Ok(41), Err(Some(ErrorCode::MessageTooLarge)), Ok(40)]);
    let batches: Vec<_> =
        seen.lock().iter().map(|(epoch, sequence, values)| (*epoch, *sequence, values.concat())).collect();
    let expected = [(0, 0, "abcd"), (0, 0, "ab"), (0, 2, "cd"), (0, 2, "c"), (1, 0, "d")];
    assert_eq!(batches, expected.map(|(epoch, sequence, values)| (epoch, sequence, values.to_owned())));
}
