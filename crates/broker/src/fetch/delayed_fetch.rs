//! A consumer or follower fetch from the first log read to the response (Kafka's `DelayedFetch` in the fetch
//! purgatory).

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::FetchResponse;
use tokio::time::{Instant, timeout_at};

use super::params::{FetchParams, FetchPartition, TopicRef};
use super::response::response;
use super::session::{PartitionRead, ReadResult, Reads};
use super::session_cache::FetchContext;
use super::watermark_delay::WatermarkDelay;
use crate::partition::{Partition, ReplicaManager};
use crate::quota::channel::FetchQuotas;
use crate::reply::{CloseReason, Outcome, Reply};

/// A parsed Fetch request with its session: everything needed to complete it, immediately or after a wait.
pub(crate) struct DelayedFetch {
    pub(crate) replicas: Arc<ReplicaManager>,
    pub(crate) params: FetchParams,
    pub(crate) context: FetchContext,
    pub(crate) watermark_delay: Rc<WatermarkDelay>,
    /// The client's quotas, if it has any.
    pub(crate) quotas: Option<FetchQuotas>,
}

impl DelayedFetch {
    /// Reads the logs and responds immediately if the fetch can complete. Otherwise returns a delayed
    /// response.
    pub(crate) fn start(self) -> Result<Outcome, CloseReason> {
        if let Some(replica) = self.params.replica() {
            self.replicas.brokers().record_fetch(replica);
        }
        {
            let mut session = self.context.session.lock();
            session.set_reader(self.params.reader);
            if !self.params.rack.is_empty() {
                // The preferred read replica can change without any change to the partition's log.
                session.mark_all_due();
            }
        }
        let Some(reads) = self.read(true) else { return self.respond_superseded().map(Outcome::Reply) };
        if self.params.max_wait_ms == 0 || self.can_complete(&reads, None) {
            return self.respond(reads).map(Outcome::Reply);
        }
        Ok(Outcome::Delayed(Box::pin(self.wait(reads))))
    }

    /// Reads the partitions that may have changed. Returns `None` if a newer request has taken over the
    /// session.
    fn read(&self, first: bool) -> Option<Reads> {
        let mut session = self.context.session.lock();
        if session.next_epoch() != self.context.next_epoch {
            return None;
        }
        Some(session.read(
            self.params.max_bytes,
            |requested| match &requested.topic {
                TopicRef::Name(name) => self.replicas.by_name(name, requested.partition),
                TopicRef::Id(id) => self.replicas.by_id(*id, requested.partition),
            },
            |requested, partition, remaining_bytes, at_least_one| {
                self.read_partition(requested, partition, remaining_bytes, at_least_one, first)
            },
        ))
    }

    /// Reads one partition. Only the `first` read of a request updates a follower's position, or counts in
    /// the metrics as a consumer's fetch.
    fn read_partition(
        &self,
        requested: &FetchPartition,
        partition: Arc<Partition>,
        remaining_bytes: usize,
        at_least_one: bool,
        first: bool,
    ) -> ReadResult {
        let max_bytes = remaining_bytes.min(usize::try_from(requested.max_bytes).unwrap_or(0));
        let read = partition.fetch(&requested.fetch, max_bytes, at_least_one, self.params.reader_at(first));
        if self.params.replica().is_none() {
            let traffic = partition.traffic();
            if first {
                traffic.fetch_requests.add(1);
            }
            // Client errors do not count as failed fetches (Kafka's `failedFetchRequestRate`).
            if matches!(read, Err(ErrorCode::KafkaStorageError | ErrorCode::UnknownServerError)) {
                traffic.failed_fetch_requests.add(1);
            }
        }
        let mut read = read?;
        let preferred_read_replica = match self.params.rack.as_str() {
            "" => None,
            rack => partition.preferred_read_replica(requested.fetch.offset, rack),
        };
        if preferred_read_replica.is_some() {
            // The consumer is redirected to that replica and gets no records here.
            read.slice = None;
        }
        Ok(PartitionRead { read, preferred_read_replica, partition })
    }

    /// Returns whether the fetch can complete now. `missing` is the number of partitions that did not exist
    /// at the first read, or `None` during that read.
    ///
    /// Unless all of its partitions are missing, they do not complete a consumer's fetch, because a consumer
    /// of a deleted topic would then fetch in a tight loop. They do complete a follower's fetch: a follower
    /// retries partitions that this leader does not know yet.
    fn can_complete(&self, reads: &Reads, missing: Option<usize>) -> bool {
        let has_missing = match missing {
            None if reads.missing == self.context.partitions => true,
            _ if self.params.replica().is_some() => reads.missing > 0,
            Some(missing) => reads.missing > missing,
            None => false,
        };
        has_missing || reads.must_respond || reads.bytes >= self.params.min_bytes || reads.is_cut_short
    }

    /// Waits until the fetch can complete or `max_wait_ms` expires.
    async fn wait(self, mut reads: Reads) -> Result<Reply, CloseReason> {
        let deadline = Instant::now() + Duration::from_millis(self.params.max_wait_ms);
        let signal = self.context.session.lock().signal();
        let missing = Some(reads.missing);
        signal.set_unsent_watermark_epoch(0);
        loop {
            if reads.owes_watermark && signal.unsent_watermark_epoch() == 0 {
                self.watermark_delay.add(&signal, self.context.next_epoch);
            }
            self.context.session.lock().prepare_to_wait(&reads, self.context.is_full);
            // The read results keep segment files open.
            drop(reads);
            let is_expired = timeout_at(deadline, signal.woken()).await.is_err() || signal.is_delay_expired();
            reads = match self.read(false) {
                Some(reads) => reads,
                None => {
                    // The wake-up was meant for the newer request that owns the session.
                    signal.wake_next();
                    return self.respond_superseded();
                }
            };
            if is_expired || self.can_complete(&reads, missing) {
                return self.respond(reads);
            }
        }
    }

    /// Builds the response for a request that a newer one has superseded. The client did not wait for it, so
    /// the session no longer reflects what the client has seen.
    fn respond_superseded(&self) -> Result<Reply, CloseReason> {
        let error_code = ErrorCode::InvalidFetchSessionEpoch.code();
        let session_id = self.context.session.lock().id();
        self.params.to.with(&FetchResponse { error_code, session_id, ..Default::default() })
    }

    fn respond(&self, reads: Reads) -> Result<Reply, CloseReason> {
        let (partitions, session_id) = {
            let mut session = self.context.session.lock();
            if session.next_epoch() != self.context.next_epoch {
                drop(session);
                return self.respond_superseded();
            }
            let throttle_time_ms = self.quotas.as_ref().map_or(0, |quotas| quotas.throttle_ms(reads.bytes));
            if throttle_time_ms > 0 {
                // The session is left unchanged, so the next request reads the same records. If this request
                // would have created a session, the client gets none.
                let session_id = if self.context.is_full { 0 } else { session.id() };
                let empty = FetchResponse { throttle_time_ms, session_id, ..Default::default() };
                return self.params.to.with(&empty);
            }
            session.signal().set_unsent_watermark_epoch(0);
            (session.response_partitions(reads, self.context.is_full), session.id())
        };
        response(&self.params, &self.replicas, partitions, session_id)
    }
}
