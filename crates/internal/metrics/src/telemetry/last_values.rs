//! Stores the latest metric values of each client for `/metrics`.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::otlp::{Kind, Point};

/// The memory limits for all clients together and for one: about 30,000 and 1,500 series.
const MAX_BYTES: usize = 8 << 20;
const MAX_BYTES_PER_CLIENT: usize = 512 << 10;
/// The overhead of a series, excluding its strings.
const SERIES_OVERHEAD_BYTES: usize = 160;

/// The labels that the broker adds.
const OWN_LABELS: [&str; 3] = ["client_id", "client_instance_id", "metric"];

/// Labels that Prometheus sets itself, or reads as the bounds of histograms and summaries.
const RESERVED_LABELS: [&str; 4] = ["instance", "job", "le", "quantile"];

/// The bytes that all clients' series use.
#[derive(Debug, Default)]
pub(super) struct Budget(AtomicUsize);

impl Budget {
    fn take(&self, bytes: usize) -> bool {
        let fits = self.0.fetch_add(bytes, Ordering::Relaxed) + bytes <= MAX_BYTES;
        if !fits {
            self.give_back(bytes);
        }
        fits
    }

    fn give_back(&self, bytes: usize) {
        self.0.fetch_sub(bytes, Ordering::Relaxed);
    }
}

/// The identity of a series within one client.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Series {
    pub(super) metric: String,
    pub(super) labels: Vec<(String, String)>,
}

impl Series {
    fn bytes(&self) -> usize {
        let labels: usize = self.labels.iter().map(|(key, value)| key.len() + value.len() + 48).sum();
        self.metric.len() + labels + SERIES_OVERHEAD_BYTES
    }
}

/// The series of one client.
#[derive(Debug, Default)]
pub(super) struct LastValues {
    totals: BTreeMap<Series, f64>,
    gauges: BTreeMap<Series, f64>,
    bytes: usize,
    budget: Option<Arc<Budget>>,
    left_out: u64,
    pushed_ms: i64,
}

impl LastValues {
    /// Records the time of a push.
    pub(super) fn pushed(&mut self, now_ms: i64) {
        self.pushed_ms = now_ms;
    }

    pub(super) fn pushed_ms(&self) -> i64 {
        self.pushed_ms
    }

    /// Returns the number of data points dropped because of the limits.
    pub(super) fn left_out(&self) -> u64 {
        self.left_out
    }

    pub(super) fn totals(&self) -> &BTreeMap<Series, f64> {
        &self.totals
    }

    pub(super) fn gauges(&self) -> &BTreeMap<Series, f64> {
        &self.gauges
    }

    pub(super) fn record(&mut self, point: Point<'_>, budget: &Arc<Budget>) {
        let Some(labels) = point.labels else {
            self.left_out += 1;
            return;
        };
        let series = Series { metric: point.metric.to_owned(), labels: named(labels) };
        let bytes = series.bytes();
        let series_values = if point.kind == Kind::Gauge { &mut self.gauges } else { &mut self.totals };
        match series_values.entry(series) {
            // NaN, such as an average of no samples, removes the series.
            Entry::Occupied(known) if point.value.is_nan() => {
                known.remove();
                self.bytes -= bytes;
                budget.give_back(bytes);
            }
            Entry::Occupied(mut known) if point.kind == Kind::Delta => *known.get_mut() += point.value,
            Entry::Occupied(mut known) => *known.get_mut() = point.value,
            Entry::Vacant(_) if point.value.is_nan() => {}
            Entry::Vacant(place) => {
                if self.bytes + bytes > MAX_BYTES_PER_CLIENT || !budget.take(bytes) {
                    self.left_out += 1;
                    return;
                }
                place.insert(point.value);
                self.bytes += bytes;
                self.budget.get_or_insert_with(|| budget.clone());
            }
        }
    }
}

impl Drop for LastValues {
    fn drop(&mut self) {
        if let Some(budget) = &self.budget {
            budget.give_back(self.bytes);
        }
    }
}

/// The labels under names that Prometheus accepts, each once. Prometheus treats an empty label as absent, so keeping one could
/// produce the same series twice.
fn named(labels: Vec<(String, String)>) -> Vec<(String, String)> {
    let mut named: Vec<(String, String)> = labels
        .into_iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(key, value)| (label(&key), value))
        .collect();
    named.sort_unstable();
    named.dedup_by(|one, other| one.0 == other.0);
    named.retain(|(key, _)| !OWN_LABELS.contains(&key.as_str()));
    named
}

fn label(key: &str) -> String {
    let mut label: String = key.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' }).collect();
    // Names that begin with an underscore are reserved: a single `__name__` makes Prometheus drop the whole scrape.
    if !label.starts_with(|c: char| c.is_ascii_alphabetic()) || RESERVED_LABELS.contains(&label.as_str()) {
        label.insert_str(0, "key_");
    }
    label
}

#[cfg(test)]
mod tests {
    use super::*;

    fn point<'a>(metric: &'a str, kind: Kind, value: f64) -> Point<'a> {
        let labels = vec![("node.id".to_owned(), "1".to_owned()), ("client_id".to_owned(), "x".to_owned())];
        Point { metric, kind, value, labels: Some(labels) }
    }

    #[test]
    fn delta_sums_accumulate() {
        let (mut values, budget) = (LastValues::default(), Arc::default());
        for (kind, value) in [(Kind::Delta, 2.0), (Kind::Delta, 3.0), (Kind::Gauge, 7.0), (Kind::Gauge, 8.0)]
        {
            values.record(point("m", kind, value), &budget);
        }
        let (series, total) = values.totals().first_key_value().expect("a total");
        assert_eq!((series.labels.as_slice(), *total), (&[("node_id".to_owned(), "1".to_owned())][..], 5.0));
        assert_eq!(values.gauges().values().copied().collect::<Vec<_>>(), [8.0]);
        values.record(point("m", Kind::Gauge, f64::NAN), &budget);
        assert!(values.gauges().is_empty(), "there is no average of nothing");
        drop(values);
        assert_eq!(budget.0.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn clients_stay_within_their_memory_limit() {
        let budget: Arc<Budget> = Arc::default();
        let mut clients = Vec::new();
        for _ in 0..20 {
            let mut values = LastValues::default();
            for number in 0..3_000 {
                values.record(point(&format!("a.metric.of.some.length.{number}"), Kind::Gauge, 1.0), &budget);
            }
            assert!(values.left_out() >= 500 && values.bytes <= MAX_BYTES_PER_CLIENT);
            clients.push(values);
        }
        let held: usize = clients.iter().map(|values| values.bytes).sum();
        assert_eq!(held, budget.0.load(Ordering::Relaxed));
        assert!(held <= MAX_BYTES && held > MAX_BYTES - MAX_BYTES_PER_CLIENT, "{held}");
    }

    #[test]
    fn labels_have_names_that_prometheus_takes() {
        assert_eq!(["node.id", "", "9", "a-b"].map(label), ["node_id", "key_", "key_9", "a_b"]);
        let reserved = ["__name__", "..name..", "le", "job"].map(label);
        assert_eq!(reserved, ["key___name__", "key___name__", "key_le", "key_job"]);
        assert_eq!(named(vec![("empty".to_owned(), String::new())]), []);
    }
}
