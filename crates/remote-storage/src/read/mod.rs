//! Reads of record batches.
//!
//! The cache is divided so that no kind of value can keep out another that the same fetch needs:
//!
//! | Share | Contents |
//! |---|---|
//! | 3/4 | blocks; responses may refer to half of them |
//! | 1/16 | copies for responses, made when that half is taken |
//! | 1/8 | manifests and block boundaries, and offset indexes while they are loaded |
//! | 1/16 | aborted transactions |

mod ahead;
pub(crate) mod block;
mod budget;
mod cache;
pub(crate) mod indexes;
mod layout;
mod loads;
mod objects;

use std::ops::Range;
use std::sync::Arc;
use std::task::{Poll, Waker, ready};

use bytes::Bytes;
use ottla_tiering::RemoteSegment;
use tokio::sync::Semaphore;
use uuid::Uuid;

use self::ahead::Cursors;
use self::block::Block;
use self::budget::{Budget, Charge, guarded};
use self::cache::Cache;
use self::layout::Layout;
use self::loads::{Data, DataKey};
use crate::store::client::Client;
use crate::{AbortedTransaction, Error};

/// A little less than two fetches of the default size, so that a block leaves no small third one.
const MAX_BLOCK_SIZE: usize = (2 << 20) - (32 << 10);
const MIN_BLOCK_SIZE: usize = 64 << 10;
const MAX_READ_AHEAD: usize = 128 << 20;
/// The size of a read while unsent responses hold all the memory that they may.
const MIN_COPY_BYTES: usize = 16 << 10;
const MAX_INDEX_READS: usize = 16;

/// A read of record batches from one segment.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct ReadRequest<'a> {
    /// The segment.
    pub segment: &'a Arc<RemoteSegment>,
    /// Selects the batches whose last offset is at least `start` and whose base offset is below `end`.
    pub offsets: Range<i64>,
    /// The most bytes to return.
    pub max_bytes: usize,
    /// Whether to return the first batch even if it exceeds `max_bytes`. The default is true.
    pub at_least_one: bool,
    /// The next segments of the partition, for read-ahead. Up to 64 are used. The default is none.
    pub following: &'a [Arc<RemoteSegment>],
}

impl<'a> ReadRequest<'a> {
    /// Creates a request.
    pub fn new(segment: &'a Arc<RemoteSegment>, offsets: Range<i64>, max_bytes: usize) -> ReadRequest<'a> {
        ReadRequest { segment, offsets, max_bytes, at_least_one: true, following: &[] }
    }
}

/// The result of a read. It may have fewer batches than would fit, because it ends with a cached block.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Batches {
    /// Whole batches whose CRCs have been checked. They count against the cache until they are dropped.
    pub records: Bytes,
    /// The offset after the last batch. If `records` is empty, it is `offsets.end` when the segment has no
    /// matching batch, and `offsets.start` when the first one did not fit.
    pub next_offset: i64,
}

pub(crate) struct Reader {
    client: Arc<Client>,
    block_size: usize,
    data: Arc<Cache<DataKey, Data>>,
    layouts: Arc<Cache<Uuid, Arc<Layout>>>,
    transactions: Arc<Cache<Uuid, Arc<[AbortedTransaction]>>>,
    /// The blocks that responses refer to. They also count in `data`.
    loans: Arc<Budget>,
    copies: Arc<Budget>,
    cursors: Cursors,
    index_reads: Semaphore,
}

/// A cached block that reaches the requested offset.
struct Found {
    key: DataKey,
    block: Arc<Block>,
    charge: Arc<Charge>,
    layout: Arc<Layout>,
}

impl Reader {
    pub(crate) fn new(client: Arc<Client>) -> Reader {
        let (limit, runtime) = (client.config.cache_bytes, &client.runtime);
        let block_size = (limit / 64).clamp(MIN_BLOCK_SIZE, MAX_BLOCK_SIZE);
        let max_window = client.config.max_read_ahead.unwrap_or(MAX_READ_AHEAD).min(limit / 8 * 3);
        Reader {
            block_size,
            data: Cache::new(limit / 4 * 3, limit, runtime.clone()),
            layouts: Cache::new(limit / 8, limit / 16, runtime.clone()),
            transactions: Cache::new(limit / 16, limit / 32, runtime.clone()),
            loans: Budget::new(limit / 8 * 3),
            copies: Budget::new(limit / 16),
            cursors: Cursors::new(block_size, max_window),
            index_reads: Semaphore::new(MAX_INDEX_READS),
            client,
        }
    }

    pub(crate) fn used_bytes(&self) -> usize {
        self.data.budget.used()
            + self.layouts.budget.used()
            + self.transactions.budget.used()
            + self.copies.used()
    }

    pub(crate) fn pending_loads(&self) -> usize {
        self.data.loads() + self.layouts.loads() + self.transactions.loads()
    }

    pub(crate) fn evict(&self, segment: Uuid) {
        self.data.remove(|(DataKey::Block { id, .. } | DataKey::Chunks { id, .. })| *id == segment);
        self.layouts.remove(|id| *id == segment);
        self.transactions.remove(|id| *id == segment);
    }

    pub(crate) fn poll_read(
        self: &Arc<Self>,
        request: &ReadRequest<'_>,
        waker: &Waker,
    ) -> Poll<Result<Batches, Error>> {
        let Some(Found { key, block, charge, layout }) = ready!(self.poll_block(request, waker))? else {
            return Poll::Ready(Ok(Batches { records: Bytes::new(), next_offset: request.offsets.end }));
        };
        let select = |max_bytes, at_least_one| block.select(&request.offsets, max_bytes, at_least_one);
        let (mut range, mut next_offset) = select(request.max_bytes, request.at_least_one);
        if range.is_empty() {
            return Poll::Ready(Ok(Batches { records: Bytes::new(), next_offset }));
        }
        let records = match self.lend(&block, charge.bytes()) {
            Some(loan) => guarded(block.bytes.slice(range.clone()), (charge, loan)),
            // Consumers that have stopped reading must not pin the whole cache, nor stop the others.
            None => {
                (range, next_offset) =
                    select(range.len().min(self.copies.available().max(MIN_COPY_BYTES)), true);
                guarded(Bytes::copy_from_slice(&block.bytes[range.clone()]), self.copies.charge(range.len()))
            }
        };
        self.mark_read(request.segment.id, key, range.end == block.bytes.len());
        let window = self.cursors.advance(request, next_offset);
        self.read_ahead(request, &layout, block.end(), window);
        Poll::Ready(Ok(Batches { records, next_offset }))
    }

    /// A layout is leased for as long as its block. Otherwise readers that have only a block and readers that
    /// have only a layout would wait for each other's memory.
    fn mark_read(&self, segment: Uuid, block: DataKey, done: bool) {
        self.data.mark_read(block, done);
        self.layouts.mark_read(segment, done);
    }

    fn lend(&self, block: &Block, bytes: usize) -> Option<Arc<Charge>> {
        let mut current = block.loan.lock();
        let loan = current.upgrade().or_else(|| self.loans.try_charge(bytes).map(Arc::new))?;
        *current = Arc::downgrade(&loan);
        Some(loan)
    }

    /// Finds the first block that reaches `request.offsets.start`.
    fn poll_block(
        self: &Arc<Self>,
        request: &ReadRequest<'_>,
        waker: &Waker,
    ) -> Poll<Result<Option<Found>, Error>> {
        let ReadRequest { segment, offsets, .. } = request;
        if segment.size == 0 || offsets.is_empty() || offsets.start > segment.end_offset {
            return Poll::Ready(Ok(None));
        }
        // Where the first block is certainly the right one, it is loaded without waiting for the next poll.
        let wants_first = offsets.start <= segment.start_offset || segment.size as usize <= self.block_size;
        let Poll::Ready(layout) =
            self.layouts.poll(segment.id, waker, || self.load_layout(segment, wants_first.into()))
        else {
            self.cursors.missed(request);
            return Poll::Pending;
        };
        let layout = layout.result?;
        let mut position = layout.locate(offsets.start);
        while let Some(span) = layout.span(position) {
            let key = DataKey::Block { id: segment.id, start: span.start };
            let Poll::Ready(cached) =
                self.data.poll(key, waker, || self.load_block(segment.id, &layout, span))
            else {
                self.layouts.renew(segment.id);
                self.read_ahead(request, &layout, span.boundary, self.cursors.missed(request));
                return Poll::Pending;
            };
            let data = cached.result.inspect_err(|_| self.layouts.mark_read(segment.id, true))?;
            let Data::Block(block) = data else { unreachable!("the key is that of a block") };
            layout.learn(&block);
            if block.reaches(offsets.start) {
                return Poll::Ready(Ok(Some(Found { key, block, charge: cached.charge, layout })));
            }
            if let Some(error) = &block.error {
                // The manifest or the index may be the corrupt object.
                self.layouts.suspect(segment.id);
                self.data.suspect(key);
                self.mark_read(segment.id, key, false);
                return Poll::Ready(Err(error.clone()));
            }
            self.data.mark_read(key, true);
            if block.bytes.is_empty() {
                // It only showed the size of a large batch, which the next span covers.
                self.data.remove(|other| *other == key);
            }
            position = block.end();
        }
        self.layouts.mark_read(segment.id, true);
        Poll::Ready(Ok(None))
    }
}
