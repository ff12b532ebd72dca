//! Selects the cleanable range of a log and decides whether to compact it (Kafka: `LogCleanerManager`).

use std::sync::Arc;

use ottla_base::ids::Offset;
use ottla_base::mutant;

use super::{
    Aborted, Compaction, CompactionCounts, CompactionRules, LastOfProducer, Log, OffsetMap, Outdated,
    PendingSegments, SkipRanges, Source, Transactions,
};
use crate::error::Error;

/// The clean and dirty sizes of a log (Kafka: `LogToClean`).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Dirtiness {
    /// The size of the segments that are already compacted.
    pub clean_bytes: u64,
    /// The size of the dirty segments that are eligible for compaction.
    pub dirty_bytes: u64,
    /// How far the oldest dirty record is past `max.compaction.lag.ms`, or 0.
    pub overdue_ms: i64,
}

impl Dirtiness {
    /// Returns the dirty ratio, from 0 to 1.
    pub fn ratio(&self) -> f64 {
        match self.clean_bytes + self.dirty_bytes {
            0 => 0.0,
            all => self.dirty_bytes as f64 / all as f64,
        }
    }

    /// Whether the log should be compacted.
    pub fn is_due(&self, rules: &CompactionRules) -> bool {
        self.dirty_bytes > 0 && (self.overdue_ms > 0 || self.ratio() > rules.min_dirty_ratio)
    }
}

impl Log {
    /// Returns the first dirty offset. Records from there on have never been compacted.
    pub fn first_dirty(&self) -> Offset {
        // Ignore a value that retention or truncation has put out of range.
        if (self.start..=self.end).contains(&self.first_dirty) { self.first_dirty } else { self.start }
    }

    /// Sets the first dirty offset from `cleaner-offset-checkpoint`, after opening the log. A value past the
    /// log end is discarded, so that it cannot apply to records appended later.
    pub fn set_first_dirty(&mut self, offset: Offset) {
        self.first_dirty = if offset <= self.end { offset } else { self.start };
    }

    /// Declares that the log matches the partition leader's up to its end, which makes all of it eligible for
    /// compaction.
    ///
    /// After an unclean shutdown that is not certain: a power loss can restore truncated records above the
    /// recovery point, and the high watermark checkpoint does not reflect that. Until this call those records
    /// are not compacted. Otherwise they could supersede older values and then be truncated again, losing the
    /// key.
    pub fn confirm(&mut self) {
        self.unconfirmed = Offset::MAX;
        // A failure takes the directory offline, which the next call reports.
        let _ = self.accept_gaps();
    }

    /// Returns false while a log that was recovered after a crash waits for [`Log::confirm`].
    #[inline]
    pub fn is_confirmed(&self) -> bool {
        self.unconfirmed == Offset::MAX
    }

    /// Returns whether the log belongs to a follower that may have missed expired tombstones, because it has not been in sync since
    /// it was created or lost records. The log only keeps this flag, in memory.
    pub fn is_partial_copy(&self) -> bool {
        self.is_partial_copy
    }

    /// Sets [`Log::is_partial_copy`].
    pub fn set_partial_copy(&mut self, is_partial: bool) {
        self.is_partial_copy = is_partial;
    }

    /// Returns the clean and dirty sizes, for deciding whether to compact.
    pub fn dirtiness(&mut self, rules: &CompactionRules, now_ms: i64) -> Result<Dirtiness, Error> {
        let dirty = self.segment_at(self.first_dirty());
        let end = self.first_uncleanable(dirty, rules, now_ms)?;
        let bytes = |segments: &[super::super::Segment]| segments.iter().map(|s| u64::from(s.size)).sum();
        Ok(Dirtiness {
            clean_bytes: bytes(&self.segments[..dirty]),
            dirty_bytes: bytes(&self.segments[dirty..end]),
            overdue_ms: self.overdue_ms(dirty, self.segments.len() - 1, rules, now_ms)?,
        })
    }

    /// Returns how far the first batches of segments `from..to` are past `max.compaction.lag.ms`, or 0.
    fn overdue_ms(
        &mut self,
        from: usize,
        to: usize,
        rules: &CompactionRules,
        now_ms: i64,
    ) -> Result<i64, Error> {
        let mut overdue = 0;
        if rules.max_lag_ms == i64::MAX {
            return Ok(overdue);
        }
        let Log { dir, path, segments, .. } = self;
        for segment in &mut segments[from..to] {
            let first = segment.first_timestamp(segment.files(dir, path))?;
            if first > 0 {
                overdue = overdue.max(now_ms.saturating_sub(rules.max_lag_ms).saturating_sub(first));
            }
        }
        Ok(overdue)
    }

    /// Returns the index of the first uncleanable segment from `dirty` on: the active one, or one with
    /// unreplicated or unconfirmed records, an open transaction, or records within `min.compaction.lag.ms`.
    fn first_uncleanable(
        &mut self,
        dirty: usize,
        rules: &CompactionRules,
        now_ms: i64,
    ) -> Result<usize, Error> {
        let decided = match mutant::is("undecided-compacted") {
            true => self.high_watermark,
            false => self.last_stable_offset(),
        };
        let decided = decided.min(self.cleanable_end(dirty, now_ms)?).min(self.floor);
        let end = self.segment_at(decided.min(self.unconfirmed)).min(self.segments.len() - 1).max(dirty);
        if rules.min_lag_ms <= 0 {
            return Ok(end);
        }
        let Log { dir, path, segments, .. } = self;
        for (at, segment) in segments.iter_mut().enumerate().take(end).skip(dirty) {
            if segment.age_timestamp(segment.files(dir, path))? > now_ms.saturating_sub(rules.min_lag_ms) {
                return Ok(at);
            }
        }
        Ok(end)
    }

    /// Rolls the active segment so that it can be compacted even if no more appends arrive. Does so if its
    /// records are past `max.compaction.lag.ms`, or if [`CompactionRules::complete_at_bytes`] applies.
    /// Returns whether it rolled.
    pub fn roll_for_compaction(&mut self, rules: &CompactionRules, now_ms: i64) -> Result<bool, Error> {
        let (active, size) = (self.segments.len() - 1, self.active().size);
        if size == 0 {
            return Ok(false);
        }
        let outgrown = rules.complete_at_bytes.is_some_and(|least| {
            let dirty = self.segment_at(self.first_dirty());
            let clean: u64 = self.segments[..dirty].iter().map(|segment| u64::from(segment.size)).sum();
            let all = self.size();
            size >= least && (all - clean) as f64 / all as f64 > rules.min_dirty_ratio
        });
        if outgrown || self.overdue_ms(active, active + 1, rules, now_ms)? > 0 {
            return self.roll(now_ms);
        }
        Ok(false)
    }

    /// Starts a compaction. Returns `None` if there is nothing to compact. Run at most one per log at a time.
    ///
    /// Only durable segments are compacted, so that a record is never discarded for a newer one that a power
    /// loss could remove. Flush rolled segments first ([`Log::flush_work_for_rolled_segments`]).
    ///
    /// # Errors
    /// [`Error::DiskFull`] if the `.swap` files of an earlier compaction still cannot be renamed.
    pub fn begin_compaction(
        &mut self,
        rules: &CompactionRules,
        now_ms: i64,
    ) -> Result<Option<Compaction>, Error> {
        self.dir.check()?;
        if !self.retry_swap_renames()? {
            return Err(Error::DiskFull { path: self.path.clone() });
        }
        let first_dirty = self.first_dirty();
        let dirty = self.segment_at(first_dirty);
        let end = self.first_uncleanable(dirty, rules, now_ms)?.min(self.segment_at(self.recovery_point));
        if end <= dirty {
            return Ok(None);
        }
        let location = self.share_location();
        let ends = self.segments[1..].iter().map(|next| next.base);
        let sources = self.segments[..end].iter().zip(ends).map(|(segment, end)| Source {
            base: segment.base,
            key: segment.key,
            size: segment.size,
            end,
            index_bytes: [u64::from(segment.offsets.len()) * 8, u64::from(segment.times.len()) * 12],
        });
        let aborted = self.segments.iter().filter(|segment| !segment.aborted.is_empty());
        let producers = self.producers.iter().map(|(id, entry)| {
            let data = entry.batches().last().map(|batch| batch.last_offset);
            (id, LastOfProducer { epoch: entry.epoch, data })
        });
        Ok(Some(Compaction {
            dir: self.dir.clone(),
            path: self.path.clone(),
            location,
            config: self.config.clone(),
            epochs: self.epochs().to_vec(),
            now_ms,
            delete_retention_ms: rules.delete_retention_ms,
            keeps_expired: false,
            has_kept_expired: false.into(),
            sources: sources.collect(),
            dirty,
            first_dirty,
            reachable_ends: [self.high_watermark, self.recovery_point],
            producers: producers.collect(),
            aborted: aborted
                .map(|segment| Aborted {
                    base: segment.base,
                    key: segment.key,
                    index: segment.aborted.clone(),
                })
                .collect(),
            truncations: self.truncations,
            map: OffsetMap::default(),
            outdated: Outdated::default(),
            skip_ranges: SkipRanges::default(),
            covered: None,
            reading: 0,
            next: 0,
            transactions: Transactions::default(),
            pending: PendingSegments::default(),
            counts: CompactionCounts::default(),
        }))
    }

    /// Whether the segments that `compaction` has yet to read are unchanged: not truncated, deleted or moved.
    pub fn has_sources_of(&self, compaction: &Compaction) -> bool {
        let left = &compaction.sources[compaction.reading..];
        let exists = |source: &Source| self.segments.iter().any(|segment| segment.key == source.key);
        self.is_unchanged_for(compaction) && compaction.path == self.path && left.iter().all(exists)
    }

    /// Whether this log began `compaction`, and has not been truncated since.
    fn is_unchanged_for(&self, compaction: &Compaction) -> bool {
        compaction.truncations == self.truncations
            && self.location.as_ref().is_some_and(|location| Arc::ptr_eq(location, &compaction.location))
    }

    /// Completes a compaction after [`CompactionStep::Done`](super::CompactionStep::Done). Returns the new
    /// [first dirty offset](Log::first_dirty), which the caller must write to `cleaner-offset-checkpoint`.
    pub fn end_compaction(&mut self, compaction: &Compaction) -> Offset {
        if let Some(covered) = compaction.covered.filter(|_| self.is_unchanged_for(compaction)) {
            self.first_dirty = self.first_dirty().max(covered + 1);
        }
        self.first_dirty()
    }
}
