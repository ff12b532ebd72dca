//! DescribeCluster, ElectLeaders, UpdateFeatures, UnregisterBroker, UnregisterController.

use ottla_metadata::Image;
use ottla_metadata::decide::{Decision, FeatureContext};
use ottla_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use ottla_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use ottla_protocol::messages::{
    DescribeClusterRequest, DescribeClusterResponse, ElectLeadersRequest, ElectLeadersResponse,
    UnregisterBrokerRequest, UnregisterBrokerResponse, UnregisterControllerRequest,
    UnregisterControllerResponse, UpdateFeaturesRequest, UpdateFeaturesResponse,
};
use ottla_protocol::{ErrorCode, Listener};

use super::own_controller::OwnController;
use crate::controller::{ControllerContext, Unavailable};
use crate::handle::metadata::advertised_controller;
use crate::handle::operations;
use crate::reply::{CloseReason, Outcome};
use crate::request::Call;

/// The endpoint types of DescribeCluster (KIP-919).
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;
/// The timeout for requests that have none of their own.
const TIMEOUT_MS: i32 = 30_000;

pub(crate) fn describe(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: DescribeClusterRequest = call.owned()?;
    let version = call.version();
    let requested = if version >= 1 { request.endpoint_type } else { BROKERS };
    let here = match call.context.listener {
        Listener::Broker => BROKERS,
        Listener::Controller => CONTROLLERS,
    };
    if let Some((code, message)) = endpoint_type_error(version, requested, here) {
        return call.reply(&DescribeClusterResponse {
            error_code: code.code(),
            error_message: Some(message),
            ..Default::default()
        });
    }
    let services = call.services();
    let image = services.metadata.image();
    let listener = &*call.context.listener_name;
    let (brokers, controller_id) = if here == BROKERS {
        (
            brokers(&image, listener, version >= 2 && request.include_fenced_brokers),
            advertised_controller(&image, services.config.node_id(), listener),
        )
    } else {
        (controllers(&image, listener), services.controller().leader().unwrap_or(-1))
    };
    let operations =
        if request.include_cluster_authorized_operations { operations::CLUSTER } else { i32::MIN };
    call.reply(&DescribeClusterResponse {
        endpoint_type: here,
        cluster_id: services.lifecycle.cluster_id().to_owned(),
        // A node that is not in the list would only confuse clients.
        controller_id: if brokers.iter().any(|b| b.broker_id == controller_id) { controller_id } else { -1 },
        brokers,
        cluster_authorized_operations: operations,
        ..Default::default()
    })
}

fn endpoint_type_error(version: i16, requested: i8, here: i8) -> Option<(ErrorCode, String)> {
    let name = |kind: i8| if kind == BROKERS { "BROKER" } else { "CONTROLLER" };
    let (code, message) = if !matches!(requested, BROKERS | CONTROLLERS) {
        (ErrorCode::UnsupportedEndpointType, format!("Unsupported endpoint type {requested}"))
    } else if requested != here {
        let message = format!(
            "The request was sent to an endpoint of type {}, but we wanted an endpoint of type {}",
            name(here),
            name(requested)
        );
        (ErrorCode::MismatchedEndpointType, message)
    } else {
        return None;
    };
    // Clients of version 0 know neither of the codes.
    Some((if version == 0 { ErrorCode::InvalidRequest } else { code }, message))
}

fn brokers(image: &Image, listener: &str, with_fenced: bool) -> Vec<DescribeClusterBroker> {
    let shown = image.brokers.values().filter(|broker| with_fenced || !broker.fenced);
    shown
        .filter_map(|broker| {
            let endpoint = broker.endpoint(listener)?;
            Some(DescribeClusterBroker {
                broker_id: broker.id,
                host: endpoint.host.clone(),
                port: endpoint.port.into(),
                rack: broker.rack.clone(),
                is_fenced: broker.fenced,
            })
        })
        .collect()
}

fn controllers(image: &Image, listener: &str) -> Vec<DescribeClusterBroker> {
    image
        .controllers
        .values()
        .filter_map(|controller| {
            let endpoint = controller.endpoints.iter().find(|endpoint| endpoint.name == listener)?;
            Some(DescribeClusterBroker {
                broker_id: controller.id,
                host: endpoint.host.clone(),
                port: endpoint.port.into(),
                rack: None,
                is_fenced: false,
            })
        })
        .collect()
}

pub(crate) fn elect_leaders(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let mut request: ElectLeadersRequest = call.owned()?;
    call.check_partition_results(
        request.topic_partitions.iter().flatten().map(|it| (&*it.topic, it.partitions.len())),
    )?;
    if call.version() == 0 {
        // The first version elects preferred leaders only.
        request.election_type = 0;
    }
    let (controller, to, version) = (OwnController::of(call), call.reply_to(), call.version());
    Ok(Outcome::Delayed(Box::pin(async move {
        let requested = request.topic_partitions.clone().unwrap_or_default();
        let result = controller.submit(request.timeout_ms, move |cx| cx.controller.elect_leaders(&request));
        let mut body = result.await?.unwrap_or_else(|error| {
            let with_error = |&partition_id: &i32| PartitionResult {
                partition_id,
                error_code: error.code().code(),
                error_message: Some(error.to_string()),
            };
            ElectLeadersResponse {
                error_code: error.code().code(),
                replica_election_results: requested
                    .iter()
                    .map(|topic| ReplicaElectionResult {
                        topic: topic.topic.clone(),
                        partition_result: topic.partitions.iter().map(with_error).collect(),
                    })
                    .collect(),
                ..Default::default()
            }
        });
        if version == 0 {
            // Version 0 has no top-level error code.
            body.error_code = 0;
        }
        log_remedies(&body);
        to.with(&body)
    })))
}

/// Logs what the operator must do after an unclean election. Apache Kafka's tools do not show the message of a success.
fn log_remedies(response: &ElectLeadersResponse) {
    for topic in &response.replica_election_results {
        let mut elected = topic.partition_result.iter().filter(|it| it.error_code == 0);
        if let Some(remedy) = elected.find_map(|it| it.error_message.as_deref().filter(|it| !it.is_empty())) {
            tracing::warn!("an unclean leader election was requested for {}. {remedy}", topic.topic);
        }
    }
}

pub(crate) fn update_features(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: UpdateFeaturesRequest = call.owned()?;
    let request_version = call.version();
    let (controller, to) = (OwnController::of(call), call.reply_to());
    Ok(Outcome::Delayed(Box::pin(async move {
        let result = controller.submit(request.timeout_ms.max(TIMEOUT_MS), move |cx| {
            decide_features(cx, &request, request_version)
        });
        let body = result.await?.unwrap_or_else(|error| features_refused(error.code(), error.to_string()));
        to.with(&body)
    })))
}

/// Computes the records of a feature update. `kraft.version` is stored in Raft control records, so Raft
/// upgrades it first. If that fails, nothing is appended.
fn decide_features(
    cx: &mut ControllerContext<'_>,
    request: &UpdateFeaturesRequest,
    request_version: i16,
) -> Decision<UpdateFeaturesResponse> {
    let status = cx.quorum.status();
    let context = FeatureContext {
        request_version,
        kraft_version: status.kraft_version,
        voters: status.voters.ids().collect(),
    };
    let decision = cx.controller.view().update_features(request, &context);
    let Some(level) = decision.reply.raise_kraft_version else {
        return decision.map(|reply| reply.response);
    };
    let rejection = match cx.quorum.upgrade_kraft_version(cx.epoch, level, false) {
        Ok(Ok(_)) => return decision.map(|reply| reply.response),
        Ok(Err(ottla_raft::UpgradeError::NotLeader(_))) | Err(ottla_quorum::Stopped) => {
            let error = Unavailable::NotController;
            (error.code(), error.to_string())
        }
        Ok(Err(error @ ottla_raft::UpgradeError::Invalid { .. })) => {
            let message = format!(
                "The update failed for all features since the following feature had an error: Invalid update version \
                 {level} for feature kraft.version. {error}"
            );
            (ErrorCode::InvalidUpdateVersion, message)
        }
    };
    Decision::read(features_refused(rejection.0, rejection.1))
}

fn features_refused(code: ErrorCode, message: String) -> UpdateFeaturesResponse {
    UpdateFeaturesResponse { error_code: code.code(), error_message: Some(message), ..Default::default() }
}

pub(crate) fn unregister_broker(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: UnregisterBrokerRequest = call.owned()?;
    let (controller, to) = (OwnController::of(call), call.reply_to());
    Ok(Outcome::Delayed(Box::pin(async move {
        let result =
            controller.submit(TIMEOUT_MS, move |cx| cx.controller.view().unregister_broker(&request));
        let body = result.await?.unwrap_or_else(|error| UnregisterBrokerResponse {
            error_code: error.code().code(),
            error_message: Some(error.to_string()),
            ..Default::default()
        });
        to.with(&body)
    })))
}

pub(crate) fn unregister_controller(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: UnregisterControllerRequest = call.owned()?;
    let (controller, to) = (OwnController::of(call), call.reply_to());
    Ok(Outcome::Delayed(Box::pin(async move {
        let result = controller.submit(TIMEOUT_MS, move |cx| {
            let voters: Vec<i32> = cx.quorum.status().voters.ids().collect();
            cx.controller.view().unregister_controller(&request, &voters)
        });
        let body = result.await?.unwrap_or_else(|error| UnregisterControllerResponse {
            error_code: error.code().code(),
            error_message: Some(error.to_string()),
            ..Default::default()
        });
        to.with(&body)
    })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoint_type_must_match_the_listener() {
        assert_eq!(endpoint_type_error(1, BROKERS, BROKERS), None);
        assert_eq!(endpoint_type_error(2, CONTROLLERS, CONTROLLERS), None);
        let (code, message) = endpoint_type_error(1, CONTROLLERS, BROKERS).unwrap();
        assert_eq!(code, ErrorCode::MismatchedEndpointType);
        assert_eq!(
            message,
            "The request was sent to an endpoint of type BROKER, but we wanted an endpoint of type CONTROLLER"
        );
        assert_eq!(endpoint_type_error(0, BROKERS, CONTROLLERS).unwrap().0, ErrorCode::InvalidRequest);
        assert_eq!(endpoint_type_error(1, 7, BROKERS).unwrap().0, ErrorCode::UnsupportedEndpointType);
    }

    #[test]
    fn fenced_brokers_are_listed_on_request() {
        let image = crate::handle::three_brokers::image("t");
        let actual = |listener: &str, with_fenced: bool| -> Vec<(i32, bool, i32)> {
            let brokers = brokers(&image, listener, with_fenced).into_iter();
            brokers.map(|b| (b.broker_id, b.is_fenced, b.port)).collect()
        };
        assert_eq!(actual("PLAIN", false), [(1, false, 9000), (3, false, 9000)]);
        assert_eq!(actual("PLAIN", true), [(1, false, 9000), (2, true, 9000), (3, false, 9000)]);
        assert_eq!(actual("INSIDE", true), [(1, false, 9001), (2, true, 9001)]);
    }

    #[test]
    fn controllers_are_listed_with_the_request_listener() {
        let image = crate::handle::three_brokers::image("t");
        let actual: Vec<_> =
            controllers(&image, "CONTROLLER").into_iter().map(|c| (c.broker_id, c.host, c.port)).collect();
        assert_eq!(actual, [(4, "host4".into(), 9093)]);
    }
}
