//! Appends another cluster's batches at their own offsets, and releases the topics at a consistent point.
//!
//! The [`Importer`] keeps nothing that must survive a kill. Its progress is the destination's logs and the topics'
//! [`ImportState`]s, so a new importer that is given the same point continues at any step.

mod isolation;
mod queue;
#[cfg(test)]
mod regressions;
mod release;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use ottla_base::ids::{LeaderEpoch, Offset, ProducerId};
use ottla_base::mutant;
use uuid::Uuid;

use crate::command::{Command, Report, Request, Verdict};
use crate::{GroupOffsets, ImportState, PartitionId, Phase, Point, Position, TopicChange, TopicPoint};
use queue::Queue;
use release::Release;

/// The delay before a failed request is repeated.
const RETRY_MS: i64 = 100;
/// For this long, a leader with another import state is assumed to have old metadata. Then the controller is asked.
const WRONG_STATE_MS: i64 = 3_000;
/// How far a leader epoch is raised above the source's, so that not every election at the source needs the controller.
const EPOCH_MARGIN: LeaderEpoch = 16;

/// A request to the destination. Each one but [`Action::TellReplicas`] needs exactly one call of its `handle_*` method, also
/// after a timeout.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Send this to the partition's leader, and call [`Importer::handle_report`].
    AskLeader(PartitionId, Request),
    /// Send this to every replica of the partition. It may get lost.
    TellReplicas(PartitionId, Request),
    /// Send this to the controller, and call [`Importer::handle_topic_changed`].
    ChangeTopic(Arc<str>, TopicChange),
    /// Commit these offsets, and call [`Importer::handle_offsets_committed`].
    CommitOffsets(GroupOffsets),
}

/// A request that has failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Failure {
    /// It may succeed later, or may have been applied.
    #[error("{0}")]
    Retriable(String),
    /// Repeating it does not help. The importer stops.
    #[error("{0}")]
    Fatal(String),
}

/// What the caller must know.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event {
    /// The partition's copy ends here, and whatever was queued for it is dropped. Continue with the source's batches from there.
    /// It is `None` if the log has never had a record.
    Position(PartitionId, Option<Position>),
    /// Every topic is an ordinary topic now.
    Released,
    /// The importer has stopped. Another one can continue.
    Failed(String),
}

/// Input that the importer rejects.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InputError {
    /// The batches are damaged, incomplete or out of order.
    #[error("failed to import the batches of {0} at offset {1}: {2}")]
    Batches(PartitionId, Offset, String),
    /// The point has no entry for a partition.
    #[error("failed to release {0}: the point does not have this partition")]
    NotInPoint(PartitionId),
}

/// The timing of the one request that a partition, a topic or the groups may have in flight.
#[derive(Debug, Default)]
struct Turn {
    is_in_flight: bool,
    not_before_ms: i64,
}

impl Turn {
    fn is_free(&self, now_ms: i64) -> bool {
        !self.is_in_flight && self.not_before_ms <= now_ms
    }
}

#[derive(Debug)]
struct Topic {
    id: Uuid,
    state: ImportState,
    turn: Turn,
    /// The change in flight.
    sent: Option<TopicChange>,
    /// The leader epochs that queued batches or truncated logs need.
    wanted_epochs: BTreeMap<i32, LeaderEpoch>,
    /// Whether the controller must confirm `state`. Another importer, or its late request, may have changed it.
    is_doubted: bool,
}

#[derive(Debug, Default)]
struct Partition {
    turn: Turn,
    /// `None` until the leader has reported its log.
    queue: Option<Queue>,
    leader_epoch: LeaderEpoch,
    /// Whether the request in flight is a `Finish`.
    is_finishing: bool,
    /// The time since which the leader reports another import state.
    wrong_state_ms: Option<i64>,
    /// The time since which it has committed nothing although it has been sent batches, and the latest cause.
    failing: Option<(i64, String)>,
}

/// Imports the topics of one restore or mirror.
///
/// Call [`Importer::poll`] and [`Importer::next_event`] after every other call, and again at [`Importer::deadline_ms`].
#[derive(Debug, Default)]
pub struct Importer {
    topics: BTreeMap<Arc<str>, Topic>,
    partitions: BTreeMap<PartitionId, Partition>,
    /// The partitions and topics that may have a request to send.
    due: BTreeSet<PartitionId>,
    due_topics: BTreeSet<Arc<str>>,
    queued_bytes: usize,
    next_producer_id: ProducerId,
    release: Option<Release>,
    notices: Vec<Action>,
    events: VecDeque<Event>,
    obstacle: Option<String>,
    has_failed: bool,
    /// Whether a partition's fatal failure is retried instead of stopping the importer.
    isolates_failures: bool,
    /// The time of the last poll.
    polled_ms: i64,
}

impl Importer {
    /// Creates an importer without topics.
    pub fn new() -> Importer {
        Importer::default()
    }

    /// Adds a topic of the destination that is in `state`, or more partitions of it. In the phase `Copying`, each new partition
    /// gets an [`Event::Position`]. Does nothing during a release.
    pub fn add_topic(&mut self, name: &str, id: Uuid, state: ImportState, partitions: i32) {
        if self.release.is_some() {
            return;
        }
        let name: Arc<str> = name.into();
        let topic = Topic {
            id,
            state,
            turn: Turn::default(),
            sent: None,
            wanted_epochs: BTreeMap::new(),
            is_doubted: false,
        };
        self.topics.entry(name.clone()).or_insert(topic);
        for index in 0..partitions {
            let id = PartitionId::new(name.clone(), index);
            self.partitions.entry(id.clone()).or_default();
            self.due.insert(id);
        }
    }

    /// Queues whole batches that were read from offset `from` on. Returns false, and drops them, if the partition's queue does
    /// not end there: they were read before an [`Event::Position`]. The caller bounds [`Importer::queued_bytes`].
    pub fn append(&mut self, id: &PartitionId, from: Offset, batches: Bytes) -> Result<bool, InputError> {
        let size = batches.len();
        let queue = self.partitions.get_mut(id).and_then(|partition| partition.queue.as_mut());
        let Some(queue) = queue.filter(|queue| queue.end() == from) else { return Ok(false) };
        let pushed = queue.push(batches, &mut self.next_producer_id);
        pushed.map_err(|why| InputError::Batches(id.clone(), from, why))?;
        self.queued_bytes += size;
        self.due.insert(id.clone());
        Ok(true)
    }

    /// Records that the source has deleted its records before `to`, when the copy ended at `from`. Returns false as [`Importer::append`] does.
    pub fn skip(&mut self, id: &PartitionId, from: Offset, to: Offset) -> bool {
        let queue = self.partitions.get_mut(id).and_then(|partition| partition.queue.as_mut());
        queue.filter(|queue| queue.end() == from).map(|queue| queue.skip(to)).is_some()
    }

    /// Returns the size of the batches that the destination has not committed yet.
    pub fn queued_bytes(&self) -> usize {
        self.queued_bytes
    }

    /// Returns the offset up to which the destination has committed the partition.
    pub fn committed(&self, id: &PartitionId) -> Option<Offset> {
        Some(self.partitions.get(id)?.queue.as_ref()?.committed())
    }

    /// Returns whether the destination has committed every record of the point.
    pub fn has(&self, point: &Point) -> bool {
        point.topics.iter().all(|(name, topic)| self.has_topic(name, topic))
    }

    pub(crate) fn has_topic(&self, name: &str, topic: &TopicPoint) -> bool {
        let name: Arc<str> = name.into();
        (0..).zip(&topic.partitions).all(|(index, it)| {
            self.committed(&PartitionId::new(name.clone(), index))
                .is_some_and(|committed| committed >= it.end_offset || it.log_start >= it.end_offset)
        })
    }

    /// Lets the replicas compact, upload and delete up to the point. Call it only once the point is recorded durably, because no
    /// release can go back behind it afterwards. Replicas forget it when they restart.
    pub fn advance(&mut self, point: &Point) {
        self.notices.clear();
        for id in self.partitions.keys() {
            let (topic, Some(it)) = (&self.topics[&id.topic], point.partition(&id.topic, id.index)) else {
                continue;
            };
            let command = Command::Advance { log_start: it.log_start, end_offset: it.end_offset };
            self.notices.push(Action::TellReplicas(id.clone(), topic.request(command)));
        }
    }

    /// Returns the cause of the latest retry, until a request succeeds.
    pub fn obstacle(&self) -> Option<&str> {
        self.obstacle.as_deref()
    }

    /// Returns the next event.
    pub fn next_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// Returns when a delayed request is due.
    pub fn deadline_ms(&self) -> Option<i64> {
        let partitions = self.due.iter().map(|id| &self.partitions[id].turn);
        let topics = self.due_topics.iter().map(|name| &self.topics[name].turn);
        let turns = partitions.chain(topics).chain(self.release.as_ref().and_then(Release::offsets_turn));
        turns.filter(|turn| !turn.is_in_flight && !self.has_failed).map(|turn| turn.not_before_ms).min()
    }

    /// Returns the requests to send now.
    pub fn poll(&mut self, now_ms: i64) -> Vec<Action> {
        if self.has_failed {
            return Vec::new();
        }
        self.polled_ms = now_ms;
        let mut actions = std::mem::take(&mut self.notices);
        self.poll_release(now_ms, &mut actions);
        for id in std::mem::take(&mut self.due) {
            let turn = &self.partitions[&id].turn;
            if turn.is_free(now_ms) {
                actions.extend(self.next_request(&id).map(|request| Action::AskLeader(id, request)));
            } else if !turn.is_in_flight {
                self.due.insert(id);
            }
        }
        for name in std::mem::take(&mut self.due_topics) {
            let turn = &self.topics[&name].turn;
            if turn.is_free(now_ms) {
                actions.extend(self.next_change(&name).map(|change| Action::ChangeTopic(name, change)));
            } else if !turn.is_in_flight {
                self.due_topics.insert(name);
            }
        }
        actions
    }

    fn next_request(&mut self, id: &PartitionId) -> Option<Request> {
        let (partition, topic) = (self.partitions.get_mut(id)?, self.topics.get_mut(&id.topic)?);
        let mut follows_deletion = false;
        let command = match (&self.release, &partition.queue) {
            (Some(release), _) => release.command(id)?,
            (None, _) if topic.state.phase != Phase::Copying => return None,
            (None, None) => Command::Inspect,
            (None, Some(queue)) => {
                let append = queue.next_append()?;
                if append.max_epoch >= partition.leader_epoch {
                    topic.wanted_epochs.insert(id.index, append.max_epoch.saturating_add(EPOCH_MARGIN));
                    self.due_topics.insert(id.topic.clone());
                    return None;
                }
                follows_deletion = append.follows_deletion;
                append.command
            }
        };
        partition.turn.is_in_flight = true;
        partition.is_finishing = self.release.is_some();
        Some(Request { follows_deletion, ..topic.request(command) })
    }

    fn next_change(&mut self, name: &str) -> Option<TopicChange> {
        let topic = self.topics.get_mut(name)?;
        let mut change = TopicChange::new(topic.id, Some(topic.state.clone()), Some(topic.state.clone()));
        let wanted = topic.wanted_epochs.iter().map(|(index, epoch)| (*index, *epoch));
        change.min_epochs = wanted.take(TopicChange::MAX_EPOCHS).collect();
        let step = self.release.as_ref().and_then(|it| it.change(name, &mut change, self.next_producer_id));
        if !std::mem::take(&mut topic.is_doubted) && step.is_none() && change.min_epochs.is_empty() {
            return None;
        }
        topic.turn.is_in_flight = true;
        topic.sent = Some(change.clone());
        Some(change)
    }

    /// Handles the result of [`Action::AskLeader`].
    pub fn handle_report(&mut self, id: &PartitionId, result: Result<Report, Failure>, now_ms: i64) {
        let Some(partition) = self.partitions.get_mut(id) else { return };
        let is_done = matches!(result, Ok(Report { verdict: Verdict::Done, .. }));
        partition.turn =
            Turn { is_in_flight: false, not_before_ms: now_ms + if is_done { 0 } else { RETRY_MS } };
        let is_finishing = partition.is_finishing;
        self.due.insert(id.clone());
        match result.as_ref().map(|report| report.verdict) {
            Ok(Verdict::WrongState) if !mutant::is("importer-awaits-its-state") => {
                if now_ms - *partition.wrong_state_ms.get_or_insert(now_ms) >= WRONG_STATE_MS {
                    partition.wrong_state_ms = None;
                    self.topics.get_mut(&id.topic).into_iter().for_each(|topic| topic.is_doubted = true);
                    self.due_topics.insert(id.topic.clone());
                }
            }
            Ok(_) => partition.wrong_state_ms = None,
            Err(_) => {}
        }
        let result = result.and_then(|report| match report.verdict {
            Verdict::WrongState => {
                Err(Failure::Retriable(format!("the leader of {id} has another import state for the topic")))
            }
            _ => Ok(report),
        });
        let result = self.note_progress(id, result, now_ms);
        match self.checked(result) {
            Some(report) if is_finishing => self.handle_finish(id, &report, now_ms),
            Some(report) if self.release.is_none() => self.handle_copy(id, &report),
            _ => {}
        }
    }

    fn handle_copy(&mut self, id: &PartitionId, report: &Report) {
        let Some(partition) = self.partitions.get_mut(id) else { return };
        // A leader that has not seen the latest change yet is asked again after the delay.
        partition.leader_epoch = partition.leader_epoch.max(report.leader_epoch);
        if let Some(freed) = partition.queue.as_mut().and_then(|queue| queue.update(report)) {
            self.queued_bytes -= freed;
            return;
        }
        self.queued_bytes -= partition.queue.replace(Queue::new(report)).map_or(0, |old| old.bytes());
        self.events
            .push_back(Event::Position(id.clone(), (report.end_offset > 0).then(|| report.position())));
    }

    /// Handles the result of [`Action::ChangeTopic`].
    pub fn handle_topic_changed(&mut self, name: &str, result: Result<(), Failure>, now_ms: i64) {
        let is_done = self.checked(result).is_some();
        let Some((name, _)) = self.topics.get_key_value(name) else { return };
        let name = name.clone();
        let Some(topic) = self.topics.get_mut(&name) else { return };
        topic.turn = Turn { is_in_flight: false, not_before_ms: now_ms + if is_done { 0 } else { RETRY_MS } };
        self.due_topics.insert(name.clone());
        let Some(change) = topic.sent.take().filter(|_| is_done) else { return };
        for (index, epoch) in &change.min_epochs {
            let id = PartitionId::new(name.clone(), *index);
            topic.wanted_epochs.remove(index);
            if let Some(partition) = self.partitions.get_mut(&id) {
                partition.leader_epoch = partition.leader_epoch.max(*epoch);
                self.due.insert(id);
            }
        }
        if let Some(state) = &change.to {
            topic.state = state.clone();
        }
        if let Some(release) = &mut self.release {
            release.changed(&name, &change);
        }
    }

    /// Returns the value, or records the failure.
    fn checked<T>(&mut self, result: Result<T, Failure>) -> Option<T> {
        self.obstacle = result.as_ref().err().map(Failure::to_string);
        if let Err(Failure::Fatal(why)) = &result
            && !std::mem::replace(&mut self.has_failed, true)
        {
            self.events.push_back(Event::Failed(why.clone()));
        }
        result.ok()
    }
}

impl Topic {
    fn request(&self, command: Command) -> Request {
        Request::new(self.id, &self.state.owner, command)
    }
}
