//! Randomized test of three replicas and a controller with ELR. Messages are delayed, lost and reordered;
//! brokers are fenced, stopped and lose power. Committed records must survive on every leader candidate and
//! below every replica's high watermark. When the faults end, the replicas must converge.
//!
//! Set `OTTLA_SIM_FACTOR=100` for an overnight run.

#![allow(unreachable_pub)]

mod cluster;
mod controller;
mod node;

use cluster::{Cluster, Coverage, Event};
use proptest::prelude::*;

fn event() -> impl Strategy<Value = Event> {
    let broker = 1..=3i32;
    prop_oneof![
        16 => (broker.clone(), 1..4u8).prop_map(|(at, count)| Event::Produce { at, count }),
        24 => broker.clone().prop_map(Event::SendFetch),
        26 => any::<u8>().prop_map(Event::ServeFetch),
        26 => any::<u8>().prop_map(Event::DeliverResponse),
        3 => any::<u8>().prop_map(Event::LoseMessage),
        14 => broker.clone().prop_map(Event::ApplyImage),
        8 => any::<u8>().prop_map(Event::ServeProposal),
        8 => any::<u8>().prop_map(Event::TakeDecision),
        6 => (broker.clone(), prop_oneof![3 => 1..50i64, 1 => 500..1500i64])
            .prop_map(|(at, ms)| Event::Poll { at, ms }),
        2 => broker.clone().prop_map(Event::Fence),
        4 => broker.clone().prop_map(Event::Unfence),
        1 => broker.clone().prop_map(Event::Restart),
        1 => (broker, any::<u8>()).prop_map(|(id, kept)| Event::PowerCut { id, kept }),
        1 => Just(Event::ElectAgain),
        4 => Just(Event::Breathe),
    ]
}

fn cases(count: u32) -> ProptestConfig {
    let factor = std::env::var("OTTLA_SIM_FACTOR").ok().and_then(|text| text.parse().ok()).unwrap_or(1);
    ProptestConfig { cases: count * factor, max_shrink_iters: 4000, ..ProptestConfig::default() }
}

/// Checks the invariants after each event, and that the cluster heals in the end.
fn run(minimum: usize, events: Vec<Event>) -> Coverage {
    let mut cluster = Cluster::new(minimum);
    for event in events {
        cluster.happens(event);
        cluster.check();
    }
    cluster.heal();
    cluster.seen
}

proptest! {
    #![proptest_config(cases(400))]

    #[test]
    fn committed_records_survive(
        minimum in 1..=3usize,
        events in prop::collection::vec(event(), 1..800),
    ) {
        run(minimum, events);
    }
}

/// Checks that the generated events include the important faults.
#[test]
fn generated_events_cover_the_important_faults() {
    use proptest::strategy::ValueTree;
    use proptest::test_runner::TestRunner;

    let mut runner = TestRunner::deterministic();
    let mut runs = Vec::new();
    for round in 0..150 {
        let events =
            prop::collection::vec(event(), 800..1000).new_tree(&mut runner).expect("events").current();
        runs.push(run(1 + round % 3, events));
    }
    let total = |count: fn(&Coverage) -> usize| runs.iter().map(count).sum::<usize>();
    assert!(total(|it| it.acked) > 1000);
    assert!(total(|it| it.elections) > 100);
    assert!(total(|it| it.eligible_elections) > 5);
    assert!(total(|it| it.truncations) > 20);
    assert!(total(|it| it.shrinks) > 50);
    assert!(total(|it| it.expansions) > 50);
    assert!(total(|it| it.ineligible) > 5);
    assert!(total(|it| it.stale_versions) > 5);
    assert!(total(|it| it.stale_epochs) > 5);
    assert!(total(|it| it.not_admitted) > 20);
    assert!(total(|it| it.power_cuts) > 20);
}
