//! The queue of closed batches between appenders and the writer. Its lock is held only to push or pop, so
//! neither side waits for the other.

use std::collections::VecDeque;
use std::thread::JoinHandle;

use super::accumulator::ClosedBatch;

/// The queue's capacity in bytes. It always holds at least one batch.
const MAX_QUEUED_BYTES: usize = 1 << 20;

/// Closed batches waiting to be written, and the state of the writer thread.
#[derive(Debug)]
pub(super) struct Queue {
    /// The oldest first.
    full: VecDeque<ClosedBatch>,
    max_batches: usize,
    /// Buffers of written batches, kept for reuse.
    spare: Vec<Vec<u8>>,
    buffer_bytes: usize,
    /// A write has failed. That batch must be retried before any other.
    pub(super) has_failed_write: bool,
    pub(super) is_closed: bool,
    /// Whether the writer thread is running. `thread` is the current or most recent one.
    pub(super) has_thread: bool,
    pub(super) thread: Option<JoinHandle<()>>,
}

impl Queue {
    pub(super) fn new(buffer_bytes: usize) -> Queue {
        Queue {
            full: VecDeque::new(),
            max_batches: (MAX_QUEUED_BYTES / buffer_bytes.max(1)).clamp(1, 16),
            spare: Vec::new(),
            buffer_bytes,
            has_failed_write: false,
            is_closed: false,
            has_thread: false,
            thread: None,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.full.is_empty()
    }

    /// Whether another batch can be queued.
    pub(super) fn has_space(&self) -> bool {
        self.full.len() < self.max_batches
    }

    /// Whether to wake blocked appenders. Waiting until the queue is half empty avoids a wakeup per batch.
    pub(super) fn is_half_empty(&self) -> bool {
        self.full.len() <= self.max_batches / 2
    }

    pub(super) fn push(&mut self, batch: ClosedBatch) {
        self.full.push_back(batch);
    }

    /// Removes the oldest batch, plus following ones up to a total of `bytes`.
    pub(super) fn pop(&mut self, bytes: usize) -> Vec<ClosedBatch> {
        let sums = self.full.iter().scan(0, |sum, batch| {
            *sum += batch.len();
            Some(*sum)
        });
        let count = sums.take_while(|sum| *sum <= bytes).count().max(1).min(self.full.len());
        self.full.drain(..count).collect()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &ClosedBatch> {
        self.full.iter()
    }

    /// A buffer for the next batch.
    pub(super) fn buffer(&mut self) -> Vec<u8> {
        self.spare.pop().unwrap_or_default()
    }

    /// Keeps a written batch's buffer for reuse.
    pub(super) fn recycle(&mut self, mut buffer: Vec<u8>) {
        let is_reusable = buffer.capacity() > 0 && buffer.capacity() <= 2 * self.buffer_bytes;
        if is_reusable && self.spare.len() <= 2 * self.max_batches {
            // The buffer is in another core's cache. The builder zeroes an empty buffer a page ahead of its
            // records, which fetches the cache lines in bulk instead of stalling on each record.
            buffer.clear();
            self.spare.push(buffer);
        }
    }
}
