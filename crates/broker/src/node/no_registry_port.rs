//! The schema registry's port in a build without the feature `schema-registry`: a node that is configured for it does not start.

use std::io;
use std::net::{IpAddr, SocketAddr};

use ottla_config::NodeConfig;
use ottla_status::{HistogramSink, MetricSink};

use crate::services::Services;
use crate::start_error::StartError;

pub(super) struct RegistryPort;

impl RegistryPort {
    pub(super) fn bind(config: &NodeConfig) -> Result<RegistryPort, StartError> {
        RegistryPort::check(config, false).map(|()| RegistryPort)
    }

    pub(super) fn check(config: &NodeConfig, _: bool) -> Result<(), StartError> {
        let registry =
            config.schema_registry().map_err(|problems| StartError::setting(problems.to_string()))?;
        if registry.listener.is_some() {
            let why = "ottla.schema.registry.listener is set, but this program was built without the schema registry; enable the Cargo feature `schema-registry` of ottla-broker";
            return Err(StartError::setting(why.to_owned()));
        }
        Ok(())
    }

    pub(super) fn start(&self, _: &Services) -> io::Result<()> {
        Ok(())
    }

    pub(super) fn stop(&self) {}

    pub(super) fn address(&self) -> Option<SocketAddr> {
        None
    }

    pub(super) fn url(&self) -> Option<String> {
        None
    }

    pub(super) fn call(
        &self,
        _: (Option<&str>, IpAddr),
        _: (&str, &str, String),
    ) -> Option<std::future::Ready<(u16, String)>> {
        None
    }

    pub(super) fn report_metrics(&self, _: &mut MetricSink<'_>) {}

    pub(super) fn report_histograms(&self, _: &mut HistogramSink<'_>) {}
}
