//! What a restore point lacks of the earlier ones: topics that it goes on without, and histories that have ended.
//!
//! A backup follows its source. If the source loses its disks and is formatted again, or a topic is deleted and created again, the
//! next point is empty, and correct. The operator usually wants the point before it. Each point therefore lists the histories that
//! have ended, so that a restore does not choose the empty one in silence, and a prune does not delete the other.

use std::collections::BTreeMap;
use std::fmt;

use ottla_import::mirror::offsets::some_of;
use ottla_import::tracker::OFFSETS_TOPIC;
use serde::{Deserialize, Serialize};

use crate::format::state::SavedPoint;
use crate::format_time;

/// A point lists at most this many old histories. Those of plainly deleted topics are dropped first.
const MAX_OLD_HISTORIES: usize = 10_000;

/// A topic that a restore point goes on without, because it could not be read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LeftOut {
    /// The topic.
    pub topic: String,
    /// The reason.
    pub why: String,
    /// The time up to which the point has the topic's records; `None` if it does not have the topic.
    pub point_ms: Option<i64>,
}

impl fmt::Display for LeftOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LeftOut { topic, why, point_ms } = self;
        match point_ms.map(format_time) {
            _ if topic == OFFSETS_TOPIC => f.write_str(why),
            Some(time) => write!(f, "the topic {topic} is only backed up until {time}: {why}"),
            None => write!(f, "the topic {topic} is not backed up: {why}"),
        }
    }
}

/// Why a topic's history has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Ending {
    /// The topic was deleted, or is no longer selected or visible.
    Deleted,
    /// A partition has lost its last records, as after an unclean election or with the disk of its only replica.
    Truncated,
    /// The source has a new topic of this name.
    Recreated,
    /// The source has lost all of its topics at once.
    Wiped,
}

/// Records of a topic that only earlier restore points have.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct OldHistory {
    /// The topic.
    pub topic: String,
    /// Its ID then.
    pub topic_id: String,
    /// The time of the last point that has this history, in milliseconds since the Unix epoch.
    pub point_ms: i64,
    /// What has happened afterwards.
    pub ending: Ending,
    /// The number of its offsets in that point.
    pub offsets: i64,
    /// The sum of its end offsets.
    pub end_offsets: i64,
}

/// Describes the histories, with one sentence for each time and cause.
pub fn describe_histories<'a>(histories: impl IntoIterator<Item = &'a OldHistory>) -> Vec<String> {
    let mut events: BTreeMap<(i64, Ending), Vec<&OldHistory>> = BTreeMap::new();
    for history in histories {
        events.entry((history.point_ms, history.ending)).or_default().push(history);
    }
    let describe = |((point_ms, ending), histories): ((i64, Ending), Vec<&OldHistory>)| {
        let names = some_of(histories.iter().map(|it| &it.topic));
        let offsets = histories.iter().map(|it| it.offsets).fold(0, i64::saturating_add);
        let event = match ending {
            Ending::Deleted => format!("deleted, or no longer selected: {names}"),
            Ending::Truncated => format!("the source has lost the last records of {names}"),
            Ending::Recreated => format!("deleted and created again: {names}"),
            Ending::Wiped => format!("the source has lost all of its topics at once: {names}"),
        };
        format!("{event}; --at {} restores the old history, with {offsets} offset(s)", format_time(point_ms))
    };
    events.into_iter().map(describe).collect()
}

impl SavedPoint {
    /// Returns the number of the topic's offsets, and the sum of its end offsets.
    pub(crate) fn size(&self, topic: &str) -> (i64, i64) {
        let partitions = self.partitions.range((topic.to_owned(), 0)..=(topic.to_owned(), i32::MAX));
        partitions.fold((0_i64, 0_i64), |(offsets, ends), (_, it)| {
            let own = it.point.end_offset.saturating_sub(it.point.log_start);
            (offsets.saturating_add(own), ends.saturating_add(it.point.end_offset))
        })
    }

    /// Returns the old histories whose last point is at or after this time, and so was not pruned.
    pub(crate) fn histories_since(&self, time_ms: i64) -> impl Iterator<Item = &OldHistory> {
        self.old_histories.values().filter(move |history| history.point_ms >= time_ms)
    }

    /// Returns whether the operator must choose between the old history and this point's. That ends once a topic has outgrown its
    /// old history, as after its restore, or is deleted. It never ends if the whole source was lost.
    pub(crate) fn must_choose(&self, old: &OldHistory) -> bool {
        let (offsets, end_offsets) = self.size(&old.topic);
        let exists = self.topics.contains_key(&old.topic) || self.left_out.contains_key(&old.topic);
        match old.ending {
            Ending::Deleted => false,
            Ending::Truncated | Ending::Recreated => {
                exists && offsets < old.offsets && end_offsets < old.end_offsets
            }
            Ending::Wiped => true,
        }
    }

    /// Gives each topic that is `left_out` its cut and offsets of the `last` point. `is_same` tells whether the source's topic of
    /// a name may have this ID.
    pub(crate) fn inherit(
        &mut self,
        last: &SavedPoint,
        left_out: BTreeMap<String, String>,
        is_same: impl Fn(&str, &str) -> bool,
    ) {
        let may_lack_groups = left_out.contains_key(OFFSETS_TOPIC);
        for (name, why) in left_out {
            let known = last.topics.get(&name).filter(|topic| is_same(&name, &topic.id));
            let point_ms = known.and_then(|_| last.current_at_ms(&name));
            if let Some(topic) = known {
                let partitions = last.partitions.range((name.clone(), 0)..=(name.clone(), i32::MAX));
                self.partitions.extend(partitions.map(|(key, partition)| (key.clone(), partition.clone())));
                self.topics.insert(name.clone(), topic.clone());
            }
            self.left_out.insert(name.clone(), LeftOut { topic: name, why, point_ms });
        }
        let may_lack_shares = self.head.as_ref().is_some_and(|head| head.shares_problem.is_some());
        for (own, earlier, may_lack) in [
            (&mut self.offsets, &last.offsets, may_lack_groups),
            (&mut self.shares, &last.shares, may_lack_shares),
        ] {
            for (key @ (_, topic), offsets) in earlier {
                let has_topic = self
                    .topics
                    .get(topic)
                    .is_some_and(|own| Some(&own.id) == last.topics.get(topic).map(|it| &it.id));
                if has_topic && (may_lack || self.left_out.contains_key(topic)) {
                    own.entry(key.clone()).or_insert_with(|| offsets.clone());
                }
            }
        }
    }

    /// Returns the time up to which the point has the topic's records.
    pub(crate) fn current_at_ms(&self, topic: &str) -> Option<i64> {
        self.left_out.get(topic).map_or(self.time_ms(), |it| it.point_ms)
    }

    /// Lists the old histories of the `last` point, and those that have ended since. Returns the news, apart from deletions.
    pub(crate) fn note_endings(
        &mut self,
        last: &SavedPoint,
        is_selected: impl Fn(&str) -> bool,
    ) -> Vec<OldHistory> {
        let mut histories = last.old_histories.clone();
        let mut news = Vec::new();
        let has = |name: &str, id: &str| self.topics.get(name).is_some_and(|topic| topic.id == id);
        // The topic is selected or visible again.
        histories.retain(|_, old| old.ending == Ending::Truncated || !has(&old.topic, &old.topic_id));
        for old in histories.values_mut().filter(|old| old.ending == Ending::Deleted) {
            if self.topics.contains_key(&old.topic) {
                old.ending = Ending::Recreated;
                news.push(old.clone());
            }
        }
        // A topic that cannot be read may be gone too.
        let has_survivor =
            last.topics.iter().any(|(name, topic)| has(name, &topic.id) && !self.left_out.contains_key(name));
        for (name, topic) in &last.topics {
            let ending = match self.topics.get(name) {
                Some(new) if new.id == topic.id && self.is_truncated(last, name) => Ending::Truncated,
                Some(new) if new.id == topic.id => continue,
                _ if !has_survivor && is_selected(name) => Ending::Wiped,
                Some(_) => Ending::Recreated,
                None => Ending::Deleted,
            };
            let (offsets, end_offsets) = last.size(name);
            let Some(point_ms) = last.time_ms().filter(|_| offsets > 0) else { continue };
            let old = OldHistory {
                topic: name.clone(),
                topic_id: topic.id.clone(),
                point_ms,
                ending,
                offsets,
                end_offsets,
            };
            news.extend((ending != Ending::Deleted).then(|| old.clone()));
            histories.insert((name.clone(), point_ms), old);
        }
        if let Some(excess) = histories.len().checked_sub(MAX_OLD_HISTORIES).filter(|excess| *excess > 0) {
            let mut order: Vec<_> =
                histories.iter().map(|(key, old)| (old.ending, old.point_ms, key.clone())).collect();
            order.sort_unstable();
            order[..excess].iter().for_each(|(.., key)| _ = histories.remove(key));
        }
        self.old_histories = histories;
        news
    }

    fn is_truncated(&self, last: &SavedPoint, topic: &str) -> bool {
        let mut partitions = last.partitions.range((topic.to_owned(), 0)..=(topic.to_owned(), i32::MAX));
        partitions.any(|(key, old)| {
            self.partitions.get(key).is_some_and(|new| new.point.end_offset < old.point.end_offset)
        })
    }
}
