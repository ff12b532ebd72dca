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
    pub fn next_within(&mut self, patience: Duration) -> Result<Option<CommitLogRecord>, CommitLogError> {
        self.next_until(Instant::now().checked_add(patience))
    }

    fn next_until(&mut self, deadline: Option<Instant>) -> Result<Option<CommitLogRecord>, CommitLogError> {
        loop {
            match self.records.next().transpose() {
                Ok(None) if !self.records.has_failed => {}
                Err(CommitLogError::Closed) => return Ok(None),
                record => return record,
            }
            let shared = &self.records.shared;
            let mut intake = shared.intake.lock();
            while !intake.is_closed() && intake.end() <= self.records.next {
                intake.waiting += 1;
                let is_late = match deadline {
                    Some(deadline) => shared.grown.wait_until(&mut intake, deadline).timed_out(),
                    None => {
                        shared.grown.wait(&mut intake);
                        false
                    }
                };
                intake.waiting -= 1;
                if is_late {
                    return Ok(None);
                }
            }
            if intake.is_closed() {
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
