#![doc = include_str!("../README.md")]

mod avro;
mod compatibility;
mod json;
mod json_text;
mod limits;
mod protobuf;
pub mod rows;
mod schema;
#[cfg(test)]
mod tests;

pub use compatibility::{CompareOptions, Compatibility, Incompatibility};
pub use limits::{CompareBudget, MAX_RECORD_BYTES, MAX_REFERENCES, MAX_SCHEMA_BYTES};
pub use schema::{Error, Format, Import, Schema, frame, split_frame};
