//! The offset store: committed offsets, in-flight writes and offsets of open transactions (Kafka's
//! `OffsetMetadataManager`).
//!
//! Each partition has one stable value, which a plain fetch returns, and the values of in-flight appends in
//! order. Decisions use the latest value. A failed append removes only its own value.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};
use std::sync::Arc;

use ottla_base::sort::StableSort;
use ottla_protocol::coordinator_records::offset_commit_value::OffsetCommitValue;
use uuid::Uuid;

use crate::api::AppendId;

/// One committed offset.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Committed {
    pub(crate) offset: i64,
    /// -1 if the client sent none.
    pub(crate) leader_epoch: i32,
    pub(crate) metadata: Box<str>,
    pub(crate) commit_ms: i64,
    /// Only for clients that set a retention time (OffsetCommit up to version 4).
    pub(crate) expire_ms: Option<i64>,
    /// Nil when the record has none.
    pub(crate) topic_id: Uuid,
    /// The record's offset in the log, or -1 until it is written.
    pub(crate) record_offset: i64,
}

impl Committed {
    pub(crate) fn of_record(value: OffsetCommitValue, record_offset: i64) -> Committed {
        Committed {
            offset: value.offset,
            leader_epoch: value.leader_epoch,
            metadata: value.metadata.into(),
            commit_ms: value.commit_timestamp,
            expire_ms: (value.expire_timestamp != -1).then_some(value.expire_timestamp),
            topic_id: value.topic_id,
            record_offset,
        }
    }
}

#[derive(Debug, Default, Clone, PartialEq, Eq)]
struct Cell {
    stable: Option<Committed>,
    issued: VecDeque<(AppendId, Option<Committed>)>,
}

impl Cell {
    fn latest(&self) -> Option<&Committed> {
        self.issued.back().map_or(self.stable.as_ref(), |(_, value)| value.as_ref())
    }

    fn is_bare(&self) -> bool {
        self.stable.is_none() && self.issued.is_empty()
    }
}

type Topics<V> = BTreeMap<Arc<str>, BTreeMap<i32, V>>;

/// The key of a committed offset.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct GroupPartition {
    pub(crate) group: Arc<str>,
    pub(crate) topic: Arc<str>,
    pub(crate) partition: i32,
}

/// The offsets of all groups of a shard.
#[derive(Debug, Default)]
pub(crate) struct Offsets {
    groups: HashMap<Arc<str>, Topics<Cell>>,
    /// The groups that have each topic in `groups`.
    groups_by_topic: HashMap<Arc<str>, HashSet<Arc<str>>>,
    /// Offsets of open transactions, by producer.
    pending: HashMap<i64, BTreeMap<GroupPartition, Committed>>,
    /// The producers with an open transaction on a partition.
    open: HashMap<Arc<str>, Topics<BTreeSet<i64>>>,
}

impl Offsets {
    fn cell(&self, group: &str, topic: &str, partition: i32) -> Option<&Cell> {
        self.groups.get(group)?.get(topic)?.get(&partition)
    }

    fn cell_mut(&mut self, place: &GroupPartition) -> &mut Cell {
        let topics = self.groups.entry(place.group.clone()).or_default();
        let partitions = topics.entry(place.topic.clone()).or_insert_with(|| {
            self.groups_by_topic.entry(place.topic.clone()).or_default().insert(place.group.clone());
            BTreeMap::new()
        });
        partitions.entry(place.partition).or_default()
    }

    fn prune(&mut self, place: &GroupPartition) {
        let Some(topics) = self.groups.get_mut(&place.group) else { return };
        let Some(partitions) = topics.get_mut(&place.topic) else { return };
        if partitions.get(&place.partition).is_some_and(Cell::is_bare) {
            partitions.remove(&place.partition);
        }
        if partitions.is_empty() {
            topics.remove(&place.topic);
            let groups = self.groups_by_topic.get_mut(&place.topic);
            if groups.is_some_and(|groups| groups.remove(&place.group) && groups.is_empty()) {
                self.groups_by_topic.remove(&place.topic);
            }
        }
        if topics.is_empty() {
            self.groups.remove(&place.group);
        }
    }

    /// Returns the offset whose record is committed.
    pub(crate) fn stable(&self, group: &str, topic: &str, partition: i32) -> Option<&Committed> {
        self.cell(group, topic, partition)?.stable.as_ref()
    }

    /// Returns the latest offset, including in-flight writes.
    pub(crate) fn latest(&self, group: &str, topic: &str, partition: i32) -> Option<&Committed> {
        self.cell(group, topic, partition)?.latest()
    }

    /// Every stable offset of a group, by topic and partition.
    pub(crate) fn all_stable<'a>(
        &'a self,
        group: &str,
    ) -> impl Iterator<Item = (&'a Arc<str>, i32, &'a Committed)> {
        self.groups.get(group).into_iter().flatten().flat_map(|(topic, partitions)| {
            partitions
                .iter()
                .filter_map(move |(partition, cell)| Some((topic, *partition, cell.stable.as_ref()?)))
        })
    }

    /// Every latest offset of a group, by topic and partition.
    pub(crate) fn all_latest<'a>(
        &'a self,
        group: &str,
    ) -> impl Iterator<Item = (&'a Arc<str>, i32, &'a Committed)> {
        self.groups.get(group).into_iter().flatten().flat_map(|(topic, partitions)| {
            partitions.iter().filter_map(move |(partition, cell)| Some((topic, *partition, cell.latest()?)))
        })
    }

    /// Returns whether a group has any offset, including in-flight writes.
    pub(crate) fn has_any(&self, group: &str) -> bool {
        self.all_latest(group).next().is_some()
    }

    /// The groups with offsets, by id.
    pub(crate) fn group_ids(&self) -> BTreeSet<Arc<str>> {
        self.groups.keys().cloned().collect()
    }

    /// How many stable offsets there are.
    pub(crate) fn len(&self) -> usize {
        self.groups.values().flatten().map(|(_, p)| p.values().filter(|c| c.stable.is_some()).count()).sum()
    }

    /// Applies an offset or a tombstone from the log. A tombstone also drops pending transactional offsets.
    pub(crate) fn put(&mut self, place: GroupPartition, value: Option<Committed>) {
        if value.is_none() {
            self.forget_pending(&place);
        }
        self.cell_mut(&place).stable = value;
        self.prune(&place);
    }

    /// Registers a value that append `id` is writing.
    pub(crate) fn issue(&mut self, id: AppendId, place: &GroupPartition, value: Option<Committed>) {
        self.cell_mut(place).issued.push_back((id, value));
    }

    /// Completes append `id` for this partition. `record_offset` is `None` if the append failed.
    pub(crate) fn complete_write(&mut self, id: AppendId, place: GroupPartition, record_offset: Option<i64>) {
        let cell = self.cell_mut(&place);
        let at = cell.issued.iter().position(|(issued, _)| *issued == id);
        let Some((_, value)) = at.and_then(|at| cell.issued.remove(at)) else {
            panic!("GROUPS-5 append {id} completed an offset that it did not write");
        };
        match record_offset {
            // During loading a transaction marker applies immediately, while earlier uncommitted records
            // apply only when the high watermark passes them. The record with the higher offset must still
            // win.
            Some(record_offset) if !self.is_newer(&place, record_offset) => {
                self.put(place, value.map(|value| Committed { record_offset, ..value }));
            }
            _ => self.prune(&place),
        }
    }

    /// Returns whether the stored value was written after `record_offset`.
    fn is_newer(&self, place: &GroupPartition, record_offset: i64) -> bool {
        let there = self.stable(&place.group, &place.topic, place.partition);
        there.is_some_and(|there| there.record_offset > record_offset)
    }

    /// An offset was written by a transaction that is still open.
    pub(crate) fn put_pending(&mut self, producer_id: i64, place: GroupPartition, value: Committed) {
        let topics = self.open.entry(place.group.clone()).or_default();
        let partitions = topics.entry(place.topic.clone()).or_default();
        partitions.entry(place.partition).or_default().insert(producer_id);
        self.pending.entry(producer_id).or_default().insert(place, value);
    }

    fn close(&mut self, producer_id: i64, place: &GroupPartition) {
        let Some(topics) = self.open.get_mut(&place.group) else { return };
        let Some(partitions) = topics.get_mut(&place.topic) else { return };
        if let Some(producers) = partitions.get_mut(&place.partition) {
            producers.remove(&producer_id);
            if producers.is_empty() {
                partitions.remove(&place.partition);
            }
        }
        if partitions.is_empty() {
            topics.remove(&place.topic);
        }
        if topics.is_empty() {
            self.open.remove(&place.group);
        }
    }

    fn forget_pending(&mut self, place: &GroupPartition) {
        for producer_id in self.open_on(&place.group, &place.topic, place.partition) {
            if let Some(places) = self.pending.get_mut(&producer_id) {
                places.remove(place);
            }
            self.close(producer_id, place);
        }
    }

    fn open_on(&self, group: &str, topic: &str, partition: i32) -> Vec<i64> {
        let producers = || self.open.get(group)?.get(topic)?.get(&partition);
        producers().map(|producers| producers.iter().copied().collect()).unwrap_or_default()
    }

    /// Applies the marker of `producer_id`'s transaction: its offsets become visible or are dropped.
    ///
    /// An offset committed outside of the transaction and later in the log wins over the transaction's.
    pub(crate) fn end_transaction(&mut self, producer_id: i64, committed: bool) {
        for (place, value) in self.pending.remove(&producer_id).unwrap_or_default() {
            self.close(producer_id, &place);
            if committed && !self.is_newer(&place, value.record_offset) {
                self.put(place, Some(value));
            }
        }
    }

    /// Whether an open transaction has written to this partition.
    pub(crate) fn is_open(&self, group: &str, topic: &str, partition: i32) -> bool {
        self.open.get(group).and_then(|t| t.get(topic)).is_some_and(|p| p.contains_key(&partition))
    }

    /// The partitions of a group that open transactions have written to.
    pub(crate) fn all_open<'a>(&'a self, group: &str) -> impl Iterator<Item = (&'a Arc<str>, i32)> {
        let topics = self.open.get(group).into_iter().flatten();
        topics.flat_map(|(topic, partitions)| partitions.keys().map(move |partition| (topic, *partition)))
    }

    /// Returns every partition with a latest or pending offset of these topics, given by name and id. An offset without a
    /// topic id is matched by name.
    pub(crate) fn of_topics(&self, topics: &[(&str, Uuid)]) -> BTreeSet<GroupPartition> {
        let ids: HashSet<(&str, Uuid)> =
            topics.iter().flat_map(|&(name, id)| [(name, id), (name, Uuid::nil())]).collect();
        let is_wanted = |topic: &str, value: &Committed| ids.contains(&(topic, value.topic_id));
        let mut found = BTreeSet::new();
        for (topic, groups) in topics.iter().filter_map(|(name, _)| self.groups_by_topic.get_key_value(*name))
        {
            for group in groups {
                for (&partition, cell) in &self.groups[group][topic] {
                    if cell.latest().is_some_and(|value| is_wanted(topic, value)) {
                        found.insert(GroupPartition {
                            group: group.clone(),
                            topic: topic.clone(),
                            partition,
                        });
                    }
                }
            }
        }
        for (at, value) in self.pending.values().flatten() {
            if is_wanted(&at.topic, value) {
                found.insert(at.clone());
            }
        }
        found
    }

    /// Stable and pending offsets in a comparable order, for checks that two shards agree.
    pub(crate) fn dump(&self) -> Vec<String> {
        let mut lines: Vec<String> = Vec::new();
        for (group, topics) in &self.groups {
            for (topic, partitions) in topics {
                for (partition, cell) in partitions {
                    if let Some(value) = &cell.stable {
                        lines.push(format!("offset {group} {topic}-{partition} {value:?}"));
                    }
                }
            }
        }
        for (producer_id, places) in &self.pending {
            for (at, value) in places {
                lines.push(format!(
                    "pending {} {}-{} of {producer_id} {value:?}",
                    at.group, at.topic, at.partition
                ));
            }
        }
        lines.stable_sort();
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(partition: i32) -> GroupPartition {
        GroupPartition { group: "g".into(), topic: "t".into(), partition }
    }

    fn value(offset: i64, record_offset: i64) -> Committed {
        Committed {
            offset,
            leader_epoch: -1,
            metadata: "".into(),
            commit_ms: 0,
            expire_ms: None,
            topic_id: Uuid::nil(),
            record_offset,
        }
    }

    fn stable(offsets: &Offsets) -> Option<i64> {
        offsets.stable("g", "t", 0).map(|v| v.offset)
    }

    fn latest(offsets: &Offsets) -> Option<i64> {
        offsets.latest("g", "t", 0).map(|v| v.offset)
    }

    #[test]
    fn failed_append_rolls_back_only_its_own_offset() {
        let mut offsets = Offsets::default();
        offsets.put(at(0), Some(value(1, 0)));
        offsets.issue(10, &at(0), Some(value(2, -1)));
        offsets.issue(11, &at(0), None);
        offsets.issue(12, &at(0), Some(value(4, -1)));
        assert_eq!((stable(&offsets), latest(&offsets)), (Some(1), Some(4)));
        offsets.complete_write(10, at(0), Some(5));
        offsets.complete_write(11, at(0), None);
        assert_eq!((stable(&offsets), latest(&offsets)), (Some(2), Some(4)));
        offsets.complete_write(12, at(0), None);
        assert_eq!((stable(&offsets), latest(&offsets)), (Some(2), Some(2)));
        offsets.issue(13, &at(0), None);
        assert!(!offsets.has_any("g"));
        offsets.complete_write(13, at(0), Some(6));
        assert!(offsets.groups.is_empty() && offsets.groups_by_topic.is_empty(), "no empty entries remain");
    }

    #[test]
    fn offsets_of_a_topic_are_found_by_its_name_and_id() {
        let place = |group: &str, topic: &str, partition| GroupPartition {
            group: group.into(),
            topic: topic.into(),
            partition,
        };
        let with_id = |id| Committed { topic_id: Uuid::from_u128(id), ..value(1, 0) };
        let mut offsets = Offsets::default();
        offsets.put(place("without-id", "t", 0), Some(with_id(0)));
        offsets.put(place("recreated", "t", 0), Some(with_id(8)));
        offsets.put(place("other-topic", "u", 0), Some(with_id(7)));
        offsets.issue(1, &place("in-flight", "t", 0), Some(with_id(7)));
        offsets.put_pending(77, place("pending", "t", 0), with_id(7));
        // A group stays in the index until its last partition of the topic is gone.
        offsets.put(place("partly-deleted", "t", 0), Some(with_id(7)));
        offsets.put(place("partly-deleted", "t", 1), Some(with_id(7)));
        offsets.put(place("partly-deleted", "t", 0), None);
        offsets.put(place("deleted", "t", 0), Some(with_id(7)));
        offsets.put(place("deleted", "t", 0), None);
        let expected = [("without-id", 0), ("in-flight", 0), ("pending", 0), ("partly-deleted", 1)];
        assert_eq!(
            offsets.of_topics(&[("t", Uuid::from_u128(7)), ("unknown", Uuid::from_u128(9))]),
            expected.map(|(group, partition)| place(group, "t", partition)).into()
        );
    }

    #[test]
    fn one_append_may_write_a_partition_twice() {
        let mut offsets = Offsets::default();
        offsets.issue(1, &at(0), Some(value(7, -1)));
        offsets.issue(1, &at(0), Some(value(8, -1)));
        offsets.complete_write(1, at(0), Some(0));
        offsets.complete_write(1, at(0), Some(1));
        assert_eq!(stable(&offsets), Some(8));
    }

    #[test]
    fn a_transaction_shows_its_offsets_with_the_commit_marker_only() {
        let mut offsets = Offsets::default();
        offsets.put(at(0), Some(value(1, 0)));
        offsets.put_pending(77, at(0), value(5, 1));
        offsets.put_pending(78, at(0), value(6, 2));
        assert!(offsets.is_open("g", "t", 0) && stable(&offsets) == Some(1));
        offsets.end_transaction(77, false);
        assert!(offsets.is_open("g", "t", 0) && stable(&offsets) == Some(1));
        offsets.end_transaction(78, true);
        assert!(!offsets.is_open("g", "t", 0) && stable(&offsets) == Some(6));
        assert!(offsets.open.is_empty() && offsets.pending.is_empty());
    }

    #[test]
    fn a_later_plain_commit_wins_over_the_transaction() {
        let mut offsets = Offsets::default();
        offsets.put_pending(77, at(0), value(5, 1));
        offsets.put(at(0), Some(value(3, 2)));
        offsets.end_transaction(77, true);
        assert_eq!(stable(&offsets), Some(3));
    }

    #[test]
    fn transaction_wins_over_an_earlier_record_that_commits_later() {
        let mut offsets = Offsets::default();
        offsets.issue(1, &at(0), Some(value(3, -1)));
        offsets.put_pending(77, at(0), value(5, 2));
        offsets.end_transaction(77, true);
        offsets.complete_write(1, at(0), Some(1));
        assert_eq!((stable(&offsets), latest(&offsets)), (Some(5), Some(5)));
    }

    #[test]
    fn tombstone_drops_pending_transactional_offsets() {
        let mut offsets = Offsets::default();
        offsets.put_pending(77, at(0), value(5, 1));
        offsets.put_pending(77, at(1), value(6, 2));
        offsets.put(at(0), None);
        assert!(!offsets.is_open("g", "t", 0) && offsets.is_open("g", "t", 1));
        offsets.end_transaction(77, true);
        assert_eq!(stable(&offsets), None);
        assert_eq!(offsets.stable("g", "t", 1).map(|v| v.offset), Some(6));
    }
}
