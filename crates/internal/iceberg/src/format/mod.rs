//! Version 2 of Iceberg's table format, as far as a table's only writer needs it. It reads only what it has written.

mod avro;
pub(crate) mod manifest;
pub(crate) mod metadata;
pub(crate) mod partition;
pub(crate) mod schema;
