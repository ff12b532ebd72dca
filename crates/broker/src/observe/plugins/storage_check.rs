//! The storage check of Strimzi's quota plug-in: describes the log directories of all brokers, and sets the factor of the
//! produce quota. [`StorageThrottle`] decides.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::{Cluster, ClusterError, Properties};
use ottla_config::NodeConfig;
use ottla_config::node::plugins::StorageCheck;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::DescribeLogDirsRequest;
use ottla_quota::ClientQuotas;
use ottla_quota::storage::{StorageThrottle, ThrottleFactor, Volume};
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::FailureLog;
use crate::security::plugin_clients;

/// How often the last result is tested for expiry.
const EXPIRY_PERIOD: Duration = Duration::from_secs(1);

/// The result of one check.
#[derive(Default)]
struct Checked {
    volumes: Vec<Volume>,
    /// Why volumes are missing.
    failure: Option<String>,
    /// The client for the next check. After a failure, a new one reads the key stores again.
    cluster: Option<Cluster>,
}

pub(super) async fn run(check: StorageCheck, quotas: Arc<ClientQuotas>, config: Arc<NodeConfig>) {
    let properties = plugin_clients::properties(&check.admin);
    let consequence = "the last result applies until it expires, and then the fallback factor";
    let mut failures = FailureLog::new(config, "check the cluster's volumes".to_owned(), consequence);
    let mut throttle = StorageThrottle::new(&check, quotas.now_ms());
    let mut applied = ThrottleFactor::default();
    let mut apply = |factor: ThrottleFactor| {
        if factor == applied {
            return;
        }
        match &factor.notice {
            Some(notice) => warn!("{notice}"),
            None if factor.is_fallback => warn!("the storage limit is not enforced until a check succeeds"),
            None => info!("all volumes are above the storage limit; producers are not restricted by it"),
        }
        quotas.set_throttle_factor(factor.clone());
        applied = factor;
    };
    let (mut cluster, mut pause) = (None, Duration::ZERO);
    loop {
        let (previous, properties) = (cluster.take(), &properties);
        let mut next = pin!(async move {
            sleep(pause).await;
            let failed =
                |error: ClusterError| Checked { failure: Some(error.to_string()), ..Checked::default() };
            describe(previous, properties).await.unwrap_or_else(failed)
        });
        let checked = loop {
            match timeout(EXPIRY_PERIOD, &mut next).await {
                Ok(checked) => break checked,
                Err(_) => apply(throttle.factor(quotas.now_ms())),
            }
        };
        let now_ms = quotas.now_ms();
        throttle.observe(checked.volumes, checked.failure.is_none(), now_ms);
        failures.record(checked.failure);
        apply(throttle.factor(now_ms));
        (cluster, pause) = (checked.cluster, check.interval);
    }
}

async fn describe(previous: Option<Cluster>, properties: &Properties) -> Result<Checked, ClusterError> {
    let cluster = match previous {
        Some(cluster) => cluster.refresh().await.map(|()| cluster)?,
        None => Cluster::connect(properties.get("bootstrap.servers").unwrap_or_default(), properties).await?,
    };
    // Without topics, the responses list no partitions.
    let responses = cluster.each(&DescribeLogDirsRequest { topics: Some(Vec::new()) }).await;
    let mut failure = responses.is_empty().then(|| "the cluster lists no broker".to_owned());
    let mut volumes = Vec::new();
    for (node, response) in responses {
        match response {
            Ok(response) if response.error_code == 0 => {
                let online = response.results.into_iter().filter(|dir| dir.error_code == 0);
                volumes.extend(
                    online.filter_map(|dir| {
                        Volume::new(node.id, dir.log_dir, dir.total_bytes, dir.usable_bytes)
                    }),
                );
            }
            Ok(response) => {
                let code = ErrorCode::from_i16(response.error_code).unwrap_or(ErrorCode::UnknownServerError);
                failure = Some(format!("broker {}: DescribeLogDirs failed with {}", node.id, code.name()));
            }
            Err(error) => failure = Some(format!("broker {}: {error}", node.id)),
        }
    }
    Ok(Checked { volumes, cluster: failure.is_none().then_some(cluster), failure })
}
