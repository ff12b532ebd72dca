//! The metrics of tiered storage. Kafka's are reported for the node and for each topic.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_status::{Family, MetricSink, bool_gauge, counter, gauge};
use parking_lot::Mutex;

use super::manager::RemoteLogManager;
use super::status::Progress;

/// An index into [`COUNTERS`].
#[derive(Debug, Clone, Copy)]
pub(super) enum Counter {
    CopyRequests,
    CopyBytes,
    CopyErrors,
    FetchRequests,
    FetchBytes,
    FetchErrors,
    DeleteRequests,
    DeleteErrors,
    BuildStateRequests,
    BuildStateErrors,
}

const COUNTERS: [Family; 10] = [
    counter(
        "kafka_server_brokertopicmetrics_remotecopyrequests_total",
        "Uploads of segments that were started.",
    ),
    counter("kafka_server_brokertopicmetrics_remotecopybytes_total", "Bytes of uploaded segments."),
    counter("kafka_server_brokertopicmetrics_remotecopyerrors_total", "Uploads that failed."),
    counter(
        "kafka_server_brokertopicmetrics_remotefetchrequests_total",
        "Reads of remote records from a partition.",
    ),
    counter(
        "kafka_server_brokertopicmetrics_remotefetchbytes_total",
        "Bytes of remote records that consumers read.",
    ),
    counter(
        "kafka_server_brokertopicmetrics_remotefetcherrors_total",
        "Reads of remote records that failed.",
    ),
    counter(
        "kafka_server_brokertopicmetrics_remotedeleterequests_total",
        "Deletions of remote segments that were started.",
    ),
    counter(
        "kafka_server_brokertopicmetrics_remotedeleteerrors_total",
        "Deletions of remote segments that failed.",
    ),
    counter(
        "kafka_server_brokertopicmetrics_buildremotelogauxstaterequests_total",
        "Attempts to start a follower from the tier.",
    ),
    counter(
        "kafka_server_brokertopicmetrics_buildremotelogauxstateerrors_total",
        "Failed attempts to start a follower from the tier.",
    ),
];

type Read = fn(&Progress) -> u64;

const GAUGES: [(Family, Read); 6] = [
    (
        gauge(
            "kafka_server_brokertopicmetrics_remotecopylagbytes",
            "Bytes of rolled segments that are not uploaded yet.",
        ),
        |it| it.copy_lag.bytes,
    ),
    (
        gauge(
            "kafka_server_brokertopicmetrics_remotecopylagsegments",
            "Rolled segments that are not uploaded yet.",
        ),
        |it| it.copy_lag.segments,
    ),
    (
        gauge(
            "kafka_server_brokertopicmetrics_remotedeletelagbytes",
            "Bytes of remote segments that wait for deletion.",
        ),
        |it| it.delete_lag.bytes,
    ),
    (
        gauge(
            "kafka_server_brokertopicmetrics_remotedeletelagsegments",
            "Remote segments that wait for deletion.",
        ),
        |it| it.delete_lag.segments,
    ),
    (
        gauge(
            "kafka_server_brokertopicmetrics_remotelogsizebytes",
            "Bytes of remote segments, before compression.",
        ),
        |it| it.remote.bytes,
    ),
    (gauge("kafka_server_brokertopicmetrics_remotelogmetadatacount", "Remote segments."), |it| {
        it.remote.segments
    }),
];

const STORE_UP: Family = gauge("ottla_tier_store_up", "1 if the last check of the remote store succeeded.");
const ALARMS: Family = gauge(
    "ottla_tier_alarms",
    "Conditions in which data is kept because remote metadata, a topic or an object is missing.",
);
const UPLOAD_LAG: Family = gauge(
    "ottla_tier_upload_lag_seconds",
    "The longest that a rolled segment has been waiting for its upload.",
);
const CACHE_BYTES: Family = gauge("ottla_tier_cache_bytes", "Memory of the cache of remote data.");
const GETS: Family = counter("ottla_tier_store_gets_total", "Read requests to the remote store.");
const PENDING_LOADS: Family = gauge(
    "org_apache_kafka_storage_internals_log_remotestoragethreadpool_remotelogreadertaskqueuesize",
    "Reads from the remote store that are waiting or running.",
);

type Counts = [u64; COUNTERS.len()];

/// The counts of the node, which include deleted topics, and of each topic.
#[derive(Default)]
pub(super) struct Counters(Mutex<(Counts, BTreeMap<Arc<str>, Counts>)>);

impl Counters {
    pub(super) fn add(&self, topic: &Arc<str>, counter: Counter, amount: u64) {
        let (node, topics) = &mut *self.0.lock();
        node[counter as usize] += amount;
        topics.entry(topic.clone()).or_default()[counter as usize] += amount;
    }

    pub(super) fn retain(&self, keep: impl Fn(&str) -> bool) {
        self.0.lock().1.retain(|topic, _| keep(topic));
    }
}

impl RemoteLogManager {
    pub(super) fn report_metrics(&self, sink: &mut MetricSink<'_>) {
        let (node, topics) = self.counters.0.lock().clone();
        for (at, family) in COUNTERS.iter().enumerate() {
            sink(family, &[], node[at] as f64);
            topics.iter().for_each(|(topic, counts)| sink(family, &[("topic", topic)], counts[at] as f64));
        }
        let led = self.progress();
        for (family, read) in &GAUGES {
            let sum =
                |partitions: &[(_, Progress)]| partitions.iter().map(|(_, it)| read(it)).sum::<u64>() as f64;
            sink(family, &[], sum(&led));
            for topic in led.chunk_by(|(a, _), (b, _)| a.topic() == b.topic()) {
                sink(family, &[("topic", topic[0].0.topic())], sum(topic));
            }
        }
        let stats = self.storage.stats();
        sink(&STORE_UP, &[], bool_gauge(self.is_store_up()));
        sink(&ALARMS, &[], self.alarms.len() as f64);
        sink(&UPLOAD_LAG, &[], led.iter().map(|(_, it)| it.lag_time).max().unwrap_or_default().as_secs_f64());
        sink(&CACHE_BYTES, &[], stats.cache_bytes as f64);
        sink(&GETS, &[], stats.get_requests as f64);
        sink(&PENDING_LOADS, &[], stats.pending_loads as f64);
    }
}
