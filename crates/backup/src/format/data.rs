//! Data objects: the batches of many partitions, in blocks that can be read by range, and a directory at the end.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use ottla_records::gaps::{Continuity, Jump, follows_gap};
use ottla_records::{Compression, Entry};
use serde::{Deserialize, Serialize};

use super::frame::{Codec, HEADER, MAX_FRAME_BYTES, MAX_OBJECT_BYTES, check_header};
use super::manifest::DataRef;
use super::names::{DataId, Name};
use crate::{Error, Result};

/// The size at which a pack becomes an object.
pub(crate) const OBJECT_BYTES: usize = 8 << 20;
/// The size that a piece or a block exceeds only with a single batch.
const BLOCK_BYTES: usize = 1 << 20;
/// Smaller parts of a buffer are copied, so that they do not keep all of it in memory.
const SHARED_BYTES: usize = 128 << 10;
/// The memory that a piece, or a part of it, takes apart from its batches.
const OVERHEAD_BYTES: usize = 128;
/// The number of ranges of copies in a reference to an object.
const MAX_RANGES: usize = 64;
/// The size of the directory's frame, at the end of the object.
const TRAILER_BYTES: usize = 4;

/// All batches that a copy has from offset `from` to `to`. The first one may begin before `from`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Piece {
    pub copy: u64,
    pub from: i64,
    pub to: i64,
    pub size: u32,
    /// The lowest of the batches' largest timestamps.
    pub oldest_ms: Option<i64>,
    /// Whether it has gaps that were accepted as those of the source's log. Earlier releases accepted any gap, and lack this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_gaps: bool,
}

/// What the batches of one piece show about the gaps in their offsets.
#[derive(Debug)]
pub(crate) struct Gaps {
    pub was_compacted: bool,
    /// A gap that nothing in the piece explains.
    pub jump: Option<Jump>,
    /// Whether it is at the piece's start, before two batches. At the start of a log, that shows compaction.
    pub is_at_start: bool,
}

/// A frame with the batches of its pieces.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Block {
    pub size: u32,
    pub pieces: Vec<Piece>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Directory {
    pub blocks: Vec<Block>,
}

struct Pending {
    piece: Piece,
    parts: Vec<Bytes>,
    uncompressed_bytes: usize,
}

/// The batches of the next data object.
#[derive(Default)]
pub(crate) struct Pack {
    copies: BTreeMap<u64, Vec<Pending>>,
    memory: usize,
}

/// Iterates over whole batches, up to the first error.
pub(crate) fn batches(mut rest: &[u8]) -> impl Iterator<Item = Result<Entry<'_>, String>> {
    std::iter::from_fn(move || {
        let entry = (!rest.is_empty()).then(|| Entry::parse(rest).map_err(|error| error.to_string()))?;
        rest = entry.as_ref().map_or(&[], |entry| &rest[entry.bytes().len()..]);
        Some(entry)
    })
}

/// Returns a part of a buffer, which keeps at most a few times its own size in memory.
pub(crate) fn detach(bytes: &Bytes, range: Range<usize>) -> Bytes {
    if range.len() < SHARED_BYTES { Bytes::copy_from_slice(&bytes[range]) } else { bytes.slice(range) }
}

/// Covers ascending numbers with at most [`MAX_RANGES`] inclusive ranges, and with as few others as possible.
fn ranges(numbers: impl Iterator<Item = u64>) -> Vec<(u64, u64)> {
    let numbers: Vec<u64> = numbers.collect();
    let gap_before = |index: usize| numbers[index] - numbers[index - 1];
    let mut starts: Vec<usize> = (1..numbers.len()).filter(|index| gap_before(*index) > 1).collect();
    starts.sort_unstable_by_key(|index| std::cmp::Reverse(gap_before(*index)));
    starts.truncate(MAX_RANGES - 1);
    starts.extend([0, numbers.len()]);
    starts.sort_unstable();
    starts.dedup();
    starts.windows(2).map(|pair| (numbers[pair[0]], numbers[pair[1] - 1])).collect()
}

impl Pack {
    pub(crate) fn is_empty(&self) -> bool {
        self.copies.is_empty()
    }

    pub(crate) fn is_full(&self) -> bool {
        self.memory >= OBJECT_BYTES
    }

    /// Adds the batches that a copy has for the offsets. `are_gaps_accepted` vouches for any gaps before or between them.
    pub(crate) fn push(
        &mut self,
        copy: u64,
        offsets: Range<i64>,
        bytes: &Bytes,
        are_gaps_accepted: bool,
    ) -> Result<(), String> {
        let pieces = self.copies.entry(copy).or_default();
        let (mut from, mut start, mut at) = (offsets.start, 0, 0);
        let mut current =
            pieces.pop_if(|last| last.piece.to == from).unwrap_or_else(|| Pending::new(copy, from));
        for entry in batches(bytes) {
            let entry = entry?;
            let size = entry.bytes().len();
            let last = entry.last_offset();
            if !(from..offsets.end).contains(&last) {
                return Err(format!("the batch that ends at {last} is out of order"));
            } else if size > MAX_FRAME_BYTES {
                return Err(format!(
                    "the batch that ends at {last} has {size} bytes, but a backup takes at most {MAX_FRAME_BYTES}; exclude its topic"
                ));
            }
            if current.piece.size > 0 && current.piece.size as usize + size > BLOCK_BYTES {
                current.parts.push(detach(bytes, start..at));
                pieces.push(std::mem::replace(&mut current, Pending::new(copy, from)));
                start = at;
            }
            current.piece.has_gaps |= are_gaps_accepted && follows_gap(&entry, from);
            (from, at) = (entry.last_offset() + 1, at + size);
            let piece = &mut current.piece;
            (piece.to, piece.size) = (from, piece.size + size as u32);
            let timestamp = Some(entry.max_timestamp()).filter(|ms| *ms >= 0);
            piece.oldest_ms = piece.oldest_ms.into_iter().chain(timestamp).min();
            if entry.compression() == Some(Compression::None) {
                current.uncompressed_bytes += size;
            }
        }
        current.piece.to = offsets.end;
        current.parts.push(detach(bytes, start..at));
        pieces.push(current);
        self.memory += bytes.len() + OVERHEAD_BYTES;
        Ok(())
    }

    pub(crate) fn encode(self, codec: &Codec, id: DataId, compress: bool) -> Result<(DataRef, Bytes)> {
        let name = Name::Data(id).text();
        let mut object = Vec::with_capacity(self.memory + 4096);
        object.extend(HEADER);
        let mut directory = Directory::default();
        let mut batch_bytes = 0;
        let copies = Some(ranges(self.copies.keys().copied()));
        let mut pending = self.copies.into_values().flatten().peekable();
        while pending.peek().is_some() {
            let mut pieces = Vec::new();
            let mut parts = Vec::new();
            let mut size = 0;
            let mut uncompressed_bytes = 0;
            while let Some(next) =
                pending.next_if(|next| pieces.is_empty() || size + next.piece.size as usize <= BLOCK_BYTES)
            {
                size += next.piece.size as usize;
                uncompressed_bytes += next.uncompressed_bytes;
                parts.extend(next.parts);
                pieces.push(next.piece);
            }
            let start = object.len();
            codec.seal(&name, &parts, compress && uncompressed_bytes >= size / 4, &mut object)?;
            directory.blocks.push(Block { size: (object.len() - start) as u32, pieces });
            batch_bytes += size as u32;
        }
        let start = object.len();
        codec.seal_json(&name, &directory, &mut object)?;
        let directory_size = (object.len() - start) as u32;
        object.extend(directory_size.to_be_bytes());
        if object.len() >= MAX_OBJECT_BYTES {
            return Err(Error::refused(format_args!("failed to encode {name}: it exceeds 256 MiB")));
        }
        Ok((DataRef { id, size: object.len() as u32, directory_size, batch_bytes, copies }, object.into()))
    }
}

impl Pending {
    fn new(copy: u64, from: i64) -> Pending {
        let piece = Piece { copy, from, to: from, size: 0, oldest_ms: None, has_gaps: false };
        Pending { piece, parts: Vec::new(), uncompressed_bytes: 0 }
    }
}

impl DataRef {
    pub(crate) fn name(&self) -> String {
        Name::Data(self.id).text()
    }

    /// Returns the range of the directory and the trailer.
    pub(crate) fn tail(&self) -> Range<usize> {
        let size = self.size as usize;
        size.saturating_sub(self.directory_size as usize + TRAILER_BYTES)..size
    }
}

impl Directory {
    /// Decodes the end of an object, from `position` on.
    pub(crate) fn decode(codec: &Codec, name: &str, position: usize, tail: &Bytes) -> Result<Directory> {
        let (frame, trailer) =
            tail.split_last_chunk().ok_or_else(|| Error::damaged(name, "it is incomplete"))?;
        if u32::from_be_bytes(*trailer) as usize != frame.len() {
            return Err(Error::damaged(name, "it does not end with the size of its directory"));
        }
        let directory: Directory = codec.open_json(name, position, &tail.slice_ref(frame))?;
        let end = directory.ranges().last().map_or(HEADER.len(), |(range, _)| range.end);
        if end != position || directory.batch_bytes() > MAX_OBJECT_BYTES as u64 {
            return Err(Error::damaged(name, "its directory does not match its size"));
        }
        Ok(directory)
    }

    /// Decodes the directory of a whole object.
    pub(crate) fn of_object(codec: &Codec, name: &str, object: &Bytes) -> Result<Directory> {
        check_header(name, object)?;
        let size = object.last_chunk().map_or(0, |trailer| u32::from_be_bytes(*trailer) as usize);
        let position = object.len().saturating_sub(size + TRAILER_BYTES);
        Directory::decode(codec, name, position, &object.slice(position..))
    }

    /// Returns the blocks with their ranges in the object.
    pub(crate) fn ranges(&self) -> impl Iterator<Item = (Range<usize>, &Block)> {
        self.blocks.iter().scan(HEADER.len(), |end, block| {
            let start = std::mem::replace(end, *end + block.size as usize);
            Some((start..*end, block))
        })
    }

    pub(crate) fn pieces(&self) -> impl Iterator<Item = &Piece> {
        self.blocks.iter().flat_map(|block| &block.pieces)
    }

    pub(crate) fn batch_bytes(&self) -> u64 {
        self.pieces().map(|piece| u64::from(piece.size)).sum()
    }

    /// Checks every block and batch of the whole object. Returns what each piece shows about the gaps of its copy.
    pub(crate) fn verify(&self, codec: &Codec, name: &str, object: &Bytes) -> Result<Vec<Gaps>> {
        let mut gaps = Vec::new();
        for (range, block) in self.ranges() {
            for (piece, bytes) in block.open(codec, name, range.start, &object.slice(range.clone()))? {
                let mut next = piece.from;
                for entry in batches(&bytes) {
                    let entry = entry.map_err(|why| Error::damaged(name, why))?;
                    entry.verify().map_err(|why| Error::damaged(name, why))?;
                    if !(next..piece.to).contains(&entry.last_offset()) {
                        return Err(Error::damaged(name, "a batch is outside the offsets of its piece"));
                    }
                    next = entry.last_offset() + 1;
                }
                let mut continuity = Continuity::default();
                let jump = continuity.check(&bytes, piece.from, -1).err().filter(|_| !piece.has_gaps);
                let is_at_start = jump.as_ref().is_some_and(|jump| jump.0.start == piece.from)
                    && batches(&bytes).nth(1).is_some();
                gaps.push(Gaps { was_compacted: continuity.was_compacted, jump, is_at_start });
            }
        }
        Ok(gaps)
    }
}

impl Block {
    /// Returns the pieces with their batches.
    pub(crate) fn open(
        &self,
        codec: &Codec,
        name: &str,
        position: usize,
        frame: &Bytes,
    ) -> Result<Vec<(Piece, Bytes)>> {
        let mut contents = codec.open(name, position, frame)?;
        if self.pieces.iter().map(|piece| piece.size as usize).sum::<usize>() != contents.len() {
            return Err(Error::damaged(name, "a block does not have the size of its pieces"));
        }
        Ok(self.pieces.iter().map(|piece| (piece.clone(), contents.split_to(piece.size as usize))).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_jump_is_reported_unless_the_run_has_accepted_it() {
        let jumps = |are_gaps_accepted| {
            let mut batch = ottla_records::BatchBuilder::new(512);
            batch.append(&ottla_records::NewRecord::new(0, None, None));
            let (codec, mut pack) = (Codec::default(), Pack::default());
            pack.push(0, 0..513, &batch.build().into(), are_gaps_accepted).unwrap();
            let id = DataId { origin: crate::format::names::Origin::Run(0), sequence: 0 };
            let (data, object) = pack.encode(&codec, id, false).unwrap();
            let directory = Directory::of_object(&codec, &data.name(), &object).unwrap();
            let gaps = directory.verify(&codec, &data.name(), &object).unwrap();
            gaps.into_iter().filter_map(|gaps| gaps.jump).collect::<Vec<_>>()
        };
        assert_eq!((jumps(false), jumps(true)), (vec![Jump(0..512)], vec![]));
    }

    #[test]
    fn the_ranges_of_copies_keep_the_widest_gaps() {
        assert_eq!(ranges([1, 2, 3, 7].into_iter()), [(1, 3), (7, 7)]);
        assert_eq!(ranges(std::iter::empty()), []);
        let many = ranges((0..500).map(|it| 2 * it).chain([5_000]));
        assert_eq!((many.len(), many.last()), (MAX_RANGES, Some(&(5_000, 5_000))));
        assert!((0..500).all(|it| many.iter().any(|(first, last)| (first..=last).contains(&&(2 * it)))));
    }
}
