//! The interface between a node and its operations port.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use tokio_rustls::rustls::ServerConfig;

/// A node's lifecycle state. The discriminants are those of Kafka's `BrokerState`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum State {
    /// The process exists, but the node has not started.
    NotRunning = 0,
    /// The node is opening its logs and waiting for a quorum.
    Starting = 1,
    /// The node is catching up with the metadata log and registering.
    Recovery = 2,
    /// The node is serving requests.
    Running = 3,
    /// The node is transferring partition leadership for a controlled shutdown.
    PendingControlledShutdown = 6,
    /// The node is closing its connections and logs.
    ShuttingDown = 7,
}

impl State {
    /// Returns Kafka's name for the state.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            State::NotRunning => "NOT_RUNNING",
            State::Starting => "STARTING",
            State::Recovery => "RECOVERY",
            State::Running => "RUNNING",
            State::PendingControlledShutdown => "PENDING_CONTROLLED_SHUTDOWN",
            State::ShuttingDown => "SHUTTING_DOWN",
        }
    }
}

/// A snapshot of a node's status.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeStatus {
    /// `node.id`.
    pub node_id: i32,
    /// The cluster ID, or empty until it is known.
    pub cluster_id: String,
    /// Whether the node has the broker role.
    pub is_broker: bool,
    /// Whether the node has the controller role.
    pub is_controller: bool,
    /// The lifecycle state.
    pub state: State,
    /// The reasons that the node is not ready, one sentence each. Empty if it is ready.
    pub obstacles: Vec<String>,
    /// Warnings that do not affect readiness, one sentence each.
    pub notices: Vec<String>,
    /// The leader of the metadata quorum, if this node knows one.
    pub leader: Option<i32>,
    /// The epoch of the metadata quorum.
    pub epoch: i32,
    /// The ids of the quorum's voters.
    pub voters: Vec<i32>,
}

/// The type of a metric family.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MetricType {
    /// A value that only increases. Its name ends with `_total`.
    Counter,
    /// A value that can increase and decrease.
    Gauge,
}

/// One sample of a metric family.
#[derive(Debug, Clone, Copy)]
pub struct MetricSample<'a> {
    /// The family name.
    pub name: &'static str,
    /// The family's one-line help text.
    pub help: &'static str,
    /// The family's type.
    pub kind: MetricType,
    /// The labels that distinguish this sample within its family.
    pub labels: &'a [(&'a str, &'a str)],
    /// The sample's value.
    pub value: f64,
}

/// One Prometheus histogram.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct HistogramSample<'a> {
    /// The family name, without `_bucket`, `_sum` or `_count`.
    pub name: &'static str,
    /// The family's one-line help text.
    pub help: &'static str,
    /// The labels, without `le`.
    pub labels: &'a [(&'a str, &'a str)],
    /// The finite upper bounds in ascending order, each with the number of values up to it.
    pub buckets: &'a [(f64, u64)],
    /// The number of values.
    pub count: u64,
    /// The sum of the values.
    pub sum: f64,
}

impl<'a> HistogramSample<'a> {
    /// Creates a histogram from its fields.
    #[must_use]
    pub fn new(
        name: &'static str,
        help: &'static str,
        labels: &'a [(&'a str, &'a str)],
        buckets: &'a [(f64, u64)],
        count: u64,
        sum: f64,
    ) -> HistogramSample<'a> {
        HistogramSample { name, help, labels, buckets, count, sum }
    }
}

/// The result of the in-sync or the ok-to-stop check.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RestartCheck {
    /// The reasons why the check fails, one sentence each. Empty if it passes.
    pub obstacles: Vec<String>,
    /// Warnings that do not fail the check.
    pub notices: Vec<String>,
}

impl RestartCheck {
    /// Creates a result from its fields.
    #[must_use]
    pub fn new(obstacles: Vec<String>, notices: Vec<String>) -> RestartCheck {
        RestartCheck { obstacles, notices }
    }

    fn unsupported() -> RestartCheck {
        RestartCheck::new(
            vec!["the program that embeds this node does not provide the check".to_owned()],
            Vec::new(),
        )
    }
}

/// A listener through which an in-process client can reach the cluster without credentials.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LocalEndpoint {
    /// The listener's address.
    pub address: SocketAddr,
    /// Whether it is a controller listener, which serves no offset or group APIs.
    pub is_controller: bool,
}

/// A SASL listener against which console users' passwords or tokens are verified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SaslListener {
    /// The advertised `host:port`.
    pub address: String,
    /// Whether it is a controller listener.
    pub is_controller: bool,
    /// The SASL mechanism: PLAIN, one of SCRAM, or OAUTHBEARER.
    pub mechanism: &'static str,
    /// Further client settings: `security.protocol`, and the `ssl.*` keys needed to trust the listener.
    pub settings: Vec<(String, String)>,
}

/// The information that is available without a login when authentication is required (`ottla.ops.open`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PublicEndpoints {
    /// The readiness reasons and warnings. Plain liveness and readiness are always public.
    pub health: bool,
    /// The node's own metrics.
    pub metrics: bool,
}

/// The console's configuration.
#[derive(Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ConsoleSettings {
    /// Whether every change is rejected (`ottla.ops.read.only`).
    pub read_only: bool,
    /// The address of a schema registry with Confluent's API (`ottla.ops.schema.registry.url`).
    pub schema_registry_url: Option<String>,
    /// The registry's `user:password` (`ottla.ops.schema.registry.user.info`).
    pub schema_registry_user_info: Option<String>,
}

impl std::fmt::Debug for ConsoleSettings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ConsoleSettings").field("read_only", &self.read_only).finish_non_exhaustive()
    }
}

/// A node, as seen by its operations port. All methods are called on the port's single thread and must not
/// block.
pub trait MonitoredNode: Send + Sync + 'static {
    /// Returns the node's current status.
    #[doc(alias = "status")]
    fn standing(&self) -> NodeStatus;

    /// Passes every metric sample to `emit`. Samples of one family must be consecutive.
    #[doc(alias = "collect_metrics")]
    fn measure(&self, emit: &mut dyn FnMut(MetricSample<'_>));

    /// Passes every histogram to `emit`. Histograms of one family must be consecutive.
    fn histograms(&self, _emit: &mut dyn FnMut(HistogramSample<'_>)) {}

    /// Returns the value of `ottla.metrics.names`: `strimzi`, `confluent` or `strimzi-reporter`.
    fn metric_names(&self) -> &str {
        "strimzi"
    }

    /// Checks that the node is ready and that its replicas have rejoined their ISRs since it started.
    fn in_sync(&self) -> RestartCheck {
        RestartCheck::unsupported()
    }

    /// Checks that the partitions and the metadata quorum stay available if the node stops now.
    fn ok_to_stop(&self) -> Pin<Box<dyn Future<Output = RestartCheck> + Send>> {
        Box::pin(std::future::ready(RestartCheck::unsupported()))
    }

    /// Returns a listener for an in-process client, or `None` if there is none or the node is not serving yet.
    #[doc(alias = "local_endpoint")]
    fn way_in(&self) -> Option<LocalEndpoint>;
    /// Returns whether console users must authenticate, because Kafka clients must.
    #[doc(alias = "requires_authentication")]
    fn asks(&self) -> bool {
        false
    }

    /// Returns whether other hosts may use the console and the API if no authentication is required. Probes and
    /// metrics are served to them either way.
    fn allows_remote_anonymous(&self) -> bool {
        true
    }

    /// Returns the console's configuration. It is read once, when the port starts.
    fn console(&self) -> ConsoleSettings {
        ConsoleSettings::default()
    }

    /// Returns the information that is available without a login.
    fn open(&self) -> PublicEndpoints {
        PublicEndpoints { health: true, metrics: true }
    }

    /// Returns the listeners that can verify `user`'s password: those that know the user, or else any one, so
    /// that the result does not reveal which users exist. Empty if no listener accepts passwords.
    #[doc(alias = "sasl_listeners")]
    fn doors(&self, _user: &str) -> Vec<SaslListener> {
        Vec::new()
    }

    /// Returns the listeners that accept OAUTHBEARER tokens. If no listener accepts passwords or tokens, only
    /// the [public information](MonitoredNode::open) is available.
    #[doc(alias = "oauthbearer_listeners")]
    fn doors_for_tokens(&self) -> Vec<SaslListener> {
        Vec::new()
    }

    /// Returns the authorizer's configuration, or `None` if the node has no authorizer.
    fn authorizer(&self) -> Option<Arc<ottla_security::authorizer::Authorizer>> {
        None
    }

    /// Returns the names of the SASL mechanisms that the client listeners accept.
    fn sasl_mechanisms(&self) -> Vec<&'static str> {
        Vec::new()
    }

    /// Returns the user name in a token that one of those listeners has already accepted.
    fn holder_of(&self, _token: &str) -> Option<String> {
        None
    }

    /// Whether ACLs that name hosts give `user` (`None`: the anonymous one) less at `address` than elsewhere. The port rejects
    /// such a client, because brokers would authorize its requests by the node's own address.
    fn restricts_host(&self, _user: Option<&str>, _address: std::net::IpAddr) -> bool {
        false
    }

    /// Returns the TLS configuration for clients that start a TLS handshake, or `None` to disable HTTPS.
    fn tls(&self) -> Option<Arc<ServerConfig>> {
        None
    }
}
