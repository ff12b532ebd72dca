//! The idempotency keys of one partition of the state topic. Only their places in the log are kept in memory.

use std::collections::VecDeque;

use foldhash::HashMap;

use super::{Digest, digest};

/// The first byte of a marker's key.
const KIND: u8 = b'k';

/// The key of the record that says that a request was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct MarkerKey {
    pub(crate) principal: u64,
    request: Digest,
}

impl MarkerKey {
    pub(crate) fn new(principal: &str, request: Digest) -> MarkerKey {
        MarkerKey { principal: u128::from_be_bytes(digest(&[principal.as_bytes()])) as u64, request }
    }

    pub(crate) fn to_bytes(self) -> Vec<u8> {
        [&[KIND][..], &self.principal.to_be_bytes(), &self.request].concat()
    }

    pub(super) fn parse(bytes: &[u8]) -> Option<MarkerKey> {
        let (principal, request) = bytes.strip_prefix(&[KIND])?.split_first_chunk()?;
        Some(MarkerKey { principal: u64::from_be_bytes(*principal), request: request.try_into().ok()? })
    }
}

#[derive(Default)]
pub(super) struct Keys {
    /// The offset of each marker.
    offsets: HashMap<MarkerKey, i64>,
    /// The key, offset and time of each marker, the oldest first.
    order: VecDeque<(MarkerKey, i64, i64)>,
    counts: HashMap<u64, usize>,
}

impl Keys {
    pub(super) fn offset(&self, key: &MarkerKey) -> Option<i64> {
        self.offsets.get(key).copied()
    }

    /// Adds a marker, unless it or a later one is known.
    pub(super) fn insert(&mut self, key: MarkerKey, offset: i64, time_ms: i64) {
        if self.offset(&key).is_none_or(|known| known < offset) {
            self.offsets.insert(key, offset);
            self.order.push_back((key, offset, time_ms));
            *self.counts.entry(key.principal).or_default() += 1;
        }
    }

    /// Forgets the markers that are older than `before_ms`.
    pub(super) fn expire(&mut self, before_ms: i64) {
        while let Some((key, offset, _)) = self.order.pop_front_if(|(.., time_ms)| *time_ms < before_ms) {
            if self.offset(&key) == Some(offset) {
                self.offsets.remove(&key);
            }
            let count = self.counts.entry(key.principal).or_insert(1);
            *count -= 1;
            if *count == 0 {
                self.counts.remove(&key.principal);
            }
        }
    }

    /// Returns whether the key's principal may add one. It may have as many as are free, so that it cannot take those of the others.
    pub(super) fn admits(&self, key: &MarkerKey, capacity: usize) -> bool {
        self.counts.get(&key.principal).copied().unwrap_or(0) < capacity.saturating_sub(self.order.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(principal: &str, number: u8) -> MarkerKey {
        MarkerKey::new(principal, [number; 16])
    }

    #[test]
    fn the_stored_key_does_not_change() {
        let bytes = key("User:alice", 7).to_bytes();
        assert_eq!((bytes[0], &bytes[9..]), (b'k', &[7; 16][..]));
        assert_eq!(MarkerKey::parse(&bytes), Some(key("User:alice", 7)));
        assert_eq!(MarkerKey::parse(&bytes[..24]), None);
        // The SHA-256 of eight zero bytes.
        assert_eq!(digest(&[b""])[..4], [0xaf, 0x55, 0x70, 0xf5]);
    }

    #[test]
    fn a_key_that_was_used_again_outlives_its_first_marker() {
        let mut keys = Keys::default();
        keys.insert(key("a", 1), 5, 100);
        keys.insert(key("a", 1), 9, 200);
        keys.insert(key("a", 1), 5, 100);
        keys.expire(150);
        assert_eq!(keys.offset(&key("a", 1)), Some(9));
        keys.expire(201);
        assert!(keys.offsets.is_empty() && keys.counts.is_empty());
    }

    #[test]
    fn one_principal_leaves_room_for_the_others() {
        let mut keys = Keys::default();
        for number in 0..100 {
            if keys.admits(&key("a", number), 10) {
                keys.insert(key("a", number), number.into(), 0);
            }
        }
        assert_eq!(keys.order.len(), 5);
        assert!(keys.admits(&key("b", 0), 10));
    }
}
