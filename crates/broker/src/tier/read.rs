//! Serves fetches from the cache of remote records, and looks up timestamps in the store.

use std::cmp::Reverse;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::task::{Poll, Waker};

use bytes::Bytes;
use ottla_base::sort::StableSort;
use ottla_log::{AbortedTxn, Log, Slice};
use ottla_protocol::ErrorCode;
use ottla_remote_storage::{Error, ErrorKind, ReadRequest, RemoteStorage, TimestampOffset};
use ottla_replica::{FetchRead, ReadError, RemoteRange, RemoteReadError, RemoteSource, Replica};
use ottla_tiering::{Extent, METADATA_TOPIC, RemoteSegment};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use super::manager::{RemoteLogManager, key, millis};
use super::metrics::Counter;
use crate::partition::tier::{Lookup, MAX_TIMESTAMP, RemoteFetch, RemoteTier, TimestampQuery};
use crate::partition::{FoundOffset, OffsetSpec, Partition};

struct CachedSource<'a> {
    storage: &'a RemoteStorage,
    fetch: RemoteFetch,
    waker: Waker,
}

impl RemoteSource for CachedSource<'_> {
    type Error = Error;

    fn batches(
        &self,
        extent: &Extent<'_>,
        following: &[Arc<RemoteSegment>],
    ) -> Poll<Result<(Bytes, i64), Error>> {
        let mut request = ReadRequest::new(extent.segment, extent.offsets.clone(), self.fetch.max_bytes);
        (request.at_least_one, request.following) = (self.fetch.at_least_one, following);
        self.storage.poll_read(&request, &self.waker).map_ok(|batches| (batches.records, batches.next_offset))
    }

    fn aborted_transactions(
        &self,
        segment: &Arc<RemoteSegment>,
        from: i64,
        visit: &mut dyn FnMut(AbortedTxn) -> bool,
    ) -> Poll<Result<(), Error>> {
        self.storage.poll_aborted_transactions(segment, &self.waker).map_ok(|index| {
            let relevant = &index[index.partition_point(|txn| txn.last_offset < from)..];
            let _ = relevant.iter().all(|txn| {
                visit(AbortedTxn {
                    producer_id: txn.producer_id,
                    first_offset: txn.first_offset,
                    last_offset: txn.last_offset,
                    last_stable_offset: txn.last_stable_offset,
                })
            });
        })
    }

    fn limits(&self) -> (usize, bool) {
        (self.fetch.max_bytes, self.fetch.at_least_one)
    }
}

impl RemoteLogManager {
    /// Leaves `read` without records while the metadata or the records are loading, the quota is exceeded or the store is
    /// down. The consumer then waits.
    pub(super) fn read_cached(
        &self,
        partition: &Arc<Partition>,
        replica: &Replica,
        fetch: RemoteFetch,
        read: &mut FetchRead,
    ) -> Result<(), ReadError> {
        let now_ms = self.replicas.brokers().now_ms();
        let is_wanted = (fetch.max_bytes > 0 || fetch.at_least_one) && !self.fetch_quota.is_exceeded(now_ms);
        let Some(remote) = self.remote_log(partition).filter(|_| is_wanted) else { return Ok(()) };
        let source = CachedSource { storage: &self.storage, fetch, waker: partition.clone().into() };
        let Poll::Ready(result) =
            replica.fetch_remote(read, fetch.offset, fetch.read_committed, &remote, &source)
        else {
            return Ok(());
        };
        match result {
            Ok(()) => {
                let (bytes, topic) = (read.slice.as_ref().map_or(0, Slice::len), partition.shared_topic());
                if self.fetch_quota.is_on() {
                    self.fetch_quota.record(bytes, now_ms);
                }
                self.counters.add(&topic, Counter::FetchRequests, 1);
                self.counters.add(&topic, Counter::FetchBytes, bytes as u64);
                if let Some(status) = self.statuses.lock().get_mut(&key(partition)) {
                    status.read_succeeded(fetch.offset);
                }
                Ok(())
            }
            Err(RemoteReadError::Store(error)) => {
                Ok(self.store_read_failed(partition, fetch.offset, &error)?)
            }
            Err(RemoteReadError::NoSegment(offset)) => Ok(self.segment_missing(partition, offset)?),
            Err(RemoteReadError::Local(error)) => Err(ReadError::of_log(error, |error| {
                self.read_failed(partition, fetch.offset, &error.to_string())
            })),
        }
    }

    /// Returns `Ok` if the reader should wait and try again.
    fn store_read_failed(&self, partition: &Partition, offset: i64, error: &Error) -> Result<(), ErrorCode> {
        self.read_failed(partition, offset, &self.store_failed(error));
        if error.kind() == ErrorKind::Unavailable { Ok(()) } else { Err(ErrorCode::UnknownServerError) }
    }

    /// Returns `Ok` if the reader should wait and try again.
    fn segment_missing(&self, partition: &Partition, offset: i64) -> Result<(), ErrorCode> {
        // Without an earlier segment, the leader is about to raise the log start offset, or has an alarm for lost metadata.
        let has_earlier = self.remote_log(partition).is_some_and(|log| {
            log.segments()
                .any(|it| it.end_offset < offset && it.state == ottla_tiering::SegmentState::CopyFinished)
        });
        if !has_earlier {
            return Ok(());
        }
        self.read_failed(
            partition,
            offset,
            &format!("{METADATA_TOPIC} lists no segment that holds it; run `ottla tier verify`"),
        );
        Err(ErrorCode::UnknownServerError)
    }

    fn read_failed(&self, partition: &Partition, offset: i64, why: &str) {
        let message = format!("failed to read offset {offset} of {partition:?} from tiered storage: {why}");
        self.counters.add(&partition.shared_topic(), Counter::FetchErrors, 1);
        let is_new = self.statuses.lock().entry(key(partition)).or_default().read_failed(offset, &message);
        if is_new {
            self.log_error(&message);
        }
    }

    /// Starts a lookup. The sender is dropped if it times out or too many are waiting.
    pub(super) fn spawn_lookup(
        self: &Arc<Self>,
        partition: Arc<Partition>,
        query: TimestampQuery,
    ) -> oneshot::Receiver<Lookup> {
        let (mut sender, receiver) = oneshot::channel();
        let Ok(queued) = self.queued_lookups.clone().try_acquire_owned() else { return receiver };
        let limit_ms = if query.timeout_ms > 0 {
            query.timeout_ms.into()
        } else {
            self.config.load().list_offsets_timeout_ms
        };
        let manager = self.clone();
        self.spawn(async move {
            let _queued = queued;
            let found = tokio::select! {
                found = timeout(millis(limit_ms), manager.look_up(&partition, query)) => found,
                () = sender.closed() => return,
            };
            let _ = found.map(|found| sender.send(found));
        });
        receiver
    }

    async fn look_up(self: &Arc<Self>, partition: &Arc<Partition>, query: TimestampQuery) -> Lookup {
        if query.timestamp_ms == MAX_TIMESTAMP {
            loop {
                match Box::pin(self.look_up_largest(partition, query)).await? {
                    Some(found) => return Ok(found),
                    None => sleep(self.backoff(1)).await,
                }
            }
        }
        let mut from = 0;
        loop {
            let manager = self.clone();
            let next = partition.in_disk_queue(move |partition, replica, _| {
                manager.next_range(partition, replica, query, from)
            });
            let (segment, offsets) = match next.await.ok_or(ErrorCode::KafkaStorageError)?? {
                ControlFlow::Break(found) => return Ok(found),
                ControlFlow::Continue(Some(range)) => range,
                ControlFlow::Continue(None) => {
                    sleep(self.backoff(1)).await;
                    continue;
                }
            };
            let permit = self.running_lookups.acquire().await;
            match Box::pin(self.storage.find_timestamp(&segment, query.timestamp_ms, offsets.clone())).await {
                Ok(Some(it)) => return Ok(Some(found_offset(it))),
                Ok(None) => from = offsets.end,
                // Retention has deleted the segment meanwhile.
                Err(_) if partition.log_start() >= offsets.end => {}
                Err(error) => {
                    drop(permit);
                    self.store_read_failed(partition, offsets.start, &error)?;
                    sleep(self.backoff(1)).await;
                }
            }
        }
    }

    /// Looks up the first record with the largest timestamp. Returns `None` if that must be tried again.
    async fn look_up_largest(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        query: TimestampQuery,
    ) -> Result<Option<Option<FoundOffset>>, ErrorCode> {
        let manager = self.clone();
        let parts = partition.in_disk_queue(move |partition, replica, _| {
            let local =
                replica.offset_of(OffsetSpec::MaxTimestamp, query.requester, query.current_leader_epoch)?;
            if !replica.log().is_some_and(Log::has_remote_records) {
                return Ok(Some((local, Vec::new())));
            }
            match manager.remote_log(partition).map(|remote| replica.remote_ranges(&remote)) {
                Some(Ok(ranges)) => Ok(Some((local, ranges))),
                Some(Err(offset)) => manager.segment_missing(partition, offset).map(|()| None),
                None => Ok(None),
            }
        });
        let Some((mut best, mut ranges)) = parts.await.ok_or(ErrorCode::KafkaStorageError)?? else {
            return Ok(None);
        };
        ranges.stable_sort_by_key(|(segment, _)| Reverse(segment.max_timestamp_ms));
        let _permit = self.running_lookups.acquire().await;
        for (segment, offsets) in ranges {
            // The segment's largest timestamp may belong to a record outside the range. Then search for the range's own.
            let mut low =
                best.map_or(0, |it| it.timestamp_ms.saturating_add((it.offset < offsets.start).into()));
            let (mut high, mut probe) = (segment.max_timestamp_ms, segment.max_timestamp_ms);
            while low <= high {
                match self.storage.find_timestamp(&segment, probe, offsets.clone()).await {
                    Ok(Some(it))
                        if best.is_some_and(|best| {
                            best.timestamp_ms == i64::MAX && best.offset <= it.offset
                        }) =>
                    {
                        break;
                    }
                    Ok(Some(it)) => (best, low) = (Some(found_offset(it)), it.timestamp_ms.saturating_add(1)),
                    Ok(None) => high = probe - 1,
                    Err(_) if partition.log_start() >= offsets.end => break,
                    Err(error) => {
                        return self.store_read_failed(partition, offsets.start, &error).map(|()| None);
                    }
                }
                probe = low.midpoint(high);
            }
        }
        Ok(Some(best))
    }

    /// Returns the next remote range to search, `None` to wait, or the result from the local segments. Both happen under
    /// one lock, so that no segment leaves the disk in between.
    fn next_range(
        &self,
        partition: &Partition,
        replica: &mut Replica,
        query: TimestampQuery,
        from: i64,
    ) -> Result<ControlFlow<Option<FoundOffset>, Option<RemoteRange>>, ErrorCode> {
        replica.offset_of(OffsetSpec::Tiered, query.requester, query.current_leader_epoch)?;
        if replica.log().is_some_and(Log::has_remote_records) {
            let Some(remote) = self.remote_log(partition) else { return Ok(ControlFlow::Continue(None)) };
            match replica.remote_range_at(query.timestamp_ms, from, &remote) {
                Ok(None) => {}
                Ok(range) => return Ok(ControlFlow::Continue(range)),
                Err(offset) => {
                    return self.segment_missing(partition, offset).map(|()| ControlFlow::Continue(None));
                }
            }
        }
        let spec = OffsetSpec::At(query.timestamp_ms);
        replica.offset_of(spec, query.requester, query.current_leader_epoch).map(ControlFlow::Break)
    }
}

fn found_offset(TimestampOffset { offset, timestamp_ms, leader_epoch, .. }: TimestampOffset) -> FoundOffset {
    FoundOffset { offset, timestamp_ms, leader_epoch }
}
