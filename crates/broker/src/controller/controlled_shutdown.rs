//! Controlled shutdown of a broker, and the resignation of a stopping quorum leader.
//!
//! Both need a majority of the voters. If so many voters refuse connections that no majority remains (as when the whole
//! cluster is stopped at once), the node gives up after [`NO_MAJORITY_PROBES`] consecutive probes, about 100 ms. Voters
//! that are merely unresponsive are waited for.
//!
//! The steps follow Apache Kafka's order. First the broker's leaderships move. It then stays in Metadata responses, and
//! keeps serving, for one heartbeat interval: librdkafka drops the requests that it has queued for a broker that
//! vanishes from Metadata, and its transactions then never end, so clients need time to find the new leaders and
//! coordinators. Finally the broker is fenced, and it exits when no other broker lists it.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::messages::{BrokerHeartbeatRequest, MetadataRequest};
use ottla_quorum::{Handle, Status};
use ottla_raft::HostPort;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::{info, warn};

use super::broker_lifecycle::{FAST_HEARTBEAT_INTERVAL, LINGER, heartbeat_error};
use super::broker_liveness::connect;
use super::registration::is_transient;
use super::{ControllerHost, STOP_MS};
use crate::partition::ReplicaManager;

/// The time limit of a controlled shutdown. The broker stops after it regardless.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);
/// The final part of that limit, in which the broker requests fencing even if other brokers have not seen the new leaders.
const FORCE_FENCE_WINDOW: Duration = Duration::from_secs(1);
/// How long the other brokers get to drop a fenced broker from their Metadata responses.
const UNLIST_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval between probes of the other voters.
const PROBE_INTERVAL: Duration = Duration::from_millis(40);
/// The connect timeout of a probe. A voter that times out counts as running.
const PROBE_TIMEOUT: Duration = Duration::from_millis(250);
/// The number of consecutive probes that must find no majority.
const NO_MAJORITY_PROBES: u32 = 3;

impl ControllerHost {
    /// Performs a controlled shutdown: moves this broker's leaderships, then has it fenced. Blocks for a few
    /// seconds at most. Returns early if no majority of controllers is left or `controlled.shutdown.enable`
    /// is false.
    pub(crate) fn leave_cluster(self: &Arc<Self>) {
        let replicas = &self.replicas;
        if !replicas.config().broker.controlled_shutdown || replicas.lifecycle().broker_epoch() < 0 {
            return;
        }
        let (leaving, id) = (self.clone(), replicas.node_id());
        let (done, outcome) = tokio::sync::oneshot::channel();
        let others = self.others();
        self.channel.spawn(async move {
            let handed_over = timeout(SHUTDOWN_TIMEOUT, request_shutdown(&leaving));
            tokio::select! {
                over = handed_over => match over {
                    Ok(true) => _ = timeout(UNLIST_TIMEOUT, unlisted(&leaving.replicas)).await,
                    Ok(false) => {}
                    Err(_) => warn!(
                        "controlled shutdown did not complete within {} s; stopping anyway",
                        SHUTDOWN_TIMEOUT.as_secs()
                    ),
                },
                () = others.majority_lost() => {
                    info!("[BrokerLifecycleManager id={id}] skipping controlled shutdown: no majority of the controllers is running");
                }
            }
            drop(leaving);
            let _ = done.send(());
        });
        // An error means that the channel has already stopped.
        let _ = outcome.blocking_recv();
    }

    /// Stops the quorum. A leader first transfers leadership, unless no majority is left.
    pub(super) fn stop_quorum(&self) {
        let hand_over_ms = if self.quorum.status().role == "Leader" { STOP_MS } else { 0 };
        let (quorum, others) = (self.quorum.clone(), self.others());
        self.channel.spawn(async move {
            others.majority_lost().await;
            // `shutdown` blocks until the quorum thread exits, so keep it off the channel's thread.
            let _ = tokio::task::spawn_blocking(move || quorum.shutdown(0)).await;
        });
        if self.quorum.shutdown(hand_over_ms).is_err() {
            warn!("failed to shut down the metadata quorum: it had already stopped");
        }
    }

    fn others(&self) -> OtherVoters {
        OtherVoters {
            quorum: self.quorum.clone(),
            listener: self.channel.listener().to_owned(),
            own: self.channel.own_id(),
        }
    }
}

/// Sends heartbeats until the active controller lets this broker stop. Returns whether it did.
async fn request_shutdown(host: &ControllerHost) -> bool {
    let replicas = &host.replicas;
    let until = Instant::now() + SHUTDOWN_TIMEOUT;
    let interval = Duration::from_millis(replicas.config().broker.heartbeat_interval_ms.max(1) as u64);
    let mut linger = Some(interval.min(LINGER));
    loop {
        let left = until.saturating_duration_since(Instant::now());
        let request =
            BrokerHeartbeatRequest { want_fence: left <= FORCE_FENCE_WINDOW, ..host.heartbeat_request(true) };
        match host.channel.request(request, left).await {
            Ok(response) => match heartbeat_error(&response) {
                None if response.should_shut_down => {
                    info!("[BrokerLifecycleManager id={}] controlled shutdown completed", replicas.node_id());
                    return true;
                }
                None => {
                    if let Some(linger) = linger.take() {
                        // Without another broker there is nothing for clients to find.
                        let _ = timeout_at(
                            (Instant::now() + linger).min(until - FORCE_FENCE_WINDOW),
                            is_last(replicas),
                        )
                        .await;
                    }
                }
                Some(code) if is_transient(code) => {}
                Some(code) => {
                    warn!("the controller rejected the controlled shutdown: {code}");
                    return false;
                }
            },
            Err(error) => {
                warn!("controlled shutdown failed: {error}");
                return false;
            }
        }
        sleep(FAST_HEARTBEAT_INTERVAL).await;
    }
}

/// The other brokers that are neither fenced nor in controlled shutdown.
fn active_peers(replicas: &ReplicaManager) -> Vec<i32> {
    // The image in which the last of them leaves is withheld.
    if replicas.metadata().is_withheld() {
        return Vec::new();
    }
    let image = replicas.image();
    let active =
        image.brokers.values().filter(|broker| broker.id != replicas.node_id() && broker.is_active());
    active.map(|broker| broker.id).collect()
}

/// Completes when no other broker is active.
async fn is_last(replicas: &ReplicaManager) {
    let mut changes = replicas.image_changes();
    while !active_peers(replicas).is_empty() && changes.changed().await.is_ok() {}
}

/// Completes when every other broker has dropped this one from its Metadata responses or is unreachable.
async fn unlisted(replicas: &Arc<ReplicaManager>) {
    let mut checks = JoinSet::new();
    for peer in active_peers(replicas) {
        let replicas = replicas.clone();
        checks.spawn(async move {
            let Ok(connection) = connect(&replicas, peer, "broker", "shutdown").await else { return };
            let request = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
            while let Ok(response) = connection.call(&request).await
                && response.brokers.iter().any(|broker| broker.node_id == replicas.node_id())
                && active_peers(&replicas).contains(&peer)
            {
                sleep(FAST_HEARTBEAT_INTERVAL).await;
            }
        });
    }
    checks.join_all().await;
}

/// Probes the other voters during shutdown.
struct OtherVoters {
    quorum: Handle,
    listener: String,
    own: i32,
}

impl OtherVoters {
    /// Completes when the voters that are still running no longer form a majority.
    async fn majority_lost(self) {
        let mut alone = 0;
        while alone < NO_MAJORITY_PROBES {
            let status = self.quorum.status();
            let (addresses, majority) = self.addresses(&status);
            let refusing = refusing(addresses).await;
            let reachable = status.voters.len().saturating_sub(refusing);
            alone = if reachable < majority { alone + 1 } else { 0 };
            sleep(PROBE_INTERVAL).await;
        }
    }

    /// Returns the other voters' addresses and the size of a majority.
    fn addresses(&self, status: &Status) -> (Vec<HostPort>, usize) {
        let others = status.voters.iter().filter(|voter| voter.key.id != self.own);
        let addresses = others.filter_map(|voter| voter.endpoints.get(&self.listener).cloned());
        (addresses.collect(), status.voters.majority())
    }
}

/// Counts the addresses that refuse a connection.
async fn refusing(addresses: Vec<HostPort>) -> usize {
    let until = Instant::now() + PROBE_TIMEOUT;
    let mut probes = JoinSet::new();
    for at in addresses {
        probes.spawn(async move {
            let tried = timeout_at(until, TcpStream::connect((at.host.as_str(), at.port))).await;
            matches!(tried, Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused)
        });
    }
    probes.join_all().await.into_iter().filter(|refused| *refused).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn voter_counts_as_down_only_if_it_refuses_connections() {
        let there = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let gone = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let at = |socket: &tokio::net::TcpListener| {
            HostPort::new("127.0.0.1".to_owned(), socket.local_addr().unwrap().port())
        };
        let addresses = vec![at(&there), at(&gone)];
        assert_eq!(refusing(addresses.clone()).await, 0, "both listen, although neither accepts");
        drop(gone);
        assert_eq!(refusing(addresses).await, 1);
    }
}
