//! Log compaction, which keeps the latest record of each key (Kafka: `Cleaner`).
//!
//! The expensive part, two passes over the files, runs without the log's lock:
//!
//! 1. [`Log::begin_compaction`] (locked) captures the segment list and the producer state.
//! 2. [`Compaction::step`] (unlocked) first builds the offset map for the dirty range. It then rewrites
//!    groups of segments as `.cleaned` files and returns some with each call. A single segment that would not
//!    change is only read.
//! 3. [`Log::replace_segments`] (locked) swaps in the new segments if the old ones are unchanged.
//! 4. [`Log::end_compaction`] (locked) advances the [first dirty offset](Log::first_dirty).
//!
//! The log is consistent after every step, so compaction can be interrupted at any point, even by a power
//! loss.

mod choose;
mod map;
mod outdated;
mod output;
mod pending;
mod replace;
mod rewrite;
mod scan;
mod skip_ranges;
mod transactions;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use ottla_base::ids::{Offset, ProducerEpoch, ProducerId};
use ottla_records::RecordFilter;

use super::Log;
use crate::config::LogConfig;
use crate::dir::LogDir;
use crate::epochs::EpochEntry;
use crate::error::Error;
use crate::index::{AbortedIndex, AbortedTxn, SegmentFiles};
use crate::location::{Location, pin};
use crate::verify::Bounds;
pub use choose::Dirtiness;
use map::OffsetMap;
use outdated::Outdated;
use output::Output;
use pending::PendingSegments;
pub use replace::Replaced;
use rewrite::Outcome;
use skip_ranges::SkipRanges;
use transactions::Transactions;

/// The most decompressed bytes of a batch that are held in memory. A larger batch is streamed.
const HELD_BYTES: usize = 16 << 20;
/// The largest buffer that is kept between compactions.
const KEPT_BYTES: usize = 1 << 20;

/// The compaction-related subset of a topic's configuration.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct CompactionRules {
    /// `min.compaction.lag.ms`: segments with newer records are not compacted.
    pub min_lag_ms: i64,
    /// `max.compaction.lag.ms`: older dirty records trigger compaction regardless of the dirty ratio.
    pub max_lag_ms: i64,
    /// `min.cleanable.dirty.ratio`: the dirty ratio above which the log is compacted.
    pub min_dirty_ratio: f64,
    /// `delete.retention.ms`: the tombstone retention, or how long tombstones stay readable.
    pub delete_retention_ms: i64,
    /// If set, an active segment of at least this size is rolled early once the dirty ratio (including it)
    /// exceeds `min_dirty_ratio`. Keeps internal logs small when only their coordinator reads old records.
    pub complete_at_bytes: Option<u32>,
}

impl Default for CompactionRules {
    /// Kafka 4.3's defaults.
    fn default() -> CompactionRules {
        CompactionRules {
            min_lag_ms: 0,
            max_lag_ms: i64::MAX,
            min_dirty_ratio: 0.5,
            delete_retention_ms: 24 * 3_600_000,
            complete_at_bytes: None,
        }
    }
}

/// The settings and reusable buffers of one log cleaner thread.
#[derive(Debug)]
pub struct Compactor {
    /// The size limit of the offset map (`log.cleaner.dedupe.buffer.size`), at 24 bytes per key. The
    /// structures that speed up the second pass add less than a twelfth.
    pub map_bytes: usize,
    /// The load factor of the offset map (`log.cleaner.io.buffer.load.factor`).
    pub map_load: f64,
    /// The I/O chunk size.
    pub chunk_bytes: usize,
    filter: RecordFilter,
    /// The reusable read buffer.
    read: Vec<u8>,
}

impl Compactor {
    /// Creates a compactor. `chunk_bytes` is raised to at least 4096.
    pub fn new(map_bytes: usize, map_load: f64, chunk_bytes: usize) -> Compactor {
        Compactor {
            map_bytes,
            map_load,
            chunk_bytes: chunk_bytes.max(4096),
            filter: RecordFilter::new(),
            read: Vec::new(),
        }
    }
}

/// A throttling callback, called after each chunk with the number of bytes read or written. It may sleep, and
/// returns `false` to abort the compaction.
pub type CompactionThrottle<'a> = &'a mut dyn FnMut(usize) -> bool;

/// The result of [`Compaction::step`].
#[derive(Debug)]
pub enum CompactionStep {
    /// Segments were rewritten. Pass them to [`Log::replace_segments`].
    Rewritten(Rewritten),
    /// All segments are done. Call [`Log::end_compaction`].
    Done,
    /// The throttling callback aborted the compaction. Drop the [`Compaction`].
    Stopped,
}

/// Durable `.cleaned` segments that are not yet part of the log. Dropping this value deletes them.
#[derive(Debug)]
pub struct Rewritten {
    /// Keys of the segments they replace.
    sources: Vec<u64>,
    truncations: u32,
    output: Output,
}

/// The statistics of a compaction (Kafka: `CleanerStats`).
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct CompactionCounts {
    /// Records examined.
    pub records_read: u64,
    /// Records retained.
    pub records_kept: u64,
    /// Records retained because they have no key.
    pub records_without_key: u64,
    /// The size of the segments before compaction.
    pub bytes_read: u64,
    /// The size of the segments after compaction.
    pub bytes_written: u64,
    /// The utilization of the offset map, from 0 to 1.
    pub map_used: f64,
}

impl Rewritten {
    /// Appends the segments that immediately follow.
    fn join(&mut self, mut next: Rewritten) {
        self.sources.append(&mut next.sources);
        self.output.segments.append(&mut next.output.segments);
    }
}

/// A compaction in progress.
///
/// # Order of calls
///
/// 1. [`Log::begin_compaction`], with the log's lock.
/// 2. [`Compaction::step`] repeatedly, without the lock.
/// 3. For each [`CompactionStep::Rewritten`], [`Log::replace_segments`] with the lock, then
///    [`Replaced::close_files`] without.
/// 4. After [`CompactionStep::Done`], [`Log::end_compaction`] with the lock.
///
/// It can be dropped at any point: the log stays consistent and unfinished files are deleted.
///
/// [`Log::rename`] and [`Log::mark_for_deletion`] make its next step fail. Drop it before its directory is renamed or removed in
/// any other way.
#[derive(Debug)]
pub struct Compaction {
    dir: LogDir,
    path: PathBuf,
    location: Location,
    config: Arc<LogConfig>,
    epochs: Vec<EpochEntry>,
    now_ms: i64,
    delete_retention_ms: i64,
    keeps_expired: bool,
    has_kept_expired: AtomicBool,
    /// The cleanable segments, starting with the log's first.
    sources: Vec<Source>,
    /// The index in `sources` of the segment with the first dirty offset.
    dirty: usize,
    first_dirty: Offset,
    /// The offsets that readers must be able to reach: the high watermark, and the recovery point, where the log may end after a
    /// power loss.
    reachable_ends: [Offset; 2],
    /// The batch of each producer that must survive so that its state can be rebuilt after a restart.
    producers: HashMap<ProducerId, LastOfProducer, FixedState>,
    /// The transaction indexes of all segments, including those after the cleanable range.
    aborted: Vec<Aborted>,
    truncations: u32,
    map: OffsetMap,
    outdated: Outdated,
    skip_ranges: SkipRanges,
    /// The last offset covered by the map, or `None` before the first pass.
    covered: Option<Offset>,
    /// The index of the first source that is still needed.
    reading: usize,
    /// The index of the next source to rewrite.
    next: usize,
    transactions: Transactions,
    pending: PendingSegments,
    counts: CompactionCounts,
}

/// A segment to be read.
#[derive(Debug, Clone, Copy)]
struct Source {
    base: Offset,
    key: u64,
    size: u32,
    /// The base offset of the next segment.
    end: Offset,
    /// Bytes of its indexes.
    index_bytes: [u64; 2],
}

/// A transaction index that is read without the log's lock.
#[derive(Debug, Clone)]
struct Aborted {
    base: Offset,
    key: u64,
    index: AbortedIndex,
}

/// Identifies the batch that carries a producer's latest state.
#[derive(Debug, Clone, Copy)]
struct LastOfProducer {
    epoch: ProducerEpoch,
    /// Last offset of its last batch; `None` if only a marker is known.
    data: Option<Offset>,
}

impl Compaction {
    /// Keeps tombstones and transaction markers beyond their delete horizon, for a replica that has yet to fetch them. Call this
    /// before the first step.
    pub fn keep_expired(&mut self) {
        self.keeps_expired = true;
    }

    /// Returns whether [`Compaction::keep_expired`] has made a difference so far.
    pub fn has_kept_expired(&self) -> bool {
        self.has_kept_expired.load(Ordering::Relaxed)
    }

    /// Runs the next step, blocking on disk I/O. The first call also builds the offset map.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if a batch cannot be read, which leaves the log unchanged. If the log was truncated or
    /// renamed, or segments were deleted meanwhile, errors are expected: check [`Log::has_sources_of`].
    pub fn step(
        &mut self,
        compactor: &mut Compactor,
        throttle: CompactionThrottle<'_>,
    ) -> Result<CompactionStep, Error> {
        self.dir.check()?;
        let covered = match self.covered {
            Some(covered) => covered,
            None => match self.scan(compactor, throttle)? {
                Some(covered) => covered,
                None => return Ok(CompactionStep::Stopped),
            },
        };
        self.covered = Some(covered);
        while self.pending.has_capacity(self.dir.level()) {
            let group = self.next_group(covered);
            self.reading = group.start;
            if group.is_empty() {
                break;
            }
            self.next = group.end;
            match self.rewrite(group, covered, compactor, throttle)? {
                Outcome::Rewritten(rewritten) => self.pending.push(rewritten)?,
                Outcome::Unchanged if self.pending.is_empty() => {}
                // Only adjacent segments can be swapped in together.
                Outcome::Unchanged => break,
                Outcome::Stopped => return Ok(CompactionStep::Stopped),
            }
        }
        if let Some(rewritten) = self.pending.take()? {
            return Ok(CompactionStep::Rewritten(rewritten));
        }
        // Make the renames durable. They were ordered so that an earlier power loss leaves a consistent log.
        pin(&self.location, &self.path).and_then(|_pinned| self.dir.sync_dir(&self.path))?;
        compactor.filter.shrink(KEPT_BYTES);
        compactor.read = Vec::new();
        Ok(CompactionStep::Done)
    }

    /// Returns the statistics so far.
    pub fn counts(&self) -> CompactionCounts {
        self.counts
    }

    fn files(&self, base: Offset, key: u64) -> SegmentFiles<'_> {
        SegmentFiles { dir: &self.dir, path: &self.path, base, key, suffix: "", swapped: 0 }
    }

    fn bounds(&self, source: &Source) -> Bounds<'_> {
        Bounds { base: source.base, end: source.end, epochs: Some(&self.epochs) }
    }

    /// Returns the aborted transactions that have records in `source` and a marker at or after `from`.
    fn aborted_in(&self, source: &Source, from: Offset) -> Result<Vec<AbortedTxn>, Error> {
        let mut found = Vec::new();
        for aborted in self.aborted.iter().filter(|aborted| aborted.base >= source.base) {
            let files = self.files(aborted.base, aborted.key);
            if aborted.index.collect(files, from, source.end, &mut found)? {
                break;
            }
        }
        Ok(found)
    }

    /// Returns the next run of sources that fits in one segment. It is empty when all are done.
    fn next_group(&self, covered: Offset) -> std::ops::Range<usize> {
        let left = self.sources[self.next..].iter().take_while(|source| source.base <= covered);
        let first = self.next;
        let (mut bytes, mut index_bytes, mut count) = (0, [0, 0], 0);
        for source in left {
            bytes += u64::from(source.size);
            let indexes = [0, 1].map(|at| index_bytes[at] + source.index_bytes[at]);
            let offsets = source.end - 1 - self.sources[first].base;
            let fits = bytes <= u64::from(self.config.segment_bytes)
                && indexes.iter().all(|bytes| *bytes <= u64::from(self.config.segment_index_bytes))
                && (offsets <= i64::from(i32::MAX) || source.size == 0);
            if count > 0 && !fits {
                break;
            }
            index_bytes = indexes;
            count += 1;
        }
        first..first + count
    }
}
