//! Converts a Protobuf message to JSON.
//!
//! The library builds the whole message in memory, at up to several hundred bytes for each byte of input, and
//! its JSON output follows `Any` to any depth. So the wire format is measured before the library reads it, and
//! the JSON is written here.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost::encoding::{WireType, decode_key, decode_varint};
use prost_reflect::{DynamicMessage, Kind, MapKey, MessageDescriptor, ReflectMessage as _, Value};

use super::TYPE_KEY;
use super::wire::{TRUNCATED, UNMATCHED_GROUP};
use crate::limits::{Budget, JsonWriter, deeper};

/// A step is one value, or about 200 bytes of memory.
const MAX_STEPS: usize = 200_000;
const STEPS_PER_MESSAGE: usize = 3;
/// The number of fields that can be visited in one step.
const FIELDS_PER_STEP: usize = 32;
/// The number of bytes that can be copied in one step. Each level of `Any` copies its content.
const BYTES_PER_STEP: usize = 256;
const ANY: &str = "google.protobuf.Any";

pub(super) fn to_json(
    descriptor: &MessageDescriptor,
    bytes: &[u8],
    name: Option<&str>,
    is_standard: bool,
) -> Result<String, String> {
    let mut printer =
        Printer { out: JsonWriter::for_payload(bytes), budget: Budget::new(MAX_STEPS), is_standard };
    let message = printer.read(descriptor, bytes, 0)?;
    printer.object(&message, name, 0)?;
    printer.out.finish()
}

/// Converts a message that is a field of another.
pub(super) fn part_to_json(descriptor: &MessageDescriptor, bytes: &[u8]) -> Result<String, String> {
    let mut printer =
        Printer { out: JsonWriter::for_payload(bytes), budget: Budget::new(MAX_STEPS), is_standard: false };
    let message = printer.read(descriptor, bytes, 0)?;
    printer.message(&message, 0)?;
    printer.out.finish()
}

struct Printer {
    out: JsonWriter,
    budget: Budget,
    is_standard: bool,
}

impl Printer {
    fn read(&mut self, ty: &MessageDescriptor, bytes: &[u8], depth: usize) -> Result<DynamicMessage, String> {
        self.budget.spend(bytes.len() / BYTES_PER_STEP)?;
        self.measure(Some(ty), &mut &*bytes, false, depth)?;
        DynamicMessage::decode(ty.clone(), bytes).map_err(|error| error.to_string())
    }

    /// Spends the budget for a message or group, and checks its depth. `ty` is `None` for an unknown group.
    fn measure(
        &mut self,
        ty: Option<&MessageDescriptor>,
        rest: &mut &[u8],
        is_group: bool,
        depth: usize,
    ) -> Result<(), String> {
        let depth = deeper(depth)?;
        self.budget.spend(STEPS_PER_MESSAGE + ty.map_or(0, |ty| ty.fields().len()) / FIELDS_PER_STEP)?;
        while !rest.is_empty() {
            let (number, wire_type) = decode_key(rest).map_err(|error| error.to_string())?;
            let field = ty.and_then(|ty| ty.get_field(number));
            // Setting a member of a oneof clears all the others.
            let oneof = field.as_ref().and_then(|field| field.containing_oneof());
            self.budget.spend(1 + oneof.map_or(0, |oneof| oneof.fields().len()) / FIELDS_PER_STEP)?;
            let kind = field.map(|field| field.kind());
            match wire_type {
                WireType::Varint => drop(decode_varint(rest).map_err(|_| TRUNCATED)?),
                WireType::ThirtyTwoBit => drop(rest.split_off(..4).ok_or(TRUNCATED)?),
                WireType::SixtyFourBit => drop(rest.split_off(..8).ok_or(TRUNCATED)?),
                WireType::StartGroup => {
                    self.measure(kind.as_ref().and_then(Kind::as_message), rest, true, depth)?;
                }
                WireType::EndGroup if is_group => return Ok(()),
                WireType::EndGroup => return Err(UNMATCHED_GROUP.to_owned()),
                WireType::LengthDelimited => {
                    let length = decode_varint(rest).ok().and_then(|length| usize::try_from(length).ok());
                    let mut content = length.and_then(|length| rest.split_off(..length)).ok_or(TRUNCATED)?;
                    match kind {
                        Some(Kind::Message(ty)) => self.measure(Some(&ty), &mut content, false, depth)?,
                        None | Some(Kind::String | Kind::Bytes) => {}
                        Some(kind) => self.budget.spend(packed_count(&kind, content))?,
                    }
                }
            }
        }
        if is_group { Err(TRUNCATED.to_owned()) } else { Ok(()) }
    }

    fn message(&mut self, message: &DynamicMessage, depth: usize) -> Result<(), String> {
        if message.descriptor().full_name() == ANY {
            return self.any(message, depth);
        }
        // A value that the mapping cannot express, such as a timestamp after the year 9999, shows its fields.
        match has_own_mapping(&message.descriptor()).then(|| serde_json::to_value(message)) {
            Some(Ok(json)) => self.out.value(&json),
            _ => self.object(message, None, depth),
        }
    }

    fn any(&mut self, any: &DynamicMessage, depth: usize) -> Result<(), String> {
        let (url, bytes) = (any.get_field_by_number(1), any.get_field_by_number(2));
        let url = url.as_deref().and_then(Value::as_str).unwrap_or_default();
        let bytes = bytes.as_deref().and_then(Value::as_bytes).map_or(&[][..], |bytes| &bytes[..]);
        let name = url.rsplit('/').next().unwrap_or_default();
        let Some(ty) = any.descriptor().parent_pool().get_message_by_name(name) else {
            return self.object(any, None, depth);
        };
        let depth = deeper(depth)?;
        let content = self.read(&ty, bytes, depth)?;
        if !has_own_mapping(&ty) {
            return self.object(&content, Some(url), depth);
        }
        self.out.open("{")?;
        self.out.key(TYPE_KEY)?;
        self.out.value(url)?;
        self.out.key("value")?;
        self.message(&content, depth)?;
        self.out.raw("}")
    }

    /// Writes the fields that are set, and the defaults of those that cannot be unset.
    fn object(&mut self, message: &DynamicMessage, name: Option<&str>, depth: usize) -> Result<(), String> {
        let depth = deeper(depth)?;
        self.out.open("{")?;
        if let Some(name) = name {
            self.out.key(TYPE_KEY)?;
            self.out.value(name)?;
        }
        for field in message.descriptor().fields() {
            if message.has_field(&field) || !field.supports_presence() {
                self.out.key(if self.is_standard { field.json_name() } else { field.name() })?;
                self.value(&message.get_field(&field), &field.kind(), depth)?;
            }
        }
        let mut unknown: Vec<u32> = message.unknown_fields().map(|field| field.number()).collect();
        unknown.dedup();
        if !unknown.is_empty() {
            self.out.key("@unknown_fields")?;
            self.out.value(&unknown)?;
        }
        self.out.raw("}")
    }

    fn value(&mut self, value: &Value, kind: &Kind, depth: usize) -> Result<(), String> {
        match value {
            Value::Bool(flag) => self.out.value(flag),
            Value::I32(number) => self.out.value(number),
            Value::U32(number) => self.out.value(number),
            Value::I64(number) => self.out.value(&number.to_string()),
            Value::U64(number) => self.out.value(&number.to_string()),
            Value::F32(number) => self.out.float(*number),
            Value::F64(number) => self.out.float(*number),
            Value::String(text) => self.out.value(text),
            Value::Bytes(bytes) => self.out.value(&STANDARD.encode(bytes)),
            Value::EnumNumber(number) => match kind.as_enum().and_then(|ty| ty.get_value(*number)) {
                Some(known) => self.out.value(known.name()),
                None => self.out.value(number),
            },
            Value::Message(message) => self.message(message, depth),
            Value::List(items) => {
                self.out.open("[")?;
                items.iter().try_for_each(|item| self.value(item, kind, depth))?;
                self.out.raw("]")
            }
            Value::Map(entries) => {
                let field = kind.as_message().and_then(|entry| entry.get_field(2));
                let kind = field.ok_or("a map has no value type")?.kind();
                let mut entries: Vec<_> = entries.iter().collect();
                entries.sort_unstable_by_key(|(key, _)| *key);
                self.out.open("{")?;
                for (key, item) in entries {
                    self.out.key(&key_text(key))?;
                    self.value(item, &kind, depth)?;
                }
                self.out.raw("}")
            }
        }
    }
}

/// Whether the JSON mapping has a special form for this type. None of them, except `Any`, contains an `Any`.
fn has_own_mapping(ty: &MessageDescriptor) -> bool {
    const NAMES: [&str; 17] = [
        "Any",
        "Duration",
        "Empty",
        "FieldMask",
        "ListValue",
        "Struct",
        "Timestamp",
        "Value",
        "BoolValue",
        "BytesValue",
        "DoubleValue",
        "FloatValue",
        "Int32Value",
        "Int64Value",
        "StringValue",
        "UInt32Value",
        "UInt64Value",
    ];
    ty.full_name().strip_prefix("google.protobuf.").is_some_and(|name| NAMES.contains(&name))
}

fn packed_count(kind: &Kind, content: &[u8]) -> usize {
    match kind.wire_type() {
        WireType::ThirtyTwoBit => content.len() / 4,
        WireType::SixtyFourBit => content.len() / 8,
        _ => content.iter().filter(|byte| **byte < 0x80).count(),
    }
}

fn key_text(key: &MapKey) -> String {
    match key {
        MapKey::Bool(key) => key.to_string(),
        MapKey::I32(key) => key.to_string(),
        MapKey::I64(key) => key.to_string(),
        MapKey::U32(key) => key.to_string(),
        MapKey::U64(key) => key.to_string(),
        MapKey::String(key) => key.clone(),
    }
}
