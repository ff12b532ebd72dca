//! A consumer or follower fetch from the first log read to the response (Kafka's `DelayedFetch` in the fetch
//! purgatory).

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::FetchResponse;
use ottla_quota::channel::FetchQuotas;
use ottla_replica::FetchRead;
use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};
use uuid::Uuid;

use super::params::{FetchParams, FetchPartition, TopicRef};
use super::response::response;
use super::session::{NOT_READ, PartitionRead, ReadResult, Reads};
use super::session_cache::FetchContext;
use super::watermark_delay::WatermarkDelay;
use crate::coordinator::{InterBrokerChannel, LeadershipCheck};
use crate::partition::{Partition, ReplicaManager};
use crate::reply::{CloseReason, Outcome, Reply};
use crate::storage::nonblocking::{self, Obstacle, RequestError, Retry};

/// A loaded remote block wakes its fetch. The end of an outage, of a quota's delay or of loading the metadata does not.
const TIER_RECHECK: Duration = Duration::from_millis(100);

/// The state that the fetches of one network thread share.
pub(crate) struct FetchThread {
    replicas: Arc<ReplicaManager>,
    inter_broker: Arc<InterBrokerChannel>,
    pub(super) watermark_delay: WatermarkDelay,
}

impl FetchThread {
    pub(crate) fn new(
        replicas: Arc<ReplicaManager>,
        inter_broker: Arc<InterBrokerChannel>,
    ) -> Arc<FetchThread> {
        Arc::new(FetchThread { replicas, inter_broker, watermark_delay: WatermarkDelay::default() })
    }
}

/// The position of one read among those of its request.
#[derive(Clone, Copy)]
struct Pass {
    /// Whether it counts in the metrics as a consumer's fetch.
    is_first: bool,
    /// Whether it updates a follower's position. That is so until a read has reached every partition.
    updates_follower: bool,
}

/// A parsed Fetch request with its session: everything needed to complete it, immediately or after a wait.
pub(crate) struct DelayedFetch {
    pub(crate) thread: Arc<FetchThread>,
    pub(crate) params: FetchParams,
    pub(crate) context: FetchContext,
    /// The client's quotas, if it has any.
    pub(crate) quotas: Option<FetchQuotas>,
    pub(crate) beyond_end: Mutex<BeyondEnd>,
}

/// The partitions that a consumer reads beyond their log end offset. A successor of this leader may have those offsets, so the consumer
/// gets OFFSET_OUT_OF_RANGE, and resets its position, only once the leadership is confirmed.
#[derive(Default)]
pub(crate) struct BeyondEnd {
    unconfirmed: Vec<Arc<Partition>>,
    /// By topic ID and index.
    confirmed: BTreeSet<(Uuid, i32)>,
}

impl DelayedFetch {
    /// Reads the logs and responds immediately if the fetch can complete. Otherwise returns a delayed
    /// response.
    pub(crate) fn start(mut self) -> Result<Outcome, CloseReason> {
        if let Some(replica) = self.params.replica() {
            self.thread.replicas.brokers().record_fetch(replica);
        }
        {
            let mut session = self.context.session.lock();
            session.set_reader(self.params.reader);
            if !self.params.rack.is_empty() {
                // The preferred read replica can change without any change to the partition's log.
                session.mark_all_due();
            }
        }
        let mut retry = Retry::default();
        let Some(mut reads) = self.read(&mut retry, Pass { is_first: true, updates_follower: true }) else {
            return self.respond_superseded().map(Outcome::Reply);
        };
        if !self.must_retry(&retry, &reads)
            && self.beyond_end.get_mut().unconfirmed.is_empty()
            && (self.max_wait(&reads).is_zero() || self.can_complete(&reads, None))
        {
            let mut retry = Retry::default();
            retry.attempt(|retry| reads.verify(retry));
            if !retry.is_cold() {
                return self.respond(reads).map(Outcome::Reply);
            }
            return Ok(Outcome::Delayed(Box::pin(self.respond_when_verified(reads, retry))));
        }
        Ok(Outcome::Delayed(Box::pin(self.wait(reads, retry))))
    }

    /// Reads the partitions that may have changed, without waiting for a disk. Returns `None` if a newer request has taken
    /// over the session.
    fn read(&self, retry: &mut Retry, pass: Pass) -> Option<Reads> {
        let mut session = self.context.session.lock();
        if session.next_epoch() != self.context.next_epoch {
            return None;
        }
        let replicas = &self.thread.replicas;
        // Response bytes reserved for partitions that missed the page cache. Pages that would not fit into the response
        // are not loaded.
        let mut cold_bytes = 0;
        let find = |requested: &FetchPartition| match &requested.topic {
            TopicRef::Name(name) => replicas.by_name(name, requested.partition),
            TopicRef::Id(id) => replicas.by_id(*id, requested.partition),
        };
        let mut read = |retry: &mut Retry,
                        requested: &FetchPartition,
                        partition: Arc<Partition>,
                        remaining_bytes: usize,
                        is_empty: bool| {
            let at_least_one = is_empty && cold_bytes == 0;
            let requested_bytes = usize::try_from(requested.max_bytes).unwrap_or(0);
            // Each partition in an unsent response keeps a file open. When files are short, a consumer gets one at a time.
            let max_bytes = match !at_least_one
                && self.params.replica().is_none()
                && replicas.open_files().is_over_budget()
            {
                true => 0,
                false => remaining_bytes.saturating_sub(cold_bytes).min(requested_bytes),
            };
            let read = match self.read_log(requested, &partition, max_bytes, at_least_one, pass) {
                Ok(read) => Ok(read),
                Err(RequestError::Failed(error)) => Err(error),
                Err(RequestError::Blocked(obstacle)) => {
                    if matches!(obstacle, Obstacle::CacheMiss(_)) {
                        cold_bytes += max_bytes.max(1);
                    }
                    retry.record(obstacle);
                    // A follower must not get a high watermark before its log has been checked for divergence. A backup or a
                    // mirror requests the same check with its last fetched epoch, which consumers do not send.
                    let needs_check = self.params.replica().is_some() || requested.fetch.last_epoch.is_some();
                    if needs_check { Err(NOT_READ) } else { Ok(partition.empty_read()) }
                }
            };
            self.read_result(requested, partition, read, pass)
        };
        let reads = retry.attempt(|retry| {
            session.read(self.params.max_bytes, find, |requested, partition, remaining_bytes, is_empty| {
                read(retry, requested, partition, remaining_bytes, is_empty)
            })
        });
        // A follower fetches all its partitions together, and `acks=all` producers wait for those that are in sync. So a partition
        // that is catching up from the disk joins a later response.
        if retry.is_cold() && self.params.replica().is_some() && !self.context.is_full {
            session.signal().load_in_background(retry.take_cold());
        }
        Some(reads)
    }

    /// Returns whether the response must wait for another read. It waits for pages that are being loaded and, if it matters,
    /// for a lock that will be free soon. A partition behind a stuck disk never delays the others.
    fn must_retry(&self, retry: &Retry, reads: &Reads) -> bool {
        retry.is_cold() || (retry.is_briefly_locked() && (self.context.is_full || reads.bytes == 0))
    }

    fn read_log(
        &self,
        requested: &FetchPartition,
        partition: &Arc<Partition>,
        max_bytes: usize,
        at_least_one: bool,
        pass: Pass,
    ) -> Result<FetchRead, RequestError> {
        let reader = self.params.reader_at(pass.updates_follower);
        let read = partition.fetch(&requested.fetch, max_bytes, at_least_one, reader)?;
        // A send that waits for the disk would hold up the follower's other partitions. It reports any other error.
        if let Some(slice) = read.slice.as_ref().filter(|_| read.joining) {
            let _ = nonblocking::probe(slice, slice.len())?;
        }
        Ok(read)
    }

    /// Counts a partition's read in the metrics, and redirects a consumer to its preferred read replica.
    fn read_result(
        &self,
        requested: &FetchPartition,
        partition: Arc<Partition>,
        read: Result<FetchRead, ErrorCode>,
        pass: Pass,
    ) -> ReadResult {
        if self.params.replica().is_none() {
            let traffic = partition.traffic();
            if pass.is_first {
                traffic.fetch_requests.add(1);
            }
            // Client errors do not count as failed fetches (Kafka's `failedFetchRequestRate`).
            if matches!(read, Err(ErrorCode::KafkaStorageError | ErrorCode::UnknownServerError)) {
                traffic.failed_fetch_requests.add(1);
            }
        }
        let mut read = read.map_err(|error| self.doubt_out_of_range(error, requested, &partition))?;
        let preferred_read_replica = match self.params.rack.as_str() {
            "" => None,
            rack => partition.preferred_read_replica(requested.fetch.offset, rack),
        };
        if let Some(replica) = preferred_read_replica {
            self.thread.replicas.brokers().record_redirect(replica);
            // The consumer is redirected to that replica and gets no records here.
            read.slice = None;
        }
        Ok(PartitionRead { read, preferred_read_replica, partition })
    }

    /// Turns a consumer's OFFSET_OUT_OF_RANGE [beyond the log end](BeyondEnd) into NOT_LEADER_OR_FOLLOWER, until it is confirmed.
    #[cold]
    fn doubt_out_of_range(
        &self,
        error: ErrorCode,
        requested: &FetchPartition,
        partition: &Arc<Partition>,
    ) -> ErrorCode {
        let is_beyond_end =
            error == ErrorCode::OffsetOutOfRange && requested.fetch.offset > partition.log_end();
        if !is_beyond_end || self.params.replica().is_some() || !partition.is_leader() {
            return error;
        }
        let mut beyond_end = self.beyond_end.lock();
        if beyond_end.confirmed.contains(&(partition.topic_id(), partition.index())) {
            return error;
        }
        beyond_end.unconfirmed.push(partition.clone());
        ErrorCode::NotLeaderOrFollower
    }

    async fn confirm_leaderships(&mut self) {
        let (check, beyond_end) =
            (LeadershipCheck::new(&self.thread.inter_broker), self.beyond_end.get_mut());
        for partition in std::mem::take(&mut beyond_end.unconfirmed) {
            if check.confirms(&partition).await {
                beyond_end.confirmed.insert((partition.topic_id(), partition.index()));
            }
        }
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
        has_missing
            || reads.must_respond
            || reads.bytes >= self.params.min_bytes.max(reads.awaits_tier.into())
            || reads.is_cut_short
            || (reads.owes_watermark && !self.may_delay_watermark())
    }

    /// Returns whether this is the fetch of a follower that serves no consumers, so that its high watermark may lag.
    fn may_delay_watermark(&self) -> bool {
        self.params.replica().is_some_and(|replica| !self.thread.replicas.brokers().serves_consumers(replica))
    }

    /// Returns the longest wait. As in Kafka, a fetch that has nothing but remote reads waits for them even if it asked not to.
    fn max_wait(&self, reads: &Reads) -> Duration {
        let requested = Duration::from_millis(self.params.max_wait_ms);
        if !reads.awaits_tier || reads.bytes > 0 {
            return requested;
        }
        self.thread.replicas.brokers().tier().map_or(requested, |tier| requested.max(tier.fetch_max_wait()))
    }

    /// Waits until the fetch can complete or `max_wait_ms` expires.
    async fn wait(mut self, mut reads: Reads, mut retry: Retry) -> Result<Reply, CloseReason> {
        let deadline = Instant::now() + self.max_wait(&reads);
        let signal = self.context.session.lock().signal();
        let missing = Some(reads.missing);
        signal.set_unsent_watermark_epoch(0);
        let mut is_watermark_due = false;
        let mut pass = Pass { is_first: false, updates_follower: true };
        // Starting the delay before the high watermark moves saves waking the fetch for that.
        let mut expects_watermark = reads.expects_watermark && self.may_delay_watermark();
        loop {
            if (std::mem::take(&mut expects_watermark) || reads.owes_watermark)
                && signal.unsent_watermark_epoch() == 0
            {
                self.thread.watermark_delay.add(&signal, self.context.next_epoch);
            }
            self.context.session.lock().prepare_to_wait(&reads, self.context.is_full);
            let (must_retry, awaits_tier) = (self.must_retry(&retry, &reads), reads.awaits_tier);
            // The read results keep segment files open.
            drop(reads);
            let is_confirming = !self.beyond_end.get_mut().unconfirmed.is_empty();
            if is_confirming {
                Box::pin(self.confirm_leaderships()).await;
            } else if must_retry {
                Box::pin(retry.wait()).await;
            } else {
                // Releasing a busy lock wakes nobody.
                let until = if retry.is_blocked() {
                    deadline.min(Instant::now() + retry.backoff())
                } else if awaits_tier {
                    deadline.min(Instant::now() + TIER_RECHECK)
                } else {
                    deadline
                };
                let _ = timeout_at(until, signal.woken()).await;
            }
            let is_expired = Instant::now() >= deadline;
            if signal.is_delay_expired() {
                is_watermark_due = true;
                signal.set_unsent_watermark_epoch(0);
            }
            pass.updates_follower &= retry.is_blocked();
            reads = match self.read(&mut retry, pass) {
                Some(reads) => reads,
                None => {
                    // The wake-up was meant for the newer request that owns the session.
                    signal.wake_next();
                    return self.respond_superseded();
                }
            };
            let unconfirmed = &mut self.beyond_end.get_mut().unconfirmed;
            if is_confirming {
                unconfirmed.clear();
            } else if !unconfirmed.is_empty() {
                continue;
            }
            let is_expired = is_expired || (is_watermark_due && reads.owes_watermark);
            if !self.must_retry(&retry, &reads) && (is_expired || self.can_complete(&reads, missing)) {
                return self.respond_when_verified(reads, Retry::default()).await;
            }
        }
    }

    /// Verifies the records, after loading those that are not in the page cache. A fetch that waits for more bytes reads its
    /// partitions again and again, so this comes last.
    async fn respond_when_verified(self, mut reads: Reads, mut retry: Retry) -> Result<Reply, CloseReason> {
        loop {
            if retry.is_cold() {
                Box::pin(retry.wait()).await;
            }
            retry.attempt(|retry| reads.verify(retry));
            if !retry.is_cold() {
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
        response(&self.params, &self.thread.replicas, partitions, session_id)
    }
}
