//! The interface between a coordinator shard and its partition's log.

use std::sync::Arc;

use ottla_coordinator::{Journal, TransactionCheck};
use ottla_log::VerificationGuard;
use ottla_protocol::ErrorCode;

use crate::partition::wait::Waiters;
use crate::partition::{self, Partition};
use crate::storage::dir_io::DirIo;

/// A partition that this node leads, as a shard's log.
pub(crate) trait CoordinatorLog: Send + Sync {
    /// As [`Journal::append`].
    fn append(
        self: Arc<Self>,
        batch: &[u8],
        leader_epoch: i32,
        now_ms: i64,
        check: TransactionCheck,
    ) -> Result<(i64, i64), ErrorCode>;

    /// As [`Journal::high_watermark`].
    fn high_watermark(&self, leader_epoch: i32) -> Option<i64>;

    /// Returns the log start and end offsets.
    fn range(&self) -> Result<(i64, i64), String>;

    /// Reads batches from `offset` towards the log end. There is at least one.
    fn read(&self, offset: i64, max_bytes: usize) -> Result<Vec<u8>, String>;

    /// Reports that a read at `offset` has failed. The shard is loaded again once the log is whole.
    fn suspect(&self, _offset: i64) {}

    /// Woken when the high watermark moves, and when the partition's leader changes.
    fn waiters(&self) -> &Waiters;

    /// Returns whether another broker has become the leader, while this node has not unloaded the shard yet.
    fn is_deposed(&self) -> bool {
        false
    }

    /// Returns the queues of the partition's log directory, if it has one.
    fn io(&self) -> Option<Arc<DirIo>> {
        None
    }
}

impl CoordinatorLog for Partition {
    fn append(
        self: Arc<Self>,
        batch: &[u8],
        leader_epoch: i32,
        now_ms: i64,
        check: TransactionCheck,
    ) -> Result<(i64, i64), ErrorCode> {
        let guard = check.guard.map(VerificationGuard::from_number);
        let check = partition::TransactionCheck { guard, version: check.version };
        let appended = self.append_own(batch, Some(leader_epoch), now_ms, check)?;
        self.traffic().messages_in.add((appended.next_offset - appended.base_offset).max(0) as u64);
        self.traffic().bytes_in.add(batch.len() as u64);
        Ok((appended.base_offset, appended.next_offset))
    }

    fn high_watermark(&self, leader_epoch: i32) -> Option<i64> {
        self.high_watermark_of(leader_epoch)
    }

    fn range(&self) -> Result<(i64, i64), String> {
        self.load_range()
    }

    fn read(&self, offset: i64, max_bytes: usize) -> Result<Vec<u8>, String> {
        self.read_for_load(offset, max_bytes)
    }

    fn suspect(&self, offset: i64) {
        self.with_log(|log| log.suspect(offset));
    }

    fn waiters(&self) -> &Waiters {
        Partition::waiters(self)
    }

    fn is_deposed(&self) -> bool {
        Partition::is_deposed(self)
    }

    fn io(&self) -> Option<Arc<DirIo>> {
        Some(Partition::io(self))
    }
}

/// Appends a shard's records to its partition.
pub(super) struct PartitionWriter(pub(super) Arc<dyn CoordinatorLog>);

impl Journal for PartitionWriter {
    fn append(
        &mut self,
        batch: &[u8],
        leader_epoch: i32,
        wall_ms: i64,
        check: TransactionCheck,
    ) -> Result<(i64, i64), ErrorCode> {
        self.0.clone().append(batch, leader_epoch, wall_ms, check)
    }

    fn high_watermark(&self, leader_epoch: i32) -> Option<i64> {
        self.0.high_watermark(leader_epoch)
    }
}
