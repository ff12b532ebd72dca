#![doc = include_str!("../README.md")]

pub mod audit;
mod metrics;
mod node;
pub mod problem;
pub mod recovery;
pub mod report;
pub mod scram;
pub mod table;
pub mod transaction;
pub mod usage;

pub use metrics::{
    Family, HistogramSample, HistogramSink, MetricSample, MetricSink, MetricType, bool_gauge, counter, gauge,
};
pub use node::{NodeStatus, RestartCheck, SaslListener, State};
