//! [`Shard`]: the groups and offsets of one partition, with the entry points for requests, timers and
//! loading.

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
mod late;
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

use ottla_base::mutant;
use ottla_coordinator::Moment;
use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::list_groups_response::ListGroupsResponse;

use crate::api::{Client, Request, Response, Token};
use crate::classic::Classic;
use crate::config::Config;
use crate::member::PendingJoin;
use crate::offsets::Offsets;
use crate::responses;
use crate::settings::Settings;
pub use assign::{Assign, Assigned};
use context::{ShardContext, Timer};
use fetch::WaitingFetch;
use group::Group;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Loading,
    Active,
    Unloaded,
}

/// The group coordinator for one partition of `__consumer_offsets` (Kafka's `GroupCoordinatorShard`).
///
/// Replay the log, call [`Shard::loaded`], then pass in requests and timer ticks. After every call, drain the
/// effects in order and report each append with [`Shard::appended`]. No method blocks or does I/O. See the
/// [crate documentation](crate) for the ordering guarantees.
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
    /// The topics that were deleted while the shard was loading.
    deleted_topics: Vec<(String, uuid::Uuid)>,
    /// Whether the caller serves only classic groups. Other groups are then retained but not run.
    is_classic_only: bool,
}

/// As with any value, a shard's state is unspecified after one of its methods has panicked.
impl UnwindSafe for Shard {}
impl RefUnwindSafe for Shard {}

impl Shard {
    /// Creates a shard for classic groups. It returns COORDINATOR_LOAD_IN_PROGRESS until [`Shard::loaded`].
    pub fn new(config: Config) -> Shard {
        Shard { is_classic_only: true, ..Shard::with(config.into()) }
    }

    /// Creates a shard that serves all group types. ([`Shard::new`] serves classic groups and only retains
    /// the others.)
    pub fn with(settings: Settings) -> Shard {
        Shard {
            groups: BTreeMap::new(),
            offsets: Offsets::default(),
            context: ShardContext::new(settings),
            phase: Phase::Loading,
            incarnations: 0,
            fetches: VecDeque::new(),
            matching: BTreeSet::new(),
            deleted_topics: Vec::new(),
            is_classic_only: false,
        }
    }

    /// Applies new settings and metadata. `changed` lists the topics created, changed or deleted since the
    /// previous call. Each affected group reacts on its next heartbeat.
    pub fn configure(&mut self, settings: Settings, changed: &BTreeSet<Arc<str>>) {
        self.context.settings = settings;
        if changed.is_empty() {
            return;
        }
        for group in self.groups.values_mut() {
            group.topics_changed(changed.iter().map(|topic| &**topic));
        }
    }

    /// Returns when [`Shard::tick`] must next be called. A past deadline means immediately.
    pub fn next_deadline(&self) -> Option<i64> {
        self.context.timers.next_deadline()
    }

    /// Sets the wall clock to `wall_ms` (milliseconds since 1970) at the caller's time `now_ms`. Until this
    /// is called the two clocks are equal.
    ///
    /// Deadlines (sessions, rebalances, pending responses) use the `now_ms` of each call, which should be
    /// monotonic. Timestamps in records, and comparisons with them (commits, retention), use the wall clock.
    pub fn set_wall_clock(&mut self, now_ms: i64, wall_ms: i64) {
        self.context.wall_ahead_ms = wall_ms.saturating_sub(now_ms);
    }

    /// Calls [`Shard::set_wall_clock`] and returns the shard, to chain a call that takes `now.running_ms`.
    pub fn at(&mut self, now: Moment) -> &mut Shard {
        self.set_wall_clock(now.running_ms, now.wall_ms);
        self
    }

    /// Handles a request. Exactly one [`Reply`](ottla_coordinator::Effect::Reply) with its `token` follows: immediately, when its
    /// records are committed, or (JoinGroup, SyncGroup) when the rebalance reaches that point.
    ///
    /// This does not fire expired timers. A caller that has fallen behind should pass in the queued requests
    /// before it ticks, so that members with queued heartbeats are not removed.
    pub fn handle(&mut self, now_ms: i64, client: Client<'_>, token: Token, request: Request) {
        self.context.now_ms = now_ms;
        if let Some(response) = self.error_response(client.api_version, &request) {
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

    /// Returns the error response if the request is invalid or the shard is not active.
    fn error_response(&self, api_version: i16, request: &Request) -> Option<Response> {
        self.validation_error(api_version, request).or_else(|| self.inactive_response(api_version, request))
    }

    fn validation_error(&self, api_version: i16, request: &Request) -> Option<Response> {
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
                let pending_join = PendingJoin { token: 0, api_version };
                return Some(responses::join(pending_join, responses::join_error(&request.member_id, error)));
            }
            Request::SyncGroup(request) => {
                if api_version >= 5 && (request.protocol_type.is_none() || request.protocol_name.is_none()) {
                    return Some(responses::sync_error(ErrorCode::InconsistentGroupProtocol));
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
        group.is_empty().then(|| responses::error_response(request, api_version, ErrorCode::InvalidGroupId))
    }

    /// Returns the error for requests while the shard is not active.
    fn inactive_error(&self) -> Option<ErrorCode> {
        match self.phase {
            Phase::Active => None,
            Phase::Loading => Some(ErrorCode::CoordinatorLoadInProgress),
            Phase::Unloaded => Some(ErrorCode::NotCoordinator),
        }
    }

    fn inactive_response(&self, api_version: i16, request: &Request) -> Option<Response> {
        match (self.phase, request) {
            (Phase::Active, _) => None,
            // Members must not be forced to rejoin just because the coordinator is loading.
            (Phase::Loading, Request::Heartbeat(_)) => Some(responses::heartbeat(ErrorCode::None)),
            (Phase::Loading, _) => {
                Some(responses::error_response(request, api_version, ErrorCode::CoordinatorLoadInProgress))
            }
            // ListGroups merges the results of all shards; an unloaded one contributes nothing.
            (Phase::Unloaded, Request::ListGroups(_)) => {
                Some(Response::ListGroups(ListGroupsResponse::default()))
            }
            (Phase::Unloaded, _) => {
                Some(responses::error_response(request, api_version, ErrorCode::NotCoordinator))
            }
        }
    }

    /// Fires the timers that have expired at `now_ms`.
    ///
    /// It returns after the first timer that updates a non-classic group, so that each update can be rolled
    /// back on its own. Call it again while [`Shard::next_deadline`] is in the past.
    pub fn tick(&mut self, now_ms: i64) {
        self.context.now_ms = now_ms;
        while let Some(timer) = self.context.timers.pop(now_ms) {
            if let Timer::Session { group, member } = &timer {
                self.context.connections.remove(&(group.clone(), member.clone()));
            }
            match timer {
                Timer::Session { group, member } if !self.is_classic(&group) => {
                    return self.expire_member(&group, &member, "its session timed out");
                }
                Timer::Rebalance { group, member } => {
                    if self.groups.get(&group).is_some_and(|group| group.is_revoking(&member)) {
                        return self.expire_member(
                            &group,
                            &member,
                            "it did not revoke its partitions within the rebalance timeout",
                        );
                    }
                }
                Timer::InitialRebalance { group } => return self.on_initial_delay_end(&group),
                Timer::MemberJoin { group, member } => {
                    return self.expire_member(&group, &member, "it did not rejoin in time");
                }
                Timer::MemberSync { group, member } => {
                    return self.expire_member(&group, &member, "it did not sync in time");
                }
                Timer::Session { group, member } => self.with_classic(&group, |context, group| {
                    context.on_session_timeout(group, &member);
                }),
                Timer::Join { group } => self.with_classic(&group, ShardContext::on_join_timeout),
                Timer::Sync { group } => self.with_classic(&group, ShardContext::on_sync_timeout),
                Timer::Write { append } => self.on_write_timeout(append),
                Timer::Fetch { token } => self.on_fetch_timeout(token),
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

    /// Activates the shard after the log is fully replayed, and starts every member's session timer.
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
        self.context.schedule_expiry();
        let deleted = std::mem::take(&mut self.deleted_topics);
        if !deleted.is_empty() {
            self.topics_deleted(now_ms, &deleted.iter().map(|(name, id)| (&**name, *id)).collect::<Vec<_>>());
        }
    }

    /// Unloads the shard: fails all pending requests with NOT_COORDINATOR and drops all state. Later append
    /// outcomes are ignored.
    pub fn unload(&mut self) {
        self.phase = Phase::Unloaded;
        let error = ErrorCode::NotCoordinator;
        for group in std::mem::take(&mut self.groups).into_values() {
            let Group::Classic(mut group) = group else { continue };
            for id in group.member_ids() {
                if let Some(member) = group.remove(&id) {
                    self.context.fail_pending_requests(&member, &id, error);
                }
            }
        }
        for write in std::mem::take(&mut self.context.writes).into_values() {
            for (token, response) in write.replies {
                let result = match mutant::is("lost-lead-stores") {
                    true => response,
                    false => responses::into_write_error(response, error),
                };
                self.context.reply(token, result);
            }
        }
        for fetch in std::mem::take(&mut self.fetches) {
            self.reject_fetch(&fetch, error);
        }
        self.context.timers.clear();
        self.context.connections.clear();
        self.matching.clear();
        self.offsets = Offsets::default();
    }

    /// Returns the state of each classic group, as ListGroups names it.
    pub fn classic_group_states(&self) -> impl Iterator<Item = &'static str> {
        self.groups.values().filter(|group| matches!(group, Group::Classic(_))).map(Group::state_name)
    }

    /// Number of groups, and of committed offsets, for metrics.
    pub fn size(&self) -> (usize, usize) {
        (self.groups.len(), self.offsets.len())
    }
}
