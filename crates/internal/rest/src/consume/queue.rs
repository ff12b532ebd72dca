//! `POST /queues/G/topics/T/receive` and `acknowledge`: one member of a share group, which all workers of a principal share.
//!
//! Records are acquired only for a request that is waiting. Every acquisition counts towards a record's delivery limit, so prefetching
//! could use that up without any worker seeing the record.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_admin::registry::{Framed, Part};
use ottla_client::{AcknowledgeType, ShareConsumer, SharedRecords, TopicPartition};
use serde::Deserialize;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};

use super::access::Guests;
use super::reader::{MAX_BATCH_BYTES, MAX_RENDERED_BYTES, SchemaNames, TopicDecoders};
use super::slots::Slot;
use super::{DEFAULT_TIMEOUT_MS, check_name, wait_time};
use crate::admin;
use crate::call::Call;
use crate::error::{Error, NOT_ACKNOWLEDGED, OVER_LIMIT, Result};
use crate::format::{Format, write_name, write_number, write_record, write_text};
use crate::host::Identity;
use crate::owner::{Mailbox, Shard};
use crate::reply::Reply;

const MAX_WAITING_REQUESTS: usize = 1_024;
/// Records that are never acknowledged leave their entries behind.
const MAX_HELD: usize = 100_000;
const DEFAULT_RECORDS: i32 = 10;
const MAX_RECORDS: i32 = 1_000;
/// An unused member leaves after this time, because it may be the only one to which a partition is assigned.
const IDLE: Duration = Duration::from_secs(60);
/// The longest that one fetch waits, and so delays an acknowledgement.
const FETCH_WAIT: Duration = Duration::from_millis(100);
const ASSIGNMENT_WAIT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct QueueId {
    principal: String,
    group: String,
    topic: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Receive {
    max_records: Option<std::num::NonZeroU32>,
    timeout: Option<i64>,
    #[serde(default)]
    format: Format,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Acknowledge {
    records: Vec<Acknowledgement>,
}

/// Other members are ignored, so that a client can send back what it has received.
#[derive(Deserialize)]
struct Acknowledgement {
    partition: i32,
    offset: i64,
    action: Action,
    /// Tells a late acknowledgement from that of the worker that has the record now.
    delivery_count: Option<i16>,
}

#[derive(Deserialize, Clone, Copy)]
#[serde(rename_all = "lowercase")]
enum Action {
    Accept,
    Release,
    Reject,
}

/// The delivery count of each record that a worker has, and the time of its delivery, by partition and offset.
type Held = BTreeMap<(i32, i64), (i16, Instant)>;
type Request = (Arc<Call>, oneshot::Sender<Result<Reply>>);

/// A request that waits for records.
struct Waiter {
    request: Request,
    receive: Receive,
    since: Instant,
    /// The number of fetches when it arrived.
    fetches: usize,
}

struct Queue {
    id: QueueId,
    consumer: ShareConsumer,
    identity: Identity,
    guests: Guests,
    held: Held,
    waiters: VecDeque<Waiter>,
    /// The number of fetches so far. Each goes to the next leader.
    fetches: usize,
    /// How many of the last fetches were empty.
    empty_fetches: usize,
}

pub(crate) async fn call(call: &Arc<Call>, shard: &Shard, group: &str, topic: &str) -> Result<Reply> {
    check_name("a group", group)?;
    let id = QueueId {
        principal: call.caller.principal.clone(),
        group: group.to_owned(),
        topic: topic.to_owned(),
    };
    let mailbox = shard.with_consumers(|consumers| {
        if let Some(mailbox) = consumers.queues.get(&id).filter(|mailbox| mailbox.is_open()) {
            return Ok(mailbox.clone());
        }
        let ((sender, requests), slot) =
            (mpsc::channel(MAX_WAITING_REQUESTS), Slot::take(&call.gateway, &call.caller.principal)?);
        tokio::spawn(run(id.clone(), requests, slot));
        consumers.queues.insert(id, Mailbox(sender.clone()));
        Ok(Mailbox(sender))
    })?;
    mailbox.call(call).await
}

/// Serves a queue until it is idle or fails. The requests that it then drops are repeated on a new one.
async fn run(id: QueueId, mut requests: mpsc::Receiver<Request>, _slot: Slot) {
    let Ok(Some(first)) = timeout(IDLE, requests.recv()).await else { return };
    let mut queue = match Queue::open(&first.0, id).await {
        Ok(queue) => queue,
        Err(error) => return drop(first.1.send(Err(error))),
    };
    queue.accept(first).await;
    while !requests.is_closed() {
        if queue.waiters.is_empty() {
            let Ok(Some(request)) = timeout(IDLE, requests.recv()).await else { break };
            queue.accept(request).await;
        }
        for _ in 0..requests.len() {
            let Ok(request) = requests.try_recv() else { break };
            queue.accept(request).await;
        }
        if let Err(error) = queue.fetch().await {
            queue.waiters.drain(..).for_each(|waiter| drop(waiter.request.1.send(Err(error.clone()))));
            break;
        }
    }
    drop((requests, queue.waiters));
    // It releases the records that were not acknowledged. If it fails, their locks expire.
    let _ = queue.consumer.close().await;
}

impl Queue {
    async fn open(call: &Call, id: QueueId) -> Result<Queue> {
        let clients = &call.gateway.clients;
        let identity = call.identity();
        let cluster = clients.connect(&identity, false).await?;
        admin::topic(&cluster, &id.topic).await?;
        let properties =
            clients.properties.clone().with("group.id", &id.group).with("fetch.max.bytes", "1048576");
        let mut consumer =
            ShareConsumer::new(cluster, &properties.with("share.acquire.mode", "record_limit"))?;
        consumer.subscribe(&[&id.topic]);
        Ok(Queue {
            id,
            consumer,
            identity,
            guests: Guests::default(),
            held: Held::new(),
            waiters: VecDeque::new(),
            fetches: 0,
            empty_fetches: 0,
        })
    }

    async fn accept(&mut self, (call, reply): Request) {
        if let Err(error) =
            self.guests.admit(&call, &self.identity, &self.id.group, || vec![self.id.topic.clone()]).await
        {
            return drop(reply.send(Err(error)));
        }
        let result = match (call.path[4].as_str(), call.query::<Receive>()) {
            ("acknowledge", _) => self.acknowledge(&call).await,
            (_, Err(error)) => Err(error),
            _ if self.waiters.len() >= MAX_WAITING_REQUESTS => {
                Err(Error::new(OVER_LIMIT, "too many requests are waiting for this queue"))
            }
            (_, Ok(receive)) => {
                self.empty_fetches *= usize::from(!self.waiters.is_empty());
                return self.waiters.push_back(Waiter {
                    request: (call, reply),
                    receive,
                    since: Instant::now(),
                    fetches: self.fetches,
                });
            }
        };
        let _ = reply.send(result);
    }

    /// Fetches once for the request that has waited longest, and ends those whose time is up.
    async fn fetch(&mut self) -> Result<()> {
        self.waiters.retain(|waiter| !waiter.request.1.is_closed());
        let Some(first) = self.waiters.front() else { return Ok(()) };
        let max_records =
            first.receive.max_records.map_or(DEFAULT_RECORDS, |it| it.get().min(MAX_RECORDS as u32) as i32);
        // No leader is kept waiting before each has been asked.
        let leaders = self.consumer.leader_count();
        let wait = if self.empty_fetches < leaders { Duration::ZERO } else { FETCH_WAIT };
        let acquired = self.consumer.acquire(max_records, wait).await?;
        let mut has_asked = leaders > 0;
        self.empty_fetches += usize::from(has_asked);
        if let Some(records) = acquired {
            self.empty_fetches = 0;
            let waiter = self.waiters.pop_front().expect("REST-8 a request is waiting");
            match self.deliver(&waiter.request.0, waiter.receive.format, records).await.transpose() {
                Some(reply) => drop(waiter.request.1.send(reply)),
                // The leader may have more behind these offsets, so it is asked again.
                None => {
                    has_asked = false;
                    self.waiters.push_front(waiter);
                }
            }
        }
        self.fetches += usize::from(has_asked);
        let (fetches, now) = (self.fetches, Instant::now());
        let is_over = |waiter: &Waiter| {
            let has_asked_all = leaders > 0 && fetches - waiter.fetches >= leaders;
            let wait = wait_time(waiter.receive.timeout, DEFAULT_TIMEOUT_MS);
            now >= waiter.since + if has_asked_all { wait } else { wait.max(ASSIGNMENT_WAIT) }
        };
        let (over, waiting) =
            std::mem::take(&mut self.waiters).into_iter().partition::<VecDeque<_>, _>(is_over);
        self.waiters = waiting;
        over.into_iter().for_each(|waiter| drop(waiter.request.1.send(Ok(Reply::new(200, "[]")))));
        Ok(())
    }

    /// Returns acquired records, or `None` if their offsets have none, as those of transaction markers. If the response is lost, their
    /// locks expire.
    async fn deliver(
        &mut self,
        call: &Call,
        format: Format,
        mut records: SharedRecords,
    ) -> Result<Option<Reply>> {
        let rendered = render(call, format, &mut records, &mut self.held).await;
        match &rendered {
            Ok(_) => self.consumer.hold(records),
            Err(_) => self.consumer.release(records),
        }
        self.consumer.commit().await?;
        rendered
    }

    async fn acknowledge(&mut self, call: &Call) -> Result<Reply> {
        let all = call.json::<Acknowledge>()?.records.into_iter();
        let all: BTreeMap<(i32, i64), Acknowledgement> =
            all.map(|it| ((it.partition, it.offset), it)).collect();
        // Each counts as failed until its broker has accepted it.
        let mut failures: BTreeMap<(i32, i64), &str> = all.keys().map(|at| (*at, "no response")).collect();
        for (at, Acknowledgement { partition, offset, action, delivery_count }) in all {
            let why = match self.held.get(&at) {
                None => Some("not acquired"),
                Some((current, _)) => {
                    delivery_count.filter(|count| count < current).map(|_| "delivered again")
                }
            };
            if let Some(why) = why {
                failures.insert(at, why);
                continue;
            }
            self.held.remove(&at);
            let kind = match action {
                Action::Accept => AcknowledgeType::Accept,
                Action::Release => AcknowledgeType::Release,
                Action::Reject => AcknowledgeType::Reject,
            };
            if !self.consumer.acknowledge_record(
                &TopicPartition::new(&*self.id.topic, partition),
                offset,
                kind,
            ) {
                failures.insert(at, "not acquired");
            }
        }
        for outcome in self.consumer.commit().await? {
            for at in outcome.offsets.iter().map(|(offset, _)| (outcome.partition.partition, *offset)) {
                match outcome.outcome {
                    Ok(()) => _ = failures.remove(&at),
                    Err(code) => _ = failures.entry(at).and_modify(|why| *why = code.name()),
                }
            }
        }
        if failures.is_empty() {
            return Ok(Reply::no_content());
        }
        let named = failures
            .iter()
            .take(10)
            .map(|((partition, offset), why)| format!("offset {offset} of partition {partition} ({why})"));
        Err(Error::new(
            NOT_ACKNOWLEDGED,
            format!(
                "{} record(s) were not acknowledged, because one of their partition is acknowledged already, its lock has expired, or a broker has failed; unfinished ones are delivered again: {}",
                failures.len(),
                named.collect::<Vec<_>>().join(", ")
            ),
        ))
    }
}

/// A worker must see every record that has been acquired, even one that cannot be decoded now. Releasing it here would use up its deliveries.
async fn render(
    call: &Call,
    format: Format,
    records: &mut SharedRecords,
    held: &mut Held,
) -> Result<Option<Reply>> {
    let client = call.client().await?;
    let mut named = SchemaNames::new(&client, format);
    if named.is_needed {
        let Ok(()) = records.for_each_within(MAX_BATCH_BYTES, |record, _| {
            named.add(record);
            Ok::<_, Infallible>(AcknowledgeType::Accept)
        })?;
    }
    let (decoders, outage) = match named.load(&client).await {
        Ok(decoders) => (decoders, None),
        Err(error) => (TopicDecoders::default(), Some(error.message)),
    };
    let (mut out, mut count, now) = (vec![b'['], 0, Instant::now());
    // The records beyond the limit are released.
    let _ = records.for_each_within(MAX_BATCH_BYTES, |record, deliveries| {
        if out.len() > MAX_RENDERED_BYTES {
            return Err(());
        }
        out.extend_from_slice(if count == 0 { b"" } else { b"," });
        count += 1;
        let failure = write_record(&mut out, record, format, decoders.of(record)).err().inspect(|_| {
            write_record(&mut out, record, Format::Auto, decoders.of(record))
                .expect("REST-9 every record fits the format auto");
        });
        let names_schema =
            || [Part::Key, Part::Value].into_iter().any(|part| Framed::of(&record.record, part).is_some());
        if let Some(why) = outage.as_ref().filter(|_| names_schema()).or(failure.as_ref()) {
            write_name(&mut out, "error", "");
            write_text(&mut out, why);
        }
        write_number(&mut out, "delivery_count", deliveries.into());
        out.push(b'}');
        held.insert((record.partition, record.record.offset), (deliveries, now));
        Ok(AcknowledgeType::Accept)
    })?;
    if held.len() > MAX_HELD {
        let mut times: Vec<Instant> = held.values().map(|(_, time)| *time).collect();
        let median = *times.select_nth_unstable(MAX_HELD / 2).1;
        held.retain(|_, (_, time)| *time > median);
    }
    out.push(b']');
    call.gateway.consumed.fetch_add(count, Ordering::Relaxed);
    Ok((count > 0).then(|| Reply::new(200, out)))
}
