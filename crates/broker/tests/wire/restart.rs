//! Records, committed offsets and epochs survive a restart; fetch sessions do not.

use std::io::{Read, Write};
use std::sync::mpsc;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{FetchRequest, ListOffsetsRequest, MetadataRequest};

use crate::fetch::{fetch, long_poll, part, read};
use crate::offsets::{commit, committed, find_group, moment};
use crate::support::{Client, LONG_WAIT_MS, Server, batch, code, decode, frame};

#[test]
fn node_resumes_after_a_restart() {
    let mut server = Server::start();
    server.topic("t", 3, &[]);
    server.topic("kept", 1, &[("max.message.bytes", "5000")]);
    let mut expected: Vec<String> = Vec::new();
    let mut epoch = -1;
    for round in 0..3i64 {
        let mut client = server.client();
        find_group(&mut client, "g");
        assert_eq!(committed(&mut client, "g", "t", 1), round - 1, "round {round}");
        let value = format!("round {round}");
        assert_eq!(client.append("t", 1, batch(&[&value])), round);
        expected.push(value);
        let data = client.call(12, &fetch(&[part("t", 1, 0)])).responses[0].partitions[0].clone();
        let mut values = read(&data);
        if values.len() < expected.len() {
            // One response does not span segments.
            let rest = part("t", 1, values.len() as i64);
            values.extend(read(&client.call(12, &fetch(&[rest])).responses[0].partitions[0]));
        }
        assert_eq!(values, expected);
        assert_eq!(commit(&mut client, "g", "t", 1, round), 0);
        let end = client.call::<ListOffsetsRequest>(7, &moment("t", 1, -1)).topics[0].partitions[0].clone();
        assert_eq!(end.offset, round + 1);
        assert!(end.leader_epoch > epoch, "every start is an epoch of its own");
        epoch = end.leader_epoch;
        let large = client.produce("kept", 0, batch(&[&"x".repeat(6000)]));
        assert_eq!(large.error_code, code(ErrorCode::MessageTooLarge), "a topic keeps its configuration");
        let first = client.call(12, &FetchRequest { session_epoch: 0, ..fetch(&[part("t", 1, 0)]) });
        assert!(first.session_id > 0);
        server = server.restart();
        let next = FetchRequest { session_id: first.session_id, session_epoch: 1, ..fetch(&[]) };
        let response = server.client().call(12, &next);
        assert_eq!(
            response.error_code,
            code(ErrorCode::FetchSessionIdNotFound),
            "sessions do not outlive the node"
        );
    }
}

#[test]
fn second_node_does_not_touch_directories_in_use() {
    let server = Server::start().with_topic("t", 1);
    let taken = server.at("PLAINTEXT").port();
    let other = std::panic::catch_unwind(|| {
        Server::with(&format!(
            "listeners=PLAINTEXT://127.0.0.1:{taken},CONTROLLER://127.0.0.1:0\ninter.broker.listener.name=PLAINTEXT"
        ))
    });
    assert!(other.is_err(), "the port is taken");
    server.assert_serves();
    assert_eq!(server.client().append("t", 0, batch(&["x"])), 0);
}

/// Polls Metadata for the only partition's leader until the connection closes. Signals `polled` after each response.
fn leaders_until_the_end(at: std::net::SocketAddr, polled: &mpsc::Sender<()>) -> Vec<(i32, i32)> {
    let mut client = Client::connect(at);
    let (request, mut actual) = (MetadataRequest { topics: None, ..Default::default() }, Vec::new());
    let request_frame = frame(1, 9, &request);
    let mut length = [0; 4];
    while client.stream.write_all(&request_frame).is_ok() && client.stream.read_exact(&mut length).is_ok() {
        let mut response = vec![0; i32::from_be_bytes(length) as usize];
        client.stream.read_exact(&mut response).unwrap();
        let topic = &decode::<MetadataRequest>(&response, 9).1.topics[0];
        actual.push((topic.partitions[0].leader_id, topic.partitions[0].leader_epoch));
        polled.send(()).unwrap();
    }
    actual
}

#[test]
fn the_last_broker_to_stop_never_reports_a_missing_leader() {
    let server = Server::start().with_topic("t", 1);
    let mut reader = server.client();
    let mut waiting = long_poll(LONG_WAIT_MS, &[part("t", 0, 0)]);
    waiting.topics[0].partitions[0].current_leader_epoch = 0;
    reader.send(11, &waiting);
    let at = server.at("PLAINTEXT");
    let (polled, polls) = mpsc::channel();
    let poller = std::thread::spawn(move || leaders_until_the_end(at, &polled));
    assert_eq!(polls.iter().take(2).count(), 2);
    std::thread::sleep(std::time::Duration::from_millis(100));
    server.node.stop();
    assert!(reader.is_closed(), "a reader that waits is not sent away");
    let actual = poller.join().unwrap();
    assert!(actual.len() > 1 && actual.iter().all(|leader| *leader == (1, 0)), "{:?}", actual.last());
}
