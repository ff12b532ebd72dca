//! The crate's integration tests. They are one executable, because each executable is linked separately.

mod apache_bytes;
mod apache_consumer_group;
mod consumer_groups;
mod driver;
mod logs;
mod random;
mod support;
mod transcripts;
