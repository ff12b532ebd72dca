//! Compaction: of every key the newest record stays.
//!
//! The heavy part, two passes over the files, happens without the log's lock:
//!
//! 1. [`Log::begin_compaction`], with the lock, notes which segments there are and what is known of their producers.
//! 2. [`Compaction::step`], without it, first notes the newest offset of every key in the range that was not compacted
//!    yet; then it writes groups of segments anew, under other names, and hands out some with each call. A segment that
//!    would stay as it is, alone, is only read.
//! 3. [`Log::replace_segments`], with the lock, puts what was written in the place of what was read, if that is still
//!    there.
//! 4. [`Log::end_compaction`], with the lock, moves the log's [first dirty offset](Log::first_dirty).
//!
//! It may end at any moment, also by a power cut: the log is whole after every step.

mod choose;
mod map;
mod outdated;
mod output;
mod replace;
mod rewrite;
mod scan;
mod stretches;
mod transactions;
mod waiting;

use std::path::PathBuf;
use std::sync::Arc;

use foldhash::fast::FixedState;
use hashbrown::HashMap;
use ottla_records::Sieve;
use ottla_records::ids::{Offset, ProducerEpoch, ProducerId};

use super::Log;
use crate::config::LogConfig;
use crate::dir::LogDir;
use crate::error::Error;
use crate::index::{AbortedIndex, AbortedTxn, SegmentFiles};
pub use choose::Dirtiness;
use map::OffsetMap;
use outdated::Outdated;
use output::Output;
pub use replace::Replaced;
use rewrite::Outcome;
use stretches::Stretches;
use transactions::Transactions;
use waiting::Waiting;

/// The most bytes a batch may become while its records are looked at: more than a batch of the default size becomes with
/// gzip, LZ4 or Snappy, since topics take batches by what they are, not by what they become.
const MAX_DECOMPRESSED: usize = 1 << 30;
/// What is kept of the memory that large batches took, from one compaction to the next.
const KEPT_BYTES: usize = 1 << 20;

/// The part of a topic's configuration that is about compaction.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct CompactionRules {
    /// `min.compaction.lag.ms`: segments with younger records are left alone.
    pub min_lag_ms: i64,
    /// `max.compaction.lag.ms`: older records are compacted even if little else is.
    pub max_lag_ms: i64,
    /// `min.cleanable.dirty.ratio`: share of bytes not compacted yet from which on it is worth it.
    pub min_dirty_ratio: f64,
    /// `delete.retention.ms`: how long tombstones stay readable.
    pub delete_retention_ms: i64,
    /// For logs of which nobody but their owner reads old records: from this size on the segment that is written to is
    /// completed early when it outgrows the rest, so that it can be compacted.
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

/// What a thread that compacts works with.
#[derive(Debug)]
pub struct Compactor {
    /// The most bytes the map of keys may take; 24 for each key. What spares the second pass its work takes less than a
    /// twelfth of that on top.
    pub map_bytes: usize,
    /// How full the map may become.
    pub map_load: f64,
    /// Bytes that are read and written at once.
    pub chunk_bytes: usize,
    sieve: Sieve,
    /// What segments are read into, one after the other.
    read: Vec<u8>,
}

impl Compactor {
    /// For one thread.
    pub fn new(map_bytes: usize, map_load: f64, chunk_bytes: usize) -> Compactor {
        Compactor {
            map_bytes,
            map_load,
            chunk_bytes: chunk_bytes.max(4096),
            sieve: Sieve::new(),
            read: Vec::new(),
        }
    }
}

/// Asked after every chunk, with the bytes that were read or written: it may take its time, and says whether to go on.
pub type Pace<'a> = &'a mut dyn FnMut(usize) -> bool;

/// What [`Compaction::step`] has come to.
#[derive(Debug)]
pub enum CompactionStep {
    /// Segments were written anew, for [`Log::replace_segments`].
    Rewritten(Rewritten),
    /// All are: time for [`Log::end_compaction`].
    Done,
    /// The pace said no.
    Stopped,
}

/// Segments that were written anew and are durable, but have not got their names yet. Removed when it is dropped.
#[derive(Debug)]
pub struct Rewritten {
    /// Keys of the segments they replace.
    sources: Vec<u64>,
    truncations: u32,
    output: Output,
}

/// What a compaction has read, kept and written.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct CompactionCounts {
    /// Records that were looked at.
    pub records_read: u64,
    /// Those that stay.
    pub records_kept: u64,
    /// Those that stay because they have no key.
    pub records_without_key: u64,
    /// Bytes of the segments before.
    pub bytes_read: u64,
    /// Bytes of the segments now.
    pub bytes_written: u64,
    /// How full the map of keys was, of what it may be: 0 to 1.
    pub map_used: f64,
}

impl Rewritten {
    /// Takes in those that come right behind.
    fn join(&mut self, mut next: Rewritten) {
        self.sources.append(&mut next.sources);
        self.output.segments.append(&mut next.output.segments);
    }
}

/// One compaction of one log.
#[derive(Debug)]
pub struct Compaction {
    dir: LogDir,
    path: PathBuf,
    config: Arc<LogConfig>,
    now_ms: i64,
    delete_retention_ms: i64,
    /// All segments that may be compacted, from the first one on.
    sources: Vec<Source>,
    /// Which of them holds the first dirty offset.
    dirty: usize,
    first_dirty: Offset,
    high_watermark: Offset,
    /// What must be found of every producer after a restart.
    producers: HashMap<ProducerId, LastOfProducer, FixedState>,
    /// Transaction indexes of all segments that have one, also of later ones.
    aborted: Vec<Aborted>,
    truncations: u32,
    map: OffsetMap,
    outdated: Outdated,
    stretches: Stretches,
    /// Up to here the map knows all keys; `None` before it was made.
    covered: Option<Offset>,
    /// The first one that is still read.
    reading: usize,
    /// The next one to be written anew.
    next: usize,
    transactions: Transactions,
    waiting: Waiting,
    counts: CompactionCounts,
}

/// A segment to be read.
#[derive(Debug, Clone, Copy)]
struct Source {
    base: Offset,
    key: u64,
    size: u32,
    /// Base offset of the one behind.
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

/// Which batch of a producer has what is needed to go on with it.
#[derive(Debug, Clone, Copy)]
struct LastOfProducer {
    epoch: ProducerEpoch,
    /// Last offset of its last batch; `None` if only a marker is known.
    data: Option<Offset>,
}

impl Compaction {
    /// Does the next piece of work.
    ///
    /// Fails with [`Error::Corrupt`] where a batch cannot be read: the log stays as it is.
    pub fn step(&mut self, tools: &mut Compactor, pace: Pace<'_>) -> Result<CompactionStep, Error> {
        self.dir.check()?;
        let covered = match self.covered {
            Some(covered) => covered,
            None => match self.scan(tools, pace)? {
                Some(covered) => covered,
                None => return Ok(CompactionStep::Stopped),
            },
        };
        self.covered = Some(covered);
        while self.waiting.has_room(self.dir.level()) {
            let group = self.next_group(covered);
            self.reading = group.start;
            if group.is_empty() {
                break;
            }
            self.next = group.end;
            match self.rewrite(group, covered, tools, pace)? {
                Outcome::Rewritten(rewritten) => self.waiting.push(rewritten)?,
                Outcome::Unchanged if self.waiting.is_empty() => {}
                // Only neighbours get their names together.
                Outcome::Unchanged => break,
                Outcome::Stopped => return Ok(CompactionStep::Stopped),
            }
        }
        if let Some(rewritten) = self.waiting.take()? {
            return Ok(CompactionStep::Rewritten(rewritten));
        }
        // The new names: they became what they are in their order, so that a power cut before has left a whole log.
        self.dir.sync_dir(&self.path)?;
        tools.sieve.shrink(KEPT_BYTES);
        tools.read = Vec::new();
        Ok(CompactionStep::Done)
    }

    /// What has been done so far.
    pub fn counts(&self) -> CompactionCounts {
        self.counts
    }

    fn place(&self, base: Offset, key: u64) -> SegmentFiles<'_> {
        SegmentFiles { dir: &self.dir, path: &self.path, base, key, suffix: "", swapped: 0 }
    }

    /// The aborted transactions with records in a source, of which the marker is not before `from`.
    fn aborted_in(&self, source: &Source, from: Offset) -> Result<Vec<AbortedTxn>, Error> {
        let mut found = Vec::new();
        for aborted in self.aborted.iter().filter(|aborted| aborted.base >= source.base) {
            let place = self.place(aborted.base, aborted.key);
            if aborted.index.collect(place, from, source.end, &mut found)? {
                break;
            }
        }
        Ok(found)
    }

    /// Neighbours that fit into one segment, from the next one on; empty when all are done.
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
