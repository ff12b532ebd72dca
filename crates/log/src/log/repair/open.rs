//! Opens a log with holes, where [`Log::open`] would fail or not notice them.

use std::path::Path;

use ottla_base::ids::Offset;
use ottla_base::mutant;

use super::scan::{Medium, Scan};
use super::segment_named_in;
use crate::dir::{ClosedLogs, LogDir, PartitionDir};
use crate::error::Error;
use crate::fs::OpenMode;
use crate::holes::SegmentDamage;
use crate::index::FileKind;
use crate::log::inventory::{Listed, Listing};
use crate::log::leftovers::Names;
use crate::log::open::Kind;
use crate::log::{LoadReport, Log, OpenOptions};
use crate::verify::Bounds;

impl Log {
    /// Opens the log of a replica, which may be [damaged](Log::is_damaged). Otherwise this is like [`Log::open_tiered`], and the
    /// log [keeps an inventory](Log::keep_inventory).
    ///
    /// The records up to `options.recovery_point` must exist, so the caller lowers that checkpoint before it truncates the log.
    /// `is_topic_tiered` means that the first local offset cannot be derived from the log start offset.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if too much is lost to tell which batches are missing, such as the leader epochs and a segment.
    pub fn open_repairable(
        dir: &LogDir,
        partition: &PartitionDir,
        options: &OpenOptions,
        mut closed: Option<&ClosedLogs>,
        is_topic_tiered: bool,
    ) -> Result<(Log, LoadReport), Error> {
        let kind = Kind::Repairable { is_topic_tiered };
        let mut suspects = Vec::new();
        loop {
            let error = match Log::open_with(dir, partition, options, closed.take(), kind) {
                Err(error) if !mutant::is("damaged-log-opened-as-new") => error,
                opened => return opened,
            };
            // Any step of recovery may stop at a segment. The next attempt then begins by finding its holes.
            let path = dir.partition_path(partition);
            let Some(base) = segment_named_in(&error, &path).filter(|base| !suspects.contains(base)) else {
                return Err(error);
            };
            suspects.push(base);
            dir.open_file(
                &path.join(Listing { base, state: Listed::Damaged }.file_name()),
                OpenMode::Replace,
            )?;
        }
    }

    /// Loads the inventory, and creates an empty file for each listed segment that is missing. Returns the recovery point.
    pub(in crate::log) fn load_inventory(
        &mut self,
        names: &mut Names,
        options: &OpenOptions,
    ) -> Result<Offset, Error> {
        self.inventory.listings = names.listings.iter().copied().collect();
        if !self.inventory.is_kept {
            if self.unlist(|_| true)? {
                self.dir.sync_dir(&self.path)?;
            }
            return Ok(options.recovery_point);
        }
        let mut recovery_point = options.recovery_point;
        for listing in &names.listings {
            if let Err(at) = names.logs.binary_search(&listing.base) {
                self.dir.open_file(&log_file(&self.path, listing.base), OpenMode::Create)?;
                names.logs.insert(at, listing.base);
                names.orphans.retain(|(base, _)| *base != listing.base);
            }
            // The checkpoint is written only once a minute.
            if let (Listed::Durable { end, .. }, false) = (listing.state, options.is_recovery_point_lost()) {
                recovery_point = recovery_point.max(end);
            }
        }
        self.recovery_point = recovery_point.max(0);
        Ok(recovery_point)
    }

    /// Finds the holes of the segments that are listed as damaged, or with another size.
    pub(in crate::log) fn scan_suspects(&mut self, options: &OpenOptions) -> Result<(), Error> {
        for at in 0..self.segments.len() {
            let (base, size) = (self.segments[at].base, self.segments[at].size);
            let has = |state| self.inventory.listings.contains(&Listing { base, state });
            let (is_replacing, expected) = (has(Listed::Replacing), self.inventory.size_of(base));
            if !is_replacing && !has(Listed::Damaged) && expected.is_none_or(|expected| expected == size) {
                continue;
            }
            if at + 1 == self.segments.len() && !self.roll_damaged_tail(options)? {
                break;
            }
            let next = self.segments[at + 1].base;
            let mut damage = self.find_holes(at, next, expected, next <= options.recovery_point)?;
            if is_replacing {
                damage = SegmentDamage::whole(base..next, size, "its replacement was interrupted".to_owned());
                self.is_state_incomplete = true;
            }
            self.segments[at].damage = Some(Box::new(damage));
        }
        // The last segment is about to grow.
        let active = self.segments.last().map(|segment| segment.base);
        if self.unlist(|listing| Some(listing.base) == active)? {
            self.dir.sync_dir(&self.path)?;
        }
        Ok(())
    }

    /// Scans the segment at index `at`, whose batches are before offset `end`, and whose file should have `expected` bytes.
    fn find_holes(
        &self,
        at: usize,
        end: Offset,
        expected: Option<u32>,
        has_all_epochs: bool,
    ) -> Result<SegmentDamage, Error> {
        let segment = &self.segments[at];
        let path = segment.files(&self.dir, &self.path).path_of(FileKind::Log);
        let file = self.dir.open_file(&path, OpenMode::Read)?;
        let bounds = Bounds { base: segment.base, end, epochs: has_all_epochs.then(|| self.epochs()) };
        let mut scan = Scan::new(file, path, segment.size, bounds, Medium::Cache);
        while scan.step(|_| ())? {}
        Ok(scan.into_damage(expected))
    }

    /// Adds a segment after a damaged last one, at the highest offset that is known to have been reached. Returns false if that
    /// segment should have no batches.
    fn roll_damaged_tail(&mut self, options: &OpenOptions) -> Result<bool, Error> {
        let (at, base, size) = (self.segments.len() - 1, self.active().base, self.active().size);
        // A segment's offsets are within 2^31 of its base.
        let damage = self.find_holes(at, base.saturating_add(1 << 31), None, false)?;
        let tail = damage.holes.last().filter(|hole| hole.bytes.end == size);
        let valid_end = tail.map_or(damage.end, |hole| hole.offsets.start);
        // A clean shutdown leaves a snapshot at the log end offset.
        let closed_end = self.snapshots.last().copied().filter(|_| options.clean).unwrap_or(0);
        let known_end = options.recovery_point.max(closed_end);
        let is_end_known = !options.is_recovery_point_lost() && (known_end > 0 || !options.clean);
        if !is_end_known && known_end <= valid_end && tail.is_some_and(|hole| !hole.bytes.is_empty()) {
            let reason = format!("it is damaged after offset {valid_end}, and its recovery point is lost");
            return Err(Error::corrupt(&self.path, 0, reason));
        }
        // An offset that is not covered by a CRC must not move the end of a log that was closed.
        let end = if options.clean && is_end_known { known_end } else { known_end.max(valid_end) };
        if end <= base {
            return Ok(false);
        }
        self.list(Listing { base, state: Listed::Damaged })?;
        let segment = self.new_segment(end, options.now_ms)?;
        self.segments.push(segment);
        self.dir.sync_dir(&self.path).map(|()| true)
    }

    /// Fails with the name of the missing segment if the batches end at `end`, below the recovery point.
    pub(in crate::log) fn check_for_missing_end(
        &self,
        end: Option<Offset>,
        names: &Names,
        options: &OpenOptions,
        is_topic_tiered: bool,
    ) -> Result<(), Error> {
        let first_orphan = names.orphans.iter().map(|(base, _)| *base).min();
        let first_epoch = self.epochs().first().filter(|_| !is_topic_tiered);
        let end = end.or(first_orphan).or(first_epoch.map(|first| first.start_offset.max(self.start)));
        match end.filter(|end| self.start.max(*end) < options.recovery_point) {
            Some(end) => {
                let reason = format!("the records up to offset {} were durable", options.recovery_point);
                Err(Error::corrupt(&log_file(&self.path, end), 0, reason))
            }
            None => Ok(()),
        }
    }

    /// Runs after recovery: lists the segments that have holes as damaged, and no others.
    pub(in crate::log) fn settle_suspects(&mut self) -> Result<(), Error> {
        for segment in &mut self.segments {
            segment.damage.take_if(|damage| damage.holes.is_empty());
        }
        self.note_holes();
        let damaged = self.damaged_bases();
        self.update_inventory()?;
        self.unlist(|listing| !listing.is_durable() && !damaged.contains(&listing.base))?;
        damaged.into_iter().try_for_each(|base| self.list(Listing { base, state: Listed::Damaged }))
    }
}

fn log_file(partition: &Path, base: Offset) -> std::path::PathBuf {
    partition.join(format!("{base:020}.log"))
}
