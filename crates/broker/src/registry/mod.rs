//! Hosts the schema registry: this node's copy of `_schemas`, and the validation of records against it.

mod http;
mod store;

pub(crate) use http::{RegistryServer, ServerParts};
pub(crate) use store::SchemaStore;
