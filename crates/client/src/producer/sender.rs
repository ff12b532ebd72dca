//! The sender task: drains batches, dispatches them per node, and maintains the metadata and the producer id.

use std::sync::Arc;
use std::time::{Duration, Instant};

use foldhash::{HashMap, HashMapExt};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::InitProducerIdRequest;
use ottla_records::Compressor;
use tokio::sync::mpsc;
use tokio::time::sleep_until;

use super::lane::{self, RequestBatches};
use super::state::Identity;
use super::{ProducerError, Shared};
use crate::tasks::Boxed;
use crate::{ClusterError, exception};

/// The minimum time between metadata refreshes while a leader is unknown.
const LEADERS_AGAIN: Duration = Duration::from_millis(50);

/// Runs until the producer is closed and nothing is left.
pub(super) fn run(shared: Arc<Shared>) -> Boxed<'static, ()> {
    Box::pin(async move {
        let mut lanes: HashMap<i32, mpsc::UnboundedSender<RequestBatches>> = HashMap::new();
        let mut compressor = Compressor::new();
        loop {
            if shared.wants_identity() {
                shared.identify().await;
            }
            let now = Instant::now();
            let (work, over) = {
                let mut state = shared.state.lock();
                let work = state.collect(&shared.settings, now);
                let idle = state.active.is_empty() && state.in_flight.values().all(|count| *count == 0);
                (work, state.closed && idle)
            };
            if over {
                return;
            }
            for (node, drained) in work.requests {
                let batches = drained
                    .into_iter()
                    .map(|mut drained| {
                        let bytes = drained.batch.seal(drained.stamp, &mut compressor);
                        drained.batch.attempts += 1;
                        (drained, bytes)
                    })
                    .collect();
                let lane = lanes.entry(node).or_insert_with(|| lane::start(shared.clone(), node));
                // The node's task runs until this channel is dropped.
                let _ = lane.send(RequestBatches { batches });
            }
            let mut next = shared.maybe_refresh_metadata(work.leaderless, now);
            next = work.next.map_or(next, |then| then.min(next));
            tokio::select! {
                () = shared.wake.notified() => {}
                () = sleep_until(next.into()) => {}
            }
        }
    })
}

impl Shared {
    fn wants_identity(&self) -> bool {
        let state = self.state.lock();
        let asks = self.settings.idempotent && self.settings.transactional_id.is_none();
        asks && state.identity.is_none() && !state.active.is_empty()
    }

    /// Requests a producer id (KIP-98). On a retriable failure, expires old batches and backs off.
    async fn identify(self: &Arc<Shared>) {
        let request = InitProducerIdRequest {
            transactional_id: None,
            transaction_timeout_ms: i32::MAX,
            producer_id: -1,
            producer_epoch: -1,
            ..Default::default()
        };
        let error = match self.cluster.any(&request).await {
            Ok(response) if response.error_code == 0 => {
                let identity = Identity { id: response.producer_id, epoch: response.producer_epoch };
                self.state.lock().identity = Some(identity);
                return;
            }
            Ok(response) => ClusterError::of_code("InitProducerId", response.error_code, None),
            Err(error) => error,
        };
        tracing::debug!("InitProducerId failed: {error}");
        let fatal = match &error {
            ClusterError::Code { code, .. } => !exception::retriable(*code),
            ClusterError::Call { why: crate::CallError::Unsupported { .. }, .. } => true,
            _ => false,
        };
        if fatal {
            self.fail_waiting(&ProducerError::Cluster(error));
        } else {
            let expired = self.expire_batches(&error.to_string());
            if expired {
                self.memory_freed.notify_waiters();
            }
            tokio::time::sleep(self.cluster.pause(1)).await;
        }
    }

    /// Records `why` as the last error and fails the expired batches. Returns whether there were any.
    fn expire_batches(&self, why: &str) -> bool {
        let mut state = self.state.lock();
        let partitions = state.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
        for batch in partitions.filter_map(|partition| partition.queue.front_mut()) {
            batch.last = Some(why.to_owned());
        }
        state.expire_all(&self.settings, Instant::now())
    }

    /// Fails everything that waits to be sent.
    pub(super) fn fail_waiting(&self, why: &ProducerError) {
        let mut state = self.state.lock();
        for (topic, partition) in std::mem::take(&mut state.active) {
            let slot = &mut state.topics[topic].partitions[partition];
            slot.active = false;
            for batch in std::mem::take(&mut slot.queue) {
                state.free(&batch);
                state.stats.errors += u64::from(batch.records.unsigned_abs());
                batch.end(Err(why.clone()));
            }
        }
        drop(state);
        self.memory_freed.notify_waiters();
    }

    /// Refreshes the metadata if it is stale or too old, or a leader is missing. Returns when to check again.
    fn maybe_refresh_metadata(self: &Arc<Shared>, leaderless: bool, now: Instant) -> Instant {
        let mut refresh = self.refresh.lock();
        let stale = self.state.lock().stale || leaderless;
        let due =
            if stale { refresh.last + LEADERS_AGAIN } else { refresh.last + self.settings.metadata_max_age };
        if refresh.running || now < due {
            // A running refresh wakes the sender when it completes.
            return if refresh.running { now + self.settings.metadata_max_age } else { due };
        }
        (refresh.running, refresh.last) = (true, now);
        let shared = self.clone();
        tokio::spawn(async move {
            let topics = shared.state.lock().topic_names();
            let topics: Vec<&str> = topics.iter().map(|name| &**name).collect();
            let response = if topics.is_empty() {
                None
            } else {
                shared.state.lock().stale = false;
                Some(shared.cluster.fetch_metadata(Some(&topics), shared.settings.create_topics).await)
            };
            match response {
                Some(Ok(response)) => {
                    shared.state.lock().update_metadata(&response);
                }
                Some(Err(error)) => {
                    tracing::debug!("failed to refresh topic metadata: {error}");
                    shared.state.lock().stale = true;
                }
                None => {}
            }
            let mut refresh = shared.refresh.lock();
            (refresh.running, refresh.last) = (false, Instant::now());
            drop(refresh);
            shared.wake.notify_one();
        });
        now + self.settings.metadata_max_age
    }

    /// Fetches metadata until the topic and partition exist or `max.block.ms` has passed.
    pub(super) async fn find_topic(&self, topic: &str, partition: Option<i32>) -> Result<(), ProducerError> {
        let until = tokio::time::Instant::now() + self.settings.max_block;
        let mut last = None;
        for failures in 1.. {
            last = match tokio::time::timeout_at(
                until,
                self.cluster.fetch_metadata(Some(&[topic]), self.settings.create_topics),
            )
            .await
            {
                Ok(Ok(response)) => {
                    let mut state = self.state.lock();
                    let errors = state.update_metadata(&response);
                    if errors.iter().any(|(_, code)| *code == ErrorCode::InvalidTopicException) {
                        return Err(ProducerError::InvalidTopic(topic.to_owned()));
                    }
                    let denied = ErrorCode::TopicAuthorizationFailed;
                    if errors.iter().any(|(_, code)| *code == denied) {
                        let message = Some(exception::topic_denied(topic));
                        return Err(ClusterError::Code { api: "Metadata", code: denied, message }.into());
                    }
                    let count = state.topic(topic).map(|topic| topic.partitions.len() as i32);
                    match (count, partition) {
                        (Some(count), Some(partition)) if !(0..count).contains(&partition) => Some(count),
                        (Some(_), _) => return Ok(()),
                        (None, _) => None,
                    }
                }
                Ok(Err(error)) => return Err(error.into()),
                Err(_) => last,
            };
            let pause = self.cluster.pause(failures);
            if tokio::time::Instant::now() + pause >= until {
                let (topic, after) = (topic.to_owned(), self.settings.max_block);
                return Err(match (last, partition) {
                    (Some(count), Some(partition)) => {
                        ProducerError::NoPartition { topic, partition, count, after }
                    }
                    _ => ProducerError::NoTopic { topic, after },
                });
            }
            tokio::time::sleep(pause).await;
        }
        unreachable!("CLIENT-14 attempts do not run out")
    }
}
