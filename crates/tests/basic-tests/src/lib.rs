#![doc = include_str!("../README.md")]
// Only this project's own tests call this crate.
#![allow(missing_docs, unreachable_pub)]

pub mod batch;
pub mod client;
pub mod cluster;
pub mod commands;
pub mod entry;
pub mod frame;
pub mod it;
pub mod node;
pub mod peers;
pub mod ports;
pub mod programs;
pub mod retry;
pub mod server;

use ottla_harness::{build, dist, install, machine, process, tally};
