//! Clients that update and read counters and record the history of their operations.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use ottla_raft_grpc::{Client, Error};

use crate::history::{Event, Operation};

const NAMES: [&str; 4] = ["north", "east", "south", "west"];
/// A client continues past the stop signal until it has this many responses, so a slow machine still yields a history.
const MIN_RESPONSES: usize = 3;

/// The recorded operations by key, and the time of each response.
#[derive(Default)]
pub(crate) struct Observations {
    pub(crate) histories: HashMap<&'static str, Vec<Event>>,
    pub(crate) responses: Vec<Instant>,
    pub(crate) unknown: usize,
}

impl Observations {
    pub(crate) fn add(&mut self, other: Observations) {
        for (name, events) in other.histories {
            self.histories.entry(name).or_default().extend(events);
        }
        self.responses.extend(other.responses);
        self.unknown += other.unknown;
    }

    /// Returns the longest time in which no client got a response.
    pub(crate) fn longest_silence(&mut self) -> Duration {
        self.responses.sort_unstable();
        self.responses.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
    }
}

/// Adds, sets and reads counters until `stop` is set.
pub(crate) async fn count(
    number: u64,
    members: Vec<String>,
    start: Instant,
    stop: Arc<AtomicBool>,
) -> Result<Observations> {
    let client = Client::new(&members)?.retry_timeout(Duration::from_secs(10));
    let (mut seen, mut turn) = (Observations::default(), number);
    let mut last_running = Instant::now();
    loop {
        if !stop.load(Ordering::Relaxed) {
            last_running = Instant::now();
        } else if seen.responses.len() >= MIN_RESPONSES || last_running.elapsed() > Duration::from_secs(60) {
            break;
        }
        turn = turn.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let (name, kind) = (NAMES[(turn >> 33) as usize % NAMES.len()], (turn >> 40) % 10);
        let called = start.elapsed().as_nanos() as u64;
        let outcome = match kind {
            0..5 => client.propose(format!("add {name} 1")).await,
            5 => client.propose(format!("set {name} {}", turn >> 44)).await,
            _ => client.query(name).await,
        };
        let returned = start.elapsed().as_nanos() as u64;
        let result = match outcome {
            Ok(text) => Some(std::str::from_utf8(&text)?.parse().context("the response is not a number")?),
            Err(Error::Unknown) => None,
            // The operation was definitely not applied, so there is nothing to record.
            Err(Error::NoLeader | Error::Busy | Error::Stopped(_)) => continue,
            Err(error) => bail!("{error}"),
        };
        let operation = match (kind, result) {
            (0..5, result) => Operation::Add(1, result),
            (5, _) => Operation::Set((turn >> 44) as i64),
            (_, Some(result)) => Operation::Get(result),
            // A read without a response constrains nothing.
            (_, None) => continue,
        };
        if result.is_some() {
            seen.responses.push(Instant::now());
        } else {
            seen.unknown += 1;
        }
        let event = Event { operation, called, returned: result.map(|_| returned) };
        seen.histories.entry(name).or_default().push(event);
    }
    Ok(seen)
}
