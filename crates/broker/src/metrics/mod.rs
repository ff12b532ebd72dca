//! Metric counters and types, and rate limiting of log lines.

mod count;
mod family;
pub(crate) mod line_budget;

pub(crate) use count::{Count, Requests, TopicTraffic, TrafficBook};
pub use family::{Family, FigureKind, Tell};
pub(crate) use family::{counter, gauge, yes};
