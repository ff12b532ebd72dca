#![doc = include_str!("../README.md")]
//!
//! ## Overview of the engine API
//!
//! A [`LogDir`] is a log directory with its lock, checkpoints and group commit queue. A [`Log`] is one
//! partition in it. Both types document their order of calls.
//!
//! * An append is in the page cache when it returns, and durable after a flush: [`Log::flush`], or
//!   [`Log::flush_work`] with the directory's [`Flusher`] to flush many logs together.
//! * A read returns a [`Slice`], a byte range of a file, which can be copied or sent to a socket without the
//!   log's lock. Its batches are verified first.
//! * The first failed write or fsync takes the directory offline, because the state on disk is then unknown.
//!   A full disk does not: the append is rolled back and fails.

mod commit_log;
mod config;
mod dir;
pub mod disk_space;
mod epochs;
mod error;
mod flush;
pub mod fs;
mod handles;
mod holes;
mod index;
mod location;
mod log;
pub mod map;
mod producers;
mod segment;
mod slice;
mod truncations;
mod verify;
mod walk;

#[cfg(any(test, feature = "async"))]
pub use commit_log::{AsyncCommitLog, AsyncRecords};
pub use commit_log::{CommitLog, CommitLogError, CommitLogOptions, CommitLogRecord, Records, Tail};
pub use config::LogConfig;
pub use dir::{
    CheckpointEntry, CheckpointKind, CleanShutdown, ClosedLog, ClosedLogs, DirError, DirKind, DirOptions,
    LOCK_FILE, LogDir, MetaProperties, MetaPropertiesError, NameError, PartitionDir, Removal, RemovalReason,
    Suspect,
};
pub use epochs::EpochEntry;
pub use error::{AppendError, Error};
pub use flush::{FlushDone, FlushWork, Flushed, Flusher};
pub use handles::Handles;
pub use holes::Hole;
pub use index::AbortedTxn;
pub use log::{
    Appended, CheckedSegment, Compaction, CompactionCounts, CompactionRules, CompactionStep,
    CompactionThrottle, Compactor, Deleted, Dirtiness, Examination, ExportedSegment, Fetched, LeaderAppend,
    LoadReport, Log, LogIdentity, LogPrefix, Offered, OpenOptions, ReadUpTo, Repair, Replaced, Replicated,
    Rewrite, RewriteStep, Rewritten, SegmentCheck, TimestampOffset,
};
/// Re-exported so that users of [`CommitLog`] need no direct dependency on `ottla-records`.
pub use ottla_records::{Compression, Header, NewRecord, Record};
pub use producers::{
    AppendedBatch, BATCHES_REMEMBERED, Origin, ProducerEntry, Transaction, VerificationGuard,
};
pub use slice::Slice;
