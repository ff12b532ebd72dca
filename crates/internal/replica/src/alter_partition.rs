//! Conversion between ISR proposals and AlterPartition requests and responses.

use std::collections::BTreeMap;

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use ottla_protocol::messages::{AlterPartitionRequest, AlterPartitionResponse, alter_partition_response};
use ottla_replication::BrokerId;
use ottla_replication::leader::{AlterIsrError, AlterPartitionResult, InSync, Proposal, Recovery};
use uuid::Uuid;

/// A partition: its topic's id and its index.
type Key = (Uuid, i32);

/// Builds the AlterPartition request for these [proposals](crate::Effects::proposal). Only the last proposal
/// of each partition is sent, because a response identifies the partition and not the proposal.
pub fn alter_partition<'a>(
    broker_id: BrokerId,
    broker_epoch: i64,
    proposals: impl IntoIterator<Item = (Key, &'a Proposal)>,
) -> AlterPartitionRequest {
    let newest: BTreeMap<Key, &Proposal> = proposals.into_iter().collect();
    let mut topics: Vec<TopicData> = Vec::new();
    for ((topic_id, partition_index), proposal) in newest {
        let member = |it: &InSync| BrokerState { broker_id: it.id, broker_epoch: it.broker_epoch };
        let partition = PartitionData {
            partition_index,
            leader_epoch: proposal.leader_epoch,
            // Only versions below 3 use this field, and they are never sent.
            new_isr: Vec::new(),
            new_isr_with_epochs: proposal.isr.iter().map(member).collect(),
            leader_recovery_state: i8::from(proposal.recovery == Recovery::Recovering),
            partition_epoch: proposal.partition_epoch,
        };
        match topics.last_mut().filter(|topic| topic.topic_id == topic_id) {
            Some(topic) => topic.partitions.push(partition),
            None => topics.push(TopicData { topic_id, partitions: vec![partition] }),
        }
    }
    AlterPartitionRequest { broker_id, broker_epoch, topics }
}

/// Returns each partition's result, for [`crate::Replica::handle_alter_partition_response`]. The map is empty
/// after a top-level error; treat that as [`AlterIsrError::Other`] for every partition.
#[must_use]
pub fn altered_partitions(response: &AlterPartitionResponse) -> BTreeMap<Key, AlterPartitionResult> {
    if response.error_code != 0 {
        return BTreeMap::new();
    }
    let results = response.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|data| ((topic.topic_id, data.partition_index), partition_result(data)))
    });
    results.collect()
}

fn partition_result(data: &alter_partition_response::PartitionData) -> AlterPartitionResult {
    AlterPartitionResult::Refused(match ErrorCode::from_i16(data.error_code) {
        Some(ErrorCode::None) => {
            return AlterPartitionResult::Committed {
                leader_epoch: data.leader_epoch,
                partition_epoch: data.partition_epoch,
                isr: data.isr.clone(),
                recovery: match data.leader_recovery_state {
                    1 => Recovery::Recovering,
                    _ => Recovery::Recovered,
                },
            };
        }
        Some(ErrorCode::OperationNotAttempted) => AlterIsrError::OperationNotAttempted,
        Some(ErrorCode::IneligibleReplica) => AlterIsrError::IneligibleReplica,
        Some(ErrorCode::UnknownTopicOrPartition) => AlterIsrError::UnknownTopicOrPartition,
        Some(ErrorCode::UnknownTopicId) => AlterIsrError::UnknownTopicId,
        Some(ErrorCode::FencedLeaderEpoch) => AlterIsrError::FencedLeaderEpoch,
        Some(ErrorCode::InvalidUpdateVersion) => AlterIsrError::InvalidUpdateVersion,
        Some(ErrorCode::InvalidRequest) => AlterIsrError::InvalidRequest,
        Some(ErrorCode::NewLeaderElected) => AlterIsrError::NewLeaderElected,
        _ => AlterIsrError::Other,
    })
}
