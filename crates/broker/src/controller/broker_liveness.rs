//! Looks out for brokers that died. Every controller keeps one connection to each unfenced broker, on the listener that
//! brokers use among themselves. A broker counts as dead when all that the end of a process causes is seen: that connection
//! was closed in order (a firewall or a NAT resets it instead), the listener refuses another, and the connection that carried
//! the broker's heartbeats is closed too (a proxy that fails in front of the listener leaves it open). The
//! active controller then has others lead at once instead of after `broker.session.timeout.ms`. Clients go on seeing the broker
//! until then, as with Kafka: some forget what they had asked of a broker that vanishes.
//!
//! A broker that is killed and started again at once may answer before it is missed. So its session is doubted as soon as
//! the connection breaks, and its next life, which holds the same directories, is let in at once.
//!
//! This is a decision about liveness only: a broker that lives all the same comes back with its next heartbeat. A
//! broker that this controller never reached is left to its session: its address may be for others than controllers. So
//! are silent hosts. Standby controllers look out as well, so that the next active one knows whom it has seen alive.
//! `ottla.early.fencing.enable=false` turns it off.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_client::{CloseReason, ConnectError, Connection, Options};
use ottla_metadata::{Decision, Image};
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::sleep;
use tracing::{debug, info};

use super::ControllerHost;
use crate::partition::ReplicaManager;

/// Between a connection that broke and the next one, and between two that are refused.
const PAUSE: Duration = Duration::from_millis(20);
/// How many connections in a row have to be refused.
const REFUSALS: u32 = 2;
/// Between two that are refused by a broker whose loss the active controller knows.
const KNOWN_PAUSE: Duration = Duration::from_millis(500);
/// Before a broker is tried again that this controller cannot reach for other reasons.
const LATER: Duration = Duration::from_secs(5);
/// Time for a connection.
const CONNECT: Duration = Duration::from_secs(2);
/// Time for the decision.
const TIMEOUT_MS: i32 = 1_000;

/// For each broker, a token that lives as long as the connection that carried its latest heartbeat.
#[derive(Default)]
pub(super) struct HeartbeatConnections(Mutex<HashMap<i32, Weak<()>>>);

impl HeartbeatConnections {
    fn is_open(&self, id: i32) -> bool {
        self.0.lock().get(&id).is_some_and(|token| token.strong_count() > 0)
    }
}

/// A broker that is looked out for.
struct Watched {
    epoch: i64,
    task: JoinHandle<()>,
}

impl Drop for Watched {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Looks out until the node stops.
pub(crate) async fn run(controller: Arc<ControllerHost>) {
    let held = &controller.replicas;
    let config = held.config();
    if !config.roles.controller || !config.quorum.early_fencing {
        return;
    }
    let mut changes = held.image_changes();
    let mut watched: HashMap<i32, Watched> = HashMap::new();
    loop {
        changes.mark_unchanged();
        let image = held.image();
        watched.retain(|id, watched| is_up(&image, *id, watched.epoch));
        for (id, broker) in image.brokers.iter() {
            if !broker.fenced && *id != held.node_id() && !watched.contains_key(id) {
                let task = tokio::spawn(watch(controller.clone(), *id, broker.epoch));
                watched.insert(*id, Watched { epoch: broker.epoch, task });
            }
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}

fn is_up(image: &Image, id: i32, epoch: i64) -> bool {
    image.broker(id).is_some_and(|broker| broker.epoch == epoch && !broker.fenced)
}

/// Watches one life of a broker.
async fn watch(controller: Arc<ControllerHost>, id: i32, epoch: i64) {
    let mut was_closed_in_order = false;
    let mut refusals = 0_u32;
    loop {
        match connect(&controller.replicas, id, "controller", "liveness").await {
            Ok(connection) => {
                let reason = connection.closed().await;
                (was_closed_in_order, refusals) = (matches!(reason, CloseReason::Ended), 0);
                debug!("the connection to broker {id} ended: {reason}");
                // Perhaps it is there again before anybody finds that it was away.
                controller.doubt_broker(id, epoch);
                sleep(PAUSE).await;
            }
            Err(Some(ConnectError::Refused { at })) if was_closed_in_order => {
                refusals = refusals.saturating_add(1);
                let is_dead = refusals >= REFUSALS && !controller.heartbeat_connections.is_open(id);
                if is_dead && controller.fence_lost_broker(id, epoch).await {
                    info!(
                        "[QuorumController id={}] broker {id} is taken out early: its connection broke, and {at} refuses another",
                        controller.replicas.node_id()
                    );
                }
                sleep(if controller.replicas.image().is_active(id) { PAUSE } else { KNOWN_PAUSE }).await;
            }
            Err(_) => sleep(LATER).await,
        }
    }
}

/// Connects to the inter-broker listener of broker `id`. `role` and `purpose` make up the client id.
pub(super) async fn connect(
    held: &ReplicaManager,
    id: i32,
    role: &str,
    purpose: &str,
) -> Result<Connection, Option<ConnectError>> {
    let config = held.config();
    let image = held.image();
    let endpoint = image
        .broker(id)
        .and_then(|broker| broker.endpoint(&config.listeners.inter_broker_name))
        .ok_or(None)?;
    let options = Options {
        client_id: format!("{role}-{}-{purpose}", held.node_id()),
        connect_timeout: CONNECT,
        ..Options::default()
    };
    let security = &held.dynamic_config().ways().to_brokers;
    Connection::secured(&endpoint.host, endpoint.port, &options, security).await.map_err(Some)
}

impl ControllerHost {
    /// Notes that a heartbeat of broker `id` came on the connection that owns `token`.
    pub(crate) fn note_heartbeat_connection(&self, id: i32, token: &Arc<()>) {
        let mut tokens = self.heartbeat_connections.0.lock();
        // Any id can be sent, so each connection counts for one broker only.
        tokens.retain(|_, other| other.strong_count() > 0 && other.as_ptr() != Arc::as_ptr(token));
        tokens.insert(id, Arc::downgrade(token));
    }

    /// Tells this node's controller that a life of a broker may have ended.
    fn doubt_broker(&self, id: i32, epoch: i64) {
        let doubt = move |turn: &mut super::Turn<'_>| {
            turn.controller.doubt(id, epoch);
            Decision::read(())
        };
        self.submit(doubt, |_| {});
    }

    /// Has this node's controller take out a broker that is gone, in the life that has this epoch. False where this node
    /// is not the active controller, or that has been done.
    async fn fence_lost_broker(&self, id: i32, epoch: i64) -> bool {
        let fenced = self.committed(TIMEOUT_MS, move |turn| turn.controller.fence_lost_broker(id, epoch));
        fenced.await.is_ok_and(|(fenced, _)| fenced)
    }
}
