//! The metrics of this node's copy of the schema registry.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use ottla_registry::consistency::Protocol;
use ottla_status::{Family, MetricSink, bool_gauge, counter, gauge};
use parking_lot::Mutex;

use super::SchemaStore;

#[derive(Default)]
pub(super) struct Metrics {
    is_loaded: AtomicBool,
    is_stale: AtomicBool,
    conflicts: AtomicU64,
    /// The subjects and schemas at the last scrape that found the copy unlocked.
    counts: Mutex<(usize, usize)>,
}

impl Metrics {
    pub(super) fn update(&self, protocol: &Protocol) {
        self.is_loaded.store(protocol.is_loaded(), Ordering::Relaxed);
        self.is_stale.store(protocol.is_stale(), Ordering::Relaxed);
        self.conflicts.store(protocol.conflicts(), Ordering::Relaxed);
    }
}

impl SchemaStore {
    /// Reports nothing before the store's first use.
    pub(crate) fn report_metrics(&self, sink: &mut MetricSink<'_>) {
        const LOADED: Family = gauge(
            "ottla_schema_registry_loaded",
            "1 once this node has loaded the schemas, unless it has found records lost.",
        );
        const STALE: Family = gauge(
            "ottla_schema_registry_stale",
            "1 while this node cannot confirm that its schemas are current, and serves only known IDs.",
        );
        const SUBJECTS: Family =
            gauge("ottla_schema_registry_subjects", "Subjects in this node's copy of the registry.");
        const SCHEMAS: Family =
            gauge("ottla_schema_registry_schemas", "Schemas in this node's copy of the registry.");
        const CONFLICTS: Family = counter(
            "ottla_schema_registry_write_conflicts_total",
            "Appends of this node that were rejected because another write came first, and were retried.",
        );
        if !matches!(self.commands.get(), Some(Ok(_))) {
            return;
        }
        let metrics = &self.metrics;
        if let Some(copy) = self.copy.try_read_recursive() {
            *metrics.counts.lock() = copy.registry.counts();
        }
        let (subjects, schemas) = *metrics.counts.lock();
        sink(&LOADED, &[], bool_gauge(metrics.is_loaded.load(Ordering::Relaxed)));
        sink(&STALE, &[], bool_gauge(metrics.is_stale.load(Ordering::Relaxed)));
        sink(&SUBJECTS, &[], subjects as f64);
        sink(&SCHEMAS, &[], schemas as f64);
        sink(&CONFLICTS, &[], metrics.conflicts.load(Ordering::Relaxed) as f64);
    }
}
