//! Produces one record: a new one, or an exact copy of a record in a log.

mod admission;

use std::hash::Hash;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::StatusCode;
use ottla_client::reader::TransactionOutcome;
use ottla_client::{Producer, ProducerError, ToSend};
use ottla_protocol::ErrorCode;
use ottla_records::{BatchBuilder, Header, NewRecord};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::log::TopicLog;
use super::merge::Selection;
use super::read::{PageRequest, Positions, read};
use super::{Origin, RecordsPath};
use crate::api::command::quote;
use crate::api::{ApiError, Call, Change, authorized};
use crate::cluster_client::properties;

/// The largest key, value or set of headers that can be resent.
const MAX_RESEND_BYTES: usize = 16 << 20;
/// The largest resent record that is written out in the equivalent command.
const MAX_INLINE_BYTES: usize = 16 << 10;
/// The default `max.request.size` of a producer, less room for the batch's header.
const DEFAULT_REQUEST_BYTES: usize = 1_000_000;
/// High enough that the topic's `max.message.bytes` decides.
const MAX_REQUEST_SIZE: &str = "67108864";

#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub(super) struct NewRecordRequest {
    /// By default, the key's hash decides.
    partition: Option<i32>,
    key: Option<RecordInput>,
    /// Null makes a tombstone.
    value: Option<RecordInput>,
    headers: Vec<NewRecordHeader>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct NewRecordHeader {
    key: String,
    value: Option<RecordInput>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
struct RecordInput {
    format: InputFormat,
    data: String,
    /// The registry's subject, for the format `schema`.
    subject: Option<String>,
    /// The version of the subject. By default, the latest.
    version: Option<i32>,
    /// The message of a Protobuf schema. By default, the first.
    message: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
enum InputFormat {
    /// UTF-8.
    Text,
    /// UTF-8 that must be valid JSON. It is sent as written.
    Json,
    /// Pairs of hexadecimal digits. White space is ignored.
    Hex,
    /// Big-endian, like Kafka's `IntegerSerializer`.
    Int32,
    /// Big-endian, like Kafka's `LongSerializer`.
    Int64,
    /// Big-endian, like Kafka's `DoubleSerializer`.
    Double,
    /// JSON, encoded with a schema of the registry.
    Schema,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct ResendRequest {
    partition: i32,
    offset: i64,
    /// By default, the record's own topic.
    to_topic: Option<String>,
    /// By default, the record's own partition in its own topic, and the key's hash in another.
    to_partition: Option<i32>,
    /// Whether to resend a record whose transaction is aborted or still open. The copy is an ordinary record.
    #[serde(default)]
    include_uncommitted: bool,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct ProducedRecord {
    topic: String,
    /// Null in a preview if the producer chooses the partition.
    partition: Option<i32>,
    /// Null in a preview.
    offset: Option<i64>,
    /// The sizes in bytes. Null for a null key or value.
    key_size: Option<usize>,
    value_size: Option<usize>,
    header_count: usize,
}

/// The magic byte and the schema ID.
const SCHEMA_PREFIX_BYTES: usize = 5;

/// A record's bytes and its destination.
struct Outgoing {
    topic: String,
    partition: Option<i32>,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

pub(super) async fn produce(
    call: Call,
    path: RecordsPath,
    request: NewRecordRequest,
) -> Result<Change<ProducedRecord>, ApiError> {
    let key = encode(&call, "key", request.key).await?;
    let value = encode(&call, "value", request.value).await?;
    let (mut headers, mut header_bytes) = (Vec::new(), 0);
    for header in request.headers {
        let value = encode(&call, &format!("header {}", header.key), header.value).await?;
        // A schema's defaults can make a value much larger than its input.
        header_bytes += value.as_ref().map_or(0, Vec::len);
        if header_bytes > MAX_RESEND_BYTES {
            let limit = MAX_RESEND_BYTES >> 20;
            return Err(ApiError::bad_request(format!("the headers exceed {limit} MiB: use ottla produce")));
        }
        headers.push((header.key.into_bytes(), value));
    }
    let record = Outgoing { topic: path.topic, partition: request.partition, key, value, headers };
    let source = record.printed();
    // The request determines the bytes, except for the IDs of the schemas and the order of a Protobuf map's entries.
    let schema_id = |field: &Option<Vec<u8>>| field.as_ref()?.first_chunk::<SCHEMA_PREFIX_BYTES>().copied();
    let previewed = (schema_id(&record.key), schema_id(&record.value));
    send(call, record, source, previewed).await
}

pub(super) async fn resend(
    call: Call,
    path: RecordsPath,
    request: ResendRequest,
) -> Result<Change<ProducedRecord>, ApiError> {
    let ResendRequest { partition, offset, to_topic, to_partition, include_uncommitted } = request;
    let log = TopicLog::find(call.brokers().await?, &path.topic, Some(partition)).await?;
    let selection = Selection {
        is_backward: false,
        is_committed: false,
        filter: None,
        period: None,
        limit: 1,
        field_bytes: MAX_RESEND_BYTES,
        page_bytes: MAX_RESEND_BYTES,
        decodes: false,
    };
    let at = |offset: i64| Positions::all(Origin::Offset(offset));
    let (from, until) = (at(offset), Some(at(offset.saturating_add(1))));
    let request = PageRequest { selection, from, until, time_limit: Duration::from_secs(4) };
    let mut page = read(&call, &log, request).await?;
    let Some(row) = page.rows.pop() else {
        return Err(match page.troubles.pop() {
            Some(why) => ApiError::new(StatusCode::BAD_GATEWAY, why),
            None => ApiError::not_found(format!(
                "partition {partition} has no record at offset {offset}: it may have been deleted or compacted"
            )),
        });
    };
    if !include_uncommitted && row.transaction.is_some_and(|outcome| outcome != TransactionOutcome::Committed)
    {
        let why = "the record was not resent: its transaction is aborted or still open, and read_committed consumers would receive the copy. Set include_uncommitted to resend it anyway";
        return Err(ApiError::new(StatusCode::CONFLICT, why));
    }
    if row.is_cut {
        let too_large = format!(
            "it is larger than {} MiB, the console's limit; copy it with ottla consume -J and ottla produce -J",
            MAX_RESEND_BYTES >> 20
        );
        let why = row.unreadable.map_or(too_large, |batch| batch.reason);
        return Err(ApiError::bad_request(format!("the record cannot be resent: {why}")));
    }
    let topic = to_topic.unwrap_or_else(|| path.topic.clone());
    let record = Outgoing {
        partition: to_partition.or((topic == path.topic).then_some(partition)),
        topic,
        key: row.key.map(|key| key.bytes),
        value: row.value.map(|value| value.bytes),
        headers: row
            .headers
            .into_iter()
            .map(|header| (header.key.bytes, header.value.map(|value| value.bytes)))
            .collect(),
    };
    let source = if record.size() <= MAX_INLINE_BYTES {
        record.printed()
    } else {
        let consume = call.command("ottla consume").await?.option("-t", &path.topic).option("-p", partition);
        let consume = consume.option("-o", offset).flag("-c 1 -e -J -X isolation.level=read_uncommitted");
        format!("{consume} | jq -c '{{key, payload, headers}}'")
    };
    let previewed = (record.key.clone(), record.value.clone());
    send(call, record, source, previewed).await
}

/// Sends the record unless this is a dry run. `source` is a command that prints it for `ottla produce -J`, and
/// `previewed` is what must not have changed since a preview.
async fn send(
    call: Call,
    record: Outgoing,
    source: String,
    previewed: impl Hash,
) -> Result<Change<ProducedRecord>, ApiError> {
    let cluster = call.brokers().await?;
    // This also keeps the producer from creating the topic.
    let log = TopicLog::find(cluster.clone(), &record.topic, record.partition).await?;
    if log.is_internal {
        return Err(ApiError::bad_request(format!(
            "{} is an internal topic: only the brokers write to it",
            log.name
        )));
    }
    let call = call.pinned((log.id, previewed))?;
    if let Some(topic) = authorized::denied_topic(&cluster, &[&record.topic], authorized::WRITE).await? {
        let why =
            format!("you are not authorized to produce to {topic}: that needs the Write ACL on the topic");
        return Err(ApiError::new(StatusCode::FORBIDDEN, why));
    }
    if call.dry_run {
        admission::check(&call, &cluster, &record).await?;
    }
    let mut command = call.command("ottla produce").await?.option("-t", &record.topic).flag("-J");
    if let Some(partition) = record.partition {
        command = command.option("-p", partition);
    }
    if record.size() > DEFAULT_REQUEST_BYTES {
        let setting = |key: &str| format!("{key}={MAX_REQUEST_SIZE}");
        command = command.option("-X", setting("max.request.size")).option("-X", setting("buffer.memory"));
    }
    let mut result = ProducedRecord {
        topic: record.topic.clone(),
        partition: record.partition,
        offset: None,
        key_size: record.key.as_ref().map(Vec::len),
        value_size: record.value.as_ref().map(Vec::len),
        header_count: record.headers.len(),
    };
    if !call.dry_run {
        let settings = properties()
            .with("linger.ms", "0")
            .with("max.block.ms", "5000")
            .with("delivery.timeout.ms", "10000")
            .with("max.request.size", MAX_REQUEST_SIZE)
            .with("buffer.memory", MAX_REQUEST_SIZE);
        let producer = Producer::new(cluster, &settings).await.map_err(not_produced)?;
        let headers = record.headers();
        let to_send = ToSend {
            topic: &record.topic,
            partition: record.partition,
            timestamp: None,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &headers,
        };
        let delivered = producer.send(&to_send).await.map_err(not_produced)?.await.map_err(not_produced)?;
        (result.partition, result.offset) = (Some(delivered.partition), Some(delivered.offset));
    }
    Ok(call.change(format!("{source} | {command}"), result))
}

fn not_produced(error: ProducerError) -> ApiError {
    let (status, advice) = match (error.code(), &error) {
        (Some(ErrorCode::TopicAuthorizationFailed | ErrorCode::ClusterAuthorizationFailed), _) => {
            (StatusCode::FORBIDDEN, " That needs the Write ACL on the topic.")
        }
        (Some(ErrorCode::MessageTooLarge), _) => {
            (StatusCode::BAD_REQUEST, " See the topic's max.message.bytes.")
        }
        (_, ProducerError::Expired { .. }) => {
            (StatusCode::GATEWAY_TIMEOUT, " It may have been written: check the topic before you try again.")
        }
        (_, ProducerError::Rejected { .. } | ProducerError::TooLarge { .. }) => (StatusCode::BAD_REQUEST, ""),
        _ => (StatusCode::BAD_GATEWAY, ""),
    };
    ApiError::new(status, format!("failed to produce the record: {error}{advice}"))
}

async fn encode(call: &Call, part: &str, input: Option<RecordInput>) -> Result<Option<Vec<u8>>, ApiError> {
    let Some(RecordInput { format, data, subject, version, message }) = input else { return Ok(None) };
    let bytes = match (format, subject) {
        (InputFormat::Schema, Some(subject)) => {
            crate::api::schemas::check_readable(call, &subject).await?;
            call.registry()?.encode(&subject, version, message, &data).await
        }
        _ => to_bytes(format, &data).map_err(ApiError::bad_request),
    };
    bytes
        .map(Some)
        .map_err(|error| ApiError::new(error.status, format!("failed to encode the {part}: {}", error.why)))
}

/// Encodes data that needs no registry.
fn to_bytes(format: InputFormat, data: &str) -> Result<Vec<u8>, String> {
    let number = data.trim();
    match format {
        InputFormat::Text => Ok(data.into()),
        InputFormat::Json => match serde_json::from_str::<serde::de::IgnoredAny>(data) {
            Ok(_) => Ok(data.into()),
            Err(error) => Err(format!("it is not JSON: {error}")),
        },
        InputFormat::Hex => {
            let digit = |c: char| c.to_digit(16).ok_or_else(|| format!("{c:?} is not a hexadecimal digit"));
            let digits =
                data.chars().filter(|c| !c.is_whitespace()).map(digit).collect::<Result<Vec<_>, _>>()?;
            match digits.len() % 2 {
                0 => Ok(digits.chunks(2).map(|pair| (pair[0] * 16 + pair[1]) as u8).collect()),
                _ => Err("it has an odd number of hexadecimal digits; each byte takes two".to_owned()),
            }
        }
        InputFormat::Int32 => match number.parse::<i32>() {
            Ok(number) => Ok(number.to_be_bytes().into()),
            Err(_) => Err(format!("it must be an integer from {} to {}", i32::MIN, i32::MAX)),
        },
        InputFormat::Int64 => match number.parse::<i64>() {
            Ok(number) => Ok(number.to_be_bytes().into()),
            Err(_) => Err(format!("it must be an integer from {} to {}", i64::MIN, i64::MAX)),
        },
        InputFormat::Double => match number.parse::<f64>() {
            Ok(number) => Ok(number.to_be_bytes().into()),
            Err(_) => Err("it must be a number, such as 1.5".to_owned()),
        },
        InputFormat::Schema => Err("choose the subject of a schema".to_owned()),
    }
}

impl Outgoing {
    fn size(&self) -> usize {
        let size = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(0, Vec::len);
        let headers: usize = self.headers.iter().map(|(key, value)| key.len() + size(value)).sum();
        size(&self.key) + size(&self.value) + headers
    }

    fn headers(&self) -> Vec<Header<'_>> {
        self.headers.iter().map(|(key, value)| Header { key, value: value.as_deref() }).collect()
    }

    /// Returns the size of a batch that has only this record.
    fn batch_size(&self) -> usize {
        let (mut batch, headers) = (BatchBuilder::new(0), self.headers());
        batch.append(&NewRecord {
            headers: &headers,
            ..NewRecord::new(0, self.key.as_deref(), self.value.as_deref())
        });
        batch.build().len()
    }

    /// Returns a command that prints the record in the format of `ottla produce -J`.
    fn printed(&self) -> String {
        let field = |bytes: Option<&[u8]>| match bytes.map(|bytes| (std::str::from_utf8(bytes), bytes)) {
            None => Value::Null,
            Some((Ok(text), _)) => text.into(),
            Some((Err(_), bytes)) => json!({ "base64": STANDARD.encode(bytes) }),
        };
        let mut line = json!({ "key": field(self.key.as_deref()), "payload": field(self.value.as_deref()) });
        if !self.headers.is_empty() {
            let pairs =
                self.headers.iter().map(|(key, value)| json!([field(Some(key)), field(value.as_deref())]));
            line["headers"] = pairs.collect();
        }
        format!("printf '%s\\n' {}", quote(&line.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use super::InputFormat::{Double, Hex, Int32, Int64, Json, Schema, Text};
    use super::*;

    #[test]
    fn input_is_encoded_like_kafkas_serializers() {
        for (format, data, bytes) in [
            (Text, " a ", &b" a "[..]),
            (Json, "[12345678901234567890123]", &b"[12345678901234567890123]"[..]),
            (Hex, "00 fF\n10", &[0, 255, 16][..]),
            (Int32, " -2", &[255, 255, 255, 254][..]),
            (Int64, "9007199254740993", &[0, 32, 0, 0, 0, 0, 0, 1][..]),
            (Double, "1.5", &[0x3f, 0xf8, 0, 0, 0, 0, 0, 0][..]),
        ] {
            assert_eq!(to_bytes(format, data).as_deref(), Ok(bytes), "{format:?}");
        }
        for (format, data) in
            [(Json, "{"), (Hex, "abc"), (Hex, "한"), (Int32, "2147483648"), (Int64, ""), (Schema, "1")]
        {
            assert!(to_bytes(format, data).is_err(), "{format:?} {data}");
        }
    }
}
