//! A compiled schema of any format, which converts between payloads and JSON.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::limits::{Budget, MAX_RECORD_BYTES, deeper, shortened};
use super::{avro, json, protobuf};

/// The maximum number of values in the JSON that is encoded.
const MAX_INPUT_VALUES: usize = 100_000;

/// The language of a schema, named as in the registry's API. `JSON` is JSON Schema.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum SchemaFormat {
    #[default]
    Avro,
    Protobuf,
    Json,
}

impl fmt::Display for SchemaFormat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            SchemaFormat::Avro => "Avro",
            SchemaFormat::Protobuf => "Protobuf",
            SchemaFormat::Json => "JSON",
        })
    }
}

/// The text of a referenced schema.
pub(super) struct Import {
    pub(super) name: String,
    pub(super) text: String,
}

pub(super) enum Codec {
    Avro(avro::Schema),
    Protobuf(protobuf::Schema),
    Json(json::Schema),
}

impl Codec {
    /// Parses a schema. Each import must come after the imports that it uses.
    pub(super) fn compile(format: SchemaFormat, text: &str, imports: &[Import]) -> Result<Codec, String> {
        let codec = match format {
            SchemaFormat::Avro => avro::Schema::parse(text, imports).map(Codec::Avro),
            SchemaFormat::Protobuf => protobuf::Schema::parse(text, imports).map(Codec::Protobuf),
            SchemaFormat::Json => json::Schema::parse(text, imports).map(Codec::Json),
        };
        codec.map_err(shortened)
    }

    pub(super) fn format(&self) -> SchemaFormat {
        match self {
            Codec::Avro(_) => SchemaFormat::Avro,
            Codec::Protobuf(_) => SchemaFormat::Protobuf,
            Codec::Json(_) => SchemaFormat::Json,
        }
    }

    /// Converts the bytes after the schema ID to JSON.
    pub(super) fn decode(&self, payload: &[u8]) -> Result<String, String> {
        check_size(payload.len())?;
        let json = match self {
            Codec::Avro(schema) => schema.decode(payload),
            Codec::Protobuf(schema) => schema.decode(payload),
            Codec::Json(_) => json::compact(payload),
        };
        json.map_err(shortened)
    }

    /// Converts JSON to the bytes after the schema ID. It accepts the output of [`Codec::decode`].
    pub(super) fn encode(&self, text: &str) -> Result<Vec<u8>, String> {
        check_size(text.len())?;
        let value = parse_json(text)?;
        check_shape(&value, 0, &mut Budget::new(MAX_INPUT_VALUES))?;
        let payload = match self {
            Codec::Avro(schema) => schema.encode(&value),
            Codec::Protobuf(schema) => schema.encode(value),
            // The text is sent, not the parsed value, so that long numbers keep all their digits.
            Codec::Json(schema) => {
                schema.validate(&value).and_then(|()| json::compact(text.as_bytes())).map(String::into_bytes)
            }
        };
        payload.map_err(shortened)
    }
}

/// Parses JSON. The parser rejects more than 128 levels, which bounds every recursion over the result.
pub(super) fn parse_json(text: &str) -> Result<Value, String> {
    serde_json::from_str(text).map_err(|error| format!("invalid JSON: {error}"))
}

pub(super) fn check_size(bytes: usize) -> Result<(), String> {
    match bytes <= MAX_RECORD_BYTES {
        true => Ok(()),
        false => Err(format!("it is larger than the console's limit of {} MiB", MAX_RECORD_BYTES >> 20)),
    }
}

fn check_shape(value: &Value, depth: usize, budget: &mut Budget) -> Result<(), String> {
    budget.spend(1)?;
    match value {
        Value::Array(items) => items.iter().try_for_each(|item| check_shape(item, deeper(depth)?, budget)),
        Value::Object(map) => map.values().try_for_each(|item| check_shape(item, deeper(depth)?, budget)),
        _ => Ok(()),
    }
}
