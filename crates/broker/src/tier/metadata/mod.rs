//! This broker's copy of `__remote_log_metadata`, and its writes to that topic (Kafka's
//! `TopicBasedRemoteLogMetadataManager`).
//!
//! Every broker reads all partitions. A new replica therefore needs no loading, and any broker can clean up after a
//! deleted topic.

mod compaction;
mod gaps;
mod reader;
mod snapshot;
mod topic;

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use ottla_client::producer::partition_for_key;
use ottla_protocol::messages::ProduceRequest;
use ottla_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use ottla_protocol::wire::Records;
use ottla_records::{BatchBuilder, Header, NewRecord};
use ottla_tiering::{
    METADATA_TOPIC, MetadataCache, MetadataRecord, RemoteLog, RemoteSegment, TopicIdPartition,
};
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};
use uuid::Uuid;

use super::manager::Key;
use super::peers::{BrokerClient, CONSUMER, LATEST, Route, check, only};
use crate::lifecycle::clock::wall_ms;
use crate::partition::ReplicaManager;

/// How long a request is retried, and how long the reader may then take to get there.
const TIMEOUT: Duration = Duration::from_secs(30);
const PRODUCE_TIMEOUT_MS: i32 = 20_000;
const BACKOFF: Duration = Duration::from_millis(200);

pub(super) struct RemoteLogMetadata {
    replicas: Arc<ReplicaManager>,
    brokers: BrokerClient,
    state: RwLock<State>,
    /// Signals every change of `state`.
    changes: watch::Sender<()>,
    is_unsaved: AtomicBool,
    /// Signals that a tiered partition needs the topic.
    is_needed: Notify,
    /// The partitions that cannot be read, with the time of the first failure and the last cause.
    failures: Mutex<BTreeMap<i32, (Instant, String)>>,
}

#[derive(Default)]
struct State {
    cache: MetadataCache,
    /// For each partition of the topic, the end offset when this process first asked. It is loaded from there on.
    targets: Vec<Option<i64>>,
    /// The partitions of the topic in which records were gone before this broker had read them.
    gaps: BTreeMap<i32, gaps::Gap>,
    /// The partitions with a newly finished segment, for [`RemoteLogMetadata::next_uploads`].
    uploads: HashSet<Key>,
}

impl State {
    fn index_of(&self, partition: &TopicIdPartition) -> Option<i32> {
        (!self.targets.is_empty()).then(|| index_of(partition, self.targets.len()))
    }

    fn target(&self, index: i32) -> Option<i64> {
        *self.targets.get(index as usize)?
    }

    fn is_loaded(&self, index: i32) -> bool {
        self.target(index).is_some_and(|target| self.cache.position(index) >= target)
    }

    fn remote_log(&self, partition: &TopicIdPartition) -> Option<Arc<RemoteLog>> {
        self.is_loaded(self.index_of(partition)?)
            .then(|| self.cache.history(partition.topic_id, partition.partition))
    }
}

impl RemoteLogMetadata {
    pub(super) fn new(replicas: Arc<ReplicaManager>) -> RemoteLogMetadata {
        RemoteLogMetadata {
            brokers: BrokerClient::new(&replicas),
            replicas,
            state: RwLock::default(),
            changes: watch::Sender::new(()),
            is_unsaved: AtomicBool::new(false),
            is_needed: Notify::new(),
            failures: Mutex::default(),
        }
    }

    /// Returns a partition's segments, or `None` until they are loaded.
    pub(super) fn remote_log(&self, partition: &TopicIdPartition) -> Option<Arc<RemoteLog>> {
        self.state.read().remote_log(partition)
    }

    /// Waits until a partition's segments are loaded. Has the topic created if necessary.
    pub(super) async fn loaded(&self, partition: &TopicIdPartition) -> Result<Arc<RemoteLog>, String> {
        if self.state.read().targets.is_empty() {
            self.is_needed.notify_one();
        }
        self.wait_for(|state| state.remote_log(partition)).await
    }

    pub(super) fn exists(&self) -> bool {
        self.replicas.image().topics.by_name(METADATA_TOPIC).is_some()
    }

    /// Waits until segments have finished, and returns their partitions.
    pub(super) async fn next_uploads(&self) -> HashSet<Key> {
        let _ = self.changes.subscribe().wait_for(|()| !self.state.read().uploads.is_empty()).await;
        std::mem::take(&mut self.state.write().uploads)
    }

    /// Applies records to this broker's copy only.
    pub(super) fn apply_locally(&self, records: Vec<MetadataRecord>) {
        self.is_unsaved.fetch_or(!records.is_empty(), Ordering::AcqRel);
        self.update(|state| records.into_iter().for_each(|record| _ = state.cache.apply(record)));
    }

    /// Drops a segment without objects from this broker's copy.
    pub(super) fn forget(&self, segment: &RemoteSegment) {
        self.update(|state| state.cache.forget(segment));
        self.is_unsaved.store(true, Ordering::Release);
    }

    /// Returns whether all partitions of the topic are loaded, or the topic does not exist.
    pub(super) fn is_loaded(&self) -> bool {
        let count =
            self.replicas.image().topics.by_name(METADATA_TOPIC).map_or(0, |topic| topic.partitions.len());
        let state = self.state.read();
        (0..count as i32).all(|index| state.is_loaded(index))
    }

    /// Returns the segments of the partitions whose topic id is `wanted`.
    pub(super) fn logs_of(&self, wanted: impl Fn(Uuid) -> bool) -> Vec<Arc<RemoteLog>> {
        let is_wanted =
            |log: &&Arc<RemoteLog>| log.segments().next().is_some_and(|it| wanted(it.partition.topic_id));
        self.state.read().cache.logs().filter(is_wanted).cloned().collect()
    }

    /// Appends records about one partition, and waits until this broker has read them back.
    ///
    /// An update is retried, since a duplicate changes nothing. A new segment is sent once: a late duplicate would bring it
    /// back after its deletion. Its upload is retried under a new id instead.
    pub(super) async fn publish(&self, records: &[MetadataRecord]) -> Result<(), String> {
        let Some(first) = records.first() else { return Ok(()) };
        let retry_for = if matches!(first, MetadataRecord::Segment(_)) { Duration::ZERO } else { TIMEOUT };
        self.read_to_end(first.partition(), Some(batch_of(records, &[]).into()), retry_for).await
    }

    /// Waits until this broker has read all records about a partition that are committed now.
    pub(super) async fn catch_up(&self, partition: &TopicIdPartition) -> Result<(), String> {
        self.read_to_end(partition, None, TIMEOUT).await
    }

    async fn read_to_end(
        &self,
        partition: &TopicIdPartition,
        batch: Option<Bytes>,
        retry_for: Duration,
    ) -> Result<(), String> {
        if self.state.read().targets.is_empty() {
            self.is_needed.notify_one();
        }
        let index = self.wait_for(|state| state.index_of(partition)).await?;
        let deadline = Instant::now() + retry_for;
        let end = loop {
            match self.end_offset(index, batch.clone()).await {
                Ok(end) => break end,
                Err(why) if Instant::now() >= deadline => {
                    return Err(format!("{METADATA_TOPIC}-{index}: {why}"));
                }
                Err(_) => sleep(BACKOFF).await,
            }
        };
        self.wait_for(|state| (state.is_loaded(index) && state.cache.position(index) >= end).then_some(()))
            .await
    }

    /// Appends `batch`, if any, and returns the committed end offset.
    async fn end_offset(&self, index: i32, batch: Option<Bytes>) -> Result<i64, String> {
        let (topic_id, routes) = self.routes().unwrap_or_default();
        let to = *routes.iter().find(|route| route.partition == index).ok_or("the topic was deleted")?;
        let Some(batch) = batch else {
            return self.brokers.list_offset(METADATA_TOPIC, to, CONSUMER, LATEST).await;
        };
        let partition_data = vec![PartitionProduceData { index, records: Some(Records::Bytes(batch)) }];
        let topic_data = vec![TopicProduceData { name: METADATA_TOPIC.to_owned(), topic_id, partition_data }];
        let request =
            ProduceRequest { acks: -1, timeout_ms: PRODUCE_TIMEOUT_MS, topic_data, ..Default::default() };
        let response = self.brokers.call(to.leader, &request).await?;
        let result = only(response.responses.into_iter().flat_map(|topic| topic.partition_responses))?;
        check("Produce", result.error_code).map(|()| result.base_offset.saturating_add(1))
    }

    /// Returns the topic's id and its partitions, if it exists.
    fn routes(&self) -> Option<(Uuid, Vec<Route>)> {
        let image = self.replicas.image();
        let topic = image.topics.by_name(METADATA_TOPIC)?;
        let routes = topic.partitions.iter().map(|(index, it)| Route {
            partition: *index,
            leader: it.leader,
            leader_epoch: it.leader_epoch,
        });
        Some((topic.id, routes.collect()))
    }

    async fn wait_for<T>(&self, find: impl Fn(&State) -> Option<T>) -> Result<T, String> {
        let (mut changes, mut found) = (self.changes.subscribe(), None);
        let is_found = |(): &()| {
            found = find(&self.state.read());
            found.is_some()
        };
        drop(timeout(TIMEOUT, changes.wait_for(is_found)).await);
        found.ok_or_else(|| {
            let cause = self.failures.lock().values().next().map(|(_, why)| format!(": {why}"));
            format!(
                "{METADATA_TOPIC} could not be read within {} s{}",
                TIMEOUT.as_secs(),
                cause.unwrap_or_default()
            )
        })
    }

    fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let result = change(&mut self.state.write());
        self.changes.send_replace(());
        result
    }
}

/// Returns the partition of the metadata topic that has the records about `partition`.
fn index_of(partition: &TopicIdPartition, count: usize) -> i32 {
    partition_for_key(&partition.partitioning_key(), count)
}

fn batch_of(records: &[MetadataRecord], headers: &[Header<'_>]) -> Vec<u8> {
    let mut batch = BatchBuilder::new(0);
    for record in records {
        batch.append(&NewRecord { timestamp: wall_ms(), key: None, value: Some(&record.encode()), headers });
    }
    batch.build()
}
