//! AlterPartition: a partition leader's request to shrink or expand the ISR.

use ottla_base::mutant;
use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::alter_partition_request::{
    AlterPartitionRequest, BrokerState, PartitionData as RequestedPartition,
};
use ottla_protocol::messages::alter_partition_response::{AlterPartitionResponse, PartitionData, TopicData};
use ottla_protocol::metadata_records::MetadataRecord;

use super::{ChangeBuilder, Decision, Election, Record, View};
use crate::image::partition::LEADER_UNCHANGED;
use crate::image::{LeaderRecovery, Partition, Topic};

/// The first request version that gives the epoch of each ISR member.
const WITH_EPOCHS: i16 = 3;

impl View<'_> {
    /// Handles AlterPartition: validates and applies the proposed ISRs and leader recovery states.
    pub fn alter_partition(
        &self,
        request: &AlterPartitionRequest,
        request_version: i16,
    ) -> Decision<AlterPartitionResponse> {
        if let Err(error) = self.check_broker_epoch(request.broker_id, request.broker_epoch) {
            return Decision::read(AlterPartitionResponse {
                error_code: error.code.code(),
                ..AlterPartitionResponse::default()
            });
        }
        let mut records = Vec::new();
        let mut topics = Vec::new();
        for requested in &request.topics {
            let topic = self.image.topics.by_id(requested.topic_id);
            let alter = |partition: &RequestedPartition| {
                let result = match topic {
                    None => Err(ErrorCode::UnknownTopicId),
                    Some(topic) => {
                        self.alter(request.broker_id, topic, partition, request_version, &mut records)
                    }
                };
                let rejected = |code: ErrorCode| PartitionData {
                    partition_index: partition.partition_index,
                    error_code: code.code(),
                    ..PartitionData::default()
                };
                result.unwrap_or_else(rejected)
            };
            let partitions = requested.partitions.iter().map(alter).collect();
            topics.push(TopicData { topic_id: requested.topic_id, partitions });
        }
        Decision::of(records, AlterPartitionResponse { throttle_time_ms: 0, error_code: 0, topics })
    }

    fn alter(
        &self,
        leader: i32,
        topic: &Topic,
        requested: &RequestedPartition,
        request_version: i16,
        records: &mut Vec<Record>,
    ) -> Result<PartitionData, ErrorCode> {
        let index = requested.partition_index;
        let partition = topic.partition(index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let isr: Vec<BrokerState> = if request_version < WITH_EPOCHS {
            requested.new_isr.iter().map(|&broker_id| BrokerState { broker_id, broker_epoch: -1 }).collect()
        } else {
            requested.new_isr_with_epochs.clone()
        };
        let recovery = self.validate_alter_partition(leader, partition, requested, &isr)?;
        let mut builder = ChangeBuilder::new(*self, topic, index, partition)
            .isr(isr.iter().map(|member| member.broker_id).collect())
            .recovery(recovery);
        if self.unclean_election_enabled(&topic.name) {
            builder = builder.election(Election::Unclean);
        }
        let changed = match builder.build() {
            None => partition.clone(),
            Some((record, version)) => {
                let MetadataRecord::PartitionChangeRecord(change) = &record else {
                    unreachable!("a change of a partition is a PartitionChangeRecord");
                };
                let changed = partition.changed(change).expect("a decided change can be replayed");
                let leader_moved = change.leader != leader && change.leader != LEADER_UNCHANGED;
                records.push((record, version));
                if leader_moved {
                    // The change completed a reassignment that removes the leader. It is written, but the old
                    // leader must learn the new state from the metadata log.
                    return Err(ErrorCode::NewLeaderElected);
                }
                changed
            }
        };
        Ok(PartitionData {
            partition_index: index,
            error_code: 0,
            leader_id: changed.leader,
            leader_epoch: changed.leader_epoch,
            isr: changed.isr.to_vec(),
            leader_recovery_state: changed.recovery.code(),
            partition_epoch: changed.partition_epoch,
        })
    }

    /// Validates a proposed ISR in Kafka's order of checks, and returns the requested recovery state.
    fn validate_alter_partition(
        &self,
        leader: i32,
        partition: &Partition,
        requested: &RequestedPartition,
        isr: &[BrokerState],
    ) -> Result<LeaderRecovery, ErrorCode> {
        // If the leader has a newer epoch than this controller, this controller is no longer the active one.
        if requested.leader_epoch > partition.leader_epoch
            || requested.partition_epoch > partition.partition_epoch
        {
            return Err(ErrorCode::NotController);
        }
        if requested.leader_epoch < partition.leader_epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        if leader != partition.leader {
            return Err(ErrorCode::InvalidRequest);
        }
        if requested.partition_epoch < partition.partition_epoch {
            return Err(ErrorCode::InvalidUpdateVersion);
        }
        if isr.len() > partition.replicas.len() {
            return Err(ErrorCode::InvalidRequest);
        }
        let twice = (1..isr.len()).any(|at| isr[..at].iter().any(|m| m.broker_id == isr[at].broker_id));
        let non_replicas = isr.iter().any(|member| !partition.replicas.contains(&member.broker_id));
        let without_leader = !isr.iter().any(|member| member.broker_id == leader);
        if twice || non_replicas || without_leader {
            return Err(ErrorCode::InvalidRequest);
        }
        let recovery =
            LeaderRecovery::from_code(requested.leader_recovery_state).ok_or(ErrorCode::InvalidRequest)?;
        if recovery == LeaderRecovery::Recovering
            && (isr.len() > 1 || partition.recovery == LeaderRecovery::Recovered)
        {
            return Err(ErrorCode::InvalidRequest);
        }
        let eligible = |member: &BrokerState| {
            let broker = self.image.broker(member.broker_id);
            broker.is_some_and(|broker| {
                let epoch_matches = member.broker_epoch == -1 || member.broker_epoch == broker.epoch;
                broker.is_active() && epoch_matches
            })
        };
        if !isr.iter().all(eligible) && !mutant::is("ineligible-joins") {
            return Err(ErrorCode::IneligibleReplica);
        }
        Ok(recovery)
    }
}
