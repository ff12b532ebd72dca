//! Finds the quorum's leader without this node's Raft replica.
//!
//! The replica follows no election while its disk is stalled, and an observer queries one voter at a time, so each stalled voter
//! costs it a request timeout. The broker's session at the new controller could expire meanwhile.

use std::sync::Arc;
use std::time::Duration;

use ottla_client::Connection;
use ottla_raft::HostPort;
use tracing::info;

use super::{Channel, transport};
use crate::config::connections;
use crate::partition::ReplicaManager;

/// The time for one voter to accept a connection and respond.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Queries all other voters in the background, and redirects the channel if one of them knows a newer leader.
pub(super) fn start(channel: &Channel, replicas: &Arc<ReplicaManager>) {
    for voter in channel.other_voters() {
        let (redirected, replicas) = (channel.clone(), replicas.clone());
        channel.spawn(async move {
            let own = replicas.node_id();
            if let Ok(Some((leader, epoch))) = tokio::time::timeout(TIMEOUT, query(&replicas, &voter)).await
                && leader != own
                && redirected.redirect(leader, epoch)
            {
                info!(
                    "[NodeToControllerChannelManager id={own}] the controller at {}:{} reports leader {leader} in \
                     epoch {epoch}; sending requests there",
                    voter.host, voter.port
                );
            }
        });
    }
}

/// Uses a connection of its own, because the loss of one of the channel's connections ends the leader lease.
async fn query(replicas: &ReplicaManager, voter: &HostPort) -> Option<(i32, i32)> {
    let options = connections::controller(replicas.static_config());
    let security = &replicas.dynamic_config().outbound().to_controllers;
    let connection = Connection::secured(&voter.host, voter.port, &options, security).await.ok()?;
    transport::known_leader(&connection, replicas.lifecycle().cluster_id()).await
}
