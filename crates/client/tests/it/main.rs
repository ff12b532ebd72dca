//! The crate's integration tests. They are one executable, because each executable is linked separately.

mod cluster;
mod connection;
mod consumer;
mod producer;
mod script;
