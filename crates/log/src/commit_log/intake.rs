//! The append buffer, which accumulates records in an open batch.

use std::task::Waker;

use ottla_records::builder::{BatchBuilder, NewRecord};
use ottla_records::compress::Compressor;
use ottla_records::ids::Offset;
use ottla_records::{Compression, HEADER_SIZE};
use parking_lot::Condvar;

/// An upper bound on a record's encoding overhead: length, attributes, deltas and counts.
const MOST_BESIDE_A_RECORD: usize = 40;

/// Returns an upper bound on a record's encoded size, without computing its varints.
#[inline]
pub(super) fn most(record: &NewRecord<'_>) -> usize {
    let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let headers = record.headers.iter().map(|header| 10 + header.key.len() + length(header.value));
    MOST_BESIDE_A_RECORD + length(record.key) + length(record.value) + headers.sum::<usize>()
}

/// A closed batch that is waiting to be written.
#[derive(Debug)]
pub(super) enum Full {
    /// The final bytes, as they will be written.
    Sealed(Vec<u8>),
    /// Not yet checksummed or compressed.
    Loose(BatchBuilder),
}

impl Full {
    pub(super) fn seal(self, compressor: &mut Compressor) -> Vec<u8> {
        match self {
            Full::Sealed(bytes) => bytes,
            Full::Loose(batch) => batch.build_with(compressor),
        }
    }

    /// Returns the uncompressed size.
    pub(super) fn len(&self) -> usize {
        match self {
            Full::Sealed(bytes) => bytes.len(),
            Full::Loose(batch) => batch.size(),
        }
    }

    /// Returns a copy of the batch for a reader.
    pub(super) fn copy(&self) -> Vec<u8> {
        match self {
            Full::Sealed(bytes) => bytes.clone(),
            Full::Loose(batch) => copy(batch),
        }
    }
}

/// The open batch, and the readers that are waiting for new records.
#[derive(Debug)]
pub(super) struct Intake {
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
    has_row: bool,
    is_closed: bool,
    /// The number of threads waiting for records.
    pub(super) waiting: usize,
    /// The async tasks waiting for records.
    pub(super) wakers: Vec<Waker>,
}

impl Intake {
    pub(super) fn new(end: Offset, buffer_bytes: usize, codec: Compression) -> Intake {
        Intake {
            batch: batch_at(end, codec),
            first: end,
            end,
            codec,
            buffer_bytes,
            limit: buffer_bytes,
            has_row: false,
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

    pub(super) fn has_row(&self) -> bool {
        self.has_row
    }

    pub(super) fn set_row(&mut self, has_row: bool) {
        self.has_row = has_row;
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
        self.limit = if self.has_row || self.is_closed { 0 } else { self.buffer_bytes };
    }

    /// Adds a record to the open batch if it fits, and returns its offset.
    #[inline(always)]
    pub(super) fn collect(&mut self, record: &NewRecord<'_>) -> Option<Offset> {
        (self.batch.size() + most(record) < self.limit).then(|| self.collect_anyway(record))
    }

    #[inline(always)]
    pub(super) fn collect_anyway(&mut self, record: &NewRecord<'_>) -> Offset {
        let offset = self.batch.append(record);
        self.end = offset + 1;
        offset
    }

    /// Whether the record would fit in a new batch, and the open batch is non-empty and can be closed.
    pub(super) fn fits_behind(&self, record: &NewRecord<'_>) -> bool {
        HEADER_SIZE + most(record) < self.limit && self.batch.count() > 0
    }

    /// Whether the open batch has reached its target size.
    pub(super) fn is_due(&self) -> bool {
        self.batch.size() >= self.buffer_bytes
    }

    /// Closes the open batch and starts the next one in `buffer`. The checksum is left to the writer thread
    /// unless it lags.
    pub(super) fn turn(&mut self, buffer: Vec<u8>, is_writer_behind: bool) -> Full {
        self.first = self.end;
        let next = batch_at(self.end, self.codec).buffer(buffer);
        let batch = std::mem::replace(&mut self.batch, next);
        match self.codec {
            Compression::None if is_writer_behind => Full::Sealed(batch.build()),
            _ => Full::Loose(batch),
        }
    }

    /// Returns a copy of the open batch for a reader.
    pub(super) fn copy(&self) -> Vec<u8> {
        copy(&self.batch)
    }

    /// Rolls back the last record, which must have been the only one in its batch.
    pub(super) fn take_back(&mut self, offset: Offset) {
        (self.first, self.end) = (offset, offset);
        self.batch = batch_at(offset, self.codec);
    }

    /// Wakes the readers that are waiting for records.
    #[inline]
    pub(super) fn tell(&mut self, grown: &Condvar) {
        if self.waiting > 0 {
            grown.notify_all();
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
