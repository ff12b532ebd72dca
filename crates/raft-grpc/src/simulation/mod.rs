//! Members on simulated time, network and disks, each run from a seed.
//!
//! What runs is what runs in earnest, but for sockets and threads: the quorum's turns, the queue of commands, the state machine's side,
//! the services, the search for a leader. Members are killed, lose power, are cut off, said to be gone, stopped for a while, replaced
//! and taken out, and their clocks run apart. Clients add to a number and read it, and what they saw has to be the work of one number.
//!
//! A seed decides everything but the order in which tasks go on that wait for the same news: that is tokio's. So the same seed
//! mostly gives the same run; one that failed may have to be run a few times.

mod clients;
#[path = "../../../../examples/replicated-state/src/history.rs"]
mod history;
mod host;
mod net;
mod troubles;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use clients::Seen;
use host::Host;
use net::Net;
use ottla_base::random::Random;
use troubles::Troubles;

/// How long there is trouble.
const TROUBLE: Duration = Duration::from_secs(8);
/// When it is over, everybody has to be served again within this time.
const RECOVERY: Duration = Duration::from_secs(20);

/// What a seed is run with.
#[derive(Clone, Copy, Debug, Default)]
struct Plan {
    lease_ms: u64,
    /// Clocks are wrong by so many thousandths at most.
    drift: i64,
    /// Disks are lost and members taken out, and little else happens.
    shrinks: bool,
    /// From here on they are bugs. Reads do not ask whether what this member knows is the latest.
    reads_unasked: bool,
    /// Members take part again right after a crash, whatever they have promised.
    forgets_promises: bool,
    /// A turn's time is read before its questions.
    looks_early: bool,
    /// Members are taken out without a look at who is left.
    removes_blindly: bool,
}

impl Plan {
    fn of(seed: u64) -> Plan {
        Plan { lease_ms: [0, 150, 400][(seed % 3) as usize], drift: 100, ..Plan::default() }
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
        let seen = Arc::new(Seen::default());
        let clients: Vec<_> = hosts
            .iter()
            .map(|host| tokio::spawn(clients::count(host.clone(), seen.clone(), random.bits())))
            .collect();
        let mut troubles = Troubles::new(hosts, net, random);
        while start.elapsed() < TROUBLE {
            troubles.next().await;
        }
        troubles.end().await;
        let (healed, before) = (Instant::now(), seen.answers());
        while !seen.has_served_all_since(&before) {
            assert!(
                healed.elapsed() < RECOVERY,
                "seed {seed}: not everybody is served: {}",
                troubles.summary()
            );
            troubles.check().await;
            sleep(Duration::from_millis(20)).await;
        }
        seen.stop();
        for client in clients {
            client.await.expect("a client ends");
        }
        assert!(seen.is_linearizable(), "seed {seed}: what clients saw is not linearizable ({plan:?})");
    });
}

/// Does any of these seeds show the bug?
fn is_found(seeds: std::ops::Range<u64>, plan: Plan) -> bool {
    seeds.into_iter().any(|seed| catch_unwind(AssertUnwindSafe(|| run(seed, plan))).is_err())
}

/// `OTTLA_SIM_FACTOR` times as many seeds, for a night on a spare machine.
fn seeds(count: u64) -> std::ops::Range<u64> {
    let factor = std::env::var("OTTLA_SIM_FACTOR").ok().and_then(|text| text.parse().ok()).unwrap_or(1);
    0..count * factor
}

#[test]
fn what_clients_see_is_linearizable_whatever_happens() {
    for seed in seeds(9) {
        run(seed, Plan::of(seed));
    }
    for seed in seeds(4) {
        run(seed, Plan { shrinks: true, ..Plan::default() });
    }
}

#[test]
fn bugs_are_found() {
    let leases = Plan { lease_ms: 400, ..Plan::default() };
    assert!(is_found(0..20, Plan { reads_unasked: true, ..Plan::default() }), "reads that ask nobody");
    assert!(is_found(0..40, Plan { forgets_promises: true, ..leases }), "promises that a crash forgets");
    let blind = Plan { shrinks: true, removes_blindly: true, ..Plan::default() };
    assert!(is_found(0..40, blind), "members taken out when the rest is no majority");
}
