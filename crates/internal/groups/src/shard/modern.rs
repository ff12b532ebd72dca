//! The shard's handling of consumer, share and streams groups: group lookup, writing steps, and member
//! timers.
//!
//! A group takes one step at a time: a step that the log rejects is rolled back before the next one.

use std::fmt;
use std::sync::Arc;

use ottla_base::mutant;
use ottla_protocol::error_code::ErrorCode;

use super::assign::Offloaded;
use super::context::{ShardContext, Timer, Undo, Write};
use super::{Group, Shard};
use crate::api::{AppendId, Client, Notice, Record};
use crate::classic::Classic;
use crate::consumer::Consumer;
use crate::modern::{
    Change, Kind, LEAVE_GROUP_MEMBER_EPOCH, ModernGroup, RebalanceTimer, RequestError, Sender, Step, reject,
};
use crate::record;
use crate::settings::Settings;
use crate::share::Share;
use crate::streams::Streams;

/// The delay before removing a member is retried after a failed write.
const RETRY_MS: i32 = 500;

/// A group type that the shard stores in a [`Group`].
pub(super) trait StoredKind: Kind {
    /// Whether it may replace an empty classic group.
    const REPLACES_CLASSIC: bool;

    fn of(group: &Group) -> Option<&ModernGroup<Self>>;

    fn of_mut(group: &mut Group) -> Option<&mut ModernGroup<Self>>;

    fn into_group(group: ModernGroup<Self>) -> Group;

    /// Returns the session timeout.
    fn session_timeout_ms(settings: &Settings, group: &str) -> i32;

    /// Returns the heartbeat interval.
    fn configured_interval_ms(settings: &Settings, group: &str) -> i32;

    /// The shortest time between two assignments.
    fn assignment_interval_ms(settings: &Settings, group: &str) -> i64;
}

macro_rules! into_group {
    ($kind:ident, $settings:ident, $replaces_classic:literal) => {
        impl StoredKind for $kind {
            const REPLACES_CLASSIC: bool = $replaces_classic;

            fn of(group: &Group) -> Option<&ModernGroup<$kind>> {
                if let Group::$kind(group) = group { Some(group) } else { None }
            }

            fn of_mut(group: &mut Group) -> Option<&mut ModernGroup<$kind>> {
                if let Group::$kind(group) = group { Some(group) } else { None }
            }

            fn into_group(group: ModernGroup<$kind>) -> Group {
                Group::$kind(Box::new(group))
            }

            fn session_timeout_ms(settings: &Settings, group: &str) -> i32 {
                settings.$settings(group).session_timeout_ms
            }

            fn configured_interval_ms(settings: &Settings, group: &str) -> i32 {
                settings.$settings(group).heartbeat_interval_ms
            }

            fn assignment_interval_ms(settings: &Settings, group: &str) -> i64 {
                settings.$settings(group).assignment_interval_ms
            }
        }
    };
}

into_group!(Consumer, of_consumer_group, true);
into_group!(Share, of_share_group, false);
into_group!(Streams, of_streams_group, true);

/// The result of [`Shard::open`]: the extra state that a step needs when its group was just created.
#[derive(Debug, Default)]
pub(super) struct OpenedGroup {
    /// Set if the group is new, to the group it replaced, if any.
    pub(super) replaced: Option<Option<Box<Group>>>,
    /// Records to write before the step's own.
    pub(super) records: Vec<Record>,
}

/// A type-erased rollback of one step.
pub(super) struct Rollback(Box<dyn FnOnce(&mut Group) + Send + Sync>);

impl Rollback {
    pub(super) fn of<K: StoredKind>(changes: Vec<Change<K>>) -> Rollback {
        Rollback(Box::new(move |group| {
            if let Some(group) = K::of_mut(group) {
                group.roll_back(changes);
            }
        }))
    }
}

impl fmt::Debug for Rollback {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TakeBack")
    }
}

/// The append that a heartbeat response waits for, the response, and the follow-up work.
type HeartbeatResult<K> = (Option<AppendId>, <K as Kind>::Response, <K as Kind>::Task);

impl Shard {
    /// Returns the group id as an `Arc`, shared with the group table if the group exists.
    pub(super) fn key_of(&self, id: &str) -> Arc<str> {
        self.groups.get_key_value(id).map_or_else(|| id.into(), |(key, _)| key.clone())
    }

    /// Ensures that a group of type `K` exists under `id`. Only a joining member (epoch 0) may create one.
    pub(super) fn open<K: StoredKind>(
        &mut self,
        id: &Arc<str>,
        epoch: i32,
    ) -> Result<OpenedGroup, RequestError> {
        let reject = |message: String| reject(ErrorCode::GroupIdNotFound, message);
        let records = match self.groups.get(id) {
            Some(group) if K::of(group).is_some() => return Ok(OpenedGroup::default()),
            None if epoch == 0 => Vec::new(),
            None => return reject(format!("Group {id} not found.")),
            Some(Group::Classic(group)) if K::REPLACES_CLASSIC && epoch == 0 && group.is_empty() => {
                vec![record::group_tombstone(id)]
            }
            Some(_) => return reject(format!("Group {id} is not a {} group.", K::NAME)),
        };
        let before = self.groups.insert(id.clone(), K::into_group(ModernGroup::new(&**id)));
        Ok(OpenedGroup { replaced: Some(before.map(Box::new)), records })
    }

    /// Looks up a group for a describe request.
    pub(super) fn described<K: StoredKind>(
        &self,
        id: &str,
    ) -> Result<&ModernGroup<K>, (ErrorCode, Option<String>)> {
        if let Some(error) = self.inactive_error() {
            return Err((error, None));
        }
        let message = match self.groups.get(id) {
            Some(group) => match K::of(group) {
                Some(group) => return Ok(group),
                None => format!("Group {id} is not a {} group.", K::NAME),
            },
            None => format!("Group {id} not found."),
        };
        Err((ErrorCode::GroupIdNotFound, Some(message)))
    }

    /// Runs a heartbeat step on a group from [`Shard::open`], updates the member's timers and writes the
    /// records.
    pub(super) fn run_heartbeat<K: Offloaded>(
        &mut self,
        id: &Arc<str>,
        (member, epoch): (&str, i32),
        client: Client<'_>,
        mut opened: OpenedGroup,
        step: impl FnOnce(&mut ModernGroup<K>, Sender<'_>, &Settings) -> Result<Step<K>, RequestError>,
    ) -> Result<HeartbeatResult<K>, RequestError> {
        let Shard { groups, context, .. } = self;
        let group = groups.get_mut(id).and_then(K::of_mut).expect("GROUPS-35 the group is open");
        let sender = Sender { client_id: client.id, client_host: client.host, wall_ms: context.wall_ms() };
        let step = match step(group, sender, &context.settings) {
            Ok(step) => step,
            Err(error) => {
                match opened.replaced {
                    None => {}
                    Some(None) => drop(groups.remove(id)),
                    Some(Some(before)) => drop(groups.insert(id.clone(), *before)),
                }
                return Err(error);
            }
        };
        if let Some(Some(before)) = &mut opened.replaced
            && let Group::Classic(classic) = &mut **before
        {
            context.dissolve_classic(classic);
            context.begin_sessions(id, group);
        }
        let member: Arc<str> = member.into();
        match epoch {
            LEAVE_GROUP_MEMBER_EPOCH => context.end_member_timers(id, &member),
            0.. => {
                let session_ms = K::session_timeout_ms(&context.settings, id);
                context.begin_session(id, &member, session_ms);
            }
            // A static member that left temporarily has the rest of its session to rejoin.
            _ => {}
        }
        context.follow_rebalance(id, &member, step.rebalance_timer);
        // A failed write restores a pending revocation, but not the timer that its step has stopped.
        if epoch >= 0
            && group.is_revoking(&member)
            && !context.timers.is_set(&Timer::Rebalance { group: id.clone(), member: member.clone() })
        {
            let timeout_ms = group.members.get(&*member).map_or(0, K::rebalance_timeout_ms);
            context.follow_rebalance(id, &member, RebalanceTimer::Start { timeout_ms });
        }
        let (mut response, background_task) = (step.response.clone(), step.task.clone());
        let default_ms = *K::heartbeat_interval_ms(&mut response);
        let is_early = context.settings.early_heartbeats && epoch >= 0;
        if is_early {
            context.shorten_heartbeat_interval(id, group, &member, K::heartbeat_interval_ms(&mut response));
        }
        let gone = if epoch == LEAVE_GROUP_MEMBER_EPOCH { vec![member] } else { Vec::new() };
        let append = self.write_step(id, opened, step, gone);
        if epoch >= 0 && self.offload_assignment::<K>(id) && is_early {
            // Only this member gets the short interval. If all did, a slow assignment would make them poll
            // constantly.
            *K::heartbeat_interval_ms(&mut response) = (default_ms / 100).max(1);
        }
        Ok((append, response, background_task))
    }

    /// Appends a step's records and registers its rollback. `gone` lists the members that it removes.
    pub(super) fn write_step<K: StoredKind>(
        &mut self,
        id: &Arc<str>,
        opened: OpenedGroup,
        step: Step<K>,
        gone: Vec<Arc<str>>,
    ) -> Option<AppendId> {
        let OpenedGroup { replaced, mut records } = opened;
        records.extend(step.records);
        if records.is_empty() {
            return None;
        }
        let mut undo = Vec::new();
        undo.extend(replaced.map(|before| Undo::Replaced(id.clone(), before)));
        undo.push(Undo::Step { group: id.clone(), step: Rollback::of(step.undo), gone });
        Some(self.context.append(records, Write { undo, ..Write::default() }))
    }

    /// Rolls back a step whose write failed.
    pub(super) fn undo_step(&mut self, id: &Arc<str>, step: Rollback, gone: Vec<Arc<str>>) {
        let Some(group) = self.groups.get_mut(id) else { return };
        step.0(group);
        for member in gone {
            self.context.begin_session(id, &member, RETRY_MS);
        }
    }

    /// Removes a member of a non-classic group after a timeout.
    pub(super) fn expire_member(&mut self, id: &Arc<str>, member: &Arc<str>, reason: &'static str) {
        match self.groups.get(id) {
            Some(Group::Consumer(_)) => self.expire_member_of::<Consumer>(id, member, reason),
            Some(Group::Share(_)) => self.expire_member_of::<Share>(id, member, reason),
            Some(Group::Streams(_)) => self.expire_member_of::<Streams>(id, member, reason),
            Some(Group::Classic(_)) | None => {}
        }
    }

    fn expire_member_of<K: StoredKind>(&mut self, id: &Arc<str>, member: &Arc<str>, reason: &'static str) {
        let is_there = self.groups.get(id).and_then(K::of).is_some_and(|group| group.has_member(member));
        if !is_there || mutant::is("silent-member-stays") {
            return;
        }
        self.context.end_member_timers(id, member);
        self.context.notice(Notice::MemberRemoved { group: id.clone(), member: member.clone(), reason });
        if self.downgrade(id, &[member], &mut None).is_some() {
            return;
        }
        let Shard { groups, context, .. } = self;
        let Some(group) = groups.get_mut(id).and_then(K::of_mut) else { return };
        if let Some(step) = group.remove_member(member, &*context.settings.image) {
            self.write_step(id, OpenedGroup::default(), step, vec![member.clone()]);
        }
    }
}

impl ShardContext {
    /// Cleans up a replaced classic group: cancels its timers and tells waiting members to rejoin.
    fn dissolve_classic(&mut self, group: &mut Classic) {
        self.end_timers(group);
        for id in group.member_ids() {
            if let Some(pending_join) = group.take_join(&id) {
                self.reject_join(pending_join, &id, ErrorCode::RebalanceInProgress);
            }
        }
        self.complete_syncs(group, ErrorCode::RebalanceInProgress);
        self.end_timers(group);
    }

    pub(super) fn begin_session(&mut self, group: &Arc<str>, member: &Arc<str>, ms: i32) {
        let deadline = self.after(ms);
        self.timers.set(Timer::Session { group: group.clone(), member: member.clone() }, deadline);
    }

    pub(super) fn end_session_timer(&mut self, group: &Arc<str>, member: &Arc<str>) {
        self.timers.cancel(&Timer::Session { group: group.clone(), member: member.clone() });
        self.connections.remove(&(group.clone(), member.clone()));
    }

    pub(super) fn end_member_timers(&mut self, group: &Arc<str>, member: &Arc<str>) {
        let (group, member) = (group.clone(), member.clone());
        self.end_session_timer(&group, &member);
        self.timers.cancel(&Timer::Rebalance { group: group.clone(), member: member.clone() });
        self.timers.cancel(&Timer::MemberJoin { group: group.clone(), member: member.clone() });
        self.timers.cancel(&Timer::MemberSync { group, member });
    }

    fn follow_rebalance(&mut self, group: &Arc<str>, member: &Arc<str>, change: RebalanceTimer) {
        let timer = Timer::Rebalance { group: group.clone(), member: member.clone() };
        match change {
            RebalanceTimer::Unchanged => {}
            RebalanceTimer::Start { timeout_ms } => {
                let deadline = self.after(timeout_ms);
                self.timers.set(timer, deadline);
            }
            RebalanceTimer::Stop => self.timers.cancel(&timer),
        }
    }

    /// Shortens a member's heartbeat interval if an assignment change is likely.
    fn shorten_heartbeat_interval<K: StoredKind>(
        &self,
        id: &Arc<str>,
        group: &ModernGroup<K>,
        member: &str,
        interval_ms: &mut i32,
    ) {
        let (spacing_ms, default_ms) =
            (K::assignment_interval_ms(&self.settings, id), i64::from(*interval_ms));
        let is_missing = self.disconnected.get(id).is_some_and(|until_ms| *until_ms >= self.now_ms);
        let soon_ms = group.next_heartbeat_ms(member, self.wall_ms(), spacing_ms, default_ms, is_missing);
        let Some(soon_ms) = soon_ms else { return };
        let delay = self.timers.deadline(&Timer::InitialRebalance { group: id.clone() });
        let delay_ms = delay.map_or(0, |deadline| deadline.saturating_sub(self.now_ms));
        *interval_ms = i32::try_from(soon_ms.max(delay_ms).min(default_ms)).unwrap_or(*interval_ms);
    }

    /// Calls [`ShardContext::begin_sessions`] for any non-classic group.
    pub(super) fn begin_sessions_of(&mut self, id: &Arc<str>, group: &Group) {
        match group {
            Group::Classic(_) => {}
            Group::Consumer(group) => self.begin_sessions(id, group),
            Group::Share(group) => self.begin_sessions(id, group),
            Group::Streams(group) => self.begin_sessions(id, group),
        }
    }

    /// Starts the timers of all members, after the group was loaded or converted.
    pub(super) fn begin_sessions<K: StoredKind>(&mut self, id: &Arc<str>, group: &ModernGroup<K>) {
        let default_ms = K::session_timeout_ms(&self.settings, id);
        for (member, classic_ms, rebalance_timer) in group.member_timers() {
            let member: Arc<str> = member.into();
            self.begin_session(id, &member, classic_ms.unwrap_or(default_ms));
            self.follow_rebalance(id, &member, rebalance_timer);
        }
    }
}
