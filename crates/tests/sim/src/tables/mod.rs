//! An Iceberg table: the production `Progress`, `Ledger` and `Tenure`, over models of a topic, the state topic and the store.
//!
//! Each millisecond, one part takes a step. Deposed writers go on for as long as they can, and their appends and deletions arrive late.

mod topic;
mod writer;

use std::collections::{BTreeMap, BTreeSet};

use ottla_tables::{Ledger, PartitionCut, TableState};

use crate::random::Random;
use crate::trace::Trace;
use topic::Topic;
use writer::Writer;

const TABLE: &str = "orders";
const RECOVERY_MS: i64 = 20_000;

/// A kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    Kill,
    /// Another writer starts beside the running ones.
    Depose,
    /// A write to the store fails, perhaps after it has happened.
    StoreFailure,
    /// A writer gives up an append that is still on its way.
    Timeout,
    /// A writer gets a point that is older than its last.
    OldPoint,
}

#[derive(Debug, Clone)]
pub struct Plan {
    partitions: usize,
    transactional_producers: usize,
    pub faults: Vec<Fault>,
    pub fault_phase_ms: i64,
}

impl Plan {
    pub fn of_seed(seed: u64) -> Plan {
        let mut random = Random::new(seed);
        let faults = [Fault::Kill, Fault::Depose, Fault::StoreFailure, Fault::Timeout, Fault::OldPoint];
        Plan {
            partitions: 1 + random.index(3),
            transactional_producers: random.index(4),
            faults: faults.into_iter().filter(|_| random.chance(750)).collect(),
            fault_phase_ms: 3_000,
        }
    }
}

/// A partition and an offset.
type Place = (usize, i64);

#[derive(Debug, Clone, Default)]
struct File {
    /// Of a data file.
    rows: Vec<Place>,
    /// Of a metadata file: its data files, and the offset of the row of each partition and key in a table of upserts.
    data_files: Vec<String>,
    latest: BTreeMap<(usize, u8), i64>,
}

/// A conditional append on its way to the state topic.
struct Append {
    writer: u64,
    end: i64,
    state: TableState,
}

pub struct World {
    pub now: i64,
    pub trace: Trace,
    plan: Plan,
    random: Random,
    topic: Topic,
    points: Vec<Vec<PartitionCut>>,
    /// The state topic's keys and values.
    states: Vec<(&'static str, Vec<u8>)>,
    committed: TableState,
    appends: Vec<Append>,
    store: BTreeMap<String, File>,
    /// The files that writers have decided to delete.
    deletions: Vec<String>,
    writers: BTreeMap<u64, Writer>,
    next_id: u64,
}

impl World {
    pub fn new(seed: u64, keep: usize, reduce: impl FnOnce(&mut Plan)) -> World {
        let mut plan = Plan::of_seed(seed);
        reduce(&mut plan);
        let mut trace = Trace::new(keep);
        trace.note(0, format_args!("{plan:?}"));
        World {
            now: 0,
            random: Random::new(seed).fork(),
            topic: Topic::new(plan.partitions, plan.transactional_producers),
            points: Vec::new(),
            states: Vec::new(),
            committed: TableState::default(),
            appends: Vec::new(),
            store: BTreeMap::new(),
            deletions: Vec::new(),
            writers: BTreeMap::new(),
            next_id: 0,
            trace,
            plan,
        }
    }

    /// Returns the number of commits.
    pub fn acknowledged(&self) -> u64 {
        self.states.iter().filter(|(key, _)| *key == TABLE).count() as u64
    }

    /// Injects faults, and then checks that the table gets every record.
    pub fn live(&mut self) {
        while self.now < self.plan.fault_phase_ms || !self.topic.is_covered_by(&self.committed.cut) {
            assert!(
                self.now < self.plan.fault_phase_ms + RECOVERY_MS,
                "invariant 10 broken: the table stays at {:?}",
                self.committed.cut
            );
            self.now += 1;
            self.step();
        }
    }

    fn meets(&mut self, fault: Fault, per_mille: u64) -> bool {
        self.now < self.plan.fault_phase_ms
            && self.plan.faults.contains(&fault)
            && self.random.chance(per_mille)
    }

    fn step(&mut self) {
        if self.writers.is_empty() || (self.writers.len() < 3 && self.meets(Fault::Depose, 10)) {
            self.next_id += 1;
            self.writers.insert(self.next_id, Writer::new(self.ledger()));
        }
        match self.random.below(20) {
            0..3 => self.topic.step(&mut self.random, self.now < self.plan.fault_phase_ms),
            3 => self.points.push(self.topic.point()),
            4..6 if !self.appends.is_empty() => self.append(),
            6 if !self.deletions.is_empty() => {
                self.store.remove(&self.deletions.swap_remove(self.random.index(self.deletions.len())));
                self.check_files();
            }
            7 if self.random.chance(200) => self.states.push(("another", TableState::default().encode())),
            8 => self.topic.apply_retention(&self.committed.cut),
            _ => {
                let id = *self
                    .writers
                    .keys()
                    .nth(self.random.index(self.writers.len()))
                    .expect("SIM: there is a writer");
                let mut writer = self.writers.remove(&id).expect("SIM: it was just found");
                if !self.meets(Fault::Kill, 3) && self.step_writer(id, &mut writer).is_some() {
                    self.writers.insert(id, writer);
                }
            }
        }
    }

    fn catch_up(&self, ledger: &mut Ledger) {
        for (offset, (key, value)) in self.states.iter().enumerate().skip(ledger.end() as usize) {
            ledger.apply(offset as i64, key, Some(value));
        }
    }

    fn ledger(&self) -> Ledger {
        let mut ledger = Ledger::default();
        self.catch_up(&mut ledger);
        ledger
    }

    fn append(&mut self) {
        let Append { writer, end, state } = self.appends.swap_remove(self.random.index(self.appends.len()));
        let is_accepted = end == self.states.len() as i64;
        self.trace
            .note(self.now, format_args!("writer {writer} appends {:?} at {end}: {is_accepted}", state.cut));
        self.writers.entry(writer).and_modify(|writer| writer.was_accepted = Some(is_accepted));
        if is_accepted {
            self.states.push((TABLE, state.encode()));
            let before = std::mem::replace(&mut self.committed, state);
            let goes_back = before
                .cut
                .iter()
                .zip(&self.committed.cut)
                .any(|(old, new)| new.resume_offset() < old.resume_offset());
            assert!(
                !goes_back,
                "invariant 85 broken: the table goes back from {:?} to {:?}",
                before.cut, self.committed.cut
            );
            self.check_files();
            self.check_rows();
        }
    }

    fn metadata(&self) -> Option<&File> {
        let name = &self.committed.table.as_ref()?.metadata;
        Some(
            self.store
                .get(name)
                .unwrap_or_else(|| panic!("invariant 86 broken: the table's metadata {name} is deleted")),
        )
    }

    fn check_files(&self) {
        for name in self.metadata().iter().flat_map(|metadata| &metadata.data_files) {
            assert!(self.store.contains_key(name), "invariant 86 broken: the table's file {name} is deleted");
        }
    }

    fn check_rows(&self) {
        let Some(metadata) = self.metadata() else { return };
        let mut rows: Vec<Place> =
            metadata.data_files.iter().flat_map(|name| &self.store[name].rows).copied().collect();
        rows.sort_unstable();
        let expected = self.topic.records_in(&self.committed.cut);
        assert!(rows == expected, "invariant 85 broken: the rows are {rows:?}, but the cut has {expected:?}");
        assert!(
            metadata.latest == self.topic.latest(&expected),
            "invariant 85 broken: a key has another row than its last record"
        );
        self.topic.check_transactions(&BTreeSet::from_iter(rows));
    }
}
