//! A broker's search for damage, and its repairs. They run in steps as in the broker, so that any event can occur between two.

use ottla_log::{Error, PartitionDir, SegmentCheck};
use ottla_protocol::ErrorCode;
use ottla_replica::{RepairStep, Repairing};

use super::lifecycle::REQUEST_TIMEOUT_MS;
use super::partition::BACKOFF_MS;
use super::plan::FaultKind;
use super::rpc::{Fetched, Key, NodeRequest, NodeResponse, Party, Purpose};
use super::rules::hold;
use super::world::World;

/// The most steps of a repair in one tick.
const STEPS: usize = 6;

/// The repair of one replica.
#[derive(Debug, Default)]
pub struct Repair {
    running: Option<Repairing>,
    /// The id, the send time and the destination of the request in flight.
    in_flight: Option<(u64, i64, i32)>,
    rests_until: i64,
}

impl World {
    /// Checks the suspects, scrubs now and then, and advances the repairs.
    pub(super) fn tick_repairs(&mut self, node: usize) {
        let Some(process) = &self.nodes[node].process else { return };
        let mut suspects = std::mem::take(&mut *process.suspects.lock());
        suspects.dedup();
        // A repair flushes the log.
        if !self.plan.has_damaged_files() || self.is_fsync_stalled(node) {
            return;
        }
        let mut checks: Vec<(Key, SegmentCheck)> = Vec::new();
        for it in suspects {
            let key = self.rules.topic(&it.partition.topic).map(|id| (id, it.partition.partition));
            let partition = key.and_then(|key| process.partitions.get(&key));
            checks.extend(key.zip(partition.and_then(|partition| partition.log().begin_check_of(&it))));
        }
        let keys: Vec<Key> = process.partitions.keys().copied().collect();
        for partition in process.partitions.values() {
            // Damage may stay hidden for long, but not after the faults have ended.
            let is_awaited = !partition.is_sound() && !self.injecting_faults;
            if self.random.chance(if is_awaited { 1_000 } else { 30 }) {
                let log = partition.log();
                let base = log.segments().nth(self.random.index(log.segments().len()));
                checks.extend(base.map(|(base, _)| (partition.key, log.begin_check(base))));
            }
        }
        checks.into_iter().for_each(|(key, check)| self.check_segment(node, key, check));
        keys.into_iter().for_each(|key| self.go_on_repairing(node, key));
        self.note_repaired_segment(node);
    }

    fn check_segment(&mut self, node: usize, key: Key, mut check: SegmentCheck) {
        let Some(partition) = self.nodes[node].partition(key) else { return };
        while check.step().is_ok_and(|has_more| has_more) {}
        let checked = check.result();
        let Some(problem) = checked.problem.as_ref().filter(|_| !checked.was_damaged) else { return };
        let is_explained = !partition.is_sound() || self.plan.faults.contains(&FaultKind::LostStateFile);
        hold!(81, is_explained, "node {} finds damage that no fault has caused: {problem}", node + 1);
        self.note(format_args!("{} finds damage: {problem}", node + 1));
        self.with(node, key, |partition, _| partition.replica.segment_checked(checked));
    }

    fn go_on_repairing(&mut self, node: usize, key: Key) {
        let (now, incarnation) = (self.now, self.nodes[node].incarnation);
        for _ in 0..STEPS {
            let Some(process) = &mut self.nodes[node].process else { return };
            let registered = process.image.topics.by_id(key.0).and_then(|topic| topic.partition(key.1));
            let (Some(registered), Some(partition)) = (registered, process.partitions.get_mut(&key)) else {
                return;
            };
            let (replicas, repair) = (registered.replicas.to_vec(), &partition.repair);
            if (repair.running.is_none() && !partition.replica.needs_repair()) || repair.rests_until > now {
                return;
            }
            match repair.in_flight {
                Some((number, since, _)) if now - since > REQUEST_TIMEOUT_MS => {
                    return self.handle_repair_response(node, key, number, NodeResponse::Refused);
                }
                Some(_) => return,
                None => {}
            }
            let step = self.with(node, key, |partition, host| {
                let running = partition.repair.running.get_or_insert_default();
                let step = partition.replica.next_repair_step(running, &replicas, host)?;
                if step == RepairStep::Work {
                    running.work()?;
                }
                Ok(step)
            });
            let Some(step) = step else { return };
            self.note(format_args!("{} repairs -{}: {step:?}", node + 1, key.1));
            let mut in_flight = None;
            if let Ok(RepairStep::Fetch { source, fetch }) = step {
                let (party, request) =
                    (Party::Node { index: node, incarnation }, NodeRequest::RepairFetch { key, fetch });
                in_flight = Some((
                    self.send(party, source as usize - 1, request, Purpose::Repair { key }),
                    now,
                    source,
                ));
            }
            let Some(partition) =
                self.nodes[node].process.as_mut().and_then(|it| it.partitions.get_mut(&key))
            else {
                return;
            };
            partition.repair.in_flight = in_flight;
            let is_stuck =
                matches!(&step, Ok(RepairStep::Wait { unavailable, .. }) if unavailable.is_empty());
            if is_stuck && partition.original.is_none() && partition.replica.leader().is_some() {
                let name = PartitionDir::current(&*partition.topic, key.1);
                if !self.injecting_faults && self.plan.faults.contains(&FaultKind::LostStateFile) {
                    return self.give_up_log(node, &name);
                }
                return;
            }
            match step {
                Ok(RepairStep::Work | RepairStep::Fetch { .. }) => {}
                Ok(RepairStep::Wait { .. } | RepairStep::Resign) => {
                    partition.repair.rests_until = now + BACKOFF_MS
                }
                Ok(RepairStep::Done) => partition.repair = Repair::default(),
                Err(error) => return self.repair_failed(node, &error),
            }
        }
    }

    /// A repair starts again if its file has changed. Any other error needs a disk fault.
    fn repair_failed(&mut self, node: usize, error: &Error) {
        if !matches!(error, Error::Corrupt { .. }) && !error.is_not_found() {
            self.failed(node, &error.to_string());
        }
    }

    /// Handles the response to a repair's fetch.
    pub(super) fn handle_repair_response(
        &mut self,
        node: usize,
        key: Key,
        number: u64,
        answer: NodeResponse,
    ) {
        let taken = self.with(node, key, |partition, _| {
            let Repair { running, in_flight, .. } = &mut partition.repair;
            let (.., source) = in_flight.take_if(|(awaited, ..)| *awaited == number)?;
            let fetched = match &answer {
                NodeResponse::Fetched(fetched) => {
                    fetched.as_ref().map(Fetched::borrowed).map_err(|error| *error)
                }
                _ => Err(ErrorCode::NetworkException),
            };
            Some(running.as_mut()?.fetched(source, fetched))
        });
        match taken.flatten() {
            Some(Ok(())) => self.go_on_repairing(node, key),
            Some(Err(error)) => self.repair_failed(node, &error),
            None => {}
        }
    }
}
