//! Converts Avro's binary encoding to JSON in one pass.
//!
//! Nothing is allocated for a length or count in the data. Every value writes at least one byte of JSON, so the
//! limit on the output also bounds the time, even for arrays of items that take no bytes.

use super::logical::{Decimal, Time};
use super::{Schema, Type};
use crate::limits::{JsonWriter, deeper};

pub(super) const TRUNCATED: &str = "the data ends in the middle of a value";

impl Schema {
    pub(crate) fn decode(&self, payload: &[u8], is_standard: bool) -> Result<String, String> {
        let mut reader =
            Reader { schema: self, rest: payload, out: JsonWriter::for_payload(payload), is_standard };
        match self.types[self.root] {
            // Confluent's serializers write a top-level `bytes` value without its length.
            Type::Bytes(decimal) => reader.bytes(payload.len(), decimal)?,
            _ => reader.value(self.root, 0)?,
        }
        match reader.rest.len() {
            0 => reader.out.finish(),
            left => Err(format!("the value ends {left} bytes before the data does")),
        }
    }

    /// Consumes one value of the type `ty`.
    pub(super) fn decode_part(&self, ty: usize, rest: &mut &[u8]) -> Result<String, String> {
        let mut reader =
            Reader { schema: self, rest, out: JsonWriter::for_payload(rest), is_standard: false };
        reader.value(ty, 0)?;
        *rest = &rest[rest.len() - reader.rest.len()..];
        reader.out.finish()
    }
}

#[inline]
pub(super) fn long(rest: &mut &[u8]) -> Result<i64, &'static str> {
    let zigzag = prost::encoding::decode_varint(rest)
        .map_err(|_| "a number is incomplete or has more than 64 bits")?;
    Ok((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed())
}

struct Reader<'a> {
    schema: &'a Schema,
    rest: &'a [u8],
    out: JsonWriter,
    is_standard: bool,
}

impl<'a> Reader<'a> {
    fn value(&mut self, ty: usize, depth: usize) -> Result<(), String> {
        let schema = self.schema;
        match &schema.types[ty] {
            Type::Record { fields, .. } => {
                self.out.open("{")?;
                for field in fields {
                    self.out.key(&field.name)?;
                    self.value(field.ty, deeper(depth)?)?;
                }
                self.out.raw("}")
            }
            Type::Array(items) => {
                self.out.open("[")?;
                self.blocks(|reader| reader.value(*items, deeper(depth)?))?;
                self.out.raw("]")
            }
            Type::Map(values) => {
                self.out.open("{")?;
                self.blocks(|reader| {
                    let key = reader.string()?;
                    reader.out.key(key)?;
                    reader.value(*values, deeper(depth)?)
                })?;
                self.out.raw("}")
            }
            Type::Union(branches) => {
                let branch = *self.choose(branches, "union")?;
                if (!self.is_standard && schema.is_unambiguous(branches))
                    || matches!(schema.types[branch], Type::Null)
                {
                    return self.value(branch, depth);
                }
                self.out.open("{")?;
                self.out.key(schema.types[branch].name())?;
                self.value(branch, deeper(depth)?)?;
                self.out.raw("}")
            }
            Type::Null => self.out.value(&()),
            Type::Boolean => match self.array()? {
                [byte @ (0 | 1)] => self.out.value(&(byte == 1)),
                [byte] => Err(format!("{byte} is not a boolean")),
            },
            Type::Int(time) => {
                let number = i32::try_from(self.long()?).map_err(|_| "an int has more than 32 bits")?;
                self.integer(number.into(), *time)
            }
            Type::Long(time) => self.long().and_then(|number| self.integer(number, *time)),
            Type::Float => self.array().and_then(|bytes| self.out.float(f32::from_le_bytes(bytes))),
            Type::Double => self.array().and_then(|bytes| self.out.float(f64::from_le_bytes(bytes))),
            Type::String => self.string().and_then(|text| self.out.value(text)),
            Type::Bytes(decimal) => self.length().and_then(|length| self.bytes(length, *decimal)),
            Type::Fixed { size, decimal, .. } => self.bytes(*size, *decimal),
            Type::Enum { symbols, .. } => self.choose(symbols, "enum").and_then(|name| self.out.value(name)),
        }
    }

    /// Reads the items of an array or map.
    fn blocks(&mut self, mut item: impl FnMut(&mut Self) -> Result<(), String>) -> Result<(), String> {
        loop {
            let count = self.long()?;
            match count {
                0 => return Ok(()),
                // A negative count is followed by the size of the block.
                ..0 => drop(self.long()?),
                _ => {}
            }
            (0..count.unsigned_abs()).try_for_each(|_| item(self))?;
        }
    }

    fn choose<'b, T>(&mut self, choices: &'b [T], kind: &str) -> Result<&'b T, String> {
        let index = self.long()?;
        let choice = usize::try_from(index).ok().and_then(|index| choices.get(index));
        choice.ok_or_else(|| format!("the {kind} index {index} is out of range"))
    }

    fn integer(&mut self, number: i64, time: Option<Time>) -> Result<(), String> {
        match time.filter(|_| !self.is_standard).and_then(|time| time.format(number)) {
            Some(text) => self.out.value(&text),
            None => self.out.value(&number),
        }
    }

    fn bytes(&mut self, length: usize, decimal: Option<Decimal>) -> Result<(), String> {
        let bytes = self.take(length)?;
        let text = match decimal {
            Some(decimal) => decimal.format(bytes)?,
            None => bytes.iter().copied().map(char::from).collect(),
        };
        self.out.value(&text)
    }

    fn string(&mut self) -> Result<&'a str, String> {
        let length = self.length()?;
        str::from_utf8(self.take(length)?).map_err(|_| "a string is not UTF-8".to_owned())
    }

    fn length(&mut self) -> Result<usize, String> {
        usize::try_from(self.long()?).map_err(|_| "a length is negative".to_owned())
    }

    fn long(&mut self) -> Result<i64, String> {
        Ok(long(&mut self.rest)?)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], String> {
        self.take(N)?.try_into().map_err(|_| TRUNCATED.to_owned())
    }

    fn take(&mut self, length: usize) -> Result<&'a [u8], String> {
        self.rest.split_off(..length).ok_or_else(|| TRUNCATED.to_owned())
    }
}
