//! The import state of topics that a restore or a mirror writes. `docs/formats/import.md` describes it.

use std::collections::BTreeMap;

use ottla_base::ids::{LeaderEpoch, ProducerId};
use ottla_base::import::{CHANGE_KEY, EPOCH_JUMP, ImportState, Phase, STATE_KEY, TopicChange};
use ottla_base::uuid_text;
use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::broker_registration_request::BrokerRegistrationRequest;
use ottla_protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use ottla_protocol::metadata_records::MetadataRecord;
use ottla_protocol::metadata_records::begin_transaction_record::BeginTransactionRecord;
use ottla_protocol::metadata_records::end_transaction_record::EndTransactionRecord;
use ottla_protocol::metadata_records::producer_ids_record::ProducerIdsRecord;

use super::configs::config_record;
use super::{ApiError, Decision, MAX_RECORDS_PER_BATCH, Record, View, mirrors, tiering};
use crate::features::{IMPORT, LevelRange};
use crate::image::Topic;
use crate::image::config::{ConfigMap, ConfigResource, TOPIC};

/// The highest leader epoch that a change may produce. The rest is left for elections.
const MAX_EPOCH: LeaderEpoch = LeaderEpoch::MAX - (1 << 20);
/// The highest leader epoch that a change may name, so that the topic can still be released. A release may name the next one.
const MAX_NAMED_EPOCH: LeaderEpoch = MAX_EPOCH - (1 << 20);
/// The allocator is raised no further, so that one batch with an invented producer ID cannot exhaust it.
const MAX_PRODUCER_ID: ProducerId = 1 << 53;
/// The operation SET of IncrementalAlterConfigs.
const SET: i8 = 0;

/// The accepted changes of one request.
#[derive(Default)]
pub(super) struct Imports {
    records: Vec<Record>,
    next_producer_id: ProducerId,
}

/// Returns whether a resource of IncrementalAlterConfigs is meant as a [`TopicChange`].
pub(super) fn is_change(resource: &AlterConfigsResource) -> bool {
    resource.resource_type == TOPIC && resource.configs.iter().any(|config| config.name == CHANGE_KEY)
}

fn invalid(message: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

fn shown(state: Option<&impl ToString>) -> String {
    state.map_or_else(|| "none".to_owned(), ToString::to_string)
}

fn check_importable(topic: &str) -> Result<(), ApiError> {
    if tiering::NEVER_TIERED.contains(&topic) || mirrors::is_mirror(topic) {
        return Err(invalid(format!("The internal topic {topic} cannot be imported.")));
    }
    Ok(())
}

/// Checks a change without regard to the topic's state.
fn check_transition(change: &TopicChange) -> Result<(), &'static str> {
    use Phase::{Copying, Frozen, Ready, Releasing, Truncating};
    let (from, to) = (change.from.as_ref(), change.to.as_ref());
    let jumps = change.epoch_step >= EPOCH_JUMP;
    let phases = (from.map(|state| state.phase), to.map(|state| state.phase));
    match phases {
        (None | Some(Frozen), Some(Truncating)) => return Ok(()),
        (Some(Truncating), Some(Copying)) => {}
        (Some(Copying), Some(Releasing)) | (Some(Releasing), Some(Ready)) if jumps => {}
        (Some(Copying), Some(Releasing)) | (Some(Releasing), Some(Ready)) => {
            return Err("a step of the release must make the leader epochs jump");
        }
        (None | Some(Truncating), Some(Frozen)) | (Some(Frozen | Ready), None) if !jumps => {}
        (Some(old), Some(new)) if old == new && !jumps => {}
        _ if jumps => return Err("only a step of the release may make the leader epochs jump"),
        _ => return Err("the phases do not follow each other"),
    }
    match from.zip(to) {
        Some((from, to)) if from.owner != to.owner => Err("the owner can change only when truncation begins"),
        Some((from, to)) if from.phase >= Copying && from.source_topic_id != to.source_topic_id => {
            Err("the source topic cannot change once copying has begun")
        }
        _ => Ok(()),
    }
}

impl View<'_> {
    /// Decides the [`TopicChange`] of one resource, and adds its effects to `imports` if it is accepted.
    pub(super) fn change_import(
        &self,
        resource: &AlterConfigsResource,
        imports: &mut Imports,
    ) -> Result<(), ApiError> {
        let name = resource.resource_name.as_str();
        let text = match &resource.configs[..] {
            [only] if only.config_operation == SET => only.value.as_deref().unwrap_or_default(),
            _ => {
                return Err(invalid(format!("{CHANGE_KEY} must be the only operation on its topic, a SET.")));
            }
        };
        let change: TopicChange =
            text.parse().map_err(|error| invalid(format!("Cannot read {CHANGE_KEY} of {name}: {error}.")))?;
        check_importable(name)?;
        check_transition(&change).map_err(|why| {
            let (from, to) = (shown(change.from.as_ref()), shown(change.to.as_ref()));
            invalid(format!("Cannot change the import state of {name} from {from} to {to}: {why}."))
        })?;
        let topic = self.image.topics.by_name(name).ok_or_else(|| {
            ApiError::new(ErrorCode::UnknownTopicOrPartition, format!("The topic '{name}' does not exist."))
        })?;
        let resource = ConfigResource::topic(name);
        let stored = self.image.configs.get(&resource, STATE_KEY);
        let current = stored.map(str::parse::<ImportState>).transpose();
        let is_in =
            |state: &Option<ImportState>| topic.id == change.topic_id && current.as_ref() == Ok(state);
        if !is_in(&change.from) {
            // The response to an earlier attempt may have been lost.
            if is_in(&change.to) {
                return Ok(());
            }
            let message = format!(
                "Topic {name} has the ID {} and the import state {}, but the change expects {} and {}.",
                uuid_text::encode(&topic.id),
                shown(stored.as_ref()),
                uuid_text::encode(&change.topic_id),
                shown(change.from.as_ref()),
            );
            return Err(ApiError::new(ErrorCode::InvalidUpdateVersion, message));
        }
        if change.from.is_none() {
            self.check_nodes_import()?;
        }
        let partitions = self.raised_epochs(topic, &change)?;
        if change.from != change.to {
            let value = change.to.as_ref().map(ToString::to_string);
            imports.records.push(config_record(&resource, (STATE_KEY.to_owned(), value)));
            imports.records.extend(self.outdated_checkpoint(name, &change));
        }
        imports.records.extend(partitions);
        imports.next_producer_id = imports.next_producer_id.max(change.next_producer_id);
        Ok(())
    }

    /// Returns a record for each partition whose leader epoch rises. A PartitionChangeRecord can add only 1, but Apache Kafka
    /// also replays a PartitionRecord for an existing partition as a change.
    fn raised_epochs(&self, topic: &Topic, change: &TopicChange) -> Result<Vec<Record>, ApiError> {
        let name = &topic.name;
        let overflow = |index: i32| invalid(format!("The leader epoch of {name}-{index} would overflow."));
        let mut lowest = BTreeMap::new();
        for &(index, epoch) in &change.min_epochs {
            let Some(partition) = topic.partition(index) else {
                return Err(invalid(format!("Topic {name} has no partition {index}.")));
            };
            if epoch > MAX_NAMED_EPOCH.max(partition.leader_epoch.saturating_add(1)) {
                return Err(overflow(index));
            }
            let lowest = lowest.entry(index).or_insert(epoch);
            *lowest = epoch.max(*lowest);
        }
        let (version, elr) = (self.image.metadata_version(), self.image.features.elr_enabled());
        let mut records = Vec::new();
        for (&index, partition) in topic.partitions.iter() {
            let stepped = partition.leader_epoch.saturating_add(change.epoch_step);
            let epoch = lowest.get(&index).map_or(stepped, |lowest| stepped.max(*lowest));
            if epoch == partition.leader_epoch {
                continue;
            }
            if epoch > MAX_EPOCH {
                return Err(overflow(index));
            }
            let (mut record, record_version) = partition.to_record(topic.id, index, version, elr);
            (record.leader_epoch, record.partition_epoch) =
                (epoch, partition.partition_epoch.wrapping_add(1));
            records.push((MetadataRecord::PartitionRecord(record), record_version));
        }
        Ok(records)
    }

    /// Returns the atomic decision that has the `records` of a request's ordinary changes, and its `imports`.
    pub(super) fn with_imports<R>(
        &self,
        mut records: Vec<Record>,
        imports: Imports,
        reply: R,
    ) -> Decision<R> {
        let next_producer_id = imports.next_producer_id.min(MAX_PRODUCER_ID);
        if next_producer_id > self.image.next_producer_id.0.max(0) {
            let record = ProducerIdsRecord { broker_id: -1, broker_epoch: -1, next_producer_id };
            records.push((MetadataRecord::ProducerIdsRecord(record), 0));
        }
        records.extend(imports.records);
        if records.len() <= MAX_RECORDS_PER_BATCH || !self.image.metadata_version().has_transactions() {
            return Decision::atomic(records, reply);
        }
        // There is at most one record for each partition of the cluster, so the request needs no limit of its own.
        let begin = BeginTransactionRecord { name: Some("Import state changes".to_owned()) };
        records.insert(0, (MetadataRecord::BeginTransactionRecord(begin), 0));
        records.push((MetadataRecord::EndTransactionRecord(EndTransactionRecord::default()), 0));
        Decision::of(records, reply)
    }

    /// Checks the import state in the `new` settings of a topic. `old` is `None` if the topic is being created.
    pub(super) fn check_import_settings(
        &self,
        topic: &str,
        old: Option<&ConfigMap>,
        new: &ConfigMap,
    ) -> Result<(), ApiError> {
        let refuse = |message: String| Err(ApiError::new(ErrorCode::InvalidConfig, message));
        if new.contains_key(CHANGE_KEY) {
            return refuse(format!(
                "{CHANGE_KEY} is not a setting. Only IncrementalAlterConfigs can carry it."
            ));
        }
        match (old, new.get(STATE_KEY)) {
            (Some(old), state) if old.get(STATE_KEY) != state => refuse(format!(
                "{STATE_KEY} of {topic} cannot be set, changed or removed, because a restore or a mirror maintains it. \
                 To make the topic writable, finish the restore or run ottla mirror failover."
            )),
            (None, Some(text)) => {
                if !text.parse::<ImportState>().is_ok_and(|state| state.phase == Phase::Copying) {
                    return refuse(format!(
                        "{STATE_KEY} of a new topic must be copying/OWNER/SOURCE_TOPIC_ID."
                    ));
                }
                check_importable(topic)?;
                self.check_nodes_import()
            }
            _ => Ok(()),
        }
    }

    /// Rejects new partitions once a release has begun, because its point does not have them.
    pub(super) fn check_import_may_grow(&self, topic: &str) -> Result<(), ApiError> {
        let Some(text) = self.image.configs.get(&ConfigResource::topic(topic), STATE_KEY) else {
            return Ok(());
        };
        if text.parse::<ImportState>().is_ok_and(|state| state.phase <= Phase::Copying) {
            return Ok(());
        }
        let message = format!(
            "Cannot add partitions to {topic} while its import state is {text}. Wait until the topic is writable."
        );
        Err(ApiError::new(ErrorCode::InvalidPartitions, message))
    }

    /// Fails unless every registered node can import. Any other node would let clients write to the topic.
    pub(super) fn check_nodes_import(&self) -> Result<(), ApiError> {
        let refuse = |why: String| {
            Err(ApiError::new(
                ErrorCode::InvalidConfig,
                format!("This cluster cannot import topics, because {why}."),
            ))
        };
        if !self.image.metadata_version().has_controller_registration() {
            return refuse(
                "its controllers do not register before metadata.version 3.7. Raise it with kafka-features.sh upgrade"
                    .to_owned(),
            );
        }
        let lacks =
            |features: &BTreeMap<String, LevelRange>| !features.get(IMPORT).is_some_and(|it| it.contains(1));
        let brokers =
            self.image.brokers.values().filter(|it| lacks(&it.features)).map(|it| ("broker", it.id));
        let controllers =
            self.other_voters().filter(|it| lacks(&it.features)).map(|it| ("controller", it.id));
        brokers.chain(controllers).next().map_or(Ok(()), |(role, id)| {
            refuse(format!(
                "{role} {id} has registered without the feature {IMPORT}. Restart it with this release of Ottla, or \
                 unregister it if it is gone for good"
            ))
        })
    }

    /// Rejects a broker that cannot import while any topic has an import state.
    pub(super) fn check_broker_imports(&self, request: &BrokerRegistrationRequest) -> Result<(), ApiError> {
        if request.features.iter().any(|it| it.name == IMPORT && it.max_supported_version >= 1) {
            return Ok(());
        }
        let mut all = self.image.configs.iter();
        let Some((topic, _)) = all.find(|(it, configs)| it.kind == TOPIC && configs.contains_key(STATE_KEY))
        else {
            return Ok(());
        };
        let message = format!(
            "The broker lacks the feature {IMPORT}, so it would let clients write to topic {}, which a restore or a mirror \
             holds read-only. Run this release of Ottla on it, or first release or delete every such topic.",
            topic.name
        );
        Err(ApiError::new(ErrorCode::UnsupportedVersion, message))
    }
}
