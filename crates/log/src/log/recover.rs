//! Crash recovery: verifies batches and rebuilds indexes, leader epochs and producer state (Kafka:
//! `LogLoader.recoverLog`).

use ottla_base::ids::Offset;
use ottla_base::mutant;
use ottla_records::gaps;

use super::Log;
use super::damage::{InvalidBatch, end_by_crc, has_blank_sector};
use super::open::{LoadReport, OpenOptions, Repair};
use crate::dir::RemovalReason;
use crate::error::Error;
use crate::index::{FileKind, Index, OffsetEntry, SegmentFiles};
use crate::producers::Producers;
use crate::verify::{Bounds, Flaw, base_offset, is_stray};
use crate::walk::{Batches, Found};

impl Log {
    /// Loads the indexes of trusted segments and recovers the others. Returns the producer state at the log
    /// end if recovery computed it. `transaction_indexes` lists the base offsets that have a `.txnindex`
    /// file.
    pub(super) fn check_segments(
        &mut self,
        transaction_indexes: &[Offset],
        options: &OpenOptions,
        report: &mut LoadReport,
    ) -> Result<Option<Producers>, Error> {
        let trusted = match options.clean {
            true => self.segments.len(),
            false => self.segment_at(options.recovery_point),
        };
        let mut producers = None;
        let mut at = 0;
        while at < trusted {
            let segment = &mut self.segments[at];
            let files = segment.files(&self.dir, &self.path);
            let transactions = transaction_indexes.contains(&segment.base);
            let invalid = segment.load_indexes(files, transactions, !options.clean || at + 1 < trusted)?;
            let suspect = segment.damage.as_ref().map(|_| "the segment is damaged");
            // Timestamps need not rise, so a shortened time index can look complete. Retention would then delete new records.
            let has_lost_times = suspect.or(invalid).is_none()
                && match at + 1 == trusted && options.clean {
                    true => segment.has_unindexed_timestamp(files)?,
                    false => self.inventory.had_more_times(segment.base, segment.times.written()),
                };
            let short = has_lost_times.then_some("the time index has lost entries");
            if let Some(reason) = suspect.or(invalid).or(short).or_else(|| self.broken_seal(at)) {
                let file = files.path_of(FileKind::Log);
                report.repairs.push(Repair::RebuiltIndexes { file, reason });
                let recovered = self.rebuild_indexes(at, options, report)?;
                if at + 1 == self.segments.len() {
                    producers = Some(recovered);
                } else if !options.clean && self.segments[at].holes().is_empty() {
                    self.snapshot_before(at + 1, recovered)?;
                }
            }
            at += 1;
        }
        if options.clean || self.segments.is_empty() {
            return Ok(producers);
        }
        // Snapshots after the first unverified offset may describe records that were truncated before the
        // crash.
        let unverified = self.segments[at].base;
        self.remove_snapshots(|offset| offset > unverified)?;
        while at < self.segments.len() {
            let follows = match (&producers, at.checked_sub(1)) {
                (Some(recovered), _) => self.follows(at, recovered.end_offset, report)?,
                // The previous segment is below the recovery point, so a gap after it was left by compaction.
                (None, Some(previous)) => {
                    let previous = &self.segments[previous];
                    previous.next_offset(previous.files(&self.dir, &self.path))? <= unverified
                }
                (None, None) => true,
            };
            if !follows {
                let previous = &self.segments[at - 1];
                let files = previous.files(&self.dir, &self.path);
                let (end, base) = (previous.next_offset(files)?, self.segments[at].base);
                if !self.may_end_at(at - 1, end, options) {
                    let reason = format!("it ends at offset {end}, but the next segment starts at {base}");
                    return Err(files.corrupt(FileKind::Log, previous.size.into(), reason));
                }
                self.remove_segments_from(at, options.now_ms, report)?;
                break;
            }
            producers = producers.map(|recovered| self.snapshot_before(at, recovered)).transpose()?;
            let cuts = report.repairs.len();
            producers = Some(self.recover_segment(at, producers.take(), options, report)?);
            self.is_state_incomplete |= !self.segments[at].holes().is_empty();
            if self.is_state_incomplete {
                self.segments[at].is_index_partial = true;
                self.begin_rebuild(at)?;
            }
            at += 1;
            if report.repairs[cuts..].iter().any(|repair| matches!(repair, Repair::Truncated { .. })) {
                self.remove_segments_from(at, options.now_ms, report)?;
            }
        }
        Ok(producers)
    }

    /// Fails if the last batch, which follows a gap and ends at offset `end`, has moved up since a clean shutdown. That leaves the
    /// recovery point and the last snapshot at the log end offset.
    pub(super) fn check_closed_end(
        snapshots: &[Offset],
        (files, size): (SegmentFiles<'_>, u32),
        end: Offset,
        options: &OpenOptions,
    ) -> Result<(), Error> {
        if options.clean && end > options.recovery_point && snapshots.last() == Some(&options.recovery_point)
        {
            let reason = format!("it ends at offset {end} instead of {}", options.recovery_point);
            return Err(files.corrupt(FileKind::Log, size.into(), reason));
        }
        Ok(())
    }

    /// Rebuilds the indexes of a segment below the recovery point, and returns the producer state at its end.
    pub(super) fn rebuild_indexes(
        &mut self,
        at: usize,
        options: &OpenOptions,
        report: &mut LoadReport,
    ) -> Result<Producers, Error> {
        if at + 1 < self.segments.len() && self.segments[at].damage.is_none() {
            self.verify_segment(at)?;
        }
        self.begin_rebuild(at)?;
        let recovered = self.recover_segment(at, None, options, report)?;
        self.segments[at].is_index_partial = self.is_state_incomplete;
        // No flush would sync them.
        self.sync_indexes(at)?;
        self.dir.sync_dir(&self.path)?;
        self.end_rebuild(at).map(|()| recovered)
    }

    pub(super) fn sync_indexes(&self, at: usize) -> Result<(), Error> {
        let segment = &self.segments[at];
        let files = segment.files(&self.dir, &self.path);
        for kind in [FileKind::OffsetIndex, FileKind::TimeIndex, FileKind::TxnIndex] {
            if files.len(kind)?.is_some() {
                self.dir.changed("sync", &files.path_of(kind), files.file(kind)?.sync())?;
            }
        }
        Ok(())
    }

    /// Whether the segment at index `at` continues the one before it, which ends at `end` and may not have been durable.
    ///
    /// They overlap if a deleted segment has come back. There is a gap if the tail of the previous one was lost, or if the
    /// missing records were removed by compaction. The boundary file tells these two apart.
    fn follows(&mut self, at: usize, end: Offset, report: &mut LoadReport) -> Result<bool, Error> {
        let base = self.segments[at].base;
        let file = |log: &Log, at: usize| log.segments[at].files(&log.dir, &log.path).path_of(FileKind::Log);
        if end > base {
            return Ok(false);
        }
        if self.segments[at - 1].damage.is_some()
            || (self.config.compact && mutant::is("lost-tail-taken-for-gap"))
        {
            return Ok(true);
        }
        match self.boundary_at(base).map(|boundary| boundary.previous_end) {
            Some(Some(expected)) if expected != end => {
                report.repairs.push(Repair::LostTail { file: file(self, at - 1), end, expected });
                Ok(false)
            }
            Some(_) => Ok(true),
            None if end < base && self.config.compact => {
                report.repairs.push(Repair::UnverifiedGap { file: file(self, at), from: end });
                self.record_unverified_gap(base).map(|()| true)
            }
            None => Ok(end == base),
        }
    }

    /// Writes a producer snapshot at the base of the segment at index `at`, so that its recovery, or a later truncation, need
    /// not read the segment before it again. `producers` are those at the end of that one.
    fn snapshot_before(&mut self, at: usize, mut producers: Producers) -> Result<Producers, Error> {
        producers.end_offset = producers.end_offset.max(self.segments[at].base);
        self.producers = producers;
        self.write_snapshot_if_space()?;
        Ok(std::mem::take(&mut self.producers))
    }

    fn remove_segments_from(&mut self, at: usize, now_ms: i64, report: &mut LoadReport) -> Result<(), Error> {
        let to_delete = self.segments.split_off(at);
        for segment in &to_delete {
            let file = segment.files(&self.dir, &self.path).path_of(FileKind::Log);
            report.repairs.push(Repair::RemovedSegment { file });
        }
        if to_delete.is_empty() {
            return Ok(());
        }
        self.delete_segments(to_delete, RemovalReason::TornTail, now_ms)?;
        // Make the deletion durable. Otherwise another power loss could restore records of an older epoch
        // after newer ones.
        self.dir.sync_dir(&self.path)
    }

    /// Checks the batches of a durable segment before its indexes are rebuilt. A crash could otherwise leave incomplete
    /// indexes, which would hide the damage from the next start.
    fn verify_segment(&self, at: usize) -> Result<(), Error> {
        let files = self.segments[at].files(&self.dir, &self.path);
        let file = files.file(FileKind::Log)?;
        let (segment, next) = (&self.segments[at], self.segments[at + 1].base);
        let bounds = Bounds { base: segment.base, end: next, epochs: None };
        let mut batches = Batches::new(&files, &*file, 0..segment.size, bounds);
        while batches.next()?.is_some() {}
        let end = batches.previous().end;
        // A file that was cut between two batches looks compacted, but its index still names the lost ones.
        if let Some(index) = Index::<OffsetEntry>::load(files)?
            && let Some(last) = index.last(files)?
            && last.position >= segment.size.max(1)
            && (self.start.max(end)..next).contains(&(segment.base + i64::from(last.offset)))
        {
            let reason =
                format!("the file ends here, but its index has a batch at position {}", last.position);
            return Err(files.corrupt(FileKind::Log, segment.size.into(), reason));
        }
        Ok(())
    }

    /// Reads a whole segment, truncates it at the first invalid batch, and rebuilds its indexes. `before` is
    /// the producer state at its start, if known. Returns the producer state at its end.
    ///
    /// An invalid batch that is not a [torn tail](Log::is_torn_tail) is [`Error::Corrupt`].
    fn recover_segment(
        &mut self,
        at: usize,
        before: Option<Producers>,
        options: &OpenOptions,
        report: &mut LoadReport,
    ) -> Result<Producers, Error> {
        let recovered = self.rebuild_segment(at, before, options, report);
        if recovered.is_err() && self.dir.check().is_ok() {
            // The next attempt would trust the incomplete indexes, and not find the damage again.
            self.dir.remove_file(
                &self.segments[at].files(&self.dir, &self.path).path_of(FileKind::OffsetIndex),
            )?;
        }
        recovered
    }

    fn rebuild_segment(
        &mut self,
        at: usize,
        before: Option<Producers>,
        options: &OpenOptions,
        report: &mut LoadReport,
    ) -> Result<Producers, Error> {
        let base = self.segments[at].base;
        let mut producers = match before {
            Some(producers) => producers,
            None => self.producers_from_snapshot(base, options.now_ms, report)?,
        };
        // Between two segments of a compacted log there may be a gap.
        producers.end_offset = base;
        let is_last = at + 1 == self.segments.len();
        let files = self.segments[at].files(&self.dir, &self.path);
        if is_last && self.segments[at].recover_blank(files)? {
            report.segments_checked += 1;
            return Ok(producers);
        }
        let is_trusted = options.clean || at < self.segment_at(options.recovery_point);
        // A segment that is not trusted may overlap the next one, if that has come back after its deletion.
        let next_base = self.segments.get(at + 1).filter(|_| is_trusted).map(|next| next.base);
        let bounds = Bounds { base, end: next_base.unwrap_or(base.saturating_add(1 << 31)), epochs: None };
        let (mut replay, mut previous_epoch) = (self.begin_replay(producers), self.epoch_at(base - 1));
        let Log { dir, path, segments, epochs, config, is_state_incomplete, .. } = self;
        let segment = &mut segments[at];
        let files = segment.files(dir, path);
        let file = files.file(FileKind::Log)?;
        let end = u64::from(segment.size);
        let mut batches = Batches::new(&files, &*file, 0..segment.size, bounds);
        segment.start_recovery(files)?;
        let holes = segment.holes().to_vec();
        batches = batches.without(holes.iter().map(|hole| hole.bytes.clone()));
        let mut holes = holes.iter().peekable();
        let (mut invalid, mut last_gap) = (None, None);
        loop {
            let next = batches.next_or_flaw()?;
            let reached = next.as_ref().map_or(u32::MAX, |(position, _)| *position);
            while let Some(hole) = holes.next_if(|hole| hole.bytes.start <= reached) {
                segment.size = hole.bytes.end;
                *is_state_incomplete |= replay.may_miss_marker(hole.offsets.clone());
            }
            let (entry, next_epoch) = match next {
                None => break,
                Some((_, Found::Valid(entry, next_epoch))) => (entry, next_epoch),
                Some((position, Found::Flawed(flaw, bytes))) => {
                    let read_error = |source| files.read_error(FileKind::Log, source);
                    let mut altered_until =
                        end_by_crc(&*file, (position, end), replay.end()).map_err(read_error)?;
                    if let (None, Flaw::Invalid(_), Some(bytes)) = (altered_until, &flaw, bytes)
                        && !has_blank_sector(&*file, bytes, position, replay.end()).map_err(read_error)?
                    {
                        altered_until = Some(u64::from(position) + bytes.len() as u64);
                    }
                    invalid = Some(InvalidBatch { position, reason: flaw.to_string(), altered_until });
                    break;
                }
            };
            let (size, first) = (entry.bytes().len() as u32, base_offset(&entry));
            segment.appended(
                files,
                config.index_interval_bytes,
                size,
                entry.last_offset(),
                entry.max_timestamp(),
            )?;
            last_gap = Some(replay.end()).filter(|end| gaps::follows_gap(&entry, *end));
            // A damaged epoch must not change the leader epochs, by which a reader then finds it.
            let epoch =
                Some(entry.leader_epoch()).filter(|epoch| !is_stray(previous_epoch, *epoch, next_epoch));
            previous_epoch = epoch.or(previous_epoch);
            // A batch below the log start offset precedes all epochs, and would replace them. They would stay lost,
            // because the segments after a trusted one are not read.
            if let Some(epoch) = epoch
                && (is_last || !is_trusted || epochs.latest().is_none_or(|it| it.start_offset <= first))
            {
                // The log's first batch has no neighbour before it. If its epoch is too high, the log must still start there.
                let oldest =
                    epochs.entries().first().filter(|it| it.epoch > epoch && it.start_offset >= base);
                let start =
                    oldest.filter(|_| segment.size > size).map_or(first, |it| it.start_offset.min(first));
                epochs.found(epoch, start);
            }
            let mut pushed = Ok(());
            replay.apply_in_epoch(&entry, epoch, |aborted| pushed = segment.aborted.push(files, &aborted));
            pushed?;
        }
        let valid_end = replay.end();
        let mut producers = replay.finish(valid_end);
        if is_last && last_gap.is_some() {
            Log::check_closed_end(&self.snapshots, (files, segment.size), valid_end, options)?;
        }
        if !is_trusted && segment.size > 0 {
            let is_expected =
                config.compact || valid_end <= options.recovery_point || segment.damage.is_some();
            self.unverified_gap = last_gap.filter(|_| !is_expected);
        }
        let segment = &self.segments[at];
        report.segments_checked += 1;
        report.bytes_checked += u64::from(segment.size);
        producers.end_offset = segment.damage.as_ref().map_or(producers.end_offset, |damage| damage.end);
        let files = self.segments[at].files(&self.dir, &self.path);
        if let Some(invalid) = invalid {
            let is_torn_tail = self.segments[at].damage.is_none()
                && self.is_torn_tail((at, end), producers.end_offset, &invalid, options);
            let InvalidBatch { position, reason, .. } = invalid;
            if !is_torn_tail {
                return Err(files.corrupt(FileKind::Log, position.into(), reason));
            }
            let file = files.path_of(FileKind::Log);
            self.dir.report_removal(&file, Some(position.into()), RemovalReason::TornTail);
            files.truncate_log(position.into())?;
            let bytes = end - u64::from(position);
            report.repairs.push(Repair::Truncated { file, position: position.into(), bytes, reason });
        }
        match self.segments[at].finish(files) {
            // On a full disk the index entries stay in memory. The log can still be read, and its segments
            // deleted.
            Err(Error::DiskFull { .. }) => {}
            finished => finished?,
        }
        Ok(producers)
    }
}
