//! AddPartitionsToTxn, AddOffsetsToTxn and transaction verification (KIP-890).

use ottla_protocol::error_code::ErrorCode;

use super::Shard;
use super::context::Reply;
use crate::api::{Producer, Response, Token};
use crate::state::State;
use crate::txn::{TopicPartition, Txn};

/// Rejects a fenced or unknown producer, and any request while the previous transaction is completing.
fn check_open(txn: &Txn, producer: &Producer) -> Result<(), ErrorCode> {
    txn.check_producer(producer.id, producer.epoch)?;
    if txn.state.is_prepared() {
        return Err(ErrorCode::ConcurrentTransactions);
    }
    Ok(())
}

impl Shard {
    pub(super) fn add_partitions(
        &mut self,
        token: Token,
        producer: &Producer,
        partitions: Vec<TopicPartition>,
        client_version: i16,
    ) {
        if let Err(result) = self.add(token, producer, partitions, client_version) {
            self.context.reply(token, Response::AddPartitions(result));
        }
    }

    /// Adds the partitions. `Err` is an immediate response, which is NONE if they are already in the
    /// transaction.
    fn add(
        &mut self,
        token: Token,
        producer: &Producer,
        partitions: Vec<TopicPartition>,
        client_version: i16,
    ) -> Result<(), ErrorCode> {
        if producer.transactional_id.is_empty() {
            return Err(ErrorCode::InvalidRequest);
        }
        let Some((id, entry)) = self.ids.get_key_value(&*producer.transactional_id) else {
            return Err(ErrorCode::InvalidProducerIdMapping);
        };
        // Check this first: the pending transition may be the one that assigns the request's producer id.
        let (Some(txn), None) = (&entry.txn, &entry.pending) else {
            return Err(ErrorCode::ConcurrentTransactions);
        };
        check_open(txn, producer)?;
        if txn.state == State::Ongoing && partitions.iter().all(|at| txn.partitions.contains(at)) {
            return Err(ErrorCode::None);
        }
        let id = id.clone();
        let next = txn.with_partitions(partitions, client_version, self.context.wall_ms());
        self.step(&id, next, Reply::AddPartitions(token));
        Ok(())
    }

    pub(super) fn verify(&mut self, token: Token, producer: &Producer, partitions: &[TopicPartition]) {
        let results = match self.verified(producer, partitions) {
            Ok(results) => results,
            Err(error) => vec![error; partitions.len()],
        };
        self.context.reply(token, Response::Verify(results));
    }

    /// Verifies the partitions. A pending transition is ignored, because the partition leader checks again on
    /// append.
    fn verified(
        &self,
        producer: &Producer,
        partitions: &[TopicPartition],
    ) -> Result<Vec<ErrorCode>, ErrorCode> {
        if producer.transactional_id.is_empty() {
            return Err(ErrorCode::InvalidRequest);
        }
        let entry = self.ids.get(&*producer.transactional_id);
        let txn = entry.and_then(|entry| entry.txn.as_ref()).ok_or(ErrorCode::InvalidProducerIdMapping)?;
        check_open(txn, producer)?;
        let result = |at: &TopicPartition| match txn.partitions.contains(at) {
            true => ErrorCode::None,
            false => ErrorCode::TransactionAbortable,
        };
        Ok(partitions.iter().map(result).collect())
    }
}
