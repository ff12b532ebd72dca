//! The HTTP ports in a build without the feature `schema-registry`: a node that is configured for one does not start.

use std::io;
use std::net::{IpAddr, SocketAddr};

use ottla_config::NodeConfig;
use ottla_status::{HistogramSink, MetricSink};

use crate::services::Services;
use crate::start_error::StartError;

pub(super) struct HttpPorts;

impl HttpPorts {
    pub(super) fn bind(config: &NodeConfig) -> Result<HttpPorts, StartError> {
        HttpPorts::check(config, false).map(|()| HttpPorts)
    }

    pub(super) fn check(config: &NodeConfig, _: bool) -> Result<(), StartError> {
        let registry =
            config.schema_registry().map_err(|problems| StartError::setting(problems.to_string()))?;
        let api = config.http_api().map_err(|problems| StartError::setting(problems.to_string()))?;
        let (key, name) = match (registry.listener, api.listener) {
            (Some(_), _) => ("ottla.schema.registry.listener", "the schema registry"),
            (_, Some(_)) => ("ottla.http.listener", "the HTTP API"),
            (None, None) => return Ok(()),
        };
        Err(StartError::setting(format!(
            "{key} is set, but this program was built without {name}; enable the Cargo feature `schema-registry` of ottla-broker"
        )))
    }

    pub(super) fn start(&self, _: &Services) -> io::Result<()> {
        Ok(())
    }

    pub(super) fn stop(&self) {}

    pub(super) fn registry_address(&self) -> Option<SocketAddr> {
        None
    }

    pub(super) fn registry_url(&self) -> Option<String> {
        None
    }

    pub(super) fn api_url(&self) -> Option<String> {
        None
    }

    pub(super) fn call_registry(
        &self,
        _: (Option<&str>, IpAddr),
        _: (&str, &str, String),
    ) -> Option<std::future::Ready<(u16, String)>> {
        None
    }

    pub(super) fn report_metrics(&self, _: &mut MetricSink<'_>) {}

    pub(super) fn report_histograms(&self, _: &mut HistogramSink<'_>) {}
}
