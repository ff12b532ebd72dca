//! The timing of a controlled shutdown.
//!
//! The steps follow Apache Kafka's order. First the broker's leaderships move. It then stays in Metadata responses, and
//! keeps serving, for one heartbeat interval: librdkafka drops the requests that it has queued for a broker that
//! vanishes from Metadata, and its transactions then never end, so clients need time to find the new leaders and
//! coordinators. Finally the broker is fenced.

use super::LifecycleHost;

/// How long the broker waits for its followers beforehand. A healthy follower needs one fetch, and a failed one must not delay
/// the shutdown.
pub(super) const DRAIN_MS: i64 = 1_000;
/// The time limit. The broker stops after it regardless.
pub(super) const TIMEOUT_MS: i64 = 5_000;
/// The final part of that limit, in which the broker requests fencing even if other brokers have not seen the new leaders.
const FORCE_FENCE_MS: i64 = 1_000;
/// How long a broker that has moved its leaderships away stays listed, at most: Apache Kafka's default heartbeat interval.
pub(super) const LINGER_MS: i64 = 2_000;

/// Returns whether a successor of broker `own` could lack records that it has acknowledged.
pub(super) fn would_lose_records(own: i32, host: &impl LifecycleHost) -> bool {
    host.image().partitions().any(|(topic, index, partition)| {
        // An eligible leader replica succeeds the last member of the ISR, and has only the records below the high watermark.
        let has_successor = partition.isr.len() > 1 || !partition.elr().is_empty();
        partition.leader == own && has_successor && host.has_unreplicated_acks(topic.id, index)
    })
}

/// A controlled shutdown in progress.
#[derive(Debug)]
pub(super) struct Leaving {
    until_ms: i64,
    /// Set when the leaderships have moved.
    lingers_until_ms: Option<i64>,
}

impl Leaving {
    pub(super) fn new(now_ms: i64) -> Leaving {
        Leaving { until_ms: now_ms + TIMEOUT_MS, lingers_until_ms: None }
    }

    pub(super) fn left_ms(&self, now_ms: i64) -> i64 {
        self.until_ms - now_ms
    }

    pub(super) fn wants_fence(&self, now_ms: i64) -> bool {
        self.left_ms(now_ms) <= FORCE_FENCE_MS
    }

    /// Notes that the controller has accepted a heartbeat.
    pub(super) fn accepted(&mut self, now_ms: i64, interval_ms: i64) {
        let until_ms = (now_ms + interval_ms.min(LINGER_MS)).min(self.until_ms - FORCE_FENCE_MS);
        self.lingers_until_ms.get_or_insert(until_ms);
    }

    /// Returns the time of the next heartbeat. Without another broker there is nothing for clients to find.
    pub(super) fn due_ms(&self, earliest_ms: i64, host: &impl LifecycleHost) -> i64 {
        let lingers_until_ms = self.lingers_until_ms.filter(|_| host.has_active_peers());
        earliest_ms.max(lingers_until_ms.unwrap_or(i64::MIN)).min(self.until_ms)
    }
}
