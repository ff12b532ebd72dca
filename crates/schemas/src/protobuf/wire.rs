//! Reads and writes the fields of Protobuf's wire format without a schema.

use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};
use prost_types::field_descriptor_proto::Type as Scalar;

use crate::limits::deeper;

pub(super) const TRUNCATED: &str = "the data ends in the middle of a field";
pub(super) const UNMATCHED_GROUP: &str = "a group ends that did not start";

/// The value of one field.
#[derive(Clone, Copy)]
pub(super) enum Item<'a> {
    Varint(u64),
    Fixed32(u32),
    Fixed64(u64),
    Bytes(&'a [u8]),
    /// A group with its content. From [`key`] and [`item`], it is only the start, and the content follows.
    Group(&'a [u8]),
    GroupEnd,
}

#[inline]
pub(super) fn key(rest: &mut &[u8]) -> Result<(u32, WireType), &'static str> {
    decode_key(rest).map_err(|_| "a field has an invalid number or wire type")
}

#[inline]
pub(super) fn item<'a>(wire_type: WireType, rest: &mut &'a [u8]) -> Result<Item<'a>, &'static str> {
    fn fixed<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
        rest.split_off(..N)?.try_into().ok()
    }
    let item = match wire_type {
        WireType::Varint => decode_varint(rest).ok().map(Item::Varint),
        WireType::ThirtyTwoBit => fixed(rest).map(u32::from_le_bytes).map(Item::Fixed32),
        WireType::SixtyFourBit => fixed(rest).map(u64::from_le_bytes).map(Item::Fixed64),
        WireType::LengthDelimited => {
            let length = decode_varint(rest).ok().and_then(|length| usize::try_from(length).ok());
            length.and_then(|length| rest.split_off(..length)).map(Item::Bytes)
        }
        WireType::StartGroup => Some(Item::Group(&[])),
        WireType::EndGroup => Some(Item::GroupEnd),
    };
    item.ok_or(TRUNCATED)
}

/// Consumes the group `number` after its start, and returns its content.
pub(super) fn group<'a>(number: u32, rest: &mut &'a [u8], depth: usize) -> Result<&'a [u8], String> {
    let (depth, start) = (deeper(depth)?, *rest);
    while !rest.is_empty() {
        let content = &start[..start.len() - rest.len()];
        let (inner, wire_type) = key(rest)?;
        match item(wire_type, rest)? {
            Item::Group(_) => drop(group(inner, rest, depth)?),
            Item::GroupEnd if inner == number => return Ok(content),
            Item::GroupEnd => return Err(UNMATCHED_GROUP.to_owned()),
            _ => {}
        }
    }
    Err(TRUNCATED.to_owned())
}

/// The numbers and values of a message's fields. The caller must stop at an error.
pub(super) fn fields(mut rest: &[u8]) -> impl Iterator<Item = Result<(u32, Item<'_>), String>> {
    fn next<'a>(rest: &mut &'a [u8]) -> Result<(u32, Item<'a>), String> {
        let (number, wire_type) = key(rest)?;
        match item(wire_type, rest)? {
            Item::Group(_) => Ok((number, Item::Group(group(number, rest, 0)?))),
            Item::GroupEnd => Err(UNMATCHED_GROUP.to_owned()),
            item => Ok((number, item)),
        }
    }
    std::iter::from_fn(move || (!rest.is_empty()).then(|| next(&mut rest)))
}

pub(super) fn wire_type(scalar: Scalar) -> WireType {
    match scalar {
        Scalar::Fixed32 | Scalar::Sfixed32 | Scalar::Float => WireType::ThirtyTwoBit,
        Scalar::Fixed64 | Scalar::Sfixed64 | Scalar::Double => WireType::SixtyFourBit,
        Scalar::String | Scalar::Bytes | Scalar::Message => WireType::LengthDelimited,
        Scalar::Group => WireType::StartGroup,
        _ => WireType::Varint,
    }
}

/// An encoded message.
#[derive(Default)]
pub(super) struct Writer(pub(super) Vec<u8>);

impl Writer {
    pub(super) fn item(&mut self, number: u32, item: Item<'_>) {
        let out = &mut self.0;
        match item {
            Item::Varint(value) => {
                encode_key(number, WireType::Varint, out);
                encode_varint(value, out);
            }
            Item::Fixed32(value) => prost::encoding::fixed32::encode(number, &value, out),
            Item::Fixed64(value) => prost::encoding::fixed64::encode(number, &value, out),
            Item::Bytes(bytes) => {
                encode_key(number, WireType::LengthDelimited, out);
                encode_varint(bytes.len() as u64, out);
                out.extend(bytes);
            }
            Item::Group(content) => {
                encode_key(number, WireType::StartGroup, out);
                out.extend(content);
                encode_key(number, WireType::EndGroup, out);
            }
            Item::GroupEnd => encode_key(number, WireType::EndGroup, out),
        }
    }

    pub(super) fn int(&mut self, number: u32, value: impl Into<i64>) {
        self.item(number, Item::Varint(value.into() as u64));
    }

    pub(super) fn bytes(&mut self, number: u32, bytes: impl AsRef<[u8]>) {
        self.item(number, Item::Bytes(bytes.as_ref()));
    }
}

impl AsRef<[u8]> for Writer {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}
