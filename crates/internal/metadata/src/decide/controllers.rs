//! Controller registration and unregistration (KIP-919, KIP-1312).

use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::controller_registration_request::ControllerRegistrationRequest;
use ottla_protocol::messages::controller_registration_response::ControllerRegistrationResponse;
use ottla_protocol::messages::unregister_controller_request::UnregisterControllerRequest;
use ottla_protocol::messages::unregister_controller_response::UnregisterControllerResponse;
use ottla_protocol::metadata_records::MetadataRecord;
use ottla_protocol::metadata_records::register_controller_record::{
    ControllerEndpoint, ControllerFeature, RegisterControllerRecord,
};
use ottla_protocol::metadata_records::unregister_controller_record::UnregisterControllerRecord;

use super::{ApiError, Decision, Settings, View};
use crate::image::Controller;

impl View<'_> {
    /// Returns the registrations of the other controllers that can become active. Before `metadata.version` 4.4, that of a removed
    /// controller cannot be deleted. This controller's own may still be that of the program that ran here before.
    pub(super) fn other_voters(&self) -> impl Iterator<Item = &Controller> {
        let Settings { node_id, voters, .. } = self.settings;
        let is_voter =
            move |id: &i32| id != node_id && voters.as_ref().is_none_or(|voters| voters.contains(id));
        self.image.controllers.values().map(|it| &**it).filter(move |it| is_voter(&it.id))
    }

    /// Registers a controller (KIP-919).
    pub fn register_controller(
        &self,
        request: &ControllerRegistrationRequest,
    ) -> Decision<ControllerRegistrationResponse> {
        if !self.image.metadata_version().has_controller_registration() {
            return Decision::read(ControllerRegistrationResponse {
                throttle_time_ms: 0,
                error_code: ErrorCode::UnsupportedVersion.code(),
                error_message: Some(
                    "The current MetadataVersion is too old to support controller registrations.".to_owned(),
                ),
            });
        }
        let record = RegisterControllerRecord {
            controller_id: request.controller_id,
            incarnation_id: request.incarnation_id,
            zk_migration_ready: false,
            end_points: request
                .listeners
                .iter()
                .map(|listener| ControllerEndpoint {
                    name: listener.name.clone(),
                    host: listener.host.clone(),
                    port: listener.port,
                    security_protocol: listener.security_protocol,
                })
                .collect(),
            features: request
                .features
                .iter()
                .map(|feature| ControllerFeature {
                    name: feature.name.clone(),
                    min_supported_version: feature.min_supported_version,
                    max_supported_version: feature.max_supported_version,
                })
                .collect(),
        };
        let response =
            ControllerRegistrationResponse { throttle_time_ms: 0, error_code: 0, error_message: None };
        Decision::atomic(vec![(MetadataRecord::RegisterControllerRecord(record), 0)], response)
    }

    /// Unregisters a decommissioned controller (KIP-1312), so that it no longer blocks feature updates.
    /// Current `voters` cannot be unregistered: they would register again, or the quorum still needs them.
    pub fn unregister_controller(
        &self,
        request: &UnregisterControllerRequest,
        voters: &[i32],
    ) -> Decision<UnregisterControllerResponse> {
        let id = request.controller_id;
        if let Err(error) = self.check_unregistration(id, voters) {
            return Decision::read(UnregisterControllerResponse {
                throttle_time_ms: 0,
                error_code: error.code.code(),
                error_message: error.message,
            });
        }
        let record = UnregisterControllerRecord { controller_id: id };
        let response = UnregisterControllerResponse { error_message: None, ..Default::default() };
        Decision::atomic(vec![(MetadataRecord::UnregisterControllerRecord(record), 0)], response)
    }

    fn check_unregistration(&self, id: i32, voters: &[i32]) -> Result<(), ApiError> {
        let reject = |code, message: String| Err(ApiError::new(code, message));
        if id == self.settings.node_id {
            let message = "Controller cannot unregister itself while it is active.";
            return reject(ErrorCode::InvalidRequest, message.to_owned());
        }
        if !self.image.metadata_version().has_controller_unregistration() {
            let message = "The current MetadataVersion is too old to support controller unregistration.";
            return reject(ErrorCode::UnsupportedVersion, message.to_owned());
        }
        if !self.image.controllers.contains_key(&id) {
            let message = format!("Controller ID {id} is not currently registered.");
            return reject(ErrorCode::ControllerIdNotRegistered, message);
        }
        if voters.contains(&id) {
            let message = format!(
                "Controller {id} is a voter of the quorum. Remove it first: kafka-metadata-quorum remove-controller."
            );
            return reject(ErrorCode::InvalidRequest, message);
        }
        Ok(())
    }
}
