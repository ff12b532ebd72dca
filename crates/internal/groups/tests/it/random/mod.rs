//! A seeded random test, checked at every step: members join, leave, fail, pause and return, while the
//! coordinator fails over and writes sometimes fail.
//!
//! The invariants: one owner per partition and generation; committed offsets are never lost, moved back or
//! accepted from a fenced generation; every partition has an owner soon after the churn ends; a static member
//! keeps its assignment; one response per request; the log matches the shard's state.

mod checks;
mod client;
mod world;

use world::World;

/// The number of runs. Set the environment variable `SEEDS` for more.
const SEEDS: u64 = 40;

#[test]
fn churn_breaks_nothing() {
    let seeds = std::env::var("SEEDS").map_or(SEEDS, |seeds| seeds.parse().expect("SEEDS is a number"));
    for seed in 0..seeds {
        World::new(seed).run();
    }
}

#[test]
fn the_same_seed_is_the_same_run() {
    for seed in [3, 14, 15] {
        assert_eq!(World::new(seed).run(), World::new(seed).run(), "seed {seed}");
    }
}
