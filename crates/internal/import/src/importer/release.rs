//! The release: each step is complete for every topic before the next one begins for any.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_base::ids::ProducerId;
use ottla_base::mutant;

use super::{Action, Event, Failure, Importer, InputError, RETRY_MS, Turn};
use crate::command::{Command, Report, Verdict};
use crate::point::pass_producer_id;
use crate::{EPOCH_JUMP, PartitionId, Phase, Point, TopicChange};

/// After this time a partition that has not settled gets a new leader epoch, which makes its followers fetch again.
const SETTLE_MS: i64 = 3_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    /// Stops the appends of every importer, and moves the leader epochs past the copied ones.
    Fence,
    /// Brings the logs to the point.
    Finish,
    CommitOffsets,
    /// Records that the earlier steps are complete, and must not be repeated once a client may write. Moves the leader epochs
    /// past the markers, and the allocator past the copied producer IDs.
    MarkReady,
    /// Lets clients write.
    Open,
    Done,
}

#[derive(Debug)]
pub(super) struct Release {
    point: Point,
    step: Step,
    /// The topics that this step must still change.
    topics: BTreeSet<Arc<str>>,
    /// The partitions that have not finished, each with the time since which it is unsettled.
    partitions: BTreeMap<PartitionId, Option<i64>>,
    offsets: Turn,
}

impl Release {
    pub(super) fn offsets_turn(&self) -> Option<&Turn> {
        (self.step == Step::CommitOffsets).then_some(&self.offsets)
    }

    pub(super) fn command(&self, id: &PartitionId) -> Option<Command> {
        self.partitions.get(id)?;
        let mut point = self.point.partition(&id.topic, id.index)?.clone();
        if mutant::is("release-aborts-all") {
            point.commits.clear();
        }
        Some(Command::Finish(point))
    }

    /// Fills in the topic's next change, or returns `None` if it needs none.
    pub(super) fn change(
        &self,
        name: &str,
        change: &mut TopicChange,
        next_producer_id: ProducerId,
    ) -> Option<()> {
        self.topics.get(name)?;
        let (phase, epoch_step) = match self.step {
            Step::Fence => (Some(Phase::Releasing), EPOCH_JUMP),
            Step::Finish => (Some(Phase::Releasing), 1),
            Step::MarkReady => (Some(Phase::Ready), EPOCH_JUMP),
            Step::Open => (None, 0),
            Step::CommitOffsets | Step::Done => return None,
        };
        change.to = change.from.as_ref().zip(phase).map(|(state, phase)| state.in_phase(phase));
        change.epoch_step = epoch_step;
        if self.step == Step::MarkReady {
            change.next_producer_id = next_producer_id.max(self.point.next_producer_id);
        }
        Some(())
    }

    pub(super) fn changed(&mut self, name: &str, change: &TopicChange) {
        if change.from != change.to || (self.step == Step::Finish && change.epoch_step > 0) {
            self.topics.remove(name);
        }
    }
}

impl Importer {
    /// Returns whether a release has begun, perhaps by an earlier importer. The caller must then release at the same point.
    pub fn is_releasing(&self) -> bool {
        self.release.is_some() || self.topics.values().any(|topic| topic.state.phase > Phase::Copying)
    }

    /// Begins to release all topics at `point`, which ends with [`Event::Released`]. Copied records after the point are removed.
    ///
    /// The destination must [have](Importer::has) the point, and the choice must be durable. Every topic that is still
    /// read-only must have been added.
    pub fn release(&mut self, point: &Point) -> Result<(), InputError> {
        if let Some(id) = self.partitions.keys().find(|id| point.partition(&id.topic, id.index).is_none()) {
            return Err(InputError::NotInPoint(id.clone()));
        }
        if self.release.is_some() {
            return Ok(());
        }
        self.partitions.values_mut().for_each(|partition| partition.queue = None);
        self.queued_bytes = 0;
        self.notices.clear();
        self.release = Some(Release {
            point: point.renamed(|name| self.topics.contains_key(name).then(|| name.to_owned())),
            step: Step::Done,
            topics: BTreeSet::new(),
            partitions: BTreeMap::new(),
            offsets: Turn::default(),
        });
        let is_finished = self.topics.values().any(|topic| topic.state.phase == Phase::Ready);
        self.begin(if is_finished { Step::MarkReady } else { Step::Fence });
        Ok(())
    }

    fn begin(&mut self, step: Step) {
        let Some(release) = &mut self.release else { return };
        let needs_change = |phase: Phase| match step {
            Step::Fence => phase < Phase::Releasing,
            Step::MarkReady => phase < Phase::Ready,
            _ => step == Step::Open,
        };
        let topics = self.topics.iter().filter(|(_, topic)| needs_change(topic.state.phase));
        release.topics = topics.map(|(name, _)| name.clone()).collect();
        release.step = step;
        self.topics.values_mut().for_each(|topic| topic.wanted_epochs.clear());
        self.due_topics.extend(release.topics.iter().cloned());
        if step == Step::Finish {
            release.partitions = self.partitions.keys().map(|id| (id.clone(), None)).collect();
            self.due.extend(self.partitions.keys().cloned());
        } else if step == Step::Done {
            self.events.push_back(Event::Released);
        }
    }

    pub(super) fn poll_release(&mut self, now_ms: i64, actions: &mut Vec<Action>) {
        while let Some(release) = &mut self.release
            && release.topics.is_empty()
            && release.partitions.is_empty()
        {
            match release.step {
                Step::Fence => self.begin(Step::Finish),
                Step::Finish => self.begin(Step::CommitOffsets),
                Step::CommitOffsets if release.offsets.is_free(now_ms) => {
                    release.offsets.is_in_flight = true;
                    actions.push(Action::CommitOffsets(release.point.groups.clone()));
                }
                Step::MarkReady => self.begin(Step::Open),
                Step::Open => self.begin(Step::Done),
                Step::CommitOffsets | Step::Done => return,
            }
        }
    }

    pub(super) fn handle_finish(&mut self, id: &PartitionId, report: &Report, now_ms: i64) {
        let Some(release) = &mut self.release else { return };
        pass_producer_id(&mut self.next_producer_id, report.next_producer_id.saturating_sub(1));
        match report.verdict {
            Verdict::Done => _ = release.partitions.remove(id),
            Verdict::NeedsEpoch => {
                release.partitions.entry(id.clone()).and_modify(|since_ms| *since_ms = None);
                let Some(topic) = self.topics.get_mut(&id.topic) else { return };
                topic.wanted_epochs.insert(id.index, report.leader_epoch.saturating_add(1));
                self.due_topics.insert(id.topic.clone());
                self.obstacle = Some(format!("waiting for a new leader epoch of {id}"));
            }
            Verdict::Unreachable => {
                let end = release.point.partition(&id.topic, id.index).map_or(0, |point| point.end_offset);
                let (log_end, lowest) = (report.end_offset, report.min_truncation);
                self.checked::<()>(Err(Failure::Fatal(format!(
                    "failed to release {id} at offset {end}: its log ends at {log_end}, and cannot be truncated below {lowest}"
                ))));
            }
            _ => {
                let Some(since_ms) = release.partitions.get_mut(id) else { return };
                if now_ms - *since_ms.get_or_insert(now_ms) >= SETTLE_MS {
                    *since_ms = None;
                    release.topics.insert(id.topic.clone());
                    self.due_topics.insert(id.topic.clone());
                }
                self.obstacle = Some(format!("waiting for the in-sync replicas of {id}"));
            }
        }
    }

    /// Handles the result of [`Action::CommitOffsets`].
    pub fn handle_offsets_committed(&mut self, result: Result<(), Failure>, now_ms: i64) {
        let is_done = self.checked(result).is_some();
        let Some(release) = self.release.as_mut().filter(|it| it.step == Step::CommitOffsets) else { return };
        release.offsets = Turn { is_in_flight: false, not_before_ms: now_ms + RETRY_MS };
        if is_done {
            self.begin(Step::MarkReady);
        }
    }
}
