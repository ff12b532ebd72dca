//! Appends this node's writes one at a time, each on the condition that the log ends where its decision was made.
//!
//! The condition also makes a batch safe to send again: at most one attempt can succeed. If a response is lost, the batch that
//! the copy then reads at that offset shows whether one did.

use std::collections::VecDeque;

use ottla_base::mutant;
use ottla_base::random::splitmix64;

use super::tail::Tail;
use super::{
    Call, CallId, Context, DEADLINE_MS, Effect, Failure, LEASE_MS, Position, Proposal, Reply, RequestId,
    Route,
};

/// The most writes that wait on one node.
const MAX_WRITES: usize = 1_000;
/// What a removal waits beyond the lease, for clocks that run at different rates.
const LEASE_MARGIN_MS: i64 = 20;
/// The pause before a call is repeated.
const BACKOFF_MS: i64 = 50;
/// The longest random pause before a write that has lost to another node is decided again.
const JITTER_MS: u64 = 4;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    CheckingGroup,
    CreatingTopic,
    Deciding,
    Producing(Route),
}

#[derive(Debug)]
struct Write {
    request: RequestId,
    proposal: Proposal,
    deadline_ms: i64,
    call: Option<(CallId, Step)>,
    is_group_checked: bool,
    /// Whether an attempt to append the proposal has ended without a result.
    is_in_doubt: bool,
    /// Whether the batch after the proposal's position has the proposal's records.
    is_in_log: bool,
    retry_ms: i64,
    decide_ms: i64,
    cause: Option<String>,
}

#[derive(Debug)]
pub(super) struct Writer {
    pub(super) conflicts: u64,
    /// Only the first is in progress.
    writes: VecDeque<Write>,
    /// The committed removals, and when no node's lease predates them any more.
    removals: VecDeque<(i64, RequestId)>,
    /// The log is known to reach this offset.
    min_offset: i64,
    random: u64,
}

impl Writer {
    pub(super) fn new(random: u64) -> Writer {
        Writer { conflicts: 0, writes: VecDeque::new(), removals: VecDeque::new(), min_offset: 0, random }
    }

    pub(super) fn has_committed(&self) -> bool {
        self.min_offset > 0
    }

    pub(super) fn awaits(&self, id: CallId) -> bool {
        self.writes.front().and_then(|write| write.call).is_some_and(|(call, _)| call == id)
    }

    pub(super) fn push(&mut self, context: &mut Context, request: RequestId, proposal: Proposal) {
        if self.writes.len() >= MAX_WRITES {
            let message = format!("{MAX_WRITES} writes are waiting on this node already; retry later");
            return context.fail(request, Failure::STORE, message);
        }
        self.writes.push_back(Write {
            request,
            proposal,
            deadline_ms: context.now_ms + DEADLINE_MS,
            call: None,
            is_group_checked: false,
            is_in_doubt: false,
            is_in_log: false,
            retry_ms: i64::MIN,
            decide_ms: i64::MIN,
            cause: None,
        });
    }

    pub(super) fn abandon(&mut self) -> impl Iterator<Item = RequestId> + use<> {
        let writes = std::mem::take(&mut self.writes).into_iter().map(|write| write.request);
        writes.chain(std::mem::take(&mut self.removals).into_iter().map(|(_, request)| request))
    }

    /// Notes the first batch that the copy has applied after `from`.
    pub(super) fn applied(&mut self, from: Position, first_batch: Option<u64>) {
        if let Some(write) = self.writes.front_mut().filter(|write| write.proposal.position == from) {
            write.is_in_log = first_batch == Some(write.proposal.digest);
        }
    }

    pub(super) fn replied(&mut self, context: &mut Context, reply: Reply) {
        let Some(write) = self.writes.front_mut() else { return };
        let Some((_, step)) = write.call.take() else { return };
        let (request, now_ms) = (write.request, context.now_ms);
        match (step, reply) {
            (Step::CheckingGroup, Reply::Done) => (write.is_group_checked, write.cause) = (true, None),
            (Step::Producing(_), Reply::Done) => self.commit(context),
            (Step::Deciding, Reply::Decided(Some(proposal))) => {
                (write.proposal, write.retry_ms) = (proposal, now_ms);
                (write.is_in_doubt, write.is_in_log) = (false, false);
            }
            (Step::Deciding, Reply::Decided(None)) => {
                self.writes.pop_front();
                context.effects.push(Effect::Respond(request));
            }
            (_, Reply::Refused(failure)) => {
                self.writes.pop_front();
                context.effects.push(Effect::Fail(request, failure));
            }
            (_, Reply::Conflict) => {
                self.conflicts += 1;
                // The other write may never be committed, so this one is also sent again.
                write.retry_ms = now_ms + BACKOFF_MS;
                write.decide_ms = now_ms + (splitmix64(&mut self.random) % (JITTER_MS + 1)) as i64;
                write.cause = Some("other writes were appended first".to_owned());
            }
            (_, Reply::Failed(why)) => {
                write.is_in_doubt |= matches!(step, Step::Producing(_));
                // A new topic's leader needs a moment to open its log.
                let backoff_ms = if write.cause.is_none() { BACKOFF_MS / 10 } else { BACKOFF_MS };
                (write.retry_ms, write.cause) = (now_ms + backoff_ms, Some(why));
                if step == Step::Deciding {
                    write.decide_ms = write.retry_ms;
                }
            }
            // The topic exists, and the node's metadata will show it.
            (_, _) if context.topic.is_none() => write.retry_ms = now_ms + BACKOFF_MS,
            (_, _) => {}
        }
    }

    fn commit(&mut self, context: &mut Context) {
        let Some(Write { request, proposal, .. }) = self.writes.pop_front() else { return };
        self.min_offset = proposal.position.offset + 1;
        if proposal.removes_schemas && !mutant::is("schemas-lease-not-awaited") {
            self.removals.push_back((context.now_ms + LEASE_MS + LEASE_MARGIN_MS, request));
        } else {
            context.effects.push(Effect::Respond(request));
        }
    }

    pub(super) fn poll(&mut self, context: &mut Context, tail: &Tail) {
        if tail.is_provisional {
            self.min_offset = 0;
        }
        while let Some(write) = self.writes.front_mut() {
            let is_expired = context.is_due(write.deadline_ms);
            if let Some((call, step)) = write.call {
                let has_moved = matches!(step, Step::Producing(route) if Some(route) != context.leader());
                if !has_moved && !is_expired {
                    break;
                }
                context.effects.push(Effect::Cancel(call));
                write.call = None;
                write.is_in_doubt |= matches!(step, Step::Producing(_));
            }
            if write.is_in_doubt && (write.is_in_log || mutant::is("schemas-doubt-acknowledged")) {
                self.commit(context);
            } else if let Some(failure) =
                misconfiguration(context).or(is_expired.then(|| write.timeout(context)))
            {
                context.effects.push(Effect::Fail(write.request, failure));
                self.writes.pop_front();
            } else {
                write.call = write
                    .next_call(context, tail, self.min_offset)
                    .map(|(call, step)| (context.call(call), step));
                break;
            }
        }
        while let Some((_, request)) = self.removals.pop_front_if(|(at_ms, _)| context.is_due(*at_ms)) {
            context.effects.push(Effect::Respond(request));
        }
    }
}

impl Write {
    fn next_call(&self, context: &mut Context, tail: &Tail, min_offset: i64) -> Option<(Call, Step)> {
        if !self.is_group_checked {
            return context.is_due(self.retry_ms).then_some((Call::CheckGroup, Step::CheckingGroup));
        }
        if context.topic.is_none() {
            return context.is_due(self.retry_ms).then_some((Call::CreateTopic, Step::CreatingTopic));
        }
        let leader = context.leader().filter(|leader| tail.has_caught_up(*leader))?;
        if tail.position.offset < min_offset.max(self.proposal.position.offset) {
            None
        } else if tail.position != self.proposal.position {
            context.is_due(self.decide_ms).then_some((Call::Decide(self.request), Step::Deciding))
        } else {
            context
                .is_due(self.retry_ms)
                .then_some((Call::Produce(self.request, leader), Step::Producing(leader)))
        }
    }

    fn timeout(&self, context: &Context) -> Failure {
        let (name, seconds) = (&context.name, DEADLINE_MS / 1000);
        match (&self.cause, self.is_group_checked) {
            (Some(cause), false) => Failure::new(
                Failure::NO_WRITER,
                format!(
                    "failed to find out whether another registry writes to {name}: {cause}; nothing was written, so retry"
                ),
            ),
            (cause, _) => {
                let cause =
                    cause.as_deref().unwrap_or("the partition is unavailable, or busy with earlier writes");
                let outcome =
                    if self.is_in_doubt { "it may still take effect" } else { "nothing was written" };
                let message = format!(
                    "the write to {name}-0 was not committed within {seconds} s: {cause}; {outcome}, and it is safe to retry"
                );
                Failure::new(Failure::TIMEOUT, message)
            }
        }
    }
}

/// Returns why the topic must not be written.
fn misconfiguration(context: &Context) -> Option<Failure> {
    let (topic, name) = (context.topic.as_ref()?, &context.name);
    if topic.is_imported {
        let message = format!(
            "{name} is read-only while a restore or a mirror holds it; write to the mirror's source, or retry after the \
             restore, failover or promotion"
        );
        return Some(Failure::new(Failure::NO_WRITER, message));
    }
    let message = if topic.partitions != 1 {
        format!(
            "{name} has {} partitions, but the schema registry needs exactly one; copy its records to a compacted topic with \
             one partition, and set ottla.schema.registry.topic to that",
            topic.partitions
        )
    } else if !topic.is_compact_only {
        format!("retention could delete the schemas in {name}; set its cleanup.policy to compact alone")
    } else {
        return None;
    };
    Some(Failure::new(Failure::STORE, message))
}
