//! The indexes before a payload, which lead from the file to the payload's message.
//!
//! Serializers disagree about nested messages. Confluent's client for JavaScript does not count map entries,
//! while those for Python and Go count them as `protoc` lists them. Ottla counts the messages that the schema's
//! text shows: not the entry of a `map` field, but an entry that is written as a message, as in every schema
//! from a descriptor. Reading falls back to the other way of counting.

use prost::encoding::{decode_varint, encode_varint};

use super::types::{Nested, Types};
use crate::limits::MAX_DEPTH;

/// Consumes the indexes. Returns their message, and another one that they may mean.
pub(super) fn read(types: &Types, payload: &mut &[u8]) -> Result<(usize, Option<usize>), String> {
    let mut next = || {
        let zigzag = decode_varint(payload).ok().filter(|zigzag| zigzag % 2 == 0);
        zigzag.and_then(|zigzag| usize::try_from(zigzag / 2).ok()).ok_or(INVALID)
    };
    let mut buffer = [0; MAX_DEPTH];
    let count = next()?;
    for index in buffer.get_mut(..count).ok_or(INVALID)? {
        *index = next()?;
    }
    // A count of zero stands for the first message.
    let indexes = &buffer[..count.max(1)];
    let follow = |pick: fn(&Nested, usize) -> Option<&usize>| {
        let first = *types.top().written.get(indexes[0])?;
        let last =
            indexes[1..].iter().try_fold(first, |id, at| pick(&types.message(id).nested, *at).copied());
        last.filter(|id| !types.message(*id).is_map_entry)
    };
    let written = follow(|nested, at| nested.written.get(at));
    // Fields usually come before nested messages, so their entries do too.
    let other = follow(|nested, at| nested.without_entries.get(at.checked_sub(nested.implied)?));
    let id =
        written.or(other).ok_or_else(|| format!("the schema has no message at the indexes {indexes:?}"))?;
    Ok((id, other.filter(|other| *other != id)))
}

const INVALID: &str = "the message indexes are invalid";

/// Returns the indexes of a message, unless it is a group, inside one, or a map entry.
pub(super) fn write(types: &Types, id: usize) -> Option<Vec<u8>> {
    let (mut nested, mut indexes) = (types.top(), Vec::new());
    loop {
        // A message's ID comes directly before those of everything inside it.
        let index = nested.written.iter().rposition(|outer| *outer <= id)?;
        indexes.push(index);
        if nested.written[index] == id {
            break;
        }
        nested = &types.message(nested.written[index]).nested;
    }
    if indexes == [0] {
        indexes.clear();
    }
    let mut bytes = Vec::new();
    for number in [indexes.len()].into_iter().chain(indexes) {
        encode_varint(number as u64 * 2, &mut bytes);
    }
    Some(bytes).filter(|_| !types.message(id).is_map_entry)
}
