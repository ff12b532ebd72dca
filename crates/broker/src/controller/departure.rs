//! The way out: controlled shutdown, and when there is nobody left who could grant it.
//!
//! A node that stops hands over what it leads, and a controller that stops hands over the quorum. Both need a majority of
//! the voters. When so many of them refuse connections that there is none, as when all nodes are told to stop together,
//! nothing can be handed over any more: the node stops after [`ALONE_LOOKS`] looks that found it so, which takes about
//! 100 ms. Voters that only do not answer are waited for.
//!
//! A broker's controlled shutdown has Apache Kafka's order. Its leaderships move. It stays listed, and keeps responding, for one
//! heartbeat interval: librdkafka drops the requests that it has queued for a broker that vanishes from Metadata, and its
//! transactions then never end, so clients need time to find the new leaders and coordinators first. Then it is fenced, and it
//! exits when no other broker lists it.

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

use super::broker_liveness::connect;
use super::life::{AGAIN, LINGER, refusal};
use super::registration::passes_by_itself;
use super::{ControllerHost, STOP_MS};
use crate::partition::ReplicaManager;

/// How long a controlled shutdown may take; the rest is left to the next start.
const LEAVE: Duration = Duration::from_secs(5);
/// The last part of that time, in which the broker asks to be fenced although other brokers have not seen the new leaders.
const INSIST: Duration = Duration::from_secs(1);
/// How long the other brokers get to drop a fenced broker from their Metadata responses.
const UNLIST: Duration = Duration::from_secs(1);
/// Between two looks for the other voters.
const LOOK: Duration = Duration::from_millis(40);
/// How long a voter may take to accept before it counts as there but silent.
const PROBE: Duration = Duration::from_millis(250);
/// How many looks in a row have to find no majority.
const ALONE_LOOKS: u32 = 3;

impl ControllerHost {
    /// Controlled shutdown: hands over what this broker leads, then is fenced. Gives up after a few seconds, when no
    /// majority of the controllers is left, and at once where `controlled.shutdown.enable` is off.
    pub(crate) fn leave_cluster(self: &Arc<Self>) {
        let held = &self.replicas;
        if !held.config().broker.controlled_shutdown || held.life().broker_epoch() < 0 {
            return;
        }
        let (leaving, id) = (self.clone(), held.node_id());
        let (done, outcome) = tokio::sync::oneshot::channel();
        let others = self.others();
        self.channel.spawn(async move {
            let handed_over = timeout(LEAVE, hand_over(&leaving));
            tokio::select! {
                over = handed_over => match over {
                    Ok(true) => _ = timeout(UNLIST, unlisted(&leaving.replicas)).await,
                    Ok(false) => {}
                    Err(_) => warn!(
                        "controlled shutdown did not end within {} s; the node stops all the same",
                        LEAVE.as_secs()
                    ),
                },
                () = others.are_gone() => {
                    info!("[BrokerLifecycleManager id={id}] no majority of the controllers is left: stopping at once");
                }
            }
            drop(leaving);
            let _ = done.send(());
        });
        // A channel that is gone asks nobody any more.
        let _ = outcome.blocking_recv();
    }

    /// Stops the quorum. A leader hands over first, as long as there is anybody to hand over to.
    pub(super) fn stop_quorum(&self) {
        // Only a leader has something to hand over.
        let hand_over_ms = if self.quorum.status().role == "Leader" { STOP_MS } else { 0 };
        let (quorum, others) = (self.quorum.clone(), self.others());
        self.channel.spawn(async move {
            others.are_gone().await;
            // The quorum's thread answers when it ends: not on this one, which others wait for.
            let _ = tokio::task::spawn_blocking(move || quorum.shutdown(0)).await;
        });
        if self.quorum.shutdown(hand_over_ms).is_err() {
            warn!("the metadata quorum had stopped before");
        }
    }

    fn others(&self) -> Others {
        Others {
            quorum: self.quorum.clone(),
            listener: self.channel.listener().to_owned(),
            own: self.channel.own_id(),
        }
    }
}

/// Sends heartbeats until the active controller lets this broker stop. Returns whether it did.
async fn hand_over(host: &ControllerHost) -> bool {
    let held = &host.replicas;
    let until = Instant::now() + LEAVE;
    let interval = Duration::from_millis(held.config().broker.heartbeat_interval_ms.max(1) as u64);
    let mut linger = Some(interval.min(LINGER));
    loop {
        let left = until.saturating_duration_since(Instant::now());
        let request = BrokerHeartbeatRequest { want_fence: left <= INSIST, ..host.heartbeat_request(true) };
        match host.channel.ask(request, left).await {
            Ok(response) => match refusal(&response) {
                None if response.should_shut_down => {
                    info!("[BrokerLifecycleManager id={}] controlled shutdown is through", held.node_id());
                    return true;
                }
                None => {
                    if let Some(linger) = linger.take() {
                        // Without another broker there is nothing for clients to find.
                        let _ =
                            timeout_at((Instant::now() + linger).min(until - INSIST), is_last(held)).await;
                    }
                }
                Some(code) if passes_by_itself(code) => {}
                Some(code) => {
                    warn!("controlled shutdown was refused: {code}");
                    return false;
                }
            },
            Err(error) => {
                warn!("controlled shutdown was not possible: {error}");
                return false;
            }
        }
        sleep(AGAIN).await;
    }
}

/// The other brokers that are neither fenced nor in controlled shutdown.
fn active_peers(held: &ReplicaManager) -> Vec<i32> {
    // The image in which the last of them leaves is withheld.
    if held.metadata().is_withheld() {
        return Vec::new();
    }
    let image = held.image();
    let active = image.brokers.values().filter(|broker| broker.id != held.node_id() && broker.is_active());
    active.map(|broker| broker.id).collect()
}

/// Ends when no other broker is active.
async fn is_last(held: &ReplicaManager) {
    let mut changes = held.image_changes();
    while !active_peers(held).is_empty() && changes.changed().await.is_ok() {}
}

/// Ends when every other broker has dropped this one from its Metadata responses, or cannot be asked.
async fn unlisted(held: &Arc<ReplicaManager>) {
    let mut checks = JoinSet::new();
    for peer in active_peers(held) {
        let held = held.clone();
        checks.spawn(async move {
            let Ok(connection) = connect(&held, peer, "broker", "shutdown").await else { return };
            let request = MetadataRequest { topics: Some(Vec::new()), ..Default::default() };
            while let Ok(response) = connection.call(&request).await
                && response.brokers.iter().any(|broker| broker.node_id == held.node_id())
                && active_peers(&held).contains(&peer)
            {
                sleep(AGAIN).await;
            }
        });
    }
    checks.join_all().await;
}

/// The other voters, as a stopping node sees them.
struct Others {
    quorum: Handle,
    listener: String,
    own: i32,
}

impl Others {
    /// Ends when so many of the voters are gone that the rest is no majority.
    async fn are_gone(self) {
        let mut alone = 0;
        while alone < ALONE_LOOKS {
            let status = self.quorum.status();
            let (addresses, majority) = self.addresses(&status);
            let refusing = refusing(addresses).await;
            let reachable = status.voters.len().saturating_sub(refusing);
            alone = if reachable < majority { alone + 1 } else { 0 };
            sleep(LOOK).await;
        }
    }

    /// Where the other voters are, and how many make a majority.
    fn addresses(&self, status: &Status) -> (Vec<HostPort>, usize) {
        let others = status.voters.iter().filter(|voter| voter.key.id != self.own);
        let addresses = others.filter_map(|voter| voter.endpoints.get(&self.listener).cloned());
        (addresses.collect(), status.voters.majority())
    }
}

/// How many of these addresses refuse a connection.
async fn refusing(addresses: Vec<HostPort>) -> usize {
    let until = Instant::now() + PROBE;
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
    async fn only_who_refuses_is_gone() {
        let there = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let gone = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let at = |socket: &tokio::net::TcpListener| {
            HostPort::new("127.0.0.1".to_owned(), socket.local_addr().unwrap().port())
        };
        let addresses = vec![at(&there), at(&gone)];
        assert_eq!(refusing(addresses.clone()).await, 0, "both listen, though nobody accepts");
        drop(gone);
        assert_eq!(refusing(addresses).await, 1);
    }
}
