//! Per-API authorization tests.

use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::messages::*;
use ottla_protocol::wire::{Message, Records};
use ottla_protocol::{APIS, ErrorCode};

use super::*;
use crate::authorizer::test_access as access;

mod imports;
mod produce_cache;
mod shares;
mod streams;
mod unknown_ids;

const ALLOW: i8 = 3;
const READ: i8 = 3;
const WRITE: i8 = 4;
const DELETE: i8 = 6;
const DESCRIBE: i8 = 8;

/// Returns ACLs that allow Alice one operation on group `g` and one on topic `t`.
fn rights(in_group: i8, with_topic: i8) -> [(i8, &'static str, i8, &'static str); 2] {
    [(ALLOW, "alice", in_group, "group:g"), (ALLOW, "alice", with_topic, "t")]
}

/// Topics `t` and `u` exist, and the ID of a mirror's topic is known.
struct Two;

impl Topics for Two {
    fn name(&self, id: Uuid) -> Option<String> {
        [(1, "t"), (2, "u"), (imports::MIRROR_ID, imports::MIRROR)]
            .into_iter()
            .find(|(number, _)| Uuid::from_u128(*number) == id)
            .map(|(_, name)| name.to_owned())
    }

    fn exists(&self, name: &str) -> bool {
        matches!(name, "t" | "u")
    }

    fn are_made_on_demand(&self) -> bool {
        true
    }
}

/// Authorizes a request from Alice, passes the allowed part to `handler`, and returns the final response.
fn authorize_request<R: Request>(
    version: i16,
    request: &R,
    entries: &[(i8, &str, i8, &str)],
    handler: impl FnOnce(R) -> R::Response,
) -> Option<R::Response> {
    let mut body = Vec::new();
    request.encode(&mut body, version).unwrap();
    let topics: Arc<dyn Topics> = Arc::new(Two);
    let api = ApiKey::from_i16(R::KEY).unwrap();
    let context = RequestContext { api, version, body: &body, listener: Listener::Broker, topics: &topics };
    let handled = |body: &[u8]| encoded(&handler(R::decode(body, version).unwrap()), version).unwrap();
    let response = match authorize(context, &access("alice", entries)).unwrap() {
        AuthorizationResult::Allowed => handled(&body),
        AuthorizationResult::Changed(body) => handled(&body),
        AuthorizationResult::Partly(changed, filter) => {
            filter(handled(&changed.unwrap_or(body.clone())).into(), &*topics).unwrap()
        }
        AuthorizationResult::Denied(response) => response,
        AuthorizationResult::Closed => return None,
    };
    Some(R::Response::decode(&response, version).unwrap())
}

fn produce(acks: i16, topics: &[&str], attributes: u8) -> ProduceRequest {
    let mut records = vec![0; 61];
    records[22] = attributes;
    let topic = |name: &&str| TopicProduceData {
        name: (*name).to_owned(),
        partition_data: vec![PartitionProduceData {
            index: 0,
            records: Some(Records::Bytes(records.clone().into())),
        }],
        ..Default::default()
    };
    ProduceRequest { acks, topic_data: topics.iter().map(topic).collect(), ..Default::default() }
}

/// A handler that accepts every partition.
fn taken(request: ProduceRequest) -> ProduceResponse {
    let topic = |topic: TopicProduceData| produce_response::TopicProduceResponse {
        name: topic.name,
        partition_responses: vec![produce_response::PartitionProduceResponse::default()],
        ..Default::default()
    };
    ProduceResponse { responses: request.topic_data.into_iter().map(topic).collect(), ..Default::default() }
}

#[test]
fn produce_is_denied_per_topic() {
    let codes = |request: &ProduceRequest| {
        let response = authorize_request(9, request, &[(ALLOW, "alice", WRITE, "t")], taken)?;
        let topics = response.responses.into_iter();
        Some(topics.map(|topic| (topic.name, topic.partition_responses[0].error_code)).collect::<Vec<_>>())
    };
    let (t, u) = ("t".to_owned(), "u".to_owned());
    assert_eq!(codes(&produce(1, &["t"], 0)), Some(vec![(t.clone(), 0)]));
    assert_eq!(codes(&produce(1, &["u", "t"], 0)), Some(vec![(t.clone(), 0), (u.clone(), 29)]));
    assert_eq!(codes(&produce(1, &["u"], 0)), Some(vec![(u, 29)]));
    assert_eq!(codes(&produce(0, &["u", "t"], 0)), None, "who wants no answer is disconnected");
    assert_eq!(codes(&produce(1, &["t"], 0x10)), Some(vec![(t, 53)]), "a transaction needs an id of its own");
    let import = produce(i16::from_be_bytes(*b"OI"), &["t"], 0x10);
    assert_eq!(codes(&import), Some(vec![("t".to_owned(), 0)]), "an import's command is not a batch");
}

#[test]
fn consumer_fetch_is_sessionless_and_requires_read() {
    let topic = |name: &str| fetch_request::FetchTopic {
        topic: name.to_owned(),
        partitions: vec![fetch_request::FetchPartition::default()],
        ..Default::default()
    };
    let fetch = |epoch, names: &[&str]| FetchRequest {
        session_epoch: epoch,
        topics: names.iter().map(|name| topic(name)).collect(),
        ..Default::default()
    };
    let entries = [(ALLOW, "alice", READ, "t")];
    let response = authorize_request(12, &fetch(0, &["t", "u"]), &entries, |request| {
        assert_eq!((request.session_id, request.session_epoch, request.topics.len()), (0, -1, 1));
        FetchResponse::default()
    });
    let denied = &response.unwrap().responses[0];
    assert_eq!((denied.topic.as_str(), denied.partitions[0].error_code), ("u", 29));
    let response = authorize_request(12, &fetch(3, &[]), &entries, |_| panic!("the handler must not run"));
    assert_eq!(response.unwrap().error_code, ErrorCode::FetchSessionIdNotFound.code());
    let replica = FetchRequest { replica_id: 2, ..fetch(0, &["t"]) };
    let response = authorize_request(12, &replica, &entries, |_| panic!("no broker"));
    assert_eq!(response.unwrap().responses[0].partitions[0].error_code, 29);
}

#[test]
fn metadata_requires_describe() {
    let entries = [(ALLOW, "alice", READ, "t"), (ALLOW, "alice", READ, "new")];
    let authorize_request = |names: Option<&[&str]>| {
        let topic =
            |name: &&str| MetadataRequestTopic { name: Some((*name).to_owned()), ..Default::default() };
        let topics = names.map(|names| names.iter().map(topic).collect());
        let request = MetadataRequest { topics, allow_auto_topic_creation: true, ..Default::default() };
        let response = super::tests::authorize_request(9, &request, &entries, |request| {
            let all = || vec!["t".to_owned(), "u".to_owned()];
            let names = request
                .topics
                .map_or_else(all, |topics| topics.into_iter().filter_map(|it| it.name).collect());
            assert!(!names.contains(&"new".to_owned()), "it must not come into being");
            let topic = |name| MetadataResponseTopic { name: Some(name), ..Default::default() };
            MetadataResponse { topics: names.into_iter().map(topic).collect(), ..Default::default() }
        });
        let topics = response.unwrap().topics.into_iter();
        topics.map(|topic| (topic.name.unwrap(), topic.error_code)).collect::<Vec<_>>()
    };
    let summary = |name: &str, code| (name.to_owned(), code);
    assert_eq!(authorize_request(None), [summary("t", 0)], "others are left out in silence");
    assert_eq!(authorize_request(Some(&["u", "t"])), [summary("t", 0), summary("u", 29)]);
    assert_eq!(
        authorize_request(Some(&["new", "nothing"])),
        [summary("new", 29), summary("nothing", 29)],
        "whether it exists or not"
    );
}

#[test]
fn metadata_by_id_is_authorized_by_the_id_and_ignores_the_name() {
    let authorize_request = |name: Option<&str>, id| {
        let topic_id = Uuid::from_u128(id);
        let topic = MetadataRequestTopic { name: name.map(str::to_owned), topic_id };
        let request = MetadataRequest { topics: Some(vec![topic]), ..Default::default() };
        let response = authorize_request(12, &request, &[(ALLOW, "alice", READ, "t")], |request| {
            let topic = |topic: MetadataRequestTopic| MetadataResponseTopic {
                name: Two.name(topic.topic_id),
                ..Default::default()
            };
            let topics = request.topics.into_iter().flatten().map(topic).collect();
            MetadataResponse { topics, ..Default::default() }
        });
        response.unwrap().topics.into_iter().map(|topic| (topic.name, topic.error_code)).collect::<Vec<_>>()
    };
    for name in [None, Some(""), Some("t"), Some("u")] {
        assert_eq!(authorize_request(name, 1), [(Some("t".to_owned()), 0)], "{name:?}");
        assert_eq!(authorize_request(name, 2), [(None, 29)], "{name:?}");
    }
}

#[test]
fn topics_are_created_one_by_one() {
    let topic = |name: &str| CreatableTopic { name: name.to_owned(), ..Default::default() };
    let request = CreateTopicsRequest { topics: vec![topic("a-1"), topic("b")], ..Default::default() };
    let create = 5;
    let response = authorize_request(7, &request, &[(ALLOW, "alice", create, "a-~")], |request| {
        assert_eq!(request.topics.len(), 1);
        let result =
            create_topics_response::CreatableTopicResult { name: "a-1".to_owned(), ..Default::default() };
        CreateTopicsResponse { topics: vec![result], ..Default::default() }
    });
    let topics = response.unwrap().topics;
    assert_eq!((topics[0].error_code, topics[0].topic_config_error_code), (0, 29));
    assert_eq!(
        (topics[1].error_code, topics[1].error_message.as_deref()),
        (29, Some("Authorization failed."))
    );
}

#[test]
fn consumer_heartbeat_requires_describe_on_topics() {
    let entries = [(ALLOW, "alice", READ, "group:g"), (ALLOW, "alice", READ, "t")];
    // Regex subscriptions are filtered by DESCRIBE later, where the pattern is resolved.
    let join = |group_id: &str, names: &[&str], pattern: &str| {
        let request = ConsumerGroupHeartbeatRequest {
            group_id: group_id.to_owned(),
            subscribed_topic_names: Some(names.iter().map(|&name| name.to_owned()).collect()),
            subscribed_topic_regex: Some(pattern.to_owned()),
            ..Default::default()
        };
        authorize_request(1, &request, &entries, |_| ConsumerGroupHeartbeatResponse::default())
            .unwrap()
            .error_code
    };
    assert_eq!((join("g", &["t"], ""), join("h", &["t"], "")), (0, 30));
    assert_eq!((join("g", &["t", "u"], ""), join("g", &[], ".*")), (29, 0));
}

/// Sends an empty request of every API with no ACLs. An API may pass only if it is on the explicit list,
/// because it is harmless or the request names nothing to deny.
#[test]
fn every_api_denies_by_default() {
    let no_acls = access("alice", &[]);
    let topics: Arc<dyn Topics> = Arc::new(Two);
    // All zeros decode as any request: no topics, no groups, empty names.
    let body = [0; 256];
    let passes = |listener| {
        let allowed = APIS.iter().filter(|api| {
            (api.min_version..=api.max_version).filter(|_| api.on(listener)).any(|version| {
                let context =
                    RequestContext { api: api.key, version, body: &body, listener, topics: &topics };
                matches!(authorize(context, &no_acls), Ok(AuthorizationResult::Allowed))
            })
        });
        allowed.map(|api| api.name).collect::<Vec<_>>()
    };
    assert_eq!(passes(Listener::Broker), OF_BROKERS);
    assert_eq!(passes(Listener::Controller), OF_CONTROLLERS);
}

const OF_BROKERS: &[&str] = &[
    "Produce",
    "ListOffsets",
    "SaslHandshake",
    "ApiVersions",
    "DeleteTopics",
    "DeleteRecords",
    "OffsetForLeaderEpoch",
    "DescribeConfigs",
    "AlterConfigs",
    "SaslAuthenticate",
    "CreatePartitions",
    "CreateDelegationToken",
    "RenewDelegationToken",
    "ExpireDelegationToken",
    "DeleteGroups",
    "IncrementalAlterConfigs",
    "GetTelemetrySubscriptions",
    "PushTelemetry",
];
const OF_CONTROLLERS: &[&str] = &[
    "SaslHandshake",
    "ApiVersions",
    "DeleteTopics",
    "DescribeConfigs",
    "AlterConfigs",
    "SaslAuthenticate",
    "CreatePartitions",
    "CreateDelegationToken",
    "RenewDelegationToken",
    "ExpireDelegationToken",
    "IncrementalAlterConfigs",
];

/// The Java client treats a response that omits a partition as a server error.
#[test]
fn denied_reassignment_has_an_error_per_partition() {
    use alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic};
    let partitions = [4, 7].map(|partition_index| ReassignablePartition { partition_index, replicas: None });
    let topic = ReassignableTopic { name: "t".to_owned(), partitions: partitions.into() };
    let request = AlterPartitionReassignmentsRequest { topics: vec![topic], ..Default::default() };
    let response = authorize_request(1, &request, &[], |_| panic!("it is denied")).unwrap();
    let summary = "Request AlterPartitionReassignments needs ALTER permission.";
    assert_eq!((response.error_code, response.error_message.as_deref()), (CLUSTER_DENIED, Some(summary)));
    let denial = response.responses[0].partitions.iter().map(|it| (it.partition_index, it.error_code));
    assert_eq!(denial.collect::<Vec<_>>(), [(4, CLUSTER_DENIED), (7, CLUSTER_DENIED)]);
}
