#![doc = include_str!("../README.md")]
// Only `cargo xtask` calls this: `pub` here means "for the rest of these commands".
#![allow(unreachable_pub, missing_docs)]

pub mod batch;
pub mod bench;
pub mod certificates;
pub mod chaos;
pub mod clients;
pub mod cluster;
pub mod compat;
pub mod dist;
pub mod docs;
pub mod fixtures;
pub mod frame;
pub mod issuer;
pub mod it;
pub mod librdkafka;
pub mod machine;
pub mod order;
pub mod peers;
pub mod process;
pub mod programs;
pub mod results;
pub mod schema;
pub mod server;
pub mod share_members;
pub mod tally;
pub mod word_count;
