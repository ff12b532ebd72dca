//! Runs a broker's production [`BrokerLifecycle`], and each controller's [`BrokerWatch`]es, on the simulated network.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use ottla_controller::{
    BrokerLifecycle, BrokerWatch, DirState, LifecycleEnd, LifecycleHost, LifecycleRequest, LifecycleResponse,
    LifecycleSettings, LifecycleStep,
};
use ottla_metadata::image::config::ConfigMap;
use ottla_metadata::{Decision, Image, features};
use ottla_protocol::messages::BrokerRegistrationRequest;
use ottla_protocol::messages::broker_registration_request::Listener;
use ottla_replica::ProducerOrder;
use uuid::Uuid;

use super::node::{Node, Process};
use super::partition::Partition;
use super::plan::Plan;
use super::rpc::{Key, NodeRequest, NodeResponse, Party, Purpose};
use super::rules::hold;
use super::world::World;

/// `broker.heartbeat.interval.ms`
const HEARTBEAT_INTERVAL_MS: i64 = 400;
/// The timeout of one attempt to reach the controller.
const REQUEST_TIMEOUT_MS: i64 = 1_500;
/// The broker that keeps its leaderships when it is silent.
const PINNED_BROKER: i32 = 2;

/// What all partitions of a broker process share.
#[derive(Debug, Default)]
pub struct Shared {
    pub lease_until_ms: Cell<i64>,
    pub is_lease_waived: Cell<bool>,
    /// The cluster-wide settings.
    pub settings: RefCell<Arc<ConfigMap>>,
    pub producer_order: RefCell<ProducerOrder>,
}

/// A process's membership as a broker.
#[derive(Debug)]
pub struct Membership {
    pub is_broker: bool,
    pub incarnation_id: Uuid,
    /// The broker epoch before this process, if it ended cleanly.
    previous_epoch: i64,
    min_isr: i32,
    short_lease_ms: Option<i16>,
    machine: BrokerLifecycle,
    pub shared: Rc<Shared>,
    /// The epoch of the registration; -1 before there is one.
    pub epoch: i64,
    /// The request in flight: its id on the network, its id in the lifecycle, and its deadline.
    in_flight: Option<(u64, u64, i64)>,
    /// The quorum leader at the last tick.
    controller: Option<usize>,
    pub report_at: i64,
    /// Whether the broker serves requests: its own image has shown it as unfenced.
    pub serving: bool,
    pub is_leaving: bool,
}

impl Membership {
    pub fn new(plan: &Plan, node: usize, incarnation_id: Uuid, previous_epoch: i64, now: i64) -> Membership {
        let mut settings = LifecycleSettings::new(node as i32 + 1);
        settings.session_timeout_ms = plan.session_ms;
        settings.short_lease_ms = plan.short_lease_ms;
        Membership {
            is_broker: plan.is_broker(node),
            incarnation_id,
            previous_epoch,
            min_isr: plan.min_isr as i32,
            short_lease_ms: plan.short_lease_ms,
            machine: BrokerLifecycle::new(settings, now),
            shared: Rc::default(),
            epoch: -1,
            in_flight: None,
            controller: None,
            report_at: now,
            serving: false,
            is_leaving: false,
        }
    }

    /// Updates the state from a new metadata image.
    pub fn look(&mut self, image: &Image) {
        self.machine.handle_image(image);
        self.serving = self.machine.has_joined();
    }

    /// Returns whether the connection of this request is still open.
    pub fn awaits(&self, number: u64) -> bool {
        self.in_flight.is_some_and(|(asked, _, _)| asked == number)
    }
}

/// A broker as its lifecycle sees it.
struct Broker<'a> {
    id: i32,
    incarnation_id: Uuid,
    previous_epoch: i64,
    min_isr: i32,
    short_lease_ms: Option<i16>,
    image: &'a Image,
    partitions: &'a BTreeMap<Key, Partition>,
    dir: (Uuid, DirState),
}

impl LifecycleHost for Broker<'_> {
    fn image(&self) -> &Image {
        self.image
    }

    fn registration(&self) -> BrokerRegistrationRequest {
        let (name, host) = ("PLAINTEXT".to_owned(), format!("node{}", self.id));
        BrokerRegistrationRequest {
            broker_id: self.id,
            cluster_id: "simulated".to_owned(),
            incarnation_id: self.incarnation_id,
            listeners: vec![Listener { name, host, port: 9092, security_protocol: 0 }],
            features: [
                features::registered(),
                vec![features::static_min_isr(self.min_isr)],
                self.short_lease_ms.map(features::short_lease).into_iter().collect(),
                self.short_lease_ms
                    .filter(|_| self.id == PINNED_BROKER)
                    .map(|_| features::pin(None))
                    .into_iter()
                    .collect(),
            ]
            .concat(),
            log_dirs: vec![self.dir.0],
            previous_broker_epoch: self.previous_epoch,
            ..BrokerRegistrationRequest::default()
        }
    }

    fn dirs(&self) -> Vec<(Uuid, DirState)> {
        vec![self.dir]
    }

    fn heartbeat_interval_ms(&self) -> i64 {
        HEARTBEAT_INTERVAL_MS
    }

    fn has_active_peers(&self) -> bool {
        self.image.brokers.values().any(|other| other.id != self.id && other.is_active())
    }

    fn pins(&self) -> usize {
        0
    }

    fn has_unreplicated_acks(&self, topic_id: Uuid, index: i32) -> bool {
        self.partitions
            .get(&(topic_id, index))
            .is_some_and(|it| it.log().high_watermark() < it.acknowledged_end)
    }
}

impl Node {
    /// Calls the lifecycle, and then publishes its epoch and lease.
    fn with_lifecycle<R>(
        &mut self,
        now: i64,
        call: impl FnOnce(&mut BrokerLifecycle, &Broker<'_>) -> R,
    ) -> Option<R> {
        let state = if self.stall.is_detected(now) { DirState::Unwritable } else { DirState::Online };
        let (id, dir) = (self.id(), (self.dir_id, state));
        let Process { lifecycle, image, partitions, .. } = self.process.as_mut()?;
        let Membership { incarnation_id, previous_epoch, min_isr, short_lease_ms, .. } = *lifecycle;
        let result = call(
            &mut lifecycle.machine,
            &Broker { id, incarnation_id, previous_epoch, min_isr, short_lease_ms, image, partitions, dir },
        );
        (lifecycle.epoch, lifecycle.serving) = (lifecycle.machine.epoch(), lifecycle.machine.has_joined());
        lifecycle.shared.lease_until_ms.set(lifecycle.machine.lease_until_ms(dir.0, id == PINNED_BROKER));
        lifecycle.shared.is_lease_waived.set(lifecycle.machine.is_lease_waived(dir.0, id == PINNED_BROKER));
        Some(result)
    }
}

/// A controller's liveness connection to one broker epoch.
#[derive(Debug, Default)]
pub struct Watched {
    watch: BrokerWatch,
    /// The incarnation at the other end, while the connection is open.
    connected_to: Option<u64>,
    retry_at: i64,
}

impl World {
    /// Carries out the next step of a broker's lifecycle.
    pub(super) fn poll_lifecycle(&mut self, node: usize) {
        let (now, incarnation) = (self.now, self.nodes[node].incarnation);
        let Some(process) = &mut self.nodes[node].process else { return };
        let controller = process.controller();
        let has_changed = std::mem::replace(&mut process.lifecycle.controller, controller) != controller;
        if let Some((number, _, _)) = process.lifecycle.in_flight.filter(|it| has_changed || now > it.2) {
            self.handle_lifecycle_response(node, number, NodeResponse::NotController);
        }
        let step = self.nodes[node].with_lifecycle(now, |lifecycle, broker| {
            if has_changed {
                lifecycle.controller_changed();
            }
            lifecycle.poll(now, broker)
        });
        match step {
            Some(LifecycleStep::Send { id, request, timeout_ms }) => {
                let ask = match request {
                    LifecycleRequest::Register(request) => NodeRequest::Register(request),
                    LifecycleRequest::Heartbeat(request) => NodeRequest::Heartbeat(request),
                    LifecycleRequest::Offer(request) => NodeRequest::Elect(request),
                    LifecycleRequest::Unregister(_) => {
                        panic!("SIM: only Apache Kafka's controller needs that")
                    }
                };
                // An offer may arrive after the broker has given up on it, and more than once.
                let party = Party::Node { index: node, incarnation };
                let number = match controller.filter(|_| self.nodes[node].proxy_down_until <= now) {
                    Some(controller) => self.send(party, controller, ask, Purpose::BrokerLifecycle),
                    None => 0,
                };
                if let Some(process) = &mut self.nodes[node].process {
                    process.lifecycle.in_flight =
                        Some((number, id, now + timeout_ms.min(REQUEST_TIMEOUT_MS)));
                }
            }
            Some(LifecycleStep::End(LifecycleEnd::Failed(why))) => {
                self.note(format_args!("{} cannot join: {why}", node + 1));
                self.down(node);
            }
            Some(LifecycleStep::End(_)) => self.close_partitions(node),
            Some(LifecycleStep::Wait(_)) | None => {}
        }
    }

    pub(super) fn handle_lifecycle_response(&mut self, node: usize, number: u64, answer: NodeResponse) {
        let now = self.now;
        let Some(process) = &mut self.nodes[node].process else { return };
        let Some((_, id, _)) = process.lifecycle.in_flight.take_if(|(asked, _, _)| *asked == number) else {
            return;
        };
        let is_refused = matches!(answer, NodeResponse::Refused);
        let response = match answer {
            NodeResponse::Registered(response) => LifecycleResponse::Register(response),
            NodeResponse::Beat(response) => LifecycleResponse::Heartbeat(response),
            NodeResponse::Administered => LifecycleResponse::Offer(Default::default()),
            other => LifecycleResponse::Failed(other.to_string()),
        };
        self.nodes[node].with_lifecycle(now, |lifecycle, broker| {
            if is_refused {
                lifecycle.connection_lost();
            }
            lifecycle.handle_response(now, id, response, broker);
        });
    }

    /// Starts a node's controlled shutdown.
    pub(super) fn leave(&mut self, node: usize) {
        let now = self.now;
        let Some(process) = &mut self.nodes[node].process else { return };
        if !process.lifecycle.is_broker || process.lifecycle.epoch < 0 {
            return self.close_partitions(node);
        }
        process.lifecycle.is_leaving = true;
        self.nodes[node].with_lifecycle(now, |lifecycle, _| lifecycle.begin_shutdown(now));
    }

    /// Stops the proxy between a broker and the controllers for a while, if the plan has proxies.
    pub(super) fn restart_proxy(&mut self, node: usize) {
        if self.plan.proxied {
            let now = self.now;
            self.nodes[node].proxy_down_until = now + self.random.between(100, 3_000);
            self.nodes[node].with_lifecycle(now, |lifecycle, _| lifecycle.connection_lost());
        }
    }

    /// Runs a controller's liveness connections.
    pub(super) fn watch_brokers(&mut self, node: usize) {
        let watches = |it: &&mut Process| it.quorum_controller.is_some() && self.plan.early;
        let Some(process) = self.nodes[node].process.as_mut().filter(watches) else { return };
        let mut before = std::mem::take(&mut process.watched);
        let others = process.image.brokers.values().filter(|it| !it.fenced && it.id != node as i32 + 1);
        for (id, epoch, is_active) in others.map(|it| (it.id, it.epoch, it.is_active())).collect::<Vec<_>>() {
            let mut watched = before.remove(&(id, epoch)).unwrap_or_default();
            self.watch_broker(node, (id, epoch), is_active, &mut watched);
            let Some(process) = &mut self.nodes[node].process else { return };
            process.watched.insert((id, epoch), watched);
        }
        self.fence_silent_brokers(node);
    }

    /// Replaces every broker whose lease has ended. The witnesses always agree, so the lease alone must be safe.
    fn fence_silent_brokers(&mut self, node: usize) {
        let (now, mut silent) = (self.now, Vec::new());
        if self.plan.short_lease_ms.is_none() {
            return;
        }
        self.decide_internally(node, |controller| {
            let ends = if controller.is_active() { controller.lease_ends() } else { Vec::new() };
            silent =
                ends.into_iter().filter(|(id, _, end_ms)| *end_ms <= now && *id != node as i32 + 1).collect();
            Decision::read(false)
        });
        for (id, epoch, _) in silent {
            self.note(format_args!("controller {} finds broker {id} silent", node + 1));
            self.rules.leases.silent.insert((id, epoch));
            self.decide_internally(node, |controller| controller.fence_silent_broker(id, epoch, now));
        }
    }

    fn watch_broker(&mut self, node: usize, (id, epoch): (i32, i64), is_active: bool, watched: &mut Watched) {
        let (now, at) = (self.now, id as usize - 1);
        let broker = &self.nodes[at];
        let is_proxy_down = broker.proxy_down_until > now;
        let listening = broker.process.as_ref().filter(|_| !is_proxy_down).map(|_| broker.incarnation);
        let is_silent =
            !self.network.connects(node, at) || (listening.is_none() && broker.lost_power && !is_proxy_down);
        let is_running = broker.process.as_ref().is_some_and(|it| it.lifecycle.epoch == epoch);
        match watched.connected_to {
            Some(_) if is_silent || watched.connected_to == listening => return,
            Some(_) => {
                watched.connected_to = None;
                watched.watch.closed(is_proxy_down || !broker.lost_power);
                self.decide_internally(node, |controller| {
                    controller.mark_suspect(id, epoch);
                    Decision::read(false)
                });
            }
            None if now < watched.retry_at => return,
            None if is_silent => watched.watch.unreachable(),
            None if listening.is_some() => {
                watched.connected_to = listening;
                watched.watch.connected(!self.plan.proxied);
            }
            // Whatever makes the listener refuse has also closed the heartbeat connection.
            None if watched.watch.refused(false) => {
                hold!(58, !is_running, "controller {} takes the running broker {id} for dead", node + 1);
                self.decide_internally(node, |controller| controller.fence_lost_broker(id, epoch));
            }
            None => {}
        }
        watched.retry_at = now + watched.watch.backoff_ms(is_active);
    }

    /// Makes a decision that no request waits for, if the node is the active controller.
    fn decide_internally(
        &mut self,
        node: usize,
        decide: impl FnOnce(&mut ottla_metadata::Controller) -> Decision<bool>,
    ) {
        let now = self.now;
        self.with_controller(node, |controller| {
            if let Some(decision) = controller.begin_decision(now).map(|turn| decide(turn.controller)) {
                controller.append(decision.map(|_| None));
            }
        });
        self.step(node, |_, _| {});
    }
}
