//! `grpc.health.v1`: the gRPC equivalent of `/livez` and `/readyz`.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_stream::wrappers::ReceiverStream;
use tonic::server::NamedService;
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse, health_server};

use super::ClusterService;
use crate::messages::cluster_server::ClusterServer;
use crate::observed::NodeStatus;
use crate::route::Shared;

/// How often a health watch polls the node's status.
const PERIOD: Duration = Duration::from_millis(200);

/// The health service of the node and its roles.
pub(super) struct Health(pub(super) Arc<Shared>);

/// Returns a service's status, or `None` for an unknown name. The empty name means the whole node.
fn status(at: &NodeStatus, service: &str) -> Option<ServingStatus> {
    let is_serving = match service {
        "liveness" => true,
        "" | "readiness" => at.obstacles.is_empty(),
        "broker" if at.is_broker => at.obstacles.is_empty(),
        "controller" if at.is_controller => at.leader.is_some(),
        _ if service == ClusterServer::<ClusterService>::NAME => at.is_broker && at.obstacles.is_empty(),
        _ => return None,
    };
    Some(if is_serving { ServingStatus::Serving } else { ServingStatus::NotServing })
}

fn to_response(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: status.into() }
}

#[tonic::async_trait]
impl health_server::Health for Health {
    type WatchStream = ReceiverStream<Result<HealthCheckResponse, Status>>;

    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        let service = &request.get_ref().service;
        let unknown = || Status::not_found(format!("unknown service '{service}'"));
        status(&self.0.node.standing(), service)
            .map(|status| Response::new(to_response(status)))
            .ok_or_else(unknown)
    }

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let permit = self.0.permit()?;
        let (node, service) = (self.0.node.clone(), request.into_inner().service);
        let (sender, receiver) = mpsc::channel(1);
        tokio::spawn(async move {
            let mut before = None;
            while !sender.is_closed() {
                let now = status(&node.standing(), &service).unwrap_or(ServingStatus::ServiceUnknown);
                if before.replace(now) != Some(now) && sender.send(Ok(to_response(now))).await.is_err() {
                    break;
                }
                sleep(PERIOD).await;
            }
            drop(permit);
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::health::tests::standing;

    #[test]
    fn each_part_of_a_node_has_its_own_health() {
        let mut at = standing();
        let all = ["", "liveness", "readiness", "broker", "controller", "ottla.ops.v1.Cluster", "other"];
        let of = |at: &NodeStatus| all.map(|service| status(at, service));
        let (yes, no) = (Some(ServingStatus::Serving), Some(ServingStatus::NotServing));
        assert_eq!(of(&at), [yes, yes, yes, yes, yes, yes, None]);
        at.obstacles.push("it starts".to_owned());
        assert_eq!(of(&at), [no, yes, no, no, yes, no, None]);
        (at.leader, at.is_broker) = (None, false);
        assert_eq!(of(&at), [no, yes, no, None, no, no, None]);
    }
}
