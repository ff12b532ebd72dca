//! Routing and access control tests, against stub nodes.

use http_body_util::Full;
use hyper::header::CONTENT_TYPE;
use hyper::http::request::Builder;
use hyper::{Request, Response};
use serde_json::{Value, json};

use super::*;
use crate::health::tests::running;
use crate::observed::{
    LocalEndpoint, MetricSample, MetricType, NodeStatus, PublicEndpoints, SaslListener, State,
};
use listener::Listener;

mod changes;
mod listener;
mod monitoring;
mod proxy;

/// A node with no reachable cluster.
struct UnsecuredNode(NodeStatus);

/// A node that requires authentication, with an optional SASL listener.
struct SecuredNode {
    status: NodeStatus,
    open: PublicEndpoints,
    listener: Option<SaslListener>,
}

/// Returns a starting node whose health and metrics are public.
fn secured(listener: Option<&Listener>) -> SecuredNode {
    SecuredNode { status: starting(), open: OPEN, listener: listener.map(Listener::sasl_listener) }
}

const OPEN: PublicEndpoints = PublicEndpoints { health: true, metrics: true };

impl LocalNode for SecuredNode {
    fn status(&self) -> NodeStatus {
        self.status.clone()
    }

    fn measure(&self, emit: &mut dyn FnMut(MetricSample<'_>)) {
        UnsecuredNode(starting()).measure(emit);
    }

    fn local_endpoint(&self) -> Option<LocalEndpoint> {
        None
    }

    fn requires_authentication(&self) -> bool {
        true
    }

    fn public_endpoints(&self) -> PublicEndpoints {
        self.open
    }

    fn sasl_listeners(&self, _: &str) -> Vec<SaslListener> {
        self.listener.iter().cloned().collect()
    }
}

const HERE: Peer = Peer { address: std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), is_encrypted: false };

const TOKEN: &str = "the-token";

impl LocalNode for UnsecuredNode {
    fn is_change_token(&self, token: &[u8]) -> bool {
        token == TOKEN.as_bytes()
    }

    fn status(&self) -> NodeStatus {
        self.0.clone()
    }

    fn measure(&self, emit: &mut dyn FnMut(MetricSample<'_>)) {
        let (name, help) = ("kafka_brokers", "Brokers.");
        emit(MetricSample { name, help, kind: MetricType::Gauge, labels: &[], value: 1.0 });
        let name = "kafka_server_brokertopicmetrics_messagesin_total";
        for (topic, value) in [("a", 3.0), ("b", 4.0)] {
            let labels = &[("topic", topic)];
            emit(MetricSample { name, help: "Records.", kind: MetricType::Counter, labels, value });
        }
    }

    fn restricts_host(&self, _: Option<&str>, address: std::net::IpAddr) -> bool {
        address == std::net::IpAddr::from([10, 0, 0, 2])
    }

    /// Nothing listens on this address.
    fn local_endpoint(&self) -> Option<LocalEndpoint> {
        Some(LocalEndpoint { address: ([127, 0, 0, 1], 1).into(), is_controller: false })
    }
}

fn shared_of(node: impl LocalNode) -> Arc<Shared> {
    Shared::new(HostNames::new([]), Arc::new(node))
}

fn local_get(path: &str) -> Builder {
    Request::get(path).header("host", "localhost")
}

/// Marks a request as one that the console sends.
fn from_console(request: Builder) -> Builder {
    request.header("host", "localhost").header(CONSOLE_HEADER, TOKEN)
}

fn head_of(request: Builder) -> Parts {
    request.body(()).expect("a request").into_parts().0
}

/// Handles a request without a body.
async fn handle(shared: &Arc<Shared>, request: Builder, from: Peer) -> HttpResponse {
    super::handle(shared, &head_of(request), Body::empty(), from).await
}

fn starting() -> NodeStatus {
    let obstacles = vec!["Waiting for controller quorum: 1 of 2 reachable, need 2.".to_owned()];
    NodeStatus { state: State::Starting, obstacles, leader: None, ..running() }
}

async fn send_with(at: NodeStatus, request: Builder) -> (HttpResponse, String) {
    get_from(UnsecuredNode(at), request).await
}

async fn get_from(node: impl LocalNode, request: Builder) -> (HttpResponse, String) {
    let shared = shared_of(node);
    let (head, body) = handle(&shared, request, HERE).await.into_parts();
    let body = body.collect().await.expect("it is all there").to_bytes();
    let text = String::from_utf8(body.to_vec()).expect("text");
    (Response::from_parts(head, Body::new(Full::new(body))), text)
}

async fn fetch(at: NodeStatus, path: &str) -> (u16, String) {
    let (response, text) = send_with(at, local_get(path)).await;
    (response.status().as_u16(), text)
}

async fn fetch_json(at: NodeStatus, path: &str) -> (u16, Value) {
    let (status, text) = fetch(at, path).await;
    (status, serde_json::from_str(&text).expect("JSON"))
}

#[tokio::test]
async fn a_client_at_a_host_that_acls_restrict_cannot_borrow_the_nodes_address() {
    let shared = shared_of(UnsecuredNode(starting()));
    for (address, path, status) in [
        ([10, 0, 0, 1], "/api/node", 200),
        ([10, 0, 0, 2], "/api/node", 403),
        ([10, 0, 0, 2], "/api/watch", 403),
        ([10, 0, 0, 2], "/metrics", 200),
        ([10, 0, 0, 2], "/livez", 200),
    ] {
        let from = Peer { address: address.into(), is_encrypted: false };
        assert_eq!(handle(&shared, local_get(path), from).await.status(), status, "{address:?} {path}");
    }
}

#[tokio::test]
async fn waiting_node_is_live_but_not_ready() {
    assert_eq!(fetch(starting(), "/livez").await, (200, "ok: node 1 STARTING\n".to_owned()));
    let why = "not ready\nWaiting for controller quorum: 1 of 2 reachable, need 2.\n".to_owned();
    assert_eq!(fetch(starting(), "/readyz").await, (503, why.clone()));
    assert_eq!(fetch(starting(), "/healthz").await, (503, why));
    let (status, verbose) = fetch_json(starting(), "/healthz?verbose").await;
    assert_eq!((status, &verbose["is_ready"], &verbose["state"]), (503, &json!(false), &json!("STARTING")));
    assert_eq!(fetch(starting(), "/v1/broker-state").await, (200, "1\n".to_owned()));
    assert_eq!(fetch(running(), "/readyz").await, (200, "ready\n".to_owned()));
    assert_eq!(fetch(running(), "/healthz").await.0, 200);
    assert_eq!(fetch_json(starting(), "/api/node").await, (200, verbose));
}

#[tokio::test]
async fn starting_node_reports_why_without_querying_the_cluster() {
    let (status, body) = fetch_json(starting(), "/api/topics").await;
    assert_eq!((status, &body["error"]), (503, &json!(starting().obstacles[0])));
    let (status, body) = fetch_json(starting(), "/api/overview").await;
    assert_eq!(
        (status, &body["cluster"], &body["error"]),
        (200, &Value::Null, &json!(starting().obstacles[0]))
    );
    assert_eq!(
        (&body["traffic"]["messages_in"], &body["traffic"]["bytes_in"]),
        (&json!(7), &json!(0)),
        "of all topics"
    );
    assert_eq!(body["node"]["state"], json!("STARTING"));
}

#[tokio::test]
async fn every_response_has_security_headers() {
    for (path, status) in
        [("/", 200), ("/metrics", 200), ("/api", 200), ("/nothing", 404), ("/%ff", 400), ("/api/x", 404)]
    {
        let (response, _) = send_with(running(), local_get(path)).await;
        assert_eq!(response.status().as_u16(), status, "{path}");
        let has = |name: &str| response.headers()[name].to_str().expect("text").to_owned();
        assert!(has("content-security-policy").contains("frame-ancestors 'none'"), "{path}");
        assert_eq!(has("cache-control"), "no-store", "{path}");
        assert_eq!(
            (has("x-content-type-options"), has("x-frame-options")),
            ("nosniff".into(), "DENY".into())
        );
        assert_eq!(has("cross-origin-resource-policy"), "same-origin");
    }
}

#[tokio::test]
async fn rejected_requests_get_no_data() {
    let foreign = Request::get("/api/node").header("host", "evil.example");
    let (response, text) = send_with(running(), foreign).await;
    assert_eq!(response.status(), StatusCode::MISDIRECTED_REQUEST);
    assert!(!text.contains("is_ready"), "{text}");
    let (response, _) = send_with(running(), Request::post("/livez")).await;
    assert_eq!(response.status(), StatusCode::METHOD_NOT_ALLOWED);
    assert_eq!(response.headers()[ALLOW], "GET, HEAD");
}

#[tokio::test]
async fn metrics_format_follows_the_accept_header() {
    for (accept, kind, end) in [
        ("*/*", "text/plain; version=0.0.4", "messagesin_total{topic=\"b\"} 4\n"),
        ("application/openmetrics-text", "application/openmetrics-text; version=1.0.0", "# EOF\n"),
    ] {
        let request = Request::get("/metrics").header("accept", accept);
        let (response, text) = send_with(running(), request).await;
        let reported = response.headers()[CONTENT_TYPE].to_str().expect("text");
        assert!(reported.starts_with(kind) && text.ends_with(end), "{reported}: {text}");
    }
}

#[tokio::test]
async fn node_and_cluster_metrics_can_be_scraped_separately() {
    let reported = async |query: &str| fetch(starting(), &format!("/metrics{query}")).await;
    let has = |text: &str| (text.contains("messagesin_total{"), text.contains("kafka_brokers 1"));
    for (query, wanted) in
        [("", (true, true)), ("?only=node", (true, false)), ("?only=cluster", (false, true))]
    {
        let (status, text) = reported(query).await;
        assert_eq!((status, has(&text)), (200, wanted), "{query}: {text}");
    }
    let (status, text) = reported("?only=all").await;
    assert!(status == 400 && text.contains("node or cluster"), "{text}");
}

#[tokio::test]
async fn the_console_is_in_the_binary() {
    let (status, page) = fetch(running(), "/").await;
    assert_eq!(status, 200);
    for file in ["/console.css", "/console.js"] {
        assert!(page.contains(file.trim_start_matches('/')), "the page loads {file}");
    }
    for (path, kind, body) in PAGE {
        let (response, text) = send_with(running(), local_get(path)).await;
        assert_eq!(
            (&response.headers()[CONTENT_TYPE], text.as_str()),
            (&HeaderValue::from_static(kind), *body),
            "{path}"
        );
    }
}

#[tokio::test]
async fn unauthenticated_clients_get_only_public_information() {
    let listener = Listener::start().await;
    let reported = async |open: PublicEndpoints, path: &str| {
        let node = SecuredNode { open, ..secured(Some(&listener)) };
        let (response, text) = get_from(node, local_get(path)).await;
        (response.status().as_u16(), response.headers().contains_key(WWW_AUTHENTICATE), text)
    };
    let (open, shut) = (OPEN, PublicEndpoints { health: false, metrics: false });
    for path in ["/api", "/api/node", "/api/topics", "/api/overview"] {
        assert_eq!((reported(open, path).await.0, reported(open, path).await.1), (401, true), "{path}");
    }
    assert_eq!((reported(open, "/metrics").await.0, reported(shut, "/metrics").await.0), (200, 401));
    assert_eq!(
        (reported(open, "/healthz?verbose").await.0, reported(shut, "/healthz?verbose").await.0),
        (503, 401)
    );
    assert!(reported(open, "/readyz").await.2.contains("quorum"));
    assert_eq!(
        reported(shut, "/readyz").await,
        (503, false, "not ready\n".to_owned()),
        "probes have no password"
    );
    assert_eq!((reported(shut, "/livez").await.0, reported(shut, "/").await.0), (200, 200));
}

#[tokio::test]
async fn no_password_is_requested_or_accepted_from_another_host_without_tls() {
    let listener = Listener::start().await;
    let shared = shared_of(secured(Some(&listener)));
    let other = Peer { address: [10, 0, 0, 9].into(), ..HERE };
    let login = || from_console(Request::post("/login")).header("authorization", "Basic YWxpY2U6YTpi");
    for (from, status) in [(other, 403), (Peer { is_encrypted: true, ..other }, 401)] {
        for request in [login(), local_get("/api/topics")] {
            assert_eq!(handle(&shared, request, from).await.status().as_u16(), status);
        }
    }
}

#[tokio::test]
async fn failed_logins_are_delayed_and_rate_limited() {
    let listener = Listener::start().await;
    let shared = shared_of(secured(Some(&listener)));
    let guess = async |from: Peer| {
        let request = from_console(Request::post("/login")).header("authorization", "Basic YWxpY2U6YTpi");
        let began = tokio::time::Instant::now();
        let response = handle(&shared, request, from).await;
        assert!(
            !response.headers().contains_key(WWW_AUTHENTICATE)
                && !response.headers().contains_key(SET_COOKIE)
        );
        (response.status().as_u16(), began.elapsed() >= Duration::from_millis(500))
    };
    for _ in 0..4 {
        assert_eq!(guess(HERE).await, (401, true));
    }
    let mut last_guess = tokio::time::Instant::now();
    assert_eq!(guess(HERE).await, (401, true));
    // A zero timeout polls once: the rejection must not wait for a listener or a delay.
    while !matches!(timeout(Duration::ZERO, guess(HERE)).await, Ok((429, _))) {
        // Only a stall for the whole initial delay may let a guess through. Each further failure doubles the delay.
        assert!(last_guess.elapsed() >= Duration::from_millis(2_500), "the guess was not rate limited");
        last_guess = tokio::time::Instant::now();
        guess(HERE).await;
    }
    let other = Peer { address: "10.0.0.9".parse().expect("an address"), is_encrypted: true };
    assert_eq!(guess(other).await, (401, true), "others are not kept out");
}

#[tokio::test]
async fn logout_clears_the_cookie() {
    let request = Request::post("/logout").header("host", "localhost");
    let (response, _) = get_from(secured(None), request).await;
    let cookie = response.headers()[SET_COOKIE].to_str().expect("text");
    let (name, rest) = cookie.split_once('=').expect("a cookie");
    assert_eq!((response.status(), rest), (StatusCode::NO_CONTENT, "; Max-Age=0; HttpOnly; SameSite=Strict"));
    let (other, _) = get_from(secured(None), Request::post("/logout").header("host", "localhost:8791")).await;
    assert!(
        !other.headers()[SET_COOKIE].as_bytes().starts_with(name.as_bytes()),
        "another cluster on the host"
    );
}

#[tokio::test]
async fn only_public_information_without_a_sasl_listener() {
    let reported = async |metrics: bool, request: Builder| {
        let node = SecuredNode { open: PublicEndpoints { metrics, ..OPEN }, ..secured(None) };
        let (response, text) = get_from(node, request.header("host", "localhost")).await;
        assert!(!response.headers().contains_key(WWW_AUTHENTICATE), "no password would help");
        (response.status().as_u16(), text.contains("no listener of this node accepts passwords"))
    };
    for path in ["/metrics", "/api/clients", "/api/overview", "/api/watch"] {
        assert_eq!(reported(false, Request::get(path)).await, (503, true), "{path}");
    }
    assert_eq!(reported(true, Request::get("/metrics")).await, (200, false));
    assert_eq!(reported(true, Request::get("/api/clients")).await, (503, true));
    assert_eq!(
        reported(true, Request::post("/login").header("authorization", listener::ANN)).await,
        (503, true)
    );
}

#[tokio::test]
async fn revoked_password_cannot_make_changes() {
    let listener = Listener::start().await;
    let shared = shared_of(secured(Some(&listener)));
    let send = async |request: Builder| handle(&shared, from_console(request), HERE).await;
    let welcome = send(Request::post("/login").header("authorization", listener::ANN)).await;
    assert_eq!(welcome.status(), StatusCode::NO_CONTENT);
    let cookie = welcome.headers()[SET_COOKIE].to_str().expect("text");
    let look = || Request::get("/api/node").header("cookie", cookie);
    let change = || Request::post("/api/groups/g/offsets?to=earliest").header("cookie", cookie);
    // The request is authorized, and fails only because the node is not serving yet.
    assert_eq!(send(change()).await.status(), StatusCode::SERVICE_UNAVAILABLE);
    assert_eq!(send(look()).await.status(), StatusCode::OK);
    listener.delete_ann();
    assert_eq!(send(change()).await.status(), StatusCode::UNAUTHORIZED);
    assert_eq!(send(look()).await.status(), StatusCode::UNAUTHORIZED, "the visit is over");
}

#[tokio::test]
async fn sessions_and_watches_end_after_revocation() {
    let listener = Listener::start().await;
    let shared = shared_of(SecuredNode { status: running(), ..secured(Some(&listener)) });
    let send = async |request: Builder| handle(&shared, from_console(request), HERE).await;
    let welcome = send(Request::post("/login").header("authorization", listener::ANN)).await;
    let with_cookie = |path: &str| Request::get(path).header("cookie", &welcome.headers()[SET_COOKIE]);
    let look = async || send(with_cookie("/api/node")).await.status();
    let ann = shared.sessions.of(&head_of(from_console(with_cookie("/"))), HERE).await.expect("she is known");
    let a_minute_passes = async || *ann.verified_until.lock().await = tokio::time::Instant::now();
    a_minute_passes().await;
    assert_eq!(look().await, StatusCode::OK);
    let watching = send(with_cookie("/api/watch")).await;
    assert_eq!(watching.status(), StatusCode::OK);
    listener.delete_ann();
    assert_eq!(look().await, StatusCode::OK, "not every question is a login");
    a_minute_passes().await;
    assert_eq!(look().await, StatusCode::UNAUTHORIZED);
    let ended = timeout(Duration::from_secs(120), watching.into_body().collect()).await;
    assert!(ended.is_ok(), "she is still told what changes");
}
