//! Fetches and offset lookups below the local log start offset (Kafka's `RemoteLogManager.read`).

use std::ops::Range;
use std::sync::Arc;
use std::task::{Poll, ready};

use bytes::Bytes;
use ottla_base::mutant;
use ottla_log::{AbortedTxn, Log, ReadUpTo, Slice};
use ottla_records::Entry;
use ottla_tiering::{Extent, Lineage, RemoteLog, RemoteSegment};

use crate::tier::lineage;
use crate::{FetchRead, FoundOffset, Replica};

/// The most segments that are offered for read-ahead.
const READ_AHEAD_SEGMENTS: usize = 64;

/// Cached access to remote segments. It is called under the replica's lock, so it never waits: it returns
/// `Poll::Pending` and arranges for the fetch to be repeated.
pub trait RemoteSource {
    /// A failure to read an object.
    type Error;

    /// Returns whole batches from the start of `extent`, within the fetch's size limits, and the offset after them.
    /// Without batches, that offset is the extent's end if it has none, and its start if the first does not fit.
    fn batches(
        &self,
        extent: &Extent<'_>,
        following: &[Arc<RemoteSegment>],
    ) -> Poll<Result<(Bytes, i64), Self::Error>>;

    /// Calls `visit` with the entries of a segment's transaction index, in order, until it returns false. Entries whose
    /// marker is before `from` may be omitted.
    fn aborted_transactions(
        &self,
        segment: &Arc<RemoteSegment>,
        from: i64,
        visit: &mut dyn FnMut(AbortedTxn) -> bool,
    ) -> Poll<Result<(), Self::Error>>;

    /// Returns the fetch's limit in bytes, and whether it takes a first batch that is larger.
    fn limits(&self) -> (usize, bool);
}

/// The reason why remote records cannot be served. None may become OFFSET_OUT_OF_RANGE, which makes consumers skip records.
#[derive(Debug)]
pub enum RemoteReadError<E> {
    /// The store failed.
    Store(E),
    /// No finished segment of this log's history holds this offset.
    NoSegment(i64),
    /// The local log failed.
    Local(ottla_log::Error),
}

impl Replica {
    /// Returns whether a consumer at `offset` needs [`Replica::fetch_remote`].
    #[inline]
    #[must_use]
    pub fn is_remote(&self, offset: i64) -> bool {
        self.log.as_ref().is_some_and(|log| log.is_remote(offset))
    }

    /// Adds the records to `read`, which [`Replica::fetch`] has just returned for a remote `offset`. Unless the result is
    /// `Ready(Ok(()))`, `read` is unchanged.
    ///
    /// For a local `offset`, it reads the uploaded segment if there is one. Another replica may have compacted that differently.
    pub fn fetch_remote<S: RemoteSource>(
        &self,
        read: &mut FetchRead,
        offset: i64,
        read_committed: bool,
        remote: &RemoteLog,
        source: &S,
    ) -> Poll<Result<(), RemoteReadError<S::Error>>> {
        let Some(log) = self.log.as_ref().filter(|_| read.behind && read.diverging.is_none()) else {
            return Poll::Ready(Ok(()));
        };
        let lineage = lineage(log);
        let bound = if read_committed { read.last_stable_offset } else { read.high_watermark };
        let mut from = offset;
        // A topic that was once compacted can have no batch in the rest of a segment.
        while from < bound && (log.is_remote(from) || !log.is_remote(offset)) {
            let mut extents = remote.contiguous_extents(&lineage, from);
            let mut extent = match extents.next() {
                Some(extent) => extent,
                None if log.is_remote(from) => return Poll::Ready(Err(RemoteReadError::NoSegment(from))),
                None => break,
            };
            extent.offsets.end = extent.offsets.end.min(bound);
            let following =
                extents.take_while(|next| log.is_remote(next.offsets.start)).take(READ_AHEAD_SEGMENTS);
            let following: Vec<_> = following.map(|next| next.segment.clone()).collect();
            let (records, next) =
                ready!(source.batches(&extent, &following)).map_err(RemoteReadError::Store)?;
            if records.is_empty() && next > from {
                from = next;
                continue;
            }
            if read_committed {
                read.aborted =
                    ready!(aborted_transactions(log, &lineage, remote, source, &records, from..next))?;
            }
            read.is_cut_short = !records.is_empty();
            read.slice = Some(Slice::from_bytes(records));
            return Poll::Ready(Ok(()));
        }
        if from < bound {
            let up_to = if read_committed { ReadUpTo::LastStableOffset } else { ReadUpTo::HighWatermark };
            let (max_bytes, at_least_one) = source.limits();
            let fetched =
                log.begin_read(from, max_bytes, at_least_one, up_to).map_err(RemoteReadError::Local)?;
            read.fill(fetched, true);
        }
        Poll::Ready(Ok(()))
    }

    /// Returns the first remote-only range from offset `from` on that may hold a record at or after `timestamp_ms`. If
    /// there is none, [`Replica::offset_of`] has the result.
    ///
    /// # Errors
    /// An offset before that range that no segment holds.
    pub fn remote_range_at(
        &self,
        timestamp_ms: i64,
        from: i64,
        remote: &RemoteLog,
    ) -> Result<Option<RemoteRange>, i64> {
        let Some(log) = &self.log else { return Ok(None) };
        let (lineage, mut from) = (lineage(log), from.max(log.log_start()));
        for Extent { segment, offsets, .. } in remote.contiguous_extents(&lineage, from) {
            if log.is_remote(from) && segment.max_timestamp_ms >= timestamp_ms {
                return Ok(Some((segment.clone(), from..offsets.end.min(log.local_log_start()))));
            }
            from = offsets.end;
        }
        if log.is_remote(from) { Err(from) } else { Ok(None) }
    }

    /// Returns all remote-only ranges, in order.
    ///
    /// # Errors
    /// An offset that no segment holds.
    pub fn remote_ranges(&self, remote: &RemoteLog) -> Result<Vec<RemoteRange>, i64> {
        let Some(log) = &self.log else { return Ok(Vec::new()) };
        let lineage = lineage(log);
        let extents = remote.contiguous_extents(&lineage, log.log_start());
        let ranges: Vec<RemoteRange> = extents
            .take_while(|it| log.is_remote(it.offsets.start))
            .map(|it| (it.segment.clone(), it.offsets.start..it.offsets.end.min(log.local_log_start())))
            .collect();
        let end = ranges.last().map_or(log.log_start(), |(_, offsets)| offsets.end);
        if log.is_remote(end) { Err(end) } else { Ok(ranges) }
    }

    /// Returns the local log start offset (ListOffsets -4).
    #[must_use]
    pub fn earliest_local_offset(&self) -> Option<FoundOffset> {
        self.log.as_ref().map(|log| found(log, log.local_log_start()))
    }

    /// Returns the highest offset in the store (ListOffsets -5).
    #[must_use]
    pub fn latest_tiered_offset(&self, remote: &RemoteLog) -> Option<FoundOffset> {
        let log = self.log.as_ref().filter(|log| log.is_tiered())?;
        remote.highest_offset(&lineage(log)).map(|offset| found(log, offset))
    }

    /// Returns the first offset that is still to be uploaded (ListOffsets -6).
    #[must_use]
    pub fn earliest_pending_upload_offset(&self, remote: &RemoteLog) -> Option<FoundOffset> {
        let log = self.log.as_ref().filter(|log| log.is_tiered())?;
        match remote.highest_offset(&lineage(log)) {
            Some(highest) => Some(found(log, log.log_start().max(highest + 1))),
            None => (!log.has_remote_records()).then(|| found(log, log.log_start())),
        }
    }
}

/// A remote segment, and offsets in it.
pub type RemoteRange = (Arc<RemoteSegment>, Range<i64>);

/// The producer id and first offset of aborted transactions.
type Aborted = Vec<(i64, i64)>;

fn found(log: &Log, offset: i64) -> FoundOffset {
    FoundOffset { offset, timestamp_ms: -1, leader_epoch: log.epoch_at(offset).unwrap_or(-1) }
}

/// Returns the aborted transactions that overlap `records`. Their markers may be in any later segment, remote or local.
fn aborted_transactions<S: RemoteSource>(
    log: &Log,
    lineage: &Lineage,
    remote: &RemoteLog,
    source: &S,
    records: &[u8],
    offsets: Range<i64>,
) -> Poll<Result<Aborted, RemoteReadError<S::Error>>> {
    let (mut aborted, mut from) = (Vec::new(), offsets.start);
    let mut is_complete = !has_transactional_batch(records);
    let mut extents = remote.contiguous_extents(lineage, from);
    while !is_complete && log.is_remote(from) {
        let extent = extents.next().ok_or(RemoteReadError::NoSegment(from))?;
        let end = extent.offsets.end.min(log.local_log_start());
        let mut visit = |txn: AbortedTxn| {
            if (from..end).contains(&txn.last_offset) {
                aborted
                    .extend((txn.first_offset < offsets.end).then_some((txn.producer_id, txn.first_offset)));
                // Followers of earlier releases may have stored an offset beyond the marker.
                is_complete = txn.last_stable_offset.min(txn.last_offset.saturating_add(1)) >= offsets.end;
            }
            !is_complete
        };
        if !extent.segment.txn_index_empty {
            ready!(source.aborted_transactions(extent.segment, from, &mut visit))
                .map_err(RemoteReadError::Store)?;
        }
        is_complete |= mutant::is("tier-misses-later-aborts");
        from = end;
    }
    if !is_complete {
        let local = log.aborted_transactions(from, offsets.end).map_err(RemoteReadError::Local)?;
        aborted.extend(local.iter().map(|txn| (txn.producer_id, txn.first_offset)));
    }
    Poll::Ready(Ok(aborted))
}

fn has_transactional_batch(mut records: &[u8]) -> bool {
    while let Ok(entry) = Entry::parse(records) {
        if entry.as_batch().is_some_and(|batch| batch.is_transactional()) {
            return true;
        }
        records = &records[entry.bytes().len()..];
    }
    false
}
