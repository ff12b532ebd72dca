//! Tracks the group members that use a connection, and notifies their coordinators when the client closes it.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;

use super::GroupCoordinator;

/// The most members tracked per connection. A client has one; for a proxy with more, the latest are kept.
const MAX_MEMBERS: usize = 16;

/// The group members seen on one connection.
pub(crate) struct MemberConnection {
    /// Higher than that of every connection that was opened earlier.
    pub(crate) number: u64,
    seen: Mutex<Option<SeenMembers>>,
}

impl Default for MemberConnection {
    fn default() -> MemberConnection {
        static OPENED: AtomicU64 = AtomicU64::new(0);
        MemberConnection { number: OPENED.fetch_add(1, Ordering::Relaxed), seen: Mutex::default() }
    }
}

struct SeenMembers {
    groups: Arc<GroupCoordinator>,
    members: Vec<Member>,
}

struct Member {
    partition: i32,
    group: String,
    id: String,
    /// The time of its last request, on the coordinator's clock.
    seen_ms: i64,
    /// The interval between its last two requests.
    interval_ms: i64,
}

impl MemberConnection {
    /// Records a request from member `id` of `group`, which is stored in `partition` of `__consumer_offsets`.
    pub(crate) fn record_member(
        &self,
        groups: &Arc<GroupCoordinator>,
        partition: i32,
        group: &str,
        id: &str,
    ) {
        if id.is_empty() {
            return;
        }
        let seen_ms = groups.running_ms();
        let mut seen = self.seen.lock();
        let members = &mut seen
            .get_or_insert_with(|| SeenMembers { groups: groups.clone(), members: Vec::new() })
            .members;
        if let Some(member) = members.iter_mut().find(|member| member.id == id && member.group == group) {
            member.interval_ms = seen_ms - member.seen_ms;
            (member.partition, member.seen_ms) = (partition, seen_ms);
            return;
        }
        if members.len() == MAX_MEMBERS {
            members.remove(0);
        }
        members.push(Member {
            partition,
            group: group.to_owned(),
            id: id.to_owned(),
            seen_ms,
            interval_ms: 0,
        });
    }

    /// Notifies the coordinators that the client closed the connection. Not for when the broker closes it:
    /// the client may be alive then.
    pub(crate) fn on_client_closed(&self) {
        let Some(SeenMembers { groups, members }) = self.seen.lock().take() else { return };
        for Member { partition, group, id, seen_ms, interval_ms } in members {
            groups.offer_event(partition, |shard, now| {
                shard.at(now).member_disconnected(now.running_ms, &group, &id, seen_ms, interval_ms);
            });
        }
    }
}

impl fmt::Debug for MemberConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MemberConnection")
    }
}
