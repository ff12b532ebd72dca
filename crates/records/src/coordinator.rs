//! Reads the records and transaction markers of a coordinator's log, in order.

use crate::batch::{Batch, BatchIter, BatchIterError};
use crate::compress::{DecompressError, Decompressor};
use crate::control::ControlRecord;
use crate::record::RecordError;
use ottla_base::ids::Offset;

/// An item to replay from a coordinator's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogItem<'a> {
    /// A record.
    Record {
        /// The record's offset.
        offset: Offset,
        /// Record type and key message.
        key: &'a [u8],
        /// Value version and value message; `None` is a tombstone.
        value: Option<&'a [u8]>,
    },
    /// A marker that ends the transaction of the batch's producer.
    EndTransaction {
        /// Commit or abort.
        commit: bool,
    },
}

/// The limit on a batch's decompressed size during loading.
const LOAD_BATCH_BYTES: usize = 256 * 1024 * 1024;

/// An error loading a coordinator's log. `E` is the error of replaying a record.
#[derive(Debug, thiserror::Error)]
pub enum LoadError<E> {
    /// A batch is malformed or fails its CRC check.
    #[error("after offset {offset}: {error}")]
    Malformed {
        /// The offset that loading had reached.
        offset: Offset,
        /// The cause.
        error: BatchIterError,
    },
    /// A batch contains a malformed record.
    #[error("batch at offset {offset}: {error}")]
    Record {
        /// The batch's first offset.
        offset: Offset,
        /// The cause.
        error: RecordError,
    },
    /// A batch that cannot be decompressed.
    #[error("offset {offset}: {error}")]
    Compressed {
        /// The batch's first offset.
        offset: Offset,
        /// The cause.
        error: DecompressError,
    },
    /// A record could not be replayed.
    #[error("offset {offset}: {error}")]
    Replay {
        /// The record's offset.
        offset: Offset,
        /// The cause.
        error: E,
    },
    /// The bytes end within the first batch.
    #[error("no complete batch at offset {offset}")]
    NoBatch {
        /// The offset at which a batch was expected.
        offset: Offset,
    },
}

/// Verifies each complete batch of one read and passes it to `take`, starting with the one that contains
/// `offset`. A partial batch at the end is ignored. Returns the offset for the next read.
pub fn whole_batches<E>(
    bytes: &[u8],
    offset: Offset,
    mut take: impl FnMut(&Batch<'_>) -> Result<(), LoadError<E>>,
) -> Result<Offset, LoadError<E>> {
    let mut at = offset;
    for batch in BatchIter::verified(bytes) {
        let batch = match batch {
            Ok(batch) => batch,
            // The read's size limit cut this batch short. The next read starts with it.
            Err(e) if e.error.is_torn() && at > offset => break,
            Err(e) => return Err(LoadError::Malformed { offset: at, error: e }),
        };
        if batch.header().next_offset() <= at {
            continue;
        }
        take(&batch)?;
        at = batch.header().next_offset();
    }
    if at == offset { Err(LoadError::NoBatch { offset }) } else { Ok(at) }
}

/// Passes a batch's records and transaction markers to `take`, in order. Skips other control records, and
/// records without a key, which it counts in `keyless`. Returns the number of data records passed.
pub fn each_record<E>(
    decompressor: &mut Decompressor,
    batch: &Batch<'_>,
    keyless: &mut usize,
    mut take: impl FnMut(LogItem<'_>) -> Result<(), E>,
) -> Result<usize, LoadError<E>> {
    let (base_offset, is_control) = (batch.header().base_offset, batch.header().is_control());
    let mut records = 0;
    let all = decompressor.records(batch, LOAD_BATCH_BYTES);
    for record in all.map_err(|error| LoadError::Compressed { offset: base_offset, error })? {
        let record = record.map_err(|error| LoadError::Record { offset: base_offset, error })?;
        let offset = record.offset;
        let found = if is_control {
            match ControlRecord::parse(&record) {
                Ok(ControlRecord::EndTransaction { commit, .. }) => LogItem::EndTransaction { commit },
                _ => continue,
            }
        } else if let Some(key) = record.key {
            records += 1;
            LogItem::Record { offset, key, value: record.value }
        } else {
            *keyless += 1;
            continue;
        };
        take(found).map_err(|error| LoadError::Replay { offset, error })?;
    }
    Ok(records)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::builder::{BatchBuilder, NewRecord};
    use crate::control::end_transaction_batch;
    use crate::{Compression, HEADER_SIZE};

    fn log() -> Vec<u8> {
        let mut bytes = Vec::new();
        for base in [0, 2, 4] {
            let mut batch = BatchBuilder::new(base);
            for _ in 0..2 {
                batch.append(&NewRecord::new(1, Some(b"k"), Some(b"v")));
            }
            bytes.extend(batch.build());
        }
        bytes
    }

    fn read(bytes: &[u8], offset: Offset) -> (Result<Offset, LoadError<()>>, Vec<Offset>) {
        let mut seen = Vec::new();
        let next = whole_batches(bytes, offset, |batch| {
            seen.push(batch.header().base_offset);
            Ok(())
        });
        (next, seen)
    }

    #[test]
    fn only_complete_batches_from_the_offset_are_loaded() {
        let bytes = log();
        let (next, seen) = read(&bytes, 0);
        assert_eq!((next.unwrap(), seen), (6, vec![0, 2, 4]));
        let (next, seen) = read(&bytes, 3);
        assert_eq!((next.unwrap(), seen), (6, vec![2, 4]), "a batch that holds the offset counts");
        let (next, seen) = read(&bytes[..bytes.len() - 1], 0);
        assert_eq!((next.unwrap(), seen), (4, vec![0, 2]));
        assert!(matches!(read(&bytes[..20], 0).0, Err(LoadError::Malformed { offset: 0, .. })));
        assert!(matches!(read(&[], 0).0, Err(LoadError::NoBatch { offset: 0 })));
        let mut damaged = bytes;
        let last = damaged.len() - 1;
        damaged[last] ^= 1;
        assert!(matches!(read(&damaged, 0).0, Err(LoadError::Malformed { offset: 4, .. })));
    }

    fn records_of(
        bytes: &[u8],
        refused: Option<Offset>,
    ) -> (Result<usize, LoadError<&'static str>>, usize, String) {
        let (mut keyless, mut seen) = (0, String::new());
        let batch = Batch::parse(bytes).unwrap();
        let counted = each_record(&mut Decompressor::new(), &batch, &mut keyless, |found| {
            match found {
                LogItem::Record { offset, .. } if refused == Some(offset) => return Err("no"),
                LogItem::Record { offset, key, value } => {
                    let value = value.map(<[u8]>::escape_ascii).map_or("-".into(), |value| value.to_string());
                    seen += &format!("{offset} {}={value} ", key.escape_ascii());
                }
                LogItem::EndTransaction { commit } => seen += &format!("end {commit} "),
            }
            Ok(())
        });
        (counted, keyless, seen)
    }

    #[test]
    fn records_with_a_key_are_handed_out_and_others_counted() {
        for compression in [Compression::None, Compression::Zstd] {
            let mut batch = BatchBuilder::new(10).compression(compression, None);
            batch.append(&NewRecord::new(1, Some(b"a"), Some(b"1")));
            batch.append(&NewRecord::new(1, None, Some(b"2")));
            batch.append(&NewRecord::new(1, Some(b"b"), None));
            let bytes = batch.build();
            let (records, keyless, seen) = records_of(&bytes, None);
            assert_eq!((records.unwrap(), keyless, &*seen), (2, 1, "10 a=1 12 b=- "));
            let (records, _, seen) = records_of(&bytes, Some(12));
            assert!(matches!(records, Err(LoadError::Replay { offset: 12, error: "no" })));
            assert_eq!(seen, "10 a=1 ");
        }
    }

    #[test]
    fn only_transaction_markers_of_control_records_are_replayed() {
        for commit in [true, false] {
            let marker = end_transaction_batch(5, 0, 1, (7, 2), commit, 3);
            let (records, keyless, seen) = records_of(&marker, None);
            assert_eq!((records.unwrap(), keyless, seen), (0, 0, format!("end {commit} ")));
        }
        let mut other = BatchBuilder::new(5).control(true);
        other.append(&NewRecord::new(1, Some(&[0, 0, 0, 2]), Some(b"")));
        let (records, keyless, seen) = records_of(&other.build(), None);
        assert_eq!((records.unwrap(), keyless, &*seen), (0, 0, ""));
    }

    #[test]
    fn malformed_records_are_reported_with_their_batch() {
        let mut batch = BatchBuilder::new(5).compression(Compression::Gzip, None);
        batch.append(&NewRecord::new(1, Some(b"a"), Some(b"1")));
        let mut bytes = batch.build();
        let last = bytes.len() - 1;
        bytes[last] ^= 1;
        assert!(matches!(records_of(&bytes, None).0, Err(LoadError::Compressed { offset: 5, .. })));
        let mut batch = BatchBuilder::new(5);
        batch.append(&NewRecord::new(1, Some(b"a"), Some(b"1")));
        let mut bytes = batch.build();
        bytes[HEADER_SIZE] ^= 0x40;
        assert!(matches!(records_of(&bytes, None).0, Err(LoadError::Record { offset: 5, .. })));
    }
}
