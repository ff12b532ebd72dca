//! A ShareFetch from its acknowledgements to its response (Kafka's `DelayedShareFetch`). It completes
//! immediately if records are available and waits otherwise.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_metrics::usage::{Meter, Usage};
use ottla_protocol::ErrorCode;
use ottla_share::{AcquireLimits, SessionOwner, SessionPartition};
use tokio::time::{Instant, timeout_at};
use uuid::Uuid;

use super::SharePartitionManager;
use super::group_config::ShareGroupConfig;
use super::response::{PartitionResult, response};
use super::share_partition_manager::{PartitionAcks, wait_for_acks};
use crate::partition::wait::Parked;
use crate::reply::{CloseReason, Reply, ReplyTo};
use crate::storage::nonblocking::{RequestError, Retry};

/// The parameters that apply to a whole ShareFetch request.
#[derive(Debug)]
pub(crate) struct ShareFetchParams {
    pub(crate) to: ReplyTo,
    pub(crate) listener_name: Arc<str>,
    pub(crate) meter: Arc<Meter>,
    pub(crate) owner: SessionOwner,
    pub(crate) max_wait_ms: u64,
    pub(crate) min_bytes: usize,
    pub(crate) max_bytes: usize,
    pub(crate) wanted: AcquireLimits,
    /// Whether to acquire no records, because the request closes the session or only renews locks.
    pub(crate) skips_acquire: bool,
    /// Whether to skip open and aborted transactions, whatever the group's `share.isolation.level` is.
    pub(crate) reads_committed: bool,
    /// Whether the request closes the share session.
    pub(crate) is_last: bool,
}

/// A parsed ShareFetch request.
pub(crate) struct DelayedShareFetch {
    pub(crate) manager: Arc<SharePartitionManager>,
    pub(crate) params: ShareFetchParams,
    /// The session's partitions that the member may read.
    pub(crate) partitions: Vec<SessionPartition>,
    /// The session's other partitions, with the error that prevents reading them.
    pub(crate) forbidden: Vec<((Uuid, i32), ErrorCode)>,
    /// The acknowledgements per partition, or their validation errors.
    pub(crate) acknowledged: Vec<PartitionAcks>,
}

/// The results of one attempt to acquire records.
#[derive(Default)]
struct Acquisition {
    result: HashMap<(Uuid, i32), PartitionResult>,
    /// Whether there are records or errors to return.
    has_result: bool,
}

impl DelayedShareFetch {
    /// Applies the acknowledgements, waits for records and builds the response.
    pub(crate) async fn run(self) -> Result<Reply, CloseReason> {
        // Acquiring records does not wait until the acknowledgements are persisted.
        let acks = self.manager.apply_acks(&self.params.owner, &self.acknowledged);
        let mut config = self.manager.config(&self.params.owner.group_id);
        if self.params.reads_committed {
            Arc::make_mut(&mut config).reads_committed = true;
        }
        let mut found =
            if self.params.skips_acquire { Acquisition::default() } else { self.wait(&config).await };
        let mut acknowledged: HashMap<_, _> = wait_for_acks(acks).await.into_iter().collect();
        if self.params.is_last {
            self.manager.close(&self.params.owner);
        }
        let mut partitions = Vec::new();
        for partition in &self.partitions {
            let at = (partition.topic_id, partition.partition);
            let mut result = found.result.remove(&at).unwrap_or_default();
            result.acknowledged = acknowledged.remove(&at);
            let has_result =
                result.taken.is_some() || result.error.is_some() || result.acknowledged.is_some();
            if has_result || !partition.is_known {
                partitions.push((at, result));
            }
        }
        let added = self.partitions.iter().filter(|it| !it.is_known);
        self.manager.mark_sent(&self.params.owner, &added.map(|it| (it.topic_id, it.partition)).collect());
        for (at, error) in &self.forbidden {
            let (error, acknowledged) = (Some(*error), acknowledged.remove(at));
            partitions.push((*at, PartitionResult { error, acknowledged, ..PartitionResult::default() }));
        }
        // Also report acknowledgements for partitions that have left the session.
        let others = acknowledged.into_iter();
        partitions.extend(others.map(|(at, outcome)| {
            (at, PartitionResult { acknowledged: Some(outcome), ..PartitionResult::default() })
        }));
        let image = self.manager.replicas().image();
        let ShareFetchParams { to, listener_name, meter, .. } = &self.params;
        for ((topic_id, _), result) in
            partitions.iter().filter(|((id, _), _)| image.topics.by_id(*id).is_some())
        {
            let bytes_out = result.taken.as_ref().map_or(0, |taken| taken.slice.len() as u64);
            let usage = Usage {
                bytes_out,
                requests: (bytes_out > 0).into(),
                errors: result.error.is_some().into(),
                bytes_in: 0,
            };
            if usage != Usage::default() {
                meter.add_to_topic(*topic_id, usage);
            }
        }
        response(*to, &image, listener_name, config.settings.lock_ms, partitions)
    }

    /// Tries to acquire records until there is a result or `max_wait_ms` expires.
    async fn wait(&self, config: &ShareGroupConfig) -> Acquisition {
        let deadline = Instant::now() + Duration::from_millis(self.params.max_wait_ms);
        let (mut retry, mut parked, mut is_expired) = (Retry::default(), None, self.params.max_wait_ms == 0);
        loop {
            let found = retry.attempt(|retry| self.try_acquire(config, parked.as_ref(), is_expired, retry));
            if found.has_result {
                if retry.is_cold() {
                    // Load the pages meanwhile, or partitions with cached records would starve the others.
                    crate::event_loop::spawn(async move { retry.wait().await });
                }
                return found;
            }
            if retry.is_cold() || retry.is_briefly_locked() {
                retry.wait().await;
            } else if is_expired {
                return found;
            } else if let Some(parked) = &parked {
                let until = if retry.is_blocked() {
                    deadline.min(Instant::now() + retry.backoff())
                } else {
                    deadline
                };
                let _ = timeout_at(until, parked.woken()).await;
            }
            is_expired = Instant::now() >= deadline;
            parked = (!is_expired).then(Parked::new);
        }
    }

    /// Acquires the available records if they reach `min_bytes` or `ignore_min_bytes` is set. Later changes
    /// wake `parked`.
    fn try_acquire(
        &self,
        config: &ShareGroupConfig,
        parked: Option<&Arc<Parked>>,
        ignore_min_bytes: bool,
        retry: &mut Retry,
    ) -> Acquisition {
        let ShareFetchParams { owner, min_bytes, max_bytes, .. } = &self.params;
        let mut wanted = self.params.wanted;
        let mut found = Acquisition::default();
        let mut shares = Vec::with_capacity(self.partitions.len());
        for partition in &self.partitions {
            let at = (partition.topic_id, partition.partition);
            match self.manager.get(&owner.group_id, at.0, at.1) {
                Ok(share) => {
                    if let Some(parked) = parked {
                        share.waiters.park(parked);
                        share.partition.waiters().park(parked);
                    }
                    shares.push((at, share));
                }
                Err(error) => found.fail(at, error),
            }
        }
        if *min_bytes > 1 && !ignore_min_bytes && !found.has_result {
            let waiting: usize =
                shares.iter().map(|(_, share)| share.waiting_bytes(*max_bytes, config, retry)).sum();
            if waiting < *min_bytes {
                return found;
            }
        }
        let (mut bytes_left, mut to_come) = (*max_bytes, shares.len());
        for (at, share) in shares {
            // Each partition gets an equal share of the remaining bytes.
            let part = bytes_left / to_come.max(1);
            to_come -= 1;
            if wanted.max_records <= 0 {
                break;
            }
            match share.take(self.manager.now_ms(), &owner.member_id, part, wanted, config) {
                Ok(None) => {}
                Ok(Some(taken)) => {
                    let records = taken.acquired.iter().map(|range| range.last - range.first + 1);
                    wanted.max_records -= records.sum::<i64>();
                    bytes_left = bytes_left.saturating_sub(taken.slice.len());
                    share.partition.traffic().bytes_out.add(taken.slice.len() as u64);
                    self.manager.schedule(share.next_deadline());
                    found.has_result = true;
                    found.result.entry(at).or_default().taken = Some(taken);
                }
                Err(RequestError::Blocked(obstacle)) => _ = retry.record(obstacle),
                Err(RequestError::Failed(error)) => found.fail(at, error),
            }
        }
        found
    }
}

impl Acquisition {
    fn fail(&mut self, at: (Uuid, i32), error: ErrorCode) {
        self.has_result = true;
        self.result.entry(at).or_default().error = Some(error);
    }
}
