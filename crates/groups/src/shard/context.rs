//! Where decisions about a group are written down: effects, timers, appends on their way.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use ottla_coordinator::Timers;
use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::join_group_response::JoinGroupResponse;

use super::group::Group;
use super::modern::TakeBack;
use crate::answer;
use crate::api::{Append, AppendId, Errand, GroupResponse, InTransaction, Notice, Record, Token};
use crate::classic::Classic;
use crate::member::{Member, Parked, Protocol};
use crate::offsets::{Committed, GroupPartition};
use crate::settings::Settings;

/// What goes off.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum Timer {
    /// A member's session, or the time a pending member has to come back.
    Session { group: Arc<str>, member: Arc<str> },
    /// The time that a member has to give partitions up.
    Rebalance { group: Arc<str>, member: Arc<str> },
    /// The end of the time in which a new streams group waits for more members.
    InitialRebalance { group: Arc<str> },
    /// The time that a classic member of a consumer group has to join again, once it was told to.
    MemberJoin { group: Arc<str>, member: Arc<str> },
    /// The time that it has to ask for its partitions, once it has joined.
    MemberSync { group: Arc<str>, member: Arc<str> },
    /// The end of a join phase.
    Join { group: Arc<str> },
    /// The end of a sync phase.
    Sync { group: Arc<str> },
    /// A reply has waited long enough for its records.
    Write { append: AppendId },
    /// A fetch has waited long enough for the commits before it.
    Fetch { token: Token },
    /// Time to look for expired offsets.
    Expiry,
}

/// What the outcome of an append decides about a group, besides its replies.
#[derive(Debug)]
pub(super) enum Then {
    Nothing,
    /// The group was new: without its record it is taken back.
    Created,
    /// The leader's assignment for a generation: it is handed out, or the group rebalances.
    Assigned {
        generation: i32,
        assignments: BTreeMap<String, Bytes>,
    },
    /// A static member came back under a new id: it is answered, or has its old id again.
    Renamed(Box<Renamed>),
}

#[derive(Debug)]
pub(super) struct Renamed {
    pub(super) generation: i32,
    pub(super) old: Arc<str>,
    pub(super) new: Arc<str>,
    /// Who led the group before.
    pub(super) leader: Option<Arc<str>>,
    pub(super) protocols: Vec<Protocol>,
    pub(super) rebalance_timeout_ms: i32,
    pub(super) session_timeout_ms: i32,
}

/// What a failed append puts back.
#[derive(Debug)]
pub(super) enum Undo {
    /// The group was to be deleted.
    Restore(Arc<str>, Group),
    /// Another group began under the id, in the place of this one.
    Replaced(Arc<str>, Option<Box<Group>>),
    /// A group took a step. `gone` are the members that it took out.
    Step { group: Arc<str>, step: TakeBack, gone: Vec<Arc<str>> },
    /// The group was made only to hold the offsets of this append.
    Uncreate(Arc<str>, u64),
}

/// An append without an outcome.
#[derive(Debug)]
pub(super) struct Write {
    /// The classic group (and its incarnation) whose record is in it.
    pub(super) group: Option<(Arc<str>, u64)>,
    /// The offsets in it, with the positions of their records.
    pub(super) offsets: Vec<(GroupPartition, usize)>,
    /// The transaction it belongs to, and the offsets of that.
    pub(super) transaction: Option<InTransaction>,
    pub(super) in_transaction: Vec<(GroupPartition, Committed)>,
    pub(super) then: Then,
    pub(super) undo: Vec<Undo>,
    pub(super) replies: Vec<(Token, GroupResponse)>,
    /// Its replies have gone out as errors: whoever waits for it from now on has a time of his own.
    pub(super) is_late: bool,
}

impl Default for Write {
    fn default() -> Self {
        Write {
            group: None,
            offsets: Vec::new(),
            transaction: None,
            in_transaction: Vec::new(),
            then: Then::Nothing,
            undo: Vec::new(),
            replies: Vec::new(),
            is_late: false,
        }
    }
}

/// What is to be done, in this order.
#[derive(Debug)]
pub(super) enum ShardEffect {
    Append(Append),
    Reply(Token, GroupResponse),
    Notice(Notice),
    Errand(Errand),
}

#[derive(Debug)]
pub(crate) struct ShardContext {
    pub(super) settings: Settings,
    pub(super) now_ms: i64,
    /// What the wall clock is ahead of `now_ms`.
    pub(super) wall_ahead_ms: i64,
    pub(super) timers: Timers<Timer>,
    /// Groups of which a member may be gone, until that is known: the others are to hear of it soon.
    pub(super) missed: BTreeMap<Arc<str>, i64>,
    pub(super) effects: VecDeque<ShardEffect>,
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
            missed: BTreeMap::new(),
            effects: VecDeque::new(),
            writes: BTreeMap::new(),
            issued: 0,
        }
    }

    pub(super) fn reply(&mut self, token: Token, response: impl Into<GroupResponse>) {
        self.effects.push_back(ShardEffect::Reply(token, response.into()));
    }

    pub(super) fn reply_join(&mut self, parked: Parked, response: JoinGroupResponse) {
        self.reply(parked.token, answer::join(parked, response));
    }

    pub(super) fn refuse_join(&mut self, parked: Parked, member_id: &str, error: ErrorCode) {
        self.reply_join(parked, answer::join_error(member_id, error));
    }

    pub(super) fn notice(&mut self, notice: Notice) {
        self.effects.push_back(ShardEffect::Notice(notice));
    }

    /// Milliseconds since 1970: the time that records carry and are compared with.
    pub(super) fn wall_ms(&self) -> i64 {
        self.now_ms.saturating_add(self.wall_ahead_ms)
    }

    /// The deadline `ms` from now; a negative time has passed already.
    pub(super) fn after(&self, ms: impl Into<i64>) -> i64 {
        self.now_ms.saturating_add(ms.into())
    }

    /// Issues an append. Its offsets are to be issued with the id that is returned.
    pub(super) fn append(&mut self, records: Vec<Record>, write: Write) -> AppendId {
        let transaction = write.transaction;
        let is_marker = transaction.is_some_and(|transaction| transaction.marker.is_some());
        assert!(records.is_empty() == is_marker, "GROUPS-19 an append has records, or is a marker");
        self.issued += 1;
        let id = self.issued;
        let timeout = self.after(self.settings.classic.write_timeout_ms);
        self.timers.set(Timer::Write { append: id }, timeout);
        self.writes.insert(id, write);
        self.effects.push_back(ShardEffect::Append(Append { id, records, transaction }));
        id
    }

    /// Issues an append with the record of `group`.
    pub(super) fn append_group(&mut self, group: &mut Classic, records: Vec<Record>, then: Then) -> AppendId {
        group.records_on_the_way += 1;
        let group = Some((group.id.clone(), group.incarnation));
        self.append(records, Write { group, then, ..Write::default() })
    }

    /// Sends `response` when append `id` is committed, or now if nothing was to be appended.
    pub(super) fn reply_after(
        &mut self,
        id: Option<AppendId>,
        token: Token,
        response: impl Into<GroupResponse>,
    ) {
        match id {
            None => self.reply(token, response),
            Some(id) => {
                let write = self.writes.get_mut(&id).expect("GROUPS-20 the append was issued just now");
                write.replies.push((token, response.into()));
            }
        }
    }

    /// As [`ShardContext::reply_after`]; without an append of its own the answer waits for those before it, so that nobody is
    /// told of what may still be taken back.
    pub(super) fn reply_behind(
        &mut self,
        id: Option<AppendId>,
        token: Token,
        response: impl Into<GroupResponse>,
    ) {
        let Some(id) = id.or_else(|| self.writes.last_key_value().map(|(id, _)| *id)) else {
            return self.reply(token, response);
        };
        let timeout = self.after(self.settings.classic.write_timeout_ms);
        let write = self.writes.get_mut(&id).expect("GROUPS-20 the append was issued and has no outcome yet");
        write.replies.push((token, response.into()));
        if std::mem::take(&mut write.is_late) {
            self.timers.set(Timer::Write { append: id }, timeout);
        }
    }

    pub(super) fn set_session(&mut self, group: &Classic, member: &Arc<str>, ms: i32) {
        let deadline = self.after(ms);
        self.timers.set(Timer::Session { group: group.id.clone(), member: member.clone() }, deadline);
    }

    /// A sign of life: the member's session begins anew.
    pub(super) fn renew_session(&mut self, group: &Classic, id: &str) {
        if let Some(member) = group.member(id) {
            self.set_session(group, &member.id, member.session_timeout_ms);
        }
    }

    pub(super) fn end_session(&mut self, group: &Classic, member: &Arc<str>) {
        self.timers.cancel(&Timer::Session { group: group.id.clone(), member: member.clone() });
    }

    /// Answers what a removed member has parked.
    pub(super) fn dismiss(&mut self, member: &Member, member_id: &str, error: ErrorCode) {
        if let Some(parked) = member.joining {
            self.refuse_join(parked, member_id, error);
        }
        if let Some(token) = member.syncing {
            self.reply(token, answer::sync_error(error));
        }
    }

    /// Takes a member out of its group. What it waits for is answered with UNKNOWN_MEMBER_ID and no member
    /// id, so that a client that is alive after all joins as a new member.
    pub(super) fn remove_member(&mut self, group: &mut Classic, id: &Arc<str>, reason: &'static str) {
        self.end_session(group, id);
        if let Some(member) = group.remove(id) {
            self.dismiss(&member, "", ErrorCode::UnknownMemberId);
            self.notice(Notice::MemberRemoved { group: group.id.clone(), member: id.clone(), reason });
        }
    }

    /// The cancelled timers of a group that goes away.
    pub(super) fn end_timers(&mut self, group: &Classic) {
        self.timers.cancel(&Timer::Join { group: group.id.clone() });
        self.timers.cancel(&Timer::Sync { group: group.id.clone() });
        for id in group.pending.keys().cloned().chain(group.member_ids()) {
            self.end_session(group, &id);
        }
    }
}
