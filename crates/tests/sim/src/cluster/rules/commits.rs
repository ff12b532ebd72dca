//! Invariant 34: a committed offset is never lost or moved back, only replicated commits are acknowledged or
//! returned, and later coordinators return what an earlier one acknowledged.

use std::collections::BTreeMap;

use super::hold;
use super::ledger::Commit;

/// A partition that a group reads.
type GroupPartition = (String, i32);

/// All committed offsets of a partition of `__consumer_offsets`.
#[derive(Debug, Default)]
pub struct Commits {
    /// In the order of the log.
    logged: BTreeMap<GroupPartition, Vec<Commit>>,
    /// The log offset of the latest commit acknowledged in each coordinator epoch.
    acknowledged: BTreeMap<GroupPartition, BTreeMap<i32, i64>>,
}

impl Commits {
    /// Records a replicated commit. Members commit only forward from the fetched offset, one commit at a
    /// time. An offset may move back only when a member's timed-out commit arrives after its own next one.
    pub fn logged(&mut self, commit: Commit) {
        let place = (commit.group.clone(), commit.partition);
        let before = self.logged.entry(place).or_default();
        if let Some(last) = before.last() {
            let forward = last.offset <= commit.offset || last.by == commit.by;
            hold!(34, forward, "a commit was moved back: {last:?}, then {commit:?}");
        }
        before.push(commit);
    }

    /// An offset was deleted.
    pub fn gone(&mut self, group: &str, partition: i32) {
        let place = (group.to_owned(), partition);
        self.logged.remove(&place);
        self.acknowledged.remove(&place);
    }

    fn find(&self, place: &GroupPartition, number: u64) -> Option<&Commit> {
        self.logged.get(place)?.iter().rev().find(|commit| commit.number == number)
    }

    /// Checks a commit acknowledged by a coordinator of this epoch. Returns its log offset.
    pub fn acknowledged(&mut self, epoch: i32, group: &str, partition: i32, number: u64) -> i64 {
        let place = (group.to_owned(), partition);
        let found = self.find(&place, number).map(|commit| commit.at);
        hold!(34, found.is_some(), "commit {number} of {place:?} is acknowledged, and not committed");
        let at = found.unwrap_or(-1);
        let newest = self.acknowledged.entry(place).or_default().entry(epoch).or_insert(at);
        *newest = at.max(*newest);
        at
    }

    /// Checks an offset (-1 for none) returned by a coordinator of this epoch.
    pub fn shown(&self, epoch: i32, group: &str, partition: i32, offset: i64, number: u64) {
        let place = (group.to_owned(), partition);
        let at = match offset {
            -1 => None,
            _ => {
                let found = self.find(&place, number).map(|commit| commit.at);
                hold!(34, found.is_some(), "{offset} of {place:?} was returned but is not committed");
                found
            }
        };
        let told = self.acknowledged.get(&place);
        let least = told.and_then(|told| told.range(..=epoch).map(|(_, at)| *at).max());
        hold!(
            34,
            at >= least,
            "the coordinator in epoch {epoch} returned {offset} of {place:?} from log offset {at:?}, but {least:?} was acknowledged"
        );
    }
}
