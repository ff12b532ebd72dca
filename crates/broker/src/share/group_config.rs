//! Share group configurations, cached until they change.

use std::collections::HashMap;
use std::sync::Arc;

use ottla_config::Overrides;
use ottla_config::duration::iso_nanos;
use ottla_config::group::group_value;
use ottla_config::value::Value;
use ottla_metadata::image::ConfigResource;
use ottla_metadata::image::config::GROUP;
use ottla_share::Settings;
use parking_lot::Mutex;

use crate::config::dynamic::DynamicConfig;
use crate::metadata::cache::MetadataCache;
use crate::share::has_dead_letters;

/// The maximum number of cached group configurations.
const MAX_CACHED_GROUPS: usize = 10_000;

/// `share.auto.offset.reset`: where a group starts in a partition that it has no state for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reset {
    Earliest,
    Latest,
    /// At the first record that is at most this many milliseconds old.
    ByDuration(i64),
}

impl Reset {
    fn parse(text: &str) -> Reset {
        match text.strip_prefix("by_duration:") {
            Some(duration) => Reset::ByDuration((iso_nanos(duration).unwrap_or(0) / 1_000_000) as i64),
            None if text == "earliest" => Reset::Earliest,
            None => Reset::Latest,
        }
    }
}

/// The configuration of one share group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ShareGroupConfig {
    pub(crate) settings: Settings,
    pub(crate) reset: Reset,
    /// Whether records of open and aborted transactions are skipped (`read_committed`).
    pub(crate) reads_committed: bool,
    /// Whether members may renew acquisition locks.
    pub(crate) may_renew: bool,
    /// The dead-letter queue topic; empty for none.
    pub(crate) dead_letter_topic: String,
    /// Whether dead letters include the original key and value.
    pub(crate) copies_dead_letters: bool,
}

/// The configurations of this node's share groups.
#[derive(Default)]
pub(super) struct ShareGroupConfigs {
    cache: Mutex<HashMap<String, Arc<ShareGroupConfig>>>,
}

impl ShareGroupConfigs {
    /// Clears the cache after a configuration change.
    pub(super) fn changed(&self) {
        self.cache.lock().clear();
    }

    pub(super) fn of(
        &self,
        config: &DynamicConfig,
        metadata: &MetadataCache,
        group_id: &str,
    ) -> Arc<ShareGroupConfig> {
        let mut cache = self.cache.lock();
        if let Some(found) = cache.get(group_id) {
            return found.clone();
        }
        let image = metadata.image();
        let own = image.configs.of(&ConfigResource::new(GROUP, group_id)).map(|own| Overrides::clone(own));
        let found = Arc::new(read(config, &own.unwrap_or_default(), has_dead_letters(&image)));
        if cache.len() < MAX_CACHED_GROUPS {
            cache.insert(group_id.to_owned(), found.clone());
        }
        found
    }
}

fn read(config: &DynamicConfig, own: &Overrides, has_dead_letters: bool) -> ShareGroupConfig {
    let node = config.current();
    let value = |name: &str| group_value(node.settings(), own, name, &mut Vec::new());
    let number = |name: &str| match value(name) {
        Some(Value::Integer(number)) => number,
        _ => 0,
    };
    let text = |name: &str| match value(name) {
        Some(Value::Text(text)) => text,
        _ => String::new(),
    };
    let dead_letter_topic = text("errors.deadletterqueue.topic.name");
    ShareGroupConfig {
        settings: Settings {
            lock_ms: number("share.record.lock.duration.ms"),
            delivery_limit: i16::try_from(number("share.delivery.count.limit")).unwrap_or(i16::MAX),
            max_in_flight: number("share.partition.max.record.locks"),
            dead_letters: has_dead_letters && !dead_letter_topic.is_empty(),
        },
        reset: Reset::parse(&text("share.auto.offset.reset")),
        reads_committed: text("share.isolation.level") == "read_committed",
        may_renew: value("share.renew.acknowledge.enable") != Some(Value::Boolean(false)),
        dead_letter_topic,
        copies_dead_letters: value("errors.deadletterqueue.copy.record.enable") == Some(Value::Boolean(true)),
    }
}
