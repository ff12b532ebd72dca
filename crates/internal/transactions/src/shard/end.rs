//! EndTxn. Before transaction version 2, many transactions share one producer epoch. From version 2 on, every
//! commit or abort bumps the epoch, so a late or duplicate EndTxn can be recognized (KIP-890).

use ottla_base::ids::{NO_PRODUCER_EPOCH, NO_PRODUCER_ID, ProducerEpoch, ProducerId};
use ottla_base::mutant;
use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::end_txn_request::EndTxnRequest;
use ottla_protocol::messages::end_txn_response::EndTxnResponse;

use super::context::Reply;
use super::{Shard, TxnEntry};
use crate::api::{Response, Token};
use crate::state::State;
use crate::txn::{EPOCH_BUMP_FROM, LAST_EPOCH, Txn};

/// Builds an EndTxn response without a producer id and epoch.
pub(super) fn error_response(error: ErrorCode) -> Response {
    build_response(error, NO_PRODUCER_ID, NO_PRODUCER_EPOCH)
}

/// Builds an EndTxn response.
pub(super) fn build_response(
    error: ErrorCode,
    producer_id: ProducerId,
    producer_epoch: ProducerEpoch,
) -> Response {
    Response::EndTxn(EndTxnResponse {
        error_code: error.code(),
        producer_id,
        producer_epoch,
        ..Default::default()
    })
}

/// The result of validating an EndTxn.
#[derive(Debug, PartialEq, Eq)]
enum EndTxnDecision {
    /// The transaction ends.
    Ends,
    /// The transaction has already ended with this result.
    Done,
    Rejected(ErrorCode),
}

use EndTxnDecision::{Done, Ends, Rejected};

impl Shard {
    pub(super) fn end(&mut self, token: Token, request: &EndTxnRequest, client_version: i16) {
        if request.transactional_id.is_empty() {
            return self.context.reply(token, error_response(ErrorCode::InvalidRequest));
        }
        let Some((id, entry)) = self.ids.get_key_value(&*request.transactional_id) else {
            return self.context.reply(token, error_response(ErrorCode::InvalidProducerIdMapping));
        };
        let bumps = client_version >= EPOCH_BUMP_FROM;
        let decision = if bumps { decide_v2(entry, request) } else { decide_v1(entry, request) };
        let txn = entry.txn.as_ref();
        match (decision, txn) {
            (Rejected(error), _) => self.context.reply(token, error_response(error)),
            (Done, Some(txn)) if bumps => {
                let response = build_response(ErrorCode::None, txn.producer_id, txn.epoch);
                self.context.reply(token, response);
            }
            (Done, _) => self.context.reply(token, error_response(ErrorCode::None)),
            (Ends, None) => unreachable!("a transaction cannot end before its id has a stored state"),
            (Ends, Some(txn)) => {
                let id = id.clone();
                let next_id = match bumps && txn.is_exhausted() {
                    true => match self.context.fresh.take() {
                        Some(fresh) => Some(fresh),
                        None => {
                            let error = ErrorCode::CoordinatorLoadInProgress;
                            return self.context.reply(token, error_response(error));
                        }
                    },
                    false => None,
                };
                let version = if bumps { client_version } else { 0 };
                let next = txn.prepared(request.committed, version, next_id, self.context.wall_ms());
                self.step(&id, next, Reply::EndTxn(token));
            }
        }
    }
}

/// Transaction versions 0 and 1 (Kafka: `endTransactionWithTV1`).
fn decide_v1(entry: &TxnEntry, request: &EndTxnRequest) -> EndTxnDecision {
    let Some(txn) = &entry.txn else { return Rejected(ErrorCode::InvalidProducerIdMapping) };
    if let Err(error) = txn.check_producer(request.producer_id, request.producer_epoch) {
        return Rejected(error);
    }
    if entry.pending.is_some() {
        return Rejected(ErrorCode::ConcurrentTransactions);
    }
    match (txn.state, request.committed) {
        (State::Ongoing, _) => Ends,
        (State::CompleteCommit, true) | (State::CompleteAbort, false) => Done,
        (State::PrepareCommit, true) | (State::PrepareAbort, false) => {
            Rejected(ErrorCode::ConcurrentTransactions)
        }
        _ => Rejected(ErrorCode::InvalidTxnState),
    }
}

/// Transaction version 2 (Kafka: `endTransaction`, with its table).
fn decide_v2(entry: &TxnEntry, request: &EndTxnRequest) -> EndTxnDecision {
    let (Some(txn), None) = (&entry.txn, &entry.pending) else {
        return Rejected(ErrorCode::ConcurrentTransactions);
    };
    let is_current = request.producer_epoch == txn.epoch;
    let (over, bumped) = (is_retry_over_ids(txn, request), is_retry(txn, request));
    if txn.producer_id != request.producer_id && !over {
        return Rejected(ErrorCode::InvalidProducerIdMapping);
    }
    let is_valid = match txn.state {
        State::Empty | State::Ongoing => is_current,
        State::PrepareCommit | State::PrepareAbort => bumped,
        State::CompleteCommit | State::CompleteAbort => bumped || over || is_current,
    };
    if !is_valid && !mutant::is("late-end-counts") {
        return Rejected(ErrorCode::ProducerFenced);
    }
    let is_retry = bumped || over;
    match (txn.state, request.committed) {
        (State::Ongoing, _) => Ends,
        (State::PrepareCommit, true) | (State::PrepareAbort, false) => {
            Rejected(ErrorCode::ConcurrentTransactions)
        }
        (State::CompleteCommit, true) | (State::CompleteAbort, false) if is_retry => Done,
        // The coordinator aborted it after its timeout. Kafka Streams recovers from this error only (KAFKA-20785).
        (State::CompleteAbort, true) if is_retry => Rejected(ErrorCode::ProducerFenced),
        // Aborting with no open transaction is allowed, because the client cannot know whether one has
        // started.
        (State::Empty | State::CompleteCommit | State::CompleteAbort, false) if !is_retry => Ends,
        _ => Rejected(ErrorCode::InvalidTxnState),
    }
}

/// Returns whether this is a retry that carries the epoch from before the bump. If the last transaction did
/// not bump the epoch, an older client has taken over the id and the request is not a retry. (Kafka compares
/// only the epochs.)
fn is_retry(txn: &Txn, request: &EndTxnRequest) -> bool {
    let took_epoch = txn.client_version >= EPOCH_BUMP_FROM || mutant::is("fenced-goes-on");
    took_epoch && i32::from(txn.epoch) == i32::from(request.producer_epoch) + 1
}

/// Returns whether this is a retry of an EndTxn that exhausted the epoch and changed the producer id.
fn is_retry_over_ids(txn: &Txn, request: &EndTxnRequest) -> bool {
    txn.previous_producer_id == request.producer_id && request.producer_epoch == LAST_EPOCH && txn.epoch == 0
}
