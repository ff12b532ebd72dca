#![doc = include_str!("../README.md")]

mod annotations;
mod authorizer;
mod batch;
pub mod consistency;
mod content;
mod decide;
mod derived;
mod name;
mod record;
mod registry;
mod request;
mod response;
mod state;
#[cfg(test)]
mod tests;

pub use authorizer::{Authorizer, Operation};
pub use record::Record;
pub use registry::{Decision, Registry};
pub use request::{Access, MAX_BODY_BYTES, Request};
pub use response::Response;
