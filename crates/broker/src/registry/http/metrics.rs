//! The metrics of the registry's REST API.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_metrics::Histogram;
use ottla_registry::Access;
use ottla_status::{Family, HistogramSink, MetricSink, counter, gauge};
use parking_lot::Mutex;

const KINDS: [&str; 4] = ["read_by_id", "read", "write", "other"];

#[derive(Default)]
pub(super) struct Metrics {
    /// Each open connection holds a clone.
    pub(super) connections: Arc<()>,
    requests: Mutex<Requests>,
}

#[derive(Default)]
struct Requests {
    by_status: BTreeMap<u16, u64>,
    /// In the order of [`KINDS`].
    durations: [Histogram; KINDS.len()],
}

impl Metrics {
    pub(super) fn record(&self, access: Access, status: u16, duration: Duration) {
        let kind = match access {
            Access::ReadById => 0,
            Access::Read => 1,
            Access::Write => 2,
            _ => 3,
        };
        let mut requests = self.requests.lock();
        *requests.by_status.entry(status).or_default() += 1;
        requests.durations[kind].record(duration);
    }

    pub(super) fn report(&self, sink: &mut MetricSink<'_>) {
        const CONNECTIONS: Family =
            gauge("ottla_schema_registry_connections", "Open connections to the schema registry.");
        const REQUESTS: Family = counter(
            "ottla_schema_registry_requests_total",
            "Requests to the schema registry, by HTTP status.",
        );
        sink(&CONNECTIONS, &[], (Arc::strong_count(&self.connections) - 1) as f64);
        let by_status = self.requests.lock().by_status.clone();
        for (status, count) in by_status {
            sink(&REQUESTS, &[("status", &status.to_string())], count as f64);
        }
    }

    pub(super) fn report_histograms(&self, sink: &mut HistogramSink<'_>) {
        const DURATION: (&str, &str) = (
            "ottla_schema_registry_request_duration_seconds",
            "Time from the headers of a request to the schema registry until its response is ready.",
        );
        let durations = self.requests.lock().durations.clone();
        for (kind, histogram) in KINDS.into_iter().zip(durations) {
            histogram.report(DURATION, &[("kind", kind)], sink);
        }
    }
}
