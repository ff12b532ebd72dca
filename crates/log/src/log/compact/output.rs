//! Segments that are being written, under names that a start does not take for the log's.

use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use ottla_records::Entry;
use ottla_records::ids::Offset;

use super::waiting::{Files, Synced};
use crate::config::LogConfig;
use crate::dir::LogDir;
use crate::error::Error;
use crate::index::{AbortedTxn, FileKind, SegmentFiles};
use crate::segment::Segment;

/// What the names end with until all is written.
pub(super) const UNFINISHED: &str = ".cleaned";

/// One segment, or several if one cannot hold it all. What was not taken is removed when it is dropped.
#[derive(Debug)]
pub(super) struct Output {
    dir: LogDir,
    path: PathBuf,
    config: Arc<LogConfig>,
    now_ms: i64,
    /// Ascending; the last one is written to. Empty once they were taken.
    pub(super) segments: Vec<Segment>,
    /// Batches that the last segment counts already and that are not in its file yet.
    buffer: Vec<u8>,
    next_offset: Offset,
}

/// Bytes that are written at once.
const CHUNK: usize = 256 * 1024;

impl Output {
    pub(super) fn create(
        dir: &LogDir,
        path: &Path,
        base: Offset,
        config: &Arc<LogConfig>,
        now_ms: i64,
    ) -> Result<Output, Error> {
        let mut output = Output {
            dir: dir.clone(),
            path: path.to_owned(),
            config: config.clone(),
            now_ms,
            segments: Vec::new(),
            buffer: Vec::new(),
            next_offset: base,
        };
        output.add_segment()?;
        Ok(output)
    }

    fn add_segment(&mut self) -> Result<(), Error> {
        let key = self.dir.handles().new_keys(4);
        let (dir, path, base) = (&self.dir, &*self.path, self.next_offset);
        let place = SegmentFiles { dir, path, base, key, suffix: UNFINISHED, swapped: 0 };
        // Before its files are made: if that fails, those that were made are removed.
        self.segments.push(Segment::unchecked(place, 0, self.now_ms));
        let made = Segment::create(place, self.now_ms)?;
        *self.segments.last_mut().expect("LOG-26: it was just pushed") = made;
        Ok(())
    }

    /// Bytes of all segments.
    pub(super) fn bytes(&self) -> u64 {
        self.segments.iter().map(|segment| u64::from(segment.size)).sum()
    }

    /// Where the next batch is to be appended.
    pub(super) fn begin(&mut self) -> &mut Vec<u8> {
        &mut self.buffer
    }

    /// Takes in the batch that was appended at `start`; and the transaction that it says is aborted.
    pub(super) fn end(&mut self, start: usize, aborted: Option<AbortedTxn>) -> Result<(), Error> {
        let entry = Entry::parse(&self.buffer[start..]).expect("LOG-27: what was just written is a batch");
        let (size, last_offset) = (entry.bytes().len(), entry.last_offset());
        let max_timestamp = entry.max_timestamp();
        if !self.segments.last().is_some_and(|segment| segment.has_room(size, last_offset)) {
            let rest = self.buffer.split_off(start);
            self.write()?;
            self.buffer = rest;
            self.add_segment()?;
        }
        let Output { dir, path, segments, config, .. } = self;
        let segment = segments.last_mut().expect("LOG-28: there is a segment to write to");
        let place = SegmentFiles { suffix: UNFINISHED, ..segment.place(dir, path) };
        segment.appended(place, config.index_interval_bytes, size as u32, last_offset, max_timestamp)?;
        if let Some(txn) = aborted {
            segment.aborted.push(place, &txn)?;
        }
        self.next_offset = last_offset + 1;
        if self.buffer.len() >= CHUNK { self.write() } else { Ok(()) }
    }

    fn write(&mut self) -> Result<(), Error> {
        let segment = self.segments.last().expect("LOG-28: there is a segment to write to");
        let place = SegmentFiles { suffix: UNFINISHED, ..segment.place(&self.dir, &self.path) };
        let position = u64::from(segment.size) - self.buffer.len() as u64;
        let written = place.file(FileKind::Log)?.write_at(&mut [IoSlice::new(&self.buffer)], position);
        self.dir.changed("write", &place.path_of(FileKind::Log), written)?;
        self.buffer.clear();
        Ok(())
    }

    /// Completes the files, which are not durable yet. `modified_ms` is when the last of those that they replace was
    /// written: some records have no other age.
    pub(super) fn finish(&mut self, modified_ms: i64) -> Result<(), Error> {
        self.write()?;
        self.buffer = Vec::new();
        let Output { dir, path, segments, .. } = self;
        for segment in segments.iter_mut() {
            let place = SegmentFiles { suffix: UNFINISHED, ..segment.place(dir, path) };
            segment.finish(place)?;
            if let Some(file) = place.file(FileKind::Log)?.as_std() {
                let modified =
                    SystemTime::UNIX_EPOCH + Duration::from_millis(modified_ms.max(0).unsigned_abs());
                // A segment that looks younger than it is stays a little longer: no reason to fail.
                let _ = file.set_modified(modified);
            }
        }
        Ok(())
    }

    /// All files that hold anything, to make them durable.
    pub(super) fn files(&self) -> Result<Files, Error> {
        let each = self.segments.iter().filter(|segment| segment.size > 0).flat_map(|segment| {
            let place = SegmentFiles { suffix: UNFINISHED, ..segment.place(&self.dir, &self.path) };
            files_of(segment).map(move |kind| Ok((place.file(kind)?, place.path_of(kind))))
        });
        each.collect()
    }

    /// Notes that they are durable, or which is not.
    pub(super) fn take_for_durable(&mut self, synced: Synced) -> Result<(), Error> {
        if let Err((path, error)) = synced {
            // A disk that turns out to be full only now has lost nothing that anybody has.
            return self.dir.changed("complete", &path, Err(error));
        }
        self.segments.iter_mut().for_each(|segment| segment.synced = true);
        Ok(())
    }
}

/// The files that a segment has.
pub(super) fn files_of(segment: &Segment) -> impl Iterator<Item = FileKind> + use<> {
    let has_aborted = !segment.aborted.is_empty();
    FileKind::ALL.into_iter().filter(move |kind| *kind != FileKind::TxnIndex || has_aborted)
}

impl Drop for Output {
    fn drop(&mut self) {
        for segment in &self.segments {
            let place = SegmentFiles { suffix: UNFINISHED, ..segment.place(&self.dir, &self.path) };
            for kind in FileKind::ALL {
                place.close(kind);
                // If it cannot be removed now, the next start does it.
                let _ = self.dir.disk().remove(&place.path_of(kind));
            }
        }
    }
}
