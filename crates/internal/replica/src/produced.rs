//! Validation and recompression of produced batches (Kafka's `LogValidator`). It runs without the replica's
//! lock, so other appends can proceed.

use ottla_config::TopicConfig;
use ottla_config::topic::{Compression as TopicCompression, TimestampType as TopicTimestampType};
use ottla_protocol::ErrorCode;
use ottla_records::validate::{self, Accepted, Rejected, Rules};
use ottla_records::{Batch, Compression, Compressor, DecompressError, Decompressor, TimestampType, builder};

use crate::AppendRejection;

/// The most decompressed bytes of a batch held in memory. Larger batches are streamed.
const MAX_DECOMPRESSED_BYTES: usize = 16 << 20;
/// The default of `max.decompressed.message.bytes`, which no record can exceed.
const NO_LIMIT: i32 = i32::MAX - 8;
/// The buffer capacity that a thread keeps between appends.
const RETAINED_BUFFER_BYTES: usize = 1 << 20;

/// The per-thread compression state that appends reuse.
#[derive(Default)]
pub struct CompressionBuffers {
    /// Decompresses batches for validation.
    pub decompressor: Decompressor,
    /// Recompresses batches when the topic's `compression.type` differs from the producer's.
    pub compressor: Compressor,
}

/// A topic's validation rules for produced batches, returned by [`Replica::admit`](crate::Replica::admit).
#[derive(Debug, Clone, Copy)]
pub struct ProduceRules {
    rules: Rules,
    /// The maximum size of a record in a compressed batch, if the topic sets one.
    max_record_bytes: Option<usize>,
    compression: TopicCompression,
}

impl ProduceRules {
    pub(crate) fn of(config: &TopicConfig) -> ProduceRules {
        let rules = Rules {
            max_batch_bytes: config.max_message_bytes.max(0) as usize,
            require_keys: config.cleanup.compact,
            timestamp_type: match config.timestamp_type {
                TopicTimestampType::CreateTime => TimestampType::CreateTime,
                TopicTimestampType::LogAppendTime => TimestampType::LogAppendTime,
            },
            timestamp_before_max_ms: config.timestamp_before_max_ms,
            timestamp_after_max_ms: config.timestamp_after_max_ms,
            // A batch that consumers cannot read must not be acknowledged, even with a valid CRC. Apache
            // Kafka checks this too.
            inspect_compressed: true,
            max_decompressed_bytes: MAX_DECOMPRESSED_BYTES,
        };
        let limit = Some(config.max_decompressed_message_bytes).filter(|limit| *limit < NO_LIMIT);
        let max_record_bytes = limit.and_then(|limit| usize::try_from(limit).ok());
        ProduceRules { rules, max_record_bytes, compression: config.compression }
    }

    /// Validates one partition's records of a Produce request, recompresses them if the topic requires it,
    /// and passes them to `append`.
    ///
    /// # Errors
    /// Validation failed, or `append` did.
    pub fn accept<R>(
        &self,
        records: &[u8],
        wall_ms: i64,
        buffers: &mut CompressionBuffers,
        append: impl FnOnce(Accepted<'_>) -> Result<R, AppendRejection>,
    ) -> Result<R, AppendRejection> {
        let accepted = validate::produced(records, &self.rules, wall_ms, &mut buffers.decompressor);
        let appended = accepted.map_err(AppendRejection::Rejected).and_then(|accepted| {
            self.check_sizes(&accepted.batch)?;
            let Some(codec) = self.other_codec(accepted.batch.compression()) else { return append(accepted) };
            let bytes = self.recompress(&accepted.batch, codec, buffers)?;
            let batch = Batch::parse(&bytes).expect("REPLICA-1 a batch that was built can be parsed");
            append(Accepted { batch, timestamp: accepted.timestamp })
        });
        buffers.decompressor.shrink(RETAINED_BUFFER_BYTES);
        appended
    }

    fn check_sizes(&self, batch: &Batch<'_>) -> Result<(), AppendRejection> {
        let Some(max) = self.max_record_bytes else { return Ok(()) };
        match validate::oversized_record(batch, max).map_err(AppendRejection::Rejected)? {
            None => Ok(()),
            Some(size) => Err(AppendRejection::Sequence(
                ErrorCode::InvalidRecord,
                format!(
                    "Invalid record size {size}: it exceeds the configured maximum record size of {max} (max.decompressed.message.bytes)"
                ),
            )),
        }
    }

    fn recompress(
        &self,
        batch: &Batch<'_>,
        (codec, level): (Compression, Option<i32>),
        buffers: &mut CompressionBuffers,
    ) -> Result<Vec<u8>, AppendRejection> {
        let (CompressionBuffers { decompressor, compressor }, max) = (buffers, self.rules.max_batch_bytes);
        let bytes = match builder::recompress(
            batch,
            codec,
            level,
            decompressor,
            compressor,
            MAX_DECOMPRESSED_BYTES,
        ) {
            Err(DecompressError::TooLarge { .. }) => {
                // Recompression stops at the limit, so the real size is unknown: report one byte more.
                builder::recompress_streaming(batch, codec, level, max)
                    .map(|bytes| bytes.ok_or(Rejected::TooLarge { size: max + 1, max }))
            }
            bytes => bytes.map(Ok),
        };
        let bytes = bytes
            .map_err(|error| AppendRejection::Sequence(ErrorCode::CorruptMessage, error.to_string()))?
            .map_err(AppendRejection::Rejected)?;
        // `max.message.bytes` also applies after recompression.
        match bytes.len() > max {
            true => Err(AppendRejection::Rejected(Rejected::TooLarge { size: bytes.len(), max })),
            false => Ok(bytes),
        }
    }

    /// Returns the topic's codec and level if the producer used a different codec.
    fn other_codec(&self, used: Option<Compression>) -> Option<(Compression, Option<i32>)> {
        let (codec, level) = match self.compression {
            TopicCompression::Producer => return None,
            TopicCompression::Uncompressed => (Compression::None, None),
            TopicCompression::Gzip(level) => (Compression::Gzip, Some(level)),
            TopicCompression::Snappy => (Compression::Snappy, None),
            TopicCompression::Lz4(level) => (Compression::Lz4, Some(level)),
            TopicCompression::Zstd(level) => (Compression::Zstd, Some(level)),
        };
        (used != Some(codec)).then_some((codec, level))
    }
}
