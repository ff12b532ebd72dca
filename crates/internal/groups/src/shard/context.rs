//! [`ShardContext`]: the effect queue, timers and in-flight writes that all request handlers share.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use crate::api::Effect;
use bytes::Bytes;
use ottla_coordinator::Timers;
use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::join_group_response::JoinGroupResponse;

use super::group::Group;
use super::late::Connections;
use super::modern::Rollback;
use crate::api::{Append, AppendId, InTransaction, Notice, Record, Response, Token};
use crate::classic::Classic;
use crate::member::{Member, PendingJoin, Protocol};
use crate::offsets::{Committed, GroupPartition};
use crate::responses;
use crate::settings::Settings;

/// The key of a timer.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum Timer {
    /// A member's session timeout, or the time within which a pending member must rejoin.
    Session { group: Arc<str>, member: Arc<str> },
    /// The time within which a member must revoke partitions.
    Rebalance { group: Arc<str>, member: Arc<str> },
    /// The initial rebalance delay of a new streams group.
    InitialRebalance { group: Arc<str> },
    /// The time within which a classic member of a consumer group must rejoin after REBALANCE_IN_PROGRESS.
    MemberJoin { group: Arc<str>, member: Arc<str> },
    /// The time within which such a member must sync after joining.
    MemberSync { group: Arc<str>, member: Arc<str> },
    /// The end of a join phase.
    Join { group: Arc<str> },
    /// The end of a sync phase.
    Sync { group: Arc<str> },
    /// The timeout of the responses that wait for an append.
    Write { append: AppendId },
    /// The timeout of an OffsetFetch that waits for earlier commits.
    Fetch { token: Token },
    /// The periodic check for expired offsets.
    Expiry,
}

/// The action to take on a classic group when its append completes.
#[derive(Debug)]
pub(super) enum OnComplete {
    Nothing,
    /// The group is new. It is removed if the write fails.
    Created,
    /// The leader's assignment for a generation. It is sent to the members, or the group rebalances if the
    /// write fails.
    Assigned {
        generation: i32,
        assignments: BTreeMap<String, Bytes>,
    },
    /// A static member rejoined with a new id. The old id is restored if the write fails.
    StaticReplacement(Box<StaticReplacement>),
}

#[derive(Debug)]
pub(super) struct StaticReplacement {
    pub(super) generation: i32,
    pub(super) old: Arc<str>,
    pub(super) new: Arc<str>,
    /// The group leader before the replacement.
    pub(super) leader: Option<Arc<str>>,
    pub(super) protocols: Vec<Protocol>,
    pub(super) rebalance_timeout_ms: i32,
    pub(super) session_timeout_ms: i32,
}

/// The rollback to apply if an append fails.
#[derive(Debug)]
pub(super) enum Undo {
    /// Restores a deleted group.
    Restore(Arc<str>, Group),
    /// Restores the group that a new group with the same id replaced.
    Replaced(Arc<str>, Option<Box<Group>>),
    /// Rolls back a step. `gone` lists the members that it removed.
    Step { group: Arc<str>, step: Rollback, gone: Vec<Arc<str>> },
    /// Removes a simple group that was created for this append's offsets.
    Uncreate(Arc<str>, u64),
}

/// An in-flight append.
#[derive(Debug)]
pub(super) struct Write {
    /// The classic group (and its incarnation) whose record is in it.
    pub(super) group: Option<(Arc<str>, u64)>,
    /// The offsets in it, with the positions of their records.
    pub(super) offsets: Vec<(GroupPartition, usize)>,
    /// The transaction it belongs to. `in_transaction` holds its offsets.
    pub(super) transaction: Option<InTransaction>,
    pub(super) in_transaction: Vec<(GroupPartition, Committed)>,
    pub(super) then: OnComplete,
    pub(super) undo: Vec<Undo>,
    pub(super) replies: Vec<(Token, Response)>,
    /// Whether it has timed out. A response that starts to wait for it afterwards gets a new timeout.
    pub(super) is_late: bool,
}

impl Default for Write {
    fn default() -> Self {
        Write {
            group: None,
            offsets: Vec::new(),
            transaction: None,
            in_transaction: Vec::new(),
            then: OnComplete::Nothing,
            undo: Vec::new(),
            replies: Vec::new(),
            is_late: false,
        }
    }
}

#[derive(Debug)]
pub(crate) struct ShardContext {
    pub(super) settings: Settings,
    pub(super) now_ms: i64,
    /// The wall clock minus `now_ms`.
    pub(super) wall_ahead_ms: i64,
    pub(super) timers: Timers<Timer>,
    /// Groups with a disconnected member, each with that member's deadline. The other members heartbeat
    /// sooner until then.
    pub(super) disconnected: BTreeMap<Arc<str>, i64>,
    /// The connection of the heartbeat that is about to be handled.
    pub(super) connection: Option<u64>,
    /// By group and member ID.
    pub(super) connections: BTreeMap<(Arc<str>, Arc<str>), Connections>,
    pub(super) effects: VecDeque<Effect>,
    pub(super) writes: BTreeMap<AppendId, Write>,
    pub(super) issued: AppendId,
}

impl ShardContext {
    pub(super) fn new(settings: Settings) -> ShardContext {
        ShardContext {
            settings,
            now_ms: 0,
            wall_ahead_ms: 0,
            timers: Timers::default(),
            disconnected: BTreeMap::new(),
            connection: None,
            connections: BTreeMap::new(),
            effects: VecDeque::new(),
            writes: BTreeMap::new(),
            issued: 0,
        }
    }

    pub(super) fn reply(&mut self, token: Token, response: Response) {
        self.effects.push_back(Effect::Reply { token, response });
    }

    pub(super) fn reply_join(&mut self, pending_join: PendingJoin, response: JoinGroupResponse) {
        self.reply(pending_join.token, responses::join(pending_join, response));
    }

    pub(super) fn reject_join(&mut self, pending_join: PendingJoin, member_id: &str, error: ErrorCode) {
        self.reply_join(pending_join, responses::join_error(member_id, error));
    }

    pub(super) fn notice(&mut self, notice: Notice) {
        self.effects.push_back(Effect::Notice(notice));
    }

    /// Milliseconds since 1970: the time that records carry and are compared with.
    pub(super) fn wall_ms(&self) -> i64 {
        self.now_ms.saturating_add(self.wall_ahead_ms)
    }

    /// The deadline `ms` from now; a negative time has passed already.
    pub(super) fn after(&self, ms: impl Into<i64>) -> i64 {
        self.now_ms.saturating_add(ms.into())
    }

    /// Queues an append. The caller must register its offsets under the returned id.
    pub(super) fn append(&mut self, records: Vec<Record>, write: Write) -> AppendId {
        let transaction = write.transaction;
        let is_marker = transaction.is_some_and(|transaction| transaction.marker.is_some());
        assert!(records.is_empty() == is_marker, "GROUPS-19 an append has records, or is a marker");
        self.issued += 1;
        let id = self.issued;
        let timeout = self.after(self.settings.classic.write_timeout_ms);
        self.timers.set(Timer::Write { append: id }, timeout);
        self.writes.insert(id, write);
        self.effects.push_back(Effect::Append(Append { id, records, transaction }));
        id
    }

    /// Queues an append that contains the record of `group`.
    pub(super) fn append_group(
        &mut self,
        group: &mut Classic,
        records: Vec<Record>,
        then: OnComplete,
    ) -> AppendId {
        group.in_flight_writes += 1;
        let group = Some((group.id.clone(), group.incarnation));
        self.append(records, Write { group, then, ..Write::default() })
    }

    /// Sends `response` when append `id` is committed, or now if nothing was to be appended.
    pub(super) fn reply_after(&mut self, id: Option<AppendId>, token: Token, response: Response) {
        match id {
            None => self.reply(token, response),
            Some(id) => {
                let write = self.writes.get_mut(&id).expect("GROUPS-20 the append was issued just now");
                write.replies.push((token, response));
            }
        }
    }

    /// Like [`ShardContext::reply_after`], but without an append of its own the response waits for the
    /// earlier ones. Clients thus never see state that may still be rolled back.
    pub(super) fn reply_in_order(&mut self, id: Option<AppendId>, token: Token, response: Response) {
        let Some(id) = id.or_else(|| self.writes.last_key_value().map(|(id, _)| *id)) else {
            return self.reply(token, response);
        };
        let timeout = self.after(self.settings.classic.write_timeout_ms);
        let write = self.writes.get_mut(&id).expect("GROUPS-20 the append was issued and has no outcome yet");
        write.replies.push((token, response));
        if std::mem::take(&mut write.is_late) {
            self.timers.set(Timer::Write { append: id }, timeout);
        }
    }

    pub(super) fn set_session(&mut self, group: &Classic, member: &Arc<str>, ms: i32) {
        let deadline = self.after(ms);
        self.timers.set(Timer::Session { group: group.id.clone(), member: member.clone() }, deadline);
    }

    /// Restarts a member's session timer.
    pub(super) fn renew_session(&mut self, group: &Classic, id: &str) {
        if let Some(member) = group.member(id) {
            self.set_session(group, &member.id, member.session_timeout_ms);
        }
    }

    pub(super) fn end_session(&mut self, group: &Classic, member: &Arc<str>) {
        self.end_session_timer(&group.id, member);
    }

    /// Fails the pending JoinGroup and SyncGroup of a removed member.
    pub(super) fn fail_pending_requests(&mut self, member: &Member, member_id: &str, error: ErrorCode) {
        if let Some(pending_join) = member.joining {
            self.reject_join(pending_join, member_id, error);
        }
        if let Some(token) = member.syncing {
            self.reply(token, responses::sync_error(error));
        }
    }

    /// Removes a member. Its pending requests fail with UNKNOWN_MEMBER_ID and an empty member id, so that a
    /// client that is still alive rejoins as a new member.
    pub(super) fn remove_member(&mut self, group: &mut Classic, id: &Arc<str>, reason: &'static str) {
        self.end_session(group, id);
        if let Some(member) = group.remove(id) {
            self.fail_pending_requests(&member, "", ErrorCode::UnknownMemberId);
            self.notice(Notice::MemberRemoved { group: group.id.clone(), member: id.clone(), reason });
        }
    }

    /// Cancels all timers of a classic group.
    pub(super) fn end_timers(&mut self, group: &Classic) {
        self.timers.cancel(&Timer::Join { group: group.id.clone() });
        self.timers.cancel(&Timer::Sync { group: group.id.clone() });
        for id in group.pending.keys().cloned().chain(group.member_ids()) {
            self.end_session(group, &id);
        }
    }
}
