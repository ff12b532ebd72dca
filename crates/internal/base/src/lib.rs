#![doc = include_str!("../README.md")]

pub mod cidr;
pub mod clock;
pub mod config_list;
pub mod ids;
pub mod import;
pub mod mutant;
pub mod percent;
pub mod random;
pub mod sort;
pub mod uuid_text;

/// The internal topic of the audit log.
pub const AUDIT_TOPIC: &str = "__ottla_audit";

/// The topic with the consumer instances and idempotency keys of the HTTP API.
pub const HTTP_TOPIC: &str = "__ottla_http";
/// The client ID of the HTTP API's connections.
pub const HTTP_CLIENT_ID: &str = "ottla-http";

/// The topic with the commits of the Iceberg tables.
pub const TABLES_TOPIC: &str = "__ottla_tables";
