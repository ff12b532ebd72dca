//! Backup, restore and mirror: the production `Tracker`, `Importer` and decisions of a mirror, between a model of a source and
//! production replicas.
//!
//! | Module | Contents |
//! |---|---|
//! | `plan` | the parameters drawn from a seed |
//! | `source`, `workload` | the model of the source: its logs and cleaner, its clients and coordinators |
//! | `copier` | the fetches and surveys that feed the tracker |
//! | `importers` | the importers, and their requests to the destination |
//! | `controller`, `brokers` | the destination |
//! | `mirror` | the mirror's agent: its follower, its records and the plan of its release |
//! | `failback`, `clusters` | the source as a second cluster, and the requests of a failback to the two |
//! | `points`, `released` | the invariants of a point, and of the released topics |

mod brokers;
mod clusters;
mod controller;
mod copier;
mod failback;
mod importers;
mod mirror;
pub mod plan;
mod points;
mod released;
mod source;
mod workload;

use std::collections::BTreeMap;
use std::rc::Rc;

use ottla_import::{EPOCH_JUMP, Point};

use crate::queue::Queue;
use crate::random::Random;
use crate::trace::Trace;
use brokers::{Node, Replication};
use controller::Controller;
use copier::Copier;
use importers::{Importers, Message};
use mirror::Journal;
use plan::{Fault, Plan};
use source::{ACCOUNTS, Batch, STAGED, Source, TABLE};
use workload::{Client, Transaction};

/// The time of every record, and of the wall clocks at the start.
const WALL_MS: i64 = 1_700_000_000_000;
/// Simulated time in which each goal must be reached after the faults have ended.
const RECOVERY_MS: i64 = 20_000;
/// The time for which faults are injected again during the release.
const RELEASE_FAULTS_MS: i64 = 1_500;

enum Event {
    Client(usize),
    /// The copier's fetch from a log of the source.
    Fetch(usize),
    Survey,
    Import(Message),
    Tick(usize),
    Replication(Replication),
    Restart(usize),
    Fault,
}

pub struct World {
    pub now: i64,
    pub trace: Trace,
    plan: Plan,
    random: Random,
    queue: Queue<Event>,
    scheduled: u64,
    /// The end of the faults at the source, and of all others.
    faults_until: (i64, i64),
    source: Source,
    clients: Vec<Client>,
    /// Whether the clients begin new transactions.
    is_loaded: bool,
    transactions: Vec<Transaction>,
    last_producer_id: i64,
    copier: Copier,
    /// The batches that copiers have fetched from each log, by base offset. A backup has them in its store.
    copy: Vec<BTreeMap<i64, Rc<Batch>>>,
    /// Every point that a tracker has found.
    points: Vec<Point>,
    /// Those that are recorded durably.
    recorded: Vec<Point>,
    /// The point of the restore or failover, once that is decided.
    chosen: Option<Point>,
    journal: Journal,
    /// The time until which the compacted topic of the source is offline.
    offline_until: i64,
    importers: Importers,
    controller: Controller,
    nodes: Vec<Node>,
}

impl World {
    pub fn new(seed: u64, keep: usize, reduce: impl FnOnce(&mut Plan)) -> World {
        let mut plan = Plan::of_seed(seed);
        reduce(&mut plan);
        World::of_plan(seed, keep, plan)
    }

    fn of_plan(seed: u64, keep: usize, plan: Plan) -> World {
        World {
            now: 0,
            trace: Trace::new(keep),
            random: Random::new(seed).fork(),
            queue: Queue::new(),
            scheduled: 0,
            faults_until: (plan.fault_phase_ms, plan.fault_phase_ms),
            source: Source::new(),
            clients: Vec::new(),
            is_loaded: true,
            transactions: Vec::new(),
            last_producer_id: -701,
            copier: Copier::default(),
            copy: Vec::new(),
            points: Vec::new(),
            recorded: Vec::new(),
            chosen: None,
            journal: Journal::default(),
            offline_until: 0,
            importers: Importers::default(),
            controller: Controller::new(seed),
            nodes: Vec::new(),
            plan,
        }
    }

    pub fn acknowledged(&self) -> u64 {
        self.transactions.iter().filter(|it| it.committed_at.is_some()).count() as u64
    }

    /// Copies with faults, and then releases the destination at one of the points.
    pub fn live(&mut self) {
        self.trace.note(0, format_args!("{:?}", self.plan));
        self.start_clients();
        if self.plan.is_mirror {
            self.start_destination();
        }
        self.restart_copier(false);
        self.after(0, Event::Survey);
        self.after(100, Event::Fault);
        self.run_until(self.plan.fault_phase_ms);
        if self.plan.promises_points() {
            let before = self.recorded.len();
            self.run_to("no points are found under load", |world| world.recorded.len() >= before + 2);
        }
        if self.plan.is_mirror && !self.plan.is_promoted {
            self.release_mirror();
        }
        self.is_loaded = false;
        self.run_to("no point has all records of an idle source", World::has_complete_point);
        self.copier.is_stopped = true;
        if self.chosen.is_none() && self.plan.is_mirror {
            self.release_mirror();
        } else if self.chosen.is_none() {
            let at = self.random.index(self.recorded.len());
            self.release_at(self.recorded[at].clone());
        }
        self.run_to("the topics are not released", |world| world.importers.is_released);
        self.faults_until.1 = self.now;
        self.use_released_topics();
        if self.plan.is_mirror && self.plan.fails_back {
            self.fail_back();
        }
    }

    fn has_complete_point(&self) -> bool {
        let Some(point) = self.recorded.last() else { return false };
        let mut logs = self.source.logs.iter().filter(|log| !log.is_internal());
        self.clients.iter().all(Client::is_idle)
            && logs.all(|log| {
                point.partition(&log.id.topic, log.id.index).is_some_and(|it| it.end_offset == log.end())
            })
    }

    /// Decides on a restore or a failover.
    fn release_at(&mut self, point: Point) {
        self.trace.note(self.now, format_args!("the release begins at {point:?}"));
        self.faults_until.1 = self.now + RELEASE_FAULTS_MS.min(self.plan.fault_phase_ms);
        self.chosen = Some(point);
        if self.plan.is_mirror {
            self.miss_release();
            self.drive_importer(self.importers.current);
        } else {
            self.start_destination();
            self.restart_importer(false);
        }
    }

    /// Runs until the goal is reached, which must happen soon after the faults end.
    fn run_to(&mut self, failure: &str, is_reached: impl Fn(&World) -> bool) {
        let deadline = self.now.max(self.faults_until.1) + RECOVERY_MS;
        while !is_reached(self) {
            assert!(
                self.now < deadline,
                "invariant 10 broken: {failure}: the tracker reports {:?}, and the importer {:?}",
                self.copier.tracker.obstacle(),
                self.importers.obstacle()
            );
            self.run_until(self.now + 50);
        }
    }

    fn after(&mut self, ms: i64, event: Event) {
        self.scheduled += 1;
        self.queue.push(self.now + ms, self.scheduled, event);
    }

    /// Returns true with this chance in a thousand, while the plan injects such faults.
    fn happens(&mut self, fault: Fault, per_mille: u64) -> bool {
        let until = if fault.is_at_source() { self.faults_until.0 } else { self.faults_until.1 };
        self.now < until && self.plan.faults.contains(&fault) && self.random.chance(per_mille)
    }

    fn shuffle<T>(&mut self, items: &mut [T]) {
        (1..items.len()).for_each(|at| items.swap(at, self.random.index(at + 1)));
    }

    fn run_until(&mut self, until: i64) {
        while let Some((at, event)) = self.queue.pop(until) {
            self.now = at;
            match event {
                Event::Client(client) => self.step_client(client),
                Event::Fetch(log) => self.fetch(log),
                Event::Survey => self.step_survey(),
                Event::Import(message) => self.deliver(message),
                Event::Tick(node) => self.tick(node),
                Event::Replication(message) => self.replicate(message),
                Event::Restart(node) => self.start_broker(node),
                Event::Fault => {
                    self.inject();
                    let delay = self.random.between(1, 100);
                    self.after(delay, Event::Fault);
                }
            }
        }
        self.now = until;
    }

    fn inject(&mut self) {
        let at = self.random.index(self.source.logs.len());
        if self.happens(Fault::Compact, 300) {
            for log in self.source.logs.iter_mut().filter(|log| log.is_compacted()) {
                if self.random.chance(500) {
                    let limit = log.end() - self.random.between(0, 10);
                    self.trace.note(self.now, format_args!("{} is compacted before {limit}", log.id));
                    log.compact(limit, self.random.chance(200));
                }
            }
        }
        if self.happens(Fault::Delete, 200) && !self.source.logs[at].is_compacted() {
            let log = &mut self.source.logs[at];
            // The last stable offset of Kafka passes an open transaction whose records are deleted.
            let limit = if self.plan.is_hidden { log.last_stable_offset() } else { log.end() };
            log.start = self.random.between(log.start, 2 * limit - log.start).min(limit);
            self.trace.note(self.now, format_args!("{} starts at {}", log.id, log.start));
        }
        if self.happens(Fault::Elect, 500) {
            let log = &mut self.source.logs[at];
            // The source may itself have been released.
            let release = if log.last_stable_offset() == log.end() { 2 * EPOCH_JUMP } else { 1 };
            log.leader_epoch += [1, 1, 15, 16, 300, release][self.random.index(6)];
            self.trace.note(self.now, format_args!("{} has leader epoch {}", log.id, log.leader_epoch));
        }
        if self.happens(Fault::Grow, 30) {
            self.source.add_partition([ACCOUNTS, STAGED][self.random.index(2)]);
        }
        if self.happens(Fault::Lag, 150) {
            self.copier.stalled_until.insert(at, self.now + self.random.between(50, 600));
        }
        if !self.recorded.is_empty() && self.happens(Fault::Offline, 25) {
            self.offline_until = self.now + self.random.between(50, 900);
            self.trace.note(self.now, format_args!("{TABLE} is offline until {}", self.offline_until));
            self.copier.drop_surveys();
        }
        for (fault, is_stale) in [(Fault::KillCopier, false), (Fault::StaleCopier, true)] {
            if self.happens(fault, 40) {
                self.restart_copier(is_stale);
            }
        }
        if !self.nodes.is_empty() {
            self.inject_at_destination();
        }
    }
}
