//! Reads a backup's entries and data objects in order, with bounded memory and several requests in flight.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use serde::de::IgnoredAny;

use crate::format::manifest::{DataRef, Entry, Manifest};
use crate::format::names::{DataId, Name};
use crate::task::Task;
use crate::{Backup, Error, Result};

/// The number of manifests that are read concurrently.
pub(crate) const READS_AHEAD: usize = 8;
/// The limits on the data objects that are read concurrently.
const OBJECTS_AHEAD: usize = 16;
const BYTES_AHEAD: u64 = 48 << 20;

type ManifestRead = Task<Result<(Manifest<IgnoredAny>, String)>>;

/// The entries of a range of manifests, from the checkpoints where possible. The floor's entry has only its point.
pub(crate) struct Entries {
    backup: Backup,
    /// The manifests whose read has not begun.
    unread: Range<u64>,
    /// The manifests before this one are read one by one, because their checkpoint is damaged.
    singly_until: u64,
    reads: VecDeque<(Range<u64>, ManifestRead)>,
    ready: VecDeque<Entry>,
}

impl Entries {
    pub(crate) fn new(backup: &Backup, mut unread: Range<u64>) -> Entries {
        let mut ready = VecDeque::new();
        if let Some((_, floor)) = &backup.floor {
            if unread.contains(&floor.manifest) {
                let (number, point_ms) = (floor.manifest, Some(floor.point_ms));
                ready.push_back(Entry { number, point_ms, ..Entry::default() });
            }
            unread.start = unread.start.max(floor.manifest.saturating_add(1));
        }
        Entries { backup: backup.clone(), unread, singly_until: 0, reads: VecDeque::new(), ready }
    }

    /// After an error, it continues with the next manifest.
    pub(crate) async fn next(&mut self) -> Result<Option<Entry>> {
        while self.ready.is_empty() {
            while self.reads.len() < READS_AHEAD && !self.unread.is_empty() {
                let first = self.unread.start;
                let checkpoint = first.checked_next_multiple_of(self.backup.descriptor.checkpoint_interval);
                let last = checkpoint.filter(|it| *it < self.unread.end && first >= self.singly_until);
                let last = last.unwrap_or(first);
                self.reads.push_back((first..last + 1, self.backup.read(Name::Manifest(last))));
                self.unread.start = last + 1;
            }
            let Some((numbers, read)) = self.reads.pop_front() else { break };
            match read.await.and_then(|(manifest, _)| own_entries(manifest.entries, &numbers)) {
                Ok(entries) => self.ready = entries.into(),
                Err(error) if error.is_damage() && numbers.end - numbers.start > 1 => {
                    self.reads.clear();
                    (self.unread.start, self.singly_until) = (numbers.start, numbers.end);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(self.ready.pop_front())
    }
}

/// Returns the entries with these numbers, from the last of the manifests.
pub(crate) fn own_entries(mut entries: Vec<Entry>, numbers: &Range<u64>) -> Result<Vec<Entry>> {
    entries.retain(|entry| entry.number >= numbers.start);
    if !entries.iter().map(|entry| entry.number).eq(numbers.clone()) {
        return Err(Error::damaged(
            &Name::Manifest(numbers.end - 1).text(),
            "its entries have other numbers",
        ));
    }
    Ok(entries)
}

/// The data objects of the manifests up to a number, in the order in which their pieces were copied.
pub(crate) struct DataRefs {
    lists: Range<u64>,
    entries: Entries,
    ready: VecDeque<DataRef>,
}

impl DataRefs {
    pub(crate) fn before(backup: &Backup, end: u64) -> DataRefs {
        let lists = 0..backup.floor.as_ref().map_or(0, |(_, floor)| floor.lists);
        DataRefs { lists, entries: Entries::new(backup, 0..end), ready: VecDeque::new() }
    }

    /// After an error, it continues with the next list or manifest.
    pub(crate) async fn next(&mut self) -> Result<Option<DataRef>> {
        while self.ready.is_empty() {
            let backup = &self.entries.backup;
            if let Some(((number, floor), index)) = backup.floor.as_ref().zip(self.lists.next()) {
                self.ready = backup.read(Name::List(*number, floor.attempt, index)).await?.0;
            } else if let Some(entry) = self.entries.next().await? {
                self.ready = entry.data.into();
            } else {
                break;
            }
        }
        Ok(self.ready.pop_front())
    }
}

/// Runs a task for each data object, ahead of the caller.
pub(crate) struct Ahead<T> {
    refs: DataRefs,
    start: Box<dyn FnMut(DataRef) -> Task<Result<T>> + Send>,
    /// Whether a task reads the batches, and not only the directory.
    reads_batches: bool,
    running: VecDeque<(DataRef, Task<Result<T>>)>,
    end: u64,
    /// The size of the objects that were returned and of all, once the backup's observer has needed it.
    bytes: Option<(u64, u64)>,
}

impl<T: Send + 'static> Ahead<T> {
    pub(crate) fn new<F: Future<Output = Result<T>> + Send + 'static>(
        backup: &Backup,
        end: u64,
        reads_batches: bool,
        work: impl Fn(Backup, DataRef) -> F + Send + 'static,
    ) -> Ahead<T> {
        let (refs, backup) = (DataRefs::before(backup, end), backup.clone());
        let start = Box::new(move |data| Task::spawn(work(backup.clone(), data)));
        Ahead { refs, start, reads_batches, running: VecDeque::new(), end, bytes: None }
    }

    fn has_space(&self) -> bool {
        let bytes = self.running.iter().map(|(data, _)| u64::from(data.size) + u64::from(data.batch_bytes));
        self.running.len() < OBJECTS_AHEAD && (!self.reads_batches || bytes.sum::<u64>() < BYTES_AHEAD)
    }

    /// After an error, it continues with the next object.
    pub(crate) async fn next(&mut self) -> Result<Option<(DataRef, T)>> {
        while self.has_space()
            && let Some(data) = self.refs.next().await?
        {
            self.running.push_back((data.clone(), (self.start)(data)));
        }
        let Some((data, task)) = self.running.pop_front() else { return Ok(None) };
        let result = task.await;
        self.report(&data).await;
        Ok(Some((data, result?)))
    }

    /// Tells the backup's observer that this object is done.
    async fn report(&mut self, data: &DataRef) {
        let backup = &self.refs.entries.backup;
        let Some(observer) = &backup.observer else { return };
        if self.bytes.is_none() {
            let mut refs = DataRefs::before(backup, self.end);
            let mut total = 0;
            // The caller meets the same error.
            while let Ok(Some(data)) = refs.next().await {
                total += u64::from(data.size);
            }
            self.bytes = Some((0, total));
        }
        if let Some((done, total)) = &mut self.bytes {
            *done += u64::from(data.size);
            (observer.0)(*done, *total.max(done));
        }
    }
}

/// A set of data objects, as runs of consecutive IDs: the first of each, and its last sequence number.
#[derive(Debug, Default)]
pub(crate) struct DataSet {
    runs: BTreeMap<DataId, u64>,
    pub len: u64,
}

impl DataSet {
    pub(crate) fn insert(&mut self, id: DataId) {
        match self.runs.range_mut(..=id).next_back().filter(|(first, _)| first.origin == id.origin) {
            Some((_, last)) if *last >= id.sequence => return,
            Some((_, last)) if *last + 1 == id.sequence => *last = id.sequence,
            _ => _ = self.runs.insert(id, id.sequence),
        }
        self.len += 1;
    }

    pub(crate) fn contains(&self, id: DataId) -> bool {
        let run = self.runs.range(..=id).next_back();
        run.is_some_and(|(first, last)| first.origin == id.origin && id.sequence <= *last)
    }
}
