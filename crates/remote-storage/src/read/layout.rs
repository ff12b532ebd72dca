//! Divides a segment into blocks of whole batches, so that each can be loaded, checked and served by itself.
//!
//! The boundaries come from the offset index, of which about one entry per block is kept. Where the index is too
//! sparse, boundaries are added as blocks are read.

use std::sync::Arc;

use bytes::Buf;
use ottla_tiering::RemoteSegment;
use parking_lot::Mutex;

use super::block::Block;
use crate::Error;
use crate::format::manifest::Manifest;

/// A position at which a batch starts.
#[derive(Clone, Copy)]
struct Boundary {
    position: usize,
    /// All batches before the position are below this offset.
    offset: i64,
    /// The offset in the index entry. The batch does not go beyond it.
    indexed: Option<i64>,
    /// The size of the batch if it is known to be larger than a block, else 0.
    batch_size: usize,
}

/// The bytes to load for a block, and the known limits of its offsets.
#[derive(Clone, Copy)]
pub(crate) struct Span {
    pub start: usize,
    pub end: usize,
    /// The position of the next boundary. If it is after `end`, the last batch may be incomplete.
    pub boundary: usize,
    pub min_offset: i64,
    /// The first batch does not go beyond this offset.
    pub indexed: Option<i64>,
    /// All batches are below this offset.
    pub offset_limit: i64,
}

pub(crate) struct Layout {
    pub manifest: Arc<Manifest>,
    block_size: usize,
    /// Ascending. The first is the start of the segment, and the last is its end.
    boundaries: Mutex<Vec<Boundary>>,
}

impl Layout {
    pub(crate) fn new(
        manifest: Arc<Manifest>,
        segment: &RemoteSegment,
        offset_index: &[u8],
        block_size: usize,
    ) -> Result<Layout, Error> {
        let invalid = || Error::corrupt("the offset index does not match the segment");
        let at = |position, offset, indexed| Boundary { position, offset, indexed, batch_size: 0 };
        let (entries, []) = offset_index.as_chunks::<8>() else { return Err(invalid()) };
        let entries = entries.iter().map(|entry| {
            let mut entry = &entry[..];
            let offset = segment.start_offset.saturating_add(entry.get_u32().into());
            at(entry.get_u32() as usize, offset, Some(offset))
        });
        let end = at(segment.size as usize, segment.next_offset(), None);
        let mut previous = at(0, segment.start_offset, None);
        let (mut boundaries, mut block_start) = (vec![previous], 0);
        // Position 0 is the first batch, or the padding of an index that was not trimmed.
        for next in entries.filter(|entry| entry.position > 0).chain([end]) {
            if next.position < previous.position || next.offset < previous.offset {
                return Err(invalid());
            }
            if next.position - block_start > block_size
                && previous.position > block_start
                && previous.position < end.position
            {
                boundaries.push(previous);
                block_start = previous.position;
            }
            previous = next;
        }
        boundaries.push(end);
        Ok(Layout { manifest, block_size, boundaries: Mutex::new(boundaries) })
    }

    /// Returns an upper bound that includes the boundaries that may be added later.
    pub(super) fn heap_bytes(&self) -> usize {
        let chunks = &self.manifest.chunks;
        (2 * chunks.file_size / self.block_size + 2) * size_of::<Boundary>() + chunks.heap_bytes()
    }

    /// Returns the position of the first block that can contain `offset` or a later one.
    pub(super) fn locate(&self, offset: i64) -> usize {
        let boundaries = self.boundaries.lock();
        boundaries[boundaries.partition_point(|boundary| boundary.offset <= offset).saturating_sub(1)]
            .position
    }

    /// Returns the block that starts at `position`, or `None` at the end of the segment.
    pub(crate) fn span(&self, position: usize) -> Option<Span> {
        let boundaries = self.boundaries.lock();
        let after = boundaries.partition_point(|boundary| boundary.position <= position);
        let (this, next) = (boundaries[after - 1], boundaries.get(after)?);
        let end = match next.position - this.position <= 2 * self.block_size {
            true => next.position,
            false => next.position.min(this.position + self.block_size.max(this.batch_size)),
        };
        Some(Span {
            start: this.position,
            end,
            boundary: next.position,
            min_offset: if this.indexed.is_some() { boundaries[0].offset } else { this.offset },
            indexed: this.indexed,
            offset_limit: next.indexed.unwrap_or(next.offset),
        })
    }

    /// Records where a block ends, so that a reader of the next offset does not need this block again.
    pub(crate) fn learn(&self, block: &Block) {
        if block.error.is_some() {
            return;
        }
        let mut boundaries = self.boundaries.lock();
        let (position, offset, batch_size) = (block.end(), block.next_offset, block.incomplete_batch_size);
        match boundaries.binary_search_by_key(&position, |boundary| boundary.position) {
            Ok(at) if block.bytes.is_empty() => boundaries[at].batch_size = batch_size,
            Ok(at) => boundaries[at].offset = offset,
            Err(at) => boundaries.insert(at, Boundary { position, offset, indexed: None, batch_size }),
        }
    }
}
