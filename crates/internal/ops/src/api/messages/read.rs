//! Reads one page from the cluster, within a time limit. Decompression and matching run off the port's thread.

use std::collections::BTreeMap;
use std::time::Duration;

use hyper::StatusCode;
use ottla_client::TopicPartition;
use ottla_client::reader::Chunk;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::Origin;
use super::log::{ByPartition, TopicLog};
use super::merge::{Extent, Lane, Merge, Plan, Selection};
use super::record::RecordRow;
use crate::api::schemas::UserSchemas;
use crate::api::{ApiError, Call};
use crate::schemas::{Decoders, NamedSchemas};

/// The time after which a read gives up even if it has made no progress.
const GIVE_UP_AFTER: Duration = Duration::from_secs(8);
/// The pause after a response that a quota left empty.
const THROTTLE_BACKOFF: Duration = Duration::from_millis(200);
/// How long a partition may wait for tiered storage, and the pause between its fetches.
const LOADING_TIMEOUT: Duration = Duration::from_secs(6);
const LOADING_BACKOFF: Duration = Duration::from_millis(50);
/// The number of partitions that an error message lists.
const LISTED_PARTITIONS: usize = 20;

/// A position in every partition of a topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Positions {
    pub(super) listed: BTreeMap<i32, Origin>,
    /// The position in the partitions that are not listed.
    pub(super) others: Origin,
}

impl Positions {
    pub(super) fn all(others: Origin) -> Positions {
        Positions { listed: BTreeMap::new(), others }
    }

    fn of(&self, partition: i32) -> Origin {
        self.listed.get(&partition).copied().unwrap_or(self.others)
    }
}

pub(super) struct PageRequest {
    pub(super) selection: Selection,
    pub(super) from: Positions,
    /// Where reading stops, if not at the end of the log.
    pub(super) until: Option<Positions>,
    /// The time after which the records found so far are returned.
    pub(super) time_limit: Duration,
}

pub(super) struct Page {
    /// The records, in reading order.
    pub(super) rows: Vec<RecordRow>,
    /// Where the page starts and ends. An unavailable partition keeps the position that was requested.
    pub(super) start: Positions,
    pub(super) end: Positions,
    /// The number of offsets on the far side of `start`, between the two, and after `end`, in readable partitions.
    pub(super) before: u64,
    pub(super) covered: u64,
    pub(super) remaining: u64,
    /// The number of offsets that `read_committed` hides because they are after the last stable offset.
    pub(super) unstable: u64,
    pub(super) scanned: u64,
    pub(super) matched: u64,
    pub(super) undecoded: u64,
    /// Whether the time limit ended the page before it was full.
    pub(super) is_partial: bool,
    /// The partitions that could not be read, with the reasons.
    pub(super) troubles: Vec<String>,
}

/// The partitions that wait for tiered storage, each with the time at which it began to.
#[derive(Default)]
struct Loading(BTreeMap<i32, Instant>);

impl Loading {
    /// Records the result of a Fetch, and fails the partitions that have waited too long.
    fn update(&mut self, loading: Vec<i32>, chunks: &mut ByPartition<Chunk>, now: Instant) {
        self.0.retain(
            |partition, _| !matches!(chunks.get(partition), Some(Ok(chunk)) if !chunk.bytes.is_empty()),
        );
        for partition in loading {
            if now >= *self.0.entry(partition).or_insert(now) + LOADING_TIMEOUT {
                let why = "tiered storage did not deliver the records in time: the store is slow or down, or a quota applies; try again";
                chunks.insert(partition, Err(why.to_owned()));
            }
        }
    }

    fn is_awaited_by(&self, plan: &Plan) -> bool {
        plan.reads.iter().any(|read| self.0.contains_key(&read.partition))
    }
}

/// Resolves a position. `found` is the result of the timestamp lookup, and `end` is where the reader's log ends.
fn resolve(origin: Origin, extent: Extent, end: i64, found: Option<i64>) -> i64 {
    let offset = match origin {
        Origin::Latest => end,
        Origin::Earliest => extent.first,
        Origin::Offset(offset) => offset,
        Origin::Time(_) => found.filter(|offset| *offset >= 0).unwrap_or(end),
    };
    offset.clamp(extent.first, end)
}

pub(super) async fn read(call: &Call, log: &TopicLog, request: PageRequest) -> Result<Page, ApiError> {
    let PageRequest { selection, from, until, time_limit } = request;
    let times: Vec<(i32, i64)> = log
        .leaders
        .keys()
        .filter_map(|&partition| match from.of(partition) {
            Origin::Time(time) => Some((partition, time.max(0))),
            _ => None,
        })
        .collect();
    let start_ms = selection.period.as_ref().map(|period| period.start).filter(|start| *start >= 0);
    let starts = log.leaders.keys().filter_map(|partition| Some((*partition, start_ms?))).collect();
    let (mut extents, mut times, starts) =
        tokio::join!(log.extents(), log.offsets(times, false), log.offsets(starts, false));
    for (partition, start) in starts {
        extents
            .entry(partition)
            .and_modify(|extent| *extent = extent.clone().and_then(|it| Ok(it.starting_at(start?))));
    }
    let mut page = Page {
        rows: Vec::new(),
        start: Positions::all(Origin::Earliest),
        end: Positions::all(Origin::Earliest),
        before: 0,
        covered: 0,
        remaining: 0,
        unstable: 0,
        scanned: 0,
        matched: 0,
        undecoded: 0,
        is_partial: false,
        troubles: Vec::new(),
    };
    let (mut lanes, mut failures) = (BTreeMap::new(), Vec::new());
    for (partition, extent) in extents {
        let origin = from.of(partition);
        let last = until.as_ref().map(|until| until.of(partition));
        let (extent, found) = match (extent, times.remove(&partition).transpose()) {
            (Ok(extent), Ok(found)) => (extent, found),
            (Err(why), _) | (_, Err(why)) => {
                failures.push((partition, why));
                // A reader that follows the log must not lose its place in this partition.
                page.start.listed.insert(partition, last.unwrap_or(origin));
                page.end.listed.insert(partition, origin);
                continue;
            }
        };
        let end = if selection.is_committed { extent.stable } else { extent.end };
        let start = resolve(origin, extent, end, found);
        let last = last.map(|last| resolve(last, extent, end, None));
        let (bound, far_side) = match selection.is_backward {
            true => (last.unwrap_or(extent.first).min(start), end),
            false => (last.unwrap_or(end).max(start), extent.first),
        };
        page.before += start.abs_diff(far_side);
        page.unstable += end.abs_diff(extent.end);
        let leader = log.leaders.get(&partition).copied().unwrap_or(-1);
        lanes.insert(partition, Lane::new(leader, extent.stable, start, bound));
    }

    let decodes = selection.decodes;
    let (mut merge, began) = (Merge::new(selection, lanes), Instant::now());
    let (mut schemas, mut loading) = (UserSchemas::new(call, &log.name), Loading::default());
    while let Some(plan) = merge.plan() {
        let has_moved = merge.lanes.values().any(|lane| lane.position != lane.start);
        // A page that ended while a partition is loading would lack its records without saying so.
        if began.elapsed()
            >= if has_moved && !loading.is_awaited_by(&plan) { time_limit } else { GIVE_UP_AFTER }
        {
            page.is_partial = has_moved;
            if !has_moved {
                page.troubles
                    .push("no records arrived in time: the brokers are busy or a quota applies".to_owned());
            }
            break;
        }
        // The permit bounds memory. It is held for one round, so that a long search takes turns with other readers.
        let permit = call.caller.client_handle.readers.acquire().await;
        let mut chunks = log.fetch(&plan).await?;
        let backoff = if chunks.is_empty() { THROTTLE_BACKOFF } else { LOADING_BACKOFF };
        let partitions = log.take_loading(&plan, &mut chunks).await;
        loading.update(partitions, &mut chunks, Instant::now());
        let is_idle = chunks.is_empty();
        // It moves with the work, which goes on even if the client disconnects.
        let (mut opening, opened, named, permit) = off_thread(move || {
            let opened = merge.open(&plan, chunks);
            let mut named = NamedSchemas::default();
            opened.iter().for_each(|opened| opened.name_schemas(&mut named));
            (merge, opened, named, permit)
        })
        .await?;
        let decoders = if decodes { schemas.decoders(named).await? } else { Decoders::default() };
        merge = off_thread(move || {
            opening.absorb(opened, &decoders);
            drop(permit);
            opening
        })
        .await?;
        if is_idle {
            sleep(backoff).await;
        }
    }

    for (&partition, lane) in &merge.lanes {
        page.start.listed.insert(partition, Origin::Offset(lane.start));
        page.end.listed.insert(partition, Origin::Offset(lane.position));
        page.covered += lane.start.abs_diff(lane.position);
        page.remaining += lane.remaining();
        failures.extend(lane.failure.clone().map(|why| (partition, why)));
    }
    page.troubles.extend(describe(failures));
    (page.scanned, page.matched, page.undecoded) = (merge.scanned, merge.matched, merge.undecoded);
    page.rows = merge.into_rows();
    Ok(page)
}

/// Returns whether a consumer at `offset` has a record ahead of it, or an open transaction. `None` if that cannot be read.
pub(in crate::api) async fn has_record_from(call: &Call, at: &TopicPartition, offset: i64) -> Option<bool> {
    let log = TopicLog::find(call.brokers().await.ok()?, &at.topic, Some(at.partition)).await.ok()?;
    let selection = Selection {
        is_backward: false,
        is_committed: true,
        filter: None,
        period: None,
        limit: 1,
        field_bytes: 0,
        page_bytes: 0,
        decodes: false,
    };
    let request = PageRequest {
        selection,
        from: Positions::all(Origin::Offset(offset)),
        until: None,
        time_limit: GIVE_UP_AFTER,
    };
    let page = read(call, &log, request).await.ok().filter(|page| page.troubles.is_empty())?;
    Some(!page.rows.is_empty() || page.remaining + page.unstable > 0)
}

async fn off_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, ApiError> {
    spawn_blocking(work).await.map_err(|error| {
        ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, format!("failed to read the records: {error}"))
    })
}

/// Returns one message for each cause of failure.
fn describe(failures: Vec<(i32, String)>) -> Vec<String> {
    let mut by_cause: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (partition, why) in failures {
        by_cause.entry(why).or_default().push(partition.to_string());
    }
    let message = |(why, partitions): (String, Vec<String>)| match partitions.len() {
        1 => format!("partition {} could not be read: {why}", partitions[0]),
        2..=LISTED_PARTITIONS => format!("partitions {} could not be read: {why}", partitions.join(", ")),
        count => format!("{count} partitions could not be read: {why}"),
    };
    by_cause.into_iter().map(message).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_are_clamped_to_the_visible_log() {
        let at = |origin, found| resolve(origin, Extent { first: 10, stable: 80, end: 90 }, 80, found);
        assert_eq!((at(Origin::Earliest, None), at(Origin::Latest, None)), (10, 80));
        assert_eq!([3, 40, 85].map(|offset| at(Origin::Offset(offset), None)), [10, 40, 80]);
        assert_eq!([Some(50), Some(-1), None].map(|found| at(Origin::Time(1), found)), [50, 80, 80]);
    }

    #[test]
    fn only_a_partition_that_keeps_loading_fails() {
        let (mut loading, start) = (Loading::default(), Instant::now());
        let chunk = Chunk {
            bytes: "batch".into(),
            aborted: Vec::new(),
            is_committed: true,
            end: 9,
            is_first: true,
            has_diverged: false,
        };
        let mut chunks = ByPartition::new();
        loading.update(vec![0, 1], &mut chunks, start);
        loading.update(vec![0], &mut [(1, Ok(chunk))].into(), start);
        assert!(chunks.is_empty());
        loading.update(vec![0, 1], &mut chunks, start + LOADING_TIMEOUT);
        assert!(chunks.len() == 1 && chunks[&0].is_err());
    }

    #[test]
    fn failures_are_grouped_by_cause() {
        let failures = vec![(0, "a".to_owned()), (1, "b".to_owned()), (2, "a".to_owned())];
        assert_eq!(
            describe(failures),
            ["partitions 0, 2 could not be read: a", "partition 1 could not be read: b"]
        );
    }
}
