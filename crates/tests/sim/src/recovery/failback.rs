//! The second cluster. After a failover the source comes back with production replicas, and becomes a copy of the first.
//!
//! The source has only been a model so far, so a restore brings its logs into a world of their own. The production `Failback` then
//! runs against both worlds, an importer copies the difference, and the old source is released and checked like any other copy.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use ottla_base::uuid_text;
use ottla_import::mirror::failback::Failback;
use ottla_import::mirror::records::Release;
use ottla_import::mirror::{Group, Refusal};
use ottla_import::{PartitionId, PartitionPoint, Point};
use ottla_records::BatchIter;

use super::clusters::{KILLED, Pair};
use super::controller::OWNER;
use super::plan::{Fault, Plan};
use super::points::table;
use super::released::read_all;
use super::source::{Batch, committed};
use super::{Event, RECOVERY_MS, World};

/// The time for which the old source has faults during the failback, and again while it is copied.
const FAULTS_MS: i64 = 1_500;

/// A leader's log start offset, batches and log end offset.
#[derive(Default)]
struct Contents {
    start: i64,
    batches: Vec<Rc<Batch>>,
    end: i64,
}

/// Runs a future whose requests all complete at once.
fn complete<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(value) => value,
        Poll::Pending => panic!("SIM: the failback waits for something other than its clusters"),
    }
}

impl World {
    /// Reads the leaders' logs, by the position of the source's. The world must be at rest.
    fn contents(&self) -> Vec<Contents> {
        let read = |id: &PartitionId| {
            let leader = self.controller.image().partition(&id.topic, id.index)?.leader;
            let log = self.nodes[leader as usize - 1].process.as_ref()?.partitions.get(id)?.replica.log()?;
            let batches =
                BatchIter::new(&read_all(log)).flatten().map(|batch| Batch::decoded(&batch)).collect();
            Some(Contents { start: log.log_start(), batches, end: log.log_end() })
        };
        self.source.logs.iter().map(|log| read(&log.id).unwrap_or_default()).collect()
    }

    /// Returns a cluster that has all records and offsets of the source, as ordinary topics.
    fn old_source(&mut self) -> World {
        let plan = Plan { is_mirror: false, faults: Vec::new(), ..self.plan.clone() };
        let mut old = World::of_plan(self.random.bits(), 0, plan);
        old.now = self.now;
        std::mem::swap(&mut old.trace, &mut self.trace);
        old.source = self.source.clone();
        old.copy = self.copy.clone();
        old.release_at(self.recorded.last().expect("SIM: the idle source has a point").clone());
        old.run_to("the source is not restored", |world| world.importers.is_released);
        old.settle();
        old.after(0, Event::Fault);
        old
    }

    /// Returns the record of this cluster's release, with the topic IDs of `old`.
    fn release_record(&self, old: &World) -> Release {
        let mut release = Release { time_ms: super::WALL_MS + self.now, ..Release::default() };
        release.at = self.journal.released.clone();
        release.request.is_promotion = self.plan.is_promoted;
        for (name, topic) in old.controller.topics() {
            let cut = release.at.point.topics.get_mut(&name).expect("SIM: every topic was released");
            cut.id = uuid_text::encode(&topic.id);
            let last_epoch = |(log, cut): (usize, &PartitionPoint)| {
                let last = self.source.logs[log].truth.iter().rfind(|batch| batch.end <= cut.end_offset);
                last.filter(|_| cut.end_offset > cut.log_start).map(|batch| batch.leader_epoch)
            };
            let epochs = self.source.partitions(&name).into_iter().zip(&cut.partitions).map(last_epoch);
            release.last_epochs.insert(name, epochs.collect());
        }
        release
    }

    /// Fails back with faults, copies the difference, and checks the old source (invariants 78 and 79).
    pub(super) fn fail_back(&mut self) {
        let mut old = self.old_source();
        let mut guard = Traced(&mut old, self);
        let Traced(old, primary) = &mut guard;
        let before = old.contents();
        let groups = old.groups();
        let release = primary.release_record(old);
        old.importers.reset();
        old.chosen = None;
        old.plan.faults = primary.plan.faults.iter().copied().filter(|it| !it.is_at_source()).collect();
        old.plan.faults.retain(|it| *it != Fault::StaleCopier);
        old.faults_until.1 = old.now + FAULTS_MS.min(old.plan.fault_phase_ms);
        old.copier.is_stopped = true;

        let failback = Failback {
            owner: OWNER.to_owned(),
            primary_address: "the primary".to_owned(),
            primary_topics: primary.controller.topics(),
            release,
            schemas_topic: String::new(),
            is_selected: Box::new(|_| true),
        };
        let mut pair = Pair {
            old,
            primary,
            groups: groups.clone(),
            saved_offsets: BTreeMap::new(),
            saved: BTreeSet::new(),
        };
        while let Err(Refusal(why)) = complete(async {
            failback.check(&mut pair).await?;
            let topics = failback.freeze(&mut pair, RECOVERY_MS).await?;
            failback.hand_over(&mut pair, &topics).await
        }) {
            assert!(why == KILLED, "invariant 78 broken: the failback fails: {why}");
        }
        let kept = pair.primary.contents();
        pair.check_saved(&before, &kept);
        pair.check_groups(&groups, &failback.release.at.point);
        old.copy_from(&primary.journal.released.point, &kept);
    }

    fn groups(&self) -> Vec<Group> {
        let mut groups = Vec::new();
        for (id, topics) in self.importers.offsets.iter().flatten() {
            let mut group = Group { id: id.clone(), ..Group::default() };
            for (name, offsets) in topics {
                group.offsets.extend(
                    offsets.iter().map(|(index, it)| (PartitionId::new(name.as_str(), *index), it.offset)),
                );
            }
            groups.push(group);
        }
        groups
    }

    /// Copies the new primary's logs, which it has released at `released`, and releases this cluster at their ends.
    fn copy_from(&mut self, released: &Point, logs: &[Contents]) {
        let mut point = Point::default();
        for (at, Contents { start, batches, end }) in logs.iter().enumerate() {
            let log = &mut self.source.logs[at];
            let cut = released.partition(&log.id.topic, log.id.index).map_or(0, |it| it.end_offset);
            log.start = *start;
            log.truth.retain(|batch| batch.end <= cut);
            log.truth.extend(batches.iter().filter(|batch| batch.base >= cut).cloned());
            self.copy[at] = batches.iter().map(|batch| (batch.base, batch.clone())).collect();
            let producers = batches.iter().map(|batch| batch.producer.0 + 1);
            point.next_producer_id = producers.fold(point.next_producer_id, i64::max);
            if !log.is_internal() {
                let topic = point.topics.entry(log.id.topic.to_string()).or_default();
                topic.partitions.push(PartitionPoint::new(*start, *end));
            }
        }
        self.trace.note(self.now, format_args!("the old source copies up to {point:?}"));
        self.chosen = Some(point);
        self.faults_until.1 = self.now + FAULTS_MS.min(self.plan.fault_phase_ms);
        self.restart_importer(false);
        self.run_to("the old source is not released", |world| world.importers.is_released);
        self.faults_until.1 = self.now;
        self.settle();
        self.check_replicas();
    }
}

/// Gives the trace back to the first world, also after a panic.
struct Traced<'a>(&'a mut World, &'a mut World);

impl Drop for Traced<'_> {
    fn drop(&mut self) {
        std::mem::swap(&mut self.0.trace, &mut self.1.trace);
        self.1.now = self.0.now;
    }
}

impl Pair<'_> {
    /// Every record that a `read_committed` consumer could read `before` is in the saved files, or is `kept` by the new primary.
    fn check_saved(&self, before: &[Contents], kept: &[Contents]) {
        for (log, (before, kept)) in self.old.source.logs.iter().zip(before.iter().zip(kept)) {
            let visible = committed(&before.batches, i64::MAX, &[]);
            let latest = table(visible.iter().flat_map(|batch| &batch.records));
            let kept_records =
                committed(&kept.batches, i64::MAX, &[]).into_iter().flat_map(|batch| &batch.records);
            let kept_records: BTreeSet<_> =
                kept_records.filter(|(offset, _)| *offset >= kept.start).collect();
            for batch in visible.iter().filter(|batch| !self.saved.contains(&(log.id.clone(), batch.base))) {
                for record @ (offset, (key, _)) in &batch.records {
                    let is_replaced =
                        log.is_compacted() && latest.get(key).is_none_or(|(at, _)| at != offset);
                    assert!(
                        *offset < before.start || is_replaced || kept_records.contains(record),
                        "invariant 78 broken: the failback removes {}@{offset}, and has not saved it",
                        log.id
                    );
                }
            }
        }
    }

    /// Every group still has its offsets, and none is after the release's, whose later output the failback has removed.
    fn check_groups(&self, before: &[Group], released: &Point) {
        for (before, after) in before.iter().zip(&self.groups) {
            for id in before.offsets.keys() {
                let offset = after.offsets.get(id);
                let own = released.groups.get(&before.id).and_then(|it| it.get(&*id.topic)?.get(&id.index));
                let end = released.partition(&id.topic, id.index).map_or(0, |it| it.end_offset);
                let limit = own.map_or(end, |it| it.offset);
                assert!(
                    offset.is_some_and(|offset| *offset <= limit),
                    "invariant 76 broken: after the failback, group {} is at {offset:?} in {id}, and not at most at {limit}",
                    before.id
                );
            }
        }
    }
}
