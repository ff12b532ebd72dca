//! The simulated clients and their history.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use ottla_base::random::Random;
use parking_lot::Mutex;
use tokio::time::sleep;

use super::history::{Event, Operation, is_linearizable};
use super::host::Host;
use crate::Error;

/// The history of all clients, in order.
#[derive(Default)]
pub(super) struct Observations {
    events: Mutex<Vec<Event>>,
    responses: Mutex<BTreeMap<i32, usize>>,
    moments: AtomicU64,
    is_over: AtomicBool,
}

impl Observations {
    fn moment(&self) -> u64 {
        self.moments.fetch_add(1, Ordering::Relaxed) + 1
    }

    fn add(&self, client: i32, operation: Operation, called: u64, returned: Option<u64>) {
        self.events.lock().push(Event { operation, called, returned });
        if returned.is_some() {
            *self.responses.lock().entry(client).or_default() += 1;
        }
    }

    /// Returns the number of responses for each client.
    pub(super) fn responses(&self) -> BTreeMap<i32, usize> {
        self.responses.lock().clone()
    }

    pub(super) fn has_served_all_since(&self, before: &BTreeMap<i32, usize>) -> bool {
        let responses = self.responses();
        (1..=4).all(|client| responses.get(&client) > before.get(&client).map(|count| count + 5).as_ref())
    }

    pub(super) fn stop(&self) {
        self.is_over.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_linearizable(&self) -> bool {
        is_linearizable(&self.events.lock())
    }
}

/// Adds and reads on one member while it is up, until the run stops.
pub(super) async fn count(host: Arc<Host>, seen: Arc<Observations>, seed: u64) {
    let mut random = Random::new(seed);
    while !seen.is_over.load(Ordering::Relaxed) {
        sleep(Duration::from_millis(1 + random.below(12) as u64)).await;
        let Some((member, number)) = host.process() else { continue };
        let called = seen.moment();
        if random.below(3) > 0 {
            let is_ready = host.plan.reads_unasked || member.catch_up().await.is_ok();
            if is_ready {
                let value = number.read().0;
                seen.add(host.id, Operation::Get(value), called, Some(seen.moment()));
            }
            continue;
        }
        match member.propose("+".into()).await {
            Ok(sum) => {
                let sum = std::str::from_utf8(&sum).ok().and_then(|text| text.parse().ok());
                let sum = Some(sum.expect("the result is a number"));
                seen.add(host.id, Operation::Add(1, sum), called, Some(seen.moment()));
            }
            Err(Error::Unknown) => seen.add(host.id, Operation::Add(1, None), called, None),
            // Definitely not applied. If it shows up anyway, the linearizability check fails.
            Err(Error::NoLeader | Error::Busy | Error::Stopped(_)) => {}
            Err(error) => panic!("{error}"),
        }
    }
}
