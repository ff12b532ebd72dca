//! Partition reassignment (KIP-455). New replicas are added first, and old ones are removed once the new ones
//! are in the ISR.

use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition,
};
use ottla_protocol::messages::alter_partition_reassignments_response::{
    AlterPartitionReassignmentsResponse, ReassignablePartitionResponse, ReassignableTopicResponse,
};
use ottla_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use ottla_protocol::messages::list_partition_reassignments_response::{
    ListPartitionReassignmentsResponse, OngoingPartitionReassignment, OngoingTopicReassignment,
};

use super::{ApiError, ChangeBuilder, Decision, Election, MAX_RECORDS_PER_REQUEST, Record, View, outcome};
use crate::image::{LeaderRecovery, Partition, Topic};

impl View<'_> {
    /// Starts, changes or cancels reassignments (AlterPartitionReassignments). No replicas means cancel.
    pub fn alter_partition_reassignments(
        &self,
        request: &AlterPartitionReassignmentsRequest,
    ) -> Decision<AlterPartitionReassignmentsResponse> {
        let allow_change = request.allow_replication_factor_change;
        let mut records = Vec::new();
        let mut responses = Vec::new();
        for topic in &request.topics {
            let mut partitions = Vec::new();
            for target in &topic.partitions {
                let result = self.reassign(&topic.name, target, allow_change);
                let (error_code, error_message) = outcome(result.map(|record| records.extend(record)));
                let partition_index = target.partition_index;
                partitions.push(ReassignablePartitionResponse { partition_index, error_code, error_message });
            }
            responses.push(ReassignableTopicResponse { name: topic.name.clone(), partitions });
        }
        let mut response = AlterPartitionReassignmentsResponse {
            throttle_time_ms: 0,
            allow_replication_factor_change: allow_change,
            error_code: 0,
            error_message: None,
            responses,
        };
        if records.len() > MAX_RECORDS_PER_REQUEST {
            (response.error_code, response.error_message) = outcome::<()>(Err(ApiError::too_large()));
            response.responses.clear();
            return Decision::read(response);
        }
        Decision::atomic(records, response)
    }

    fn reassign(
        &self,
        name: &str,
        target: &ReassignablePartition,
        allow_change: bool,
    ) -> Result<Option<Record>, ApiError> {
        let unknown = |message| ApiError::new(ErrorCode::UnknownTopicOrPartition, message);
        let index = target.partition_index;
        let topic = self.image.topics.by_name(name);
        let topic = topic.ok_or_else(|| unknown(format!("Unable to find a topic named {name}.")))?;
        let partition = topic.partition(index);
        let partition =
            partition.ok_or_else(|| unknown(format!("Unable to find partition {name}:{index}.")))?;
        match &target.replicas {
            None => self.cancel(topic, index, partition),
            Some(replicas) => self.start(topic, index, partition, replicas, allow_change),
        }
    }

    fn start(
        &self,
        topic: &Topic,
        index: i32,
        partition: &Partition,
        target: &[i32],
        allow_change: bool,
    ) -> Result<Option<Record>, ApiError> {
        self.validate_assignment(target, None)?;
        self.check_uncordoned(target, &partition.replicas)?;
        // The replica count after any ongoing reassignment completes.
        let stays = |id: &&i32| !partition.removing().contains(id);
        let current = partition.replicas.iter().filter(stays).count();
        if current != target.len() {
            if !allow_change {
                return Err(ApiError::new(
                    ErrorCode::InvalidReplicationFactor,
                    format!("The replication factor is changed from {current} to {}", target.len()),
                ));
            }
            self.rules.check_policy(&topic.name, super::TopicChange::ReplicationFactor(target.len()))?;
        }
        let sorted = |ids: &mut dyn Iterator<Item = i32>| {
            let mut ids: Vec<i32> = ids.collect();
            ids.sort_unstable();
            ids
        };
        let current = &partition.replicas;
        let removing = sorted(&mut current.iter().copied().filter(|id| !target.contains(id)));
        // Adding replicas of an ongoing reassignment remain adding if the new target keeps them.
        let coming = |id: &i32| !current.contains(id) || partition.adding().contains(id);
        let adding = sorted(&mut target.iter().copied().filter(coming));
        let mut replicas = target.to_vec();
        replicas.extend(&removing);
        Ok(ChangeBuilder::new(*self, topic, index, partition).assignment(replicas, removing, adding).build())
    }

    fn cancel(&self, topic: &Topic, index: i32, partition: &Partition) -> Result<Option<Record>, ApiError> {
        if !partition.is_reassigning() {
            return Err(ApiError::new(
                ErrorCode::NoReassignmentInProgress,
                "No partition reassignment is in progress.",
            ));
        }
        let stays = |id: &i32| !partition.adding().contains(id);
        let replicas: Vec<i32> = partition.replicas.iter().copied().filter(stays).collect();
        let mut isr: Vec<i32> = partition.isr.iter().copied().filter(stays).collect();
        let unclean_allowed = self.unclean_election_enabled(&topic.name);
        let elr_enabled = self.image.features.elr_enabled();
        let eligible = elr_enabled && partition.elr().iter().any(stays);
        let mut builder = ChangeBuilder::new(*self, topic, index, partition);
        if isr.is_empty() && !eligible {
            // Only adding replicas are in the ISR, so cancelling needs an unclean leader election.
            let Some(&first) = replicas.first() else {
                return Err(ApiError::new(
                    ErrorCode::InvalidReplicaAssignment,
                    "Invalid replica assignment: addingReplicas contains all replicas.",
                ));
            };
            if !unclean_allowed {
                return Err(ApiError::new(
                    ErrorCode::InvalidReplicaAssignment,
                    format!(
                        "Unable to revert partition assignment for {}:{index} because it would require an unclean \
                         leader election.",
                        topic.name
                    ),
                ));
            }
            // With ELR, the ISR stays empty and the election below may find a leader. Without ELR, the ISR
            // must not be empty: the first replica joins it, and the RECOVERING state signals possible data
            // loss.
            if !elr_enabled {
                isr.push(first);
                builder = builder.recovery(LeaderRecovery::Recovering);
            }
        }
        let mut builder = builder.isr(isr).assignment(replicas, Vec::new(), Vec::new());
        if unclean_allowed {
            builder = builder.election(Election::Unclean);
        }
        Ok(builder.build())
    }

    /// Handles ListPartitionReassignments for the requested topics, or for all.
    pub fn list_partition_reassignments(
        &self,
        request: &ListPartitionReassignmentsRequest,
    ) -> ListPartitionReassignmentsResponse {
        let ongoing = |index: i32, partition: &Partition| {
            partition.is_reassigning().then(|| OngoingPartitionReassignment {
                partition_index: index,
                replicas: partition.replicas.to_vec(),
                adding_replicas: partition.adding().to_vec(),
                removing_replicas: partition.removing().to_vec(),
            })
        };
        let mut topics = Vec::new();
        let mut report = |topic: &Topic, partitions: Vec<OngoingPartitionReassignment>| {
            if !partitions.is_empty() {
                topics.push(OngoingTopicReassignment { name: topic.name.to_string(), partitions });
            }
        };
        match &request.topics {
            None => {
                for topic in self.image.topics.iter_by_name() {
                    let partitions = topic.partitions.iter();
                    report(topic, partitions.filter_map(|(&index, p)| ongoing(index, p)).collect());
                }
            }
            Some(requested) => {
                for requested in requested {
                    let Some(topic) = self.image.topics.by_name(&requested.name) else { continue };
                    let indexes = requested.partition_indexes.iter();
                    let partitions = indexes.filter_map(|&index| ongoing(index, topic.partition(index)?));
                    report(topic, partitions.collect());
                }
            }
        }
        ListPartitionReassignmentsResponse { throttle_time_ms: 0, error_code: 0, error_message: None, topics }
    }

    /// Rejects a new replica on a broker whose log directories are all cordoned. The `existing` ones may stay.
    pub(super) fn check_uncordoned(&self, replicas: &[i32], existing: &[i32]) -> Result<(), ApiError> {
        let is_cordoned = |id: i32| self.image.broker(id).is_some_and(|it| !it.has_uncordoned_dirs());
        match replicas.iter().find(|id| !existing.contains(id) && is_cordoned(**id)) {
            Some(broker) => Err(ApiError::new(
                ErrorCode::InvalidReplicaAssignment,
                format!(
                    "The manual partition assignment includes broker {broker}, but all its log directories are cordoned."
                ),
            )),
            None => Ok(()),
        }
    }

    /// Rejects a replica list that is empty, has a duplicate or unregistered broker, or does not have the
    /// `expected` length.
    pub(super) fn validate_assignment(
        &self,
        replicas: &[i32],
        expected: Option<usize>,
    ) -> Result<(), ApiError> {
        let invalid = |message: String| Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
        if replicas.is_empty() {
            return invalid("The manual partition assignment includes an empty replica list.".to_owned());
        }
        let mut sorted = replicas.to_vec();
        sorted.sort_unstable();
        for (at, &broker) in sorted.iter().enumerate() {
            if self.image.broker(broker).is_none() {
                return invalid(format!(
                    "The manual partition assignment includes broker {broker}, but no such broker is registered."
                ));
            }
            if at > 0 && sorted[at - 1] == broker {
                return invalid(format!(
                    "The manual partition assignment includes the broker {broker} more than once."
                ));
            }
        }
        match expected {
            Some(expected) if expected != replicas.len() => invalid(format!(
                "The manual partition assignment includes a partition with {} replica(s), but this is not \
                 consistent with previous partitions, which have {expected} replica(s).",
                replicas.len()
            )),
            _ => Ok(()),
        }
    }
}
