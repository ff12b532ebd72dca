//! Option parsers compatible with the two that Kafka's tools use: [`jopt`] (joptsimple) for most tools and
//! [`argparse`] (argparse4j) for those with subcommands.
//!
//! Flags, messages and help match Kafka's. Ottla adds "did you mean" suggestions and hints for removed
//! ZooKeeper flags.

#[macro_use]
pub mod table;

pub mod argparse;
pub mod jopt;
mod lines;
pub mod nearest;
mod removed;
pub mod server;
pub mod shared;
