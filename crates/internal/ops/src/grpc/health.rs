//! `grpc.health.v1`: the gRPC equivalent of `/livez` and `/readyz`.

use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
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

/// The limits on open health watches, in all and from one address.
const MAX_WATCHES: usize = 96;
pub(super) const MAX_WATCHES_PER_ADDRESS: usize = 24;

/// The health service of the node and its roles, for one caller.
pub(super) struct Health(pub(super) Arc<Shared>, pub(super) IpAddr);

/// The address of each open health watch. These watches need no authentication, so they do not share the limit of cluster
/// watches.
#[derive(Clone, Default)]
pub(crate) struct HealthWatches(Arc<Mutex<Vec<IpAddr>>>);

/// Counts a health watch until it is dropped.
struct WatchPermit(HealthWatches, IpAddr);

impl HealthWatches {
    fn lock(&self) -> MutexGuard<'_, Vec<IpAddr>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn admit(&self, from: IpAddr) -> Option<WatchPermit> {
        let mut open = self.lock();
        if open.len() >= MAX_WATCHES
            || open.iter().filter(|it| **it == from).count() >= MAX_WATCHES_PER_ADDRESS
        {
            return None;
        }
        open.push(from);
        Some(WatchPermit(self.clone(), from))
    }
}

impl Drop for WatchPermit {
    fn drop(&mut self) {
        let mut open = self.0.lock();
        if let Some(at) = open.iter().position(|it| *it == self.1) {
            open.swap_remove(at);
        }
    }
}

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
        status(&self.0.node.status(), service)
            .map(|status| Response::new(to_response(status)))
            .ok_or_else(unknown)
    }

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let permit = self.0.health_watches.admit(self.1).ok_or_else(|| {
            Status::resource_exhausted(format!(
                "too many health watches: this node allows {MAX_WATCHES}, and {MAX_WATCHES_PER_ADDRESS} from one address; call Check instead"
            ))
        })?;
        let (node, service) = (self.0.node.clone(), request.into_inner().service);
        let (sender, receiver) = mpsc::channel(1);
        tokio::spawn(async move {
            let mut before = None;
            while !sender.is_closed() {
                let now = status(&node.status(), &service).unwrap_or(ServingStatus::ServiceUnknown);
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
    use crate::health::tests::running;

    #[test]
    fn each_part_of_a_node_has_its_own_health() {
        let mut at = running();
        let all = ["", "liveness", "readiness", "broker", "controller", "ottla.ops.v1.Cluster", "other"];
        let of = |at: &NodeStatus| all.map(|service| status(at, service));
        let (yes, no) = (Some(ServingStatus::Serving), Some(ServingStatus::NotServing));
        assert_eq!(of(&at), [yes, yes, yes, yes, yes, yes, None]);
        at.obstacles.push("it starts".to_owned());
        assert_eq!(of(&at), [no, yes, no, no, yes, no, None]);
        (at.leader, at.is_broker) = (None, false);
        assert_eq!(of(&at), [no, yes, no, None, no, no, None]);
    }

    #[test]
    fn watches_are_limited_for_each_address_and_in_all() {
        let watches = HealthWatches::default();
        let flood = |host: u8| -> Vec<WatchPermit> {
            (0..100).map_while(|_| watches.admit([10, 0, 0, host].into())).collect()
        };
        let mut held = Vec::from([1, 2, 3, 4, 5].map(flood));
        assert_eq!(held.iter().map(Vec::len).collect::<Vec<_>>(), [24, 24, 24, 24, 0]);
        held[0].pop();
        assert_eq!(flood(5).len(), 1);
    }
}
