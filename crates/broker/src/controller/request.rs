//! Requests from brokers and controllers to the active controller. They are handled the same way in process
//! and over the network.

use ottla_metadata::Decision;
use ottla_metadata::decide::RegistrationContext;
use ottla_protocol::messages::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse, AlterPartitionRequest, AlterPartitionResponse,
    AssignReplicasToDirsRequest, AssignReplicasToDirsResponse, BrokerHeartbeatRequest,
    BrokerHeartbeatResponse, BrokerRegistrationRequest, BrokerRegistrationResponse,
    ControllerRegistrationRequest, ControllerRegistrationResponse, ElectLeadersRequest, ElectLeadersResponse,
    UnregisterBrokerRequest, UnregisterBrokerResponse,
};
use ottla_protocol::wire::{Message, Request};
use tracing::info;

use super::{ControllerContext, Unavailable, versions};

/// The origin of a controller request.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Origin {
    /// The version of the request.
    pub(crate) version: i16,
    /// Whether the sender is the broker in the controller's own process (combined mode).
    pub(crate) own_process: bool,
}

/// A request that the active controller handles.
pub(crate) trait ControllerRequest: Request<Response: Send> + Send + Sync + 'static {
    /// The newest version whose fields this node fills in.
    const VERSION: i16;

    /// Returns the request for a controller that supports only `version`, if that needs a conversion.
    fn fitted(&self, _version: i16) -> Option<Self> {
        None
    }

    /// Handles the request, returning the metadata records to append and the response.
    fn decide(&self, cx: &mut ControllerContext<'_>, origin: Origin) -> Decision<Self::Response>;

    /// Builds the error response for when the controller is unavailable.
    fn failed(why: Unavailable) -> Self::Response;

    /// Returns the response's top-level error code.
    fn code(response: &Self::Response) -> i16;
}

impl ControllerRequest for BrokerRegistrationRequest {
    const VERSION: i16 = 4;

    fn fitted(&self, version: i16) -> Option<Self> {
        versions::registration(self, version)
    }

    fn decide(&self, cx: &mut ControllerContext<'_>, origin: Origin) -> Decision<BrokerRegistrationResponse> {
        let context = RegistrationContext {
            request_version: origin.version,
            next_offset: cx.next_offset,
            kraft_version: cx.quorum.status().kraft_version,
            now_ms: cx.now_ms,
            own_process: origin.own_process,
        };
        let rejection = cx
            .controller
            .sessions()
            .and_then(|sessions| cx.controller.view().registration_error(self, sessions, context));
        if let Some(rejection) = rejection {
            // The response has no field for the reason, so log it.
            info!("[QuorumController] rejected the registration of broker {}: {rejection}", self.broker_id);
        }
        cx.controller.register_broker(self, context)
    }

    fn failed(why: Unavailable) -> BrokerRegistrationResponse {
        BrokerRegistrationResponse { error_code: why.code().code(), ..Default::default() }
    }

    fn code(response: &BrokerRegistrationResponse) -> i16 {
        response.error_code
    }
}

impl ControllerRequest for BrokerHeartbeatRequest {
    const VERSION: i16 = BrokerHeartbeatRequest::MAX_VERSION;

    fn fitted(&self, version: i16) -> Option<Self> {
        versions::heartbeat(self, version)
    }

    fn decide(&self, cx: &mut ControllerContext<'_>, _: Origin) -> Decision<BrokerHeartbeatResponse> {
        cx.controller.broker_heartbeat(self, cx.next_offset, cx.now_ms)
    }

    fn failed(why: Unavailable) -> BrokerHeartbeatResponse {
        BrokerHeartbeatResponse { error_code: why.code().code(), ..Default::default() }
    }

    fn code(response: &BrokerHeartbeatResponse) -> i16 {
        response.error_code
    }
}

impl ControllerRequest for ControllerRegistrationRequest {
    const VERSION: i16 = ControllerRegistrationRequest::MAX_VERSION;

    fn decide(&self, cx: &mut ControllerContext<'_>, _: Origin) -> Decision<ControllerRegistrationResponse> {
        cx.controller.view().register_controller(self)
    }

    fn failed(why: Unavailable) -> ControllerRegistrationResponse {
        ControllerRegistrationResponse {
            error_code: why.code().code(),
            error_message: Some(why.to_string()),
            ..Default::default()
        }
    }

    fn code(response: &ControllerRegistrationResponse) -> i16 {
        response.error_code
    }
}

impl ControllerRequest for AllocateProducerIdsRequest {
    const VERSION: i16 = AllocateProducerIdsRequest::MAX_VERSION;

    fn decide(&self, cx: &mut ControllerContext<'_>, _: Origin) -> Decision<AllocateProducerIdsResponse> {
        cx.controller.view().allocate_producer_ids(self)
    }

    fn failed(why: Unavailable) -> AllocateProducerIdsResponse {
        AllocateProducerIdsResponse { error_code: why.code().code(), ..Default::default() }
    }

    fn code(response: &AllocateProducerIdsResponse) -> i16 {
        response.error_code
    }
}

impl ControllerRequest for AlterPartitionRequest {
    const VERSION: i16 = AlterPartitionRequest::MAX_VERSION;

    fn fitted(&self, version: i16) -> Option<Self> {
        versions::alter_partition(self, version)
    }

    fn decide(&self, cx: &mut ControllerContext<'_>, origin: Origin) -> Decision<AlterPartitionResponse> {
        cx.controller.alter_partition(self, origin.version)
    }

    fn failed(why: Unavailable) -> AlterPartitionResponse {
        AlterPartitionResponse { error_code: why.code().code(), ..Default::default() }
    }

    fn code(response: &AlterPartitionResponse) -> i16 {
        response.error_code
    }
}

impl ControllerRequest for AssignReplicasToDirsRequest {
    const VERSION: i16 = AssignReplicasToDirsRequest::MAX_VERSION;

    fn decide(&self, cx: &mut ControllerContext<'_>, _: Origin) -> Decision<AssignReplicasToDirsResponse> {
        cx.controller.view().assign_replicas_to_dirs(self)
    }

    fn failed(why: Unavailable) -> AssignReplicasToDirsResponse {
        AssignReplicasToDirsResponse { error_code: why.code().code(), ..Default::default() }
    }

    fn code(response: &AssignReplicasToDirsResponse) -> i16 {
        response.error_code
    }
}

impl ControllerRequest for ElectLeadersRequest {
    const VERSION: i16 = ElectLeadersRequest::MAX_VERSION;

    fn decide(&self, cx: &mut ControllerContext<'_>, _: Origin) -> Decision<ElectLeadersResponse> {
        cx.controller.elect_leaders(self)
    }

    fn failed(why: Unavailable) -> ElectLeadersResponse {
        ElectLeadersResponse { error_code: why.code().code(), ..Default::default() }
    }

    fn code(response: &ElectLeadersResponse) -> i16 {
        response.error_code
    }
}

impl ControllerRequest for UnregisterBrokerRequest {
    const VERSION: i16 = UnregisterBrokerRequest::MAX_VERSION;

    fn decide(&self, cx: &mut ControllerContext<'_>, _: Origin) -> Decision<UnregisterBrokerResponse> {
        cx.controller.view().unregister_broker(self)
    }

    fn failed(why: Unavailable) -> UnregisterBrokerResponse {
        UnregisterBrokerResponse {
            error_code: why.code().code(),
            error_message: Some(why.to_string()),
            ..Default::default()
        }
    }

    fn code(response: &UnregisterBrokerResponse) -> i16 {
        response.error_code
    }
}
