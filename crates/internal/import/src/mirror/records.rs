//! What a mirror stores in its topic. `docs/formats/mirror.md` describes the encoding.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::Topics;
use crate::{Phase, Point};

/// How the topics of a mirror are released.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct ReleaseOptions {
    /// Keeps everything that was copied, instead of going back to the last point. Transactions may then be partial.
    pub latest: bool,
    /// Leaves the offsets of groups that have members as they are, instead of refusing.
    pub skip_active_groups: bool,
    /// Goes on although the copy lacks schemas, ACLs or groups of the source. The agent does not need to know.
    #[serde(skip)]
    pub allow_incomplete: bool,
}

/// A request to release topics. The agent decides on each ID once.
///
/// A release that cannot keep some topics read-only fails to decode the newer fields, and so never releases the wrong topics.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReleaseRequest {
    pub id: String,
    pub options: ReleaseOptions,
    pub is_promotion: bool,
    /// The patterns of the topics to release, and of those to leave out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topics: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exclude: Option<String>,
    /// Set in the recorded release if the mirror goes on with other topics.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_partial: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    #[default]
    Starting,
    Mirroring,
    Paused,
    Stopping,
    Stopped,
    Failed,
}

impl State {
    pub fn name(self) -> &'static str {
        match self {
            State::Starting => "starting",
            State::Mirroring => "mirroring",
            State::Paused => "paused",
            State::Stopping => "stopping",
            State::Stopped => "stopped",
            State::Failed => "failed",
        }
    }
}

/// The last record of every batch. It locates the other records, so nobody reads the whole log.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    pub state: State,
    pub broker: i32,
    pub reported_ms: i64,
    /// The latest time at which the recorded point was found.
    pub point_ms: Option<i64>,
    pub point_offset: Option<i64>,
    pub release_offset: Option<i64>,
    pub source_cluster: Option<String>,
    /// The IDs of the selected topics that are older than the mirror, as after a failback. `None` until they were listed.
    pub inherited: Option<BTreeSet<String>>,
    /// The ID of the last release request that was refused, and the reason.
    pub refusal: Option<(String, String)>,
    pub problem: Option<String>,
    pub topics: BTreeMap<String, TopicStatus>,
    /// What a failover would lack or change, apart from the topics' problems.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// What the copy lacks so that a switch must be confirmed, by subject. The warnings include these sentences.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub omissions: BTreeMap<String, String>,
    /// The offset of the record of what the mirror has created besides topics, and when it last compared that with the source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access_offset: Option<i64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access_ms: Option<i64>,
    /// The topics that partial releases have made writable. The mirror never copies them again.
    #[serde(default)]
    pub released: BTreeSet<String>,
    /// The offset of the record of the last partial release that is finished, and the ID of its request.
    #[serde(default)]
    pub released_offset: Option<i64>,
    #[serde(default)]
    pub finished: Option<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicStatus {
    /// The ID of the copy, if there is one.
    pub id: Option<String>,
    pub partitions: i32,
    pub lag: Option<i64>,
    /// When the copy last had everything.
    pub current_at_ms: i64,
    pub gaps: u64,
    pub problem: Option<String>,
    /// Whether the problem lasts until the copy is deleted.
    pub is_stopped: bool,
}

/// A point that the destination has committed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedPoint {
    pub point: Point,
    /// The ID of each topic's copy. The point says nothing about a later topic of the same name.
    pub copies: BTreeMap<String, String>,
}

/// The decision to release, which is recorded before any topic changes and never changes afterwards.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Release {
    pub time_ms: i64,
    pub request: ReleaseRequest,
    pub at: RecordedPoint,
    /// For each partition, the leader epoch of the last batch that is kept, or a later one of the source.
    pub last_epochs: BTreeMap<String, Vec<Option<i32>>>,
    /// The time of the first of the partial releases that it includes.
    #[serde(default)]
    pub first_ms: Option<i64>,
    /// Whether one of those was a failover.
    #[serde(default)]
    pub follows_failover: bool,
}

impl Status {
    /// Returns the request that the agent has neither refused nor finished.
    pub fn open_request<'a>(&self, request: Option<&'a ReleaseRequest>) -> Option<&'a ReleaseRequest> {
        let is_refused = |id: &String| self.refusal.as_ref().is_some_and(|(refused, _)| refused == id);
        let is_closed = |id: &String| is_refused(id) || self.finished.as_ref() == Some(id);
        request.filter(|request| self.state != State::Stopped && !is_closed(&request.id))
    }

    /// Returns whether the topic with this ID may have records that the mirror has not copied itself.
    pub(crate) fn may_predate(&self, id: &str) -> bool {
        self.inherited.as_ref().is_none_or(|ids| ids.contains(id))
    }

    /// Returns the first of the selected topics that has a problem, with that.
    pub fn topic_problem(&self, is_selected: &dyn Fn(&str) -> bool) -> Option<String> {
        let mut selected = self.topics.iter().filter(|(name, _)| is_selected(name));
        selected.find_map(|(name, topic)| Some(format!("{name}: {}", topic.problem.as_ref()?)))
    }

    /// Records that every topic of the release is writable.
    pub fn finish(&mut self, release: &Release) {
        self.problem = None;
        self.warnings.clear();
        if !release.request.is_partial {
            self.state = State::Stopped;
            self.topics.retain(|name, _| release.at.copies.contains_key(name));
            return;
        }
        self.state = State::Starting;
        self.topics.retain(|name, _| !release.at.copies.contains_key(name));
        self.released = release.at.copies.keys().cloned().collect();
        self.released_offset = self.release_offset.take();
        self.finished = Some(release.request.id.clone());
    }
}

impl Release {
    /// Adds the topics of the previous, partial release, so that the last record is all that a failback needs.
    pub fn include(&mut self, earlier: Release) {
        self.first_ms = Some(earlier.first_ms.unwrap_or(earlier.time_ms));
        self.follows_failover = !earlier.has_only_promotions();
        self.at.point.inherit(&earlier.at.point);
        self.at.copies.extend(earlier.at.copies);
        self.last_epochs.extend(earlier.last_epochs);
    }

    /// Returns whether the source was fenced before each of the topics was released.
    pub(crate) fn has_only_promotions(&self) -> bool {
        self.request.is_promotion && !self.follows_failover
    }

    /// Names a released topic that a later promotion or failback has made read-only again.
    pub fn superseded(&self, topics: &Topics) -> Option<String> {
        self.at.copies.keys().find_map(|name| {
            let state = topics.get(name)?.state.as_ref().filter(|state| state.phase < Phase::Copying)?;
            Some(format!("topic {name} is {} for {}", state.phase, state.owner))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn release(id: &str, topic: &str, is_partial: bool) -> Release {
        let request = ReleaseRequest { id: id.to_owned(), is_partial, ..ReleaseRequest::default() };
        let mut release = Release { time_ms: id.len() as i64, request, ..Release::default() };
        release.at.copies.insert(topic.to_owned(), id.to_owned());
        release
    }

    #[test]
    fn a_refused_request_stays_refused() {
        let request = release("own", "a", false).request;
        let mut status = Status { refusal: Some(("other".to_owned(), String::new())), ..Status::default() };
        assert!(status.open_request(Some(&request)).is_some());
        status.refusal = Some((request.id.clone(), String::new()));
        assert!(status.open_request(Some(&request)).is_none());
    }

    #[test]
    fn a_mirror_goes_on_after_a_partial_release_and_the_last_release_has_all_topics() {
        let topics = ["a", "b"].map(|name| (name.to_owned(), TopicStatus::default())).into();
        let mut status = Status { release_offset: Some(7), topics, ..Status::default() };
        let first = release("1", "a", true);
        status.finish(&first);
        assert_eq!(
            (status.state, status.release_offset, status.released_offset),
            (State::Starting, None, Some(7))
        );
        assert!(status.topics.keys().eq(["b"]) && status.released.iter().eq(["a"]));
        assert!(status.open_request(Some(&first.request)).is_none());

        let mut last = release("22", "b", false);
        last.request.is_promotion = true;
        last.include(first);
        assert!(last.at.copies.keys().eq(["a", "b"]) && !last.has_only_promotions());
        assert_eq!(last.first_ms, Some(1));
        status.finish(&last);
        assert_eq!(status.state, State::Stopped);
    }
}
