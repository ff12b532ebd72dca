//! The read barrier: holds requests until the copy has every write that was acknowledged before they arrived.
//!
//! The leader's high watermark covers the writes of its own and all earlier epochs. But a leader that was paused or cut off
//! may have been replaced without knowing it, so enough replicas must confirm that they are still in its epoch:
//!
//! * A later write is on `min.insync.replicas` replicas, which all know its epoch. Any `replicas - min.insync.replicas + 1`
//!   include one of them.
//! * If fewer respond, all of the ISR and ELR suffice, because the next leader is one of them. That depends on recent
//!   metadata, so it needs the broker's session, and the other replicas get time to object.

use std::collections::{BTreeMap, VecDeque};

use ottla_base::mutant;

use super::tail::{Tail, lost_records};
use super::{Call, CallId, Context, DEADLINE_MS, Effect, Failure, LEASE_MS, Reply, RequestId, Route, Topic};

/// The most requests that wait for a barrier.
const MAX_READS: usize = 10_000;
/// How long barriers fail before known IDs are served without one.
const STALE_AFTER_MS: i64 = 1_000;
/// The interval of polls while a barrier is pending.
const TICK_MS: i64 = 100;
/// A longer gap between two polls means that this node was paused, which is no failure of the partition.
const STALL_MS: i64 = 400;
/// The pause before a call is repeated, at first and once barriers have failed for [`STALE_AFTER_MS`].
const BACKOFF_MS: (i64, i64) = (10, 200);
/// How long a replica outside the ISR and ELR has to report a newer epoch.
const OBJECTION_MS: i64 = 50;
/// The key of the active controller among the brokers that are called.
const CONTROLLER: i32 = -1;

#[derive(Debug)]
struct Read {
    request: RequestId,
    arrived_ms: i64,
    is_known_id: bool,
    /// The first barrier that began after it arrived.
    barrier: u64,
}

#[derive(Debug)]
struct Barrier {
    began_ms: i64,
    /// `None` if the topic is unknown.
    leader: Option<Route>,
    /// The offset that the copy must have had at the start, and then the leader's high watermark.
    offset: i64,
    /// An offset that was committed before it began.
    checkpoint_offset: i64,
    confirmed: Vec<i32>,
    /// The brokers whose call failed, and when to repeat it.
    failed: BTreeMap<i32, i64>,
}

#[derive(Debug, Default)]
pub(super) struct Barriers {
    pub(super) lease_end_ms: i64,
    pub(super) is_stale: bool,
    reads: VecDeque<Read>,
    /// The number of the latest barrier.
    number: u64,
    current: Option<Barrier>,
    /// The call in flight to each broker, and its barrier. One is enough, and more would pile up at a paused broker.
    calls: BTreeMap<i32, (CallId, u64)>,
    /// Since when a barrier has been wanted without one succeeding.
    pending_since_ms: Option<i64>,
    wants_refresh: bool,
    not_before_ms: i64,
    polled_ms: i64,
    cause: Option<String>,
}

impl Barriers {
    pub(super) fn push(&mut self, context: &mut Context, request: RequestId, is_known_id: bool) {
        if self.reads.len() >= MAX_READS {
            let message =
                format!("{MAX_READS} requests are waiting for {} already; retry later", context.name);
            return context.fail(request, Failure::STORE, message);
        }
        let barrier = self.number + u64::from(!mutant::is("schemas-join-running-barrier"));
        self.reads.push_back(Read { request, arrived_ms: context.now_ms, is_known_id, barrier });
    }

    pub(super) fn refresh(&mut self) {
        self.wants_refresh = true;
    }

    /// Fails the requests that cannot be served without a barrier.
    pub(super) fn refuse(&mut self, context: &mut Context, failure: &Failure) {
        self.reads.retain(|read| {
            if !read.is_known_id {
                context.effects.push(Effect::Fail(read.request, failure.clone()));
            }
            read.is_known_id
        });
    }

    pub(super) fn abandon(&mut self) -> impl Iterator<Item = RequestId> + use<> {
        std::mem::take(&mut self.reads).into_iter().map(|read| read.request)
    }

    pub(super) fn replied(&mut self, context: &mut Context, call: CallId, reply: Reply) {
        let Some((&broker, &(_, number))) = self.calls.iter().find(|(_, it)| it.0 == call) else { return };
        self.calls.remove(&broker);
        let is_slow = self.pending_since_ms.is_some_and(|since| context.now_ms - since >= STALE_AFTER_MS);
        let retry_ms = context.now_ms + if is_slow { BACKOFF_MS.1 } else { BACKOFF_MS.0 };
        let Some(barrier) = self.current.as_mut().filter(|_| number == self.number) else { return };
        let is_leader = broker == barrier.leader.map_or(CONTROLLER, |leader| leader.broker);
        let refusal = match reply {
            Reply::Done => return barrier.confirmed.push(broker),
            Reply::Offset(offset) if offset >= barrier.offset => {
                barrier.offset = offset;
                return barrier.confirmed.push(broker);
            }
            Reply::Fenced => {
                self.cause = Some(format!("broker {broker} knows a newer leader epoch than this node"));
                (self.current, self.not_before_ms) = (None, retry_ms);
                return;
            }
            Reply::Refused(failure) => {
                self.cause = Some(failure.message.clone());
                is_leader.then_some(failure)
            }
            Reply::Failed(why) => {
                self.cause = Some(why);
                None
            }
            _ => {
                self.cause = Some(format!("broker {broker} has fewer records than this node has read"));
                None
            }
        };
        barrier.failed.insert(broker, retry_ms);
        refusal.inspect(|failure| self.refuse(context, failure));
    }

    pub(super) fn poll(&mut self, context: &mut Context, tail: &mut Tail, has_session: bool) {
        let now_ms = context.now_ms;
        if now_ms - std::mem::replace(&mut self.polled_ms, now_ms) > STALL_MS {
            self.pending_since_ms = self.pending_since_ms.map(|_| now_ms);
        }
        let (leader, exists) = (context.leader(), context.topic.is_some());
        self.current.take_if(|barrier| barrier.leader != leader || exists != leader.is_some());
        if let Some(barrier) = self.current.take() {
            if barrier.has_passed(context, tail, has_session) {
                if barrier.offset < barrier.checkpoint_offset {
                    return context.halt(&lost_records(&context.name, barrier.checkpoint_offset));
                }
                while let Some(read) = self.reads.pop_front_if(|read| read.barrier <= self.number) {
                    context.effects.push(Effect::Serve(read.request));
                }
                (self.lease_end_ms, self.pending_since_ms) = (barrier.began_ms + LEASE_MS, None);
                (self.is_stale, self.cause, tail.is_loaded) = (false, None, true);
                tail.confirmed_ms = Some(barrier.began_ms);
            } else {
                self.current = Some(barrier);
            }
        }
        let is_wanted = std::mem::take(&mut self.wants_refresh) || !self.reads.is_empty();
        if is_wanted || !tail.is_loaded || tail.needs_barrier(context) {
            self.pending_since_ms.get_or_insert(now_ms);
        }
        let Some(since_ms) = self.pending_since_ms else { return };
        context.is_due(now_ms + TICK_MS);
        let can_begin = context.has_metadata && exists == leader.is_some();
        if self.current.is_none() && can_begin && context.is_due(self.not_before_ms) {
            self.number += 1;
            let offset =
                if leader.is_some_and(|it| tail.has_caught_up(it)) { tail.position.offset } else { 0 };
            let (confirmed, failed) = Default::default();
            let checkpoint_offset = if context.is_imported() { 0 } else { context.checkpoint_offset };
            self.current =
                Some(Barrier { began_ms: now_ms, leader, offset, checkpoint_offset, confirmed, failed });
        }
        self.send_calls(context);
        // An ID that a failover has removed is given to another schema.
        if tail.is_loaded && !tail.is_provisional && context.is_due(since_ms + STALE_AFTER_MS) {
            (self.is_stale, self.lease_end_ms) = (true, now_ms + STALL_MS);
            self.reads.retain(|read| {
                context.effects.extend(read.is_known_id.then_some(Effect::ServeStale(read.request)));
                !read.is_known_id
            });
        }
        while let Some(read) = self.reads.pop_front_if(|read| context.is_due(read.arrived_ms + DEADLINE_MS)) {
            let message = self.timeout_message(context, tail);
            context.fail(read.request, Failure::TIMEOUT, message);
        }
    }

    fn send_calls(&mut self, context: &mut Context) {
        let Some(barrier) = &self.current else { return };
        let brokers = context.topic.as_ref().map_or_else(|| vec![CONTROLLER], |topic| topic.replicas.clone());
        for broker in brokers {
            if barrier.confirmed.contains(&broker)
                || self.calls.contains_key(&broker)
                || barrier.failed.get(&broker).is_some_and(|retry_ms| !context.is_due(*retry_ms))
            {
                continue;
            }
            let call = match barrier.leader {
                None => Call::ConfirmAbsence,
                Some(leader) if leader.broker == broker => Call::HighWatermark(leader),
                Some(_) if mutant::is("schemas-leader-unconfirmed") => continue,
                Some(leader) => Call::Confirm(Route { broker, ..leader }),
            };
            self.calls.insert(broker, (context.call(call), self.number));
        }
    }

    fn timeout_message(&self, context: &Context, tail: &Tail) -> String {
        let cause = match tail.cause.as_ref().or(self.cause.as_ref()) {
            _ if !context.has_metadata => "this broker has not joined the cluster yet",
            _ if context.is_imported() && context.leader().is_none() => {
                "the partition has no leader, or the topic was deleted during its import; restart this node if it is gone for good"
            }
            _ if context.topic.is_some() && context.leader().is_none() => "the partition has no leader",
            Some(cause) => cause,
            None if tail.is_loaded => "too few of its replicas have responded",
            None => "the records are still being loaded",
        };
        format!(
            "this node could not catch up with {}-0 within {} s: {cause}; retry, or use another node",
            context.name,
            DEADLINE_MS / 1000
        )
    }
}

impl Barrier {
    fn has_passed(&self, context: &mut Context, tail: &Tail, has_session: bool) -> bool {
        let (Some(leader), Some(topic)) = (self.leader, &context.topic) else {
            return !self.confirmed.is_empty();
        };
        if !self.confirmed.contains(&leader.broker)
            || !tail.has_caught_up(leader)
            || tail.position.offset < self.offset
        {
            return false;
        }
        if self.confirmed.len() >= quorum(topic) || mutant::is("schemas-leader-unconfirmed") {
            return true;
        }
        let has_replied = |broker| self.confirmed.contains(broker) || self.failed.contains_key(broker);
        has_session
            && topic.electable.iter().all(|broker| self.confirmed.contains(broker))
            && (topic.replicas.iter().all(has_replied) || context.is_due(self.began_ms + OBJECTION_MS))
    }
}

/// The number of replicas that includes one of every set that can commit a write.
fn quorum(topic: &Topic) -> usize {
    topic.replicas.len().saturating_sub(topic.min_insync_replicas.max(1)) + 1
}
