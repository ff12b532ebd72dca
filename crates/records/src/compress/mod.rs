//! Compression and decompression with Kafka's four codecs, reusing contexts and buffers.
//!
//! Decompression never exceeds the caller's cap, and never allocates more than the input could expand to, so
//! a header that claims gigabytes is rejected or ignored. The whole input must be valid: trailing bytes are
//! an error, and concatenated frames or members are decoded in order.

// A build with few codecs leaves some shared helpers unused.
#![cfg_attr(not(feature = "lz4"), allow(dead_code))]

#[cfg(not(all(feature = "gzip", feature = "snappy", feature = "lz4", feature = "zstd")))]
mod absent;
#[cfg(feature = "gzip")]
mod gzip;
#[cfg(feature = "lz4")]
mod lz4;
#[cfg(feature = "snappy")]
mod snappy;
pub(crate) mod streaming;
#[cfg(feature = "zstd")]
mod zstd;

#[cfg(not(feature = "gzip"))]
use absent as gzip;
#[cfg(not(feature = "lz4"))]
use absent as lz4;
#[cfg(not(feature = "snappy"))]
use absent as snappy;
#[cfg(not(feature = "zstd"))]
use absent as zstd;

use crate::record::RecordIter;
use crate::{Batch, Compression};

/// A decompression error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DecompressError {
    /// The decompressed size, actual or declared, exceeds the cap.
    #[error("decompressed data exceeds the limit of {cap} bytes")]
    TooLarge {
        /// The caller's cap in bytes.
        cap: usize,
    },
    /// The data is not valid for the codec.
    #[error("corrupt {codec} data: {fault}")]
    Corrupt {
        /// The codec.
        codec: Compression,
        /// A description of the problem.
        fault: &'static str,
    },
    /// The compression id is not defined by Kafka, or its codec is not compiled in.
    #[error("unknown compression type id {id}")]
    UnknownCodec {
        /// The compression id.
        id: u8,
    },
}

/// Decompresses into a reusable internal buffer. Keep one per thread.
///
/// Results borrow that buffer until the next call. It keeps its largest size until [`Decompressor::shrink`].
#[derive(Default)]
pub struct Decompressor {
    output: Vec<u8>,
    gzip: gzip::Reader,
    snappy: snappy::Reader,
    lz4: lz4::Reader,
    zstd: zstd::Reader,
}

impl std::fmt::Debug for Decompressor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Decompressor").field("buffered", &self.output.len()).finish_non_exhaustive()
    }
}

impl Decompressor {
    /// Creates a decompressor. Buffers and codec contexts are allocated on first use.
    pub fn new() -> Decompressor {
        Decompressor::default()
    }

    /// Decompresses `input` to at most `cap` bytes. With [`Compression::None`], returns the input.
    pub fn decompress<'s>(
        &'s mut self,
        codec: Compression,
        input: &'s [u8],
        cap: usize,
    ) -> Result<&'s [u8], DecompressError> {
        self.run(codec, input, cap, false)
    }

    /// Like [`Decompressor::decompress`], for the value of a magic 0 wrapper. Ignores the LZ4 header
    /// checksum, which old clients computed incorrectly (KAFKA-3160).
    pub(crate) fn decompress_magic_0<'s>(
        &'s mut self,
        codec: Compression,
        input: &'s [u8],
        cap: usize,
    ) -> Result<&'s [u8], DecompressError> {
        self.run(codec, input, cap, true)
    }

    fn run<'s>(
        &'s mut self,
        codec: Compression,
        input: &'s [u8],
        cap: usize,
        is_magic_0: bool,
    ) -> Result<&'s [u8], DecompressError> {
        let mut output = Output { codec, is_magic_0, buffer: &mut self.output, used: 0, cap };
        match codec {
            Compression::None if input.len() > cap => return Err(DecompressError::TooLarge { cap }),
            Compression::None => return Ok(input),
            Compression::Gzip => self.gzip.decompress(input, &mut output)?,
            Compression::Snappy => self.snappy.decompress(input, &mut output)?,
            Compression::Lz4 => self.lz4.decompress(input, &mut output)?,
            Compression::Zstd => self.zstd.decompress(input, &mut output)?,
        }
        let used = output.used;
        Ok(&self.output[..used])
    }

    /// Returns an iterator over a batch's records, decompressing to at most `cap` bytes if needed. Does not
    /// check the CRC.
    pub fn records<'s>(
        &'s mut self,
        batch: &Batch<'s>,
        cap: usize,
    ) -> Result<RecordIter<'s>, DecompressError> {
        Ok(RecordIter::new(batch.header(), self.body(batch, cap)?))
    }

    /// The body of a batch, decompressed first if need be, to at most `cap` bytes. A batch that compaction has
    /// emptied keeps its compression bits but has no body.
    pub fn body<'s>(&'s mut self, batch: &Batch<'s>, cap: usize) -> Result<&'s [u8], DecompressError> {
        let codec = batch
            .compression()
            .ok_or(DecompressError::UnknownCodec { id: batch.attributes.compression_id() })?;
        if batch.count == 0 && batch.body().is_empty() {
            return Ok(&[]);
        }
        self.decompress(codec, batch.body(), cap)
    }

    /// Frees the output buffer if it has grown beyond `keep` bytes.
    pub fn shrink(&mut self, keep: usize) {
        if self.output.capacity() > keep {
            self.output = Vec::new();
        }
    }
}

/// A decoder's output buffer. It keeps its initialized length between uses.
struct Output<'a> {
    codec: Compression,
    /// Whether the input is the value of a magic 0 wrapper.
    is_magic_0: bool,
    buffer: &'a mut Vec<u8>,
    used: usize,
    cap: usize,
}

impl Output<'_> {
    /// Returns `wanted` writable bytes, or fewer if the cap is reached.
    fn spare(&mut self, wanted: usize) -> &mut [u8] {
        let wanted = wanted.min(self.cap - self.used);
        let needed = self.used + wanted;
        if self.buffer.len() < needed {
            if self.used == 0 {
                // Zeroed by the allocator: pages that are not written to are never touched.
                *self.buffer = Vec::new();
                *self.buffer = vec![0; needed];
            } else {
                self.buffer.reserve_exact(needed - self.buffer.len());
                self.buffer.resize(needed, 0);
            }
        }
        &mut self.buffer[self.used..needed]
    }

    /// Returns the output so far, and `wanted` writable bytes (fewer if the cap is reached).
    fn split(&mut self, wanted: usize) -> (&[u8], &mut [u8]) {
        let wanted = self.spare(wanted).len();
        let (written, free) = self.buffer.split_at_mut(self.used);
        (written, &mut free[..wanted])
    }

    /// Fails if `more` bytes would exceed the cap.
    fn require(&self, more: usize) -> Result<(), DecompressError> {
        if more > self.cap - self.used { Err(self.too_large()) } else { Ok(()) }
    }

    fn left(&self) -> usize {
        self.cap - self.used
    }

    fn too_large(&self) -> DecompressError {
        DecompressError::TooLarge { cap: self.cap }
    }

    fn corrupt(&self, fault: &'static str) -> DecompressError {
        DecompressError::Corrupt { codec: self.codec, fault }
    }
}

/// Compresses with reusable codec contexts. Keep one per thread.
///
/// The formats match the Java client's: gzip with the same header, snappy in xerial framing, independent 64
/// KiB lz4 blocks, and a single zstd frame.
#[derive(Default)]
pub struct Compressor {
    gzip: gzip::Writer,
    snappy: snappy::Writer,
    lz4: lz4::Writer,
    zstd: zstd::Writer,
}

impl std::fmt::Debug for Compressor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Compressor").finish_non_exhaustive()
    }
}

impl Compressor {
    /// Creates a compressor. Codec contexts are allocated on first use.
    pub fn new() -> Compressor {
        Compressor::default()
    }

    /// Compresses `input` and appends the result to `out`.
    ///
    /// `level` is the topic's `compression.gzip.level` (-1, 1 to 9; default -1) or `compression.zstd.level`
    /// (-131072 to 22; default 3); other values are taken as the nearest. Snappy has none, and lz4 is always
    /// compressed with the fast method, which is what Kafka does at its default level.
    ///
    /// # Panics
    /// If the codec is not compiled in ([`Compression::is_built_in`]).
    pub fn compress(&mut self, codec: Compression, level: Option<i32>, input: &[u8], out: &mut Vec<u8>) {
        match codec {
            Compression::None => out.extend_from_slice(input),
            Compression::Gzip => self.gzip.compress(level, input, out),
            Compression::Snappy => self.snappy.compress(level, input, out),
            Compression::Lz4 => self.lz4.compress(level, input, out),
            Compression::Zstd => self.zstd.compress(level, input, out),
        }
    }
}

#[cfg(all(test, feature = "gzip", feature = "snappy", feature = "lz4", feature = "zstd"))]
mod tests;
