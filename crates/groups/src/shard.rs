//! One partition's groups and offsets: the doors of the machine, and what all its rooms share.

mod admin;
mod assign;
mod classic_member;
mod commit;
mod consumer;
mod context;
mod coordinated;
mod disconnect;
mod expiry;
mod fetch;
mod group;
mod join;
mod leave;
mod modern;
mod rebalance;
mod replay;
mod share;
mod streams;
mod sync;
mod transaction;
mod write;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::sync::Arc;

use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::list_groups_response::ListGroupsResponse;
use ottla_records::{Moment, mutant};

use crate::answer;
use crate::api::{Client, Effect, GroupResponse, Request, Response, Token};
use crate::classic::Classic;
use crate::config::Config;
use crate::member::Parked;
use crate::offsets::Offsets;
use crate::settings::Settings;
pub use assign::{Assign, Assigned};
use context::{ShardContext, ShardEffect, Timer};
use fetch::WaitingFetch;
use group::Group;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Loading,
    Active,
    Unloaded,
}

/// The coordinator of the groups of one partition of `__consumer_offsets`.
#[derive(Debug)]
pub struct Shard {
    groups: BTreeMap<Arc<str>, Group>,
    offsets: Offsets,
    context: ShardContext,
    phase: Phase,
    incarnations: u64,
    fetches: VecDeque<WaitingFetch>,
    /// The groups whose regular expressions are being matched.
    matching: BTreeSet<Arc<str>>,
    /// Groups of other kinds are only kept: whoever runs the shard does not serve them.
    is_classic_only: bool,
}

/// As for any value: who goes on with one whose call has panicked does not know how far it came.
impl UnwindSafe for Shard {}
impl RefUnwindSafe for Shard {}

impl Shard {
    /// A shard that is still to be loaded: until [`Shard::loaded`] it answers COORDINATOR_LOAD_IN_PROGRESS.
    pub fn new(config: Config) -> Shard {
        Shard { is_classic_only: true, ..Shard::with(config.into()) }
    }

    /// As [`Shard::new`], for groups of all kinds; [`Shard::new`] serves classic groups, and keeps the others.
    pub fn with(settings: Settings) -> Shard {
        Shard {
            groups: BTreeMap::new(),
            offsets: Offsets::default(),
            context: ShardContext::new(settings),
            phase: Phase::Loading,
            incarnations: 0,
            fetches: VecDeque::new(),
            matching: BTreeSet::new(),
            is_classic_only: false,
        }
    }

    /// Other settings hold from now on, and other metadata; `changed` are the topics that were created, have changed or are
    /// gone since the ones before. What that means for a group, its next heartbeat says.
    pub fn configure(&mut self, settings: Settings, changed: &BTreeSet<Arc<str>>) {
        self.context.settings = settings;
        for group in self.groups.values_mut().filter(|_| !changed.is_empty()) {
            group.topics_changed(changed.iter().map(|topic| &**topic));
        }
    }

    /// The next thing to do; `None` when everything is done that can be done now. For callers that know classic groups only:
    /// who asks for others asks for [`next_effect`](ottla_coordinator::CoordinatorShard::next_effect).
    pub fn poll_effect(&mut self) -> Option<Effect> {
        Some(match self.context.effects.pop_front()? {
            ShardEffect::Append(append) => Effect::Append(append),
            ShardEffect::Reply(token, GroupResponse::Classic(response)) => Effect::Reply { token, response },
            ShardEffect::Notice(notice) => Effect::Notice(notice),
            other => panic!("GROUPS-31 {other:?} comes of a request of another kind, and by next_effect"),
        })
    }

    /// When [`Shard::tick`] has something to do; a moment that has passed means now.
    pub fn next_deadline(&self) -> Option<i64> {
        self.context.timers.next_deadline()
    }

    /// Says what the wall clock shows (milliseconds since 1970) while the caller's clock shows `now_ms`; until then the
    /// two are taken for one.
    ///
    /// Deadlines (sessions, rebalances, waiting answers) go by the `now_ms` of the calls, which should come from a
    /// clock that never jumps. What is stored in records, or compared with what is stored there (commits, retention),
    /// goes by the wall clock.
    pub fn set_wall_clock(&mut self, now_ms: i64, wall_ms: i64) {
        self.context.wall_ahead_ms = wall_ms.saturating_sub(now_ms);
    }

    /// The shard at a moment: as [`Shard::set_wall_clock`], in front of a call with the moment's `running_ms`.
    pub fn at(&mut self, now: Moment) -> &mut Shard {
        self.set_wall_clock(now.running_ms, now.wall_ms);
        self
    }

    /// Takes in a request. It is answered by exactly one [`Effect::Reply`] with its `token`: now, or when its
    /// records are committed, or (JoinGroup, SyncGroup) when the group has come that far.
    ///
    /// Deadlines that have passed do not go off in here. A caller that was late hands in the requests that
    /// piled up first and ticks then, so that members whose heartbeats were on their way live on.
    pub fn handle(&mut self, now_ms: i64, client: Client<'_>, token: Token, request: Request) {
        self.context.now_ms = now_ms;
        if let Some(response) = self.refusal(client.api_version, &request) {
            self.context.reply(token, response);
            return;
        }
        match request {
            Request::JoinGroup { request, fresh } => self.join(client, token, request, fresh),
            Request::SyncGroup(request) => self.sync(token, request),
            Request::Heartbeat(request) => self.heartbeat(token, &request),
            Request::LeaveGroup(request) => self.leave(client.api_version, token, request),
            Request::OffsetCommit(request) => self.commit(client.api_version, token, request),
            Request::TxnOffsetCommit { request, guard } => {
                self.commit_in_transaction(client.api_version, token, request, guard);
            }
            Request::EndTransaction { producer, marker } => self.write_marker(token, producer, marker),
            Request::OffsetFetch { group, require_stable } => {
                self.fetch(client.api_version, token, group, require_stable);
            }
            Request::OffsetDelete(request) => self.delete_offsets(token, request),
            Request::DescribeGroups(groups) => self.describe(client.api_version, token, groups),
            Request::ListGroups(request) => self.list(token, &request),
            Request::DeleteGroups(groups) => self.delete_groups(token, groups),
        }
    }

    /// What a request is answered with before anything is looked up: it cannot be right, or this shard has
    /// nothing to say.
    fn refusal(&self, api_version: i16, request: &Request) -> Option<Response> {
        self.mistake(api_version, request).or_else(|| self.absence(api_version, request))
    }

    fn mistake(&self, api_version: i16, request: &Request) -> Option<Response> {
        let group = match request {
            Request::JoinGroup { request, .. } => {
                let shortest = self.context.settings.classic.min_session_timeout_ms;
                let longest = self.context.settings.classic.max_session_timeout_ms;
                let error = if request.group_id.is_empty() {
                    ErrorCode::InvalidGroupId
                } else if !(shortest..=longest).contains(&request.session_timeout_ms) {
                    ErrorCode::InvalidSessionTimeout
                } else {
                    return None;
                };
                let parked = Parked { token: 0, api_version };
                return Some(answer::join(parked, answer::join_error(&request.member_id, error)));
            }
            Request::SyncGroup(request) => {
                if api_version >= 5 && (request.protocol_type.is_none() || request.protocol_name.is_none()) {
                    return Some(answer::sync_error(ErrorCode::InconsistentGroupProtocol));
                }
                &request.group_id
            }
            Request::Heartbeat(request) => &request.group_id,
            Request::LeaveGroup(request) => &request.group_id,
            Request::OffsetDelete(request) => &request.group_id,
            Request::TxnOffsetCommit { request, .. } => &request.group_id,
            // For the others the empty id is a group like any other: old consumers and tools use it.
            _ => return None,
        };
        group.is_empty().then(|| answer::refusal(request, api_version, ErrorCode::InvalidGroupId))
    }

    /// Why nothing can be said of groups now.
    fn absent(&self) -> Option<ErrorCode> {
        match self.phase {
            Phase::Active => None,
            Phase::Loading => Some(ErrorCode::CoordinatorLoadInProgress),
            Phase::Unloaded => Some(ErrorCode::NotCoordinator),
        }
    }

    fn absence(&self, api_version: i16, request: &Request) -> Option<Response> {
        match (self.phase, request) {
            (Phase::Active, _) => None,
            // Nobody is thrown out because the coordinator is still reading.
            (Phase::Loading, Request::Heartbeat(_)) => Some(answer::heartbeat(ErrorCode::None)),
            (Phase::Loading, _) => {
                Some(answer::refusal(request, api_version, ErrorCode::CoordinatorLoadInProgress))
            }
            // The list of all groups is put together from many shards; one that has moved adds nothing.
            (Phase::Unloaded, Request::ListGroups(_)) => {
                Some(Response::ListGroups(ListGroupsResponse::default()))
            }
            (Phase::Unloaded, _) => Some(answer::refusal(request, api_version, ErrorCode::NotCoordinator)),
        }
    }

    /// Lets go off what is due at `now_ms`. What consumer groups do about it are steps, and one step at a time can be taken back:
    /// while [`Shard::next_deadline`] has passed, there is more to do.
    pub fn tick(&mut self, now_ms: i64) {
        self.context.now_ms = now_ms;
        while let Some(timer) = self.context.timers.pop(now_ms) {
            match timer {
                Timer::Session { group, member } if !self.is_classic(&group) => {
                    return self.throw_out(&group, &member, "its session timed out");
                }
                Timer::Rebalance { group, member } => {
                    if self.groups.get(&group).is_some_and(|group| group.is_revoking(&member)) {
                        return self.throw_out(&group, &member, "it did not give up its partitions in time");
                    }
                }
                Timer::InitialRebalance { group } => return self.initial_delay_over(&group),
                Timer::MemberJoin { group, member } => {
                    return self.throw_out(&group, &member, "it did not rejoin in time");
                }
                Timer::MemberSync { group, member } => {
                    return self.throw_out(&group, &member, "it did not sync in time");
                }
                Timer::Session { group, member } => self.with_classic(&group, |context, group| {
                    context.session_over(group, &member);
                }),
                Timer::Join { group } => self.with_classic(&group, ShardContext::join_time_over),
                Timer::Sync { group } => self.with_classic(&group, ShardContext::sync_time_over),
                Timer::Write { append } => self.write_time_over(append),
                Timer::Fetch { token } => self.fetch_time_over(token),
                Timer::Expiry => self.expire(),
            }
        }
    }

    fn is_classic(&self, id: &str) -> bool {
        matches!(self.groups.get(id), None | Some(Group::Classic(_)))
    }

    fn with_classic(&mut self, id: &str, act: impl FnOnce(&mut ShardContext, &mut Classic)) {
        if let Some(Group::Classic(group)) = self.groups.get_mut(id) {
            act(&mut self.context, group);
        }
    }

    /// The classic group of this id and incarnation, if it is still there.
    fn incarnation(&mut self, id: &str, incarnation: u64) -> Option<&mut Classic> {
        match self.groups.get_mut(id) {
            Some(Group::Classic(group)) if group.incarnation == incarnation => Some(group),
            _ => None,
        }
    }

    fn create(&mut self, id: &str) -> &mut Classic {
        let id: Arc<str> = id.into();
        self.incarnations += 1;
        let group = Classic::new(id.clone(), self.incarnations, self.context.wall_ms());
        let group = Group::Classic(Box::new(group));
        self.groups.insert(id.clone(), group);
        match self.groups.get_mut(&id) {
            Some(Group::Classic(group)) => group,
            _ => unreachable!("it was just inserted"),
        }
    }

    /// The log has been read to its end: sessions of all members begin now.
    pub fn loaded(&mut self, now_ms: i64) {
        assert_eq!(self.phase, Phase::Loading, "GROUPS-18 a shard is loaded once");
        self.phase = Phase::Active;
        self.context.now_ms = now_ms;
        for id in self.offsets.group_ids() {
            self.ensure_group(&id);
        }
        for (id, group) in &mut self.groups {
            if !self.is_classic_only {
                self.context.begin_sessions_of(id, group);
            }
            let Group::Classic(group) = group else { continue };
            for id in group.member_ids() {
                self.context.renew_session(group, &id);
            }
            if group.member_count() > self.context.settings.classic.max_size {
                let reason =
                    format!("the loaded group has {} members, over group.max.size", group.member_count());
                self.context.prepare_rebalance(group, reason);
            }
        }
        self.context.plan_expiry();
    }

    /// The partition is lost: everybody who waits is told NOT_COORDINATOR, and everything is forgotten.
    /// Outcomes of appends that arrive later are ignored.
    pub fn unload(&mut self) {
        self.phase = Phase::Unloaded;
        let error = ErrorCode::NotCoordinator;
        for group in std::mem::take(&mut self.groups).into_values() {
            let Group::Classic(mut group) = group else { continue };
            for id in group.member_ids() {
                if let Some(member) = group.remove(&id) {
                    self.context.dismiss(&member, &id, error);
                }
            }
        }
        for write in std::mem::take(&mut self.context.writes).into_values() {
            for (token, response) in write.replies {
                let answer = match mutant::is("lost-lead-stores") {
                    true => response,
                    false => answer::spoiled(response, error),
                };
                self.context.reply(token, answer);
            }
        }
        for fetch in std::mem::take(&mut self.fetches) {
            self.refuse_fetch(&fetch, error);
        }
        self.context.timers.clear();
        self.matching.clear();
        self.offsets = Offsets::default();
    }

    /// Number of groups, and of committed offsets, for metrics.
    pub fn size(&self) -> (usize, usize) {
        (self.groups.len(), self.offsets.len())
    }
}
