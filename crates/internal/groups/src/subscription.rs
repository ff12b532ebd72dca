//! The parts of the embedded consumer protocol that the coordinator needs: subscribed topics and, for groups
//! with members of both protocols, assignments.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_protocol::consumer_protocol::consumer_protocol_assignment::{
    ConsumerProtocolAssignment, TopicPartition,
};
use ottla_protocol::consumer_protocol::consumer_protocol_subscription::ConsumerProtocolSubscription;
use ottla_protocol::wire::{DecodeError, Message, Reader};

/// The protocol type of consumers.
pub(crate) const CONSUMER: &str = "consumer";
/// The newest version of either message.
const NEWEST: i16 = 3;

/// The topics of a subscription (`i16` version, then the message).
///
/// Whatever version it claims, it is read by version 0: later versions only add fields at the end, so a
/// newer client is understood, too (Kafka's `ClassicGroup.computeSubscribedTopics`).
pub(crate) fn topics(subscription: &[u8]) -> Result<Vec<String>, DecodeError> {
    let mut r = Reader::new(subscription, 0, false);
    r.i16()?;
    Ok(ConsumerProtocolSubscription::decode_front(r.rest(), 0)?.topics)
}

/// Reads a version-prefixed message, ignoring fields of newer versions.
fn read<M: Message>(bytes: &[u8]) -> Result<M, DecodeError> {
    let version = version_of(bytes)?;
    let mut r = Reader::new(bytes, version, false);
    r.i16()?;
    M::decode_front(r.rest(), version)
}

fn version_of(bytes: &[u8]) -> Result<i16, DecodeError> {
    Ok(Reader::new(bytes, 0, false).i16()?.clamp(0, NEWEST))
}

/// Parses a complete subscription.
pub(crate) fn subscription(bytes: &[u8]) -> Result<ConsumerProtocolSubscription, DecodeError> {
    read(bytes)
}

/// Parses an assignment. Empty bytes, as in a generation not yet assigned, mean no partitions.
pub(crate) fn assignment(bytes: &[u8]) -> Result<ConsumerProtocolAssignment, DecodeError> {
    if bytes.is_empty() { Ok(ConsumerProtocolAssignment::default()) } else { read(bytes) }
}

/// The bytes of an assignment, in the version of the member's subscription.
pub(crate) fn assign(partitions: BTreeMap<String, Vec<i32>>, subscription: &[u8]) -> Bytes {
    let version = version_of(subscription).unwrap_or(0);
    let of_topic = |(topic, partitions)| TopicPartition { topic, partitions };
    let assigned_partitions = partitions.into_iter().map(of_topic).collect();
    let assignment = ConsumerProtocolAssignment { assigned_partitions, user_data: None };
    let mut bytes = version.to_be_bytes().to_vec();
    assignment.encode(&mut bytes, version).expect("GROUPS-30 an assignment of known topics is encodable");
    bytes.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_version_is_read_by_its_prefix() {
        let subscription = ConsumerProtocolSubscription {
            topics: vec!["a".into(), "b".into()],
            user_data: Some(Bytes::from_static(b"mine")),
            generation_id: 7,
            rack_id: Some("r".into()),
            ..Default::default()
        };
        for version in 0..=3 {
            let mut bytes = i16::to_be_bytes(version).to_vec();
            subscription.encode(&mut bytes, version).unwrap();
            assert_eq!(topics(&bytes).unwrap(), ["a", "b"]);
            assert_eq!(super::subscription(&bytes).unwrap().topics, ["a", "b"]);
            let assigned = assign(BTreeMap::from([("a".into(), vec![3])]), &bytes);
            assert_eq!(assigned[..2], version.to_be_bytes());
            assert_eq!(assignment(&assigned).unwrap().assigned_partitions[0].partitions, [3]);
            bytes.extend(b"of a later version");
            assert_eq!(topics(&bytes).unwrap(), ["a", "b"]);
        }
        assert!(topics(b"").is_err() && assignment(b"").unwrap().assigned_partitions.is_empty());
        assert!(topics(b"\0\x01\x7f\xff\xff\xff").is_err());
    }
}
