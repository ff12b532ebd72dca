//! The gRPC interface: commands, queries, health, reflection and TLS.

use std::time::{Duration, Instant};

use ottla_raft_grpc::{Client, Error, Node, Tls};
use rcgen::{BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};
use tonic::Code;
use tonic::codegen::tokio_stream::once;
use tonic::transport::Endpoint;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;
use tonic_reflection::pb::v1::ServerReflectionRequest;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;

use crate::cluster::{Cluster, Journal, TIMEOUT, eventually, with_election_timers};

#[tokio::test]
async fn remote_clients_propose_and_query() {
    with_election_timers(async |timeout| {
        let mut cluster = Cluster::new(3).leader_timeout(timeout).started();
        let client = Client::new(cluster.members.iter().map(|(_, address)| address))
            .expect("addresses")
            .retry_timeout(TIMEOUT);
        assert_eq!(client.propose("a").await?, "1");
        assert_eq!(client.query("last").await?, "a");
        assert_eq!(client.query("what?").await, Err(Error::NoQueries));
        match client.propose("panic").await {
            Err(Error::Unknown) => return Err(Error::Unknown),
            result => assert_eq!(result, Err(Error::Panicked("as it was told".to_owned()))),
        }
        // The client's current member is gone, so it fails over.
        cluster.drop(1);
        let answer = client.propose("b").await;
        assert!(matches!(&answer, Ok(text) if text == "2") || answer == Err(Error::Unknown), "{answer:?}");
        client.propose("c").await?;
        Ok(())
    })
    .await;
}

#[tokio::test]
async fn a_command_of_any_size_above_the_limit_is_too_large() {
    let cluster = Cluster::start(1);
    let client = Client::new([&cluster.members[0].1]).expect("an address").retry_timeout(TIMEOUT);
    let limit = 1 << 20;
    // The last size exceeds the flow control window.
    for size in [limit + 1, 2 * limit, 10 * limit] {
        assert_eq!(
            propose_despite_stalls(&client, &vec![b'x'; size]).await,
            Err(Error::TooLarge { size, limit })
        );
    }
    assert_eq!(cluster.node(1).read(|journal| journal.0.len()).await, Ok(0));
    assert_eq!(propose_despite_stalls(&client, b"a").await, Ok(()));
}

/// Proposes again if the call may have failed because the member missed the client's keepalive timeout of one second.
async fn propose_despite_stalls(client: &Client, command: &[u8]) -> Result<(), Error> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let began = Instant::now();
        match client.propose(command.to_vec()).await {
            Err(Error::Unknown) if began.elapsed() >= Duration::from_secs(1) && began < deadline => {}
            result => return result.map(drop),
        }
    }
}

#[tokio::test]
async fn health_and_reflection_are_served() {
    let cluster = Cluster::start(1);
    cluster.node(1).propose("a").await.expect("applied");
    let endpoint = Endpoint::from_shared(format!("http://{}", cluster.members[0].1)).expect("an address");
    let channel = endpoint.connect().await.expect("connected");
    let mut health = HealthClient::new(channel.clone());
    for service in ["", "ottla.raft.v1.StateMachine"] {
        let request = HealthCheckRequest { service: service.to_owned() };
        let mut leader_changes = health.watch(request).await.expect("watched").into_inner();
        // 1 is SERVING. It may be reported shortly after the leader is known.
        while leader_changes.message().await.expect("read").expect("it goes on").status != 1 {}
    }
    let send = MessageRequest::ListServices(String::new());
    let request = ServerReflectionRequest { host: String::new(), message_request: Some(send) };
    let mut reflection = ServerReflectionClient::new(channel.clone());
    let stream = reflection.server_reflection_info(once(request));
    let answer = stream.await.expect("a response").into_inner().message().await.expect("read").expect("one");
    let Some(MessageResponse::ListServicesResponse(list)) = answer.message_response else {
        panic!("{answer:?}")
    };
    let names: Vec<&str> = list.service.iter().map(|service| service.name.as_str()).collect();
    assert!(
        names.contains(&"ottla.raft.v1.StateMachine") && names.contains(&"grpc.health.v1.Health"),
        "{names:?}"
    );

    let mut anonymous = tonic::client::Grpc::new(channel);
    anonymous.ready().await.expect("ready");
    let codec = tonic_prost::ProstCodec::<HealthCheckRequest, HealthCheckRequest>::default();
    let path = tonic::codegen::http::uri::PathAndQuery::from_static("/no.Service/Call");
    let refused = anonymous.unary(tonic::Request::new(HealthCheckRequest::default()), path, codec).await;
    assert_eq!(refused.expect_err("there is no such service").code(), Code::Unimplemented);
}

/// A CA that issues certificates.
struct Authority {
    certificate: String,
    issuer: Issuer<'static, KeyPair>,
}

impl Authority {
    fn new() -> Authority {
        let mut params = CertificateParams::new(Vec::new()).expect("no names");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let key = KeyPair::generate().expect("a key");
        let certificate = params.self_signed(&key).expect("signed").pem();
        Authority { certificate, issuer: Issuer::new(params, key) }
    }

    fn tls(&self) -> Tls {
        let mut params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).expect("a name");
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let key = KeyPair::generate().expect("a key");
        let certificate = params.signed_by(&key, &self.issuer).expect("signed").pem();
        let authority = self.certificate.clone().into_bytes();
        Tls { certificate: certificate.into_bytes(), key: key.serialize_pem().into_bytes(), authority }
    }
}

#[tokio::test]
async fn mtls_requires_a_client_certificate() {
    let authority = Authority::new();
    let mut cluster = Cluster::new(3);
    for id in 1..=3 {
        let settings = cluster.settings(id).tls(authority.tls());
        cluster.up_with(id, settings);
    }
    cluster.node(2).propose("a").await.expect("applied");
    cluster.everybody_has(&["a"]).await;
    let addresses = || cluster.members.iter().map(|(_, address)| address);
    let known = Client::with_tls(addresses(), &authority.tls()).expect("certificates").retry_timeout(TIMEOUT);
    assert_eq!(known.query("last").await.expect("a response"), "a");
    let retry_timeout = Duration::from_millis(200);
    let outsider = Client::with_tls(addresses(), &Authority::new().tls())
        .expect("certificates")
        .retry_timeout(retry_timeout);
    assert!(outsider.query("last").await.is_err());
    let plain = Client::new(addresses()).expect("addresses").retry_timeout(retry_timeout);
    assert!(plain.query("last").await.is_err());
    eventually("no trouble among members", || cluster.node(1).metrics().peer_errors.is_empty());

    let nonsense = Tls { key: b"no key".to_vec(), ..authority.tls() };
    let settings = Cluster::new(1).settings(1).tls(nonsense);
    assert!(matches!(Node::start(settings, Journal::default()), Err(Error::Settings(_))));
}
