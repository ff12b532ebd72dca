//! The committed offsets that one partition of `__consumer_offsets` shows.

use std::collections::{BTreeMap, VecDeque};

use ottla_base::ids::{Offset, ProducerId};
use ottla_base::{mutant, uuid_text};
use ottla_protocol::coordinator_records::offset_commit_key::OffsetCommitKey;
use ottla_protocol::coordinator_records::offset_commit_value::OffsetCommitValue;
use ottla_records::coordinator::LogItem;
use uuid::Uuid;

use super::decode;
use crate::{GroupOffset, PartitionPoint, Point};

/// The highest key type and value version of an offset commit.
const LAST_KEY_TYPE: i16 = 1;
const LAST_VALUE_VERSION: i16 = 4;

/// A group, a topic and a partition.
pub(super) type Key = (String, String, i32);

#[derive(Debug)]
pub(super) struct Committed {
    /// The offset of the record. Of two commits for a key, the later record counts, whenever its transaction ends.
    at: Offset,
    /// Nil before Kafka 4.2.
    topic_id: Uuid,
    pub(super) offset: GroupOffset,
}

#[derive(Debug)]
enum Item {
    /// A commit, with its producer if it is transactional.
    Commit(Option<ProducerId>, Key, Committed),
    Delete(Key),
    End(ProducerId, bool),
}

#[derive(Debug, Default)]
pub(super) struct Offsets {
    /// The state before `recent`.
    stable: BTreeMap<Key, Committed>,
    pending: BTreeMap<ProducerId, BTreeMap<Key, Committed>>,
    recent: VecDeque<(Offset, Item)>,
}

impl Offsets {
    /// Notes an item of the batch at `offset`.
    pub(super) fn replay(
        &mut self,
        offset: Offset,
        producer: Option<ProducerId>,
        item: LogItem<'_>,
    ) -> Result<(), String> {
        let (at, key, value) = match (item, producer) {
            (LogItem::Record { offset, key, value }, _) => (offset, key, value),
            (LogItem::EndTransaction { commit }, producer) => {
                self.recent.extend(producer.map(|producer| (offset, Item::End(producer, commit))));
                return Ok(());
            }
        };
        if !matches!(key, [0, 0 | 1, ..]) {
            return Ok(());
        }
        // Both key types have the same fields.
        let OffsetCommitKey { group, topic, partition, .. } =
            decode(&[&[0, 0], &key[2..]].concat(), LAST_KEY_TYPE)?;
        let key = (group, topic, partition);
        let item =
            match value.map(|value| decode::<OffsetCommitValue>(value, LAST_VALUE_VERSION)).transpose()? {
                None => Item::Delete(key),
                Some(value) => {
                    let offset = GroupOffset::new(value.offset, value.leader_epoch, value.metadata);
                    Item::Commit(producer, key, Committed { at, topic_id: value.topic_id, offset })
                }
            };
        self.recent.push_back((at, item));
        Ok(())
    }

    pub(super) fn entries(&self) -> usize {
        self.recent.len()
    }

    /// Applies the records before `end` for good.
    pub(super) fn settle(&mut self, end: Offset) {
        while let Some((_, item)) = self.recent.pop_front_if(|(at, _)| *at < end) {
            match item {
                Item::Commit(None, key, value) => _ = self.stable.insert(key, value),
                Item::Commit(Some(id), key, value) => {
                    _ = self.pending.entry(id).or_default().insert(key, value)
                }
                Item::Delete(key) => {
                    self.stable.remove(&key);
                    self.pending.values_mut().for_each(|offsets| _ = offsets.remove(&key));
                }
                Item::End(id, is_commit) => {
                    for (key, value) in self.pending.remove(&id).filter(|_| is_commit).into_iter().flatten() {
                        if self.stable.get(&key).is_none_or(|old| old.at < value.at) {
                            self.stable.insert(key, value);
                        }
                    }
                }
            }
        }
    }

    /// Returns the offsets of the transactions that commit after the settled records, if the log is cut at `cut`. Plain commits
    /// there are left out, because what their consumers wrote before may not belong to the point.
    pub(super) fn transactional(&self, cut: &PartitionPoint) -> Vec<(&Key, &Committed)> {
        let mut pending: BTreeMap<ProducerId, Vec<(&Key, &Committed)>> =
            self.pending.iter().map(|(id, offsets)| (*id, offsets.iter().collect())).collect();
        let mut committed = Vec::new();
        for (_, item) in self.recent.iter().take_while(|(at, _)| *at < cut.end_offset) {
            match item {
                Item::Commit(Some(id), key, value) => pending.entry(*id).or_default().push((key, value)),
                Item::End(id, is_commit) => committed.extend(pending.remove(id).filter(|_| *is_commit)),
                Item::Commit(None, ..) | Item::Delete(_) => {}
            }
        }
        if !mutant::is("point-without-pending-offsets") {
            committed.extend(cut.commits.iter().filter_map(|id| pending.remove(id)));
        }
        committed.concat()
    }

    /// Adds the offsets for the point's topics to it.
    pub(super) fn add_to(&self, point: &mut Point, cut: &PartitionPoint) {
        let mut all: BTreeMap<&Key, &Committed> = self.stable.iter().collect();
        for (key, value) in self.transactional(cut) {
            let latest = all.entry(key).or_insert(value);
            if latest.at < value.at {
                *latest = value;
            }
        }
        for ((group, topic, index), value) in all {
            let is_same_topic =
                |id: &str| value.topic_id.is_nil() || uuid_text::encode(&value.topic_id) == id;
            if point.topics.get(topic).is_some_and(|topic| is_same_topic(&topic.id)) {
                add_offset(point, (group, topic, *index), &value.offset);
            }
        }
    }
}

/// Adds an offset to the point, if that has its partition. A consumer may commit any offset, but must not skip the records that
/// are written after a release.
pub(super) fn add_offset(point: &mut Point, (group, topic, index): (&str, &str, i32), offset: &GroupOffset) {
    let Some(end) = point.partition(topic, index).map(|partition| partition.end_offset) else { return };
    let mut offset = offset.clone();
    if offset.offset > end {
        (offset.offset, offset.leader_epoch) = (end, -1);
    }
    if offset.offset >= 0 {
        point
            .groups
            .entry(group.to_owned())
            .or_default()
            .entry(topic.to_owned())
            .or_default()
            .insert(index, offset);
    }
}
