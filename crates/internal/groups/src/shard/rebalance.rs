//! The classic rebalance: the join phase, the sync phase and their timeouts.

use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::join_group_response::JoinGroupResponse;
use ottla_protocol::messages::sync_group_response::SyncGroupResponse;

use super::context::{OnComplete, ShardContext, Timer};
use crate::api::{AppendId, Notice, Response};
use crate::classic::{Classic, JoinTimer, State};
use crate::record;

/// The minimum delay before a join phase that no member joined is checked again. It keeps a rebalance timeout
/// of 0 from causing a busy loop.
const SHORTEST_RETRY_MS: i32 = 1_000;

impl ShardContext {
    /// Handles a membership change: starts a rebalance, or completes the join phase if all members have
    /// joined. Returns the resulting append, if any.
    pub(super) fn rebalance_or_complete(&mut self, group: &mut Classic, reason: String) -> Option<AppendId> {
        if group.state == State::PreparingRebalance {
            self.complete_if_everyone_joined(group)
        } else {
            self.prepare_rebalance(group, reason)
        }
    }

    /// Starts the join phase. A previously empty group first waits for the initial rebalance delay.
    pub(super) fn prepare_rebalance(&mut self, group: &mut Classic, reason: String) -> Option<AppendId> {
        if group.state == State::CompletingRebalance {
            self.withdraw_assignment(group, ErrorCode::RebalanceInProgress);
        }
        group.unsynced.clear();
        self.timers.cancel(&Timer::Sync { group: group.id.clone() });

        let is_initial = group.is_empty();
        group.transition(State::PreparingRebalance, self.wall_ms());
        self.notice(Notice::RebalanceStarted {
            group: group.id.clone(),
            generation: group.generation,
            reason,
        });
        if is_initial {
            let delay_ms = self.settings.classic.initial_rebalance_delay_ms;
            let remaining_ms = group.rebalance_timeout_ms().saturating_sub(delay_ms).max(0);
            self.set_join_timer(group, delay_ms, JoinTimer::Initial { delay_ms, remaining_ms });
            None
        } else if group.everyone_joined() {
            self.complete_join(group)
        } else {
            self.set_join_timer(group, group.rebalance_timeout_ms(), JoinTimer::Complete);
            None
        }
    }

    fn set_join_timer(&mut self, group: &mut Classic, ms: i32, meaning: JoinTimer) {
        group.join_timer = meaning;
        let deadline = self.after(ms);
        self.timers.set(Timer::Join { group: group.id.clone() }, deadline);
    }

    /// Completes the join phase if all members have joined, except during the initial rebalance delay.
    pub(super) fn complete_if_everyone_joined(&mut self, group: &mut Classic) -> Option<AppendId> {
        let is_joining = group.state == State::PreparingRebalance && group.previous != State::Empty;
        if is_joining && group.everyone_joined() { self.complete_join(group) } else { None }
    }

    /// Handles the expiry of a group's join timer.
    pub(super) fn on_join_timeout(&mut self, group: &mut Classic) {
        if group.state != State::PreparingRebalance {
            return;
        }
        match group.join_timer {
            JoinTimer::Initial { delay_ms, remaining_ms }
                if group.prolong_initial_delay && remaining_ms != 0 =>
            {
                group.prolong_initial_delay = false;
                let next_ms = self.settings.classic.initial_rebalance_delay_ms.min(remaining_ms);
                let remaining_ms = remaining_ms.saturating_sub(delay_ms).max(0);
                self.set_join_timer(group, next_ms, JoinTimer::Initial { delay_ms: next_ms, remaining_ms });
            }
            _ => drop(self.complete_join(group)),
        }
    }

    /// Completes the join phase. Dynamic members that have not rejoined are removed; static ones stay until
    /// their session expires. If members remain, the next generation starts and all pending joins are
    /// answered. Otherwise the empty group is written to the log.
    pub(super) fn complete_join(&mut self, group: &mut Classic) -> Option<AppendId> {
        self.timers.cancel(&Timer::Join { group: group.id.clone() });
        for id in group.member_ids() {
            let missing = group.member(&id).is_some_and(|m| m.joining.is_none() && m.instance.is_none());
            if missing {
                self.remove_member(group, &id, "it did not rejoin in time");
            }
        }
        if !group.elect_joined_leader() && group.member_count() > 0 {
            // Only static members remain and none has rejoined. Wait until one does or their sessions expire.
            let again_ms = group.rebalance_timeout_ms().max(SHORTEST_RETRY_MS);
            self.set_join_timer(group, again_ms, JoinTimer::Complete);
            return None;
        }
        group.prolong_initial_delay = false;
        group.start_generation(self.wall_ms());
        if group.is_empty() {
            self.notice(Notice::GroupEmpty { group: group.id.clone(), generation: group.generation });
            let record = record::group(group, |_| Bytes::new());
            return Some(self.append_group(group, vec![record], OnComplete::Nothing));
        }
        self.notice(Notice::GenerationStarted {
            group: group.id.clone(),
            generation: group.generation,
            members: group.member_count(),
        });
        for id in group.member_ids() {
            if let Some(pending_join) = group.take_join(&id) {
                let response = self.current_generation(group, &id);
                self.reply_join(pending_join, response);
            }
            group.expect_member(&id).is_new = false;
            self.renew_session(group, &id);
            group.unsynced.insert(id);
        }
        let deadline = self.after(group.rebalance_timeout_ms());
        self.timers.set(Timer::Sync { group: group.id.clone() }, deadline);
        None
    }

    /// Builds the JoinGroup response for the current generation. Only the leader gets the member list.
    pub(super) fn current_generation(&self, group: &Classic, id: &str) -> JoinGroupResponse {
        JoinGroupResponse {
            generation_id: group.generation,
            protocol_type: group.protocol_type.clone(),
            protocol_name: group.protocol_name.clone(),
            leader: group.leader.as_deref().unwrap_or("").to_owned(),
            member_id: id.to_owned(),
            members: if group.is_leader(id) { group.for_leader() } else { Vec::new() },
            ..Default::default()
        }
    }

    /// Handles the expiry of a group's sync timer by removing the members that have not synced.
    pub(super) fn on_sync_timeout(&mut self, group: &mut Classic) {
        let waits = matches!(group.state, State::CompletingRebalance | State::Stable);
        if !waits || group.unsynced.is_empty() {
            return;
        }
        let missing: Vec<Arc<str>> = group.unsynced.iter().cloned().collect();
        for id in &missing {
            self.remove_member(group, id, "it did not sync in time");
        }
        let reason = format!("{} members did not sync in time", missing.len());
        self.prepare_rebalance(group, reason);
    }

    /// Handles the session expiry of a member or pending member.
    pub(super) fn on_session_timeout(&mut self, group: &mut Classic, id: &Arc<str>) {
        if group.pending.contains_key(id) {
            group.remove(id);
            self.complete_if_all_joined_now(group);
        } else if group.member(id).is_some_and(|member| !member.survives_session_timeout()) {
            self.remove_member(group, id, "its session timed out");
            if group.state == State::PreparingRebalance {
                self.complete_if_all_joined_now(group);
            } else {
                self.rebalance_or_complete(group, format!("member {id} timed out"));
            }
        }
    }

    /// Like [`ShardContext::complete_if_everyone_joined`], but also during the initial delay, because the
    /// expired member was the last one to wait for.
    fn complete_if_all_joined_now(&mut self, group: &mut Classic) {
        if group.state == State::PreparingRebalance && group.everyone_joined() {
            self.complete_join(group);
        }
    }

    /// Clears every member's assignment and fails the pending SyncGroup requests with `error`.
    pub(super) fn withdraw_assignment(&mut self, group: &mut Classic, error: ErrorCode) {
        group.assign(|_| Bytes::new());
        self.complete_syncs(group, error);
    }

    /// Completes all pending SyncGroup requests with the assignment or an error. It restarts the sessions,
    /// whose expiry was ignored during the wait.
    pub(super) fn complete_syncs(&mut self, group: &mut Classic, error: ErrorCode) {
        for id in group.member_ids() {
            let Some(token) = group.expect_member(&id).syncing.take() else { continue };
            let response = self.assignment_of(group, &id, error);
            self.reply(token, response);
            self.renew_session(group, &id);
        }
    }

    /// Builds a member's SyncGroup response.
    pub(super) fn assignment_of(&self, group: &Classic, id: &str, error: ErrorCode) -> Response {
        let is_good = error == ErrorCode::None;
        Response::SyncGroup(SyncGroupResponse {
            error_code: error.code(),
            protocol_type: group.protocol_type.clone().filter(|_| is_good),
            protocol_name: group.protocol_name.clone().filter(|_| is_good),
            assignment: group.member(id).map(|member| member.assignment.clone()).unwrap_or_default(),
            ..Default::default()
        })
    }
}
