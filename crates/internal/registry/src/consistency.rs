//! Keeps the copies of the registry on all nodes consistent.
//!
//! No node is the writer. Each follows the committed records of the topic's partition 0, and decides requests on its own
//! copy:
//!
//! * `tail` fetches the records, and halts the copy if the log has lost any that it has applied.
//! * `barrier` holds a request until the copy has every write that was acknowledged before it arrived.
//! * `writer` appends a decision only if the log still ends where the copy ended, and otherwise has it decided again.
//! * `checkpoint` is kept outside the topic, and halts a copy that is loaded after the topic has lost records.

mod barrier;
mod checkpoint;
mod messages;
mod tail;
#[cfg(test)]
mod tests;
mod writer;

use std::hash::{DefaultHasher, Hash, Hasher};

use barrier::Barriers;
pub use checkpoint::{CHECKPOINT_KEY, Checkpoint};
pub use messages::{
    Call, CallId, Effect, Event, Failure, Position, Proposal, Reply, RequestId, Route, Topic,
};
use tail::Tail;
use writer::Writer;

/// How long a read, and then a write, is retried. It exceeds a broker's session, after which a silent leader is replaced.
pub const DEADLINE_MS: i64 = 15_000;
/// How long after the start of a successful barrier a known ID is served without another.
pub const LEASE_MS: i64 = 100;

/// The consistency protocol of one node.
///
/// # Calling contract
/// Pass events to [`Protocol::handle`], then call [`Protocol::poll`] and carry out its effects in order. Poll again at
/// [`Protocol::next_poll_ms`]. Every [`Call`] that is not cancelled needs exactly one [`Reply`], so give each a timeout. Times
/// come from one monotonic clock.
#[derive(Debug)]
pub struct Protocol {
    context: Context,
    tail: Tail,
    barriers: Barriers,
    writer: Writer,
}

/// What the parts of the protocol share.
#[derive(Debug)]
struct Context {
    name: String,
    /// The operator has accepted the loss of the records before this offset.
    accepted_start: i64,
    /// Whether the node's metadata has been loaded.
    has_metadata: bool,
    topic: Option<Topic>,
    /// The offset of the cluster's checkpoint, or 0.
    checkpoint_offset: i64,
    now_ms: i64,
    next_poll_ms: i64,
    last_call: CallId,
    effects: Vec<Effect>,
    /// Why the copy must not be used until the node restarts.
    halt: Option<String>,
}

impl Context {
    fn call(&mut self, call: Call) -> CallId {
        self.last_call += 1;
        self.effects.push(Effect::Call(self.last_call, call));
        self.last_call
    }

    /// Returns whether `at_ms` has come. If not, it schedules a poll for then.
    fn is_due(&mut self, at_ms: i64) -> bool {
        if at_ms > self.now_ms {
            self.next_poll_ms = self.next_poll_ms.min(at_ms);
        }
        at_ms <= self.now_ms
    }

    fn leader(&self) -> Option<Route> {
        self.topic.as_ref().filter(|topic| topic.leader >= 0).map(|topic| topic.route(topic.leader))
    }

    fn fail(&mut self, request: RequestId, code: u32, message: String) {
        self.effects.push(Effect::Fail(request, Failure { code, message }));
    }

    fn is_imported(&self) -> bool {
        self.topic.as_ref().is_some_and(|topic| topic.is_imported)
    }

    fn halt(&mut self, cause: &str) {
        if self.halt.is_none() {
            let message = format!(
                "the schema registry of this node has stopped, so that no ID is given to a second schema: {cause}; restart \
                 this node once that is corrected. To replace the topic, or to accept that lost IDs are given out again, \
                 first delete the cluster-wide setting {CHECKPOINT_KEY}"
            );
            self.effects.push(Effect::Halt(message.clone()));
            self.halt = Some(message);
        }
    }

    /// Halts unless the checkpoint is of the current topic. Only a barrier can tell whether the log still reaches its offset.
    fn check_topic(&mut self, text: &str) {
        let (name, id) = (&self.name, self.topic.as_ref().map(|topic| topic.id));
        let cause = match Checkpoint::parse(text) {
            None => format!("{CHECKPOINT_KEY} is not in the form TOPIC/TOPIC_ID/OFFSET"),
            Some(Checkpoint { topic, .. }) if topic != *name => {
                format!(
                    "the cluster's registry uses the topic {topic}, but ottla.schema.registry.topic is {name}"
                )
            }
            Some(Checkpoint { topic_id, .. }) if Some(topic_id) != id => {
                format!("the topic {name} was deleted")
            }
            Some(Checkpoint { offset, .. }) => return self.checkpoint_offset = offset,
        };
        self.halt(&cause);
    }
}

impl Protocol {
    /// Creates the protocol for an empty copy of `topic`. `seed` determines the jitter of retries.
    pub fn new(topic: &str, seed: u64) -> Protocol {
        let context = Context {
            name: topic.to_owned(),
            accepted_start: 0,
            has_metadata: false,
            topic: None,
            checkpoint_offset: 0,
            now_ms: 0,
            next_poll_ms: i64::MAX,
            last_call: 0,
            effects: Vec::new(),
            halt: None,
        };
        Protocol { context, tail: Tail::default(), barriers: Barriers::default(), writer: Writer::new(seed) }
    }

    /// Allows loading a log that starts at `offset` or earlier, although the deleted records may have had IDs.
    #[must_use]
    pub fn accepting_start(mut self, offset: i64) -> Protocol {
        self.context.accepted_start = offset;
        self
    }

    /// Takes an event.
    pub fn handle(&mut self, now_ms: i64, event: Event) {
        let Protocol { context, tail, barriers, writer } = self;
        context.now_ms = now_ms;
        match event {
            Event::Metadata(topic) => {
                // A failback may delete an imported topic and copy it again. In between, no write must create an empty one.
                let awaited = context.topic.clone().filter(|it| it.is_imported && tail.has_seen_records);
                let topic = topic.or(awaited.map(|it| Topic { leader: -1, ..it }));
                let id = |topic: &Option<Topic>| topic.as_ref().map(|topic| topic.id);
                if context.topic.is_some() && id(&context.topic) != id(&topic) {
                    if context.is_imported() && topic.as_ref().is_some_and(|it| it.is_imported) {
                        tail.is_replaced = true;
                    } else if tail.has_seen_records || writer.has_committed() {
                        context.halt(&format!("the topic {} was deleted", context.name));
                    }
                    tail.forget_topic();
                }
                (context.has_metadata, context.topic) = (true, topic);
                tail.is_provisional |= context.is_imported();
            }
            Event::Checkpoint(Some(text)) => context.check_topic(&text),
            Event::Checkpoint(None) => context.checkpoint_offset = 0,
            Event::Read { request, is_known_id } => barriers.push(context, request, is_known_id),
            Event::Refresh => barriers.refresh(),
            Event::Write { request, proposal } => writer.push(context, request, proposal),
            Event::Reply(..) if context.halt.is_some() => {}
            Event::Reply(call, reply) if tail.awaits(call) => {
                if let Reply::Applied { first_batch, .. } = reply {
                    writer.applied(tail.position, first_batch);
                }
                if let Some(failure) = tail.replied(context, reply) {
                    barriers.refuse(context, &failure);
                }
            }
            Event::Reply(call, reply) if writer.awaits(call) => writer.replied(context, reply),
            Event::Reply(call, reply) => barriers.replied(context, call, reply),
        }
    }

    /// Fires the expired timers, and returns what the caller must do. `has_session` is whether the active controller has
    /// renewed this broker's session, which bounds the age of its metadata.
    pub fn poll(&mut self, now_ms: i64, has_session: bool) -> Vec<Effect> {
        let Protocol { context, tail, barriers, writer } = self;
        (context.now_ms, context.next_poll_ms) = (now_ms, i64::MAX);
        if context.halt.is_none() {
            tail.poll(context);
            barriers.poll(context, tail, has_session);
        }
        if let Some(message) = context.halt.clone() {
            for request in barriers.abandon().chain(writer.abandon()) {
                context.fail(request, Failure::STORE, message.clone());
            }
        } else {
            writer.poll(context, tail);
        }
        std::mem::take(&mut context.effects)
    }

    /// The time of the next timer, or `i64::MAX`.
    pub fn next_poll_ms(&self) -> i64 {
        self.context.next_poll_ms
    }

    /// The time until which a successful [`Access::ReadById`](crate::Access::ReadById) needs no barrier. Send
    /// [`Event::Refresh`] when less than half of [`LEASE_MS`] is left.
    pub fn lease_end_ms(&self) -> i64 {
        if self.is_loaded() { self.barriers.lease_end_ms } else { i64::MIN }
    }

    /// Whether barriers keep failing, so that the lease covers IDs that may have been deleted.
    pub fn is_stale(&self) -> bool {
        self.barriers.is_stale
    }

    /// Whether the copy has caught up once, and has not halted.
    pub fn is_loaded(&self) -> bool {
        self.context.halt.is_none() && self.tail.is_loaded
    }

    /// The end of the records that the copy has for good. Whenever it changes, store it if it
    /// [replaces](Checkpoint::replaces) the cluster's.
    pub fn checkpoint(&self) -> Option<Checkpoint> {
        let Protocol { context, tail, .. } = self;
        let (topic_id, offset) = (context.topic.as_ref()?.id, tail.position.offset);
        (context.halt.is_none() && tail.has_records && !tail.is_provisional && offset > 0)
            .then(|| Checkpoint { topic: context.name.clone(), topic_id, offset })
    }

    /// The number of appends that another write has preceded.
    pub fn conflicts(&self) -> u64 {
        self.writer.conflicts
    }
}

/// Identifies a batch by its keys and values, which a broker's recompression does not change.
pub fn digest<'a>(records: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>) -> u64 {
    let mut hasher = DefaultHasher::new();
    records.into_iter().for_each(|record| record.hash(&mut hasher));
    hasher.finish()
}

/// Returns whether a member of a classic group may be elected as the writer of Confluent's registry or Karapace. A
/// rebalancing group does not show its members' metadata, so they all may.
pub fn may_be_writer(protocol_type: &str, member_metadata: &[u8]) -> bool {
    let is_ineligible = |member: serde_json::Value| member["master_eligibility"] == false;
    protocol_type == "sr" && !serde_json::from_slice(member_metadata).is_ok_and(is_ineligible)
}
