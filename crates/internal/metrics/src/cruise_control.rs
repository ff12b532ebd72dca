//! Cruise Control's raw metrics: computes them from two readings of a broker's counters, and encodes them as records.
//!
//! Rates and times cover exactly the period between the readings. As with Apache Kafka, replication traffic is reported
//! for the broker but not by topic: Cruise Control would add a broker's follower traffic to the partitions that it leads.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use uuid::Uuid;

use crate::network::{NetworkMetrics, RequestStats};
use crate::{Count, Histogram, TopicTraffic};

// The numbers below are the ids of Cruise Control's `RawMetricType`.
const PARTITION_SIZE: u8 = 4;
const CPU_UTIL: u8 = 5;
const HANDLER_IDLE: u8 = 19;
const REQUEST_QUEUE_SIZE: u8 = 20;
const RESPONSE_QUEUE_SIZE: u8 = 21;
const FLUSH_RATE: u8 = 40;
/// The maximum, the mean, the median and the 99.9th percentile.
const FLUSH_TIMES: [u8; 4] = [41, 42, 61, 62];

type Counter = fn(&TopicTraffic) -> &Count;

/// Each traffic counter, with the types of its rate for the broker and for a topic.
const TRAFFIC: [(Counter, u8, Option<u8>); 7] = [
    (|it| &it.bytes_in, 0, Some(2)),
    (|it| &it.bytes_out, 1, Some(3)),
    (|it| &it.replication_bytes_in, 6, None),
    (|it| &it.replication_bytes_out, 7, None),
    (|it| &it.produce_requests, 8, Some(13)),
    (|it| &it.fetch_requests, 9, Some(14)),
    (|it| &it.messages_in, 10, Some(15)),
];

/// Each kind of request, with the type of its rate, and those of its times in the order of [`PHASES`] and [`FLUSH_TIMES`].
const REQUESTS: [(&str, u8, [[u8; 4]; 3]); 3] = [
    ("Produce", 16, [[28, 29, 49, 50], [22, 23, 43, 44], [34, 35, 55, 56]]),
    ("FetchConsumer", 17, [[30, 31, 51, 52], [24, 25, 45, 46], [36, 37, 57, 58]]),
    ("FetchFollower", 18, [[32, 33, 53, 54], [26, 27, 47, 48], [38, 39, 59, 60]]),
];

/// The indexes of the total, request queue and local times in [`RequestStats::phases`].
const PHASES: [usize; 3] = [0, 1, 2];

type Traffic = [u64; TRAFFIC.len()];

/// A broker's counters and gauges at one time.
#[derive(Debug, Default)]
pub struct Reading {
    /// The wall-clock time.
    pub time_ms: i64,
    /// The time on a monotonic clock.
    pub uptime: Duration,
    /// The CPU time of the process in seconds, if the system reports it.
    pub cpu_seconds: Option<f64>,
    /// The number of cores that count as full CPU usage.
    pub cores: f64,
    /// The recent idle share of the threads that handle requests, from 0 to 1.
    pub idle_share: f64,
    /// The connections and tasks that wait for a network thread.
    pub request_queue: usize,
    /// The responses that are not completely sent.
    pub response_queue: usize,
    /// The durations of all fsyncs in the log directories.
    pub flushes: Histogram,
    traffic: Traffic,
    topics: HashMap<Uuid, (Arc<str>, Traffic)>,
    partitions: Vec<(Arc<str>, i32, u64)>,
    requests: [RequestStats; REQUESTS.len()],
}

impl Reading {
    /// Adds a local replica. `topic_traffic` is the total of its topic; the last call for a topic counts.
    pub fn add_partition(
        &mut self,
        (topic_id, topic): (Uuid, Arc<str>),
        index: i32,
        size_bytes: u64,
        topic_traffic: &TopicTraffic,
    ) {
        self.topics.insert(topic_id, (topic.clone(), read(topic_traffic)));
        self.partitions.push((topic, index, size_bytes));
    }

    /// Reads the broker's traffic and request metrics.
    pub fn set_totals(&mut self, traffic: &TopicTraffic, network: &NetworkMetrics) {
        let mut requests = network.requests();
        self.requests = REQUESTS.map(|(name, ..)| requests.remove(name).unwrap_or_default());
        self.traffic = read(traffic);
    }

    /// Returns the raw metrics of the period from `earlier` to this reading.
    pub fn since(&self, earlier: &Reading) -> Vec<RawMetric<'_>> {
        let seconds = self.uptime.saturating_sub(earlier.uptime).as_secs_f64().max(1e-3);
        // A topic's counters restart when its last replica leaves the broker and another one arrives.
        let rate = |now: u64, before: u64| now.checked_sub(before).unwrap_or(now) as f64 / seconds;
        let mut broker = vec![
            (HANDLER_IDLE, self.idle_share),
            (REQUEST_QUEUE_SIZE, self.request_queue as f64),
            (RESPONSE_QUEUE_SIZE, self.response_queue as f64),
            (FLUSH_RATE, rate(self.flushes.count(), earlier.flushes.count())),
        ];
        broker.extend(FLUSH_TIMES.into_iter().zip(times_ms(&self.flushes.since(&earlier.flushes))));
        if let Some((now, before)) = self.cpu_seconds.zip(earlier.cpu_seconds).filter(|_| self.cores > 0.0) {
            broker.push((CPU_UTIL, ((now - before) / seconds / self.cores).clamp(0.0, 1.0)));
        }
        for (at, (_, kind, _)) in TRAFFIC.iter().enumerate() {
            broker.push((*kind, rate(self.traffic[at], earlier.traffic[at])));
        }
        for (((_, rate_kind, time_kinds), now), before) in
            REQUESTS.iter().zip(&self.requests).zip(&earlier.requests)
        {
            broker.push((*rate_kind, rate(now.by_version.iter().sum(), before.by_version.iter().sum())));
            for (phase, kinds) in PHASES.into_iter().zip(*time_kinds) {
                broker
                    .extend(kinds.into_iter().zip(times_ms(&now.phases[phase].since(&before.phases[phase]))));
            }
        }
        let metric = |kind, scope, value| RawMetric { kind, time_ms: self.time_ms, scope, value };
        let mut all: Vec<_> =
            broker.into_iter().map(|(kind, value)| metric(kind, Scope::Broker, value)).collect();
        for (id, (topic, now)) in &self.topics {
            let before = earlier.topics.get(id).map(|(_, before)| *before).unwrap_or_default();
            for (at, (.., kind)) in TRAFFIC.iter().enumerate() {
                // Cruise Control takes a rate that is never reported as 0. It averages the others, so their zeros count.
                let kind = kind.filter(|_| now[at] > 0);
                all.extend(kind.map(|kind| metric(kind, Scope::Topic(topic), rate(now[at], before[at]))));
            }
        }
        for (topic, index, bytes) in &self.partitions {
            all.push(metric(PARTITION_SIZE, Scope::Partition(topic, *index), *bytes as f64));
        }
        all
    }
}

fn read(traffic: &TopicTraffic) -> Traffic {
    TRAFFIC.map(|(counter, ..)| counter(traffic).get())
}

/// Returns the values for [`FLUSH_TIMES`] and its like. Cruise Control needs them from an idle broker too, for which
/// Apache Kafka reports 0.
fn times_ms(times: &Histogram) -> [f64; 4] {
    let mean = if times.count() == 0 { 0.0 } else { times.mean_ms() };
    // The quantiles in the first bucket are 0, but the mean is exact.
    [times.quantile_ms(1.0).max(mean), mean, times.quantile_ms(0.5), times.quantile_ms(0.999)]
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Scope<'a> {
    Broker,
    Topic(&'a str),
    Partition(&'a str, i32),
}

/// One value of a broker, a topic or a partition.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct RawMetric<'a> {
    kind: u8,
    time_ms: i64,
    scope: Scope<'a>,
    value: f64,
}

impl RawMetric<'_> {
    /// Returns the key and the value of the metric's record, as Cruise Control's `MetricSerde` reads it.
    pub fn encode(&self, broker_id: i32) -> (Vec<u8>, Vec<u8>) {
        const VERSION: u8 = 0;
        let (class, topic, partition) = match self.scope {
            Scope::Broker => (0, None, None),
            Scope::Topic(topic) => (1, Some(topic), None),
            Scope::Partition(topic, index) => (2, Some(topic), Some(index)),
        };
        // Cruise Control looks topics up by the names in Kafka's metrics, which have no dots.
        let topic = topic.map(|topic| topic.replace('.', "_"));
        let mut value = vec![class, VERSION, self.kind];
        value.extend(self.time_ms.to_be_bytes());
        value.extend(broker_id.to_be_bytes());
        if let Some(topic) = &topic {
            value.extend((topic.len() as i32).to_be_bytes());
            value.extend(topic.as_bytes());
        }
        value.extend(partition.into_iter().flat_map(i32::to_be_bytes));
        value.extend(self.value.to_be_bytes());
        let key = topic.filter(|_| partition.is_none()).unwrap_or_else(|| broker_id.to_string());
        (key.into_bytes(), value)
    }
}

#[cfg(test)]
mod tests;
