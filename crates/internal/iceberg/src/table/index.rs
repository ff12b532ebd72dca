//! A hash table in a temporary file, from a key to its latest record. It takes no memory but the page cache.
//!
//! A key is known only by a hash of 128 bits, whose secret is new for each index. The slot is given by the hash's first bits, and
//! collisions take the next free one.

use std::fs::File;
use std::hash::{BuildHasher as _, Hash, RandomState};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use crate::error::{Error, Result};

const SLOT_BYTES: usize = 32;
/// The slots that one read looks at.
const PROBE_SLOTS: usize = 8;
const FIRST_BITS: u32 = 10;

/// What is known of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Latest {
    pub(crate) offset: i64,
    /// The caller's own data.
    pub(crate) value: u64,
}

pub(crate) struct Index {
    dir: PathBuf,
    file: File,
    secrets: [RandomState; 2],
    bits: u32,
    len: u64,
}

fn failed(dir: &Path) -> impl Fn(io::Error) -> Error {
    move |error| Error(format!("failed to use the index of keys in {}: {error}", dir.display()))
}

fn parse(slot: &[u8; SLOT_BYTES]) -> (u128, Latest) {
    let word = |index: usize| u64::from_le_bytes(slot.as_chunks().0[index]);
    (
        u128::from(word(1)) << 64 | u128::from(word(0)),
        Latest { offset: word(2).cast_signed(), value: word(3) },
    )
}

impl Index {
    /// Creates an index with room for this many keys. Its file has no name, so nothing is left after a crash.
    pub(crate) fn new(dir: &Path, keys: u64) -> Result<Index> {
        let bits = (keys + keys / 2).next_power_of_two().ilog2().max(FIRST_BITS);
        let file = tempfile::tempfile_in(dir).map_err(failed(dir))?;
        Ok(Index {
            dir: dir.to_owned(),
            file,
            secrets: [RandomState::new(), RandomState::new()],
            bits,
            len: 0,
        })
    }

    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    pub(crate) fn hash(&self, key: impl Hash) -> u128 {
        // An empty slot has zeros.
        u128::from(self.secrets[0].hash_one(&key)) << 64 | u128::from(self.secrets[1].hash_one(&key) | 1)
    }

    /// Passes what is known of a key to `change`, and stores what that returns, unless it is `None`.
    pub(crate) fn update(
        &mut self,
        hash: u128,
        change: impl FnOnce(Option<Latest>) -> Option<Latest>,
    ) -> Result<()> {
        if self.len * 4 >= 3 << self.bits {
            self.grow().map_err(failed(&self.dir))?;
        }
        let (slot, known) = self.find(hash).map_err(failed(&self.dir))?;
        let Some(new) = change(known) else { return Ok(()) };
        self.len += u64::from(known.is_none());
        let words =
            [hash as u64, (hash >> 64) as u64, new.offset.cast_unsigned(), new.value].map(u64::to_le_bytes);
        self.file.write_all_at(words.as_flattened(), slot * SLOT_BYTES as u64).map_err(failed(&self.dir))
    }

    /// The slots do not wrap around: the file grows past its last one, and reads as zeros after its end.
    fn find(&self, hash: u128) -> io::Result<(u64, Option<Latest>)> {
        let mut first = (hash >> (128 - self.bits)) as u64;
        loop {
            let mut slots = [[0; SLOT_BYTES]; PROBE_SLOTS];
            self.read(&mut slots, first)?;
            for (slot, (found, latest)) in (first..).zip(slots.iter().map(parse)) {
                if found == hash || found == 0 {
                    return Ok((slot, (found == hash).then_some(latest)));
                }
            }
            first += PROBE_SLOTS as u64;
        }
    }

    /// Returns the number of slots that the file has from `first` on, up to the length of `slots`.
    fn read(&self, slots: &mut [[u8; SLOT_BYTES]], first: u64) -> io::Result<usize> {
        Ok(self.file.read_at(slots.as_flattened_mut(), first * SLOT_BYTES as u64)? / SLOT_BYTES)
    }

    /// Copies the keys to a table of four times the size. They are almost sorted, so both files are used in order.
    fn grow(&mut self) -> io::Result<()> {
        let file = tempfile::tempfile_in(&self.dir)?;
        let larger = Index {
            dir: self.dir.clone(),
            file,
            secrets: self.secrets.clone(),
            bits: self.bits + 2,
            len: self.len,
        };
        let (mut slots, mut first) = (vec![[0; SLOT_BYTES]; 2_048], 0);
        while let count @ 1.. = self.read(&mut slots, first)? {
            for slot in slots[..count].iter().filter(|slot| parse(slot).0 != 0) {
                larger.file.write_all_at(slot, larger.find(parse(slot).0)?.0 * SLOT_BYTES as u64)?;
            }
            first += count as u64;
        }
        *self = larger;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_outlast_the_growth_of_the_index() {
        let mut index = Index::new(&std::env::temp_dir(), 0).unwrap();
        for round in 0..2 {
            for key in 0..20_000_u64 {
                let change = |known: Option<Latest>| {
                    assert_eq!(known, (round > 0).then_some(Latest { offset: 0, value: key }));
                    Some(Latest { offset: round, value: key })
                };
                index.update(index.hash(key), change).unwrap();
            }
        }
        assert_eq!(index.len(), 20_000);
    }
}
