//! Follows the committed records of the partition, and notices when its log no longer continues the copy.

use ottla_base::mutant;
use tracing::{info, warn};

use super::{Call, CallId, Context, Effect, Failure, Position, Reply, Route};

const BACKOFF_MS: i64 = 100;
/// The pause after a batch that cannot be read. Each attempt may decompress much of it.
const UNREADABLE_BACKOFF_MS: i64 = 2_000;

#[derive(Debug, Clone, Copy, Default)]
enum Step {
    #[default]
    Idle,
    Fetching {
        call: CallId,
        route: Route,
        sent_ms: i64,
    },
    Applying(CallId),
    Resetting(CallId),
}

#[derive(Debug, Default)]
pub(super) struct Tail {
    pub(super) position: Position,
    /// Whether this process has ever applied a batch.
    pub(super) has_seen_records: bool,
    /// Whether a barrier has succeeded since the copy was last emptied.
    pub(super) is_loaded: bool,
    /// Why the last fetch failed.
    pub(super) cause: Option<String>,
    /// Whether the copy has applied a batch since it was last emptied.
    pub(super) has_records: bool,
    /// Whether a failover or a failback may remove records that the copy has.
    pub(super) is_provisional: bool,
    /// Whether the copy is of an earlier topic, and must be emptied.
    pub(super) is_replaced: bool,
    step: Step,
    /// The route and the time before which it is not tried again.
    backoff: Option<(Route, i64)>,
    /// The last leader whose log was seen to continue the copy, and its high watermark then.
    verified: Option<(Route, i64)>,
    /// The start of the last barrier that has passed since the copy was emptied. No replica removes a tombstone that the copy
    /// lacks before this time plus `delete.retention.ms`. A fetch cannot show that, because the high watermark of a new or
    /// deposed leader may be too low.
    pub(super) confirmed_ms: Option<i64>,
    /// The leader that returned the copy's first records, and when they were requested. That time is such a bound for this
    /// leader's log alone: it may have been deposed long before.
    first_fetch: Option<(Route, i64)>,
}

pub(super) fn lost_records(name: &str, offset: i64) -> String {
    format!(
        "{name} has lost committed records before offset {offset}, for example in an unclean leader election"
    )
}

impl Tail {
    pub(super) fn awaits(&self, id: CallId) -> bool {
        matches!(self.step, Step::Fetching { call, .. } | Step::Applying(call) | Step::Resetting(call) if call == id)
    }

    /// Whether the copy has all that this leader had committed at its last response. A copy that is further behind may lack a
    /// key altogether: compaction removes a record in favour of a later one.
    pub(super) fn has_caught_up(&self, leader: Route) -> bool {
        self.verified.is_some_and(|(route, end)| route == leader && self.position.offset >= end)
    }

    /// Whether a barrier must confirm the copy, so that the next record does not make an idle node load the topic again.
    pub(super) fn needs_barrier(&self, context: &Context) -> bool {
        let retention_ms = context.topic.as_ref().map(|topic| topic.delete_retention_ms);
        let is_older = |age_ms: i64| self.confirmed_ms.is_none_or(|ms| context.now_ms - ms > age_ms);
        self.has_records && retention_ms.is_some_and(|ms| is_older(ms / 2))
    }

    /// Whether this leader may have removed the tombstone of a value that the copy has.
    fn may_lack_tombstones(&self, context: &Context, leader: Route) -> bool {
        let retention_ms = context.topic.as_ref().map_or(0, |topic| topic.delete_retention_ms);
        let first_ms = self.first_fetch.filter(|(route, _)| *route == leader).map(|(_, ms)| ms);
        self.has_records
            && self.confirmed_ms.max(first_ms).is_none_or(|ms| context.now_ms - ms > retention_ms)
    }

    pub(super) fn forget_topic(&mut self) {
        (self.verified, self.is_loaded) = (None, false);
    }

    pub(super) fn poll(&mut self, context: &mut Context) {
        let leader = context.leader();
        if let Step::Fetching { call, route, .. } = self.step
            && (Some(route) != leader || self.is_replaced)
        {
            context.effects.push(Effect::Cancel(call));
            self.step = Step::Idle;
        }
        if matches!(self.step, Step::Idle) && std::mem::take(&mut self.is_replaced) {
            info!("loading {} again: an import has replaced the topic", context.name);
            self.reset(context, 0);
        }
        let (Step::Idle, Some(route)) = (self.step, leader) else { return };
        if self.backoff.is_none_or(|(failed, until_ms)| failed != route || context.is_due(until_ms)) {
            let call = Call::Fetch { route, position: self.position, may_wait: self.has_caught_up(route) };
            self.step = Step::Fetching { call: context.call(call), route, sent_ms: context.now_ms };
        }
    }

    /// Returns a failure if waiting for the copy is pointless.
    pub(super) fn replied(&mut self, context: &mut Context, reply: Reply) -> Option<Failure> {
        let (name, offset) = (context.name.clone(), self.position.offset);
        let refusal = match (std::mem::take(&mut self.step), reply) {
            (Step::Fetching { route, .. }, _) if Some(route) != context.leader() || self.is_replaced => {
                return None;
            }
            (Step::Fetching { route, sent_ms, .. }, Reply::Fetched { records, high_watermark }) => {
                (self.verified, self.cause) = (Some((route, high_watermark)), None);
                self.is_provisional &= context.is_imported();
                if !self.has_records {
                    self.first_fetch = Some((route, sent_ms));
                }
                if records.is_empty() {
                    // A leader returns no records below its high watermark while its disk is busy.
                    self.backoff = (high_watermark > offset).then_some((route, context.now_ms + 1));
                } else if self.may_lack_tombstones(context, route) && !mutant::is("schemas-miss-tombstones") {
                    info!("loading {name} again: this node may have missed tombstones (delete.retention.ms)");
                    self.reset(context, 0);
                } else {
                    (self.has_records, self.has_seen_records) = (true, true);
                    self.step = Step::Applying(context.call(Call::Apply(records)));
                }
                return None;
            }
            (Step::Applying(_), Reply::Applied { position, .. }) if position.offset > offset => {
                self.position = position;
                return None;
            }
            (Step::Resetting(_), Reply::Applied { position, .. }) => {
                self.position = position;
                return None;
            }
            (Step::Resetting(_), reply) => {
                context.halt(&format!("its copy could not be emptied ({reply:?})"));
                return None;
            }
            (_, Reply::OutOfRange { start, end }) if start > offset => {
                // The policy may have been another one earlier, so it does not prove that nothing was lost.
                let is_usable = start < end && context.topic.as_ref().is_some_and(|it| it.is_compact_only);
                if is_usable && start <= context.accepted_start && !self.has_records {
                    warn!(
                        "{name} starts at offset {start}; the schema registry serves the records from there on"
                    );
                    self.reset(context, start);
                    return None;
                }
                let cause = format!("the records of {name} before offset {start} were deleted");
                if self.has_seen_records {
                    context.halt(&cause);
                    return None;
                }
                let otherwise = match start < end {
                    true => format!(
                        "accept their loss: set ottla.schema.registry.start.offset={start} on every broker, and restart \
                         them all"
                    ),
                    false => "delete the topic to start an empty registry".to_owned(),
                };
                let message = format!(
                    "{cause}, so their IDs could be given to other schemas; set cleanup.policy=compact, and then restore \
                     the records, or {otherwise}"
                );
                Failure::new(Failure::STORE, message)
            }
            (_, Reply::Diverged | Reply::OutOfRange { .. }) if self.has_records => {
                if self.is_provisional {
                    info!("loading {name} again: a failover or a failback has truncated it");
                    self.reset(context, 0);
                } else {
                    context.halt(&lost_records(&name, offset));
                }
                return None;
            }
            (Step::Applying(_), Reply::Refused(failure)) => {
                self.cause = Some(failure.message.clone());
                self.backoff = context.leader().map(|route| (route, context.now_ms + UNREADABLE_BACKOFF_MS));
                return Some(failure);
            }
            (_, Reply::Refused(failure)) => failure,
            (_, Reply::Failed(why)) => return self.retry(context, why),
            (_, _) => return self.retry(context, format!("no batch was found at offset {offset}")),
        };
        self.retry(context, refusal.message.clone());
        Some(refusal)
    }

    fn retry(&mut self, context: &Context, why: String) -> Option<Failure> {
        self.cause = Some(why);
        self.backoff = context.leader().map(|route| (route, context.now_ms + BACKOFF_MS));
        None
    }

    fn reset(&mut self, context: &mut Context, offset: i64) {
        (self.has_records, self.is_loaded, self.verified) = (false, false, None);
        self.confirmed_ms = None;
        self.step = Step::Resetting(context.call(Call::Reset(Position { offset, ..Position::START })));
    }
}
