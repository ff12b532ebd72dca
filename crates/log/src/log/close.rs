//! Flushing and closing.

use ottla_base::ids::Offset;
use smallvec::SmallVec;

use super::{Log, OpenOptions};
use crate::dir::closed::{ClosedLog, ClosedSegment};
use crate::error::Error;
use crate::flush::{FlushFile, FlushWork, Flushed, Handle};
use crate::index::FileKind;
use crate::segment::Segment;

impl Log {
    /// Returns the number of offsets between the recovery point and the log end.
    pub fn unflushed(&self) -> i64 {
        self.end - self.recovery_point
    }

    pub(super) fn flush_messages_due(&self) -> bool {
        self.unflushed() >= self.config.flush_messages
    }

    /// Whether `flush.ms` requires a flush.
    pub fn flush_due(&self, now_ms: i64) -> bool {
        self.unflushed() > 0 && now_ms.saturating_sub(self.unflushed_since_ms) >= self.config.flush_ms
    }

    /// Prepares a flush up to the log end. Returns `None` if everything is already durable.
    ///
    /// Run the work without the log's lock, directly or through the directory's [`Flusher`](crate::Flusher),
    /// and pass the result to [`Log::flushed`].
    pub fn flush_work(&mut self) -> Result<Option<FlushWork>, Error> {
        self.flush_work_to(self.end, true)
    }

    /// Like [`Log::flush_work`], but only for rolled segments. Run it in the background after a roll.
    pub fn flush_work_for_rolled_segments(&mut self) -> Result<Option<FlushWork>, Error> {
        self.flush_work_to(self.active().base, false)
    }

    /// Whether a rolled segment is not durable yet, so that [`Log::flush_work_for_rolled_segments`] has work.
    #[inline]
    pub fn has_unflushed_segments(&self) -> bool {
        let [.., previous, active] = &self.segments[..] else { return false };
        self.recovery_point < active.base || (self.recovery_point == active.base && !previous.synced)
    }

    /// Has the next flush sync what a killed process may have left unsynced, apart from the segments.
    pub(super) fn inherit_unsynced(&mut self, options: &OpenOptions) {
        self.dir_changes += 1;
        self.flush_end = self.recovery_point;
        for offset in &self.snapshots {
            if *offset >= self.recovery_point && !self.unsynced_snapshots.contains(offset) {
                self.unsynced_snapshots.push(*offset);
            }
        }
        if options.recovery_point <= 0 {
            self.new_dir = true;
            self.topic_id_unsynced = self.topic_id.is_some();
        }
    }

    fn flush_work_to(&mut self, up_to: Offset, active: bool) -> Result<Option<FlushWork>, Error> {
        self.dir.check()?;
        self.epochs.cover(self.end);
        let epochs = self.epochs.unwritten();
        let names = self.dir_changes != self.dir_changes_synced || self.topic_id_unsynced;
        let first = self.segment_at(self.recovery_point);
        // A segment that was rolled exactly at the recovery point has durable records, but its indexes may
        // not be.
        let ends_there = self.segments[first].base == self.recovery_point;
        let before = first.checked_sub(1).filter(|before| ends_there && !self.segments[*before].synced);
        if up_to <= self.recovery_point
            && before.is_none()
            && !(active && (epochs.is_some() || names || self.new_dir))
        {
            return Ok(None);
        }
        let mut to_sync: SmallVec<[(FlushFile, Handle); 1]> = SmallVec::new();
        let mut segments = SmallVec::new();
        let last = self.segments.len() - 1;
        let looked_at = before.unwrap_or(first);
        for (at, segment) in self.segments.iter_mut().enumerate().skip(looked_at) {
            let files = segment.files(&self.dir, &self.path);
            // Write the index entries that a full disk left in memory.
            match at == last {
                true => segment.aborted.write(files)?,
                false if segment.synced => {}
                false => segment.write_indexes(files)?,
            }
        }
        for (at, segment) in self.segments.iter().enumerate().skip(looked_at) {
            let files = segment.files(&self.dir, &self.path);
            let kinds: &[FileKind] = match at == last {
                // Recovery rebuilds the active segment's offset and time indexes. Sync its transaction index
                // anyway: the segment may be rolled next and then trusted, and a missing entry would expose
                // aborted records.
                true if active && up_to > self.recovery_point => &[FileKind::Log, FileKind::TxnIndex],
                true => &[],
                false if segment.synced => &[],
                false => &FileKind::ALL,
            };
            for kind in kinds {
                if *kind == FileKind::TxnIndex && !segment.aborted.needs_sync() {
                    continue;
                }
                let handle = match segment.swapped {
                    0 => files.cached(*kind).map_or(Handle::Closed, Handle::Cached),
                    _ => Handle::Held(files.file(*kind)?),
                };
                to_sync.push((FlushFile::Segment(segment.base, *kind), handle));
            }
            if at < last && !segment.synced {
                segments.push(segment.base);
            }
        }
        if self.topic_id_unsynced {
            to_sync.push((FlushFile::PartitionMetadata, Handle::Closed));
        }
        to_sync.extend(
            self.unsynced_snapshots.iter().map(|offset| (FlushFile::Snapshot(*offset), Handle::Closed)),
        );
        if active {
            self.flush_end = up_to;
        }
        Ok(Some(FlushWork {
            location: self.share_location(),
            dir: self.dir.clone(),
            path: self.path.clone(),
            flushed: Flushed {
                up_to,
                segments,
                last_snapshot: self
                    .unsynced_snapshots
                    .iter()
                    .copied()
                    .filter(|offset| *offset <= up_to)
                    .max(),
                epochs,
                names: self.dir_changes,
                truncations: self.truncations,
            },
            files: to_sync,
            epochs: self.epochs.replacement(),
            names,
            new_dir: self.new_dir,
            is_background: !active,
        }))
    }

    /// Applies the result of a flush and returns the new recovery point. A flush prepared before a truncation
    /// is ignored.
    pub fn flushed(&mut self, flushed: &Flushed, now_ms: i64) -> Offset {
        // The truncated offsets may have been rewritten since, and the new records are not durable.
        if flushed.truncations != self.truncations {
            return self.recovery_point;
        }
        for segment in &mut self.segments {
            segment.synced |= flushed.segments.contains(&segment.base);
        }
        self.unsynced_snapshots.retain(|offset| Some(*offset) > flushed.last_snapshot);
        if flushed.up_to > self.recovery_point {
            self.recovery_point = flushed.up_to;
            self.unflushed_since_ms = now_ms;
        }
        if let Some(version) = flushed.epochs {
            self.epochs.set_written(version);
        }
        self.dir_changes_synced = flushed.names;
        self.topic_id_unsynced = false;
        self.new_dir = false;
        if !flushed.segments.is_empty() {
            // A failure takes the directory offline, which the next call reports.
            let _ = self.update_inventory();
        }
        self.recovery_point
    }

    /// Flushes the whole log on this thread and returns the recovery point.
    pub fn flush(&mut self, now_ms: i64) -> Result<Offset, Error> {
        let Some(work) = self.flush_work()? else { return Ok(self.recovery_point) };
        let flushed = work.run()?;
        Ok(self.flushed(&flushed, now_ms))
    }

    /// Closes the log so that [`Log::open`] can skip recovery: completes the indexes, and writes a producer
    /// snapshot and the leader epoch checkpoint.
    ///
    /// Does not sync the segments. They become durable with
    /// [`LogDir::mark_clean_shutdown`](crate::LogDir::mark_clean_shutdown), or with an earlier
    /// [`Log::flush`].
    pub fn close(mut self) -> Result<(), Error> {
        self.complete_files()?;
        self.prune_boundaries(self.recovery_point)?;
        self.write_epochs()
    }

    /// Durably writes the leader epoch checkpoint if it is out of date.
    pub(super) fn write_epochs(&mut self) -> Result<(), Error> {
        self.epochs.cover(self.end);
        if let Some(replacement) = self.epochs.replacement() {
            let disk = self.dir.disk();
            let written = replacement.write(&**disk, &self.path).and_then(|()| disk.sync_dir(&self.path));
            self.dir.changed("write", &self.path.join(crate::epochs::FILE), written)?;
            self.epochs.set_written(replacement.version);
        }
        Ok(())
    }

    /// Like [`Log::close`], but leaves all fsyncs to
    /// [`LogDir::mark_clean_shutdown`](crate::LogDir::mark_clean_shutdown), which syncs all logs together.
    /// Until then the log must not be reopened as clean.
    ///
    /// Returns a summary for [`LogDir::write_closed_logs`](crate::LogDir::write_closed_logs), or `None` if
    /// the next startup must load the log from its files.
    pub fn close_at_shutdown(mut self) -> Result<Option<ClosedLog>, Error> {
        self.complete_files()?;
        self.prune_boundaries(self.recovery_point)?;
        // Drop epochs without records. Saving them would write thousands of small files with entries that
        // loading discards.
        self.epochs.truncate_end(self.end, self.segments[0].base);
        if self.epochs.is_unwritten_before(self.end) {
            self.epochs.cancel_replacements();
            self.dir.replace_at_shutdown(self.path.join(crate::epochs::FILE), &self.epochs.encode())?;
        }
        let name = self.path.file_name().and_then(|name| name.to_str());
        let is_plain = |segment: &Segment| segment.aborted.is_empty() && segment.swapped == 0;
        let name = name.filter(|_| !self.lacks_remote_epochs());
        let is_listed =
            !self.inventory.is_kept || self.full_inventory().eq(self.inventory.listings.iter().copied());
        let has_markers =
            !self.boundaries.is_empty() || !self.seals.is_empty() || !is_listed || self.is_damaged();
        let Some(name) = name
            .filter(|_| self.segments.iter().all(is_plain) && !has_markers && self.stored_end() == self.end)
        else {
            return Ok(None);
        };
        let segment = |segment: &Segment| ClosedSegment {
            base: segment.base,
            size: segment.size,
            offsets: segment.offsets.len(),
            times: segment.times.len(),
        };
        Ok(Some(ClosedLog {
            name: name.to_owned(),
            topic_id: self.topic_id,
            end: self.end,
            segments: self.segments.iter().map(segment).collect(),
            snapshots: self.snapshots.clone(),
            epochs: self.epochs.saved().to_vec(),
        }))
    }

    fn complete_files(&mut self) -> Result<(), Error> {
        self.dir.check()?;
        // If the disk is still full, the next startup finishes the renames.
        self.retry_swap_renames()?;
        let Log { dir, path, segments, .. } = self;
        for segment in segments.iter_mut() {
            segment.write_indexes(segment.files(dir, path))?;
        }
        if let Some(active) = segments.last_mut() {
            active.finish(active.files(dir, path))?;
        }
        self.update_seals()?;
        // The inventory lists only durable segments. The flush after a roll has usually made them so.
        if self.inventory.is_kept && self.recovery_point < self.active().base {
            self.flush(self.unflushed_since_ms)?;
        }
        self.update_inventory()?;
        self.write_snapshot()
    }
}

impl Drop for Log {
    /// Closes the files without flushing. Unwritten state is left to recovery, as after a crash.
    fn drop(&mut self) {
        for segment in &self.segments {
            segment.close(segment.files(&self.dir, &self.path));
            self.dir.windows().forget(segment.key);
        }
    }
}
