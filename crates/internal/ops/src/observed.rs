//! The interface between a node and its operations port.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

pub use ottla_status::{
    HistogramSample, MetricSample, MetricType, NodeStatus, RestartCheck, SaslListener, State,
};
use tokio_rustls::rustls::ServerConfig;

pub(crate) fn unsupported() -> RestartCheck {
    RestartCheck::new(
        vec!["the program that embeds this node does not provide the check".to_owned()],
        Vec::new(),
    )
}

/// A listener through which an in-process client can reach the cluster without credentials.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LocalEndpoint {
    /// The listener's address.
    pub address: SocketAddr,
    /// Whether it is a controller listener, which serves no offset or group APIs.
    pub is_controller: bool,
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
pub struct ConsoleSettings {
    /// Whether every change is rejected (`ottla.ops.read.only`).
    pub read_only: bool,
    /// Whether other hosts may send passwords and tokens without TLS (`ottla.ops.cleartext.credentials.enable`).
    pub allows_cleartext_credentials: bool,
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

/// A request of a console user to the node's own schema registry.
#[derive(Debug)]
pub struct SchemaRegistryRequest<'a> {
    /// The authenticated user, or `None` for the anonymous one.
    pub user: Option<&'a str>,
    /// The user's address.
    pub address: std::net::IpAddr,
    /// The HTTP method.
    pub method: &'a str,
    /// The percent-encoded path, with its query.
    pub target: &'a str,
    /// The JSON body.
    pub body: Option<String>,
}

/// The node that an operations port belongs to. All methods are called on the port's single thread and must not
/// block.
pub trait LocalNode: Send + Sync + 'static {
    /// Returns the node's current status.
    fn status(&self) -> NodeStatus;

    /// Passes every metric sample to `emit`. Samples of one family must be consecutive.
    fn measure(&self, emit: &mut dyn FnMut(MetricSample<'_>));

    /// Passes every histogram to `emit`. Histograms of one family must be consecutive.
    fn histograms(&self, _emit: &mut dyn FnMut(HistogramSample<'_>)) {}

    /// Returns the value of `ottla.metrics.names`: `strimzi`, `confluent` or `strimzi-reporter`.
    fn metric_names(&self) -> &str {
        "strimzi"
    }

    /// Checks that the node is ready and that its replicas have rejoined their ISRs since it started.
    fn in_sync(&self) -> RestartCheck {
        unsupported()
    }

    /// Checks that the partitions and the metadata quorum stay available if the node stops now.
    fn ok_to_stop(&self) -> Pin<Box<dyn Future<Output = RestartCheck> + Send>> {
        Box::pin(std::future::ready(unsupported()))
    }

    /// Returns a listener for an in-process client, or `None` if there is none or the node is not serving yet.
    fn local_endpoint(&self) -> Option<LocalEndpoint>;

    /// Returns whether console users must authenticate, because Kafka clients must.
    fn requires_authentication(&self) -> bool {
        false
    }

    /// Returns whether other hosts may use the console and the API if no authentication is required. Probes and
    /// metrics are served to them either way.
    fn allows_remote_anonymous(&self) -> bool {
        true
    }

    /// Returns whether `token` permits changes on a node that requires no authentication.
    fn is_change_token(&self, _token: &[u8]) -> bool {
        false
    }

    /// Returns the console's configuration. It is read once, when the port starts.
    fn console(&self) -> ConsoleSettings {
        ConsoleSettings::default()
    }

    /// Returns the URL of the node's own schema registry, if it serves one. The console uses that registry unless
    /// [`ConsoleSettings::schema_registry_url`] names another.
    fn schema_registry_url(&self) -> Option<String> {
        None
    }

    /// Passes a request to the node's own schema registry, which must authorize it for the request's user. Returns the HTTP
    /// status and the body of the response.
    fn call_schema_registry(
        &self,
        _request: SchemaRegistryRequest<'_>,
    ) -> Pin<Box<dyn Future<Output = (u16, String)> + Send>> {
        Box::pin(std::future::ready((503, String::new())))
    }

    /// Returns the information that is available without a login.
    fn public_endpoints(&self) -> PublicEndpoints {
        PublicEndpoints { health: true, metrics: true }
    }

    /// Returns the listeners that can verify `user`'s password: those that know the user, or else any one, so
    /// that the result does not reveal which users exist. Empty if no listener accepts passwords.
    fn sasl_listeners(&self, _user: &str) -> Vec<SaslListener> {
        Vec::new()
    }

    /// Returns the listeners that accept OAUTHBEARER tokens. If no listener accepts passwords or tokens, only
    /// the [public information](LocalNode::public_endpoints) is available.
    fn token_listeners(&self) -> Vec<SaslListener> {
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
    fn verify_token(&self, _token: &str) -> Option<String> {
        None
    }

    /// Whether ACLs that name hosts give `user` (`None`: the anonymous one) less at `address` than elsewhere. The port rejects
    /// such a client, because brokers would authorize its requests by the node's own address.
    fn restricts_host(&self, _user: Option<&str>, _address: std::net::IpAddr) -> bool {
        false
    }

    /// Adds an event to the node's audit log.
    fn record_audit_event(&self, _event: ottla_audit::Event) {}

    /// Returns the TLS configuration for clients that start a TLS handshake, or `None` to disable HTTPS.
    fn tls(&self) -> Option<Arc<ServerConfig>> {
        None
    }
}
