//! Runs seeds and the regression corpus, and minimizes failing cases.
//!
//! A run first injects faults, checking safety at every step. It then heals the cluster and checks liveness.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind, set_hook};
use std::sync::Once;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::case::{Case, Kind};
use crate::cluster::world::World as Cluster;
use crate::trace::Trace;
use crate::world::World;

/// Simulated time in which a healed cluster must have a leader that commits (invariant 10).
const RECOVERY_MS: i64 = 30_000;
/// Simulated time in which all nodes must catch up after that.
const CATCH_UP_MS: i64 = 20_000;

/// Simulated time in which a healed cluster must accept every client's writes again.
const SERVE_MS: i64 = 45_000;
/// Simulated time in which all replicas must be in sync after that.
const WHOLE_MS: i64 = 45_000;
/// Simulated time in which share groups must finish all records. It is long because members repeatedly let
/// locks expire.
const THROUGH_MS: i64 = 150_000;

/// The result of one run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunResult {
    /// The case that was run.
    pub case: Case,
    /// The failure message, if the run failed.
    pub failure: Option<String>,
    /// Simulated milliseconds.
    pub simulated_ms: i64,
    /// Lines of the trace.
    pub events: u64,
    /// Hash of the trace.
    pub digest: u64,
    /// Proposals that were acknowledged.
    pub acknowledged: u64,
    /// The last lines of the trace, if requested.
    pub tail: Vec<String>,
}

thread_local! {
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Captures panic messages instead of printing them, because a panic is how a run fails.
fn listen_to_panics() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        set_hook(Box::new(|panic| {
            let payload = panic.payload();
            let text = payload.downcast_ref::<String>().cloned();
            let text = text.or_else(|| payload.downcast_ref::<&str>().map(|text| (*text).to_owned()));
            let place = panic.location().map(|at| format!(" ({}:{})", at.file(), at.line()));
            let text = text.unwrap_or_default() + &place.unwrap_or_default();
            PANIC.with(|last| *last.borrow_mut() = Some(text));
        }));
    });
}

/// Runs a seed, keeping this many lines of its trace.
pub fn case(case: &Case, keep: usize) -> RunResult {
    listen_to_panics();
    let reduction = &case.reduction;
    match case.kind {
        Kind::Quorum => {
            let mut world = World::new(case.seed, keep, |plan| reduction.quorum(plan));
            let failure = catch_failure(|| live(&mut world));
            let acknowledged = world.invariants.acknowledged();
            let result = result(case, failure, world.now, &world.trace, acknowledged);
            forget_if_broken(&result, world);
            result
        }
        Kind::Registry => {
            let mut world = crate::registry::World::new(case.seed, keep, |plan| reduction.registry(plan));
            let failure = catch_failure(|| world.live());
            let result = result(case, failure, world.now, &world.trace, world.acknowledged());
            forget_if_broken(&result, world);
            result
        }
        Kind::Tables => {
            let mut world = crate::tables::World::new(case.seed, keep, |plan| reduction.tables(plan));
            let failure = catch_failure(|| world.live());
            result(case, failure, world.now, &world.trace, world.acknowledged())
        }
        Kind::Recovery => {
            let mut world = crate::recovery::World::new(case.seed, keep, |plan| reduction.recovery(plan));
            let failure = catch_failure(|| world.live());
            let result = result(case, failure, world.now, &world.trace, world.acknowledged());
            forget_if_broken(&result, world);
            result
        }
        _ => {
            let mut world = Cluster::new(case.seed, case.kind, keep, |plan| reduction.cluster(plan));
            let failure = catch_failure(|| live_cluster(&mut world));
            let result = result(case, failure, world.now(), world.trace(), world.acknowledgements());
            forget_if_broken(&result, world);
            result
        }
    }
}

/// Runs `live` and returns its panic message, if any.
fn catch_failure(live: impl FnOnce()) -> Option<String> {
    catch_unwind(AssertUnwindSafe(live)).err().map(|_| {
        let text = PANIC.with(|last| last.borrow_mut().take());
        text.unwrap_or_else(|| "panic without a message".to_owned())
    })
}

fn result(
    case: &Case,
    failure: Option<String>,
    simulated_ms: i64,
    trace: &Trace,
    acknowledged: u64,
) -> RunResult {
    let (events, digest, tail) = (trace.events(), trace.digest(), trace.tail());
    RunResult { case: case.clone(), failure, simulated_ms, events, digest, acknowledged, tail }
}

/// Leaks the world of a failed run, because destructors cannot be trusted after an interrupted step.
fn forget_if_broken<W>(result: &RunResult, world: W) {
    if result.failure.is_some() {
        std::mem::forget(world);
    }
}

fn live_cluster(world: &mut Cluster) {
    world.run_fault_phase();
    world.heal();
    let (healed, before) = (world.now(), world.acknowledged_to_clients());
    while world.acknowledged_to_clients().iter().zip(&before).any(|(now, before)| *now < before + 2) {
        let alive = world.now() - healed < SERVE_MS;
        assert!(
            alive,
            "invariant 10 broken: clients cannot write after the faults ended: {}",
            world.summary()
        );
        world.close_gaps_if_store_is_full(healed);
        world.run_until(world.now() + 250);
    }
    let before = (world.commits_of_groups(), world.commits_of_workers());
    let go_on = |world: &Cluster| {
        let (groups, workers) = (world.commits_of_groups(), world.commits_of_workers());
        groups.iter().zip(&before.0).all(|(now, before)| *now >= before + 2)
            && workers.iter().zip(&before.1).all(|(now, before)| *now >= before + 2)
    };
    while !(world.groups_are_whole() && go_on(world)) {
        let alive = world.now() - healed < SERVE_MS;
        assert!(
            alive,
            "invariant 35 broken: groups and workers did not stabilize after the faults ended: {}",
            world.summary()
        );
        world.run_until(world.now() + 250);
    }
    world.rest();
    let served = world.now();
    while !world.is_whole() {
        let alive = world.now() - served < WHOLE_MS;
        assert!(alive, "invariant 10 broken: not all replicas are in sync: {}", world.summary());
        world.close_gaps_if_store_is_full(healed);
        world.run_until(world.now() + 250);
    }
    while !world.transactions_are_over() {
        let alive = world.now() - served < WHOLE_MS;
        assert!(alive, "invariant 29 broken: a transaction did not complete: {}", world.summary());
        world.run_until(world.now() + 250);
    }
    while !world.shares_are_over() {
        let alive = world.now() - served < THROUGH_MS;
        assert!(alive, "invariant 37 broken: some records were never delivered: {}", world.summary());
        world.run_until(world.now() + 250);
    }
    world.audit(true);
    world.settle_tier();
}

fn live(world: &mut World) {
    world.run_until(world.plan.fault_phase_ms);
    world.heal();
    let (healed, before) = (world.now, world.invariants.acknowledged());
    while world.invariants.acknowledged() == before {
        let alive = world.now - healed < RECOVERY_MS;
        assert!(alive, "invariant 10 broken: nothing commits after the faults ended: {}", world.summary());
        world.run_until(world.now + 250);
        if let Some(leader) = world.leader() {
            world.propose_at(leader);
        }
    }
    let recovered = world.now;
    while !agreed(world) {
        let alive = world.now - recovered < CATCH_UP_MS;
        assert!(alive, "invariant 11 broken: not all nodes caught up: {}", world.summary());
        world.run_until(world.now + 250);
    }
}

/// Returns true if every node is up and has caught up. Panics if their states differ.
fn agreed(world: &mut World) -> bool {
    let (end, state) = (world.invariants.committed_end(), world.invariants.final_state());
    let mut all = true;
    for host in &mut world.hosts {
        let Some(replica) = &mut host.replica else { return false };
        let machine = replica.listener();
        if machine.applied.0 < end {
            all = false;
        } else {
            assert_eq!(machine.state(), state, "invariant 11 broken: two states at offset {end}");
        }
    }
    all
}

/// The totals of a range of seeds.
#[derive(Debug, Default)]
pub struct Summary {
    /// Seeds that were run.
    pub seeds: u64,
    /// Simulated milliseconds of all of them.
    pub simulated_ms: i64,
    /// Lines of all traces.
    pub events: u64,
    /// Proposals acknowledged.
    pub acknowledged: u64,
    /// Elapsed real time.
    pub took: Duration,
    /// The failed runs, sorted by seed.
    pub failed: Vec<RunResult>,
}

/// The options for running a range of seeds.
#[derive(Debug, Clone)]
pub struct RunOptions {
    /// The simulations to run for each seed.
    pub kinds: Vec<Kind>,
    /// The first seed.
    pub first: u64,
    /// The maximum number of seeds.
    pub seeds: u64,
    /// The time limit.
    pub time: Option<Duration>,
    /// Whether to run each seed twice and compare the traces.
    pub twice: bool,
    /// The number of seeds to run in parallel.
    pub threads: usize,
    /// The bug to inject.
    pub mutant: Option<&'static str>,
}

/// Runs seeds from the first one on, until one fails.
pub fn seeds(options: RunOptions) -> Summary {
    let start = Instant::now();
    let (next, stop) = (AtomicU64::new(0), AtomicU64::new(u64::MAX));
    let summary = Mutex::new(Summary::default());
    let work = || {
        crate::mutants::choose(options.mutant);
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            let late = options.time.is_some_and(|time| start.elapsed() >= time);
            // Seeds below a failed one still finish, so the first reported failure is deterministic.
            if late || number >= options.seeds || number >= stop.load(Ordering::Relaxed) {
                return;
            }
            for kind in &options.kinds {
                let case = Case::new(*kind, options.first + number);
                let result = once_or_twice(&case, options.twice);
                let mut summary = summary.lock();
                summary.simulated_ms += result.simulated_ms;
                summary.events += result.events;
                summary.acknowledged += result.acknowledged;
                if result.failure.is_some() {
                    stop.fetch_min(number, Ordering::Relaxed);
                    summary.failed.push(result);
                }
            }
            summary.lock().seeds += 1;
        }
    };
    std::thread::scope(|scope| {
        (0..options.threads.max(1)).for_each(|_| drop(scope.spawn(work)));
    });
    let mut summary = summary.into_inner();
    summary.took = start.elapsed();
    summary.failed.sort_by_key(|result| (result.case.seed, result.case.kind));
    summary
}

fn once_or_twice(of: &Case, twice: bool) -> RunResult {
    let mut result = case(of, 0);
    if twice && result.failure.is_none() {
        let again = case(of, 0);
        if again != result {
            let digests = (result.digest, again.digest);
            result.failure = Some(format!("invariant 44 broken: two traces {digests:x?}"));
        }
    }
    result
}

/// Returns the regression corpus: seeds that have found a bug. They run before all others.
pub fn corpus() -> Vec<Case> {
    let lines = include_str!("../corpus.txt").lines();
    let lines = lines.map(|line| line.split('#').next().unwrap_or_default().trim());
    lines
        .filter(|line| !line.is_empty())
        .map(|line| Case::parse(line).expect("SIM: a line of the corpus"))
        .collect()
}

/// Runs the cases in parallel and returns the first that fails.
pub fn run_cases(cases: &[Case], mutant: Option<&'static str>, threads: usize) -> Option<RunResult> {
    let (next, failed) = (AtomicUsize::new(0), Mutex::new(Vec::new()));
    let work = || {
        crate::mutants::choose(mutant);
        while let Some(of) = cases.get(next.fetch_add(1, Ordering::Relaxed)) {
            let result = case(of, 0);
            if result.failure.is_some() {
                failed.lock().push(result);
            }
        }
    };
    std::thread::scope(|scope| {
        (0..threads.max(1)).for_each(|_| drop(scope.spawn(work)));
    });
    let failed = failed.into_inner();
    cases.iter().find_map(|of| failed.iter().find(|result| result.case == *of)).cloned()
}

/// Shrinks a failing case to fewer fault types, a shorter run and fewer participants, keeping the same broken
/// invariant.
pub fn minimise(failed: &RunResult) -> RunResult {
    let rule = |result: &RunResult| {
        result.failure.as_deref().map(|text| text.split(':').next().unwrap_or_default().to_owned())
    };
    let mut best = failed.clone();
    loop {
        let smaller = best.case.smaller().into_iter().map(|smaller| case(&smaller, 0));
        match smaller.into_iter().find(|result| rule(result) == rule(failed)) {
            Some(result) => best = result,
            None => return best,
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::ValueEnum as _;

    use super::*;

    #[test]
    fn regression_corpus_passes() {
        for of in corpus() {
            let result = case(&of, 0);
            assert_eq!(result.failure, None, "{of}");
            assert!(result.acknowledged > 0, "{of} did nothing");
        }
    }

    #[test]
    fn the_same_seed_gives_the_same_run() {
        let kinds = Kind::value_variants().to_vec();
        let options =
            RunOptions { kinds, first: 0, seeds: 1, time: None, twice: true, threads: 1, mutant: None };
        let summary = seeds(options);
        assert_eq!((summary.seeds, summary.failed), (1, Vec::new()));
        let digest = |seed| case(&Case::new(Kind::Cluster, seed), 0).digest;
        assert_ne!(digest(1), digest(2));
    }
}
