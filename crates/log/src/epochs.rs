//! The leader epoch cache: the start offset of each epoch (Kafka: `LeaderEpochFileCache`; KIP-101, KIP-279).
//!
//! It is saved to `leader-epoch-checkpoint` when the log is flushed or closed, not at every election.
//! Recovery rebuilds the entries after the recovery point from the epochs in the batches.

use std::io;
use std::path::Path;
use std::sync::Arc;

use ottla_base::ids::{LeaderEpoch, Offset};
use parking_lot::Mutex;

use crate::dir::{decode_pairs, encode_pairs};
use crate::error::Error;
use crate::fs::{Disk, read_file, replace_file_unsynced_name};

pub(crate) const FILE: &str = "leader-epoch-checkpoint";

/// An epoch and the offset of its first record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct EpochEntry {
    /// The epoch.
    pub epoch: LeaderEpoch,
    /// The epoch's first offset, or the log start offset if its first records were deleted.
    pub start_offset: Offset,
}

/// Returns the epoch of the record at `offset`, unless that precedes the first entry.
#[inline]
pub(crate) fn epoch_at(entries: &[EpochEntry], offset: Offset) -> Option<LeaderEpoch> {
    let begun = entries.partition_point(|entry| entry.start_offset <= offset);
    begun.checked_sub(1).map(|at| entries[at].epoch)
}

/// The epochs of a log, ascending in both fields.
#[derive(Debug)]
pub(crate) struct Epochs {
    entries: Vec<EpochEntry>,
    /// Whether the epochs of the first records are unknown. The file is then kept empty, like a lost one, because its first
    /// entry would be taken for the log start offset.
    is_partial: bool,
    /// The file's entry while there is no other: it records the start offset of a log whose records are all deleted.
    deleted_end: Option<EpochEntry>,
    /// Counts changes.
    version: u32,
    /// The version that is in the file.
    written: u32,
    /// The version that last added or removed an epoch at the end.
    reassigned: u32,
    /// Entries that start before this offset match the file.
    changed_from: Offset,
    /// Shared with [`Replacement::last`]. Created with the first replacement.
    last: Option<Arc<Mutex<u32>>>,
}

/// New content for the checkpoint file. The log writes the file under its lock and a flush writes it without,
/// so two writes can race.
#[derive(Debug)]
pub(crate) struct Replacement {
    pub(crate) version: u32,
    content: Vec<u8>,
    /// The newest version written. Locked while the file is being replaced.
    last: Arc<Mutex<u32>>,
}

impl Replacement {
    /// Replaces the file in `dir` unless a newer version was written. The caller must sync the directory.
    pub(crate) fn write(&self, disk: &dyn Disk, dir: &Path) -> io::Result<()> {
        let mut last = self.last.lock();
        if self.version >= *last {
            replace_file_unsynced_name(disk, &dir.join(FILE), &self.content)?;
            *last = self.version;
        }
        Ok(())
    }
}

impl Default for Epochs {
    fn default() -> Epochs {
        Epochs {
            entries: Vec::new(),
            is_partial: false,
            deleted_end: None,
            version: 0,
            written: 0,
            reassigned: 0,
            changed_from: Offset::MAX,
            last: None,
        }
    }
}

impl Epochs {
    /// Reads the file in a partition's directory. Entries that contradict later ones are dropped.
    pub(crate) fn load(disk: &dyn Disk, dir: &Path) -> Result<Epochs, Error> {
        let path = dir.join(FILE);
        let bytes = read_file(disk, &path).map_err(|source| Error::io("read", &path, source))?;
        let Some(bytes) = bytes.filter(|bytes| !bytes.is_empty()) else {
            return Ok(Epochs { is_partial: true, ..Epochs::default() });
        };
        let pairs = decode_pairs(&bytes).map_err(|(at, reason)| Error::corrupt(&path, at, reason))?;
        let mut epochs = Epochs::default();
        for (epoch, start_offset) in pairs {
            if epoch < 0 || start_offset < 0 {
                return Err(Error::corrupt(&path, 0, format!("invalid entry {epoch} {start_offset}")));
            }
            epochs.assign(epoch, start_offset);
        }
        epochs.set_written(epochs.version);
        Ok(epochs)
    }

    /// Creates the cache from entries that match the file before `end`, the log end offset. From there on the file may have
    /// epochs without records, which must not claim the next ones.
    pub(crate) fn in_file(entries: Vec<EpochEntry>, end: Offset) -> Epochs {
        Epochs { entries, changed_from: end, ..Epochs::default() }
    }

    /// Makes a write due if the log, which ends at `end`, has grown beyond the part that is known to match the file.
    pub(crate) fn cover(&mut self, end: Offset) {
        if self.unwritten().is_none() && self.is_unwritten_before(end) {
            self.version += 1;
        }
    }

    /// The file's content.
    pub(crate) fn encode(&self) -> Vec<u8> {
        if self.is_partial {
            return Vec::new();
        }
        encode_pairs(self.saved().iter().map(|entry| (entry.epoch, entry.start_offset)))
    }

    /// The entries that belong in the file.
    pub(crate) fn saved(&self) -> &[EpochEntry] {
        if self.entries.is_empty() { self.deleted_end.as_slice() } else { &self.entries }
    }

    #[inline]
    pub(crate) fn is_partial(&self) -> bool {
        self.is_partial
    }

    pub(crate) fn set_partial(&mut self, is_partial: bool) {
        if std::mem::replace(&mut self.is_partial, is_partial) != is_partial && !self.entries.is_empty() {
            self.changed(Offset::MIN);
        }
    }

    /// Empties the cache of a log that restarts at `offset`. Above 0 the file must be written, because its absence would
    /// suggest earlier records.
    pub(crate) fn restart_at(&mut self, offset: Offset) {
        self.clear();
        self.is_partial = false;
        if offset > 0 {
            self.changed(Offset::MIN);
        }
    }

    /// Returns the current version if it has not been written.
    pub(crate) fn unwritten(&self) -> Option<u32> {
        (self.version != self.written).then_some(self.version)
    }

    /// Notes that the file holds this version.
    pub(crate) fn set_written(&mut self, version: u32) {
        self.written = self.written.max(version);
        if version == self.version {
            self.changed_from = Offset::MAX;
        }
    }

    /// Whether the file is out of date for epochs that start before `end`. Later epochs have no records and
    /// are dropped when the log is opened.
    pub(crate) fn is_unwritten_before(&self, end: Offset) -> bool {
        self.changed_from < end
    }

    /// Whether the file may end with an earlier epoch than the cache.
    pub(crate) fn is_latest_unwritten(&self) -> bool {
        self.written < self.reassigned && self.latest().is_some_and(|latest| latest.epoch > 0)
    }

    /// Marks the entries from `offset` on as differing from the file. `Offset::MIN` stands for a change of the log's start.
    fn changed(&mut self, offset: Offset) {
        self.version += 1;
        if offset != Offset::MIN {
            self.reassigned = self.version;
        }
        self.changed_from = self.changed_from.min(offset);
    }

    /// Returns new content for the file, if it is out of date.
    pub(crate) fn replacement(&mut self) -> Option<Replacement> {
        let version = self.unwritten()?;
        Some(Replacement { version, content: self.encode(), last: self.last.get_or_insert_default().clone() })
    }

    /// Keeps pending flushes from writing the file: the caller writes it in another way.
    pub(crate) fn cancel_replacements(&mut self) {
        if let Some(last) = &self.last {
            *last.lock() = u32::MAX;
        }
    }

    pub(crate) fn entries(&self) -> &[EpochEntry] {
        &self.entries
    }

    pub(crate) fn latest(&self) -> Option<EpochEntry> {
        self.entries.last().copied()
    }

    /// Records that `epoch` starts at `start_offset`, unless it is already the latest epoch and started
    /// earlier. Drops entries that are not lower in both fields: their records were never written or are
    /// being overwritten.
    #[inline]
    pub(crate) fn assign(&mut self, epoch: LeaderEpoch, start_offset: Offset) {
        let needed =
            self.latest().is_none_or(|latest| latest.epoch != epoch || start_offset < latest.start_offset);
        if !needed || epoch < 0 {
            return;
        }
        while self.latest().is_some_and(|latest| latest.epoch >= epoch || latest.start_offset >= start_offset)
        {
            let dropped = self.entries.pop().map_or(start_offset, |entry| entry.start_offset);
            self.changed_from = self.changed_from.min(dropped);
        }
        self.entries.push(EpochEntry { epoch, start_offset });
        self.changed(start_offset);
    }

    /// Reconciles the entries with a batch found during recovery. The file may predate a truncation, and the
    /// appends after it, made shortly before a crash. Entries for later offsets stay until a batch
    /// contradicts them.
    pub(crate) fn found(&mut self, epoch: LeaderEpoch, offset: Offset) {
        if epoch < 0 {
            return;
        }
        let begun = self.entries.partition_point(|entry| entry.start_offset <= offset);
        let older = self.entries[..begun].partition_point(|entry| entry.epoch <= epoch);
        let known = older.checked_sub(1).is_some_and(|last| self.entries[last].epoch == epoch);
        if known && older == begun {
            return;
        }
        let dropped = self.entries.get(older).map_or(offset, |entry| entry.start_offset);
        self.entries.truncate(older);
        if !known {
            self.entries.pop_if(|entry| entry.start_offset == offset);
            self.entries.push(EpochEntry { epoch, start_offset: offset });
        }
        self.changed(dropped.min(offset));
    }

    /// Drops epochs that begin at `end_offset` or later. `first_base` is the base offset of the log's first segment.
    ///
    /// If no epoch remains but the segments still have deleted batches, the file keeps one entry at `end_offset`. Without
    /// it, the loss of the log start offset checkpoint would bring them back.
    pub(crate) fn truncate_end(&mut self, end_offset: Offset, first_base: Offset) {
        let first =
            self.saved().first().copied().filter(|it| it.start_offset >= end_offset && !self.is_partial);
        self.deleted_end =
            first.filter(|_| first_base < end_offset).map(|it| EpochEntry { start_offset: end_offset, ..it });
        if first.is_some_and(|it| it.start_offset > end_offset) {
            self.changed(Offset::MIN);
        }
        let keep = self.entries.partition_point(|entry| entry.start_offset < end_offset);
        if keep < self.entries.len() {
            self.changed(self.entries[keep].start_offset);
        }
        self.entries.truncate(keep);
    }

    /// Drops epochs that end at or before `start_offset`, and moves the start of the epoch that contains it
    /// up to it.
    pub(crate) fn truncate_start(&mut self, start_offset: Offset) {
        let begun = self.entries.partition_point(|entry| entry.start_offset <= start_offset);
        if begun == 0 || (begun == 1 && self.entries[0].start_offset == start_offset) {
            return;
        }
        self.entries.drain(..begun - 1);
        self.entries[0].start_offset = start_offset;
        self.changed(Offset::MIN);
    }

    /// Drops all entries, and has the file written again even if none is added.
    pub(crate) fn forget_file(&mut self) {
        self.entries.clear();
        self.deleted_end = None;
        self.changed(Offset::MIN);
    }

    pub(crate) fn clear(&mut self) {
        if !self.saved().is_empty() {
            self.forget_file();
        }
    }

    /// Returns the largest epoch not above `epoch`, and its end offset. For an epoch older than all entries,
    /// returns that epoch and the first entry's start offset.
    pub(crate) fn end_of(&self, epoch: LeaderEpoch, log_end: Offset) -> Option<(LeaderEpoch, Offset)> {
        let latest = self.latest()?;
        if epoch < 0 {
            return None;
        }
        if latest.epoch == epoch {
            return Some((epoch, log_end));
        }
        let next = self.entries.partition_point(|entry| entry.epoch <= epoch);
        let end = self.entries.get(next)?.start_offset;
        let floor = next.checked_sub(1).map_or(epoch, |at| self.entries[at].epoch);
        Some((floor, end))
    }

    /// The epoch of the record at `offset`.
    pub(crate) fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        epoch_at(&self.entries, offset)
    }

    /// Returns the entries that decide the epochs of `offsets`.
    pub(crate) fn covering(&self, offsets: std::ops::Range<Offset>) -> &[EpochEntry] {
        let begun = self.entries.partition_point(|entry| entry.start_offset <= offsets.start);
        let later = self.entries[begun..].partition_point(|entry| entry.start_offset < offsets.end);
        &self.entries[begun.saturating_sub(1)..begun + later]
    }

    /// Releases unused memory.
    pub(crate) fn shrink(&mut self) {
        self.entries.shrink_to_fit();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::SimDisk;

    fn epochs(entries: &[(LeaderEpoch, Offset)]) -> Epochs {
        let mut epochs = Epochs::default();
        entries.iter().for_each(|(epoch, start)| epochs.assign(*epoch, *start));
        epochs
    }

    fn pairs(epochs: &Epochs) -> Vec<(LeaderEpoch, Offset)> {
        epochs.entries().iter().map(|entry| (entry.epoch, entry.start_offset)).collect()
    }

    #[test]
    fn only_a_new_epoch_after_the_first_makes_the_latest_unwritten() {
        let mut e = epochs(&[(0, 0)]);
        assert!(!e.is_latest_unwritten());
        e.assign(1, 10);
        assert!(e.is_latest_unwritten());
        e.set_written(e.version);
        e.truncate_start(15);
        assert!(e.unwritten().is_some() && !e.is_latest_unwritten());
    }

    #[test]
    fn new_epoch_drops_conflicting_entries() {
        let mut e = epochs(&[(1, 0), (1, 5), (2, 10), (5, 30)]);
        assert_eq!(pairs(&e), [(1, 0), (2, 10), (5, 30)]);
        e.assign(5, 20);
        assert_eq!(pairs(&e), [(1, 0), (2, 10), (5, 20)], "an epoch may turn out to begin earlier");
        e.assign(6, 10);
        assert_eq!(pairs(&e), [(1, 0), (6, 10)], "epochs 2 and 5 had no records");
        e.assign(3, 50);
        assert_eq!(pairs(&e), [(1, 0), (3, 50)]);
        e.assign(-1, 60);
        assert_eq!(pairs(&e), [(1, 0), (3, 50)], "a batch without an epoch begins none");
    }

    #[test]
    fn end_offsets_of_epochs() {
        let e = epochs(&[(2, 10), (4, 20), (7, 35)]);
        let cases = [(7, Some((7, 50))), (4, Some((4, 35))), (5, Some((4, 35))), (2, Some((2, 20)))];
        for (epoch, expected) in cases {
            assert_eq!(e.end_of(epoch, 50), expected, "{epoch}");
        }
        assert_eq!(e.end_of(1, 50), Some((1, 10)), "older than all");
        assert_eq!(e.end_of(8, 50), None, "newer than all");
        assert_eq!(e.end_of(-1, 50), None);
        assert_eq!(Epochs::default().end_of(0, 0), None);
        let at: Vec<_> = [9, 10, 19, 20, 99].into_iter().map(|offset| e.epoch_at(offset)).collect();
        assert_eq!(at, [None, Some(2), Some(2), Some(4), Some(7)]);
    }

    #[test]
    fn epochs_are_truncated_at_both_ends() {
        let mut e = epochs(&[(2, 10), (4, 20), (7, 35)]);
        e.truncate_start(5);
        assert_eq!(pairs(&e), [(2, 10), (4, 20), (7, 35)]);
        e.truncate_start(20);
        assert_eq!(pairs(&e), [(4, 20), (7, 35)]);
        e.truncate_start(25);
        assert_eq!(pairs(&e), [(4, 25), (7, 35)]);
        e.truncate_end(36, 0);
        assert_eq!(pairs(&e), [(4, 25), (7, 35)]);
        e.truncate_end(35, 0);
        assert_eq!(pairs(&e), [(4, 25)]);
    }

    #[test]
    fn checkpoint_format_matches_kafka() {
        let disk = SimDisk::new();
        let dir = Path::new("/");
        assert_eq!(pairs(&Epochs::load(&disk, dir).unwrap()), []);
        let mut e = epochs(&[(0, 0), (3, 17)]);
        e.replacement().expect("it is new").write(&disk, dir).unwrap();
        assert_eq!(read_file(&disk, &dir.join(FILE)).unwrap().unwrap(), b"0\n2\n0 0\n3 17\n");
        let loaded = Epochs::load(&disk, dir).unwrap();
        assert_eq!(pairs(&loaded), [(0, 0), (3, 17)]);
        assert_eq!(loaded.unwritten(), None);
    }

    #[test]
    fn batches_override_a_stale_checkpoint() {
        let file = || epochs(&[(1, 0), (2, 41), (4, 60)]);
        let after = |epoch, offset| {
            let mut epochs = file();
            epochs.found(epoch, offset);
            pairs(&epochs)
        };
        assert_eq!(after(2, 50), [(1, 0), (2, 41), (4, 60)]);
        assert_eq!(after(1, 41), [(1, 0)], "epoch 2 was cut off and older records took its place");
        assert_eq!(
            after(3, 45),
            [(1, 0), (2, 41), (3, 45)],
            "checkpoint entries for later offsets are stale too"
        );
        assert_eq!(after(5, 41), [(1, 0), (5, 41)], "epoch 2 was cut off and newer records took its place");
        assert_eq!(after(-1, 41), [(1, 0), (2, 41), (4, 60)], "a batch of before there were epochs");
        let unwritten = file();
        let mut same = file();
        same.found(4, 99);
        assert_eq!(same.unwritten(), unwritten.unwritten());
    }
}
