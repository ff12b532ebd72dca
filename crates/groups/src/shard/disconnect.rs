//! Members whose connection has ended. A process that is gone says nothing any more, and its partitions have no reader until its
//! session is over; one that lives comes back by another connection, and by its next heartbeat.

use std::sync::Arc;

use super::context::{ShardContext, Timer};
use super::modern::Kept;
use super::{Group, Shard};
use crate::modern::ModernGroup;

/// The answer to a SyncGroup waits for the log, and a session begins with it: one that began so soon after a member was heard came of
/// the same request.
const ANSWERED_MS: i64 = 1_000;

/// `heartbeat.interval.ms` of classic clients that do not set it.
const CLASSIC_INTERVAL_MS: i32 = 3_000;

impl Shard {
    /// A client has ended the connection on which a member was heard last, at `heard_ms`, and `apart_ms` before that. It has two fifths of
    /// its session to be heard by another one, and at least the time of two heartbeats. Static members keep all of it: they are expected
    /// back.
    pub fn member_disconnected(
        &mut self,
        now_ms: i64,
        group: &str,
        member: &str,
        heard_ms: i64,
        apart_ms: i64,
    ) {
        self.context.now_ms = now_ms;
        let Some((id, group)) = self.groups.get_key_value(group) else { return };
        let times = match group {
            Group::Classic(group) => group
                .member(member)
                .filter(|member| member.instance.is_none())
                .map(|member| (member.session_timeout_ms, CLASSIC_INTERVAL_MS)),
            Group::Consumer(group) => self.context.times_of(group, member),
            Group::Share(group) => self.context.times_of(group, member),
            Group::Streams(group) => self.context.times_of(group, member),
        };
        let Some((session_ms, interval_ms)) = times else { return };
        let (session_ms, interval_ms) = (i64::from(session_ms), apart_ms.max(interval_ms.into()));
        let timer = Timer::Session { group: id.clone(), member: Arc::from(member) };
        let Some(deadline) = self.context.timers.deadline(&timer) else { return };
        let sooner = self.context.after(interval_ms.saturating_mul(2).max(session_ms * 2 / 5));
        // Somebody who was heard since, by another connection, has a later deadline than this one has given it.
        if deadline <= heard_ms.saturating_add(session_ms + ANSWERED_MS) && sooner < deadline {
            self.context.timers.set(timer, sooner);
            self.context.missed.retain(|_, until_ms| *until_ms >= now_ms);
            self.context.missed.insert(id.clone(), sooner);
        }
    }
}

impl ShardContext {
    /// How long a member may be silent, and how long it usually is, if it is no static one.
    fn times_of<K: Kept>(&self, group: &ModernGroup<K>, member: &str) -> Option<(i32, i32)> {
        let said = group.members.get(member).filter(|member| !K::is_static(member))?;
        let (settings, id) = (&self.settings, group.id());
        let usual = || (K::session_timeout_ms(settings, id), K::usual_interval_ms(settings, id));
        Some(K::classic_session_ms(said).map_or_else(usual, |session_ms| (session_ms, CLASSIC_INTERVAL_MS)))
    }
}
