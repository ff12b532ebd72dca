//! Shortens the session of a member whose connection has closed. If its process died, its partitions are not
//! consumed until the session expires; if it is alive, it reconnects by its next heartbeat.

use std::sync::Arc;

use super::context::{ShardContext, Timer};
use super::modern::StoredKind;
use super::{Group, Shard};
use crate::modern::ModernGroup;

/// The allowance for a delayed response. A SyncGroup response waits for the log and then restarts the
/// session, so a session that started within this time of a request is attributed to that request.
const RESPONSE_DELAY_MS: i64 = 1_000;

/// `heartbeat.interval.ms` of classic clients that do not set it.
const CLASSIC_INTERVAL_MS: i32 = 3_000;

impl Shard {
    /// Reports that the client closed the connection that carried a member's last request.
    ///
    /// `last_request_ms` is the time of that request and `spacing_ms` the interval since the one before. The member
    /// gets two fifths of its session timeout, and at least two heartbeat intervals, to reconnect. Static
    /// members keep their full session, because they are expected to return.
    pub fn member_disconnected(
        &mut self,
        now_ms: i64,
        group: &str,
        member: &str,
        last_request_ms: i64,
        spacing_ms: i64,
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
        let (session_ms, interval_ms) = (i64::from(session_ms), spacing_ms.max(interval_ms.into()));
        let timer = Timer::Session { group: id.clone(), member: Arc::from(member) };
        let Some(deadline) = self.context.timers.deadline(&timer) else { return };
        let sooner = self.context.after(interval_ms.saturating_mul(2).max(session_ms * 2 / 5));
        // A member that has since used another connection has a later deadline, and keeps it.
        if deadline <= last_request_ms.saturating_add(session_ms + RESPONSE_DELAY_MS) && sooner < deadline {
            self.context.timers.set(timer, sooner);
            self.context.disconnected.retain(|_, until_ms| *until_ms >= now_ms);
            self.context.disconnected.insert(id.clone(), sooner);
        }
    }
}

impl ShardContext {
    /// Returns the session timeout and heartbeat interval of a dynamic member.
    fn times_of<K: StoredKind>(&self, group: &ModernGroup<K>, member: &str) -> Option<(i32, i32)> {
        let member_metadata = group.members.get(member).filter(|member| !K::is_static(member))?;
        let (settings, id) = (&self.settings, group.id());
        let usual = || (K::session_timeout_ms(settings, id), K::configured_interval_ms(settings, id));
        Some(
            K::classic_session_ms(member_metadata)
                .map_or_else(usual, |session_ms| (session_ms, CLASSIC_INTERVAL_MS)),
        )
    }
}
