//! Broker registration (Kafka's `ClusterControlManager`).

use std::collections::BTreeSet;

use ottla_base::sort::CollectBTree;
use ottla_base::uuid_text;
use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::broker_registration_request::BrokerRegistrationRequest;
use ottla_protocol::messages::broker_registration_response::BrokerRegistrationResponse;
use ottla_protocol::metadata_records::MetadataRecord;
use ottla_protocol::metadata_records::register_broker_record::{
    BrokerEndpoint, BrokerFeature, RegisterBrokerRecord,
};
use uuid::Uuid;

use super::{ApiError, Decision, Sessions, View};
use crate::features::{KRAFT_VERSION, LevelRange, METADATA_VERSION};
use crate::image::{Broker, directory};

/// The first request version with `PreviousBrokerEpoch`, which identifies a clean shutdown.
const CLEAN_SHUTDOWN_DETECTION: i16 = 3;

/// The inputs of BrokerRegistration besides the metadata.
#[derive(Debug, Clone, Copy)]
pub struct RegistrationContext {
    /// Version of the request.
    pub request_version: i16,
    /// Offset the first record of the decision will get: a new incarnation's broker epoch.
    pub next_offset: i64,
    /// The level of `kraft.version`, which only the raft log knows.
    pub kraft_version: i16,
    /// The time, in milliseconds.
    pub now_ms: i64,
    /// Whether the broker runs in the controller's process (combined mode).
    pub own_process: bool,
}

impl View<'_> {
    /// Handles BrokerRegistration. A previous incarnation is first removed from the ISRs. The new one starts
    /// fenced, or in controlled shutdown if the previous one is still advertised to clients (see
    /// [`View::fence_lost_broker`]).
    ///
    /// The records are not atomic. The registration record comes last, so that the broker registers again if
    /// the cleanup is interrupted.
    pub fn register_broker(
        &self,
        request: &BrokerRegistrationRequest,
        sessions: &mut Sessions,
        context: RegistrationContext,
    ) -> Decision<BrokerRegistrationResponse> {
        let mut decision = match self.registration(request, sessions, context) {
            Ok(decision) => decision,
            Err(error) => {
                return Decision::read(BrokerRegistrationResponse {
                    error_code: error.code.code(),
                    ..BrokerRegistrationResponse::default()
                });
            }
        };
        let Some((MetadataRecord::RegisterBrokerRecord(record), _)) = decision.records.last_mut() else {
            unreachable!("a granted registration ends with its record");
        };
        let known = self.image.broker(request.broker_id);
        if known.is_none_or(|known| known.incarnation_id != request.incarnation_id) {
            sessions.remove(request.broker_id);
            if let Some(former) = known.filter(|_| record.fenced) {
                sessions.end(former.id, former.epoch);
            }
            sessions.register(request.broker_id, true);
        }
        decision
    }

    /// Returns why a registration would be rejected, for logging. The response has no error message field.
    pub fn registration_error(
        &self,
        request: &BrokerRegistrationRequest,
        sessions: &Sessions,
        context: RegistrationContext,
    ) -> Option<ApiError> {
        self.registration(request, sessions, context).err()
    }

    fn registration(
        &self,
        request: &BrokerRegistrationRequest,
        sessions: &Sessions,
        context: RegistrationContext,
    ) -> Result<Decision<BrokerRegistrationResponse>, ApiError> {
        let id = request.broker_id;
        let cluster_id = &self.settings.cluster_id;
        if request.cluster_id != *cluster_id {
            return Err(ApiError::new(
                ErrorCode::InconsistentClusterId,
                format!("Expected cluster ID {cluster_id}, but got cluster ID {}", request.cluster_id),
            ));
        }
        let known = self.image.broker(id);
        let same_incarnation = known.is_some_and(|known| known.incarnation_id == request.incarnation_id);
        // In combined mode, the previous incarnation ended with the previous process. Skipping its session
        // lets a killed single node restart immediately.
        let own_process = context.own_process && id == self.settings.node_id;
        if let Some(known) = known
            && !same_incarnation
            && !own_process
            && sessions.is_live(id, known.epoch, context.now_ms)
            && !self.has_taken_over(known, request, sessions)
        {
            return Err(ApiError::new(
                ErrorCode::DuplicateBrokerRegistration,
                "Another broker is registered with that broker id. If the broker was recently restarted this \
                 should self-resolve once the heartbeat manager expires the broker's session.",
            ));
        }
        if request.is_migrating_zk_broker {
            return Err(ApiError::new(
                ErrorCode::BrokerIdNotRegistered,
                "Controller does not support registering ZK brokers.",
            ));
        }
        let version = self.image.metadata_version();
        if version.has_directories() {
            self.check_directories(request)?;
        }
        self.check_features(request, context.kraft_version)?;
        self.check_broker_imports(request)?;

        let mut records = Vec::new();
        let mut record = RegisterBrokerRecord {
            broker_id: id,
            is_migrating_zk_broker: false,
            incarnation_id: request.incarnation_id,
            broker_epoch: context.next_offset,
            end_points: endpoints(request),
            features: request
                .features
                .iter()
                .map(|feature| BrokerFeature {
                    name: feature.name.clone(),
                    min_supported_version: feature.min_supported_version,
                    max_supported_version: feature.max_supported_version,
                })
                .collect(),
            rack: request.rack.clone(),
            fenced: true,
            in_controlled_shutdown: false,
            log_dirs: if version.has_directories() { request.log_dirs.clone() } else { Vec::new() },
            cordoned_log_dirs: None,
        };
        match known {
            Some(known) if same_incarnation => {
                record.fenced = known.fenced;
                record.in_controlled_shutdown = known.in_controlled_shutdown;
                record.broker_epoch = known.epoch;
                // Heartbeats report the failed and cordoned directories, and a new pin must not undo that.
                if !known.directories.is_empty()
                    && request.features.iter().any(|it| crate::features::is_pin(&it.name))
                {
                    record.log_dirs = known.directories.to_vec();
                    record.cordoned_log_dirs = known.to_record(version).0.cordoned_log_dirs;
                }
            }
            known => {
                // While the dead incarnation's session lasts, keep the broker visible to clients, as it would
                // be with Kafka, until the new incarnation is serving. This is pointless in a single-broker
                // cluster, where no other broker could advertise it.
                let is_alone = own_process && self.image.brokers.len() == 1;
                let is_advertised = |known: &&std::sync::Arc<Broker>| {
                    !known.fenced && !is_alone && sessions.is_unexpired(id, known.epoch, context.now_ms)
                };
                record.fenced = known.filter(is_advertised).is_none();
                record.in_controlled_shutdown = !record.fenced;
                let clean = context.request_version >= CLEAN_SHUTDOWN_DETECTION
                    && known.is_some_and(|known| known.epoch == request.previous_broker_epoch);
                self.clean_up_previous_incarnation(id, clean, &mut records);
            }
        }
        let response = BrokerRegistrationResponse {
            broker_epoch: record.broker_epoch,
            ..BrokerRegistrationResponse::default()
        };
        records.push((MetadataRecord::RegisterBrokerRecord(record), version.register_broker_record()));
        Ok(Decision::of(records, response))
    }

    /// Returns whether the registering broker holds a log directory of a previous incarnation whose session
    /// is suspect. A running broker locks its directories, so that incarnation must be dead. Kafka would wait
    /// for its session to expire.
    fn has_taken_over(
        &self,
        former: &Broker,
        request: &BrokerRegistrationRequest,
        sessions: &Sessions,
    ) -> bool {
        let is_same = |id: &Uuid| !directory::is_reserved(*id) && former.directories.contains(id);
        self.settings.early_fencing
            && sessions.is_suspect(former.id, former.epoch)
            && request.log_dirs.iter().any(is_same)
    }

    fn check_directories(&self, request: &BrokerRegistrationRequest) -> Result<(), ApiError> {
        let invalid = |message: String| Err(ApiError::new(ErrorCode::InvalidRegistration, message));
        let directories = &request.log_dirs;
        if directories.is_empty() {
            return invalid("No directories specified in request".to_owned());
        }
        if directories.iter().any(|&id| directory::is_reserved(id)) {
            return invalid("Reserved directory ID in request".to_owned());
        }
        if directories.iter().collect_btree::<BTreeSet<_>>().len() != directories.len() {
            return invalid("Duplicate directory ID in request".to_owned());
        }
        for other in self.image.brokers.values().filter(|other| other.id != request.broker_id) {
            if let Some(taken) = directories.iter().find(|id| other.directories.contains(id)) {
                return invalid(format!(
                    "Broker {} is already registered with directory {}",
                    other.id,
                    uuid_text::encode(taken)
                ));
            }
        }
        Ok(())
    }

    /// Every feature's range must include its finalized level; a feature that is not named has range 0 to 0.
    fn check_features(
        &self,
        request: &BrokerRegistrationRequest,
        kraft_version: i16,
    ) -> Result<(), ApiError> {
        let finalized = |name: &str| match name {
            KRAFT_VERSION => kraft_version,
            name => self.image.features.level(name),
        };
        let check = |name: &str, range: LevelRange| {
            let level = finalized(name);
            if range.contains(level) {
                return Ok(());
            }
            Err(ApiError::new(
                ErrorCode::UnsupportedVersion,
                format!(
                    "Unable to register because the broker does not support finalized version {level} of {name}. \
                     The broker wants a version between {} and {}, inclusive.",
                    range.min, range.max
                ),
            ))
        };
        for feature in &request.features {
            let range = LevelRange { min: feature.min_supported_version, max: feature.max_supported_version };
            check(&feature.name, range)?;
        }
        let named = |name: &str| request.features.iter().any(|feature| feature.name == name);
        if !named(METADATA_VERSION) {
            return Err(ApiError::new(
                ErrorCode::InvalidRegistration,
                format!("Request features do not contain '{METADATA_VERSION}'"),
            ));
        }
        let others = self.image.features.levels.keys().map(String::as_str).chain([KRAFT_VERSION]);
        for name in others.filter(|name| !named(name) && finalized(name) != 0) {
            check(name, LevelRange::DISABLED)?;
        }
        Ok(())
    }
}

fn endpoints(request: &BrokerRegistrationRequest) -> Vec<BrokerEndpoint> {
    request
        .listeners
        .iter()
        .map(|listener| BrokerEndpoint {
            name: listener.name.clone(),
            host: listener.host.clone(),
            port: listener.port,
            security_protocol: listener.security_protocol,
        })
        .collect()
}
