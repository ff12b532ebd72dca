//! The node's configuration: its properties file plus dynamic overrides (Kafka's `DynamicBrokerConfig`).

use std::sync::Arc;
use std::time::Duration;

use arc_swap::{ArcSwap, Guard};
use ottla_config::NodeConfig;
use ottla_config::describe::BrokerConfigs;
use ottla_metadata::Image;
use ottla_metadata::features::FeatureSet;
use ottla_metadata::image::ConfigResource;
use parking_lot::{Mutex, MutexGuard};
use tracing::warn;

use crate::config::connections::OutboundSecurity;

/// The static, cluster-wide and per-broker configuration levels, and the effective configuration.
pub(crate) struct DynamicConfig {
    file: NodeConfig,
    levels: Mutex<BrokerConfigs>,
    current: ArcSwap<NodeConfig>,
    /// `unstable.api.versions.enable`, cached because every request checks it.
    unstable_api_versions: bool,
    offer: FeatureSet,
    outbound: OutboundSecurity,
}

impl DynamicConfig {
    pub(crate) fn new(file: NodeConfig, outbound: OutboundSecurity) -> DynamicConfig {
        DynamicConfig {
            outbound,
            unstable_api_versions: file.settings().boolean("unstable.api.versions.enable"),
            offer: FeatureSet::of(file.settings().boolean("unstable.feature.versions.enable")),
            levels: Mutex::new(BrokerConfigs::new(file.clone())),
            current: ArcSwap::from_pointee(file.clone()),
            file,
        }
    }

    pub(crate) fn node_id(&self) -> i32 {
        self.file.node_id
    }

    /// Returns the security settings for connections to other nodes.
    pub(crate) fn outbound(&self) -> &OutboundSecurity {
        &self.outbound
    }

    /// Returns the effective configuration.
    pub(crate) fn current(&self) -> Arc<NodeConfig> {
        self.current.load_full()
    }

    /// Like [`DynamicConfig::current`], for a brief read on a hot path: it counts no reference.
    pub(crate) fn peek(&self) -> Guard<Arc<NodeConfig>> {
        self.current.load()
    }

    /// Returns whether work that took this long belongs in the slow-request log.
    pub(crate) fn is_slow_request(&self, time: Duration) -> bool {
        let time_ms = time.as_millis() as i64;
        // Most requests are spared reading the threshold.
        time_ms > 0 && (1..=time_ms).contains(&self.peek().settings().long("ottla.slow.request.ms"))
    }

    /// Returns the static configuration from the properties file.
    pub(crate) fn file(&self) -> &NodeConfig {
        &self.file
    }

    /// Locks the configuration levels, for DescribeConfigs and for validating changes.
    pub(crate) fn levels(&self) -> MutexGuard<'_, BrokerConfigs> {
        self.levels.lock()
    }

    pub(crate) fn unstable_api_versions(&self) -> bool {
        self.unstable_api_versions
    }

    /// Returns the feature levels that this node supports.
    pub(crate) fn offer(&self) -> FeatureSet {
        self.offer
    }

    /// Applies the cluster-wide and per-broker configs in `image` and returns the new effective
    /// configuration.
    pub(crate) fn apply(&self, image: &Image) -> Arc<NodeConfig> {
        let values = |resource| image.configs.of(&resource).map(|v| (**v).clone()).unwrap_or_default();
        let cluster = values(ConfigResource::cluster());
        let own = values(ConfigResource::broker(self.node_id()));
        let mut levels = self.levels.lock();
        for problem in levels.set_dynamic(&cluster, &own) {
            warn!("ignoring a dynamic broker configuration: {problem}");
        }
        let config = Arc::new(levels.current().clone());
        // Store under the lock, so that the latest update wins.
        self.current.store(config.clone());
        config
    }
}
