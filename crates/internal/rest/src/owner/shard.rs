//! The state in one partition of the state topic, on the broker that leads it.

use std::sync::Arc;

use foldhash::HashMap;
use ottla_base::HTTP_TOPIC;
use ottla_client::reader::{FetchedBatch, Read, TransactionOutcome};
use ottla_client::{Isolation, OffsetSpec, ToSend, TopicPartition};
use ottla_metadata::image::ConfigResource;
use ottla_protocol::ErrorCode;
use ottla_records::clock::now_ms;
use ottla_records::{Batch, Decompressor, Record};
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use uuid::Uuid;

use super::PARTITIONS;
use super::keys::{Keys, MarkerKey};
use crate::call::Call;
use crate::clients::IDLE;
use crate::consume::{self, Definition, InstanceId, QueueId};
use crate::error::{Error, FAILED, MISDIRECTED, OVER_LIMIT, Result};
use crate::gateway::Gateway;
use crate::produce::Lane;
use crate::reply::{Reply, to_json};

/// The first byte of the key of a consumer instance's record.
const INSTANCE: u8 = b'c';
const FETCH_BYTES: i32 = 1 << 20;
const MAX_BATCH_BYTES: usize = 8 << 20;
/// Applies if the state topic has no `retention.ms` of its own.
const DEFAULT_WINDOW_MS: i64 = 3_600_000;

/// The queue of a task that serves the requests of one consumer. The task ends when its mailbox is dropped.
#[derive(Clone)]
pub(crate) struct Mailbox(pub(crate) mpsc::Sender<(Arc<Call>, oneshot::Sender<Result<Reply>>)>);

impl Mailbox {
    pub(crate) async fn call(self, call: &Arc<Call>) -> Result<Reply> {
        let ended = || Error::new(MISDIRECTED, "the consumer has ended");
        let (sender, reply) = oneshot::channel();
        self.0.try_send((call.clone(), sender)).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => {
                Error::new(OVER_LIMIT, "too many requests are waiting for this consumer")
            }
            mpsc::error::TrySendError::Closed(_) => ended(),
        })?;
        drop(self);
        reply.await.map_err(|_| ended())?
    }

    pub(crate) fn is_open(&self) -> bool {
        !self.0.is_closed()
    }
}

#[derive(Default)]
pub(crate) struct Consumers {
    pub(crate) instances: HashMap<InstanceId, Mailbox>,
    pub(crate) queues: HashMap<QueueId, Mailbox>,
}

/// How far the partition has been read.
#[derive(Default)]
struct Progress {
    next: i64,
    /// The markers of open transactions with their offsets and times, by producer ID.
    open: HashMap<i64, Vec<(MarkerKey, i64, i64)>>,
}

/// The last definition of each instance, and its time.
type Definitions = HashMap<InstanceId, (Definition, i64)>;

pub(crate) struct Shard {
    pub(crate) partition: i32,
    topic_id: Uuid,
    progress: tokio::sync::Mutex<Progress>,
    keys: Mutex<Keys>,
    lanes: Mutex<HashMap<String, Arc<tokio::sync::Mutex<Option<Lane>>>>>,
    /// `None` once this broker has stopped being the owner.
    consumers: Mutex<Option<Consumers>>,
}

impl Shard {
    /// Reads the partition, and restores its consumer instances.
    pub(super) async fn load(gateway: &Arc<Gateway>, partition: i32, topic_id: Uuid) -> Result<Arc<Shard>> {
        let shard = Shard {
            partition,
            topic_id,
            progress: tokio::sync::Mutex::default(),
            keys: Mutex::default(),
            lanes: Mutex::default(),
            consumers: Mutex::default(),
        };
        let definitions = shard.read(gateway).await?.into_iter();
        let instances = definitions.filter_map(|(id, (definition, time_ms))| {
            Some((id.clone(), consume::restore_instance(gateway, partition, id, definition, time_ms)?))
        });
        *shard.consumers.lock() = Some(Consumers { instances: instances.collect(), ..Consumers::default() });
        Ok(Arc::new(shard))
    }

    /// Reads the markers that other brokers have written, at least those before `offset`.
    pub(crate) async fn catch_up(&self, gateway: &Gateway, offset: i64) -> Result<()> {
        self.read(gateway).await?;
        if self.progress.lock().await.next < offset {
            Err(self.unreadable(ErrorCode::OffsetNotAvailable))
        } else {
            Ok(())
        }
    }

    async fn read(&self, gateway: &Gateway) -> Result<Definitions> {
        let mut progress = self.progress.lock().await;
        let end = self.look_up(gateway, OffsetSpec::Latest).await?;
        progress.next = progress.next.max(self.look_up(gateway, OffsetSpec::Earliest).await?);
        let mut definitions = Definitions::default();
        // Another lane's open transaction would hide what follows it from a read of committed records.
        while progress.next < end {
            for batch in self.fetch(gateway, progress.next, FETCH_BYTES).await? {
                self.apply(&batch, &mut progress, &mut definitions, window_start(gateway))?;
                progress.next = batch.next;
            }
        }
        Ok(definitions)
    }

    fn apply(
        &self,
        batch: &FetchedBatch,
        progress: &mut Progress,
        definitions: &mut Definitions,
        since_ms: i64,
    ) -> Result<()> {
        let Some(header) = batch.header else { return Ok(()) };
        if header.is_control() {
            let markers = progress.open.remove(&header.producer_id).unwrap_or_default();
            if batch.marker() == Some(TransactionOutcome::Committed) {
                markers
                    .into_iter()
                    .filter(|(.., time_ms)| *time_ms >= since_ms)
                    .for_each(|(key, offset, time_ms)| self.remember(key, offset, time_ms));
            }
            return Ok(());
        }
        // Records of other kinds are skipped, so that a later release can add some.
        self.for_each(batch, |record| {
            let key = record.key.unwrap_or_default();
            if let Some(key) = MarkerKey::parse(key) {
                progress.open.entry(header.producer_id).or_default().push((
                    key,
                    record.offset,
                    record.timestamp,
                ));
            } else if let Some(id) =
                key.strip_prefix(&[INSTANCE]).and_then(|id| serde_json::from_slice(id).ok())
            {
                match record.value.and_then(|value| serde_json::from_slice(value).ok()) {
                    Some(definition) => definitions.insert(id, (definition, record.timestamp)),
                    None => definitions.remove(&id),
                };
            }
        })
    }

    fn at(&self) -> TopicPartition {
        TopicPartition::new(HTTP_TOPIC, self.partition)
    }

    async fn look_up(&self, gateway: &Gateway, spec: OffsetSpec) -> Result<i64> {
        let (cluster, _) = gateway.owners.state(gateway).await?;
        let found = cluster.list_offsets(&[(self.at(), spec)], Isolation::ReadUncommitted).await?;
        let found = found.into_values().next().unwrap_or(Err(ErrorCode::UnknownTopicOrPartition));
        found.map(|found| found.offset).map_err(|code| self.unreadable(code))
    }

    /// Returns at least one batch.
    async fn fetch(&self, gateway: &Gateway, offset: i64, max_bytes: i32) -> Result<Vec<FetchedBatch>> {
        let (cluster, _) = gateway.owners.state(gateway).await?;
        let read = Read::new(self.at(), self.topic_id, offset, max_bytes);
        let chunk =
            cluster.fetch(read, Isolation::ReadUncommitted).await?.map_err(|code| self.unreadable(code))?;
        let batches = chunk.split().map_err(|why| self.damaged(why))?;
        if batches.is_empty() { Err(self.unreadable(ErrorCode::OffsetNotAvailable)) } else { Ok(batches) }
    }

    fn unreadable(&self, code: ErrorCode) -> Error {
        Error::new(MISDIRECTED, format!("reading it failed with {}", code.name()))
    }

    fn damaged(&self, why: impl std::fmt::Display) -> Error {
        Error::new(FAILED, format!("{} is damaged: {why}", self.at()))
    }

    fn for_each(&self, batch: &FetchedBatch, mut see: impl FnMut(&Record<'_>)) -> Result<()> {
        let batch = Batch::parse(&batch.bytes).map_err(|why| self.damaged(why))?;
        batch.verify().map_err(|why| self.damaged(why))?;
        let mut decompressor = Decompressor::new();
        for record in decompressor.records(&batch, MAX_BATCH_BYTES).map_err(|why| self.damaged(why))? {
            see(&record.map_err(|why| self.damaged(why))?);
        }
        Ok(())
    }

    /// Returns the value of a key's marker, if a request with that key was written.
    pub(crate) async fn marker(&self, gateway: &Gateway, key: &MarkerKey) -> Result<Option<Vec<u8>>> {
        let Some(offset) = self.keys.lock().offset(key) else { return Ok(None) };
        let mut value = None;
        self.for_each(&self.fetch(gateway, offset, 1).await?[0], |record| {
            if record.offset == offset {
                value = record.value.map(<[u8]>::to_vec);
            }
        })?;
        value.map(Some).ok_or_else(|| self.damaged(format_args!("the record at offset {offset} is missing")))
    }

    pub(crate) fn remember(&self, key: MarkerKey, offset: i64, time_ms: i64) {
        self.keys.lock().insert(key, offset, time_ms);
    }

    /// Rejects a new key at the limit. Forgetting an old one instead would break the promise that was made for it.
    pub(crate) fn admit(&self, gateway: &Gateway, key: &MarkerKey) -> Result<()> {
        let capacity = gateway.settings.max_idempotency_keys.div_ceil(PARTITIONS as usize);
        match self.keys.lock().admits(key, capacity) {
            true => Ok(()),
            false => Err(Error::new(
                OVER_LIMIT,
                format!(
                    "the principal has too many idempotency keys; send more records with each, raise ottla.http.max.idempotency.keys, or lower retention.ms of {HTTP_TOPIC}"
                ),
            )),
        }
    }

    pub(crate) fn lane(&self, principal: &str) -> Arc<tokio::sync::Mutex<Option<Lane>>> {
        self.lanes.lock().entry(principal.to_owned()).or_default().clone()
    }

    pub(crate) fn with_consumers<T>(&self, work: impl FnOnce(&mut Consumers) -> Result<T>) -> Result<T> {
        work(
            self.consumers
                .lock()
                .as_mut()
                .ok_or_else(|| Error::new(MISDIRECTED, "its leader is changing"))?,
        )
    }

    pub(super) fn maintain(&self, gateway: &Gateway) {
        self.keys.lock().expire(window_start(gateway));
        let is_recent = |lane: &Option<Lane>| lane.as_ref().is_some_and(|lane| lane.used.elapsed() < IDLE);
        self.lanes
            .lock()
            .retain(|_, lane| Arc::strong_count(lane) > 1 || lane.try_lock().is_ok_and(|it| is_recent(&it)));
        if let Some(consumers) = self.consumers.lock().as_mut() {
            consumers.instances.retain(|_, mailbox| mailbox.is_open());
            consumers.queues.retain(|_, mailbox| mailbox.is_open());
        }
    }

    /// Ends the consumers, which the next owner continues.
    pub(super) fn close(&self) {
        *self.consumers.lock() = None;
    }
}

/// Returns the time of the oldest idempotency key that still counts.
fn window_start(gateway: &Gateway) -> i64 {
    let image = gateway.host.image();
    let retention = image.configs.get(&ConfigResource::topic(HTTP_TOPIC), "retention.ms");
    let window_ms = retention.and_then(|text| text.trim().parse().ok()).unwrap_or(DEFAULT_WINDOW_MS);
    if window_ms < 0 { i64::MIN } else { now_ms() - window_ms }
}

/// Writes the definition of an instance to its partition, or its deletion.
pub(crate) async fn store_instance(
    gateway: &Gateway,
    partition: i32,
    id: &InstanceId,
    definition: Option<&Definition>,
) -> Result<()> {
    let (key, value) = ([vec![INSTANCE], to_json(id)].concat(), definition.map(to_json));
    let record = ToSend {
        topic: HTTP_TOPIC,
        partition: Some(partition),
        key: Some(&key),
        value: value.as_deref(),
        ..ToSend::default()
    };
    let (_, producer) = gateway.owners.state(gateway).await?;
    producer.send(&record).await?.await?;
    Ok(())
}
