//! The state of a backup after a manifest: how far each partition is copied, and the last restore point.

use std::collections::BTreeMap;

use ottla_admin::access::{Acl, GroupSettings, ScramUser};
use ottla_import::{GroupOffset, PartitionPoint};
use serde::{Deserialize, Serialize};

use super::names::DataId;
use crate::history::{LeftOut, OldHistory};

/// A topic's name and a partition's index.
pub(crate) type PartitionKey = (String, i32);

/// Offsets by group and topic, and by partition.
pub(crate) type SavedOffsets = BTreeMap<(String, String), BTreeMap<i32, GroupOffset>>;

/// Where a partition's batches are. Every piece of a data object belongs to one copy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Lineage {
    pub topic_id: String,
    pub copy: u64,
    /// The copies from which this one has branched, oldest first, each with the offset up to which it applies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ancestors: Vec<(u64, i64)>,
}

/// The copy of a partition that is being continued.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tail {
    pub lineage: Lineage,
    /// No later point needs an offset before this one.
    pub start: i64,
    pub end: i64,
    /// The leader epoch of the last batch, and the end of the first batch that has it.
    pub epoch: Option<(i32, i64)>,
    /// The time at which the copy began, until it is in a point.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub began_ms: Option<i64>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SavedTopic {
    pub id: String,
    pub partitions: i32,
    pub replication_factor: i16,
    pub configs: BTreeMap<String, String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SavedPartition {
    pub lineage: Lineage,
    pub point: PartitionPoint,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Quota {
    /// The names by entity type; `None` is the default entity.
    pub entity: BTreeMap<String, Option<String>>,
    pub values: BTreeMap<String, f64>,
}

/// `None` means that they could not be read, not that there were none.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Access {
    pub acls: Option<Vec<Acl>>,
    /// Whether the source is known to have an authorizer, which protects its topics even without any ACL.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_authorizer: bool,
    pub quotas: Option<Vec<Quota>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group_settings: Option<GroupSettings>,
    /// Only an encrypted backup has them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub users: Option<Vec<ScramUser>>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PointHead {
    pub time_ms: i64,
    pub next_producer_id: i64,
    pub schemas_topic: String,
    /// Why the point may lack groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hidden_groups: Option<String>,
    /// Why it may lack share groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shares_problem: Option<String>,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct SavedPoint {
    /// `None` before the first point.
    pub head: Option<PointHead>,
    pub topics: BTreeMap<String, SavedTopic>,
    pub partitions: BTreeMap<PartitionKey, SavedPartition>,
    pub offsets: SavedOffsets,
    /// The start offsets of share groups.
    pub shares: SavedOffsets,
    pub access: Access,
    /// The topics that have an earlier cut than the others, or none.
    pub left_out: BTreeMap<String, LeftOut>,
    /// By topic, and the time of the last point that has that history.
    pub old_histories: BTreeMap<(String, i64), OldHistory>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Counters {
    pub next_copy: u64,
    pub gaps: u64,
    pub last_data: Option<DataId>,
}

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct State {
    pub counters: Counters,
    pub tails: BTreeMap<PartitionKey, Tail>,
    pub point: SavedPoint,
}

/// New values, and `None` for removed keys.
pub(crate) type Edits<K, V> = Vec<(K, Option<V>)>;

/// The difference between two states.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Changes {
    pub counters: Counters,
    pub tails: Edits<PartitionKey, Tail>,
    /// `None` if the point has not changed.
    pub point: Option<PointChanges>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct PointChanges {
    pub head: PointHead,
    pub topics: Edits<String, SavedTopic>,
    pub partitions: Edits<PartitionKey, SavedPartition>,
    pub offsets: Edits<(String, String), BTreeMap<i32, GroupOffset>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shares: Edits<(String, String), BTreeMap<i32, GroupOffset>>,
    /// `None` if it has not changed.
    pub access: Option<Access>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left_out: Edits<String, LeftOut>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub old_histories: Edits<(String, i64), OldHistory>,
}

fn edits<K: Ord + Clone, V: PartialEq + Clone>(old: &BTreeMap<K, V>, new: &BTreeMap<K, V>) -> Edits<K, V> {
    let removed = old.keys().filter(|key| !new.contains_key(key)).map(|key| (key.clone(), None));
    let changed = new.iter().filter(|(key, value)| old.get(key) != Some(value));
    removed.chain(changed.map(|(key, value)| (key.clone(), Some(value.clone())))).collect()
}

fn edit<K: Ord, V>(map: &mut BTreeMap<K, V>, edits: Edits<K, V>) {
    for (key, value) in edits {
        match value {
            Some(value) => map.insert(key, value),
            None => map.remove(&key),
        };
    }
}

impl SavedPoint {
    pub(crate) fn time_ms(&self) -> Option<i64> {
        self.head.as_ref().map(|head| head.time_ms)
    }

    pub(crate) fn since(&self, old: &SavedPoint) -> Option<PointChanges> {
        Some(PointChanges {
            head: self.head.clone()?,
            topics: edits(&old.topics, &self.topics),
            partitions: edits(&old.partitions, &self.partitions),
            offsets: edits(&old.offsets, &self.offsets),
            shares: edits(&old.shares, &self.shares),
            access: (self.access != old.access).then(|| self.access.clone()),
            left_out: edits(&old.left_out, &self.left_out),
            old_histories: edits(&old.old_histories, &self.old_histories),
        })
    }
}

impl State {
    /// Returns the difference from the empty state.
    pub(crate) fn snapshot(&self) -> Changes {
        Changes {
            counters: self.counters,
            tails: edits(&BTreeMap::new(), &self.tails),
            point: self.point.since(&SavedPoint::default()),
        }
    }

    pub(crate) fn apply(&mut self, changes: Changes) {
        self.counters = changes.counters;
        edit(&mut self.tails, changes.tails);
        let Some(changes) = changes.point else { return };
        let point = &mut self.point;
        point.head = Some(changes.head);
        edit(&mut point.topics, changes.topics);
        edit(&mut point.partitions, changes.partitions);
        edit(&mut point.offsets, changes.offsets);
        edit(&mut point.shares, changes.shares);
        edit(&mut point.left_out, changes.left_out);
        edit(&mut point.old_histories, changes.old_histories);
        if let Some(access) = changes.access {
            point.access = access;
        }
    }
}
