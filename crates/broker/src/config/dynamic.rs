//! The node's configuration: its properties file plus dynamic overrides (Kafka's `DynamicBrokerConfig`).

use std::sync::Arc;
use std::time::Duration;

use arc_swap::{ArcSwap, Guard};
use ottla_config::describe::BrokerConfigs;
use ottla_config::{NodeConfig, Overrides, Problem};
use ottla_metadata::Image;
use ottla_metadata::features::FeatureSet;
use ottla_metadata::image::ConfigResource;
use ottla_metadata::image::config::DELETED_TOPIC_PREFIX;
use parking_lot::{Mutex, MutexGuard};
use tracing::warn;

use crate::config::connections::OutboundSecurity;
use crate::security::{ConfigLevels, StoredConfig};

/// The static, cluster-wide and per-broker configuration levels, and the effective configuration.
pub(crate) struct DynamicConfig {
    file: NodeConfig,
    /// Locked before `levels`.
    stored: Mutex<Stored>,
    levels: Mutex<BrokerConfigs>,
    current: ArcSwap<NodeConfig>,
    /// `unstable.api.versions.enable`, cached because every request checks it.
    unstable_api_versions: bool,
    offer: FeatureSet,
    outbound: OutboundSecurity,
}

/// The dynamic values in the metadata.
#[derive(Default)]
struct Stored {
    cluster: Overrides,
    own: Overrides,
    unapplied: Vec<(String, String)>,
    is_complete: bool,
}

impl DynamicConfig {
    pub(crate) fn new(file: NodeConfig, outbound: OutboundSecurity) -> DynamicConfig {
        DynamicConfig {
            outbound,
            unstable_api_versions: file.settings().boolean("unstable.api.versions.enable"),
            offer: FeatureSet::of(file.settings().boolean("unstable.feature.versions.enable")),
            stored: Mutex::default(),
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
        let values = |resource| -> Overrides {
            let all = image.configs.of(&resource).into_iter().flat_map(|values| values.iter());
            // These configure nothing, and DescribeConfigs must not reveal the names in them.
            let settings = all.filter(|(key, _)| !key.starts_with(DELETED_TOPIC_PREFIX));
            settings.map(|(key, value)| (key.clone(), value.clone())).collect()
        };
        self.set(values(ConfigResource::cluster()), values(ConfigResource::broker(self.node_id())))
    }

    /// Like [`DynamicConfig::apply`], for the values of the two levels.
    pub(crate) fn set(&self, cluster: Overrides, own: Overrides) -> Arc<NodeConfig> {
        let mut stored = self.stored.lock();
        (stored.cluster, stored.own) = (cluster, own);
        for problem in self.resolve(&mut stored) {
            warn!("failed to apply a dynamic broker configuration: {problem}");
        }
        self.current()
    }

    /// Resolves the stored values again, in case a file has been restored.
    pub(crate) fn retry(&self) {
        let mut stored = self.stored.lock();
        if !stored.unapplied.is_empty() {
            self.resolve(&mut stored);
        }
    }

    fn resolve(&self, stored: &mut Stored) -> Vec<Problem> {
        let mut levels = self.levels.lock();
        let problems = levels.set_dynamic(&stored.cluster, &stored.own);
        let why = |name: &str| match problems.iter().rfind(|problem| problem.key.as_deref() == Some(name)) {
            Some(problem) => problem.message.clone(),
            None => {
                format!("{name} is ignored, because the dynamic settings conflict with the properties file")
            }
        };
        stored.unapplied = levels.unapplied().map(|name| (name.to_owned(), why(name))).collect();
        // Store under the lock, so that the latest update wins.
        self.current.store(Arc::new(levels.current().clone()));
        problems
    }

    /// Records that the configs of the initial metadata load have been applied.
    pub(crate) fn set_complete(&self) {
        self.stored.lock().is_complete = true;
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.stored.lock().is_complete
    }
}

impl ConfigLevels for DynamicConfig {
    fn file(&self) -> &NodeConfig {
        &self.file
    }

    fn stored(&self) -> StoredConfig {
        let stored = self.stored.lock();
        StoredConfig {
            config: self.current(),
            unapplied: stored.unapplied.clone(),
            is_complete: stored.is_complete,
        }
    }
}
