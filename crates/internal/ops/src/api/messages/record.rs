//! A record as the API returns it: a copy of bounded size, whatever the size of the original.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_admin::registry::{Part, SchemaId};
use ottla_client::reader::{FetchedBatch, TransactionOutcome};
use ottla_records::{BatchHeader, Compression, Record, TimestampType};
use serde::{Serialize, Serializer};

use super::batches::MAX_DECOMPRESSED_BYTES;
use crate::schemas::{Decoders, SchemaFormat};

/// The size that a record or a header counts for in addition to its data.
const OVERHEAD_BYTES: usize = 64;

/// A record, or a placeholder for a batch that cannot be read.
#[derive(Debug, Clone, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct RecordRow {
    pub(super) partition: i32,
    pub(super) offset: i64,
    /// Milliseconds since 1970, or -1.
    pub(super) timestamp: i64,
    /// The digits of a timestamp that JavaScript would round. Null for any other.
    exact_timestamp: Option<String>,
    /// Whether the broker set the timestamp (`LogAppendTime`).
    is_append_time: bool,
    /// The uncompressed size in bytes.
    pub(super) size: usize,
    /// The compression codec of the batch.
    compression: &'static str,
    /// Null for a record that is not part of a transaction.
    pub(super) transaction: Option<TransactionOutcome>,
    pub(super) key: Option<RecordField>,
    /// Null for a tombstone.
    pub(super) value: Option<RecordField>,
    /// The first headers, in order.
    pub(super) headers: Vec<RecordHeader>,
    /// The number of headers that the record has.
    header_count: usize,
    /// Whether any bytes or headers are missing from this copy.
    pub(super) is_cut: bool,
    /// Set if this row stands for a whole batch whose records cannot be read.
    pub(super) unreadable: Option<UnreadableBatch>,
}

#[derive(Debug, Clone, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct UnreadableBatch {
    pub(super) last_offset: i64,
    pub(super) reason: String,
}

#[derive(Debug, Clone, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct RecordHeader {
    pub(super) key: RecordField,
    pub(super) value: Option<RecordField>,
}

/// A key, a value, or part of a header.
#[derive(Debug, Clone, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct RecordField {
    /// The first bytes, in Base64. They are truncated if there are fewer than `size`.
    #[serde(rename = "base64", serialize_with = "as_base64")]
    #[cfg_attr(test, schemars(with = "String"))]
    pub(super) bytes: Vec<u8>,
    /// The full size in bytes.
    pub(super) size: usize,
    /// The key or value as the schema registry decodes it.
    decoded: Option<DecodedField>,
    /// The reason why bytes that start like a registry's encoding could not be decoded.
    decode_error: Option<String>,
}

#[derive(Debug, Clone, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct DecodedField {
    /// JSON as text, so that no number is rounded.
    json: String,
    /// Whether `json` is truncated.
    is_cut: bool,
    schema_id: i32,
    format: SchemaFormat,
}

fn as_base64<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&STANDARD.encode(bytes))
}

impl RecordField {
    pub(super) fn of(bytes: &[u8], max_bytes: usize) -> RecordField {
        RecordField {
            bytes: bytes[..bytes.len().min(max_bytes)].to_vec(),
            size: bytes.len(),
            decoded: None,
            decode_error: None,
        }
    }

    fn decoding(
        record: &Record<'_>,
        part: Part,
        bytes: &[u8],
        max_bytes: usize,
        decoders: &Decoders,
    ) -> RecordField {
        let mut field = RecordField::of(bytes, max_bytes);
        match (bytes.len() <= MAX_DECOMPRESSED_BYTES).then(|| decoders.decode(record, part)).flatten() {
            Some(Ok(decoded)) => {
                let end =
                    (0..=max_bytes.min(decoded.json.len())).rfind(|end| decoded.json.is_char_boundary(*end));
                let json = decoded.json[..end.unwrap_or(0)].to_owned();
                let is_cut = json.len() < decoded.json.len();
                let SchemaId::Number(schema_id) = decoded.id else {
                    unreachable!("OPS-3 the console loads schemas only by number")
                };
                field.decoded = Some(DecodedField { json, is_cut, schema_id, format: decoded.format.into() });
            }
            Some(Err(why)) => field.decode_error = Some(why.to_string()),
            None => {}
        }
        field
    }

    pub(super) fn is_cut(&self) -> bool {
        self.bytes.len() < self.size
    }

    fn weight(&self) -> usize {
        self.bytes.len()
            + self.decoded.as_ref().map_or(0, |decoded| decoded.json.len())
            + self.decode_error.as_ref().map_or(0, String::len)
    }
}

impl RecordRow {
    /// Copies a record. The key, the value, and all headers together are each limited to `max_bytes`.
    pub(super) fn of(
        partition: i32,
        batch: &FetchedBatch,
        record: &Record<'_>,
        max_bytes: usize,
        decoders: &Decoders,
    ) -> RecordRow {
        let mut headers = Vec::new();
        let mut left = max_bytes;
        for header in record.headers.iter() {
            let Some(after_overhead) = left.checked_sub(OVERHEAD_BYTES) else { break };
            let key = RecordField::of(header.key, after_overhead);
            left = after_overhead - key.bytes.len();
            let value = header.value.map(|value| RecordField::of(value, left));
            left -= value.as_ref().map_or(0, |value| value.bytes.len());
            headers.push(RecordHeader { key, value });
        }
        let mut row = RecordRow {
            offset: record.offset,
            timestamp: record.timestamp,
            exact_timestamp: (record.timestamp.unsigned_abs() >= 1 << 53)
                .then(|| record.timestamp.to_string()),
            size: record.size_in_bytes,
            key: record.key.map(|key| RecordField::decoding(record, Part::Key, key, max_bytes, decoders)),
            value: record
                .value
                .map(|value| RecordField::decoding(record, Part::Value, value, max_bytes, decoders)),
            headers,
            header_count: record.headers.len(),
            ..RecordRow::of_batch(partition, batch)
        };
        let is_cut = row.headers.len() < row.header_count || row.fields().any(RecordField::is_cut);
        row.is_cut = is_cut;
        row
    }

    /// Creates the placeholder of a batch.
    pub(super) fn unreadable(partition: i32, batch: &FetchedBatch, reason: &str) -> RecordRow {
        let unreadable = UnreadableBatch { last_offset: batch.next - 1, reason: reason.to_owned() };
        RecordRow { unreadable: Some(unreadable), is_cut: true, ..RecordRow::of_batch(partition, batch) }
    }

    fn of_batch(partition: i32, batch: &FetchedBatch) -> RecordRow {
        let header = batch.header.as_ref();
        RecordRow {
            partition,
            offset: batch.first,
            timestamp: header.map_or(-1, |header| header.max_timestamp),
            exact_timestamp: None,
            is_append_time: header
                .is_some_and(|header| header.timestamp_type() == TimestampType::LogAppendTime),
            size: batch.bytes.len(),
            compression: header.and_then(BatchHeader::compression).map_or("unknown", Compression::name),
            transaction: batch.transaction,
            key: None,
            value: None,
            headers: Vec::new(),
            header_count: 0,
            is_cut: false,
            unreadable: None,
        }
    }

    fn fields(&self) -> impl Iterator<Item = &RecordField> {
        let headers =
            self.headers.iter().flat_map(|header| std::iter::once(&header.key).chain(&header.value));
        self.key.iter().chain(&self.value).chain(headers)
    }

    /// Returns the approximate memory that the row takes.
    pub(super) fn weight(&self) -> usize {
        OVERHEAD_BYTES * (1 + self.headers.len()) + self.fields().map(RecordField::weight).sum::<usize>()
    }
}
