//! The requests that tiered storage sends to brokers, this one included, on the inter-broker listener.

use std::sync::Arc;

use ottla_client::{Backoff, Peer, Peers};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use ottla_protocol::messages::{ListOffsetsRequest, OffsetForLeaderEpochRequest};
use ottla_protocol::wire::Request;

use crate::config::connections;
use crate::partition::ReplicaManager;

/// Special timestamps of ListOffsets.
pub(super) const LATEST: i64 = -1;
pub(super) const EARLIEST: i64 = -2;
pub(super) const EARLIEST_LOCAL: i64 = -4;
/// The replica id of a consumer.
pub(super) const CONSUMER: i32 = -1;

/// A partition's index, its leader and the leader epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Route {
    pub(super) partition: i32,
    pub(super) leader: i32,
    pub(super) leader_epoch: i32,
}

/// Connections of its own, so that a long poll or a slow append delays no transaction marker. Callers back off and retry.
pub(super) struct BrokerClient {
    replicas: Arc<ReplicaManager>,
    peers: Peers,
}

impl BrokerClient {
    pub(super) fn new(replicas: &Arc<ReplicaManager>) -> BrokerClient {
        let security = replicas.dynamic_config().outbound().to_brokers.clone();
        let options = connections::broker(replicas.static_config());
        BrokerClient {
            replicas: replicas.clone(),
            peers: Peers::secured((options, security), Backoff::NONE, || 0, |_, _| ()),
        }
    }

    pub(super) async fn call<R: Request>(&self, broker: i32, request: &R) -> Result<R::Response, String> {
        let (image, listener) =
            (self.replicas.image(), &self.replicas.static_config().listeners.inter_broker_name);
        let endpoint = image.broker(broker).and_then(|known| known.endpoint(listener));
        let endpoint = endpoint.ok_or(ErrorCode::LeaderNotAvailable.name())?;
        let peer = Peer { id: broker, host: endpoint.host.to_string(), port: endpoint.port };
        let connection = self
            .peers
            .connection(&peer)
            .await
            .map_err(|error| format!("failed to connect to broker {broker}: {error}"))?;
        connection.call(request).await.map_err(|error| {
            connection.close();
            format!("the request to broker {broker} failed: {error}")
        })
    }

    pub(super) async fn list_offset(
        &self,
        topic: &str,
        to: Route,
        replica_id: i32,
        timestamp: i64,
    ) -> Result<i64, String> {
        let partition = ListOffsetsPartition {
            partition_index: to.partition,
            current_leader_epoch: to.leader_epoch,
            timestamp,
        };
        let topics = vec![ListOffsetsTopic { name: topic.to_owned(), partitions: vec![partition] }];
        let response =
            self.call(to.leader, &ListOffsetsRequest { replica_id, topics, ..Default::default() }).await?;
        let found = only(response.topics.into_iter().flat_map(|topic| topic.partitions))?;
        check("ListOffsets", found.error_code)?;
        if found.offset < 0 { Err("ListOffsets returned no offset".to_owned()) } else { Ok(found.offset) }
    }

    /// Returns the leader's largest epoch up to `leader_epoch`, and its end offset.
    pub(super) async fn epoch_end(
        &self,
        topic: &str,
        to: Route,
        leader_epoch: i32,
    ) -> Result<(i32, i64), String> {
        let partition = OffsetForLeaderPartition {
            partition: to.partition,
            current_leader_epoch: to.leader_epoch,
            leader_epoch,
        };
        let topics = vec![OffsetForLeaderTopic { topic: topic.to_owned(), partitions: vec![partition] }];
        let request = OffsetForLeaderEpochRequest { replica_id: self.replicas.node_id(), topics };
        let response = self.call(to.leader, &request).await?;
        let found = only(response.topics.into_iter().flat_map(|topic| topic.partitions))?;
        check("OffsetForLeaderEpoch", found.error_code).map(|()| (found.leader_epoch, found.end_offset))
    }
}

/// Returns the result in the response to a request with one entry.
pub(super) fn only<T>(results: impl IntoIterator<Item = T>) -> Result<T, String> {
    results.into_iter().next().ok_or_else(|| "the response is empty".to_owned())
}

pub(super) fn check(api: &str, error_code: i16) -> Result<(), String> {
    match ErrorCode::from_i16(error_code) {
        Some(ErrorCode::None) => Ok(()),
        error => Err(format!("{api} failed with {}", error.map_or("an unknown error", ErrorCode::name))),
    }
}
