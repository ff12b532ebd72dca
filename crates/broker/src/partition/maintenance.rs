//! Periodic maintenance of a partition (retention, checkpoints, flushes), and its deletion and closing.

use std::sync::Arc;

use ottla_log::{ClosedLog, Error, RemovalReason};
use ottla_replica::{Checkpoints, Replica};
use ottla_tiering::RemoteLog;

use super::replica_host::ReplicaHost;
use super::{Partition, State};

impl Partition {
    /// Applies retention and returns the number of deleted segments.
    pub(crate) fn apply_retention(self: &Arc<Self>, now_ms: i64) -> Result<usize, Error> {
        self.delete_segments(|replica, remote, host| replica.apply_retention(remote, now_ms, host))
    }

    /// Applies retention even to the records that the topic's table lacks, because a full disk would stop all producers.
    pub(crate) fn apply_retention_despite_table(self: &Arc<Self>, now_ms: i64) -> Result<usize, Error> {
        self.delete_segments(|replica, remote, host| {
            let offset = replica.set_table_offset(i64::MAX);
            let deleted = replica.apply_retention(remote, now_ms, host);
            replica.set_table_offset(offset);
            deleted
        })
    }

    /// Lets retention and compaction go up to the offset before which the topic's table has every record.
    pub(crate) fn set_table_offset(&self, offset: i64) {
        self.state.lock().replica.set_table_offset(offset);
    }

    fn delete_segments(
        self: &Arc<Self>,
        delete: impl FnOnce(&mut Replica, Option<&RemoteLog>, &ReplicaHost<'_>) -> Result<usize, Error>,
    ) -> Result<usize, Error> {
        let mut state = self.state.lock();
        let remote = self.known_remote_log(&state);
        let deleted = self.call(&mut state, |replica, host| delete(replica, remote.as_deref(), host));
        self.update_summary(&state);
        self.dispatch_effects(state);
        deleted
    }

    /// Returns the inactive segments that may be deleted to free space, oldest first. Compacted topics and
    /// topics with unlimited retention have none. A tiered topic has those that are uploaded.
    pub(crate) fn deletable_segments(&self) -> Vec<(i64, u32)> {
        let mut state = self.state.lock();
        if state.replica.config().is_deletion_suspended {
            return Vec::new();
        }
        if let Some(remote) = self.known_remote_log(&state) {
            return state.replica.uploaded_segments(&remote).unwrap_or_default();
        }
        let config = state.replica.config();
        let is_kept = config.retention_ms < 0 && config.retention_bytes < 0;
        if is_kept || config.import().is_some() || !config.cleanup.delete || config.cleanup.compact {
            return Vec::new();
        }
        state.replica.log_mut().and_then(|log| log.completed().ok()).unwrap_or_default()
    }

    /// Deletes the first `count` segments.
    pub(crate) fn delete_oldest(self: &Arc<Self>, count: usize, now_ms: i64) -> Result<usize, Error> {
        self.delete_segments(|replica, remote, host| match remote {
            Some(remote) => replica.delete_uploaded(count, remote, now_ms),
            None => replica.maintain(host, |log| log.delete_oldest(count, now_ms)).unwrap_or(Ok(0)),
        })
    }

    /// Deletes up to `count` segments that are in tiered storage.
    pub(crate) fn delete_uploaded(self: &Arc<Self>, count: usize, now_ms: i64) -> Result<usize, Error> {
        self.delete_segments(|replica, remote, _| {
            remote.map_or(Ok(0), |remote| replica.delete_uploaded(count, remote, now_ms))
        })
    }

    /// Expires idle producer ids (`producer.id.expiration.ms`).
    pub(crate) fn expire_producers(&self, now_ms: i64) {
        let expired = self.state.lock().replica.log_mut().map_or(0, |log| log.expire_producers(now_ms));
        if expired > 0 {
            tracing::debug!("{}-{}: {expired} producers expired", self.topic, self.index);
        }
    }

    /// Starts a background flush if `flush.ms` has elapsed.
    pub(crate) fn flush_if_due(self: &Arc<Self>, now_ms: i64) {
        let mut state = self.state.lock();
        if state.replica.log().is_some_and(|log| log.flush_due(now_ms)) {
            drop(self.flush_soon(&mut state));
        }
    }

    /// Releases the partition's memory and open files, unless it was appended to since the last call.
    pub(crate) fn release_if_idle(&self) -> Result<(), Error> {
        let State { replica, idle_at, .. } = &mut *self.state.lock();
        let Some(log) = replica.log_mut() else { return Ok(()) };
        if std::mem::replace(idle_at, log.log_end()) == log.log_end() { log.release() } else { Ok(()) }
    }

    pub(crate) fn checkpoints(&self) -> Option<Checkpoints> {
        self.state.lock().replica.log().map(Checkpoints::of)
    }

    /// Returns the latest leader epoch of the log.
    pub(crate) fn latest_epoch(&self) -> Option<i32> {
        self.state.lock().replica.log()?.latest_epoch()
    }

    /// Closes the partition and renames its directory. With a `reason`, its files are removed after `file.delete.delay.ms`,
    /// and otherwise they are kept as a stray. The caller must then reset its checkpoints.
    pub(crate) fn remove(self: &Arc<Self>, reason: Option<RemovalReason>, now_ms: i64) -> Result<(), Error> {
        let mut state = self.state.lock();
        let Some(log) = state.replica.end() else { return Ok(()) };
        self.collect_traffic();
        if let Some(relocation) = self.summary.lock().relocation.take() {
            relocation.cancel();
        }
        let (delay_ms, dir) = (state.replica.config().file_delete_delay_ms, state.dir.clone());
        self.dispatch_effects(state);
        match reason {
            Some(reason) => dir.delete(log, (&self.topic, self.index), reason, now_ms + delay_ms),
            None => dir.keep_as_stray(log, (&self.topic, self.index), &self.brokers.alarms),
        }
    }

    /// Drops the log without closing it, as in a crash. The partition serves nothing afterwards.
    pub(crate) fn abandon(&self) {
        let mut state = self.state.lock();
        drop(state.replica.end());
        self.update_summary(&state);
        drop(state);
        self.waiters.wake_all();
    }

    /// Closes the log for a clean shutdown. The partition serves nothing afterwards.
    ///
    /// This does not sync. Write the returned checkpoints only after syncing the log directory.
    pub(crate) fn close(&self) -> Result<Option<(Checkpoints, Option<ClosedLog>)>, Error> {
        let mut state = self.state.lock();
        let Some(log) = state.replica.end() else { return Ok(None) };
        self.update_summary(&state);
        drop(state);
        // Do not notify the fetcher: it has stopped, and its queue would keep the partition alive.
        self.waiters.wake_all();
        let checkpoints = Checkpoints { recovery_point: log.stored_end(), ..Checkpoints::of(&log) };
        let closed = log.close_at_shutdown()?;
        Ok(Some((checkpoints, closed)))
    }
}
