//! A client of the cluster, kept while somebody looks: made with the first question, closed when nobody asks any more.

use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use ottla_client::{Cluster, ClusterError, Properties};
use ottla_protocol::ErrorCode;
use tokio::sync::{Mutex, Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep};

use crate::api::Problem;
use crate::observed::{Door, Observed, State};

/// How long a call to the cluster may take, in milliseconds; less than an answer may.
const PATIENCE_MS: &str = "5000";
/// A client that nobody used for this long is closed.
const IDLE: Duration = Duration::from_secs(60);
/// So many questions that read records are answered at a time.
const READERS: usize = 2;

/// Who comes by a certificate has no password to show.
pub(crate) const NO_LOGIN: &str = "the listeners of this node take no password, and the console cannot show a certificate: where they take an issuer's tokens send one as `Authorization: Bearer`, else use the commands, with --command-config. ottla.ops.open says what is told without a login";

/// Leave to read records, for all who look together.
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

/// Somebody's own way into the cluster, which was just taken.
pub(crate) struct Entered {
    pub(crate) cluster: Cluster,
    pub(crate) address: String,
    pub(crate) is_controller: bool,
    pub(crate) properties: Properties,
}

/// By what somebody shows who he is.
#[cfg_attr(test, derive(Debug, PartialEq))]
pub(crate) enum Proof {
    Password { user: String, password: String },
    Token(String),
}

/// The configuration of a client that logs in by `proof`.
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

/// A new client, by a listener for clients or one for controllers.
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

/// The client.
pub(crate) struct Reach {
    node: Arc<dyn Observed>,
    /// Where it leads, for somebody in particular.
    own: Option<(String, bool, Properties)>,
    held: Arc<Mutex<Option<Held>>>,
    pub(crate) readers: Readers,
}

struct Held {
    cluster: Cluster,
    used: Instant,
}

impl Reach {
    /// For everybody, where nobody is asked.
    pub(crate) fn new(node: Arc<dyn Observed>, readers: Readers) -> Reach {
        Reach { node, own: None, held: Arc::default(), readers }
    }

    /// For somebody who has logged in.
    pub(crate) fn of(node: Arc<dyn Observed>, readers: Readers, entered: Entered) -> Reach {
        let Entered { cluster, address, is_controller, properties } = entered;
        let held = Arc::new(Mutex::new(Some(Held { cluster, used: Instant::now() })));
        tokio::spawn(close_unused(held.clone()));
        Reach { node, own: Some((address, is_controller, properties)), held, readers }
    }

    /// The cluster as this node's own listener leads to it.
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
                        _ => standing.obstacles.first().map_or("this node does not serve", String::as_str),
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

    /// Logs in on a connection that serves nothing else; for everybody there is nothing to do.
    pub(crate) async fn log_in_anew(&self) -> Result<(), ClusterError> {
        if let Some((address, is_controller, properties)) = &self.own {
            connect(address, *is_controller, properties).await?.close();
        }
        Ok(())
    }

    /// The next question begins with a connection of its own.
    pub(crate) async fn forget(&self) {
        // Others may still wait for answers: the connections close with the last of them.
        *self.held.lock().await = None;
    }

    /// As [`Reach::cluster`], for what only brokers know.
    pub(crate) async fn brokers(&self) -> Result<Cluster, Problem> {
        let cluster = self.cluster().await?;
        if cluster.of_controllers() {
            let why =
                "this node is a controller alone: the console of a broker shows topics, records and groups";
            return Err(Problem::new(StatusCode::NOT_IMPLEMENTED, why));
        }
        Ok(cluster)
    }
}

/// The configuration of everything that asks on behalf of the console.
pub(crate) fn properties() -> Properties {
    Properties::new()
        .with("client.id", "ottla-console")
        .with("default.api.timeout.ms", PATIENCE_MS)
        .with("request.timeout.ms", PATIENCE_MS)
        // What a look at records may take of this process's memory.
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
