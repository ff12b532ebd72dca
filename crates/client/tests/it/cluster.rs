//! Tests of bootstrap failures, retries and routing against scripted listeners.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use crate::script::{frame, listen};
use ottla_client::{Cluster, ClusterError, CoordinatorKind, Properties, TopicPartition};
use ottla_protocol::frame::RequestHead;
use ottla_protocol::messages::api_versions_response::ApiVersion;
use ottla_protocol::messages::create_topics_response::CreatableTopicResult;
use ottla_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use ottla_protocol::messages::describe_quorum_response::{PartitionData, TopicData};
use ottla_protocol::messages::find_coordinator_response::Coordinator;
use ottla_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use ottla_protocol::messages::{
    ApiVersionsResponse, CreateTopicsRequest, CreateTopicsResponse, DescribeClusterResponse,
    DescribeQuorumRequest, DescribeQuorumResponse, FindCoordinatorResponse, HeartbeatRequest,
    HeartbeatResponse, InitProducerIdRequest, InitProducerIdResponse, MetadataResponse,
};
use ottla_protocol::{ApiKey, ErrorCode};

const BROKER: &[ApiKey] = &[
    ApiKey::ApiVersions,
    ApiKey::Metadata,
    ApiKey::CreateTopics,
    ApiKey::DescribeCluster,
    ApiKey::DescribeQuorum,
    ApiKey::FindCoordinator,
    ApiKey::Heartbeat,
    ApiKey::InitProducerId,
];

fn versions(apis: &[ApiKey]) -> ApiVersionsResponse {
    let api = |api: &ApiKey| ApiVersion {
        api_key: *api as i16,
        min_version: api.info().min_version,
        max_version: api.info().highest(false),
    };
    ApiVersionsResponse { api_keys: apis.iter().map(api).collect(), ..Default::default() }
}

fn brokers(ports: &[u16]) -> MetadataResponse {
    let broker = |(at, port): (usize, &u16)| MetadataResponseBroker {
        node_id: at as i32 + 1,
        host: "127.0.0.1".to_owned(),
        port: i32::from(*port),
        rack: None,
    };
    MetadataResponse {
        brokers: ports.iter().enumerate().map(broker).collect(),
        cluster_id: Some("a-cluster".to_owned()),
        controller_id: 1,
        ..Default::default()
    }
}

/// Starts a single-broker cluster that handles other requests with `more`.
async fn broker(
    more: impl Fn(&RequestHead<'_>, MetadataResponse) -> Option<Vec<Vec<u8>>> + Send + Sync + 'static,
) -> u16 {
    let port = Arc::new(AtomicU32::new(0));
    let own = port.clone();
    let listening = listen(move |head, _| {
        let this = brokers(&[own.load(Ordering::SeqCst) as u16]);
        match head.api {
            ApiKey::ApiVersions => Some(vec![frame(head, &versions(BROKER))]),
            _ => more(head, this),
        }
    })
    .await;
    port.store(listening.into(), Ordering::SeqCst);
    listening
}

/// Returns a port that refuses connections.
/// Returns a port that refuses connections. The socket keeps other tests from listening on it.
pub(crate) fn closed_port() -> (u16, tokio::net::TcpSocket) {
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    (socket.local_addr().unwrap().port(), socket)
}

fn quick() -> Properties {
    Properties::new().with("retry.backoff.ms", "5").with("default.api.timeout.ms", "60000")
}

/// Connects with ten-minute timeouts, and panics if the attempt waits for one of them.
async fn connect_promptly(bootstrap: &str) -> Result<Cluster, ClusterError> {
    let properties = quick()
        .with("default.api.timeout.ms", "600000")
        .with("request.timeout.ms", "600000")
        .with("socket.connection.setup.timeout.ms", "600000");
    let connect = tokio::time::timeout(Duration::from_secs(60), Cluster::connect(bootstrap, &properties));
    connect.await.expect("bootstrap must not wait for a timeout")
}

#[tokio::test]
async fn failed_bootstrap_returns_promptly_and_lists_every_address() {
    let [(one, _first), (two, _second)] = [closed_port(), closed_port()];
    let list = format!("127.0.0.1:{one},no-such-host.invalid:1,localhost:{two}");
    let error = connect_promptly(&list).await.unwrap_err();
    let names: Vec<&str> = error.attempts().iter().map(|(address, _)| address.as_str()).collect();
    assert_eq!(names, [&*format!("127.0.0.1:{one}"), "no-such-host.invalid:1", &*format!("localhost:{two}")]);
    assert!(error.attempts()[0].1.is_refused() && !error.attempts()[1].1.is_refused(), "{error}");
    assert_eq!(error.exception().1, "Timed out waiting for a node assignment.");
}

#[tokio::test]
async fn dead_bootstrap_server_is_reported_and_skipped() {
    let alive = broker(|head, this| Some(vec![frame(head, &this)])).await;
    let (dead, _socket) = closed_port();
    let list = format!("127.0.0.1:{dead},127.0.0.1:{alive}");
    let cluster = connect_promptly(&list).await.unwrap();
    assert_eq!((cluster.cluster_id().as_str(), cluster.controller_id()), ("a-cluster", 1));
    assert_eq!(cluster.nodes()[0].port, alive);
    let failures = cluster.bootstrap_failures();
    assert_eq!(failures.len(), 1);
    assert_eq!((failures[0].0, &failures[0].1), (-1, &format!("127.0.0.1:{dead}")));
    let list = format!("127.0.0.1:{alive},127.0.0.1:{dead}");
    let failures = Cluster::connect(&list, &quick()).await.unwrap().bootstrap_failures();
    assert_eq!(failures[0].0, -2, "the second of the list");
}

#[tokio::test]
async fn unready_server_is_reported_and_skipped() {
    const WHY: &str = "Waiting for controller quorum: 1 of 2 reachable, need 2";
    let waiting = broker(|head, _| {
        let response = DescribeClusterResponse {
            error_code: ErrorCode::BrokerNotAvailable.code(),
            error_message: Some(WHY.to_owned()),
            ..Default::default()
        };
        // Any other request closes the connection.
        (head.api == ApiKey::DescribeCluster).then(|| vec![frame(head, &response)])
    })
    .await;
    let error = connect_promptly(&format!("127.0.0.1:{waiting}")).await.unwrap_err();
    assert!(error.to_string().contains(&format!("the server is not ready yet: {WHY}")), "{error}");

    let alive = broker(|head, this| Some(vec![frame(head, &this)])).await;
    let list = format!("127.0.0.1:{waiting},127.0.0.1:{alive}");
    let cluster = Cluster::connect(&list, &quick()).await.unwrap();
    assert_eq!(cluster.nodes()[0].port, alive);
}

#[tokio::test]
async fn a_controller_is_not_taken_for_a_broker_nor_the_reverse() {
    let apis = [ApiKey::ApiVersions, ApiKey::DescribeCluster];
    let controller = listen(move |head, _| match head.api {
        ApiKey::ApiVersions => Some(vec![frame(head, &versions(&apis))]),
        _ => {
            let node =
                DescribeClusterBroker { broker_id: 3000, host: "h".into(), port: 9, ..Default::default() };
            let response = DescribeClusterResponse {
                endpoint_type: 2,
                cluster_id: "a-cluster".into(),
                controller_id: 3000,
                brokers: vec![node],
                ..Default::default()
            };
            Some(vec![frame(head, &response)])
        }
    })
    .await;
    let address = format!("127.0.0.1:{controller}");
    let error = Cluster::connect(&address, &quick()).await.unwrap_err();
    assert!(matches!(error, ClusterError::WrongListener { is_controller: true, .. }), "{error}");
    let cluster = Cluster::connect_controllers(&address, &quick()).await.unwrap();
    assert_eq!((cluster.controller_id(), cluster.nodes()[0].id), (3000, 3000));

    let broker = broker(|head, this| Some(vec![frame(head, &this)])).await;
    let error = Cluster::connect_controllers(&format!("127.0.0.1:{broker}"), &quick()).await.unwrap_err();
    assert!(matches!(error, ClusterError::WrongListener { is_controller: false, .. }), "{error}");
}

/// Starts a broker whose n-th CreateTopics response has the n-th code.
async fn creating(codes: &'static [i16]) -> (Cluster, Arc<AtomicU32>) {
    let asked = Arc::new(AtomicU32::new(0));
    let count = asked.clone();
    let port = broker(move |head, this| match head.api {
        ApiKey::CreateTopics => {
            let n = count.fetch_add(1, Ordering::SeqCst) as usize;
            let code = codes[n.min(codes.len() - 1)];
            if code == -999 {
                return None; // close the connection without a response
            }
            let topic = CreatableTopicResult { error_code: code, ..Default::default() };
            Some(vec![frame(head, &CreateTopicsResponse { topics: vec![topic], ..Default::default() })])
        }
        _ => Some(vec![frame(head, &this)]),
    })
    .await;
    (Cluster::connect(&format!("127.0.0.1:{port}"), &quick()).await.unwrap(), asked)
}

#[tokio::test]
async fn a_controller_that_moves_and_a_connection_that_breaks_are_survived() {
    let (cluster, asked) = creating(&[ErrorCode::NotController as i16, -999, 0]).await;
    let response = cluster.controller(&CreateTopicsRequest::default()).await.unwrap();
    assert_eq!((response.topics[0].error_code, asked.load(Ordering::SeqCst)), (0, 3));
}

#[tokio::test]
async fn describe_quorum_is_retried_during_an_election() {
    let asked = Arc::new(AtomicU32::new(0));
    let count = asked.clone();
    let port = broker(move |head, this| match head.api {
        ApiKey::DescribeQuorum => {
            let first = count.fetch_add(1, Ordering::SeqCst) == 0;
            let error_code = if first { ErrorCode::NotLeaderOrFollower.code() } else { 0 };
            let partitions = vec![PartitionData { error_code, leader_id: 1, ..Default::default() }];
            let topics = vec![TopicData { partitions, ..Default::default() }];
            Some(vec![frame(head, &DescribeQuorumResponse { topics, ..Default::default() })])
        }
        _ => Some(vec![frame(head, &this)]),
    })
    .await;
    let cluster = Cluster::connect(&format!("127.0.0.1:{port}"), &quick()).await.unwrap();
    let response = cluster.controller(&DescribeQuorumRequest::default()).await.unwrap();
    assert_eq!((response.topics[0].partitions[0].error_code, asked.load(Ordering::SeqCst)), (0, 2));
}

#[tokio::test]
async fn non_retriable_error_is_returned_in_the_response() {
    let (cluster, asked) = creating(&[ErrorCode::TopicAlreadyExists as i16]).await;
    let response = cluster.controller(&CreateTopicsRequest::default()).await.unwrap();
    assert_eq!((response.topics[0].error_code, asked.load(Ordering::SeqCst)), (36, 1));
}

#[tokio::test]
async fn retries_time_out_with_kafkas_message() {
    let (cluster, asked) = creating(&[-999]).await;
    drop(cluster);
    let port = broker(|head, this| match head.api {
        ApiKey::CreateTopics => None,
        _ => Some(vec![frame(head, &this)]),
    })
    .await;
    let mut text = String::new();
    // On a busy machine, a short timeout may expire before the call is sent.
    for timeout in ["500", "5000", "60000"] {
        let properties = quick().with("default.api.timeout.ms", timeout);
        let Ok(cluster) = Cluster::connect(&format!("127.0.0.1:{port}"), &properties).await else { continue };
        let error = cluster.controller(&CreateTopicsRequest::default()).await.unwrap_err();
        let (class, message) = error.exception();
        assert_eq!(class, "org.apache.kafka.common.errors.TimeoutException");
        assert_eq!(asked.load(Ordering::SeqCst), 0);
        if message.starts_with("Call(callName=createTopics) timed out after") {
            return;
        }
        text = message;
    }
    panic!("no attempt timed out in the call; the last error: {text}");
}

#[tokio::test]
async fn an_exceeded_quota_is_retried_unless_the_caller_declines() {
    const CODES: &[i16] = &[ErrorCode::ThrottlingQuotaExceeded as i16, 0];
    let request = CreateTopicsRequest::default();
    let response = creating(CODES).await.0.controller(&request).await.unwrap();
    assert_eq!(response.topics[0].error_code, 0);
    let response = creating(CODES).await.0.controller_without_quota_retries(&request).await.unwrap();
    assert_eq!(response.topics[0].error_code, CODES[0]);
}

#[tokio::test]
async fn retries_that_end_in_request_timeouts_report_the_last_real_error() {
    'codes: for code in [ErrorCode::ThrottlingQuotaExceeded, ErrorCode::NotController] {
        // On a busy machine, a short timeout may expire before the first response.
        for timeout in ["500", "5000", "60000"] {
            let is_muted = std::sync::atomic::AtomicBool::new(false);
            let port = broker(move |head, this| match head.api {
                _ if is_muted.load(Ordering::SeqCst) => Some(Vec::new()),
                ApiKey::CreateTopics => {
                    is_muted.store(true, Ordering::SeqCst);
                    let topics = vec![CreatableTopicResult { error_code: code.code(), ..Default::default() }];
                    Some(vec![frame(head, &CreateTopicsResponse { topics, ..Default::default() })])
                }
                _ => Some(vec![frame(head, &this)]),
            })
            .await;
            let properties = quick().with("default.api.timeout.ms", timeout);
            let Ok(cluster) = Cluster::connect(&format!("127.0.0.1:{port}"), &properties).await else {
                continue;
            };
            let error = cluster.controller(&CreateTopicsRequest::default()).await.unwrap_err();
            if error.code() == Some(code)
                && error.exception().1.ends_with(ottla_client::exception::message(code))
            {
                continue 'codes;
            }
        }
        panic!("no attempt reported {code}");
    }
}

/// Starts a coordinator that fails the first request of each type. Also returns a request counter.
async fn coordinator(first: ErrorCode) -> (Cluster, Arc<AtomicU32>) {
    let asked = Arc::new(AtomicU32::new(0));
    let count = asked.clone();
    let code = move || if count.fetch_add(1, Ordering::SeqCst) == 0 { first.code() } else { 0 };
    let port = broker(move |head, this| match head.api {
        ApiKey::FindCoordinator => {
            let port = this.brokers[0].port;
            let found = |key: &str| Coordinator {
                key: key.to_owned(),
                node_id: 1,
                host: "127.0.0.1".into(),
                port,
                ..Default::default()
            };
            let response = FindCoordinatorResponse { coordinators: vec![found("g")], ..Default::default() };
            Some(vec![frame(head, &response)])
        }
        ApiKey::Heartbeat => {
            Some(vec![frame(head, &HeartbeatResponse { error_code: code(), ..Default::default() })])
        }
        ApiKey::InitProducerId => {
            let response =
                InitProducerIdResponse { error_code: code(), producer_id: 7, ..Default::default() };
            Some(vec![frame(head, &response)])
        }
        _ => Some(vec![frame(head, &this)]),
    })
    .await;
    (Cluster::connect(&format!("127.0.0.1:{port}"), &quick()).await.unwrap(), asked)
}

#[tokio::test]
async fn a_coordinator_that_moves_is_looked_for_again() {
    let (cluster, asked) = coordinator(ErrorCode::NotCoordinator).await;
    let request = HeartbeatRequest { group_id: "g".into(), ..Default::default() };
    let response = cluster.coordinator(CoordinatorKind::Group, "g", &request).await.unwrap();
    assert_eq!((response.error_code, asked.load(Ordering::SeqCst)), (0, 2));
}

#[tokio::test]
async fn a_new_producer_waits_for_the_end_of_the_old_ones_transaction() {
    let (cluster, asked) = coordinator(ErrorCode::ConcurrentTransactions).await;
    let request = InitProducerIdRequest { transactional_id: Some("g".into()), ..Default::default() };
    let response = cluster.coordinator(CoordinatorKind::Transaction, "g", &request).await.unwrap();
    assert_eq!((response.error_code, response.producer_id, asked.load(Ordering::SeqCst)), (0, 7, 2));
    // Other APIs do not retry this error.
    let (cluster, asked) = coordinator(ErrorCode::ConcurrentTransactions).await;
    let request = HeartbeatRequest { group_id: "g".into(), ..Default::default() };
    let response = cluster.coordinator(CoordinatorKind::Group, "g", &request).await.unwrap();
    assert_eq!(response.error_code, ErrorCode::ConcurrentTransactions.code());
    assert_eq!(asked.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn a_leader_is_waited_for_and_an_unknown_partition_is_left_out() {
    let asked = AtomicU32::new(0);
    let port = broker(move |head, mut this| {
        let elected = asked.fetch_add(1, Ordering::SeqCst) >= 3;
        let partition = MetadataResponsePartition {
            partition_index: 0,
            leader_id: if elected { 1 } else { -1 },
            ..Default::default()
        };
        this.topics = vec![MetadataResponseTopic {
            name: Some("t".into()),
            partitions: vec![partition],
            ..Default::default()
        }];
        Some(vec![frame(head, &this)])
    })
    .await;
    let cluster = Cluster::connect(&format!("127.0.0.1:{port}"), &quick()).await.unwrap();
    let wanted = [TopicPartition::new("t", 0), TopicPartition::new("t", 7), TopicPartition::new("u", 0)];
    let leaders = cluster.leaders(&wanted).await.unwrap();
    assert_eq!(leaders.into_iter().collect::<Vec<_>>(), [(wanted[0].clone(), 1)]);
}
