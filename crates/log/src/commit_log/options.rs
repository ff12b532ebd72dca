//! Options for opening a [`CommitLog`].

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_platform::coarse_time_ms;
use ottla_records::Compression;

use super::directory::{NAME, partition_in, prepare};
use super::shared::{Handle, Shared};
use super::writer::Writer;
use super::{CommitLog, CommitLogError};
use crate::config::LogConfig;
use crate::dir::{CheckpointKind, DirOptions, LogDir, PartitionDir};
use crate::log::{LoadReport, Log, OpenOptions};

/// A builder for opening a [`CommitLog`]. Options are not stored on disk: pass them on every open.
#[derive(Debug, Clone)]
pub struct CommitLogOptions {
    config: LogConfig,
    buffer_bytes: usize,
    compression: Compression,
}

impl Default for CommitLogOptions {
    /// Segments of 1 GiB, unlimited retention, no write buffer and no compression.
    fn default() -> CommitLogOptions {
        let config = LogConfig {
            retention_ms: -1,
            segment_ms: i64::MAX,
            file_delete_delay_ms: 0,
            ..LogConfig::default()
        };
        CommitLogOptions { config, buffer_bytes: 0, compression: Compression::None }
    }
}

impl CommitLogOptions {
    /// Sets the segment size (`segment.bytes`), capped at 2 GiB. Retention deletes whole segments.
    #[must_use]
    pub fn segment_bytes(mut self, bytes: u32) -> CommitLogOptions {
        self.config.segment_bytes = bytes.min(i32::MAX as u32);
        self
    }

    /// Sets size-based retention (`retention.bytes`): old segments are deleted as long as the rest holds at
    /// least `bytes`.
    #[must_use]
    pub fn retain_bytes(mut self, bytes: u64) -> CommitLogOptions {
        self.config.retention_bytes = i64::try_from(bytes).unwrap_or(i64::MAX);
        self
    }

    /// Sets time-based retention (`retention.ms`): a segment is deleted once its newest record is older than
    /// `age`.
    #[must_use]
    pub fn retain_for(mut self, age: Duration) -> CommitLogOptions {
        self.config.retention_ms = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
        self
    }

    /// Sets the size of the write buffer, capped at 16 MiB and at half a segment.
    ///
    /// With the default of 0, every append writes to the file, so its records survive a crash of the process (but not a power
    /// loss) without a flush. A buffer, such as 256 KiB, makes small appends many times faster, but a crash of the process
    /// loses those since the last flush. Full buffers are written in the background while appends continue; about 2 MB can
    /// queue up for a slow disk.
    #[must_use]
    pub fn buffer_bytes(mut self, bytes: usize) -> CommitLogOptions {
        self.buffer_bytes = bytes.min(16 << 20);
        self
    }

    /// Sets the compression codec. Each write buffer is compressed as one batch; without a buffer, each call's records are.
    #[must_use]
    pub fn compression(mut self, codec: Compression) -> CommitLogOptions {
        self.compression = codec;
        self
    }

    /// Opens the log in `path`, creating the directory if needed.
    ///
    /// After a crash, the tail of the log is verified and truncated at the first invalid batch; see
    /// [`CommitLog::report`].
    ///
    /// # Errors
    /// Fails if the directory is locked, if it contains other files and no log, if the codec is not compiled
    /// in, on an I/O error, on corruption that recovery cannot repair, and if flushed records are missing.
    pub fn open(&self, path: impl AsRef<Path>) -> Result<CommitLog, CommitLogError> {
        if !self.compression.is_built_in() {
            return Err(CommitLogError::CodecDisabled { codec: self.compression });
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
            ..OpenOptions::new(Arc::new(self.config.clone()), coarse_time_ms(), clean)
        };
        let (log, report) = match &partition {
            Some(partition) => Log::open(&dir, partition, &options)?,
            None => {
                dir.changed("sync", dir.path(), crate::fs::sync_ancestors(&**dir.disk(), dir.path()))?;
                (Log::create(&dir, &PartitionDir::current(NAME, 0), None, &options)?, LoadReport::default())
            }
        };
        if log.log_end() < options.recovery_point {
            let (end, flushed) = (log.log_end(), options.recovery_point);
            return Err(CommitLogError::RecordsMissing { path: dir.path().to_owned(), end, flushed });
        }
        // From here until `close`, a crash must trigger recovery on the next open.
        dir.remove_clean_shutdown_marker()?;
        let partition = partition.unwrap_or_else(|| PartitionDir::current(NAME, 0));
        let buffer_bytes = self.buffer_bytes.min(self.config.segment_bytes as usize / 2);
        let collect = (buffer_bytes, self.compression);
        let shared = Shared::new(dir, partition, report, Writer::new(log), collect);
        Ok(CommitLog { shared: Arc::new(Handle(Arc::new(shared))) })
    }
}
