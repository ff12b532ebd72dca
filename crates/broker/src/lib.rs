#![doc = include_str!("../README.md")]

mod alarms;
mod audit;
mod audit_writer;
mod balancer;
mod config;
mod controller;
mod coordinator;
mod dispatch;
mod event_loop;
mod fetch;
mod fetcher;
mod handle;
#[cfg(feature = "schema-registry")]
mod http_api;
#[cfg(feature = "schema-registry")]
mod http_port;
mod lifecycle;
mod log_manager;
mod metadata;
mod metadata_publisher;
mod mirror;
mod movers;
mod network;
mod node;
mod observe;
mod partition;
#[cfg_attr(not(feature = "schema-registry"), path = "registry/disabled.rs")]
mod registry;
mod repair;
mod reply;
mod request;
mod security;
mod services;
mod share;
mod start_error;
#[cfg(test)]
mod status_doc;
mod storage;
#[cfg_attr(not(feature = "iceberg"), path = "tables/disabled.rs")]
mod tables;
#[cfg_attr(not(feature = "tiered-storage"), path = "tier/disabled.rs")]
mod tier;

pub use config::loggers::{LogLevel, LoggingController, set_logging_controller};
pub use lifecycle::Phase;
pub use lifecycle::supervise::is_panic_caught;
pub use node::Node;
pub use ottla_config::NodeConfig;
pub use ottla_format::{FormatError, FormatPlan, Formatted, Voters, format};
pub use ottla_status::{
    Family, HistogramSample, MetricSink, MetricType, NodeStatus, RestartCheck, SaslListener, State,
};
pub use start_error::{FailedDir, StartError};
