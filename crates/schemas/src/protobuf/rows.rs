//! Decodes Protobuf into [rows](crate::rows).
//!
//! An absent field is null if it has presence, and otherwise has its default value.

use prost_types::field_descriptor_proto::Type as Scalar;

use super::ast::Label;
use super::types::{FieldType, Kind, MessageType, undefined};
use super::wire::{self, Item};
use super::{Schema, decode};
use crate::rows::{Cell, Member, Nesting, Row, Shape};

const WRONG_WIRE_TYPE: &str = "its wire type does not fit its type";

/// How the values of one type are read.
pub(crate) enum Plan {
    Scalar(Scalar),
    Enum(usize),
    /// The message, and a plan for each of its fields.
    Message(usize, Vec<Plan>),
    Timestamp,
    /// A message such as `Int32Value`, whose one field is the value.
    Wrapper(Scalar),
    Json(usize),
    Undefined(String),
}

fn shape_of(scalar: Scalar) -> Shape {
    match scalar {
        Scalar::Bool => Shape::Boolean,
        Scalar::Int32 | Scalar::Sint32 | Scalar::Sfixed32 => Shape::Int,
        Scalar::Int64 | Scalar::Sint64 | Scalar::Sfixed64 | Scalar::Uint32 | Scalar::Fixed32 => Shape::Long,
        Scalar::Uint64 | Scalar::Fixed64 => Shape::Decimal(20, 0),
        Scalar::Float => Shape::Float,
        Scalar::Double => Shape::Double,
        Scalar::String => Shape::String,
        _ => Shape::Bytes,
    }
}

/// Returns the wire form of a type's default value.
fn zero(scalar: Scalar) -> Item<'static> {
    use prost::encoding::WireType;
    match wire::wire_type(scalar) {
        WireType::ThirtyTwoBit => Item::Fixed32(0),
        WireType::SixtyFourBit => Item::Fixed64(0),
        WireType::Varint => Item::Varint(0),
        _ => Item::Bytes(&[]),
    }
}

fn has_default(ty: &MessageType, field: &FieldType) -> bool {
    let is_implicit = ty.is_proto3 && field.label != Label::Optional && field.oneof.is_none();
    (is_implicit || ty.is_map_entry) && matches!(field.kind, Kind::Scalar(_) | Kind::Enum(_))
}

impl Schema {
    pub(crate) fn plan_rows(&self, message: usize) -> (Shape, Plan) {
        self.plan_message(message, &mut Nesting::default())
    }

    fn plan_message(&self, id: usize, nesting: &mut Nesting) -> (Shape, Plan) {
        let ty = self.types.message(id);
        let json = (Shape::String, Plan::Json(id));
        match (ty.name.strip_prefix("google.protobuf."), &ty.fields[..]) {
            (Some("Timestamp"), _) => return (Shape::Timestamp, Plan::Timestamp),
            (Some("Any" | "Struct" | "Value" | "ListValue"), _) => return json,
            (Some(name), [FieldType { kind: Kind::Scalar(scalar), .. }]) if name.ends_with("Value") => {
                return (shape_of(*scalar), Plan::Wrapper(*scalar));
            }
            _ => {}
        }
        let members = |nesting: &mut Nesting| {
            let member = |field: &FieldType| {
                let (shape, plan) = self.plan_field(field, nesting);
                (
                    Member {
                        tag: Some(format!("{}={}", ty.name, field.number)),
                        ..Member::new(&field.name, shape)
                    },
                    plan,
                )
            };
            let (members, plans) = ty.fields.iter().map(member).unzip();
            (Shape::Struct(members), Plan::Message(id, plans))
        };
        nesting.within(id, ty.fields.len(), members).unwrap_or(json)
    }

    fn plan_field(&self, field: &FieldType, nesting: &mut Nesting) -> (Shape, Plan) {
        let (shape, plan) = match field.kind {
            Kind::Scalar(scalar) => (shape_of(scalar), Plan::Scalar(scalar)),
            Kind::Enum(id) => (Shape::String, Plan::Enum(id)),
            Kind::Message(id) | Kind::Group(id) => self.plan_message(id, nesting),
            Kind::Undefined => (Shape::String, Plan::Undefined(field.type_name.clone())),
        };
        let is_map = |id: usize| {
            let entry = self.types.message(id);
            entry.is_map_entry
                && matches!(&entry.fields[..], [key, _] if key.label != Label::Repeated && has_default(entry, key))
        };
        let shape = match (shape, &plan) {
            (shape, _) if field.label != Label::Repeated => shape,
            (Shape::Struct(entry), Plan::Message(id, _)) if is_map(*id) => {
                Shape::Map([entry[0].shape.clone(), entry[1].shape.clone()].into())
            }
            (shape, _) => Shape::List(shape.into()),
        };
        (shape, plan)
    }

    pub(crate) fn decode_row(
        &self,
        plan: &Plan,
        payload: &[u8],
        row: &mut Row,
        at: usize,
    ) -> Result<(), String> {
        self.value(plan, Item::Bytes(payload), row, at)
    }

    fn value(&self, plan: &Plan, item: Item<'_>, row: &mut Row, at: usize) -> Result<(), String> {
        match (plan, item) {
            (Plan::Scalar(ty), item) => scalar(*ty, item, row, at),
            (Plan::Enum(id), Item::Varint(number)) => {
                let values = &self.types.enumeration(*id).values;
                match values.iter().find(|(_, value)| *value == number as i32) {
                    Some((name, _)) => row.set_bytes(at, name.as_bytes()),
                    None => row.set_bytes(at, (number as i32).to_string().as_bytes()),
                }
            }
            (Plan::Message(id, plans), Item::Bytes(bytes) | Item::Group(bytes)) => {
                self.message(self.types.message(*id), plans, bytes, row, at)
            }
            (Plan::Timestamp, Item::Bytes(bytes)) => {
                let time: prost_types::Timestamp =
                    prost::Message::decode(bytes).map_err(|error| error.to_string())?;
                let micros = time
                    .seconds
                    .checked_mul(1_000_000)
                    .and_then(|it| it.checked_add(i64::from(time.nanos).div_euclid(1_000)));
                row.set(at, Cell::Integer(micros.ok_or("a timestamp is out of range")?));
                Ok(())
            }
            (Plan::Wrapper(ty), Item::Bytes(bytes)) => {
                let last = |last, field: Result<_, String>| {
                    field.map(|(number, item)| if number == 1 { item } else { last })
                };
                scalar(*ty, wire::fields(bytes).try_fold(zero(*ty), last)?, row, at)
            }
            (Plan::Json(id), Item::Bytes(bytes) | Item::Group(bytes)) => {
                row.set_bytes(at, decode::part_to_json(&self.descriptor(*id)?, bytes)?.as_bytes())
            }
            (Plan::Undefined(name), _) => Err(undefined(name)),
            _ => Err(WRONG_WIRE_TYPE.to_owned()),
        }
    }

    fn message(
        &self,
        ty: &MessageType,
        plans: &[Plan],
        bytes: &[u8],
        row: &mut Row,
        at: usize,
    ) -> Result<(), String> {
        let first = match row.get(at) {
            // A message that occurs again is merged.
            Cell::Struct(first) => first as usize,
            _ => {
                let first = row.set_struct(at, plans.len())?;
                for ((field, plan), at) in ty.fields.iter().zip(plans).zip(first..) {
                    if field.label == Label::Repeated {
                        row.set(at, Cell::EMPTY_LIST);
                    } else if has_default(ty, field) {
                        self.value(plan, zero(field.kind.scalar()), row, at)?;
                    }
                }
                first
            }
        };
        for entry in wire::fields(bytes) {
            let (number, item) = entry?;
            let Some(index) = ty.field_index(number) else { continue };
            let field = &ty.fields[index];
            if field.oneof.is_some() && row.get(first + index) == Cell::Null {
                let others = ty.fields.iter().zip(first..).filter(|(other, _)| other.oneof == field.oneof);
                others.for_each(|(_, at)| row.set(at, Cell::Null));
            }
            self.field(field, &plans[index], item, row, first + index)
                .map_err(|why| format!("{}: {why}", field.name))?;
        }
        Ok(())
    }

    fn field(
        &self,
        field: &FieldType,
        plan: &Plan,
        item: Item<'_>,
        row: &mut Row,
        at: usize,
    ) -> Result<(), String> {
        match item {
            _ if field.label != Label::Repeated => self.value(plan, item, row, at),
            Item::Bytes(mut packed) if field.kind.is_number() => {
                while !packed.is_empty() {
                    let (item, at) = (wire::item(field.kind.wire_type(), &mut packed)?, row.add_item(at)?);
                    self.value(plan, item, row, at)?;
                }
                Ok(())
            }
            _ => row.add_item(at).and_then(|at| self.value(plan, item, row, at)),
        }
    }
}

fn scalar(ty: Scalar, item: Item<'_>, row: &mut Row, at: usize) -> Result<(), String> {
    let zigzag = |number: u64| (number >> 1).cast_signed() ^ -(number & 1).cast_signed();
    let cell = match (ty, item) {
        (Scalar::Bool, Item::Varint(number)) => Cell::Boolean(number != 0),
        (Scalar::Int32, Item::Varint(number)) => Cell::Integer((number as i32).into()),
        (Scalar::Uint32, Item::Varint(number)) => Cell::Integer((number as u32).into()),
        (Scalar::Sint32, Item::Varint(number)) => Cell::Integer(zigzag((number as u32).into())),
        (Scalar::Sint64, Item::Varint(number)) => Cell::Integer(zigzag(number)),
        (Scalar::Int64, Item::Varint(number)) | (Scalar::Sfixed64, Item::Fixed64(number)) => {
            Cell::Integer(number.cast_signed())
        }
        (Scalar::Fixed32, Item::Fixed32(number)) => Cell::Integer(number.into()),
        (Scalar::Sfixed32, Item::Fixed32(number)) => Cell::Integer(number.cast_signed().into()),
        (Scalar::Float, Item::Fixed32(bits)) => Cell::Float(f32::from_bits(bits).into()),
        (Scalar::Double, Item::Fixed64(bits)) => Cell::Float(f64::from_bits(bits)),
        (Scalar::Uint64, Item::Varint(number)) | (Scalar::Fixed64, Item::Fixed64(number)) => {
            return row.set_bytes(at, &i128::from(number).to_be_bytes());
        }
        (Scalar::String, Item::Bytes(bytes)) if str::from_utf8(bytes).is_err() => {
            return Err("it is not valid UTF-8".to_owned());
        }
        (Scalar::String | Scalar::Bytes, Item::Bytes(bytes)) => return row.set_bytes(at, bytes),
        _ => return Err(WRONG_WIRE_TYPE.to_owned()),
    };
    row.set(at, cell);
    Ok(())
}
