//! Finds the schema that a key or value names: in its first bytes, or in a header of its record.

use std::borrow::Cow;
use std::fmt;

use ottla_records::Record;
use ottla_schemas::{Format, Schema, split_frame};
use uuid::Uuid;

/// The key or the value of a record.
// Exhaustive: a record has these two parts with a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Part {
    /// The key.
    Key,
    /// The value.
    Value,
}

impl Part {
    /// The subject of this part of a topic's records under `TopicNameStrategy`.
    pub fn subject(self, topic: &str) -> String {
        format!("{topic}-{self}")
    }

    /// Returns this part of a record.
    pub fn of<'a>(self, record: &Record<'a>) -> Option<&'a [u8]> {
        if self == Part::Key { record.key } else { record.value }
    }

    fn header(self) -> &'static [u8] {
        match self {
            Part::Key => b"__key_schema_id",
            Part::Value => b"__value_schema_id",
        }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == Part::Key { "key" } else { "value" })
    }
}

/// How a record names a schema.
// Exhaustive: a new kind would be a new wire format, which every caller must handle.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum SchemaId {
    /// A number that the registry assigned.
    Number(i32),
    /// A hash of the schema's content.
    Guid(Uuid),
}

impl From<i32> for SchemaId {
    fn from(id: i32) -> SchemaId {
        SchemaId::Number(id)
    }
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SchemaId::Number(id) => id.fmt(f),
            SchemaId::Guid(guid) => guid.fmt(f),
        }
    }
}

/// A key or value that names a schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Framed<'a> {
    /// The schema.
    pub id: SchemaId,
    /// Whether this is a key of eight bytes, which Kafka's `LongSerializer` may have written. Treat it as plain bytes
    /// unless the topic's keys are known to use the schema, and it decodes.
    pub may_be_long: bool,
    /// The rest of the header, if a header named the schema. For Protobuf it holds the message indexes.
    indexes: Option<&'a [u8]>,
    payload: &'a [u8],
}

impl<'a> Framed<'a> {
    /// Finds the schema of a record's key or value.
    pub fn of(record: &Record<'a>, part: Part) -> Option<Framed<'a>> {
        Framed::find(part, part.of(record)?, record.headers.iter().map(|header| (header.key, header.value)))
    }

    /// Finds the schema of `bytes`, given the names and values of the record's headers. As in Confluent's deserializers,
    /// the last header `__key_schema_id` or `__value_schema_id` takes precedence over the first bytes.
    pub fn find(
        part: Part,
        bytes: &'a [u8],
        headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) -> Option<Framed<'a>> {
        let header = headers.filter(|(name, _)| *name == part.header()).last().and_then(|(_, value)| value);
        if let Some((id, indexes)) = header.and_then(split_header) {
            return Some(Framed { id, may_be_long: false, indexes: Some(indexes), payload: bytes });
        }
        let (id, payload) = split_frame(bytes)?;
        let may_be_long = part == Part::Key && bytes.len() == size_of::<i64>();
        Some(Framed { id: SchemaId::Number(id), may_be_long, indexes: None, payload })
    }

    /// Converts the payload to compact JSON.
    ///
    /// # Errors
    /// The payload does not match the schema, or exceeds a limit.
    pub fn decode(&self, schema: &Schema) -> Result<String, ottla_schemas::Error> {
        schema.decode(&self.payload(schema))
    }

    /// Returns the bytes that follow the ID in the wire format.
    pub fn payload(&self, schema: &Schema) -> Cow<'a, [u8]> {
        match self.indexes.filter(|_| schema.format() == Format::Protobuf) {
            None => Cow::Borrowed(self.payload),
            // A zero byte selects the first message.
            Some([]) => [&[0], self.payload].concat().into(),
            Some(indexes) => [indexes, self.payload].concat().into(),
        }
    }
}

/// A header has a zero byte and an ID, or the byte 1 and a GUID.
fn split_header(header: &[u8]) -> Option<(SchemaId, &[u8])> {
    match header.strip_prefix(&[1]) {
        Some(rest) => {
            rest.split_first_chunk().map(|(guid, rest)| (SchemaId::Guid(Uuid::from_bytes(*guid)), rest))
        }
        None => split_frame(header).map(|(id, rest)| (SchemaId::Number(id), rest)),
    }
}
