//! Tiered storage in a build without the `tiered-storage` feature: a broker that is configured for it does not start.

use std::sync::Arc;

use ottla_status::MetricSink;
use ottla_status::report::TierReport;

use crate::controller::ControllerHost;
use crate::partition::ReplicaManager;
use crate::start_error::StartError;

pub(crate) enum TieredStorage {}

impl TieredStorage {
    pub(crate) fn open(replicas: &Arc<ReplicaManager>) -> Result<Option<TieredStorage>, StartError> {
        let node = replicas.static_config();
        if node.roles.broker && node.tiered().is_some() {
            let why = "tiered storage is configured, but this program was built without it; enable the Cargo feature `tiered-storage` of ottla-broker";
            return Err(StartError::setting(why.to_owned()));
        }
        Ok(None)
    }

    pub(crate) fn start(&self, _: &Arc<ControllerHost>) {
        match *self {}
    }

    pub(crate) fn stop(&self, _: bool) {
        match *self {}
    }

    pub(crate) fn report_metrics(&self, _: &mut MetricSink<'_>) {
        match *self {}
    }

    pub(crate) fn status_report(&self, _: impl Fn(&str) -> bool) -> TierReport {
        match *self {}
    }

    pub(crate) fn warnings(&self) -> Vec<String> {
        match *self {}
    }
}
