//! A client of a schema registry with Confluent's REST API, and the decoding of records with its schemas. It needs the
//! feature `schema-registry`.

mod client;
mod decoders;
mod framing;
mod subjects;
#[cfg(test)]
mod tests;
mod types;

pub use client::{Credentials, RegistryClient, RegistryError, SettingNames, Transport, subject_path};
pub use decoders::{Decoded, Decoders, Loaded, NamedSchemas, SubjectIds, Undecoded};
pub use framing::{Framed, Part, SchemaId};
pub use types::{Reference, SchemaSource, SubjectConfig, Version};
