#![doc = include_str!("../README.md")]

pub mod attributes;
pub mod batch;
pub mod builder;
pub mod compact;
pub mod compress;
pub mod control;
pub mod coordinator;
pub mod crc;
pub mod entry;
pub mod fuzz;
pub mod gaps;
pub mod legacy;
pub mod record;
pub mod validate;
pub mod varint;

pub use ottla_base::{clock, ids};

pub use attributes::{Attributes, Compression, TimestampType};
pub use batch::{Batch, BatchError, BatchHeader, BatchIter, BatchIterError, HEADER_SIZE, LeaderFields};
pub use builder::{BatchBuilder, NewRecord};
pub use compact::{FilterResult, RecordFilter};
pub use compress::{Compressor, DecompressError, Decompressor};
pub use control::ControlRecord;
pub use entry::{Entry, EntryError};
pub use record::{Header, Headers, Record, RecordCursor, RecordError, RecordIter};
