//! Fuzz targets. Each processes its input as a node would process the same bytes from a socket or a disk.
//!
//! No target may panic, and accepted input must round-trip: decoded data can be encoded and decoded again,
//! and an opened log can be closed and reopened.

mod frame;
mod kerberos;
mod log_files;
pub mod pack;
mod properties;
mod records;
mod registry;
mod schemas;
mod seal;
mod snapshot;

pub use frame::frame;
pub use kerberos::{kerberos_files, kerberos_token};
pub use log_files::log_files;
pub use ottla_backup::fuzz as backup;
pub use properties::properties;
pub use records::records;
pub use registry::registry;
pub use schemas::{avro, json_schema, protobuf};
pub use snapshot::snapshot;

/// The limit on decompressed size.
const DECOMPRESSED_BYTES: usize = 1 << 20;

/// 14 November 2023, in milliseconds since 1970.
const NOW_MS: i64 = 1_700_000_000_000;
