//! Connects the ports of the schema registry and the HTTP API to the node.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use ottla_config::NodeConfig;
use ottla_config::node::HttpPortConfig;
use ottla_status::{HistogramSink, MetricSink};

use crate::http_api::{API_PORT, ApiServer};
use crate::http_port::{HttpPort, PortKind, PortParts};
use crate::network::listen;
use crate::registry::{REGISTRY_PORT, RegistryServer};
use crate::services::Services;
use crate::start_error::StartError;

/// Each is empty unless its listener is set.
pub(super) struct HttpPorts {
    registry: Option<Arc<RegistryServer>>,
    api: Option<ApiServer>,
}

fn configs(config: &NodeConfig) -> Result<[(&'static PortKind, HttpPortConfig); 2], StartError> {
    let api = config.http_api().map_err(|problems| StartError::setting(problems.to_string()));
    Ok([(&REGISTRY_PORT, RegistryServer::port_config(config)?), (&API_PORT, api?)])
}

impl HttpPorts {
    pub(super) fn bind(config: &NodeConfig) -> Result<HttpPorts, StartError> {
        let [registry, api] = configs(config)?.map(|(kind, port)| {
            let socket = kind.listener(config, &port)?.map(|listener| listen::bind_socket(config, &listener));
            Ok::<_, StartError>(socket.transpose()?.map(|socket| HttpPort::new(kind, config, port, socket)))
        });
        Ok(HttpPorts {
            registry: registry?.map(RegistryServer::new).map(Arc::new),
            api: api?.map(ApiServer::new),
        })
    }

    /// Runs the validation of [`HttpPorts::bind`]. A port may be in use unless `must_be_free` is set.
    pub(super) fn check(config: &NodeConfig, must_be_free: bool) -> Result<(), StartError> {
        configs(config)?.iter().try_for_each(|(kind, port)| {
            kind.listener(config, port)?
                .map_or(Ok(()), |listener| listen::check_address(config, &listener, must_be_free))
        })
    }

    pub(super) fn start(&self, services: &Arc<Services>) -> io::Result<()> {
        let parts = PortParts {
            lifecycle: services.lifecycle.clone(),
            metadata: services.metadata.clone(),
            controller: services.controller().clone(),
            authorization: services.authorization.clone(),
            secured: services.secured.clone(),
            lines: services.lines.clone(),
            audit: services.audit.clone(),
            gate: services.config.outbound().gate.clone(),
        };
        self.registry.iter().try_for_each(|server| server.start(parts.clone(), services.schemas.clone()))?;
        #[cfg(feature = "iceberg")]
        self.registry.iter().for_each(|server| services.tables.use_registry(server.clone()));
        self.api.iter().try_for_each(|server| server.start(parts.clone(), services, self.registry.clone()))
    }

    fn ports(&self) -> impl Iterator<Item = &HttpPort> {
        self.api.iter().map(|server| &server.port).chain(self.registry.iter().map(|server| &server.port))
    }

    pub(super) fn stop(&self) {
        self.ports().for_each(HttpPort::stop);
    }

    pub(super) fn registry_address(&self) -> Option<SocketAddr> {
        self.registry.as_ref().map(|server| server.port.address)
    }

    pub(super) fn registry_url(&self) -> Option<String> {
        self.registry.as_ref().map(|server| server.port.url.clone())
    }

    pub(super) fn api_url(&self) -> Option<String> {
        self.api.as_ref().map(|server| server.port.url.clone())
    }

    pub(super) fn call_registry(
        &self,
        (user, address): (Option<&str>, IpAddr),
        request: (&str, &str, String),
    ) -> Option<impl Future<Output = (u16, String)> + Send + use<>> {
        let principal = user.filter(|user| !user.is_empty()).map(ottla_security::Principal::user);
        self.registry.as_ref().map(|server| server.call(Some((principal, address, "ottla-console")), request))
    }

    pub(super) fn report_metrics(&self, sink: &mut MetricSink<'_>) {
        self.ports().for_each(|port| port.metrics.report(sink));
        self.api.iter().for_each(|server| server.report_metrics(sink));
    }

    pub(super) fn report_histograms(&self, sink: &mut HistogramSink<'_>) {
        self.ports().for_each(|port| port.metrics.report_histograms(sink));
    }
}
