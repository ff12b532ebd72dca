//! The client of the share coordinator (Kafka's `DefaultStatePersister`). It calls the local or a remote
//! coordinator and retries when the coordinator moves.

use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_share::{Request, Response, SharePartitionKey, StoredState, is_coordinator_unavailable};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::share_coordinator::ShareCoordinator;
use super::wire;
use crate::config::dynamic::DynamicConfig;
use crate::coordinator::{InterBrokerChannel, partition_for};
use crate::metadata::cache::MetadataCache;
use crate::metadata::topic_names;

/// The initial and maximum backoff while the coordinator is unavailable. It doubles after each attempt.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(10), Duration::from_secs(1));
/// How long to retry while the coordinator is unavailable.
const RETRY_TIMEOUT: Duration = Duration::from_secs(20);

/// Reads and writes the persistent state of share partitions.
pub(crate) struct Persister {
    config: Arc<DynamicConfig>,
    metadata: Arc<MetadataCache>,
    coordinator: Arc<ShareCoordinator>,
    inter_broker: Arc<InterBrokerChannel>,
}

impl Persister {
    pub(crate) fn new(
        config: Arc<DynamicConfig>,
        metadata: Arc<MetadataCache>,
        coordinator: Arc<ShareCoordinator>,
        inter_broker: Arc<InterBrokerChannel>,
    ) -> Persister {
        Persister { config, metadata, coordinator, inter_broker }
    }

    /// Whether share state is stored at all. Without that it lives only in the memory of the partitions'
    /// leaders, and `__share_group_state` is not needed.
    pub(crate) fn stores_state(&self) -> bool {
        let class =
            self.config.file().settings().text("group.share.persister.class.name").unwrap_or_default();
        !class.is_empty() && class != "org.apache.kafka.server.share.persister.NoOpStatePersister"
    }

    /// Returns the `__share_group_state` partition that stores this share partition.
    pub(crate) fn partition_of(&self, key: &SharePartitionKey) -> i32 {
        let configured = self.config.file().settings().int("share.coordinator.state.topic.num.partitions");
        partition_for(&self.metadata.image(), topic_names::SHARE, &key.to_string(), configured)
    }

    /// Sends a request to the coordinator, retrying until the timeout while the coordinator is unavailable.
    pub(crate) async fn send(&self, key: &SharePartitionKey, request: Request) -> Response {
        if !self.stores_state() {
            return Ok(StoredState::default());
        }
        let (mut pause, mut since) = (BACKOFF.0, None);
        loop {
            let response = self.send_once(key, request.clone()).await;
            if !matches!(response, Err(error) if is_coordinator_unavailable(error)) {
                return response;
            }
            if since.get_or_insert_with(Instant::now).elapsed() > RETRY_TIMEOUT {
                return response;
            }
            sleep(pause).await;
            pause = (pause * 2).min(BACKOFF.1);
        }
    }

    /// Sends requests for several partitions of a group concurrently. The responses are in request order.
    pub(crate) async fn send_all(
        self: &Arc<Self>,
        group_id: &str,
        requests: Vec<((Uuid, i32), Request)>,
    ) -> Vec<((Uuid, i32), Response)> {
        let mut calls = Vec::with_capacity(requests.len());
        for ((topic_id, partition), request) in requests {
            let key = SharePartitionKey { group_id: group_id.to_owned(), topic_id, partition };
            let (persister, (done, response)) = (self.clone(), oneshot::channel());
            crate::event_loop::spawn(async move { drop(done.send(persister.send(&key, request).await)) });
            calls.push(((topic_id, partition), response));
        }
        let mut responses = Vec::with_capacity(calls.len());
        for (at, response) in calls {
            // A task that ends without a response counts as an unavailable coordinator.
            responses.push((at, response.await.unwrap_or(Err(ErrorCode::CoordinatorNotAvailable))));
        }
        responses
    }

    async fn send_once(&self, key: &SharePartitionKey, request: Request) -> Response {
        let index = self.partition_of(key);
        let image = self.metadata.image();
        let leader = image.partition(topic_names::SHARE, index).map(|partition| partition.leader);
        let leader = leader.filter(|leader| *leader >= 0).ok_or(ErrorCode::CoordinatorNotAvailable)?;
        if leader != self.config.node_id() {
            return wire::send(&self.inter_broker, leader, key, request).await;
        }
        let response = self.coordinator.submit(index, key, request).wait().await;
        response.unwrap_or(Err(ErrorCode::NotCoordinator))
    }
}
