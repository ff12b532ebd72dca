//! Writes compacted segments as `.cleaned` files, which startup discards.

use std::io::IoSlice;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use ottla_base::ids::Offset;
use ottla_records::Entry;

use super::Compaction;
use super::pending::{Files, Synced};
use crate::config::LogConfig;
use crate::dir::LogDir;
use crate::error::Error;
use crate::index::{AbortedTxn, FileKind, SegmentFiles};
use crate::location::{Location, pin};
use crate::segment::Segment;

/// The suffix of files that are still being written.
pub(super) const UNFINISHED: &str = ".cleaned";

/// The output of one segment group: one segment, or more if it overflows. Files not moved into the log are
/// deleted on drop.
#[derive(Debug)]
pub(super) struct Output {
    dir: LogDir,
    path: PathBuf,
    /// Pinned during every use of the files, because the cache of open files reopens them by name.
    location: Location,
    config: Arc<LogConfig>,
    now_ms: i64,
    /// In offset order; the last is being written. Empty once moved into the log.
    pub(super) segments: Vec<Segment>,
    /// Batches that are counted in the last segment's size but not yet written.
    buffer: Vec<u8>,
    next_offset: Offset,
}

/// The write size.
const CHUNK: usize = 256 * 1024;

impl Output {
    pub(super) fn create(compaction: &Compaction, base: Offset) -> Result<Output, Error> {
        let mut output = Output {
            dir: compaction.dir.clone(),
            path: compaction.path.clone(),
            location: compaction.location.clone(),
            config: compaction.config.clone(),
            now_ms: compaction.now_ms,
            segments: Vec::new(),
            buffer: Vec::new(),
            next_offset: base,
        };
        pin(&compaction.location, &compaction.path).and_then(|_pinned| output.add_segment())?;
        Ok(output)
    }

    fn add_segment(&mut self) -> Result<(), Error> {
        let key = self.dir.handles().new_keys(4);
        let (dir, path, base) = (&self.dir, &*self.path, self.next_offset);
        let files = SegmentFiles { dir, path, base, key, suffix: UNFINISHED, swapped: 0 };
        // Register the segment first, so that a failure midway deletes the files already created.
        self.segments.push(Segment::unchecked(files, 0, self.now_ms));
        let made = Segment::create(files, self.now_ms)?;
        *self.segments.last_mut().expect("LOG-26: it was just pushed") = made;
        Ok(())
    }

    /// Bytes of all segments.
    pub(super) fn bytes(&self) -> u64 {
        self.segments.iter().map(|segment| u64::from(segment.size)).sum()
    }

    /// Returns the buffer to append the next batch to.
    pub(super) fn begin(&mut self) -> &mut Vec<u8> {
        &mut self.buffer
    }

    /// Indexes the batch that was appended to the buffer at `start`, and the transaction it aborts, if any.
    pub(super) fn end(&mut self, start: usize, aborted: Option<AbortedTxn>) -> Result<(), Error> {
        let entry = Entry::parse(&self.buffer[start..]).expect("LOG-27: the bytes just written form a batch");
        let (size, last_offset) = (entry.bytes().len(), entry.last_offset());
        let max_timestamp = entry.max_timestamp();
        let location = self.location.clone();
        let _pinned = pin(&location, &self.path)?;
        if !self.segments.last().is_some_and(|segment| segment.can_hold(size, last_offset)) {
            let rest = self.buffer.split_off(start);
            self.write()?;
            self.buffer = rest;
            self.add_segment()?;
        }
        let Output { dir, path, segments, config, .. } = self;
        let segment = segments.last_mut().expect("LOG-28: there is a segment to write to");
        let files = SegmentFiles { suffix: UNFINISHED, ..segment.files(dir, path) };
        segment.appended(files, config.index_interval_bytes, size as u32, last_offset, max_timestamp)?;
        if let Some(txn) = aborted {
            segment.aborted.push(files, &txn)?;
        }
        self.next_offset = last_offset + 1;
        if self.buffer.len() >= CHUNK { self.write() } else { Ok(()) }
    }

    fn write(&mut self) -> Result<(), Error> {
        let segment = self.segments.last().expect("LOG-28: there is a segment to write to");
        let files = SegmentFiles { suffix: UNFINISHED, ..segment.files(&self.dir, &self.path) };
        let position = u64::from(segment.size) - self.buffer.len() as u64;
        let written = files.file(FileKind::Log)?.write_at(&mut [IoSlice::new(&self.buffer)], position);
        self.dir.changed("write", &files.path_of(FileKind::Log), written)?;
        self.buffer.clear();
        Ok(())
    }

    /// Completes the files without syncing them. `modified_ms` is the modification time of the last source
    /// segment, which is preserved because records without timestamps age by it.
    pub(super) fn finish(&mut self, modified_ms: i64) -> Result<(), Error> {
        let location = self.location.clone();
        let _pinned = pin(&location, &self.path)?;
        self.write()?;
        self.buffer = Vec::new();
        let Output { dir, path, segments, .. } = self;
        for segment in segments.iter_mut() {
            let files = SegmentFiles { suffix: UNFINISHED, ..segment.files(dir, path) };
            segment.finish(files)?;
            if let Some(file) = files.file(FileKind::Log)?.as_std() {
                let modified =
                    SystemTime::UNIX_EPOCH + Duration::from_millis(modified_ms.max(0).unsigned_abs());
                // On failure the segment is only retained a little longer.
                let _ = file.set_modified(modified);
            }
        }
        Ok(())
    }

    /// Returns the files that need an fsync.
    pub(super) fn files(&self) -> Result<Files, Error> {
        let _pinned = pin(&self.location, &self.path)?;
        let each = self.segments.iter().filter(|segment| segment.size > 0).flat_map(|segment| {
            let files = SegmentFiles { suffix: UNFINISHED, ..segment.files(&self.dir, &self.path) };
            files_of(segment).map(move |kind| Ok((files.file(kind)?, files.path_of(kind))))
        });
        each.collect()
    }

    /// Marks the segments as durable, or reports the failed fsync.
    pub(super) fn mark_durable(&mut self, synced: Synced) -> Result<(), Error> {
        if let Err((path, error)) = synced {
            // The action is not "sync", so a full disk does not take the directory offline: nothing depends
            // on these files yet.
            return self.dir.changed("complete", &path, Err(error));
        }
        self.segments.iter_mut().for_each(|segment| segment.synced = true);
        Ok(())
    }
}

/// Returns the kinds of file that a segment has.
pub(super) fn files_of(segment: &Segment) -> impl Iterator<Item = FileKind> + use<> {
    let has_aborted = !segment.aborted.is_empty();
    FileKind::ALL.into_iter().filter(move |kind| *kind != FileKind::TxnIndex || has_aborted)
}

impl Drop for Output {
    fn drop(&mut self) {
        let location = self.location.read();
        for segment in &self.segments {
            segment.close(segment.files(&self.dir, &self.path));
            // The files of a deleted log go with its directory.
            let Some(path) = &*location else { continue };
            let files = SegmentFiles { suffix: UNFINISHED, ..segment.files(&self.dir, path) };
            for kind in FileKind::ALL {
                // If this fails, the next startup removes the file.
                let _ = self.dir.disk().remove(&files.path_of(kind));
            }
        }
    }
}
