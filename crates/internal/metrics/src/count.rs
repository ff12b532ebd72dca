//! Counters for the request path. Each update is one relaxed atomic addition, on a cache line that belongs to the
//! partition or to the thread.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use parking_lot::Mutex;
use uuid::Uuid;

/// The number of counter shards.
const STRIPES: usize = 128;

/// Returns the calling thread's number, which selects its counter shard. Threads are numbered in the order of their first call.
#[inline]
pub fn thread_number() -> usize {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    thread_local! {
        static NUMBER: usize = NEXT.fetch_add(1, Ordering::Relaxed) % STRIPES;
    }
    NUMBER.with(|number| *number)
}

/// A monotonic counter.
#[derive(Debug, Default)]
pub struct Count(AtomicU64);

impl Count {
    /// Increases the counter.
    #[inline]
    pub fn add(&self, more: u64) {
        self.0.fetch_add(more, Ordering::Relaxed);
    }

    /// Returns the current value.
    #[inline]
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The traffic counters of a partition, or their sums for a topic (Kafka's `BrokerTopicMetrics`). As in Kafka, a request
/// counts once per partition.
#[derive(Debug, Default)]
pub struct TopicTraffic {
    /// Records appended by producers.
    pub messages_in: Count,
    /// Bytes appended by producers.
    pub bytes_in: Count,
    /// Bytes sent to consumers.
    pub bytes_out: Count,
    /// Bytes of batches that were too large.
    pub bytes_rejected: Count,
    /// Produce requests.
    pub produce_requests: Count,
    /// Consumers' Fetch requests.
    pub fetch_requests: Count,
    /// Produce requests that failed.
    pub failed_produce_requests: Count,
    /// Consumers' Fetch requests that failed.
    pub failed_fetch_requests: Count,
    /// Bytes sent to followers.
    pub replication_bytes_out: Count,
    /// Bytes fetched from leaders.
    pub replication_bytes_in: Count,
}

impl TopicTraffic {
    fn counts(&self) -> [&Count; 10] {
        [
            &self.messages_in,
            &self.bytes_in,
            &self.bytes_out,
            &self.bytes_rejected,
            &self.produce_requests,
            &self.fetch_requests,
            &self.failed_produce_requests,
            &self.failed_fetch_requests,
            &self.replication_bytes_out,
            &self.replication_bytes_in,
        ]
    }
}

/// The traffic of a topic, which also adds to that of the node.
#[derive(Debug, Default)]
pub struct TopicTotals {
    /// The topic's totals.
    pub topic: TopicTraffic,
    node: Arc<TopicTraffic>,
}

impl TopicTotals {
    /// Moves the counts of a partition into the totals.
    pub fn absorb(&self, partition: &TopicTraffic) {
        let totals = self.topic.counts().into_iter().zip(self.node.counts());
        for ((topic, node), partition) in totals.zip(partition.counts()) {
            // Most counters of most partitions are idle, and reading them is much cheaper than writing.
            if partition.get() > 0 {
                let count = partition.0.swap(0, Ordering::Relaxed);
                topic.add(count);
                node.add(count);
            }
        }
    }
}

/// The traffic totals of all topics, which each scrape and each history sample updates from the partitions. A topic's totals live as long as any of its partitions is on this
/// node.
#[derive(Debug, Default)]
pub struct TopicTrafficRegistry {
    topics: Mutex<HashMap<Uuid, Weak<TopicTotals>, RandomState>>,
    /// The node's totals, which include deleted topics.
    pub node: Arc<TopicTraffic>,
}

impl TopicTrafficRegistry {
    /// Returns a topic's counters, creating them if necessary.
    pub fn of(&self, topic_id: Uuid) -> Arc<TopicTotals> {
        let mut topics = self.topics.lock();
        if let Some(traffic) = topics.get(&topic_id).and_then(Weak::upgrade) {
            return traffic;
        }
        // Purge deleted topics only when the map would otherwise grow.
        if topics.len() == topics.capacity() {
            topics.retain(|_, traffic| traffic.strong_count() > 0);
        }
        let traffic = Arc::new(TopicTotals { topic: TopicTraffic::default(), node: self.node.clone() });
        topics.insert(topic_id, Arc::downgrade(&traffic));
        traffic
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_counts_on_while_one_of_its_partitions_is_here() {
        let (topics, id) = (TopicTrafficRegistry::default(), Uuid::from_u128(1));
        let first = topics.of(id);
        first.topic.bytes_in.add(5);
        let second = topics.of(id);
        drop(first);
        second.topic.bytes_in.add(2);
        assert_eq!(topics.of(id).topic.bytes_in.get(), 7);
        drop(second);
        assert_eq!(topics.of(id).topic.bytes_in.get(), 0, "it was gone in between");
    }

    #[test]
    fn deleted_topics_are_purged_from_the_registry() {
        let topics = TopicTrafficRegistry::default();
        for id in 0..10_000 {
            drop(topics.of(Uuid::from_u128(id)));
        }
        assert!(topics.topics.lock().len() < 100, "{}", topics.topics.lock().len());
    }
}
