//! One partition's log: its segments, producer state, leader epochs and offsets (Kafka: `UnifiedLog`).

mod append;
mod boundaries;
mod close;
mod compact;
mod damage;
mod identity;
mod import;
mod inventory;
mod leftovers;
mod lost_epochs;
mod open;
mod partition_metadata;
mod read;
mod recover;
mod repair;
mod replay;
mod retention;
mod roll;
mod seals;
mod take_over;
#[cfg(test)]
mod tests;
mod tiered;
mod times;
mod truncate;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_base::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, TimestampMs};
use uuid::Uuid;

pub use append::{Appended, LeaderAppend, Replicated};
pub use compact::{
    Compaction, CompactionCounts, CompactionRules, CompactionStep, CompactionThrottle, Compactor, Dirtiness,
    Replaced, Rewritten,
};
pub use identity::LogIdentity;
pub use open::{LoadReport, OpenOptions, Repair};
pub use read::{Fetched, ReadUpTo};
pub use repair::{CheckedSegment, Examination, Offered, Rewrite, RewriteStep, SegmentCheck};
pub use retention::Deleted;
pub use tiered::{ExportedSegment, LogPrefix};
pub use times::TimestampOffset;

use self::boundaries::Boundary;
use self::inventory::Inventory;
use self::seals::Seal;
use crate::config::LogConfig;
use crate::dir::{LogDir, PartitionDir, RemovalReason};
use crate::epochs::{EpochEntry, Epochs};
use crate::error::Error;
use crate::holes::Doubt;
use crate::location::Location;
use crate::producers::{ProducerEntry, Producers, VerificationGuard};
use crate::segment::{Located, Segment};
use crate::verify::{Bounds, Previous};

/// The log of one partition (Kafka: `UnifiedLog`).
///
/// # Contract
///
/// * **Lifecycle.** Start with [`Log::create`] or [`Log::open`], and end with [`Log::close`]. Dropping a log
///   without closing it is like a crash. Open at most one `Log` per partition directory. [`LogDir`] describes
///   the surrounding calls.
/// * **Threads.** There is no internal locking; wrap a shared log in a mutex. Slow work is split out to run
///   without that lock: reads return a [`Slice`](crate::Slice), flushes a [`FlushWork`](crate::FlushWork),
///   and compaction a [`Compaction`].
/// * **Blocking.** Methods that return a `Result` may block on file I/O.
/// * **Durability.** An append is in the page cache when it returns, and durable once it is below the
///   [recovery point](Log::recovery_point). After a crash the log holds a prefix of the appended records that
///   includes all flushed ones.
/// * **Maintenance.** The log reads no clock and schedules nothing. The caller passes `now_ms`, sets the high
///   watermark, flushes, writes checkpoints, and calls [`Log::apply_retention`] and
///   [`Log::expire_producers`].
/// * **Errors.** A call that fails with a [transient](Error::is_transient) error can be retried. Any other
///   failed write or fsync takes the whole directory offline.
#[derive(Debug)]
pub struct Log {
    dir: LogDir,
    path: PathBuf,
    config: Arc<LogConfig>,
    /// In offset order and never empty. The last one is the active segment.
    segments: Vec<Segment>,
    producers: Producers,
    /// Offsets of the producer snapshots on disk, ascending.
    snapshots: Vec<Offset>,
    epochs: Epochs,
    topic_id: Option<Uuid>,
    /// Whether `partition.metadata` is written but may not be durable.
    topic_id_unsynced: bool,
    /// See [`Log::is_tiered`].
    is_tiered: bool,
    start: Offset,
    end: Offset,
    /// The log end offset and the end of the last batch, after a truncation to an offset between the two.
    truncated_in_gap: Option<(Offset, Offset)>,
    high_watermark: Offset,
    recovery_point: Offset,
    /// See [`Log::first_dirty`].
    first_dirty: Offset,
    /// The first offset that may not match the leader's log; see [`Log::confirm`].
    unconfirmed: Offset,
    /// See [`Log::is_partial_copy`].
    is_partial_copy: bool,
    /// See [`Log::was_created`].
    was_created: bool,
    /// See [`Log::set_hold`].
    hold: Option<Offset>,
    /// See [`Log::set_floor`].
    floor: Offset,
    /// Whether the producer state may lack copied producers that the batches have.
    has_forgotten: bool,
    recent: RecentBatches,
    /// The append time of the oldest unflushed record. Meaningless if there is none.
    unflushed_since_ms: i64,
    /// Counts truncations, to detect flushes and compactions that started before one.
    truncations: u32,
    /// Counts changes to the partition directory's entries. `dir_changes_synced` is the count that is durable.
    dir_changes: u32,
    dir_changes_synced: u32,
    /// Whether the partition's directory itself may not be durable.
    new_dir: bool,
    /// The end of the last flush of the active segment, which may still be running. It leaves out two of the indexes.
    flush_end: Offset,
    /// Snapshots written but not synced.
    unsynced_snapshots: Vec<Offset>,
    /// The boundary files on disk, in no order.
    boundaries: Vec<Boundary>,
    /// The seals on disk. Those of restored producer snapshots come first.
    seals: Vec<Seal>,
    inventory: Inventory,
    /// The base offset of the last batch that was appended after a gap.
    last_gap_end: Offset,
    /// Whether any segment has holes.
    has_holes: bool,
    /// The highest doubt of any segment.
    doubt: Option<Doubt>,
    /// The producer state after the last examined segment, which spares the next examination a replay.
    examined_state: Option<Box<LogPrefix>>,
    /// See [`Log::is_state_incomplete`].
    is_state_incomplete: bool,
    /// See [`Log::unverified_gap`].
    unverified_gap: Option<Offset>,
    /// The partition directory's current path, shared with pending flushes. Created with the first flush.
    location: Option<Location>,
}

/// The positions of the last few batches. Most fetches are for one of them, and need no index lookup.
#[derive(Debug, Default)]
struct RecentBatches {
    batches: [(Offset, u32); RecentBatches::CAPACITY],
    count: u8,
}

impl RecentBatches {
    const CAPACITY: usize = 8;

    fn push(&mut self, base: Offset, position: u32) {
        if usize::from(self.count) == Self::CAPACITY {
            self.batches.rotate_left(1);
            self.count -= 1;
        }
        self.batches[usize::from(self.count)] = (base, position);
        self.count += 1;
    }

    fn clear(&mut self) {
        self.count = 0;
    }

    /// Returns the batch with base offset `offset`, in a segment of `end` bytes.
    fn find(&self, offset: Offset, end: u32) -> Option<Located> {
        let batches = &self.batches[..usize::from(self.count)];
        let at = batches.iter().rposition(|(base, _)| *base == offset)?;
        let next = batches.get(at + 1).map_or(end, |(_, position)| *position);
        let position = batches[at].1;
        Some(Located { position, size: next - position, previous: Previous::ending_at(offset) })
    }
}

impl Log {
    /// Returns the path of the partition directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the parent log directory.
    pub fn dir(&self) -> &LogDir {
        &self.dir
    }

    /// Returns the configuration.
    pub fn config(&self) -> &LogConfig {
        &self.config
    }

    /// Replaces the configuration. It applies from the next append or retention run.
    pub fn set_config(&mut self, config: Arc<LogConfig>) {
        self.config = config;
    }

    /// Returns the topic id from `partition.metadata`, if any.
    pub fn topic_id(&self) -> Option<Uuid> {
        self.topic_id
    }

    /// Returns the log start offset, the first offset that can be read.
    pub fn log_start(&self) -> Offset {
        self.start
    }

    /// Returns the first offset on local disk. With tiered storage it may be above the log start offset.
    pub fn local_log_start(&self) -> Offset {
        self.start.max(self.segments[0].base)
    }

    /// Returns the log end offset, which the next record will get.
    pub fn log_end(&self) -> Offset {
        self.end
    }

    /// Returns the log end offset that opening the files would find. It is below [`Log::log_end`] only after a truncation
    /// into a batch or a compaction gap, until the next append.
    pub fn stored_end(&self) -> Offset {
        match self.truncated_in_gap {
            Some((end, stored)) if end == self.end => stored.max(self.active().base),
            _ => self.end,
        }
    }

    /// Returns the high watermark: all in-sync replicas have the records below it.
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// Sets the high watermark, clamped to the log's start and end offsets, and returns the new value.
    pub fn set_high_watermark(&mut self, offset: Offset) -> Offset {
        self.high_watermark = offset.clamp(self.start, self.end.max(self.start));
        self.producers.on_high_watermark(self.high_watermark);
        self.high_watermark
    }

    /// Returns the last stable offset (LSO), the limit for `read_committed` consumers. Below it every
    /// transaction is complete and replicated.
    pub fn last_stable_offset(&self) -> Offset {
        match self.first_unstable_offset() {
            Some(unstable) => unstable.min(self.high_watermark),
            None => self.high_watermark,
        }
    }

    /// Returns the first offset of the oldest transaction that is open or whose marker is not yet replicated.
    pub fn first_unstable_offset(&self) -> Option<Offset> {
        self.producers.first_unstable_offset().map(|offset| offset.max(self.start))
    }

    /// Returns the recovery point. Records below it are durable, and crash recovery starts at its segment.
    pub fn recovery_point(&self) -> Offset {
        self.recovery_point
    }

    /// Returns the recovery point to checkpoint: the files reach it even after a power loss. It is below [`Log::recovery_point`]
    /// only after a truncation into a batch or a compaction gap, until a later batch or segment is durable.
    pub fn stored_recovery_point(&self) -> Offset {
        match self.truncated_in_gap.filter(|(end, _)| *end == self.recovery_point) {
            Some((end, stored)) if self.segments[self.segment_at(end)].base < end => stored,
            _ => self.recovery_point,
        }
    }

    /// The base offset of the active segment.
    pub fn active_base(&self) -> Offset {
        self.active().base
    }

    /// Returns the total size of the segments in bytes.
    pub fn size(&self) -> u64 {
        self.segments.iter().map(|segment| u64::from(segment.size)).sum()
    }

    /// Returns the base offset and size of each segment, in offset order.
    pub fn segments(&self) -> impl ExactSizeIterator<Item = (Offset, u32)> {
        self.segments.iter().map(|segment| (segment.base, segment.size))
    }

    /// The leader epochs, ascending.
    pub fn epochs(&self) -> &[EpochEntry] {
        self.epochs.entries()
    }

    /// Returns the latest leader epoch, which may have no records yet.
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.latest().map(|entry| entry.epoch)
    }

    /// Records that `epoch` starts at the log end offset. Call it when this replica becomes the leader.
    pub fn begin_epoch(&mut self, epoch: LeaderEpoch) {
        self.epochs.assign(epoch, self.end);
    }

    /// Returns the largest known epoch not above `epoch`, and its end offset (Kafka: `endOffsetForEpoch`).
    ///
    /// An epoch older than all known ones ends where the first begins. Returns `None` for an epoch that is
    /// negative or newer than all known ones.
    pub fn end_of_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.epochs.end_of(epoch, self.end)
    }

    /// The epoch of the record at `offset`.
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epochs.epoch_at(offset)
    }

    /// Returns a producer's state.
    pub fn producer(&self, id: ProducerId) -> Option<&ProducerEntry> {
        self.producers.get(id)
    }

    /// Returns the state of all producers, in unspecified order.
    pub fn producers(&self) -> impl Iterator<Item = (ProducerId, &ProducerEntry)> {
        self.producers.iter()
    }

    /// Whether the producer has a transaction open in this epoch.
    pub fn has_open_transaction(&self, id: ProducerId, epoch: ProducerEpoch) -> bool {
        let entry = self.producers.get(id);
        entry.is_some_and(|entry| entry.open_transaction().is_some() && entry.epoch == epoch)
    }

    /// Timestamp of the last batch of the oldest open transaction.
    pub fn oldest_transaction_timestamp(&self) -> Option<TimestampMs> {
        self.producers.oldest_transaction_timestamp()
    }

    /// First offset of the oldest open transaction.
    pub fn first_undecided_offset(&self) -> Option<Offset> {
        self.producers.first_undecided_offset()
    }

    /// Starts verifying a transactional append (KIP-890). Once the transaction coordinator confirms the
    /// transaction, pass the guard with the append. Returns `None` if the transaction is already open in this
    /// log.
    ///
    /// `sequence` is the batch's base sequence. `supports_epoch_bump` means that the producer bumps its epoch
    /// with each transaction (transaction version 2).
    pub fn begin_verification(
        &mut self,
        now_ms: i64,
        producer_id: ProducerId,
        sequence: Sequence,
        epoch: ProducerEpoch,
        supports_epoch_bump: bool,
    ) -> Option<VerificationGuard> {
        self.producers.begin_verification(now_ms, producer_id, sequence, epoch, supports_epoch_bump)
    }

    /// Expires producers that have been idle for `producer.id.expiration.ms` and have no open transaction.
    /// Returns their number.
    pub fn expire_producers(&mut self, now_ms: i64) -> usize {
        self.producers.expire(now_ms, self.config.producer_id_expiration_ms)
    }

    /// Frees the buffers and file descriptors of an idle log. It remains usable and reopens files on demand.
    pub fn release(&mut self) -> Result<(), Error> {
        self.dir.check()?;
        let Log { dir, path, segments, .. } = self;
        for segment in segments.iter_mut() {
            segment.release(segment.files(dir, path))?;
        }
        self.segments.shrink_to_fit();
        self.epochs.shrink();
        self.snapshots.shrink_to_fit();
        self.unsynced_snapshots.shrink_to_fit();
        self.boundaries.shrink_to_fit();
        Ok(())
    }

    /// Returns the location to share with work that runs without the log's lock.
    fn share_location(&mut self) -> Location {
        self.location.get_or_insert_with(|| Arc::new(Some(self.path.clone()).into())).clone()
    }

    /// Durably renames the partition directory: to a `-delete` or `-stray` name, or from `-future` to the
    /// live name. Buffered index entries stay in memory, so no data is written.
    pub fn rename(&mut self, to: &PartitionDir) -> Result<(), Error> {
        self.dir.check()?;
        let new = self.dir.partition_path(to);
        self.segments.iter().for_each(|segment| segment.close(segment.files(&self.dir, &self.path)));
        let location = self.location.as_ref().map(|location| location.write());
        self.dir.rename_file(&self.path, &new)?;
        if let Some(mut location) = location.filter(|location| location.is_some()) {
            *location = Some(new.clone());
        }
        self.path = new;
        self.dir.sync_dir(self.dir.path())
    }

    /// Like [`Log::mark_for_deletion`], with [`RemovalReason::Requested`].
    pub fn rename_for_deletion(self, to: &PartitionDir) -> Result<bool, Error> {
        self.mark_for_deletion(to, RemovalReason::Requested)
    }

    /// Closes a log that is being deleted, and durably renames its directory to `to` for later removal. If
    /// the disk is too full for the rename, removes the directory immediately. Returns whether it still
    /// exists.
    pub fn mark_for_deletion(mut self, to: &PartitionDir, reason: RemovalReason) -> Result<bool, Error> {
        self.dir.report_removal(&self.path, None, reason);
        if let Some(location) = &self.location {
            *location.write() = None;
        }
        match self.rename(to) {
            Err(Error::DiskFull { .. }) => {
                let (dir, path) = (self.dir.clone(), self.path.clone());
                drop(self);
                dir.remove_partition_at(&path)?;
                dir.sync_dir(dir.path())?;
                Ok(false)
            }
            renamed => renamed.map(|()| true),
        }
    }

    fn active(&self) -> &Segment {
        self.segments.last().expect("LOG-13: a log has a segment")
    }

    /// Returns the index of the segment whose range includes `offset`, or 0 if the offset precedes all
    /// segments.
    fn segment_at(&self, offset: Offset) -> usize {
        self.segments.partition_point(|segment| segment.base <= offset).saturating_sub(1)
    }

    /// Returns the offset after the segment at index `at`.
    fn end_of_segment(&self, at: usize) -> Offset {
        self.segments.get(at + 1).map_or(self.end, |next| next.base)
    }

    /// Returns what the batches of the segment at index `at` are verified against.
    fn bounds(&self, at: usize) -> Bounds<'_> {
        Bounds { base: self.segments[at].base, end: self.end_of_segment(at), epochs: Some(self.epochs()) }
    }

    fn snapshot_path(&self, offset: Offset) -> PathBuf {
        snapshot_path(&self.path, offset)
    }
}

fn snapshot_path(path: &Path, offset: Offset) -> PathBuf {
    path.join(format!("{offset:020}.snapshot"))
}
