//! Reads of a segment's indexes: aborted transactions, look-ups by timestamp, and whole files.

use std::future::poll_fn;
use std::ops::Range;
use std::sync::Arc;
use std::task::{Poll, Waker, ready};

use bytes::{Buf, Bytes};
use ottla_records::Decompressor;
use ottla_tiering::RemoteSegment;

use super::block::entries;
use super::cache::{ENTRY_BYTES, Load};
use super::{Found, ReadRequest, Reader};
use crate::format::manifest::Manifest;
use crate::store::client::blocking;
use crate::{Error, IndexKind};

/// A batch that decompresses to more than this is searched as a stream.
const MAX_DECOMPRESSED_BYTES: usize = 16 << 20;

/// An entry of the transaction index.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct AbortedTransaction {
    /// The producer id.
    pub producer_id: i64,
    /// The offset of the transaction's first record.
    pub first_offset: i64,
    /// The offset of its abort marker.
    pub last_offset: i64,
    /// The last stable offset when the marker was written.
    pub last_stable_offset: i64,
}

/// The record that a look-up by timestamp found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct TimestampOffset {
    /// Its timestamp.
    pub timestamp_ms: i64,
    /// Its offset.
    pub offset: i64,
    /// The leader epoch of its batch, or -1 for magic 0 and 1.
    pub leader_epoch: i32,
}

impl Reader {
    async fn manifest(&self, segment: &RemoteSegment) -> Result<Arc<Manifest>, Error> {
        match self.layouts.peek(segment.id) {
            Some(layout) => Ok(layout.manifest.clone()),
            None => self.client.manifest(segment).await,
        }
    }

    pub(crate) async fn read_index<T>(
        &self,
        segment: &RemoteSegment,
        kind: IndexKind,
        parse: impl FnOnce(Bytes) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let _permit = self.index_reads.acquire().await;
        let manifest = self.manifest(segment).await?;
        let index = self.client.index(&manifest, kind).await;
        let parsed = index.and_then(|index| {
            parse(index).map_err(|error| self.client.failed("read", &manifest.indexes_key, error))
        });
        // The cached manifest may be the corrupt object.
        parsed.inspect_err(|_| self.layouts.suspect(segment.id))
    }

    pub(crate) fn poll_aborted_transactions(
        self: &Arc<Self>,
        segment: &Arc<RemoteSegment>,
        waker: &Waker,
    ) -> Poll<Result<Arc<[AbortedTransaction]>, Error>> {
        if segment.txn_index_empty {
            return Poll::Ready(Ok(Arc::default()));
        }
        let cached = ready!(self.transactions.poll(segment.id, waker, || self.load_transactions(segment)));
        self.transactions.mark_read(segment.id, true);
        Poll::Ready(cached.result)
    }

    fn load_transactions(self: &Arc<Self>, segment: &Arc<RemoteSegment>) -> Load<Arc<[AbortedTransaction]>> {
        let (reader, segment) = (self.clone(), segment.clone());
        Load {
            cost: ENTRY_BYTES,
            run: Box::new(move |charge| {
                Box::pin(async move {
                    let aborted = reader
                        .read_index(&segment, IndexKind::Transaction, |index| parse_transactions(&index))
                        .await?;
                    // Most lists are empty, and one fetch may need those of all later segments.
                    charge.resize(ENTRY_BYTES / 4 + size_of_val(&*aborted));
                    Ok(aborted)
                })
            }),
        }
    }

    pub(crate) async fn find_timestamp(
        self: &Arc<Self>,
        segment: &Arc<RemoteSegment>,
        timestamp_ms: i64,
        mut offsets: Range<i64>,
    ) -> Result<Option<TimestampOffset>, Error> {
        if segment.size as usize > self.block_size {
            let floor = self
                .read_index(segment, IndexKind::Timestamp, |index| time_floor(&index, segment, timestamp_ms));
            offsets.start = offsets.start.max(floor.await?);
        }
        loop {
            let request = ReadRequest::new(segment, offsets.clone(), usize::MAX);
            let found = poll_fn(|context| self.poll_block(&request, context.waker())).await?;
            let Some(Found { key, block, charge, layout }) = found else { return Ok(None) };
            self.mark_read(segment.id, key, true);
            offsets.start = block.next_offset;
            let wanted = request.offsets;
            let result = blocking(&self.client.runtime, move || {
                let _charge = charge;
                search(&block.bytes[block.select(&wanted, usize::MAX, true).0], timestamp_ms, &wanted)
            });
            if let Some(record) =
                result.await.map_err(|error| self.client.failed("read", &layout.manifest.log_key, error))?
            {
                return Ok(Some(record));
            }
        }
    }
}

pub(crate) fn parse_transactions(index: &[u8]) -> Result<Arc<[AbortedTransaction]>, Error> {
    let invalid = || Error::corrupt("invalid transaction index");
    let (entries, []) = index.as_chunks::<34>() else { return Err(invalid()) };
    let parse = |mut entry: &[u8]| {
        let version = entry.get_i16();
        let [producer_id, first_offset, last_offset, last_stable_offset] =
            std::array::from_fn(|_| entry.get_i64());
        let aborted = AbortedTransaction { producer_id, first_offset, last_offset, last_stable_offset };
        (version == 0 && first_offset <= last_offset).then_some(aborted).ok_or_else(invalid)
    };
    entries.iter().map(|entry| parse(entry)).collect()
}

/// Returns an offset below which all records are older than `timestamp_ms`.
pub(crate) fn time_floor(index: &[u8], segment: &RemoteSegment, timestamp_ms: i64) -> Result<i64, Error> {
    let invalid = || Error::corrupt("the time index does not match the segment");
    let (entries, []) = index.as_chunks::<12>() else { return Err(invalid()) };
    let (mut floor, mut previous) = (segment.start_offset, (i64::MIN, segment.start_offset));
    for mut entry in entries.iter().filter(|entry| **entry != [0; 12]).map(|entry| &entry[..]) {
        let (timestamp, offset) =
            (entry.get_i64(), segment.start_offset.saturating_add(entry.get_u32().into()));
        if timestamp < previous.0 || offset < previous.1 || offset > segment.end_offset {
            return Err(invalid());
        }
        if timestamp < timestamp_ms {
            floor = offset;
        }
        previous = (timestamp, offset);
    }
    Ok(floor)
}

fn search(batches: &[u8], earliest: i64, offsets: &Range<i64>) -> Result<Option<TimestampOffset>, Error> {
    let mut decompressor = Decompressor::new();
    for entry in entries(batches).filter(|entry| entry.max_timestamp() >= earliest) {
        let wanted = |timestamp, offset| timestamp >= earliest && offsets.contains(&offset);
        let found =
            entry.find_record(&mut decompressor, MAX_DECOMPRESSED_BYTES, wanted).map_err(Error::corrupt)?;
        if let Some((timestamp_ms, offset)) = found {
            return Ok(Some(TimestampOffset { timestamp_ms, offset, leader_epoch: entry.leader_epoch() }));
        }
    }
    Ok(None)
}
