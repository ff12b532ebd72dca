//! A consumer against a scripted broker that leads a topic and coordinates a group.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use crate::script::{frame, leading, listen, supporting};
use ottla_client::{Cluster, ConsumedOffsets, Consumer, Polled, Properties, Start, TopicPartition};
use ottla_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use ottla_protocol::messages::find_coordinator_response::Coordinator;
use ottla_protocol::messages::join_group_response::JoinGroupResponseMember;
use ottla_protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use ottla_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use ottla_protocol::messages::*;
use ottla_protocol::wire::{Message, Records};
use ottla_protocol::{ApiKey, ErrorCode};
use ottla_records::{BatchBuilder, NewRecord};
use parking_lot::Mutex;

/// The log start offset. The log has ten records.
const BEGIN: i64 = 100;
const END: i64 = 110;

#[derive(Default)]
struct BrokerState {
    fetches: u32,
    joins: u32,
    is_rebalance_due: bool,
    commits: Vec<(i32, i64)>,
    left: bool,
    /// Whether a batch with a wrong CRC follows the records.
    is_corrupt: bool,
}

fn batch() -> Vec<u8> {
    let mut builder = BatchBuilder::new(BEGIN);
    for offset in BEGIN..END {
        builder.append(&NewRecord::new(1, None, Some(offset.to_string().as_bytes())));
    }
    builder.build()
}

async fn broker() -> (Cluster, Arc<Mutex<BrokerState>>) {
    use ApiKey::*;
    let apis = [
        ApiVersions,
        Metadata,
        Fetch,
        ListOffsets,
        FindCoordinator,
        JoinGroup,
        SyncGroup,
        Heartbeat,
        OffsetFetch,
        OffsetCommit,
        LeaveGroup,
    ];
    let (port, state) = (Arc::new(AtomicU32::new(0)), Arc::<Mutex<BrokerState>>::default());
    let (own, log) = (port.clone(), state.clone());
    let id = uuid::Uuid::from_u128(7);
    let listening = listen(move |head, body| {
        let mut state = log.lock();
        let port = own.load(Ordering::SeqCst) as i32;
        let v = head.version;
        Some(vec![match head.api {
            ApiVersions => frame(head, &supporting(&apis)),
            Metadata => frame(head, &leading(id, port)),
            ListOffsets => {
                let request = ListOffsetsRequest::decode(body, v).unwrap();
                let latest = request.topics[0].partitions[0].timestamp == -1;
                let offset = if latest { END } else { BEGIN };
                let partition = ListOffsetsPartitionResponse { offset, ..Default::default() };
                let topic = ListOffsetsTopicResponse { name: "t".into(), partitions: vec![partition] };
                frame(head, &ListOffsetsResponse { topics: vec![topic], ..Default::default() })
            }
            Fetch => {
                state.fetches += 1;
                let request = FetchRequest::decode(body, v).unwrap();
                let mut data = PartitionData::default();
                match request.topics.first().map(|topic| topic.partitions[0].fetch_offset) {
                    Some(BEGIN..END) if state.is_corrupt => {
                        let mut corrupt = BatchBuilder::new(END);
                        corrupt.append(&NewRecord::new(1, None, Some(b"lost")));
                        let mut bytes = [batch(), corrupt.build()].concat();
                        *bytes.last_mut().unwrap() ^= 1;
                        data.records = Some(Records::Bytes(bytes.into()));
                    }
                    Some(BEGIN..END) => data.records = Some(Records::Bytes(batch().into())),
                    Some(END) | None => {}
                    Some(_) => data.error_code = ErrorCode::OffsetOutOfRange.code(),
                }
                if data.records.is_none() && data.error_code == 0 {
                    std::thread::sleep(Duration::from_millis(20));
                }
                let topic =
                    FetchableTopicResponse { topic_id: id, partitions: vec![data], ..Default::default() };
                frame(head, &FetchResponse { responses: vec![topic], ..Default::default() })
            }
            FindCoordinator => {
                let coordinator = Coordinator {
                    key: "g".into(),
                    node_id: 1,
                    host: "127.0.0.1".into(),
                    port,
                    ..Default::default()
                };
                frame(
                    head,
                    &FindCoordinatorResponse { coordinators: vec![coordinator], ..Default::default() },
                )
            }
            JoinGroup => {
                let request = JoinGroupRequest::decode(body, v).unwrap();
                let member_id = "m-1".to_owned();
                if request.member_id.is_empty() {
                    let error_code = ErrorCode::MemberIdRequired.code();
                    frame(head, &JoinGroupResponse { error_code, member_id, ..Default::default() })
                } else {
                    state.joins += 1;
                    let protocol = &request.protocols[0];
                    let member = JoinGroupResponseMember {
                        member_id: member_id.clone(),
                        metadata: protocol.metadata.clone(),
                        ..Default::default()
                    };
                    let response = JoinGroupResponse {
                        generation_id: state.joins as i32,
                        protocol_type: Some("consumer".into()),
                        protocol_name: Some(protocol.name.clone()),
                        leader: member_id.clone(),
                        member_id,
                        members: vec![member],
                        ..Default::default()
                    };
                    frame(head, &response)
                }
            }
            SyncGroup => {
                let request = SyncGroupRequest::decode(body, v).unwrap();
                let assignment = request.assignments[0].assignment.clone();
                frame(head, &SyncGroupResponse { assignment, ..Default::default() })
            }
            Heartbeat => {
                let is_due = std::mem::take(&mut state.is_rebalance_due);
                let code = if is_due { ErrorCode::RebalanceInProgress } else { ErrorCode::None };
                frame(head, &HeartbeatResponse { error_code: code.code(), ..Default::default() })
            }
            OffsetFetch => {
                let partition = OffsetFetchResponsePartitions { committed_offset: 105, ..Default::default() };
                let topic = OffsetFetchResponseTopics {
                    name: "t".into(),
                    partitions: vec![partition],
                    ..Default::default()
                };
                let group = OffsetFetchResponseGroup {
                    group_id: "g".into(),
                    topics: vec![topic],
                    ..Default::default()
                };
                frame(head, &OffsetFetchResponse { groups: vec![group], ..Default::default() })
            }
            OffsetCommit => {
                let request = OffsetCommitRequest::decode(body, v).unwrap();
                let offset = request.topics[0].partitions[0].committed_offset;
                state.commits.push((request.generation_id_or_member_epoch, offset));
                frame(head, &OffsetCommitResponse::default())
            }
            LeaveGroup => {
                state.left = true;
                frame(head, &LeaveGroupResponse::default())
            }
            _ => return None,
        }])
    })
    .await;
    port.store(listening.into(), Ordering::SeqCst);
    (Cluster::connect(&format!("127.0.0.1:{listening}"), &Properties::new()).await.unwrap(), state)
}

/// Polls until records arrive and returns their offsets.
async fn offsets(consumer: &mut Consumer) -> Vec<i64> {
    loop {
        if let Polled::Records(mut fetched) = consumer.poll(Duration::from_secs(60)).await.unwrap() {
            let mut offsets = Vec::new();
            let end = fetched.for_each(|record| {
                assert_eq!(record.record.value, Some(record.record.offset.to_string().as_bytes()));
                offsets.push(record.record.offset);
                Ok::<(), ()>(())
            });
            end.unwrap().unwrap();
            return offsets;
        }
    }
}

#[tokio::test]
async fn an_assigned_partition_is_read_sought_and_reset() {
    let (cluster, _) = broker().await;
    let properties = Properties::new().with("auto.offset.reset", "earliest");
    let mut consumer = Consumer::new(cluster, &properties).unwrap();
    let partition = TopicPartition::new("t", 0);
    consumer.assign(vec![(partition.clone(), Start::Earliest)]).await.unwrap();
    assert_eq!(offsets(&mut consumer).await, (BEGIN..END).collect::<Vec<_>>());
    assert_eq!(consumer.position(&partition), Some(END));
    consumer.seek(&partition, Start::Offset(107)).unwrap();
    assert_eq!(offsets(&mut consumer).await, [107, 108, 109]);
    // An out-of-range offset resets to the log start, as configured.
    consumer.seek(&partition, Start::Offset(3)).unwrap();
    assert_eq!(offsets(&mut consumer).await[0], BEGIN);
    assert!(matches!(consumer.poll(Duration::from_millis(50)).await.unwrap(), Polled::Idle));
    let ends = consumer.end_offsets(std::slice::from_ref(&partition)).await.unwrap();
    assert_eq!(ends[&partition], END);
}

#[tokio::test]
async fn a_cancelled_poll_skips_no_records() {
    let (cluster, state) = broker().await;
    let mut consumer = Consumer::new(cluster, &Properties::new()).unwrap();
    let partition = TopicPartition::new("t", 0);
    consumer.assign(vec![(partition.clone(), Start::Offset(BEGIN))]).await.unwrap();
    // The second fetch is sent only after a poll has taken the records of the first.
    while state.lock().fetches < 2 {
        tokio::select! {
            biased;
            polled = consumer.poll(Duration::from_secs(600)) => panic!("{polled:?}"),
            () = std::future::ready(()) => tokio::time::sleep(Duration::from_millis(1)).await,
        }
    }
    assert_eq!(consumer.position(&partition), Some(BEGIN));
    assert_eq!(offsets(&mut consumer).await, (BEGIN..END).collect::<Vec<_>>());
}

#[tokio::test]
async fn rewound_records_are_not_committed_and_are_redelivered() {
    let (cluster, state) = broker().await;
    let mut consumer = Consumer::new(cluster, &Properties::new().with("group.id", "g")).unwrap();
    consumer.subscribe(&["t"]).unwrap();
    let mut fetched = loop {
        if let Polled::Records(fetched) = consumer.poll(Duration::from_secs(60)).await.unwrap() {
            break fetched;
        }
    };
    let mut seen = ConsumedOffsets::default();
    let end = fetched.for_each(|record| {
        seen.note(record);
        if record.record.offset == 106 { Err(()) } else { Ok(()) }
    });
    assert_eq!(end.unwrap(), Err(()), "in the middle of five");
    consumer.rewind(&fetched, &seen).unwrap();
    consumer.commit().await.unwrap();
    assert_eq!(state.lock().commits, [(1, 107)]);
    assert_eq!(offsets(&mut consumer).await, [107, 108, 109]);
    // No record was processed.
    consumer.rewind(&fetched, &ConsumedOffsets::default()).unwrap();
    assert_eq!(consumer.position(&TopicPartition::new("t", 0)), Some(105));
    consumer.close().await.unwrap();
}

#[tokio::test]
async fn nothing_is_committed_beyond_a_corrupt_batch() {
    let (cluster, state) = broker().await;
    state.lock().is_corrupt = true;
    let mut consumer = Consumer::new(cluster, &Properties::new().with("group.id", "g")).unwrap();
    consumer.subscribe(&["t"]).unwrap();
    let mut fetched = loop {
        if let Polled::Records(fetched) = consumer.poll(Duration::from_secs(60)).await.unwrap() {
            break fetched;
        }
    };
    assert!(fetched.for_each(|_| Ok::<(), ()>(())).is_err());
    assert_eq!(consumer.position(&TopicPartition::new("t", 0)), Some(END));
    consumer.close().await.unwrap();
    assert_eq!(state.lock().commits.last(), Some(&(1, END)));
}

#[tokio::test]
async fn a_member_joins_reads_from_its_offset_rebalances_and_leaves() {
    let (cluster, state) = broker().await;
    let properties = Properties::new().with("group.id", "g").with("heartbeat.interval.ms", "50");
    let mut consumer = Consumer::new(cluster, &properties).unwrap();
    consumer.subscribe(&["t"]).unwrap();
    let partition = || vec![TopicPartition::new("t", 0)];
    match consumer.poll(Duration::from_secs(60)).await.unwrap() {
        Polled::Assigned(partitions) => assert_eq!(partitions, partition()),
        other => panic!("{other:?}"),
    }
    assert_eq!((consumer.member_id(), consumer.generation()), ("m-1", 1));
    assert_eq!(offsets(&mut consumer).await, [105, 106, 107, 108, 109]);
    // The next heartbeat starts a rebalance: the consumer commits, then revokes all partitions.
    state.lock().is_rebalance_due = true;
    let revoked = loop {
        match consumer.poll(Duration::from_secs(60)).await.unwrap() {
            Polled::Revoked(partitions) => break partitions,
            Polled::Idle => {}
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(revoked, partition());
    assert_eq!(state.lock().commits, [(1, END)]);
    assert!(matches!(consumer.poll(Duration::from_secs(60)).await.unwrap(), Polled::Assigned(_)));
    assert_eq!(consumer.generation(), 2);
    assert_eq!(offsets(&mut consumer).await[0], 105);
    consumer.close().await.unwrap();
    let state = state.lock();
    assert_eq!((state.joins, state.left, state.commits.last()), (2, true, Some(&(2, END))));
}
