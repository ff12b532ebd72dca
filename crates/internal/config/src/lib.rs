#![doc = include_str!("../README.md")]
//! ## Entry points
//!
//! [`NodeConfig::load`] turns `server.properties` and command-line overrides into a typed, validated
//! configuration, or returns every error with its location. [`alter`] and [`describe`] implement AlterConfigs
//! and DescribeConfigs. [`TopicConfig`] is the typed configuration of a topic.
//!
//! The crate does no I/O and does not depend on protocol structs. Methods named `wire` return the protocol
//! ids of types, sources and resources.

pub mod alter;
pub mod client_metrics;
pub mod describe;
pub mod duration;
pub mod dynamic;
pub mod endpoint;
mod error;
pub mod group;
pub mod key;
pub mod keys;
pub mod node;
pub mod older;
pub mod policy;
mod problem;
pub mod properties;
pub mod providers;
pub mod settings;
mod spelling;
mod suggest;
pub mod text;
pub mod topic;
pub mod value;

pub use alter::Resource;
pub use describe::BrokerConfigs;
pub use endpoint::{HostPort, Listener, SecurityProtocol, Voter};
pub use error::ConfigError;
pub use key::{Key, Kind};
pub use node::{Loaded, NodeConfig, TieredConfig};
pub use problem::{OWN_ADDRESS, Problem, Problems};
pub use properties::Properties;
pub use spelling::{look_alike, odd_spelling, unmeant_directory};
pub use suggest::{edits, nearest, nearest_name};
pub use topic::{Overrides, RemoteRules, SchemaValidation, TopicConfig};
