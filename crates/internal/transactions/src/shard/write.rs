//! Append completion: commit, failure and write timeouts.

use std::sync::Arc;

use ottla_coordinator::Moment;
use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::init_producer_id_response::InitProducerIdResponse;

use super::context::{Change, OnComplete, Reply};
use super::{Pending, Phase, Shard, end};
use crate::api::{AppendId, Notice, Response};
use crate::state::State;
use crate::txn::{EPOCH_BUMP_FROM, Txn};

/// Maps a log append error to a coordinator error that clients know how to retry.
fn map_write_error(error: ErrorCode) -> ErrorCode {
    use ErrorCode::*;
    match error {
        UnknownTopicOrPartition | NotEnoughReplicas | NotEnoughReplicasAfterAppend | RequestTimedOut => {
            CoordinatorNotAvailable
        }
        NotLeaderOrFollower | KafkaStorageError => NotCoordinator,
        MessageTooLarge | RecordListTooLarge => UnknownServerError,
        other => other,
    }
}

impl Shard {
    /// Marks `id` as waiting for `append`.
    pub(super) fn wait_for(&mut self, id: &str, append: AppendId) {
        let entry = self.ids.get_mut(id).expect("TRANSACTIONS-17 the transactional id exists");
        assert!(
            !matches!(entry.pending, Some(Pending::Record(_))),
            "TRANSACTIONS-8 {id} takes one step at a time"
        );
        entry.pending = Some(Pending::Record(append));
    }

    /// Reports the outcome of append `id`: committed, or the error if the records will never appear in the
    /// log.
    ///
    /// Outcomes must be reported in append order. They are ignored after [`Shard::unload`].
    ///
    /// # Panics
    /// Panics if `id` is not in flight.
    pub fn appended(&mut self, now: Moment, id: AppendId, outcome: Result<(), ErrorCode>) {
        if self.phase == Phase::Unloaded {
            return;
        }
        self.context.now = now;
        let write = self.context.take_write(id);
        for (of, _) in &write.changes {
            let entry = self.ids.get_mut(of).expect("TRANSACTIONS-17 the transactional id exists");
            assert!(
                matches!(entry.pending, Some(Pending::Record(waits)) if waits == id),
                "TRANSACTIONS-7 {of} waits for append {id} and nothing else"
            );
            entry.pending = None;
        }
        match outcome {
            Ok(()) => self.committed(write.changes, write.then),
            Err(error) => self.on_write_failed(write.changes, &write.then, error),
        }
    }

    fn committed(&mut self, changes: Vec<Change>, then: OnComplete) {
        for (id, next) in changes {
            let Some(next) = next else {
                self.ids.remove(&id);
                continue;
            };
            self.send_reply(&id, &next, then.reply);
            self.apply(&id, next);
        }
    }

    fn apply(&mut self, id: &Arc<str>, next: Txn) {
        let entry = self.ids.get_mut(id).expect("TRANSACTIONS-17 the transactional id exists");
        if let Some(before) = &entry.txn {
            let grows = next.epoch >= before.epoch && next.producer_id == before.producer_id;
            let is_new_id = next.producer_id != before.producer_id && next.epoch == 0;
            assert!(grows || is_new_id, "TRANSACTIONS-11 {id} goes from {before:?} to {next:?}");
        }
        let state = next.state;
        entry.txn = Some(next);
        if state.is_prepared() {
            self.begin_marking(id);
        } else if state == State::Ongoing {
            self.context.schedule_abort_check();
        }
    }

    fn send_reply(&mut self, id: &Arc<str>, next: &Txn, reply: Reply) {
        match reply {
            Reply::None => {}
            Reply::InitProducerId(token) => {
                self.context.notice(Notice::Initialized {
                    transactional_id: id.clone(),
                    producer_id: next.producer_id,
                    epoch: next.epoch,
                });
                let response = InitProducerIdResponse {
                    producer_id: next.producer_id,
                    producer_epoch: next.epoch,
                    ..Default::default()
                };
                self.context.reply(token, Response::InitProducerId(response));
            }
            Reply::InitLater(_) => self.context.fail_reply(reply, ErrorCode::ConcurrentTransactions),
            Reply::AddPartitions(token) => {
                self.context.reply(token, Response::AddPartitions(ErrorCode::None))
            }
            // The client continues immediately; the markers are written afterwards.
            Reply::EndTxn(token) if next.client_version >= EPOCH_BUMP_FROM => {
                let (producer_id, epoch) = next.after_completion();
                self.context.reply(token, end::build_response(ErrorCode::None, producer_id, epoch));
            }
            Reply::EndTxn(token) => self.context.reply(token, end::error_response(ErrorCode::None)),
        }
    }

    fn on_write_failed(&mut self, changes: Vec<Change>, then: &OnComplete, error: ErrorCode) {
        self.context.fail_reply(then.reply, map_write_error(error));
        for (id, next) in changes {
            self.context.notice(Notice::WriteFailed { transactional_id: id.clone(), error });
            let entry = self.ids.get_mut(&id).expect("TRANSACTIONS-17 the transactional id exists");
            if then.completes {
                // This coordinator must keep trying to complete the transaction until it is unloaded.
                entry.pending = Some(Pending::Completion);
                self.context.retry_markers(&id);
            } else if entry.txn.is_none() && next.is_some() {
                self.ids.remove(&id);
            }
        }
    }

    /// Times out an append. Its response fails, but its outcome still applies when it arrives.
    pub(super) fn on_write_timeout(&mut self, id: AppendId) {
        let Some(write) = self.context.writes.get_mut(&id) else { return };
        let reply = std::mem::replace(&mut write.then.reply, Reply::None);
        self.context.fail_reply(reply, map_write_error(ErrorCode::RequestTimedOut));
    }
}
