//! A topic ID that is unknown during authorization must not reach the handler, which might resolve it a
//! moment later.

use super::*;

const KNOWN: Uuid = Uuid::from_u128(1);
const UNKNOWN: Uuid = Uuid::from_u128(3);
const ALL: i8 = 2;

/// Requests both IDs with full access to the known topic. The handler sees only that one, and the other gets
/// UNKNOWN_TOPIC_ID.
macro_rules! error_result {
    ($name:ident, $version:expr, |$topic_id:ident| $topic:expr, |$both:ident| $request:expr,
     |$context:ident| $topics:expr, |$response:ident| $denial:expr) => {
        #[test]
        fn $name() {
            let $both = [KNOWN, UNKNOWN].map(|$topic_id| $topic).to_vec();
            let entries =
                [(ALLOW, "alice", ALL, "t"), (ALLOW, "alice", ALL, "group:g"), (ALLOW, "alice", ALL, "id:x")];
            let mut handled = Vec::new();
            let $response = authorize_request($version, &$request, &entries, |$context| {
                handled.extend($topics.iter().map(|topic| topic.topic_id));
                Default::default()
            })
            .unwrap();
            assert_eq!(handled, [KNOWN]);
            assert_eq!($denial, (UNKNOWN, ErrorCode::UnknownTopicId.code()));
        }
    };
}

fn one<T: Default>() -> Vec<T> {
    vec![T::default()]
}

error_result!(
    produce,
    13,
    |topic_id| TopicProduceData { topic_id, partition_data: one(), ..Default::default() },
    |topic_data| ProduceRequest { acks: 1, topic_data, ..Default::default() },
    |context| context.topic_data,
    |denial| (denial.responses[0].topic_id, denial.responses[0].partition_responses[0].error_code)
);
error_result!(
    fetch,
    13,
    |topic_id| fetch_request::FetchTopic { topic_id, partitions: one(), ..Default::default() },
    |topics| FetchRequest { topics, ..Default::default() },
    |context| context.topics,
    |denial| (denial.responses[0].topic_id, denial.responses[0].partitions[0].error_code)
);
error_result!(
    metadata,
    12,
    |topic_id| MetadataRequestTopic { topic_id, name: None },
    |topics| MetadataRequest { topics: Some(topics), ..Default::default() },
    |context| context.topics.unwrap(),
    |denial| (denial.topics[0].topic_id, denial.topics[0].error_code)
);
error_result!(
    delete_topics,
    6,
    |topic_id| delete_topics_request::DeleteTopicState { topic_id, name: None },
    |topics| DeleteTopicsRequest { topics, ..Default::default() },
    |context| context.topics,
    |denial| (denial.responses[0].topic_id, denial.responses[0].error_code)
);
error_result!(
    offset_commit,
    10,
    |topic_id| offset_commit_request::OffsetCommitRequestTopic {
        topic_id,
        partitions: one(),
        ..Default::default()
    },
    |topics| OffsetCommitRequest { group_id: "g".into(), topics, ..Default::default() },
    |context| context.topics,
    |denial| (denial.topics[0].topic_id, denial.topics[0].partitions[0].error_code)
);
error_result!(
    txn_offset_commit,
    6,
    |topic_id| txn_offset_commit_request::TxnOffsetCommitRequestTopic {
        topic_id,
        partitions: one(),
        ..Default::default()
    },
    |topics| TxnOffsetCommitRequest {
        transactional_id: "x".into(),
        group_id: "g".into(),
        topics,
        ..Default::default()
    },
    |context| context.topics,
    |denial| (denial.topics[0].topic_id, denial.topics[0].partitions[0].error_code)
);
error_result!(
    share_acknowledge,
    1,
    |topic_id| share_acknowledge_request::AcknowledgeTopic { topic_id, partitions: one() },
    |topics| ShareAcknowledgeRequest { group_id: Some("g".into()), topics, ..Default::default() },
    |context| context.topics,
    |denial| (denial.responses[0].topic_id, denial.responses[0].partitions[0].error_code)
);

#[test]
fn offset_fetch() {
    use offset_fetch_request::{OffsetFetchRequestGroup as Group, OffsetFetchRequestTopics as Topic};
    let topic = |topic_id| Topic { topic_id, partition_indexes: vec![0], ..Default::default() };
    let group = Group {
        group_id: "g".into(),
        topics: Some(vec![topic(KNOWN), topic(UNKNOWN)]),
        ..Default::default()
    };
    let request = OffsetFetchRequest { groups: vec![group], ..Default::default() };
    let response = authorize_request(10, &request, &rights(READ, READ), |context| {
        assert_eq!(context.groups[0].topics, Some(vec![topic(KNOWN)]));
        let group =
            offset_fetch_response::OffsetFetchResponseGroup { group_id: "g".into(), ..Default::default() };
        OffsetFetchResponse { groups: vec![group], ..Default::default() }
    });
    let denial = &response.unwrap().groups[0].topics[0];
    assert_eq!(
        (denial.topic_id, denial.partitions[0].error_code),
        (UNKNOWN, ErrorCode::UnknownTopicId.code())
    );
}
