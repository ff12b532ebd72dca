//! Splits fetched bytes into record batches, finds the outcome of their transactions, and decompresses them within
//! a limit.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use ottla_records::batch::peek;
use ottla_records::control::ControlType;
use ottla_records::{
    Batch, BatchHeader, Compression, DecompressError, Decompressor, HEADER_SIZE, RecordIter,
};

use super::record::TransactionOutcome;

/// The limit on a batch's decompressed size.
pub(super) const MAX_DECOMPRESSED_BYTES: usize = 16 << 20;

/// The header and the uncompressed records of a batch, or a message for the user.
pub(super) type BatchBody = Result<(BatchHeader, Bytes), String>;

/// One partition of a Fetch response.
#[derive(Debug, Clone)]
pub(super) struct Chunk {
    pub(super) bytes: Bytes,
    /// The first offset and producer ID of each aborted transaction. Only a `read_committed` fetch lists them.
    pub(super) aborted: Vec<(i64, i64)>,
    pub(super) is_committed: bool,
    /// The offset up to which the fetch could read: the last stable offset or the high watermark.
    pub(super) end: i64,
    /// Whether no earlier partition returned data. Only then is a batch returned even if it exceeds the fetch size.
    pub(super) is_first: bool,
}

/// A complete batch of a chunk.
#[derive(Debug, Clone)]
pub(super) struct FetchedBatch {
    pub(super) first: i64,
    /// The offset after the batch.
    pub(super) next: i64,
    /// `None` for a message in a format older than Kafka 0.11.
    pub(super) header: Option<BatchHeader>,
    pub(super) transaction: Option<TransactionOutcome>,
    pub(super) bytes: Bytes,
}

impl Chunk {
    /// Returns the complete batches, without verifying them.
    pub(super) fn split(&self) -> Result<Vec<FetchedBatch>, String> {
        let mut batches: Vec<FetchedBatch> = Vec::new();
        let mut rest = self.bytes.clone();
        while !rest.is_empty() {
            let frame = match peek(&rest) {
                Ok(frame) if frame.size <= rest.len() => frame,
                Err(error) if !error.is_torn() && batches.is_empty() => {
                    return Err(format!("the log is corrupt: {error}"));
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
    fn marker(&self) -> Option<TransactionOutcome> {
        let batch = Batch::parse(&self.bytes).ok()?;
        match ControlType::parse(batch.plain_records()?.next()?.ok()?.key?).ok()? {
            ControlType::Abort => Some(TransactionOutcome::Aborted),
            ControlType::Commit => Some(TransactionOutcome::Committed),
            _ => None,
        }
    }

    /// Verifies the batch and returns its uncompressed records.
    pub(super) fn open(&self, decompressor: &mut Decompressor) -> BatchBody {
        let corrupt = |why: &dyn std::fmt::Display| format!("the batch is corrupt: {why}");
        if self.bytes.get(16).is_some_and(|magic| *magic < 2) {
            return Err("the message has a format older than Kafka 0.11; use kafka-dump-log.sh".to_owned());
        }
        let batch = Batch::parse(&self.bytes).map_err(|why| corrupt(&why))?;
        batch.verify().map_err(|why| corrupt(&why))?;
        let body = match batch.compression() {
            Some(Compression::None) => self.bytes.slice(HEADER_SIZE..),
            _ => match decompressor.body(&batch, MAX_DECOMPRESSED_BYTES) {
                Ok(body) => Bytes::copy_from_slice(body),
                Err(DecompressError::TooLarge { cap }) => {
                    return Err(format!(
                        "the batch decompresses to more than {} MiB, the console's limit; read it with ottla consume",
                        cap >> 20
                    ));
                }
                Err(why) => return Err(corrupt(&why)),
            },
        };
        let mut previous = self.first.saturating_sub(1);
        for record in RecordIter::new(batch.header(), &body) {
            let offset = record.map_err(|why| corrupt(&why))?.offset;
            if offset <= previous || offset >= self.next {
                return Err(corrupt(&format_args!("the offset {offset} is out of order")));
            }
            previous = offset;
        }
        Ok((*batch.header(), body))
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
        Chunk { bytes: bytes.into(), aborted: Vec::new(), is_committed: true, end: 6, is_first: true }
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

    #[test]
    fn torn_batch_is_dropped_and_damaged_batch_is_reported() {
        let (mut damaged, torn) = (data(0, 7), data(1, 7));
        *damaged.last_mut().unwrap() ^= 1;
        let batches = chunk([&damaged[..], &torn[..torn.len() - 1]].concat()).split().unwrap();
        assert_eq!(batches.len(), 1);
        assert!(batches[0].open(&mut Decompressor::new()).unwrap_err().contains("corrupt"));
        assert!(chunk(vec![0xff; 80]).split().is_err());
    }
}
