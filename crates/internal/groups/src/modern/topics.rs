//! The topic metadata that groups need, and its hash.

use std::collections::{BTreeMap, BTreeSet};

use twox_hash::XxHash3_64;
use uuid::Uuid;

/// A lookup of topic metadata by name.
pub trait Topics {
    /// The topic of this name, if it exists.
    fn topic(&self, name: &str) -> Option<Topic>;
}

/// The metadata of one topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Topic {
    /// The topic id.
    pub id: Uuid,
    /// The partition count.
    pub partitions: i32,
    /// The [`topic_hash`]. A change triggers a new assignment.
    pub hash: i64,
}

/// The hash of a topic that Apache Kafka stores with groups. `racks` has the racks of each partition's replicas.
pub fn topic_hash(id: Uuid, name: &str, racks: &[BTreeSet<&str>]) -> i64 {
    fn text(bytes: &mut Vec<u8>, text: &str) {
        text.encode_utf16().for_each(|unit| bytes.extend(unit.to_le_bytes()));
        bytes.extend((text.encode_utf16().count() as i32).to_le_bytes());
    }
    let (high, low) = id.as_u64_pair();
    let mut bytes = vec![0];
    bytes.extend(high.to_le_bytes());
    bytes.extend(low.to_le_bytes());
    text(&mut bytes, name);
    bytes.extend((racks.len() as i32).to_le_bytes());
    for (partition, racks) in (0i32..).zip(racks) {
        bytes.extend(partition.to_le_bytes());
        for rack in racks {
            bytes.extend((rack.encode_utf16().count() as i32).to_le_bytes());
            text(&mut bytes, rack);
        }
    }
    XxHash3_64::oneshot(&bytes) as i64
}

/// Computes the combined hash of a group's topics, or 0 if there are none.
pub(crate) fn group_hash(topics: &BTreeMap<&str, Topic>) -> i64 {
    let bytes: Vec<u8> = topics.values().flat_map(|topic| topic.hash.to_le_bytes()).collect();
    if bytes.is_empty() { 0 } else { XxHash3_64::oneshot(&bytes) as i64 }
}

#[cfg(test)]
mod tests {
    use ottla_base::uuid_text;

    use super::*;

    /// The expected hashes were stored by Apache Kafka 4.3.1 for the same topics.
    #[test]
    fn hashes_are_those_of_kafka() {
        let hash = |name, id: &str, partitions| {
            let id = uuid_text::decode(id).expect("an id");
            Topic { id, partitions, hash: topic_hash(id, name, &vec![BTreeSet::new(); partitions as usize]) }
        };
        let t1 = hash("t1", "QpOflDRMRdCiJVpAsQgIPQ", 4);
        let t2 = hash("t2", "Z2RxoqV9ROquiPIPRZV4IA", 2);
        assert_eq!((t1.hash, t2.hash), (-3_905_013_226_698_038_508, -4_835_027_752_707_074_045));
        let group = |topics: &[(&'static str, Topic)]| group_hash(&topics.iter().copied().collect());
        assert_eq!(group(&[("t1", t1)]), -4_825_461_104_922_185_467);
        assert_eq!(group(&[("t2", t2)]), 8_835_262_706_338_241_949);
        assert_eq!(group(&[("t2", t2), ("t1", t1)]), 3_983_909_536_557_387_799);
        assert_eq!(group(&[]), 0);
    }

    #[test]
    fn hash_depends_on_racks() {
        let (id, one) = (Uuid::from_u128(7), BTreeSet::from(["a"]));
        let hashes =
            [vec![BTreeSet::new()], vec![one.clone()], vec![BTreeSet::from(["a", "b"])], vec![one; 2]];
        let hashes: BTreeSet<i64> = hashes.iter().map(|racks| topic_hash(id, "t", racks)).collect();
        assert_eq!(hashes.len(), 4);
    }
}
