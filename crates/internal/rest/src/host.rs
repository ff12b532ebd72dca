//! What the gateway needs from the broker that runs it.

use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_admin::registry::{RegistryClient, RegistryError};
use ottla_client::Security;
use ottla_metadata::Image;
use ottla_protocol::messages::EnvelopeRequest;
use serde::{Deserialize, Serialize};

/// A boxed future.
pub type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The `ottla.http.*` settings that the gateway applies.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The ID of this broker.
    pub node_id: i32,
    /// The ID of the cluster.
    pub cluster_id: String,
    /// Whether the listener uses TLS.
    pub uses_tls: bool,
    /// The base of the URLs in responses. Without it, they follow the Host header.
    pub url: Option<String>,
    /// The limit of a request's body, before and after decompression.
    pub max_body_bytes: usize,
    /// The time after which an unused consumer instance is deleted.
    pub consumer_idle: Duration,
    /// The most consumers on this broker.
    pub max_consumers: usize,
    /// The most consumers of one principal on this broker.
    pub max_consumers_per_principal: usize,
    /// The most idempotency keys in the cluster.
    pub max_idempotency_keys: usize,
}

/// The authenticated sender of a request.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Caller {
    /// The principal, as `Type:name`.
    pub principal: String,
    /// The address of its connection.
    pub address: IpAddr,
}

/// The client for which a connection to a broker acts.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Identity {
    /// The principal, as `Type:name`.
    pub principal: String,
    /// `None` if the connection serves several addresses, because no permission depends on them.
    pub address: Option<IpAddr>,
}

/// A schema registry.
#[derive(Debug)]
pub struct Registry {
    /// Its client.
    pub client: RegistryClient,
    /// Whether requests carry the node's credentials, so that the registry cannot authorize the caller.
    pub is_shared: bool,
}

/// The broker that runs a [`Gateway`](crate::Gateway).
pub trait Host: Send + Sync + 'static {
    /// Returns the current metadata.
    fn image(&self) -> Arc<Image>;

    /// Returns the host and port of a broker's inter-broker listener.
    fn endpoint(&self, broker: i32) -> Option<(String, u16)>;

    /// Returns the settings of connections that act as the node itself.
    fn own_security(&self) -> Security;

    /// Returns the settings of connections that act for `identity`. With `keeps_state`, they may also use the state topic and its
    /// transactional IDs.
    fn security_of(&self, identity: &Identity, keeps_state: bool) -> Security;

    /// Wraps a message for [`Gateway::receive`](crate::Gateway::receive) on another broker.
    fn envelope(&self, message: Bytes) -> EnvelopeRequest;

    /// Returns whether the principal's permissions can differ between addresses.
    fn depends_on_address(&self, principal: &str) -> bool;

    /// Returns the effective `max.message.bytes` of a topic.
    fn max_message_bytes(&self, topic: &str) -> usize;

    /// Creates the state topic, unless it exists. The error is the reason.
    fn create_state_topic(&self) -> Boxed<'_, Result<(), String>>;

    /// Returns the registry for the requests of `caller`.
    fn registry(&self, caller: &Caller) -> Option<Result<Registry, RegistryError>>;
}
