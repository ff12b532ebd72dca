//! The append buffer, which accumulates records in an open batch.

use std::task::Waker;

use ottla_base::ids::Offset;
use ottla_records::builder::{BatchBuilder, NewRecord};
use ottla_records::compress::Compressor;
use ottla_records::{Compression, HEADER_SIZE};
use parking_lot::Condvar;

/// An upper bound on a record's encoding overhead: length, attributes, deltas and counts.
const MAX_RECORD_OVERHEAD: usize = 40;

/// Returns an upper bound on a record's encoded size, without computing its varints.
#[inline]
pub(super) fn max_encoded_size(record: &NewRecord<'_>) -> usize {
    let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let headers = record.headers.iter().map(|header| 10 + header.key.len() + length(header.value));
    MAX_RECORD_OVERHEAD + length(record.key) + length(record.value) + headers.sum::<usize>()
}

/// A closed batch that is waiting to be written.
#[derive(Debug)]
pub(super) enum ClosedBatch {
    /// The final bytes, as they will be written.
    Sealed(Vec<u8>),
    /// Not yet checksummed or compressed.
    Unsealed(BatchBuilder),
}

impl ClosedBatch {
    pub(super) fn seal(self, compressor: &mut Compressor) -> Vec<u8> {
        match self {
            ClosedBatch::Sealed(bytes) => bytes,
            ClosedBatch::Unsealed(batch) => batch.build_with(compressor),
        }
    }

    /// Returns the uncompressed size.
    pub(super) fn len(&self) -> usize {
        match self {
            ClosedBatch::Sealed(bytes) => bytes.len(),
            ClosedBatch::Unsealed(batch) => batch.size(),
        }
    }

    /// Returns a copy of the batch for a reader.
    pub(super) fn copy(&self) -> Vec<u8> {
        match self {
            ClosedBatch::Sealed(bytes) => bytes.clone(),
            ClosedBatch::Unsealed(batch) => copy(batch),
        }
    }
}

/// The open batch, and the readers that are waiting for new records.
#[derive(Debug)]
pub(super) struct Accumulator {
    batch: BatchBuilder,
    /// The base offset of the open batch. Earlier records are in the queue or the log.
    first: Offset,
    end: Offset,
    codec: Compression,
    buffer_bytes: usize,
    /// The size limit of the open batch: `buffer_bytes`, or 0 to force appends onto the slow path.
    limit: usize,
    /// An `append_all` call is waiting for queue space. Other appends must wait so that its records stay
    /// contiguous.
    is_reserved: bool,
    is_closed: bool,
    /// The number of threads waiting for records.
    pub(super) waiting: usize,
    /// The async tasks waiting for records.
    pub(super) wakers: Vec<Waker>,
}

impl Accumulator {
    pub(super) fn new(end: Offset, buffer_bytes: usize, codec: Compression) -> Accumulator {
        Accumulator {
            batch: batch_at(end, codec),
            first: end,
            end,
            codec,
            buffer_bytes,
            limit: buffer_bytes,
            is_reserved: false,
            is_closed: false,
            waiting: 0,
            wakers: Vec::new(),
        }
    }

    /// The offset of the open batch's first record.
    pub(super) fn first(&self) -> Offset {
        self.first
    }

    /// The offset that the next record gets.
    pub(super) fn end(&self) -> Offset {
        self.end
    }

    pub(super) fn is_reserved(&self) -> bool {
        self.is_reserved
    }

    pub(super) fn set_reserved(&mut self, is_reserved: bool) {
        self.is_reserved = is_reserved;
        self.set_limit();
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed
    }

    pub(super) fn close(&mut self) {
        self.is_closed = true;
        self.set_limit();
    }

    fn set_limit(&mut self) {
        self.limit = if self.is_reserved || self.is_closed { 0 } else { self.buffer_bytes };
    }

    /// Adds a record to the open batch if it fits, and returns its offset.
    #[inline(always)]
    pub(super) fn try_push(&mut self, record: &NewRecord<'_>) -> Option<Offset> {
        (self.batch.size() + max_encoded_size(record) < self.limit).then(|| self.push(record))
    }

    #[inline(always)]
    pub(super) fn push(&mut self, record: &NewRecord<'_>) -> Offset {
        let offset = self.batch.append(record);
        self.end = offset + 1;
        offset
    }

    /// Adds the first of `records`, as long as the open batch stays below `bytes`.
    pub(super) fn push_within(&mut self, records: &[NewRecord<'_>], bytes: usize) {
        for record in records {
            if self.batch.size() + max_encoded_size(record) >= bytes {
                break;
            }
            self.push(record);
        }
    }

    /// Whether the record would fit in a new batch, and the open batch is non-empty and can be closed.
    pub(super) fn fits_next_batch(&self, record: &NewRecord<'_>) -> bool {
        HEADER_SIZE + max_encoded_size(record) < self.limit && self.batch.count() > 0
    }

    /// Whether the open batch has reached its target size.
    pub(super) fn is_due(&self) -> bool {
        self.batch.size() >= self.buffer_bytes
    }

    /// Closes the open batch and starts the next one in `buffer`. The checksum is left to the writer thread
    /// unless it lags.
    pub(super) fn rotate(&mut self, buffer: Vec<u8>, is_writer_behind: bool) -> ClosedBatch {
        self.first = self.end;
        let next = batch_at(self.end, self.codec).buffer(buffer);
        let batch = std::mem::replace(&mut self.batch, next);
        match self.codec {
            Compression::None if is_writer_behind => ClosedBatch::Sealed(batch.build()),
            _ => ClosedBatch::Unsealed(batch),
        }
    }

    /// Returns a copy of the open batch for a reader.
    pub(super) fn copy(&self) -> Vec<u8> {
        copy(&self.batch)
    }

    /// Rolls back the last batch, which must have begun at `offset`.
    pub(super) fn roll_back(&mut self, offset: Offset) {
        (self.first, self.end) = (offset, offset);
        self.batch = batch_at(offset, self.codec);
    }

    /// Wakes the readers that are waiting for records.
    #[inline]
    pub(super) fn notify_readers(&mut self, appended_signal: &Condvar) {
        if self.waiting > 0 {
            appended_signal.notify_all();
        }
        if !self.wakers.is_empty() {
            self.wakers.drain(..).for_each(Waker::wake);
        }
    }
}

fn copy(batch: &BatchBuilder) -> Vec<u8> {
    batch.clone().compression(Compression::None, None).build()
}

fn batch_at(offset: Offset, codec: Compression) -> BatchBuilder {
    BatchBuilder::new(offset).leader_epoch(0).compression(codec, None)
}
