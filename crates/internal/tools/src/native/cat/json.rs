//! The JSON Lines format of `consume -J` and `produce -J`: `{"topic":..., "partition":..., "offset":...,
//! "ts":..., "key":..., "payload":..., "headers":[[name, value], ...]}`. UTF-8 data is a string and a null
//! stays null. Other data is `{"base64": ...}`, so every record survives a round trip. A record that is not known
//! to be committed also has a `transaction` field. The last field, `partitions`, is the topic's partition count.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_client::ConsumerRecord;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The JSON field that holds binary data.
const BASE64: &str = "base64";

/// The values of the `transaction` field that mark a record as not committed. The console's export uses them too.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Uncommitted {
    Aborted,
    /// At or after the last stable offset when it was exported, so the outcome is unknown.
    #[serde(alias = "open")]
    Unstable,
}

impl Uncommitted {
    /// Returns the mark of an exported record.
    pub(super) fn of(record: &Value) -> Option<Uncommitted> {
        Uncommitted::deserialize(record.get("transaction").filter(|mark| mark.is_string())?).ok()
    }
}

/// A record to serialize.
#[derive(Serialize)]
pub(super) struct JsonRecord<'a> {
    topic: &'a str,
    partition: i32,
    offset: i64,
    ts: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    transaction: Option<Uncommitted>,
    key: Bytes<'a>,
    payload: Bytes<'a>,
    headers: Vec<(Bytes<'a>, Bytes<'a>)>,
    partitions: i32,
}

/// A key, value or header: null, UTF-8 text, or base64-encoded binary data.
#[derive(Serialize)]
#[serde(untagged)]
enum Bytes<'a> {
    Null,
    Text(&'a str),
    Other { base64: String },
}

impl<'a> JsonRecord<'a> {
    pub(super) fn of(
        record: &'a ConsumerRecord<'_>,
        partitions: i32,
        transaction: Option<Uncommitted>,
    ) -> JsonRecord<'a> {
        let headers = record.record.headers.iter();
        JsonRecord {
            topic: record.topic,
            partition: record.partition,
            offset: record.record.offset,
            ts: record.record.timestamp,
            transaction,
            key: bytes(record.record.key),
            payload: bytes(record.record.value),
            headers: headers.map(|header| (bytes(Some(header.key)), bytes(header.value))).collect(),
            partitions,
        }
    }
}

fn bytes(bytes: Option<&[u8]>) -> Bytes<'_> {
    match bytes.map(|bytes| (std::str::from_utf8(bytes), bytes)) {
        None => Bytes::Null,
        Some((Ok(text), _)) => Bytes::Text(text),
        Some((Err(_), bytes)) => Bytes::Other { base64: STANDARD.encode(bytes) },
    }
}

/// A parsed record. The offset is ignored, because the broker assigns a new one.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Read {
    pub(super) topic: Option<String>,
    pub(super) partition: Option<i32>,
    /// The partition count of the exported topic.
    pub(super) partitions: Option<i32>,
    /// Milliseconds since 1970.
    pub(super) timestamp: Option<i64>,
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
    pub(super) headers: Headers,
}

/// Header names and values, in order.
type Headers = Vec<(Vec<u8>, Option<Vec<u8>>)>;

impl Read {
    /// Parses a record. Also accepts the headers of kcat's `-J`, a flat list of alternating names and values.
    ///
    /// # Errors
    /// Returns a message that names the invalid field.
    pub(super) fn of(value: &Value) -> Result<Read, String> {
        let Value::Object(fields) = value else { return Err(format!("{}: not a JSON object", short(value))) };
        let Some(payload) = fields.get("payload") else {
            return Err(format!("{}: missing \"payload\"; use null for a tombstone", short(value)));
        };
        let number = |name: &str| match fields.get(name) {
            None | Some(Value::Null) => Ok(None),
            Some(found) => found.as_i64().map(Some).ok_or_else(|| format!("{name} {found}: not an integer")),
        };
        let small = |name: &str| {
            number(name)?.map(i32::try_from).transpose().map_err(|_| format!("{name}: out of range"))
        };
        Ok(Read {
            topic: fields.get("topic").and_then(Value::as_str).map(str::to_owned),
            partition: small("partition")?.filter(|at| *at >= 0),
            partitions: small("partitions")?.filter(|count| *count > 0),
            // Records in the oldest message format have the timestamp -1.
            timestamp: number("ts")?.filter(|at| *at >= 0),
            key: bytes_of("key", fields.get("key").unwrap_or(&Value::Null))?,
            value: bytes_of("payload", payload)?,
            headers: headers_of(fields.get("headers").unwrap_or(&Value::Null))?,
        })
    }
}

fn headers_of(value: &Value) -> Result<Headers, String> {
    let list = match value {
        Value::Null => return Ok(Vec::new()),
        Value::Array(list) => list,
        other => return Err(format!("headers {}: not a list", short(other))),
    };
    let pairs: Vec<&[Value]> = match list.iter().all(Value::is_array) {
        true => list.iter().filter_map(Value::as_array).map(Vec::as_slice).collect(),
        false => list.chunks(2).collect(),
    };
    let pair = |pair: &[Value]| match pair {
        [name, value] => {
            let name = bytes_of("a header's name", name)?.ok_or("headers: a name is null")?;
            Ok((name, bytes_of("a header", value)?))
        }
        _ => Err("headers: a name without a value".to_owned()),
    };
    pairs.into_iter().map(pair).collect()
}

fn bytes_of(field: &str, value: &Value) -> Result<Option<Vec<u8>>, String> {
    match value {
        Value::Null => Ok(None),
        Value::String(text) => Ok(Some(text.clone().into_bytes())),
        Value::Object(fields) if fields.len() == 1 && fields.contains_key(BASE64) => {
            let text = fields[BASE64].as_str().ok_or_else(|| format!("{field}: {BASE64} is not a string"))?;
            STANDARD.decode(text).map(Some).map_err(|error| format!("{field}: {BASE64}: {error}"))
        }
        other => Err(format!("{field} {}: neither a string, null nor {{\"{BASE64}\": ...}}", short(other))),
    }
}

/// Returns the first 60 characters of a value, for error messages.
fn short(value: &Value) -> String {
    let text = value.to_string();
    match text.char_indices().nth(60) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn assert_round_trip(bytes: Option<&[u8]>) {
        let line = json!({"payload": super::bytes(bytes), "key": super::bytes(bytes)}).to_string();
        let read = Read::of(&serde_json::from_str(&line).unwrap()).unwrap();
        assert_eq!((read.key.as_deref(), read.value.as_deref()), (bytes, bytes), "{line}");
    }

    #[test]
    fn every_byte_survives_a_round_trip() {
        let all: Vec<u8> = (0..=255).collect();
        for bytes in [
            b"".as_slice(),
            b"text",
            "\u{fffd} 한글 \0\n\"".as_bytes(),
            &all,
            b"\xff",
            b"{\"base64\":\"eA==\"}",
        ] {
            assert_round_trip(Some(bytes));
        }
        assert_round_trip(None);
        assert_eq!(
            json!(bytes(Some("가 plain text".as_bytes()))),
            json!("가 plain text"),
            "text stays readable"
        );
    }

    #[test]
    fn reads_older_and_kcat_json() {
        let before = r#"{"topic":"t","partition":2,"offset":7,"ts":5,"key":null,"payload":"v","headers":[["a","b"],["c",null]]}"#;
        let read = Read::of(&serde_json::from_str(before).unwrap()).unwrap();
        let headers = vec![(b"a".to_vec(), Some(b"b".to_vec())), (b"c".to_vec(), None)];
        let arguments = Read {
            topic: Some("t".to_owned()),
            partition: Some(2),
            partitions: None,
            timestamp: Some(5),
            key: None,
            value: Some(b"v".to_vec()),
            headers,
        };
        assert_eq!(read, arguments);
        let kcat = r#"{"topic":"t","partition":2,"offset":7,"tstype":"create","ts":5,"broker":1,"headers":["a","b","c",null],"key":null,"payload":"v"}"#;
        assert_eq!(Read::of(&serde_json::from_str(kcat).unwrap()).unwrap(), arguments);
    }

    #[test]
    fn invalid_record_reports_the_cause() {
        for (line, word) in [
            ("17", "not a JSON object"),
            (r#"{"value":"x"}"#, "payload"),
            (r#"{"payload":{"a":1}}"#, "neither a string"),
            (r#"{"payload":{"base64":"?"}}"#, "base64"),
            (r#"{"payload":"x","headers":["a"]}"#, "without a value"),
            (r#"{"payload":"x","ts":"now"}"#, "not an integer"),
            (r#"{"payload":"x","partition":4294967296}"#, "out of range"),
        ] {
            let why = Read::of(&serde_json::from_str(line).unwrap()).unwrap_err();
            assert!(why.contains(word), "{line}: {why}");
        }
    }
}
