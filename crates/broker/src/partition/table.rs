//! The partitions of this node, by topic name and by topic id.

use std::sync::{Arc, PoisonError};

use crossbeam_utils::sync::{ShardedLock, ShardedLockReadGuard, ShardedLockWriteGuard};
use foldhash::fast::RandomState;
use hashbrown::{HashMap, HashSet};
use parking_lot::RwLock;
use uuid::Uuid;

use super::Partition;

type Map<K, V> = HashMap<K, V, RandomState>;

/// The partitions of one topic that this node holds.
struct Topic {
    name: Arc<str>,
    /// By index.
    partitions: Vec<Option<Arc<Partition>>>,
    held: usize,
}

#[derive(Default)]
struct Topics {
    ids: Map<Arc<str>, Uuid>,
    by_id: Map<Uuid, Topic>,
}

/// All partitions of this node.
#[derive(Default)]
pub(crate) struct PartitionTable {
    /// Every request reads this, so readers on different threads take different shards of the lock.
    topics: ShardedLock<Topics>,
    /// The partitions whose logs failed to open.
    offline: RwLock<HashSet<(Uuid, i32), RandomState>>,
}

impl Topics {
    fn get(&self, topic: Uuid, index: i32) -> Option<Arc<Partition>> {
        self.by_id.get(&topic)?.partitions.get(usize::try_from(index).ok()?)?.clone()
    }
}

impl PartitionTable {
    // A panic has failed the node already, and it must still be able to stop.
    fn read(&self) -> ShardedLockReadGuard<'_, Topics> {
        self.topics.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> ShardedLockWriteGuard<'_, Topics> {
        self.topics.write().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn by_name(&self, topic: &str, index: i32) -> Option<Arc<Partition>> {
        let topics = self.read();
        topics.get(*topics.ids.get(topic)?, index)
    }

    pub(crate) fn by_id(&self, topic: Uuid, index: i32) -> Option<Arc<Partition>> {
        self.read().get(topic, index)
    }

    /// Returns the interned topic name, so that requests need not allocate a copy.
    pub(crate) fn name(&self, topic: &str) -> Option<Arc<str>> {
        self.read().ids.get_key_value(topic).map(|(name, _)| name.clone())
    }

    /// Returns an upper bound on the number of partitions: gaps between indexes count too.
    pub(crate) fn count(&self) -> usize {
        self.read().by_id.values().map(|topic| topic.partitions.len()).sum()
    }

    /// Returns every partition, in no particular order.
    pub(crate) fn all(&self) -> Vec<Arc<Partition>> {
        self.read().by_id.values().flat_map(|topic| &topic.partitions).flatten().cloned().collect()
    }

    /// Returns the partitions in one log directory.
    pub(crate) fn in_dir(&self, dir: usize) -> Vec<Arc<Partition>> {
        let topics = self.read();
        let all = topics.by_id.values().flat_map(|topic| &topic.partitions).flatten();
        all.filter(|partition| partition.dir() == dir).cloned().collect()
    }

    /// The partitions of one topic.
    pub(crate) fn of_topic(&self, topic: &str) -> Vec<Arc<Partition>> {
        let topics = self.read();
        let found = topics.ids.get(topic).and_then(|id| topics.by_id.get(id));
        found.into_iter().flat_map(|topic| &topic.partitions).flatten().cloned().collect()
    }

    /// Marks an assigned partition whose log cannot be opened as offline.
    pub(crate) fn set_offline(&self, topic: Uuid, index: i32) {
        self.offline.write().insert((topic, index));
    }

    /// Whether the partition's log could not be opened.
    pub(crate) fn is_offline(&self, topic: Uuid, index: i32) -> bool {
        self.offline.read().contains(&(topic, index))
    }

    /// Adds a partition. With `is_current`, its topic takes over the name from any other; that is false for a topic that
    /// was deleted while its partition waited for a stalled disk.
    pub(crate) fn insert(&self, partition: Arc<Partition>, is_current: bool) {
        let id = partition.topic_id();
        if !self.offline.read().is_empty() {
            self.offline.write().remove(&(id, partition.index()));
        }
        let Ok(index) = usize::try_from(partition.index()) else { return };
        let Topics { ids, by_id } = &mut *self.write();
        if is_current {
            ids.insert(partition.shared_topic(), id);
        }
        let topic = by_id.entry(id).or_insert_with(|| Topic {
            name: partition.shared_topic(),
            partitions: Vec::new(),
            held: 0,
        });
        if topic.partitions.len() <= index {
            topic.partitions.resize(index + 1, None);
        }
        topic.held += usize::from(topic.partitions[index].replace(partition).is_none());
    }

    /// Removes a partition, and its topic if no partition remains.
    pub(crate) fn remove(&self, id: Uuid, index: i32) -> Option<Arc<Partition>> {
        if !self.offline.read().is_empty() {
            self.offline.write().remove(&(id, index));
        }
        let Topics { ids, by_id } = &mut *self.write();
        let topic = by_id.get_mut(&id)?;
        let removed = topic.partitions.get_mut(usize::try_from(index).ok()?)?.take()?;
        topic.held -= 1;
        if topic.held == 0 {
            if ids.get(&topic.name) == Some(&id) {
                ids.remove(&topic.name);
            }
            by_id.remove(&id);
        }
        Some(removed)
    }
}
