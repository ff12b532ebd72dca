//! Append completion: commit, rollback on failure, and write timeouts.

use std::sync::Arc;

use ottla_protocol::error_code::ErrorCode;

use super::context::{OnComplete, ShardContext, Timer, Undo, Write};
use super::{Group, Phase, Shard};
use crate::api::{AppendId, Notice, Response, Token};
use crate::classic::{Classic, State};
use crate::responses;

impl Shard {
    /// Reports the outcome of append `id`: its base offset once committed, or the error if the records will
    /// never appear in the log.
    ///
    /// Outcomes must be reported in append order. They are ignored after [`Shard::unload`].
    ///
    /// # Panics
    /// Panics if `id` is not in flight.
    pub fn appended(&mut self, now_ms: i64, id: AppendId, outcome: Result<i64, ErrorCode>) {
        if self.phase == Phase::Unloaded {
            return;
        }
        self.context.now_ms = now_ms;
        let Some(mut write) = self.context.writes.remove(&id) else {
            panic!("GROUPS-22 append {id} is unknown or was already completed");
        };
        self.context.timers.cancel(&Timer::Write { append: id });
        let mut touched = Vec::new();
        for (place, index) in std::mem::take(&mut write.offsets) {
            let record_offset = outcome.ok().map(|base| base.saturating_add(index as i64));
            touched.push(place.group.clone());
            self.offsets.complete_write(id, place, record_offset);
        }
        if let (Some(transaction), Ok(base)) = (write.transaction, outcome) {
            let offsets = std::mem::take(&mut write.in_transaction);
            self.transaction_written(transaction, offsets, base);
        }
        let result = outcome.map(drop).map_err(responses::map_write_error);
        if let Err(error) = outcome {
            self.report_failure(&write, touched.first(), error);
        }
        if let Some((group, incarnation)) = write.group.take() {
            self.group_written(&group, incarnation, write.then, result);
            touched.push(group);
        }
        if outcome.is_err() {
            for undo in write.undo.into_iter().rev() {
                self.undo(undo);
            }
            // Offsets that were restored or committed in the meantime need a group.
            for group in &touched {
                self.ensure_group(group);
            }
        }
        for (token, response) in write.replies {
            let response = match result {
                Ok(()) => response,
                Err(error) => responses::into_write_error(response, error),
            };
            self.context.reply(token, response);
        }
        self.release_fetches();
    }

    fn report_failure(&mut self, write: &Write, of_offsets: Option<&Arc<str>>, error: ErrorCode) {
        let of_step = write.undo.iter().find_map(|undo| match undo {
            Undo::Step { group, .. } => Some(group),
            _ => None,
        });
        if let Some(group) = write.group.as_ref().map(|(group, _)| group).or(of_step).or(of_offsets) {
            self.context.notice(Notice::WriteFailed { group: group.clone(), error });
        }
    }

    fn group_written(&mut self, id: &str, incarnation: u64, then: OnComplete, result: Result<(), ErrorCode>) {
        let Shard { groups, context, .. } = self;
        let group = match groups.get_mut(id) {
            Some(Group::Classic(group)) if group.incarnation == incarnation => group,
            _ => return,
        };
        group.in_flight_writes -= 1;
        match then {
            OnComplete::Nothing => {}
            OnComplete::Created => {
                if let Err(error) = result {
                    self.uncreate(id, error);
                }
            }
            OnComplete::Assigned { generation, assignments } => {
                context.assigned(group, generation, &assignments, result)
            }
            OnComplete::StaticReplacement(renamed) => {
                context.on_static_replacement_written(group, *renamed, result)
            }
        }
    }

    /// Removes a new group whose record failed to be written, unless a later write for it is in flight.
    fn uncreate(&mut self, id: &str, error: ErrorCode) {
        let Shard { groups, context, .. } = self;
        let Some(Group::Classic(group)) = groups.get_mut(id) else { return };
        if group.in_flight_writes > 0 {
            return;
        }
        context.end_timers(group);
        for member in group.member_ids() {
            if let Some(member) = group.remove(&member) {
                context.fail_pending_requests(&member, "", error);
            }
        }
        groups.remove(id);
    }

    fn undo(&mut self, undo: Undo) {
        match undo {
            Undo::Uncreate(id, incarnation) => {
                let has_offsets = self.offsets.has_any(&id);
                let group = self.incarnation(&id, incarnation);
                if group.is_some_and(|group| group.is_simple() && !has_offsets) {
                    self.groups.remove(&id);
                }
            }
            // If the id was taken again, the new group stays; it has its own records.
            Undo::Restore(id, group) => {
                let is_simple = |there: &Group| matches!(there, Group::Classic(there) if there.is_simple());
                if self.groups.get(&id).is_none_or(is_simple) {
                    self.put_back(&id, Some(Box::new(group)));
                }
            }
            Undo::Replaced(id, before) => self.put_back(&id, before),
            Undo::Step { group, step, gone } => self.undo_step(&group, step, gone),
        }
    }

    /// Restores the previous group under `id`.
    pub(super) fn put_back(&mut self, id: &Arc<str>, before: Option<Box<Group>>) {
        let Some(mut group) = before else { return drop(self.groups.remove(id)) };
        // The assignment task may have finished while the group was removed.
        group.forget_assigning();
        match &*group {
            Group::Classic(group) => self.context.begin_again(group),
            group => self.context.begin_sessions_of(id, group),
        }
        self.groups.insert(id.clone(), *group);
    }

    /// Creates a simple group if `id` has offsets but no group.
    pub(super) fn ensure_group(&mut self, id: &Arc<str>) {
        if !self.groups.contains_key(id) && self.offsets.has_any(id) {
            self.create(id);
        }
    }

    /// Times out an append. Its waiting responses fail, but its outcome still applies when it arrives. If it
    /// carries a generation's assignment, the group rebalances.
    pub(super) fn on_write_timeout(&mut self, id: AppendId) {
        let error = responses::map_write_error(ErrorCode::RequestTimedOut);
        let Shard { groups, context, .. } = self;
        let Some(write) = context.writes.get_mut(&id) else { return };
        let replies = std::mem::take(&mut write.replies);
        write.is_late = true;
        let assigned = match &write.then {
            OnComplete::Assigned { .. } => {
                Some((std::mem::replace(&mut write.then, OnComplete::Nothing), write.group.clone()))
            }
            _ => None,
        };
        if let Some((OnComplete::Assigned { generation, assignments }, Some((id, incarnation)))) = assigned {
            match groups.get_mut(&id) {
                Some(Group::Classic(group)) if group.incarnation == incarnation => {
                    context.assigned(group, generation, &assignments, Err(error));
                }
                _ => {}
            }
        }
        context.fail_replies(replies, error);
    }
}

impl ShardContext {
    /// Restarts the timers of a restored classic group.
    fn begin_again(&mut self, group: &Classic) {
        for (pending, ms) in group.pending.clone() {
            self.set_session(group, &pending, ms);
        }
        for member in group.member_ids() {
            self.renew_session(group, &member);
        }
        let deadline = self.after(group.rebalance_timeout_ms());
        match group.state {
            State::PreparingRebalance => self.timers.set(Timer::Join { group: group.id.clone() }, deadline),
            State::CompletingRebalance => self.timers.set(Timer::Sync { group: group.id.clone() }, deadline),
            State::Empty | State::Stable => {}
        }
    }

    fn fail_replies(&mut self, replies: Vec<(Token, Response)>, error: ErrorCode) {
        for (token, response) in replies {
            self.reply(token, responses::into_write_error(response, error));
        }
    }
}
