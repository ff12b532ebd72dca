#![doc = include_str!("../README.md")]

mod builder;
mod cluster;
mod error;
mod format;
mod slot;

pub use builder::Builder;
pub use cluster::Cluster;
pub use error::Error;
