//! CreateTopics.

use std::collections::{BTreeMap, BTreeSet};

use ottla_base::sort::CollectBTree;
use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use ottla_protocol::messages::create_topics_response::{
    CreatableTopicConfigs, CreatableTopicResult, CreateTopicsResponse,
};
use ottla_protocol::metadata_records::MetadataRecord;
use ottla_protocol::metadata_records::topic_record::TopicRecord;
use uuid::Uuid;

use super::configs::Operation;
use super::names::check_topic_name;
use super::{
    Access, ApiError, Decision, MAX_RECORDS_PER_REQUEST, MutationQuota, Record, TopicAction, View,
    charge_quota, new_topic_id, place,
};
use crate::image::Partition;
use crate::image::config::{ConfigMap, ConfigResource};
use crate::image::topics::{collision_form, has_collision_chars};
use crate::random::Random;

/// Partitions one request may create.
const MAX_PARTITIONS_PER_REQUEST: i64 = 10_000;
/// The name of the metadata log, which cannot be created as a topic.
const CLUSTER_METADATA: &str = "__cluster_metadata";

/// The inputs of CreateTopics besides the metadata.
pub struct CreateContext<'a> {
    /// Authorizes CREATE and DESCRIBE_CONFIGS on topics.
    pub access: Access<'a>,
    /// Whether a broker forwarded the request.
    pub forwarded: bool,
    /// The source of randomness for topic ids and replica placement.
    pub random: &'a mut dyn Random,
}

impl View<'_> {
    /// Handles CreateTopics. The topic, config and partition records are written in one batch. Each topic
    /// succeeds or fails independently.
    pub fn create_topics(
        &self,
        request: &CreateTopicsRequest,
        context: &mut CreateContext<'_>,
        quota: MutationQuota<'_>,
    ) -> Decision<CreateTopicsResponse> {
        let respond = |topics| CreateTopicsResponse { throttle_time_ms: 0, topics };
        if self.wanted_partitions(request) > MAX_PARTITIONS_PER_REQUEST {
            let error = ApiError::new(
                ErrorCode::PolicyViolation,
                "Excessively large number of partitions per request.",
            );
            return Decision::read(respond(reject_all(request, &error)));
        }
        let duplicates = super::duplicates(request.topics.iter().map(|topic| topic.name.as_str()));
        let mut created = NewTopics::default();
        let mut topics = Vec::new();
        for topic in request.topics.iter().filter(|topic| !duplicates.contains(topic.name.as_str())) {
            let result = self.check_and_create(topic, context, quota, &mut created);
            topics.push(result.unwrap_or_else(|error| rejected(&topic.name, error)));
        }
        for name in duplicates {
            let error = ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name.");
            topics.push(rejected(name, error));
        }
        if created.records.len() > MAX_RECORDS_PER_REQUEST {
            return Decision::read(respond(reject_all(request, &ApiError::too_large())));
        }
        Decision::atomic(created.records, respond(topics)).only_validated(request.validate_only)
    }

    /// Returns an upper bound on the partitions requested, so that a huge request is rejected before any
    /// allocation.
    fn wanted_partitions(&self, request: &CreateTopicsRequest) -> i64 {
        let wanted = |topic: &CreatableTopic| match (topic.assignments.len(), topic.num_partitions) {
            (0, -1) => i64::from(self.settings.default_partitions),
            (0, count) => i64::from(count.max(0)),
            (assigned, _) => assigned as i64,
        };
        request.topics.iter().map(wanted).sum()
    }

    fn check_and_create(
        &self,
        topic: &CreatableTopic,
        context: &mut CreateContext<'_>,
        quota: MutationQuota<'_>,
        created: &mut NewTopics,
    ) -> Result<CreatableTopicResult, ApiError> {
        let name = topic.name.as_str();
        if name == CLUSTER_METADATA {
            return Err(ApiError::new(
                ErrorCode::InvalidRequest,
                format!("Creation of internal topic {CLUSTER_METADATA} is prohibited."),
            ));
        }
        if !(context.access)(TopicAction::Create, name) {
            return Err(ApiError::new(ErrorCode::TopicAuthorizationFailed, "Authorization failed."));
        }
        if self.image.topics.by_name(name).is_some() {
            return Err(ApiError::new(
                ErrorCode::TopicAlreadyExists,
                format!("Topic '{name}' already exists."),
            ));
        }
        check_topic_name(name)
            .map_err(|error| ApiError::new(ErrorCode::InvalidTopicException, error.to_string()))?;
        // The nodes create these topics later, which a colliding name would prevent.
        let reserved = [ottla_base::AUDIT_TOPIC, ottla_base::HTTP_TOPIC, ottla_base::TABLES_TOPIC];
        if let Some(own) = reserved.iter().find(|own| name != **own && name.replace('.', "_") == **own) {
            let why = format!("Topic '{name}' collides with the internal topic {own}");
            return Err(ApiError::new(ErrorCode::InvalidTopicException, why));
        }
        let colliding = self.image.topics.colliding_with(name).map(|other| other.to_string());
        if let Some(other) = colliding.or_else(|| created.colliding_with(name)) {
            return Err(ApiError::new(
                ErrorCode::InvalidTopicException,
                format!("Topic '{name}' collides with existing topic: {other}"),
            ));
        }
        let (requested, configs) = self.creation_configs(topic, context.forwarded)?;
        let partitions = if topic.assignments.is_empty() {
            self.placed_partitions(topic, context.random)?
        } else {
            self.assigned_partitions(topic)?
        };
        super::mirrors::check_partitions(name, partitions.len())?;
        let replication_factor = partitions.first().map_or(0, |first| first.replicas.len());
        let change = super::TopicChange::Create {
            partitions: partitions.len(),
            replication_factor,
            configs: &requested,
        };
        self.rules.check_policy(name, change)?;
        charge_quota(quota, partitions.len())?;
        let id = loop {
            let id = new_topic_id(self.image, context.random);
            if !created.ids.contains(&id) {
                break id;
            }
        };
        let result = self.created_result(name, id, &partitions, &requested, context.access);
        created.add(self, name, id, configs, &partitions);
        Ok(result)
    }

    /// Returns the requested topic configs and their records.
    fn creation_configs(
        &self,
        topic: &CreatableTopic,
        forwarded: bool,
    ) -> Result<(ConfigMap, Vec<Record>), ApiError> {
        let without_value = topic.configs.iter().filter(|config| config.value.is_none());
        let names: Vec<&str> = without_value.map(|config| config.name.as_str()).collect();
        if !names.is_empty() {
            return Err(ApiError::new(
                ErrorCode::InvalidConfig,
                format!("Null value not supported for topic configs: {}", names.join(",")),
            ));
        }
        let requested: ConfigMap = topic
            .configs
            .iter()
            .filter_map(|config| Some((config.name.clone(), config.value.clone()?)))
            .collect();
        let set = |(key, value): (&String, &String)| (key.clone(), Operation::Set(Some(value.clone())));
        let operations: BTreeMap<_, _> = requested.iter().map(set).collect_btree();
        let records = if operations.is_empty() && !super::mirrors::is_mirror(&topic.name) {
            Vec::new()
        } else {
            self.alter_resource(&ConfigResource::topic(&topic.name), operations, false, forwarded)?
        };
        Ok((requested, records))
    }

    /// Builds partitions from a manual replica assignment.
    fn assigned_partitions(&self, topic: &CreatableTopic) -> Result<Vec<Partition>, ApiError> {
        let reject = |code, message: &str| Err(ApiError::new(code, message));
        if topic.replication_factor != -1 {
            return reject(
                ErrorCode::InvalidRequest,
                "A manual partition assignment was specified, but replication factor was not set to -1.",
            );
        }
        if topic.num_partitions != -1 {
            return reject(
                ErrorCode::InvalidRequest,
                "A manual partition assignment was specified, but numPartitions was not set to -1.",
            );
        }
        let mut partitions = BTreeMap::new();
        let mut replication_factor = None;
        for assignment in &topic.assignments {
            let index = assignment.partition_index;
            if partitions.contains_key(&index) {
                return reject(
                    ErrorCode::InvalidReplicaAssignment,
                    &format!("Found multiple manual partition assignments for partition {index}"),
                );
            }
            self.validate_assignment(&assignment.broker_ids, replication_factor)?;
            self.check_uncordoned(&assignment.broker_ids, &[])?;
            replication_factor = Some(assignment.broker_ids.len());
            let Some(partition) = self.new_partition(&assignment.broker_ids) else {
                return reject(
                    ErrorCode::InvalidReplicaAssignment,
                    &format!(
                        "All brokers specified in the manual partition assignment for partition {index} are fenced \
                         or in controlled shutdown."
                    ),
                );
            };
            partitions.insert(index, partition);
        }
        if !partitions.keys().copied().eq(0..partitions.len() as i32) {
            return reject(
                ErrorCode::InvalidReplicaAssignment,
                "partitions should be a consecutive 0-based integer sequence",
            );
        }
        Ok(partitions.into_values().collect())
    }

    /// Partitions placed by the controller.
    fn placed_partitions(
        &self,
        topic: &CreatableTopic,
        random: &mut dyn Random,
    ) -> Result<Vec<Partition>, ApiError> {
        if topic.replication_factor < -1 || topic.replication_factor == 0 {
            return Err(ApiError::new(
                ErrorCode::InvalidReplicationFactor,
                "Replication factor must be larger than 0, or -1 to use the default value.",
            ));
        }
        if topic.num_partitions < -1 || topic.num_partitions == 0 {
            return Err(ApiError::new(
                ErrorCode::InvalidPartitions,
                "Number of partitions was set to an invalid non-positive value.",
            ));
        }
        let or_default = |requested: i32, default: i32| if requested == -1 { default } else { requested };
        let count = or_default(topic.num_partitions, self.settings.default_partitions);
        let replicas = match topic.replication_factor {
            -1 => self.settings.default_replication_factor,
            requested => requested,
        };
        let cannot = |reason: &str| {
            ApiError::new(
                ErrorCode::InvalidReplicationFactor,
                format!("Unable to replicate the partition {replicas} time(s): {reason}"),
            )
        };
        let placed = place(&self.usable_brokers(), usize::try_from(count).unwrap_or(0), replicas, random)
            .map_err(|error| cannot(error.message.as_deref().unwrap_or_default()))?;
        let fenced = || cannot("All brokers are currently fenced or in controlled shutdown.");
        placed.iter().map(|replicas| self.new_partition(replicas).ok_or_else(fenced)).collect()
    }

    /// Builds a new partition. The active replicas form the ISR, and the first of them is the leader. Returns
    /// `None` if none is active.
    pub(super) fn new_partition(&self, replicas: &[i32]) -> Option<Partition> {
        let isr: Vec<i32> = replicas.iter().copied().filter(|&id| self.image.is_active(id)).collect();
        let directories = replicas.iter().map(|&id| self.default_dir(id)).collect();
        (!isr.is_empty()).then(|| Partition::created(replicas, &isr, directories))
    }

    fn created_result(
        &self,
        name: &str,
        id: Uuid,
        partitions: &[Partition],
        requested: &ConfigMap,
        access: Access<'_>,
    ) -> CreatableTopicResult {
        let mut result = CreatableTopicResult {
            name: name.to_owned(),
            topic_id: id,
            error_code: 0,
            error_message: None,
            topic_config_error_code: 0,
            num_partitions: -1,
            replication_factor: -1,
            configs: Some(Vec::new()),
        };
        if !access(TopicAction::DescribeConfigs, name) {
            result.topic_config_error_code = ErrorCode::TopicAuthorizationFailed.code();
            return result;
        }
        let nothing = ConfigMap::new();
        let configs = &self.image.configs;
        let set = |resource: &ConfigResource| configs.of(resource).map_or(&nothing, |map| map);
        let node = ConfigResource::broker(self.settings.node_id);
        let effective =
            self.rules.effective_topic_configs(requested, set(&node), set(&ConfigResource::cluster()));
        let shown = effective.into_iter().map(|config| CreatableTopicConfigs {
            name: config.name,
            value: config.value.filter(|_| !config.is_sensitive),
            read_only: config.read_only,
            config_source: config.source,
            is_sensitive: config.is_sensitive,
        });
        result.configs = Some(shown.collect());
        result.num_partitions = partitions.len() as i32;
        result.replication_factor = partitions.first().map_or(-1, |first| first.replicas.len() as i16);
        result
    }
}

/// The topics created so far by one request.
#[derive(Default)]
struct NewTopics {
    records: Vec<Record>,
    ids: BTreeSet<Uuid>,
    /// Names by the form in which they collide.
    forms: BTreeMap<String, String>,
}

impl NewTopics {
    /// Finds a name collision within the request. Kafka checks only existing topics, but two new topics would
    /// have colliding metric names too.
    fn colliding_with(&self, name: &str) -> Option<String> {
        has_collision_chars(name).then(|| self.forms.get(&collision_form(name)).cloned())?
    }

    fn add(&mut self, view: &View<'_>, name: &str, id: Uuid, configs: Vec<Record>, partitions: &[Partition]) {
        self.ids.insert(id);
        if has_collision_chars(name) {
            self.forms.insert(collision_form(name), name.to_owned());
        }
        let topic = TopicRecord { name: name.to_owned(), topic_id: id };
        self.records.push((MetadataRecord::TopicRecord(topic), 0));
        let clear = view.clear_elr_records(&configs);
        self.records.extend(configs);
        self.records.extend(clear);
        let version = view.image.metadata_version();
        let elr = view.image.features.elr_enabled();
        let leader_epoch = view.first_leader_epoch(name);
        for (index, partition) in (0..).zip(partitions) {
            let (mut record, record_version) = partition.to_record(id, index, version, elr);
            record.leader_epoch = leader_epoch;
            self.records.push((MetadataRecord::PartitionRecord(record), record_version));
        }
    }
}

fn rejected(name: &str, error: ApiError) -> CreatableTopicResult {
    CreatableTopicResult {
        name: name.to_owned(),
        topic_id: Uuid::nil(),
        error_code: error.code.code(),
        error_message: error.message,
        topic_config_error_code: 0,
        num_partitions: -1,
        replication_factor: -1,
        configs: Some(Vec::new()),
    }
}

fn reject_all(request: &CreateTopicsRequest, error: &ApiError) -> Vec<CreatableTopicResult> {
    request.topics.iter().map(|topic| rejected(&topic.name, error.clone())).collect()
}
