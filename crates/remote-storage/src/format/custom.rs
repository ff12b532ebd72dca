//! A segment's custom metadata: a section of tagged fields.

use bytes::Bytes;

/// A field, with its tag.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Field {
    RemoteSize = 0,
    ObjectPrefix = 1,
    ObjectKey = 2,
}

impl Field {
    pub(crate) fn from_name(name: &str) -> Option<Field> {
        match name {
            "REMOTE_SIZE" => Some(Field::RemoteSize),
            "OBJECT_PREFIX" => Some(Field::ObjectPrefix),
            "OBJECT_KEY" => Some(Field::ObjectKey),
            _ => None,
        }
    }
}

#[derive(Default)]
pub(crate) struct StoredKey<'a> {
    pub prefix: Option<&'a str>,
    pub name: Option<&'a str>,
}

/// Encodes `fields`, which are in ascending order.
pub(crate) fn encode(fields: &[Field], remote_size: usize, prefix: &str, name: &str) -> Option<Bytes> {
    let string = |text: &str| [&varint(text.len() + 1), text.as_bytes()].concat();
    let mut out = varint(fields.len());
    for field in fields {
        let value = match field {
            Field::RemoteSize => varint(remote_size << 1), // zig-zag
            Field::ObjectPrefix => string(prefix),
            Field::ObjectKey => string(name),
        };
        out.extend([varint(*field as usize), varint(value.len()), value].concat());
    }
    (!fields.is_empty()).then(|| out.into())
}

pub(crate) fn decode(mut bytes: &[u8]) -> Option<StoredKey<'_>> {
    let mut stored = StoredKey::default();
    for _ in 0..read_varint(&mut bytes)? {
        let (tag, length) = (read_varint(&mut bytes)?, read_varint(&mut bytes)?);
        let value = bytes.split_off(..length)?;
        if tag == Field::ObjectPrefix as usize {
            stored.prefix = Some(read_string(value)?);
        } else if tag == Field::ObjectKey as usize {
            stored.name = Some(read_string(value)?);
        }
    }
    Some(stored)
}

fn read_string(mut bytes: &[u8]) -> Option<&str> {
    let length = read_varint(&mut bytes)?.checked_sub(1)?;
    str::from_utf8(bytes.get(..length)?).ok()
}

fn varint(mut value: usize) -> Vec<u8> {
    let mut out = Vec::new();
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
    out
}

fn read_varint(bytes: &mut &[u8]) -> Option<usize> {
    let last = bytes.iter().take(5).position(|byte| *byte < 0x80)?;
    Some(bytes.split_off(..=last)?.iter().rfold(0, |value, byte| value << 7 | usize::from(byte & 0x7f)))
}
