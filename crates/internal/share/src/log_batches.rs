//! Finds the batch boundaries in fetched log data from the batch headers alone.

use std::collections::HashSet;

use ottla_records::{BatchHeader, HEADER_SIZE};

use crate::LogBatch;

/// The complete batches in fetched log data, with their end positions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LogBatches {
    found: Vec<LogBatch>,
    ends: Vec<usize>,
}

impl LogBatches {
    /// Finds the batches that hold `max_records` records from `offset` on, within `size` bytes of fetched
    /// data.
    ///
    /// `head` reads the batch header at a byte position. `aborted` lists the producer id and first offset of
    /// each aborted transaction.
    ///
    /// # Errors
    /// Returns the error of `head`.
    pub fn find<E>(
        size: usize,
        mut head: impl FnMut(usize) -> Result<BatchHeader, E>,
        aborted: &[(i64, i64)],
        offset: i64,
        max_records: i64,
    ) -> Result<LogBatches, E> {
        let mut batches = LogBatches::default();
        let mut to_come = aborted.to_vec();
        let mut open = HashSet::new();
        let mut at = 0;
        while at + HEADER_SIZE <= size {
            let header = head(at)?;
            let end = at + header.size_in_bytes();
            if end > size {
                // The batch is truncated by the fetch size.
                break;
            }
            let is_aborted = if aborted.is_empty() {
                false
            } else {
                to_come.retain(|(producer, first)| {
                    let begins = *first <= header.last_offset();
                    if begins {
                        open.insert(*producer);
                    }
                    !begins
                });
                // The next marker of its producer ends the transaction.
                let ends = header.is_control() && open.remove(&header.producer_id);
                !ends && header.is_transactional() && open.contains(&header.producer_id)
            };
            let (first, last) = (header.base_offset, header.last_offset());
            batches.found.push(LogBatch { first, last, is_aborted });
            batches.ends.push(end);
            if last - offset + 1 >= max_records {
                break;
            }
            at = end;
        }
        Ok(batches)
    }

    #[cfg(test)]
    pub(crate) fn of(found: &[LogBatch]) -> LogBatches {
        LogBatches { found: found.to_vec(), ends: (1..=found.len()).collect() }
    }

    /// The batches, in the log's order.
    #[must_use]
    pub fn found(&self) -> &[LogBatch] {
        &self.found
    }

    /// Returns the number of bytes that cover the records up to `offset`.
    #[must_use]
    pub fn end_of(&self, offset: i64) -> usize {
        let at = self.found.partition_point(|batch| batch.last < offset);
        self.ends.get(at).or(self.ends.last()).copied().unwrap_or(0)
    }
}
