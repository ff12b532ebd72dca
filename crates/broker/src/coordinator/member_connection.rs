//! The members of groups that are heard on a connection: when its client ends it, their coordinators are told.

use std::cell::RefCell;
use std::fmt;
use std::sync::Arc;

use super::GroupCoordinator;

/// So many members are remembered of a connection. A client has one; of a proxy that speaks for more, the last ones count.
const MOST: usize = 16;

/// Who is heard on a connection.
#[derive(Default)]
pub(crate) struct MemberConnection {
    heard: RefCell<Option<Heard>>,
}

struct Heard {
    groups: Arc<GroupCoordinator>,
    members: Vec<Member>,
}

struct Member {
    partition: i32,
    group: String,
    id: String,
    /// On the coordinators' clock.
    heard_ms: i64,
    /// How long it had been silent then.
    apart_ms: i64,
}

impl MemberConnection {
    /// A member of a group on this partition of `__consumer_offsets` has just shown that it lives.
    pub(crate) fn hears(&self, groups: &Arc<GroupCoordinator>, partition: i32, group: &str, id: &str) {
        if id.is_empty() {
            return;
        }
        let heard_ms = groups.running_ms();
        let mut heard = self.heard.borrow_mut();
        let members =
            &mut heard.get_or_insert_with(|| Heard { groups: groups.clone(), members: Vec::new() }).members;
        if let Some(member) = members.iter_mut().find(|member| member.id == id && member.group == group) {
            member.apart_ms = heard_ms - member.heard_ms;
            (member.partition, member.heard_ms) = (partition, heard_ms);
            return;
        }
        if members.len() == MOST {
            members.remove(0);
        }
        members.push(Member { partition, group: group.to_owned(), id: id.to_owned(), heard_ms, apart_ms: 0 });
    }

    /// The client has ended the connection. Where this node ends it, the client may well live.
    pub(crate) fn was_left(&self) {
        let Some(Heard { groups, members }) = self.heard.take() else { return };
        for Member { partition, group, id, heard_ms, apart_ms } in members {
            groups.tell(partition, |shard, now| {
                shard.at(now).member_disconnected(now.running_ms, &group, &id, heard_ms, apart_ms);
            });
        }
    }
}

impl fmt::Debug for MemberConnection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MemberConnection")
    }
}
