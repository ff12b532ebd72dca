//! The controller's request handlers. Each takes a request, an image and some in-memory state, and returns a
//! [`Decision`]: records and a response.
//!
//! A handler does not change the image. Its records are appended to the metadata log and replayed on the
//! controller's image immediately, and the response is sent once they are committed. Error messages match
//! Kafka's, because third-party tools and tests depend on them.

mod acl_index;
mod acls;
mod alter_partition;
mod bootstrap;
mod change;
mod configs;
mod controllers;
mod create_partitions;
mod create_topics;
mod delete_topics;
mod deleted_topics;
mod directories;
mod elect;
mod features;
mod heartbeat;
mod import;
mod log_ends;
mod mirrors;
mod names;
mod place;
mod policy;
mod producer_ids;
mod quotas;
mod reassign;
mod register;
mod schemas;
mod scram;
mod sessions;
mod tiering;
mod tokens;

pub(crate) use acl_index::AclIndex;
pub use acls::describe_acls;
pub use bootstrap::{Bootstrap, activation};
pub use change::{ChangeBuilder, Election};
pub use create_topics::CreateContext;
pub use elect::MOVE_LEADER_ELECTION;
pub use features::{FeatureContext, FeatureReply};
pub(crate) use log_ends::is_report as is_log_end_report;
pub use log_ends::{LogEnd, awaits_log_end, log_end_report};
pub use names::TopicNameError;
pub use place::{UsableBroker, place};
pub use policy::TopicChange;
pub use quotas::describe_client_quotas;
pub use register::RegistrationContext;
pub use scram::{DeriveKeys, DerivedKeys};
pub use sessions::{BrokerState, Sessions};
pub use tokens::{TokenTimes, is_expired};

use std::collections::BTreeSet;

use ottla_base::sort::CollectBTree;
use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::metadata_records::MetadataRecord;
use ottla_protocol::metadata_records::no_op_record::NoOpRecord;
use uuid::Uuid;

use crate::features::FeatureSet;
use crate::image::config::ConfigMap;
use crate::image::{ConfigResource, Image, directory};
use crate::random::Random;

/// A record and the version to write it in.
pub type Record = (MetadataRecord, i16);

/// The maximum number of records that one user request may generate (Kafka's `MAX_RECORDS_PER_USER_OP`).
pub const MAX_RECORDS_PER_REQUEST: usize = 10_000;
/// Records one batch may hold.
pub const MAX_RECORDS_PER_BATCH: usize = 10_000;

/// The result of a controller operation: records to append and a response (Kafka's `ControllerResult`).
#[derive(Debug, Clone, PartialEq)]
pub struct Decision<R> {
    /// Records to append, in this order.
    pub records: Vec<Record>,
    /// Whether all of them must be in one batch. Otherwise they may be split into batches of
    /// [`MAX_RECORDS_PER_BATCH`].
    pub atomic: bool,
    /// The response. Send it only after the records are committed.
    pub reply: R,
}

impl<R> Decision<R> {
    /// Records that may be split over batches.
    pub fn of(records: Vec<Record>, reply: R) -> Decision<R> {
        Decision { records, atomic: false, reply }
    }

    /// Records that belong in one batch.
    pub fn atomic(records: Vec<Record>, reply: R) -> Decision<R> {
        Decision { records, atomic: true, reply }
    }

    /// Creates a result without records.
    pub fn read(reply: R) -> Decision<R> {
        Decision { records: Vec::new(), atomic: false, reply }
    }

    /// The same decision with another reply.
    pub fn map<S>(self, to: impl FnOnce(R) -> S) -> Decision<S> {
        Decision { records: self.records, atomic: self.atomic, reply: to(self.reply) }
    }

    /// Drops the records if the request is validate-only.
    fn only_validated(mut self, validate_only: bool) -> Decision<R> {
        if validate_only {
            self.records.clear();
        }
        self
    }
}

/// The error for a request or one part of it (Kafka's `ApiError`).
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{code}: {}", message.as_deref().unwrap_or("no message"))]
pub struct ApiError {
    /// The error code.
    pub code: ErrorCode,
    /// An optional error message.
    pub message: Option<String>,
}

impl ApiError {
    /// Creates an error with a message.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> ApiError {
        ApiError { code, message: Some(message.into()) }
    }

    /// The request would cause more than [`MAX_RECORDS_PER_REQUEST`] records.
    fn too_large() -> ApiError {
        ApiError::new(ErrorCode::PolicyViolation, "Unable to perform excessively large batch operation.")
    }

    /// Creates an error without a message.
    pub fn code(code: ErrorCode) -> ApiError {
        ApiError { code, message: None }
    }
}

/// The error code and message of a result, as response fields.
fn outcome<T>(result: Result<T, ApiError>) -> (i16, Option<String>) {
    match result {
        Ok(_) => (ErrorCode::None.code(), None),
        Err(error) => (error.code.code(), error.message),
    }
}

/// The controller's settings, taken from the node's configuration.
#[derive(Debug, Clone, PartialEq)]
pub struct Settings {
    /// This node's id.
    pub node_id: i32,
    /// The cluster's id.
    pub cluster_id: String,
    /// `num.partitions`.
    pub default_partitions: i32,
    /// `default.replication.factor`.
    pub default_replication_factor: i16,
    /// `broker.session.timeout.ms`.
    pub session_timeout_ms: i64,
    /// `min.insync.replicas` of the node's file, or its default.
    pub static_min_insync_replicas: i32,
    /// `unclean.leader.election.enable` of the node's file, or its default.
    pub static_unclean_leader_election: bool,
    /// `delete.topic.enable`.
    pub delete_topic_enable: bool,
    /// The maximum number of elections in one periodic pass.
    pub max_elections_per_pass: usize,
    /// `ottla.early.fencing.enable`: whether a restarted broker may register before the session of its
    /// previous incarnation expires, if that incarnation is known to be dead.
    pub early_fencing: bool,
    /// How long a controller that has lost its majority may still grant leases: the interval of its NoOpRecords, for whose commit
    /// every response waits. With `None`, a silent broker keeps its leaderships for its whole session.
    pub stale_grant_ms: Option<i64>,
    /// The ids of the quorum's voters, if they are known.
    pub voters: Option<Vec<i32>>,
}

impl Settings {
    /// Kafka's defaults for a node of a cluster.
    pub fn new(node_id: i32, cluster_id: &str) -> Settings {
        Settings {
            node_id,
            cluster_id: cluster_id.to_owned(),
            default_partitions: 1,
            default_replication_factor: 1,
            session_timeout_ms: 9_000,
            static_min_insync_replicas: 1,
            static_unclean_leader_election: false,
            delete_topic_enable: true,
            max_elections_per_pass: 1_000,
            early_fencing: true,
            stale_grant_ms: None,
            voters: None,
        }
    }
}

/// The effective value of one topic config.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EffectiveConfig {
    /// The key.
    pub name: String,
    /// The value; withheld by the controller if it is sensitive.
    pub value: Option<String>,
    /// The config source, as in DescribeConfigs: 1 topic, 2 broker, 3 all brokers, 4 properties file, 5 default.
    pub source: i8,
    /// Whether the value must not be shown.
    pub is_sensitive: bool,
    /// Whether it cannot be changed.
    pub read_only: bool,
}

/// Access to the configuration key definitions, which the caller implements (Kafka's `KafkaConfigSchema` and
/// `ConfigurationValidator`).
pub trait ConfigRules {
    /// Validates a resource's `new` overrides, which replace `old`. The controller has already checked the
    /// resource's name and type.
    fn validate(&self, resource: &ConfigResource, new: &ConfigMap, old: &ConfigMap) -> Result<(), ApiError>;

    /// Whether a key's values are lists, so that entries can be appended and subtracted.
    fn is_list(&self, kind: i8, key: &str) -> bool;

    /// A key's default, as text.
    fn default_value(&self, kind: i8, key: &str) -> Option<String>;

    /// Returns a topic's effective configuration, sorted by name, from its overrides and the dynamic values
    /// of this node and the cluster.
    fn effective_topic_configs(
        &self,
        topic: &ConfigMap,
        node: &ConfigMap,
        cluster: &ConfigMap,
    ) -> Vec<EffectiveConfig>;

    /// Checks a valid change of a topic against the operator's policy. By default every change is permitted.
    fn check_policy(&self, _topic: &str, _change: TopicChange<'_>) -> Result<(), ApiError> {
        Ok(())
    }

    /// Returns the feature levels that this node supports (`unstable.feature.versions.enable`).
    fn offer(&self) -> FeatureSet {
        FeatureSet::Finished
    }
}

/// Charges a number of created or deleted partitions to the client's `controller_mutation_rate` quota.
/// Returns false if the client is throttled.
pub type MutationQuota<'a> = &'a mut dyn FnMut(usize) -> bool;

fn charge_quota(quota: MutationQuota<'_>, partitions: usize) -> Result<(), ApiError> {
    if quota(partitions) {
        return Ok(());
    }
    Err(ApiError::new(ErrorCode::ThrottlingQuotaExceeded, "The throttling quota has been exceeded."))
}

/// An operation on a topic that needs authorization.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TopicAction {
    /// Create it.
    Create,
    /// Delete it.
    Delete,
    /// Know that it exists.
    Describe,
    /// Read its configuration.
    DescribeConfigs,
    /// Change it.
    Alter,
}

/// An authorization check for the request's principal. `&|_, _| true` allows everything.
pub type Access<'a> = &'a dyn Fn(TopicAction, &str) -> bool;

/// The read-only state available to request handlers.
#[derive(Clone, Copy)]
pub struct View<'a> {
    /// The metadata, uncommitted records included.
    pub image: &'a Image,
    /// The node's settings.
    pub settings: &'a Settings,
    /// The configuration table.
    pub rules: &'a dyn ConfigRules,
}

impl View<'_> {
    /// The record that keeps the high watermark moving when nothing else is written
    /// (`metadata.max.idle.interval.ms`).
    pub fn no_op(&self) -> Decision<()> {
        Decision::of(vec![(MetadataRecord::NoOpRecord(NoOpRecord::default()), 0)], ())
    }

    /// Returns the brokers available for replica placement, sorted by id: those with an uncordoned log
    /// directory. Brokers in controlled shutdown count as fenced.
    fn usable_brokers(&self) -> Vec<UsableBroker> {
        let usable = self.image.brokers.values().filter(|broker| broker.has_uncordoned_dirs());
        let as_usable = |broker: &std::sync::Arc<crate::image::Broker>| UsableBroker {
            id: broker.id,
            rack: broker.rack.clone(),
            fenced: !broker.is_active(),
        };
        usable.map(as_usable).collect()
    }

    /// The directory a new replica on a broker is assigned to.
    fn default_dir(&self, broker: i32) -> Uuid {
        if !self.image.metadata_version().has_directories() {
            return directory::MIGRATING;
        }
        self.image.broker(broker).map_or(directory::UNASSIGNED, |broker| broker.default_dir())
    }

    /// Fails with STALE_BROKER_EPOCH unless the broker is registered with this epoch.
    fn check_broker_epoch(&self, id: i32, epoch: i64) -> Result<(), ApiError> {
        match self.image.broker(id) {
            None => Err(ApiError::new(
                ErrorCode::StaleBrokerEpoch,
                format!("No broker registration found for broker id {id}"),
            )),
            Some(broker) if broker.epoch != epoch => Err(ApiError::new(
                ErrorCode::StaleBrokerEpoch,
                format!("Expected broker epoch {}, but got broker epoch {epoch}", broker.epoch),
            )),
            Some(_) => Ok(()),
        }
    }

    fn min_isr(&self, topic: &crate::image::Topic, partition: &crate::image::Partition) -> usize {
        let settings = self.settings;
        self.image.effective_min_isr(topic, partition, settings.node_id, settings.static_min_insync_replicas)
    }

    fn unclean_election_enabled(&self, topic: &str) -> bool {
        let settings = self.settings;
        !mirrors::is_mirror(topic)
            && self.unclean_election_remedy(topic).is_none()
            && self.image.unclean_election_enabled(
                topic,
                settings.node_id,
                settings.static_unclean_leader_election,
            )
    }
}

/// Values given more than once in a list.
fn duplicates<'a>(names: impl Iterator<Item = &'a str>) -> BTreeSet<&'a str> {
    let mut seen = BTreeSet::new();
    names.filter(|name| !seen.insert(*name)).collect_btree()
}

/// Generates an unused topic id.
fn new_topic_id(image: &Image, random: &mut dyn Random) -> Uuid {
    loop {
        let id = random.uuid();
        if image.topics.by_id(id).is_none() {
            return id;
        }
    }
}
