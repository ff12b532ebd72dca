//! Keeps one sick topic from stopping the points of the others.
//!
//! A point needs the end of every partition, so a partition without a leader, or one that the principal may not read, would prevent
//! all points. A topic that has failed for [`PATIENCE`] is therefore left out of the surveys, and each point names it. Its
//! partitions are still fetched, and it joins again once all of them have caught up.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_import::importer::Failure;
use ottla_import::tracker::OFFSETS_TOPIC;
use ottla_import::{PartitionId, Point};
use tokio::time::Instant;

use super::{FATAL_AFTER, State, is_coordinators};

/// How long a topic may hold up the points. That is longer than the election after the loss of a broker.
const PATIENCE: Duration = Duration::from_secs(12);
/// A topic joins again only if it has not failed for this long.
const QUIET: Duration = Duration::from_secs(3);
/// A failure that is not repeated within this time is over. It is longer than the timeout of a fetch.
const FORGOTTEN: Duration = Duration::from_secs(30);
const CATCHING_UP: &str = "its copy is catching up with the source";

/// The failures of a topic since its last point.
#[derive(Debug)]
pub(super) struct Sickness {
    since: Instant,
    /// The time of the latest failure.
    failed_at: Option<Instant>,
    why: String,
    is_left_out: bool,
}

/// Returns how long a failure may last before its topic is left out.
pub(in crate::capture) fn patience(failure: &Failure) -> Duration {
    if matches!(failure, Failure::Fatal(_)) { FATAL_AFTER } else { PATIENCE }
}

impl State {
    pub(super) fn is_left_out(&self, topic: &str) -> bool {
        self.sick.get(topic).is_some_and(|it| it.is_left_out)
    }

    /// Returns whether a point would have no topic, although some are selected. It would only make the last point look recent.
    pub(super) fn is_all_left_out(&self) -> bool {
        let mut selected = self.topics.keys().filter(|name| !is_coordinators(name));
        self.sick.values().any(|it| it.is_left_out) && !selected.any(|name| self.is_surveyed(name))
    }

    /// Records a failure that concerns only this topic.
    pub(in crate::capture) fn fail_topic(&mut self, topic: &str, failure: &Failure) {
        if is_coordinators(topic) {
            return self.fail(failure);
        } else if !self.topics.contains_key(topic) {
            // The topic was deleted while the request was in flight.
            return;
        }
        if self.note_sickness(topic, failure.to_string()).since.elapsed() >= patience(failure) {
            self.leave_out(topic, failure);
        } else if !self.is_left_out(topic) {
            self.fail(&Failure::Retriable(failure.to_string()));
        }
    }

    /// Records that no partition of the broker can be read.
    pub(in crate::capture) fn fail_broker(&mut self, broker: i32, failure: &Failure) {
        let (mut names, mut caught_up) = (Vec::new(), Vec::new());
        for (name, topic) in &self.topics {
            for (index, partition) in (0..).zip(&topic.partitions) {
                if partition.leader.id == broker && partition.cursor.is_some() {
                    names.push(name.clone());
                    caught_up.extend(partition.has_caught_up.then(|| PartitionId::new(name.clone(), index)));
                }
            }
        }
        // The failure may be another connection's, and a fetch session that lives on omits idle partitions.
        caught_up.iter().for_each(|id| self.fetch_again(id));
        names.dedup();
        // If a coordinator cannot be reached either, there is no point, whichever topics are left out.
        if names.iter().any(|name| is_coordinators(name)) {
            return self.fail(failure);
        }
        names.iter().for_each(|name| self.fail_topic(name, failure));
    }

    /// Goes on without the topic, which may be one that the capture does not know.
    pub(in crate::capture) fn leave_out(&mut self, topic: &str, failure: &Failure) {
        self.note_sickness(topic, failure.to_string());
        self.stop_surveying(topic);
        if self.is_all_left_out() {
            self.fail(failure);
        }
    }

    /// Leaves out a topic that is read again after a pause, until it has caught up.
    pub(super) fn await_catching_up(&mut self, topic: &str) {
        self.note_sickness(topic, CATCHING_UP.to_owned()).failed_at = None;
        self.stop_surveying(topic);
    }

    fn note_sickness(&mut self, topic: &str, why: String) -> &mut Sickness {
        let now = Instant::now();
        let new = Sickness { since: now, failed_at: None, why: String::new(), is_left_out: false };
        let sickness = self.sick.entry(topic.to_owned()).or_insert(new);
        sickness.failed_at = Some(now);
        sickness.why = why;
        sickness
    }

    fn stop_surveying(&mut self, topic: &str) {
        let Some(sickness) = self.sick.get_mut(topic).filter(|it| !it.is_left_out) else { return };
        sickness.is_left_out = true;
        self.unready.retain(|id| *id.topic != *topic);
        self.drop_surveys();
    }

    /// Begins to count every topic's time again, because the whole source has failed.
    pub(in crate::capture) fn forgive_topics(&mut self) {
        self.sick.retain(|_, it| it.is_left_out);
    }

    /// Leaves topics out, and lets them join again. Call it after each refresh of the metadata.
    pub(in crate::capture) fn review_topics(&mut self) {
        self.review_coordinators();
        if self.unready.iter().any(|id| is_coordinators(&id.topic)) {
            self.forgive_topics();
        }
        for (name, why) in self.waiting_topics() {
            self.fail_topic(&name, &Failure::Retriable(why));
        }
        let State { topics, ignored, .. } = self;
        self.sick.retain(|name, sickness| {
            let has_been_quiet = |time| sickness.failed_at.is_none_or(|at| at.elapsed() >= time);
            let Some(topic) = topics.get(name.as_str()).filter(|_| !ignored.contains(name)) else {
                return !has_been_quiet(QUIET);
            };
            if !sickness.is_left_out {
                return !has_been_quiet(FORGOTTEN);
            }
            if has_been_quiet(QUIET) && topic.partitions.iter().all(|it| it.has_caught_up) {
                // The entry stays until a point has the topic, so another failure leaves it out at once.
                sickness.is_left_out = false;
            } else if has_been_quiet(FORGOTTEN) {
                CATCHING_UP.clone_into(&mut sickness.why);
            }
            true
        });
    }

    /// Returns the topics that hold up the points although none of their requests fails, each with the reason.
    fn waiting_topics(&self) -> Vec<(String, String)> {
        let mut waiting = Vec::new();
        for (name, topic) in &self.topics {
            if is_coordinators(name) || self.ignored.contains(&**name) {
                continue;
            }
            let is_new = self.established.as_ref().is_some_and(|known| !known.contains(&**name));
            let is_behind = topic.partitions.iter().any(|it| !it.has_caught_up);
            if let Some(index) = topic.partitions.iter().position(|it| it.leader.id < 0) {
                waiting.push((name.to_string(), format!("{name}-{index} has no leader at the source")));
            } else if is_new && is_behind && !self.is_left_out(name) && !self.is_failing(name) {
                waiting.push((name.to_string(), CATCHING_UP.to_owned()));
            }
        }
        waiting
    }

    fn is_failing(&self, topic: &str) -> bool {
        let is_recent = |at: Instant| at.elapsed() < QUIET;
        self.sick.get(topic).is_some_and(|it| it.why != CATCHING_UP && it.failed_at.is_some_and(is_recent))
    }

    /// Stops reading the coordinators' topics while one of their partitions is offline.
    fn review_coordinators(&mut self) {
        let mut coordinators = self.topics.iter().filter(|(name, _)| is_coordinators(name));
        let offline = coordinators.find_map(|(name, topic)| {
            let index = topic.partitions.iter().position(|it| it.leader.id < 0)?;
            Some(PartitionId::new(name.clone(), index as i32))
        });
        let since = self.coordinator_offline_at.unwrap_or_else(Instant::now);
        self.coordinator_offline_at = offline.as_ref().map(|_| since);
        self.update_hiding(|hiding| hiding.offline = offline.filter(|_| since.elapsed() >= PATIENCE));
    }

    /// Returns the topics that are left out now, each with the reason.
    pub(in crate::capture) fn left_out(&self) -> BTreeMap<String, String> {
        let left_out = self.sick.iter().filter(|(_, it)| it.is_left_out);
        left_out.map(|(name, it)| (name.clone(), it.why.clone())).collect()
    }

    /// Names the topics that the point lacks, and forgets the failures of the others.
    pub(super) fn name_left_out(&mut self, point: &mut Point) {
        self.sick.retain(|name, it| it.is_left_out || !point.topics.contains_key(name));
        point.left_out = self.sick.iter().map(|(name, it)| (name.clone(), it.why.clone())).collect();
        if let Some(id) = self.hiding.offline.as_ref().filter(|id| *id.topic == *OFFSETS_TOPIC) {
            let why = format!("{id} has no leader at the source, so its groups keep their earlier offsets");
            point.left_out.insert(OFFSETS_TOPIC.to_owned(), why);
        }
        self.established = Some(point.topics.keys().cloned().collect());
    }
}

#[cfg(test)]
impl State {
    /// Pretends that so many seconds have passed since the failures.
    pub(super) fn age_sicknesses(&mut self, seconds: u64) {
        for sickness in self.sick.values_mut() {
            sickness.since -= Duration::from_secs(seconds);
            sickness.failed_at = sickness.failed_at.map(|at| at - Duration::from_secs(seconds));
        }
    }
}
