//! A seeded random test of clients, a coordinator and partitions. Messages are delayed, lost and duplicated,
//! the coordinator fails over between any two steps, and producers disappear or are taken over.
//!
//! After the faults stop, every transaction must have ended: committed ones are visible in all their
//! partitions, and the others in none. Set `SEEDS=1000` for more runs.

mod clients;
mod partitions;
mod world;

use world::World;

#[test]
fn transactions_are_atomic_under_faults() {
    let seeds = std::env::var("SEEDS").ok().and_then(|seeds| seeds.parse().ok()).unwrap_or(60);
    let (mut committed, mut aborted, mut coordinators) = (0, 0, 0);
    for seed in 0..seeds {
        let mut world = World::new(seed);
        world.run(4_000);
        world.heal();
        let tally = world.verify();
        committed += tally.committed;
        aborted += tally.aborted;
        coordinators += tally.coordinators;
    }
    // Check that the runs exercised something.
    assert!(committed > seeds * 5, "{committed} transactions were committed");
    assert!(aborted > seeds * 5, "{aborted} transactions were aborted");
    assert!(coordinators > seeds * 2, "{coordinators} coordinators");
}

#[test]
fn the_same_seed_is_the_same_run() {
    let history = |seed| {
        let mut world = World::new(seed);
        world.run(2_000);
        world.heal();
        world.history()
    };
    assert_eq!(history(7), history(7));
    assert_ne!(history(7), history(8));
}
