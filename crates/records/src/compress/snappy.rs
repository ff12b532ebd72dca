//! Snappy, raw and in the stream framing of xerial's snappy-java, which Kafka's Java clients write.
//!
//! The framing: magic, i32 version, i32 lowest compatible version, then chunks of i32 length and a raw
//! snappy block each. Streams may be concatenated: a header may appear where a chunk is expected.

use std::io::{self, Read, Write};

use snap::raw::{Decoder, Encoder, decompress_len, max_compress_len};

use super::streaming::SNAPPY_BLOCK_MAX;
use super::{DecompressError, Output};

const MAGIC: [u8; 8] = [0x82, b'S', b'N', b'A', b'P', b'P', b'Y', 0];
/// The framing version and the lowest compatible version.
const VERSIONS: [u8; 8] = [0, 0, 0, 1, 0, 0, 0, 1];
/// The size of the framing header.
const HEADER_SIZE: usize = 16;
/// The uncompressed chunk size, equal to the default of snappy-java.
const BLOCK_SIZE: usize = 32 * 1024;

/// Returns an upper bound on a block's decompressed size: at best, three bytes encode a copy of 64.
fn max_decompressed_size(block: usize) -> usize {
    block.saturating_mul(22)
}

#[derive(Default)]
pub(super) struct Reader(Decoder);

impl Reader {
    pub(super) fn decompress(
        &mut self,
        input: &[u8],
        output: &mut Output<'_>,
    ) -> Result<(), DecompressError> {
        decompress(&mut self.0, input, output)
    }
}

fn decompress(decoder: &mut Decoder, input: &[u8], output: &mut Output<'_>) -> Result<(), DecompressError> {
    if !input.starts_with(&MAGIC) {
        return block(decoder, input, output);
    }
    // All lengths are known before the first block is decompressed, so that the output grows once.
    let mut total = 0usize;
    for chunk in chunks(input) {
        total = total.saturating_add(block_size(chunk.map_err(|fault| output.corrupt(fault))?, output)?);
        output.require(total)?;
    }
    output.spare(total);
    for chunk in chunks(input) {
        block(decoder, chunk.expect("RECORDS-5: chunks were walked before"), output)?;
    }
    Ok(())
}

fn block_size(block: &[u8], output: &Output<'_>) -> Result<usize, DecompressError> {
    let size = decompress_len(block).map_err(|_| output.corrupt("invalid block header"))?;
    output.require(size)?;
    if size > max_decompressed_size(block.len()) {
        return Err(output.corrupt("block claims more than it can hold"));
    }
    Ok(size)
}

fn block(decoder: &mut Decoder, block: &[u8], output: &mut Output<'_>) -> Result<(), DecompressError> {
    let size = block_size(block, output)?;
    match decoder.decompress(block, output.spare(size)) {
        Ok(written) => output.used += written,
        Err(_) => return Err(output.corrupt("invalid block")),
    }
    Ok(())
}

/// The raw blocks of a framed stream.
fn chunks(input: &[u8]) -> impl Iterator<Item = Result<&[u8], &'static str>> {
    let mut rest = input;
    std::iter::from_fn(move || {
        while rest.starts_with(&MAGIC) {
            match rest.get(HEADER_SIZE..) {
                Some(after) => rest = after,
                None => return Some(Err(cut_off(&mut rest))),
            }
        }
        if rest.is_empty() {
            return None;
        }
        let Some((length, after)) = rest.split_first_chunk::<4>() else {
            return Some(Err(cut_off(&mut rest)));
        };
        match usize::try_from(i32::from_be_bytes(*length)) {
            Ok(length) if length <= after.len() => {
                let (chunk, next) = after.split_at(length);
                rest = next;
                Some(Ok(chunk))
            }
            _ => Some(Err(cut_off(&mut rest))),
        }
    })
}

fn cut_off(rest: &mut &[u8]) -> &'static str {
    *rest = &[];
    "stream framing is truncated"
}

pub(super) struct Writer(Encoder);

impl Default for Writer {
    fn default() -> Writer {
        Writer(Encoder::new())
    }
}

impl Writer {
    /// Snappy has no levels.
    pub(super) fn compress(&mut self, _: Option<i32>, input: &[u8], out: &mut Vec<u8>) {
        out.extend_from_slice(&MAGIC);
        out.extend_from_slice(&VERSIONS);
        for block in input.chunks(BLOCK_SIZE) {
            compress_block(&mut self.0, block, out);
        }
    }
}

fn compress_block(encoder: &mut Encoder, block: &[u8], out: &mut Vec<u8>) {
    let length_at = out.len();
    out.resize(length_at + 4 + max_compress_len(block.len()), 0);
    let written = encoder
        .compress(block, &mut out[length_at + 4..])
        .expect("RECORDS-6: the output has the largest possible size");
    out[length_at..length_at + 4].copy_from_slice(&(written as i32).to_be_bytes());
    out.truncate(length_at + 4 + written);
}

/// Like [`Writer::compress`], but reads the input block by block.
pub(super) fn compress_streaming(_: Option<i32>, from: &mut dyn Read, mut out: impl Write) -> io::Result<()> {
    out.write_all(&MAGIC)?;
    out.write_all(&VERSIONS)?;
    let (mut encoder, mut block, mut compressed) = (Encoder::new(), Vec::new(), Vec::new());
    while from.take(BLOCK_SIZE as u64).read_to_end(&mut block)? > 0 {
        compress_block(&mut encoder, &block, &mut compressed);
        out.write_all(&compressed)?;
        block.clear();
        compressed.clear();
    }
    Ok(())
}

/// Returns a streaming decoder that holds one block at a time.
pub(super) fn streaming(input: &[u8]) -> Box<dyn Read + '_> {
    Box::new(BlockReader::new(input))
}

struct BlockReader<'a> {
    blocks: Box<dyn Iterator<Item = Result<&'a [u8], &'static str>> + 'a>,
    block: Vec<u8>,
    at: usize,
}

impl<'a> BlockReader<'a> {
    fn new(input: &'a [u8]) -> BlockReader<'a> {
        let blocks: Box<dyn Iterator<Item = _>> = match input.starts_with(&MAGIC) {
            true => Box::new(chunks(input)),
            false => Box::new(std::iter::once(Ok(input))),
        };
        BlockReader { blocks, block: Vec::new(), at: 0 }
    }
}

impl Read for BlockReader<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.at == self.block.len() {
            let Some(block) = self.blocks.next() else { return Ok(0) };
            let block = block.map_err(io::Error::other)?;
            let size = decompress_len(block).map_err(io::Error::other)?;
            if size > max_decompressed_size(block.len()) {
                return Err(io::ErrorKind::InvalidData.into());
            }
            if size > SNAPPY_BLOCK_MAX {
                return Err(io::ErrorKind::FileTooLarge.into());
            }
            self.at = 0;
            self.block = Decoder::new().decompress_vec(block).map_err(io::Error::other)?;
        }
        let read = (&self.block[self.at..]).read(out)?;
        self.at += read;
        Ok(read)
    }
}
