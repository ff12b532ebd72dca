#![doc = include_str!("../README.md")]

mod config;
mod copy;
mod error;
mod format;
mod history;
mod inventory;
mod objects;
mod read;
mod storage;
mod store;
mod verify;
mod write;

pub use async_trait::async_trait;
pub use config::StorageConfig;
pub use error::{ConfigError, Error, ErrorKind, Fault};
pub use format::manifest::IndexKind;
pub use history::History;
pub use inventory::StoredSegment;
pub use objects::{Lock, Objects};
pub use ottla_tiering::{DeletionReason, RemoteSegment, SegmentState, TopicIdPartition};
pub use read::indexes::{AbortedTransaction, TimestampOffset};
pub use read::{Batches, ReadRequest};
pub use storage::{RemoteStorage, Stats};
pub use store::{ListPage, Part, Store};
pub use verify::{Finding, FindingKind};
pub use write::encoder::{LogSource, SegmentData};
