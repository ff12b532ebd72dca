//! Controlled shutdown of a broker, and the resignation of a stopping quorum leader.
//!
//! Both need a majority of the voters. If so many voters refuse connections that no majority remains (as when the whole
//! cluster is stopped at once), the node gives up after [`NO_MAJORITY_PROBES`] consecutive probes, about 100 ms. Voters
//! that are merely unresponsive are waited for. The probes begin after the wait for the followers, which needs no controller.
//!
//! The steps of the controlled shutdown are in [`ottla_controller::BrokerLifecycle`]. Afterwards the broker exits as soon as
//! no other broker lists it, and its followers have [caught up](catch_up).

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use ottla_controller::LifecycleEnd;
use ottla_protocol::messages::MetadataRequest;
use ottla_quorum::{Handle, Status};
use ottla_raft::HostPort;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::{info, warn};

use super::broker_liveness::connect;
use super::heartbeats::active_peers;
use super::{ControllerHost, STOP_MS, catch_up};
use crate::partition::ReplicaManager;

/// The interval at which the other brokers are asked whether they still list this one.
const UNLIST_INTERVAL: Duration = Duration::from_millis(10);
/// Longer than a controlled shutdown can take.
const MAX_WAIT: Duration = Duration::from_secs(20);
/// How long the other brokers get to drop a fenced broker from their Metadata responses.
const UNLIST_TIMEOUT: Duration = Duration::from_secs(1);
/// The longest wait for the leaders' records, beyond `replica.fetch.wait.max.ms`. A silent leader must not delay the shutdown.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval between probes of the other voters.
const PROBE_INTERVAL: Duration = Duration::from_millis(40);
/// The connect timeout of a probe. A voter that times out counts as running.
const PROBE_TIMEOUT: Duration = Duration::from_millis(250);
/// The number of consecutive probes that must find no majority.
const NO_MAJORITY_PROBES: u32 = 3;

impl ControllerHost {
    /// Performs a controlled shutdown: moves this broker's leaderships, then has it fenced. Blocks for about 8
    /// seconds at most. If no majority of controllers is left, it only waits for replication. Does nothing if
    /// `controlled.shutdown.enable` is false.
    pub(crate) fn leave_cluster(self: &Arc<Self>) {
        let replicas = &self.replicas;
        if !replicas.config().broker.controlled_shutdown || replicas.lifecycle().broker_epoch() < 0 {
            return;
        }
        let (leaving, id) = (self.clone(), replicas.node_id());
        let fetch_wait_ms = replicas.config().replication.fetch_wait_max_ms.unsigned_abs();
        let catch_up_timeout = CATCH_UP_TIMEOUT + Duration::from_millis(fetch_wait_ms.into());
        // Tokio's channels would panic if a test stops the node from an async function.
        let (done, outcome) = std::sync::mpsc::channel();
        let others = self.others();
        let mut progress = self.heartbeats.progress();
        self.heartbeats.begin_shutdown();
        self.channel.spawn(async move {
            let mut following = progress.clone();
            let majority_lost = async {
                _ = following.wait_for(|progress| !progress.waits_for_followers).await;
                others.majority_lost().await;
            };
            let is_fenced = async {
                let ended = progress.wait_for(|progress| progress.end.is_some()).await;
                ended.is_ok_and(|progress| progress.end == Some(LifecycleEnd::ShutDown))
            };
            tokio::select! {
                // The limit applies only if the heartbeat task has panicked.
                is_fenced = timeout(MAX_WAIT, is_fenced) => if is_fenced == Ok(true) {
                    _ = timeout(UNLIST_TIMEOUT, unlisted(&leaving.replicas)).await;
                },
                () = majority_lost => {
                    info!("[BrokerLifecycleManager id={id}] skipping controlled shutdown: no majority of the controllers is running");
                }
            }
            if timeout(catch_up_timeout, catch_up::with_leaders(&leaving.replicas)).await.is_err() {
                warn!("[BrokerLifecycleManager id={id}] failed to catch up with the partition leaders in time; records that were acknowledged with acks=1 may be lost if this broker restarts without them");
            }
            drop(leaving);
            let _ = done.send(());
        });
        // An error means that the channel has already stopped.
        let _ = outcome.recv();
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
                sleep(UNLIST_INTERVAL).await;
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
