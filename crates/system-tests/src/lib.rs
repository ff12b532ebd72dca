#![doc = include_str!("../README.md")]
// Only `main.rs` calls this library.
#![allow(unreachable_pub, missing_docs)]

pub mod batch;
pub mod bench;
pub mod certificates;
pub mod chaos;
pub mod clients;
pub mod cluster;
pub mod compat;
pub mod docs;
pub mod frame;
pub mod fuzz;
mod guide;
pub mod issuer;
pub mod it;
pub mod librdkafka;
pub mod peers;
mod ports;
pub mod programs;
pub mod results;
mod retry;
pub mod server;
pub mod share_members;
pub mod store;
pub mod word_count;

use ottla_harness::{build, dist, fixtures, install, machine, process, schema, tally};
