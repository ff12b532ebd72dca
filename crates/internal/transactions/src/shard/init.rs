//! InitProducerId: assigns a producer id and epoch to a transactional id, and fences the previous producer
//! (zombie fencing).

use std::sync::Arc;

use ottla_base::ids::{NO_PRODUCER_EPOCH, NO_PRODUCER_ID, ProducerEpoch, ProducerId};
use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use ottla_protocol::messages::init_producer_id_response::InitProducerIdResponse;

use super::context::{OnComplete, Reply};
use super::{Shard, TxnEntry};
use crate::api::{Response, Token};
use crate::state::State;
use crate::txn::{EPOCH_BUMP_FROM, LAST_EPOCH, Rejected, Txn};

/// Builds an InitProducerId error response.
pub(super) fn error_response(error: ErrorCode) -> Response {
    Response::InitProducerId(InitProducerIdResponse {
        error_code: error.code(),
        producer_id: NO_PRODUCER_ID,
        producer_epoch: NO_PRODUCER_EPOCH,
        ..Default::default()
    })
}

/// The producer id and epoch that an existing producer sends (KIP-360).
#[derive(Debug, Clone, Copy)]
struct Expected {
    id: ProducerId,
    epoch: ProducerEpoch,
}

impl Expected {
    fn of(request: &InitProducerIdRequest) -> Option<Expected> {
        let known = request.producer_id != NO_PRODUCER_ID && request.producer_epoch != NO_PRODUCER_EPOCH;
        known.then_some(Expected { id: request.producer_id, epoch: request.producer_epoch })
    }

    /// Returns whether this producer id still belongs to the transactional id.
    fn holds(self, txn: &Txn) -> bool {
        self.id == txn.producer_id
            // A retry: the response with the new producer id was lost.
            || (self.id == txn.previous_producer_id && self.epoch >= LAST_EPOCH)
    }
}

impl Shard {
    pub(super) fn init(&mut self, token: Token, request: &InitProducerIdRequest) {
        if let Err(error) = self.begin(token, request) {
            self.context.reply(token, error_response(error));
        }
    }

    fn begin(&mut self, token: Token, request: &InitProducerIdRequest) -> Result<(), ErrorCode> {
        let Some(id) = request.transactional_id.as_deref().filter(|id| !id.is_empty()) else {
            return Err(ErrorCode::InvalidRequest);
        };
        let config = &self.context.config;
        if request.enable2_pc && !config.two_phase_commit {
            return Err(ErrorCode::TransactionalIdAuthorizationFailed);
        }
        if request.keep_prepared_txn {
            return Err(ErrorCode::UnsupportedVersion);
        }
        let is_timeout = (1..=config.max_timeout_ms).contains(&request.transaction_timeout_ms);
        if !request.enable2_pc && !is_timeout {
            return Err(ErrorCode::InvalidTransactionTimeout);
        }
        let timeout_ms = if request.enable2_pc { i32::MAX } else { request.transaction_timeout_ms };
        let expected = Expected::of(request);
        let now_ms = self.context.wall_ms();
        let Some((id, entry)) = self.ids.get_key_value(id) else {
            let id: Arc<str> = id.into();
            let producer_id = self.context.fresh.take().ok_or(ErrorCode::CoordinatorLoadInProgress)?;
            // A producer whose transactional id has expired starts like a new one.
            let next = Txn::new(producer_id, timeout_ms, now_ms)
                .next_epoch(expected.map(|e| e.epoch), timeout_ms, now_ms)
                .expect("TRANSACTIONS-15 a new transactional id accepts any expected epoch");
            self.ids.insert(id.clone(), TxnEntry { txn: None, pending: None });
            self.step(&id, next, Reply::InitProducerId(token));
            return Ok(());
        };
        let (Some(txn), None) = (&entry.txn, &entry.pending) else {
            return Err(ErrorCode::ConcurrentTransactions);
        };
        if expected.is_some_and(|expected| !expected.holds(txn)) {
            return Err(ErrorCode::ProducerFenced);
        }
        let id = id.clone();
        match txn.state {
            State::PrepareCommit | State::PrepareAbort => Err(ErrorCode::ConcurrentTransactions),
            State::Ongoing => {
                let next = self.fenced(&id)?;
                self.step(&id, next, Reply::InitLater(token));
                Ok(())
            }
            State::Empty | State::CompleteCommit | State::CompleteAbort => {
                let is_current = expected.is_none_or(|expected| expected.epoch == txn.epoch);
                let next = if txn.is_exhausted() && is_current {
                    let fresh = self.context.fresh.take().ok_or(ErrorCode::CoordinatorLoadInProgress)?;
                    txn.next_id(fresh, expected.is_some(), timeout_ms, now_ms)
                } else {
                    let next = txn.next_epoch(expected.map(|e| e.epoch), timeout_ms, now_ms);
                    next.map_err(|Rejected::Fenced| ErrorCode::ProducerFenced)?
                };
                self.step(&id, next, Reply::InitProducerId(token));
                Ok(())
            }
        }
    }

    /// Returns the state that aborts an open transaction and fences its producer, after a takeover or a
    /// timeout.
    pub(super) fn fenced(&mut self, id: &str) -> Result<Txn, ErrorCode> {
        let version = self.context.config.transaction_version;
        let txn = self.ids.get(id).and_then(|entry| entry.txn.as_ref());
        let txn = txn.expect("TRANSACTIONS-16 an open transaction has a value");
        let next_id = match version >= EPOCH_BUMP_FROM && txn.is_exhausted() {
            true => Some(self.context.fresh.take().ok_or(ErrorCode::CoordinatorLoadInProgress)?),
            false => None,
        };
        Ok(txn.fenced(version, next_id, self.context.wall_ms()))
    }

    /// Starts a state transition by appending its record.
    pub(super) fn step(&mut self, id: &Arc<str>, next: Txn, reply: Reply) {
        let record = crate::record::record(id, &next, self.context.config.transaction_version);
        let then = OnComplete { reply, completes: false };
        let append = self.context.append(vec![record], vec![(id.clone(), Some(next))], then);
        self.wait_for(id, append);
    }
}
