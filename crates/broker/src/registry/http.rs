//! The REST API of the schema registry. It passes the requests of its [port](crate::http_port) to the [`SchemaStore`].

mod authorization;
mod exchange;
mod in_process;

use std::io;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use ottla_config::NodeConfig;
use ottla_config::node::{HttpPortConfig, SchemaRegistryConfig};
use ottla_http::Memory;
use ottla_registry::{Access, MAX_BODY_BYTES};
use ottla_status::{counter, gauge};

use super::SchemaStore;
use crate::http_port::metrics::Names;
use crate::http_port::{Client, HttpPort, PortKind, PortParts, Service, Shared, Workers};
use crate::start_error::StartError;
use authorization::Permissions;
pub(crate) use in_process::external_registry;

pub(crate) static REGISTRY_PORT: PortKind = PortKind {
    prefix: "ottla.schema.registry.",
    name: "the schema registry",
    realm: "Schema Registry",
    log_tag: "SchemaRegistry",
    thread_name: "registry-http",
    thread_role: "schema registry thread",
    audited_as: ottla_audit::Service::Registry,
    allows_half_close: true,
    metrics: Names {
        connections: gauge("ottla_schema_registry_connections", "Open connections to the schema registry."),
        requests: counter(
            "ottla_schema_registry_requests_total",
            "Requests to the schema registry, by HTTP status.",
        ),
        duration: (
            "ottla_schema_registry_request_duration_seconds",
            "Time from the headers of a request to the schema registry until its response is ready.",
        ),
        kinds: ["read_by_id", "read", "write", "other"],
    },
};

pub(crate) struct RegistryServer {
    pub(crate) port: HttpPort,
    started: OnceLock<in_process::Started>,
}

/// The state that all requests share.
struct Registry {
    port: Arc<Shared>,
    store: Arc<SchemaStore>,
    memory: Memory,
    /// The permissions of every client if there is no authorizer.
    unrestricted: Arc<Permissions>,
    parsers: Workers,
}

impl RegistryServer {
    pub(crate) fn port_config(config: &NodeConfig) -> Result<HttpPortConfig, StartError> {
        let registry = config.schema_registry().map_err(|problems| StartError::setting(problems.to_string()));
        let SchemaRegistryConfig { listener, max_connections, security, .. } = registry?;
        Ok(HttpPortConfig { listener, max_connections, security })
    }

    pub(crate) fn new(port: HttpPort) -> RegistryServer {
        RegistryServer { port, started: OnceLock::new() }
    }

    pub(crate) fn start(&self, node: PortParts, store: Arc<SchemaStore>) -> io::Result<()> {
        self.port.start(node, 1, |port, runtime| {
            let registry = Arc::new(Registry {
                port: port.clone(),
                store,
                memory: Memory::new(MAX_BODY_BYTES),
                unrestricted: Arc::default(),
                parsers: Workers::default(),
            });
            self.started.get_or_init(|| in_process::Started(Arc::downgrade(&registry), runtime.clone()));
            registry
        })
    }
}

impl Service for Registry {
    type Body = Full<Bytes>;

    fn start(&self) {
        self.store.start();
    }

    async fn respond(
        &self,
        client: &Client,
        request: hyper::Request<Incoming>,
    ) -> (usize, hyper::Response<Full<Bytes>>) {
        let (access, response) = exchange::respond(self, client, request).await;
        let kind = [Access::ReadById, Access::Read, Access::Write].iter().position(|kind| *kind == access);
        (kind.unwrap_or(3), response)
    }
}
