//! The side effects of replica calls, which the caller carries out.

use ottla_base::mutant;
use ottla_log::Log;
use ottla_replication::leader::Proposal;

use crate::Replica;
use crate::role::Role;

/// The notifications that are due after a call. They can be delivered after releasing the replica's lock.
#[derive(Debug, Default)]
#[must_use = "dropping this leaves delayed operations asleep and loses an ISR proposal"]
pub struct Effects {
    /// The high watermark, if it moved.
    pub high_watermark: Option<i64>,
    /// Whether the partition's delayed operations (Kafka's purgatory) must be rechecked, because the log end
    /// offset, a watermark, the log start offset or the role changed.
    pub wakes: bool,
    /// Whether the leader or the next follower request changed, so the fetcher must call
    /// [`Replica::next_request`] again.
    pub asks_anew: bool,
    /// An ISR change to send to the controller. Pass the response to [`Replica::handle_alter_partition_response`].
    pub proposal: Option<Proposal>,
}

/// The delayed operations that [`Effects::wakes`] concerns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// Only the log end offset moved, which concerns only the fetches of followers.
    LogEnd,
    /// Only the high watermark moved. That concerns all operations, but a follower can learn it with the next records.
    HighWatermark,
    /// Any other change, which concerns all operations.
    Other,
}

/// The offsets at the last [`Replica::take_effects`], kept to detect changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct NotifiedOffsets {
    log_start: i64,
    high_watermark: i64,
    /// Tracked only on a leader, whose followers read up to it.
    log_end: Option<i64>,
}

impl NotifiedOffsets {
    pub(crate) fn of(log: &Log, role: &Role) -> NotifiedOffsets {
        NotifiedOffsets {
            log_start: log.log_start(),
            high_watermark: log.high_watermark(),
            log_end: matches!(role, Role::Leads(_)).then(|| log.log_end()),
        }
    }
}

impl Replica {
    /// Takes the accumulated effects. Call it after every method that takes a [`Host`](crate::Host) or closes the replica, before
    /// the next call. The change is present if [`Effects::wakes`] is set, so that the caller wakes only the operations concerned.
    #[inline]
    pub fn take_effects(&mut self) -> (Effects, Option<Change>) {
        let mut effects = std::mem::take(&mut self.effects);
        let mut change = effects.wakes.then_some(Change::Other);
        if let Some(log) = &self.log {
            let now = NotifiedOffsets::of(log, &self.role);
            let before = std::mem::replace(&mut self.notified, now);
            effects.high_watermark = Some(now.high_watermark).filter(|it| *it != before.high_watermark);
            change = change.or(match (now.log_end != before.log_end, effects.high_watermark.is_some()) {
                _ if now.log_start != before.log_start => Some(Change::Other),
                (true, true) => Some(Change::Other),
                (true, false) if mutant::is("append-taken-for-watermark") => Some(Change::HighWatermark),
                (true, false) => Some(Change::LogEnd),
                (false, true) if !mutant::is("watermark-unheard") => Some(Change::HighWatermark),
                (false, _) => None,
            });
        }
        effects.wakes = change.is_some();
        (effects, change)
    }
}
