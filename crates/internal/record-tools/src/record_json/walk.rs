//! A message's bytes as the JSON that Kafka's generated converters write: every field that the version has, in the
//! schema's order; tagged fields only where they are not their default.

use std::error::Error;

use ottla_base::uuid_text;
use ottla_protocol::schema::{Decoded, Visitor, Walk};
use ottla_protocol::wire::{DecodeError, Reader};

use super::schema::{Field, Message};
use super::value::Json;

/// Decodes `message` from the start of `bytes`. Also returns the number of bytes left over.
pub(super) fn read(message: &Message, bytes: &[u8], version: i16) -> Result<(Json, usize), String> {
    Walk::read(message, version, bytes, &mut Converter { message, version })
        .map_err(|error| error.to_string())
}

struct Converter<'a> {
    message: &'a Message,
    version: i16,
}

impl Visitor for Converter<'_> {
    type Value = Json;
    type Error = Box<dyn Error>;

    fn value(&mut self, field: &Field, value: Decoded<'_, Json>) -> Result<Json, Self::Error> {
        let name = &field.json;
        Ok(match value {
            Decoded::Null if field.nullable.has(self.version) => Json::Null,
            Decoded::Null => return Err(format!("non-nullable field {name} was serialized as null").into()),
            Decoded::NullElement => return Err(format!("{name}: an element was serialized as null").into()),
            Decoded::Bool(value) => Json::Bool(value),
            Decoded::Int(value) => Json::Int(value),
            Decoded::Double(value) => Json::Double(value),
            Decoded::Uuid(id) => Json::Text(uuid_text::encode(&id)),
            Decoded::Text(text) => Json::text(text),
            Decoded::Array(elements) => Json::Array(elements),
        })
    }

    fn bytes(&mut self, reader: &mut Reader<'_>) -> Result<Option<Json>, DecodeError> {
        Ok(reader.nullable_slice()?.map(|bytes| Json::Bytes(bytes.to_vec())))
    }

    fn object(&mut self, fields: &[Field], values: Vec<(usize, Json)>) -> Json {
        let mut members = vec![None; fields.len()];
        for (at, value) in values {
            let field = &fields[at];
            let is_shown = field.tag_in(self.version).is_none() || value != self.default(field);
            members[at] = is_shown.then(|| (field.json.clone(), value));
        }
        Json::Object(members.into_iter().flatten().collect())
    }
}

impl Converter<'_> {
    /// Returns a field's default value.
    fn default(&self, field: &Field) -> Json {
        if field.default == Some("null") {
            return Json::Null;
        }
        if field.array {
            return Json::Array(Vec::new());
        }
        let number = || field.default.map_or(0, |d| d.parse().expect("a number's default is a number"));
        match field.kind {
            "bool" => Json::Bool(field.default == Some("true")),
            "i8" | "i16" | "u16" | "i32" | "u32" | "i64" => Json::Int(number()),
            "f64" => Json::Double(
                field.default.map_or(0.0, |d| d.parse().expect("a number's default is a number")),
            ),
            "uuid" => Json::Text(uuid_text::encode(&uuid::Uuid::nil())),
            "string" => Json::text(field.default.unwrap_or("")),
            "bytes" | "records" => Json::Bytes(Vec::new()),
            name => {
                let inner = self.message.fields_of(name).unwrap_or_default();
                let present =
                    inner.iter().filter(|f| f.versions.has(self.version) && f.tag_in(self.version).is_none());
                Json::Object(present.map(|f| (f.json.clone(), self.default(f))).collect())
            }
        }
    }
}
