//! [`ShardContext`]: the effect queue, timers and in-flight writes that all request handlers share.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ottla_base::ids::{ProducerId, TimestampMs};
use ottla_coordinator::Moment;
use ottla_coordinator::Timers;
use ottla_protocol::error_code::ErrorCode;

use super::{end, init};
use crate::api::{Append, AppendId, Effect, MarkId, Notice, Record, Response, Token};
use crate::config::Config;
use crate::txn::Txn;

/// The key of a timer.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) enum Timer {
    /// The timeout of a response that waits for its record.
    Write(AppendId),
    /// The retry of this id's failed markers or completion record.
    Markers(Arc<str>),
    /// The periodic check for timed-out transactions.
    AbortCheck,
    /// The periodic check for expired transactional ids.
    ExpirationCheck,
}

/// The response to send when a record is committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reply {
    None,
    /// With the producer id and epoch of the new value.
    InitProducerId(Token),
    /// The previous producer was fenced and its transaction is aborting, so the caller must retry.
    InitLater(Token),
    AddPartitions(Token),
    EndTxn(Token),
}

/// The actions to take when an append completes.
#[derive(Debug)]
pub(super) struct OnComplete {
    pub(super) reply: Reply,
    /// Whether the record completes a transaction. Such a write is retried until it succeeds.
    pub(super) completes: bool,
}

/// The new state of an id; `None` deletes it.
pub(super) type Change = (Arc<str>, Option<Txn>);

/// An in-flight append.
#[derive(Debug)]
pub(super) struct Write {
    pub(super) changes: Vec<Change>,
    pub(super) then: OnComplete,
}

#[derive(Debug)]
pub(super) struct ShardContext {
    pub(super) config: Config,
    pub(super) coordinator_epoch: i32,
    pub(super) now: Moment,
    pub(super) effects: VecDeque<Effect>,
    pub(super) timers: Timers<Timer>,
    pub(super) writes: BTreeMap<AppendId, Write>,
    /// The unused producer id to assign next.
    pub(super) fresh: Option<ProducerId>,
    issued: AppendId,
    marks: MarkId,
    /// Whether the check for timed-out transactions is scheduled.
    checks_aborts: bool,
}

impl ShardContext {
    pub(super) fn new(config: Config, coordinator_epoch: i32) -> ShardContext {
        ShardContext {
            config,
            coordinator_epoch,
            now: Moment { running_ms: 0, wall_ms: 0 },
            effects: VecDeque::new(),
            timers: Timers::default(),
            writes: BTreeMap::new(),
            fresh: None,
            issued: 0,
            // A late result for an earlier shard of this partition must not match the markers of this one.
            marks: u64::from(coordinator_epoch.unsigned_abs()) << 32,
            checks_aborts: false,
        }
    }

    pub(super) fn wall_ms(&self) -> TimestampMs {
        self.now.wall_ms
    }

    fn after(&self, ms: i64) -> i64 {
        self.now.running_ms.saturating_add(ms.max(1))
    }

    pub(super) fn reply(&mut self, token: Token, response: Response) {
        self.effects.push_back(Effect::Reply { token, response });
    }

    pub(super) fn notice(&mut self, notice: Notice) {
        self.effects.push_back(Effect::Notice(notice));
    }

    pub(super) fn next_mark(&mut self) -> MarkId {
        self.marks += 1;
        self.marks
    }

    /// Queues an append. Its response times out after the transaction's own timeout, as in Kafka.
    pub(super) fn append(
        &mut self,
        records: Vec<Record>,
        changes: Vec<Change>,
        then: OnComplete,
    ) -> AppendId {
        assert!(!records.is_empty(), "TRANSACTIONS-13 an append has records");
        self.issued += 1;
        let id = self.issued;
        let own_ms = changes.iter().filter_map(|(_, next)| Some(i64::from(next.as_ref()?.timeout_ms))).max();
        let deadline = self.after(own_ms.unwrap_or(i64::MAX).min(self.config.write_timeout_ms));
        if then.reply != Reply::None {
            self.timers.set(Timer::Write(id), deadline);
        }
        self.writes.insert(id, Write { changes, then });
        self.effects.push_back(Effect::Append(Append { id, records, transaction: None }));
        id
    }

    /// Removes and returns a completed append.
    pub(super) fn take_write(&mut self, id: AppendId) -> Write {
        let Some(write) = self.writes.remove(&id) else {
            panic!("TRANSACTIONS-14 append {id} is unknown or was already completed");
        };
        self.timers.cancel(&Timer::Write(id));
        write
    }

    pub(super) fn retry_markers(&mut self, id: &Arc<str>) {
        let deadline = self.after(self.config.marker_retry_ms);
        self.timers.set(Timer::Markers(id.clone()), deadline);
    }

    /// Schedules the check for timed-out transactions. It is aligned to multiples of the interval on the
    /// node's clock, as in Kafka; otherwise a coordinator that moves more often than that would never run it.
    pub(super) fn schedule_abort_check(&mut self) {
        if !self.checks_aborts {
            self.checks_aborts = true;
            let interval_ms = self.config.abort_check_interval_ms.max(1);
            let deadline = self.after(interval_ms - self.now.running_ms.rem_euclid(interval_ms));
            self.timers.set(Timer::AbortCheck, deadline);
        }
    }

    pub(super) fn abort_check_done(&mut self) {
        self.checks_aborts = false;
    }

    pub(super) fn schedule_expiration_check(&mut self) {
        let deadline = self.after(self.config.expiration_check_interval_ms);
        self.timers.set(Timer::ExpirationCheck, deadline);
    }

    /// Fails the request that was waiting for a record.
    pub(super) fn fail_reply(&mut self, reply: Reply, error: ErrorCode) {
        match reply {
            Reply::None => {}
            Reply::InitProducerId(token) | Reply::InitLater(token) => {
                self.reply(token, init::error_response(error))
            }
            Reply::AddPartitions(token) => self.reply(token, Response::AddPartitions(error)),
            Reply::EndTxn(token) => self.reply(token, end::error_response(error)),
        }
    }
}
