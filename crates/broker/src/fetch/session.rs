//! Incremental fetch sessions (KIP-227): a request reads only the partitions that have changed.
//!
//! A follower may fetch many thousands of partitions at least twice a second, and most of them are idle. The
//! same goes for a large consumer. Each partition in a session therefore has a [`PartitionWatch`], and the
//! cost of a request depends on the changes since the previous one, not on the size of the session. A
//! partition is *due* (read for the next response) if the request names it, if it has changed, or if it has
//! unfinished work: records that did not fit, an error, or a follower that is about to join the ISR.
//!
//! A sessionless fetch uses a temporary session that is not cached ([`super::session_cache`]).

use std::sync::{Arc, Weak};

use foldhash::fast::RandomState;
use hashbrown::HashMap;
use hashbrown::hash_map::Entry;
use ottla_log::Slice;
use ottla_protocol::ErrorCode;
use ottla_replica::{FetchRead, Reader};

use super::params::{FetchPartition, TopicRef};
use super::session_signal::{PartitionWatch, SessionSignal};
use crate::partition::Partition;
use crate::storage::nonblocking::{Obstacle, RequestError, Retry};

/// The result for a partition of a follower's fetch that could not be read without waiting for a disk. An incremental
/// response omits the partition, and the next request tries it again.
pub(super) const NOT_READ: ErrorCode = ErrorCode::RequestTimedOut;

/// One partition of a session.
#[derive(Debug)]
pub(super) struct CachedPartition {
    requested: FetchPartition,
    /// The offsets in the last response that included this partition.
    last_sent: Option<LastSent>,
    watch: Arc<PartitionWatch>,
    /// The watched partition. A recreated partition is a different object and needs a new subscription.
    watched: Weak<Partition>,
    /// Whether the slot is in the session's `due` list.
    is_due: bool,
    /// Whether the last response had records from this partition. If so, the others are read first next time.
    was_served: bool,
}

/// The offsets whose change puts a partition into an incremental response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct LastSent {
    high_watermark: i64,
    log_start_offset: i64,
}

/// The fetch session of a follower or a consumer.
#[derive(Debug)]
pub(crate) struct FetchSession {
    id: i32,
    /// The epoch that the next request must carry.
    next_epoch: i32,
    uses_ids: bool,
    /// Indexed by slot. The slots of removed partitions are `None` and listed in `free`.
    partitions: Vec<Option<CachedPartition>>,
    free: Vec<u32>,
    slots: HashMap<(TopicRef, i32), u32, RandomState>,
    /// The slots to read for the current response.
    due: Vec<u32>,
    /// The slots to read for the next response.
    due_next: Vec<u32>,
    /// The slots that had records in the last response. For fairness they are read last for the next one.
    served: Vec<u32>,
    signal: Arc<SessionSignal>,
    reader: Option<Reader>,
}

/// The data read from one partition.
#[derive(Debug)]
pub(super) struct PartitionRead {
    pub(super) read: FetchRead,
    /// The replica that the consumer should fetch from instead (KIP-392).
    pub(super) preferred_read_replica: Option<i32>,
    /// The partition, for updating its metrics when the response is built.
    pub(super) partition: Arc<Partition>,
}

/// The result of reading one partition.
pub(super) type ReadResult = Result<PartitionRead, ErrorCode>;

impl Reads {
    /// Verifies the records that were found. A partition's damage becomes its error, and a cache miss is left in `retry`.
    pub(super) fn verify(&mut self, retry: &mut Retry) {
        self.bytes = 0;
        for (_, result) in &mut self.results {
            let Ok(PartitionRead { read: FetchRead { slice: Some(slice), .. }, partition, .. }) = result
            else {
                continue;
            };
            match partition.verify(slice, i64::MAX) {
                Ok(()) => self.bytes += slice.len(),
                Err(miss @ RequestError::Blocked(Obstacle::CacheMiss(_))) => _ = retry.record(miss),
                Err(error) => *result = Err(error.code()),
            }
        }
    }
}

/// The results of one pass over all due partitions.
#[derive(Debug, Default)]
pub(super) struct Reads {
    results: Vec<(u32, ReadResult)>,
    /// Bytes of records.
    pub(super) bytes: usize,
    /// Whether an error, a diverging epoch or a preferred read replica requires an immediate response.
    pub(super) must_respond: bool,
    /// Whether a read stopped at the end of a segment although more records follow.
    pub(super) is_cut_short: bool,
    /// The number of partitions that do not exist.
    pub(super) missing: usize,
    /// Whether the follower has not been sent the current high watermark.
    pub(super) owes_watermark: bool,
    /// Whether the reader has records above the high watermark, which is therefore about to move.
    pub(super) expects_watermark: bool,
    /// Whether a consumer got no records from a partition because they are not loaded from tiered storage.
    pub(super) awaits_tier: bool,
}

/// A partition to include in the response.
#[derive(Debug)]
pub(super) struct ResponsePartition {
    pub(super) requested: FetchPartition,
    pub(super) result: ReadResult,
}

impl FetchSession {
    /// The memory that one partition uses in a session until its first response is sent.
    pub(crate) const PARTITION_BYTES: usize = size_of::<Option<CachedPartition>>()
        + size_of::<PartitionWatch>()
        + 2 * size_of::<((TopicRef, i32), u32)>()
        + size_of::<(u32, ReadResult)>()
        + size_of::<ResponsePartition>();

    pub(super) fn new(id: i32, uses_ids: bool) -> FetchSession {
        FetchSession {
            id,
            next_epoch: 1,
            uses_ids,
            partitions: Vec::new(),
            free: Vec::new(),
            slots: HashMap::default(),
            due: Vec::new(),
            due_next: Vec::new(),
            served: Vec::new(),
            signal: Arc::default(),
            reader: None,
        }
    }

    pub(super) fn id(&self) -> i32 {
        self.id
    }

    pub(super) fn uses_ids(&self) -> bool {
        self.uses_ids
    }

    /// The epoch that the next request must carry.
    pub(super) fn next_epoch(&self) -> i32 {
        self.next_epoch
    }

    /// Returns the signal that a delayed fetch of this session waits on.
    pub(super) fn signal(&self) -> Arc<SessionSignal> {
        self.signal.clone()
    }

    /// Returns the number of partitions in the session.
    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    /// Increments the session epoch for a new request.
    pub(super) fn advance(&mut self) {
        self.next_epoch = self.next_epoch.checked_add(1).unwrap_or(1);
    }

    /// Sets the reader. If it differs from the previous request's (in isolation level, for example), all
    /// partitions become due, because the earlier results do not apply to it.
    pub(super) fn set_reader(&mut self, reader: Reader) {
        self.signal.set_is_consumer(matches!(reader, Reader::Client { .. }));
        if self.reader.replace(reader).is_some_and(|before| before != reader) {
            self.mark_all_due();
        }
    }

    /// Marks all partitions as due, for a response that depends on more than their logs.
    pub(super) fn mark_all_due(&mut self) {
        (0..self.partitions.len() as u32).for_each(|slot| self.set_due(slot));
    }

    /// Applies a request: adds or updates the `requested` partitions and removes the `forgotten` ones. If a
    /// partition is listed twice, the last entry wins.
    pub(super) fn update(&mut self, requested: Vec<FetchPartition>, forgotten: &[(TopicRef, i32)]) {
        // Read order: partitions left over from the last response, then changed ones, then those that were
        // just served.
        let due_next = std::mem::take(&mut self.due_next);
        due_next.into_iter().for_each(|slot| self.set_due(slot));
        self.mark_changed_due();
        let served = std::mem::take(&mut self.served);
        for fetch_partition in requested {
            let slot = self.upsert(fetch_partition);
            if self.partitions[slot as usize].as_ref().is_some_and(|cached| !cached.was_served) {
                self.set_due(slot);
            }
        }
        for slot in served {
            if let Some(Some(cached)) = self.partitions.get_mut(slot as usize) {
                cached.was_served = false;
                self.set_due(slot);
            }
        }
        for key in forgotten {
            let Some(slot) = self.slots.remove(key) else { continue };
            if let Some(cached) = self.partitions[slot as usize].take() {
                cached.watch.close();
            }
            self.free.push(slot);
        }
        if !forgotten.is_empty() {
            self.due.retain(|slot| self.partitions[*slot as usize].is_some());
        }
    }

    /// Updates a partition in its slot, allocating one if needed, and returns the slot.
    fn upsert(&mut self, requested: FetchPartition) -> u32 {
        let slot = match self.slots.entry((requested.topic.clone(), requested.partition)) {
            Entry::Occupied(known) => *known.get(),
            Entry::Vacant(new) => {
                let slot = self.free.pop().unwrap_or_else(|| {
                    self.partitions.push(None);
                    (self.partitions.len() - 1) as u32
                });
                *new.insert(slot)
            }
        };
        match &mut self.partitions[slot as usize] {
            Some(cached) => cached.requested = requested,
            vacant => {
                *vacant = Some(CachedPartition {
                    requested,
                    last_sent: None,
                    watch: PartitionWatch::new(slot, &self.signal),
                    watched: Weak::new(),
                    is_due: false,
                    was_served: false,
                });
            }
        }
        slot
    }

    fn set_due(&mut self, slot: u32) {
        if let Some(Some(cached)) = self.partitions.get_mut(slot as usize)
            && !std::mem::replace(&mut cached.is_due, true)
        {
            self.due.push(slot);
        }
    }

    /// Marks the partitions that have changed as due.
    fn mark_changed_due(&mut self) {
        for slot in self.signal.take_changed() {
            if let Some(Some(cached)) = self.partitions.get(slot as usize) {
                cached.watch.rearm();
                self.set_due(slot);
            }
        }
    }

    /// Reads all due partitions. `find` looks a partition up. `read` reads it, given the remaining byte
    /// budget and whether no records have been read yet.
    pub(super) fn read(
        &mut self,
        max_bytes: usize,
        find: impl Fn(&FetchPartition) -> Result<Arc<Partition>, ErrorCode>,
        mut read: impl FnMut(&FetchPartition, Arc<Partition>, usize, bool) -> ReadResult,
    ) -> Reads {
        self.mark_changed_due();
        let mut reads = Reads { results: Vec::with_capacity(self.due.len()), ..Reads::default() };
        for &slot in &self.due {
            let Some(cached) = &mut self.partitions[slot as usize] else { continue };
            let remaining_bytes = max_bytes - reads.bytes.min(max_bytes);
            let found = find(&cached.requested);
            let is_missing =
                matches!(found, Err(ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId));
            reads.missing += usize::from(is_missing);
            let result = found.and_then(|partition| {
                if cached.watched.as_ptr() != Arc::as_ptr(&partition) {
                    partition.waiters().listen(cached.watch.clone());
                    cached.watched = Arc::downgrade(&partition);
                }
                // The first batch is returned even if it exceeds every limit, so that the consumer makes
                // progress (KIP-74).
                read(&cached.requested, partition, remaining_bytes, reads.bytes == 0)
            });
            match &result {
                Ok(PartitionRead { read, preferred_read_replica, partition }) => {
                    reads.awaits_tier |= read.behind
                        && read.slice.is_none()
                        && partition.is_remote(cached.requested.fetch.offset);
                    reads.bytes += read.slice.as_ref().map_or(0, Slice::len);
                    reads.must_respond |= read.diverging.is_some() || preferred_read_replica.is_some();
                    reads.owes_watermark |= read.owes_watermark && cached.last_sent != Some(last_sent(read));
                    reads.expects_watermark |= cached.requested.fetch.offset > read.high_watermark;
                    reads.is_cut_short |= read.is_cut_short;
                }
                // Consumers retry UNKNOWN_SERVER_ERROR, as for a missing remote object, without any backoff.
                Err(NOT_READ | ErrorCode::UnknownServerError) => {}
                Err(_) => reads.must_respond |= !is_missing,
            }
            reads.results.push((slot, result));
        }
        reads
    }

    /// Prepares to wait after reads that did not complete the fetch: partitions with nothing to report stop
    /// being due.
    pub(super) fn prepare_to_wait(&mut self, reads: &Reads, is_full: bool) {
        self.due.clear();
        for (slot, result) in &reads.results {
            let Some(cached) = &mut self.partitions[*slot as usize] else { continue };
            // A missing partition stays due, because the response must report its error.
            let has_changes =
                |at: &PartitionRead| at.read.behind || cached.last_sent != Some(last_sent(&at.read));
            if is_full || result.as_ref().map_or(true, has_changes) {
                self.due.push(*slot);
                continue;
            }
            cached.is_due = false;
            if result.as_ref().is_ok_and(|at| at.read.joining) {
                self.due_next.push(*slot);
            }
        }
    }

    /// Returns the partitions for the response and records their offsets as sent. A full fetch (`is_full`)
    /// includes all partitions, an incremental one only those that changed.
    pub(super) fn response_partitions(&mut self, reads: Reads, is_full: bool) -> Vec<ResponsePartition> {
        self.due.clear();
        let mut included = Vec::with_capacity(if is_full { reads.results.len() } else { 0 });
        for (slot, result) in reads.results {
            let Some(cached) = &mut self.partitions[slot as usize] else { continue };
            cached.is_due = false;
            if !is_full && matches!(result, Err(NOT_READ)) {
                self.due_next.push(slot);
                continue;
            }
            // After truncating or comparing, the fetcher must be sent the high watermark again.
            let is_applied =
                |at: &&PartitionRead| at.read.diverging.is_none() && !cached.requested.fetch.is_comparison();
            let now = result.as_ref().ok().filter(is_applied).map(|at| last_sent(&at.read));
            let has_data =
                result.as_ref().is_ok_and(|at| at.read.slice.as_ref().is_some_and(|slice| !slice.is_empty()));
            let (has_changes, more) = match &result {
                Ok(at) => (
                    has_data || at.read.diverging.is_some() || at.preferred_read_replica.is_some(),
                    at.read.behind || at.read.joining,
                ),
                Err(_) => (true, true),
            };
            if has_data {
                cached.was_served = true;
                self.served.push(slot);
            } else if has_changes || more {
                self.due_next.push(slot);
            }
            if is_full || has_changes || cached.last_sent != now {
                cached.last_sent = now;
                included.push(ResponsePartition { requested: cached.requested.clone(), result });
            }
        }
        included
    }
}

impl Drop for FetchSession {
    fn drop(&mut self) {
        self.partitions.iter().flatten().for_each(|cached| cached.watch.close());
    }
}

fn last_sent(read: &FetchRead) -> LastSent {
    LastSent { high_watermark: read.high_watermark, log_start_offset: read.log_start_offset }
}

#[cfg(test)]
mod tests;
