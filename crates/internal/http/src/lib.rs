#![doc = include_str!("../README.md")]

mod connections;
mod credentials;
pub mod hosts;
mod memory;
mod probes;
mod serve;
mod thread;

pub use connections::{Activity, Connections, accept};
pub use credentials::Credentials;
pub use hosts::HostNames;
pub use memory::{BodyError, Buffer, Memory, SMALL_BODY_BYTES};
pub use probes::{Probe, serve_probes};
#[cfg(feature = "http2")]
pub use serve::serve_http2;
pub use serve::{Limits, Protocol, Watch, serve_http1};
pub use thread::ServerThread;
