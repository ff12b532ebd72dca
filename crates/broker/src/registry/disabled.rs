//! Stands in for the schema registry in a build without the feature `schema-registry`.

#[derive(Default)]
pub(crate) struct SchemaStore(());
