//! The forms in which keys and values are embedded in JSON, and the JSON of a record that was read.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use ottla_admin::registry::{Decoders, Part};
use ottla_client::ConsumerRecord;
use ottla_records::Record;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::error::{BAD_REQUEST, Error, Result};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Format {
    /// Base64.
    Binary,
    Json,
    Text,
    Avro,
    Protobuf,
    JsonSchema,
    /// Only for reading: the first of a schema, JSON, text and base64 that fits. Each record says which.
    #[default]
    Auto,
}

impl Format {
    pub(crate) const ALL: [Format; 7] = [
        Format::Binary,
        Format::Json,
        Format::Text,
        Format::Avro,
        Format::Protobuf,
        Format::JsonSchema,
        Format::Auto,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Format::Binary => "binary",
            Format::Json => "json",
            Format::Text => "text",
            Format::Avro => "avro",
            Format::Protobuf => "protobuf",
            Format::JsonSchema => "jsonschema",
            Format::Auto => "auto",
        }
    }

    pub(crate) fn named(name: &str) -> Option<Format> {
        Format::ALL.into_iter().find(|format| format.name().eq_ignore_ascii_case(name))
    }

    pub(crate) fn media_type(self) -> String {
        format!("application/vnd.kafka.{}.v2+json", self.name())
    }

    /// Returns the format of a media type such as `application/vnd.kafka.json.v2+json; charset=utf-8`.
    pub(crate) fn of_media_type(media_type: &str) -> Option<Format> {
        let essence = media_type.split(';').next()?.trim();
        Format::named(essence.strip_prefix("application/vnd.kafka.")?.strip_suffix(".v2+json")?)
    }

    /// Returns the language of its schemas.
    pub(crate) fn language(self) -> Option<ottla_schemas::Format> {
        match self {
            Format::Avro => Some(ottla_schemas::Format::Avro),
            Format::Protobuf => Some(ottla_schemas::Format::Protobuf),
            Format::JsonSchema => Some(ottla_schemas::Format::Json),
            _ => None,
        }
    }

    pub(crate) fn of_language(language: ottla_schemas::Format) -> Format {
        Format::ALL.into_iter().find(|format| format.language() == Some(language)).unwrap_or(Format::Json)
    }

    /// Converts a key or value without a schema to its bytes. JSON is kept as it was sent, as a slice of `body`.
    pub(crate) fn to_bytes(self, data: &RawValue, body: &Bytes) -> Result<Bytes> {
        if self == Format::Json {
            return Ok(body.slice_ref(data.get().as_bytes()));
        }
        let text: String = serde_json::from_str(data.get()).map_err(|_| {
            Error::new(BAD_REQUEST, format!("the format {} needs a JSON string", self.name()))
        })?;
        if self == Format::Text { Ok(text.into()) } else { from_base64(&text) }
    }
}

pub(crate) fn from_base64(text: &str) -> Result<Bytes> {
    let decoded =
        STANDARD.decode(text).map_err(|error| Error::new(BAD_REQUEST, format!("invalid base64: {error}")));
    decoded.map(Bytes::from)
}

/// Appends a record as a JSON object without its closing brace, or appends nothing and returns the reason.
pub(crate) fn write_record(
    out: &mut Vec<u8>,
    consumed: &ConsumerRecord<'_>,
    format: Format,
    decoders: &Decoders,
) -> Result<(), String> {
    let (start, record) = (out.len(), &consumed.record);
    // A topic's name has no character that needs an escape.
    for text in ["{\"topic\":\"", consumed.topic, "\""] {
        out.extend_from_slice(text.as_bytes());
    }
    for (part, name) in [(Part::Key, "key"), (Part::Value, "value")] {
        write_name(out, name, "");
        match write_part(out, record, part, format, decoders) {
            Ok(Some(found)) if format == Format::Auto => {
                write_name(out, name, "_format");
                write_text(out, found.name());
            }
            Ok(_) => {}
            Err(why) => {
                out.truncate(start);
                return Err(format!("its {part} {why}"));
            }
        }
    }
    write_number(out, "partition", consumed.partition.into());
    write_number(out, "offset", record.offset);
    write_number(out, "timestamp", record.timestamp);
    for (index, header) in record.headers.iter().enumerate() {
        out.extend_from_slice(if index == 0 { b",\"headers\":[{\"key\":" } else { b",{\"key\":" });
        // Strimzi's clients read `key`, and Karapace's `name`.
        let name = String::from_utf8_lossy(header.key);
        write_text(out, &name);
        write_name(out, "name", "");
        write_text(out, &name);
        write_name(out, "value", "");
        match header.value {
            Some(value) => write_base64(out, value),
            None => out.extend_from_slice(b"null"),
        }
        out.extend_from_slice(if index + 1 == record.headers.len() { b"}]" } else { b"}" });
    }
    Ok(())
}

/// Returns the format that it has used, or `None` for null.
fn write_part(
    out: &mut Vec<u8>,
    record: &Record<'_>,
    part: Part,
    format: Format,
    decoders: &Decoders,
) -> Result<Option<Format>, String> {
    let Some(bytes) = part.of(record) else {
        out.extend_from_slice(b"null");
        return Ok(None);
    };
    let is_auto = format == Format::Auto;
    if is_auto || format.language().is_some() {
        match decoders.decode(record, part) {
            Some(Ok(decoded)) => {
                out.extend_from_slice(decoded.json.as_bytes());
                return Ok(Some(Format::of_language(decoded.format)));
            }
            Some(Err(why)) if !is_auto => return Err(format!("cannot be decoded: {why}")),
            _ => {}
        }
    }
    let text = || str::from_utf8(bytes).ok();
    if (is_auto || format == Format::Json)
        && let Some(json) = text().and_then(|text| serde_json::from_str::<&RawValue>(text).ok())
    {
        out.extend_from_slice(json.get().as_bytes());
        return Ok(Some(Format::Json));
    }
    // Topics often have plain text as the key of a structured value.
    let may_be_text = match format {
        Format::Binary => false,
        Format::Text => true,
        _ => (is_auto || part == Part::Key) && !bytes.contains(&0),
    };
    if may_be_text && let Some(text) = text() {
        write_text(out, text);
        return Ok(Some(Format::Text));
    }
    match format {
        Format::Auto | Format::Binary => write_base64(out, bytes),
        Format::Json => return Err("is not JSON".to_owned()),
        Format::Text => return Err("is not UTF-8".to_owned()),
        _ => return Err("does not name a schema".to_owned()),
    }
    Ok(Some(Format::Binary))
}

pub(crate) fn write_name(out: &mut Vec<u8>, name: &str, suffix: &str) {
    for text in [",\"", name, suffix, "\":"] {
        out.extend_from_slice(text.as_bytes());
    }
}

pub(crate) fn write_number(out: &mut Vec<u8>, name: &str, number: i64) {
    write_name(out, name, "");
    out.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
}

pub(crate) fn write_text(out: &mut Vec<u8>, text: &str) {
    serde_json::to_writer(out, text).expect("REST-2 a vector takes every write");
}

fn write_base64(out: &mut Vec<u8>, bytes: &[u8]) {
    out.push(b'"');
    let start = out.len();
    out.resize(start + bytes.len().div_ceil(3) * 4, 0);
    STANDARD.encode_slice(bytes, &mut out[start..]).expect("REST-3 three bytes take four characters");
    out.push(b'"');
}
