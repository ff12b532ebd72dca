//! A node's copy of the registry, and the effects of its protocol. This replaces `broker/src/registry/store`.

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use ottla_registry::consistency::{
    Call, CallId, Effect, Event as Input, LEASE_MS, Position, Proposal, Protocol, Reply, RequestId, digest,
};
use ottla_registry::{Access, Registry, Response};
use ottla_schemas::Compatibility;

use super::clients::{Pending, Write, decide};
use super::partition::Fetched;
use super::{Caller, Event, World};

const CALL_TIMEOUT_MS: i64 = 600;

pub struct Store {
    protocol: Protocol,
    registry: Registry,
    position: Position,
    /// The calls without a reply, and their deadlines.
    pub calls: BTreeMap<CallId, i64>,
    /// The batches of the responses to each Fetch. A response's bytes are the number of its call.
    fetched: BTreeMap<CallId, Vec<Fetched>>,
    /// Each request, with the copy's response if it is a known ID.
    requests: BTreeMap<RequestId, (Pending, Option<Response>)>,
    decisions: BTreeMap<RequestId, Rc<Write>>,
    last_request: RequestId,
    poll_ms: i64,
}

impl Store {
    pub fn new(seed: u64) -> Store {
        Store {
            protocol: Protocol::new("_schemas", seed),
            registry: Registry::new(Compatibility::None),
            position: Position::START,
            calls: BTreeMap::new(),
            fetched: BTreeMap::new(),
            requests: BTreeMap::new(),
            decisions: BTreeMap::new(),
            last_request: 0,
            poll_ms: 0,
        }
    }

    /// The number of requests without a response.
    pub fn pending(&self) -> usize {
        self.requests.len()
    }

    fn decide(&mut self, id: RequestId) -> Option<Proposal> {
        let pending = &self.requests[&id].0;
        let decision = decide(&self.registry, &pending.request);
        let proposal = Proposal::of(&decision, self.position);
        self.decisions.insert(id, Rc::new(Write::new(pending.operation, decision, self.position)));
        proposal
    }

    fn apply(&mut self, bytes: &[u8]) -> Reply {
        let call = CallId::from_be_bytes(bytes.try_into().expect("SIM: the number of a call"));
        let batches = self.fetched.remove(&call).expect("SIM: the batches of a response");
        self.fetched.clear();
        let is_next = batches[0].0.first().is_some_and(|(offset, _)| *offset == self.position.offset);
        let next = batches[0].0.iter().filter(|_| is_next);
        let first_batch = digest(next.map(|(_, it)| (&it.key[..], it.value.as_deref())));
        for (records, end) in batches {
            for (offset, record) in records {
                self.registry.apply(offset, 0, &record.key, record.value.as_deref());
            }
            self.position = end;
        }
        Reply::Applied { position: self.position, first_batch: Some(first_batch) }
    }
}

impl World {
    /// Returns the bytes of a Fetch response with these batches.
    pub(super) fn carry(&mut self, caller: Caller, batches: Vec<Fetched>) -> Bytes {
        let node = &mut self.nodes[caller.node];
        if batches.is_empty() || node.incarnation != caller.incarnation {
            return Bytes::new();
        }
        node.store.fetched.insert(caller.call, batches);
        Bytes::copy_from_slice(&caller.call.to_be_bytes())
    }

    /// A request arrives.
    pub(super) fn execute(&mut self, node: usize, pending: Pending) {
        let store = &mut self.nodes[node].store;
        let is_by_id = pending.request.access() == Access::ReadById;
        let known = is_by_id
            .then(|| decide(&store.registry, &pending.request))
            .filter(|it| it.response.status == 200 && !it.needs_barrier)
            .map(|it| it.response);
        let lease_left_ms = store.protocol.lease_end_ms().saturating_sub(self.now);
        if let Some(response) = known.as_ref().filter(|_| lease_left_ms > 0) {
            let is_stale = store.protocol.is_stale();
            self.responded(node, &pending, response, is_stale);
            if lease_left_ms < LEASE_MS / 2 {
                self.input(node, Input::Refresh);
            }
            return;
        }
        store.last_request += 1;
        let (request, is_known_id) = (store.last_request, known.is_some());
        store.requests.insert(request, (pending, known));
        self.input(node, Input::Read { request, is_known_id });
    }

    pub(super) fn input(&mut self, node: usize, input: Input) {
        self.nodes[node].store.protocol.handle(self.now, input);
        self.poll(node);
    }

    pub(super) fn poll(&mut self, node: usize) {
        if !self.nodes[node].is_up {
            return;
        }
        let has_session = self.now < self.nodes[node].broker.session_until;
        let store = &mut self.nodes[node].store;
        let effects = store.protocol.poll(self.now, has_session);
        let next_ms = store.protocol.next_poll_ms();
        if next_ms != i64::MAX && (next_ms < store.poll_ms || store.poll_ms <= self.now) {
            store.poll_ms = next_ms;
            self.after(next_ms - self.now, Event::Poll(node));
        }
        // Calls first, because a response leads to further inputs.
        let (calls, responses): (Vec<_>, Vec<_>) =
            effects.into_iter().partition(|effect| matches!(effect, Effect::Call(..) | Effect::Cancel(_)));
        calls.into_iter().chain(responses).for_each(|effect| self.carry_out(node, effect));
    }

    pub(super) fn expire_calls(&mut self, node: usize) {
        let calls = &mut self.nodes[node].store.calls;
        for (call, _) in calls.extract_if(.., |_, deadline| *deadline <= self.now).collect::<Vec<_>>() {
            self.input(node, Input::Reply(call, Reply::Failed("timed out".to_owned())));
        }
    }

    fn carry_out(&mut self, node: usize, effect: Effect) {
        let store = &mut self.nodes[node].store;
        match effect {
            Effect::Call(id, call) => self.call(node, id, call),
            Effect::Cancel(id) => drop(store.calls.remove(&id)),
            Effect::Serve(request) => match store.decide(request) {
                Some(proposal) => self.input(node, Input::Write { request, proposal }),
                None => self.carry_out(node, Effect::Respond(request)),
            },
            Effect::ServeStale(request) => {
                let (pending, known) = store.requests.remove(&request).expect("SIM: a pending request");
                self.responded(
                    node,
                    &pending,
                    &known.expect("invariant 74 broken: an unknown ID skipped its barrier"),
                    true,
                );
            }
            Effect::Respond(request) => {
                let (pending, _) = store.requests.remove(&request).expect("SIM: a pending request");
                let write = store.decisions.remove(&request).expect("SIM: a decision");
                self.clients.acknowledge(&write);
                self.responded(node, &pending, &write.decision.response, false);
            }
            Effect::Fail(request, failure) => {
                let (pending, _) = store.requests.remove(&request).expect("SIM: a pending request");
                store.decisions.remove(&request);
                self.trace
                    .note(self.now, format_args!("node {node} fails {:?}: {failure}", pending.operation));
            }
            Effect::Halt(why) => {
                panic!("invariant 73 broken: node {node} halts although no record was lost: {why}")
            }
        }
    }

    fn call(&mut self, node: usize, id: CallId, call: Call) {
        let caller = Caller { node, incarnation: self.nodes[node].incarnation, call: id };
        let store = &mut self.nodes[node].store;
        // The copy's own operations do not time out.
        store.calls.insert(id, i64::MAX);
        let reply = match call {
            Call::Apply(bytes) => store.apply(&bytes),
            Call::Reset(position) => {
                (store.registry, store.position) = (Registry::new(Compatibility::None), position);
                self.trace.note(self.now, format_args!("node {node} loads the topic again"));
                Reply::Applied { position, first_batch: None }
            }
            Call::Decide(request) => Reply::Decided(store.decide(request)),
            Call::CheckGroup => Reply::Done,
            Call::ConfirmAbsence | Call::CreateTopic => {
                let is_done = self.reaches_controller(node)
                    && if call == Call::CreateTopic { self.create_topic() } else { !self.topic_exists() };
                if is_done { Reply::Done } else { Reply::Failed("CreateTopics failed".to_owned()) }
            }
            Call::Fetch { route, .. }
            | Call::HighWatermark(route)
            | Call::Confirm(route)
            | Call::Produce(_, route) => {
                store.calls.insert(id, self.now + CALL_TIMEOUT_MS);
                let write = if let Call::Produce(request, _) = call {
                    store.decisions.get(&request).cloned()
                } else {
                    None
                };
                let broker = route.broker as usize;
                return self.send(node, broker, Event::Call(broker, caller, call, write));
            }
        };
        let delay = self.random.between(0, 2);
        self.after(delay, Event::Reply(caller, reply));
    }
}
