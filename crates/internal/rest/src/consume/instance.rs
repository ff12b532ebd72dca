//! The consumer instances of Confluent's v2. Each is a task on its owner, which serves its requests one at a time.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use hyper::header::ACCEPT;
use ottla_client::{Committed, Start, TopicPartition};
use ottla_records::clock::now_ms;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};

use super::access::Guests;
use super::definition::{Definition, InstanceId, Partition, Settings, Source};
use super::member::{self, Member};
use super::slots::Slot;
use super::{check_name, response_bytes, wait_time};
use crate::call::{Call, segment};
use crate::error::{Error, ILLEGAL_STATE, NAME_TAKEN, NO_INSTANCE, Result, UNPROCESSABLE, WRONG_FORMAT};
use crate::format::Format;
use crate::gateway::Gateway;
use crate::owner::{Mailbox, Shard, store_instance};
use crate::reply::Reply;
use crate::{admin, routes};

const MAX_WAITING_REQUESTS: usize = 16;
const TICK: Duration = Duration::from_millis(500);
const REBALANCE_TICK: Duration = Duration::from_millis(20);
/// The time without a request after which prefetched records are dropped.
const SHED_AFTER: Duration = Duration::from_secs(5);
/// A definition in use is stored again after this time, so that it outlives the state topic's retention.
const REFRESH: Duration = Duration::from_secs(60);

struct Instance {
    gateway: Arc<Gateway>,
    partition: i32,
    id: InstanceId,
    definition: Definition,
    /// Opened by the first request that needs it.
    member: Option<Member>,
    guests: Guests,
    used: Instant,
    /// `None` until this broker has stored the definition.
    stored: Option<Instant>,
    _slot: Slot,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Partitions {
    partitions: Vec<Partition>,
}

#[derive(Deserialize)]
struct Offset {
    topic: String,
    partition: i32,
    offset: i64,
    metadata: Option<String>,
}

impl Offset {
    fn checked(self) -> Result<(TopicPartition, i64, String)> {
        let at = TopicPartition::new(self.topic, self.partition);
        match self.offset {
            offset if (0..i64::MAX).contains(&offset) => Ok((at, offset, self.metadata.unwrap_or_default())),
            offset => Err(Error::new(UNPROCESSABLE, format!("{offset} is not an offset of {at}"))),
        }
    }
}

impl Partitions {
    fn of(call: &Call) -> Result<Vec<TopicPartition>> {
        let partitions = call.json::<Partitions>()?.partitions.into_iter();
        Ok(partitions.map(|it| TopicPartition::new(it.topic, it.partition)).collect())
    }
}

/// `POST /consumers/G`
pub(crate) async fn create(call: &Call, shard: &Shard, group: &str) -> Result<Reply> {
    let (gateway, settings) = (&call.gateway, call.json::<Settings>()?);
    let name = settings.name().unwrap_or_else(|| format!("rest-consumer-{}", uuid::Uuid::new_v4()));
    check_name("a group", group)?;
    check_name("an instance", &name)?;
    let id =
        InstanceId { principal: call.caller.principal.clone(), group: group.to_owned(), name: name.clone() };
    let (definition, slot) = (settings.definition()?, Slot::take(gateway, &id.principal)?);
    let (sender, requests) = mpsc::channel(MAX_WAITING_REQUESTS);
    shard.with_consumers(|consumers| {
        if consumers.instances.get(&id).is_some_and(Mailbox::is_open) {
            return Err(Error::new(
                NAME_TAKEN,
                format!("group {group} already has an instance named {name}"),
            ));
        }
        consumers.instances.insert(id.clone(), Mailbox(sender));
        Ok(())
    })?;
    let mut instance = Instance::new(gateway, shard.partition, id, definition, slot);
    instance.store().await?;
    tokio::spawn(instance.run(requests));
    let uri = format!("{}/consumers/{}/instances/{}", call.base_url(), segment(group), segment(&name));
    Ok(Reply::json(&json!({"instance_id": name, "base_uri": uri})))
}

/// Continues an instance whose definition was last stored at `time_ms`, unless it has expired.
pub(crate) fn restore(
    gateway: &Arc<Gateway>,
    partition: i32,
    id: InstanceId,
    definition: Definition,
    time_ms: i64,
) -> Option<Mailbox> {
    let age = Duration::from_millis(now_ms().saturating_sub(time_ms).max(0) as u64);
    if age > gateway.settings.consumer_idle + REFRESH {
        return None;
    }
    let ((sender, requests), slot) =
        (mpsc::channel(MAX_WAITING_REQUESTS), Slot::force(gateway, &id.principal));
    tokio::spawn(Instance::new(gateway, partition, id, definition, slot).run(requests));
    Some(Mailbox(sender))
}

/// Any request below `/consumers/G/instances/I`.
pub(crate) async fn call(call: &Arc<Call>, shard: &Shard, group: &str, name: &str) -> Result<Reply> {
    let id = InstanceId {
        principal: call.caller.principal.clone(),
        group: group.to_owned(),
        name: name.to_owned(),
    };
    let mailbox = shard
        .with_consumers(|consumers| Ok(consumers.instances.get(&id).filter(|it| it.is_open()).cloned()))?;
    let missing = || {
        let idle = call.gateway.settings.consumer_idle.as_secs();
        Error::new(
            NO_INSTANCE,
            format!(
                "group {group} has no instance {name} of this principal; one that is unused for {idle} s is deleted, so create it again"
            ),
        )
    };
    mailbox.ok_or_else(missing)?.call(call).await
}

impl Instance {
    fn new(
        gateway: &Arc<Gateway>,
        partition: i32,
        id: InstanceId,
        definition: Definition,
        slot: Slot,
    ) -> Instance {
        Instance {
            gateway: gateway.clone(),
            partition,
            id,
            definition,
            member: None,
            guests: Guests::default(),
            used: Instant::now(),
            stored: None,
            _slot: slot,
        }
    }

    async fn run(mut self, mut requests: mpsc::Receiver<(Arc<Call>, oneshot::Sender<Result<Reply>>)>) {
        loop {
            let pause =
                if self.member.as_ref().is_some_and(Member::is_settling) { REBALANCE_TICK } else { TICK };
            match timeout(pause, requests.recv()).await {
                // Another broker is the owner now, and takes the member's place.
                _ if requests.is_closed() => return,
                Ok(None) => return,
                Ok(Some((_, reply))) if reply.is_closed() => {}
                Ok(Some((call, reply))) => {
                    let result = self.serve(&call).await;
                    if result.is_ok() && call.method() == "DELETE" && call.path.len() == 4 {
                        // The name and the slot are free before the client learns of it.
                        drop((requests, self));
                        return drop(reply.send(result));
                    }
                    let _ = reply.send(result);
                    self.used = Instant::now();
                    if self.stored.is_none_or(|stored| stored.elapsed() > REFRESH) {
                        // The next request tries again.
                        let _ = self.store().await;
                    }
                }
                Err(_) if self.used.elapsed() > self.gateway.settings.consumer_idle => {
                    // The stored definition has expired too.
                    return drop(self.delete().await);
                }
                Err(_) => self.tick().await,
            }
        }
    }

    /// Makes the next request begin again at the group's committed offsets, which a deleted topic no longer has.
    fn forget_deleted(&mut self) {
        self.member.take_if(|member| member.reader.deleted_topic().is_some());
    }

    async fn tick(&mut self) {
        self.forget_deleted();
        let Some(member) = &mut self.member else { return };
        let was_member = member.reader.consumer.generation() >= 0;
        if let Err(error) = member.tick(self.used.elapsed() > SHED_AFTER).await {
            tracing::debug!("instance {} of group {}: {}", self.id.name, self.id.group, error.message);
            // The group has rejected the member. Joining again could displace the one of a new owner, so only a request does that.
            if self.definition.source.is_subscription()
                && (member.reader.consumer.generation() < 0 || !was_member)
            {
                self.member = None;
            }
        }
    }

    async fn store(&mut self) -> Result<()> {
        store_instance(&self.gateway, self.partition, &self.id, Some(&self.definition)).await?;
        self.stored = Some(Instant::now());
        Ok(())
    }

    async fn delete(&mut self) -> Result<()> {
        if let Some(member) = self.member.take() {
            member.leave().await;
        }
        store_instance(&self.gateway, self.partition, &self.id, None).await
    }

    async fn member(&mut self, call: &Call) -> Result<&mut Member> {
        let member = match self.member.take() {
            Some(member) => member,
            None => Member::open(call, &self.id, &self.definition).await?,
        };
        Ok(self.member.insert(member))
    }

    async fn settled_member(&mut self, call: &Call) -> Result<&mut Member> {
        let member = self.member(call).await?;
        member.settle().await.map(|()| member)
    }

    async fn serve(&mut self, call: &Call) -> Result<Reply> {
        self.forget_deleted();
        if let Some(member) = &mut self.member {
            member.settle_receipt().await;
            let reader = &member.reader;
            let topics = || {
                BTreeSet::from_iter(reader.consumer.assignment().iter().map(|at| at.topic.to_string()))
                    .into_iter()
                    .collect()
            };
            self.guests.admit(call, &reader.client.identity, &self.id.group, topics).await?;
        }
        match (call.method(), &call.segments()[4..]) {
            ("GET", ["records"]) => return self.read(call).await,
            ("POST", ["offsets"]) => return self.commit(call).await,
            ("GET", ["offsets"]) => return self.committed(call).await,
            ("GET", ["subscription"]) => return self.subscription(call).await,
            ("GET", ["assignments"]) => {
                let assignment = self.settled_member(call).await?.reader.consumer.assignment();
                let partitions =
                    assignment.iter().map(|at| json!({"topic": &*at.topic, "partition": at.partition}));
                return Ok(Reply::json(&json!({"partitions": partitions.collect::<Value>()})));
            }
            ("POST", ["subscription"]) => self.subscribe(call).await?,
            ("DELETE", ["subscription"]) => self.change_source(call, Source::Nothing).await?,
            ("POST", ["assignments"]) => self.assign(call).await?,
            ("POST", ["positions"]) => {
                #[derive(Deserialize)]
                #[serde(deny_unknown_fields)]
                struct Positions {
                    offsets: Vec<Offset>,
                }
                let offsets = call.json::<Positions>()?.offsets.into_iter();
                let starts =
                    offsets.map(|it| it.checked().map(|(at, offset, _)| (at, Start::Offset(offset))));
                self.seek(call, starts.collect::<Result<_>>()?).await?;
            }
            ("POST", ["positions", end @ ("beginning" | "end")]) => {
                let start = if *end == "end" { Start::Latest } else { Start::Earliest };
                self.seek(call, Partitions::of(call)?.into_iter().map(|at| (at, start)).collect()).await?;
            }
            ("DELETE", []) => {
                self.commit_last().await;
                self.delete().await?;
            }
            _ => return Err(routes::unknown(call)),
        }
        Ok(Reply::no_content())
    }

    /// A failure must not keep an instance from being changed or deleted. Its records are then returned again.
    async fn commit_last(&mut self) {
        if let Some(member) = &mut self.member
            && let Err(error) = member.commit_last().await
        {
            tracing::debug!("the last commit of group {} failed: {}", self.id.group, error.message);
        }
    }

    async fn read(&mut self, call: &Call) -> Result<Reply> {
        #[derive(Deserialize)]
        struct Query {
            timeout: Option<i64>,
            max_bytes: Option<i64>,
        }
        let (query, format) = (call.query::<Query>()?, self.definition.format);
        let accepted = call.header(ACCEPT).unwrap_or_default();
        if accepted.split(',').all(|it| Format::of_media_type(it).is_some_and(|named| named != format)) {
            let why = format!(
                "the instance has the format {}; send Accept: {}",
                format.name(),
                format.media_type()
            );
            return Err(Error::new(WRONG_FORMAT, why));
        }
        if self.definition.source == Source::Nothing {
            return Err(Error::new(
                ILLEGAL_STATE,
                "the instance has no subscription and no assignment; post one first",
            ));
        }
        let wait = wait_time(query.timeout, self.definition.timeout_ms);
        let reply = self.member(call).await?.read(wait, response_bytes(query.max_bytes)).await?;
        let is_plain = call.media_type() == crate::reply::JSON;
        Ok(if is_plain { reply } else { reply.with_header("content-type", format.media_type()) })
    }

    async fn commit(&mut self, call: &Call) -> Result<Reply> {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct Commit {
            /// Confluent's list, with the last offset that was processed.
            offsets: Option<Vec<Offset>>,
            /// Redpanda's list, with the next offset to read.
            partitions: Option<Vec<Offset>>,
        }
        let Commit { offsets, partitions } = call.json()?;
        let is_implicit = offsets.is_none() && partitions.is_none();
        let listed = offsets
            .into_iter()
            .flatten()
            .map(|it| (it, 1))
            .chain(partitions.into_iter().flatten().map(|it| (it, 0)));
        let convert = |(offset, step): (Offset, i64)| {
            offset.checked().map(|(at, offset, metadata)| {
                (at, Committed { offset: offset + step, leader_epoch: -1, metadata })
            })
        };
        let listed: Vec<_> = listed.map(convert).collect::<Result<_>>()?;
        let member = self.settled_member(call).await?;
        if member.is_settling() {
            return Err(Error::unavailable("the group is rebalancing"));
        }
        match is_implicit {
            true => member.commit(member.reader.positions()).await?,
            false => member.commit_with_metadata(listed).await?,
        }
        Ok(Reply::new(200, "[]"))
    }

    async fn committed(&mut self, call: &Call) -> Result<Reply> {
        let partitions = Partitions::of(call)?;
        let found = self.member(call).await?.reader.consumer.committed(&partitions).await?;
        let offsets = found.into_iter().filter_map(|(at, committed)| {
            let Committed { offset, metadata, .. } = committed?;
            Some(json!({"topic": &*at.topic, "partition": at.partition, "offset": offset, "metadata": metadata}))
        });
        Ok(Reply::json(&json!({"offsets": offsets.collect::<Value>()})))
    }

    async fn subscription(&mut self, call: &Call) -> Result<Reply> {
        let topics: BTreeSet<String> = match &self.definition.source {
            Source::Topics(topics) => topics.iter().cloned().collect(),
            Source::Pattern(pattern) => {
                let pattern = member::compile(pattern)?;
                let all = call.client().await?.cluster.metadata(None).await?.topics.into_iter();
                let names = all.filter(|topic| !topic.is_internal).filter_map(|topic| topic.name);
                names.filter(|name| pattern.matches(name).unwrap_or(false)).collect()
            }
            Source::Nothing | Source::Partitions(_) => BTreeSet::new(),
        };
        Ok(Reply::json(&json!({"topics": topics})))
    }

    async fn subscribe(&mut self, call: &Call) -> Result<()> {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct Subscription {
            topics: Option<Vec<String>>,
            topic_pattern: Option<String>,
        }
        let source = match call.json()? {
            Subscription { topics: Some(topics), topic_pattern: None } if topics.is_empty() => {
                Source::Nothing
            }
            Subscription { topics: Some(topics), topic_pattern: None } => {
                topics.iter().try_for_each(|topic| check_name("a topic", topic))?;
                Source::Topics(topics)
            }
            Subscription { topics: None, topic_pattern: Some(pattern) } => {
                member::compile(&pattern).map(|_| Source::Pattern(pattern))?
            }
            Subscription { topics: None, .. } => {
                return Err(Error::new(UNPROCESSABLE, "the body needs topics or topic_pattern"));
            }
            Subscription { .. } => {
                return Err(Error::new(ILLEGAL_STATE, "set either topics or topic_pattern, not both"));
            }
        };
        if matches!(self.definition.source, Source::Partitions(_)) {
            return Err(Error::new(
                ILLEGAL_STATE,
                "the instance has assigned partitions; delete its subscription first",
            ));
        }
        self.change_source(call, source).await
    }

    async fn assign(&mut self, call: &Call) -> Result<()> {
        let partitions = call.json::<Partitions>()?.partitions;
        if self.definition.source.is_subscription() {
            return Err(Error::new(ILLEGAL_STATE, "the instance has a subscription; delete it first"));
        }
        let client = call.client().await?;
        for of_topic in partitions.chunk_by(|one, other| one.topic == other.topic) {
            let topic = admin::topic(&client.cluster, &of_topic[0].topic).await?;
            of_topic.iter().try_for_each(|it| admin::partition(&topic, it.partition).map(drop))?;
        }
        self.change_source(
            call,
            if partitions.is_empty() { Source::Nothing } else { Source::Partitions(partitions) },
        )
        .await
    }

    /// Joins at once, so that the request reports a denial, and `latest` means the time of the subscription. After a failure, the instance
    /// has its previous source.
    async fn change_source(&mut self, call: &Call, source: Source) -> Result<()> {
        if source == self.definition.source {
            return Ok(());
        }
        self.commit_last().await;
        if let Some(member) = self.member.take() {
            member.leave().await;
        }
        let previous = std::mem::replace(&mut self.definition.source, source);
        let changed = async {
            self.settled_member(call).await?;
            self.store().await
        };
        let result = changed.await;
        if result.is_err() {
            self.definition.source = previous;
            if let Some(member) = self.member.take() {
                member.leave().await;
            }
        }
        result
    }

    async fn seek(&mut self, call: &Call, starts: Vec<(TopicPartition, Start)>) -> Result<()> {
        // A seek is the remedy for a partition that has no position.
        let member = self.member(call).await?;
        if let Err(error) = member.settle().await
            && error.code != ILLEGAL_STATE
        {
            return Err(error);
        }
        let assignment = member.reader.consumer.assignment();
        if let Some((at, _)) = starts.iter().find(|(at, _)| assignment.binary_search(at).is_err()) {
            return Err(Error::new(ILLEGAL_STATE, format!("{at} is not assigned to the instance")));
        }
        starts.iter().try_for_each(|(at, start)| member.seek(at, *start))?;
        member.settle().await.or_else(|error| if error.code == ILLEGAL_STATE { Ok(()) } else { Err(error) })
    }
}
