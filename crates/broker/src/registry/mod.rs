//! Hosts the schema registry: this node's copy of `_schemas`, and the validation of records against it.

mod http;
mod store;
mod validation;
mod verdict;

pub(crate) use http::{REGISTRY_PORT, RegistryServer, external_registry};
pub(crate) use store::SchemaStore;
pub(crate) use validation::RecordValidator;
pub(crate) use verdict::{InvalidBatch, Verdict};
