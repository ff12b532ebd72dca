//! Seeded simulation of members on simulated time, network and disks.
//!
//! It runs the production code except for sockets and threads: the quorum, the command queue, the applier,
//! the services and the leader lookup. Members are killed, lose power, are partitioned, falsely reported
//! dead, paused, replaced and removed, and their clocks drift. Clients increment and read a counter, and
//! their history must be linearizable.
//!
//! The seed decides everything except the order in which tokio wakes tasks that wait for the same event. A
//! failing seed may therefore need a few runs to reproduce.

mod clients;
mod faults;
#[path = "../../../../examples/replicated-state/src/history.rs"]
mod history;
mod host;
mod net;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use clients::Observations;
use faults::Faults;
use host::Host;
use net::Net;
use ottla_base::random::Random;

/// How long faults are injected.
const FAULT_DURATION: Duration = Duration::from_secs(8);
/// The simulated time within which every client must be served after the faults end.
const RECOVERY: Duration = Duration::from_secs(20);

/// The parameters of a run.
#[derive(Clone, Copy, Debug, Default)]
struct Plan {
    lease_ms: u64,
    /// The maximum clock drift, in thousandths.
    drift: i64,
    /// Injects mostly disk losses and member removals.
    shrinks: bool,
    /// Injects mostly restarts of all members but one, which may still hold their leases.
    restarts: bool,
    /// Injected bug, like the fields below: reads skip the read index.
    reads_unasked: bool,
    /// Members rejoin right after a crash, ignoring the leases they granted.
    forgets_promises: bool,
    /// The clock is read before the commands are taken.
    looks_early: bool,
    /// Members are removed without the majority check.
    removes_blindly: bool,
}

impl Plan {
    fn of(seed: u64) -> Plan {
        Plan { lease_ms: [0, 150, 400][(seed % 3) as usize], drift: 100, ..Plan::default() }
    }

    fn restarts_during_leases() -> Plan {
        Plan { lease_ms: 400, restarts: true, ..Plan::default() }
    }
}

/// Runs a seed. Panics if anything is wrong.
fn run(seed: u64, plan: Plan) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.expect("a runtime").block_on(async {
        let mut random = Random::new(seed);
        let net = Arc::new(Net::new(random.bits()));
        let start = Instant::now();
        let hosts: Vec<Arc<Host>> =
            (1..=4).map(|id| Arc::new(Host::new(id, start, plan, net.clone(), random.bits()))).collect();
        let seen = Arc::new(Observations::default());
        let clients: Vec<_> = hosts
            .iter()
            .map(|host| tokio::spawn(clients::count(host.clone(), seen.clone(), random.bits())))
            .collect();
        let mut faults = Faults::new(hosts, net, random);
        while start.elapsed() < FAULT_DURATION {
            faults.next().await;
        }
        faults.end().await;
        let (healed, before) = (Instant::now(), seen.responses());
        while !seen.has_served_all_since(&before) {
            assert!(
                healed.elapsed() < RECOVERY,
                "seed {seed}: some clients are not served: {}",
                faults.summary()
            );
            faults.check().await;
            sleep(Duration::from_millis(20)).await;
        }
        seen.stop();
        for client in clients {
            client.await.expect("a client ends");
        }
        assert!(seen.is_linearizable(), "seed {seed}: the client history is not linearizable ({plan:?})");
    });
}

/// Returns whether any of these seeds detects the bug.
fn is_found(seeds: std::ops::Range<u64>, plan: Plan) -> bool {
    seeds.into_iter().any(|seed| catch_unwind(AssertUnwindSafe(|| run(seed, plan))).is_err())
}

/// Returns `count` seeds, multiplied by `OTTLA_SIM_FACTOR` for long runs.
fn seeds(count: u64) -> std::ops::Range<u64> {
    let factor = std::env::var("OTTLA_SIM_FACTOR").ok().and_then(|text| text.parse().ok()).unwrap_or(1);
    0..count * factor
}

#[test]
fn client_history_is_linearizable_under_faults() {
    for seed in seeds(9) {
        run(seed, Plan::of(seed));
    }
    for seed in seeds(4) {
        run(seed, Plan { shrinks: true, ..Plan::default() });
        run(seed, Plan { drift: 100, ..Plan::restarts_during_leases() });
    }
}

#[test]
fn bugs_are_found() {
    assert!(is_found(0..20, Plan { reads_unasked: true, ..Plan::default() }), "reads without a read index");
    let forgetful = Plan { forgets_promises: true, ..Plan::restarts_during_leases() };
    assert!(is_found(0..40, forgetful), "promises that a crash forgets");
    let blind = Plan { shrinks: true, removes_blindly: true, ..Plan::default() };
    assert!(is_found(0..40, blind), "members taken out when the rest is no majority");
}
