//! gRPC tests against a running operations port.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::timeout;
use tonic::Code;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use crate::collector::tests::connection;
use crate::health::tests::running;
use crate::messages::WatchRequest;
use crate::messages::cluster_client::ClusterClient;
use crate::observed::{LocalEndpoint, LocalNode, MetricSample, NodeStatus, SaslListener};
use crate::port::{Bound, Ops};

/// A node with no cluster behind it, which may require authentication.
struct Node {
    at: std::sync::Mutex<NodeStatus>,
    requires_authentication: bool,
}

impl LocalNode for Node {
    fn status(&self) -> NodeStatus {
        self.at.lock().expect("no panic before").clone()
    }

    fn measure(&self, _: &mut dyn FnMut(MetricSample<'_>)) {}

    fn local_endpoint(&self) -> Option<LocalEndpoint> {
        None
    }

    fn requires_authentication(&self) -> bool {
        self.requires_authentication
    }

    fn allows_remote_anonymous(&self) -> bool {
        false
    }

    fn sasl_listeners(&self, _: &str) -> Vec<SaslListener> {
        vec![SaslListener {
            address: String::new(),
            is_controller: false,
            mechanism: "PLAIN",
            settings: Vec::new(),
        }]
    }
}

fn served(requires_authentication: bool) -> (Ops, std::sync::Arc<Node>) {
    let node = std::sync::Arc::new(Node { at: running().into(), requires_authentication });
    let bound = Bound::first_of([SocketAddr::from(([127, 0, 0, 1], 0))]).expect("a port");
    (Ops::start(bound, [], node.clone()).expect("a thread"), node)
}

#[tokio::test]
async fn health_is_public_and_streams_changes() {
    let (ops, node) = served(true);
    let (connection, origin) = connection(ops.address()).await;
    let mut client = HealthClient::with_origin(connection, origin);
    let of = |service: &str| HealthCheckRequest { service: service.to_owned() };
    let response = client.check(of("")).await.expect("a response").into_inner();
    assert_eq!(response.status(), ServingStatus::Serving);
    assert_eq!(client.check(of("other")).await.expect_err("there is none").code(), Code::NotFound);
    let mut changes = client.watch(of("readiness")).await.expect("a response").into_inner();
    for expected in [ServingStatus::Serving, ServingStatus::NotServing] {
        let change = timeout(Duration::from_secs(120), changes.message()).await.expect("a status update");
        assert_eq!(change.expect("no error").expect("a change").status(), expected);
        node.at.lock().expect("no panic before").obstacles.push("it stops".to_owned());
    }
}

#[tokio::test]
async fn cluster_watch_requires_authentication() {
    for (requires_authentication, code) in [(true, Code::Unauthenticated), (false, Code::Unavailable)] {
        let (ops, _) = served(requires_authentication);
        let (connection, origin) = connection(ops.address()).await;
        let mut client = ClusterClient::with_origin(connection, origin);
        let refused = client.watch(WatchRequest {}).await.expect_err("no cluster is there");
        assert_eq!(refused.code(), code, "{refused}");
    }
}

#[tokio::test]
async fn a_local_only_node_serves_only_health_to_other_hosts() {
    fn proxied<T>(message: T) -> tonic::Request<T> {
        let mut request = tonic::Request::new(message);
        request.metadata_mut().insert("x-forwarded-for", "10.0.0.9".parse().expect("a value"));
        request
    }
    let (ops, _) = served(false);
    let (channel, origin) = connection(ops.address()).await;
    let rejected = ClusterClient::with_origin(channel, origin).watch(proxied(WatchRequest {})).await;
    let rejected = rejected.expect_err("the caller is remote");
    assert_eq!(rejected.code(), Code::PermissionDenied, "{rejected}");
    assert!(rejected.message().contains("ottla.ops.anonymous"), "{rejected}");
    let (channel, origin) = connection(ops.address()).await;
    let health =
        HealthClient::with_origin(channel, origin).check(proxied(HealthCheckRequest::default())).await;
    assert_eq!(health.expect("a response").into_inner().status(), ServingStatus::Serving);
}

#[tokio::test]
async fn health_watches_do_not_count_towards_cluster_watches() {
    let (ops, _) = served(false);
    let (channel, origin) = connection(ops.address()).await;
    let mut health = HealthClient::with_origin(channel, origin);
    let mut open = Vec::new();
    for _ in 0..super::health::MAX_WATCHES_PER_ADDRESS {
        open.push(health.watch(HealthCheckRequest::default()).await.expect("a watch"));
    }
    let refused = health.watch(HealthCheckRequest::default()).await.expect_err("one too many");
    assert_eq!(refused.code(), Code::ResourceExhausted);
    let (channel, origin) = connection(ops.address()).await;
    let admitted = ClusterClient::with_origin(channel, origin).watch(WatchRequest {}).await;
    assert_eq!(admitted.expect_err("no cluster is there").code(), Code::Unavailable);
}
