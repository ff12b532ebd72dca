//! Updates to a share group's state partition metadata: initialization, offset resets and deletion.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use super::change::{Change, StatePartitions, TopicState};
use super::group::ShareGroup;
use super::step::Step;
use crate::modern::{GroupMetadata, StepBuilder};

impl ShareGroup {
    /// Applies the result of InitializeShareGroupState. `known` partitions are initialized; `failed` ones are
    /// retried later.
    pub(crate) fn initialized_by(&mut self, known: &[(Uuid, i32)], failed: &[(Uuid, i32)]) -> Step {
        let mut state = self.own.state.clone().unwrap_or_default();
        for (position, (topic, partition)) in known.iter().chain(failed).enumerate() {
            let Some(initializing) = state.initializing.get_mut(topic) else { continue };
            if !initializing.partitions.remove(partition) {
                continue;
            }
            let name = initializing.name.clone();
            if initializing.partitions.is_empty() {
                state.initializing.remove(topic);
            }
            if position < known.len() {
                let known = state.initialized.entry(*topic).or_default();
                known.name = name;
                known.partitions.insert(*partition);
            }
        }
        self.with_state(state)
    }

    /// Starts resetting partitions to these start offsets. The group must be empty.
    pub fn begin_at(&mut self, wall_ms: i64, offsets: &BTreeMap<(Uuid, i32), (String, i64)>) -> Step {
        let mut fresh: BTreeMap<Uuid, TopicState> = BTreeMap::new();
        for ((topic, partition), (name, _)) in offsets {
            let of_topic = fresh.entry(*topic).or_default();
            of_topic.name.clone_from(name);
            of_topic.partitions.insert(*partition);
        }
        let mut state = self.own.state.clone().unwrap_or_default();
        for topic in fresh.keys() {
            state.deleting.remove(topic);
        }
        let mut step = StepBuilder::of(self);
        if step.group.epoch() == 1 {
            // Nothing is stored of the group yet.
            let metadata_hash = step.group.metadata.metadata_hash();
            step.raise_epoch(metadata_hash);
        }
        let start = |topic, partition| offsets.get(&(topic, partition)).map_or(-1, |(_, offset)| *offset);
        let background_task = step.begin(wall_ms, &mut state, fresh, start);
        Step { task: background_task, ..step.done() }
    }

    /// Starts deleting the share state of `topics`, or of all topics if `None`. Returns the partitions to
    /// delete in the share coordinator; call [`ShareGroup::deleted`] afterwards.
    pub(crate) fn begin_delete(&mut self, topics: Option<&BTreeSet<Uuid>>) -> (Step, Vec<(Uuid, i32)>) {
        let mut state = self.own.state.clone().unwrap_or_default();
        let mut gone = Vec::new();
        let is_meant = |topic: &Uuid| topics.is_none_or(|topics| topics.contains(topic));
        for known in [&mut state.initializing, &mut state.initialized] {
            for (topic, of_topic) in known.extract_if(.., |topic, _| is_meant(topic)) {
                gone.extend(of_topic.partitions.iter().map(|partition| (topic, *partition)));
                state.deleting.insert(topic, of_topic.name);
            }
        }
        (self.with_state(state), gone)
    }

    /// Records that the share coordinator has deleted the state of these topics.
    pub fn deleted(&mut self, topics: &BTreeSet<Uuid>) -> Step {
        let mut state = self.own.state.clone().unwrap_or_default();
        state.deleting.retain(|topic, _| !topics.contains(topic));
        self.with_state(state)
    }

    /// Removes deleted topics. The share coordinator cleans up its own state for them.
    pub fn topics_deleted(&mut self, topics: &[Uuid]) -> Step {
        let mut state = self.own.state.clone().unwrap_or_default();
        state.initializing.retain(|topic, _| !topics.contains(topic));
        state.initialized.retain(|topic, _| !topics.contains(topic));
        state.deleting.retain(|topic, _| !topics.contains(topic));
        self.with_state(state)
    }

    fn with_state(&mut self, state: StatePartitions) -> Step {
        self.own.first_counts.retain(|topic, count| {
            let done = state.initialized.get(topic).map_or(0, |it| it.partitions.range(..*count).count());
            done < *count as usize && (done > 0 || state.initializing.contains_key(topic))
        });
        let mut step = StepBuilder::of(self);
        if state != step.group.own.state.clone().unwrap_or_default() {
            step.write(Change::Own(Some(state)));
        }
        step.done()
    }
}
