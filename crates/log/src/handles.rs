//! A bounded cache of open files. Files are opened on demand and evicted when the cache is full.
//!
//! One [`Handles`] can serve a directory or a whole process. The limit applies only to cached files: an
//! evicted file stays open while it is in use. It is then shared and not opened again, so a file takes one descriptor
//! however many readers it has.

use std::collections::VecDeque;
use std::io;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use parking_lot::Mutex;

use crate::fs::DiskFile;

/// The number of shards of a small cache.
const SHARDS: usize = 16;
/// A large cache has a shard for about this many files, so that threads seldom meet at a lock.
const FILES_PER_SHARD: usize = 64;

/// A thread-safe cache of open files with approximate LRU (clock) eviction.
#[derive(Debug)]
pub struct Handles {
    shards: Box<[Mutex<Shard>]>,
    next_key: AtomicU64,
    /// The files of one shard, without its share of `extra_files`.
    shard_budget: usize,
    extra_files: AtomicUsize,
}

#[derive(Debug)]
#[repr(align(64))]
struct Shard {
    budget: usize,
    open: HashMap<u64, Slot, FixedState>,
    /// Keys in eviction order. May contain keys that were already removed.
    clock: VecDeque<u64>,
    /// Files that were in use when they were evicted.
    evicted: HashMap<u64, Weak<dyn DiskFile>, FixedState>,
}

#[derive(Debug)]
struct Slot {
    file: Arc<dyn DiskFile>,
    used: bool,
}

impl Handles {
    /// Creates a cache for `budget` files, rounded up to a positive multiple of the number of shards. That is 16
    /// for up to 2,000 files.
    pub fn new(budget: usize) -> Arc<Handles> {
        let count = (budget / FILES_PER_SHARD / SHARDS).clamp(1, 64) * SHARDS;
        let shard_budget = budget.div_ceil(count).max(1);
        let shard = |_| {
            Mutex::new(Shard {
                budget: shard_budget,
                open: HashMap::with_hasher(FixedState::default()),
                clock: VecDeque::new(),
                evicted: HashMap::with_hasher(FixedState::default()),
            })
        };
        let shards = (0..count).map(shard).collect();
        Arc::new(Handles {
            shards,
            next_key: AtomicU64::new(1),
            shard_budget,
            extra_files: AtomicUsize::new(0),
        })
    }

    /// Returns the value of [`Handles::set_extra_files`].
    pub fn extra_files(&self) -> usize {
        self.extra_files.load(Ordering::Relaxed)
    }

    /// Lets the cache hold up to this many files beyond its budget. A lower number closes files, which may block.
    pub fn set_extra_files(&self, count: usize) {
        self.extra_files.store(count, Ordering::Relaxed);
        for shard in &self.shards {
            let mut shard = shard.lock();
            shard.budget = self.shard_budget + count / self.shards.len();
            let evicted = shard.evict(None);
            drop(shard);
            drop(evicted);
        }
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
        let in_use = {
            let mut shard = shard.lock();
            if let Some(slot) = shard.open.get_mut(&key) {
                slot.used = true;
                return Ok(slot.file.clone());
            }
            shard.evicted.remove(&key).and_then(|file| file.upgrade())
        };
        // Open without the lock, so that a slow disk does not block access to other files.
        let file = in_use.map_or_else(open, Ok)?;
        let evicted = shard.lock().insert(key, file.clone());
        drop(evicted);
        Ok(file)
    }

    /// Returns a reference to the file for `key` if it is cached, without counting that as a use.
    pub(crate) fn peek(&self, key: u64) -> Option<Weak<dyn DiskFile>> {
        self.shard(key).lock().open.get(&key).map(|slot| Arc::downgrade(&slot.file))
    }

    /// Forgets the file for `key`, so that the next call opens it by name. It stays open while it is in use.
    pub(crate) fn close(&self, key: u64) {
        let mut shard = self.shard(key).lock();
        shard.evicted.remove(&key);
        let closed = shard.open.remove(&key);
        drop(shard);
        drop(closed);
    }

    /// Evicts all files to free their descriptors; those in use stay open. Returns whether there were any.
    pub(crate) fn close_all(&self) -> bool {
        let mut any = false;
        for shard in &self.shards {
            let mut shard = shard.lock();
            let closed = std::mem::take(&mut shard.open);
            closed.iter().for_each(|(key, slot)| shard.remember(*key, slot));
            drop(shard);
            any |= !closed.is_empty();
        }
        any
    }

    fn shard(&self, key: u64) -> &Mutex<Shard> {
        // A segment has four consecutive keys. Divide by four so that the busy `.log` files spread over all
        // shards.
        &self.shards[(key / 4) as usize % self.shards.len()]
    }
}

impl Shard {
    /// Remembers an evicted file if it is still in use.
    fn remember(&mut self, key: u64, slot: &Slot) {
        if Arc::strong_count(&slot.file) > 1 {
            if self.evicted.len() == self.evicted.capacity() {
                self.evicted.retain(|_, file| file.strong_count() > 0);
            }
            self.evicted.insert(key, Arc::downgrade(&slot.file));
        }
    }

    fn insert(&mut self, key: u64, file: Arc<dyn DiskFile>) -> Vec<Slot> {
        if self.open.insert(key, Slot { file, used: false }).is_none() {
            self.clock.push_back(key);
        }
        self.evict(Some(key))
    }

    /// Evicts the files beyond the budget, but not `newest`.
    fn evict(&mut self, newest: Option<u64>) -> Vec<Slot> {
        let mut evicted = Vec::new();
        while self.open.len() > self.budget || self.clock.len() > 2 * self.budget + 16 {
            let Some(oldest) = self.clock.pop_front() else { break };
            match self.open.get_mut(&oldest) {
                None => {}
                Some(slot) if slot.used || Some(oldest) == newest => {
                    slot.used = false;
                    self.clock.push_back(oldest);
                    // Never evict the file that was just opened.
                    if self.open.len() == 1 {
                        break;
                    }
                }
                Some(_) => {
                    evicted.extend(self.open.remove(&oldest).inspect(|slot| self.remember(oldest, slot)))
                }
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
    fn an_evicted_file_is_shared_while_it_is_in_use_and_until_it_is_closed() {
        let (disk, handles) = (SimDisk::new(), Handles::new(1));
        let get = |key: u64| handles.get(key, || disk.open(Path::new("/file"), OpenMode::Create)).unwrap();
        let evict = || (1..4).for_each(|other| drop(get(other * 4 * SHARDS as u64)));
        let held = get(0);
        evict();
        assert!(Arc::ptr_eq(&get(0), &held));
        evict();
        handles.close(0);
        assert!(!Arc::ptr_eq(&get(0), &held), "the name may belong to another file now");
    }

    #[test]
    fn the_least_used_file_is_closed_when_the_budget_is_full() {
        let disk = SimDisk::new();
        let files = std::cell::RefCell::new(Vec::new());
        let handles = Handles::new(SHARDS * 2);
        let keys: Vec<u64> = (0..5).map(|n| n * 4 * SHARDS as u64).collect();
        let opened = |key: u64| {
            let mut opened = false;
            handles
                .get(key, || {
                    opened = true;
                    let file = disk.open(Path::new("/file"), OpenMode::Create)?;
                    files.borrow_mut().push(Arc::downgrade(&file));
                    Ok(file)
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
        let still_open = || files.borrow().iter().filter(|file| file.strong_count() > 0).count();
        assert_eq!(still_open(), 2);
        keys.iter().for_each(|key| handles.close(*key));
        assert_eq!(handles.open_files(), 0);
        assert_eq!(still_open(), 0);
    }

    #[test]
    fn extra_files_stay_open_until_they_are_taken_back() {
        let (disk, handles) = (SimDisk::new(), Handles::new(SHARDS));
        let opens_of_a_round = || {
            let mut opens = 0;
            for key in 0..3 * SHARDS as u64 {
                handles
                    .get(4 * key, || disk.open(Path::new("/file"), OpenMode::Create).inspect(|_| opens += 1))
                    .unwrap();
            }
            opens
        };
        assert_eq!([opens_of_a_round(), opens_of_a_round()], [3 * SHARDS; 2]);
        handles.set_extra_files(2 * SHARDS);
        assert_eq!([opens_of_a_round(), opens_of_a_round()], [2 * SHARDS, 0]);
        handles.set_extra_files(0);
        assert_eq!(handles.open_files(), SHARDS);
    }
}
