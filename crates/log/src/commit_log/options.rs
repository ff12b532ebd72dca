//! How a log of one's own is opened.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_records::Compression;

use super::directory::{NAME, partition_in, prepare};
use super::shared::{Handle, Shared};
use super::writer::Writer;
use super::{CommitLog, CommitLogError, now_ms};
use crate::config::LogConfig;
use crate::dir::{CheckpointKind, DirOptions, LogDir, PartitionDir};
use crate::log::{LoadReport, Log, OpenOptions};

/// Settings of a [`CommitLog`].
#[derive(Debug, Clone)]
pub struct CommitLogOptions {
    config: LogConfig,
    buffer_bytes: usize,
    compression: Compression,
}

impl Default for CommitLogOptions {
    /// Segments of 1 GiB, nothing deleted, 256 KiB collected before they are written, no compression.
    fn default() -> CommitLogOptions {
        let config = LogConfig {
            retention_ms: -1,
            segment_ms: i64::MAX,
            file_delete_delay_ms: 0,
            ..LogConfig::default()
        };
        CommitLogOptions { config, buffer_bytes: 256 << 10, compression: Compression::None }
    }
}

impl CommitLogOptions {
    /// Bytes of a segment, at most 2 GiB. A log is deleted from in whole segments.
    #[must_use]
    pub fn segment_bytes(mut self, bytes: u32) -> CommitLogOptions {
        self.config.segment_bytes = bytes.min(i32::MAX as u32);
        self
    }

    /// Old segments go when the others hold so many bytes.
    #[must_use]
    pub fn retain_bytes(mut self, bytes: u64) -> CommitLogOptions {
        self.config.retention_bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        self
    }

    /// Segments go when their newest record is so old.
    #[must_use]
    pub fn retain_for(mut self, age: Duration) -> CommitLogOptions {
        self.config.retention_ms = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
        self
    }

    /// Records are collected up to so many bytes, and then written while the next ones come in: two megabytes of them may
    /// wait for a slow disk. With 0, each append writes, and what was appended outlives the process even if nobody has
    /// flushed it.
    #[must_use]
    pub fn buffer_bytes(mut self, bytes: usize) -> CommitLogOptions {
        self.buffer_bytes = bytes.min(16 << 20);
        self
    }

    /// How what is written at once is compressed.
    #[must_use]
    pub fn compression(mut self, codec: Compression) -> CommitLogOptions {
        self.compression = codec;
        self
    }

    /// Opens the log in this directory, which is made if it is not there; one with other files and no log is refused. After
    /// a crash its end is checked, and cut off at the first batch that is not whole.
    pub fn open(&self, path: impl AsRef<Path>) -> Result<CommitLog, CommitLogError> {
        if !self.compression.is_built_in() {
            return Err(CommitLogError::CodecLeftOut { codec: self.compression });
        }
        let path = path.as_ref();
        prepare(path)?;
        self.open_in(LogDir::open(path, DirOptions::default())?)
    }

    pub(super) fn open_in(&self, dir: LogDir) -> Result<CommitLog, CommitLogError> {
        let partition = partition_in(&dir)?;
        let clean = dir.clean_shutdown()?.is_some();
        let checkpoint = |kind| {
            let entries = dir.read_checkpoint(kind)?;
            Ok::<_, CommitLogError>(entries.first().map_or(0, |entry| entry.offset))
        };
        let options = OpenOptions {
            recovery_point: checkpoint(CheckpointKind::RecoveryPoint)?,
            log_start: checkpoint(CheckpointKind::LogStart)?,
            high_watermark: i64::MAX,
            ..OpenOptions::new(Arc::new(self.config.clone()), now_ms(), clean)
        };
        let (log, report) = match &partition {
            Some(partition) => Log::open(&dir, partition, &options)?,
            None => {
                (Log::create(&dir, &PartitionDir::current(NAME, 0), None, &options)?, LoadReport::default())
            }
        };
        // From here on, until it is closed, a crash is a crash.
        dir.forget_clean_shutdown()?;
        let partition = partition.unwrap_or_else(|| PartitionDir::current(NAME, 0));
        let buffer_bytes = self.buffer_bytes.min(self.config.segment_bytes as usize / 2);
        let collect = (buffer_bytes, self.compression);
        let shared = Shared::new(dir, partition, report, Writer::new(log), collect);
        Ok(CommitLog { shared: Arc::new(Handle(Arc::new(shared))) })
    }
}
