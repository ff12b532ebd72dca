//! The types through which [`Node::measure`](crate::Node::measure) reports metrics.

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

pub(crate) const fn gauge(name: &'static str, help: &'static str) -> Family {
    Family { name, help, kind: MetricType::Gauge }
}

pub(crate) const fn counter(name: &'static str, help: &'static str) -> Family {
    Family { name, help, kind: MetricType::Counter }
}

/// A callback that receives one sample: its family, labels and value. The samples of a family are
/// consecutive.
pub type MetricSink<'a> = dyn FnMut(&Family, &[(&str, &str)], f64) + 'a;

/// Converts a boolean to a gauge value of 1 or 0.
pub(crate) fn bool_gauge(value: bool) -> f64 {
    f64::from(u8::from(value))
}
