//! Counters for the request path. Each update is one relaxed atomic addition, on a cache line that belongs to the
//! partition or to the thread.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use ottla_protocol::{APIS, ApiKey};
use parking_lot::Mutex;
use uuid::Uuid;

/// The number of copies of the request counters.
const STRIPES: usize = 128;

/// Returns the calling thread's number, which selects its counter shard. Threads are numbered in the order of their first call.
pub(crate) fn thread_number() -> usize {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    thread_local! {
        static NUMBER: usize = NEXT.fetch_add(1, Ordering::Relaxed) % STRIPES;
    }
    NUMBER.with(|number| *number)
}

/// A monotonic counter.
#[derive(Debug, Default)]
pub(crate) struct Count(AtomicU64);

impl Count {
    pub(crate) fn add(&self, more: u64) {
        self.0.fetch_add(more, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The traffic counters of a partition, or their sums for a topic (Kafka's `BrokerTopicMetrics`). As in Kafka, a request
/// counts once per partition.
#[derive(Debug, Default)]
pub(crate) struct TopicTraffic {
    pub(crate) messages_in: Count,
    pub(crate) bytes_in: Count,
    pub(crate) bytes_out: Count,
    pub(crate) produce_requests: Count,
    pub(crate) fetch_requests: Count,
    pub(crate) failed_produce_requests: Count,
    pub(crate) failed_fetch_requests: Count,
    /// Bytes sent to followers.
    pub(crate) replication_bytes_out: Count,
    /// Bytes fetched from leaders.
    pub(crate) replication_bytes_in: Count,
}

impl TopicTraffic {
    fn counts(&self) -> [&Count; 9] {
        [
            &self.messages_in,
            &self.bytes_in,
            &self.bytes_out,
            &self.produce_requests,
            &self.fetch_requests,
            &self.failed_produce_requests,
            &self.failed_fetch_requests,
            &self.replication_bytes_out,
            &self.replication_bytes_in,
        ]
    }

    /// Moves the counts of `other` into these counters.
    pub(crate) fn absorb(&self, other: &TopicTraffic) {
        for (own, other) in self.counts().into_iter().zip(other.counts()) {
            own.add(other.0.swap(0, Ordering::Relaxed));
        }
    }
}

/// The traffic totals of all topics, which each scrape updates from the partitions. A topic's totals live as long as any of its partitions is on this
/// node.
#[derive(Debug, Default)]
pub(crate) struct TopicTrafficRegistry(Mutex<HashMap<Uuid, Weak<TopicTraffic>, RandomState>>);

impl TopicTrafficRegistry {
    /// Returns a topic's counters, creating them if necessary.
    pub(crate) fn of(&self, topic_id: Uuid) -> Arc<TopicTraffic> {
        let mut topics = self.0.lock();
        if let Some(traffic) = topics.get(&topic_id).and_then(Weak::upgrade) {
            return traffic;
        }
        // Purge deleted topics only when the map would otherwise grow.
        if topics.len() == topics.capacity() {
            topics.retain(|_, traffic| traffic.strong_count() > 0);
        }
        let traffic = Arc::new(TopicTraffic::default());
        topics.insert(topic_id, Arc::downgrade(&traffic));
        traffic
    }
}

/// Request counts by API.
#[derive(Debug)]
pub(crate) struct Requests(Box<[OnceLock<Box<[Count]>>]>);

impl Default for Requests {
    fn default() -> Requests {
        Requests((0..STRIPES).map(|_| OnceLock::new()).collect())
    }
}

impl Requests {
    pub(crate) fn record(&self, api: ApiKey) {
        let counts = self.0[thread_number()].get_or_init(|| {
            let most = APIS.iter().map(|api| api.key as usize).max().unwrap_or(0);
            (0..=most).map(|_| Count::default()).collect()
        });
        if let Some(count) = counts.get(api as usize) {
            count.add(1);
        }
    }

    /// Returns the name and count of each API that has been used.
    pub(crate) fn seen(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let total = |api: ApiKey| {
            self.0.iter().filter_map(|counts| counts.get()?.get(api as usize)).map(Count::get).sum()
        };
        APIS.iter().map(move |api| (api.name, total(api.key))).filter(|(_, count)| *count > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_counts_on_while_one_of_its_partitions_is_here() {
        let (topics, id) = (TopicTrafficRegistry::default(), Uuid::from_u128(1));
        let first = topics.of(id);
        first.bytes_in.add(5);
        let second = topics.of(id);
        drop(first);
        second.bytes_in.add(2);
        assert_eq!(topics.of(id).bytes_in.get(), 7);
        drop(second);
        assert_eq!(topics.of(id).bytes_in.get(), 0, "it was gone in between");
    }

    #[test]
    fn deleted_topics_are_purged_from_the_registry() {
        let topics = TopicTrafficRegistry::default();
        for id in 0..10_000 {
            drop(topics.of(Uuid::from_u128(id)));
        }
        assert!(topics.0.lock().len() < 100, "{}", topics.0.lock().len());
    }

    #[test]
    fn requests_are_counted_by_their_names() {
        let requests = Requests::default();
        requests.record(ApiKey::Fetch);
        requests.record(ApiKey::Fetch);
        requests.record(ApiKey::DescribeCluster);
        assert_eq!(requests.seen().collect::<Vec<_>>(), [("Fetch", 2), ("DescribeCluster", 1)]);
    }
}
