//! The offset checkpoint files of a log directory (Kafka's `OffsetCheckpointFile`).
//!
//! Crash recovery trusts these files: records below the recovery point count as durable, below the first dirty offset as
//! compacted, below the high watermark as committed, and below the log start offset as deleted. A checkpoint must therefore never be ahead of its log, even when the
//! log is truncated, deleted, recreated or found shorter than it was.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use ottla_base::mutant;
use ottla_log::{CheckpointEntry, CheckpointKind, Error, Log, LogDir, OpenOptions};

const KINDS: [CheckpointKind; 4] = [
    CheckpointKind::RecoveryPoint,
    CheckpointKind::LogStart,
    CheckpointKind::HighWatermark,
    CheckpointKind::Cleaner,
];

/// The files that exist from a node's first start on. If one is missing, its offsets are unknown rather than 0.
const REQUIRED: [CheckpointKind; 2] = [CheckpointKind::RecoveryPoint, CheckpointKind::LogStart];

/// A topic name and a partition index.
type Name = (Arc<str>, i32);

/// The checkpointed offsets of one partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Checkpoints {
    /// The offset below which all records are durable.
    pub recovery_point: i64,
    /// The log start offset, if it is above 0 or the log is tiered.
    pub log_start: Option<i64>,
    /// The high watermark.
    pub high_watermark: i64,
    /// The offset up to which the log has been compacted, if it has been.
    pub first_dirty: Option<i64>,
}

impl Checkpoints {
    /// Returns the current offsets of `log`.
    #[must_use]
    pub fn of(log: &Log) -> Checkpoints {
        // The entry outlives `cleanup.policy=compact` for as long as the compacted records are on this disk.
        let start = if log.config().compact { log.log_start() } else { log.local_log_start() };
        Checkpoints {
            recovery_point: log.stored_recovery_point().min(log.stored_end()),
            // The first segment does not imply it, because a power loss can bring back deleted segments.
            log_start: (log.log_start() > 0 || log.is_tiered()).then(|| log.log_start()),
            high_watermark: if is_partial_compacted_copy(log) { 0 } else { log.high_watermark() },
            first_dirty: Some(log.first_dirty()).filter(|offset| *offset > start),
        }
    }

    /// Returns the offset for one checkpoint file, or `None` if the partition has no entry in it.
    #[must_use]
    pub fn of_kind(&self, kind: CheckpointKind) -> Option<i64> {
        match kind {
            CheckpointKind::RecoveryPoint => Some(self.recovery_point),
            CheckpointKind::LogStart => self.log_start,
            CheckpointKind::HighWatermark => Some(self.high_watermark),
            CheckpointKind::Cleaner => self.first_dirty,
        }
    }

    fn of_kind_mut(&mut self, kind: CheckpointKind) -> &mut i64 {
        match kind {
            CheckpointKind::RecoveryPoint => &mut self.recovery_point,
            CheckpointKind::LogStart => self.log_start.get_or_insert(0),
            CheckpointKind::HighWatermark => &mut self.high_watermark,
            CheckpointKind::Cleaner => self.first_dirty.get_or_insert(0),
        }
    }

    /// Returns whether any of the offsets is ahead of that of `log`.
    #[must_use]
    pub fn exceed(&self, log: &Log) -> bool {
        self.recovery_point > log.recovery_point()
            || self.first_dirty.unwrap_or(0) > log.first_dirty()
            || self.log_start.unwrap_or(0) > log.log_start()
            || self.high_watermark > log.high_watermark()
    }
}

/// Returns whether the log's high watermark is checkpointed as 0 ([`crate::partial_copy`]).
fn is_partial_compacted_copy(log: &Log) -> bool {
    log.config().compact && log.is_partial_copy()
}

/// The partitions of a log directory that are not open yet. Their checkpoint entries are preserved when the
/// files are rewritten.
#[derive(Debug, Default)]
pub struct Unopened {
    present: HashMap<Name, Checkpoints>,
    /// Entries of partitions that are no longer in the directory.
    absent: HashMap<Name, Checkpoints>,
}

impl Unopened {
    /// Returns whether the partition is in the directory and not open yet.
    #[must_use]
    pub fn holds(&self, topic: &Arc<str>, index: i32) -> bool {
        self.present.contains_key(&(topic.clone(), index))
    }

    /// Returns whether every partition of the directory has been opened.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.present.is_empty()
    }

    /// Returns the topic and index of each unopened partition.
    pub fn names(&self) -> impl Iterator<Item = (&str, i32)> {
        self.present.keys().map(|(topic, index)| (&**topic, *index))
    }

    /// Returns the checkpoints of a partition, which stay until [`Unopened::take`].
    #[must_use]
    pub fn get(&self, topic: &Arc<str>, index: i32) -> Checkpoints {
        let name = (topic.clone(), index);
        self.present.get(&name).or_else(|| self.absent.get(&name)).copied().unwrap_or_default()
    }

    /// Records that the directory now has a partition. It gets the checkpoints of its name.
    pub fn insert(&mut self, topic: &Arc<str>, index: i32) {
        let checkpoints = self.take(topic, index);
        self.present.insert((topic.clone(), index), checkpoints);
    }

    /// Returns the partitions that had durable records, but are not in the directory.
    #[must_use]
    pub fn missing(&self) -> Vec<(Arc<str>, i32)> {
        self.absent.iter().filter(|(_, it)| it.recovery_point > 0).map(|(name, _)| name.clone()).collect()
    }

    /// Removes and returns the checkpoints of a partition that is about to be opened or created. Pass them to
    /// [`CheckpointFiles::opened`].
    pub fn take(&mut self, topic: &Arc<str>, index: i32) -> Checkpoints {
        let name = (topic.clone(), index);
        let taken = self.present.remove(&name).or_else(|| self.absent.remove(&name)).unwrap_or_default();
        if self.present.is_empty() {
            // Free the map's capacity.
            self.present = HashMap::new();
        }
        taken
    }

    /// Records that an unopened partition's directory was renamed, so its entries are no longer written.
    pub fn mark_renamed(&mut self, topic: &Arc<str>, index: i32) {
        let name = (topic.clone(), index);
        if let Some(checkpoints) = self.present.remove(&name) {
            self.absent.insert(name, checkpoints);
        }
    }

    /// Returns the entries that a checkpoint file must keep for the unopened partitions.
    pub fn entries(&self, kind: CheckpointKind) -> impl Iterator<Item = CheckpointEntry> {
        self.present.iter().filter_map(move |((topic, index), checkpoints)| {
            let offset = checkpoints.of_kind(kind).filter(|offset| *offset != 0)?;
            Some(CheckpointEntry { topic: topic.clone(), partition: *index, offset })
        })
    }
}

/// The checkpoint files of a log directory.
#[derive(Debug)]
pub struct CheckpointFiles {
    dir: LogDir,
    /// The last content read from or written to each file.
    contents: HashMap<CheckpointKind, Vec<CheckpointEntry>>,
    /// The [required](REQUIRED) files that were missing, blank or corrupt when they were read.
    missing: Vec<CheckpointKind>,
    /// Counts the changes that outdate offsets which were collected earlier.
    changes: u64,
    /// The count at the last truncation, and at the last write of each file.
    truncated_at: u64,
    written_at: HashMap<CheckpointKind, u64>,
}

impl CheckpointFiles {
    /// Reads the checkpoint files of `dir`, which contains `partitions`.
    ///
    /// # Errors
    /// An I/O error. A corrupt file counts as missing.
    pub fn read(
        dir: &LogDir,
        partitions: impl IntoIterator<Item = Name>,
    ) -> Result<(CheckpointFiles, Unopened), Error> {
        let mut files = CheckpointFiles {
            dir: dir.clone(),
            contents: HashMap::new(),
            missing: Vec::new(),
            changes: 0,
            truncated_at: 0,
            written_at: HashMap::new(),
        };
        let present = partitions.into_iter().map(|name| (name, Checkpoints::default())).collect();
        let mut unopened = Unopened { present, absent: HashMap::new() };
        for kind in KINDS {
            let (entries, is_corrupt) = match dir.read_checkpoint(kind) {
                Err(error @ Error::Corrupt { .. }) => {
                    tracing::warn!(
                        "{error}; treating the file as missing, and deriving its offsets from the logs"
                    );
                    (Vec::new(), true)
                }
                entries => (entries?, false),
            };
            if entries.is_empty() && REQUIRED.contains(&kind) && (is_corrupt || !dir.has_checkpoint(kind)?) {
                unopened.present.values_mut().for_each(|it| *it.of_kind_mut(kind) = OpenOptions::LOST);
                files.missing.push(kind);
            }
            for CheckpointEntry { topic, partition, offset } in &entries {
                let name = (topic.clone(), *partition);
                let checkpoints = match unopened.present.get_mut(&name) {
                    Some(checkpoints) => checkpoints,
                    None => unopened.absent.entry(name).or_default(),
                };
                *checkpoints.of_kind_mut(kind) = *offset;
            }
            if !entries.is_empty() {
                files.contents.insert(kind, entries);
            }
        }
        Ok((files, unopened))
    }

    /// Creates the recovery point and log start checkpoints if they are missing, with [`OpenOptions::LOST`] for the
    /// partitions of `unopened`. Call it before the first partition is created. Returns the files that were missing.
    ///
    /// # Errors
    /// A file could not be written.
    pub fn create_missing(&mut self, unopened: &Unopened) -> Result<Vec<CheckpointKind>, Error> {
        for kind in self.missing.clone() {
            self.write(kind, unopened.entries(kind).collect(), self.changes)?;
        }
        Ok(std::mem::take(&mut self.missing))
    }

    /// Returns a partition's offset in one checkpoint file.
    #[must_use]
    pub fn offset(&self, kind: CheckpointKind, topic: &str, index: i32) -> Option<i64> {
        let entry = self.contents.get(&kind)?.iter().find(|it| it.partition == index && *it.topic == *topic);
        entry.map(|entry| entry.offset)
    }

    /// Returns a count that rises with every log truncation and every write. Read it before
    /// collecting the offsets to write.
    #[must_use]
    pub fn truncations(&self) -> u64 {
        self.changes
    }

    fn count_truncation(&mut self) {
        self.changes += 1;
        self.truncated_at = self.changes;
    }

    /// Writes a checkpoint file, unless its content is unchanged: an idle node writes nothing. `entries` must
    /// cover both the open and the [unopened](Unopened::entries) partitions.
    ///
    /// Returns whether the file is up to date. It is not written if a log was truncated after `truncations` was read,
    /// because `entries` may then be ahead of that log. Nor is it if it was written since, because older offsets would undo
    /// DeleteRecords, or leave compacted segments above the recovery point.
    ///
    /// # Errors
    /// The file could not be written.
    pub fn write(
        &mut self,
        kind: CheckpointKind,
        mut entries: Vec<CheckpointEntry>,
        truncations: u64,
    ) -> Result<bool, Error> {
        let is_ahead = truncations < self.truncated_at && !mutant::is("checkpoint-of-before-a-cut");
        if is_ahead || self.written_at.get(&kind).is_some_and(|at| truncations < *at) {
            return Ok(false);
        }
        entries.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
        if self.contents.get(&kind) != Some(&entries) {
            self.dir.write_checkpoint(kind, entries.clone())?;
            self.contents.insert(kind, entries);
            self.changes += 1;
            self.written_at.insert(kind, self.changes);
        }
        Ok(true)
    }

    /// Durably sets the log start offsets of some partitions with one write, and keeps the other entries. Returns false, like
    /// [`CheckpointFiles::write`], if `changed` must be collected again.
    ///
    /// # Errors
    /// The file could not be written.
    pub fn set_log_starts(&mut self, changed: &[CheckpointEntry], truncations: u64) -> Result<bool, Error> {
        let names: HashSet<(&str, i32)> = changed.iter().map(|it| (&*it.topic, it.partition)).collect();
        let before = self.contents.get(&CheckpointKind::LogStart).into_iter().flatten();
        let others = before.filter(|it| !names.contains(&(&*it.topic, it.partition)));
        let entries = others.chain(changed).cloned().collect();
        self.write(CheckpointKind::LogStart, entries, truncations)
    }

    /// Lowers a partition's log start offset and high watermark to at most `offset`. Call it before truncating the log there:
    /// after a crash, they would delete or expose the records that get the same offsets.
    ///
    /// # Errors
    /// A file could not be written.
    pub fn prepare_truncation(&mut self, topic: &str, index: i32, offset: i64) -> Result<(), Error> {
        self.count_truncation();
        if !mutant::is("log-start-outlives-truncation") {
            self.lower_one(CheckpointKind::LogStart, topic, index, offset)?;
        }
        if !mutant::is("watermark-outlives-truncation") {
            self.lower_one(CheckpointKind::HighWatermark, topic, index, offset)?;
        }
        Ok(())
    }

    /// Lowers the checkpoints of a truncated partition to at most these offsets. Call it before appending to
    /// the partition again.
    ///
    /// # Errors
    /// A file could not be written.
    pub fn lower(
        &mut self,
        topic: &str,
        index: i32,
        recovery_point: i64,
        first_dirty: i64,
    ) -> Result<(), Error> {
        self.count_truncation();
        self.lower_one(CheckpointKind::RecoveryPoint, topic, index, recovery_point)?;
        self.lower_one(CheckpointKind::Cleaner, topic, index, first_dirty)
    }

    /// Resets the checkpoints of deleted partitions, so that a partition of the same name does not inherit them. Each
    /// file is written at most once.
    ///
    /// # Errors
    /// A file could not be written.
    pub fn reset(&mut self, deleted: &[(&str, i32)]) -> Result<(), Error> {
        self.count_truncation();
        let deleted: HashSet<(&str, i32)> = deleted.iter().copied().collect();
        for kind in KINDS {
            let Some(before) = self.contents.get(&kind) else { continue };
            let is_kept = |it: &&CheckpointEntry| !deleted.contains(&(&*it.topic, it.partition));
            let kept: Vec<CheckpointEntry> = before.iter().filter(is_kept).cloned().collect();
            if kept.len() < before.len() {
                self.dir.write_checkpoint(kind, kept.clone())?;
                self.contents.insert(kind, kept);
            }
        }
        Ok(())
    }

    fn lower_one(&mut self, kind: CheckpointKind, topic: &str, index: i32, offset: i64) -> Result<(), Error> {
        let Some(entries) = self.contents.get_mut(&kind) else { return Ok(()) };
        let is_above =
            |it: &CheckpointEntry| it.partition == index && it.offset > offset && *it.topic == *topic;
        let Some(at) = entries.iter().position(is_above) else { return Ok(()) };
        let before = std::mem::replace(&mut entries[at].offset, offset);
        let written = self.dir.write_checkpoint(kind, entries.clone());
        if written.is_err() {
            entries[at].offset = before;
        }
        written
    }

    /// [Lowers](CheckpointFiles::lower) the checkpoints of a newly opened or created log if they are ahead of
    /// it. That happens when they belong to a deleted or renamed partition of the same name, or when the log
    /// has lost records.
    ///
    /// # Errors
    /// A file could not be written.
    pub fn opened(
        &mut self,
        checkpoints: &Checkpoints,
        log: &Log,
        topic: &str,
        index: i32,
    ) -> Result<(), Error> {
        if !checkpoints.exceed(log) {
            return Ok(());
        }
        self.lower(topic, index, log.recovery_point(), log.first_dirty())?;
        self.lower_one(CheckpointKind::LogStart, topic, index, log.log_start())?;
        if is_partial_compacted_copy(log) {
            self.lower_one(CheckpointKind::HighWatermark, topic, index, 0)?;
        }
        if self.offset(CheckpointKind::HighWatermark, topic, index) > Some(log.high_watermark()) {
            self.limit_high_watermarks()?;
        }
        Ok(())
    }

    /// Lowers every high watermark to its recovery point. A power loss shortens many logs, and one write then serves them all.
    fn limit_high_watermarks(&mut self) -> Result<(), Error> {
        let entries = |kind| self.contents.get(&kind).into_iter().flatten();
        let durable: HashMap<(&str, i32), i64> = entries(CheckpointKind::RecoveryPoint)
            .map(|it| ((&*it.topic, it.partition), it.offset))
            .collect();
        let limited = entries(CheckpointKind::HighWatermark).map(|it| {
            let limit = durable.get(&(&*it.topic, it.partition)).copied().unwrap_or(0);
            CheckpointEntry { offset: it.offset.min(limit), ..it.clone() }
        });
        let limited = limited.collect();
        self.write(CheckpointKind::HighWatermark, limited, self.changes).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use ottla_config::TopicConfig;
    use ottla_log::{DirOptions, PartitionDir};
    use uuid::Uuid;

    use super::*;
    use crate::{Opened, Opening, log_config};

    fn entry(topic: &str, offset: i64) -> CheckpointEntry {
        CheckpointEntry { topic: topic.into(), partition: 0, offset }
    }

    fn opening<'a>(dir: &'a LogDir, topic: &str, topic_id: u128, found: Option<Checkpoints>) -> Opening<'a> {
        Opening {
            dir,
            partition: PartitionDir::current(topic, 0),
            topic_id: Uuid::from_u128(topic_id),
            config: Arc::new(log_config(&TopicConfig::default(), 86_400_000)),
            now_ms: 0,
            clean: false,
            found,
            closed: None,
        }
    }

    #[test]
    fn checkpoints_are_never_ahead_of_the_log() {
        let temp = tempfile::tempdir().expect("a directory");
        let dir = LogDir::open(temp.path(), DirOptions::default()).expect("a log directory");
        let points = || dir.read_checkpoint(CheckpointKind::RecoveryPoint).expect("readable");
        assert!(matches!(opening(&dir, "shorter", 1, None).open(), Ok(Opened::Log(..))));
        let kind = CheckpointKind::RecoveryPoint;
        dir.write_checkpoint(kind, ["gone", "later", "shorter"].map(|topic| entry(topic, 70))).expect("room");

        let present = ["later", "shorter"].map(|topic| (topic.into(), 0));
        let (mut files, mut unopened) = CheckpointFiles::read(&dir, present).expect("readable");
        for (topic, is_throttled) in [("gone", false), ("shorter", true)] {
            let name: Arc<str> = topic.into();
            assert_eq!(unopened.holds(&name, 0), is_throttled);
            let checkpoints = unopened.take(&name, 0);
            assert_eq!(checkpoints.recovery_point, 70, "{topic}");
            let opened =
                opening(&dir, topic, 1, is_throttled.then_some(checkpoints)).open().expect("an empty log");
            let Opened::Log(log, _) = opened else { panic!("{topic} has its own id") };
            files.opened(&checkpoints, &log, topic, 0).expect("room");
            assert_eq!(files.offset(kind, topic, 0), Some(0));
        }
        assert_eq!(points(), [entry("gone", 0), entry("later", 70), entry("shorter", 0)]);

        // An unopened partition keeps its entry.
        let entries = [entry("shorter", 5)].into_iter().chain(unopened.entries(kind)).collect();
        let truncations = files.truncations();
        assert!(files.write(kind, entries, truncations).expect("room"));
        assert_eq!(points(), [entry("later", 70), entry("shorter", 5)]);
        files.lower("shorter", 0, 2, 0).expect("room");
        let outrun = files.write(kind, vec![entry("shorter", 9)], truncations).expect("room");
        assert!(!outrun, "it was checkpoints before the log was cut");
        assert_eq!(files.offset(kind, "shorter", 0), Some(2));
        unopened.mark_renamed(&"later".into(), 0);
        assert!(unopened.is_empty());
        assert_eq!(unopened.take(&"later".into(), 0).recovery_point, 70, "another one may get its name");
    }

    #[test]
    fn the_gaps_of_a_log_that_kafka_used_to_compact_are_no_loss() {
        for (clean, recovery_point) in [(false, 0), (false, 10), (true, 11)] {
            let temp = tempfile::tempdir().expect("a directory");
            let dir = LogDir::open(temp.path(), DirOptions::default()).expect("a log directory");
            let write = |offset: i64, extension: &str, bytes: Vec<u8>| {
                std::fs::write(temp.path().join(format!("t-0/{offset:020}.{extension}")), bytes)
                    .expect("room");
            };
            std::fs::create_dir(temp.path().join("t-0")).expect("room");
            for base in [0, 10] {
                let mut batch = ottla_records::BatchBuilder::new(base).leader_epoch(0);
                batch.append(&ottla_records::NewRecord::new(0, None, Some(b"value")));
                write(base, "log", batch.build());
                write(base, "index", Vec::new());
                write(base, "timeindex", Vec::new());
            }
            // The snapshot of a shutdown, without producers.
            let checksum = ottla_records::crc::crc32c(&[0; 4]).to_be_bytes();
            write(1, "snapshot", [&[0, 1][..], &checksum, &[0; 4]].concat());
            let mut found = Checkpoints { recovery_point, first_dirty: Some(10), ..Checkpoints::default() };
            // The second start has lost the cleaner's checkpoint.
            let mut clean_entry = found.first_dirty;
            for clean in [clean, false] {
                let opened = Opening { clean, ..opening(&dir, "t", 1, Some(found)) }.open_whole();
                let Ok(Opened::Log(log, _)) = opened else { panic!("{found:?}: {opened:?}") };
                assert_eq!((log.log_start(), log.log_end(), log.config().compact), (0, 11, false));
                found = Checkpoints::of(&log);
                assert_eq!(found.first_dirty.take(), clean_entry.take(), "the entry outlives the policy");
            }
        }
    }

    #[test]
    fn the_log_of_another_topic_is_not_taken_for_this_one() {
        let temp = tempfile::tempdir().expect("a directory");
        let dir = LogDir::open(temp.path(), DirOptions::default()).expect("a log directory");
        assert!(matches!(opening(&dir, "t", 1, None).open(), Ok(Opened::Log(..))));
        let found = Some(Checkpoints::default());
        let Ok(Opened::OfAnother { topic_id }) = opening(&dir, "t", 2, found).open() else {
            panic!("it was made for another id")
        };
        assert_eq!(topic_id, Uuid::from_u128(1));
    }
}
