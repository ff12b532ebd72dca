//! TxnOffsetCommit and transaction markers. Transactional offsets are written on commit and become visible
//! with the marker.

use std::sync::Arc;

use ottla_base::ids::{Offset, ProducerEpoch, ProducerId};
use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::txn_offset_commit_request::TxnOffsetCommitRequest;
use ottla_protocol::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponse, TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};

use super::commit::is_too_long;
use super::context::{Undo, Write};
use super::{Group, Shard};
use crate::api::{InTransaction, Marker, Response, Token};
use crate::modern::Committer;
use crate::offsets::{Committed, GroupPartition};
use crate::record;
use crate::responses;

/// The first version of TxnOffsetCommit with topic ids and the error codes for member epochs.
const EPOCHS_FROM: i16 = 6;
/// The version of OffsetCommit with the same errors.
const AS_OFFSET_COMMIT: i16 = 10;

impl Shard {
    /// Validates the commit. Older versions carry no member id, so their member is not checked.
    fn check_commit_in_transaction(
        &self,
        version: i16,
        request: &TxnOffsetCommitRequest,
    ) -> Result<(), ErrorCode> {
        let generation = request.generation_id_or_member_epoch;
        let instance = request.group_instance_id.as_deref();
        match self.groups.get(&*request.group_id) {
            None if generation < 0 => Ok(()),
            None if version >= EPOCHS_FROM => Err(ErrorCode::GroupIdNotFound),
            None => Err(ErrorCode::IllegalGeneration),
            Some(Group::Classic(group)) => group.check_commit(&request.member_id, instance, generation, true),
            Some(group) if group.is_share() => Err(ErrorCode::GroupIdNotFound),
            Some(group) if generation < 0 && group.is_empty() => Ok(()),
            Some(_) if generation < 0 && request.member_id.is_empty() && instance.is_none() => Ok(()),
            Some(group) => {
                let (member, epoch) = (&*request.member_id, generation);
                let partitions = request.topics.iter().flat_map(|topic| {
                    let id = self.context.settings.image.topic(&topic.name).map(|topic| topic.id);
                    topic.partitions.iter().map(move |it| ((&*topic.name, id), it.partition_index))
                });
                let api_version = (version >= EPOCHS_FROM).then_some(AS_OFFSET_COMMIT);
                group.check_commit(Committer { member, epoch, api_version }, partitions)
            }
        }
    }

    pub(super) fn commit_in_transaction(
        &mut self,
        version: i16,
        token: Token,
        request: TxnOffsetCommitRequest,
        guard: Option<u64>,
    ) {
        if let Err(error) = self.check_commit_in_transaction(version, &request) {
            return self.context.reply(token, responses::txn_commit_error(&request, error));
        }
        let known = self.groups.get_key_value(&*request.group_id).map(|(id, _)| id.clone());
        let group: Arc<str> = known.unwrap_or_else(|| request.group_id.as_str().into());
        let transaction = InTransaction {
            producer_id: request.producer_id,
            producer_epoch: request.producer_epoch,
            guard,
            marker: None,
        };
        let (mut records, mut offsets) = (Vec::new(), Vec::new());
        let mut response = TxnOffsetCommitResponse::default();
        for topic in request.topics {
            let name: Arc<str> = topic.name.as_str().into();
            let topic_id = self.topic_id(&name, topic.topic_id);
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for partition in topic.partitions {
                let partition_index = partition.partition_index;
                let metadata = partition.committed_metadata.unwrap_or_default();
                let error = if is_too_long(&metadata, self.context.settings.classic.offset_metadata_max_size)
                {
                    ErrorCode::OffsetMetadataTooLarge
                } else {
                    let committed = Committed {
                        offset: partition.committed_offset,
                        leader_epoch: partition.committed_leader_epoch,
                        metadata: metadata.into(),
                        commit_ms: self.context.wall_ms(),
                        expire_ms: None,
                        topic_id,
                        record_offset: -1,
                    };
                    let is_flexible = self.context.settings.image.has_flexible_offsets();
                    records.push(record::offset(&group, &name, partition_index, &committed, is_flexible));
                    let place = GroupPartition {
                        group: group.clone(),
                        topic: name.clone(),
                        partition: partition_index,
                    };
                    offsets.push((place, committed));
                    ErrorCode::None
                };
                partitions
                    .push(TxnOffsetCommitResponsePartition { partition_index, error_code: error.code() });
            }
            response.topics.push(TxnOffsetCommitResponseTopic {
                name: topic.name,
                topic_id: topic.topic_id,
                partitions,
            });
        }
        if records.is_empty() {
            return self.context.reply(token, Response::TxnOffsetCommit(response));
        }
        let mut undo = Vec::new();
        if !self.groups.contains_key(&group) {
            let incarnation = self.create(&group).incarnation;
            undo.push(Undo::Uncreate(group, incarnation));
        }
        let write = Write {
            transaction: Some(transaction),
            in_transaction: offsets,
            undo,
            replies: vec![(token, Response::TxnOffsetCommit(response))],
            ..Write::default()
        };
        self.context.append(records, write);
    }

    /// Appends a transaction marker in order with the other records. Its position in the log determines which
    /// offsets it covers.
    pub(super) fn write_marker(
        &mut self,
        token: Token,
        (producer_id, producer_epoch): (ProducerId, ProducerEpoch),
        marker: Marker,
    ) {
        let transaction = InTransaction { producer_id, producer_epoch, guard: None, marker: Some(marker) };
        let write = Write {
            transaction: Some(transaction),
            replies: vec![(token, Response::EndTransaction(ErrorCode::None))],
            ..Write::default()
        };
        self.context.append(Vec::new(), write);
    }

    /// Applies committed transactional offsets or a marker. `base` is the batch's base offset.
    pub(super) fn transaction_written(
        &mut self,
        transaction: InTransaction,
        offsets: Vec<(GroupPartition, Committed)>,
        base: Offset,
    ) {
        if let Some(marker) = transaction.marker {
            return self.replay_marker(transaction.producer_id, marker.commit);
        }
        for (index, (place, value)) in offsets.into_iter().enumerate() {
            // The group may have been deleted meanwhile, with its other offsets.
            if !self.groups.contains_key(&place.group) {
                self.create(&place.group);
            }
            let record_offset = base.saturating_add(index as i64);
            self.offsets.put_pending(transaction.producer_id, place, Committed { record_offset, ..value });
        }
    }
}
