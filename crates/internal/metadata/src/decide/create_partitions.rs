//! CreatePartitions: adds partitions to existing topics.

use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::create_partitions_request::{CreatePartitionsRequest, CreatePartitionsTopic};
use ottla_protocol::messages::create_partitions_response::{
    CreatePartitionsResponse, CreatePartitionsTopicResult,
};
use ottla_protocol::metadata_records::MetadataRecord;

use super::{
    Access, ApiError, Decision, MAX_RECORDS_PER_REQUEST, MutationQuota, Record, TopicAction, View,
    charge_quota, outcome, place,
};
use crate::random::Random;

impl View<'_> {
    /// Handles CreatePartitions. Each topic succeeds or fails independently.
    pub fn create_partitions(
        &self,
        request: &CreatePartitionsRequest,
        access: Access<'_>,
        random: &mut dyn Random,
        quota: MutationQuota<'_>,
    ) -> Decision<CreatePartitionsResponse> {
        let duplicates = super::duplicates(request.topics.iter().map(|topic| topic.name.as_str()));
        let mut records = Vec::new();
        let mut results = Vec::new();
        let mut report = |name: &str, result: Result<(), ApiError>| {
            let (error_code, error_message) = outcome(result);
            results.push(CreatePartitionsTopicResult { name: name.to_owned(), error_code, error_message });
        };
        for &name in &duplicates {
            report(name, Err(ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name.")));
        }
        for topic in request.topics.iter().filter(|topic| !duplicates.contains(topic.name.as_str())) {
            let result = if access(TopicAction::Alter, &topic.name) {
                self.new_partitions(topic, random, MAX_RECORDS_PER_REQUEST - records.len(), quota)
            } else {
                Err(ApiError::code(ErrorCode::TopicAuthorizationFailed))
            };
            report(&topic.name, result.map(|new| records.extend(new)));
        }
        let response = CreatePartitionsResponse { throttle_time_ms: 0, results };
        Decision::atomic(records, response).only_validated(request.validate_only)
    }

    fn new_partitions(
        &self,
        requested: &CreatePartitionsTopic,
        random: &mut dyn Random,
        room: usize,
        quota: MutationQuota<'_>,
    ) -> Result<Vec<Record>, ApiError> {
        let reject = |code, message: String| Err(ApiError::new(code, message));
        let name = &requested.name;
        let topic = self.image.topics.by_name(name);
        let topic = topic.ok_or(ApiError::code(ErrorCode::UnknownTopicOrPartition))?;
        self.check_unneeded_by_tiering(name, "add partitions to")?;
        self.check_unneeded_by_registry(name, "add partitions to")?;
        let existing = topic.partitions.len();
        let additional = i64::from(requested.count) - existing as i64;
        if additional == 0 {
            return reject(
                ErrorCode::InvalidPartitions,
                format!("Topic already has {existing} partition(s)."),
            );
        }
        if additional < 0 {
            return reject(
                ErrorCode::InvalidPartitions,
                format!(
                    "The topic {name} currently has {existing} partition(s); {} would not be an increase.",
                    requested.count
                ),
            );
        }
        let additional = additional as usize;
        if let Some(assignments) = &requested.assignments
            && assignments.len() != additional
        {
            return reject(
                ErrorCode::InvalidReplicaAssignment,
                format!(
                    "Attempted to add {additional} additional partition(s), but only {} assignment(s) were \
                     specified.",
                    assignments.len()
                ),
            );
        }
        self.check_import_may_grow(name)?;
        super::mirrors::check_partitions(name, existing + additional)?;
        self.rules.check_policy(name, super::TopicChange::Partitions(existing + additional))?;
        // Check the client-supplied count before allocating anything.
        if additional > room {
            return Err(ApiError::too_large());
        }
        charge_quota(quota, additional)?;
        let Some(first) = topic.partitions.values().next() else {
            return reject(
                ErrorCode::UnknownServerError,
                format!("Invalid state: topic {name} appears to have no partitions."),
            );
        };
        let replicas = first.replicas.len();
        let placed = match &requested.assignments {
            Some(assignments) => {
                let mut placed = Vec::with_capacity(additional);
                for assignment in assignments {
                    self.validate_assignment(&assignment.broker_ids, Some(replicas))?;
                    self.check_uncordoned(&assignment.broker_ids, &[])?;
                    placed.push(assignment.broker_ids.clone());
                }
                placed
            }
            None => {
                let factor = i16::try_from(replicas).unwrap_or(i16::MAX);
                place(&self.usable_brokers(), additional, factor, random)?
            }
        };
        let version = self.image.metadata_version();
        let elr = self.image.features.elr_enabled();
        let leader_epoch = self.first_leader_epoch(&topic.name);
        let mut records = Vec::with_capacity(additional);
        for (index, brokers) in (existing as i32..).zip(&placed) {
            let Some(partition) = self.new_partition(brokers) else {
                return match &requested.assignments {
                    Some(_) => reject(
                        ErrorCode::InvalidReplicaAssignment,
                        format!(
                            "All brokers specified in the manual partition assignment for partition {index} are \
                             fenced or in controlled shutdown."
                        ),
                    ),
                    None => reject(
                        ErrorCode::InvalidReplicationFactor,
                        format!(
                            "Unable to replicate the partition {replicas} time(s): All brokers are currently fenced \
                             or in controlled shutdown."
                        ),
                    ),
                };
            };
            let (mut record, record_version) = partition.to_record(topic.id, index, version, elr);
            record.leader_epoch = leader_epoch;
            records.push((MetadataRecord::PartitionRecord(record), record_version));
        }
        Ok(records)
    }
}
