//! Unauthenticated connections: they time out quickly and may send only the requests that authentication
//! needs.

use std::io::{ErrorKind, Read, Write};
use std::time::{Duration, Instant};

use ottla_protocol::messages::create_acls_request::AclCreation;
use ottla_protocol::messages::{
    ApiVersionsRequest, CreateAclsRequest, DescribeAclsRequest, MetadataRequest, SaslAuthenticateRequest,
    SaslHandshakeRequest,
};
use ottla_protocol::{APIS, ApiKey, ErrorCode};

use crate::metrics::metrics;
use crate::support::{Client, Server, TEST_TIMEOUT, batch, code, decode, frame, framed, wait_until};

/// Starts a node with SASL on the listener `LOGIN`, and TLS plus SASL on `BOTH`.
pub(crate) fn server(more: &str) -> Server {
    let stores = format!("{}/../internal/security/tests/stores", env!("CARGO_MANIFEST_DIR"));
    let module = "org.apache.kafka.common.security.plain.PlainLoginModule required user_ann=\"a\";";
    Server::with(&format!(
        "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0,LOGIN://127.0.0.1:0,BOTH://127.0.0.1:0\n\
         listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,LOGIN:SASL_PLAINTEXT,BOTH:SASL_SSL\n\
         inter.broker.listener.name=PLAINTEXT\nsasl.enabled.mechanisms=PLAIN\n\
         listener.name.login.plain.sasl.jaas.config={module}\nlistener.name.both.plain.sasl.jaas.config={module}\n\
         ssl.keystore.location={stores}/java.p12\nssl.keystore.password=store-secret\n{more}"
    ))
}

#[test]
fn requests_are_not_served_before_authentication() {
    let server = server("");
    for api in APIS.iter().filter(|api| api.on_broker) {
        if matches!(api.key, ApiKey::ApiVersions | ApiKey::SaslHandshake) {
            continue;
        }
        for version in [api.min_version, api.max_version] {
            let mut stranger = Client::connect(server.at("LOGIN"));
            stranger.write(&framed(api.key, version, 1, &[0; 60]));
            assert!(stranger.is_closed(), "{:?} {version}", api.key);
        }
    }
    let mut polite = Client::connect(server.at("LOGIN"));
    assert_eq!(polite.call(3, &versions()).error_code, 0);
    polite.write(&frame(2, 1, &MetadataRequest::default()));
    assert!(polite.is_closed(), "ApiVersions does not authenticate the client");
}

fn versions() -> ApiVersionsRequest {
    ApiVersionsRequest {
        client_software_name: "t".into(),
        client_software_version: "1".into(),
        ..Default::default()
    }
}

#[test]
fn a_slow_handshake_hits_the_idle_timeout() {
    let server = server("connections.max.idle.ms=600");
    // The start of a TLS handshake and of a SASL request, each announcing 500 bytes.
    for (listener, first) in
        [("BOTH", &[0x16, 3, 1, 1, 0xf4, 1, 0, 1, 0xf0, 3, 3][..]), ("LOGIN", &[0, 0, 1, 0xf4, 0, 18, 0, 3])]
    {
        let began = Instant::now();
        let mut slow = Client::connect(server.at(listener));
        slow.write(first);
        slow.stream.set_nonblocking(true).unwrap();
        let is_open = |stream: &mut std::net::TcpStream| {
            let waits = |error: &std::io::Error| error.kind() == ErrorKind::WouldBlock;
            stream.write(&[0]).is_ok() && stream.read(&mut [0]).is_err_and(|error| waits(&error))
        };
        // At this pace the frame is still incomplete when the hang guard expires.
        while is_open(&mut slow.stream) {
            assert!(began.elapsed() < TEST_TIMEOUT, "{listener} waits for the next drop");
            std::thread::sleep(Duration::from_millis(150));
        }
        assert!(began.elapsed() > Duration::from_millis(300), "{listener}: {:?}", began.elapsed());
    }
    wait_until("a new connection is served", || server.client().is_served());
}

#[test]
fn tagged_header_fields_are_skipped_or_rejected() {
    let server = server("");
    // ApiVersions v3, correlation id 7, no client id, followed by unknown tagged fields.
    let send = |count: &[u8], tags: &[u8]| {
        let head = [&[0, 18, 0, 3, 0, 0, 0, 7, 0xff, 0xff][..], count, tags].concat();
        let body = [2, b't', 2, b'1', 0];
        let mut stranger = Client::connect(server.at("LOGIN"));
        stranger.write(&[&((head.len() + body.len()) as i32).to_be_bytes()[..], &head, &body].concat());
        stranger
    };
    let tag = |tag: u32| [0x80 | (tag & 0x7f) as u8, 0x80 | (tag >> 7 & 0x7f) as u8, (tag >> 14) as u8, 0];
    let tags: Vec<u8> = (0..65_536).flat_map(tag).collect();
    let response = send(&[0x80, 0x80, 0x04], &tags).receive_bytes();
    assert_eq!(decode::<ApiVersionsRequest>(&response, 3).0, 7);
    assert!(send(&[0x80, 0xda, 0xc4, 0x09], &[]).is_closed(), "20 million of which there are two");
    server.assert_serves();
}

/// Sends SaslHandshake and returns the SaslAuthenticate request for Ann with `password`.
pub(crate) fn as_ann(client: &mut Client, password: &str) -> SaslAuthenticateRequest {
    assert_eq!(client.call(1, &SaslHandshakeRequest { mechanism: "PLAIN".to_owned() }).error_code, 0);
    SaslAuthenticateRequest { auth_bytes: format!("\0ann\0{password}").into() }
}

/// Authenticates as Ann. Returns the client and the session lifetime in milliseconds.
pub(crate) fn logged_in(server: &Server) -> (Client, i64) {
    let mut ann = Client::connect(server.at("LOGIN"));
    let login = as_ann(&mut ann, "a");
    let response = ann.call(2, &login);
    assert_eq!(response.error_code, 0);
    (ann, response.session_lifetime_ms)
}

fn failures(server: &Server) -> f64 {
    let name = "kafka_server_socket_server_metrics_failed_authentication_total{listener=\"LOGIN\"}";
    metrics(server).get(name).copied().unwrap_or(0.0)
}

#[test]
fn wrong_password_is_counted_even_if_the_client_disconnects() {
    let server = server("connection.failed.authentication.delay.ms=500000");
    let mut hasty = Client::connect(server.at("LOGIN"));
    let login = as_ann(&mut hasty, "wrong");
    hasty.send(2, &login);
    drop(hasty);
    wait_until("the failure is counted", || failures(&server) != 0.0);
}

#[test]
fn wrong_password_is_counted_once_in_authentication_and_reauthentication() {
    let server = server("connections.max.reauth.ms=600000");
    let (ann, _) = logged_in(&server);
    for (mut client, count) in [(Client::connect(server.at("LOGIN")), 1.0), (ann, 2.0)] {
        let login = as_ann(&mut client, "wrong");
        assert_eq!(client.call(2, &login).error_code, code(ErrorCode::SaslAuthenticationFailed));
        assert!(client.is_closed());
        assert_eq!(failures(&server), count);
    }
}

#[test]
fn an_expired_session_closes_the_connection_unless_reauthenticated() {
    let server = server("connections.max.reauth.ms=1000");
    let ((mut late, lifetime_ms), (mut careful, _)) = (logged_in(&server), logged_in(&server));
    assert_eq!(lifetime_ms, 1_000);
    std::thread::sleep(Duration::from_millis(1_100));
    late.send(9, &MetadataRequest::default());
    assert!(late.is_closed());
    let login = as_ann(&mut careful, "a");
    let began = Instant::now();
    assert_eq!(careful.call(2, &login).error_code, 0);
    // On a stalled machine the new session expires too.
    assert!(careful.is_served() || began.elapsed() >= Duration::from_millis(990));
}

#[test]
fn the_console_requires_authentication_on_any_secured_listener() {
    assert!(!Server::start().node.requires_authentication());
    let stores = format!("{}/../internal/security/tests/stores", env!("CARGO_MANIFEST_DIR"));
    for (protocol, more) in [
        ("SSL", "ssl.client.auth=required"),
        (
            "SASL_SSL",
            "sasl.enabled.mechanisms=OAUTHBEARER\nlistener.name.own.oauthbearer.sasl.jaas.config=\
             org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;",
        ),
    ] {
        let server = Server::with(&format!(
            "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0,OWN://127.0.0.1:0\n\
             listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,OWN:{protocol}\n\
             inter.broker.listener.name=PLAINTEXT\n\
             ssl.keystore.location={stores}/java.p12\nssl.keystore.password=store-secret\n\
             ssl.truststore.type=PEM\nssl.truststore.location={stores}/ca.pem\n{more}"
        ));
        assert!(
            server.node.requires_authentication() && server.node.sasl_listeners("ann").is_empty(),
            "{protocol}"
        );
    }
}

#[test]
fn requests_pipelined_with_authentication_are_served() {
    let server = server("");
    let mut hasty = Client::connect(server.at("LOGIN"));
    let hello = frame(1, 1, &SaslHandshakeRequest { mechanism: "PLAIN".to_owned() });
    let login = frame(2, 2, &SaslAuthenticateRequest { auth_bytes: "\0ann\0a".into() });
    let (first, second) =
        (frame(3, 9, &MetadataRequest::default()), frame(4, 9, &MetadataRequest::default()));
    hasty.write(&[&hello[..], &login, &first, &second[..6]].concat());
    assert_eq!(hasty.receive::<SaslHandshakeRequest>(1).1.error_code, 0);
    assert_eq!(hasty.receive::<SaslAuthenticateRequest>(2).1.error_code, 0);
    assert_eq!(hasty.receive::<MetadataRequest>(9).0, 3);
    hasty.write(&second[6..]);
    assert_eq!(hasty.receive::<MetadataRequest>(9).0, 4);
}

/// Accepts unsecured OAUTHBEARER tokens on `LOGIN`.
const UNSIGNED: &str = "listener.name.login.sasl.enabled.mechanisms=OAUTHBEARER\n\
    listener.name.login.oauthbearer.sasl.jaas.config=\
    org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;";

#[test]
fn a_wrong_token_is_counted_once_whether_its_client_stays_for_the_end_or_not() {
    let server = server(UNSIGNED);
    let authenticate_with = |text: &'static str| SaslAuthenticateRequest { auth_bytes: text.into() };
    let mut client = Client::connect(server.at("LOGIN"));
    assert_eq!(client.call(1, &SaslHandshakeRequest { mechanism: "OAUTHBEARER".to_owned() }).error_code, 0);
    let challenge = client.call(2, &authenticate_with("n,,\x01auth=Bearer wrong\x01\x01"));
    assert!(challenge.error_code == 0 && challenge.auth_bytes.starts_with(b"{"), "{challenge:?}");
    assert_eq!(failures(&server), 1.0, "it may leave now");
    assert_eq!(
        client.call(2, &authenticate_with("\x01")).error_code,
        code(ErrorCode::SaslAuthenticationFailed)
    );
    assert_eq!(failures(&server), 1.0);
}

#[test]
fn the_console_rejects_unsecured_tokens() {
    assert!(server(UNSIGNED).node.token_listeners().is_empty());
}

/// Returns the ACL that allows Bob to read a resource.
pub(crate) fn bob_may_read(resource_type: i8, name: &str) -> AclCreation {
    AclCreation {
        resource_type,
        resource_name: name.to_owned(),
        resource_pattern_type: 3,
        principal: "User:bob".to_owned(),
        host: "*".to_owned(),
        operation: 3,
        permission_type: 3,
    }
}

/// Adds the ACL that allows Bob to read `topic`.
pub(crate) fn allow_bob_to_read(client: &mut Client, topic: &str) {
    let creations = vec![bob_may_read(2, topic)];
    assert_eq!(client.call(2, &CreateAclsRequest { creations }).results[0].error_code, 0);
}

#[test]
fn resources_without_acls_are_open_only_if_configured() {
    let denied = code(ErrorCode::TopicAuthorizationFailed);
    for (setting, unnamed) in [("", denied), ("allow.everyone.if.no.acl.found=true", 0)] {
        let server = server(&format!(
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
             super.users=User:ANONYMOUS\n{setting}"
        ));
        for topic in ["free", "bobs"] {
            server.topic(topic, 1, &[]);
        }
        allow_bob_to_read(&mut server.client(), "bobs");
        let (mut ann, began) = (logged_in(&server).0, Instant::now());
        while ann.produce("bobs", 0, batch(&["a"])).error_code != denied {
            assert!(began.elapsed() < TEST_TIMEOUT, "{setting}: another principal's ACL must deny ann");
        }
        assert_eq!(ann.produce("free", 0, batch(&["a"])).error_code, unnamed, "{setting}");
    }
}

/// Returns a request for ACLs of any type, operation and permission.
pub(crate) fn any_acl() -> DescribeAclsRequest {
    DescribeAclsRequest {
        resource_type_filter: 1,
        pattern_type_filter: 1,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    }
}

#[test]
fn a_controller_without_a_quorum_authorizes_only_super_users() {
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::sync::{Arc, mpsc};

    use ottla_protocol::messages::BeginQuorumEpochRequest;

    // The other voters accept connections and never respond.
    let absent = [(); 2].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let [two, three] = absent.each_ref().map(|socket| socket.local_addr().unwrap());
    for (super_user, is_denied) in [("User:node", true), ("User:ANONYMOUS", false)] {
        let dir = tempfile::tempdir().unwrap();
        crate::support::format(dir.path(), ottla_metadata::MetadataVersion::LATEST);
        let text = format!(
            "process.roles=controller\nnode.id=1\ncontroller.quorum.voters=1@127.0.0.1:9093,2@{two},3@{three}\n\
             controller.listener.names=CONTROLLER\nlisteners=CONTROLLER://127.0.0.1:0\nlog.dirs={}\n\
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
             allow.everyone.if.no.acl.found=true\nsuper.users={super_user}\n",
            dir.path().display()
        );
        let config = ottla_config::NodeConfig::load("test", text.as_bytes(), &[]).unwrap().config;
        let (interrupt, (report, bound)) = (Arc::new(AtomicBool::new(false)), mpsc::channel());
        let interrupted = interrupt.clone();
        let starting = std::thread::spawn(move || {
            let report = |node: &Arc<ottla_broker::Node>| report.send(node.bound()[0].1).unwrap();
            ottla_broker::Node::start_unless(config, interrupted, report).is_ok()
        });
        let mut client = Client::connect(bound.recv().unwrap());
        let codes = [
            client.call(0, &BeginQuorumEpochRequest::default()).error_code,
            client.call(2, &any_acl()).error_code,
        ];
        interrupt.store(true, Ordering::SeqCst);
        assert!(!starting.join().unwrap());
        assert_eq!(codes.map(|found| found == code(ErrorCode::ClusterAuthorizationFailed)), [is_denied; 2]);
    }
}
