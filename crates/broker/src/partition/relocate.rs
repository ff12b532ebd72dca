//! Moves a partition to another log directory (AlterReplicaLogDirs). A copy, Kafka's future log, catches up
//! there and then replaces the current log. Leaders, followers and clients do not notice.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};

use ottla_log::disk_space::Level;
use ottla_log::{AppendError, Error, Log, LogConfig, PartitionDir, ReadUpTo, RemovalReason};
use ottla_records::Entry;
use ottla_replica::log_config;
use ottla_replication::{Ends, compare_ends};
use tracing::error;

use super::Partition;
use crate::lifecycle::clock::wall_ms;
use crate::storage::dirs::Dir;

/// A move between log directories that is in progress.
#[derive(Debug)]
pub(crate) struct Relocation {
    /// The index of the destination directory.
    pub(crate) to: usize,
    /// The name of the future log's directory.
    pub(crate) name: PartitionDir,
    is_cancelled: AtomicBool,
    /// Whether the controller may already have recorded the destination (AssignReplicasToDirs).
    is_assigned: AtomicBool,
    end: AtomicI64,
    size: AtomicU64,
    /// The lowest offset at which the current log was truncated since the future log last matched it. Leader epochs do not
    /// show that, if an import has copied other batches to the same offsets.
    truncated_to: AtomicI64,
}

impl Relocation {
    pub(crate) fn new(to: usize, name: PartitionDir) -> Relocation {
        Relocation {
            to,
            name,
            is_cancelled: AtomicBool::new(false),
            is_assigned: AtomicBool::new(false),
            end: AtomicI64::new(0),
            size: AtomicU64::new(0),
            truncated_to: AtomicI64::new(i64::MAX),
        }
    }

    pub(crate) fn cancel(&self) {
        self.is_cancelled.store(true, Ordering::Release);
    }

    pub(crate) fn is_cancelled(&self) -> bool {
        self.is_cancelled.load(Ordering::Acquire)
    }

    pub(crate) fn assign(&self) {
        self.is_assigned.store(true, Ordering::Release);
    }

    pub(crate) fn is_assigned(&self) -> bool {
        self.is_assigned.load(Ordering::Acquire)
    }

    /// Returns the future log's size in bytes and its offset lag behind `end`.
    pub(crate) fn progress(&self, end: i64) -> (u64, i64) {
        (self.size.load(Ordering::Relaxed), (end - self.end.load(Ordering::Relaxed)).max(0))
    }

    /// Call this under the partition's lock, before the current log is truncated to `offset`.
    pub(super) fn record_truncation(&self, offset: i64) {
        self.truncated_to.fetch_min(offset, Ordering::Relaxed);
    }

    /// Returns the offset to which `copy` has yet to be truncated. Call this under the partition's lock.
    fn pending_truncation(&self, copy: &Log) -> Option<i64> {
        let offset = self.truncated_to.load(Ordering::Relaxed);
        if offset < copy.log_end() && copy.size() > 0 {
            return Some(offset);
        }
        self.truncated_to.store(i64::MAX, Ordering::Relaxed);
        None
    }

    fn record_progress(&self, copy: &Log) {
        self.end.store(copy.log_end(), Ordering::Relaxed);
        self.size.store(copy.size(), Ordering::Relaxed);
    }
}

/// The result of one copy step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Copied {
    Bytes(usize),
    /// The future log has caught up.
    CaughtUp,
    /// The destination disk is full.
    DiskFull,
    /// The current log must be checked or repaired first.
    SourceDamaged,
    /// The partition was deleted or the move was cancelled.
    Cancelled,
}

impl Partition {
    /// Returns the move in progress, if any.
    pub(crate) fn relocation(&self) -> Option<Arc<Relocation>> {
        self.summary.lock().relocation.clone()
    }

    /// Starts `relocation` and cancels any earlier move. Cancels `relocation` too if the partition is closed
    /// or already in the destination.
    pub(crate) fn begin_relocation(&self, relocation: &Arc<Relocation>) {
        let state = self.state.lock();
        let mut summary = self.summary.lock();
        if let Some(previous) = summary.relocation.take() {
            previous.cancel();
        }
        match state.replica.log().is_some() && relocation.to != self.dir() {
            true => summary.relocation = Some(relocation.clone()),
            false => relocation.cancel(),
        }
    }

    /// Cancels `relocation`, leaving any later move in place.
    pub(crate) fn end_relocation(&self, relocation: &Arc<Relocation>) {
        let _state = self.state.lock();
        self.summary.lock().relocation.take_if(|now| Arc::ptr_eq(now, relocation));
        relocation.cancel();
    }

    /// Returns whether the partition is in `dir`. If it is, cancels any move.
    pub(crate) fn cancel_move_if_in(&self, dir: usize) -> bool {
        let _state = self.state.lock();
        let is_there = self.dir() == dir;
        if let Some(relocation) = self.summary.lock().relocation.take_if(|_| is_there) {
            relocation.cancel();
        }
        is_there
    }

    /// Returns the directory that the cluster metadata should name.
    pub(crate) fn recorded_dir(&self) -> usize {
        let relocation = self.relocation().filter(|relocation| relocation.is_assigned());
        relocation.map_or_else(|| self.dir(), |relocation| relocation.to)
    }

    fn future_log_config(&self) -> Arc<LogConfig> {
        let state = self.state.lock();
        let expiry_ms = state.replica.log().map_or(i64::MAX, |log| log.config().producer_id_expiration_ms);
        Arc::new(log_config(state.replica.config(), expiry_ms))
    }

    /// Creates the empty future log. From then on, the move resumes after a restart.
    pub(crate) fn create_future_log(&self, relocation: &Relocation, dir: &Dir) -> Result<(), Error> {
        dir.create_future_log(&relocation.name, self.topic_id, self.future_log_config())
    }

    /// Opens the future log, which may date from before a restart. Returns `None` if it has a different topic
    /// id.
    pub(crate) fn open_future_log(&self, relocation: &Relocation, dir: &Dir) -> Result<Option<Log>, Error> {
        let (name, config) = (&relocation.name, self.future_log_config());
        let is_tiered = self.state.lock().replica.config().remote_storage;
        let lacks_producers = is_tiered
            && matches!(Log::check_remote_producers(dir.log(), name, 0), Err(Error::Corrupt { .. }));
        let mut copy = dir.open_future_log(name, config.clone())?;
        if copy.topic_id().is_some_and(|id| id != self.topic_id) {
            return Ok(None);
        }
        // Start over for a compacted topic. While the destination disk was offline, compaction may have
        // removed the tombstones and markers of records in the copy. Also, a compaction gap in the copy
        // cannot be told from data lost in a power failure.
        let may_be_stale = copy.size() > 0 && (config.compact || self.ends_with_imported(&copy));
        if copy.topic_id().is_none() || lacks_producers || may_be_stale || copy.is_damaged() {
            drop(copy);
            dir.discard_future_log(name);
            self.create_future_log(relocation, dir)?;
            copy = dir.open_future_log(name, config)?;
        }
        relocation.record_progress(&copy);
        Ok(Some(copy))
    }

    /// Returns whether the last batches of `copy` may come from an import. Nothing shows whether the current log replaced
    /// them before a restart.
    fn ends_with_imported(&self, copy: &Log) -> bool {
        let is_importing = self.state.lock().replica.config().import().is_some();
        // The replica may not have its role yet.
        let leader_epoch = self.brokers.leader_epoch(self.topic_id, self.index);
        is_importing || leader_epoch.is_some_and(|epoch| copy.copied_end(epoch) >= copy.log_end())
    }

    /// Performs one copy step: truncates the future log if it has diverged, and otherwise appends up to
    /// `max_bytes`.
    pub(crate) fn copy(
        &self,
        relocation: &Relocation,
        copy: &mut Log,
        max_bytes: usize,
    ) -> Result<Copied, AppendError> {
        let (slice, start, producers) = {
            let mut state = self.state.lock();
            let Some(source) = state.replica.log_mut().filter(|_| !relocation.is_cancelled()) else {
                return Ok(Copied::Cancelled);
            };
            if copy.dir().level() >= Level::Refuse {
                return Ok(Copied::DiskFull);
            }
            if source.is_damaged() {
                return Ok(Copied::SourceDamaged);
            }
            copy.set_tiered(source.is_tiered());
            if lacks_remote_records(source, copy) {
                let (prefix, start) =
                    (source.prefix(source.local_log_start(), wall_ms())?, source.log_start());
                drop(state);
                copy.restart_after(&prefix, start, wall_ms())?;
                return Ok(Copied::Bytes(0));
            }
            if let Some(divergence) = divergence(relocation, source, copy) {
                drop(state);
                match divergence {
                    Divergence::TruncateTo(to) => copy.truncate_to(to, wall_ms()).map(drop)?,
                    Divergence::TruncateFully(start) => copy.truncate_fully(start, wall_ms())?,
                }
                return Ok(Copied::Bytes(0));
            }
            // With remote records, the copy has started from the source's own snapshot.
            let producers = (copy.size() == 0 && !copy.has_remote_records())
                .then(|| source.producers_before(copy.log_end()));
            if copy.log_end() == source.log_end() {
                drop(state);
                producers.map_or(Ok(()), |producers| copy.inherit_producers(producers, wall_ms()))?;
                relocation.record_progress(copy);
                return Ok(Copied::CaughtUp);
            }
            let read = match source.begin_read(copy.log_end(), max_bytes, true, ReadUpTo::LogEnd) {
                // The log has asked for a check of that segment.
                Err(error) if matches!(error, Error::Corrupt { .. }) || error.is_not_found() => {
                    return Ok(Copied::SourceDamaged);
                }
                read => read?,
            };
            (read.slice, source.log_start(), producers)
        };
        let bytes = match slice.to_vec() {
            Err(Error::Corrupt { .. }) => return Ok(Copied::SourceDamaged),
            Err(Error::Io { source, .. }) if source.kind() == std::io::ErrorKind::UnexpectedEof => {
                return Ok(Copied::SourceDamaged);
            }
            read => read?,
        };
        // The log start offset may fall inside the first batch.
        let first =
            Entry::parse(&bytes).ok().and_then(|entry| entry.as_batch().map(|batch| batch.base_offset));
        if let Some(first) = first.filter(|first| *first < copy.log_end() && copy.size() == 0) {
            copy.truncate_fully(first, wall_ms())?;
        }
        producers.map_or(Ok(()), |producers| copy.inherit_producers(producers, wall_ms()))?;
        let appended = copy.append_as_follower(wall_ms(), i32::MAX, &bytes)?;
        copy.set_high_watermark(copy.log_end());
        copy.follow_log_start(start);
        relocation.record_progress(copy);
        Ok(Copied::Bytes(appended.bytes))
    }

    /// Replaces the log with the future log if that has caught up, and otherwise returns the future log.
    /// Appends block while its remaining data is flushed.
    pub(crate) fn replace_with_future_log(
        self: &Arc<Self>,
        relocation: &Arc<Relocation>,
        mut copy: Log,
        to: &Arc<Dir>,
    ) -> Result<Option<Log>, Error> {
        let mut state = self.state.lock();
        let is_caught_up = |log: &&Log| {
            log.log_end() == copy.log_end()
                && divergence(relocation, log, &copy).is_none()
                && !lacks_remote_records(log, &copy)
        };
        let Some(source) = state.replica.log().filter(is_caught_up).filter(|_| !relocation.is_cancelled())
        else {
            return Ok(Some(copy));
        };
        copy.follow_log_start(source.log_start());
        to.adopt_future_log(&relocation.name, &mut copy, || {
            self.dir.store(relocation.to, Ordering::Release)
        })?;
        let previous = state.replica.replace_log(copy);
        let from = std::mem::replace(&mut state.dir, to.clone());
        self.io.store(to.io().clone());
        self.summary.lock().relocation = None;
        let delay_ms = state.replica.config().file_delete_delay_ms;
        // The old log is deleted without the partition's lock, because its disk may be stalled.
        let _departure = from.begin_departure();
        self.dispatch_effects(state);
        // Each directory has its own replica fetchers.
        self.brokers.notify_fetcher(self);
        // Reads in progress keep the files open.
        let due_ms = wall_ms() + delay_ms;
        let deleted = previous.map_or(Ok(()), |previous| {
            from.delete(previous, (&self.topic, self.index), RemovalReason::Moved, due_ms)
        });
        if let Err(error) = deleted.and_then(|()| from.reset_checkpoints(&[(&self.topic, self.index)])) {
            // The cluster metadata determines which of the two logs is current.
            error!(
                "failed to delete the old log of {self:?} in {} after its move: {error}",
                from.path().display()
            );
        }
        Ok(None)
    }
}

/// Returns whether the future log must restart at the source's first segment, with the records before it in tiered storage.
fn lacks_remote_records(source: &Log, copy: &Log) -> bool {
    source.has_remote_records()
        && (copy.log_end() < source.local_log_start() || copy.log_start() > source.log_start())
}

/// The truncation that a diverged future log needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Divergence {
    /// Truncate to this offset.
    TruncateTo(i64),
    /// Truncate fully and restart at this offset, the source's log start offset.
    TruncateFully(i64),
}

/// Checks whether the future log has diverged. Since the last step, the source may have been truncated or had
/// its start deleted.
fn divergence(relocation: &Relocation, source: &Log, copy: &Log) -> Option<Divergence> {
    let (start, end, own) = (source.log_start(), source.log_end(), copy.log_end());
    // The source has restarted at a lower offset, and has records that the copy would never get.
    if copy.log_start() > start {
        return Some(Divergence::TruncateFully(start));
    }
    match relocation.pending_truncation(copy) {
        Some(offset) if offset <= source.local_log_start() => return Some(Divergence::TruncateFully(start)),
        Some(offset) => return Some(Divergence::TruncateTo(offset)),
        None => {}
    }
    let common = match compare_ends(own, copy.latest_epoch(), start, end, |epoch| source.end_of_epoch(epoch))
    {
        Ends::Match => return None,
        Ends::OutOfRange if own < start => return Some(Divergence::TruncateFully(start)),
        Ends::OutOfRange if own > end => end,
        // The source no longer has this epoch at all.
        Ends::OutOfRange => {
            let known = source.latest_epoch().and_then(|epoch| copy.end_of_epoch(epoch));
            known.map_or(start, |(_, end)| end)
        }
        Ends::Diverging(at) => copy.end_of_epoch(at.epoch).map_or(start, |(_, end)| end.min(at.end_offset)),
    };
    // Always remove at least one offset, so that truncation terminates.
    Some(Divergence::TruncateTo(common.clamp(0, own - 1)))
}
