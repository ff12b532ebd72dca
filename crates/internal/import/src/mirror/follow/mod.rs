//! Decides which topics a running mirror copies, and which of the source's points it records.
//!
//! A *point* is a set of offsets of all partitions that splits no transaction, and a topic's *cut* is its part of one. A *session*
//! lasts from the start of a mirror's agent until it stops or loses its source.
//!
//! A point is recorded once the destination has committed its records. A topic that cannot be copied, because of the source or
//! the destination, does not hold that up: the point keeps the topic's last cut, and names it.

#[cfg(test)]
mod tests;
mod topics;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use ottla_base::uuid_text;

use super::records::{RecordedPoint, Status, TopicStatus};
use super::{Topics, copies};
use crate::tracker::OFFSETS_TOPIC;
use crate::{Importer, PartitionId, Point, Position, STATE_KEY, SourceTopic};
pub(super) use topics::{COPY_AGAIN, DELETED};

/// The number of points that wait for their batches to commit.
const MAX_PENDING_POINTS: usize = 4;
/// How long a copy that commits nothing may hold up the points. That is longer than the election after the loss of a broker.
pub(crate) const PATIENCE_MS: i64 = 12_000;
/// How long the batches of such a copy may take the others' space in the queue when it is tried again.
const RETRY_PATIENCE_MS: i64 = 1_000;

/// What the caller must do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Effect {
    /// Stop reading the topic, and leave it out of the source's points.
    Ignore(String),
    /// Read a partition from another position.
    Seek {
        /// The partition.
        id: PartitionId,
        /// The position after which to read.
        position: Option<Position>,
        /// When its copy last had everything.
        current_at_ms: i64,
    },
    /// Log a problem of a topic.
    Warn {
        /// The topic.
        name: String,
        /// The problem.
        why: String,
    },
}

/// The state of one session of a mirror's agent. Call [`Follower::poll_effect`] after every other call.
#[derive(Debug, Default)]
pub struct Follower {
    owner: String,
    pub status: Status,
    /// The latest point, and the same if this session has found it.
    last: Option<Arc<RecordedPoint>>,
    found: Option<Arc<RecordedPoint>>,
    /// The topics that are read, with their number of partitions at the source.
    followed: BTreeMap<String, i32>,
    /// The topics that were followed earlier in this session.
    dropped: BTreeSet<String>,
    /// The followed topics that the source's points leave out, and those that the destination cannot commit, with the reasons.
    unreadable: BTreeMap<String, String>,
    stalled: BTreeMap<String, String>,
    /// The ends of partitions that the source does not have.
    parked: BTreeMap<PartitionId, Option<Position>>,
    pending: VecDeque<Point>,
    effects: VecDeque<Effect>,
}

impl Follower {
    /// Continues after the last recorded status and point.
    pub fn new(owner: &str, status: Status, last: Option<Arc<RecordedPoint>>) -> Follower {
        Follower { owner: owner.to_owned(), status, last, ..Follower::default() }
    }

    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// Returns the topics that are read, with their number of partitions at the source.
    pub fn followed(&self) -> &BTreeMap<String, i32> {
        &self.followed
    }

    /// Returns the latest point that this session has found.
    pub fn found(&self) -> Option<&Arc<RecordedPoint>> {
        self.found.as_ref()
    }

    pub fn has_pending_points(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Stops following the topics that cannot be copied, and returns the others as their copies must be. Create or change
    /// those, and call [`Follower::handle_prepared`] for each. Returns `None` if a new session must begin.
    pub fn choose(
        &mut self,
        source: &BTreeMap<String, SourceTopic>,
        local: &Topics,
        is_selected: &dyn Fn(&str) -> bool,
        now_ms: i64,
    ) -> Option<BTreeMap<String, SourceTopic>> {
        self.note_copies(source, local, now_ms);
        let mut wanted = BTreeMap::new();
        for name in self.status.topics.keys().cloned().collect::<Vec<_>>() {
            let Some(original) = source.get(&name) else {
                self.refuse(&name, topics::absence(is_selected(&name)));
                continue;
            };
            let status = &self.status.topics[&name];
            let lasting = status.problem.clone().filter(|_| status.is_stopped);
            if let Some(problem) = topics::problem(&name, original, local, &self.owner).or(lasting) {
                self.refuse(&name, problem);
                continue;
            } else if self.dropped.contains(&name) {
                return None;
            }
            let mut topic = original.clone();
            topic.configs.remove(STATE_KEY);
            // After a failback, the copy may have partitions that the source never had.
            topic.partitions = topic.partitions.max(local.get(&name).map_or(0, |copy| copy.partitions));
            wanted.insert(name, topic);
        }
        Some(wanted)
    }

    /// Gives the source's topics and the copies a status each. It is a new one if the copy is new or gone.
    pub fn note_copies(&mut self, source: &BTreeMap<String, SourceTopic>, local: &Topics, now_ms: i64) {
        let copies = copies(local.clone(), &self.owner);
        self.status.topics.retain(|name, _| copies.contains_key(name) || source.contains_key(name));
        for name in copies.keys().chain(source.keys()) {
            let copy = copies.get(name);
            let id = copy.map(|copy| uuid_text::encode(&copy.id));
            let topic = self.status.topics.entry(name.clone()).or_default();
            if topic.id != id {
                *topic = TopicStatus { id, current_at_ms: now_ms, ..TopicStatus::default() };
            }
            topic.partitions = copy.map_or_else(|| source[name].partitions, |copy| copy.partitions);
        }
    }

    /// Follows a topic if its copy has all partitions, even if its settings were rejected with `failure`. Call
    /// [`Follower::note_copies`] before, and [`Follower::seek_parked`] afterwards.
    pub fn handle_prepared(
        &mut self,
        name: &str,
        source: &SourceTopic,
        local: &Topics,
        failure: Option<String>,
        importer: &mut Importer,
    ) {
        let problem = topics::problem(name, source, local, &self.owner);
        match local.get(name).filter(|copy| problem.is_none() && copy.partitions >= source.partitions) {
            Some(copy) if let Some(state) = copy.state.clone() => {
                importer.add_topic(name, copy.id, state, copy.partitions);
                self.followed.insert(name.to_owned(), source.partitions);
            }
            _ => self.unfollow(name),
        }
        self.set_problem(name, problem.or(failure));
    }

    /// Reads the partitions that the source has got since their copies reported their positions.
    pub fn seek_parked(&mut self) {
        for (id, position) in std::mem::take(&mut self.parked) {
            self.handle_position(id, position);
        }
    }

    /// Handles the end of a copy, which the importer has reported.
    pub fn handle_position(&mut self, id: PartitionId, position: Option<Position>) {
        // Batches that are fetched again may have been compacted because of records after a waiting point.
        self.pending.clear();
        if self.followed.get(&*id.topic).is_none_or(|partitions| id.index >= *partitions) {
            self.parked.insert(id, position);
            return;
        }
        let current_at_ms = self.status.topics.get(&*id.topic).map_or(0, |topic| topic.current_at_ms);
        self.effects.push_back(Effect::Seek { id, position, current_at_ms });
    }

    /// Handles that the source's log starts at `to`, when the copy ends at `from`. Returns whether that is a gap.
    pub fn handle_skipped(
        &mut self,
        id: &PartitionId,
        (from, to): (i64, i64),
        has_begun: bool,
        importer: &mut Importer,
    ) -> bool {
        let is_gap = has_begun || topics::is_missed(self.last.as_deref(), &self.status.topics, id, to);
        if !importer.skip(id, from, to) || !is_gap {
            return false;
        }
        self.status.topics.entry(id.topic.to_string()).or_default().gaps += 1;
        let why = format!(
            "the source has deleted the offsets {from} to {} of {id} before they were copied",
            to - 1
        );
        self.effects.push_back(Effect::Warn { name: id.topic.to_string(), why });
        true
    }

    /// Stops following a topic until its copy is deleted.
    pub fn stop(&mut self, name: &str, why: &str) {
        self.status.topics.entry(name.to_owned()).or_default().is_stopped = true;
        self.refuse(name, format!("{why}; {COPY_AGAIN}"));
    }

    fn refuse(&mut self, name: &str, problem: String) {
        self.set_problem(name, Some(problem));
        self.unfollow(name);
    }

    fn unfollow(&mut self, name: &str) {
        self.effects.push_back(Effect::Ignore(name.to_owned()));
        self.stalled.remove(name);
        if self.followed.remove(name).is_some() {
            self.dropped.insert(name.to_owned());
            self.pending.clear();
        }
    }

    fn set_problem(&mut self, name: &str, problem: Option<String>) {
        let topic = self.status.topics.entry(name.to_owned()).or_default();
        if let Some(why) = problem.as_ref().filter(|_| topic.problem != problem) {
            self.effects.push_back(Effect::Warn { name: name.to_owned(), why: why.clone() });
        }
        topic.problem = problem;
    }

    /// Takes the topics that the source's points leave out now.
    pub fn handle_left_out(&mut self, left_out: BTreeMap<String, String>) {
        for (name, why) in left_out.iter().filter(|(name, _)| !self.unreadable.contains_key(*name)) {
            self.effects.push_back(Effect::Warn { name: name.clone(), why: going_on_without(why) });
        }
        self.unreadable.extend(left_out);
    }

    /// Goes on without the topics that the destination cannot commit. Call it about once a second.
    pub fn suspend_stalled(&mut self, importer: &mut Importer) {
        for (name, (failing_ms, why)) in importer.failing_topics() {
            let is_known = self.stalled.contains_key(&name);
            if !is_known && failing_ms < PATIENCE_MS {
                continue;
            } else if !is_known || failing_ms >= RETRY_PATIENCE_MS && importer.has_queued(&name) {
                importer.suspend(&name);
                self.effects.push_back(Effect::Ignore(name.clone()));
            }
            if self.followed.contains_key(&name) && self.stalled.insert(name.clone(), why.clone()).is_none() {
                self.effects.push_back(Effect::Warn { name, why: going_on_without(&why) });
            }
        }
    }

    /// Takes a point of the source. Call [`Follower::take_point`] until the destination has it.
    pub fn handle_point(&mut self, mut point: Point) {
        let left_out = std::mem::take(&mut point.left_out);
        self.unreadable.retain(|name, _| left_out.contains_key(name));
        self.handle_left_out(left_out);
        if !point.topics.keys().all(|name| self.followed.contains_key(name)) {
            point = point.filtered(|name| self.followed.contains_key(name));
        }
        self.pending.truncate(MAX_PENDING_POINTS - 1);
        self.pending.push_back(point);
    }

    /// Makes the newest point that the destination has committed the [found](Follower::found) one. Returns whether there is one.
    pub fn take_point(&mut self, importer: &Importer) -> bool {
        let is_committed = |point: &Point| {
            let mut topics = point.topics.iter();
            topics.all(|(name, topic)| importer.has_topic(name, topic) || self.stalled.contains_key(name))
        };
        let Some(newest) = self.pending.iter().rposition(is_committed) else { return false };
        let Some(mut point) = self.pending.drain(..=newest).next_back() else { return false };
        if !importer.has(&point) {
            point =
                point.filtered(|name| point.topics.get(name).is_some_and(|it| importer.has_topic(name, it)));
        }
        // A point of old cuts alone would hide when the source was lost.
        if point.topics.is_empty() && self.has_only_old_copies() {
            return false;
        }
        self.stalled.retain(|name, _| !point.topics.contains_key(name));
        point.left_out = self.problems().filter(|(name, _)| !point.topics.contains_key(name)).collect();
        let time_ms = point.time_ms;
        let current: Vec<String> = point.topics.keys().cloned().collect();
        let Some(next) = topics::next_point(point, self.last.as_deref(), &self.status.topics) else {
            return false;
        };
        if !self.found.as_ref().is_some_and(|found| topics::is_unchanged(found, &next)) {
            self.found = Some(Arc::new(next));
            self.last = self.found.clone();
        }
        for name in current {
            self.status.topics.entry(name).and_modify(|topic| topic.current_at_ms = time_ms);
        }
        self.status.point_ms = Some(time_ms);
        true
    }

    /// Returns whether there are copies, and none of them can get a new point.
    pub fn has_only_old_copies(&self) -> bool {
        let is_sick = |name: &String| self.stalled.contains_key(name) || self.unreadable.contains_key(name);
        self.followed.keys().all(is_sick) && self.status.topics.values().any(|topic| topic.id.is_some())
    }

    /// Returns the topics' problems. A later one of a topic is more specific.
    fn problems(&self) -> impl Iterator<Item = (String, String)> {
        let lasting =
            self.status.topics.iter().filter_map(|(name, it)| Some((name.clone(), it.problem.clone()?)));
        let is_stopped = |name: &str| self.status.topics.get(name).is_some_and(|topic| topic.is_stopped);
        let passing = self.unreadable.iter().chain(&self.stalled).filter(move |(name, _)| !is_stopped(name));
        lasting.chain(passing.map(|(name, why)| (name.clone(), going_on_without(why))))
    }

    /// Returns the status to record, which also names the topics that are left out for now.
    pub fn report(&self) -> Status {
        let mut status = self.status.clone();
        for (name, problem) in self.problems().filter(|(name, _)| name != OFFSETS_TOPIC) {
            status.topics.entry(name).or_default().problem = Some(problem);
        }
        status
    }
}

fn going_on_without(why: &str) -> String {
    format!("{why}; the points go on without it until it recovers")
}
