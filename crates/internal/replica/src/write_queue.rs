//! The order of a partition's appends that wait for its disk.

use std::collections::VecDeque;

use ottla_protocol::ErrorCode;

/// The waiting appends of one partition, each with a value of the caller's. They are written one at a time, in arrival
/// order. Report one that fails to [`ProducerOrder::failed`](crate::ProducerOrder::failed).
#[derive(Debug)]
pub struct WriteQueue<T> {
    waiting: VecDeque<(u64, T)>,
    last_ticket: u64,
}

impl<T> Default for WriteQueue<T> {
    fn default() -> WriteQueue<T> {
        WriteQueue { waiting: VecDeque::new(), last_ticket: 0 }
    }
}

impl<T> WriteQueue<T> {
    /// Adds an append, and returns its ticket.
    pub fn push(&mut self, value: T) -> u64 {
        self.last_ticket += 1;
        self.waiting.push_back((self.last_ticket, value));
        self.last_ticket
    }

    /// Returns whether an append may be written now, or `None` while it must wait. Call [`WriteQueue::remove`] once it has
    /// been written or has failed.
    ///
    /// An append fails, with nothing written, if it would have to wait although it `is_overdue` or the leadership has moved.
    #[must_use]
    pub fn poll(
        &self,
        ticket: u64,
        is_disk_stuck: bool,
        is_leader: bool,
        is_overdue: bool,
    ) -> Option<Result<(), ErrorCode>> {
        if !is_disk_stuck && self.waiting.front().is_some_and(|(first, _)| *first == ticket) {
            Some(Ok(()))
        } else if !is_leader {
            Some(Err(ErrorCode::NotLeaderOrFollower))
        } else {
            is_overdue.then_some(Err(ErrorCode::RequestTimedOut))
        }
    }

    /// Removes an append. If that gives another its turn, returns the other's value.
    pub fn remove(&mut self, ticket: u64) -> Option<&T> {
        let at = self.waiting.binary_search_by_key(&ticket, |(ticket, _)| *ticket).ok()?;
        self.waiting.remove(at);
        if self.waiting.is_empty() {
            // Most partitions are idle, and keep no memory here.
            self.waiting = VecDeque::new();
        }
        self.waiting.front().filter(|_| at == 0).map(|(_, value)| value)
    }
}
