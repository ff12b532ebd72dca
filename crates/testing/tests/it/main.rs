//! The crate's integration tests. They are one executable, because each executable is linked separately.

mod admin;
mod capture;
mod cluster;
mod consumer_group;
mod guarantee;
#[cfg(feature = "schema-registry")]
mod schema_registry;
