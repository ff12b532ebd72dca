//! Reads an encoded message by its schema, for callers that show it as JSON.

use uuid::Uuid;

use super::{FieldSchema, MessageSchema};
use crate::wire::{DecodeError, Reader};

/// The value of a field, or one element if the field is an array.
// Exhaustive: a visitor must handle every type of the schema.
#[derive(Debug)]
pub enum Decoded<'a, V> {
    /// A null field. The schema may not allow it.
    Null,
    /// A null element of an array, which no schema allows.
    NullElement,
    /// A `bool`.
    Bool(bool),
    /// An integer of any width.
    Int(i64),
    /// An `f64`.
    Double(f64),
    /// A `uuid`.
    Uuid(Uuid),
    /// A `string`.
    Text(&'a str),
    /// The elements of an array.
    Array(Vec<V>),
}

/// Builds the values that a [`Walk`] reads.
pub trait Visitor {
    /// A field's value, an array or a struct.
    type Value;
    /// The reason to stop.
    type Error: From<DecodeError>;

    /// Returns whether to keep the field or element that is read next. An element's name is empty.
    fn keeps(&mut self, _name: &str) -> bool {
        true
    }

    /// Converts a value of `field`.
    fn value(
        &mut self,
        field: &FieldSchema,
        value: Decoded<'_, Self::Value>,
    ) -> Result<Self::Value, Self::Error>;

    /// Reads a value of type `bytes` or `records`. Returns `None` if it is null.
    fn bytes(&mut self, reader: &mut Reader<'_>) -> Result<Option<Self::Value>, DecodeError>;

    /// Builds a struct from its kept values, in wire order, each with its index in `fields`.
    fn object(&mut self, fields: &[FieldSchema], values: Vec<(usize, Self::Value)>) -> Self::Value;
}

/// Reads one message and passes its values to a [`Visitor`]. Unknown tagged fields are skipped.
#[derive(Debug)]
pub struct Walk<'a, V> {
    message: &'a MessageSchema,
    reader: Reader<'a>,
    visitor: &'a mut V,
}

impl<'a, V: Visitor> Walk<'a, V> {
    /// Reads `message` from the start of `bytes`. Also returns the number of bytes left over.
    ///
    /// # Errors
    /// The bytes are malformed, or the visitor rejects a value.
    pub fn read(
        message: &'a MessageSchema,
        version: i16,
        bytes: &'a [u8],
        visitor: &'a mut V,
    ) -> Result<(V::Value, usize), V::Error> {
        let reader = Reader::new(bytes, version, message.flexible.has(version));
        let mut walk = Walk { message, reader, visitor };
        Ok((walk.fields(&message.fields)?, walk.reader.rest().len()))
    }

    fn fields(&mut self, fields: &[FieldSchema]) -> Result<V::Value, V::Error> {
        let (version, mut values) = (self.reader.version(), Vec::new());
        let tagged_as = |tag| {
            let all = fields.iter().enumerate();
            all.filter(move |(_, field)| field.versions.has(version) && field.tag_in(version) == tag)
        };
        for (at, field) in tagged_as(None) {
            values.extend(self.field(field)?.map(|value| (at, value)));
        }
        if self.reader.flexible() {
            for _ in 0..self.reader.uvarint()? {
                let (tag, end) = self.reader.tag()?;
                if let Some((at, field)) = tagged_as(Some(tag)).next() {
                    values.extend(self.field(field)?.map(|value| (at, value)));
                    self.reader.end_tag(tag, end)?;
                } else {
                    self.reader.skip_to(end);
                }
            }
        }
        Ok(self.visitor.object(fields, values))
    }

    /// Returns `None` if the visitor does not keep the field.
    fn field(&mut self, field: &FieldSchema) -> Result<Option<V::Value>, V::Error> {
        let is_kept = self.visitor.keeps(&field.json);
        let value = if field.array { self.array(field)? } else { self.value(field)? };
        Ok(is_kept.then_some(value))
    }

    fn array(&mut self, field: &FieldSchema) -> Result<V::Value, V::Error> {
        let Some(count) = self.reader.count(1)? else { return self.visitor.value(field, Decoded::Null) };
        let mut elements = Vec::new();
        for _ in 0..count {
            let is_kept = self.visitor.keeps("");
            elements.extend(is_kept.then_some(self.value(field)?));
        }
        self.visitor.value(field, Decoded::Array(elements))
    }

    fn value(&mut self, field: &FieldSchema) -> Result<V::Value, V::Error> {
        let reader = &mut self.reader;
        let null = if field.array { Decoded::NullElement } else { Decoded::Null };
        let value = match field.kind {
            "bool" => Decoded::Bool(reader.bool()?),
            "i8" => Decoded::Int(reader.i8()?.into()),
            "i16" => Decoded::Int(reader.i16()?.into()),
            "u16" => Decoded::Int(reader.u16()?.into()),
            "i32" => Decoded::Int(reader.i32()?.into()),
            "u32" => Decoded::Int(reader.u32()?.into()),
            "i64" => Decoded::Int(reader.i64()?),
            "f64" => Decoded::Double(reader.f64()?),
            "uuid" => Decoded::Uuid(reader.uuid()?),
            "string" => reader.nullable_str()?.map_or(null, Decoded::Text),
            "bytes" | "records" => match self.visitor.bytes(reader)? {
                Some(value) => return Ok(value),
                None => null,
            },
            name => {
                // Presence is a signed byte, or a varint in a tagged field.
                let is_present = match field.tag_in(reader.version()) {
                    _ if field.array || !field.nullable.has(reader.version()) => true,
                    Some(_) => reader.uvarint()? > 0,
                    None => reader.present()?,
                };
                if is_present {
                    let fields = self.message.fields_of(name);
                    return self.fields(fields.expect("SCHEMA-1 the schema defines every struct"));
                }
                null
            }
        };
        self.visitor.value(field, value)
    }
}
