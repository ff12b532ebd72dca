//! Log compaction, run in steps as in the broker, so that any event can occur between two steps.

use ottla_log::{CheckpointKind, Error, FlushWork, Flushed};
use ottla_replica::{Cleaning, CleaningStep, Replica, ReplicaOwner};

use super::node::{ActiveCompaction, Process};
use super::rpc::Key;
use super::world::{OFFSETS, STATES, World};

/// The size at which a coordinator's active segment is rolled for compaction.
const COORDINATORS_BYTES: u32 = 400;

/// Gives the cleaner access to a partition of a process.
struct CompactedReplica<'a> {
    process: &'a mut Process,
    key: Key,
    wall_ms: i64,
    has_lease: bool,
}

impl ReplicaOwner for CompactedReplica<'_> {
    fn lend<R>(&mut self, act: impl FnOnce(&mut Replica) -> R) -> Option<R> {
        self.process.partitions.get_mut(&self.key).map(|partition| act(&mut partition.replica))
    }

    fn flush(&mut self, work: FlushWork) -> Result<Flushed, Error> {
        work.run()
    }

    fn write_checkpoint(&mut self, kind: CheckpointKind) {
        // A disk failure takes the log directory offline, which is detected after the step.
        let _ = self.process.write_checkpoint(self.process.collect_checkpoint(kind));
    }

    fn wall_ms(&self) -> i64 {
        self.wall_ms
    }

    fn is_fully_replicated(&self) -> bool {
        let partition = self.process.image.topics.by_id(self.key.0).and_then(|it| it.partition(self.key.1));
        self.process.has_current_metadata
            && partition
                .is_some_and(|it| it.isr.len() == it.replicas.len() && (self.has_lease || it.isr.len() == 1))
    }
}

impl World {
    /// Runs the next step of the current compaction, or starts one.
    pub(super) fn compact(&mut self, node: usize) {
        if self.plan.compacted.is_empty() || !self.random.chance(self.plan.compacts) {
            return;
        }
        // A compaction begins with a flush, and syncs what it writes.
        if self.is_fsync_stalled(node) || !self.nodes[node].has_power() {
            return;
        }
        let is_ended = self.random.chance(20);
        let disk = self.nodes[node].disk.clone();
        let (time, syncs) = (self.nodes[node].time(self.now), self.nodes[node].disk.syncs());
        self.nodes[node].disk.set_time(time.wall);
        let Some(process) = &mut self.nodes[node].process else { return };
        let under = process.cleaning.take().or_else(|| {
            let key = dirtiest(process, time.wall)?;
            let (cleaning, since_ms) = (Cleaning::default(), time.wall);
            Some(ActiveCompaction {
                key,
                cleaning,
                since_ms,
                deletions: None,
                is_changed: false,
                rests_until: 0,
            })
        });
        let Some(mut under) = under else { return };
        if under.rests_until > self.now {
            process.cleaning = Some(under);
            return;
        }
        if !disk.is_on() {
            return self.failed(node, "the power failed at the start of a compaction");
        }
        let key = under.key;
        let Some(partition) = process.partitions.get(&key) else { return };
        let is_sound = partition.is_sound();
        // A compaction sees only the tombstones that exist when it starts.
        let deletions = under.deletions.take();
        let deletions = deletions.unwrap_or_else(|| self.rules.compaction_begins(partition, under.since_ms));
        let before: Vec<(i64, u32)> = partition.log().segments().collect();
        let mut compactor = std::mem::replace(&mut process.compactor, ottla_log::Compactor::new(0, 0.9, 0));
        let has_lease = time.monotonic < process.lifecycle.shared.lease_until_ms.get();
        let mut held = CompactedReplica { process, key, wall_ms: time.wall, has_lease };
        let turn = under.cleaning.step(&mut held, &mut compactor, &mut |_| !is_ended);
        process.compactor = compactor;
        let done = process.dir.check().and_then(|()| {
            turn.map_err(|error| error.to_string()).or_else(|why| {
                // A read failed, so the log is unchanged.
                let reason = self.nodes[node].has_reason_to_stop() || !is_sound;
                assert!(reason, "invariant 40 broken: node {} cannot compact -{}: {why}", node + 1, key.1);
                Ok(CleaningStep::Stopped)
            })
        });
        under.rests_until =
            self.now + self.nodes[node].sync_ms * (self.nodes[node].disk.syncs() - syncs) as i64;
        let turn = match done {
            Ok(turn) => turn,
            Err(error) => return self.failed(node, &error.to_string()),
        };
        if !self.nodes[node].has_power() {
            return self.failed(node, "the power failed during a compaction");
        }
        let Some(process) = &mut self.nodes[node].process else { return };
        let partition = process.partitions.get(&key);
        under.is_changed |= partition.is_some_and(|it| !it.log().segments().eq(before.iter().copied()));
        // Intermediate states are covered by the periodic audit.
        if let Some(partition) =
            partition.filter(|_| under.is_changed && !matches!(turn, CleaningStep::GoesOn))
        {
            self.rules.compacted(node, partition, &deletions, under.since_ms);
        }
        under.deletions = Some(deletions);
        match turn {
            CleaningStep::GoesOn => process.cleaning = Some(under),
            CleaningStep::Done(done) => {
                let (from, to) = done.dirty;
                let (kept, read) = (done.counts.records_kept, done.counts.records_read);
                self.note(format_args!(
                    "{} has compacted -{} from {from} to {to}: {kept} of {read} records stay",
                    node + 1,
                    key.1
                ));
            }
            CleaningStep::Stopped => {}
        }
        self.tell(node, key);
    }
}

/// Returns the partition with the highest dirty ratio among those due for compaction.
fn dirtiest(process: &mut Process, wall_ms: i64) -> Option<Key> {
    let mut chosen: Option<(f64, Key)> = None;
    for (key, partition) in &mut process.partitions {
        let is_coordinators = [OFFSETS, STATES].contains(&&*partition.topic);
        let backlog = partition.replica.backlog(is_coordinators.then_some(COORDINATORS_BYTES), wall_ms);
        // A disk failure is detected by the next operation.
        let Some(backlog) = backlog.ok().flatten().filter(|backlog| backlog.is_due) else { continue };
        let ratio = backlog.dirtiness.ratio();
        if chosen.is_none_or(|(most, _)| ratio > most) {
            chosen = Some((ratio, *key));
        }
    }
    chosen.map(|(_, key)| key)
}
