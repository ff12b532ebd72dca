//! Seeded simulation of one to five nodes with network and disk faults. Every invariant is checked
//! throughout, and the cluster must make progress once the faults stop.

#![allow(unreachable_pub)]

mod checks;
mod cluster;
mod disk;
mod workload;

use cluster::{Cluster, Setup};
use workload::Faults;

/// Injects faults, then heals the cluster. Checks safety throughout and liveness at the end.
fn survive(seed: u64, setup: Setup, faults: Faults) {
    let mut cluster = Cluster::new(seed, setup);
    workload::torment(&mut cluster, faults, 20_000);
    workload::heal_and_expect_progress(&mut cluster);
}

/// Starts a cluster without faults. Also returns its leader.
fn quiet_start(seed: u64, setup: Setup) -> (Cluster, usize) {
    let mut cluster = Cluster::new(seed, setup);
    workload::heal_and_expect_progress(&mut cluster);
    let leader = cluster.leader().expect("a leader after a quiet start");
    (cluster, leader)
}

/// A hash of everything that happened.
fn digest(seed: u64) -> u64 {
    let mut cluster = Cluster::new(seed, Setup::dynamic(3, 2));
    cluster.checks.start_trace();
    workload::torment(&mut cluster, Faults::all().with_voter_changes().with_snapshots(), 20_000);
    workload::heal_and_expect_progress(&mut cluster);
    cluster.checks.digest()
}

/// Returns `count` seeds, multiplied by `OTTLA_SIM_FACTOR` for long runs.
fn seeds(first: u64, count: u64) -> std::ops::Range<u64> {
    let factor = std::env::var("OTTLA_SIM_FACTOR").ok().and_then(|text| text.parse().ok()).unwrap_or(1);
    first..first + count * factor
}

fn nodes(seed: u64) -> usize {
    [1, 2, 3, 3, 5][(seed % 5) as usize]
}

#[test]
fn static_voters_survive_drops_partitions_and_crashes() {
    for seed in seeds(0, 80) {
        survive(seed, Setup::fixed(nodes(seed)), Faults::all());
    }
}

#[test]
fn dynamic_voters_survive_changes_of_the_set_as_well() {
    for seed in seeds(1_000_000, 80) {
        survive(seed, Setup::dynamic(nodes(seed).max(2), 2), Faults::all().with_voter_changes());
    }
}

#[test]
fn observers_follow() {
    for seed in seeds(2_000_000, 20) {
        survive(seed, Setup::fixed(3).with_observers(2), Faults::all());
    }
}

#[test]
fn snapshots_replace_lost_history() {
    for seed in seeds(3_000_000, 40) {
        survive(seed, Setup::fixed(3).with_observers(1), Faults::all().with_snapshots());
    }
}

#[test]
fn the_same_seed_gives_the_same_run() {
    assert_eq!(digest(7), digest(7));
    assert_ne!(digest(7), digest(8));
}

/// Invariant 9: a node that was cut off and comes back does not unseat a leader that has its majority.
#[test]
fn a_returning_node_disturbs_nobody() {
    for seed in seeds(4_000_000, 20) {
        let (mut cluster, leader) = quiet_start(seed, Setup::fixed(3));
        let epoch = cluster.epoch(leader);
        let outcast = (0..3).find(|node| *node != leader).expect("three nodes");
        cluster.isolate(outcast);
        cluster.run_for(10_000);
        assert_eq!(cluster.epoch(outcast), epoch, "seed {seed}: an outcast must not raise its epoch");
        cluster.heal();
        cluster.run_for(5_000);
        assert_eq!(cluster.leader(), Some(leader), "seed {seed}: the leader was disturbed");
        assert_eq!(cluster.epoch(leader), epoch, "seed {seed}: the epoch was raised");
    }
}

/// A leader that is asked to leave hands over within about one election timeout.
#[test]
fn a_leader_hands_over() {
    for seed in seeds(5_000_000, 20) {
        let (mut cluster, leader) = quiet_start(seed, Setup::fixed(3));
        cluster.resign(leader);
        cluster.run_for(1_500);
        let next = cluster.leader().expect("a successor");
        assert_ne!(next, leader, "seed {seed}");
    }
}

/// Invariant 47: a partitioned leader may not know yet that a newer leader has committed more.
#[test]
fn a_partitioned_leader_serves_no_read() {
    for seed in seeds(6_000_000, 20) {
        let (mut cluster, leader) = quiet_start(seed, Setup::fixed(3));
        let completed = cluster.checks.reads_completed;
        cluster.isolate(leader);
        cluster.read(leader);
        cluster.run_for(10_000);
        assert_eq!(cluster.checks.reads_completed, completed, "seed {seed}");
    }
}

/// Invariant 47 with leases, under maximum clock drift, false reports of a dead leader, and voter changes.
#[test]
fn reads_by_lease_are_linearizable_while_clocks_drift() {
    for seed in seeds(7_000_000, 40) {
        let setup = Setup::dynamic(nodes(seed).max(2), 1).with_leases(100);
        survive(seed, setup, Faults::all().with_voter_changes().with_slander());
    }
}

/// A leader serves reads locally exactly as long as it holds a lease from a majority.
#[test]
fn a_lease_avoids_the_round_trip_until_it_expires() {
    let (mut cluster, leader) = quiet_start(8_000_000, Setup::fixed(3).with_leases(0));
    cluster.read(leader);
    cluster.run_for(100);
    let mut completed = cluster.checks.reads_completed;
    cluster.isolate(leader);
    for _ in 0..3 {
        cluster.read(leader);
        completed += 1;
        assert_eq!(cluster.checks.reads_completed, completed, "at once, and without a word to anybody");
    }
    cluster.run_for(1_150);
    cluster.read(leader);
    assert_eq!(cluster.checks.reads_completed, completed, "by now another may lead");
}

/// The simulation detects each broken lease assumption: a lease longer than granted, too much clock drift,
/// and a promise forgotten in a crash.
#[test]
fn unsafe_leases_are_detected() {
    let stale = |seeds: u64, setup: Setup| {
        (0..seeds).any(|seed| {
            let torment =
                || workload::torment(&mut Cluster::new(seed, setup), Faults::all().with_slander(), 20_000);
            std::panic::catch_unwind(torment).is_err()
        })
    };
    let leases = Setup::fixed(3).with_leases(0);
    assert!(!stale(200, leases), "nothing is wrong with these");
    assert!(stale(2_000, Setup { overstates: 2, ..leases }), "a lease that is too long");
    assert!(stale(2_000, Setup::fixed(3).with_leases(500)), "clocks that are wrong by half");
    assert!(stale(2_000, Setup { waits: false, ..leases }), "promises that a crash forgets");
}
