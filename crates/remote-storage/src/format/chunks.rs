//! The chunk index, which maps positions in a segment to positions in its `.log` object.

use std::ops::Range;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Buf;
use serde::{Deserialize, Serialize};

use crate::Error;

/// The number of chunks whose sizes always fit into the plug-in's limit of 10 MiB for the list.
pub(crate) const MAX_CHUNKS: usize = 2 << 20;

/// The manifest's `chunkIndex` field.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ChunkIndexJson {
    r#type: IndexType,
    original_chunk_size: u32,
    original_file_size: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    transformed_chunk_size: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    final_transformed_chunk_size: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    transformed_chunks: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum IndexType {
    Fixed,
    Variable,
}

impl ChunkIndexJson {
    /// Describes chunks that each grow by `overhead` bytes.
    pub(crate) fn fixed(chunk_size: u32, file_size: u32, overhead: u32) -> ChunkIndexJson {
        let last = file_size.checked_sub(1).map_or(0, |last_byte| last_byte % chunk_size + 1 + overhead);
        ChunkIndexJson {
            r#type: IndexType::Fixed,
            original_chunk_size: chunk_size,
            original_file_size: file_size,
            transformed_chunk_size: Some(chunk_size + overhead),
            final_transformed_chunk_size: Some(last),
            transformed_chunks: None,
        }
    }

    pub(crate) fn variable(
        chunk_size: u32,
        file_size: u32,
        sizes: &[u32],
    ) -> std::io::Result<ChunkIndexJson> {
        Ok(ChunkIndexJson {
            r#type: IndexType::Variable,
            original_chunk_size: chunk_size,
            original_file_size: file_size,
            transformed_chunk_size: None,
            final_transformed_chunk_size: None,
            transformed_chunks: Some(BASE64_STANDARD.encode(zstd::bulk::compress(&pack(sizes), 0)?)),
        })
    }
}

/// A validated chunk index.
pub(crate) struct ChunkIndex {
    pub chunk_size: usize,
    pub file_size: usize,
    pub object_size: usize,
    starts: Starts,
}

enum Starts {
    Every(usize),
    Listed(Vec<usize>),
}

impl ChunkIndex {
    pub(crate) fn new(json: &ChunkIndexJson, segment_size: u32) -> Result<ChunkIndex, Error> {
        if json.original_file_size != segment_size {
            return Err(Error::corrupt(format_args!(
                "it describes {} bytes, but the segment has {segment_size}",
                json.original_file_size
            )));
        }
        ChunkIndex::parse(json).ok_or_else(|| Error::corrupt("invalid chunkIndex"))
    }

    fn parse(json: &ChunkIndexJson) -> Option<ChunkIndex> {
        let (chunk_size, file_size) = (json.original_chunk_size as usize, json.original_file_size as usize);
        let count = (chunk_size > 0).then(|| file_size.div_ceil(chunk_size))?;
        // Neither zstd nor encryption adds more than this, which bounds the size of a read.
        let largest = chunk_size.min(file_size);
        let checked = |size: usize| (size <= largest + largest / 64 + 128).then_some(size);
        let (starts, object_size) = match json.r#type {
            IndexType::Fixed => {
                let size = if count > 1 { checked(json.transformed_chunk_size? as usize)? } else { 0 };
                let last = checked(json.final_transformed_chunk_size? as usize)?;
                (Starts::Every(size), count.saturating_sub(1) * size + last)
            }
            IndexType::Variable => {
                let frame = BASE64_STANDARD.decode(json.transformed_chunks.as_ref()?).ok()?;
                let list = zstd::bulk::decompress(&frame, 16 + 4 * count.min(MAX_CHUNKS)).ok()?;
                let (mut starts, mut end) = (unpack(&list, count)?, 0);
                for size in &mut starts {
                    end += checked(std::mem::replace(size, end))?;
                }
                (Starts::Listed(starts), end)
            }
        };
        Some(ChunkIndex { chunk_size, file_size, object_size, starts })
    }

    pub(crate) fn count(&self) -> usize {
        self.file_size.div_ceil(self.chunk_size)
    }

    /// Returns the positions of `chunks` in the segment.
    pub(crate) fn original(&self, chunks: &Range<usize>) -> Range<usize> {
        chunks.start * self.chunk_size..(chunks.end * self.chunk_size).min(self.file_size)
    }

    /// Returns the positions of `chunks` in the object.
    pub(crate) fn stored(&self, chunks: &Range<usize>) -> Range<usize> {
        let start = |chunk: usize| match &self.starts {
            _ if chunk >= self.count() => self.object_size,
            Starts::Every(size) => chunk * size,
            Starts::Listed(starts) => starts[chunk],
        };
        start(chunks.start)..start(chunks.end)
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        match &self.starts {
            Starts::Every(_) => 0,
            Starts::Listed(starts) => size_of_val(&starts[..]),
        }
    }
}

fn pack(sizes: &[u32]) -> Vec<u8> {
    let mut out = (sizes.len() as u32).to_be_bytes().to_vec();
    let Some((last, others)) = sizes.split_last() else { return out };
    if let (Some(base), Some(max)) = (others.iter().min(), others.iter().max()) {
        let unused = ((max - base).leading_zeros() as usize / 8).min(3);
        out.extend(base.to_be_bytes());
        out.push(4 - unused as u8);
        others.iter().for_each(|size| out.extend(&(size - base).to_be_bytes()[unused..]));
    }
    out.extend(last.to_be_bytes());
    out
}

fn unpack(mut list: &[u8], count: usize) -> Option<Vec<usize>> {
    if list.try_get_u32().ok()? as usize != count || count > list.len() {
        return None;
    }
    let mut sizes = Vec::with_capacity(count);
    if count > 1 {
        let base = list.try_get_u32().ok()? as usize;
        let width = list.try_get_u8().ok().filter(|width| (1..=4).contains(width))?;
        for _ in 1..count {
            sizes.push(base + list.try_get_uint(width.into()).ok()? as usize);
        }
    }
    if count > 0 {
        sizes.push(list.try_get_u32().ok()? as usize);
    }
    list.is_empty().then_some(sizes)
}
