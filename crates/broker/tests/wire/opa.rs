//! The Open Policy Agent authorizer, against a server that the test can hold and make fail.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;

use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::{
    ConsumerGroupHeartbeatRequest, CreateAclsRequest, CreateTopicsRequest, DefaultPrincipalData,
    DescribeTopicPartitionsRequest, EnvelopeRequest, FindCoordinatorRequest, ListTransactionsRequest,
    MetadataRequest, ProduceRequest, ShareFetchRequest, StreamsGroupHeartbeatRequest, create_topics_request,
    share_fetch_request, streams_group_heartbeat_request as streams,
};
use ottla_protocol::wire::Message;
use ottla_protocol::{ApiKey, ErrorCode};
use parking_lot::{Condvar, Mutex};
use serde_json::Value;

use crate::authentication::{any_acl, bob_may_read, logged_in, server};
use crate::dead_letters::{Member, NODE, set};
use crate::fetch::{fetch, part, read};
use crate::metrics::metrics;
use crate::offsets::{find_group, offset_at};
use crate::support::{Client, Server, batch, code, decode, frame, produce, wait_until};

const DENIED: i16 = ErrorCode::TopicAuthorizationFailed as i16;
/// Every check must then be made for the request that needs it.
const NO_CACHE: &str = "opa.authorizer.cache.expire.after.seconds=0\n";

/// Allows everything, except on the cluster and on names that contain `secret`.
#[derive(Default)]
struct Mock {
    state: Mutex<State>,
    released: Condvar,
}

#[derive(Default)]
struct State {
    inputs: Vec<Value>,
    is_held: bool,
    allows_cluster: bool,
    /// A status and a body in place of the decision. Status 0 closes the connection.
    garbage: Option<(u16, &'static str)>,
}

impl Mock {
    fn serve(&self, stream: TcpStream) -> Option<()> {
        let mut reader = BufReader::new(stream);
        loop {
            let mut length = 0;
            loop {
                let mut line = String::new();
                reader.read_line(&mut line).ok().filter(|read| *read > 0)?;
                match line.to_lowercase().strip_prefix("content-length:") {
                    Some(number) => length = number.trim().parse().ok()?,
                    None if line == "\r\n" => break,
                    None => {}
                }
            }
            let mut body = vec![0; length];
            reader.read_exact(&mut body).ok()?;
            let input = serde_json::from_slice::<Value>(&body).ok()?["input"].take();
            let resource = input["action"]["resourcePattern"].clone();
            let mut state = self.state.lock();
            state.inputs.push(input);
            self.released.wait_while(&mut state, |state| state.is_held);
            let is_allowed = (state.allows_cluster || resource["resourceType"] != "CLUSTER")
                && !resource["name"].as_str()?.contains("secret");
            let decision = if is_allowed { r#"{"result":true}"# } else { r#"{"result":false}"# };
            let (status, body) = Some(state.garbage.unwrap_or((200, decision))).filter(|it| it.0 != 0)?;
            drop(state);
            let response = format!("HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n{body}", body.len());
            reader.get_mut().write_all(response.as_bytes()).ok()?;
        }
    }

    fn hold(&self, is_held: bool) {
        self.state.lock().is_held = is_held;
        self.released.notify_all();
    }

    fn queries(&self) -> usize {
        self.state.lock().inputs.len()
    }
}

/// Starts a node with the topics `open` and `secret`. Returns it with its OPA and Ann's connection. `ANONYMOUS` is a super
/// user.
fn start(more: &str) -> (Server, Arc<Mock>, Client) {
    let (listener, mock) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::new(Mock::default()));
    let (address, shared) = (listener.local_addr().unwrap(), mock.clone());
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let mock = shared.clone();
            std::thread::spawn(move || mock.serve(stream));
        }
    });
    let server = server(&format!(
        "authorizer.class.name=org.openpolicyagent.kafka.OpaAuthorizer\nopa.authorizer.url=http://{address}/allow\n\
         super.users=User:ANONYMOUS\nallow.everyone.if.no.acl.found=true\nnum.network.threads=1\n{more}"
    ));
    let server = server.with_topic("open", 1).with_topic("secret", 1);
    let ann = logged_in(&server).0;
    (server, mock, ann)
}

fn write(client: &mut Client, topic: &str) -> i16 {
    client.produce(topic, 0, batch(&["a"])).error_code
}

fn all_topics() -> MetadataRequest {
    MetadataRequest { topics: None, include_topic_authorized_operations: true, ..Default::default() }
}

#[test]
fn the_policy_decides_and_its_decisions_are_cached() {
    let (server, opa, mut ann) = start("");
    assert_eq!(opa.queries(), 0, "super users are not looked up");
    for _ in 0..3 {
        assert_eq!((write(&mut ann, "open"), write(&mut ann, "secret")), (0, DENIED));
    }
    assert_eq!((opa.queries(), offset_at(&mut server.client(), "secret", 0, -1)), (2, 0));
    let input = opa.state.lock().inputs[0].clone();
    let context = &input["requestContext"];
    assert_eq!(input["action"]["operation"], "WRITE");
    assert_eq!(context["principal"]["name"], "ann");
    assert_eq!(context["clientAddress"], "/127.0.0.1");
    assert_eq!(context["listenerName"], "LOGIN");
    assert_eq!(context["securityProtocol"], "SASL_PLAINTEXT");
    assert_eq!(context["header"]["name"]["clientId"], "test");
    assert_eq!(metrics(&server)["ottla_opa_queries_total{result=\"denied\"}"], 1.0);
    let remote = "192.0.2.1".parse().unwrap();
    assert!(server.node.restricts_host(Some("ann"), remote) && !server.node.restricts_host(None, remote));
}

#[test]
fn a_conditional_append_needs_a_decision_on_the_cluster() {
    for (allows_cluster, expected) in [(true, 0), (false, ErrorCode::InvalidRecord.code())] {
        let (_server, opa, mut ann) = start("");
        opa.state.lock().allows_cluster = allows_cluster;
        assert_eq!(
            ann.produce("open", 0, crate::conditional_appends::conditional(0, -1)).error_code,
            expected
        );
    }
}

#[test]
fn a_waiting_request_has_no_effect_keeps_its_order_and_delays_no_other_connection() {
    let (server, opa, mut ann) = start("");
    server.topic("known", 1, &[]);
    assert_eq!(write(&mut ann, "known"), 0);
    opa.hold(true);
    ann.send(11, &produce("open", 0, 0, batch(&["first"])));
    let second = ann.send(11, &produce("known", 0, -1, batch(&["second"])));
    let third = ann.send(11, &produce("open", 0, -1, batch(&["third"])));
    wait_until("the query arrives", || opa.queries() == 2);
    // The node has one network thread.
    let mut admin = server.client();
    let ends = [offset_at(&mut admin, "open", 0, -1), offset_at(&mut admin, "known", 0, -1)];
    opa.hold(false);
    assert_eq!(ends, [0, 1]);
    assert_eq!([second, third], [(); 2].map(|()| ann.receive::<ProduceRequest>(11).0));
    let fetched = ann.call(12, &fetch(&[part("open", 0, 0)]));
    assert_eq!(read(&fetched.responses[0].partitions[0]), ["first", "third"]);
}

#[test]
fn a_failure_denies_and_is_not_cached() {
    let (server, opa, mut ann) = start("");
    let has_notice = || server.node.status().notices.iter().any(|it| it.contains("Open Policy Agent"));
    for garbage in
        [(0, ""), (200, "<html>"), (200, ""), (200, r#"{"result":"yes"}"#), (500, r#"{"result":true}"#)]
    {
        opa.state.lock().garbage = Some(garbage);
        assert_eq!(write(&mut ann, "open"), DENIED, "{garbage:?}");
        assert!(ann.call(12, &all_topics()).topics.is_empty() && has_notice(), "{garbage:?}");
    }
    opa.state.lock().garbage = None;
    assert_eq!(ann.append("open", 0, batch(&["a"])), 0);
    assert!(!has_notice());
}

#[test]
fn a_silent_server_gets_a_bounded_number_of_queries() {
    let (_server, opa, mut ann) = start("");
    opa.hold(true);
    let topic = |n| MetadataRequestTopic { name: Some(format!("t{n}")), ..Default::default() };
    let topics = Some((0..1000).map(topic).collect());
    let response = ann.call(12, &MetadataRequest { topics, ..Default::default() });
    assert_eq!(response.topics.iter().filter(|topic| topic.error_code == DENIED).count(), 1000);
    assert!(opa.queries() <= 8, "{}", opa.queries());
    opa.hold(false);
    assert_eq!(write(&mut ann, "open"), 0);
}

#[test]
fn allow_on_error_applies_only_without_a_response_from_opa() {
    let (_server, opa, mut ann) = start("opa.authorizer.allow.on.error=true");
    for (garbage, expected) in [(Some((0, "")), 0), (Some((500, "{}")), DENIED), (None, DENIED)] {
        opa.state.lock().garbage = garbage;
        assert_eq!(write(&mut ann, "secret"), expected, "{garbage:?}");
    }
}

#[test]
fn listings_show_only_what_the_policy_allows() {
    let settings = "transaction.state.log.num.partitions=1\ntransaction.state.log.replication.factor=1\n\
                    transaction.state.log.min.isr=1";
    let (server, _opa, mut ann) = start(&format!("{NO_CACHE}{settings}"));
    server.topic("a-secret", 1, &[]);
    let listed = ann.call(12, &all_topics()).topics;
    let listed: Vec<_> =
        listed.iter().map(|it| (it.name.as_deref(), it.topic_authorized_operations)).collect();
    assert_eq!(listed, [(Some("open"), 0b1101_1111_1000)]);
    let page =
        ann.call(0, &DescribeTopicPartitionsRequest { response_partition_limit: 1, ..Default::default() });
    assert_eq!(
        (page.topics.len(), page.topics[0].name.as_deref(), page.next_cursor.is_none()),
        (1, Some("open"), true)
    );

    let mut admin = server.client();
    let find = FindCoordinatorRequest { key: "tx".into(), key_type: 1, ..Default::default() };
    wait_until("the coordinator is found", || admin.call(3, &find).error_code == 0);
    for id in ["tx", "tx-secret"] {
        crate::transactions::init(&mut admin, id);
    }
    let pattern = Some("tx.*".to_owned());
    let list = ListTransactionsRequest {
        duration_filter: -1,
        transactional_id_pattern: pattern,
        ..Default::default()
    };
    let listed = ann.call(2, &list).transaction_states;
    assert_eq!(listed.iter().map(|it| &*it.transactional_id).collect::<Vec<_>>(), ["tx"]);
}

#[test]
fn a_regex_subscription_gets_only_what_the_policy_allows() {
    let (server, _opa, mut ann) = start(NO_CACHE);
    let id = server.topic("r-open", 1, &[]);
    server.topic("r-secret", 1, &[]);
    find_group(&mut ann, "g");
    let mut request = ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_regex: Some("r-.*".into()),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let mut assigned = Vec::new();
    wait_until("the member has an assignment", || {
        let response = ann.call(1, &request);
        assert_eq!(response.error_code, 0, "{response:?}");
        request.member_epoch = response.member_epoch;
        assigned.extend(response.assignment.iter().flat_map(|it| &it.topic_partitions).map(|it| it.topic_id));
        !assigned.is_empty()
    });
    assert_eq!(assigned, [id]);
}

#[test]
fn the_topics_of_a_share_session_are_authorized_at_every_fetch() {
    let (server, _opa, mut ann) = start(&format!("{NO_CACHE}{NODE}"));
    set(&server, &[("share.auto.offset.reset", "earliest")]);
    let ids = ["t", "t-secret"].map(|name| server.topic(name, 1, &[]));
    Member::join(&server, "t", ids[0]);
    let mut epochs = 0..;
    let mut fetch = |named: &[uuid::Uuid]| {
        let topic = |id: &uuid::Uuid| share_fetch_request::FetchTopic {
            topic_id: *id,
            partitions: vec![Default::default()],
        };
        let request = ShareFetchRequest {
            group_id: Some("g".into()),
            member_id: Some("member".into()),
            share_session_epoch: epochs.next().unwrap(),
            max_wait_ms: 20,
            max_bytes: 1 << 20,
            max_records: 100,
            topics: named.iter().map(topic).collect(),
            ..Default::default()
        };
        let topics = ann.call(1, &request).responses;
        let denied = topics.iter().filter(|topic| topic.partitions[0].error_code == DENIED);
        assert_eq!(denied.map(|topic| topic.topic_id).collect::<Vec<_>>(), [ids[1]]);
        topics.iter().any(|topic| !topic.partitions[0].acquired_records.is_empty())
    };
    fetch(&ids);
    server.client().append("t", 0, batch(&["a"]));
    wait_until("a fetch that names no topic gets the record", || fetch(&[]));
}

#[test]
fn a_streams_member_creates_the_internal_topics_that_the_policy_allows() {
    let (server, _opa, mut ann) = start(NO_CACHE);
    find_group(&mut ann, "g");
    let subtopology = streams::Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["open".into()],
        state_changelog_topics: vec![streams::TopicInfo { name: "g-changelog".into(), ..Default::default() }],
        ..Default::default()
    };
    let request = StreamsGroupHeartbeatRequest {
        group_id: "g".into(),
        member_id: "m".into(),
        rebalance_timeout_ms: 60_000,
        process_id: Some("p".into()),
        topology: Some(streams::Topology { epoch: 0, subtopologies: vec![subtopology] }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        ..Default::default()
    };
    wait_until("the changelog exists", || {
        let response = ann.call(0, &request);
        assert!(
            response.error_code == 0 && !format!("{response:?}").contains("Unauthorized"),
            "{response:?}"
        );
        server
            .client()
            .call(12, &all_topics())
            .topics
            .iter()
            .any(|it| it.name.as_deref() == Some("g-changelog"))
    });
}

#[test]
fn a_forwarded_request_is_authorized_for_its_client_as_a_direct_one_is() {
    let (server, opa, mut ann) = start(NO_CACHE);
    let create = |names: [&str; 2]| {
        let topic = |name: &str| create_topics_request::CreatableTopic {
            name: name.into(),
            num_partitions: 1,
            replication_factor: 1,
            ..Default::default()
        };
        CreateTopicsRequest { topics: names.map(topic).into(), timeout_ms: 60_000, validate_only: false }
    };
    let direct = ann.call(7, &create(["a", "a-secret"]));
    let principal =
        DefaultPrincipalData { r#type: "User".into(), name: "ann".into(), token_authenticated: false };
    let envelope = EnvelopeRequest {
        request_data: frame(1, 7, &create(["b", "b-secret"]))[4..].to_vec().into(),
        request_principal: Some([vec![0, 0], principal.to_vec(0).unwrap()].concat().into()),
        client_host_address: vec![127, 0, 0, 1].into(),
    };
    let response = Client::connect(server.at("CONTROLLER")).call(0, &envelope).response_data.unwrap();
    for response in [direct, decode::<CreateTopicsRequest>(&response, 7).1] {
        let results: Vec<_> = response.topics.iter().map(|it| (it.error_code, it.num_partitions)).collect();
        assert_eq!(results, [(0, 1), (DENIED, -1)]);
    }
    assert_eq!(server.client().call(12, &all_topics()).topics.len(), 4);
    for context in opa.state.lock().inputs.iter().map(|input| &input["requestContext"]) {
        assert_eq!(context["listenerName"], "CONTROLLER");
        assert_eq!(context["principal"]["name"], "ann");
        assert_eq!(context["header"]["name"]["requestApiKey"], ApiKey::CreateTopics as i16);
    }
}

#[test]
fn acl_requests_are_authorized_and_then_fail() {
    let (_server, opa, mut ann) = start(NO_CACHE);
    for expected in [ErrorCode::ClusterAuthorizationFailed, ErrorCode::UnknownServerError] {
        assert_eq!(ann.call(3, &any_acl()).error_code, code(expected));
        let create = CreateAclsRequest { creations: vec![bob_may_read(2, "open")] };
        assert_eq!(ann.call(3, &create).results[0].error_code, code(expected));
        opa.state.lock().allows_cluster = true;
    }
}

#[cfg(feature = "schema-registry")]
#[test]
fn the_policy_decides_in_the_schema_registry() {
    let registry =
        "ottla.schema.registry.listener=127.0.0.1:0\nottla.schema.registry.security.listener.name=LOGIN";
    let (server, opa, _ann) = start(&format!("{NO_CACHE}{registry}"));
    let send = |request: &str, body: &str| {
        let (mut stream, mut response) =
            (TcpStream::connect(server.node.schema_registry_address().unwrap()).unwrap(), String::new());
        // The credentials are ann:a.
        let headers =
            "Host: a\r\nConnection: close\r\nContent-Type: application/json\r\nAuthorization: Basic YW5uOmE=";
        let text = format!("{request} HTTP/1.1\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        stream.write_all(text.as_bytes()).unwrap();
        stream.read_to_string(&mut response).unwrap();
        (response[9..12].parse::<u16>().unwrap(), response.split_once("\r\n\r\n").unwrap().1.to_owned())
    };
    let register =
        |subject: &str| send(&format!("POST /subjects/{subject}/versions"), r#"{"schema":"\"long\""}"#).0;
    wait_until("a schema is registered", || register("open-value") == 200);
    assert_eq!([register("secret-value"), register("shared")], [403, 403]);
    opa.state.lock().allows_cluster = true;
    assert_eq!(register("shared"), 200);
    opa.state.lock().allows_cluster = false;
    assert_eq!(send("GET /subjects", ""), (200, r#"["open-value"]"#.to_owned()));
    assert_eq!(send("GET /schemas/ids/1", "").0, 200);
    opa.state.lock().garbage = Some((500, "{}"));
    assert_eq!(
        [register("open-key"), send("GET /schemas/ids/1", "").0, send("GET /subjects", "").0],
        [503; 3]
    );
    assert_eq!(metrics(&server)["ottla_schema_registry_requests_total{status=\"403\"}"], 2.0);
}
