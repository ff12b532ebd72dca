//! A leader's behaviour towards followers and `acks=all` producers. The test plays the follower: it registers
//! as a broker and controls every fetch.

use std::io::ErrorKind;
use std::net::TcpListener;

use ottla_metadata::features;
use ottla_protocol::messages::broker_registration_request::Listener;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::messages::{
    BrokerHeartbeatRequest, BrokerRegistrationRequest, FetchRequest, FetchResponse, ProduceRequest,
};
use uuid::Uuid;

use crate::fetch::{fetch, part, read};
use crate::quotas::{CLIENT, alter};
use crate::support::{CLUSTER, Client, LONG_WAIT_MS, Server, batch, frame, produce, wait_until};

/// Keeps the follower unfenced and in the ISR for the whole test.
const SETTINGS: &str = "broker.session.timeout.ms=600000\nreplica.lag.time.max.ms=600000\n";

/// The rack of the brokers that a test plays. The node has none.
const RACK: &str = "b";

/// Registers a broker with the controller, and returns the heartbeat that unfences it.
pub(crate) fn register(
    control: &mut Client,
    broker_id: i32,
    listener: &TcpListener,
) -> BrokerHeartbeatRequest {
    let registration = BrokerRegistrationRequest {
        broker_id,
        cluster_id: CLUSTER.into(),
        incarnation_id: Uuid::new_v4(),
        listeners: vec![Listener {
            name: "PLAINTEXT".into(),
            host: "127.0.0.1".into(),
            port: listener.local_addr().unwrap().port(),
            security_protocol: 0,
        }],
        features: features::registered(),
        rack: Some(RACK.into()),
        log_dirs: vec![Uuid::new_v4()],
        ..Default::default()
    };
    let registered = control.call(4, &registration);
    assert_eq!(registered.error_code, 0, "{registered:?}");
    let epoch = registered.broker_epoch;
    BrokerHeartbeatRequest {
        broker_id,
        broker_epoch: epoch,
        current_metadata_offset: epoch,
        ..Default::default()
    }
}

/// The second replica of one partition.
struct Follower {
    client: Client,
    epoch: i64,
    topic: Uuid,
    /// The listener that the controller's liveness check connects to.
    _listener: TcpListener,
}

impl Follower {
    const ID: i32 = 2;

    /// Registers as a broker and creates `topic`, which the node leads and this replica follows.
    fn of(server: &Server, topic: &str) -> Follower {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut control = Client::connect(server.at("CONTROLLER"));
        let heartbeat = register(&mut control, Self::ID, &listener);
        wait_until("it is unfenced", || !control.call(1, &heartbeat).is_fenced);
        let topic = server.topic_on(topic, vec![1, Self::ID]);
        Follower { client: server.client(), epoch: heartbeat.broker_epoch, topic, _listener: listener }
    }

    fn call(
        &mut self,
        offset: i64,
        (session_id, session_epoch): (i32, i32),
        max_wait_ms: i32,
    ) -> FetchResponse {
        let request = self.request(offset, (session_id, session_epoch), max_wait_ms);
        let response = self.client.call(17, &request);
        assert_eq!(response.error_code, 0, "{response:?}");
        response
    }

    fn request(
        &self,
        offset: i64,
        (session_id, session_epoch): (i32, i32),
        max_wait_ms: i32,
    ) -> FetchRequest {
        let partition = FetchPartition {
            fetch_offset: offset,
            log_start_offset: 0,
            partition_max_bytes: 1 << 20,
            replica_directory_id: Uuid::new_v4(),
            ..Default::default()
        };
        let topic = FetchTopic { topic_id: self.topic, partitions: vec![partition], ..Default::default() };
        FetchRequest {
            replica_state: ReplicaState { replica_id: Self::ID, replica_epoch: self.epoch },
            max_wait_ms,
            min_bytes: 1,
            max_bytes: 1 << 20,
            session_id,
            session_epoch,
            topics: vec![topic],
            ..Default::default()
        }
    }

    /// Fetches from `offset` without a session, which acknowledges the records before it.
    fn fetch(&mut self, offset: i64) -> PartitionData {
        let response = self.call(offset, (0, -1), 0);
        let part = response.responses[0].partitions[0].clone();
        assert_eq!(part.error_code, 0, "{part:?}");
        part
    }

    /// Waits until the leader's log has these values, without acknowledging any of them.
    fn await_log(&mut self, values: &[&str]) {
        wait_until(&format!("the log has {values:?}"), || read(&self.fetch(0)) == values);
    }
}

#[test]
fn a_produce_is_appended_while_another_waits_for_its_replicas() {
    let server = Server::with(SETTINGS);
    let mut follower = Follower::of(&server, "t");
    let mut producer = server.client();
    let sent = ["a", "b", "c"].map(|value| producer.send(11, &produce("t", 0, -1, batch(&[value]))));
    follower.await_log(&["a", "b", "c"]);
    // No response is sent before the follower has its records. Then all arrive, in order.
    producer.stream.set_nonblocking(true).unwrap();
    let early = producer.stream.peek(&mut [0; 1]).expect_err("a premature response");
    assert_eq!(early.kind(), ErrorKind::WouldBlock);
    producer.stream.set_nonblocking(false).unwrap();
    assert_eq!(follower.fetch(3).high_watermark, 3);
    for (base_offset, sent) in sent.into_iter().enumerate() {
        let (correlation_id, response) = producer.receive::<ProduceRequest>(11);
        let part = &response.responses[0].partition_responses[0];
        assert_eq!((correlation_id, part.error_code, part.base_offset), (sent, 0, base_offset as i64));
    }
}

#[test]
fn follower_gets_a_new_high_watermark_without_records() {
    let server = Server::with(SETTINGS);
    let mut follower = Follower::of(&server, "t");
    let mut producer = server.client();
    producer.send(11, &produce("t", 0, -1, batch(&["a"])));
    // A session's first fetch also returns early, to deliver the high watermark.
    follower.await_log(&["a"]);
    let first = follower.call(0, (0, 0), LONG_WAIT_MS);
    assert_eq!(read(&first.responses[0].partitions[0]), ["a"]);
    assert_eq!(first.responses[0].partitions[0].high_watermark, 0);
    // The follower has the record now. The new high watermark alone must complete the fetch, long before
    // `max_wait_ms`.
    let second = follower.call(1, (first.session_id, 1), LONG_WAIT_MS);
    assert_eq!(second.responses[0].partitions[0].high_watermark, 1);
    let (_, response) = producer.receive::<ProduceRequest>(11);
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
}

#[test]
fn follower_that_serves_consumers_gets_the_high_watermark_before_the_next_records() {
    let selector = "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector";
    let server = Server::with(&format!("{SETTINGS}{selector}"));
    let mut follower = Follower::of(&server, "t");
    let mut producer = server.client();
    let session = follower.call(0, (0, 0), 0).session_id;
    let consumer = FetchRequest { rack_id: RACK.into(), ..fetch(&[part("t", 0, 0)]) };
    let redirected = server.client().call(12, &consumer);
    assert_eq!(redirected.responses[0].partitions[0].preferred_read_replica, Follower::ID);
    producer.send(11, &produce("t", 0, -1, batch(&["a"])));
    // If the response waited for records, it would carry those of the next request in most rounds.
    for round in 0..50 {
        let (offset, epoch) = (i64::from(round), 2 * round + 1);
        let records = follower.call(offset, (session, epoch), LONG_WAIT_MS);
        assert_eq!(read(&records.responses[0].partitions[0]), ["a"]);
        let acknowledgement = follower.request(offset + 1, (session, epoch + 1), LONG_WAIT_MS);
        follower.client.send(17, &acknowledgement);
        producer.receive::<ProduceRequest>(11);
        producer.send(11, &produce("t", 0, -1, batch(&["a"])));
        let (_, response) = follower.client.receive::<FetchRequest>(17);
        let part = &response.responses[0].partitions[0];
        assert_eq!((part.high_watermark, read(part).len()), (offset + 1, 0), "round {round}");
    }
}

#[test]
fn a_produce_over_quota_holds_back_the_pipelined_ones() {
    let server = Server::with(SETTINGS);
    let mut follower = Follower::of(&server, "t");
    assert_eq!(alter(&server, &CLIENT, "producer_byte_rate", Some(1.0)), 0);
    let (mut producer, value) = (server.client(), "v".repeat(5_000));
    let request = frame(1, 11, &produce("t", 0, -1, batch(&[&value])));
    producer.write(&request.repeat(3));
    follower.await_log(&[&value]);
    follower.fetch(1);
    assert!(producer.receive::<ProduceRequest>(11).1.throttle_time_ms > LONG_WAIT_MS);
    assert!(read(&follower.fetch(1)).is_empty());
}
