//! The file `ottla-committed`, which remembers the high watermark across a restart.
//!
//! Raft does not need it. It lets a node tell a leader of another history, which lacks committed records, from its own leader, which
//! lacks only uncommitted ones. Its first line is synced, so that some committed record is known after any power loss. The second is
//! overwritten without an fsync, so it may be older than the log, newer, or invalid.

use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::Arc;

use ottla_base::ids::Offset;
use ottla_log::fs::{Disk, DiskFile, OpenMode};
use ottla_raft::{EpochEnd, LogView};
use ottla_records::crc::crc32c;

use crate::files;

pub(crate) const FILE_NAME: &str = "ottla-committed";
const LINE_BYTES: usize = 41;

/// Returns a line of the file, which always has the same length.
fn text(EpochEnd { epoch, end_offset }: EpochEnd) -> String {
    let fields = format!("{end_offset:020} {epoch:010}");
    format!("{fields} {:08x}\n", crc32c(fields.as_bytes()))
}

/// Returns the offset below which `log` is known to be committed.
pub(crate) fn read(disk: &dyn Disk, directory: &Path, log: &LogView) -> Offset {
    let parse = |line: &[u8]| {
        let mut fields = str::from_utf8(line).ok()?.split(' ');
        let stored =
            EpochEnd { end_offset: fields.next()?.parse().ok()?, epoch: fields.next()?.parse().ok()? };
        // The log may have lost its end. Its records of that epoch are from the same leader, so they precede the committed one.
        let end = log.end_of_epoch(stored.epoch).end_offset.min(stored.end_offset);
        (text(stored).as_bytes() == line && log.epoch_before(end) == Some(stored.epoch)).then_some(end)
    };
    let bytes = files::read(disk, &directory.join(FILE_NAME)).ok().flatten().unwrap_or_default();
    bytes.chunks(LINE_BYTES).take(2).filter_map(parse).max().unwrap_or(0)
}

/// The open file.
#[derive(Debug)]
pub(crate) struct CommittedFile {
    file: Option<Arc<dyn DiskFile>>,
    /// Whether the next write is that of the first line. A broker flushes its log only before that one.
    pub(crate) is_new: bool,
}

impl CommittedFile {
    /// `committed` is what the node knows from its files.
    pub(crate) fn new(committed: Offset) -> CommittedFile {
        CommittedFile { file: None, is_new: committed == 0 }
    }

    /// Stores the high watermark, with the epoch of the record before it.
    pub(crate) fn write(&mut self, disk: &dyn Disk, directory: &Path, end: EpochEnd) -> io::Result<()> {
        let file = match self.file.take() {
            Some(file) => file,
            None => disk.open(&directory.join(FILE_NAME), OpenMode::Create)?,
        };
        let position = if self.is_new { 0 } else { LINE_BYTES as u64 };
        file.write_at(&mut [IoSlice::new(text(end).as_bytes())], position)?;
        if self.is_new {
            file.sync()?;
            disk.sync_dir(directory)?;
        }
        *self = CommittedFile { file: Some(file), is_new: false };
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use ottla_log::fs::SimDisk;

    use super::*;

    #[test]
    fn only_what_the_log_has_in_the_stored_epoch_counts() {
        let (disk, directory) = (SimDisk::new(), Path::new("/"));
        let log = LogView::new(0, 30, vec![(1, 0), (3, 10), (5, 20)], []);
        assert_eq!(read(&disk, directory, &log), 0);
        let mut file = CommittedFile::new(0);
        for (epoch, end_offset, committed) in
            [(1, 2, 2), (5, 25, 25), (5, 99, 30), (3, 28, 20), (4, 22, 2), (6, 99, 2)]
        {
            file.write(&disk, directory, EpochEnd { epoch, end_offset }).unwrap();
            assert_eq!(read(&disk, directory, &log), committed, "{epoch}, {end_offset}");
        }
        let changed = text(EpochEnd { epoch: 5, end_offset: 21 }).replacen("21", "29", 1);
        files::replace(&disk, &directory.join(FILE_NAME), changed.as_bytes()).unwrap();
        assert_eq!(read(&disk, directory, &log), 0);
    }
}
