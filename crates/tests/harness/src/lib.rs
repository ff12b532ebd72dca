#![doc = include_str!("../README.md")]
// Only this project's own tooling calls this crate.
#![allow(missing_docs)]

pub mod build;
pub mod dist;
pub mod fixtures;
pub mod install;
pub mod machine;
pub mod process;
pub mod rust_blocks;
pub mod schema;
pub mod tally;
