//! A log whose oldest records are in remote storage (KIP-405).
//!
//! Its log start offset and leader epochs reach back before its first segment. Recovery cannot rebuild those epochs or
//! the producer state at that segment, so both are durable before a segment is deleted.

use std::collections::BTreeMap;
use std::path::Path;

use ottla_base::ids::{LeaderEpoch, Offset, TimestampMs};
use ottla_base::mutant;
use ottla_records::Entry;

use super::identity::unless_corrupt;
use super::seals::Seal;
use super::{CheckedSegment, Log, OpenOptions, ReadUpTo, leftovers, snapshot_path};
use crate::dir::{LogDir, PartitionDir, decode_pairs, encode_pairs};
use crate::epochs::Epochs;
use crate::error::Error;
use crate::fs::{OpenMode, read_file, replace_file};
use crate::index::{AbortedIndex, FileKind, SegmentFiles};
use crate::producers::{ProducerEntry, snapshot};
use crate::slice::Slice;

/// The state that a log needs to continue at an offset without the records before it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct LogPrefix {
    /// The offset after the last record that it accounts for.
    pub end: Offset,
    /// The content of a `leader-epoch-checkpoint` file.
    pub leader_epochs: Vec<u8>,
    /// The content of a producer snapshot.
    pub producer_snapshot: Vec<u8>,
}

impl LogPrefix {
    /// Combines the files that were uploaded with the segment before `end`.
    pub fn new(end: Offset, leader_epochs: Vec<u8>, producer_snapshot: Vec<u8>) -> LogPrefix {
        LogPrefix { end, leader_epochs, producer_snapshot }
    }
}

/// The files of a rolled segment, which can be read without the log's lock (Kafka: `LogSegmentData`). Reading them verifies
/// nothing, so [check](Log::begin_check) the segment before and after.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ExportedSegment {
    /// The record batches.
    pub log: Slice,
    /// The offset index.
    pub offset_index: Slice,
    /// The time index.
    pub time_index: Slice,
    /// The transaction index, if it has entries.
    pub transaction_index: Option<Slice>,
    /// The largest timestamp, or the file's modification time if no record has one.
    pub max_timestamp: TimestampMs,
    /// The log's state at the next segment's base offset.
    pub prefix: LogPrefix,
    /// Identifies these files for [`Log::is_still_checked`].
    pub identity: CheckedSegment,
}

/// Reads a producer snapshot, unless it is missing or damaged.
fn valid_snapshot(dir: &LogDir, path: &Path) -> Result<Option<Vec<u8>>, Error> {
    let stored = read_file(&**dir.disk(), path).map_err(|source| Error::io("read", path, source))?;
    Ok(stored.filter(|bytes| snapshot::decode(bytes).is_ok()))
}

impl Log {
    /// Checks that a log of a tiered topic has the producer state of its remote records. Call it before [`Log::open_tiered`],
    /// whose recovery would otherwise rebuild the transaction indexes without the transactions that began in them.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if there are remote records, and the snapshot at the first segment is missing or damaged.
    pub fn check_remote_producers(
        dir: &LogDir,
        partition: &PartitionDir,
        log_start: Offset,
    ) -> Result<(), Error> {
        let path = dir.partition_path(partition);
        let Some(&base) = leftovers::names(dir, &path)?.logs.first() else { return Ok(()) };
        let epochs =
            unless_corrupt(Epochs::load(&**dir.disk(), &path))?.filter(|epochs| !epochs.is_partial());
        let first_epoch =
            epochs.map_or(0, |it| it.entries().first().map_or(base, |first| first.start_offset));
        let file = snapshot_path(&path, base);
        if log_start.max(first_epoch) >= base || valid_snapshot(dir, &file)?.is_some() {
            return Ok(());
        }
        let reason = format!(
            "the file is missing or damaged, and the records before offset {base}, from which it is rebuilt, are in tiered storage"
        );
        Err(Error::corrupt(&file, 0, reason))
    }

    /// Rebuilds the snapshot that [`Log::check_remote_producers`] lacks, from a later one and the transaction indexes between
    /// them. Returns false if those files are missing, damaged, or not durable and committed.
    ///
    /// Apache Kafka does not keep a snapshot for every segment: rebuilding one segment's indexes deletes the later snapshots.
    /// The result omits what the batches up to the later snapshot replace anyway: see [`Log::lacks_producers_at`].
    pub fn restore_remote_producers(
        dir: &LogDir,
        partition: &PartitionDir,
        options: &OpenOptions,
    ) -> Result<bool, Error> {
        let path = dir.partition_path(partition);
        let names = leftovers::names(dir, &path)?;
        let Some(&base) = names.logs.first() else { return Ok(false) };
        let limit = options.recovery_point.min(options.high_watermark);
        // After a crash, the segment that has the recovery point is not trusted.
        let flushed = names.logs.iter().copied().rfind(|it| *it <= limit).unwrap_or(base);
        let limit = if options.clean { limit } else { flushed };
        let mut later = None;
        for end in names.snapshots.iter().copied().filter(|end| base < *end && *end <= limit) {
            if let Some(bytes) = valid_snapshot(dir, &snapshot_path(&path, end))? {
                later = snapshot::decode(&bytes).ok().map(|producers| (end, producers));
                break;
            }
        }
        let Some((end, producers)) = later else { return Ok(false) };
        let mut producers: BTreeMap<_, _> = producers.into_iter().collect();
        producers.retain(|_, entry| entry.rewind(base));
        let mut aborted = Vec::new();
        for segment in names.logs.iter().copied().take_while(|it| *it < end) {
            let key = dir.handles().new_keys(4);
            let files = SegmentFiles { dir, path: &path, base: segment, key, suffix: "", swapped: 0 };
            let is_sealed = |index: &AbortedIndex| {
                !names.seals.iter().any(|seal| seal.is_broken(segment, index.checksum()))
            };
            let collected = AbortedIndex::load(files).and_then(|index| {
                index
                    .filter(is_sealed)
                    .map(|index| index.collect(files, base, base, &mut aborted))
                    .transpose()
            });
            files.close(FileKind::TxnIndex);
            if collected?.is_none() {
                return Ok(false);
            }
        }
        for txn in aborted {
            let entry = producers.entry(txn.producer_id).or_insert_with(ProducerEntry::unknown);
            entry.transaction_start = txn.first_offset;
        }
        let bytes = snapshot::encode(producers.iter().map(|(id, entry)| (*id, entry)));
        dir.open_file(&path.join(Seal::restored(end).file_name()), OpenMode::Replace)?;
        dir.sync_dir(&path)?;
        let file = snapshot_path(&path, base);
        dir.changed("write", &file, replace_file(&**dir.disk(), &file, &bytes)).map(|()| true)
    }

    /// Returns whether the offsets from [`Log::log_start`] to [`Log::local_log_start`] are in remote storage.
    #[inline]
    pub fn is_tiered(&self) -> bool {
        self.is_tiered
    }

    /// Turns tiering on or off. Turning it off gives up the remote records: the log then starts at its first segment.
    pub fn set_tiered(&mut self, is_tiered: bool) {
        if !is_tiered && self.has_remote_records() {
            self.raise_start(self.local_log_start());
        }
        self.is_tiered = is_tiered;
    }

    /// Returns whether some records are only in remote storage.
    pub fn has_remote_records(&self) -> bool {
        self.is_remote(self.start)
    }

    /// Returns whether `offset` is in the log, but only in remote storage.
    #[inline]
    pub fn is_remote(&self, offset: Offset) -> bool {
        self.is_tiered && (self.start..self.segments[0].base).contains(&offset)
    }

    /// Returns whether the leader epochs of the first remote records are unknown, because their checkpoint was lost.
    #[inline]
    pub fn lacks_remote_epochs(&self) -> bool {
        self.epochs.is_partial()
    }

    /// Ends that state once the epochs reach the log start offset, or no record is remote.
    pub(super) fn check_remote_epochs(&mut self) {
        if !self.has_remote_records() || self.epoch_at(self.start).is_some() {
            self.epochs.set_partial(false);
        }
    }

    /// Replaces the leader epochs of a log that [lacks some](Log::lacks_remote_epochs) with a list that begins earlier.
    pub fn set_remote_epochs(&mut self, epochs: &[(LeaderEpoch, Offset)]) {
        self.epochs.clear();
        epochs.iter().for_each(|(epoch, start)| self.epochs.assign(*epoch, *start));
        self.epochs.truncate_start(self.start);
        self.check_remote_epochs();
    }

    /// Restores the leader epochs of the local records before the first known epoch, which an upload needs.
    ///
    /// The epochs are saved more often than the log start offset. So a crash can bring back deleted records without them.
    pub fn restore_leader_epochs(&mut self) -> Result<(), Error> {
        let known_from = self.epochs().first().map_or(self.end, |first| first.start_offset);
        let (mut from, mut restored) = (self.local_log_start(), Vec::new());
        while from < known_from && !mutant::is("tier-epochs-not-restored") {
            let epoch = self.stored_epoch(from)?;
            restored.extend(epoch.map(|epoch| (epoch, from)));
            // Binary search for the end of this epoch.
            let mut end = known_from;
            while end - from > 1 {
                let middle = from.midpoint(end);
                if self.stored_epoch(middle)? == epoch { from = middle } else { end = middle }
            }
            from = end;
        }
        if !restored.is_empty() {
            restored.extend(self.epochs().iter().map(|entry| (entry.epoch, entry.start_offset)));
            self.epochs.clear();
            restored.into_iter().for_each(|(epoch, start)| self.epochs.assign(epoch, start));
            self.write_epochs()?;
        }
        Ok(())
    }

    /// Reads the leader epoch of the first batch that ends after `offset`. The old message formats have none.
    fn stored_epoch(&self, offset: Offset) -> Result<Option<LeaderEpoch>, Error> {
        let bytes = self.begin_read(offset, 1, true, ReadUpTo::LogEnd)?.slice.to_vec()?;
        Ok(Entry::parse(&bytes).ok().map(|entry| entry.leader_epoch()).filter(|epoch| *epoch >= 0))
    }

    /// Returns the files of the rolled segment at `base`, or `None` if there is no such segment.
    pub fn export_segment(&mut self, base: Offset, now_ms: i64) -> Result<Option<ExportedSegment>, Error> {
        self.dir.check()?;
        let at = self.segment_at(base);
        let Some(next) = self.segments.get(at + 1).filter(|_| self.segments[at].base == base) else {
            return Ok(None);
        };
        if self.is_state_incomplete || self.segments[at].damage.is_some() || self.segments[at].doubt.is_some()
        {
            return Err(Error::corrupt(
                &self.path,
                0,
                format!("the segment at offset {base} awaits its repair"),
            ));
        }
        let prefix = self.prefix(next.base, now_ms)?;
        let identity = self.begin_check(base).result().clone();
        let Log { dir, path, segments, .. } = self;
        let segment = &mut segments[at];
        let files = segment.files(dir, path);
        segment.write_indexes(files)?;
        let slice = |kind: FileKind, len: u32| Slice::of_file(files, kind, len);
        let index = |kind: FileKind| {
            let len = files.len(kind)?.unwrap_or(0);
            slice(kind, u32::try_from(len).map_err(|_| files.corrupt(kind, len, "larger than 4 GiB"))?)
        };
        Ok(Some(ExportedSegment {
            log: slice(FileKind::Log, segment.size)?,
            offset_index: index(FileKind::OffsetIndex)?,
            time_index: index(FileKind::TimeIndex)?,
            transaction_index: (!segment.aborted.is_empty())
                .then(|| index(FileKind::TxnIndex))
                .transpose()?,
            // A damaged time index must not make the remote segment expire early.
            max_timestamp: segment.age_timestamp(files)?.max(segment.sampled_timestamp(files)?.unwrap_or(-1)),
            prefix,
            identity,
        }))
    }

    /// Returns the log's state at `end`, the base offset of a segment. A producer snapshot that is missing or damaged is
    /// rebuilt from the batches.
    pub fn prefix(&mut self, end: Offset, now_ms: i64) -> Result<LogPrefix, Error> {
        let producer_snapshot = match valid_snapshot(&self.dir, &self.snapshot_path(end))? {
            Some(bytes) => bytes,
            None => {
                let producers = self.producers_at(end, now_ms)?;
                if self.is_state_incomplete {
                    let reason = "it is missing, and some of the batches before it are damaged";
                    return Err(Error::corrupt(&self.snapshot_path(end), 0, reason));
                }
                producers.encode()
            }
        };
        let epochs = &self.epochs()[..self.epochs().partition_point(|entry| entry.start_offset < end)];
        let leader_epochs = encode_pairs(epochs.iter().map(|entry| (entry.epoch, entry.start_offset)));
        Ok(LogPrefix { end, leader_epochs, producer_snapshot })
    }

    /// Removes all local records and continues after `prefix`, whose records from `log_start` on are in remote storage.
    /// The caller must checkpoint the recovery point, as after [`Log::truncate_to`].
    ///
    /// # Errors
    /// [`Error::Corrupt`] if `prefix` is damaged; the log is then unchanged. Another error, or a crash, may leave the
    /// log empty at `log_start`.
    pub fn restart_after(&mut self, prefix: &LogPrefix, log_start: Offset, now_ms: i64) -> Result<(), Error> {
        let end = prefix.end;
        let producers = snapshot::decode(&prefix.producer_snapshot)
            .map_err(|reason| Error::corrupt(&self.snapshot_path(end), 0, reason))?;
        let bad_epochs =
            |(at, reason): (u64, String)| Error::corrupt(&self.path.join(crate::epochs::FILE), at, reason);
        let mut epochs = decode_pairs(&prefix.leader_epochs).map_err(bad_epochs)?;
        epochs.retain(|(_, start)| *start < end);
        if epochs.is_empty() || epochs.iter().any(|(epoch, start)| *epoch < 0 || *start < 0) {
            return Err(bad_epochs((0, format!("no valid leader epochs before offset {end}"))));
        }
        self.truncate_fully(log_start, now_ms)?;
        self.is_tiered = true;
        if end <= log_start {
            return Ok(());
        }
        epochs.into_iter().for_each(|(epoch, start)| self.epochs.assign(epoch, start));
        self.epochs.truncate_start(log_start);
        self.epochs.set_partial(self.epoch_at(log_start).is_none());
        // The segment comes last. Until it exists, opening the log discards the other two files as beyond the log end.
        let written = self
            .write_epochs()
            .and_then(|()| self.write_durable_snapshot(prefix))
            .and_then(|()| self.replace_empty_segment(now_ms, end))
            .and_then(|()| self.dir.sync_dir(&self.path));
        if self.active().base != end {
            self.epochs.restart_at(log_start);
            self.remove_snapshots(|_| true)?;
            return written;
        }
        let producers = if mutant::is("tier-follower-forgets-producers") { Vec::new() } else { producers };
        self.producers.load(end, producers, now_ms, self.config.producer_id_expiration_ms);
        (self.end, self.high_watermark, self.recovery_point, self.first_dirty) = (end, end, end, end);
        written
    }

    pub(super) fn write_durable_snapshot(&mut self, prefix: &LogPrefix) -> Result<(), Error> {
        let path = self.snapshot_path(prefix.end);
        self.dir.changed(
            "write",
            &path,
            replace_file(&**self.dir.disk(), &path, &prefix.producer_snapshot),
        )?;
        if let Err(at) = self.snapshots.binary_search(&prefix.end) {
            self.snapshots.insert(at, prefix.end);
        }
        self.unsynced_snapshots.retain(|offset| *offset != prefix.end);
        Ok(())
    }

    /// Deletes the segments below the log start offset, and those before `uploaded_end` that are beyond
    /// `local.retention.ms` or `local.retention.bytes` (negative: no limit). The log start offset stays. Returns the
    /// number of deleted segments.
    ///
    /// An active segment that is beyond the limits is rolled, so that it can be uploaded.
    pub fn apply_local_retention(
        &mut self,
        uploaded_end: Offset,
        retention_ms: i64,
        retention_bytes: i64,
        now_ms: i64,
    ) -> Result<usize, Error> {
        let below_start = self.delete_segments_below(self.start, now_ms)?;
        let due = self.beyond_size(retention_bytes).max(self.expired_locally(retention_ms, now_ms)?);
        let is_all_due = due == self.segments.len();
        let deleted = self.delete_uploaded(due, uploaded_end, now_ms)?;
        if is_all_due && self.segments.len() == 1 {
            self.roll(now_ms)?;
        }
        Ok(below_start + deleted)
    }

    /// Returns how many of the oldest segments are past `local.retention.ms`. A segment with a timestamp in the future counts
    /// from its last write, because it would keep all later ones on the disk (KAFKA-20609).
    fn expired_locally(&mut self, retention_ms: i64, now_ms: i64) -> Result<usize, Error> {
        let Log { dir, path, segments, .. } = self;
        let mut count = 0;
        for segment in segments.iter_mut().take_while(|_| retention_ms >= 0) {
            let files = segment.files(dir, path);
            let timestamp = match segment.age_timestamp(files)? {
                timestamp if timestamp > now_ms => segment.modified_ms(files)?,
                timestamp => timestamp,
            };
            if now_ms.saturating_sub(timestamp) <= retention_ms {
                break;
            }
            count += 1;
        }
        Ok(count)
    }

    /// Deletes up to `count` of the oldest rolled segments that end at or before `uploaded_end`, regardless of age. The log
    /// start offset stays. Returns the number deleted.
    ///
    /// # Panics
    /// If the log is not tiered.
    pub fn delete_uploaded(
        &mut self,
        count: usize,
        uploaded_end: Offset,
        now_ms: i64,
    ) -> Result<usize, Error> {
        assert!(self.is_tiered, "LOG-40: {} is not tiered", self.path.display());
        self.dir.check()?;
        // The flush that moves the recovery point also saves the leader epochs.
        let flushed = if mutant::is("tier-deletes-unflushed") { self.end } else { self.recovery_point };
        let limit = uploaded_end.min(self.high_watermark).min(flushed);
        let mut count = self.segments[1..].partition_point(|next| next.base <= limit).min(count);
        // If the deletion is interrupted, any of these segments becomes the first.
        for at in 1..=count {
            if self.sync_snapshot(self.segments[at].base)? {
                continue;
            }
            let prefix = self.prefix(self.segments[at].base, now_ms)?;
            match self.write_durable_snapshot(&prefix) {
                // Deleting the earlier segments makes space for the next attempt.
                Err(error) if error.is_transient() && at > 1 => {
                    count = at - 1;
                    break;
                }
                written => written?,
            }
        }
        let to_delete = self.segments.drain(..count).collect();
        self.delete_segments(to_delete, crate::RemovalReason::Uploaded, now_ms)?;
        Ok(count)
    }

    /// Makes the producer snapshot at `base` durable, which needs no disk space. Returns false if it is missing or damaged.
    fn sync_snapshot(&mut self, base: Offset) -> Result<bool, Error> {
        let path = self.snapshot_path(base);
        if self.snapshots.binary_search(&base).is_err() || valid_snapshot(&self.dir, &path)?.is_none() {
            return Ok(false);
        }
        if self.unsynced_snapshots.contains(&base) {
            self.dir.changed("sync", &path, self.dir.open_file(&path, OpenMode::Write)?.sync())?;
            self.dir.sync_dir(&self.path)?;
            self.unsynced_snapshots.retain(|offset| *offset != base);
        }
        Ok(true)
    }
}
