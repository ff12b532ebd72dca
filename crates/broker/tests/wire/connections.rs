//! Connection limits and idle timeouts.

use std::io::Read;
use std::time::{Duration, Instant};

use ottla_protocol::messages::MetadataRequest;

use crate::fetch::{fetch, part};
use crate::support::{BROKER, Client, Server, TEST_TIMEOUT, wait_until};

fn all() -> MetadataRequest {
    MetadataRequest { topics: None, ..Default::default() }
}

/// An internal and an external client listener.
const TWO: &str = "listeners=PLAINTEXT://127.0.0.1:0,OUTSIDE://127.0.0.1:0,CONTROLLER://127.0.0.1:0\n\
    inter.broker.listener.name=PLAINTEXT\n\
    listener.security.protocol.map=PLAINTEXT:PLAINTEXT,OUTSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT\n";

#[test]
fn each_listener_advertises_its_own_address() {
    let server = Server::with(TWO).with_topic("t", 1);
    for listener in ["PLAINTEXT", "OUTSIDE"] {
        let address = server.at(listener);
        let response = Client::connect(address).call(9, &all());
        assert_eq!(response.brokers.len(), 1);
        assert_eq!(response.brokers[0].port, i32::from(address.port()), "{listener}");
        assert_eq!((response.topics[0].error_code, response.topics[0].partitions[0].leader_id), (0, 1));
    }
}

#[test]
fn a_full_listener_lets_the_next_one_wait_until_one_leaves() {
    let server = Server::with(&format!("{TWO}listener.name.outside.max.connections=2\n"));
    let outside = server.at("OUTSIDE");
    let (mut one, mut two) = (Client::connect(outside), Client::connect(outside));
    assert!(one.is_served() && two.is_served());
    let mut three = Client::connect(outside);
    three.stream.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
    assert!(!three.is_served(), "the listener already has two connections");
    server.assert_serves();
    drop(one);
    three.stream.set_read_timeout(Some(TEST_TIMEOUT)).unwrap();
    three.stream.read_exact(&mut [0; 4]).unwrap();
}

#[test]
fn an_address_with_too_many_is_turned_away() {
    let server = Server::with("max.connections.per.ip=2");
    let (mut one, mut two) = (server.client(), server.client());
    assert!(one.is_served() && two.is_served());
    let mut three = server.client();
    assert!(three.is_closed());
    drop(one);
    // The node notices a closed connection only when it reads from it.
    wait_until("a new connection is served", || server.client().is_served());
}

#[test]
fn idle_connections_are_closed() {
    let server = Server::with("connections.max.idle.ms=400");
    let begun = Instant::now();
    let (mut idle, mut busy, mut last_used) = (server.client(), server.client(), begun);
    let mut use_busy = || {
        let now = Instant::now();
        if !busy.is_served() {
            // Closing it is correct only if the machine stalled for the whole idle timeout.
            assert!(last_used.elapsed() >= Duration::from_millis(390), "an active connection was closed");
            busy = server.client();
        }
        last_used = now;
    };
    while begun.elapsed() < Duration::from_millis(900) {
        use_busy();
        std::thread::sleep(Duration::from_millis(50));
    }
    assert!(idle.is_closed());
    use_busy();
}

#[test]
fn closed_connections_release_their_slots() {
    let server = Server::with("max.connections=30");
    for _ in 0..40 {
        // Stay below the listen backlog.
        let visitors: Vec<Client> = (0..25).map(|_| server.client()).collect();
        drop(visitors);
        server.assert_serves();
    }
    let mut last: Vec<Client> = (0..25).map(|_| server.client()).collect();
    for client in &mut last {
        client.call(1, &all());
    }
}

#[test]
fn a_lower_limit_closes_those_that_were_silent_for_longest() {
    let server = Server::with("num.network.threads=1");
    let mut clients: Vec<Client> = (0..4).map(|_| server.client()).collect();
    // The response to client 1 shows that the activity of client 0 is recorded.
    for index in [2, 0, 1, 3] {
        clients[index].call(1, &all());
        std::thread::sleep(Duration::from_millis(20));
    }
    clients[1].set_configs(BROKER, "", &[("max.connections", "2")]);
    assert!(clients[2].is_closed() && clients[0].is_closed());
    assert!(clients[3].is_served() && clients[1].is_served());
}

#[test]
fn controller_rejects_a_fetch_by_topic_name() {
    let server = Server::start();
    let mut client = Client::connect(server.at("CONTROLLER"));
    let request = fetch(&[part("__cluster_metadata", 0, 0)]);
    for version in 4..=12 {
        let response = client.call(version, &request);
        // The top-level error code exists from version 7. Earlier versions get an empty response.
        let expected = if version >= 7 { 42 } else { 0 };
        assert_eq!((response.error_code, response.responses.len()), (expected, 0), "version {version}");
    }
}

#[test]
fn a_controller_counts_its_connections_by_itself() {
    let server = Server::with("max.connections.per.ip=4");
    // One of them may be the broker's own connection.
    let mut clients: Vec<Client> = (0..4).map(|_| server.client()).collect();
    assert!(clients[0].is_served() && server.client().is_closed());
    let versions = ottla_protocol::messages::ApiVersionsRequest::default();
    let mut controller = Client::connect(server.at("CONTROLLER"));
    assert_eq!(controller.call(0, &versions).error_code, 0);
}
