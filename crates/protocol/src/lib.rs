#![doc = include_str!("../README.md")]
//!
//! ## Modules
//!
//! * [`wire`]: the encoding and decoding traits, and the primitive types.
//! * [`messages`], [`metadata_records`], [`coordinator_records`], [`control_records`], [`consumer_protocol`]: the
//!   generated messages, one module each. Every message has an owned form ([`wire::Message`]). Every request
//!   also has a borrowed form ([`wire::View`]), which decodes without allocating.
//! * [`schema`]: the source of the generated messages, for tools that look messages up by name.
//! * [`api`]: API keys, versions and listeners.
//! * [`frame`]: request headers and response framing.
//! * [`error_code`]: error codes.

pub mod api;
mod api_table;
pub mod consumer_protocol;
pub mod control_records;
pub mod coordinator_records;
pub mod error_code;
pub mod frame;
pub mod messages;
pub mod metadata_records;
#[cfg(feature = "registry")]
pub mod registry;
pub mod schema;
pub mod wire;

pub use api::{APIS, ApiInfo, ApiKey, Listener};
pub use bytes::Bytes;
pub use error_code::ErrorCode;
pub use uuid::Uuid;
