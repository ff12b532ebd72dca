//! Full batches on their way from who appends to who writes. Neither of them has it for longer than it takes to put one in or
//! take one out, so that they do not wait for each other.

use std::collections::VecDeque;
use std::thread::JoinHandle;

use super::intake::Full;

/// Bytes of full batches that may wait, but at least one batch.
const MOST_BYTES_WAITING: usize = 1 << 20;

/// See the module.
#[derive(Debug)]
pub(super) struct Queue {
    /// The oldest first.
    full: VecDeque<Full>,
    most_full: usize,
    /// What batches that are written were built in.
    spare: Vec<Vec<u8>>,
    buffer_bytes: usize,
    /// The disk has refused a batch: before anything else, it is tried again.
    pub(super) has_refused: bool,
    pub(super) is_closed: bool,
    /// Whether a thread writes what waits here, and the one that does or did it.
    pub(super) has_thread: bool,
    pub(super) thread: Option<JoinHandle<()>>,
}

impl Queue {
    pub(super) fn new(buffer_bytes: usize) -> Queue {
        Queue {
            full: VecDeque::new(),
            most_full: (MOST_BYTES_WAITING / buffer_bytes.max(1)).clamp(1, 16),
            spare: Vec::new(),
            buffer_bytes,
            has_refused: false,
            is_closed: false,
            has_thread: false,
            thread: None,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.full.is_empty()
    }

    /// Whether another batch may wait.
    pub(super) fn has_room(&self) -> bool {
        self.full.len() < self.most_full
    }

    /// Whether those who wait for room are to go on: not for each batch that is taken out.
    pub(super) fn has_much_room(&self) -> bool {
        self.full.len() <= self.most_full / 2
    }

    pub(super) fn push(&mut self, batch: Full) {
        self.full.push_back(batch);
    }

    /// The oldest batch, and those behind it with which it has no more than so many bytes.
    pub(super) fn pop(&mut self, bytes: usize) -> Vec<Full> {
        let sums = self.full.iter().scan(0, |sum, batch| {
            *sum += batch.len();
            Some(*sum)
        });
        let count = sums.take_while(|sum| *sum <= bytes).count().max(1).min(self.full.len());
        self.full.drain(..count).collect()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Full> {
        self.full.iter()
    }

    /// A buffer for the next batch.
    pub(super) fn buffer(&mut self) -> Vec<u8> {
        self.spare.pop().unwrap_or_default()
    }

    /// Gives back what a batch was built in.
    pub(super) fn recycle(&mut self, mut buffer: Vec<u8>) {
        let is_of_use = buffer.capacity() > 0 && buffer.capacity() <= 2 * self.buffer_bytes;
        if is_of_use && self.spare.len() <= 2 * self.most_full {
            // Another core has it in its cache. An empty one is zeroed a page ahead of its records, which fetches it at once:
            // else each record would wait for its own lines.
            buffer.clear();
            self.spare.push(buffer);
        }
    }
}
