//! Writes a request with an `Idempotency-Key` exactly once.
//!
//! One transaction writes the request's records and a *marker* in the state topic, which has the key and the records' offsets. A retry
//! finds the marker, and gets the same response.
//!
//! A *lane* is the transactional producer of one principal in one partition of the state topic. Initializing it fences the lane's previous
//! producer on any broker, and ends its open transaction. The markers that are read afterwards are therefore complete for as long as
//! the new producer can commit, even if two brokers both believe that they are the owner. A deposed one may read its own stale log, so a
//! lane's first transaction reads up to its own marker before it commits.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf as _, BufMut as _};
use ottla_base::HTTP_TOPIC;
use ottla_client::{Delivered, Producer, ProducerError, ToSend};
use ottla_protocol::ErrorCode;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};
use tokio::time::{Instant, timeout};
use uuid::Uuid;

use super::{Destination, Record, Written, raw, send};
use crate::call::Call;
use crate::clients::Client;
use crate::error::{BAD_REQUEST, Error, KEY_REUSED, NO_TOPIC, Result};
use crate::gateway::Gateway;
use crate::host::Identity;
use crate::owner::{self, Digest, MarkerKey, Shard};

const HEADER: &str = "idempotency-key";
/// How long a request waits for the earlier ones of its lane.
const MAX_QUEUE_TIME: Duration = Duration::from_secs(30);
/// The size of a record's partition, offset and timestamp in a marker.
const DELIVERY_BYTES: usize = 20;

pub(crate) struct Lane {
    identity: Identity,
    producer: Producer,
    pub(crate) used: Instant,
    /// Whether the partition has been read up to a marker of this producer.
    is_verified: bool,
}

/// Returns the digest of the request's principal, topic and idempotency key, if it is a request to produce that has one.
pub(crate) fn key(call: &Call) -> Result<Option<Digest>> {
    #[derive(Deserialize)]
    struct Query {
        /// The header in which a web hook sends the ID of its delivery.
        idempotency_header: Option<String>,
    }
    let key = match call.head.uri.query().map(|_| call.query()).transpose()? {
        Some(Query { idempotency_header: Some(name) }) => Some(raw::named_header(call, &name)?),
        _ => call.head.headers.get(HEADER),
    };
    let Some(key) = key.filter(|_| call.method() == "POST") else { return Ok(None) };
    let (["topics", topic, ..] | ["v3", "clusters", _, "topics", topic, "records" | "records:batch"]) =
        call.segments()[..]
    else {
        return Ok(None);
    };
    if key.is_empty() {
        return Err(Error::new(BAD_REQUEST, "the idempotency key is empty"));
    }
    Ok(Some(owner::digest(&[call.caller.principal.as_bytes(), topic.as_bytes(), key.as_bytes()])))
}

pub(super) async fn write(
    destination: &Destination<'_>,
    shard: &Arc<Shard>,
    records: Vec<Record>,
) -> Result<Written> {
    let Destination { call, client, topic, .. } = destination;
    let digest = key(call)?.expect("REST-6 only a request with a key is produced on a shard");
    let request = Request {
        gateway: call.gateway.clone(),
        shard: shard.clone(),
        client: client.clone(),
        key: MarkerKey::new(&call.caller.principal, digest),
        topic: (*topic).to_owned(),
        records,
    };
    let lane = timeout(MAX_QUEUE_TIME, shard.lane(&call.caller.principal).lock_owned()).await;
    let mut lane =
        lane.map_err(|_| Error::unavailable("too many requests with an idempotency key are waiting"))?;
    // A task, because a transaction that is left open holds up the topic's consumers.
    let task = tokio::spawn(async move {
        match request.attempt(&mut lane).await {
            Err(Failure::Fenced(_)) => request.attempt(&mut lane).await,
            result => result,
        }
    });
    task.await.map_err(Error::unavailable)?.map_err(|(Failure::Fenced(error) | Failure::Other(error))| error)
}

enum Failure {
    /// The lane's producer was replaced or has expired, or its markers were incomplete. A new one can succeed.
    Fenced(Error),
    Other(Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure::Other(error)
    }
}

impl From<ProducerError> for Failure {
    fn from(error: ProducerError) -> Failure {
        use ErrorCode::*;
        match error.code() {
            Some(
                ProducerFenced
                | InvalidProducerEpoch
                | InvalidProducerIdMapping
                | InvalidTxnState
                | TransactionAbortable,
            ) => Failure::Fenced(Error::unavailable(error)),
            _ => Failure::Other(error.into()),
        }
    }
}

struct Request {
    gateway: Arc<Gateway>,
    shard: Arc<Shard>,
    client: Arc<Client>,
    key: MarkerKey,
    topic: String,
    records: Vec<Record>,
}

impl Request {
    /// After a failure the lane is left empty, because only a new producer can tell whether the transaction has committed.
    async fn attempt(&self, place: &mut Option<Lane>) -> Result<Written, Failure> {
        let lane = match place.take().filter(|lane| lane.identity == self.client.identity) {
            Some(lane) => lane,
            None => self.open_lane().await?,
        };
        let lane = place.insert(Lane { used: Instant::now(), ..lane });
        let content = self.content();
        if let Some(marker) = self.marker().await? {
            return Ok(Written { outcomes: self.replay(&marker, &content)?, is_replay: true });
        }
        self.shard.admit(&self.gateway, &self.key)?;
        let result = self.transact(lane, &content).await;
        if result.is_err() {
            // If this fails too, the next producer or the timeout aborts the transaction.
            let _ = lane.producer.abort_transaction().await;
            *place = None;
        }
        Ok(Written { outcomes: result?.into_iter().map(Ok).collect(), is_replay: false })
    }

    fn topic_id(&self) -> Option<Uuid> {
        self.gateway.host.image().topics.id_of(&self.topic)
    }

    /// Returns the key's marker without its topic ID, unless its records were deleted with an earlier topic of this name.
    async fn marker(&self) -> Result<Option<Vec<u8>>> {
        let marker = self.shard.marker(&self.gateway, &self.key).await?;
        let Some((id, rest)) = marker.as_deref().and_then(<[u8]>::split_first_chunk) else { return Ok(None) };
        let current = self
            .topic_id()
            .ok_or_else(|| Error::new(NO_TOPIC, format!("topic {} does not exist", self.topic)))?;
        Ok([Uuid::nil(), current].contains(&Uuid::from_bytes(*id)).then(|| rest.to_vec()))
    }

    async fn open_lane(&self) -> Result<Lane, Failure> {
        let (clients, identity) = (&self.gateway.clients, &self.client.identity);
        let cluster = self.client.state_cluster.get_or_try_init(|| clients.connect(identity, true)).await?;
        let id = format!("{HTTP_TOPIC}.{}.{:016x}", self.shard.partition, self.key.principal);
        let properties =
            clients.properties.clone().with("transactional.id", &id).with("retry.backoff.ms", "1");
        let producer = Producer::new(cluster.clone(), &properties).await?;
        producer.init_transactions().await?;
        self.shard.catch_up(&self.gateway, 0).await?;
        Ok(Lane { identity: identity.clone(), producer, used: Instant::now(), is_verified: false })
    }

    async fn transact(&self, lane: &mut Lane, content: &Digest) -> Result<Vec<Delivered>, Failure> {
        let producer = &lane.producer;
        producer.begin_transaction()?;
        let outcomes = send(producer, &self.topic, self.records.iter().collect()).await;
        let deliveries: Vec<Delivered> = outcomes.into_iter().collect::<Result<_, _>>()?;
        let mut value = [self.topic_id().unwrap_or_default().into_bytes(), *content].concat();
        for delivered in &deliveries {
            value.put_i32(delivered.partition);
            value.put_i64(delivered.offset);
            value.put_i64(delivered.timestamp);
        }
        let key = self.key.to_bytes();
        let partition = Some(self.shard.partition);
        let marker = ToSend {
            topic: HTTP_TOPIC,
            partition,
            key: Some(&key),
            value: Some(&value),
            ..ToSend::default()
        };
        let marker = producer.send(&marker).await?.await?;
        let start_again = |why| Err(Failure::Fenced(Error::unavailable(why)));
        // The broker has acknowledged a duplicate whose offset it no longer knows.
        if marker.offset < 0 {
            return start_again("the offset of the request's marker is unknown");
        }
        if !lane.is_verified {
            self.shard.catch_up(&self.gateway, marker.offset).await?;
            if self.marker().await?.is_some() {
                return start_again("another broker has written the request");
            }
            lane.is_verified = true;
        }
        producer.commit_transaction().await?;
        self.shard.remember(self.key, marker.offset, marker.timestamp);
        Ok(deliveries)
    }

    /// Returns the digest of the keys and values. Headers are left out, because a web hook's retry has new ones, such as its signature.
    fn content(&self) -> Digest {
        let mut hasher = Sha256::new();
        for part in self.records.iter().flat_map(|record| [&record.key, &record.value]) {
            hasher.update(part.as_ref().map_or(-1, |bytes| bytes.len() as i64).to_be_bytes());
            hasher.update(part.as_deref().unwrap_or_default());
        }
        owner::truncated(hasher)
    }

    fn replay(&self, marker: &[u8], content: &Digest) -> Result<Vec<Result<Delivered>>> {
        let Some(deliveries) =
            marker.strip_prefix(content).filter(|it| it.len() == self.records.len() * DELIVERY_BYTES)
        else {
            return Err(Error::new(
                KEY_REUSED,
                "the idempotency key was used for other records; use a new key for each request",
            ));
        };
        let delivery = |mut it: &[u8]| {
            Ok(Delivered { partition: it.get_i32(), offset: it.get_i64(), timestamp: it.get_i64() })
        };
        Ok(deliveries.chunks_exact(DELIVERY_BYTES).map(delivery).collect())
    }
}
