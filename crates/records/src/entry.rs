//! A common view of the entries in a segment file: magic 2 batches and legacy messages.

use crate::batch::{Batch, BatchError, peek};
use crate::compress::{DecompressError, Decompressor};
use crate::legacy::{LegacyError, LegacyMessage, LegacyMessages};
use crate::record::{Record, RecordError, RecordIter, RecordStream, StreamError};
use crate::validate::MAX_COMPACTED_BYTES;
use crate::{Compression, TimestampType};
use ottla_base::ids::{LeaderEpoch, NO_LEADER_EPOCH, Offset, TimestampMs};

/// A magic 2 batch, or a magic 0 or 1 message (possibly a compressed wrapper). [`Entry::parse`] checks only
/// the structure; call [`Entry::verify`] for the CRC.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Entry<'a> {
    /// Magic 2.
    Batch(Batch<'a>),
    /// Magic 0 or 1.
    Legacy(LegacyMessage<'a>),
}

/// An error reading an [`Entry`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum EntryError {
    /// An invalid magic 2 batch, or a framing or CRC error in any format.
    #[error(transparent)]
    Batch(#[from] BatchError),
    /// An invalid magic 0 or 1 message.
    #[error(transparent)]
    Legacy(LegacyError),
    /// The records of a magic 2 batch cannot be decompressed.
    #[error(transparent)]
    Decompress(#[from] DecompressError),
    /// An invalid record in a magic 2 batch.
    #[error(transparent)]
    Record(#[from] RecordError),
}

impl From<LegacyError> for EntryError {
    fn from(error: LegacyError) -> EntryError {
        match error {
            LegacyError::Frame(error) => EntryError::Batch(error),
            error => EntryError::Legacy(error),
        }
    }
}

impl EntryError {
    /// Whether the entry is only incomplete, so that more bytes could fix it. All other errors mean
    /// corruption.
    pub fn is_torn(&self) -> bool {
        matches!(self, EntryError::Batch(error) if error.is_torn())
    }
}

impl<'a> Entry<'a> {
    /// Parses the entry at the start of `bytes`, ignoring anything after it. Does not check the CRC.
    pub fn parse(bytes: &'a [u8]) -> Result<Entry<'a>, EntryError> {
        Ok(match peek(bytes)?.magic {
            0 | 1 => Entry::Legacy(LegacyMessage::parse(bytes)?),
            _ => Entry::Batch(Batch::parse(bytes)?),
        })
    }

    /// Checks the CRC and, for a magic 2 batch, the record count and offsets.
    pub fn verify(&self) -> Result<(), EntryError> {
        match self {
            Entry::Batch(batch) => Ok(batch.verify()?),
            Entry::Legacy(message) => Ok(message.verify()?),
        }
    }

    /// All bytes of the entry.
    pub fn bytes(&self) -> &'a [u8] {
        match self {
            Entry::Batch(batch) => batch.bytes(),
            Entry::Legacy(message) => message.bytes(),
        }
    }

    /// Returns the magic: 0, 1 or 2.
    pub fn magic(&self) -> i8 {
        match self {
            Entry::Batch(_) => crate::batch::MAGIC,
            Entry::Legacy(message) => message.magic,
        }
    }

    /// Offset of the last record, known without decompressing anything.
    pub fn last_offset(&self) -> Offset {
        match self {
            Entry::Batch(batch) => batch.last_offset(),
            Entry::Legacy(message) => message.offset,
        }
    }

    /// Offset of the first record. For a wrapper it is in the compressed data.
    pub fn base_offset(&self, decompressor: &mut Decompressor, cap: usize) -> Result<Offset, EntryError> {
        match self {
            Entry::Batch(batch) => Ok(batch.base_offset),
            Entry::Legacy(message) => {
                let first = message.messages(decompressor, cap)?.next();
                Ok(first.map_or(message.offset, |record| record.offset))
            }
        }
    }

    /// Largest timestamp; −1 in magic 0.
    pub fn max_timestamp(&self) -> TimestampMs {
        match self {
            Entry::Batch(batch) => batch.max_timestamp,
            Entry::Legacy(message) => message.timestamp,
        }
    }

    /// Returns the timestamp type.
    pub fn timestamp_type(&self) -> TimestampType {
        match self {
            Entry::Batch(batch) => batch.timestamp_type(),
            Entry::Legacy(message) => message.timestamp_type(),
        }
    }

    /// The compression; `None` for an id that is not defined.
    pub fn compression(&self) -> Option<Compression> {
        match self {
            Entry::Batch(batch) => batch.compression(),
            Entry::Legacy(message) => message.compression(),
        }
    }

    /// The leader epoch; −1 in formats that have none.
    pub fn leader_epoch(&self) -> LeaderEpoch {
        match self {
            Entry::Batch(batch) => batch.partition_leader_epoch,
            Entry::Legacy(_) => NO_LEADER_EPOCH,
        }
    }

    /// The batch, if it is one.
    pub fn as_batch(&self) -> Option<&Batch<'a>> {
        match self {
            Entry::Batch(batch) => Some(batch),
            Entry::Legacy(_) => None,
        }
    }

    /// The records, decompressed first if need be, to at most `cap` bytes.
    pub fn records<'s>(
        &self,
        decompressor: &'s mut Decompressor,
        cap: usize,
    ) -> Result<EntryRecords<'s>, EntryError>
    where
        'a: 's,
    {
        Ok(match self {
            Entry::Batch(batch) => EntryRecords::Batch(decompressor.records(batch, cap)?),
            Entry::Legacy(message) => EntryRecords::Legacy(message.messages(decompressor, cap)?),
        })
    }
}

impl Entry<'_> {
    /// Returns the timestamp and offset of the first record that satisfies `wanted`. A batch that
    /// decompresses to more than `cap` bytes is streamed.
    pub fn find_record(
        &self,
        decompressor: &mut Decompressor,
        cap: usize,
        mut wanted: impl FnMut(TimestampMs, Offset) -> bool,
    ) -> Result<Option<(TimestampMs, Offset)>, EntryError> {
        match (self.records(decompressor, cap), self) {
            (Err(EntryError::Decompress(DecompressError::TooLarge { .. })), Entry::Batch(batch)) => {
                find_streaming(batch, wanted)
            }
            (records, _) => {
                for record in records? {
                    let Record { timestamp, offset, .. } = record?;
                    if wanted(timestamp, offset) {
                        return Ok(Some((timestamp, offset)));
                    }
                }
                Ok(None)
            }
        }
    }
}

impl Entry<'_> {
    /// Calls `visit` for each record until it returns false, and returns whether it never did. This is how compaction reads.
    ///
    /// A magic 2 batch that decompresses to more than `held` bytes is streamed. Its records then have no headers, and a value that
    /// is not null is empty.
    #[inline]
    pub fn visit_keys(
        &self,
        decompressor: &mut Decompressor,
        held: usize,
        mut visit: impl FnMut(&Record<'_>) -> bool,
    ) -> Result<bool, EntryError> {
        let cap = if self.as_batch().is_some() { held } else { MAX_COMPACTED_BYTES };
        match (self.records(decompressor, cap), self) {
            (Err(EntryError::Decompress(DecompressError::TooLarge { .. })), Entry::Batch(batch)) => {
                visit_streaming(batch, &mut visit)
            }
            (records, _) => {
                for record in records? {
                    if !visit(&record?) {
                        return Ok(false);
                    }
                }
                Ok(true)
            }
        }
    }
}

/// [`Entry::visit_keys`] for a batch that is streamed.
#[cold]
pub(crate) fn visit_streaming(
    batch: &Batch<'_>,
    visit: &mut dyn FnMut(&Record<'_>) -> bool,
) -> Result<bool, EntryError> {
    let codec = batch.compression();
    let codec = codec.ok_or(DecompressError::UnknownCodec { id: batch.attributes.compression_id() })?;
    let (mut stream, mut key) = (RecordStream::new(batch, codec, true), Vec::new());
    for _ in 0..batch.count {
        if !visit(&stream.abridged(batch.header(), &mut key)?) {
            return Ok(false);
        }
    }
    stream.end()?;
    Ok(true)
}

impl From<StreamError> for EntryError {
    fn from(error: StreamError) -> EntryError {
        match error {
            StreamError::Record(error) => error.into(),
            StreamError::Body(error) => error.into(),
        }
    }
}

fn find_streaming(
    batch: &Batch<'_>,
    mut wanted: impl FnMut(TimestampMs, Offset) -> bool,
) -> Result<Option<(TimestampMs, Offset)>, EntryError> {
    let codec = batch.compression();
    let codec = codec.ok_or(DecompressError::UnknownCodec { id: batch.attributes.compression_id() })?;
    let mut stream = RecordStream::new(batch, codec, false);
    for _ in 0..batch.count {
        let record = stream.skim()?;
        let timestamp = match batch.timestamp_type() {
            TimestampType::CreateTime => batch.base_timestamp.wrapping_add(record.timestamp_delta),
            TimestampType::LogAppendTime => batch.max_timestamp,
        };
        let offset = batch.base_offset.saturating_add(record.offset_delta.into());
        if wanted(timestamp, offset) {
            return Ok(Some((timestamp, offset)));
        }
    }
    Ok(None)
}

/// The records of an [`Entry`].
#[derive(Debug, Clone)]
pub enum EntryRecords<'a> {
    /// Of a magic 2 batch.
    Batch(RecordIter<'a>),
    /// Of a message of magic 0 or 1.
    Legacy(LegacyMessages<'a>),
}

impl<'a> Iterator for EntryRecords<'a> {
    type Item = Result<Record<'a>, EntryError>;

    fn next(&mut self) -> Option<Self::Item> {
        match self {
            EntryRecords::Batch(records) => records.next().map(|record| record.map_err(EntryError::from)),
            EntryRecords::Legacy(messages) => messages.next().map(Ok),
        }
    }
}
