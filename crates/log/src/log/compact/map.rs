//! A bounded map from key to latest offset (Kafka: `SkimpyOffsetMap`).
//!
//! Keys are stored only as a 128-bit hash with a secret seed, so a client cannot construct colliding keys. An
//! entry takes 24 bytes, as in Apache Kafka, so `log.cleaner.dedupe.buffer.size` holds the same number of
//! keys.

use std::hash::{BuildHasher, Hasher, RandomState};

use ottla_base::ids::Offset;

/// Two hash words and the offset plus one. A zero offset word marks an empty slot.
type Slot = [u64; 3];

/// The hash of a key.
#[derive(Debug, Clone, Copy)]
pub(super) struct Key([u64; 2]);

#[derive(Debug, Default)]
pub(super) struct OffsetMap {
    slots: Vec<Slot>,
    /// The maximum number of keys.
    max_len: usize,
    keys: usize,
    secret: RandomState,
}

impl OffsetMap {
    /// Creates a map of at most `bytes` with load factor `load`, and no larger than `keys` entries need.
    pub(super) fn new(bytes: usize, load: f64, keys: u64) -> OffsetMap {
        let load = if load > 0.0 { load.min(0.95) } else { 0.9 };
        let wanted = ((keys as f64 / load) as usize).saturating_add(2);
        let slots = (bytes / size_of::<Slot>()).min(wanted).max(2);
        let max_len = ((slots as f64 * load) as usize).clamp(1, slots - 1);
        // Zeroed by the allocator: pages that are not written to are never touched.
        OffsetMap { slots: vec![[0; 3]; slots], max_len, keys: 0, secret: RandomState::new() }
    }

    pub(super) fn is_full(&self) -> bool {
        self.keys >= self.max_len
    }

    /// Returns the fraction of the capacity that is used.
    pub(super) fn used(&self) -> f64 {
        if self.max_len == 0 { 0.0 } else { self.keys as f64 / self.max_len as f64 }
    }

    /// Hashes a key.
    pub(super) fn key(&self, key: &[u8]) -> Key {
        let mut hasher = self.secret.build_hasher();
        hasher.write(key);
        let first = hasher.finish();
        // Extending the message gives an independent second word without hashing the key twice.
        hasher.write_u8(0);
        Key([first, hasher.finish()])
    }

    /// Loads the slots of all these keys together, so that their cache misses overlap.
    pub(super) fn prefetch(&self, keys: &[(Key, Offset)]) {
        let fetched = keys.iter().fold(0, |all, (key, _)| all ^ self.slots[self.home(*key)][2]);
        std::hint::black_box(fetched);
    }

    /// Sets a key's latest offset and returns the previous one. The map must not be full.
    pub(super) fn put(&mut self, key: Key, offset: Offset) -> Option<Offset> {
        let at = self.find(key);
        let before = std::mem::replace(&mut self.slots[at], [key.0[0], key.0[1], offset as u64 + 1])[2];
        self.keys += usize::from(before == 0);
        before.checked_sub(1).map(|offset| offset as Offset)
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<Offset> {
        let found = self.slots[self.find(self.key(key))][2];
        found.checked_sub(1).map(|offset| offset as Offset)
    }

    fn home(&self, key: Key) -> usize {
        ((u128::from(key.0[0]) * self.slots.len() as u128) >> 64) as usize
    }

    /// Returns the key's slot, or the empty slot where it belongs. At least one slot is always empty.
    fn find(&self, key: Key) -> usize {
        let mut at = self.home(key);
        loop {
            let slot = &self.slots[at];
            if slot[2] == 0 || [slot[0], slot[1]] == key.0 {
                return at;
            }
            at = if at + 1 == self.slots.len() { 0 } else { at + 1 };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn map_keeps_the_latest_offset_until_full() {
        let mut map = OffsetMap::new(24 * 100, 0.9, u64::MAX);
        let mut put = 0;
        while !map.is_full() {
            assert_eq!(map.put(map.key(format!("key-{put}").as_bytes()), put), None);
            put += 1;
        }
        assert_eq!(put, 90);
        for again in 0..put {
            assert_eq!(map.put(map.key(format!("key-{again}").as_bytes()), again + 1000), Some(again));
        }
        assert!((0..put).all(|key| map.get(format!("key-{key}").as_bytes()) == Some(key + 1000)));
        assert_eq!(map.get(b"key-90"), None);
        assert_eq!(map.used(), 1.0);
        assert_eq!(OffsetMap::new(0, 0.9, 5).max_len, 1, "one key at least, or nothing would go on");
        assert_eq!(OffsetMap::new(1 << 30, 0.5, 10).slots.len(), 22, "no more than is needed");
    }
}
