//! The records of the benchmark: flat events, whose fields repeat ten kinds of value.

use anyhow::Result;
use serde_json::{Map, Value, json};

use crate::batch::{Batch, signed};
use crate::frame::Bytes;
use crate::registry::framed;
use crate::registry::records::{Codec, Record, batch};

/// Each field's name with its types in Avro and in JSON Schema.
const FIELDS: [(&str, &str, &str); 10] = [
    ("id", "long", "integer"),
    ("session", "string", "string"),
    ("user", "long", "integer"),
    ("event", "string", "string"),
    ("page", "string", "string"),
    ("country", "string", "string"),
    ("price", "double", "number"),
    ("quantity", "long", "integer"),
    ("mobile", "boolean", "boolean"),
    ("time", "long", "integer"),
];
/// The fields of all records in a batch.
const BATCH_FIELDS: usize = 2_000;
const DAY_MS: i64 = 86_400_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Format {
    Avro,
    Json,
}

#[derive(Clone, Copy)]
pub(super) struct Events {
    pub format: Format,
    pub count: usize,
    pub columns: usize,
    /// The number of days over which the timestamps rise.
    pub days: usize,
    /// The number of distinct keys, or 0 for records without keys.
    pub keys: u64,
}

impl Events {
    fn fields(self) -> impl Iterator<Item = (String, &'static str, &'static str)> {
        let named = |(index, (name, avro, json)): (usize, (&str, _, _))| {
            (format!("{name}_{}", index / FIELDS.len()), avro, json)
        };
        FIELDS.into_iter().cycle().take(self.columns).enumerate().map(named)
    }

    /// Returns the body that registers the schema.
    pub(super) fn registration(self) -> Value {
        let (kind, schema) = if self.format == Format::Avro {
            let fields: Vec<_> =
                self.fields().map(|(name, ty, _)| json!({"name": name, "type": ty})).collect();
            ("AVRO", json!({"type": "record", "name": "Event", "fields": fields}))
        } else {
            let fields: Map<_, _> = self.fields().map(|(name, _, ty)| (name, json!({"type": ty}))).collect();
            ("JSON", json!({"type": "object", "properties": fields}))
        };
        json!({"schemaType": kind, "schema": schema.to_string()})
    }

    /// Encodes the events. Avro's have the schema ID, and JSON's have none.
    pub(super) fn batches(self, schema_id: i64) -> Result<Vec<Vec<u8>>> {
        let names: Vec<String> = self.fields().map(|(name, ..)| name).collect();
        let mut state = 1_u64;
        let mut random = move || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            state ^ state >> 32
        };
        let mut record = |number: usize| -> Record {
            let values = (0..self.columns).map(|column| value(column, number, &mut random));
            let value = if self.format == Format::Avro {
                framed(schema_id, &values.fold(Bytes::new(), avro).0)
            } else {
                let members: Vec<_> =
                    names.iter().zip(values).map(|(name, value)| format!("\"{name}\":{value}")).collect();
                format!("{{{}}}", members.join(",")).into_bytes()
            };
            (random().checked_rem(self.keys).map(|key| format!("customer-{key}").into_bytes()), Some(value))
        };
        let size = BATCH_FIELDS / self.columns;
        let encode = |first: usize| {
            let records: Vec<Record> = (first..self.count.min(first + size)).map(&mut record).collect();
            let batch = batch(&records, Codec::None)?;
            let age = (self.days - 1 - first * self.days / self.count) as i64 * DAY_MS;
            Ok(Batch { time: batch.time - age, ..batch }.bytes())
        };
        (0..self.count).step_by(size).map(encode).collect()
    }
}

fn value(column: usize, number: usize, random: &mut impl FnMut() -> u64) -> Value {
    let draw = random();
    match column % FIELDS.len() {
        0 => json!(number),
        1 => json!(format!("{draw:016x}{:016x}", random())),
        2 => json!(draw % 1_000_000),
        3 => json!(["view", "click", "purchase", "search"][draw as usize % 4]),
        4 => json!(format!("/catalog/items/{}", draw % 10_000)),
        5 => json!(["BR", "DE", "IN", "JP", "KR", "US"][draw as usize % 6]),
        6 => json!((draw % 100_000) as f64 / 100.0),
        7 => json!(draw % 10),
        8 => json!(draw.is_multiple_of(3)),
        _ => json!(1_800_000_000_000 + number as u64 * 7 + draw % 7),
    }
}

fn avro(bytes: Bytes, value: Value) -> Bytes {
    match (&value, value.as_i64()) {
        (Value::String(text), _) => signed(bytes, text.len() as i64).raw(text.as_bytes()),
        (Value::Bool(flag), _) => bytes.raw(&[u8::from(*flag)]),
        (_, Some(number)) => signed(bytes, number),
        _ => bytes.raw(&value.as_f64().unwrap_or_default().to_le_bytes()),
    }
}
