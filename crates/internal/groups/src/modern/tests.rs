//! Support for the unit tests of all group types.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use super::{Change, Kind, ModernGroup, Step, Topic, Topics, topic_hash};

/// Topic names with their partition counts.
pub(crate) struct Cluster(pub(crate) BTreeMap<String, i32>);

impl Cluster {
    pub(crate) fn of(topics: &[(&str, i32)]) -> Cluster {
        Cluster(topics.iter().map(|(name, count)| ((*name).to_owned(), *count)).collect())
    }
}

impl Topics for Cluster {
    fn topic(&self, name: &str) -> Option<Topic> {
        let partitions = *self.0.get(name)?;
        let (id, racks) = (id_of(name), vec![BTreeSet::new(); partitions as usize]);
        Some(Topic { id, partitions, hash: topic_hash(id, name, &racks) })
    }
}

/// Returns a topic's id: the last 16 bytes of its name.
pub(crate) fn id_of(topic: &str) -> Uuid {
    Uuid::from_u128(topic.bytes().fold(0_u128, |id, byte| (id << 8) | u128::from(byte)))
}

/// Replays the records of a step of group `g`. Returns their types: `5+` for a value, `5-` for a tombstone.
pub(crate) fn replay<K: Kind>(group: &mut ModernGroup<K>, step: &Step<K>) -> Vec<String> {
    let mut written = Vec::new();
    for record in &step.records {
        let parsed = Change::<K>::parse(&record.key, record.value.as_deref()).unwrap();
        let (id, change) = parsed.expect("it is a record of this group type");
        assert_eq!((&*id, change.record("g")), ("g", record.clone()));
        let sign = if record.value.is_some() { '+' } else { '-' };
        written.push(format!("{}{sign}", record.key[1]));
        group.apply(change);
    }
    written
}
