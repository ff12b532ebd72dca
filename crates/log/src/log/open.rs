//! Creating and loading a log (Kafka: `LogLoader`).

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use ottla_base::ids::Offset;
use ottla_base::mutant;
use uuid::Uuid;

use super::identity::unless_corrupt;
use super::{Inventory, Log, RecentBatches, leftovers, partition_metadata};
use crate::config::LogConfig;
use crate::dir::closed::ClosedSegment;
use crate::dir::{ClosedLogs, LogDir, PartitionDir, RemovalReason};
use crate::epochs::Epochs;
use crate::error::Error;
use crate::fs::OpenMode;
use crate::index::{FileKind, Index, SegmentFiles};
use crate::producers::Producers;
use crate::segment::{MAX_SIZE, Segment};

/// Options for [`Log::open`] and [`Log::create`]. The caller reads the checkpoint files and fills in the
/// offsets.
#[derive(Debug, Clone)]
pub struct OpenOptions {
    /// The log's configuration.
    pub config: Arc<LogConfig>,
    /// The current time, in milliseconds since the Unix epoch.
    pub now_ms: i64,
    /// Whether the directory was shut down cleanly, so that its files can be trusted. Otherwise recovery
    /// verifies all segments from the one that holds the recovery point.
    pub clean: bool,
    /// From the `recovery-point-offset-checkpoint`; 0 if it does not name the partition.
    pub recovery_point: Offset,
    /// From the `log-start-offset-checkpoint`; 0 if it does not name the partition.
    pub log_start: Offset,
    /// From the `replication-offset-checkpoint`; 0 if it does not name the partition.
    pub high_watermark: Offset,
}

impl OpenOptions {
    /// The `recovery_point` or `log_start` to pass if its checkpoint file is lost.
    ///
    /// Without a recovery point, any record may have been durable, so recovery deletes no segment that has records. Without
    /// a log start offset, the log starts where its first leader epoch does.
    pub const LOST: Offset = -1;

    pub(super) fn is_recovery_point_lost(&self) -> bool {
        self.recovery_point < 0
    }

    /// Returns options for a log with no checkpointed offsets.
    pub fn new(config: Arc<LogConfig>, now_ms: i64, clean: bool) -> OpenOptions {
        OpenOptions { config, now_ms, clean, recovery_point: 0, log_start: 0, high_watermark: 0 }
    }
}

/// The checks and repairs made while opening a log.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct LoadReport {
    /// The repairs, in the order they were made. The caller should log each one.
    pub repairs: Vec<Repair>,
    /// The number of segments that were read and verified.
    pub segments_checked: usize,
    /// The number of bytes verified.
    pub bytes_checked: u64,
}

/// A problem found while opening a log, and its repair. `Display` gives a log message.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Repair {
    /// A file of an interrupted deletion or compaction was removed.
    RemovedLeftover {
        /// The file.
        file: PathBuf,
    },
    /// A `.swap` file of a completed compaction was given its final name.
    FinishedSwap {
        /// The final path.
        file: PathBuf,
    },
    /// An index without its log file was removed.
    OrphanIndex {
        /// The file.
        file: PathBuf,
    },
    /// A segment's indexes were rebuilt.
    RebuiltIndexes {
        /// The log file.
        file: PathBuf,
        /// The reason for the rebuild.
        reason: &'static str,
    },
    /// A segment was truncated at its first invalid batch.
    Truncated {
        /// The log file.
        file: PathBuf,
        /// The new length of the file.
        position: u64,
        /// The number of bytes removed.
        bytes: u64,
        /// The reason why the batch is invalid.
        reason: String,
    },
    /// A segment was deleted because it follows a truncated segment or does not continue the previous one.
    RemovedSegment {
        /// The log file.
        file: PathBuf,
    },
    /// A corrupt producer snapshot was removed.
    RemovedSnapshot {
        /// The file.
        file: PathBuf,
        /// The reason why it is invalid.
        reason: String,
    },
    /// `partition.metadata` is missing or was torn by a crash; the topic id is to be set again.
    LostTopicId {
        /// The file.
        file: PathBuf,
    },
    /// The log end offset was below the log start offset, probably because files were deleted externally. The
    /// log restarts empty at the log start offset.
    RestartedAtLogStart {
        /// The log start.
        log_start: Offset,
        /// The previous log end offset.
        log_end: Offset,
    },
    /// A segment does not end where it did when the next one was created: unflushed records were lost. The segments after it
    /// are removed.
    LostTail {
        /// The log file.
        file: PathBuf,
        /// The segment's actual end offset.
        end: Offset,
        /// Its end offset when it was rolled.
        expected: Offset,
    },
    /// There is a gap before a segment that may be a lost tail; see [`Log::unverified_gap`].
    UnverifiedGap {
        /// The log file after the gap.
        file: PathBuf,
        /// The first missing offset.
        from: Offset,
    },
    /// `leader-epoch-checkpoint` was missing, empty or damaged, and the epochs were read from the batches.
    RebuiltEpochs {
        /// The file.
        file: PathBuf,
    },
}

impl fmt::Display for Repair {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Repair::RemovedLeftover { file } => write!(f, "removed leftover {}", file.display()),
            Repair::FinishedSwap { file } => write!(f, "finished the interrupted swap of {}", file.display()),
            Repair::OrphanIndex { file } => {
                write!(f, "removed orphaned index {}: its log file is missing", file.display())
            }
            Repair::RebuiltIndexes { file, reason } => {
                write!(f, "rebuilt the indexes of {}: {reason}", file.display())
            }
            Repair::Truncated { file, position, bytes, reason } => {
                write!(f, "truncated {bytes} bytes from {} at position {position}: {reason}", file.display())
            }
            Repair::RemovedSegment { file } => {
                write!(f, "deleted segment {}, which does not continue the previous segment", file.display())
            }
            Repair::LostTail { file, end, expected } => write!(
                f,
                "{} ends at offset {end} instead of {expected}: unflushed records were lost; truncating the log there",
                file.display()
            ),
            Repair::UnverifiedGap { file, from } => write!(
                f,
                "the offsets from {from} up to {} were either compacted or lost in a power failure; a follower fetches them again",
                file.display()
            ),
            Repair::RebuiltEpochs { file } => {
                write!(f, "rebuilt {} from the batches: it was missing, empty or damaged", file.display())
            }
            Repair::RemovedSnapshot { file, reason } => {
                write!(f, "removed producer snapshot {}: {reason}", file.display())
            }
            Repair::LostTopicId { file } => {
                write!(f, "{} is missing or incomplete; the topic id will be written again", file.display())
            }
            Repair::RestartedAtLogStart { log_start, log_end } => write!(
                f,
                "deleted all segments because the log end offset {log_end} is smaller than the log start offset {log_start}; files may have been deleted from the file system"
            ),
        }
    }
}

/// What the caller of an open function knows about the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// All its records are on this disk.
    Local,
    /// See [`Log::open_tiered`].
    Tiered,
    /// See [`Log::open_repairable`].
    Repairable { is_topic_tiered: bool },
}

impl Log {
    /// Creates a partition directory, or reuses an empty one, and opens a log in it. The directory becomes
    /// durable with the first flush.
    pub fn create(
        dir: &LogDir,
        partition: &PartitionDir,
        topic_id: Option<Uuid>,
        options: &OpenOptions,
    ) -> Result<Log, Error> {
        dir.check()?;
        let path = dir.partition_path(partition);
        match dir.disk().create_dir(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => {}
            made => dir.changed("create", &path, made)?,
        }
        let (mut log, _) = Log::open(dir, partition, options)?;
        log.new_dir = true;
        log.was_created = true;
        if let Some(id) = topic_id.filter(|_| log.topic_id.is_none()) {
            log.set_topic_id(id)?;
        }
        Ok(log)
    }

    /// Returns whether this log comes from [`Log::create`], and not from an earlier run.
    pub fn was_created(&self) -> bool {
        self.was_created
    }

    /// Opens the log in an existing partition directory. Unless `options.clean` is set, runs recovery, which
    /// reads every segment from the recovery point on.
    ///
    /// # Errors
    /// [`Error::Corrupt`] for damage that a crash cannot explain, such as an invalid batch or a missing segment below the
    /// recovery point. The segments stay as they are.
    pub fn open(
        dir: &LogDir,
        partition: &PartitionDir,
        options: &OpenOptions,
    ) -> Result<(Log, LoadReport), Error> {
        Log::open_as(dir, partition, options, Kind::Local)
    }

    /// Opens a log that may have records in remote storage, from its summary in `closed` if possible.
    ///
    /// If its leader epochs and `options.log_start` both reach back before its first segment, the log is
    /// [tiered](Log::is_tiered) and keeps them. If it has lost its leader epochs, `options.log_start` alone counts. Call [`Log::set_tiered`] once the topic's configuration is known.
    ///
    /// # Errors
    /// As [`Log::open`].
    pub fn open_tiered(
        dir: &LogDir,
        partition: &PartitionDir,
        options: &OpenOptions,
        closed: Option<&ClosedLogs>,
    ) -> Result<(Log, LoadReport), Error> {
        Log::open_with(dir, partition, options, closed, Kind::Tiered)
    }

    pub(super) fn open_with(
        dir: &LogDir,
        partition: &PartitionDir,
        options: &OpenOptions,
        closed: Option<&ClosedLogs>,
        kind: Kind,
    ) -> Result<(Log, LoadReport), Error> {
        let known = closed.map(|closed| Log::open_closed(dir, partition, options, closed, kind));
        match known.transpose()?.flatten() {
            Some(log) => Ok((log, LoadReport::default())),
            None => Log::open_as(dir, partition, options, kind),
        }
    }

    fn open_as(
        dir: &LogDir,
        partition: &PartitionDir,
        options: &OpenOptions,
        kind: Kind,
    ) -> Result<(Log, LoadReport), Error> {
        if !dir.blocks_when_full() {
            return Log::open_in(dir, partition, options, kind);
        }
        // First try without blocking on a full disk: a node that cannot start cannot free space. Index
        // entries can stay in memory.
        match Log::open_in(&dir.failing_when_full(), partition, options, kind) {
            Err(error) if error.is_transient() => Log::open_in(dir, partition, options, kind),
            opened => {
                let (mut log, report) = opened?;
                log.dir = dir.clone();
                log.segments.iter().for_each(|segment| segment.close(segment.files(dir, &log.path)));
                Ok((log, report))
            }
        }
    }

    fn open_in(
        dir: &LogDir,
        partition: &PartitionDir,
        options: &OpenOptions,
        kind: Kind,
    ) -> Result<(Log, LoadReport), Error> {
        dir.check()?;
        let path = dir.partition_path(partition);
        let mut report = LoadReport::default();
        let mut names = leftovers::resolve(dir, &path, &mut report)?;
        let disk = &**dir.disk();
        let topic_id = match partition_metadata::read(disk, &path) {
            Err(Error::Corrupt { path, .. }) if !options.clean || matches!(kind, Kind::Repairable { .. }) => {
                report.repairs.push(Repair::LostTopicId { file: path });
                None
            }
            id => id?,
        };
        let epochs = unless_corrupt(Epochs::load(disk, &path))?;
        let is_damaged = epochs.is_none();
        let mut log = Log::empty(dir, path, topic_id, epochs.unwrap_or_default(), options);
        log.segments.reserve_exact(names.logs.len().max(1));
        log.is_tiered = kind != Kind::Local;
        log.inventory.is_kept = matches!(kind, Kind::Repairable { .. });
        log.snapshots = names.snapshots.clone();
        log.seals = std::mem::take(&mut names.seals);
        log.boundaries = std::mem::take(&mut names.boundaries);
        log.dir_changes = u32::from(!report.repairs.is_empty());
        let options =
            &OpenOptions { recovery_point: log.load_inventory(&mut names, options)?, ..options.clone() };
        for base in names.logs.iter().copied() {
            let files = SegmentFiles {
                dir,
                path: &log.path,
                base,
                key: dir.handles().new_keys(4),
                suffix: "",
                swapped: 0,
            };
            let len = files.len(FileKind::Log)?.unwrap_or(0);
            let size = u32::try_from(len).ok().filter(|size| *size <= MAX_SIZE);
            let size = size.ok_or_else(|| files.corrupt(FileKind::Log, len, "larger than 2 GiB"))?;
            log.segments.push(Segment::unchecked(files, size, options.now_ms));
        }
        // The flush that makes a record durable also saves its epoch.
        let has_durable_records = log.segments.iter().any(|segment| {
            let is_durable =
                options.clean || options.is_recovery_point_lost() || segment.base < options.recovery_point;
            segment.size > 0 && is_durable
        });
        let has_lost_epochs = is_damaged || (log.epochs().is_empty() && has_durable_records);
        log.scan_suspects(options)?;
        if (has_lost_epochs || log.epochs().is_empty() && options.recovery_point > 0)
            && log.holes().next().is_some()
        {
            let reason = "it is lost together with batches, from which it would be rebuilt";
            return Err(Error::corrupt(&log.path.join(crate::epochs::FILE), 0, reason));
        }
        let was_compacting =
            report.repairs.iter().any(|repair| matches!(repair, Repair::FinishedSwap { .. }));
        let saved_start = log.epochs().first().map(|first| first.start_offset);
        let recovered = log.check_segments(&names.transaction_indexes, options, &mut report)?;
        let known_end = match &recovered {
            Some(producers) => Some(producers.end_offset),
            None => log.end_of_last(options, &mut report)?,
        };
        if let Kind::Repairable { is_topic_tiered } = kind {
            log.check_for_missing_end(known_end, &names, options, is_topic_tiered)?;
        }
        if !was_compacting {
            // Compaction can leave a snapshot in a gap.
            let snapshots = names.snapshots.iter().filter(|_| !options.config.compact);
            let indexes = names.orphans.iter().map(|(base, _)| (*base, true));
            log.check_for_missing_segments(indexes.chain(snapshots.map(|base| (*base, false))), options)?;
            log.check_for_missing_start(&names.orphans)?;
        }
        for (_, file) in names.orphans {
            dir.remove_file(&file)?;
            log.dir_changes += 1;
            report.repairs.push(Repair::OrphanIndex { file });
        }
        if has_lost_epochs {
            log.rebuild_epochs()?;
        }
        // The old message formats have no epochs.
        let has_lost_epochs = is_damaged || (has_lost_epochs && !log.epochs().is_empty());
        if has_lost_epochs {
            report.repairs.push(Repair::RebuiltEpochs { file: log.path.join(crate::epochs::FILE) });
        }
        if let Some(start) = saved_start.filter(|_| options.log_start < 0) {
            // Recovery has also found the epochs of deleted batches.
            log.epochs.truncate_start(start);
        }
        log.init_state(known_end, recovered, has_lost_epochs, options, &mut report)?;
        // The fallback for the log start offset must neither hide the next records, nor stay lost until the next flush.
        if saved_start > Some(log.end) || (has_lost_epochs && log.start > 0) {
            log.save_log_start()?;
        }
        log.load_boundaries()?;
        log.unconfirmed = log.unconfirmed.min(log.unverified_gap.unwrap_or(Offset::MAX));
        if options.clean {
            log.prune_boundaries(log.recovery_point)?;
            if log.config.compact {
                log.prune_checkpointed_boundaries(options.recovery_point)?;
            }
        }
        log.update_seals()?;
        log.settle_suspects()?;
        Ok((log, report))
    }

    /// Opens a log from its summary in `closed`, without listing its directory. Returns `None` if the shutdown was unclean,
    /// there is no summary, or the directory has changed since.
    pub(super) fn open_closed(
        dir: &LogDir,
        partition: &PartitionDir,
        options: &OpenOptions,
        closed: &ClosedLogs,
        kind: Kind,
    ) -> Result<Option<Log>, Error> {
        dir.check()?;
        let Some((known, stamp)) = closed.find(&partition.to_string()) else { return Ok(None) };
        let path = dir.partition_path(partition);
        let found = dir.disk().stamp(&path).map_err(|source| Error::io("stat", &path, source))?;
        let is_ascending = known.segments.is_sorted_by(|a, b| a.base < b.base);
        if !options.clean || found != Some(stamp) || known.segments.is_empty() || !is_ascending {
            return Ok(None);
        }
        let mut log =
            Log::empty(dir, path, known.topic_id, Epochs::in_file(known.epochs, known.end), options);
        log.segments.reserve_exact(known.segments.len());
        log.is_tiered = kind != Kind::Local;
        log.inventory.is_kept = matches!(kind, Kind::Repairable { .. });
        log.snapshots = known.snapshots;
        for ClosedSegment { base, size, offsets, times } in known.segments {
            let files = SegmentFiles {
                dir,
                path: &log.path,
                base,
                key: dir.handles().new_keys(4),
                suffix: "",
                swapped: 0,
            };
            let mut segment = Segment::unchecked(files, size, options.now_ms);
            (segment.offsets, segment.times) = (Index::in_file(offsets), Index::in_file(times));
            log.segments.push(segment);
        }
        // Skip the file checks for a log without records. Otherwise the file lengths must match the summary.
        let has_records = log.segments.iter().any(|segment| segment.size > 0);
        for segment in log.segments.iter().filter(|_| has_records) {
            if !segment.has_known_lengths(segment.files(dir, &log.path))? {
                return Ok(None);
            }
        }
        // A log has a summary only if its inventory is full.
        log.inventory.listings = log.full_inventory().collect();
        let mut report = LoadReport::default();
        log.init_state(Some(known.end), None, false, options, &mut report)?;
        Ok(Some(log))
    }

    /// Returns a log with no segments loaded.
    fn empty(
        dir: &LogDir,
        path: PathBuf,
        topic_id: Option<Uuid>,
        epochs: Epochs,
        options: &OpenOptions,
    ) -> Log {
        Log {
            dir: dir.clone(),
            path,
            config: options.config.clone(),
            segments: Vec::new(),
            producers: Producers::default(),
            snapshots: Vec::new(),
            epochs,
            topic_id,
            topic_id_unsynced: false,
            is_tiered: false,
            start: options.log_start.max(0),
            end: 0,
            truncated_in_gap: None,
            high_watermark: 0,
            recovery_point: options.recovery_point.max(0),
            first_dirty: 0,
            unconfirmed: Offset::MAX,
            is_partial_copy: false,
            was_created: false,
            hold: None,
            floor: Offset::MAX,
            has_forgotten: false,
            recent: RecentBatches::default(),
            unflushed_since_ms: options.now_ms,
            truncations: 0,
            dir_changes: 0,
            dir_changes_synced: 0,
            new_dir: false,
            flush_end: -1,
            unsynced_snapshots: Vec::new(),
            boundaries: Vec::new(),
            seals: Vec::new(),
            inventory: Inventory::default(),
            last_gap_end: 0,
            has_holes: false,
            doubt: None,
            examined_state: None,
            is_state_incomplete: false,
            unverified_gap: None,
            location: None,
        }
    }

    /// Initializes the offsets, leader epochs and producer state, once the segments are loaded and end at
    /// `known_end`.
    fn init_state(
        &mut self,
        known_end: Option<Offset>,
        recovered: Option<Producers>,
        has_lost_epochs: bool,
        options: &OpenOptions,
        report: &mut LoadReport,
    ) -> Result<(), Error> {
        match known_end {
            Some(end) if end >= self.start => self.end = end,
            // A closed log has a snapshot at its end offset. That is above its batches after a truncation into one.
            Some(end)
                if options.clean
                    && options.recovery_point != 0
                    && self.snapshots.last() < Some(&self.start) =>
            {
                let reason = format!("the log ends at offset {end}, below its start offset {}", self.start);
                return Err(Error::corrupt(&self.path, 0, reason));
            }
            Some(end) => self.restart_at_log_start(end, options, report)?,
            None => {
                // An interrupted restart of the log leaves the snapshots of its deleted segments.
                let start = self.start;
                self.remove_snapshots(|offset| offset < start)?;
                let segment = self.new_segment(self.start, options.now_ms)?;
                self.segments.push(segment);
                self.end = self.start;
            }
        }
        let is_partial = has_lost_epochs || self.epochs.is_partial();
        self.epochs.set_partial(is_partial && !mutant::is("tier-lost-epochs-raise-start"));
        // The first epoch is moved up with the log start offset. Batches of the old formats may precede it, though.
        if options.log_start < 0
            && !self.epochs.is_partial()
            && let Some(first) = self.epochs().first().map(|first| first.start_offset)
            && !self.has_old_format_before(first.min(self.end))?
        {
            self.start = first.min(self.end);
        }
        let local_start = self.local_log_start();
        self.start = match self.epochs().first().filter(|_| self.is_tiered) {
            // Rebuilt epochs do not tell whether there are remote records.
            _ if self.is_tiered && self.epochs.is_partial() => self.start,
            Some(first) => first.start_offset.clamp(self.start, local_start),
            None => local_start,
        };
        self.is_tiered = self.start < local_start;
        self.epochs.truncate_end(self.end, self.segments[0].base);
        self.epochs.truncate_start(self.start);
        self.check_remote_epochs();
        // An empty log keeps no epoch: its last records may have been deleted before their epoch was saved.
        self.drop_empty_epoch();
        self.recovery_point = match options.clean {
            true => self.end,
            false => self.recovery_point.min(self.end),
        };
        if self.recovery_point < self.segments[0].base {
            // No flush will cover this snapshot, and the remote records cannot rebuild it.
            if self.is_tiered && self.snapshots.contains(&local_start) {
                let path = self.snapshot_path(local_start);
                self.dir.changed("sync", &path, self.dir.open_file(&path, OpenMode::Write)?.sync())?;
            }
            // Segments that were deleted before they were synced must not come back below the recovery point.
            self.dir.sync_dir(&self.path)?;
            self.recovery_point = self.segments[0].base;
        }
        if !options.clean {
            self.inherit_unsynced(options);
        }
        if !options.clean && self.recovery_point.max(local_start) < self.end {
            self.unconfirmed = self.recovery_point.max(local_start);
        }
        self.high_watermark = options.high_watermark.clamp(local_start, self.end.max(local_start));
        self.load_producers(recovered, options, report)
    }

    /// Returns the log end offset, recovering the last segment if its index is inconsistent.
    fn end_of_last(
        &mut self,
        options: &OpenOptions,
        report: &mut LoadReport,
    ) -> Result<Option<Offset>, Error> {
        let Some(last) = self.segments.last() else { return Ok(None) };
        let files = last.files(&self.dir, &self.path);
        match last.tail(files) {
            Ok((end, true)) => {
                Log::check_closed_end(&self.snapshots, (files, last.size), end, options).map(|()| Some(end))
            }
            Err(Error::Corrupt { .. }) => {
                let at = self.segments.len() - 1;
                let file = last.files(&self.dir, &self.path).path_of(FileKind::Log);
                let reason = "the offset index does not lead to the end of the log file";
                report.repairs.push(Repair::RebuiltIndexes { file, reason });
                let producers = self.rebuild_indexes(at, options, report)?;
                Ok(Some(producers.end_offset))
            }
            tail => tail.map(|(end, _)| Some(end)),
        }
    }

    fn restart_at_log_start(
        &mut self,
        end: Offset,
        options: &OpenOptions,
        report: &mut LoadReport,
    ) -> Result<(), Error> {
        report.repairs.push(Repair::RestartedAtLogStart { log_start: self.start, log_end: end });
        let to_delete = std::mem::take(&mut self.segments);
        self.delete_segments(to_delete, RemovalReason::BelowLogStart, options.now_ms)?;
        self.remove_snapshots(|_| true)?;
        // Recovery would take an old snapshot for the producer state at the new segment.
        self.dir.sync_dir(&self.path)?;
        self.epochs.clear();
        let segment = self.new_segment(self.start, options.now_ms)?;
        self.segments.push(segment);
        self.end = self.start;
        Ok(())
    }

    fn load_producers(
        &mut self,
        recovered: Option<Producers>,
        options: &OpenOptions,
        report: &mut LoadReport,
    ) -> Result<(), Error> {
        let end = self.end;
        self.remove_snapshots(|offset| offset > end)?;
        self.producers = match recovered {
            Some(producers) if producers.end_offset == end => producers,
            _ => self.producers_from_snapshot(end, options.now_ms, report)?,
        };
        self.producers.on_high_watermark(self.high_watermark);
        self.write_snapshot_if_space()
    }
}
