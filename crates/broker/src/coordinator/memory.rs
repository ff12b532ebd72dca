//! An in-memory [`CoordinatorLog`] for tests.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_coordinator::TransactionCheck;
use ottla_protocol::ErrorCode;
use ottla_records::{Batch, BatchIter};
use parking_lot::Mutex;

use super::partition_writer::CoordinatorLog;
use crate::partition::wait::Waiters;

/// An in-memory partition whose high watermark the test controls.
#[derive(Default)]
pub(crate) struct Memory {
    pub(crate) state: Mutex<State>,
    waiters: Waiters,
    /// Commits everything after the next read.
    pub(crate) rises: AtomicBool,
}

#[derive(Default)]
pub(crate) struct State {
    pub(crate) bytes: Vec<u8>,
    pub(crate) end: i64,
    high_watermark: i64,
    pub(crate) epoch: i32,
    /// Commits every append immediately, as with a single replica.
    is_alone: bool,
}

impl CoordinatorLog for Memory {
    fn append(
        self: Arc<Self>,
        batch: &[u8],
        epoch: i32,
        _now_ms: i64,
        _check: TransactionCheck,
    ) -> Result<(i64, i64), ErrorCode> {
        let mut state = self.state.lock();
        if state.epoch != epoch {
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        let base = state.end;
        let count = Batch::parse(batch).unwrap().header().next_offset();
        state.bytes.extend_from_slice(&base.to_be_bytes());
        state.bytes.extend_from_slice(&batch[8..]);
        state.end += count;
        if state.is_alone {
            state.high_watermark = state.end;
        }
        Ok((base, state.end))
    }

    fn high_watermark(&self, leader_epoch: i32) -> Option<i64> {
        let state = self.state.lock();
        (state.epoch == leader_epoch).then_some(state.high_watermark)
    }

    fn range(&self) -> Result<(i64, i64), String> {
        Ok((0, self.state.lock().end))
    }

    /// Like a real log, starts at the batch that contains `offset`, returns that batch whole and cuts off at
    /// `max_bytes`.
    fn read(&self, offset: i64, max_bytes: usize) -> Result<Vec<u8>, String> {
        let state = self.state.lock();
        let mut from = 0;
        let mut first = 0;
        for batch in BatchIter::new(&state.bytes) {
            let batch = batch.unwrap();
            first = batch.size_in_bytes();
            if batch.header().next_offset() > offset {
                break;
            }
            from += first;
        }
        let to = (from + max_bytes.max(first)).min(state.bytes.len());
        let read = state.bytes[from..to].to_vec();
        let end = state.end;
        drop(state);
        if offset > 0 && self.rises.swap(false, Ordering::SeqCst) {
            self.commit_up_to(end);
        }
        Ok(read)
    }

    fn waiters(&self) -> &Waiters {
        &self.waiters
    }
}

impl Memory {
    /// Creates an empty log that is led in `epoch`.
    pub(crate) fn led(epoch: i32, is_alone: bool) -> Arc<Memory> {
        let state = State { epoch, is_alone, ..State::default() };
        Arc::new(Memory { state: Mutex::new(state), ..Memory::default() })
    }

    pub(crate) fn commit_up_to(&self, offset: i64) {
        self.state.lock().high_watermark = offset;
        self.waiters.wake_all();
    }

    pub(crate) fn end(&self) -> i64 {
        self.state.lock().end
    }

    /// Returns a replica of this log that is led in `epoch`.
    pub(crate) fn copy(&self, epoch: i32) -> Arc<Memory> {
        let state = self.state.lock();
        let (bytes, end, high_watermark) = (state.bytes.clone(), state.end, state.high_watermark);
        let state = State { bytes, end, high_watermark, epoch, is_alone: false };
        Arc::new(Memory { state: Mutex::new(state), ..Memory::default() })
    }
}
