//! Connects the schema registry's port to the node.

use std::io;
use std::net::{IpAddr, SocketAddr};

use ottla_config::NodeConfig;
use ottla_status::{HistogramSink, MetricSink};

use crate::network::listen;
use crate::registry::{RegistryServer, ServerParts};
use crate::services::Services;
use crate::start_error::StartError;

/// Empty unless `ottla.schema.registry.listener` is set.
pub(super) struct RegistryPort(Option<RegistryServer>);

impl RegistryPort {
    pub(super) fn bind(config: &NodeConfig) -> Result<RegistryPort, StartError> {
        let Some(listener) = RegistryServer::listener(config)? else { return Ok(RegistryPort(None)) };
        Ok(RegistryPort(Some(RegistryServer::new(config, listen::bind_socket(config, &listener)?)?)))
    }

    /// Runs the validation of [`RegistryPort::bind`]. The port may be in use unless `must_be_free` is set.
    pub(super) fn check(config: &NodeConfig, must_be_free: bool) -> Result<(), StartError> {
        RegistryServer::listener(config)?
            .map_or(Ok(()), |listener| listen::check_address(config, &listener, must_be_free))
    }

    pub(super) fn start(&self, services: &Services) -> io::Result<()> {
        let Some(server) = &self.0 else { return Ok(()) };
        server.start(ServerParts {
            store: services.schemas.clone(),
            lifecycle: services.lifecycle.clone(),
            metadata: services.metadata.clone(),
            controller: services.controller().clone(),
            authorization: services.authorization.clone(),
            secured: services.secured.clone(),
            lines: services.lines.clone(),
            gate: services.config.outbound().gate.clone(),
        })
    }

    pub(super) fn stop(&self) {
        self.0.iter().for_each(RegistryServer::stop);
    }

    pub(super) fn address(&self) -> Option<SocketAddr> {
        self.0.as_ref().map(RegistryServer::address)
    }

    pub(super) fn url(&self) -> Option<String> {
        self.0.as_ref().map(|server| server.url().to_owned())
    }

    pub(super) fn call(
        &self,
        caller: (Option<&str>, IpAddr),
        request: (&str, &str, String),
    ) -> Option<impl Future<Output = (u16, String)> + Send + use<>> {
        self.0.as_ref().map(|server| server.call(caller, request))
    }

    pub(super) fn report_metrics(&self, sink: &mut MetricSink<'_>) {
        self.0.iter().for_each(|server| server.report_metrics(sink));
    }

    pub(super) fn report_histograms(&self, sink: &mut HistogramSink<'_>) {
        self.0.iter().for_each(|server| server.report_histograms(sink));
    }
}
