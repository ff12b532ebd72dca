//! Metric counters and types, and rate limiting of log lines.

pub(crate) mod clients;
mod count;
mod family;
mod histogram;
pub(crate) mod history;
pub(crate) mod line_budget;
pub(crate) mod network;
mod windows;

pub(crate) use count::{Count, TopicTotals, TopicTraffic, TopicTrafficRegistry, thread_number};
pub use family::{Family, MetricSink, MetricType};
pub(crate) use family::{bool_gauge, counter, gauge};
pub use histogram::HistogramSample;
pub(crate) use histogram::{Histogram, HistogramSink, Window};
pub(crate) use windows::Windows;
