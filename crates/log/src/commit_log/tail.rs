//! A reader that waits for new records.

use std::time::{Duration, Instant};

use super::{CommitLogError, CommitLogRecord, Records};

/// A reader that blocks at the log end until more records are appended, like `tail -f`.
///
/// It ends when the log is closed with [`CommitLog::close`](super::CommitLog::close), or after the first
/// error. It counts as a handle, so dropping the other handles does not end it.
#[derive(Debug)]
pub struct Tail {
    records: Records,
}

impl Tail {
    pub(super) fn new(records: Records) -> Tail {
        Tail { records }
    }

    /// Returns the next record. Returns `None` on timeout, if the log is closed, or after an earlier error.
    pub fn next_within(&mut self, timeout: Duration) -> Result<Option<CommitLogRecord>, CommitLogError> {
        self.next_until(Instant::now().checked_add(timeout))
    }

    fn next_until(&mut self, deadline: Option<Instant>) -> Result<Option<CommitLogRecord>, CommitLogError> {
        loop {
            match self.records.next().transpose() {
                Ok(None) if !self.records.has_failed => {}
                Err(CommitLogError::Closed) => return Ok(None),
                record => return record,
            }
            let shared = &self.records.shared;
            let mut accumulator = shared.accumulator.lock();
            while !accumulator.is_closed() && accumulator.end() <= self.records.next {
                accumulator.waiting += 1;
                let timed_out = match deadline {
                    Some(deadline) => {
                        shared.appended_signal.wait_until(&mut accumulator, deadline).timed_out()
                    }
                    None => {
                        shared.appended_signal.wait(&mut accumulator);
                        false
                    }
                };
                accumulator.waiting -= 1;
                if timed_out {
                    return Ok(None);
                }
            }
            if accumulator.is_closed() {
                return Ok(None);
            }
        }
    }
}

impl Iterator for Tail {
    type Item = Result<CommitLogRecord, CommitLogError>;

    fn next(&mut self) -> Option<Self::Item> {
        self.next_until(None).transpose()
    }
}
