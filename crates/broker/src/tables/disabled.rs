//! Replaces the Iceberg tables in a build without the feature `iceberg`.

use std::sync::Arc;

use ottla_config::NodeConfig;
use ottla_config::topic::table::WAREHOUSE;
use ottla_status::MetricSink;
use ottla_status::table::{TableCommand, TablesReport};

use crate::controller::ControllerHost;
use crate::partition::ReplicaManager;
use crate::start_error::StartError;

const MISSING: &str =
    "this program was built without Iceberg tables; enable the Cargo feature `iceberg` of ottla-broker";

pub(crate) struct Tables(Arc<ReplicaManager>);

impl Tables {
    pub(crate) fn check(config: &NodeConfig) -> Result<(), StartError> {
        config
            .settings()
            .text(WAREHOUSE)
            .map_or(Ok(()), |_| Err(StartError::setting(format!("{WAREHOUSE} is set, but {MISSING}"))))
    }

    pub(crate) fn open(replicas: &Arc<ReplicaManager>) -> Result<Tables, StartError> {
        Tables::check(replicas.static_config()).map(|()| Tables(replicas.clone()))
    }

    pub(crate) async fn run(self: Arc<Self>, _: Arc<ControllerHost>) {
        std::future::pending().await
    }

    pub(crate) fn stop(&self) {}

    pub(crate) fn report(&self, _: impl Fn(&str) -> bool) -> TablesReport {
        TablesReport::default()
    }

    pub(crate) fn command(&self, _: TableCommand) -> Result<(), String> {
        Err(MISSING.to_owned())
    }

    pub(crate) fn notices(&self) -> Vec<String> {
        let has_tables = self.0.image().topics.by_name(ottla_base::TABLES_TOPIC).is_some();
        has_tables
            .then(|| {
                format!(
                    "this broker never deletes records of a topic with ottla.iceberg.mode, because {MISSING}"
                )
            })
            .into_iter()
            .collect()
    }

    pub(crate) fn report_metrics(&self, _: &mut MetricSink<'_>) {}
}
