//! A consumer whose records wait as JSON until the client has received them.
//!
//! A partition's position is its first waiting record, so only [`Reader::advance`] and a seek move it. A record that cannot be converted
//! stops its own partition, after the records before it.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use ottla_admin::Offsets;
use ottla_admin::registry::{Decoders, NamedSchemas};
use ottla_client::{
    ConsumedOffsets, Consumer, ConsumerError, ConsumerRecord, Fetched, Polled, Properties, Start,
    TopicPartition,
};
use tokio::time::Instant;
use uuid::Uuid;

use crate::call::Call;
use crate::clients::Client;
use crate::error::{Error, NO_TOPIC, OUT_OF_RANGE, Result, UNDECODABLE};
use crate::format::{Format, write_record};
use crate::gateway::Gateway;

/// The limit of a decompressed batch.
pub(super) const MAX_BATCH_BYTES: usize = 64 << 20;
/// Of one poll, the records beyond this much JSON are fetched again later.
pub(super) const MAX_RENDERED_BYTES: usize = 8 << 20;
/// How long a read that has records waits for more, so that it includes the other brokers' responses.
pub(super) const LINGER: Duration = Duration::from_millis(10);
/// The least that a read waits after a seek. It covers a fetch that was in progress, and the next.
const FIRST_WAIT: Duration = Duration::from_millis(400);

/// A record as a JSON object.
pub(super) struct Item {
    pub(super) at: TopicPartition,
    pub(super) offset: i64,
    pub(super) json: Bytes,
}

/// What happens if a position is outside the log.
#[derive(Clone, Copy)]
pub(super) enum Overrun {
    /// Reads fail until the client seeks.
    Fail,
    /// Deleted records are reported once and skipped. A position after the end moves to this start.
    Reset(Start),
}

pub(super) struct Reader {
    gateway: Arc<Gateway>,
    pub(super) client: Arc<Client>,
    pub(super) consumer: Consumer,
    format: Format,
    overrun: Overrun,
    items: VecDeque<Item>,
    bytes: usize,
    /// The partitions that are paused until their error has been reported, and where they then continue.
    blocked: BTreeMap<TopicPartition, (Error, Option<Start>)>,
    /// Whether a position has changed since the last read.
    is_cold: bool,
    /// The ID that each topic had when it was first read.
    topic_ids: BTreeMap<Arc<str>, Uuid>,
}

impl Reader {
    /// `settings` are those of the consumer.
    pub(super) async fn open(
        call: &Call,
        format: Format,
        overrun: Overrun,
        settings: Properties,
    ) -> Result<Reader> {
        let (gateway, client) = (call.gateway.clone(), call.client().await?);
        let mut properties = (gateway.clients.properties.clone())
            .with("enable.auto.commit", "false")
            .with("fetch.max.wait.ms", "200")
            .with("fetch.max.bytes", "1048576")
            .with("max.partition.fetch.bytes", "524288")
            .with("max.poll.records", "10000")
            .with("metadata.max.age.ms", "10000");
        properties.extend(&settings);
        let cluster = gateway.clients.connect(&client.identity, false).await?;
        Ok(Reader {
            consumer: Consumer::new(cluster, &properties)?.failing_out_of_range(),
            items: VecDeque::new(),
            bytes: 0,
            blocked: BTreeMap::new(),
            is_cold: true,
            topic_ids: BTreeMap::new(),
            gateway,
            client,
            format,
            overrun,
        })
    }

    /// Returns the deadline of a read that starts now.
    pub(super) fn deadline(&mut self, wait: Duration) -> Instant {
        Instant::now() + if std::mem::take(&mut self.is_cold) { wait.max(FIRST_WAIT) } else { wait }
    }

    /// Fetches until `bytes` are waiting, or no more arrive for `linger`, or the deadline passes without any. Returns early with a change
    /// of the assignment.
    pub(super) async fn fill(
        &mut self,
        until: Instant,
        bytes: usize,
        linger: Duration,
    ) -> Result<Option<Polled>> {
        let mut first_record: Option<Instant> = None;
        while self.bytes < bytes && self.blocked.is_empty() {
            if !self.items.is_empty() && first_record.get_or_insert_with(Instant::now).elapsed() >= 5 * linger
            {
                break;
            }
            let within =
                if self.items.is_empty() { until.saturating_duration_since(Instant::now()) } else { linger };
            match self.poll(within).await {
                Ok(Some(Polled::Idle)) => break,
                Ok(None) => {}
                // The error recurs once the waiting records have been returned.
                Err(_) if !self.items.is_empty() => break,
                change => return change,
            }
        }
        Ok(None)
    }

    /// Polls once without fetching records, to follow the group and to look up positions.
    pub(super) async fn poll_paused(&mut self, within: Duration) -> Result<Option<Polled>> {
        let mut partitions = self.consumer.assignment();
        self.consumer.pause(&partitions);
        let polled = self.poll(within).await;
        partitions.retain(|at| !self.blocked.contains_key(at));
        self.consumer.resume(&partitions);
        polled.map(|polled| polled.filter(|polled| !matches!(polled, Polled::Idle)))
    }

    /// Returns a topic that was deleted after it was first read. Its positions must not be used for a new topic of that name.
    pub(super) fn deleted_topic(&self) -> Option<&str> {
        let image = self.gateway.host.image();
        self.topic_ids.iter().find(|(_, id)| image.topics.by_id(**id).is_none()).map(|(name, _)| &**name)
    }

    /// Returns `None` after it has taken records.
    async fn poll(&mut self, within: Duration) -> Result<Option<Polled>> {
        let polled = self.consumer.poll(within).await;
        let image = self.gateway.host.image();
        for at in self.consumer.assignment() {
            if !self.topic_ids.contains_key(&at.topic) {
                self.topic_ids.extend(image.topics.id_of(&at.topic).map(|id| (at.topic, id)));
            }
        }
        if let Some(topic) = self.deleted_topic() {
            return Err(Error::new(NO_TOPIC, format!("topic {topic} has been deleted")));
        }
        match polled {
            Ok(Polled::Records(mut fetched)) => {
                if let Err(error) = self.render(&mut fetched).await {
                    self.consumer.rewind(&fetched, &ConsumedOffsets::default())?;
                    return Err(error);
                }
                Ok(None)
            }
            Ok(polled) => {
                self.is_cold |= !matches!(polled, Polled::Idle);
                Ok(Some(polled))
            }
            Err(ConsumerError::OutOfRange { partition, offset }) => {
                self.overrun(partition, offset).await.map(|()| None)
            }
            Err(error) => Err(error.into()),
        }
    }

    async fn overrun(&mut self, at: TopicPartition, offset: i64) -> Result<()> {
        let start =
            self.consumer.begin_offsets(std::slice::from_ref(&at)).await?.get(&at).copied().unwrap_or(0);
        let deleted = format!("the records of {at} from offset {offset} to {} have been deleted", start - 1);
        let (why, next) = match (self.overrun, offset < start) {
            (Overrun::Reset(to), false) => return Ok(self.consumer.seek(&at, to)?),
            (Overrun::Reset(_), true) => {
                (format!("{deleted}; the next read continues after them"), Some(Start::Offset(start)))
            }
            (Overrun::Fail, true) => (format!("{deleted}; read from offset {start}, or from earliest"), None),
            (Overrun::Fail, false) => (format!("offset {offset} is after the end of {at}"), None),
        };
        self.block(at, Error::new(OUT_OF_RANGE, why), next);
        Ok(())
    }

    fn block(&mut self, at: TopicPartition, error: Error, next: Option<Start>) {
        self.consumer.pause(std::slice::from_ref(&at));
        self.blocked.insert(at, (error, next));
    }

    /// Converts records. If it fails, it has kept none of them.
    async fn render(&mut self, fetched: &mut Fetched) -> Result<()> {
        let mut named = SchemaNames::new(&self.client, self.format);
        if named.is_needed {
            // The conversion meets the same error.
            let _ = each(fetched, |record| named.add(record));
        }
        let (decoders, mut out, mut ends) =
            (named.load(&self.client).await?, Vec::with_capacity(2 * fetched.bytes()), Vec::new());
        // The offset at which a partition stops, and the reason if that is a record.
        let mut stops: BTreeMap<TopicPartition, (i64, Option<String>)> = BTreeMap::new();
        let outcome = each(fetched, |record| {
            let (at, offset) =
                (TopicPartition::new(record.topic.clone(), record.partition), record.record.offset);
            if stops.contains_key(&at) {
                return;
            }
            let written = match out.len() < MAX_RENDERED_BYTES {
                true => write_record(&mut out, record, self.format, decoders.of(record)).map_err(Some),
                false => Err(None),
            };
            match written {
                Ok(()) => {
                    out.push(b'}');
                    ends.push((at, offset, out.len()));
                }
                Err(why) => _ = stops.insert(at, (offset, why)),
            }
        });
        // After a corrupt batch, the consumer's position is that of the first record that was not read.
        if ends.is_empty() && stops.is_empty() {
            return Ok(outcome?);
        }
        let (json, mut start) = (self.gateway.memory.hold(out.into())?, 0);
        self.bytes += json.len();
        for (at, offset, end) in ends {
            self.items.push_back(Item {
                at,
                offset,
                json: json.slice(std::mem::replace(&mut start, end)..end),
            });
        }
        for (at, (offset, why)) in stops {
            self.consumer.seek(&at, Start::Offset(offset))?;
            if let Some(why) = why {
                let format = self.format.name();
                let why = format!(
                    "the record at offset {offset} of {at} cannot be read in the format {format}: {why}; continue at offset {}, or use the format auto or binary",
                    offset + 1
                );
                self.block(at, Error::new(UNDECODABLE, why), None);
            }
        }
        Ok(())
    }

    /// Fails for a partition that has stopped, once its earlier records have been received. It is then tried again, while the other
    /// partitions continue.
    pub(super) fn check(&mut self) -> Result<()> {
        let due = self.blocked.keys().find(|at| self.items.iter().all(|item| item.at != **at)).cloned();
        let Some((at, (error, next))) = due.and_then(|at| self.blocked.remove_entry(&at)) else {
            return Ok(());
        };
        next.map_or(Ok(()), |next| self.seek(&at, next))?;
        self.consumer.resume(&[at]);
        Err(error)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Returns the first records that fit into `bytes`, but at least one.
    pub(super) fn peek(&self, bytes: usize) -> impl Iterator<Item = &Item> {
        let mut size = 1;
        self.items.iter().enumerate().map_while(move |(index, item)| {
            size += item.json.len() + 1;
            (index == 0 || size <= bytes).then_some(item)
        })
    }

    /// Returns a JSON array of at most `limit` records, and their number.
    pub(super) fn array(&self, bytes: usize, limit: usize) -> (Vec<u8>, usize) {
        let (mut array, mut count) = (Vec::with_capacity(bytes.min(self.bytes + self.items.len()) + 2), 0);
        array.push(b'[');
        for item in self.peek(bytes).take(limit) {
            array.extend_from_slice(if count == 0 { b"" } else { b"," });
            array.extend_from_slice(&item.json);
            count += 1;
        }
        array.push(b']');
        (array, count)
    }

    /// Moves past the first records.
    pub(super) fn advance(&mut self, count: usize) {
        self.bytes -= self.items.drain(..count).map(|item| item.json.len()).sum::<usize>();
        self.gateway.consumed.fetch_add(count as u64, Ordering::Relaxed);
    }

    /// Returns the offset of the next record to return, for each partition in which it is known.
    pub(super) fn positions(&self) -> Offsets {
        let known = self.consumer.assignment().into_iter();
        let mut positions: Offsets =
            known.filter_map(|at| self.consumer.position(&at).map(|it| (at, it))).collect();
        let mut last = None;
        for item in self.items.iter().filter(|item| last.replace(&item.at) != Some(&item.at)) {
            positions.entry(item.at.clone()).and_modify(|position| *position = item.offset.min(*position));
        }
        positions
    }

    pub(super) fn has_all_positions(&self) -> bool {
        self.consumer.assignment().iter().all(|at| self.consumer.position(at).is_some())
    }

    pub(super) fn seek(&mut self, at: &TopicPartition, to: Start) -> Result<()> {
        self.consumer.seek(at, to)?;
        self.forget(std::slice::from_ref(at));
        self.is_cold = true;
        Ok(())
    }

    /// Drops what is known of partitions whose positions no longer apply.
    pub(super) fn forget(&mut self, partitions: &[TopicPartition]) {
        self.items.retain(|item| !partitions.contains(&item.at));
        self.bytes = self.items.iter().map(|item| item.json.len()).sum();
        self.blocked.retain(|at, _| !partitions.contains(at));
        self.consumer.resume(partitions);
    }

    /// Frees the memory of the waiting records. They are fetched again for the next read.
    pub(super) fn shed(&mut self) -> Result<()> {
        let positions = if self.items.is_empty() { Offsets::new() } else { self.positions() };
        (self.items, self.bytes) = (VecDeque::new(), 0);
        positions.into_iter().try_for_each(|(at, offset)| self.seek(&at, Start::Offset(offset)))
    }
}

fn each(fetched: &mut Fetched, mut see: impl FnMut(&ConsumerRecord<'_>)) -> Result<(), ConsumerError> {
    let infallible = |record: &ConsumerRecord<'_>| {
        see(record);
        Ok::<(), Infallible>(())
    };
    fetched.for_each_within(MAX_BATCH_BYTES, infallible).map(drop)
}

/// The schemas that records name, by topic.
pub(super) struct SchemaNames {
    pub(super) is_needed: bool,
    is_confluent: bool,
    topics: BTreeMap<Arc<str>, NamedSchemas>,
}

#[derive(Default)]
pub(super) struct TopicDecoders {
    topics: BTreeMap<Arc<str>, Decoders>,
    none: Decoders,
}

impl SchemaNames {
    pub(super) fn new(client: &Client, format: Format) -> SchemaNames {
        let is_confluent = format.language().is_some();
        let is_needed = is_confluent || (format == Format::Auto && client.schemas.has_registry());
        SchemaNames { is_needed, is_confluent, topics: BTreeMap::new() }
    }

    pub(super) fn add(&mut self, record: &ConsumerRecord<'_>) {
        self.topics.entry(record.topic.clone()).or_default().add(&record.record);
    }

    pub(super) async fn load(self, client: &Client) -> Result<TopicDecoders> {
        let mut all = TopicDecoders::default();
        for (topic, named) in self.topics {
            let decoders = client.schemas.decoders(&topic, named).await?;
            all.topics.insert(topic, if self.is_confluent { decoders.in_standard_json() } else { decoders });
        }
        Ok(all)
    }
}

impl TopicDecoders {
    pub(super) fn of(&self, record: &ConsumerRecord<'_>) -> &Decoders {
        self.topics.get(record.topic).unwrap_or(&self.none)
    }
}
