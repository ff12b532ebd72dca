//! Keeps one row for each key of a partition: that with the highest offset, in whatever order the records arrive.

use std::collections::BTreeMap;
use std::path::Path;

use foldhash::HashSet;

use super::index::{Index, Latest};
use super::{KEY_COLUMN, OFFSET_COLUMN, PARTITION_COLUMN};
use crate::columns::Batch;
use crate::error::Result;

/// The index's value for a key that is deleted. Any other is a [`Position`].
const NO_ROW: u64 = u64::MAX;

/// The number of a data file, and a row of it.
pub(super) type Position = (u32, u32);

/// The deleted rows of one data file.
#[derive(Debug, Default)]
pub(super) struct Deleted {
    words: Vec<u64>,
    pub(super) count: u64,
}

impl Deleted {
    pub(super) fn insert(&mut self, row: u32) {
        let word = row as usize / 64;
        self.words.resize(self.words.len().max(word + 1), 0);
        self.count += u64::from(!self.contains(row as usize));
        self.words[word] |= 1 << (row % 64);
    }

    pub(super) fn contains(&self, row: usize) -> bool {
        self.words.get(row / 64).is_some_and(|word| word >> (row % 64) & 1 == 1)
    }

    pub(super) fn rows(&self) -> impl Iterator<Item = u32> {
        (0..self.words.len() * 64).filter(|row| self.contains(*row)).map(|row| row as u32)
    }
}

pub(super) struct Keys {
    index: Index,
    /// By the number of the file.
    pub(super) deleted: BTreeMap<u32, Deleted>,
    /// The deleted rows that no delete file has yet.
    pub(super) unwritten: Vec<Position>,
}

/// Returns the partition, the offset and the key of each row. A row without a key has an empty one.
pub(crate) fn identities(batch: &Batch) -> Vec<(i32, i64, &[u8])> {
    let [partitions, offsets, keys] =
        [PARTITION_COLUMN, OFFSET_COLUMN, KEY_COLUMN].map(|index| &batch.columns[index]);
    let identity = |(row, key): (usize, Option<usize>)| {
        (
            partitions.values.integer(row) as i32,
            offsets.values.integer(row),
            key.map_or(&[][..], |index| keys.values.bytes(index)),
        )
    };
    keys.entries().map(|entry| (entry.row, entry.value)).map(identity).collect()
}

impl Keys {
    pub(super) fn new(dir: &Path, rows: u64) -> Result<Keys> {
        Ok(Keys { index: Index::new(dir, rows)?, deleted: BTreeMap::new(), unwritten: Vec::new() })
    }

    /// Returns the number of keys, the deleted ones included.
    pub(super) fn len(&self) -> u64 {
        self.index.len()
    }

    /// Makes a record its key's latest, unless a later one is known. Returns whether it has.
    fn put(&mut self, hash: u128, new: Latest) -> Result<bool> {
        let (mut is_latest, mut replaced) = (false, None);
        self.index.update(hash, |known| {
            // A row with the same offset is the same record, which is being moved to another file.
            is_latest = known.is_none_or(|known| {
                known.offset < new.offset || (known.offset == new.offset && new.value != NO_ROW)
            });
            replaced = known.filter(|known| is_latest && known.value != NO_ROW && known.offset < new.offset);
            is_latest.then_some(new)
        })?;
        if let Some(Latest { value, .. }) = replaced {
            self.delete(((value >> 32) as u32, value as u32));
        }
        Ok(is_latest)
    }

    fn delete(&mut self, (file, row): Position) {
        self.deleted.entry(file).or_default().insert(row);
        self.unwritten.push((file, row));
    }

    /// Deletes the key's rows before `offset`, also one that is added later.
    pub(super) fn remove(&mut self, partition: i32, key: &[u8], offset: i64) -> Result<()> {
        self.put(self.index.hash((partition, key)), Latest { offset, value: NO_ROW }).map(drop)
    }

    /// Adds the rows that are about to be written from `first` on. Returns for each whether it must be written.
    pub(super) fn add(&mut self, batch: &Batch, (file, mut row): Position) -> Result<Vec<bool>> {
        let rows: Vec<_> = identities(batch)
            .into_iter()
            .map(|(partition, offset, key)| (self.index.hash((partition, key)), offset))
            .collect();
        let mut latest: foldhash::HashMap<u128, i64> = foldhash::HashMap::default();
        rows.iter().for_each(|(hash, offset)| {
            _ = latest.entry(*hash).and_modify(|it| *it = (*it).max(*offset)).or_insert(*offset)
        });
        let mut is_kept = Vec::with_capacity(rows.len());
        for (hash, offset) in rows {
            let keeps = latest[&hash] == offset
                && self.put(hash, Latest { offset, value: u64::from(file) << 32 | u64::from(row) })?;
            row += u32::from(keeps);
            is_kept.push(keeps);
        }
        Ok(is_kept)
    }

    /// Adds rows of a file that the table has.
    pub(super) fn load(&mut self, batch: &Batch, (file, first): Position) -> Result<()> {
        for ((partition, offset, key), row) in identities(batch).into_iter().zip(first..) {
            let latest = Latest { offset, value: u64::from(file) << 32 | u64::from(row) };
            if !self.is_deleted(file, row as usize) && !self.put(self.index.hash((partition, key)), latest)? {
                self.delete((file, row));
            }
        }
        Ok(())
    }

    pub(super) fn is_deleted(&self, file: u32, row: usize) -> bool {
        self.deleted.get(&file).is_some_and(|deleted| deleted.contains(row))
    }

    /// Forgets files whose rows have moved.
    pub(super) fn forget(&mut self, files: &[u32]) {
        let files: HashSet<u32> = files.iter().copied().collect();
        self.deleted.retain(|file, _| !files.contains(file));
        self.unwritten.retain(|(file, _)| !files.contains(file));
    }
}
