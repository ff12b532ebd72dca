//! A client of a schema registry with Confluent's REST API, and the places where a record names its schema. It needs the
//! feature `schema-registry`.

mod client;
mod framing;
mod subjects;
#[cfg(test)]
mod tests;
mod types;

pub use client::{Credentials, RegistryClient, RegistryError, SettingNames, Transport, subject_path};
pub use framing::{Framed, Part, SchemaId};
pub use types::{Reference, SchemaSource, SubjectConfig, Version};
