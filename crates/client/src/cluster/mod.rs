//! The client's view of a cluster: bootstrap, node metadata, request routing and retries.

mod attempts;
mod bootstrap;
mod error;
mod error_codes;
mod log_dirs;
mod offsets;
mod route;
mod topics;
mod view;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use foldhash::HashMap;
use parking_lot::{Mutex, RwLock};
use uuid::Uuid;

pub use error::{ClusterError, UNASSIGNED};
pub use error_codes::ErrorCodes;
pub use offsets::{Isolation, OffsetAndTimestamp, OffsetSpec};

use crate::properties::{Properties, PropertiesError};
use crate::tasks::Boxed;
use crate::{Backoff, ConnectError, Connection, Options, Peers, Security};
use view::View;

/// A topic partition. It is displayed as in Kafka: `topic-0`.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TopicPartition {
    /// The topic's name; clones share it.
    pub topic: Arc<str>,
    /// The partition's number.
    pub partition: i32,
}

impl TopicPartition {
    /// Creates a topic partition.
    pub fn new(topic: impl Into<Arc<str>>, partition: i32) -> TopicPartition {
        TopicPartition { topic: topic.into(), partition }
    }
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

impl fmt::Debug for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A node of the cluster, at the address that it advertises.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    /// The node id.
    pub id: i32,
    /// The advertised host.
    pub host: String,
    /// The advertised port.
    pub port: u16,
    /// The node's `broker.rack`, if set.
    pub rack: Option<String>,
    /// Whether the node is registered but fenced by the controller.
    pub fenced: bool,
}

/// The coordinator type: the key type of FindCoordinator.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(i8)]
pub enum CoordinatorKind {
    /// A group; the key is its id.
    Group = 0,
    /// Transactions; the key is the transactional id.
    Transaction = 1,
    /// Share-group state; the key is `group:topicId:partition`.
    Share = 2,
}

/// A handle to a Kafka cluster that routes and retries requests, like the core of Kafka's `AdminClient`.
///
/// Create one with [`Cluster::connect`] inside a Tokio runtime that has I/O and timers enabled. Clones are
/// cheap, may be used concurrently, and share connections and metadata. Connections are opened on demand and
/// closed when the last clone is dropped.
///
/// [`any`](Cluster::any), [`controller`](Cluster::controller), [`node`](Cluster::node) and
/// [`coordinator`](Cluster::coordinator) retry after disconnects, request timeouts and errors such as
/// `NOT_CONTROLLER` or `NOT_COORDINATOR` until `default.api.timeout.ms` has passed, so a request may be
/// executed more than once. They give up after about five seconds if the target cannot be connected to.
/// **`Ok` only means that a response arrived**: the caller must check its error codes. Dropping a future
/// stops the retries, but a request that was already sent may still be executed.
#[derive(Clone)]
pub struct Cluster(Arc<Inner>);

struct Inner {
    properties: Properties,
    settings: Settings,
    controllers: bool,
    peers: Peers,
    bootstrap: Vec<crate::Peer>,
    failures: Vec<bootstrap::Failure>,
    /// The bootstrap connection and its address. It is used for requests that any node can serve.
    first: Mutex<Option<(String, Connection)>>,
    view: RwLock<View>,
    coordinators: Mutex<HashMap<(CoordinatorKind, String), i32>>,
    turn: AtomicUsize,
    /// The API key and the error of the last failed attempt, until a request of that API succeeds.
    retried: Mutex<Option<(i16, ClusterError)>>,
}

/// The settings that every call needs.
pub(super) struct Settings {
    pub(super) options: Options,
    pub(super) security: Security,
    pub(super) call_timeout: Duration,
    pub(super) retry: Backoff,
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cluster").field("id", &self.cluster_id()).field("nodes", &self.nodes()).finish()
    }
}

impl Cluster {
    /// Connects to a cluster through its brokers and fetches the node list. `bootstrap` is
    /// `host:port,host:port`; the addresses are tried concurrently.
    ///
    /// # Errors
    /// [`ClusterError::Bootstrap`] lists each address with its cause. It is returned within five seconds if
    /// all addresses refuse connections or do not resolve. Also fails for an invalid configuration or a
    /// controller listener.
    pub async fn connect(bootstrap: &str, properties: &Properties) -> Result<Cluster, ClusterError> {
        Cluster::enter(bootstrap, properties, None, false).await
    }

    /// Like [`Cluster::connect`], with TLS and SASL settings that are loaded already. Those in `properties` are not used.
    ///
    /// # Errors
    /// As [`Cluster::connect`].
    pub async fn connect_secured(
        bootstrap: &str,
        properties: &Properties,
        security: Security,
    ) -> Result<Cluster, ClusterError> {
        Cluster::enter(bootstrap, properties, Some(security), false).await
    }

    /// Connects to a cluster through its controllers (`--bootstrap-controller`, KIP-919).
    ///
    /// # Errors
    /// As [`Cluster::connect`].
    pub async fn connect_controllers(
        bootstrap: &str,
        properties: &Properties,
    ) -> Result<Cluster, ClusterError> {
        Cluster::enter(bootstrap, properties, None, true).await
    }

    fn enter<'a>(
        list: &'a str,
        properties: &'a Properties,
        security: Option<Security>,
        controllers: bool,
    ) -> Boxed<'a, Result<Cluster, ClusterError>> {
        Box::pin(async move {
            let key = if controllers { "bootstrap.controllers" } else { "bootstrap.servers" };
            let bootstrap = bootstrap::parse(list, key)?;
            let settings = Settings::new(properties, security)?;
            let found = bootstrap::first(&bootstrap, &settings).await?;
            bootstrap::check_listener_type(&found, controllers)?;
            let backoff = Backoff {
                first: properties.millis("reconnect.backoff.ms")?,
                most: properties.millis("reconnect.backoff.max.ms")?,
            };
            let ways = (settings.options.clone(), settings.security.clone());
            let peers = Peers::secured(ways, backoff, random, |peer, event| {
                let (id, host, port) = (peer.id, &peer.host, peer.port);
                match event {
                    crate::PeerEvent::Connected => tracing::debug!("connected to node {id} ({host}:{port})"),
                    crate::PeerEvent::Broken(reason) => {
                        tracing::debug!("lost the connection to node {id} ({host}:{port}): {reason}");
                    }
                    crate::PeerEvent::Failed(error) => {
                        tracing::debug!("failed to connect to node {id}: {error}")
                    }
                }
            });
            let cluster = Cluster(Arc::new(Inner {
                properties: properties.clone(),
                settings,
                controllers,
                peers,
                bootstrap,
                failures: found.failures,
                first: Mutex::new(Some((found.at, found.connection))),
                view: RwLock::default(),
                coordinators: Mutex::default(),
                retried: Mutex::default(),
                turn: AtomicUsize::new(random().into()),
            }));
            cluster.refresh().await?;
            Ok(cluster)
        })
    }

    /// Returns the bootstrap servers that failed although another one responded: the node id (-1 for the
    /// first in the list, -2 for the next, as in Kafka's clients), the configured address and the cause.
    pub fn bootstrap_failures(&self) -> Vec<(i32, String, ConnectError)> {
        self.0.failures.clone()
    }

    /// Returns the error because of which requests are being retried, such as `COORDINATOR_NOT_AVAILABLE`. A caller that
    /// stops waiting can report it as the cause.
    pub fn retried_error(&self) -> Option<ClusterError> {
        self.0.retried.lock().as_ref().map(|(_, error)| error.clone())
    }

    /// Notes the outcome of an attempt for [`Cluster::retried_error`].
    fn note_attempt(&self, api: i16, error: Option<&ClusterError>) {
        let mut retried = self.0.retried.lock();
        match error {
            Some(error) => *retried = Some((api, error.clone())),
            None => drop(retried.take_if(|(failed, _)| *failed == api)),
        }
    }

    /// Returns the client configuration.
    pub fn properties(&self) -> &Properties {
        &self.0.properties
    }

    /// Returns whether this handle was bootstrapped from controllers, which serve fewer APIs than brokers.
    pub fn of_controllers(&self) -> bool {
        self.0.controllers
    }

    /// Returns the cluster id.
    pub fn cluster_id(&self) -> String {
        self.0.view.read().cluster_id.clone()
    }

    /// Returns the cached controller id, or -1 if there is none. Brokers report an arbitrary broker here,
    /// which forwards requests to the active controller.
    pub fn controller_id(&self) -> i32 {
        self.0.view.read().controller_id
    }

    /// Returns the cached nodes, sorted by id. [`Cluster::refresh`] updates them.
    pub fn nodes(&self) -> Vec<Node> {
        self.0.view.read().nodes.clone()
    }

    /// Closes the connections of all clones. A later call reconnects.
    pub fn close(&self) {
        if let Some((_, connection)) = self.0.first.lock().take() {
            connection.close();
        }
        self.0.peers.retain(|_| false);
    }

    /// Returns the exponential backoff, starting at `retry.backoff.ms`, after `failures` failed attempts.
    pub(crate) fn pause(&self, failures: u32) -> Duration {
        self.0.settings.retry.pause(failures, random())
    }
}

impl Settings {
    fn new(properties: &Properties, security: Option<Security>) -> Result<Settings, PropertiesError> {
        let options = Options {
            client_id: properties.optional("client.id").unwrap_or("ottla").to_owned(),
            connect_timeout: properties.millis("socket.connection.setup.timeout.ms")?,
            connect_timeout_most: properties.millis("socket.connection.setup.timeout.max.ms")?,
            request_timeout: properties.millis_of_int("request.timeout.ms")?,
            receive_buffer_bytes: receive_buffer(properties)?,
            max_frame_bytes: max_frame_bytes(properties),
        };
        Ok(Settings {
            options,
            security: security.map_or_else(|| properties.security(), Ok)?,
            call_timeout: properties.millis_of_int("default.api.timeout.ms")?,
            retry: Backoff {
                first: properties.millis("retry.backoff.ms")?,
                most: properties.millis("retry.backoff.max.ms")?,
            },
        })
    }
}

/// Returns the default limit, unless the properties allow larger requests or responses. Producers and consumers validate them.
fn max_frame_bytes(properties: &Properties) -> usize {
    /// For the fields around the records.
    const OVERHEAD_BYTES: usize = 16 << 20;
    let keys = ["max.request.size", "fetch.max.bytes", "max.partition.fetch.bytes"];
    let sizes = keys.into_iter().filter_map(|key| usize::try_from(properties.int(key).ok()?).ok());
    sizes.map(|size| size + OVERHEAD_BYTES).fold(Options::default().max_frame_bytes, usize::max)
}

/// Returns `receive.buffer.bytes` only if it is set explicitly. Kafka's default would disable the kernel's
/// buffer autotuning.
fn receive_buffer(properties: &Properties) -> Result<Option<u32>, PropertiesError> {
    const KEY: &str = "receive.buffer.bytes";
    let bytes = properties.int(KEY)?;
    Ok(properties.optional(KEY).and(u32::try_from(bytes).ok()))
}

/// Returns a random byte, for jitter and for the first choice of a node.
pub(crate) fn random() -> u8 {
    Uuid::new_v4().as_bytes()[0]
}
