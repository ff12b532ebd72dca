//! Consistent points: what a restore or a failover goes back to.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use ottla_base::ids::{LeaderEpoch, Offset, ProducerId};
use serde::{Deserialize, Serialize};

use crate::tracker::OFFSETS_TOPIC;

/// A partition of a topic.
// Exhaustive: Kafka identifies a partition by these two.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartitionId {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The partition's index.
    pub index: i32,
}

impl PartitionId {
    /// Creates an ID.
    pub fn new(topic: impl Into<Arc<str>>, index: i32) -> PartitionId {
        PartitionId { topic: topic.into(), index }
    }
}

impl fmt::Display for PartitionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

/// The end of a copy of a partition.
// Exhaustive: these two identify a prefix of a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The offset after the last batch.
    pub offset: Offset,
    /// The leader epoch of the last batch; `None` if there is no batch, or it has no epoch.
    pub last_epoch: Option<LeaderEpoch>,
}

/// One partition of a [`Point`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct PartitionPoint {
    /// The source's log start offset.
    pub log_start: Offset,
    /// The offset after the last batch that belongs to the point.
    pub end_offset: Offset,
    /// The producers whose transaction is open at `end_offset` and commits. Every other open transaction aborts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub commits: Vec<ProducerId>,
    /// The first offset of each of those other transactions, if the tracker [lists them](crate::Tracker::listing_undecided). They may
    /// still commit at the source. It is not stored.
    #[serde(skip)]
    pub undecided: BTreeMap<ProducerId, Offset>,
}

impl PartitionPoint {
    /// Creates the point of a partition in which no open transaction commits.
    pub fn new(log_start: Offset, end_offset: Offset) -> PartitionPoint {
        PartitionPoint { log_start, end_offset, ..PartitionPoint::default() }
    }
}

/// One topic of a [`Point`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicPoint {
    /// The topic's ID at the source, in Kafka's text form.
    pub id: String,
    /// The partitions, by index.
    pub partitions: Vec<PartitionPoint>,
}

impl TopicPoint {
    /// Creates the point of a topic.
    pub fn new(id: String, partitions: Vec<PartitionPoint>) -> TopicPoint {
        TopicPoint { id, partitions }
    }
}

/// A group's committed offset for one partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct GroupOffset {
    /// The offset of the next record to consume.
    pub offset: Offset,
    /// The leader epoch of the last consumed record, or -1.
    pub leader_epoch: LeaderEpoch,
    /// The consumer's own text.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub metadata: String,
}

impl GroupOffset {
    /// Creates a committed offset.
    pub fn new(offset: Offset, leader_epoch: LeaderEpoch, metadata: String) -> GroupOffset {
        GroupOffset { offset, leader_epoch, metadata }
    }
}

/// Committed offsets by group, topic and partition.
pub type GroupOffsets = BTreeMap<String, BTreeMap<String, BTreeMap<i32, GroupOffset>>>;

/// A state of a cluster in which every transaction is whole or absent, and no group is ahead of what it had written.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Point {
    /// Nothing that was written after this time belongs to the point. Milliseconds since the Unix epoch.
    pub time_ms: i64,
    /// The topics, by name.
    pub topics: BTreeMap<String, TopicPoint>,
    /// The groups' offsets for these topics. None is above its partition's `end_offset`.
    pub groups: GroupOffsets,
    /// A producer ID above those of the copied batches.
    pub next_producer_id: ProducerId,
    /// The selected topics that the point goes on without, each with the reason. If [`OFFSETS_TOPIC`] is among them, groups may
    /// be missing.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub left_out: BTreeMap<String, String>,
    /// The start offsets of the share groups, which were read before the point began.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub shares: GroupOffsets,
    /// Why share groups may be missing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shares_problem: Option<String>,
}

impl Point {
    /// Returns those of the offsets that are in this point's partitions, none of them beyond its partition's end.
    pub fn clamp(&self, groups: &GroupOffsets) -> GroupOffsets {
        let mut clamped = GroupOffsets::new();
        for (group, topics) in groups {
            for (topic, partitions) in topics {
                for (index, found) in partitions {
                    let Some(cut) = self.partition(topic, *index) else { continue };
                    let offset = GroupOffset { offset: found.offset.min(cut.end_offset), ..found.clone() };
                    clamped
                        .entry(group.clone())
                        .or_default()
                        .entry(topic.clone())
                        .or_default()
                        .insert(*index, offset);
                }
            }
        }
        clamped
    }

    /// Returns the point of one partition.
    pub fn partition(&self, topic: &str, index: i32) -> Option<&PartitionPoint> {
        self.topics.get(topic)?.partitions.get(usize::try_from(index).ok()?)
    }

    /// Returns the point with other topic names, and without the topics for which `rename` returns `None`.
    #[must_use]
    pub fn renamed(&self, rename: impl Fn(&str) -> Option<String>) -> Point {
        fn map<T: Clone>(
            topics: &BTreeMap<String, T>,
            rename: &impl Fn(&str) -> Option<String>,
        ) -> BTreeMap<String, T> {
            topics.iter().filter_map(|(name, value)| Some((rename(name)?, value.clone()))).collect()
        }
        let of_groups = |groups: &GroupOffsets| {
            let groups = groups.iter().map(|(group, topics)| (group.clone(), map(topics, &rename)));
            groups.filter(|(_, topics)| !topics.is_empty()).collect()
        };
        Point {
            topics: map(&self.topics, &rename),
            groups: of_groups(&self.groups),
            shares: of_groups(&self.shares),
            shares_problem: self.shares_problem.clone(),
            left_out: map(&self.left_out, &rename),
            ..*self
        }
    }

    /// Returns the point with only the topics that `is_kept` accepts.
    #[must_use]
    pub fn filtered(&self, is_kept: impl Fn(&str) -> bool) -> Point {
        self.renamed(|name| is_kept(name).then(|| name.to_owned()))
    }

    /// Adds the cuts and offsets that `earlier` has for the topics that this point lacks. If groups may be missing, it also adds
    /// their earlier offsets. Both points must mean the same topic by a name.
    pub fn inherit(&mut self, earlier: &Point) {
        let may_lack_groups = self.left_out.contains_key(OFFSETS_TOPIC);
        for (group, topics) in &earlier.groups {
            let is_missing = may_lack_groups && !self.groups.contains_key(group);
            for (name, offsets) in topics {
                if is_missing || !self.topics.contains_key(name) {
                    self.groups.entry(group.clone()).or_default().insert(name.clone(), offsets.clone());
                }
            }
        }
        for (group, topics) in &earlier.shares {
            let is_missing = self.shares_problem.is_some() && !self.shares.contains_key(group);
            for (name, offsets) in
                topics.iter().filter(|(name, _)| is_missing || !self.topics.contains_key(*name))
            {
                self.shares.entry(group.clone()).or_default().insert(name.clone(), offsets.clone());
            }
        }
        for (name, topic) in &earlier.topics {
            if !self.topics.contains_key(name) {
                self.topics.insert(name.clone(), topic.clone());
            }
        }
        self.next_producer_id = self.next_producer_id.max(earlier.next_producer_id);
    }
}

/// The highest producer ID that moves the allocator. Clients may send any ID, and must not exhaust the allocator with one.
const MAX_ALLOCATED_PRODUCER_ID: ProducerId = 1 << 52;

/// Raises `next` above `id`.
pub(crate) fn pass_producer_id(next: &mut ProducerId, id: ProducerId) {
    if id <= MAX_ALLOCATED_PRODUCER_ID {
        *next = (*next).max(id + 1);
    }
}
