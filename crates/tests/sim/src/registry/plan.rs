//! The parameters of a registry world, drawn from its seed.

use crate::random::Random;

/// A kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    Kill,
    Pause,
    /// A node reaches neither the controller nor other nodes. Clients still reach it.
    Isolate,
    LoseController,
    CutLink,
    /// A preferred leader election.
    Elect,
    /// Requests and responses are lost.
    Loss,
    Delay,
}

#[derive(Debug, Clone)]
pub struct Plan {
    pub nodes: usize,
    /// The first nodes have the replicas.
    pub replicas: usize,
    pub min_insync_replicas: usize,
    /// The longest interval between two heartbeats, which also bring a node its metadata.
    pub heartbeat_ms: i64,
    /// The longest interval between two requests to a node.
    pub request_ms: i64,
    /// The most batches in a Fetch response.
    pub fetch_batches: usize,
    pub faults: Vec<Fault>,
    pub fault_phase_ms: i64,
}

impl Plan {
    pub fn of_seed(seed: u64) -> Plan {
        use Fault::*;
        let mut random = Random::new(seed);
        let replicas = [1, 2, 3, 3, 3, 3][random.index(6)];
        let faults = [Kill, Pause, Isolate, LoseController, CutLink, Elect, Loss, Delay];
        Plan {
            nodes: 3 + random.index(2),
            replicas,
            min_insync_replicas: replicas.min(if random.chance(700) { 2 } else { 1 }),
            heartbeat_ms: [30, 300][random.index(2)],
            request_ms: [120, 300][random.index(2)],
            fetch_batches: [5, 1_000][random.index(2)],
            faults: faults.into_iter().filter(|_| random.chance(700)).collect(),
            fault_phase_ms: 5_000,
        }
    }
}
