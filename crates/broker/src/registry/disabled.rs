//! Stands in for the schema registry in a build without the feature `schema-registry`.

use std::sync::Arc;

use ottla_status::MetricSink;

use crate::controller::ControllerHost;
use crate::partition::ReplicaManager;

pub(crate) struct SchemaStore(());

impl SchemaStore {
    pub(crate) fn new(_: &Arc<ReplicaManager>) -> SchemaStore {
        SchemaStore(())
    }

    pub(crate) fn attach(&self, _: &Arc<ControllerHost>) {}

    pub(crate) fn stop(&self) {}

    pub(crate) fn report_metrics(&self, _: &mut MetricSink<'_>) {}
}
