//! A stub for codecs whose crate feature is disabled.

use std::io::{self, Read, Write};

use super::{DecompressError, Output};

fn unknown_codec(output: &Output<'_>) -> DecompressError {
    DecompressError::UnknownCodec { id: output.codec.id() }
}

fn unsupported() -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, "the codec is not built in")
}

#[derive(Default)]
pub(super) struct Reader;

impl Reader {
    pub(super) fn decompress(&mut self, _: &[u8], output: &mut Output<'_>) -> Result<(), DecompressError> {
        Err(unknown_codec(output))
    }
}

#[derive(Default)]
pub(super) struct Writer;

impl Writer {
    pub(super) fn compress(&mut self, _: Option<i32>, _: &[u8], _: &mut Vec<u8>) {
        panic!("RECORDS-22: cannot compress with a codec whose crate feature is disabled");
    }
}

struct Nothing;

impl Read for Nothing {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(unsupported())
    }
}

pub(super) fn streaming(_: &[u8]) -> Box<dyn Read + '_> {
    Box::new(Nothing)
}

pub(super) fn compress_streaming(_: Option<i32>, _: &mut dyn Read, _: impl Write) -> io::Result<()> {
    Err(unsupported())
}

#[cfg(all(test, not(feature = "zstd")))]
mod tests {
    use crate::{
        Batch, BatchBuilder, Compression, Compressor, DecompressError, Decompressor, NewRecord, builder,
    };

    #[test]
    fn disabled_codec_is_rejected_as_unknown() {
        let left_out = Err(DecompressError::UnknownCodec { id: 4 });
        let (mut decompressor, mut compressor) = (Decompressor::new(), Compressor::new());
        assert!(!Compression::Zstd.is_built_in());
        assert_eq!(decompressor.decompress(Compression::Zstd, &[0; 9], 100), left_out);
        let mut batch = BatchBuilder::new(0);
        batch.append(&NewRecord::new(0, None, Some(b"value")));
        let bytes = batch.build();
        let batch = Batch::parse(&bytes).unwrap();
        let result =
            builder::recompress(&batch, Compression::Zstd, None, &mut decompressor, &mut compressor, 100);
        assert_eq!(result.map(drop), left_out.map(drop));
    }
}
