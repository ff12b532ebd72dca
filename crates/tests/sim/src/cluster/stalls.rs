//! Stalled disks: producers' appends wait in the production [`WriteQueue`], and the metadata log may stop too.

use std::collections::BTreeMap;

use ottla_protocol::ErrorCode;
use ottla_replica::WriteQueue;

use super::rpc::{Key, NodeRequest, NodeResponse, Party, Route};
use super::world::World;

/// `ottla.disk.stall.ms`
const DETECTION_MS: i64 = 400;
/// How long an append waits for the disk.
const TIMEOUT_MS: i64 = 600;
/// The most appends that wait for one disk.
const BUDGET: usize = 4;

/// The last stall of a node's disk.
#[derive(Debug, Default)]
pub struct Stall {
    since: i64,
    until: i64,
    /// The time until which the metadata log takes no writes.
    pub metadata_until: i64,
}

impl Stall {
    /// Whether the broker knows that its disk is stalled.
    pub fn is_detected(&self, now: i64) -> bool {
        (self.since + DETECTION_MS..self.until).contains(&now)
    }
}

/// A process's appends that wait for its disk.
#[derive(Default)]
pub struct QueuedAppends {
    queues: BTreeMap<Key, WriteQueue<()>>,
    waiting: Vec<Queued>,
}

struct Queued {
    key: Key,
    ticket: u64,
    deadline: i64,
    route: Route,
    ask: NodeRequest,
}

impl QueuedAppends {
    /// Whether a batch of this request waits.
    pub fn holds(&self, request: u64) -> bool {
        self.waiting.iter().any(|queued| queued.route.id == request)
    }
}

impl World {
    /// Stalls a node's disk. Half of the time it also has the metadata log, which then needs a moment to catch up.
    pub(super) fn stall_disk(&mut self, node: usize) {
        let longest = [1_200, 5_000][self.random.index(2)];
        let until = self.now + self.random.between(200, longest);
        let metadata_until = if self.random.chance(500) { until + self.random.between(0, 800) } else { 0 };
        self.nodes[node].stall = Stall { since: self.now, until, metadata_until };
    }

    /// Queues a producer's request if it has to wait for the disk, and otherwise returns it.
    pub(super) fn queue_append(
        &mut self,
        node: usize,
        route: &Route,
        ask: NodeRequest,
    ) -> Option<NodeRequest> {
        let (NodeRequest::Produce { key, .. }, Party::Client(_) | Party::Pipeline) = (&ask, route.party)
        else {
            return Some(ask);
        };
        let (key, now, is_stalled) = (*key, self.now, self.now < self.nodes[node].stall.until);
        let appends = &mut self.nodes[node].process.as_mut()?.queued_appends;
        if !is_stalled && !appends.waiting.iter().any(|queued| queued.key == key) {
            return Some(ask);
        }
        if appends.waiting.len() >= BUDGET {
            self.answer(node, route.clone(), NodeResponse::Produced(Err(ErrorCode::KafkaStorageError)));
        } else {
            let ticket = appends.queues.entry(key).or_default().push(());
            appends.waiting.push(Queued {
                key,
                ticket,
                deadline: now + TIMEOUT_MS,
                route: route.clone(),
                ask,
            });
        }
        None
    }

    /// Writes or fails the queued appends that need not wait any longer. They are polled newest first, which must not matter.
    pub(super) fn poll_queued_appends(&mut self, node: usize) {
        let (now, is_stalled) = (self.now, self.now < self.nodes[node].stall.until);
        while let Some(process) = &mut self.nodes[node].process {
            let QueuedAppends { queues, waiting } = &mut process.queued_appends;
            let ready = waiting.iter().enumerate().rev().find_map(|(at, queued)| {
                let is_leader =
                    process.partitions.get(&queued.key).is_some_and(|it| it.replica.leader().is_some());
                Some((
                    at,
                    queues[&queued.key].poll(queued.ticket, is_stalled, is_leader, now >= queued.deadline)?,
                ))
            });
            let Some((at, result)) = ready else { return };
            let Queued { key, ticket, route, ask, .. } = waiting.remove(at);
            queues.entry(key).or_default().remove(ticket);
            match result {
                Ok(()) => self.produce(node, route, ask),
                Err(error) => self.answer(node, route, NodeResponse::Produced(Err(error))),
            }
        }
    }
}
