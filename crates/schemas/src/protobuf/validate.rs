//! Checks a message against its type in one pass, without building it.

use prost::encoding::WireType;
use prost_types::field_descriptor_proto::Type as Scalar;

use super::ast::Label;
use super::types::{FieldType, Kind, MessageType, Types, undefined};
use super::wire::{self, Item, TRUNCATED, UNMATCHED_GROUP};
use crate::limits::deeper;

/// Checks wire types, UTF-8 and required fields. Unknown fields and extensions need only be well-formed.
pub(super) fn message(types: &Types, id: usize, mut bytes: &[u8]) -> Result<(), String> {
    Validator { types, seen: Vec::new() }.message(id, &mut bytes, None, 0)
}

struct Validator<'a> {
    types: &'a Types,
    /// For each required field of each message that is being read, whether it has appeared.
    seen: Vec<bool>,
}

impl Validator<'_> {
    /// Reads to the end of `rest`, or to the end of the group with the number `group`.
    fn message(
        &mut self,
        id: usize,
        rest: &mut &[u8],
        group: Option<u32>,
        depth: usize,
    ) -> Result<(), String> {
        let (ty, depth, start) = (self.types.message(id), deeper(depth)?, self.seen.len());
        self.seen.resize(start + ty.required.len(), false);
        loop {
            if rest.is_empty() {
                if group.is_some() {
                    return Err(TRUNCATED.to_owned());
                }
                break;
            }
            let (number, wire_type) = wire::key(rest)?;
            match (wire::item(wire_type, rest)?, ty.field(number)) {
                (Item::GroupEnd, _) if group == Some(number) => break,
                (Item::GroupEnd, _) => return Err(UNMATCHED_GROUP.to_owned()),
                (Item::Group(_), None) => drop(wire::group(number, rest, depth)?),
                (_, None) => {}
                (item, Some(field)) => {
                    if let Some(at) = field.required_at {
                        self.seen[start + at] = true;
                    }
                    match (field.kind, item) {
                        (Kind::Message(id), Item::Bytes(mut content)) => {
                            self.message(id, &mut content, None, depth)?
                        }
                        (Kind::Group(id), Item::Group(_)) => self.message(id, rest, Some(number), depth)?,
                        _ => simple(ty, field, wire_type, item)?,
                    }
                }
            }
        }
        if let Some(at) = self.seen[start..].iter().position(|is_seen| !is_seen) {
            return Err(format!(
                "the required field {}.{} is missing",
                ty.name, ty.fields[ty.required[at]].name
            ));
        }
        self.seen.truncate(start);
        Ok(())
    }
}

fn simple(ty: &MessageType, field: &FieldType, wire_type: WireType, item: Item<'_>) -> Result<(), String> {
    let expected = field.kind.wire_type();
    let fault = |why: &str| Err(format!("the field {}.{} {why}", ty.name, field.name));
    match (field.kind, item) {
        (Kind::Undefined, _) => Err(undefined(&field.type_name)),
        (Kind::Scalar(Scalar::String), Item::Bytes(text)) if str::from_utf8(text).is_err() => {
            fault("is not valid UTF-8")
        }
        _ if wire_type == expected => Ok(()),
        (kind, Item::Bytes(mut packed)) if kind.is_number() && field.label == Label::Repeated => {
            while !packed.is_empty() {
                if wire::item(expected, &mut packed).is_err() {
                    return fault("ends in the middle of a number");
                }
            }
            Ok(())
        }
        _ => fault(&format!(
            "has the wire type {}, but its type needs {}",
            wire_name(wire_type),
            wire_name(expected)
        )),
    }
}

/// The names in Protobuf's documentation.
fn wire_name(wire_type: WireType) -> &'static str {
    match wire_type {
        WireType::Varint => "VARINT",
        WireType::SixtyFourBit => "I64",
        WireType::LengthDelimited => "LEN",
        WireType::StartGroup => "SGROUP",
        WireType::EndGroup => "EGROUP",
        WireType::ThirtyTwoBit => "I32",
    }
}
