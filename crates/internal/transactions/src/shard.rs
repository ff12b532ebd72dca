//! [`Shard`]: the transactional ids of one partition, with the entry points for requests, timers and loading.

pub(crate) mod admin;
mod context;
mod coordinated;
mod end;
mod expiry;
mod init;
mod mark;
mod partitions;
mod write;

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_base::ids::ProducerId;
use ottla_base::mutant;
use ottla_coordinator::Moment;
use ottla_protocol::error_code::ErrorCode;

use crate::api::{AppendId, Notice, Request, Response, Token};
use crate::config::Config;
use crate::record::{Parsed, ReplayError, parse};
use crate::state::State;
use crate::txn::Txn;
use context::{ShardContext, Timer};
use mark::MarkerProgress;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Loading,
    Active,
    Unloaded,
}

/// The operation in progress for an id. No other transition starts until it ends.
#[derive(Debug)]
enum Pending {
    /// A record is being written.
    Record(AppendId),
    /// The transaction is prepared and its markers are being written.
    Markers(MarkerProgress),
    /// All markers are written, but the completion record failed and will be retried.
    Completion,
}

/// The state of a transactional id.
#[derive(Debug)]
struct TxnEntry {
    /// The newest committed state, or `None` while the first record is being written.
    txn: Option<Txn>,
    pending: Option<Pending>,
}

/// The transaction coordinator for one partition of `__transaction_state` (Kafka's `TransactionCoordinator`
/// and `TransactionStateManager`).
///
/// Replay the log, call [`Shard::loaded`], then pass in requests and timer ticks. After every call, drain
/// [`next_effect`](ottla_coordinator::CoordinatorShard::next_effect) and report the outcome of each append and each set of markers. No method blocks or
/// does I/O.
#[derive(Debug)]
pub struct Shard {
    ids: BTreeMap<Arc<str>, TxnEntry>,
    context: ShardContext,
    phase: Phase,
}

impl Shard {
    /// Creates a shard for a partition that this node leads in `coordinator_epoch`. It returns
    /// COORDINATOR_LOAD_IN_PROGRESS until [`Shard::loaded`].
    pub fn new(config: Config, coordinator_epoch: i32) -> Shard {
        Shard {
            ids: BTreeMap::new(),
            context: ShardContext::new(config, coordinator_epoch),
            phase: Phase::Loading,
        }
    }

    /// Returns when [`Shard::tick`] must next be called, on the monotonic clock. A past deadline means
    /// immediately.
    pub fn next_deadline(&self) -> Option<i64> {
        self.context.timers.next_deadline()
    }

    /// Sets the coordinator epoch for later markers, after this node has remained the leader in a new epoch.
    pub fn set_coordinator_epoch(&mut self, coordinator_epoch: i32) {
        self.context.coordinator_epoch = coordinator_epoch;
    }

    /// Applies a new configuration.
    pub fn configure(&mut self, config: Config) {
        self.context.config = config;
    }

    /// Returns whether to call [`Shard::add_producer_id`] before the next InitProducerId or EndTxn. A request that
    /// needs a new producer id and finds none gets COORDINATOR_LOAD_IN_PROGRESS, which clients retry.
    pub fn lacks_producer_id(&self) -> bool {
        self.phase == Phase::Active && self.context.fresh.is_none()
    }

    /// Gives the shard an unused producer id. It keeps only one; an id that it never uses is simply skipped.
    pub fn add_producer_id(&mut self, producer_id: ProducerId) {
        self.context.fresh = Some(producer_id);
    }

    /// Number of transactional ids, for logs and metrics.
    pub fn size(&self) -> usize {
        self.ids.len()
    }

    /// Replays a record during loading; `value` is `None` for a tombstone. Unknown record types are ignored.
    /// The shard's own appends are not replayed; report them with [`Shard::appended`].
    ///
    /// # Errors
    /// Fails if the record is malformed or has an unknown state. The shard must not serve requests after
    /// that.
    pub fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), ReplayError> {
        match parse(key, value)? {
            Parsed::Txn(id, txn) => {
                self.ids.insert(id.into(), TxnEntry { txn: Some(txn), pending: None });
            }
            Parsed::Tombstone(id) => drop(self.ids.remove(&*id)),
            Parsed::Unknown => {}
        }
        Ok(())
    }

    /// Activates the shard once the whole log is replayed and committed, and resumes prepared transactions.
    pub fn loaded(&mut self, now: Moment) {
        assert_eq!(self.phase, Phase::Loading, "TRANSACTIONS-12 a shard is loaded once");
        self.phase = Phase::Active;
        self.context.now = now;
        let ids: Vec<Arc<str>> = self.ids.keys().cloned().collect();
        for id in ids {
            let Some(txn) = self.ids.get(&id).and_then(|entry| entry.txn.as_ref()) else { continue };
            match txn.state {
                State::PrepareCommit | State::PrepareAbort if mutant::is("decided-not-resumed") => {}
                State::PrepareCommit | State::PrepareAbort => {
                    self.context.notice(Notice::Resumed {
                        transactional_id: id.clone(),
                        commit: txn.state == State::PrepareCommit,
                        partitions: txn.partitions.len(),
                    });
                    self.begin_marking(&id);
                }
                State::Ongoing => self.context.schedule_abort_check(),
                State::Empty | State::CompleteCommit | State::CompleteAbort => {}
            }
        }
        self.context.schedule_expiration_check();
    }

    /// Handles a request. Exactly one [`Reply`](ottla_coordinator::Effect::Reply) with its `token` follows, immediately or when its
    /// record is committed.
    pub fn handle(&mut self, now: Moment, token: Token, request: Request) {
        self.context.now = now;
        if let Some(error) = self.inactive_error() {
            let response = self.error_response(&request, error);
            return self.context.reply(token, response);
        }
        match request {
            Request::InitProducerId(request) => self.init(token, &request),
            Request::AddPartitions { producer, partitions, client_version } => {
                self.add_partitions(token, &producer, partitions, client_version);
            }
            Request::Verify { producer, partitions } => self.verify(token, &producer, &partitions),
            Request::EndTxn { request, client_version } => self.end(token, &request, client_version),
            Request::Describe(ids) => self.describe(token, ids),
            Request::List(request) => self.list(token, &request),
        }
    }

    fn inactive_error(&self) -> Option<ErrorCode> {
        match self.phase {
            Phase::Active => None,
            Phase::Loading => Some(ErrorCode::CoordinatorLoadInProgress),
            Phase::Unloaded => Some(ErrorCode::NotCoordinator),
        }
    }

    /// Fires the expired timers.
    pub fn tick(&mut self, now: Moment) {
        self.context.now = now;
        while let Some(timer) = self.context.timers.pop(now.running_ms) {
            match timer {
                Timer::Write(append) => self.on_write_timeout(append),
                Timer::Markers(id) => self.try_again(&id),
                Timer::AbortCheck => self.abort_timed_out(),
                Timer::ExpirationCheck => self.expire(),
            }
        }
    }

    /// Unloads the shard: fails all pending requests with NOT_COORDINATOR and drops all state. Later outcomes
    /// of appends and markers are ignored.
    pub fn unload(&mut self) {
        self.phase = Phase::Unloaded;
        for write in std::mem::take(&mut self.context.writes).into_values() {
            self.context.fail_reply(write.then.reply, ErrorCode::NotCoordinator);
        }
        self.context.timers.clear();
        self.ids.clear();
    }

    /// Returns the persistent state, one line per id, in a fixed order. Shards that replayed the same log
    /// return the same lines, and so does the shard that wrote it once it is idle.
    pub fn dump(&self) -> Vec<String> {
        let stored = |(id, entry): (&Arc<str>, &TxnEntry)| {
            // The epoch before the current one is not in the log.
            let txn = entry.txn.as_ref().map(|txn| Txn { last_epoch: -1, ..txn.clone() });
            txn.map(|txn| format!("{id} {txn:?}"))
        };
        self.ids.iter().filter_map(stored).collect()
    }

    fn error_response(&self, request: &Request, error: ErrorCode) -> Response {
        match request {
            Request::InitProducerId(_) => init::error_response(error),
            Request::AddPartitions { .. } => Response::AddPartitions(error),
            Request::Verify { partitions, .. } => Response::Verify(vec![error; partitions.len()]),
            Request::EndTxn { .. } => end::error_response(error),
            Request::Describe(ids) => admin::describe_error(ids, error),
            Request::List(_) => self.list_error(error),
        }
    }
}
