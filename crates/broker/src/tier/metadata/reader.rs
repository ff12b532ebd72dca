//! Reads `__remote_log_metadata` as a consumer without a group, with one task for each of its leaders.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_client::TopicPartition;
use ottla_client::reader::{Chunk, Fetch, Read};
use ottla_config::TieredConfig;
use ottla_protocol::ErrorCode;
use ottla_records::{BatchIter, Decompressor};
use ottla_tiering::{METADATA_TOPIC, MetadataRecord, RecordError};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tracing::{error, info};
use uuid::Uuid;

use super::compaction::COMPLETE_FROM;
use super::{BACKOFF, RemoteLogMetadata};
use crate::controller::ControllerHost;
use crate::lifecycle::supervise::Supervised;
use crate::tier::manager::millis;
use crate::tier::peers::{BrokerClient, CONSUMER, EARLIEST, LATEST, Route};

/// A consumer's default. A longer poll would dominate the brokers' Fetch latency metrics.
const MAX_WAIT_MS: i32 = 500;
const PARTITION_BYTES: i32 = 256 << 10;
const RESPONSE_BYTES: i32 = 16 << 20;
const DECOMPRESSED_BYTES: usize = 64 << 20;

impl RemoteLogMetadata {
    /// Keeps the copy current until the node stops.
    pub(in crate::tier) async fn run(
        self: Arc<Self>,
        controller: Arc<ControllerHost>,
        config: Arc<TieredConfig>,
    ) {
        self.load_snapshot().await;
        tokio::join!(
            self.create_topic_when_needed(&controller, &config),
            self.follow_leaders(),
            self.save_periodically(),
            self.compact_periodically(millis(config.task_interval_ms))
        );
    }

    async fn follow_leaders(self: &Arc<Self>) {
        let (mut images, mut readers) = (self.replicas.image_changes(), JoinSet::new());
        loop {
            let current = self.routes();
            let (topic_id, routes) = current.clone().unwrap_or_default();
            self.use_topic(topic_id, routes.len());
            let mut by_leader: BTreeMap<i32, Vec<Route>> = BTreeMap::new();
            routes.into_iter().for_each(|route| by_leader.entry(route.leader).or_default().push(route));
            for routes in by_leader.into_values() {
                readers.spawn(self.clone().read_from_leader(topic_id, routes));
            }
            if images.wait_for(|_| self.routes() != current).await.is_err() {
                return;
            }
            readers.shutdown().await;
        }
    }

    fn use_topic(&self, topic_id: Uuid, partitions: usize) {
        self.failures.lock().retain(|index, _| (0..partitions as i32).contains(index));
        self.update(|state| {
            let is_new = partitions > 0 && state.cache.source() != topic_id;
            if is_new {
                state.cache.set_source(topic_id);
                state.targets.clear();
                state.gaps.clear();
            }
            state.targets.resize(partitions, None);
            // The topic was deleted and created again.
            if is_new && state.cache.logs().next().is_some() {
                (0..partitions as i32).for_each(|index| state.jump(index, 0));
            }
        });
    }

    async fn read_from_leader(self: Arc<Self>, topic_id: Uuid, routes: Vec<Route>) {
        let _supervised = Supervised::new(self.replicas.lifecycle(), "remote log metadata reader");
        let client = BrokerClient::new(&self.replicas);
        loop {
            let mut errors = BTreeMap::new();
            if let Err(why) = self.fetch(&client, topic_id, &routes, &mut errors).await {
                errors.extend(routes.iter().map(|route| (route.partition, why.clone())));
            }
            routes
                .iter()
                .for_each(|route| self.set_failure(route.partition, errors.get(&route.partition).cloned()));
            if !errors.is_empty() {
                sleep(BACKOFF).await;
            }
        }
    }

    pub(super) fn set_failure(&self, index: i32, why: Option<String>) {
        let mut failures = self.failures.lock();
        let since = failures.remove(&index).map_or_else(Instant::now, |(since, _)| since);
        failures.extend(why.map(|why| (index, (since, why))));
    }

    /// Sends one Fetch and applies its records. The failures of single partitions go to `errors`.
    async fn fetch(
        &self,
        client: &BrokerClient,
        topic_id: Uuid,
        routes: &[Route],
        errors: &mut BTreeMap<i32, String>,
    ) -> Result<(), String> {
        let read = |route: &Route| {
            let (at, offset) = (
                TopicPartition::new(METADATA_TOPIC, route.partition),
                self.state.read().cache.position(route.partition),
            );
            Read { leader_epoch: route.leader_epoch, ..Read::new(at, topic_id, offset, PARTITION_BYTES) }
        };
        let has_targets = routes.iter().all(|route| self.state.read().target(route.partition).is_some());
        let max_wait_ms = MAX_WAIT_MS.min(self.replicas.static_config().requests.timeout_ms / 2);
        let fetch = Fetch {
            max_wait_ms: if has_targets { max_wait_ms } else { 0 },
            min_bytes: 1,
            max_bytes: RESPONSE_BYTES,
            ..Fetch::new(routes.iter().map(read).collect())
        };
        let response = client.call(routes[0].leader, &fetch.request()).await?;
        for (at, chunk) in fetch.chunks(response).map_err(fetch_failure)? {
            if let Some(route) = routes.iter().find(|route| route.partition == at.partition)
                && let Err(why) = self.apply_response(client, *route, chunk).await
            {
                errors.insert(route.partition, why);
            }
        }
        Ok(())
    }

    async fn apply_response(
        &self,
        client: &BrokerClient,
        route: Route,
        chunk: Result<Chunk, ErrorCode>,
    ) -> Result<(), String> {
        let index = route.partition;
        let position = self.state.read().cache.position(index);
        if matches!(chunk, Err(ErrorCode::OffsetOutOfRange)) {
            let start = client.list_offset(METADATA_TOPIC, route, CONSUMER, EARLIEST).await?;
            info!(
                "offset {position} of {METADATA_TOPIC}-{index} does not exist; reading from offset {start}"
            );
            self.update(|state| state.jump(index, start));
            return Ok(());
        }
        let decoded = decode(&chunk.map_err(fetch_failure)?.bytes, index, position)?;
        if decoded.next > position {
            self.update(|state| state.apply(index, decoded));
            self.is_unsaved.store(true, Ordering::Release);
        }
        if self.state.read().target(index).is_none() {
            // The high watermark in a Fetch response may lag after an election; ListOffsets fails instead (KIP-207).
            let end = client.list_offset(METADATA_TOPIC, route, CONSUMER, LATEST).await?;
            self.update(|state| state.targets[index as usize] = Some(end));
        }
        Ok(())
    }
}

fn fetch_failure(code: ErrorCode) -> String {
    format!("Fetch failed with {}", code.name())
}

/// The content of some batches.
#[derive(Default)]
pub(super) struct Decoded {
    pub(super) records: Vec<MetadataRecord>,
    /// The offset after them.
    pub(super) next: i64,
    /// The values of [`COMPLETE_FROM`].
    pub(super) complete_from: Vec<i64>,
    /// Whether a record was skipped that a newer release may understand.
    pub(super) has_unknown_types: bool,
}

/// Decodes the complete batches from offset `from` on.
pub(super) fn decode(bytes: &[u8], index: i32, from: i64) -> Result<Decoded, String> {
    let (mut decoded, mut next, mut decompressor) = (Decoded::default(), from, Decompressor::new());
    for batch in BatchIter::new(bytes) {
        let unreadable =
            |why: &dyn std::fmt::Display| format!("the batch at offset {next} cannot be read: {why}");
        let batch = match batch.map_err(|at| at.error) {
            Err(error) if error.is_torn() => break,
            batch => {
                batch.and_then(|batch| batch.verify().map(|()| batch)).map_err(|error| unreadable(&error))?
            }
        };
        for record in decompressor.records(&batch, DECOMPRESSED_BYTES).map_err(|error| unreadable(&error))? {
            let record = record.map_err(|error| unreadable(&error))?;
            // With KIP-1266, records have keys and are followed by tombstones. Neither adds information.
            let Some(value) = record.value.filter(|_| record.offset >= from && !batch.header().is_control())
            else {
                continue;
            };
            let headers = record.headers.iter().filter(|header| header.key == COMPLETE_FROM);
            decoded
                .complete_from
                .extend(headers.filter_map(|it| it.value?.try_into().ok()).map(i64::from_be_bytes));
            match MetadataRecord::decode(value) {
                Ok(record) => decoded.records.push(record),
                // Skipping a newer broker's record would hide a segment.
                Err(error @ RecordError::Unsupported { kind: ..=2, .. }) => return Err(unreadable(&error)),
                Err(error) => {
                    decoded.has_unknown_types |= matches!(error, RecordError::Unsupported { .. });
                    error!(
                        "skipping offset {} of {METADATA_TOPIC}-{index}, which is not remote log metadata: {error}",
                        record.offset
                    );
                }
            }
        }
        next = next.max(batch.header().next_offset());
    }
    Ok(Decoded { next, ..decoded })
}
