#![doc = include_str!("../README.md")]
//! ## Modules
//!
//! The crate does no I/O and reads no clock. A *decision* reads an [`image::Image`] and some in-memory state,
//! and returns records and a response. *Replay* turns records into the next image. Only replay changes the
//! image, so standby controllers and brokers reach the same state as the active controller.
//!
//! * [`image`]: the cluster's metadata at one offset; immutable for readers and cheap to clone.
//! * [`delta`]: record replay, differences between images, and metadata transactions.
//! * [`snapshot`]: conversion between an image and records, in Kafka's order.
//! * [`decide`]: the request handlers.
//! * [`controller`]: the active or standby controller.
//! * [`balance`]: plans for moving replicas between brokers and disks.
//! * [`features`]: the metadata versions and feature levels of Kafka 4.4.

pub mod balance;
pub mod controller;
pub mod decide;
pub mod delta;
pub mod error;
pub mod features;
pub mod image;
pub mod random;
pub mod snapshot;
mod supported_record;

pub use controller::Controller;
pub use decide::{ApiError, Decision, Record, Settings};
pub use delta::{Delta, Loader};
pub use error::MetadataError;
pub use features::MetadataVersion;
pub use image::Image;
pub use supported_record::{UnsupportedRecord, decode_supported};
