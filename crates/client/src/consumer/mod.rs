//! The consumer. It prefetches from manually assigned or group-assigned partitions and returns whole batches
//! whose records are borrowed, with no copy or allocation per record.
//!
//! [`Consumer::poll`] drives all work. It starts background tasks for fetches (one at a time per node, in a
//! fetch session), joining, heartbeats and offset lookups.

mod assignor;
mod commit;
mod error;
mod events;
pub(crate) mod fetched;
mod group;
pub(crate) mod heartbeat;
mod membership;
mod partition_state;
mod reconcile;
mod settings;
mod tasks;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use foldhash::{HashMap, HashMapExt};
use ottla_protocol::messages::FetchRequest;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use uuid::Uuid;

pub use error::ConsumerError;
pub use fetched::{ConsumedOffsets, ConsumerRecord, Fetched};

use crate::properties::Properties;
use crate::{Cluster, TopicPartition};
use fetched::{Part, Shared};
use membership::Membership;
use partition_state::{PartitionState, Session};
use settings::Settings;
use tasks::Event;

/// The position at which to start reading a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// At this offset.
    Offset(i64),
    /// At the log start offset.
    Earliest,
    /// At the end.
    Latest,
    /// At the first record at or after this time, in milliseconds since the Unix epoch; at the end if there
    /// is none.
    Timestamp(i64),
    /// At the group's committed offset, or according to `auto.offset.reset` if there is none.
    Committed,
}

/// A committed offset, like Kafka's `OffsetAndMetadata`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Committed {
    /// The offset of the next record to read.
    pub offset: i64,
    /// The leader epoch of the last consumed record, or -1 if unknown.
    pub leader_epoch: i32,
    /// Application-defined metadata.
    pub metadata: String,
}

/// Decodes the assignment of a classic group member, as returned by DescribeGroups. Returns no partitions if
/// the bytes are not in the consumer protocol's format.
pub fn assigned(bytes: &Bytes) -> Vec<TopicPartition> {
    assignor::read_assignment(bytes).unwrap_or_default()
}

/// The result of [`Consumer::poll`]. Rebalance events are returned here instead of through a
/// `ConsumerRebalanceListener`.
#[derive(Debug)]
pub enum Polled {
    /// The timeout expired.
    Idle,
    /// Records. The position is already past them, so the next commit, automatic or manual, includes them.
    Records(Fetched),
    /// Newly assigned partitions: the whole assignment after an eager rebalance, otherwise only the
    /// additions.
    Assigned(Vec<TopicPartition>),
    /// Partitions that the next poll gives up. Commit their offsets before polling again.
    Revoked(Vec<TopicPartition>),
    /// Partitions that may already belong to other members. It is too late to commit their offsets.
    Lost(Vec<TopicPartition>),
}

/// Cumulative consumer statistics.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ConsumerStats {
    /// The number of fetch responses.
    pub fetches: u64,
    /// The size of the batches that `poll` has returned.
    pub bytes: u64,
    /// The number of generations joined or, with `group.protocol=consumer`, of assignments reconciled.
    pub joins: u64,
}

/// The mutex is never contended. It makes the consumer `Sync`, so that a task can await its `&self` methods.
type Matcher = parking_lot::Mutex<Box<dyn Fn(&str) -> bool + Send>>;

/// The subscription type.
enum Mode {
    Nothing,
    Assigned,
    Topics(BTreeSet<Arc<str>>),
    Matching { matches: Matcher, internal: bool, topics: BTreeSet<Arc<str>> },
}

/// The state of topic metadata refreshes.
#[derive(Default)]
struct MetadataRefresh {
    running: bool,
    at: Option<Instant>,
    stale: bool,
    not_before: Option<Instant>,
}

/// A Kafka consumer, like the Java `KafkaConsumer`.
///
/// # Order of calls
/// 1. Create it with [`Consumer::new`].
/// 2. Call [`subscribe`](Consumer::subscribe), which needs a `group.id`, or [`assign`](Consumer::assign).
/// 3. Call [`poll`](Consumer::poll) in a loop on a Tokio runtime. A group member must poll within
///    `max.poll.interval.ms`, or it leaves the group. Heartbeats run in a background task, so do not block
///    the runtime.
/// 4. Call [`close`](Consumer::close). A consumer that is only dropped neither commits nor leaves: its
///    partitions are reassigned after the session timeout.
///
/// # Offsets
/// The position advances when `poll` returns records. With `enable.auto.commit` (the default in a group),
/// later polls, rebalances and `close` commit it. For at-least-once processing, finish the records before the
/// next call, or rewind with [`rewind`](Consumer::rewind). Without auto-commit, call
/// [`commit`](Consumer::commit), at the latest on [`Polled::Revoked`].
///
/// Dropping the future of `poll` loses no records, but can interrupt a rebalance. A group member should use
/// the timeout of `poll` instead of `select!`.
pub struct Consumer {
    cluster: Cluster,
    settings: Settings,
    mode: Mode,
    places: BTreeMap<TopicPartition, PartitionState>,
    sessions: HashMap<i32, Session>,
    ids: HashMap<Arc<str>, Uuid>,
    names: HashMap<Uuid, Arc<str>>,
    buffer: VecDeque<Part>,
    shared: Arc<Shared>,
    /// Whether a position outside the log is an error whatever `auto.offset.reset` says.
    fails_out_of_range: bool,
    event_sender: mpsc::UnboundedSender<Event>,
    events: mpsc::UnboundedReceiver<Event>,
    /// Assignment changes that `poll` has yet to return, each with the partitions to remove afterwards.
    pending_changes: VecDeque<(Polled, Vec<TopicPartition>)>,
    revoking: Vec<TopicPartition>,
    metadata_refresh: MetadataRefresh,
    membership: Option<Membership>,
    /// A completed join that has not been applied yet.
    waiting: Option<group::Joined>,
    commit_at: Instant,
    /// Incremented on each assignment and seek, to give each position a unique version.
    last_position_version: u32,
    stats: ConsumerStats,
}

impl fmt::Debug for Consumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Consumer").field("assignment", &self.assignment()).finish_non_exhaustive()
    }
}

/// Rewinds over records that `poll` has taken, if its future is dropped before it returns them.
struct Undelivered<'a> {
    consumer: &'a mut Consumer,
    records: Option<Fetched>,
}

impl Drop for Undelivered<'_> {
    fn drop(&mut self) {
        if let Some(records) = self.records.take() {
            // This fails only for unassigned partitions, and the assignment has not changed.
            let _ = self.consumer.rewind(&records, &ConsumedOffsets::default());
        }
    }
}

impl Consumer {
    /// Creates a consumer, using the configuration keys and defaults of the Java consumer. It performs no
    /// I/O.
    ///
    /// # Errors
    /// [`ConsumerError::Properties`] for an invalid configuration.
    pub fn new(cluster: Cluster, properties: &Properties) -> Result<Consumer, ConsumerError> {
        let settings = Settings::new(properties)?;
        let (event_sender, events) = mpsc::unbounded_channel();
        let membership = settings.group.clone().map(Membership::new);
        let commit_at = Instant::now() + settings.auto_commit.unwrap_or_default();
        Ok(Consumer {
            cluster,
            settings,
            mode: Mode::Nothing,
            places: BTreeMap::new(),
            sessions: HashMap::new(),
            ids: HashMap::new(),
            names: HashMap::new(),
            buffer: VecDeque::new(),
            shared: Arc::default(),
            fails_out_of_range: false,
            event_sender,
            events,
            pending_changes: VecDeque::new(),
            revoking: Vec::new(),
            metadata_refresh: MetadataRefresh::default(),
            membership,
            waiting: None,
            commit_at,
            last_position_version: 0,
            stats: ConsumerStats::default(),
        })
    }

    /// Makes [`poll`](Consumer::poll) return [`ConsumerError::OutOfRange`] if a position is outside the log, as when retention has
    /// overtaken the consumer. `auto.offset.reset` then applies only to partitions without a committed offset.
    #[must_use]
    pub fn failing_out_of_range(mut self) -> Consumer {
        self.fails_out_of_range = true;
        self
    }

    /// Replaces the assignment with these partitions, without group management.
    ///
    /// # Errors
    /// Currently never fails.
    pub async fn assign(&mut self, partitions: Vec<(TopicPartition, Start)>) -> Result<(), ConsumerError> {
        self.mode = Mode::Assigned;
        self.places.clear();
        self.buffer.clear();
        for (partition, start) in partitions {
            self.last_position_version += 1;
            let mut place = PartitionState::new(start, self.last_position_version);
            place.seek(start, self.last_position_version);
            self.places.insert(partition, place);
        }
        self.metadata_refresh.stale = true;
        Ok(())
    }

    /// Subscribes to these topics. The next poll joins the group.
    ///
    /// # Errors
    /// [`ConsumerError::NoGroup`].
    pub fn subscribe(&mut self, topics: &[&str]) -> Result<(), ConsumerError> {
        let names = topics.iter().map(|topic| Arc::from(*topic)).collect();
        self.enter(Mode::Topics(names))
    }

    /// Subscribes to all current and future topics whose names satisfy `matches`.
    ///
    /// # Errors
    /// [`ConsumerError::NoGroup`].
    pub fn subscribe_matching(
        &mut self,
        matches: impl Fn(&str) -> bool + Send + 'static,
        exclude_internal: bool,
    ) -> Result<(), ConsumerError> {
        let matches = Matcher::new(Box::new(matches));
        self.enter(Mode::Matching { matches, internal: !exclude_internal, topics: BTreeSet::new() })
    }

    fn enter(&mut self, mode: Mode) -> Result<(), ConsumerError> {
        let membership = self.membership.as_mut().ok_or(ConsumerError::NoGroup)?;
        membership.rejoin();
        self.mode = mode;
        self.metadata_refresh.stale = true;
        Ok(())
    }

    /// Waits up to `within` for records or an assignment change. An auto-commit during a rebalance can make
    /// it take longer.
    ///
    /// # Errors
    /// [`ConsumerError`]. The consumer remains usable, and the next poll continues.
    pub async fn poll(&mut self, within: Duration) -> Result<Polled, ConsumerError> {
        if matches!(self.mode, Mode::Nothing) {
            return Err(ConsumerError::NothingToRead);
        }
        let until = Instant::now() + within;
        self.rewind_unread();
        for partition in std::mem::take(&mut self.revoking) {
            self.places.remove(&partition);
        }
        if let Some(membership) = &self.membership {
            membership.polled();
        }
        self.maybe_auto_commit();
        loop {
            while let Ok(event) = self.events.try_recv() {
                self.take(event)?;
            }
            if let Some(joined) = self.waiting.take() {
                self.joined(joined).await;
            }
            self.step_group().await;
            if let Some((change, revoking)) = self.pending_changes.pop_front() {
                self.revoking = revoking;
                return Ok(change);
            }
            let now = Instant::now();
            self.maybe_refresh_metadata(now);
            self.resolve_start_offsets();
            self.fetch(now);
            if let Some(fetched) = self.take_records() {
                // Prefetch while the application processes these records.
                self.fetch(now);
                let mut undelivered = Undelivered { consumer: self, records: Some(fetched) };
                tokio::task::yield_now().await;
                return Ok(undelivered.records.take().map_or(Polled::Idle, Polled::Records));
            }
            let wake = self.next_deadline(now).map_or(until, |then| then.min(until));
            tokio::select! {
                event = self.events.recv() => {
                    let event = event.expect("CLIENT-42 the consumer holds a sender of its own");
                    self.take(event)?;
                }
                () = sleep_until(wake) => {
                    if Instant::now() >= until {
                        return Ok(Polled::Idle);
                    }
                }
            }
        }
    }

    /// Returns the offset of the next record to return, or `None` if the partition is unassigned or has no
    /// position yet.
    pub fn position(&self, partition: &TopicPartition) -> Option<i64> {
        let place = self.places.get(partition).filter(|place| place.start.is_none())?;
        let unread = self.shared.unread.lock();
        let unread =
            unread.iter().filter(|(at, version, _)| at == partition && *version == place.position_version);
        Some(unread.map(|(.., offset)| *offset).fold(place.position, i64::min))
    }

    /// Returns the assigned partitions whose last fetch or offset lookup has failed, or that have no leader. The consumer keeps
    /// trying, so to the caller of `poll` they only look empty.
    pub fn unavailable(&self) -> Vec<TopicPartition> {
        self.places
            .iter()
            .filter(|(_, place)| place.is_unavailable)
            .map(|(partition, _)| partition.clone())
            .collect()
    }

    /// Moves the positions back over the records that a corrupt batch has kept from the application.
    fn rewind_unread(&mut self) {
        let unread = std::mem::take(&mut *self.shared.unread.lock());
        for (partition, version, offset) in unread {
            if self.places.get(&partition).is_some_and(|place| place.position_version == version) {
                // The partition is assigned.
                let _ = self.seek(&partition, Start::Offset(offset));
            }
        }
    }

    /// Changes the position of a partition and discards its prefetched records.
    ///
    /// # Errors
    /// [`ConsumerError::NotAssigned`].
    pub fn seek(&mut self, partition: &TopicPartition, to: Start) -> Result<(), ConsumerError> {
        self.last_position_version += 1;
        let place = self.places.get_mut(partition);
        place
            .ok_or_else(|| ConsumerError::NotAssigned(partition.clone()))?
            .seek(to, self.last_position_version);
        self.buffer.retain(|part| part.partition != *partition);
        Ok(())
    }

    /// Rewinds over the records of `fetched` that are not marked in `seen`. Later polls return them again,
    /// and commits exclude them until then.
    ///
    /// # Errors
    /// [`ConsumerError::NotAssigned`] if a partition is no longer assigned.
    pub fn rewind(&mut self, fetched: &Fetched, seen: &ConsumedOffsets) -> Result<(), ConsumerError> {
        // A partition can have several parts, of which the first must win.
        for Part { partition, from, .. } in fetched.parts.iter().rev() {
            let next = seen.behind(partition).unwrap_or(*from);
            self.seek(partition, Start::Offset(next))?;
        }
        Ok(())
    }

    /// Stops fetching and returning records of these partitions until they are resumed. Ignores unassigned
    /// partitions.
    pub fn pause(&mut self, partitions: &[TopicPartition]) {
        self.set_paused(partitions, true);
    }

    /// Resumes paused partitions.
    pub fn resume(&mut self, partitions: &[TopicPartition]) {
        self.set_paused(partitions, false);
    }

    fn set_paused(&mut self, partitions: &[TopicPartition], paused: bool) {
        for partition in partitions {
            if let Some(place) = self.places.get_mut(partition) {
                place.paused = paused;
            }
        }
    }

    /// Returns the assigned partitions.
    pub fn assignment(&self) -> Vec<TopicPartition> {
        self.places.keys().cloned().collect()
    }

    /// Returns the cumulative statistics.
    pub fn stats(&self) -> ConsumerStats {
        self.stats
    }

    /// Returns the cluster handle.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Takes about `max.poll.records` records from the buffer, rounded up to whole batches.
    fn take_records(&mut self) -> Option<Fetched> {
        let (mut parts, mut records) = (Vec::new(), 0);
        let mut at = 0;
        while records < self.settings.max_records && at < self.buffer.len() {
            let part = &mut self.buffer[at];
            let place = self
                .places
                .get_mut(&part.partition)
                .filter(|place| place.position_version == part.position_version);
            let Some(place) = place else {
                self.buffer.remove(at);
                continue;
            };
            if place.paused {
                at += 1;
                continue;
            }
            let (front, count) = part.split(self.settings.max_records - records);
            place.position = front.next;
            place.position_epoch = front.leader_epoch;
            place.buffered = place.buffered.saturating_sub(front.bytes.len());
            if part.bytes.is_empty() {
                self.buffer.remove(at);
            }
            records += count;
            self.stats.bytes += front.bytes.len() as u64;
            parts.push(front);
        }
        if parts.is_empty() {
            return None;
        }
        Some(Fetched { parts, shared: self.shared.clone() })
    }

    /// Starts a fetch at each node that has fetchable partitions and no fetch in flight.
    fn fetch(&mut self, now: Instant) {
        for (node, wanted) in partition_state::by_node(&self.places, &self.settings, now) {
            let session = self.sessions.entry(node).or_default();
            if session.busy || session.not_before.is_some_and(|then| then > now) {
                continue;
            }
            let plan = session.plan(wanted, &self.ids);
            let (cluster, settings) = (self.cluster.clone(), self.settings.clone());
            let event_sender = self.event_sender.clone();
            tokio::spawn(async move {
                let within = settings.max_wait + settings.request_timeout;
                let event = match cluster.connection(node).await {
                    Err(error) => Event::Unreachable { node, error },
                    Ok(connection) => match connection.version_of::<FetchRequest>() {
                        Err(error) => Event::Fetch { node, version: 0, response: Err(error) },
                        Ok(version) => {
                            let request = plan.request(version, &settings);
                            let response = connection.call_within(version, &request, within).await;
                            Event::Fetch { node, version, response }
                        }
                    },
                };
                // The consumer may be gone.
                let _ = event_sender.send(event);
            });
        }
    }
}
