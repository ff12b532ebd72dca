//! Decides which of the source's committed offsets a running mirror commits at the destination.
//!
//! The same group may also consume the copies there. The mirror never moves such a reader backwards. It follows a group that was
//! reset at the source, and reports both cases, as well as groups whose members keep it from committing.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::{GroupOffsets, PartitionId};

/// Unchanged offsets are committed again after this time, because they expire.
const REPEAT_MS: i64 = 300_000;
/// How long the status shows that a group was moved backwards, and how many such groups.
const REWOUND_MS: i64 = 3_600_000;
const MAX_NAMED: usize = 20;

/// The offsets of one session of a mirror's agent.
#[derive(Debug, Default)]
pub struct OffsetSync {
    /// The groups whose offsets the destination has.
    committed: GroupOffsets,
    repeated_ms: i64,
    /// For each group, the highest offsets that the mirror may have committed. A higher one is a local consumer's.
    highest: BTreeMap<String, BTreeMap<PartitionId, i64>>,
    ahead: BTreeSet<String>,
    active: BTreeSet<String>,
    /// The groups that were moved backwards, each with the time.
    rewound: VecDeque<(String, i64)>,
    /// What the commit in flight lowers.
    lowering: BTreeMap<String, String>,
}

/// Lists the first few names.
pub fn some_of<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    let mut names = names.into_iter();
    let shown: Vec<&str> = names.by_ref().take(MAX_NAMED).map(String::as_str).collect();
    match names.count() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}

/// Explains why the offsets of these groups are not mirrored.
pub fn active_warning<'a>(groups: impl IntoIterator<Item = &'a String>) -> String {
    format!(
        "these groups have members at the destination, so their offsets are not mirrored, and a failover needs them stopped or \
         --skip-active-groups: {}",
        some_of(groups)
    )
}

impl OffsetSync {
    /// `last` has the offsets of the last point that an earlier session has recorded.
    pub fn new(last: &GroupOffsets, now_ms: i64) -> OffsetSync {
        let mut sync = OffsetSync { repeated_ms: now_ms, ..OffsetSync::default() };
        sync.plan(last.clone(), &GroupOffsets::new());
        sync
    }

    /// Returns the point's groups that may need a commit. Read their current offsets, and call [`OffsetSync::plan`].
    pub fn due(&mut self, point: &GroupOffsets, now_ms: i64) -> GroupOffsets {
        if now_ms - self.repeated_ms >= REPEAT_MS {
            self.committed.clear();
            self.repeated_ms = now_ms;
        }
        self.committed.retain(|group, topics| point.get(group) == Some(topics));
        self.highest.retain(|group, _| point.contains_key(group));
        self.rewound.retain(|(_, at_ms)| now_ms - at_ms < REWOUND_MS);
        let due = point.iter().filter(|(group, _)| !self.committed.contains_key(*group));
        due.map(|(group, topics)| (group.clone(), topics.clone())).collect()
    }

    /// Returns the offsets to commit: the due ones, except where a local consumer is further.
    pub fn plan(&mut self, mut due: GroupOffsets, current: &GroupOffsets) -> GroupOffsets {
        self.ahead.clear();
        self.lowering.clear();
        for (group, topics) in &mut due {
            let highest = self.highest.entry(group.clone()).or_default();
            for (topic, partitions) in topics.iter_mut() {
                let current = current.get(group).and_then(|topics| topics.get(topic));
                partitions.retain(|index, new| {
                    let id = PartitionId::new(topic.as_str(), *index);
                    let old = current.and_then(|it| it.get(index)).map_or(-1, |it| it.offset);
                    let highest = highest.entry(id.clone()).or_default();
                    if old <= new.offset {
                        *highest = new.offset;
                    } else if old <= *highest {
                        self.lowering.insert(group.clone(), format!("{id} from {old} to {}", new.offset));
                    } else {
                        self.ahead.insert(group.clone());
                        return false;
                    }
                    true
                });
            }
            topics.retain(|_, partitions| !partitions.is_empty());
        }
        due.retain(|_, topics| !topics.is_empty());
        due
    }

    /// Handles the commit of the planned offsets, which the `active` groups have rejected. Returns lines for the log.
    pub fn handle_committed(
        &mut self,
        mut planned: GroupOffsets,
        active: Vec<String>,
        now_ms: i64,
    ) -> Vec<String> {
        self.active = active.into_iter().collect();
        planned.retain(|group, _| !self.active.contains(group) && !self.ahead.contains(group));
        self.committed.extend(planned);
        let mut lines = Vec::new();
        for (group, change) in std::mem::take(&mut self.lowering) {
            if self.active.contains(&group) {
                continue;
            }
            lines.push(format!("moved the group {group} backwards in {change}, as at the source"));
            self.rewound.retain(|(other, _)| *other != group);
            self.rewound.push_front((group, now_ms));
            self.rewound.truncate(MAX_NAMED);
        }
        lines
    }

    /// Returns the sentences for the status.
    pub fn warnings(&self) -> Vec<String> {
        let mut warnings = Vec::new();
        if !self.active.is_empty() {
            warnings.push(active_warning(&self.active));
        }
        if !self.ahead.is_empty() {
            warnings.push(format!(
                "these groups are further at the destination than at the source, and keep their offsets until a failover or a \
                 promotion moves them back: {}",
                some_of(&self.ahead)
            ));
        }
        if !self.rewound.is_empty() {
            let groups = some_of(self.rewound.iter().map(|(group, _)| group));
            warnings.push(format!(
                "these groups were moved backwards within the last hour, as at the source: {groups}"
            ));
        }
        warnings
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::GroupOffset;

    fn at(offset: i64) -> GroupOffsets {
        let partitions = [(0, GroupOffset::new(offset, -1, String::new()))].into();
        [("g".to_owned(), [("t".to_owned(), partitions)].into())].into()
    }

    /// Returns the offset that is committed if the source and the destination have these.
    fn commit(sync: &mut OffsetSync, source: i64, destination: i64) -> Option<i64> {
        let due = sync.due(&at(source), 0);
        let planned = sync.plan(due, &at(destination));
        sync.handle_committed(planned.clone(), Vec::new(), 0);
        Some(planned.get("g")?["t"][&0].offset)
    }

    #[test]
    fn a_local_consumer_is_never_moved_backwards() {
        let mut sync = OffsetSync::new(&at(10), 0);
        assert_eq!([20, 30].map(|source| commit(&mut sync, source, 100)), [None; 2]);
        assert!(sync.warnings()[0].ends_with(": g"));
        assert_eq!(commit(&mut sync, 101, 100), Some(101));
        assert_eq!((commit(&mut sync, 101, 101), sync.warnings()), (None, Vec::new()));
    }

    #[test]
    fn a_reset_at_the_source_is_followed_and_reported() {
        let mut sync = OffsetSync::new(&at(60), 0);
        assert_eq!(commit(&mut sync, 5, 60), Some(5));
        assert!(sync.warnings()[0].contains("backwards"));
        assert_eq!(commit(&mut sync, 6, 5), Some(6));
        assert_eq!(commit(&mut sync, 7, 50), None, "a local consumer has committed since");
    }

    #[test]
    fn a_group_with_members_is_named_and_tried_again() {
        let mut sync = OffsetSync::default();
        let planned = sync.plan(at(5), &GroupOffsets::new());
        sync.handle_committed(planned, vec!["g".to_owned()], 0);
        assert!(sync.warnings()[0].contains("members"));
        assert_eq!((commit(&mut sync, 5, -1), sync.warnings()), (Some(5), Vec::new()));
    }
}
