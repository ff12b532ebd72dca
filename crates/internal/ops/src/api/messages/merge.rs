//! Merges the partitions of a topic into one page of records, forward or backward. It does no I/O: the caller
//! repeats [`Merge::plan`], a Fetch, [`Merge::open`] and [`Merge::absorb`], and may stop after any round.
//!
//! A page holds exactly the matching records between each partition's `start` and `position`, so a page that starts
//! at those positions neither skips nor repeats a record. Partitions are interleaved by timestamp, but each keeps
//! its offset order: a record is ranked by the most extreme timestamp that its partition has had so far. A record that is ahead
//! of those that follow it takes their time, so that one odd timestamp does not hold back the rest of its partition.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use ottla_client::reader::{Chunk, FetchedBatch, TransactionOutcome};
use ottla_records::{Decompressor, Record, RecordIter};

use super::batches::{BatchBody, MAX_DECOMPRESSED_BYTES, open};
use super::filter::Filter;
use super::record::RecordRow;
use crate::schemas::{Decoders, NamedSchemas};

/// The limit on the bytes that one Fetch requests.
const ROUND_BYTES: i32 = 4 << 20;
/// The bounds of one partition's share of a Fetch.
const MIN_READ_BYTES: i32 = 32 << 10;
const MAX_READ_BYTES: i32 = 1 << 20;
/// The limit on the bytes that one round decompresses, apart from its last batch.
const ROUND_OPENED_BYTES: usize = 8 << 20;
/// The number of offsets that a backward search reads first.
const SEARCH_WINDOW: i64 = 1_000;
/// The number of following records with which a timestamp is compared.
const LOOKAHEAD: usize = 4;

/// The log start offset, last stable offset and high watermark of a partition, in ascending order.
#[derive(Debug, Clone, Copy)]
pub(super) struct Extent {
    pub(super) first: i64,
    pub(super) stable: i64,
    pub(super) end: i64,
}

impl Extent {
    /// Cuts off the offsets before the result of a lookup by time, which is -1 if no record is that late.
    pub(super) fn starting_at(self, found: i64) -> Extent {
        let first = if found < 0 { self.end } else { found.clamp(self.first, self.end) };
        Extent { first: first.min(self.stable), ..self }
    }
}

/// Selects the records of a page.
#[derive(Clone)]
pub(super) struct Selection {
    pub(super) is_backward: bool,
    /// Whether to read like a `read_committed` consumer.
    pub(super) is_committed: bool,
    pub(super) filter: Option<Filter>,
    /// The timestamps of the wanted records.
    pub(super) period: Option<Range<i64>>,
    /// The maximum number of records, at least 1.
    pub(super) limit: usize,
    /// The size at which keys and values are truncated.
    pub(super) field_bytes: usize,
    /// The size at which a page ends early. It always has room for one record.
    pub(super) page_bytes: usize,
    /// Whether to decode keys and values with the schema registry.
    pub(super) decodes: bool,
}

impl Selection {
    /// Returns whether records may have to be skipped to fill a page.
    pub(super) fn is_search(&self) -> bool {
        self.filter.is_some() || self.period.is_some()
    }
}

/// The progress in one partition. Positions lie between records: position 5 is just before offset 5.
#[derive(Debug)]
pub(super) struct Lane {
    leader: i32,
    stable: i64,
    pub(super) start: i64,
    pub(super) position: i64,
    /// The position at which reading ends.
    bound: i64,
    /// The highest directed timestamp so far. No later record of this partition ranks before it.
    time: i64,
    /// The number of offsets that the next backward read covers. Logs can only be read forward, so it is a guess.
    window: i64,
    max_bytes: i32,
    /// Whether the record at `position` did not fit on the page.
    is_closed: bool,
    pub(super) failure: Option<String>,
}

impl Lane {
    pub(super) fn new(leader: i32, stable: i64, start: i64, bound: i64) -> Lane {
        Lane {
            leader,
            stable,
            start,
            position: start,
            bound,
            time: i64::MIN,
            window: 0,
            max_bytes: 0,
            is_closed: false,
            failure: None,
        }
    }

    /// Returns the number of offsets that are left to read.
    pub(super) fn remaining(&self) -> u64 {
        self.position.abs_diff(self.bound)
    }
}

/// The next Fetch.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) leader: i32,
    /// Whether to fetch with `read_committed`, which makes the broker list the aborted transactions.
    pub(super) is_committed: bool,
    pub(super) reads: Vec<Read>,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Read {
    pub(super) partition: i32,
    pub(super) from: i64,
    pub(super) max_bytes: i32,
}

/// The batches of one partition, decompressed and in reading order.
pub(super) struct Opened {
    partition: i32,
    batches: Vec<(FetchedBatch, BatchBody)>,
    /// The position after all of them.
    reach: i64,
}

impl Opened {
    /// Adds the schemas that the keys and values name.
    pub(super) fn name_schemas(&self, named: &mut NamedSchemas) {
        for (header, body) in self.batches.iter().filter_map(|(_, body)| body.as_ref().ok()) {
            RecordIter::new(header, body).flatten().for_each(|record| named.add(&record));
        }
    }
}

/// What may become a row of the page.
enum Match<'a> {
    Record(&'a FetchedBatch, Record<'a>),
    Unreadable(&'a FetchedBatch, &'a str),
}

impl Match<'_> {
    fn timestamp(&self) -> i64 {
        match self {
            Match::Record(_, record) => record.timestamp,
            Match::Unreadable(batch, _) => batch.header.map_or(-1, |header| header.max_timestamp),
        }
    }
}

/// The timestamp, partition and offset of a record, inverted when reading backward. The lowest comes first.
type Rank = (i64, i64, i64);

/// A page under construction.
pub(super) struct Merge {
    selection: Selection,
    pub(super) lanes: BTreeMap<i32, Lane>,
    /// The best records so far, each with the position to which its partition returns if it is evicted.
    kept: BTreeMap<Rank, (RecordRow, i64)>,
    kept_bytes: usize,
    /// The best rank that did not fit on the page.
    cutoff: Option<Rank>,
    pub(super) scanned: u64,
    pub(super) matched: u64,
    /// The number of records that a search could not decode.
    pub(super) undecoded: u64,
}

impl Merge {
    pub(super) fn new(selection: Selection, mut lanes: BTreeMap<i32, Lane>) -> Merge {
        let busy = lanes.values().filter(|lane| lane.remaining() > 0).count().clamp(1, 1 << 20) as i32;
        let (window, most) = match selection.is_search() {
            true => (SEARCH_WINDOW, MAX_READ_BYTES),
            false => ((selection.limit + LOOKAHEAD) as i64 + 1, MAX_READ_BYTES / 4),
        };
        for lane in lanes.values_mut() {
            lane.window = window;
            lane.max_bytes = (ROUND_BYTES / busy).clamp(MIN_READ_BYTES, most);
        }
        Merge {
            selection,
            lanes,
            kept: BTreeMap::new(),
            kept_bytes: 0,
            cutoff: None,
            scanned: 0,
            matched: 0,
            undecoded: 0,
        }
    }

    /// Returns the page in reading order.
    pub(super) fn into_rows(self) -> Vec<RecordRow> {
        self.kept.into_values().map(|(row, _)| row).collect()
    }

    fn directed(&self, number: i64) -> i64 {
        if self.selection.is_backward { !number } else { number }
    }

    /// Returns whether a record of this rank belongs on the page as it is now.
    fn admits(&self, rank: Rank) -> bool {
        let is_full = self.kept.len() >= self.selection.limit;
        self.cutoff.is_none_or(|cutoff| rank < cutoff)
            && (!is_full || self.kept.last_key_value().is_some_and(|(last, _)| rank < *last))
    }

    /// Returns the next Fetch, or `None` if the page is complete. The partitions that lag most come first.
    pub(super) fn plan(&self) -> Option<Plan> {
        let is_backward = self.selection.is_backward;
        let mut due: Vec<(Rank, i32, &Lane)> = Vec::new();
        for (&partition, lane) in &self.lanes {
            let offset = lane.position - i64::from(is_backward);
            let rank = (lane.time, self.directed(partition.into()), self.directed(offset));
            if lane.remaining() > 0 && !lane.is_closed && lane.failure.is_none() && self.admits(rank) {
                due.push((rank, partition, lane));
            }
        }
        due.sort_unstable_by_key(|(rank, ..)| *rank);
        let mut plan: Option<Plan> = None;
        let mut bytes = 0;
        for (_, partition, lane) in due {
            let from = match is_backward {
                // One read does not cross the last stable offset, because the two sides need different requests.
                true if lane.position > lane.stable => {
                    lane.position.saturating_sub(lane.window).max(lane.bound).max(lane.stable)
                }
                true => lane.position.saturating_sub(lane.window).max(lane.bound),
                false => lane.position,
            };
            let (leader, is_committed) = (lane.leader, from < lane.stable);
            let plan = plan.get_or_insert_with(|| Plan { leader, is_committed, reads: Vec::new() });
            if (plan.leader, plan.is_committed) == (leader, is_committed)
                && bytes + lane.max_bytes <= ROUND_BYTES
            {
                bytes += lane.max_bytes;
                plan.reads.push(Read { partition, from, max_bytes: lane.max_bytes });
            }
        }
        plan
    }

    /// Decompresses the batches of a response that may matter. What exceeds the round's limit is fetched again.
    pub(super) fn open(
        &mut self,
        plan: &Plan,
        mut chunks: BTreeMap<i32, Result<Chunk, String>>,
    ) -> Vec<Opened> {
        let Selection { is_backward, is_committed, limit, .. } = self.selection;
        let wanted = if self.selection.is_search() { i64::MAX } else { (limit + LOOKAHEAD) as i64 + 1 };
        let (mut decompressor, mut opened_bytes, mut all) = (Decompressor::new(), 0, Vec::new());
        for read in &plan.reads {
            let (Some(lane), Some(chunk)) =
                (self.lanes.get_mut(&read.partition), chunks.remove(&read.partition))
            else {
                continue;
            };
            let (batches, reach) = match chunk.and_then(|chunk| cover(lane, read, &chunk, is_backward)) {
                Ok(Some(covered)) => covered,
                Ok(None) => continue,
                Err(why) => {
                    lane.failure = Some(why);
                    continue;
                }
            };
            let (low, high) = (lane.position.min(reach), lane.position.max(reach));
            let mut opened = Opened { partition: read.partition, batches: Vec::new(), reach };
            let mut records = 0_i64;
            for batch in batches {
                let is_hidden = batch.header.is_some_and(|header| header.is_control())
                    || is_committed && batch.transaction == Some(TransactionOutcome::Aborted);
                if is_hidden {
                    continue;
                }
                if records >= wanted || opened_bytes >= ROUND_OPENED_BYTES {
                    opened.reach = (if is_backward { batch.next } else { batch.first }).clamp(low, high);
                    break;
                }
                let body = open(&batch, &mut decompressor);
                opened_bytes += body.as_ref().map_or(MAX_DECOMPRESSED_BYTES / 4, |(_, body)| body.len());
                let count = batch.header.map_or(1, |header| header.count.max(0).into());
                records = records.saturating_add((batch.next.min(high) - batch.first.max(low)).min(count));
                opened.batches.push((batch, body));
            }
            all.push(opened);
        }
        all
    }

    /// Adds the matching records to the page and advances the partitions.
    pub(super) fn absorb(&mut self, all: Vec<Opened>, decoders: &Decoders) {
        for opened in all {
            self.absorb_partition(&opened, decoders);
        }
    }

    fn absorb_partition(&mut self, opened: &Opened, decoders: &Decoders) {
        let (partition, field_bytes) = (opened.partition, self.selection.field_bytes);
        let Some(lane) = self.lanes.get(&partition).filter(|lane| !lane.is_closed) else { return };
        let (range, mut time) = (lane.position.min(opened.reach)..lane.position.max(opened.reach), lane.time);
        let matches = self.find_matches(opened, &range, decoders);
        // The times of the last batches show how far a search has come, whether or not they have a match.
        let last = opened.batches.iter().rev().filter_map(|(batch, _)| batch.header).take(LOOKAHEAD);
        let reached =
            last.flat_map(|it| [it.base_timestamp, it.max_timestamp]).map(|it| self.directed(it)).min();
        let times: Vec<i64> = matches.iter().map(|it| self.directed(it.timestamp())).collect();
        for (at, found) in matches.iter().enumerate() {
            let following = times[at + 1..].iter().take(LOOKAHEAD).filter(|later| **later >= time);
            time = time.max(following.fold(times[at], |least, later| least.min(*later)));
            let has_room = match found {
                Match::Record(batch, record) => {
                    let row = || RecordRow::of(partition, batch, record, field_bytes, decoders);
                    self.offer(partition, time, (record.offset, record.offset + 1), row)
                }
                Match::Unreadable(batch, why) => {
                    let span = (batch.first.max(range.start), batch.next.min(range.end));
                    self.offer(partition, time, span, || RecordRow::unreadable(partition, batch, why))
                }
            };
            if !has_room {
                return;
            }
        }
        if let Some(lane) = self.lanes.get_mut(&partition) {
            lane.position = opened.reach;
            lane.time = time.max(reached.unwrap_or(time));
        }
    }

    /// Returns the matches in `range`, in reading order. If it stops early, it has found more than fit on a page.
    fn find_matches<'a>(
        &mut self,
        opened: &'a Opened,
        range: &Range<i64>,
        decoders: &Decoders,
    ) -> Vec<Match<'a>> {
        let Selection { is_backward, limit, filter, period, .. } = &self.selection;
        let (wanted, mut all) = (limit + 1 + LOOKAHEAD, Vec::new());
        for (batch, body) in &opened.batches {
            if all.len() >= wanted {
                break;
            }
            let (header, body) = match body {
                Ok(records) => records,
                Err(why) => {
                    // It is shown in a search too, because it may hold a match.
                    all.push(Match::Unreadable(batch, why));
                    continue;
                }
            };
            let mut matches = VecDeque::new();
            for record in
                RecordIter::new(header, body).flatten().filter(|record| range.contains(&record.offset))
            {
                self.scanned += 1;
                if period.as_ref().is_some_and(|period| !period.contains(&record.timestamp))
                    || filter
                        .as_ref()
                        .is_some_and(|filter| !filter.matches(&record, decoders, &mut self.undecoded))
                {
                    continue;
                }
                self.matched += 1;
                matches.push_back(Match::Record(batch, record));
                if matches.len() > wanted {
                    matches.pop_front();
                } else if matches.len() == wanted && !is_backward {
                    break;
                }
            }
            if *is_backward { all.extend(matches.into_iter().rev()) } else { all.extend(matches) }
        }
        all
    }

    /// Offers a partition's next match, which is ranked by the directed `time` and occupies the offsets `first..next`. Returns whether the partition
    /// may offer another.
    fn offer(
        &mut self,
        partition: i32,
        time: i64,
        (first, next): (i64, i64),
        row: impl FnOnce() -> RecordRow,
    ) -> bool {
        let before = if self.selection.is_backward { next } else { first };
        let rank = (time, self.directed(partition.into()), self.directed(first));
        if !self.admits(rank) {
            self.close(partition, before, rank);
            return false;
        }
        let row = row();
        self.kept_bytes += row.weight();
        self.kept.insert(rank, (row, before));
        while self.kept.len() > self.selection.limit
            || self.kept.len() > 1 && self.kept_bytes > self.selection.page_bytes
        {
            let Some((rank, (row, before))) = self.kept.pop_last() else { break };
            self.kept_bytes -= row.weight();
            self.close(row.partition, before, rank);
        }
        self.lanes.get(&partition).is_some_and(|lane| !lane.is_closed)
    }

    /// Ends a partition's part of the page before a record that does not fit.
    fn close(&mut self, partition: i32, position: i64, rank: Rank) {
        self.cutoff = Some(self.cutoff.map_or(rank, |cutoff| cutoff.min(rank)));
        if let Some(lane) = self.lanes.get_mut(&partition) {
            (lane.position, lane.is_closed) = (position, true);
        }
    }
}

/// Returns the batches that adjoin the partition's position, in reading order, and the position after them.
/// Returns `None` if the read must be repeated. Either way it sizes the next read.
fn cover(
    lane: &mut Lane,
    read: &Read,
    chunk: &Chunk,
    is_backward: bool,
) -> Result<Option<(Vec<FetchedBatch>, i64)>, String> {
    lane.max_bytes = read.max_bytes.saturating_mul(4).min(MAX_READ_BYTES);
    let mut batches = chunk.split().map_err(|error| format!("the log is corrupt: {error}"))?;
    batches.retain(|batch| batch.next > read.from);
    let fetched_to = match batches.last() {
        Some(last) => last.next,
        None if !chunk.is_first => return Ok(None),
        // Compaction has removed everything up to the end.
        None if chunk.bytes.is_empty() && chunk.end > read.from => chunk.end,
        None => return Err(format!("the leader returned no records from offset {}", read.from)),
    };
    if !is_backward {
        batches.retain(|batch| batch.first < lane.bound);
        return Ok(Some((batches, fetched_to.min(lane.bound))));
    }
    if fetched_to < lane.position {
        lane.window = ((lane.position - read.from) / 2).min(fetched_to - read.from).max(1);
        return Ok(None);
    }
    batches.retain(|batch| batch.first < lane.position);
    let reach = batches.first().map_or(read.from, |batch| batch.first.min(read.from)).max(lane.bound);
    // Aim at three quarters of the fetch size. Across a gap left by compaction, the window grows quickly.
    let bytes: usize = batches.iter().map(|batch| batch.bytes.len()).sum();
    let growth = (f64::from(lane.max_bytes) * 0.75 / bytes.max(1) as f64).min(8.0);
    lane.window = (((lane.position - reach) as f64 * growth) as i64).max(1);
    batches.reverse();
    Ok(Some((batches, reach)))
}

#[cfg(test)]
mod tests;
