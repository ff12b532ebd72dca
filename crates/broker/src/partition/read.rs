//! Reads from a partition: Fetch, ListOffsets, OffsetForLeaderEpoch and coordinator loading. Also
//! DeleteRecords.

use std::sync::Arc;

use ottla_protocol::ErrorCode;
use ottla_replica::{FetchRead, Producer};
use ottla_replication::follower::Fetch;

use super::replica_host::ReplicaHost;
use super::{FoundOffset, OffsetSpec, Partition, Reader, Requester, State};

const CLOSED: &str = "the partition is closed";

impl Partition {
    /// Reads up to `max_bytes` for `fetch`. With `at_least_one`, returns the first batch even if it is
    /// larger.
    pub(crate) fn fetch(
        self: &Arc<Self>,
        fetch: &Fetch,
        max_bytes: usize,
        at_least_one: bool,
        reader: Reader,
    ) -> Result<FetchRead, ErrorCode> {
        let mut state = self.state.lock();
        let is_throttled = matches!(reader, Reader::Replica { .. }) && self.is_leader_throttled(&state);
        let State { replica, dir, .. } = &mut *state;
        let host = ReplicaHost { partition: self, dir, is_throttled };
        let read = replica.fetch(fetch, max_bytes, at_least_one, reader, &host);
        self.dispatch_effects(state);
        let read = read?;
        // An empty read does not count against the quota.
        if let Some(slice) = read.slice.as_ref().filter(|_| is_throttled) {
            self.brokers.leader_quota.record(slice.len(), self.brokers.now_ms());
        }
        Ok(read)
    }

    /// Records the high watermark that was sent to follower `replica`.
    pub(crate) fn watermark_sent(&self, replica: i32, high_watermark: i64) {
        self.state.lock().replica.watermark_sent(replica, high_watermark);
    }

    /// Returns the preferred read replica for a consumer in `rack` (KIP-392).
    pub(crate) fn preferred_read_replica(&self, fetch_offset: i64, rack: &str) -> Option<i32> {
        let mut state = self.state.lock();
        self.call(&mut state, |replica, host| replica.preferred_read_replica(fetch_offset, rack, host))
    }

    /// Returns the high watermark while this node leads in `leader_epoch`. Afterwards returns `None`, because
    /// records appended in that epoch may have been truncated.
    pub(crate) fn high_watermark_of(&self, leader_epoch: i32) -> Option<i64> {
        self.state.lock().replica.high_watermark_of(leader_epoch)
    }

    /// Returns the offset range that a coordinator must load when it becomes leader.
    pub(crate) fn load_range(&self) -> Result<(i64, i64), String> {
        Ok(self.state.lock().replica.load_range().ok_or(CLOSED)?)
    }

    /// Reads batches from `offset` towards the log end. The first is complete; `max_bytes` may cut off the
    /// last.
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
    ) -> Result<Option<FoundOffset>, ErrorCode> {
        self.state.lock().replica.offset_of(spec, requester, current_leader_epoch)
    }

    /// Returns the largest leader epoch up to `epoch` and its end offset, or (-1, -1) if there is none.
    pub(crate) fn epoch_end(&self, epoch: i32, current_leader_epoch: i32) -> Result<(i32, i64), ErrorCode> {
        self.state.lock().replica.epoch_end(epoch, current_leader_epoch)
    }

    /// Returns the low watermark: the smallest log start offset among the live replicas.
    pub(crate) fn low_watermark(&self) -> Result<i64, ErrorCode> {
        let mut state = self.state.lock();
        self.call(&mut state, |replica, host| replica.low_watermark(host))
    }

    /// Raises the log start offset and returns the new one; -1 means the high watermark. Followers catch up
    /// later (see [`Partition::low_watermark`]).
    pub(crate) fn delete_records(self: &Arc<Self>, offset: i64) -> Result<i64, ErrorCode> {
        self.with_replica(|replica, host| replica.delete_records(offset, host))
    }

    /// Returns the partition's producer state, for DescribeProducers. Followers have it too.
    pub(crate) fn producers(&self) -> Result<Vec<Producer>, ErrorCode> {
        self.state.lock().replica.producers()
    }
}
