//! The console's Kafka client. It connects on first use and is closed when idle.

use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use ottla_client::{Cluster, ClusterError, Properties};
use ottla_http::Credentials;
use ottla_protocol::ErrorCode;
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep};

use crate::api::ApiError;
use crate::observed::{LocalNode, SaslListener, State};

/// The timeout of a Kafka request, in milliseconds. It is shorter than the HTTP request timeout.
const REQUEST_TIMEOUT_MS: &str = "5000";
/// The idle time after which a client is closed.
const IDLE: Duration = Duration::from_secs(60);
/// The maximum number of concurrent fetches of the record browser.
const READERS: usize = 3;
/// Fewer than all, so that a user whom a quota throttles does not block the others.
const READERS_PER_USER: usize = 2;

/// The error when no listener accepts passwords, as on an mTLS-only node.
pub(crate) const NO_PASSWORD_LISTENER: &str = "no listener of this node accepts passwords, and the console cannot authenticate with a client certificate: send a token as `Authorization: Bearer` if a listener uses OAUTHBEARER, or use the command-line tools with --command-config. ottla.ops.open sets what is available without a login";

/// Permits to browse records, shared by all users.
#[derive(Clone)]
pub(crate) struct ReaderPermits {
    all: Arc<Semaphore>,
    own: Arc<Semaphore>,
}

impl Default for ReaderPermits {
    fn default() -> ReaderPermits {
        ReaderPermits::sharing(Arc::new(Semaphore::new(READERS)))
    }
}

impl ReaderPermits {
    fn sharing(all: Arc<Semaphore>) -> ReaderPermits {
        ReaderPermits { all, own: Arc::new(Semaphore::new(READERS_PER_USER)) }
    }

    pub(crate) async fn acquire(&self) -> Option<[OwnedSemaphorePermit; 2]> {
        let own = self.own.clone().acquire_owned().await.ok()?;
        Some([own, self.all.clone().acquire_owned().await.ok()?])
    }
}

/// A user's newly authenticated client, with the settings needed to reconnect.
pub(crate) struct AuthenticatedClient {
    pub(crate) cluster: Cluster,
    pub(crate) address: String,
    pub(crate) is_controller: bool,
    pub(crate) properties: Properties,
}

/// Builds the client configuration that authenticates with these credentials.
pub(crate) fn login(listener: &SaslListener, credentials: &Credentials) -> Properties {
    let mut properties = match credentials {
        Credentials::Password { user, password } => {
            properties().with_login(listener.mechanism, user, password)
        }
        Credentials::Token(token) => properties().with_token(token),
    };
    for (key, value) in &listener.settings {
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
pub(crate) struct ClusterClient {
    node: Arc<dyn LocalNode>,
    /// The address, controller flag and settings of a logged-in user. `None` for the anonymous client.
    own: Option<(String, bool, Properties)>,
    cached: Arc<Mutex<Option<CachedClient>>>,
    pub(crate) readers: ReaderPermits,
}

struct CachedClient {
    cluster: Cluster,
    used: Instant,
}

impl ClusterClient {
    /// Creates the anonymous client, which is shared when authentication is disabled.
    pub(crate) fn new(node: Arc<dyn LocalNode>, readers: ReaderPermits) -> ClusterClient {
        ClusterClient { node, own: None, cached: Arc::default(), readers }
    }

    /// Creates the client of a logged-in user.
    pub(crate) fn of(
        node: Arc<dyn LocalNode>,
        readers: ReaderPermits,
        entered: AuthenticatedClient,
    ) -> ClusterClient {
        let AuthenticatedClient { cluster, address, is_controller, properties } = entered;
        let cached = Arc::new(Mutex::new(Some(CachedClient { cluster, used: Instant::now() })));
        tokio::spawn(close_unused(cached.clone()));
        ClusterClient {
            node,
            own: Some((address, is_controller, properties)),
            cached,
            readers: ReaderPermits::sharing(readers.all),
        }
    }

    /// Returns the client, connecting through this node's listener if necessary.
    pub(crate) async fn cluster(&self) -> Result<Cluster, ApiError> {
        let status = self.node.status();
        let (address, is_controller, properties) = match &self.own {
            Some(own) if status.state == State::Running => own.clone(),
            _ => {
                let endpoint = self
                    .node
                    .local_endpoint()
                    .filter(|_| status.state == State::Running && self.own.is_none());
                let Some(endpoint) = endpoint else {
                    let why = match status.state {
                        State::Running => NO_PASSWORD_LISTENER,
                        _ => status
                            .obstacles
                            .first()
                            .map_or("this node is not serving requests", String::as_str),
                    };
                    return Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, why));
                };
                (endpoint.address.to_string(), endpoint.is_controller, properties())
            }
        };
        let mut cached = self.cached.lock().await;
        if let Some(cached) = &mut *cached {
            cached.used = Instant::now();
            return Ok(cached.cluster.clone());
        }
        let cluster = connect(&address, is_controller, &properties).await?;
        *cached = Some(CachedClient { cluster: cluster.clone(), used: Instant::now() });
        tokio::spawn(close_unused(self.cached.clone()));
        Ok(cluster)
    }

    /// Verifies the credentials again on a new, temporary connection. Does nothing for the anonymous client.
    pub(crate) async fn reauthenticate(&self) -> Result<(), ClusterError> {
        if let Some((address, is_controller, properties)) = &self.own {
            connect(address, *is_controller, properties).await?.close();
        }
        Ok(())
    }

    /// Discards the client, so that the next request reconnects.
    pub(crate) async fn forget(&self) {
        // Other requests may still be using it. Its connections close when the last one finishes.
        *self.cached.lock().await = None;
    }

    /// Like [`ClusterClient::cluster`], but fails on a controller-only node.
    pub(crate) async fn brokers(&self) -> Result<Cluster, ApiError> {
        let cluster = self.cluster().await?;
        if cluster.of_controllers() {
            let why =
                "this node is only a controller: use a broker's console to see topics, records and groups";
            return Err(ApiError::new(StatusCode::NOT_IMPLEMENTED, why));
        }
        Ok(cluster)
    }
}

/// Returns the base configuration of all the console's clients.
pub(crate) fn properties() -> Properties {
    Properties::new()
        .with("client.id", "ottla-console")
        .with("default.api.timeout.ms", REQUEST_TIMEOUT_MS)
        .with("request.timeout.ms", REQUEST_TIMEOUT_MS)
        // Bound the memory used by the record browser.
        .with("fetch.max.bytes", "1048576")
        .with("max.partition.fetch.bytes", "262144")
        .with("enable.auto.commit", "false")
        .with("auto.offset.reset", "earliest")
}

async fn close_unused(cached: Arc<Mutex<Option<CachedClient>>>) {
    loop {
        sleep(IDLE / 2).await;
        let mut cached = cached.lock().await;
        match &*cached {
            Some(kept) if kept.used.elapsed() < IDLE => {}
            Some(kept) => {
                kept.cluster.close();
                *cached = None;
                return;
            }
            None => return,
        }
    }
}

impl From<ClusterError> for ApiError {
    fn from(error: ClusterError) -> ApiError {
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
        ApiError::new(status, error.to_string())
    }
}
