//! Writes the records of a request. Each route has a module that parses its requests and builds its responses.

mod idempotent;
mod raw;
mod rejections;
mod stream;
mod v2;
mod v3;

use std::fmt;
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use ottla_base::HTTP_TOPIC;
use ottla_client::producer::partition_for_key;
use ottla_client::{Delivered, Producer, ProducerError, ToSend};
use ottla_http::Buffer;
use ottla_metadata::image::Topic;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::MetadataRequest;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_records::clock::now_ms;
use ottla_records::{HEADER_SIZE, Header, NewRecord};
use parking_lot::Mutex;
use serde::de::{self, Deserialize, Deserializer, SeqAccess, Visitor};

pub(crate) use idempotent::{Lane, key as idempotency_key};
pub(crate) use raw::produce as raw;
pub(crate) use stream::{arrives_promptly, may_stream, stream};
pub(crate) use v2::produce as v2;
pub(crate) use v3::{produce as v3, produce_batch as v3_batch};

use crate::call::Call;
use crate::clients::Client;
use crate::error::{BAD_REQUEST, Error, NO_PARTITION, NO_TOPIC, REJECTED, Result, TOO_LARGE};
use crate::owner::Shard;
use crate::reply::Reply;
use crate::schemas::Codec;
use rejections::Blame;

/// The most records in one request.
const MAX_RECORDS: usize = 100_000;
const STICKY_MS: u64 = 8;

#[derive(Debug, Default)]
struct Record {
    partition: Option<i32>,
    timestamp: Option<i64>,
    key: Option<Bytes>,
    value: Option<Bytes>,
    headers: Vec<(String, Option<Bytes>)>,
}

impl Record {
    fn headers(&self) -> Vec<Header<'_>> {
        self.headers
            .iter()
            .map(|(key, value)| Header { key: key.as_bytes(), value: value.as_deref() })
            .collect()
    }

    /// Returns the size of a batch that has only this record.
    fn batch_size(&self) -> usize {
        let record = NewRecord::new(0, self.key.as_deref(), self.value.as_deref());
        HEADER_SIZE + NewRecord { headers: &self.headers(), ..record }.size(0, 0)
    }
}

/// The results of a request's records, in their order.
struct Written {
    outcomes: Vec<Result<Delivered>>,
    /// Whether an earlier request with the same idempotency key has written them.
    is_replay: bool,
}

impl Written {
    fn mark(&self, reply: Reply) -> Reply {
        if self.is_replay { reply.with_header("idempotent-replayed", "true") } else { reply }
    }
}

/// A topic that exists, and that the caller may describe.
struct Destination<'a> {
    call: &'a Call,
    client: Arc<Client>,
    topic: &'a str,
    partitions: i32,
    /// The partition of the records without a key, which so keep their order.
    keyless: i32,
    /// Counts the records that a schema has encoded. With its defaults, they can be far larger than the body.
    encoded: Mutex<Buffer>,
}

impl<'a> Destination<'a> {
    async fn open(call: &'a Call, topic: &'a str) -> Result<Destination<'a>> {
        if topic == HTTP_TOPIC {
            return Err(Error::new(
                REJECTED,
                format!("{topic} is an internal topic, which clients cannot write"),
            ));
        }
        let client = call.client().await?;
        let known = call
            .gateway
            .host
            .image()
            .topics
            .by_name(topic)
            .map(|it| (it.partitions.len() as i32, keyless_partition(it)));
        let (partitions, keyless) = match known {
            // Without the permission, the caller must not learn that the topic exists.
            Some(known) => client.producer.partitions_of(topic).await.map(|_| known)?,
            None => (Box::pin(create_on_demand(&client, topic)).await?, 0),
        };
        Ok(Destination {
            call,
            client,
            topic,
            partitions,
            keyless,
            encoded: Mutex::new(call.gateway.memory.buffer()),
        })
    }

    fn encode(&self, codec: &Codec, json: &str) -> Result<Bytes> {
        let claim =
            |bytes| self.encoded.lock().claim(bytes).map_err(|error| Error::from(error).at("after encoding"));
        claim(0)?;
        let bytes = codec.encode(json)?;
        claim(bytes.len()).map(|()| bytes)
    }

    /// Rejects what is known to fail, so that no other record of its request is written. Chooses its partition.
    fn prepare(&self, record: &mut Record, max_bytes: usize) -> Result<()> {
        let Destination { topic, partitions, .. } = self;
        if let Some(partition) = record.partition.filter(|partition| !(0..*partitions).contains(partition)) {
            let why =
                format!("topic {topic} has {partitions} partition(s), so there is no partition {partition}");
            return Err(Error::new(NO_PARTITION, why));
        }
        if record.timestamp.is_some_and(|timestamp| timestamp < 0) {
            return Err(Error::new(BAD_REQUEST, "the timestamp is before 1970"));
        }
        let size = record.batch_size();
        if size > max_bytes {
            let why = format!(
                "the record takes {size} bytes, but max.message.bytes of topic {topic} is {max_bytes}"
            );
            return Err(Error::new(TOO_LARGE, why));
        }
        let of_key = || record.key.as_ref().map(|key| partition_for_key(key, *partitions as usize));
        record.partition = record.partition.or_else(of_key).or(Some(self.keyless));
        Ok(())
    }

    fn max_bytes(&self) -> usize {
        self.call.gateway.host.max_message_bytes(self.topic)
    }

    /// Writes records that were [prepared](Destination::prepare). With a shard, the request has an idempotency key, and either all of
    /// them are written or none.
    async fn write(&self, shard: Option<&Arc<Shard>>, records: Vec<Record>, blame: Blame) -> Result<Written> {
        let gateway = &self.call.gateway;
        let written = match shard {
            Some(shard) => Box::pin(idempotent::write(self, shard, records)).await?,
            None => Written { outcomes: self.write_shared(&records, blame).await?, is_replay: false },
        };
        match written.is_replay {
            true => gateway.replayed.fetch_add(1, Ordering::Relaxed),
            false => gateway
                .produced
                .fetch_add(written.outcomes.iter().flatten().count() as u64, Ordering::Relaxed),
        };
        Ok(written)
    }

    async fn write_shared(&self, records: &[Record], blame: Blame) -> Result<Vec<Result<Delivered>>> {
        let outcomes = send(&self.client.producer, self.topic, records.iter().collect()).await;
        let mut outcomes: Vec<_> = outcomes.into_iter().map(|outcome| outcome.map_err(Error::from)).collect();
        if outcomes.iter().any(rejections::is_rejected) {
            Box::pin(rejections::resend(self, records, &mut outcomes, blame)).await?;
        }
        Ok(outcomes)
    }
}

/// Returns a partition that has a leader. It changes every few milliseconds, so that concurrent requests share a batch.
fn keyless_partition(topic: &Topic) -> i32 {
    let count = topic.partitions.len().max(1) as u64;
    // Scrambled, so that a client with a fixed period reaches every partition.
    let first = ((now_ms() as u64 / STICKY_MS).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32) % count;
    let mut in_turn = (0..count).map(|step| ((first + step) % count) as i32);
    in_turn.find(|index| topic.partition(*index).is_some_and(|it| it.has_leader())).unwrap_or(first as i32)
}

/// Returns the partition count of a topic that this broker's metadata lacks, after creating it if the cluster and the ACLs allow that.
async fn create_on_demand(client: &Client, topic: &str) -> Result<i32> {
    let request = MetadataRequest {
        topics: Some(vec![MetadataRequestTopic { name: Some(topic.to_owned()), ..Default::default() }]),
        allow_auto_topic_creation: true,
        ..Default::default()
    };
    let found = client.cluster.any(&request).await?.topics.pop().unwrap_or_default();
    if found.error_code == ErrorCode::UnknownTopicOrPartition.code() {
        return Err(Error::new(NO_TOPIC, format!("topic {topic} does not exist; create it first")));
    }
    Error::check(found.error_code, format_args!("topic {topic}"))?;
    match found.partitions.len() {
        0 => Err(Error::unavailable(format!("topic {topic} is being created"))),
        count => Ok(count as i32),
    }
}

/// Sends records, and waits for their acknowledgements.
async fn send(
    producer: &Producer,
    topic: &str,
    records: Vec<&Record>,
) -> Vec<Result<Delivered, ProducerError>> {
    let (now, mut sent, mut failure) = (now_ms(), Vec::with_capacity(records.len()), None);
    for record in &records {
        let headers = record.headers();
        let to_send = ToSend {
            topic,
            partition: record.partition,
            timestamp: Some(record.timestamp.unwrap_or(now)),
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &headers,
        };
        let accepted = match producer.try_send(&to_send) {
            Some(accepted) => accepted,
            None => Box::pin(producer.send(&to_send)).await,
        };
        match accepted {
            Ok(pending) => sent.push(pending),
            // Each of the others would wait as long, and fail too.
            Err(error) => {
                failure = Some(error);
                break;
            }
        }
    }
    let mut outcomes = Vec::with_capacity(records.len());
    for pending in sent {
        outcomes.push(pending.await);
    }
    failure.into_iter().for_each(|error| outcomes.resize(records.len(), Err(error)));
    outcomes
}

/// A JSON array of at most [`MAX_RECORDS`] items. Without the limit, a body of empty objects would take thirty times its size.
struct Records<T>(Vec<T>);

fn too_many() -> String {
    format!("a request can have at most {MAX_RECORDS} records")
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Records<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct Items<T>(PhantomData<T>);
        impl<'de, T: Deserialize<'de>> Visitor<'de> for Items<T> {
            type Value = Records<T>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an array")
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Records<T>, A::Error> {
                let mut all = Vec::new();
                while let Some(item) = items.next_element()? {
                    if all.len() == MAX_RECORDS {
                        return Err(de::Error::custom(too_many()));
                    }
                    all.push(item);
                }
                Ok(Records(all))
            }
        }
        from.deserialize_seq(Items(PhantomData))
    }
}
