//! A run of whole batches that have been checked once, and the selection of batches from it.

use std::ops::Range;
use std::sync::Weak;

use bytes::Bytes;
use ottla_records::Entry;
use ottla_records::batch::{FRAME_SIZE, peek};
use parking_lot::Mutex;

use super::budget::Charge;
use super::layout::Span;
use crate::Error;

/// The distance between marks, and so the most that a search walks.
const MARK_INTERVAL: usize = 4096;

pub(crate) struct Block {
    /// The position in the segment.
    pub start: usize,
    /// The intact batches.
    pub bytes: Bytes,
    /// The offset after the last intact batch.
    pub next_offset: i64,
    /// Set if the bytes after the intact batches are corrupt.
    pub error: Option<Error>,
    /// The size of the following batch if it was loaded only in part, else 0.
    pub incomplete_batch_size: usize,
    /// Counts the block as lent while a response refers to it.
    pub(super) loan: Mutex<Weak<Charge>>,
    marks: Vec<Mark>,
}

/// A position between batches, and the offset after the batch before it.
#[derive(Clone, Copy)]
struct Mark {
    position: usize,
    offset: i64,
}

impl Block {
    /// Returns the memory for a block of `length` bytes.
    pub(super) fn cost(length: usize) -> usize {
        length + (length / MARK_INTERVAL + 1) * size_of::<Mark>()
    }

    /// Checks the CRCs and offsets of the bytes that were loaded for `span`.
    pub(crate) fn check(span: &Span, bytes: Bytes) -> Block {
        let mut at = Mark { position: 0, offset: span.min_offset };
        let mut marks = Vec::with_capacity(bytes.len() / MARK_INTERVAL + 1);
        let (mut next_mark, mut incomplete_batch_size) = (0, 0);
        // The CRC does not cover the base offset. If one is too high, that shows only at the following batch, so
        // a batch after a gap is not trusted until then.
        let mut trusted = at;
        let complete = bytes.len() == span.end - span.start;
        let problem = loop {
            if at.position >= next_mark {
                marks.push(at);
                next_mark = at.position + MARK_INTERVAL;
            }
            let rest = &bytes[at.position..];
            let size = match peek(rest) {
                Ok(frame) => frame.size,
                Err(_) if rest.is_empty() && complete => break None,
                Err(error) if error.is_torn() => FRAME_SIZE,
                Err(error) => break Some(error.to_string()),
            };
            if span.start + at.position + size > span.boundary {
                break Some(
                    "the length of a batch contradicts the offset index or the segment's size".into(),
                );
            }
            if size > rest.len() {
                incomplete_batch_size = size;
                break (!complete).then(|| "the object is truncated".into());
            }
            let entry = match Entry::parse(rest).and_then(|entry| entry.verify().map(|()| entry)) {
                Ok(entry) => entry,
                Err(error) => break Some(error.to_string()),
            };
            let (base, last) = (base_offset(&entry), entry.last_offset());
            let indexed = span.indexed.filter(|_| at.position == 0);
            if base < at.offset || last >= span.offset_limit || indexed.is_some_and(|indexed| last > indexed)
            {
                at = trusted;
                break Some(format!("a batch with offsets {base} to {last} is out of order"));
            }
            let next = Mark { position: at.position + size, offset: last + 1 };
            trusted = if base == at.offset || indexed == Some(last) { next } else { at };
            at = next;
        };
        marks.retain(|mark| mark.position <= at.position);
        let error = problem.map(|problem| {
            let (position, limit) = (span.start + at.position, span.offset_limit);
            Error::corrupt(format_args!(
                "at position {position}: {problem}; restore the object, or skip to offset {limit}"
            ))
        });
        let bytes = bytes.slice(..at.position);
        Block {
            start: span.start,
            bytes,
            next_offset: at.offset,
            error,
            incomplete_batch_size,
            loan: Mutex::default(),
            marks,
        }
    }

    /// Returns the position in the segment after the last intact batch.
    pub(crate) fn end(&self) -> usize {
        self.start + self.bytes.len()
    }

    /// Whether it has a batch that reaches `offset`.
    pub(super) fn reaches(&self, offset: i64) -> bool {
        !self.bytes.is_empty() && self.next_offset > offset
    }

    /// Returns the positions of the batches to serve, and the next offset as [`Batches`](crate::Batches) defines it.
    pub(super) fn select(
        &self,
        offsets: &Range<i64>,
        max_bytes: usize,
        at_least_one: bool,
    ) -> (Range<usize>, i64) {
        let start = self.seek(|entry, _| entry.last_offset() < offsets.start).position;
        let first = entries(&self.bytes[start..]).next().filter(|first| base_offset(first) < offsets.end);
        let Some(first) = first else { return (0..0, offsets.end) };
        let limit = start.saturating_add(max_bytes.max(if at_least_one { first.bytes().len() } else { 0 }));
        let end = self.seek(|entry, end| end <= limit && base_offset(entry) < offsets.end);
        if end.position > start { (start..end.position, end.offset) } else { (0..0, offsets.start) }
    }

    /// Returns the end of the leading batches that satisfy `skip`, which also gets each batch's end position.
    fn seek(&self, skip: impl Fn(&Entry<'_>, usize) -> bool) -> Mark {
        let step = |from: &Mark| {
            let entry = Entry::parse(&self.bytes[from.position..]).ok()?;
            let position = from.position + entry.bytes().len();
            skip(&entry, position).then(|| Mark { position, offset: entry.last_offset() + 1 })
        };
        let mut at = self.marks[self.marks.partition_point(|mark| step(mark).is_some()).saturating_sub(1)];
        while let Some(next) = step(&at) {
            at = next;
        }
        at
    }
}

/// Iterates over batches that have been checked.
pub(crate) fn entries(mut bytes: &[u8]) -> impl Iterator<Item = Entry<'_>> {
    std::iter::from_fn(move || {
        Entry::parse(bytes).ok().inspect(|entry| bytes = &bytes[entry.bytes().len()..])
    })
}

/// A compressed message of magic 0 or 1 states only its last offset.
fn base_offset(entry: &Entry<'_>) -> i64 {
    entry.as_batch().map_or_else(|| entry.last_offset(), |batch| batch.header().base_offset)
}
