//! Models of the object store and of `__remote_log_metadata`. Neither loses data, but requests to them are slow, fail,
//! or take effect after the sender has given up.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use ottla_log::{AbortedTxn, LogPrefix};
use ottla_records::BatchIter;
use ottla_replica::RemoteSource;
use ottla_tiering::{Extent, MetadataCache, MetadataRecord, RemoteLog, RemoteSegment, StoreAccess};
use uuid::Uuid;

use crate::cluster::rpc::Key;
use crate::cluster::world::World;
use crate::queue::Queue;

/// The longest time for which a request is in flight.
pub const IN_FLIGHT_MS: i64 = 5_000;
/// The size of an entry of a transaction index.
const ABORTED_TXN_BYTES: usize = 34;

/// One of a segment's three objects.
pub enum Object {
    Log(Bytes),
    Indexes(LogPrefix, Vec<u8>),
    Manifest,
}

/// A request that changes the store or the topic.
pub enum Write {
    Put(Uuid, Object),
    Delete(Uuid),
    Publish(Vec<u8>),
}

/// The objects of one segment that exist.
#[derive(Default)]
pub struct Objects {
    log: Option<Bytes>,
    indexes: Option<(LogPrefix, Vec<u8>)>,
    has_manifest: bool,
}

/// The faults between one node and the store or the topic.
#[derive(Debug, Clone, Copy, Default)]
pub struct Link {
    pub down_until: i64,
    pub delay_ms: i64,
    /// Failed requests per thousand.
    pub failures: u64,
}

/// The outcome of a request, and the time at which the sender learns it.
#[derive(Debug, Clone, Copy)]
pub struct Response {
    pub at: i64,
    pub is_ok: bool,
}

/// The store and the metadata topic.
pub struct Remote {
    pub objects: BTreeMap<Uuid, Objects>,
    pub topic: Vec<Vec<u8>>,
    /// The metadata at the end of the topic.
    pub latest: MetadataCache,
    /// The uploads whose journal entries were lost with a disk.
    pub lost_journal: BTreeSet<Uuid>,
    /// The time by which all requests have taken effect.
    pub busy_until: i64,
    /// Whether the store rejects new objects.
    pub is_full: bool,
    in_flight: Queue<Write>,
    requests: u64,
}

/// Returns a partition's segments.
pub fn remote_log(cache: &MetadataCache, key: Key) -> Arc<RemoteLog> {
    cache.history(key.0, key.1)
}

/// Applies a record of the topic. Duplicates and late records may be ignored.
pub fn apply(cache: &mut MetadataCache, value: &[u8]) {
    let _ = cache
        .apply(MetadataRecord::decode(value).expect("invariant 51 broken: a metadata record is unreadable"));
}

impl Remote {
    pub fn new() -> Remote {
        Remote {
            objects: BTreeMap::new(),
            topic: Vec::new(),
            latest: MetadataCache::default(),
            lost_journal: BTreeSet::new(),
            busy_until: 0,
            is_full: false,
            in_flight: Queue::new(),
            requests: 0,
        }
    }

    /// Returns the result of a broker's check of the store.
    pub fn access(&self) -> StoreAccess {
        if self.is_full { StoreAccess::NoWrites } else { StoreAccess::All }
    }

    /// Applies the requests that have arrived.
    pub fn advance(&mut self, now: i64) {
        while let Some((_, write)) = self.in_flight.pop(now) {
            match write {
                Write::Put(id, object) => {
                    let objects = self.objects.entry(id).or_default();
                    match object {
                        Object::Log(bytes) => objects.log = Some(bytes),
                        Object::Indexes(prefix, aborted) => objects.indexes = Some((prefix, aborted)),
                        Object::Manifest => objects.has_manifest = true,
                    }
                }
                Write::Delete(id) => drop(self.objects.remove(&id)),
                Write::Publish(value) => {
                    apply(&mut self.latest, &value);
                    self.topic.push(value);
                }
            }
        }
    }

    /// Returns a segment's batches, log prefix and transaction index, if all its objects exist.
    pub fn get(&self, segment: &RemoteSegment) -> Result<(&Bytes, &LogPrefix, &[u8]), String> {
        match self.objects.get(&segment.id) {
            Some(Objects { log: Some(log), indexes: Some((prefix, aborted)), has_manifest: true }) => {
                Ok((log, prefix, aborted))
            }
            _ => Err(format!("an object of {segment} is missing")),
        }
    }
}

impl World {
    /// Sends a request; `None` is a read. Half of the failed writes take effect anyway, possibly much later.
    pub(super) fn request_remote(&mut self, link: Link, write: Option<Write>) -> Response {
        let link = if self.injecting_faults { link } else { Link::default() };
        let at = self.now + self.random.between(0, link.delay_ms);
        let is_up =
            link.down_until <= self.now && !(self.remote.is_full && matches!(write, Some(Write::Put(..))));
        let is_ok = is_up && !self.random.chance(link.failures);
        if let Some(write) = write.filter(|_| is_ok || (is_up && self.random.chance(500))) {
            let arrives = self.random.between(self.now, if is_ok { at } else { self.now + IN_FLIGHT_MS });
            let remote = &mut self.remote;
            remote.requests += 1;
            remote.in_flight.push(arrives, remote.requests, write);
            remote.busy_until = remote.busy_until.max(arrives);
            remote.advance(self.now);
        }
        Response { at, is_ok }
    }
}

/// Serves one fetch from the store.
pub struct Source<'a> {
    pub remote: &'a Remote,
    pub max_bytes: usize,
    /// Whether the transaction indexes are still loading.
    pub is_loading: bool,
}

impl RemoteSource for Source<'_> {
    type Error = String;

    fn batches(&self, extent: &Extent<'_>, _: &[Arc<RemoteSegment>]) -> Poll<Result<(Bytes, i64), String>> {
        let (log, ..) = self.remote.get(extent.segment)?;
        let (mut records, mut next) = (Vec::new(), extent.offsets.end);
        for batch in BatchIter::new(log) {
            let batch = batch.map_err(|error| format!("{} is corrupt: {error}", extent.segment))?;
            let is_full = !records.is_empty() && records.len() + batch.bytes().len() > self.max_bytes;
            if is_full || batch.header().base_offset >= extent.offsets.end {
                break;
            }
            if batch.header().next_offset() > extent.offsets.start {
                records.extend_from_slice(batch.bytes());
                next = batch.header().next_offset();
            }
        }
        Poll::Ready(Ok((records.into(), next)))
    }

    fn aborted_transactions(
        &self,
        segment: &Arc<RemoteSegment>,
        _: i64,
        visit: &mut dyn FnMut(AbortedTxn) -> bool,
    ) -> Poll<Result<(), String>> {
        if self.is_loading {
            return Poll::Pending;
        }
        let (.., index) = self.remote.get(segment)?;
        for entry in index.chunks(ABORTED_TXN_BYTES) {
            let [producer_id, first_offset, last_offset, last_stable_offset] =
                [2, 10, 18, 26].map(|at| i64::from_be_bytes(std::array::from_fn(|byte| entry[at + byte])));
            if !visit(AbortedTxn { producer_id, first_offset, last_offset, last_stable_offset }) {
                break;
            }
        }
        Poll::Ready(Ok(()))
    }

    fn limits(&self) -> (usize, bool) {
        (self.max_bytes, true)
    }
}
