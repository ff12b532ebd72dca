//! Tests through the public API. The system tests cover real S3 servers and Aiven's plug-in.

mod config;
mod corruption;
mod format;
mod history;
mod http;
mod memory;
mod reads;
mod support;
mod writes;
