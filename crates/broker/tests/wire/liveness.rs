//! Early fencing: when the controller considers a broker dead before its session expires. The test plays the
//! broker.

use std::io::{ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::{Duration, Instant};

use ottla_protocol::messages::{ApiVersionsRequest, FetchRequest, MetadataRequest};
use ottla_protocol::wire::Message;

use crate::fetch::{long_poll, part};
use crate::replicas::register;
use crate::support::{Client, Server, TEST_TIMEOUT, decode, wait_until};

/// Broker 2, which leads the only partition of the cluster.
struct Broker {
    heartbeats: Client,
    listener: TcpListener,
    /// The controller's liveness connection to it.
    watched: TcpStream,
}

impl Broker {
    /// Unless it `is_direct`, the broker sees the controller's connection come from a proxy.
    fn join(server: &Server, is_direct: bool) -> Broker {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut heartbeats = Client::connect(server.at("CONTROLLER"));
        let heartbeat = register(&mut heartbeats, 2, &listener);
        assert!(!heartbeats.call(1, &heartbeat).is_fenced);
        // The node itself responds to the controller's ApiVersions requests. On a stalled machine the controller
        // gives up waiting for it, and connects again.
        let began = Instant::now();
        let watched = loop {
            assert!(began.elapsed() < TEST_TIMEOUT, "the controller keeps no liveness connection");
            let (mut watched, controller) = listener.accept().unwrap();
            let mut node = TcpStream::connect(server.at("PLAINTEXT")).unwrap();
            let relayed = relay_frame(&mut watched, &mut node)
                .and_then(|_| relay_frame(&mut node, &mut watched))
                .and_then(|_| relay_frame(&mut watched, &mut node));
            let Ok(request) = relayed else { continue };
            let version = i16::from_be_bytes([request[2], request[3]]);
            let (correlation_id, mut response) =
                decode::<ApiVersionsRequest>(&read_frame(&mut node).unwrap(), version);
            let address = &mut response.supported_features.last_mut().unwrap().name;
            assert_eq!(*address, format!("ottla.client.address={}", node.local_addr().unwrap()));
            if is_direct {
                *address = format!("ottla.client.address={controller}");
            }
            let written = write_frame(
                &mut watched,
                &[&correlation_id.to_be_bytes()[..], &response.to_vec(version).unwrap()].concat(),
            );
            watched.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
            if written.is_ok()
                && watched.peek(&mut [0]).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
            {
                break watched;
            }
        };
        server.topic_on("t", vec![2]);
        Broker { heartbeats, listener, watched }
    }
}

fn read_frame(from: &mut TcpStream) -> std::io::Result<Vec<u8>> {
    let mut length = [0; 4];
    from.read_exact(&mut length)?;
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    from.read_exact(&mut frame).map(|()| frame)
}

fn write_frame(to: &mut TcpStream, frame: &[u8]) -> std::io::Result<()> {
    to.write_all(&[&(frame.len() as u32).to_be_bytes()[..], frame].concat())
}

fn relay_frame(from: &mut TcpStream, to: &mut TcpStream) -> std::io::Result<Vec<u8>> {
    let frame = read_frame(from)?;
    write_frame(to, &frame).map(|()| frame)
}

/// Whether broker 2 loses its leadership within this time.
fn is_deposed(server: &Server, within: Duration) -> bool {
    let (mut client, start) = (server.client(), Instant::now());
    let all = MetadataRequest { topics: None, ..Default::default() };
    while client.call(12, &all).topics.iter().any(|topic| topic.partitions[0].leader_id == 2) {
        if start.elapsed() > within {
            return false;
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    true
}

#[test]
fn unreachable_broker_stays_leader_while_its_heartbeat_connection_is_open() {
    let server = Server::with("broker.session.timeout.ms=600000");
    let Broker { heartbeats, listener, watched } = Broker::join(&server, true);
    drop((listener, watched));
    assert!(!is_deposed(&server, Duration::from_secs(1)));
    drop(heartbeats);
    assert!(is_deposed(&server, TEST_TIMEOUT));
}

/// Whether the node reports a replication connection with broker 2.
fn is_peer(mut client: Client) -> bool {
    let request = ApiVersionsRequest {
        client_software_name: "ottla-replication-peers".into(),
        client_software_version: "1".into(),
        ..Default::default()
    };
    let features = client.call(3, &request).supported_features;
    features.iter().any(|feature| feature.name == "ottla.replication.peer=2")
}

#[test]
fn unreachable_broker_stays_leader_while_it_replicates() {
    let server = Server::with("broker.session.timeout.ms=600000");
    let broker = Broker::join(&server, true);
    server.topic_on("followed", vec![1, 2]);
    let mut follower = server.client();
    // The fetch is still delayed when its connection closes.
    follower.send(12, &FetchRequest { replica_id: 2, ..long_poll(600_000, &[part("followed", 0, 0)]) });
    wait_until("the node has the fetch", || is_peer(server.client()));
    drop(broker);
    assert!(!is_deposed(&server, Duration::from_secs(1)));
    drop(follower);
    assert!(is_deposed(&server, TEST_TIMEOUT));
    assert!(!is_peer(server.client()));
}

#[test]
fn a_stranger_is_not_told_the_replication_peers() {
    let server = crate::authentication::server("").with_topic("followed", 1);
    let mut follower = server.client();
    follower.send(12, &FetchRequest { replica_id: 2, ..long_poll(600_000, &[part("followed", 0, 0)]) });
    wait_until("the node has the fetch", || is_peer(server.client()));
    assert!(!is_peer(Client::connect(server.at("LOGIN"))));
}

#[test]
fn a_broker_whose_connection_is_reset_keeps_its_session() {
    let server = Server::with("broker.session.timeout.ms=600000");
    let Broker { heartbeats, listener, watched } = Broker::join(&server, true);
    // The controller has read the response before the reset discards it.
    std::thread::sleep(Duration::from_millis(200));
    socket2::SockRef::from(&watched).set_linger(Some(Duration::ZERO)).unwrap();
    drop((heartbeats, listener, watched));
    assert!(!is_deposed(&server, Duration::from_secs(1)));
}

#[test]
fn the_exit_of_a_proxy_does_not_depose_its_broker() {
    let server = Server::with("broker.session.timeout.ms=600000");
    drop(Broker::join(&server, false));
    assert!(!is_deposed(&server, Duration::from_secs(1)));
}
