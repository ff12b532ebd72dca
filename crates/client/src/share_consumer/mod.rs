//! The share consumer (KIP-932), which acquires records and acknowledges them individually.
//!
//! [`ShareConsumer::poll`] drives the work. Background tasks send heartbeats and one request at a time to
//! each leader. Acknowledgements are piggybacked on the next ShareFetch.

mod membership;
mod on_demand;
mod records;
mod session;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::MetadataResponse;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until, timeout};
use uuid::Uuid;

pub use records::{AcknowledgeType, SharedRecords};
use records::{Acknowledgements, Part};
use session::{At, Session, ShareResponse};

use crate::properties::{Properties, Role};
use crate::{Cluster, ClusterError, ConsumerError, TopicPartition};

/// The retry backoff, and the minimum time between metadata refreshes.
const PAUSE: Duration = Duration::from_millis(100);

/// A message from a background task to the consumer.
enum Event {
    /// A new assignment.
    Assigned(Vec<(Uuid, i32)>),
    /// A heartbeat failed with a fatal error.
    Refused(ConsumerError),
    /// The result of a ShareFetch or ShareAcknowledge request.
    Answer {
        node: i32,
        response: Result<ShareResponse, ClusterError>,
    },
    Metadata(Result<MetadataResponse, ClusterError>),
}

/// The broker's result for the acknowledgements of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AcknowledgeOutcome {
    /// The partition.
    pub partition: TopicPartition,
    /// The acknowledged offsets, as inclusive ranges.
    pub offsets: Vec<(i64, i64)>,
    /// Whether the broker accepted the acknowledgements. After an error the records may be redelivered.
    pub outcome: Result<(), ErrorCode>,
}

#[derive(Debug, Clone)]
struct Settings {
    group: String,
    max_wait_ms: i32,
    min_bytes: i32,
    max_bytes: i32,
    max_records: i32,
    /// `share.acquire.mode=record_limit`: never acquire more than `max.poll.records`.
    is_exact: bool,
    request_timeout: Duration,
    check_crcs: bool,
    rack: Option<String>,
}

/// A member of a share group (KIP-932), like the Java `KafkaShareConsumer` with explicit acknowledgement.
///
/// # Order of calls
/// 1. Create it with [`ShareConsumer::new`] and call [`subscribe`](ShareConsumer::subscribe) inside a Tokio
///    runtime.
/// 2. Call [`poll`](ShareConsumer::poll), process the records with [`SharedRecords::for_each`], and pass them
///    to [`acknowledge`](ShareConsumer::acknowledge).
/// 3. Call [`commit`](ShareConsumer::commit) regularly. It returns the results of the acknowledgements, which
///    accumulate until then.
/// 4. Call [`close`](ShareConsumer::close). Dropping the consumer only stops its heartbeats.
///
/// Delivery is at least once: a record is redelivered if it is not acknowledged before its acquisition lock
/// expires (`share.record.lock.duration.ms`).
pub struct ShareConsumer {
    cluster: Cluster,
    settings: Settings,
    member: String,
    topics: Vec<String>,
    assigned: Vec<(Uuid, i32)>,
    /// Topic names by id.
    names: HashMap<Uuid, Arc<str>>,
    leaders: HashMap<(Uuid, i32), i32>,
    sessions: BTreeMap<i32, Session>,
    buffer: VecDeque<(i32, Vec<Part>)>,
    outcomes: Vec<AcknowledgeOutcome>,
    event_sender: mpsc::UnboundedSender<Event>,
    events: mpsc::UnboundedReceiver<Event>,
    heartbeat_task: Option<(oneshot::Sender<()>, JoinHandle<()>)>,
    is_refreshing: bool,
    next_refresh: Option<Instant>,
    reads_ahead: bool,
    /// The leader that [`ShareConsumer::acquire`] has used last.
    last_leader: i32,
}

impl fmt::Debug for ShareConsumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShareConsumer").field("member", &self.member).finish_non_exhaustive()
    }
}

impl ShareConsumer {
    /// Creates a consumer for the share group in `group.id`. It does not join yet.
    ///
    /// # Errors
    /// [`ConsumerError`] for an invalid configuration or a missing `group.id`.
    pub fn new(cluster: Cluster, properties: &Properties) -> Result<ShareConsumer, ConsumerError> {
        properties.check(Role::Consumer)?;
        let group = properties.optional("group.id").ok_or(ConsumerError::NoGroup)?.to_owned();
        let settings = Settings {
            group,
            max_wait_ms: properties.int("fetch.max.wait.ms")?,
            min_bytes: properties.int("fetch.min.bytes")?,
            max_bytes: properties.int("fetch.max.bytes")?,
            max_records: properties.int("max.poll.records")?,
            is_exact: properties.text("share.acquire.mode").eq_ignore_ascii_case("record_limit"),
            request_timeout: properties.millis_of_int("request.timeout.ms")?,
            check_crcs: properties.bool("check.crcs")?,
            rack: properties.optional("client.rack").map(str::to_owned),
        };
        let (event_sender, events) = mpsc::unbounded_channel();
        Ok(ShareConsumer {
            cluster,
            settings,
            member: crate::consumer::heartbeat::member_id(),
            topics: Vec::new(),
            assigned: Vec::new(),
            names: HashMap::new(),
            leaders: HashMap::new(),
            sessions: BTreeMap::new(),
            buffer: VecDeque::new(),
            outcomes: Vec::new(),
            event_sender,
            events,
            heartbeat_task: None,
            is_refreshing: false,
            next_refresh: None,
            reads_ahead: false,
            last_leader: -1,
        })
    }

    /// Enables prefetching while the application processes records. The acquisition locks of prefetched
    /// records start when they are fetched.
    #[must_use]
    pub fn reading_ahead(mut self) -> ShareConsumer {
        self.reads_ahead = true;
        self
    }

    /// Returns the member id.
    pub fn member_id(&self) -> &str {
        &self.member
    }

    /// Returns the cluster handle.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Subscribes to these topics and joins the group in the background.
    ///
    /// # Panics
    /// Panics outside a Tokio runtime.
    pub fn subscribe(&mut self, topics: &[&str]) {
        self.topics = topics.iter().map(|topic| (*topic).to_owned()).collect();
        if let Some((_, task)) = self.heartbeat_task.take() {
            task.abort();
        }
        let (stop, stopped) = oneshot::channel();
        let member = membership::Member {
            cluster: self.cluster.clone(),
            group: self.settings.group.clone(),
            id: self.member.clone(),
            rack: self.settings.rack.clone(),
            topics: self.topics.clone(),
            within: self.settings.request_timeout,
        };
        let event_sender = self.event_sender.clone();
        self.heartbeat_task = Some((stop, tokio::spawn(member.run(stopped, event_sender))));
    }

    /// Waits up to `within` for records. Returns `None` on timeout.
    ///
    /// # Errors
    /// [`ConsumerError`]. The next poll continues; after a fatal heartbeat error, subscribe again first.
    pub async fn poll(&mut self, within: Duration) -> Result<Option<SharedRecords>, ConsumerError> {
        if self.heartbeat_task.is_none() {
            return Err(ConsumerError::NothingToRead);
        }
        let until = Instant::now() + within;
        loop {
            while let Ok(event) = self.events.try_recv() {
                self.take(event)?;
            }
            self.maybe_refresh_metadata();
            if let Some((_, parts)) = self.buffer.pop_front() {
                if self.reads_ahead {
                    self.ask();
                }
                return Ok(Some(SharedRecords::new(parts)));
            }
            self.ask();
            let wake = self.next_deadline().map_or(until, |then| then.min(until));
            tokio::select! {
                event = self.events.recv() => {
                    let event = event.expect("CLIENT-60 the consumer holds a sender of its own");
                    self.take(event)?;
                }
                () = sleep_until(wake) => {
                    if Instant::now() >= until {
                        return Ok(None);
                    }
                }
            }
        }
    }

    /// Queues the acknowledgements of `records`. The next fetch or [`ShareConsumer::commit`] sends them.
    pub fn acknowledge(&mut self, records: SharedRecords) {
        for Acknowledgements { node, at, ranges } in records.into_acknowledgements() {
            self.sessions.entry(node).or_default().queue_acks(at, ranges);
        }
    }

    /// Sends the queued acknowledgements, waits up to `request.timeout.ms`, and returns all results received
    /// since the last commit.
    ///
    /// # Errors
    /// [`ConsumerError`] for a fatal heartbeat or fetch error. Rejected acknowledgements are reported in the
    /// results.
    pub async fn commit(&mut self) -> Result<Vec<AcknowledgeOutcome>, ConsumerError> {
        let until = Instant::now() + self.settings.request_timeout;
        while self.sessions.values().any(|session| session.is_busy() || session.has_pending_acks()) {
            let idle: Vec<i32> =
                self.sessions.iter().filter(|(_, it)| !it.is_busy()).map(|(id, _)| *id).collect();
            for node in idle {
                self.send_acks(node, false);
            }
            match timeout(until.saturating_duration_since(Instant::now()), self.events.recv()).await {
                Ok(event) => self.take(event.expect("CLIENT-60 the consumer holds a sender of its own"))?,
                Err(_) => break,
            }
        }
        Ok(std::mem::take(&mut self.outcomes))
    }

    /// Commits, closes the share sessions, which releases the unacknowledged records, and leaves the group.
    ///
    /// # Errors
    /// As [`ShareConsumer::commit`]. The member leaves regardless.
    pub async fn close(mut self) -> Result<Vec<AcknowledgeOutcome>, ConsumerError> {
        let acks = self.commit().await;
        let open: Vec<i32> = self.sessions.iter().filter(|(_, it)| it.is_open()).map(|(id, _)| *id).collect();
        for node in open {
            self.send_acks(node, true);
        }
        let until = Instant::now() + self.settings.request_timeout.min(Duration::from_secs(5));
        while self.sessions.values().any(Session::is_busy) {
            match timeout(until.saturating_duration_since(Instant::now()), self.events.recv()).await {
                Ok(Some(event)) => drop(self.take(event)),
                _ => break,
            }
        }
        if let Some((stop, task)) = self.heartbeat_task.take() {
            let _ = stop.send(());
            let _ = timeout(Duration::from_secs(5), task).await;
        }
        acks
    }

    fn take(&mut self, event: Event) -> Result<(), ConsumerError> {
        match event {
            Event::Assigned(partitions) => {
                self.assigned = partitions;
                Ok(())
            }
            Event::Refused(error) => Err(error),
            Event::Metadata(response) => {
                self.is_refreshing = false;
                match response {
                    Ok(response) => self.handle_metadata(response),
                    Err(error) => tracing::debug!("failed to refresh topic metadata: {error}"),
                }
                Ok(())
            }
            Event::Answer { node, response } => self.handle_response(node, response),
        }
    }

    fn handle_metadata(&mut self, response: MetadataResponse) {
        for topic in response.topics {
            let Some(name) = topic.name else { continue };
            for partition in topic.partitions {
                self.leaders.insert((topic.topic_id, partition.partition_index), partition.leader_id);
            }
            self.names.insert(topic.topic_id, name.into());
        }
    }

    fn handle_response(
        &mut self,
        node: i32,
        response: Result<ShareResponse, ClusterError>,
    ) -> Result<(), ConsumerError> {
        let session = self.sessions.entry(node).or_default();
        let acks = session.handle_response();
        let response = match response {
            Ok(response) => response,
            Err(error) => {
                tracing::debug!("share fetch from node {node} failed: {error}");
                session.forget(Some(Instant::now() + PAUSE));
                self.leaders.retain(|_, leader| *leader != node);
                self.note(acks, |_| Err(ErrorCode::NetworkException));
                return Ok(());
            }
        };
        if let Some(error) = response.error {
            session.forget(Some(Instant::now() + PAUSE));
            self.note(acks, |_| Err(error));
            let session_errors = [
                ErrorCode::ShareSessionNotFound,
                ErrorCode::InvalidShareSessionEpoch,
                ErrorCode::ShareSessionLimitReached,
            ];
            if session_errors.contains(&error) || crate::exception::retriable(error) {
                return Ok(());
            }
            return Err(ClusterError::of_code("ShareFetch", error.code(), None).into());
        }
        for (id, host, port, rack) in response.nodes {
            self.cluster.update_node(id, &host, port, rack);
        }
        let refused: HashMap<_, _> = response.refused.into_iter().collect();
        self.note(acks, |at| refused.get(at).map_or(Ok(()), |error| Err(*error)));
        let mut parts = Vec::new();
        for data in response.partitions {
            match data.error {
                Some(ErrorCode::TopicAuthorizationFailed) => {
                    let name = self.names.get(&data.at.0).cloned().unwrap_or_else(|| "".into());
                    let partition = TopicPartition::new(name, data.at.1);
                    return Err(ConsumerError::Partition {
                        partition,
                        code: ErrorCode::TopicAuthorizationFailed,
                    });
                }
                Some(error) => {
                    tracing::debug!(
                        "share fetch of partition {} from node {node} failed: {error}",
                        data.at.1
                    );
                    match data.leader {
                        Some(leader) => drop(self.leaders.insert(data.at, leader)),
                        None => drop(self.leaders.remove(&data.at)),
                    }
                }
                None => {
                    let Some(name) = self.names.get(&data.at.0) else { continue };
                    let partition = TopicPartition::new(name.clone(), data.at.1);
                    parts.extend(Part::new(node, partition, data, self.settings.check_crcs)?);
                }
            }
        }
        if !parts.is_empty() {
            self.buffer.push_back((node, parts));
        }
        Ok(())
    }

    /// Records the results of the acknowledgements sent to a node.
    fn note(
        &mut self,
        acks: Vec<(At, Vec<(i64, i64)>)>,
        outcome: impl Fn(&(Uuid, i32)) -> Result<(), ErrorCode>,
    ) {
        for (at, offsets) in acks {
            let Some(name) = self.names.get(&at.0) else { continue };
            let partition = TopicPartition::new(name.clone(), at.1);
            self.outcomes.push(AcknowledgeOutcome { partition, offsets, outcome: outcome(&at) });
        }
    }

    /// Sends a ShareFetch to each leader that has no request in flight.
    fn ask(&mut self) {
        let mut wanted = self.by_leader();
        // A node without assigned partitions may still have pending acknowledgements.
        for node in self.sessions.keys() {
            wanted.entry(*node).or_default();
        }
        self.fetch_from(wanted);
    }

    /// Returns the assigned partitions whose leader is known.
    fn by_leader(&self) -> BTreeMap<i32, Vec<At>> {
        let mut led: BTreeMap<i32, Vec<At>> = BTreeMap::new();
        for at in &self.assigned {
            if let Some(leader) = self.leaders.get(at).filter(|leader| **leader >= 0) {
                led.entry(*leader).or_default().push(*at);
            }
        }
        led
    }

    fn fetch_from(&mut self, wanted: BTreeMap<i32, Vec<At>>) {
        let now = Instant::now();
        for (node, partitions) in wanted {
            if self.buffer.iter().any(|(from, _)| *from == node) {
                continue;
            }
            let session = self.sessions.entry(node).or_default();
            if session.is_busy()
                || session.is_backing_off(now)
                || (partitions.is_empty() && !session.is_open())
            {
                continue;
            }
            let request = session.fetch(&self.settings, &self.member, &partitions);
            let (cluster, within) = (self.cluster.clone(), self.settings.request_timeout);
            let within = within + Duration::from_millis(self.settings.max_wait_ms.max(0) as u64);
            let event_sender = self.event_sender.clone();
            tokio::spawn(async move {
                let response =
                    session::ask(&cluster, node, &request, within).await.map(ShareResponse::of_fetch);
                // The consumer may be gone.
                let _ = event_sender.send(Event::Answer { node, response });
            });
        }
    }

    /// Sends the pending acknowledgements with ShareAcknowledge. `is_last` closes the session.
    fn send_acks(&mut self, node: i32, is_last: bool) {
        let Some(session) = self.sessions.get_mut(&node) else { return };
        if session.is_busy() || !(is_last || session.has_pending_acks()) {
            return;
        }
        if !session.is_open() {
            // The acknowledgements belong to a session that no longer exists.
            let acks = session.give_up();
            return self.note(acks, |_| Err(ErrorCode::ShareSessionNotFound));
        }
        let request = session.acknowledge(&self.settings, &self.member, is_last);
        let (cluster, within, event_sender) =
            (self.cluster.clone(), self.settings.request_timeout, self.event_sender.clone());
        tokio::spawn(async move {
            let response =
                session::ask(&cluster, node, &request, within).await.map(ShareResponse::of_acknowledge);
            let _ = event_sender.send(Event::Answer { node, response });
        });
    }

    /// Returns the assigned partitions whose leader is not known. The consumer keeps trying, so to the caller of `poll` they
    /// only look empty.
    pub fn unavailable(&self) -> Vec<TopicPartition> {
        let named = |(id, index): &At| Some(TopicPartition::new(self.names.get(id)?.clone(), *index));
        self.without_leader().filter_map(named).collect()
    }

    fn without_leader(&self) -> impl Iterator<Item = &At> {
        self.assigned.iter().filter(|at| self.leaders.get(*at).is_none_or(|leader| *leader < 0))
    }

    fn has_unknown_leader(&self) -> bool {
        self.without_leader().next().is_some()
    }

    /// Starts a metadata refresh if an assigned partition has no known leader.
    fn maybe_refresh_metadata(&mut self) {
        let now = Instant::now();
        if !self.has_unknown_leader()
            || self.is_refreshing
            || self.next_refresh.is_some_and(|then| then > now)
        {
            return;
        }
        (self.is_refreshing, self.next_refresh) = (true, Some(now + PAUSE));
        let (cluster, topics, event_sender) =
            (self.cluster.clone(), self.topics.clone(), self.event_sender.clone());
        tokio::spawn(async move {
            let topics: Vec<&str> = topics.iter().map(String::as_str).collect();
            let _ = event_sender.send(Event::Metadata(cluster.metadata(Some(&topics)).await));
        });
    }

    /// Returns when the next backoff ends.
    fn next_deadline(&self) -> Option<Instant> {
        let looks = self.next_refresh.filter(|_| self.has_unknown_leader() && !self.is_refreshing);
        self.sessions.values().filter_map(Session::backoff_until).chain(looks).min()
    }
}

impl Drop for ShareConsumer {
    fn drop(&mut self) {
        if let Some((_, task)) = self.heartbeat_task.take() {
            task.abort();
        }
    }
}
