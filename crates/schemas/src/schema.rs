//! A parsed schema of any format, and the framing of keys and values.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::compatibility::{CompareOptions, Incompatibility, NewIs};
use crate::limits::{Budget, MAX_RECORD_BYTES, MAX_REFERENCES, MAX_SCHEMA_BYTES, deeper, shortened};
use crate::{avro, json, protobuf};

/// The maximum number of values in the JSON that is encoded.
const MAX_INPUT_VALUES: usize = 100_000;

/// The language of a schema, named as in the registry's API. `JSON` is JSON Schema.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
#[non_exhaustive]
pub enum Format {
    /// Apache Avro.
    #[default]
    Avro,
    /// Protocol Buffers, proto2 and proto3.
    Protobuf,
    /// JSON Schema, drafts 4 to 2020-12.
    Json,
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Format::Avro => "Avro",
            Format::Protobuf => "Protobuf",
            Format::Json => "JSON",
        })
    }
}

/// Why a schema or payload is invalid, or exceeds a limit.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Error(String);

impl From<String> for Error {
    fn from(why: String) -> Error {
        Error(shortened(why))
    }
}

/// A referenced schema.
#[derive(Debug, Clone)]
pub struct Import {
    pub(crate) name: String,
    pub(crate) text: String,
}

impl Import {
    /// `name` is the Avro full name, Protobuf import path or JSON Schema `$ref` under which `text` is referenced.
    pub fn new(name: impl Into<String>, text: impl Into<String>) -> Import {
        Import { name: name.into(), text: text.into() }
    }
}

/// A parsed schema with its references.
pub struct Schema {
    pub(crate) parsed: Parsed,
    /// The bytes that the references leave for the text.
    max_text_bytes: usize,
}

pub(crate) enum Parsed {
    Avro(avro::Schema),
    Protobuf(protobuf::Schema),
    Json(json::Schema),
}

macro_rules! each_format {
    ($parsed:expr, $schema:ident => $call:expr) => {
        match $parsed {
            Parsed::Avro($schema) => $call,
            Parsed::Protobuf($schema) => $call,
            Parsed::Json($schema) => $call,
        }
    };
}

impl Schema {
    /// Parses a schema. It accepts what other registries have stored; [`Schema::check_new`] adds the rules for new schemas.
    /// `imports` has the direct and indirect references, each after those that it uses. Protobuf may be a base64 descriptor.
    ///
    /// # Errors
    /// The schema or a reference is invalid, or exceeds a limit.
    pub fn parse(format: Format, text: &str, imports: &[Import]) -> Result<Schema, Error> {
        if imports.len() > MAX_REFERENCES {
            return Err(format!("it has more than {MAX_REFERENCES} references").into());
        }
        let import_bytes: usize = imports.iter().map(|it| it.name.len() + it.text.len()).sum();
        if text.len() + import_bytes > MAX_SCHEMA_BYTES {
            return Err(
                format!("with its references, it is larger than {} MiB", MAX_SCHEMA_BYTES >> 20).into()
            );
        }
        let parsed = match format {
            Format::Avro => Parsed::Avro(avro::Schema::parse(text, imports)?),
            Format::Protobuf => Parsed::Protobuf(protobuf::Schema::parse(text, imports)?),
            Format::Json => Parsed::Json(json::Schema::parse(text, imports)?),
        };
        Ok(Schema { parsed, max_text_bytes: MAX_SCHEMA_BYTES - import_bytes })
    }

    /// Checks the rules that apply when a schema is registered, such as valid Avro defaults.
    ///
    /// # Errors
    /// The schema breaks one of them.
    pub fn check_new(&self) -> Result<(), Error> {
        each_format!(&self.parsed, schema => schema.check_new())?;
        // Printing can lengthen a text, and the stored text must parse again.
        if self.canonical().len() > self.max_text_bytes {
            let limit = MAX_SCHEMA_BYTES >> 20;
            return Err(format!("with its references, its canonical text is larger than {limit} MiB").into());
        }
        Ok(())
    }

    /// Like [`Schema::check_new`], and also checks the rules of the format's specification that Confluent's registry does not
    /// enforce, such as the characters of Protobuf names. Ottla's registry does not call it.
    ///
    /// # Errors
    /// The schema breaks one of them.
    pub fn check_strict(&self) -> Result<(), Error> {
        self.check_new()?;
        Ok(each_format!(&self.parsed, schema => schema.check_strict())?)
    }

    /// The schema's language.
    pub fn format(&self) -> Format {
        match self.parsed {
            Parsed::Avro(_) => Format::Avro,
            Parsed::Protobuf(_) => Format::Protobuf,
            Parsed::Json(_) => Format::Json,
        }
    }

    /// The text that a registry stores, serves and compares. Parsing and printing it again changes nothing.
    pub fn canonical(&self) -> String {
        each_format!(&self.parsed, schema => schema.canonical())
    }

    /// Like [`Schema::canonical`], with everything sorted whose order has no meaning (`normalize=true`).
    pub fn normalized(&self) -> String {
        each_format!(&self.parsed, schema => schema.normalized())
    }

    /// A text that is equal for two schemas if they differ only in spelling, and in an order that has no meaning. An Avro
    /// schema's has its references inlined. It is only for comparisons: it need not parse, and may change with a release.
    pub fn identity(&self) -> String {
        each_format!(&self.parsed, schema => schema.identity())
    }

    /// Returns whether Confluent's registry or Karapace may have stored this schema as `stored`. They drop or round some parts,
    /// such as options and defaults, so the [identities](Schema::identity) may differ. Both schemas write the same bytes.
    /// Do not call it for a text that this crate has printed from a client's, because it would hide such a change.
    /// `normalizes` tells whether the client asks for `normalize=true`.
    pub fn may_be_stored_as(&self, stored: &Schema, normalizes: bool) -> bool {
        match (&self.parsed, &stored.parsed) {
            (Parsed::Avro(sent), Parsed::Avro(stored)) => sent.may_be_stored_as(stored, normalizes),
            (Parsed::Protobuf(sent), Parsed::Protobuf(stored)) => sent.may_be_stored_as(stored, normalizes),
            (Parsed::Json(sent), Parsed::Json(stored)) => sent.may_be_stored_as(stored, normalizes),
            _ => false,
        }
    }

    /// The names of the fields of an Avro record, of a JSON Schema's `properties`, or of a Protobuf file's top-level messages.
    pub fn top_level_fields(&self) -> Vec<String> {
        each_format!(&self.parsed, schema => schema.top_level_fields())
    }

    /// Returns whether the schema was given as a Protobuf descriptor, which does not keep the order and spelling of its text.
    pub fn is_descriptor(&self) -> bool {
        matches!(&self.parsed, Parsed::Protobuf(schema) if schema.is_descriptor())
    }

    /// An Avro schema with its references inlined (`format=resolved`); `None` for the other formats.
    pub fn resolved(&self) -> Option<String> {
        if let Parsed::Avro(schema) = &self.parsed { Some(schema.resolved()) } else { None }
    }

    /// A Protobuf schema as a base64 `FileDescriptorProto` (`format=serialized`); `None` for the other formats.
    pub fn serialized(&self) -> Option<String> {
        if let Parsed::Protobuf(schema) = &self.parsed { Some(schema.serialized()) } else { None }
    }

    /// Checks that the bytes after the schema ID are exactly one value of this schema. The first call for a JSON
    /// schema compiles it. A call needs up to 600 KiB of stack.
    ///
    /// # Errors
    /// They are not, or they exceed a limit.
    pub fn validate(&self, payload: &[u8]) -> Result<(), Error> {
        Ok(each_format!(&self.parsed, schema => schema.validate(payload))?)
    }

    /// Converts the bytes after the schema ID to compact JSON. Its integers are exact, and may exceed 2^53.
    ///
    /// # Errors
    /// The payload does not match the schema, or exceeds a limit.
    pub fn decode(&self, payload: &[u8]) -> Result<String, Error> {
        self.decode_as(payload, false)
    }

    /// Like [`Schema::decode`], in the JSON that the format's specification defines: every Avro union has its wrapper object, dates and times
    /// are numbers, and Protobuf fields have their JSON names. Avro's decimals are still text.
    ///
    /// # Errors
    /// As [`Schema::decode`].
    pub fn decode_standard(&self, payload: &[u8]) -> Result<String, Error> {
        self.decode_as(payload, true)
    }

    fn decode_as(&self, payload: &[u8], is_standard: bool) -> Result<String, Error> {
        check_size(payload.len())?;
        Ok(match &self.parsed {
            Parsed::Avro(schema) => schema.decode(payload, is_standard),
            Parsed::Protobuf(schema) => schema.decode(payload, is_standard),
            Parsed::Json(schema) => schema.decode(payload),
        }?)
    }

    /// Converts JSON to the bytes after the schema ID. It accepts the output of [`Schema::decode`].
    ///
    /// # Errors
    /// The JSON does not match the schema, or exceeds a limit.
    pub fn encode(&self, text: &str) -> Result<Vec<u8>, Error> {
        let value = read_input(text)?;
        Ok(match &self.parsed {
            Parsed::Avro(schema) => schema.encode(&value),
            Parsed::Protobuf(schema) => schema.encode(None, value),
            // The text is sent, not the parsed value, so that long numbers keep all their digits.
            Parsed::Json(schema) => schema.encode(text, &value),
        }?)
    }

    /// Like [`Schema::encode`], for one of the [messages](Schema::messages) of a Protobuf schema.
    ///
    /// # Errors
    /// As [`Schema::encode`], or the schema has no such message.
    pub fn encode_message(&self, message: &str, text: &str) -> Result<Vec<u8>, Error> {
        let Parsed::Protobuf(schema) = &self.parsed else {
            return Err(Error("only a Protobuf schema has messages".to_owned()));
        };
        Ok(schema.encode(Some(message), read_input(text)?)?)
    }

    /// Returns the full names of a Protobuf schema's messages, the outer ones first. The other formats have none.
    pub fn messages(&self) -> Vec<String> {
        match &self.parsed {
            Parsed::Protobuf(schema) => schema.messages(),
            Parsed::Avro(_) | Parsed::Json(_) => Vec::new(),
        }
    }

    /// Returns why this schema cannot read the data of `writer`, which has the same format.
    pub(crate) fn compare(
        &self,
        writer: &Schema,
        new_is: NewIs,
        options: CompareOptions,
        shared: &mut crate::CompareBudget,
    ) -> Result<Vec<Incompatibility>, Error> {
        Ok(match (&self.parsed, &writer.parsed) {
            (Parsed::Avro(reader), Parsed::Avro(writer)) => reader.compare(writer, new_is, shared),
            (Parsed::Protobuf(reader), Parsed::Protobuf(writer)) => reader.compare(writer, new_is, shared),
            (Parsed::Json(reader), Parsed::Json(writer)) => reader.compare(writer, new_is, options, shared),
            _ => Err("the schemas have different formats".to_owned()),
        }?)
    }
}

impl fmt::Debug for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Schema").field(&self.format()).finish_non_exhaustive()
    }
}

/// Parses JSON that is to be encoded, within the limits.
fn read_input(text: &str) -> Result<serde_json::Value, Error> {
    check_size(text.len())?;
    let value = parse_json(text)?;
    check_shape(&value, 0, &mut Budget::new(MAX_INPUT_VALUES))?;
    Ok(value)
}

/// Returns a key or value in Confluent's wire format: a zero byte, the big-endian schema ID, and the payload.
pub fn frame(id: i32, payload: &[u8]) -> Vec<u8> {
    [&[0][..], &id.to_be_bytes(), payload].concat()
}

/// Returns the schema ID and the payload of a framed key or value. IDs start at 1.
pub fn split_frame(bytes: &[u8]) -> Option<(i32, &[u8])> {
    let (&[0, id @ ..], payload) = bytes.split_first_chunk::<5>()? else { return None };
    Some((i32::from_be_bytes(id), payload)).filter(|(id, _)| *id > 0)
}

/// Parses JSON. The parser rejects more than 128 levels, which bounds every recursion over the result.
pub(super) fn parse_json(text: &str) -> Result<Value, String> {
    serde_json::from_str(text).map_err(|error| format!("invalid JSON: {error}"))
}

pub(super) fn check_size(bytes: usize) -> Result<(), String> {
    match bytes <= MAX_RECORD_BYTES {
        true => Ok(()),
        false => Err(format!("it is larger than the limit of {} MiB", MAX_RECORD_BYTES >> 20)),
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
