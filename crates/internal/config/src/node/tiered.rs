//! The tiered storage settings of a broker (Kafka's `RemoteLogManagerConfig` and
//! `TopicBasedRemoteLogMetadataManagerConfig`).

use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;

use super::NodeConfig;
use crate::keys::node_key;
use crate::problem::Problem;
use crate::settings::{Origin, Settings};
use crate::value::java_trim;

const URL: &str = "ottla.tiered.url";
const ENABLE: &str = "remote.log.storage.system.enable";
const STORAGE_CLASS: &str = "remote.log.storage.manager.class.name";
const STORAGE_PREFIX: &str = "remote.log.storage.manager.impl.prefix";
const METADATA_CLASS: &str = "remote.log.metadata.manager.class.name";
const METADATA_PREFIX: &str = "remote.log.metadata.manager.impl.prefix";
const AIVEN_CLASS: &str = "io.aiven.kafka.tieredstorage.RemoteStorageManager";

/// The settings of `__remote_log_metadata`, with their valid values.
const METADATA_TOPIC_KEYS: [(&str, RangeInclusive<i64>); 4] = [
    ("num.partitions", 1..=i32::MAX as i64),
    ("replication.factor", 1..=i16::MAX as i64),
    ("min.isr", 1..=i16::MAX as i64),
    ("retention.ms", -1..=i64::MAX),
];

/// The tiered storage settings of a broker. `Debug` omits the values of [`Self::properties`].
#[derive(Clone, PartialEq, Eq)]
pub struct TieredConfig {
    /// The keys that configure the store, under their full names. The values include credentials.
    pub properties: BTreeMap<String, String>,
    /// `remote.log.manager.task.interval.ms`
    pub task_interval_ms: i64,
    /// `remote.log.manager.task.retry.backoff.ms`
    pub retry_backoff_ms: i64,
    /// `remote.log.manager.task.retry.backoff.max.ms`
    pub retry_backoff_max_ms: i64,
    /// `remote.log.manager.copy.max.bytes.per.second`; `i64::MAX` means no quota.
    pub copy_bytes_per_second: i64,
    /// `remote.log.manager.fetch.max.bytes.per.second`; `i64::MAX` means no quota.
    pub fetch_bytes_per_second: i64,
    /// `remote.fetch.max.wait.ms`
    pub fetch_max_wait_ms: i64,
    /// `remote.list.offsets.request.timeout.ms`
    pub list_offsets_timeout_ms: i64,
    /// `remote.log.manager.copier.thread.pool.size`
    pub copier_threads: usize,
    /// `remote.log.manager.expiration.thread.pool.size`
    pub expiration_threads: usize,
    /// `remote.log.manager.follower.thread.pool.size`
    pub follower_threads: usize,
    /// `remote.log.metadata.custom.metadata.max.bytes`
    pub custom_metadata_max_bytes: usize,
    /// `follower.fetch.last.tiered.offset.enable`
    pub fetch_last_tiered_offset: bool,
    /// `rlmm.config.remote.log.metadata.topic.num.partitions`
    pub metadata_partitions: i32,
    /// `rlmm.config.remote.log.metadata.topic.replication.factor`, if it is set.
    pub metadata_replication_factor: Option<i16>,
    /// `rlmm.config.remote.log.metadata.topic.min.isr`, if it is set.
    pub metadata_min_isr: Option<i16>,
    /// `rlmm.config.remote.log.metadata.topic.retention.ms`
    pub metadata_retention_ms: i64,
}

impl fmt::Debug for TieredConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TieredConfig").field("properties", &self.properties.keys()).finish_non_exhaustive()
    }
}

impl NodeConfig {
    /// Returns the tiered storage settings, or `None` if tiered storage is off or the node is not a broker.
    ///
    /// Each call parses the settings, so keep the result until the configuration changes.
    #[must_use]
    pub fn tiered(&self) -> Option<TieredConfig> {
        let settings = &self.settings;
        if !self.roles.broker || !settings.boolean(ENABLE) {
            return None;
        }
        let prefix = text(settings, STORAGE_PREFIX);
        let own = [URL, "ottla.tiered.cache.bytes", STORAGE_CLASS, STORAGE_PREFIX];
        let properties = settings
            .iter()
            .filter(|(name, _)| own.contains(name) || name.starts_with(prefix))
            .map(|(name, setting)| (name.to_owned(), java_trim(&setting.value).to_owned()));
        let count = |key: &str| usize::try_from(settings.long(key)).unwrap_or(usize::MAX);
        let topic = |name: &str| text(settings, &metadata_topic_key(settings, name));
        Some(TieredConfig {
            properties: properties.collect(),
            task_interval_ms: settings.long("remote.log.manager.task.interval.ms"),
            retry_backoff_ms: settings.long("remote.log.manager.task.retry.backoff.ms"),
            retry_backoff_max_ms: settings.long("remote.log.manager.task.retry.backoff.max.ms"),
            copy_bytes_per_second: settings.long("remote.log.manager.copy.max.bytes.per.second"),
            fetch_bytes_per_second: settings.long("remote.log.manager.fetch.max.bytes.per.second"),
            fetch_max_wait_ms: settings.long("remote.fetch.max.wait.ms"),
            list_offsets_timeout_ms: settings.long("remote.list.offsets.request.timeout.ms"),
            copier_threads: count("remote.log.manager.copier.thread.pool.size"),
            expiration_threads: count("remote.log.manager.expiration.thread.pool.size"),
            follower_threads: count("remote.log.manager.follower.thread.pool.size"),
            custom_metadata_max_bytes: count("remote.log.metadata.custom.metadata.max.bytes"),
            fetch_last_tiered_offset: settings.boolean("follower.fetch.last.tiered.offset.enable"),
            // `check` has rejected values that do not parse, so only unset keys fall back.
            metadata_partitions: topic("num.partitions").parse().unwrap_or(50),
            metadata_replication_factor: topic("replication.factor").parse().ok(),
            metadata_min_isr: topic("min.isr").parse().ok(),
            metadata_retention_ms: topic("retention.ms").parse().unwrap_or(-1),
        })
    }
}

/// Returns the trimmed value of `key`, its default, or an empty string. The settings need not be valid.
fn text<'a>(settings: &'a Settings, key: &str) -> &'a str {
    settings.raw(key).map(java_trim).or_else(|| node_key(key)?.default_text()).unwrap_or_default()
}

fn metadata_topic_key(settings: &Settings, name: &str) -> String {
    format!("{}remote.log.metadata.topic.{name}", text(settings, METADATA_PREFIX))
}

/// Returns whether `name` is a key of the storage manager or the metadata manager.
pub(super) fn is_manager_key(settings: &Settings, name: &str) -> bool {
    [STORAGE_PREFIX, METADATA_PREFIX].iter().any(|prefix| name.starts_with(text(settings, prefix)))
}

/// Returns whether a setting is a store URL with user information, a query or a fragment. A secret key may contain
/// `/`, so an `@` counts in any position, except in a local path.
pub(crate) fn is_url_with_credentials(key: &str, value: &str) -> bool {
    [URL, crate::topic::table::WAREHOUSE].contains(&key)
        && (value.contains(['?', '#']) || (value.contains('@') && !java_trim(value).starts_with("file:///")))
}

/// Turns tiered storage on if a store URL is set, unless it is turned off explicitly.
pub(super) fn enable_by_url(settings: &mut Settings) {
    if settings.is_set(URL) && !settings.is_set(ENABLE) {
        settings.set(ENABLE, "true", Origin::Synonym);
    }
}

/// Validates the values that the key table cannot.
pub(super) fn check(settings: &Settings, errors: &mut Vec<Problem>) {
    // The URL appears in logs and in DescribeConfigs, so no node may run with a secret in it.
    if is_url_with_credentials(URL, text(settings, URL)) {
        let prefix = text(settings, STORAGE_PREFIX);
        let message = format!("{URL} must not contain credentials or a query ('@', '?' or '#')");
        errors.push(settings.problem(URL, message).next(format!(
            "write {URL}=s3://BUCKET/PREFIX, and set the credentials in the environment or under {prefix}storage."
        )));
    }
    if !settings.boolean(ENABLE) {
        return;
    }
    for (name, valid) in METADATA_TOPIC_KEYS {
        let key = metadata_topic_key(settings, name);
        if settings.is_set(&key) && !text(settings, &key).parse().is_ok_and(|value| valid.contains(&value)) {
            let message = format!("{key} must be an integer from {} to {}", valid.start(), valid.end());
            errors.push(settings.problem(&key, message));
        }
    }
}

/// Warns about a store URL that is not used.
pub(super) fn warning(settings: &Settings) -> Option<Problem> {
    (settings.is_set(URL) && !settings.boolean(ENABLE)).then(|| {
        let problem = settings.problem(URL, format!("{URL} has no effect, because {ENABLE} is false"));
        problem.next(format!("remove {ENABLE} to turn tiered storage on"))
    })
}

/// Returns errors for a broker with no store, or with a manager class that has no built-in equivalent.
pub(super) fn unserved(config: &NodeConfig) -> Vec<Problem> {
    let settings = &config.settings;
    let mut out = Vec::new();
    if !config.roles.broker || !settings.boolean(ENABLE) {
        return out;
    }
    let topic_based = node_key(METADATA_CLASS).and_then(|key| key.default_text()).unwrap_or_default();
    for (key, supported) in [(STORAGE_CLASS, AIVEN_CLASS), (METADATA_CLASS, topic_based)] {
        let class = text(settings, key);
        if !class.is_empty() && class != supported {
            let class = if settings.is_hidden(key) { "[hidden]" } else { class };
            let message = format!(
                "{key}={class} requires a Java class, which cannot run here; only the format of {supported} is built in"
            );
            let next =
                format!("if no topic has remote data in that class's format, remove {key} and set {URL}");
            out.push(settings.problem(key, message).next(next));
        }
    }
    if !settings.is_set(URL) && !settings.is_set(STORAGE_CLASS) {
        let problem = settings.problem(ENABLE, format!("{ENABLE} is true, but no store is configured"));
        out.push(problem.next(format!("write {URL}=s3://BUCKET/PREFIX")));
    }
    out
}
