//! The types through which a node reports its metrics.

/// The Prometheus type of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetricType {
    /// A value that only increases, until the node restarts.
    Counter,
    /// A value that can rise and fall.
    Gauge,
}

/// A Prometheus metric family: the name, help text and type that a set of samples share.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Family {
    /// The metric name. A counter's name ends in `_total`.
    pub name: &'static str,
    /// A one-line description.
    pub help: &'static str,
    /// The metric type.
    pub kind: MetricType,
}

impl Family {
    /// Returns a sample of this family.
    #[must_use]
    pub fn sample<'a>(&self, labels: &'a [(&'a str, &'a str)], value: f64) -> MetricSample<'a> {
        MetricSample { name: self.name, help: self.help, kind: self.kind, labels, value }
    }
}

/// Returns the family of a gauge.
pub const fn gauge(name: &'static str, help: &'static str) -> Family {
    Family { name, help, kind: MetricType::Gauge }
}

/// Returns the family of a counter.
pub const fn counter(name: &'static str, help: &'static str) -> Family {
    Family { name, help, kind: MetricType::Counter }
}

/// A callback that receives one sample: its family, labels and value. The samples of a family are
/// consecutive.
pub type MetricSink<'a> = dyn FnMut(&Family, &[(&str, &str)], f64) + 'a;

/// Converts a boolean to a gauge value of 1 or 0.
pub fn bool_gauge(value: bool) -> f64 {
    f64::from(u8::from(value))
}

/// One sample of a metric family.
#[derive(Debug, Clone, Copy)]
pub struct MetricSample<'a> {
    /// The family name.
    pub name: &'static str,
    /// The family's one-line help text.
    pub help: &'static str,
    /// The family's type.
    pub kind: MetricType,
    /// The labels that distinguish this sample within its family.
    pub labels: &'a [(&'a str, &'a str)],
    /// The sample's value.
    pub value: f64,
}

/// One Prometheus histogram.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct HistogramSample<'a> {
    /// The family name, without `_bucket`, `_sum` or `_count`.
    pub name: &'static str,
    /// The family's one-line help text.
    pub help: &'static str,
    /// The labels, without `le`.
    pub labels: &'a [(&'a str, &'a str)],
    /// The finite upper bounds in ascending order, each with the number of values up to it.
    pub buckets: &'a [(f64, u64)],
    /// The number of values.
    pub count: u64,
    /// The sum of the values.
    pub sum: f64,
}

impl<'a> HistogramSample<'a> {
    /// Creates a histogram from its fields.
    #[must_use]
    pub fn new(
        name: &'static str,
        help: &'static str,
        labels: &'a [(&'a str, &'a str)],
        buckets: &'a [(f64, u64)],
        count: u64,
        sum: f64,
    ) -> HistogramSample<'a> {
        HistogramSample { name, help, labels, buckets, count, sum }
    }
}

/// A callback that receives one histogram.
pub type HistogramSink<'a> = dyn FnMut(HistogramSample<'_>) + 'a;
