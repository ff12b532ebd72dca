//! The console's Kafka client. It connects on first use and is closed when idle.

use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use ottla_client::{Cluster, ClusterError, Properties};
use ottla_protocol::ErrorCode;
use tokio::sync::{Mutex, Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep};

use crate::api::Problem;
use crate::observed::{Door, Observed, State};

/// The timeout of a Kafka request, in milliseconds. It is shorter than the HTTP request timeout.
const PATIENCE_MS: &str = "5000";
/// The idle time after which a client is closed.
const IDLE: Duration = Duration::from_secs(60);
/// The maximum number of concurrent record browser requests.
const READERS: usize = 2;

/// The error when no listener accepts passwords, as on an mTLS-only node.
pub(crate) const NO_LOGIN: &str = "no listener of this node accepts passwords, and the console cannot authenticate with a client certificate: send a token as `Authorization: Bearer` if a listener uses OAUTHBEARER, or use the command-line tools with --command-config. ottla.ops.open sets what is available without a login";

/// Permits to browse records, shared by all users.
#[derive(Clone)]
pub(crate) struct Readers(Arc<Semaphore>);

impl Default for Readers {
    fn default() -> Readers {
        Readers(Arc::new(Semaphore::new(READERS)))
    }
}

impl Readers {
    pub(crate) async fn leave(&self) -> Option<SemaphorePermit<'_>> {
        self.0.acquire().await.ok()
    }
}

/// A user's newly authenticated client, with the settings needed to reconnect.
pub(crate) struct Entered {
    pub(crate) cluster: Cluster,
    pub(crate) address: String,
    pub(crate) is_controller: bool,
    pub(crate) properties: Properties,
}

/// A console user's credentials.
#[cfg_attr(test, derive(Debug, PartialEq))]
pub(crate) enum Proof {
    Password { user: String, password: String },
    Token(String),
}

/// Builds the client configuration that authenticates with these credentials.
pub(crate) fn login(door: &Door, proof: &Proof) -> Properties {
    let mut properties = match proof {
        Proof::Password { user, password } => properties().with_login(door.mechanism, user, password),
        Proof::Token(token) => properties().with_token(token),
    };
    for (key, value) in &door.settings {
        properties.set(key, value);
    }
    properties
}

/// Connects a new client through a broker or controller listener.
pub(crate) async fn connect(
    address: &str,
    is_controller: bool,
    properties: &Properties,
) -> Result<Cluster, ClusterError> {
    match is_controller {
        true => Cluster::connect_controllers(address, properties).await,
        false => Cluster::connect(address, properties).await,
    }
}

/// A lazily connected Kafka client.
pub(crate) struct Reach {
    node: Arc<dyn Observed>,
    /// The address, controller flag and settings of a logged-in user. `None` for the anonymous client.
    own: Option<(String, bool, Properties)>,
    held: Arc<Mutex<Option<Held>>>,
    pub(crate) readers: Readers,
}

struct Held {
    cluster: Cluster,
    used: Instant,
}

impl Reach {
    /// Creates the anonymous client, which is shared when authentication is disabled.
    pub(crate) fn new(node: Arc<dyn Observed>, readers: Readers) -> Reach {
        Reach { node, own: None, held: Arc::default(), readers }
    }

    /// Creates the client of a logged-in user.
    pub(crate) fn of(node: Arc<dyn Observed>, readers: Readers, entered: Entered) -> Reach {
        let Entered { cluster, address, is_controller, properties } = entered;
        let held = Arc::new(Mutex::new(Some(Held { cluster, used: Instant::now() })));
        tokio::spawn(close_unused(held.clone()));
        Reach { node, own: Some((address, is_controller, properties)), held, readers }
    }

    /// Returns the client, connecting through this node's listener if necessary.
    pub(crate) async fn cluster(&self) -> Result<Cluster, Problem> {
        let standing = self.node.standing();
        let (address, is_controller, properties) = match &self.own {
            Some(own) if standing.state == State::Running => own.clone(),
            _ => {
                let way_in =
                    self.node.way_in().filter(|_| standing.state == State::Running && self.own.is_none());
                let Some(way_in) = way_in else {
                    let why = match standing.state {
                        State::Running => NO_LOGIN,
                        _ => standing
                            .obstacles
                            .first()
                            .map_or("this node is not serving requests", String::as_str),
                    };
                    return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, why));
                };
                (way_in.address.to_string(), way_in.is_controller, properties())
            }
        };
        let mut held = self.held.lock().await;
        if let Some(held) = &mut *held {
            held.used = Instant::now();
            return Ok(held.cluster.clone());
        }
        let cluster = connect(&address, is_controller, &properties).await?;
        *held = Some(Held { cluster: cluster.clone(), used: Instant::now() });
        tokio::spawn(close_unused(self.held.clone()));
        Ok(cluster)
    }

    /// Verifies the credentials again on a new, temporary connection. Does nothing for the anonymous client.
    pub(crate) async fn log_in_anew(&self) -> Result<(), ClusterError> {
        if let Some((address, is_controller, properties)) = &self.own {
            connect(address, *is_controller, properties).await?.close();
        }
        Ok(())
    }

    /// Discards the client, so that the next request reconnects.
    pub(crate) async fn forget(&self) {
        // Other requests may still be using it. Its connections close when the last one finishes.
        *self.held.lock().await = None;
    }

    /// Like [`Reach::cluster`], but fails on a controller-only node.
    pub(crate) async fn brokers(&self) -> Result<Cluster, Problem> {
        let cluster = self.cluster().await?;
        if cluster.of_controllers() {
            let why =
                "this node is only a controller: use a broker's console to see topics, records and groups";
            return Err(Problem::new(StatusCode::NOT_IMPLEMENTED, why));
        }
        Ok(cluster)
    }
}

/// Returns the base configuration of all the console's clients.
pub(crate) fn properties() -> Properties {
    Properties::new()
        .with("client.id", "ottla-console")
        .with("default.api.timeout.ms", PATIENCE_MS)
        .with("request.timeout.ms", PATIENCE_MS)
        // Bound the memory used by the record browser.
        .with("fetch.max.bytes", "1048576")
        .with("max.partition.fetch.bytes", "262144")
        .with("enable.auto.commit", "false")
        .with("auto.offset.reset", "earliest")
}

async fn close_unused(held: Arc<Mutex<Option<Held>>>) {
    loop {
        sleep(IDLE / 2).await;
        let mut held = held.lock().await;
        match &*held {
            Some(kept) if kept.used.elapsed() < IDLE => {}
            Some(kept) => {
                kept.cluster.close();
                *held = None;
                return;
            }
            None => return,
        }
    }
}

impl From<ClusterError> for Problem {
    fn from(error: ClusterError) -> Problem {
        let is_denied = matches!(
            error.code(),
            Some(
                ErrorCode::TopicAuthorizationFailed
                    | ErrorCode::GroupAuthorizationFailed
                    | ErrorCode::ClusterAuthorizationFailed
                    | ErrorCode::TransactionalIdAuthorizationFailed
                    | ErrorCode::DelegationTokenAuthorizationFailed
            )
        );
        let status = if is_denied { StatusCode::FORBIDDEN } else { StatusCode::BAD_GATEWAY };
        Problem::new(status, error.to_string())
    }
}
