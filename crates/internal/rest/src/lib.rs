#![doc = include_str!("../README.md")]

mod admin;
mod call;
mod clients;
mod consume;
mod error;
mod format;
mod gateway;
mod host;
mod owner;
mod produce;
mod reply;
mod routes;
mod schemas;

pub use error::Error;
pub use gateway::{Gateway, Statistics};
pub use host::{Boxed, Caller, Host, Identity, Registry, Settings};
pub use owner::PARTITIONS;
pub use reply::{Body, Chunk};
