//! Reads from a partition: Fetch, ListOffsets, OffsetForLeaderEpoch and coordinator loading. Also
//! DeleteRecords.

use std::sync::Arc;

use ottla_log::Slice;
use ottla_protocol::ErrorCode;
use ottla_replica::{FetchRead, Producer, RecordedDeletion, TierHold};
use ottla_replication::follower::Fetch;
use tracing::debug;

use super::repair::Damage;
use super::replica_host::ReplicaHost;
use super::summary::Role;
use super::tier::RemoteFetch;
use super::{FoundOffset, OffsetSpec, Partition, Reader, Requester, State};
use crate::storage::nonblocking::{self, RequestError};

const CLOSED: &str = "the partition is closed";

impl Partition {
    /// Reads up to `max_bytes` for `fetch`. With `at_least_one`, returns the first batch even if it is
    /// larger. The caller must [verify](Partition::verify) the records before it sends them.
    pub(crate) fn fetch(
        self: &Arc<Self>,
        fetch: &Fetch,
        max_bytes: usize,
        at_least_one: bool,
        reader: Reader,
    ) -> Result<FetchRead, RequestError> {
        let mut state = self.lock_for_request()?;
        let is_throttled = matches!(reader, Reader::Replica { .. }) && self.is_leader_throttled(&state);
        let State { replica, dir, .. } = &mut *state;
        let host = ReplicaHost { partition: self, dir, is_throttled };
        let mut read = replica.try_fetch(fetch, max_bytes, at_least_one, reader, &host);
        // A failback's comparison needs the records that will remain once the local ones are deleted.
        if (replica.is_remote(fetch.offset) || (fetch.is_comparison() && replica.config().remote_storage))
            && let (Ok(found), Reader::Client { committed, .. }) = (&mut read, reader)
        {
            found.slice = None;
            let fetch =
                RemoteFetch { offset: fetch.offset, max_bytes, at_least_one, read_committed: committed };
            let tier = self.brokers.tier().ok_or(ErrorCode::KafkaStorageError.into());
            read = tier.and_then(|tier| tier.fetch(self, replica, fetch, found)).and(read);
        }
        self.dispatch_effects(state);
        let read = read?;
        // An empty read does not count against the quota.
        if let Some(slice) = read.slice.as_ref().filter(|_| is_throttled) {
            self.brokers.leader_quota.record(slice.len(), self.brokers.now_ms());
        }
        Ok(read)
    }

    /// Verifies the batches of a [fetch](Partition::fetch) as far as offset `until`, without the partition's lock.
    #[inline]
    pub(crate) fn verify(&self, slice: &mut Slice, until: i64) -> Result<(), RequestError> {
        if slice.is_verified() {
            return Ok(());
        }
        nonblocking::verifying(slice, slice.len(), |slice| slice.verify_until(until))?.map_err(|error| {
            // The log has reported any damage for its repair.
            debug!("failed to read from partition {self:?}: {error}");
            self.traffic.failed_fetch_requests.add(1);
            ErrorCode::KafkaStorageError.into()
        })
    }

    /// Records the high watermark that was sent to follower `replica`. If the lock is busy, it is sent again.
    pub(crate) fn watermark_sent(&self, replica: i32, high_watermark: i64) {
        if let Some(mut state) = self.state.try_lock() {
            state.replica.watermark_sent(replica, high_watermark);
        }
    }

    /// Returns the preferred read replica for a consumer in `rack` (KIP-392).
    pub(crate) fn preferred_read_replica(&self, fetch_offset: i64, rack: &str) -> Option<i32> {
        let mut state = self.state.try_lock()?;
        self.call(&mut state, |replica, host| replica.preferred_read_replica(fetch_offset, rack, host))
    }

    /// Returns the offset range that a coordinator must load when it becomes leader.
    pub(crate) fn load_range(&self) -> Result<(i64, i64), String> {
        Ok(self.state.lock().replica.load_range().ok_or(CLOSED)?)
    }

    /// Reads batches from `offset` towards the log end. There is at least one.
    pub(crate) fn read_for_load(&self, offset: i64, max_bytes: usize) -> Result<Vec<u8>, String> {
        let read = self.state.lock().replica.read_for_load(offset, max_bytes).ok_or(CLOSED)?;
        let slice = read.map_err(|error| error.to_string())?;
        slice.to_vec().map_err(|error| error.to_string())
    }

    /// Looks up an offset for ListOffsets. Returns `None` if no record has such a late timestamp.
    pub(crate) fn offset_of(
        &self,
        spec: OffsetSpec,
        requester: Requester,
        current_leader_epoch: i32,
    ) -> Result<Option<FoundOffset>, RequestError> {
        if self.is_locked()
            && let Some(found) = self.offset_in_summary(spec, requester, current_leader_epoch)
        {
            return Ok(Some(found));
        }
        Ok(self.lock_for_request()?.replica.try_offset_of(spec, requester, current_leader_epoch)?)
    }

    /// Looks up a consumer's earliest or latest offset without the lock. Returns `None` for all other cases.
    fn offset_in_summary(
        &self,
        spec: OffsetSpec,
        requester: Requester,
        current_epoch: i32,
    ) -> Option<FoundOffset> {
        let Requester::Consumer { read_committed } = requester else { return None };
        let is_deposed = self.is_deposed();
        let summary = self.summary.lock();
        let (Role::Leader { epoch, epoch_start }, TierHold::None) = (summary.role, summary.tier_hold) else {
            return None;
        };
        if is_deposed
            || summary.damage != Damage::None
            || ![-1, epoch].contains(&current_epoch)
            || epoch_start > summary.high_watermark
        {
            return None;
        }
        let (offset, leader_epoch) = match spec {
            OffsetSpec::Earliest => (summary.log_start, -1),
            OffsetSpec::Latest if read_committed => (summary.last_stable_offset, epoch),
            OffsetSpec::Latest => (summary.high_watermark, epoch),
            _ => return None,
        };
        Some(FoundOffset { offset, timestamp_ms: -1, leader_epoch })
    }

    /// Returns the largest leader epoch up to `epoch` and its end offset, or (-1, -1) if there is none.
    pub(crate) fn epoch_end(
        &self,
        epoch: i32,
        current_leader_epoch: i32,
    ) -> Result<(i32, i64), RequestError> {
        Ok(self.lock_for_request()?.replica.epoch_end(epoch, current_leader_epoch)?)
    }

    /// Returns the low watermark for a DeleteRecords request that waits for `offset`.
    pub(crate) fn deletion_progress(&self, offset: i64) -> Result<i64, RequestError> {
        let mut state = self.lock_for_request()?;
        Ok(self.call(&mut state, |replica, host| replica.recorded_deletion_progress(offset, host))?)
    }

    /// See [`Replica::deletion_to_record`](ottla_replica::Replica::deletion_to_record).
    pub(crate) fn deletion_to_record(&self) -> Result<RecordedDeletion, RequestError> {
        let deletion = self.lock_for_request()?.replica.deletion_to_record(self.topic_id, self.index);
        Ok(deletion.ok_or(ErrorCode::NotLeaderOrFollower)?)
    }

    /// Returns whether the record of a deletion is known to be no longer needed.
    pub(crate) fn has_outlived(&self, deletion: &RecordedDeletion) -> bool {
        self.state.try_lock().is_some_and(|state| state.replica.has_outlived(deletion))
    }

    /// Returns whether a deletion up to `offset` is known to wait for a follower, and not only for this broker's disk.
    pub(crate) fn deletion_awaits_follower(&self, offset: i64) -> bool {
        let Some(state) = self.state.try_lock() else { return false };
        state.replica.leader().is_some_and(|leader| leader.electable_log_start() < offset)
    }

    /// Raises the log start offset and returns the new one; -1 means the high watermark. The checkpoint and
    /// the followers catch up later (see [`Partition::deletion_progress`]).
    pub(crate) fn delete_records(self: &Arc<Self>, offset: i64) -> Result<i64, RequestError> {
        let mut state = self.lock_for_request()?;
        let log_start = self.call(&mut state, |replica, host| replica.delete_records(offset, host));
        self.dispatch_effects(state);
        self.notify_tier();
        Ok(log_start?)
    }

    /// Returns the partition's producer state, for DescribeProducers. Followers have it too.
    pub(crate) fn producers(&self) -> Result<Vec<Producer>, RequestError> {
        Ok(self.lock_for_request()?.replica.producers()?)
    }
}
