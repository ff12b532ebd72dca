//! Converts JSON to Avro's binary encoding.
//!
//! Unions are accepted with or without a wrapper object, and missing fields take their defaults. Trying branches
//! and expanding defaults can take exponential time, so both spend a budget.

use std::collections::HashSet;

use serde_json::Value;

use super::logical::{Decimal, Time};
use super::text::{NON_FINITE, quoted_float};
use super::{Field, Schema, Type};
use crate::limits::{Budget, Mismatch, deeper};
use crate::schema::check_size;

const MAX_STEPS: usize = 1_000_000;
/// The number of bytes or enum symbols that count as one step.
const ITEMS_PER_STEP: usize = 16;

impl Schema {
    pub(crate) fn encode(&self, value: &Value) -> Result<Vec<u8>, String> {
        if let Type::Bytes(decimal) = self.types[self.root] {
            // Confluent's serializers write a top-level `bytes` value without its length.
            return to_bytes(value, decimal, None);
        }
        let mut writer = Writer { schema: self, out: Vec::new(), budget: Budget::new(MAX_STEPS) };
        writer.value(self.root, value, Place { depth: 0, is_default: false }).map_err(Mismatch::message)?;
        check_size(writer.out.len())?;
        Ok(writer.out)
    }
}

#[derive(Clone, Copy)]
struct Place {
    depth: usize,
    /// Whether the value is part of a default in the schema, where a decimal is written as bytes.
    is_default: bool,
}

impl Place {
    fn deeper(self) -> Result<Place, String> {
        Ok(Place { depth: deeper(self.depth)?, ..self })
    }
}

struct Writer<'a> {
    schema: &'a Schema,
    out: Vec<u8>,
    budget: Budget,
}

impl Writer<'_> {
    fn value(&mut self, ty: usize, value: &Value, place: Place) -> Result<(), Mismatch> {
        self.budget.spend(1 + value.as_str().map_or(0, str::len) / ITEMS_PER_STEP)?;
        let schema = self.schema;
        match (&schema.types[ty], value) {
            (Type::Union(branches), _) => self.union(branches, value, place)?,
            (Type::Record { fields, .. }, Value::Object(_)) => self.record(fields, value, place.deeper()?)?,
            (Type::Array(ty), Value::Array(items)) => {
                self.start_block(items.len());
                for (index, item) in items.iter().enumerate() {
                    self.value(*ty, item, place.deeper()?).map_err(|error| error.inside(index))?;
                }
                self.long(0);
            }
            (Type::Map(ty), Value::Object(entries)) => {
                self.start_block(entries.len());
                for (key, item) in entries {
                    self.budget.spend(key.len() / ITEMS_PER_STEP)?;
                    self.sized(key.as_bytes());
                    self.value(*ty, item, place.deeper()?).map_err(|error| error.inside(key))?;
                }
                self.long(0);
            }
            (ty, _) => self.scalar(ty, value, place)?,
        }
        Ok(())
    }

    fn scalar(&mut self, ty: &Type, value: &Value, place: Place) -> Result<(), String> {
        let logical = |decimal: &Option<Decimal>| decimal.filter(|_| !place.is_default);
        match (ty, value) {
            (Type::Null, Value::Null) => {}
            (Type::Boolean, Value::Bool(flag)) => self.out.push(u8::from(*flag)),
            (Type::Int(time), _) => {
                let number = i32::try_from(to_integer(value, *time)?);
                self.long(number.map_err(|_| "the number is too large for an int")?.into());
            }
            (Type::Long(time), _) => self.long(to_integer(value, *time)?),
            (Type::Float, _) => {
                let number = to_float(value)?;
                if number.is_finite() && (number as f32).is_infinite() {
                    return Err("the number is too large for a float".to_owned());
                }
                self.out.extend((number as f32).to_le_bytes());
            }
            (Type::Double, _) => self.out.extend(to_float(value)?.to_le_bytes()),
            (Type::String, Value::String(text)) => self.sized(text.as_bytes()),
            (Type::Bytes(decimal), _) => self.sized(&to_bytes(value, logical(decimal), None)?),
            (Type::Fixed { size, decimal, .. }, _) => {
                self.out.extend(to_bytes(value, logical(decimal), Some(*size))?);
            }
            (Type::Enum { name, symbols }, Value::String(symbol)) => {
                self.budget.spend(symbols.len() / ITEMS_PER_STEP)?;
                let index = symbols.iter().position(|known| known == symbol);
                self.count(index.ok_or_else(|| format!("\"{symbol}\" is not a symbol of {name}"))?);
            }
            _ => return Err(format!("expected a value of type {}", ty.name())),
        }
        Ok(())
    }

    fn record(&mut self, fields: &[Field], object: &Value, place: Place) -> Result<(), Mismatch> {
        let keys = || object.as_object().into_iter().flat_map(|object| object.keys());
        self.budget.spend(fields.len() + keys().map(|key| 1 + key.len() / ITEMS_PER_STEP).sum::<usize>())?;
        let names: HashSet<&String> = fields.iter().map(|field| &field.name).collect();
        if let Some(unknown) = keys().find(|key| !names.contains(key)) {
            return Err(format!("the schema has no field \"{unknown}\"").into());
        }
        for field in fields {
            let written = match (object.get(&field.name), &field.default) {
                (Some(value), _) => self.value(field.ty, value, place),
                (None, Some(default)) => {
                    self.budget.spend(default.as_str().map_or(0, str::len) / ITEMS_PER_STEP)?;
                    let number = self.schema.unquoted_default(field.ty, default);
                    self.value(
                        field.ty,
                        number.as_ref().unwrap_or(default),
                        Place { is_default: true, ..place },
                    )
                }
                (None, None) => return Err(format!("the field \"{}\" is missing", field.name).into()),
            };
            written.map_err(|error| error.inside(&field.name))?;
        }
        Ok(())
    }

    /// Writes the first branch that fits.
    fn union(&mut self, branches: &[usize], value: &Value, place: Place) -> Result<(), Mismatch> {
        self.budget.spend(branches.len())?;
        let types = &self.schema.types;
        let entry = value.as_object().filter(|object| object.len() == 1).and_then(|one| one.iter().next());
        let wrapped = entry.filter(|_| !place.is_default).and_then(|(name, inner)| {
            Some((branches.iter().position(|ty| types[*ty].name() == name)?, inner))
        });
        let fits = |index: &usize| matches!(types[branches[*index]], Type::Null) == value.is_null();
        let plain: Vec<_> = (0..branches.len()).filter(fits).map(|index| (index, value)).collect();
        // The form that the decoder prints comes first, so that a decoded record keeps its branches.
        let (attempts, telling) = match self.schema.is_unambiguous(branches) {
            true => ([plain, Vec::from_iter(wrapped)].concat(), wrapped.map_or(0, |_| 1)),
            false => ([Vec::from_iter(wrapped), plain].concat(), 0),
        };
        let is_intended = wrapped.is_some() || attempts.len() == 1;
        let start = self.out.len();
        let mut reason = None;
        for (attempt, (index, value)) in attempts.into_iter().enumerate() {
            self.count(index);
            let Err(error) = self.value(branches[index], value, place) else { return Ok(()) };
            self.budget.spend(0)?;
            self.out.truncate(start);
            if is_intended && attempt == telling {
                reason = Some(error);
            }
        }
        Err(reason.unwrap_or_else(|| {
            let names: Vec<&str> = branches.iter().take(10).map(|ty| types[*ty].name()).collect();
            format!("the value fits no branch of the union ({})", names.join(", ")).into()
        }))
    }

    fn start_block(&mut self, items: usize) {
        if items > 0 {
            self.count(items);
        }
    }

    fn sized(&mut self, bytes: &[u8]) {
        self.count(bytes.len());
        self.out.extend_from_slice(bytes);
    }

    fn count(&mut self, count: usize) {
        self.long(count as i64);
    }

    fn long(&mut self, number: i64) {
        prost::encoding::encode_varint(((number << 1) ^ (number >> 63)).cast_unsigned(), &mut self.out);
    }
}

fn to_integer(value: &Value, time: Option<Time>) -> Result<i64, String> {
    value.as_i64().or_else(|| time?.parse(value.as_str()?)).ok_or_else(|| match time {
        Some(time) => format!("expected an integer or a string such as \"{}\"", time.example()),
        None => "expected an integer of at most 64 bits".to_owned(),
    })
}

fn to_float(value: &Value) -> Result<f64, String> {
    let text = value.as_str().filter(|text| NON_FINITE.contains(text));
    text.map_or(value.as_f64(), quoted_float).ok_or_else(|| "expected a number".to_owned())
}

fn to_bytes(value: &Value, decimal: Option<Decimal>, size: Option<usize>) -> Result<Vec<u8>, String> {
    if let Some(decimal) = decimal {
        return decimal.parse(value, size);
    }
    let bytes = value.as_str().and_then(|text| text.chars().map(|one| u8::try_from(one).ok()).collect());
    let bytes: Vec<u8> = bytes.ok_or("expected bytes: a string of the characters U+0000 to U+00FF")?;
    match size {
        Some(size) if size != bytes.len() => Err(format!("expected exactly {size} bytes")),
        _ => Ok(bytes),
    }
}
