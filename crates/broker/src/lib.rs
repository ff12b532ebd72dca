#![doc = include_str!("../README.md")]

mod alarms;
mod balancer;
mod config;
mod controller;
mod coordinator;
mod deprecated;
mod dispatch;
mod event_loop;
mod fetch;
mod fetcher;
mod handle;
mod lifecycle;
mod log_manager;
mod metadata;
mod metadata_publisher;
mod metrics;
mod movers;
mod network;
mod node;
mod observe;
mod partition;
mod quota;
mod reply;
mod request;
mod security;
mod services;
mod share;
mod start_error;
#[cfg(test)]
mod status_doc;
mod storage;
mod telemetry;
#[cfg_attr(not(feature = "tiered-storage"), path = "tier/disabled.rs")]
mod tier;

pub use config::loggers::{LogLevel, LoggingController, set_logging_controller};
#[allow(deprecated)]
pub use deprecated::{Door, FigureKind, Tell};
pub use lifecycle::Phase;
pub use metrics::{Family, HistogramSample, MetricSink, MetricType};
pub use node::Node;
pub use observe::{Observation, RestartCheck, SaslListener};
pub use start_error::{FailedDir, StartError};
