//! The batches of one partition that the destination has not committed yet.

use std::collections::VecDeque;

use bytes::Bytes;
use ottla_base::ids::{LeaderEpoch, Offset, ProducerId};
use ottla_records::Entry;

use crate::command::{Command, Report};
use crate::point::pass_producer_id;

/// The size at which an append takes no further batches.
const APPEND_BYTES: usize = 1 << 20;

#[derive(Debug)]
struct Chunk {
    batches: Bytes,
    /// The offset after the last batch.
    end: Offset,
    max_epoch: LeaderEpoch,
    /// The source's log start offset, if it has passed the end of the previous chunk. Otherwise 0.
    deleted_end: Offset,
}

/// The next append of a partition.
pub(super) struct NextAppend {
    pub(super) command: Command,
    pub(super) max_epoch: LeaderEpoch,
    /// See [`Request::follows_deletion`](crate::command::Request::follows_deletion).
    pub(super) follows_deletion: bool,
}

/// Batches stay here until they are committed, because a new leader may lack them.
#[derive(Debug)]
pub(super) struct Queue {
    chunks: VecDeque<Chunk>,
    /// The chunks have all of the source's batches from `start` to `end`.
    start: Offset,
    end: Offset,
    /// The leader's log end offset at its last report.
    log_end: Offset,
    committed: Offset,
    /// [`Chunk::deleted_end`] of the next chunk.
    deleted_end: Offset,
}

impl Queue {
    pub(super) fn new(report: &Report) -> Queue {
        let end = report.end_offset;
        Queue {
            chunks: VecDeque::new(),
            start: end,
            end,
            log_end: end,
            committed: report.high_watermark,
            deleted_end: 0,
        }
    }

    pub(super) fn end(&self) -> Offset {
        self.end
    }

    pub(super) fn committed(&self) -> Offset {
        self.committed
    }

    pub(super) fn bytes(&self) -> usize {
        self.chunks.iter().map(|chunk| chunk.batches.len()).sum()
    }

    pub(super) fn skip(&mut self, to: Offset) {
        if to > self.end {
            self.end = to;
            self.deleted_end = to;
        }
    }

    /// The leader verifies the checksums.
    pub(super) fn push(&mut self, batches: Bytes, next_producer_id: &mut ProducerId) -> Result<(), String> {
        let (mut rest, mut end, mut max_epoch) = (&batches[..], self.end, -1);
        while !rest.is_empty() {
            let entry = Entry::parse(rest).map_err(|error| error.to_string())?;
            if !(end..Offset::MAX).contains(&entry.last_offset()) {
                return Err(format!("a batch ends at offset {}, before {end}", entry.last_offset()));
            }
            pass_producer_id(next_producer_id, entry.as_batch().map_or(-1, |batch| batch.producer_id));
            (end, max_epoch) = (entry.last_offset() + 1, max_epoch.max(entry.leader_epoch()));
            rest = &rest[entry.bytes().len()..];
        }
        if !batches.is_empty() {
            let deleted_end = std::mem::take(&mut self.deleted_end);
            self.chunks.push_back(Chunk { batches, end, max_epoch, deleted_end });
            self.end = end;
        }
        Ok(())
    }

    /// Returns the next append. One without batches waits for the high watermark.
    pub(super) fn next_append(&self) -> Option<NextAppend> {
        let (mut batches, mut size, mut max_epoch) = (Vec::new(), 0, -1);
        let mut follows_deletion = false;
        for chunk in self.chunks.iter().filter(|chunk| chunk.end > self.log_end) {
            let is_after_gap = chunk.deleted_end > self.log_end;
            if size > 0 && (is_after_gap || size + chunk.batches.len() > APPEND_BYTES) {
                break;
            }
            follows_deletion |= is_after_gap;
            let mut at = 0;
            while let Ok(entry) = Entry::parse(&chunk.batches[at..])
                && entry.last_offset() < self.log_end
            {
                at += entry.bytes().len();
            }
            batches.push(chunk.batches.slice(at..));
            (size, max_epoch) = (size + chunk.batches.len() - at, max_epoch.max(chunk.max_epoch));
        }
        let is_needed = size > 0 || self.committed < self.log_end;
        let command = Command::Append { end_offset: self.log_end, batches };
        is_needed.then_some(NextAppend { command, max_epoch, follows_deletion })
    }

    /// Drops the committed batches and returns their size. Returns `None` if the queue does not continue the leader's log.
    pub(super) fn update(&mut self, report: &Report) -> Option<usize> {
        if !(self.start..=self.end).contains(&report.end_offset) {
            return None;
        }
        self.log_end = report.end_offset;
        // A new leader's high watermark may lag.
        self.committed = self.committed.max(report.high_watermark).min(self.log_end);
        let mut freed = 0;
        while let Some(chunk) = self.chunks.pop_front_if(|chunk| chunk.end <= self.committed) {
            (self.start, freed) = (chunk.end, freed + chunk.batches.len());
        }
        Some(freed)
    }
}
