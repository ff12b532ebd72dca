//! Randomized test of three replicas and a controller with ELR. Messages are delayed, lost and reordered;
//! brokers are fenced, stopped and lose power. Committed records must survive on every leader candidate and
//! below every replica's high watermark. When the faults end, the replicas must converge.
//!
//! Set `OTTLA_SIM_FACTOR=100` for an overnight run.

#![allow(unreachable_pub)]

mod cluster;
mod controller;
mod node;

use cluster::{Cluster, Event};
use proptest::prelude::*;

fn event() -> impl Strategy<Value = Event> {
    let broker = 1..=3i32;
    prop_oneof![
        16 => (broker.clone(), 1..4u8).prop_map(|(at, count)| Event::Produce { at, count }),
        24 => broker.clone().prop_map(|from| Event::SendFetch { from }),
        26 => any::<u8>().prop_map(|which| Event::ServeFetch { which }),
        26 => any::<u8>().prop_map(|which| Event::DeliverResponse { which }),
        3 => any::<u8>().prop_map(|which| Event::LoseMessage { which }),
        14 => broker.clone().prop_map(|at| Event::ApplyImage { at }),
        8 => any::<u8>().prop_map(|which| Event::ServeProposal { which }),
        8 => any::<u8>().prop_map(|which| Event::TakeDecision { which }),
        6 => (broker.clone(), prop_oneof![3 => 1..50i64, 1 => 500..1500i64])
            .prop_map(|(at, ms)| Event::Poll { at, ms }),
        2 => broker.clone().prop_map(|id| Event::Fence { id }),
        4 => broker.clone().prop_map(|id| Event::Unfence { id }),
        1 => broker.clone().prop_map(|id| Event::Restart { id }),
        1 => (broker, any::<u8>()).prop_map(|(id, kept)| Event::PowerCut { id, kept }),
        1 => Just(Event::ElectAgain),
        4 => Just(Event::Breathe),
    ]
}

fn cases(count: u32) -> ProptestConfig {
    let factor = std::env::var("OTTLA_SIM_FACTOR").ok().and_then(|text| text.parse().ok()).unwrap_or(1);
    ProptestConfig { cases: count * factor, max_shrink_iters: 4000, ..ProptestConfig::default() }
}

proptest! {
    #![proptest_config(cases(400))]

    #[test]
    fn committed_records_survive(
        minimum in 1..=3usize,
        events in prop::collection::vec(event(), 1..800),
    ) {
        let mut cluster = Cluster::new(minimum);
        for event in events {
            cluster.happens(event);
            cluster.check();
        }
        cluster.heal();
    }
}

/// Checks that the generated events include the important faults.
#[test]
fn generated_events_cover_the_important_faults() {
    use proptest::strategy::ValueTree;
    use proptest::test_runner::TestRunner;

    let mut runner = TestRunner::deterministic();
    let mut seen = cluster::Coverage::default();
    for round in 0..150 {
        let events =
            prop::collection::vec(event(), 800..1000).new_tree(&mut runner).expect("events").current();
        let mut cluster = Cluster::new(1 + round % 3);
        for event in events {
            cluster.happens(event);
            cluster.check();
        }
        cluster.heal();
        seen.add(&cluster.seen);
    }
    assert!(seen.acked > 1000, "{seen:?}");
    assert!(seen.elections > 100 && seen.eligible_elections > 5, "{seen:?}");
    assert!(seen.truncations > 20 && seen.shrinks > 50 && seen.expansions > 50, "{seen:?}");
    assert!(seen.ineligible > 5 && seen.stale_versions > 5 && seen.stale_epochs > 5, "{seen:?}");
    assert!(seen.not_admitted > 20 && seen.power_cuts > 20, "{seen:?}");
}
