//! Streaming compression and decompression, for bodies too large to hold in memory. Only the codec's window
//! is buffered.

use std::io::{self, Read, Write};

use super::{DecompressError, gzip, lz4, snappy, zstd};
use crate::Compression;

/// The limit on a decompressed Snappy block, which cannot be streamed.
pub(super) const SNAPPY_BLOCK_MAX: usize = 128 << 20;

/// Returns a streaming decoder for `input`.
pub(crate) fn reader(codec: Compression, input: &[u8]) -> Box<dyn Read + '_> {
    match codec {
        Compression::None => Box::new(input),
        Compression::Gzip => gzip::streaming(input),
        Compression::Snappy => snappy::streaming(input),
        Compression::Lz4 => lz4::streaming(input),
        Compression::Zstd => zstd::streaming(input),
    }
}

/// Compresses all of `from` and appends it to `out`. Fails if the result exceeds `max_bytes`.
pub(crate) fn recompress(
    codec: Compression,
    level: Option<i32>,
    from: &mut dyn Read,
    out: &mut Vec<u8>,
    max_bytes: usize,
) -> io::Result<()> {
    let mut out = Bounded { max_bytes: out.len().saturating_add(max_bytes), out };
    match codec {
        Compression::None => drop(io::copy(from, &mut out)?),
        Compression::Gzip => gzip::compress_streaming(level, from, out)?,
        Compression::Snappy => snappy::compress_streaming(level, from, out)?,
        Compression::Lz4 => lz4::compress_streaming(level, from, out)?,
        Compression::Zstd => zstd::compress_streaming(level, from, out)?,
    }
    Ok(())
}

/// Converts a streaming decoder's error.
pub(crate) fn fault(codec: Compression, error: &io::Error) -> DecompressError {
    match error.kind() {
        io::ErrorKind::Unsupported => DecompressError::UnknownCodec { id: codec.id() },
        io::ErrorKind::FileTooLarge => DecompressError::TooLarge { cap: SNAPPY_BLOCK_MAX },
        _ => DecompressError::Corrupt { codec, fault: "invalid or truncated stream" },
    }
}

/// A writer with a size limit.
struct Bounded<'a> {
    out: &'a mut Vec<u8>,
    max_bytes: usize,
}

impl Write for Bounded<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if bytes.len() > self.max_bytes - self.out.len() {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        self.out.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
