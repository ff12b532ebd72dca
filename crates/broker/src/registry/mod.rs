//! Hosts the schema registry: this node's copy of `_schemas`, and the validation of records against it.

mod store;

pub(crate) use store::SchemaStore;
