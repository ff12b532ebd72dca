#![doc = include_str!("../README.md")]

mod config;
mod controller;
mod coordinator;
mod dispatch;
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

pub use lifecycle::Phase;
pub use metrics::{Family, FigureKind, Tell};
pub use node::Node;
pub use observe::{Door, Observation};
pub use start_error::{FailedDir, StartError};
