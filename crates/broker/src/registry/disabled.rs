//! Replaces the schema registry in a build without the feature `schema-registry`.

mod verdict;

use std::sync::Arc;

use ottla_status::MetricSink;

use crate::controller::ControllerHost;
use crate::partition::{Partition, ReplicaManager};
pub(crate) use verdict::{InvalidBatch, Verdict};

pub(crate) struct SchemaStore(());

impl SchemaStore {
    pub(crate) fn new(_: &Arc<ReplicaManager>, _: Arc<crate::audit::AuditLog>) -> SchemaStore {
        SchemaStore(())
    }

    pub(crate) fn attach(&self, _: &Arc<ControllerHost>) {}

    pub(crate) fn stop(&self) {}

    pub(crate) fn report_metrics(&self, _: &mut MetricSink<'_>) {}
}

/// Rejects the records of every topic that requires validation, instead of accepting them unchecked.
#[derive(Default)]
pub(crate) struct RecordValidator(());

impl RecordValidator {
    pub(crate) fn check(&self, _: &SchemaStore, _: &Partition, _: &[u8]) -> Verdict {
        Verdict::Invalid(InvalidBatch::whole(
            "the topic validates schemas, but its leader was built without the feature schema-registry",
        ))
    }

    pub(crate) async fn check_with_registry(
        &self,
        store: &Arc<SchemaStore>,
        partition: &Partition,
        records: &[u8],
    ) -> Verdict {
        self.check(store, partition, records)
    }
}
