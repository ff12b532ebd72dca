//! Verifies a fetched batch, and decompresses it within a limit.

use bytes::Bytes;
use ottla_client::reader::FetchedBatch;
use ottla_records::{
    Batch, BatchHeader, Compression, DecompressError, Decompressor, HEADER_SIZE, RecordIter,
};

/// The limit on a batch's decompressed size.
pub(super) const MAX_DECOMPRESSED_BYTES: usize = 16 << 20;

/// The header and the uncompressed records of a batch, or a message for the user.
pub(super) type BatchBody = Result<(BatchHeader, Bytes), String>;

/// Verifies the batch and returns its uncompressed records.
pub(super) fn open(fetched: &FetchedBatch, decompressor: &mut Decompressor) -> BatchBody {
    let corrupt = |why: &dyn std::fmt::Display| format!("the batch is corrupt: {why}");
    if fetched.bytes.get(16).is_some_and(|magic| *magic < 2) {
        return Err("the message has a format older than Kafka 0.11; use kafka-dump-log.sh".to_owned());
    }
    let batch = Batch::parse(&fetched.bytes).map_err(|why| corrupt(&why))?;
    batch.verify().map_err(|why| corrupt(&why))?;
    let body = match batch.compression() {
        Some(Compression::None) => fetched.bytes.slice(HEADER_SIZE..),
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
    let mut previous = fetched.first.saturating_sub(1);
    for record in RecordIter::new(batch.header(), &body) {
        let offset = record.map_err(|why| corrupt(&why))?.offset;
        if offset <= previous || offset >= fetched.next {
            return Err(corrupt(&format_args!("the offset {offset} is out of order")));
        }
        previous = offset;
    }
    Ok((*batch.header(), body))
}

#[cfg(test)]
mod tests {
    use ottla_client::reader::Chunk;
    use ottla_records::{BatchBuilder, NewRecord};

    use super::*;

    fn data(offset: i64, producer: i64) -> Vec<u8> {
        let mut batch = BatchBuilder::new(offset).producer(producer, 0, 0).transactional(true);
        batch.append(&NewRecord::new(1, None, Some(b"v")));
        batch.build()
    }

    fn chunk(bytes: Vec<u8>) -> Chunk {
        Chunk { bytes: bytes.into(), ..Chunk::default() }
    }

    #[test]
    fn torn_batch_is_dropped_and_damaged_batch_is_reported() {
        let (mut damaged, torn) = (data(0, 7), data(1, 7));
        *damaged.last_mut().unwrap() ^= 1;
        let batches = chunk([&damaged[..], &torn[..torn.len() - 1]].concat()).split().unwrap();
        assert_eq!(batches.len(), 1);
        assert!(open(&batches[0], &mut Decompressor::new()).unwrap_err().contains("corrupt"));
        assert!(chunk(vec![0xff; 80]).split().is_err());
    }
}
