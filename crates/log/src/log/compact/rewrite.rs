//! The second pass: rewrites segments without their superseded records (Kafka: `Cleaner.cleanInto`).

use std::ops::Range;
use std::sync::atomic::Ordering;

use ottla_base::ids::Offset;
use ottla_base::mutant;
use ottla_records::builder::empty_batch;
use ottla_records::compact::DeleteHorizon;
use ottla_records::{Batch, Entry, EntryError, FilterResult, Record};

use super::output::Output;
use super::transactions::{Marker, Transactions};
use super::{
    Compaction, CompactionCounts, CompactionThrottle, Compactor, HELD_BYTES, OffsetMap, Outdated, Rewritten,
    Source,
};
use crate::error::Error;
use crate::index::FileKind;
use crate::walk::Batches;

/// Decides which records to retain (Kafka: `Cleaner.shouldRetainRecord`).
struct RetainPolicy<'a> {
    map: &'a OffsetMap,
    outdated: &'a Outdated,
    /// The last offset covered by the map.
    covered: Offset,
    counts: &'a mut CompactionCounts,
}

impl RetainPolicy<'_> {
    fn keeps(&mut self, record: &Record<'_>, tombstones: bool) -> bool {
        self.counts.records_read += 1;
        let keeps = match record.key {
            _ if record.offset > self.covered => true,
            // A record without a key predates the compact policy. Nothing can supersede it, so keep it.
            None => {
                self.counts.records_without_key += 1;
                true
            }
            Some(key) => {
                let is_newest = || match self.outdated.get(record.offset) {
                    Some(outdated) => !outdated,
                    None => self.map.get(key).is_none_or(|newest| record.offset >= newest),
                };
                (tombstones || record.value.is_some()) && is_newest()
            }
        };
        self.counts.records_kept += u64::from(keeps);
        keeps
    }
}

/// The result of rewriting a group of segments.
pub(super) enum Outcome {
    Rewritten(Rewritten),
    /// The group is a single segment that would not change.
    Unchanged,
    /// The throttling callback aborted the compaction.
    Stopped,
}

/// The destination of retained batches.
enum Sink<'a> {
    Output(&'a mut Output),
    /// A dry run that only compares each batch with the original.
    Probe(Vec<u8>),
}

/// The result of filtering one segment.
enum FilterOutcome {
    Complete(CompactionCounts),
    /// The dry run found a batch that would change.
    WouldChange,
    Stopped,
}

impl Compaction {
    /// Rewrites a group of segments, into one if they fit.
    pub(super) fn rewrite(
        &mut self,
        group: Range<usize>,
        covered: Offset,
        compactor: &mut Compactor,
        throttle: CompactionThrottle<'_>,
    ) -> Result<Outcome, Error> {
        let sources = self.sources[group].to_vec();
        if let [source] = &sources[..]
            && self.may_stay(source)
        {
            let (mut transactions, probe) = (self.transactions.clone(), Sink::Probe(Vec::new()));
            match self.filter_source(source, covered, &mut transactions, probe, compactor, throttle)? {
                FilterOutcome::Complete(counts) => {
                    (self.transactions, self.counts) = (transactions, counts);
                    self.counts.bytes_written += u64::from(source.size);
                    return Ok(Outcome::Unchanged);
                }
                FilterOutcome::WouldChange => {}
                FilterOutcome::Stopped => return Ok(Outcome::Stopped),
            }
        }
        let base = sources.first().expect("LOG-25: a group has a segment").base;
        let mut output = Output::create(self, base)?;
        let mut transactions = std::mem::take(&mut self.transactions);
        let mut modified_ms = 0;
        for source in &sources {
            modified_ms = self.modified_ms(source)?.unwrap_or(self.now_ms);
            let sink = Sink::Output(&mut output);
            match self.filter_source(source, covered, &mut transactions, sink, compactor, throttle)? {
                FilterOutcome::Complete(counts) => self.counts = counts,
                FilterOutcome::WouldChange | FilterOutcome::Stopped => return Ok(Outcome::Stopped),
            }
        }
        self.transactions = transactions;
        output.finish(modified_ms)?;
        self.counts.bytes_written += output.bytes();
        let sources = sources.iter().map(|source| source.key).collect();
        Ok(Outcome::Rewritten(Rewritten { sources, truncations: self.truncations, output }))
    }

    /// Whether a dry run is worthwhile. Not if there is a transaction index, which can change even if no
    /// batch does.
    fn may_stay(&self, source: &Source) -> bool {
        self.skip_ranges.within(source.base..source.end).is_empty()
            && self.aborted.iter().all(|aborted| aborted.key != source.key)
    }

    /// Returns `None` if the file is gone, for example because this compaction has merged it into another.
    fn modified_ms(&self, source: &Source) -> Result<Option<i64>, Error> {
        let path = self.files(source.base, source.key).path_of(FileKind::Log);
        let stat = self.dir.disk().stat(&path).map_err(|error| Error::io("stat", &path, error))?;
        Ok(stat.map(|stat| stat.modified_ms))
    }

    /// Whether to keep magic 0 and 1 tombstones. They have no delete horizon, so they expire by their
    /// segment's modification time, and stay if that is unknown.
    fn keeps_old_tombstones(&self, source: &Source) -> Result<bool, Error> {
        let Some(last_clean) = self.dirty.checked_sub(1).filter(|_| !self.keeps_expired) else {
            return Ok(true);
        };
        let times = self.modified_ms(source)?.zip(self.modified_ms(&self.sources[last_clean])?);
        Ok(times.is_none_or(|(own, clean)| own > clean.saturating_sub(self.delete_retention_ms)))
    }

    /// Filters one segment into `sink`.
    fn filter_source(
        &self,
        source: &Source,
        covered: Offset,
        transactions: &mut Transactions,
        mut sink: Sink<'_>,
        compactor: &mut Compactor,
        throttle: CompactionThrottle<'_>,
    ) -> Result<FilterOutcome, Error> {
        transactions.add_aborted(self.aborted_in(source, source.base)?);
        // Written bytes count twice for throttling, because they were also read.
        let io_factor = if matches!(sink, Sink::Output(_)) { 2 } else { 1 };
        let now_ms = self.now_ms;
        let mut counts = self.counts;
        let mut policy =
            RetainPolicy { map: &self.map, outdated: &self.outdated, covered, counts: &mut counts };
        let at = now_ms.saturating_add(self.delete_retention_ms.max(0));
        let mut old_tombstones = None;
        let files = self.files(source.base, source.key);
        let file = files.file(FileKind::Log)?;
        let outdated = self.skip_ranges.within(source.base..source.end);
        let skipped = outdated.iter().map(|range| range.positions.clone());
        let mut batches = Batches::new(&files, &*file, 0..source.size, self.bounds(source))
            .reading(compactor.chunk_bytes, std::mem::take(&mut compactor.read))
            .without(skipped);
        let mut unthrottled = 0;
        while let Some((position, entry)) = batches.next()? {
            let corrupt = |error: EntryError| {
                Error::corrupt(&files.path_of(FileKind::Log), position.into(), error.to_string())
            };
            let size = entry.bytes().len();
            let mut horizon = DeleteHorizon { at, always: false };
            let mut aborted = None;
            // Whether to discard the whole batch, and whether to keep its tombstones.
            let (discard, tombstones) = match &entry {
                Entry::Batch(batch) => {
                    let is_expired = batch.delete_horizon().is_some_and(|horizon| horizon <= now_ms);
                    if is_expired && self.keeps_expired {
                        self.has_kept_expired.store(true, Ordering::Relaxed);
                    }
                    let passed = (is_expired && !self.keeps_expired) || mutant::is("tombstone-too-early");
                    if !batch.is_control() {
                        (transactions.data(batch), !passed)
                    } else {
                        let marker = transactions.marker(batch);
                        horizon.always = marker == Marker::Obsolete;
                        if let Marker::Needed(txn) = marker {
                            aborted = txn;
                        }
                        (horizon.always && passed, true)
                    }
                }
                Entry::Legacy(_) => {
                    let keeps = match old_tombstones {
                        Some(keeps) => keeps,
                        None => self.keeps_old_tombstones(source)?,
                    };
                    old_tombstones = Some(keeps);
                    (false, keeps)
                }
            };
            let is_control = entry.as_batch().is_some_and(|batch| batch.is_control());
            let stays = is_control && !mutant::is("marker-by-key");
            let out = match &mut sink {
                Sink::Output(output) => output.begin(),
                Sink::Probe(batch) => batch,
            };
            let start = out.len();
            let filtered = match discard {
                true => FilterResult::Empty,
                false => {
                    let keep = |record: &Record<'_>| stays || policy.keeps(record, tombstones);
                    compactor.filter.filter(&entry, HELD_BYTES, horizon, keep, out).map_err(corrupt)?
                }
            };
            if let (FilterResult::Empty, Entry::Batch(batch)) = (filtered, &entry)
                && self.retains_empty_batch(batch)
            {
                out.extend_from_slice(&empty_batch(batch.header()));
            }
            let is_left = out.len() > start;
            match &mut sink {
                Sink::Output(output) if is_left => output.end(start, aborted)?,
                Sink::Output(_) => {}
                Sink::Probe(batch) if filtered == FilterResult::Unchanged || batch == entry.bytes() => {
                    batch.clear()
                }
                Sink::Probe(_) => {
                    compactor.read = batches.into_buffer();
                    return Ok(FilterOutcome::WouldChange);
                }
            }
            unthrottled += size;
            if unthrottled >= compactor.chunk_bytes && !throttle(io_factor * std::mem::take(&mut unthrottled))
            {
                return Ok(FilterOutcome::Stopped);
            }
        }
        compactor.read = batches.into_buffer();
        counts.records_read += outdated.iter().map(|range| range.records).sum::<u64>();
        counts.bytes_read += u64::from(source.size);
        Ok(if throttle(io_factor * unthrottled) {
            FilterOutcome::Complete(counts)
        } else {
            FilterOutcome::Stopped
        })
    }

    /// Whether a batch is kept as an empty header after its records are discarded: it is its producer's last
    /// batch, or one that consumers and followers need to reach the end.
    pub(super) fn retains_empty_batch(&self, batch: &Batch<'_>) -> bool {
        let of_producer = batch.has_producer_id()
            && !mutant::is("producer-compacted-away")
            && self.producers.get(&batch.producer_id).is_some_and(|last| match last.data {
                Some(offset) => batch.last_offset() == offset,
                None => batch.is_control() && batch.producer_epoch == last.epoch,
            });
        of_producer || self.reachable_ends.contains(&batch.next_offset())
    }
}
