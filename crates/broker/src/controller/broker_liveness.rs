//! Early fencing: detects a crashed broker without waiting for `broker.session.timeout.ms`.
//!
//! Every controller keeps one connection to each unfenced broker's inter-broker listener, and [`BrokerWatch`] decides from its
//! fate whether the broker is dead. The broker returns the address that it sees the connection come from. If that is not the
//! controller's own, or the broker is Apache Kafka and returns none, there may be a proxy, whose exit proves nothing.
//!
//! All of that can also happen to a running broker, if only its path to the controllers fails. The active controller therefore
//! queries the other brokers first, and waits while one of them has an open replication connection with it.
//!
//! The active controller then moves the broker's leaderships immediately. As in Kafka, the broker stays in Metadata
//! responses until its session expires, because some clients drop the requests that they have queued for a broker that
//! disappears.
//!
//! A broker that is killed and restarted quickly may accept connections again before it is found dead. Its session is
//! therefore marked as suspect as soon as the connection breaks, so that a new incarnation with the same log
//! directories can register immediately.
//!
//! [`super::silent_brokers`] covers hosts that go silent, and the session timeout covers brokers that this controller has never reached (their address may not be
//! meant for controllers). Standby controllers watch too, so that the next active controller knows which brokers it has
//! reached. `ottla.early.fencing.enable=false` disables all of this.

use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_client::{CloseReason, ConnectError, Connection, Options};
use ottla_controller::BrokerWatch;
use ottla_metadata::{Decision, Image};
use ottla_protocol::messages::ApiVersionsRequest;
use parking_lot::Mutex;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{sleep, timeout};
use tracing::{debug, info};

use super::ControllerHost;
use crate::partition::ReplicaManager;

/// The client software name with which a controller asks for its address in ApiVersions.
pub(crate) const LIVENESS_SOFTWARE: &str = "ottla-liveness";
/// The client software name with which a controller requests a broker's replication peers in ApiVersions.
pub(crate) const PEERS_SOFTWARE: &str = "ottla-replication-peers";
/// How long a broker that does not respond to that request can delay a failover.
const PEERS_TIMEOUT: Duration = Duration::from_millis(300);
/// The client software name with which a local cluster asks a controller about the broker whose ID is the software version.
pub(crate) const CONTACT_SOFTWARE: &str = "ottla-liveness-contact";
/// The feature that the controller lists until it has contacted that broker.
pub(crate) const CONTACT_PENDING_FEATURE: &str = "ottla.liveness.pending";
/// The additional backoff while a broker that seems dead still replicates.
const REPLICATING_BACKOFF: Duration = Duration::from_millis(50);
/// The connect timeout.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for committing the fencing decision.
pub(super) const TIMEOUT_MS: i32 = 1_000;

/// For each broker, a token that lives as long as the connection that carried its latest heartbeat.
#[derive(Default)]
pub(super) struct HeartbeatConnections(Mutex<HashMap<i32, Weak<()>>>);

impl HeartbeatConnections {
    fn is_open(&self, id: i32) -> bool {
        self.0.lock().get(&id).is_some_and(|token| token.strong_count() > 0)
    }
}

/// The ID and epoch of each watched broker whose first connection was established and checked, or has failed.
#[derive(Default)]
pub(super) struct ContactedBrokers(Mutex<BTreeSet<(i32, i64)>>);

/// The task that watches one broker epoch.
struct Watched {
    epoch: i64,
    task: JoinHandle<()>,
}

impl Drop for Watched {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Watches every unfenced broker until the node stops.
pub(crate) async fn run(controller: Arc<ControllerHost>) {
    let replicas = &controller.replicas;
    if !is_enabled(replicas) {
        return;
    }
    let mut changes = replicas.image_changes();
    let mut watched: HashMap<i32, Watched> = HashMap::new();
    loop {
        changes.mark_unchanged();
        let image = replicas.image();
        watched.retain(|id, watched| is_up(&image, *id, watched.epoch));
        controller.contacted_brokers.0.lock().retain(|(id, epoch)| is_up(&image, *id, *epoch));
        for (id, broker) in image.brokers.iter() {
            if !broker.fenced && *id != replicas.node_id() && !watched.contains_key(id) {
                let task = tokio::spawn(watch(controller.clone(), *id, broker.epoch));
                watched.insert(*id, Watched { epoch: broker.epoch, task });
            }
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}

fn is_enabled(replicas: &ReplicaManager) -> bool {
    let config = replicas.config();
    config.roles.controller && config.quorum.early_fencing
}

fn is_up(image: &Image, id: i32, epoch: i64) -> bool {
    image.broker(id).is_some_and(|broker| broker.epoch == epoch && !broker.fenced)
}

/// Watches one broker for the duration of one broker epoch.
async fn watch(controller: Arc<ControllerHost>, id: i32, epoch: i64) {
    let (replicas, mut watch) = (&controller.replicas, BrokerWatch::default());
    let (own, mut was_direct, mut was_replicating) = (replicas.node_id(), true, false);
    let note_contact = || controller.contacted_brokers.0.lock().insert((id, epoch));
    loop {
        match connect(replicas, id, "controller", "liveness").await {
            Ok(connection) => {
                let is_direct = is_direct(&connection).await;
                if std::mem::replace(&mut was_direct, is_direct) && !is_direct && !connection.is_closed() {
                    info!(
                        "[QuorumController id={own}] early fencing is off for broker {id}: it is behind a proxy or NAT, or \
                         runs another release; if it dies, its leaderships move after broker.session.timeout.ms"
                    );
                }
                watch.connected(is_direct);
                note_contact();
                was_replicating = false;
                let reason = connection.closed().await;
                watch.closed(matches!(reason, CloseReason::Ended));
                debug!("the connection to broker {id} ended: {reason}");
                // The broker may restart before a connection is refused.
                controller.mark_broker_suspect(id, epoch);
            }
            Err(Some(ConnectError::Refused { at })) => {
                let is_dead = watch.refused(controller.heartbeat_connections.is_open(id));
                if is_dead && controller.is_active() {
                    if let Some(peer) = find_replication_peer(replicas, id).await {
                        if !std::mem::replace(&mut was_replicating, true) {
                            info!(
                                "[QuorumController id={own}] not fencing broker {id} early: {at} refuses new connections, \
                                 but its replication connection with broker {peer} is open"
                            );
                        }
                        sleep(REPLICATING_BACKOFF).await;
                    } else if controller.fence_lost_broker(id, epoch).await {
                        info!(
                            "[QuorumController id={own}] early fencing of broker {id}: its connection closed and {at} refuses new connections"
                        );
                    }
                }
            }
            Err(_) => watch.unreachable(),
        }
        note_contact();
        sleep(Duration::from_millis(watch.backoff_ms(replicas.image().is_active(id)).unsigned_abs())).await;
    }
}

/// Returns whether the broker sees the connection come from this end of it.
async fn is_direct(connection: &Connection) -> bool {
    let address = client_address_feature(connection.local_address());
    features(connection, LIVENESS_SOFTWARE).await.is_some_and(|names| names.contains(&address))
}

/// Returns the features that the broker lists for this client software.
async fn features(connection: &Connection, software: &str) -> Option<BTreeSet<String>> {
    let request = ApiVersionsRequest {
        client_software_name: software.to_owned(),
        client_software_version: "1".to_owned(),
        ..Default::default()
    };
    let response = connection.call(&request).await.ok()?;
    Some(response.supported_features.into_iter().map(|feature| feature.name).collect())
}

/// Asks each of the other active brokers for its replication peers. A task returns a broker with the features that name them, or nothing
/// if it has not responded in time.
pub(super) fn query_peers(
    replicas: &Arc<ReplicaManager>,
    except: Option<i32>,
) -> JoinSet<Option<(i32, BTreeSet<String>)>> {
    let (image, mut queries) = (replicas.image(), JoinSet::new());
    for other in image
        .brokers
        .values()
        .filter(|it| it.is_active() && Some(it.id) != except && it.id != replicas.node_id())
    {
        let (replicas, other) = (replicas.clone(), other.id);
        let query = async move {
            let connection = connect(&replicas, other, "controller", "peers").await.ok()?;
            Some((other, features(&connection, PEERS_SOFTWARE).await?))
        };
        queries.spawn(async { timeout(PEERS_TIMEOUT, query).await.ok()? });
    }
    queries
}

/// Returns a broker that has an open replication connection with broker `id`, unless `id` has no leadership left to lose.
async fn find_replication_peer(replicas: &Arc<ReplicaManager>, id: i32) -> Option<i32> {
    let (own, image) = (replicas.node_id(), replicas.image());
    if !image.is_active(id) {
        return None;
    }
    if replication_peers(replicas).contains(&id) {
        return Some(own);
    }
    let mut queries = query_peers(replicas, Some(id));
    while let Some(outcome) = queries.join_next().await {
        if let Ok(Some((peer, features))) = outcome
            && features.contains(&peer_feature(id))
        {
            return Some(peer);
        }
    }
    None
}

/// Returns the brokers with which this node has an open replication connection that was used within a session timeout.
pub(super) fn replication_peers(replicas: &ReplicaManager) -> BTreeSet<i32> {
    let (brokers, session_ms) = (replicas.brokers(), replicas.static_config().broker.session_timeout_ms);
    brokers.links.peers(brokers.now_ms() - i64::from(session_ms))
}

/// Returns the name of the feature with which a broker lists one of those.
pub(super) fn peer_feature(id: i32) -> String {
    format!("ottla.replication.peer={id}")
}

/// Returns the name of the feature with which a broker returns a controller's address.
pub(crate) fn client_address_feature(address: SocketAddr) -> String {
    format!("ottla.client.address={}", SocketAddr::new(address.ip().to_canonical(), address.port()))
}

/// Connects to the inter-broker listener of broker `id`. `role` and `purpose` make up the client id.
pub(super) async fn connect(
    replicas: &ReplicaManager,
    id: i32,
    role: &str,
    purpose: &str,
) -> Result<Connection, Option<ConnectError>> {
    let config = replicas.config();
    let image = replicas.image();
    let endpoint = image
        .broker(id)
        .and_then(|broker| broker.endpoint(&config.listeners.inter_broker_name))
        .ok_or(None)?;
    let options = Options {
        client_id: format!("{role}-{}-{purpose}", replicas.node_id()),
        connect_timeout: CONNECT_TIMEOUT,
        ..Options::default()
    };
    let security = &replicas.dynamic_config().outbound().to_brokers;
    Connection::secured(&endpoint.host, endpoint.port, &options, security).await.map_err(Some)
}

impl ControllerHost {
    /// Returns whether this controller has yet to contact broker `id`. Until then, it cannot fence that broker early.
    pub(crate) fn is_contact_pending(&self, id: i32) -> bool {
        let epoch = self.replicas.image().broker(id).map(|broker| broker.epoch);
        is_enabled(&self.replicas)
            && id != self.replicas.node_id()
            && epoch.is_none_or(|epoch| !self.contacted_brokers.0.lock().contains(&(id, epoch)))
    }

    /// Notes that a heartbeat of broker `id` came on the connection that owns `token`.
    pub(crate) fn note_heartbeat_connection(&self, id: i32, token: &Arc<()>) {
        let mut tokens = self.heartbeat_connections.0.lock();
        // Any id can be sent, so each connection counts for one broker only.
        tokens.retain(|_, other| other.strong_count() > 0 && other.as_ptr() != Arc::as_ptr(token));
        tokens.insert(id, Arc::downgrade(token));
    }

    /// Marks the session of this broker epoch as suspect in the local controller.
    fn mark_broker_suspect(&self, id: i32, epoch: i64) {
        let mark_suspect = move |cx: &mut super::ControllerContext<'_>| {
            cx.controller.mark_suspect(id, epoch);
            Decision::read(())
        };
        self.submit(mark_suspect, |_| {});
    }

    /// Fences a dead broker at `epoch`. Returns false if this node is not the active controller, the broker is back, or it
    /// was already done.
    async fn fence_lost_broker(&self, id: i32, epoch: i64) -> bool {
        // The broker may have reconnected, and renewed its lease, while the other brokers were queried.
        if self.heartbeat_connections.is_open(id) {
            return false;
        }
        let fenced = self.committed(TIMEOUT_MS, move |cx| cx.controller.fence_lost_broker(id, epoch));
        fenced.await.is_ok_and(|(fenced, _)| fenced)
    }
}
