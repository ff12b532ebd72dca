//! Batches of clients: checked, and compressed as the topic asks. Without the replica, so that others append meanwhile.

use ottla_config::TopicRules;
use ottla_config::topic::{Compression as TopicCompression, TimestampType as TopicTimestampType};
use ottla_protocol::ErrorCode;
use ottla_records::validate::{self, Accepted, Rejected, Rules};
use ottla_records::{Batch, Compression, Compressor, DecompressError, Decompressor, TimestampType, builder};

use crate::AppendRefusal;

/// What is held of a decompressed batch; one that becomes more is read piece by piece.
const HELD_BYTES: usize = 16 << 20;
/// What `max.decompressed.message.bytes` is where nobody sets it: more than a record can have.
const NO_LIMIT: i32 = i32::MAX - 8;
/// What a thread keeps of the memory that it took.
const KEPT_BYTES: usize = 1 << 20;

/// What a thread lends to an append.
#[derive(Default)]
pub struct Tools {
    /// Opens batches.
    pub decompressor: Decompressor,
    /// Writes those that the topic wants with another codec.
    pub compressor: Compressor,
}

/// What a topic asks of the batches that clients send, as [`Replica::admit`](crate::Replica::admit) gives it.
#[derive(Debug, Clone, Copy)]
pub struct ProduceRules {
    rules: Rules,
    /// Most bytes of a record in a compressed batch, where the topic has a limit.
    max_record_bytes: Option<usize>,
    compression: TopicCompression,
}

impl ProduceRules {
    pub(crate) fn of(config: &TopicRules) -> ProduceRules {
        let rules = Rules {
            max_batch_bytes: config.max_message_bytes.max(0) as usize,
            require_keys: config.cleanup.compact,
            timestamp_type: match config.timestamp_type {
                TopicTimestampType::CreateTime => TimestampType::CreateTime,
                TopicTimestampType::LogAppendTime => TimestampType::LogAppendTime,
            },
            timestamp_before_max_ms: config.timestamp_before_max_ms,
            timestamp_after_max_ms: config.timestamp_after_max_ms,
            // A batch that no consumer can read must not be acknowledged, whatever its CRC says: Apache Kafka looks, too.
            inspect_compressed: true,
            max_decompressed_bytes: HELD_BYTES,
        };
        let limit = Some(config.max_decompressed_message_bytes).filter(|limit| *limit < NO_LIMIT);
        let max_record_bytes = limit.and_then(|limit| usize::try_from(limit).ok());
        ProduceRules { rules, max_record_bytes, compression: config.compression }
    }

    /// Checks what a produce request carries for the partition, and has it appended with the codec that the topic asks for.
    ///
    /// # Errors
    /// Why it is refused, here or by `append`.
    pub fn accept<R>(
        &self,
        records: &[u8],
        wall_ms: i64,
        tools: &mut Tools,
        append: impl FnOnce(Accepted<'_>) -> Result<R, AppendRefusal>,
    ) -> Result<R, AppendRefusal> {
        let accepted = validate::produced(records, &self.rules, wall_ms, &mut tools.decompressor);
        let appended = accepted.map_err(AppendRefusal::Rejected).and_then(|accepted| {
            self.check_sizes(&accepted.batch)?;
            let Some(codec) = self.other_codec(accepted.batch.compression()) else { return append(accepted) };
            let bytes = self.recompress(&accepted.batch, codec, tools)?;
            let batch = Batch::parse(&bytes).expect("REPLICA-1 a batch that was built can be parsed");
            append(Accepted { batch, timestamp: accepted.timestamp })
        });
        tools.decompressor.shrink(KEPT_BYTES);
        appended
    }

    fn check_sizes(&self, batch: &Batch<'_>) -> Result<(), AppendRefusal> {
        let Some(max) = self.max_record_bytes else { return Ok(()) };
        match validate::oversized_record(batch, max).map_err(AppendRefusal::Rejected)? {
            None => Ok(()),
            Some(size) => Err(AppendRefusal::Sequence(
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
        tools: &mut Tools,
    ) -> Result<Vec<u8>, AppendRefusal> {
        let (Tools { decompressor, compressor }, max) = (tools, self.rules.max_batch_bytes);
        let bytes = match builder::recompress(batch, codec, level, decompressor, compressor, HELD_BYTES) {
            Err(DecompressError::TooLarge { .. }) => {
                // A body of which only the beginning is written has no size yet: it is more than there may be.
                builder::recompress_passing(batch, codec, level, max)
                    .map(|bytes| bytes.ok_or(Rejected::TooLarge { size: max + 1, max }))
            }
            bytes => bytes.map(Ok),
        };
        let bytes = bytes
            .map_err(|error| AppendRefusal::Sequence(ErrorCode::CorruptMessage, error.to_string()))?
            .map_err(AppendRefusal::Rejected)?;
        // The limit holds for what is stored, too.
        match bytes.len() > max {
            true => Err(AppendRefusal::Rejected(Rejected::TooLarge { size: bytes.len(), max })),
            false => Ok(bytes),
        }
    }

    /// The codec that the topic asks for, if the producer used another.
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
