//! Protobuf schemas and payloads, with `protox-parse` and `prost-reflect`.
//!
//! A payload starts with the indexes of its message type in the schema. Its JSON form is Protobuf's JSON mapping,
//! with field names as in the schema. The key `@type` names the message unless it is the schema's first.

mod decode;
mod source;
#[cfg(test)]
mod tests;

use prost::Message as _;
use prost::encoding::{decode_varint, encode_varint};
use prost_reflect::{
    Cardinality, DescriptorPool, DynamicMessage, FileDescriptor, MessageDescriptor, ReflectMessage as _,
    Value,
};
use prost_types::FileDescriptorProto;

use super::limits::MAX_DEPTH;
use super::schema::Import;

const TYPE_KEY: &str = "@type";
const WELL_KNOWN_PACKAGE: &str = "google.protobuf";
const WELL_KNOWN_FILES: [&str; 7] =
    ["any", "duration", "empty", "field_mask", "struct", "timestamp", "wrappers"];
/// Further types that Confluent's registry resolves without a reference: package, message and fields.
const BUILT_IN: [(&str, &str, &str); 5] = [
    ("confluent.type", "Decimal", "bytes value = 1; uint32 precision = 2; int32 scale = 3;"),
    ("google.type", "Date", "int32 year = 1; int32 month = 2; int32 day = 3;"),
    ("google.type", "LatLng", "double latitude = 1; double longitude = 2;"),
    ("google.type", "Money", "string currency_code = 1; int64 units = 2; int32 nanos = 3;"),
    ("google.type", "TimeOfDay", "int32 hours = 1; int32 minutes = 2; int32 seconds = 3; int32 nanos = 4;"),
];

pub(super) struct Schema {
    file: FileDescriptor,
}

impl Schema {
    pub(super) fn parse(text: &str, imports: &[Import]) -> Result<Schema, String> {
        let mut own = Vec::new();
        for Import { name, text } in imports {
            let file = source::parse(text).map_err(|why| format!("in its reference {name}: {why}"))?;
            // Some clients register the well-known types too. The library relies on their real definitions.
            if file.package() != WELL_KNOWN_PACKAGE {
                own.push(file);
            }
        }
        let root = source::parse(text)?;
        if root.package() == WELL_KNOWN_PACKAGE {
            return Err(format!("the package {WELL_KNOWN_PACKAGE} is built in, and cannot be defined"));
        }
        own.push(root);

        let global = DescriptorPool::global();
        let well_known = |name| global.get_file_by_name(&format!("google/protobuf/{name}.proto"));
        let well_known = WELL_KNOWN_FILES.into_iter().filter_map(well_known);
        let mut files: Vec<_> = well_known.map(|file| file.file_descriptor_proto().clone()).collect();
        for (package, name, fields) in BUILT_IN {
            let defines = |file: &FileDescriptorProto| {
                file.package() == package && file.message_type.iter().any(|message| message.name() == name)
            };
            if !own.iter().any(defines) {
                let text = format!("syntax = 'proto3'; package {package}; message {name} {{ {fields} }}");
                files.push(source::parse(&text)?);
            }
        }
        files.extend(own);

        // Import statements are not followed: each file sees all earlier ones, so there can be no cycle.
        for (index, file) in files.iter_mut().enumerate() {
            file.name = Some(index.to_string());
            file.dependency = (0..index).map(|earlier| earlier.to_string()).collect();
        }
        let mut pool = DescriptorPool::new();
        pool.add_file_descriptor_protos(files).map_err(|error| error.to_string())?;
        Ok(Schema { file: pool.files().last().ok_or("the schema is empty")? })
    }

    pub(super) fn decode(&self, mut payload: &[u8]) -> Result<String, String> {
        let indexes = read_indexes(&mut payload).ok_or("the message indexes are invalid")?;
        let mut message = self.file.messages().nth(indexes[0]);
        for index in &indexes[1..] {
            message = message.and_then(|outer| outer.child_messages().nth(*index));
        }
        let message =
            message.ok_or_else(|| format!("the schema has no message at the indexes {indexes:?}"))?;
        decode::to_json(&message, payload, indexes != [0])
    }

    pub(super) fn encode(&self, mut json: serde_json::Value) -> Result<Vec<u8>, String> {
        let descriptor = match json.as_object_mut().and_then(|object| object.shift_remove(TYPE_KEY)) {
            None => self.file.messages().next().ok_or("the schema defines no message")?,
            Some(name) => {
                let found = name.as_str().and_then(|name| self.file.parent_pool().get_message_by_name(name));
                let found = found.filter(|message| message.parent_file() == self.file);
                found.ok_or_else(|| format!("the schema defines no message {name}"))?
            }
        };
        let mut payload = write_indexes(&descriptor);
        let message = DynamicMessage::deserialize(descriptor, json).map_err(|error| error.to_string())?;
        check_required(&message)?;
        payload.extend(message.encode_to_vec());
        Ok(payload)
    }
}

/// Reads a count and that many indexes, all zigzag varints. A count of zero stands for the first message.
fn read_indexes(payload: &mut &[u8]) -> Option<Vec<usize>> {
    let mut next = || {
        let zigzag = decode_varint(payload).ok().filter(|zigzag| zigzag % 2 == 0)?;
        usize::try_from(zigzag / 2).ok()
    };
    match next()? {
        0 => Some(vec![0]),
        count @ 1..=MAX_DEPTH => (0..count).map(|_| next()).collect(),
        _ => None,
    }
}

fn write_indexes(message: &MessageDescriptor) -> Vec<u8> {
    // A descriptor's path alternates between field numbers of `descriptor.proto` and indexes.
    let indexes: Vec<u64> = message.path().iter().skip(1).step_by(2).map(|index| *index as u64).collect();
    if indexes == [0] {
        return vec![0];
    }
    let mut bytes = Vec::new();
    for number in [indexes.len() as u64].into_iter().chain(indexes) {
        encode_varint(number * 2, &mut bytes);
    }
    bytes
}

/// Consumers reject a proto2 message that lacks a required field, and the library does not check for one.
fn check_required(message: &DynamicMessage) -> Result<(), String> {
    fn check(value: &Value) -> Result<(), String> {
        match value {
            Value::Message(message) => check_required(message),
            Value::List(items) => items.iter().try_for_each(check),
            Value::Map(entries) => entries.values().try_for_each(check),
            _ => Ok(()),
        }
    }
    for field in message.descriptor().fields() {
        if field.cardinality() == Cardinality::Required && !message.has_field(&field) {
            return Err(format!("the required field {} is missing", field.full_name()));
        }
    }
    message.fields().try_for_each(|(_, value)| check(value))
}

// SKELETON: replace.
#[allow(clippy::todo, unused_variables)]
impl Schema {
    pub(super) fn check_new(&self) -> Result<(), String> {
        todo!()
    }
    pub(super) fn canonical(&self) -> String {
        todo!()
    }
    pub(super) fn normalized(&self) -> String {
        todo!()
    }
    pub(super) fn validate(&self, payload: &[u8]) -> Result<(), String> {
        todo!()
    }
    pub(super) fn compare(
        &self,
        writer: &Schema,
        new_is: crate::compatibility::NewIs,
    ) -> Result<Vec<crate::Incompatibility>, String> {
        todo!()
    }
    pub(super) fn serialized(&self) -> String {
        todo!()
    }
}
