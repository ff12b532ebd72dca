//! Invariants 33 and 36: a group's generation never decreases, even across coordinators. Assignments do not
//! change within a generation, even if a static member gets a new member id.

use std::collections::BTreeMap;

use super::hold;
use super::ledger::Generation;

/// The stored generations of every group, in the order of the log.
#[derive(Debug, Default)]
pub struct Generations(BTreeMap<String, Vec<Generation>>);

impl Generations {
    /// Records a committed generation.
    pub fn logged(&mut self, generation: Generation) {
        let before = self.0.entry(generation.group.clone()).or_default();
        if let Some(last) = before.last() {
            let (old, new) = (last.number, generation.number);
            hold!(33, old <= new, "the generation of {} fell from {old} to {new}", generation.group);
            let same = old != new || last.shares == generation.shares;
            hold!(36, same, "generation {new} was assigned twice: {last:?}, then {generation:?}");
        }
        before.push(generation);
    }

    /// A group was deleted.
    pub fn gone(&mut self, group: &str) {
        self.0.remove(group);
    }

    /// Returns the last generation stored before a log offset, or -1.
    pub fn before(&self, group: &str, at: i64) -> i32 {
        let mut stored = self.0.get(group).into_iter().flatten().filter(|it| it.at < at);
        stored.next_back().map_or(-1, |it| it.number)
    }

    /// Checks that an assignment sent to a member was stored.
    pub fn told(&self, group: &str, number: i32, identity: &str, share: &[u8]) {
        let mut stored = self.0.get(group).into_iter().flatten().filter(|it| it.number == number);
        let known = stored.any(|it| it.shares.get(identity).is_some_and(|stored| stored == share));
        hold!(
            33,
            known,
            "{identity} received an assignment for generation {number} of {group} that is not stored: {share:?}"
        );
    }
}
