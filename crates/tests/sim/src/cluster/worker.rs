//! The state machine of one transactional worker process, as a client from before or after KIP-890.

use std::collections::{BTreeMap, VecDeque};

use ottla_groups::{Request as GroupRequest, Response as GroupResponse};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use ottla_protocol::messages::{EndTxnRequest, InitProducerIdRequest, TxnOffsetCommitRequest};
use ottla_transactions::{Producer, Request, Response, TopicPartition};

use super::members::group_name;
use super::rpc::Key;
use super::world::TOPIC;

/// A worker's next step.
#[derive(Debug, Clone)]
pub enum Step {
    /// InitProducerId: takes over the transactional id, or bumps the epoch if it has a producer id.
    Begin,
    /// Fetches the committed offset.
    Offsets,
    Read,
    /// AddPartitionsToTxn (before transaction version 2).
    Join(TopicPartition),
    Write {
        partition: i32,
        number: u64,
        records: Vec<u8>,
    },
    Commit,
    End {
        commit: bool,
    },
}

/// A process.
#[derive(Debug)]
pub struct Worker {
    /// The input partition, which also determines the transactional id.
    pub line: i32,
    /// Whether it supports transaction version 2.
    pub is_new: bool,
    pub id: i64,
    pub epoch: i16,
    /// The next sequence of each partition that it writes to.
    pub sequences: BTreeMap<i32, i32>,
    pub position: i64,
    /// The number of the transaction under way.
    pub transaction: u64,
    pub steps: VecDeque<Step>,
    /// The id and destination of the request in flight.
    pub in_flight: Option<(u64, usize)>,
    /// The number of its latest turn; earlier ones are ignored.
    pub turn: u64,
    /// Whether the transaction was aborted with writes outstanding, so that its sequences are unknown.
    pub is_unsure: bool,
    /// The highest leader epochs seen.
    pub known: BTreeMap<Key, i32>,
    /// Whether it has stopped or was fenced.
    pub is_gone: bool,
    /// Transactions committed.
    pub committed: u64,
}

/// The action that a response calls for.
pub enum Means {
    Done,
    Again,
    /// The transaction can only be aborted.
    Abort,
    /// Another process owns the transactional id.
    Fenced,
}

/// Classifies an error. Returns `None` for errors that can occur only after data loss.
pub fn means(step: &Step, error: ErrorCode) -> Option<Means> {
    use ErrorCode::*;
    let ends = matches!(step, Step::Begin | Step::End { .. } | Step::Join(_));
    let means = match error {
        ErrorCode::None => Means::Done,
        NotCoordinator
        | CoordinatorNotAvailable
        | CoordinatorLoadInProgress
        | ConcurrentTransactions
        | NotLeaderOrFollower
        | UnknownTopicOrPartition
        | NotEnoughReplicas
        | NotEnoughReplicasAfterAppend
        | RequestTimedOut
        | UnknownLeaderEpoch
        | FencedLeaderEpoch
        | UnstableOffsetCommit
        | KafkaStorageError => Means::Again,
        TransactionAbortable => Means::Abort,
        // A stale coordinator can also return these.
        ProducerFenced | InvalidProducerEpoch | InvalidTxnState | InvalidProducerIdMapping => match ends {
            true => Means::Fenced,
            false => Means::Abort,
        },
        _ => return Option::None,
    };
    Some(means)
}

impl Worker {
    /// Creates a worker that is about to take over its transactional id.
    pub fn new(line: i32, is_new: bool) -> Worker {
        Worker {
            line,
            is_new,
            id: -1,
            epoch: -1,
            sequences: BTreeMap::new(),
            position: 0,
            transaction: 0,
            steps: VecDeque::from([Step::Begin, Step::Offsets]),
            in_flight: None,
            turn: 0,
            is_unsure: false,
            known: BTreeMap::new(),
            is_gone: false,
            committed: 0,
        }
    }

    pub fn transactional_id(&self) -> String {
        format!("worker-{}", self.line)
    }

    /// Returns its current producer identity.
    pub fn producer(&self) -> Producer {
        Producer { transactional_id: self.transactional_id(), id: self.id, epoch: self.epoch }
    }

    /// Returns true if a request from before transaction version 2 arrives after it timed out. The last
    /// request of a stopped process never times out.
    pub fn is_late(&self, number: u64) -> bool {
        !self.is_new && self.in_flight.is_none_or(|(asked, _)| asked != number)
    }

    /// Returns the transaction coordinator request of a step.
    pub fn to_coordinator(&self, transaction_ms: i64, step: &Step) -> Request {
        let transactional_id = self.transactional_id();
        match step {
            Step::Begin => Request::InitProducerId(InitProducerIdRequest {
                transactional_id: Some(transactional_id),
                transaction_timeout_ms: transaction_ms as i32,
                producer_id: self.id,
                producer_epoch: self.epoch,
                ..Default::default()
            }),
            Step::Join(at) => Request::AddPartitions {
                producer: self.producer(),
                partitions: vec![at.clone()],
                client_version: 0,
            },
            Step::End { commit } => Request::EndTxn {
                request: EndTxnRequest {
                    transactional_id,
                    producer_id: self.id,
                    producer_epoch: self.epoch,
                    committed: *commit,
                },
                client_version: if self.is_new { 2 } else { 0 },
            },
            other => panic!("SIM: {other:?} is not a transaction coordinator request"),
        }
    }

    /// Returns the TxnOffsetCommit request for its position.
    pub fn commit(&self) -> GroupRequest {
        let partition = TxnOffsetCommitRequestPartition {
            partition_index: self.line,
            committed_offset: self.position,
            committed_metadata: Some(super::rules::ledger::metadata(self.transaction, self.line as usize)),
            ..Default::default()
        };
        let topic = TxnOffsetCommitRequestTopic {
            name: TOPIC.to_owned(),
            partitions: vec![partition],
            ..Default::default()
        };
        let request = TxnOffsetCommitRequest {
            transactional_id: self.transactional_id(),
            group_id: group_name(0),
            producer_id: self.id,
            producer_epoch: self.epoch,
            generation_id_or_member_epoch: -1,
            topics: vec![topic],
            ..Default::default()
        };
        GroupRequest::TxnOffsetCommit { request, guard: None }
    }

    /// Sets the producer id and epoch; a change resets the sequences.
    pub fn is_now(&mut self, id: i64, epoch: i16) {
        if (id, epoch) != (self.id, self.epoch) {
            (self.id, self.epoch) = (id, epoch);
            self.sequences.clear();
        }
    }

    /// Restarts after an abort. An old client needs a new epoch if its sequences are unknown.
    pub fn aborted(&mut self) {
        self.steps.clear();
        if !self.is_new && std::mem::take(&mut self.is_unsure) {
            self.steps.push_back(Step::Begin);
        }
        self.steps.push_back(Step::Offsets);
    }
}

fn known(code: i16) -> ErrorCode {
    ErrorCode::from_i16(code).expect("SIM: a known error code")
}

/// Returns the error of a transaction coordinator's response.
pub fn error_of(response: &Response) -> ErrorCode {
    match response {
        Response::InitProducerId(body) => known(body.error_code),
        Response::EndTxn(body) => known(body.error_code),
        Response::AddPartitions(error) => *error,
        other => panic!("SIM: unexpected response {other:?}"),
    }
}

/// Returns the first error in a group coordinator's response.
pub fn error_of_group(response: &GroupResponse) -> ErrorCode {
    let first = |mut codes: Vec<i16>| {
        codes.retain(|code| *code != 0);
        known(codes.first().copied().unwrap_or(0))
    };
    match response {
        GroupResponse::OffsetFetch(body) => {
            let partitions = body.topics.iter().flat_map(|topic| &topic.partitions);
            first([body.error_code].into_iter().chain(partitions.map(|it| it.error_code)).collect())
        }
        GroupResponse::TxnOffsetCommit(body) => {
            let partitions = body.topics.iter().flat_map(|topic| &topic.partitions);
            first(partitions.map(|it| it.error_code).collect())
        }
        other => panic!("SIM: unexpected response {other:?}"),
    }
}
