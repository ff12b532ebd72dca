//! Which part of a log may be compacted, and whether it is worth it.

use ottla_records::ids::Offset;
use ottla_records::mutant;

use super::{
    Aborted, Compaction, CompactionCounts, CompactionRules, LastOfProducer, Log, OffsetMap, Outdated, Source,
    Stretches, Transactions, Waiting,
};
use crate::error::Error;

/// How much of a log is not compacted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Dirtiness {
    /// Bytes of segments that are compacted.
    pub clean_bytes: u64,
    /// Bytes of those that are not and may be.
    pub dirty_bytes: u64,
    /// By how much the oldest record that is not compacted has passed `max.compaction.lag.ms`.
    pub overdue_ms: i64,
}

impl Dirtiness {
    /// The share of what is not compacted, 0 to 1.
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
    /// The offset below which the log was compacted; from there on all records are as they came.
    pub fn first_dirty(&self) -> Offset {
        // What was deleted or cut off since it was noted is of no meaning.
        if (self.start..=self.end).contains(&self.first_dirty) { self.first_dirty } else { self.start }
    }

    /// Tells a log that was opened what the `cleaner-offset-checkpoint` says of it. What it says of records that are not
    /// there does not count for those that take their place later.
    pub fn set_first_dirty(&mut self, offset: Offset) {
        self.first_dirty = if offset <= self.end { offset } else { self.start };
    }

    /// Tells a log that it agrees with the one of its partition's leader up to its end.
    ///
    /// After an unclean stop that is not certain: a power cut may bring back what was cut off behind the recovery point, and
    /// the checkpoint of the high watermark knows nothing of it. Until then these records are not compacted: older ones would
    /// go for them that are all there is once they are cut off again.
    pub fn confirm(&mut self) {
        self.unconfirmed = Offset::MAX;
        // A failure takes the directory offline, which the next call reports.
        let _ = self.accept_gaps();
    }

    /// How much there is to compact.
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

    /// By how much the first batches of some segments have passed `max.compaction.lag.ms`; 0 if none has.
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
            let first = segment.first_timestamp(segment.place(dir, path))?;
            if first > 0 {
                overdue = overdue.max(now_ms.saturating_sub(rules.max_lag_ms).saturating_sub(first));
            }
        }
        Ok(overdue)
    }

    /// The first segment from `dirty` on that must be left alone: it is written to, holds what is not replicated or a
    /// transaction that is not decided, or records that are too young.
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
        let end = self.segment_at(decided.min(self.unconfirmed)).min(self.segments.len() - 1).max(dirty);
        if rules.min_lag_ms <= 0 {
            return Ok(end);
        }
        let Log { dir, path, segments, .. } = self;
        for (at, segment) in segments.iter_mut().enumerate().take(end).skip(dirty) {
            if segment.age_timestamp(segment.place(dir, path))? > now_ms.saturating_sub(rules.min_lag_ms) {
                return Ok(at);
            }
        }
        Ok(end)
    }

    /// Completes the segment that is written to where compaction waits for it and no append may come: records in it
    /// have passed `max.compaction.lag.ms`, or it has outgrown the rest of a log that is to stay small. Returns whether
    /// it did.
    pub fn complete_for_compaction(&mut self, rules: &CompactionRules, now_ms: i64) -> Result<bool, Error> {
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

    /// Begins a compaction; `None` if there is nothing to compact.
    ///
    /// Only what is durable is compacted: an older record must not go for a newer one that a power cut takes along.
    /// So flush completed segments first ([`Log::flush_work_of_completed`]).
    ///
    /// Fails with [`Error::DiskFull`] where an earlier one still waits for room.
    pub fn begin_compaction(
        &mut self,
        rules: &CompactionRules,
        now_ms: i64,
    ) -> Result<Option<Compaction>, Error> {
        self.dir.check()?;
        if !self.finish_names()? {
            return Err(Error::DiskFull { path: self.path.clone() });
        }
        let first_dirty = self.first_dirty();
        let dirty = self.segment_at(first_dirty);
        let end = self.first_uncleanable(dirty, rules, now_ms)?.min(self.segment_at(self.recovery_point));
        if end <= dirty {
            return Ok(None);
        }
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
            config: self.config.clone(),
            now_ms,
            delete_retention_ms: rules.delete_retention_ms,
            sources: sources.collect(),
            dirty,
            first_dirty,
            high_watermark: self.high_watermark,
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
            stretches: Stretches::default(),
            covered: None,
            reading: 0,
            next: 0,
            transactions: Transactions::default(),
            waiting: Waiting::default(),
            counts: CompactionCounts::default(),
        }))
    }

    /// Whether what a compaction has still to read is there as it was when that began: it was neither cut nor deleted.
    pub fn has_sources_of(&self, compaction: &Compaction) -> bool {
        let left = &compaction.sources[compaction.reading..];
        let is_there = |source: &Source| self.segments.iter().any(|segment| segment.key == source.key);
        compaction.truncations == self.truncations && left.iter().all(is_there)
    }

    /// Takes in that a compaction is done. Returns the [first dirty offset](Log::first_dirty), which is to be written to
    /// the `cleaner-offset-checkpoint`.
    pub fn end_compaction(&mut self, compaction: &Compaction) -> Offset {
        if let Some(covered) = compaction.covered.filter(|_| compaction.truncations == self.truncations) {
            self.first_dirty = self.first_dirty().max(covered + 1);
        }
        self.first_dirty()
    }
}
