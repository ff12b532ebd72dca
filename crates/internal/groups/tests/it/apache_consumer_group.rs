//! Compares records byte for byte with those Apache Kafka 4.3.1 wrote to `__consumer_offsets` when its
//! console consumer joined a consumer-protocol group as the only member and left.

use std::collections::BTreeSet;

use ottla_groups::consumer::{ConsumerConfig, ConsumerGroup, Sender, Topic, Topics, topic_hash};
use ottla_protocol::messages::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use uuid::Uuid;

const MEMBER: &str = "QR964G1VTLiwd6v5FrGIgg";
const TOPIC: Uuid = Uuid::from_u128(0xc135_d144_5360_4fb6_997a_30b9_bd9c_9b85);
const JOINED_MS: i64 = 0x01a2_a4b3_3eac;

type Written = (&'static [u8], Option<&'static [u8]>);

const JOIN: [Written; 5] = [
    (
        b"\0\x05\0\x04g848\0\x16QR964G1VTLiwd6v5FrGIgg",
        Some(
            b"\0\0\0\0\x11console-consumer\x0b/127.0.0.1\x02\x02t\x01\0\x04\x93\xe0\0\x01\0\x01\0",
        ),
    ),
    (b"\0\x03\0\x04g848", Some(b"\0\0\0\0\0\x02\x01\0\x08g\xd6`\xfe\xd4D\xf7\x03")),
    (
        b"\0\x07\0\x04g848\0\x16QR964G1VTLiwd6v5FrGIgg",
        Some(
            b"\0\0\x02\xc15\xd1DS`O\xb6\x99z0\xb9\xbd\x9c\x9b\x85\x05\0\0\0\0\0\0\0\x01\0\0\0\x02\0\0\0\x03\0\0",
        ),
    ),
    (b"\0\x06\0\x04g848", Some(b"\0\0\0\0\0\x02\x01\0\x08\0\0\x01\xa2\xa4\xb3>\xac")),
    (
        b"\0\x08\0\x04g848\0\x16QR964G1VTLiwd6v5FrGIgg",
        Some(
            b"\0\0\0\0\0\x02\0\0\0\0\0\x02\xc15\xd1DS`O\xb6\x99z0\xb9\xbd\x9c\x9b\x85\x05\0\0\0\0\0\0\0\x01\0\0\0\x02\
              \0\0\0\x03\x01\0\x11\x05\0\0\0\x02\0\0\0\x02\0\0\0\x02\0\0\0\x02\x01\0",
        ),
    ),
];

const LEAVE: [Written; 4] = [
    (b"\0\x08\0\x04g848\0\x16QR964G1VTLiwd6v5FrGIgg", None),
    (b"\0\x07\0\x04g848\0\x16QR964G1VTLiwd6v5FrGIgg", None),
    (b"\0\x05\0\x04g848\0\x16QR964G1VTLiwd6v5FrGIgg", None),
    (b"\0\x03\0\x04g848", Some(b"\0\0\0\0\0\x03\0")),
];

/// The topic `t` with four partitions, on brokers without racks.
struct Cluster;

impl Topics for Cluster {
    fn topic(&self, name: &str) -> Option<Topic> {
        let hash = topic_hash(TOPIC, name, &vec![BTreeSet::new(); 4]);
        (name == "t").then_some(Topic { id: TOPIC, partitions: 4, hash })
    }
}

fn check(group: &mut ConsumerGroup, request: &ConsumerGroupHeartbeatRequest, written: &[Written]) {
    let sender = Sender { client_id: "console-consumer", client_host: "/127.0.0.1", wall_ms: JOINED_MS };
    let step = group.heartbeat(sender, request, &Cluster, &ConsumerConfig::default()).unwrap();
    assert_eq!(step.records.len(), written.len());
    for (record, (key, value)) in step.records.iter().zip(written) {
        assert_eq!(record.key.escape_ascii().to_string(), key.escape_ascii().to_string());
        let ours = record.value.as_ref().map(|value| value.escape_ascii().to_string());
        assert_eq!(ours, value.map(|value| value.escape_ascii().to_string()), "of {}", key.escape_ascii());
    }
}

#[test]
fn a_member_that_joins_and_leaves_is_written_as_apache_kafka_writes_it() {
    let mut group = ConsumerGroup::new("g848");
    let mut request = ConsumerGroupHeartbeatRequest {
        group_id: "g848".into(),
        member_id: MEMBER.into(),
        rebalance_timeout_ms: 300_000,
        subscribed_topic_names: Some(vec!["t".into()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    check(&mut group, &request, &JOIN);
    request.member_epoch = -1;
    check(&mut group, &request, &LEAVE);
}
