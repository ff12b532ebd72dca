//! Splits fetched bytes into record batches, and finds the outcome of their transactions.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use ottla_records::batch::peek;
use ottla_records::control::ControlType;
use ottla_records::{Batch, BatchError, BatchHeader};

use super::TransactionOutcome;

/// One partition of a Fetch response.
#[derive(Debug, Clone, Default)]
pub struct Chunk {
    /// The batches. The last one may be cut at the fetch size.
    pub bytes: Bytes,
    /// The first offset and producer ID of each aborted transaction. Only a `read_committed` fetch lists them.
    pub aborted: Vec<(i64, i64)>,
    /// Whether the fetch was `read_committed`.
    pub is_committed: bool,
    /// The offset up to which the fetch could read: the last stable offset or the high watermark.
    pub end: i64,
    /// Whether no earlier partition returned data. Only then is a batch returned even if it exceeds the fetch size.
    pub is_first: bool,
    /// Whether the log does not continue [`Read::last_fetched_epoch`](super::Read::last_fetched_epoch) at the offset.
    pub has_diverged: bool,
}

/// A complete batch of a chunk.
#[derive(Debug, Clone)]
pub struct FetchedBatch {
    /// The base offset.
    pub first: i64,
    /// The offset after the batch.
    pub next: i64,
    /// `None` for a message in a format older than Kafka 0.11.
    pub header: Option<BatchHeader>,
    /// `None` outside a transaction, and for a marker.
    pub transaction: Option<TransactionOutcome>,
    /// The batch as it is stored.
    pub bytes: Bytes,
}

impl Chunk {
    /// Returns the complete batches, without verifying them.
    ///
    /// # Errors
    /// The bytes do not start with a batch.
    pub fn split(&self) -> Result<Vec<FetchedBatch>, BatchError> {
        let mut batches: Vec<FetchedBatch> = Vec::new();
        let mut rest = self.bytes.clone();
        while !rest.is_empty() {
            let frame = match peek(&rest) {
                Ok(frame) if frame.size <= rest.len() => frame,
                Err(error) if !error.is_torn() && batches.is_empty() => {
                    return Err(error);
                }
                // The broker may cut the last batch at the fetch size.
                _ => break,
            };
            let bytes = rest.split_to(frame.size);
            let header = BatchHeader::parse(&bytes).ok();
            let first = frame.base_offset;
            let next = header.map_or(first, |header| header.next_offset()).max(first.saturating_add(1));
            batches.push(FetchedBatch { first, next, header, transaction: None, bytes });
        }
        match self.is_committed {
            true => self.mark_from_list(&mut batches),
            false => self.mark_from_markers(&mut batches),
        }
        Ok(batches)
    }

    /// Below the last stable offset, a transaction is committed unless the broker lists it as aborted.
    fn mark_from_list(&self, batches: &mut [FetchedBatch]) {
        let mut to_come = self.aborted.clone();
        to_come.sort_unstable_by(|a, b| b.cmp(a));
        let mut aborting = HashSet::new();
        for batch in batches {
            while let Some((_, producer)) = to_come.pop_if(|(first, _)| *first < batch.next) {
                aborting.insert(producer);
            }
            let Some(header) = batch.header.filter(BatchHeader::is_transactional) else { continue };
            if header.is_control() {
                if batch.marker() == Some(TransactionOutcome::Aborted) {
                    aborting.remove(&header.producer_id);
                }
            } else if aborting.contains(&header.producer_id) {
                batch.transaction = Some(TransactionOutcome::Aborted);
            } else {
                batch.transaction = Some(TransactionOutcome::Committed);
            }
        }
    }

    /// From the last stable offset on, only the producer's next marker gives the outcome.
    fn mark_from_markers(&self, batches: &mut [FetchedBatch]) {
        let without_marker = match batches.last().is_some_and(|last| last.next >= self.end) {
            true => TransactionOutcome::Open,
            false => TransactionOutcome::Unstable,
        };
        let mut outcomes = HashMap::new();
        for batch in batches.iter_mut().rev() {
            let Some(header) = batch.header.filter(BatchHeader::is_transactional) else { continue };
            if header.is_control() {
                outcomes.extend(batch.marker().map(|outcome| (header.producer_id, outcome)));
            } else {
                batch.transaction =
                    Some(outcomes.get(&header.producer_id).copied().unwrap_or(without_marker));
            }
        }
    }
}

impl FetchedBatch {
    /// Returns the outcome that a control batch records. Markers are never compressed.
    pub fn marker(&self) -> Option<TransactionOutcome> {
        let batch = Batch::parse(&self.bytes).ok()?;
        match ControlType::parse(batch.plain_records()?.next()?.ok()?.key?).ok()? {
            ControlType::Abort => Some(TransactionOutcome::Aborted),
            ControlType::Commit => Some(TransactionOutcome::Committed),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_records::control::end_transaction_batch;
    use ottla_records::{BatchBuilder, NewRecord};

    use super::TransactionOutcome::{Aborted, Committed, Open, Unstable};
    use super::*;

    fn data(offset: i64, producer: i64) -> Vec<u8> {
        let mut batch = BatchBuilder::new(offset).producer(producer, 0, 0).transactional(true);
        batch.append(&NewRecord::new(1, None, Some(b"v")));
        batch.build()
    }

    fn chunk(bytes: Vec<u8>) -> Chunk {
        Chunk { bytes: bytes.into(), is_committed: true, end: 6, ..Chunk::default() }
    }

    fn outcomes(chunk: &Chunk) -> Vec<TransactionOutcome> {
        chunk.split().unwrap().iter().filter_map(|batch| batch.transaction).collect()
    }

    #[test]
    fn transactions_of_interleaved_producers_get_their_own_outcomes() {
        let marker = |offset, producer, commit| end_transaction_batch(offset, 0, 1, (producer, 0), commit, 0);
        let log = [data(0, 7), data(1, 8), marker(2, 7, false), data(3, 7), marker(4, 8, true), data(5, 8)];
        let stable = Chunk { aborted: vec![(0, 7)], ..chunk(log.concat()) };
        assert_eq!(outcomes(&stable), [Aborted, Committed, Committed, Committed]);
        let unstable = Chunk { is_committed: false, ..chunk(log.concat()) };
        assert_eq!(outcomes(&unstable), [Aborted, Committed, Open, Open]);
        assert_eq!(outcomes(&Chunk { end: 99, ..unstable }), [Aborted, Committed, Unstable, Unstable]);
    }
}
