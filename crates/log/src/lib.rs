#![doc = include_str!("../README.md")]
//!
//! ## Inside
//!
//! A [`LogDir`] is a directory with its lock, checkpoints
//! and group commit; a [`Log`] is one partition in it. Every file has Apache Kafka's name and layout, so that
//! Kafka can open what this crate has written, and the other way round.
//!
//! Three things to know:
//! * what is appended is in the file when the call returns, and durable when it was flushed: [`Log::flush`], or
//!   [`Log::flush_work`] with the directory's [`Flusher`] when many logs flush at once;
//! * a read returns a [`Slice`], a place in a file, which is copied or handed to a socket without the log's lock;
//! * the first failed write or fsync takes the directory offline for good, because nothing is known then of what
//!   is on disk. A full disk does not: the append is refused and undone.

mod commit_log;
mod config;
mod dir;
mod epochs;
mod error;
mod flush;
pub mod fs;
mod handles;
mod index;
mod log;
pub mod map;
mod producers;
pub mod room;
mod segment;
mod slice;
mod walk;

#[cfg(any(test, feature = "async"))]
pub use commit_log::{AsyncCommitLog, AsyncRecords};
pub use commit_log::{CommitLog, CommitLogError, CommitLogOptions, CommitLogRecord, Records, Tail};
pub use config::LogConfig;
pub use dir::{
    CheckpointEntry, CheckpointKind, CleanShutdown, ClosedLog, ClosedLogs, DirError, DirKind, DirOptions,
    LOCK_FILE, LogDir, MetaProperties, MetaPropertiesError, NameError, PartitionDir,
};
pub use epochs::EpochEntry;
pub use error::{AppendError, Error};
pub use flush::{FlushDone, FlushWork, Flushed, Flusher};
pub use handles::Handles;
pub use index::AbortedTxn;
pub use log::{
    Appended, Compaction, CompactionCounts, CompactionRules, CompactionStep, Compactor, Deleted, Dirtiness,
    Fetched, LeaderAppend, LoadReport, Log, OpenOptions, Pace, ReadUpTo, Repair, Replaced, Replicated,
    Rewritten, TimestampOffset,
};
/// What is appended, read and chosen by, so that nobody needs `ottla-records` beside this crate for it.
pub use ottla_records::{Compression, Header, NewRecord, Record};
pub use producers::{
    AppendedBatch, BATCHES_REMEMBERED, Origin, ProducerEntry, Transaction, VerificationGuard,
};
pub use slice::Slice;
