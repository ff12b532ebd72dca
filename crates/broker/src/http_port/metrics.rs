//! The metrics of a port.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_metrics::Histogram;
use ottla_status::{Family, HistogramSink, MetricSink};
use parking_lot::Mutex;

const KINDS: usize = 4;

pub(crate) struct Names {
    pub(crate) connections: Family,
    pub(crate) requests: Family,
    /// The name and description of the histogram.
    pub(crate) duration: (&'static str, &'static str),
    /// The kinds of requests.
    pub(crate) kinds: [&'static str; KINDS],
}

pub(crate) struct Metrics {
    names: &'static Names,
    /// Each open connection holds a clone.
    pub(super) connections: Arc<()>,
    requests: Mutex<Requests>,
}

#[derive(Default)]
struct Requests {
    by_status: BTreeMap<u16, u64>,
    durations: [Histogram; KINDS],
}

impl Metrics {
    pub(super) fn new(names: &'static Names) -> Metrics {
        Metrics { names, connections: Arc::default(), requests: Mutex::default() }
    }

    pub(super) fn record(&self, kind: usize, status: u16, duration: Duration) {
        let mut requests = self.requests.lock();
        *requests.by_status.entry(status).or_default() += 1;
        requests.durations[kind].record(duration);
    }

    pub(crate) fn report(&self, sink: &mut MetricSink<'_>) {
        sink(&self.names.connections, &[], (Arc::strong_count(&self.connections) - 1) as f64);
        let by_status = self.requests.lock().by_status.clone();
        for (status, count) in by_status {
            sink(&self.names.requests, &[("status", &status.to_string())], count as f64);
        }
    }

    pub(crate) fn report_histograms(&self, sink: &mut HistogramSink<'_>) {
        let durations = self.requests.lock().durations.clone();
        for (kind, histogram) in self.names.kinds.into_iter().zip(durations) {
            histogram.report(self.names.duration, &[("kind", kind)], sink);
        }
    }
}
