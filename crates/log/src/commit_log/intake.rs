//! Where records come in: they are collected in an open batch.

use std::task::Waker;

use ottla_records::builder::{BatchBuilder, NewRecord};
use ottla_records::compress::Compressor;
use ottla_records::ids::Offset;
use ottla_records::{Compression, HEADER_SIZE};
use parking_lot::Condvar;

/// What a record has beside its key, value and headers, its length, attributes and numbers, takes no more.
const MOST_BESIDE_A_RECORD: usize = 40;

/// The most that a record takes in a batch, without a look at how large its numbers will be.
#[inline]
pub(super) fn most(record: &NewRecord<'_>) -> usize {
    let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let headers = record.headers.iter().map(|header| 10 + header.key.len() + length(header.value));
    MOST_BESIDE_A_RECORD + length(record.key) + length(record.value) + headers.sum::<usize>()
}

/// A batch that takes no more records.
#[derive(Debug)]
pub(super) enum Full {
    /// It is as it will lie in the file.
    Sealed(Vec<u8>),
    /// It still lacks its checksum, and is to be compressed if the log is.
    Loose(BatchBuilder),
}

impl Full {
    pub(super) fn seal(self, compressor: &mut Compressor) -> Vec<u8> {
        match self {
            Full::Sealed(bytes) => bytes,
            Full::Loose(batch) => batch.build_with(compressor),
        }
    }

    /// How many bytes it has before it is compressed.
    pub(super) fn len(&self) -> usize {
        match self {
            Full::Sealed(bytes) => bytes.len(),
            Full::Loose(batch) => batch.size(),
        }
    }

    /// Its bytes, for a reader.
    pub(super) fn copy(&self) -> Vec<u8> {
        match self {
            Full::Sealed(bytes) => bytes.clone(),
            Full::Loose(batch) => copy(batch),
        }
    }
}

/// The open batch, and who waits for its records.
#[derive(Debug)]
pub(super) struct Intake {
    batch: BatchBuilder,
    /// Where the open batch begins: all before it are in the queue or the log.
    first: Offset,
    end: Offset,
    codec: Compression,
    buffer_bytes: usize,
    /// The open batch takes records up to so many bytes: `buffer_bytes`, or 0 while something has to be looked at first.
    limit: usize,
    /// Somebody appends a row of records and waits for room: nobody else's come between them.
    has_row: bool,
    is_closed: bool,
    /// How many wait for records.
    pub(super) waiting: usize,
    /// Tasks that do.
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

    /// Takes a record in, if the open batch has room for it.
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

    /// Whether a new batch would have room for a record, and there may be one.
    pub(super) fn fits_behind(&self, record: &NewRecord<'_>) -> bool {
        HEADER_SIZE + most(record) < self.limit && self.batch.count() > 0
    }

    /// Whether the open batch is as large as it is to become.
    pub(super) fn is_due(&self) -> bool {
        self.batch.size() >= self.buffer_bytes
    }

    /// Ends the open batch and begins the next, in this buffer. Its checksum is left to a writer that keeps up.
    pub(super) fn turn(&mut self, buffer: Vec<u8>, is_writer_behind: bool) -> Full {
        self.first = self.end;
        let next = batch_at(self.end, self.codec).buffer(buffer);
        let batch = std::mem::replace(&mut self.batch, next);
        match self.codec {
            Compression::None if is_writer_behind => Full::Sealed(batch.build()),
            _ => Full::Loose(batch),
        }
    }

    /// The bytes of the open batch so far, for a reader.
    pub(super) fn copy(&self) -> Vec<u8> {
        copy(&self.batch)
    }

    /// Forgets the last record, which was the only one of its batch.
    pub(super) fn take_back(&mut self, offset: Offset) {
        (self.first, self.end) = (offset, offset);
        self.batch = batch_at(offset, self.codec);
    }

    /// Wakes who waits for records.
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
