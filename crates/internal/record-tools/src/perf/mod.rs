//! The throughput tools `kafka-producer-perf-test`, `kafka-consumer-perf-test` and
//! `kafka-share-consumer-perf-test`. Scripts parse their output, so it matches Apache Kafka's byte for byte.

pub mod consumer;
pub mod producer;
mod share;
mod stats;
pub(crate) mod throttle;

pub use share::run as run_share;
