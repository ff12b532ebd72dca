//! What a capture knows of its source. It does no I/O.

mod fetched;
mod points;
mod sick;
#[cfg(test)]
mod tests;
mod topics;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_client::Node;
use ottla_import::importer::Failure;
use ottla_import::tracker::{OFFSETS_TOPIC, TRANSACTIONS_TOPIC};
use ottla_import::{PartitionId, Position, Tracker};
use ottla_records::gaps::Continuity;
use tokio::time::Instant;
use uuid::Uuid;

use super::events::Events;
use super::{CaptureOptions, Resume};
use crate::Error;
pub(super) use fetched::{FetchInfo, NextStep};
pub(super) use points::{Plan, Surveyed};
use sick::Sickness;
pub(super) use sick::patience;
pub(super) use topics::Layout;

/// A failure that needs the operator is returned once it has lasted this long. ACLs take a moment to reach every broker.
const FATAL_AFTER: Duration = Duration::from_secs(2);
/// A failure that is not repeated within this time is over.
const FAILURE_ENDS: Duration = Duration::from_secs(10);

pub(super) fn is_coordinators(topic: &str) -> bool {
    topic == OFFSETS_TOPIC || topic == TRANSACTIONS_TOPIC
}

/// The partitions that one fetcher reads. The coordinators' topics have their own, which nothing holds back.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Lane {
    pub(super) broker: i32,
    pub(super) is_coordinators: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Leader {
    /// -1 if there is none.
    pub(super) id: i32,
    pub(super) epoch: i32,
}

/// What a fetcher requests for a partition. A response counts only if this has not changed since.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Wanted {
    pub(super) topic_id: Uuid,
    pub(super) leader_epoch: i32,
    pub(super) position: Position,
    /// It changes whenever the next response must have the partition.
    pub(super) token: u64,
}

/// The progress of a partition that is being read.
#[derive(Debug)]
struct Cursor {
    position: Position,
    /// Whether the start of the copy is known, so that skipped offsets are a gap.
    has_begun: bool,
    has_records: bool,
    /// Whether the position was at the high watermark in the last response.
    is_at_end: bool,
    current_at_ms: i64,
}

impl Cursor {
    fn new(resume: Option<Resume>) -> Cursor {
        let position = resume.map_or(Position { offset: 0, last_epoch: None }, |it| it.position);
        Cursor {
            position,
            has_begun: resume.is_some(),
            has_records: position.offset > 0,
            is_at_end: false,
            current_at_ms: resume.map_or(0, |it| it.current_at_ms),
        }
    }
}

#[derive(Debug)]
struct Partition {
    leader: Leader,
    high_watermark: Option<i64>,
    cursor: Option<Cursor>,
    token: u64,
    /// Whether the cursor has been at the high watermark since the last seek, election or failure.
    has_caught_up: bool,
    continuity: Continuity,
}

#[derive(Debug)]
struct Topic {
    id: Uuid,
    /// `delete.retention.ms`, if the topic is compacted.
    tombstone_ms: Option<i64>,
    partitions: Vec<Partition>,
}

/// The signs that the coordinators' topics cannot be read. That a topic is absent proves nothing: a hosted service may hide it.
#[derive(Debug, Default)]
pub(super) struct Hiding {
    /// A fetch was denied, or had records that cannot be decoded. The time is that of the next attempt.
    pub(super) unreadable: Option<(Instant, String)>,
    /// The principal may not describe an absent topic.
    pub(super) is_denied: bool,
    pub(super) has_groups: bool,
    pub(super) has_transactions: bool,
    /// A partition that has had no leader for a while.
    offline: Option<PartitionId>,
}

pub(super) struct State {
    pub(super) events: Events,
    /// The live brokers.
    pub(super) nodes: Vec<Node>,
    /// The number of requests for new metadata, and how many of them preceded the last complete refresh.
    pub(super) refreshes_requested: u64,
    pub(super) refreshes_done: u64,
    /// The lanes that need a fetcher.
    pub(super) new_lanes: Vec<Lane>,
    /// For each fetcher, the partitions that it must look at again.
    lanes: BTreeMap<Lane, BTreeSet<PartitionId>>,
    /// The selected topics and those of the coordinators.
    topics: BTreeMap<Arc<str>, Topic>,
    has_topics: bool,
    ignored: BTreeSet<String>,
    sick: BTreeMap<String, Sickness>,
    /// The topics of the last point. Another topic is left out if it takes long to catch up.
    established: Option<BTreeSet<String>>,
    coordinator_offline_at: Option<Instant>,
    hiding: Hiding,
    /// Why the coordinators' topics are not read.
    hidden: Option<String>,
    /// The groups whose offsets the last survey without those topics could not read.
    pub(super) denied_groups: BTreeSet<String>,
    tracker: Tracker,
    /// The partitions of a point that have no seek, or whose leader has not validated the position. They prevent surveys.
    unready: BTreeSet<PartitionId>,
    /// It changes whenever the surveys so far become invalid.
    generation: u64,
    next_token: u64,
    changed_at: Instant,
    bytes_per_second: Option<u64>,
    throttled_until: Instant,
    point_interval: Duration,
    point_at: Instant,
    failure: Option<(Instant, String)>,
    /// The first and the last time of a failure that needs the operator.
    fatal: Option<(Instant, Instant)>,
}

impl State {
    pub(super) fn new(options: &CaptureOptions) -> State {
        let now = Instant::now();
        State {
            events: Events::default(),
            nodes: Vec::new(),
            refreshes_requested: 0,
            refreshes_done: 0,
            new_lanes: Vec::new(),
            lanes: BTreeMap::new(),
            topics: BTreeMap::new(),
            has_topics: false,
            ignored: BTreeSet::new(),
            sick: BTreeMap::new(),
            established: options.established.clone(),
            coordinator_offline_at: None,
            hiding: Hiding::default(),
            hidden: None,
            denied_groups: BTreeSet::new(),
            tracker: Tracker::new(options.next_producer_id).listing_undecided(options.lists_undecided),
            unready: BTreeSet::new(),
            generation: 0,
            next_token: 0,
            changed_at: now,
            bytes_per_second: options.bytes_per_second,
            throttled_until: now,
            point_interval: options.point_interval,
            point_at: now,
            failure: None,
            fatal: None,
        }
    }

    fn partition(&self, id: &PartitionId) -> Option<(&Topic, &Partition)> {
        let topic = self.topics.get(&id.topic)?;
        Some((topic, topic.partitions.get(usize::try_from(id.index).ok()?)?))
    }

    fn partition_mut(&mut self, id: &PartitionId) -> Option<&mut Partition> {
        self.topics.get_mut(&id.topic)?.partitions.get_mut(usize::try_from(id.index).ok()?)
    }

    fn partition_ids(&self, topic: &str) -> Vec<PartitionId> {
        let Some((name, topic)) = self.topics.get_key_value(topic) else { return Vec::new() };
        (0..topic.partitions.len() as i32).map(|index| PartitionId::new(name.clone(), index)).collect()
    }

    /// Returns whether surveys include the topic.
    fn is_surveyed(&self, topic: &str) -> bool {
        if is_coordinators(topic) {
            return self.hidden.is_none();
        }
        !self.ignored.contains(topic) && !self.is_left_out(topic)
    }

    fn drop_surveys(&mut self) {
        self.generation += 1;
        self.tracker.drop_surveys();
    }

    /// Makes the fetcher of the partition's leader look at it again.
    fn notify_fetcher(&mut self, id: &PartitionId) {
        let Some((_, partition)) = self.partition(id).filter(|(_, it)| it.leader.id >= 0) else { return };
        if partition.cursor.is_none() {
            return;
        }
        let lane = Lane { broker: partition.leader.id, is_coordinators: is_coordinators(&id.topic) };
        if !self.lanes.contains_key(&lane) {
            self.new_lanes.push(lane);
        }
        self.lanes.entry(lane).or_default().insert(id.clone());
    }

    /// Discards the responses in flight for the partition, and makes the next one report on it even if it is idle.
    fn fetch_again(&mut self, id: &PartitionId) {
        self.next_token += 1;
        let token = self.next_token;
        let Some(partition) = self.partition_mut(id) else { return };
        partition.token = token;
        partition.has_caught_up = false;
        partition.cursor.iter_mut().for_each(|cursor| cursor.is_at_end = false);
        self.notify_fetcher(id);
    }

    /// Fetches the partition again, and waits until its leader has validated the position.
    fn revalidate(&mut self, id: &PartitionId) {
        if self.partition(id).is_none() {
            return;
        }
        self.fetch_again(id);
        if self.is_surveyed(&id.topic) {
            self.unready.insert(id.clone());
            self.drop_surveys();
            self.changed_at = Instant::now();
        } else {
            self.unready.remove(id);
        }
    }

    /// Reads the partition from another position, or stops reading it.
    fn set_cursor(&mut self, id: &PartitionId, cursor: Option<Cursor>) {
        self.notify_fetcher(id);
        match &cursor {
            Some(cursor) => self.tracker.track(id, cursor.position.offset),
            None => self.tracker.untrack(id),
        }
        if let Some(partition) = self.partition_mut(id) {
            partition.cursor = cursor;
        }
        self.revalidate(id);
    }

    pub(super) fn seek(&mut self, id: &PartitionId, resume: Option<Resume>) {
        let Some(topic_id) = self.events.delivered_id(id) else { return };
        self.events.cancel_partition(id);
        if self.ignored.remove(&*id.topic) {
            if self.established.is_some() {
                self.await_catching_up(&id.topic);
            }
            self.partition_ids(&id.topic).iter().for_each(|id| self.revalidate(id));
        }
        // The position means nothing in a topic that was created again.
        if self.partition(id).is_some_and(|(topic, _)| topic.id == topic_id) {
            self.set_cursor(id, Some(Cursor::new(resume)));
        }
    }

    pub(super) fn ignore(&mut self, topic: &str) {
        if !is_coordinators(topic) && self.ignored.insert(topic.to_owned()) {
            self.sick.remove(topic);
            self.events.cancel_topic(topic);
            self.drop_surveys();
            self.partition_ids(topic).iter().for_each(|id| self.set_cursor(id, None));
        }
    }

    pub(super) fn set_throttle(&mut self, bytes_per_second: Option<u64>) {
        if std::mem::replace(&mut self.bytes_per_second, bytes_per_second) != bytes_per_second {
            self.throttled_until = Instant::now();
        }
    }

    pub(super) fn source_end(&self, id: &PartitionId) -> Option<i64> {
        self.partition(id)?.1.high_watermark
    }

    /// Requests new metadata. It has arrived once `refreshes_done` has reached the result.
    pub(super) fn request_refresh(&mut self) -> u64 {
        self.refreshes_requested += 1;
        self.refreshes_requested
    }

    /// Records a failure of a request, which the task repeats.
    pub(super) fn fail(&mut self, failure: &Failure) {
        let now = Instant::now();
        tracing::debug!("failed to read the source, retrying: {failure}");
        self.failure = Some((now, failure.to_string()));
        if let Failure::Fatal(why) = failure {
            let since = self.fatal.filter(|(_, last)| now - *last < FAILURE_ENDS).map_or(now, |it| it.0);
            self.fatal = Some((since, now));
            if now - since >= FATAL_AFTER {
                self.fatal = None;
                self.events.fail(Error::failed(why.clone()));
            }
        }
    }
}
