//! The first pass: builds the offset map for the dirty range (Kafka: `Cleaner.buildOffsetMap`).

use ottla_base::ids::Offset;
use ottla_base::mutant;
use ottla_records::Entry;

use super::map::Key;
use super::skip_ranges::{SkipRange, SkipRanges};
use super::{
    Compaction, CompactionThrottle, Compactor, HELD_BYTES, OffsetMap, Outdated, Source, Transactions,
};
use crate::error::Error;
use crate::index::FileKind;
use crate::segment::Segment;
use crate::walk::Batches;

/// The number of keys that are prefetched and inserted together.
const PREFETCH_KEYS: usize = 64;
/// The bitmap of superseded records is limited to the map's size divided by this.
const BITMAP_DIVISOR: usize = 64;
/// The same divisor for skippable ranges: enough for 16 GiB of log with a map of the default size.
const SKIP_RANGES_DIVISOR: usize = 16;

/// The state built by the first pass.
struct ScanState {
    map: OffsetMap,
    outdated: Outdated,
    skip_ranges: SkipRanges,
    /// The last offset covered by the map.
    covered: Offset,
    next: Vec<(Key, Offset)>,
}

impl ScanState {
    /// Inserts the buffered keys. Returns `false` if the map filled up.
    fn note(&mut self) -> bool {
        self.map.prefetch(&self.next);
        for (key, offset) in self.next.drain(..) {
            if self.map.is_full() {
                return false;
            }
            if let Some(before) = self.map.put(key, offset) {
                self.outdated.mark(before);
            }
            self.covered = offset;
        }
        true
    }
}

impl Compaction {
    /// Builds the offset map and returns the last offset it covers: the end of a segment, or where the map
    /// filled up. Returns `None` if the throttling callback aborted.
    pub(super) fn scan(
        &mut self,
        compactor: &mut Compactor,
        throttle: CompactionThrottle<'_>,
    ) -> Result<Option<Offset>, Error> {
        let last = self.sources.last().expect("LOG-24: a compaction has segments");
        let offsets = (last.end - self.first_dirty).unsigned_abs();
        let mut found = ScanState {
            map: OffsetMap::new(compactor.map_bytes, compactor.map_load, offsets),
            outdated: Outdated::new(self.first_dirty, last.end, compactor.map_bytes / BITMAP_DIVISOR),
            skip_ranges: SkipRanges::new(compactor.map_bytes / SKIP_RANGES_DIVISOR),
            covered: self.first_dirty - 1,
            next: Vec::with_capacity(PREFETCH_KEYS),
        };
        let mut transactions = Transactions::default();
        for source in &self.sources[self.dirty..] {
            transactions.add_aborted(self.aborted_in(source, source.base.max(self.first_dirty))?);
            match self.scan_source(source, &mut found, &mut transactions, compactor, throttle)? {
                None => return Ok(None),
                Some(false) => break,
                // There may be a gap before the next one.
                Some(true) => found.covered = source.end - 1,
            }
        }
        self.counts.map_used = found.map.used();
        found.skip_ranges.retain_outdated(&found.outdated, &self.needed());
        (self.map, self.outdated, self.skip_ranges) = (found.map, found.outdated, found.skip_ranges);
        Ok(Some(found.covered))
    }

    /// Returns the sorted last offsets of the batches that must be [kept even if
    /// empty](Compaction::retains_empty_batch).
    fn needed(&self) -> Vec<Offset> {
        let ends = self.producers.values().filter_map(|last| last.data);
        let mut needed: Vec<Offset> = ends.chain(self.reachable_ends.map(|end| end - 1)).collect();
        needed.sort_unstable();
        needed
    }

    /// Scans one segment. Returns whether the map has space left, or `None` if the throttling callback
    /// aborted.
    fn scan_source(
        &self,
        source: &Source,
        found: &mut ScanState,
        transactions: &mut Transactions,
        compactor: &mut Compactor,
        throttle: CompactionThrottle<'_>,
    ) -> Result<Option<bool>, Error> {
        let files = self.files(source.base, source.key);
        let file = files.file(FileKind::Log)?;
        let bounds = self.bounds(source);
        // The index is not available here, so this scans the batch headers.
        let first = Segment::unchecked(files, source.size, 0).locate(
            files,
            bounds,
            self.first_dirty.max(source.base),
        )?;
        let Some(first) = first else { return Ok(Some(true)) };
        let mut batches = Batches::new(&files, &*file, first.position..source.size, bounds)
            .after(first.previous)
            .reading(compactor.chunk_bytes, std::mem::take(&mut compactor.read));
        let mut unthrottled = 0;
        while let Some((position, entry)) = batches.next()? {
            let corrupt = |error: ottla_records::EntryError| {
                Error::corrupt(&files.path_of(FileKind::Log), position.into(), error.to_string())
            };
            unthrottled += entry.bytes().len();
            if unthrottled >= compactor.chunk_bytes && !throttle(std::mem::take(&mut unthrottled)) {
                return Ok(None);
            }
            let has_keys = match &entry {
                Entry::Batch(batch) if batch.is_control() => {
                    transactions.marker(batch);
                    mutant::is("marker-by-key")
                }
                Entry::Batch(batch) => !transactions.data(batch) || mutant::is("aborted-is-newest"),
                Entry::Legacy(_) => true,
            };
            if has_keys {
                let mut with_key = 0;
                let has_room = entry.visit_keys(compactor.filter.decompressor(), HELD_BYTES, |record| {
                    if let Some(key) = record.key.filter(|_| record.offset >= self.first_dirty) {
                        found.next.push((found.map.key(key), record.offset));
                        with_key += 1;
                    }
                    found.next.len() < PREFETCH_KEYS || found.note()
                });
                if !has_room.map_err(corrupt)? || !found.note() {
                    return Ok(Some(false));
                }
                if let Some(batch) = entry.as_batch().filter(|batch| !batch.is_transactional()) {
                    let positions = position..position + batch.bytes().len() as u32;
                    let offsets = batch.base_offset..batch.next_offset();
                    // A record without a key is never marked as superseded, so its range is not skipped.
                    found.skip_ranges.add(SkipRange { positions, offsets, records: with_key });
                }
            }
            found.covered = entry.last_offset().max(found.covered);
        }
        compactor.read = batches.into_buffer();
        Ok(Some(throttle(unthrottled)).filter(|go_on| *go_on))
    }
}
