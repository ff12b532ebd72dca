//! A bounded cache of open files. Files are opened on demand and evicted when the cache is full.
//!
//! One [`Handles`] can serve a directory or a whole process. The limit applies only to cached files: an
//! evicted file stays open while it is in use.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use parking_lot::Mutex;

use crate::fs::DiskFile;

const SHARDS: usize = 16;

/// A thread-safe cache of open files with approximate LRU (clock) eviction.
#[derive(Debug)]
pub struct Handles {
    shards: [Mutex<Shard>; SHARDS],
    next_key: AtomicU64,
}

#[derive(Debug)]
struct Shard {
    budget: usize,
    open: HashMap<u64, Slot, FixedState>,
    /// Keys in eviction order. May contain keys that were already removed.
    clock: VecDeque<u64>,
}

#[derive(Debug)]
struct Slot {
    file: Arc<dyn DiskFile>,
    used: bool,
}

impl Handles {
    /// Creates a cache for `budget` files, rounded up to a positive multiple of 16.
    pub fn new(budget: usize) -> Arc<Handles> {
        let shard = || {
            Mutex::new(Shard {
                budget: budget.div_ceil(SHARDS).max(1),
                open: HashMap::with_hasher(FixedState::default()),
                clock: VecDeque::new(),
            })
        };
        Arc::new(Handles { shards: std::array::from_fn(|_| shard()), next_key: AtomicU64::new(1) })
    }

    /// Returns the number of cached files.
    pub fn open_files(&self) -> usize {
        self.shards.iter().map(|shard| shard.lock().open.len()).sum()
    }

    /// Allocates `count` consecutive unique keys and returns the first.
    pub(crate) fn new_keys(&self, count: u64) -> u64 {
        self.next_key.fetch_add(count, Ordering::Relaxed)
    }

    /// Returns the file for `key`, opening it if it is not cached.
    pub(crate) fn get(
        &self,
        key: u64,
        open: impl FnOnce() -> io::Result<Arc<dyn DiskFile>>,
    ) -> io::Result<Arc<dyn DiskFile>> {
        let shard = self.shard(key);
        if let Some(slot) = shard.lock().open.get_mut(&key) {
            slot.used = true;
            return Ok(slot.file.clone());
        }
        // Open without the lock, so that a slow disk does not block access to other files.
        let file = open()?;
        let evicted = shard.lock().insert(key, file.clone());
        drop(evicted);
        Ok(file)
    }

    /// Evicts the file for `key`. It stays open while it is in use.
    pub(crate) fn close(&self, key: u64) {
        let closed = self.shard(key).lock().open.remove(&key);
        drop(closed);
    }

    /// Evicts all files to free their descriptors; those in use stay open. Returns whether there were any.
    pub(crate) fn close_all(&self) -> bool {
        let mut any = false;
        for shard in &self.shards {
            let closed = std::mem::take(&mut shard.lock().open);
            any |= !closed.is_empty();
        }
        any
    }

    fn shard(&self, key: u64) -> &Mutex<Shard> {
        // A segment has four consecutive keys. Divide by four so that the busy `.log` files spread over all
        // shards.
        &self.shards[(key / 4) as usize % SHARDS]
    }
}

impl Shard {
    fn insert(&mut self, key: u64, file: Arc<dyn DiskFile>) -> Vec<Slot> {
        let mut evicted = Vec::new();
        if self.open.insert(key, Slot { file, used: false }).is_none() {
            self.clock.push_back(key);
        }
        while self.open.len() > self.budget || self.clock.len() > 2 * self.budget + 16 {
            let Some(oldest) = self.clock.pop_front() else { break };
            match self.open.get_mut(&oldest) {
                None => {}
                Some(slot) if slot.used || oldest == key => {
                    slot.used = false;
                    self.clock.push_back(oldest);
                    // Never evict the file that was just opened.
                    if self.open.len() == 1 {
                        break;
                    }
                }
                Some(_) => evicted.extend(self.open.remove(&oldest)),
            }
        }
        evicted
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::fs::{Disk, OpenMode, SimDisk};

    #[test]
    fn the_least_used_file_is_closed_when_the_budget_is_full() {
        let disk = SimDisk::new();
        let file = disk.open(Path::new("/file"), OpenMode::Create).unwrap();
        let handles = Handles::new(SHARDS * 2);
        let keys: Vec<u64> = (0..5).map(|n| n * 4 * SHARDS as u64).collect();
        let opened = |key: u64| {
            let mut opened = false;
            handles
                .get(key, || {
                    opened = true;
                    Ok(file.clone())
                })
                .unwrap();
            opened
        };
        assert!(opened(keys[0]));
        assert!(opened(keys[1]));
        assert!(!opened(keys[0]), "still open");
        assert!(opened(keys[2]));
        assert_eq!(handles.open_files(), 2);
        assert!(!opened(keys[0]), "used since it was opened");
        assert!(opened(keys[1]), "closed for the third");
        for round in 0..100 {
            opened(keys[round % 5]);
            assert!(handles.open_files() <= 2);
        }
        let before = Arc::strong_count(&file);
        keys.iter().for_each(|key| handles.close(*key));
        assert_eq!(handles.open_files(), 0);
        assert_eq!(Arc::strong_count(&file), before - 2);
    }
}
