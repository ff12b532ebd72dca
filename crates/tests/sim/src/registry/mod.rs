//! The schema registry on several nodes: the production `Protocol` and `Registry`, over a model of one partition.
//!
//! | Module | Contents |
//! |---|---|
//! | `plan` | the parameters drawn from a seed |
//! | `partition` | the model: elections, the ISR, replication, compaction, and the brokers' responses |
//! | `store` | a node's copy, and the effects of its protocol |
//! | `clients` | the workload, and the invariants that its responses must satisfy |

mod clients;
mod partition;
pub mod plan;
mod store;

use std::rc::Rc;

use ottla_registry::consistency::{Call, CallId, Event as Input, Reply};

use crate::queue::Queue;
use crate::random::Random;
use crate::trace::Trace;
use clients::{Clients, Write};
use partition::{Broker, Controller};
use plan::{Fault, Plan};
use store::Store;

/// Simulated time in which every node must serve writes and reads after the faults have ended.
const RECOVERY_MS: i64 = 40_000;

/// A call of one process.
#[derive(Debug, Clone, Copy)]
struct Caller {
    node: usize,
    incarnation: u32,
    call: CallId,
}

enum Event {
    Heartbeat(usize),
    Replicate(usize),
    Poll(usize),
    Request(usize),
    /// A call arrives at a broker. Produce has a decision.
    Call(usize, Caller, Call, Option<Rc<Write>>),
    Reply(Caller, Reply),
    Tick,
    Fault,
    Restart(usize),
}

struct Node {
    is_up: bool,
    incarnation: u32,
    paused_until: i64,
    /// Until when it cannot reach the controller, and each other node.
    cut_until: (i64, Vec<i64>),
    broker: Broker,
    store: Store,
}

pub struct World {
    pub now: i64,
    pub trace: Trace,
    plan: Plan,
    random: Random,
    queue: Queue<Event>,
    scheduled: u64,
    nodes: Vec<Node>,
    controller: Controller,
    clients: Clients,
}

impl World {
    pub fn new(seed: u64, keep: usize, reduce: impl FnOnce(&mut Plan)) -> World {
        let mut plan = Plan::of_seed(seed);
        reduce(&mut plan);
        let (count, mut random) = (plan.nodes, Random::new(seed).fork());
        let node = |_| Node {
            is_up: true,
            incarnation: 0,
            paused_until: 0,
            cut_until: (0, vec![0; count]),
            broker: Broker::default(),
            store: Store::new(random.bits()),
        };
        let mut world = World {
            now: 0,
            trace: Trace::new(keep),
            nodes: (0..count).map(node).collect(),
            controller: Controller::new(count),
            clients: Clients::new(),
            queue: Queue::new(),
            scheduled: 0,
            random,
            plan,
        };
        world.trace.note(0, format_args!("{:?}", world.plan));
        for node in 0..count {
            for event in [Event::Heartbeat(node), Event::Replicate(node), Event::Request(node)] {
                world.after(0, event);
            }
        }
        world.after(0, Event::Tick);
        world.after(200, Event::Fault);
        world
    }

    pub fn acknowledged(&self) -> u64 {
        self.clients.acknowledged
    }

    /// Injects faults, and then checks that the nodes recover.
    pub fn live(&mut self) {
        self.run_until(self.plan.fault_phase_ms);
        self.clients.has_served = vec![[false; 2]; self.nodes.len()];
        while self.clients.has_served.iter().any(|served| *served != [true; 2]) {
            assert!(
                self.now < self.plan.fault_phase_ms + RECOVERY_MS,
                "invariant 10 broken: not all registries serve reads and writes after the faults ended: {:?}",
                self.clients.has_served
            );
            self.run_until(self.now + 250);
        }
    }

    fn after(&mut self, ms: i64, event: Event) {
        self.scheduled += 1;
        self.queue.push(self.now + ms, self.scheduled, event);
    }

    fn is_running(&self, node: usize) -> bool {
        self.nodes[node].is_up && self.nodes[node].paused_until <= self.now
    }

    fn are_connected(&self, a: usize, b: usize) -> bool {
        a == b || self.nodes[a].cut_until.1[b].max(self.nodes[b].cut_until.1[a]) <= self.now
    }

    fn has_fault(&self, fault: Fault) -> bool {
        self.now < self.plan.fault_phase_ms && self.plan.faults.contains(&fault)
    }

    /// Delivers a message, unless it is lost.
    fn send(&mut self, from: usize, to: usize, event: Event) {
        if self.are_connected(from, to) && !(self.has_fault(Fault::Loss) && self.random.chance(5)) {
            let longest = if self.has_fault(Fault::Delay) && self.random.chance(60) { 150 } else { 3 };
            let delay = self.random.between(0, longest);
            self.after(delay, event);
        }
    }

    fn run_until(&mut self, until: i64) {
        while let Some((at, event)) = self.queue.pop(until) {
            self.now = at;
            let node = match &event {
                Event::Heartbeat(node) | Event::Replicate(node) | Event::Poll(node) => Some(*node),
                Event::Request(node) | Event::Call(node, ..) => Some(*node),
                Event::Reply(caller, _) => Some(caller.node),
                Event::Tick | Event::Fault | Event::Restart(_) => None,
            };
            match node.map(|node| self.nodes[node].paused_until - at).filter(|paused| *paused > 0) {
                // A resumed process handles its backlog in any order.
                Some(paused) => {
                    let delay = paused + self.random.between(0, 20);
                    self.after(delay, event);
                }
                None => self.handle(event),
            }
        }
        self.now = until;
    }

    fn handle(&mut self, event: Event) {
        let (again, longest) = match event {
            Event::Heartbeat(node) => {
                self.heartbeat(node);
                (event, self.plan.heartbeat_ms)
            }
            Event::Replicate(node) => {
                self.replicate(node);
                (event, 20)
            }
            Event::Request(node) => {
                self.issue_any(node);
                (event, self.plan.request_ms)
            }
            Event::Tick => {
                self.tick();
                (event, 100)
            }
            Event::Fault if self.now < self.plan.fault_phase_ms => {
                self.inject();
                (event, 1_500)
            }
            Event::Fault => return,
            Event::Poll(node) => return self.poll(node),
            Event::Call(node, caller, call, write) => return self.serve(node, caller, call, write),
            Event::Reply(Caller { node, incarnation, call }, reply) => {
                if self.nodes[node].incarnation == incarnation
                    && self.nodes[node].store.calls.remove(&call).is_some()
                {
                    self.input(node, Input::Reply(call, reply));
                }
                return;
            }
            Event::Restart(node) => {
                self.trace.note(self.now, format_args!("node {node} restarts"));
                self.nodes[node].is_up = true;
                return;
            }
        };
        let delay = self.random.between(1, longest);
        self.after(delay, again);
    }

    fn inject(&mut self) {
        let Some(&fault) = self.plan.faults.get(self.random.index(self.plan.faults.len())) else { return };
        let (any, count) = (self.random.index(self.nodes.len()), self.nodes.len());
        let node = self.controller.leader().filter(|_| self.random.chance(600)).unwrap_or(any);
        let length = self.random.between(50, 3_000);
        let until = self.now + length;
        self.trace.note(self.now, format_args!("{fault:?} of node {node} for {length} ms"));
        match fault {
            Fault::Kill if self.nodes[node].is_up => {
                let (seed, killed) = (self.random.bits(), &mut self.nodes[node]);
                (killed.is_up, killed.paused_until, killed.store) = (false, 0, Store::new(seed));
                killed.incarnation += 1;
                killed.broker.kill();
                self.controller.fence(node);
                self.after(length / 2, Event::Restart(node));
            }
            Fault::Pause => self.nodes[node].paused_until = until,
            Fault::Isolate => self.nodes[node].cut_until = (until, vec![until; count]),
            Fault::LoseController => self.nodes[node].cut_until.0 = until,
            Fault::CutLink => self.nodes[node].cut_until.1[any] = until,
            Fault::Elect => self.controller.prefer(any),
            Fault::Kill | Fault::Loss | Fault::Delay => {}
        }
    }
}
