//! Builds DescribeConfigs results: each key's effective value, source and synonyms. Kafka's precedence and
//! quirks are reproduced exactly, because tools print these results.
//!
//! Precedence, highest first: topic override, per-broker dynamic config, cluster-wide dynamic default,
//! properties file, built-in default.

use ottla_base::sort::StableSort;

use crate::alter::Resource;
use crate::dynamic;
use crate::error::ConfigError;
use crate::key::{Key, Update};
use crate::keys::{
    client_metrics_key, client_metrics_keys, group_key, group_keys, group_synonym, is_dynamic_only,
    listener_base, looks_like_a_key, node_key, node_keys, node_synonyms, topic_key, topic_keys,
    topic_synonyms,
};
use crate::node::{NodeConfig, OpsListener};
use crate::older::{self, Inherited};
use crate::problem::Problem;
use crate::settings::Origin;
use crate::topic::{Overrides, default_value};

/// The key of the node's operations port.
pub const OPS_LISTENER: &str = "ottla.ops.listener";

/// The source of a value (Kafka's `ConfigSource`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Source {
    /// Set for the topic (DYNAMIC_TOPIC_CONFIG).
    Topic,
    /// Set dynamically for this broker (DYNAMIC_BROKER_CONFIG).
    Broker,
    /// Set dynamically for all brokers (DYNAMIC_DEFAULT_BROKER_CONFIG).
    Cluster,
    /// From the file (STATIC_BROKER_CONFIG).
    File,
    /// The built-in default (DEFAULT_CONFIG).
    Default,
    /// The level of a logger (DYNAMIC_BROKER_LOGGER_CONFIG).
    Logger,
    /// Set for the client metrics subscription (DYNAMIC_CLIENT_METRICS_CONFIG).
    ClientMetrics,
    /// Set for the group (DYNAMIC_GROUP_CONFIG).
    Group,
}

impl Source {
    /// The number in a DescribeConfigs response.
    #[must_use]
    pub fn wire(self) -> i8 {
        match self {
            Self::Topic => 1,
            Self::Broker => 2,
            Self::Cluster => 3,
            Self::File => 4,
            Self::Default => 5,
            Self::Logger => 6,
            Self::ClientMetrics => 7,
            Self::Group => 8,
        }
    }

    /// The name that tools print.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Topic => "DYNAMIC_TOPIC_CONFIG",
            Self::Broker => "DYNAMIC_BROKER_CONFIG",
            Self::Cluster => "DYNAMIC_DEFAULT_BROKER_CONFIG",
            Self::File => "STATIC_BROKER_CONFIG",
            Self::Default => "DEFAULT_CONFIG",
            Self::Logger => "DYNAMIC_BROKER_LOGGER_CONFIG",
            Self::ClientMetrics => "DYNAMIC_CLIENT_METRICS_CONFIG",
            Self::Group => "DYNAMIC_GROUP_CONFIG",
        }
    }
}

/// A value of a key at one level of precedence (Kafka's `ConfigSynonym`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Synonym {
    /// The key under which the value is set.
    pub name: String,
    /// The value, `None` for secrets.
    pub value: Option<String>,
    /// The source of the value.
    pub source: Source,
}

/// One entry of a DescribeConfigs result (Kafka's `ConfigEntry`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigEntry {
    /// The key.
    pub name: String,
    /// The effective value; `None` if it is sensitive or unset.
    pub value: Option<String>,
    /// The source of the effective value.
    pub source: Source,
    /// Whether it must not be shown.
    pub is_sensitive: bool,
    /// Whether dynamic updates are rejected.
    pub read_only: bool,
    /// All values found, in order of precedence.
    pub synonyms: Vec<Synonym>,
    /// The `ConfigType` id; 0 for unknown keys.
    pub kind: i8,
    /// The key's description.
    pub documentation: Option<&'static str>,
}

/// A broker's configuration by level: properties file, cluster-wide dynamic defaults and per-broker dynamic
/// overrides.
#[derive(Debug, Clone, PartialEq)]
pub struct BrokerConfigs {
    file: NodeConfig,
    cluster: Overrides,
    broker: Overrides,
    current: NodeConfig,
    /// The stored dynamic settings that `current` lacks.
    ignored: std::collections::BTreeSet<String>,
    /// Those of `ignored` that are allowed at their level.
    unapplied: std::collections::BTreeSet<String>,
    /// `cluster` and `broker` with their references resolved.
    resolved: [dynamic::Level; 2],
    inherited: Inherited,
}

impl BrokerConfigs {
    /// Creates a configuration with no dynamic values.
    #[must_use]
    pub fn new(file: NodeConfig) -> Self {
        Self {
            current: file.clone(),
            file,
            cluster: Overrides::new(),
            broker: Overrides::new(),
            ignored: Default::default(),
            unapplied: Default::default(),
            resolved: Default::default(),
            inherited: Inherited::default(),
        }
    }

    /// Sets the level of the cluster's `metadata.version`. Below 4.0, topics have the timestamp limits of Kafka 3. Returns
    /// whether that changes the rules of topics.
    pub fn set_metadata_version(&mut self, level: i16) -> bool {
        let is_kafka_3 = level < older::KAFKA_4_LEVEL;
        std::mem::replace(&mut self.inherited.is_kafka_3, is_kafka_3) != is_kafka_3
    }

    /// Replaces the dynamic levels with the values from the metadata. Entries that cannot be applied are
    /// skipped and returned for logging. An unchanged entry whose reference can no longer be resolved keeps its value.
    pub fn set_dynamic(&mut self, cluster: &Overrides, broker: &Overrides) -> Vec<Problem> {
        self.inherited.segment_bytes = older::small_default_segment_bytes(cluster, broker);
        let (cluster, broker) =
            (&older::without_small_segments(cluster), &older::without_small_segments(broker));
        let mut problems = Vec::new();
        let (file, [last_over, last_own]) = (self.file.settings(), &self.resolved);
        let mut over =
            dynamic::applicable_after((&self.cluster, last_over), file, cluster, false, &mut problems);
        let mut own = dynamic::applicable_after((&self.broker, last_own), file, broker, true, &mut problems);
        // Keep the values as written, so that DescribeConfigs shows a provider reference and not the secret
        // it resolves to.
        let set = |values: &Overrides, applied: &Overrides| -> Overrides {
            let applied = values.iter().filter(|(name, _)| applied.contains_key(*name));
            applied.map(|(name, value)| (name.clone(), value.clone())).collect()
        };
        loop {
            let errors = match self.file.overlaid(&over, &own, &mut problems) {
                Ok(current) => {
                    (self.cluster, self.broker) = (set(cluster, &over.values), set(broker, &own.values));
                    (self.current, self.resolved) = (current, [over, own]);
                    break;
                }
                Err(errors) => errors,
            };
            // Try again without the settings at fault. If none is named, the previous levels stay.
            let at_fault = errors.iter().filter_map(|error| error.key.as_ref());
            let dropped = at_fault.filter(|key| own.remove(key) || over.remove(key)).count();
            problems.extend(errors);
            if dropped == 0 {
                break;
            }
        }
        // A per-broker value hides the cluster's.
        let levels = [(cluster, &self.cluster), (broker, &self.broker)];
        self.ignored.clear();
        for (stored, applied) in levels {
            for (name, value) in stored {
                match applied.get(name) == Some(value) {
                    true => self.ignored.remove(name),
                    false => self.ignored.insert(name.clone()),
                };
            }
        }
        let is_allowed = |name: &&String| dynamic::level_error(name, broker.contains_key(*name)).is_none();
        self.unapplied = self.ignored.iter().filter(is_allowed).cloned().collect();
        problems
    }

    /// Returns the keys of the stored dynamic settings that should be in force and are not, so that
    /// [`Self::current`] has another value for them.
    pub fn unapplied(&self) -> impl Iterator<Item = &str> {
        self.unapplied.iter().map(String::as_str)
    }

    /// Returns the rules of a topic whose `overrides` come from the metadata, and a description of each setting that cannot
    /// be read. Such a setting gets its default. If it governs deletion, or is a broker default that does, then
    /// [deletion is suspended](crate::TopicConfig::suspend_deletion).
    #[must_use]
    pub fn topic_rules(&self, overrides: &Overrides) -> (crate::TopicConfig, Vec<String>) {
        let settings = self.current.settings();
        let mut all = overrides.clone();
        all.extend(self.inherited.values(settings, overrides));
        if all.is_empty() && self.ignored.is_empty() {
            return (self.current.topic_defaults.clone(), Vec::new());
        }
        crate::TopicConfig::of_stored(settings, &self.ignored, &all)
    }

    /// The configuration from the file.
    #[must_use]
    pub fn file(&self) -> &NodeConfig {
        &self.file
    }

    /// Returns the effective configuration.
    #[must_use]
    pub fn current(&self) -> &NodeConfig {
        &self.current
    }

    /// Filters per-broker (`per_broker`) or cluster-wide values down to those that can be applied. Updates
    /// start from the result, so that one stored invalid value does not block changes to other keys.
    #[must_use]
    pub fn applicable(values: &Overrides, per_broker: bool) -> Overrides {
        let level = (dynamic::Level::unresolved(values), Vec::new());
        dynamic::without_invalid(level, per_broker, &mut Vec::new()).values
    }

    /// Validates `after` as the new per-broker (`per_broker`) or cluster-wide level.
    ///
    /// # Errors
    /// The first violation, with Kafka's message.
    pub fn validate(&self, after: &Overrides, per_broker: bool) -> Result<NodeConfig, ConfigError> {
        dynamic::validate_broker(&self.file, &self.cluster, &self.broker, after, per_broker)
    }

    /// Describes every key of this broker, sorted by name.
    #[must_use]
    pub fn describe_broker(&self) -> Vec<ConfigEntry> {
        let settings = self.current.settings();
        let mut out: Vec<ConfigEntry> = Vec::with_capacity(node_keys().len());
        for key in node_keys() {
            let set = settings.raw(key.name);
            let hidden = key.internal || is_dynamic_only(key.name);
            if hidden && set.is_none() {
                continue;
            }
            let value = match settings.value(key.name) {
                _ if settings.is_provided(key.name) => self.set_to(key.name),
                Ok(value) => value.map(|value| value.to_java()),
                Err(_) => set.map(str::to_owned),
            };
            out.push(self.describe_node_key(key.name, value, true));
        }
        for (name, setting) in settings.iter() {
            // Kafka lists every entry, even a line of a PEM key whose continuation backslash is missing.
            // Those are omitted here.
            if node_key(name).is_none() && looks_like_a_key(name) {
                let value = Some(setting.value.clone()).filter(|_| !settings.is_provided(name));
                out.push(self.describe_node_key(name, value.or_else(|| self.set_to(name)), true));
            }
        }
        out.stable_sort_by(|a, b| a.name.cmp(&b.name));
        out
    }

    /// Returns a key's dynamic value as written.
    fn set_to(&self, name: &str) -> Option<String> {
        self.broker.get(name).or_else(|| self.cluster.get(name)).cloned()
    }

    /// Describes [`OPS_LISTENER`] for a request that names it. Returns `None` unless the listener has a fixed
    /// address.
    #[must_use]
    pub fn describe_ops_listener(&self) -> Option<ConfigEntry> {
        let OpsListener::At(at) = &self.file.ops_listener else { return None };
        Some(self.describe_node_key(OPS_LISTENER, Some(at.to_string()), true))
    }

    /// Describes the cluster-wide dynamic defaults (the broker resource with an empty name).
    #[must_use]
    pub fn describe_cluster(&self) -> Vec<ConfigEntry> {
        self.cluster
            .iter()
            .map(|(name, value)| self.describe_node_key(name, Some(value.clone()), false))
            .collect()
    }

    fn describe_node_key(&self, name: &str, value: Option<String>, per_broker: bool) -> ConfigEntry {
        let key = node_key(name).or_else(|| node_key(listener_base(name)?));
        // A file value resolved by a config provider is always sensitive.
        let is_sensitive = key.is_none_or(Key::is_sensitive) || self.file.settings().is_provided(name);
        let mut synonyms = self.synonyms(name, is_sensitive);
        synonyms.retain(|synonym| per_broker || synonym.source == Source::Cluster);
        ConfigEntry {
            name: name.to_owned(),
            value: value.filter(|_| !is_sensitive),
            source: synonyms.first().map_or(Source::Default, |first| first.source),
            is_sensitive,
            read_only: node_key(name).is_none_or(|key| key.update == Update::ReadOnly),
            synonyms,
            kind: key.map_or(0, |key| key.kind.wire()),
            documentation: node_key(name).map(|key| key.doc),
        }
    }

    /// Returns a node key's synonyms in order of precedence. As in Kafka, entries before the first one with
    /// the key's own name are dropped, so `log.retention.hours` in the file does not make `log.retention.ms`
    /// a static config.
    fn synonyms(&self, name: &str, is_sensitive: bool) -> Vec<Synonym> {
        let names = node_synonyms(name, true);
        let mut out = Vec::new();
        let mut level = |source: Source, find: &dyn Fn(&str) -> Option<String>| {
            for name in &names {
                if let Some(value) = find(name) {
                    let value = Some(value).filter(|_| !is_sensitive);
                    out.push(Synonym { name: (*name).to_owned(), value, source });
                }
            }
        };
        level(Source::Broker, &|name| self.broker.get(name).cloned());
        level(Source::Cluster, &|name| self.cluster.get(name).cloned());
        // A value that follows from another key is a default: Strimzi restarts a broker that reports a key which its file
        // lacks. Apache Kafka reports both spellings of the node id as set, and Strimzi expects that.
        let file = self.file.settings();
        let is_derived = |name: &str| {
            file.place(name) == Some(&Origin::Synonym) && !["node.id", "broker.id"].contains(&name)
        };
        level(Source::File, &|name| file.raw(name).filter(|_| !is_derived(name)).map(str::to_owned));
        // Dynamic-only keys have a default value but no DEFAULT_CONFIG synonym.
        level(Source::Default, &|name| {
            let key = node_key(name).filter(|_| !is_dynamic_only(name))?;
            file.raw(name).filter(|_| is_derived(name)).or(key.default_text()).map(str::to_owned)
        });
        let first = out.iter().position(|synonym| synonym.name == name).unwrap_or(out.len());
        out.split_off(first)
    }

    /// Describes every key of a topic with the overrides `own`, sorted by name.
    #[must_use]
    pub fn describe_topic(&self, own: &Overrides) -> Vec<ConfigEntry> {
        self.describe_topic_keys(own, &[])
    }

    /// Like [`Self::describe_topic`], but builds only the entries of `keys`. An empty list selects all.
    #[must_use]
    pub fn describe_topic_keys(&self, own: &Overrides, keys: &[String]) -> Vec<ConfigEntry> {
        let settings = self.current.settings();
        let inherited = self.inherited.values(settings, own);
        let unknown = own.keys().filter(|name| topic_key(name).is_none()).map(String::as_str);
        let known =
            topic_keys().iter().filter(|key| !key.internal || own.contains_key(key.name)).map(|key| key.name);
        let mut out: Vec<ConfigEntry> = known
            .chain(unknown)
            .filter(|name| keys.is_empty() || keys.iter().any(|key| key == name))
            .map(|name| {
                let key = topic_key(name);
                let is_sensitive = Resource::Topic.is_sensitive(name) && !older::is_removed(name);
                let value = match (inherited.get(name).or_else(|| own.get(name)), key) {
                    (Some(text), Some(key)) => {
                        Some(key.parse(text).map_or_else(|_| text.clone(), |v| v.to_java()))
                    }
                    (Some(text), None) => Some(text.clone()),
                    (None, _) => default_value(settings, name).map(|value| value.to_java()),
                };
                let value = value.filter(|_| !is_sensitive);
                let mut synonyms = topic_synonyms(name)
                    .first()
                    .map(|synonym| self.synonyms(synonym.name, is_sensitive))
                    .unwrap_or_default();
                if own.contains_key(name) {
                    synonyms.insert(
                        0,
                        Synonym { name: name.to_owned(), value: value.clone(), source: Source::Topic },
                    );
                }
                described(name, key, value, is_sensitive, synonyms)
            })
            .collect();
        out.stable_sort_by(|a, b| a.name.cmp(&b.name));
        out
    }

    /// Describes every key of a group with the overrides `own`, sorted by name.
    #[must_use]
    pub fn describe_group(&self, own: &Overrides) -> Vec<ConfigEntry> {
        let settings = self.current.settings();
        let one = |key: &'static Key| {
            let set =
                own.get(key.name).map(|text| key.parse(text).map_or_else(|_| text.clone(), |v| v.to_java()));
            let value =
                set.or_else(|| crate::group::group_default(settings, key.name).map(|value| value.to_java()));
            let mut synonyms = match group_synonym(key.name) {
                Some(node_key) => self.synonyms(node_key.name, false),
                None => key
                    .default_text()
                    .map(|text| Synonym {
                        name: key.name.to_owned(),
                        value: Some(text.to_owned()),
                        source: Source::Default,
                    })
                    .into_iter()
                    .collect(),
            };
            if own.contains_key(key.name) {
                let own = Synonym { name: key.name.to_owned(), value: value.clone(), source: Source::Group };
                synonyms.insert(0, own);
            }
            described(key.name, group_key(key.name), value, false, synonyms)
        };
        group_keys().iter().map(one).collect()
    }
}

/// Describes every key of a client metrics subscription, sorted by name.
#[must_use]
pub fn describe_client_metrics(own: &Overrides) -> Vec<ConfigEntry> {
    let one = |key: &'static Key| {
        let set =
            own.get(key.name).map(|text| key.parse(text).map_or_else(|_| text.clone(), |v| v.to_java()));
        let synonyms = set
            .iter()
            .map(|value| Synonym {
                name: key.name.to_owned(),
                value: Some(value.clone()),
                source: Source::ClientMetrics,
            })
            .collect();
        let value = set.or_else(|| key.default_text().map(str::to_owned));
        described(key.name, client_metrics_key(key.name), value, false, synonyms)
    };
    client_metrics_keys().iter().map(one).collect()
}

fn described(
    name: &str,
    key: Option<&'static Key>,
    value: Option<String>,
    is_sensitive: bool,
    synonyms: Vec<Synonym>,
) -> ConfigEntry {
    ConfigEntry {
        name: name.to_owned(),
        value,
        source: synonyms.first().map_or(Source::Default, |first| first.source),
        is_sensitive,
        read_only: false,
        synonyms,
        kind: key.map_or(0, |key| key.kind.wire()),
        documentation: key.map(|key| key.doc),
    }
}

/// A topic config entry in a CreateTopics response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EffectiveConfig {
    /// The key.
    pub name: &'static str,
    /// The value in the topic's unit.
    pub value: Option<String>,
    /// The source of the value.
    pub source: Source,
    /// Whether it must not be shown.
    pub is_sensitive: bool,
}

/// Resolves a topic's effective configuration for a CreateTopics response, sorted by name (Kafka's
/// `KafkaConfigSchema.resolveEffectiveTopicConfigs`).
///
/// `node` holds the dynamic values of the controller's own node. Unlike in DescribeConfigs,
/// `log.retention.hours` in the file makes `retention.ms` a static config.
#[must_use]
pub fn effective_topic(
    file: &NodeConfig,
    topic: &Overrides,
    node: &Overrides,
    cluster: &Overrides,
) -> Vec<EffectiveConfig> {
    let shown = topic_keys().iter().filter(|key| !key.internal || topic.contains_key(key.name));
    shown
        .map(|key| {
            let synonyms = topic_synonyms(key.name);
            let at = |source: Source, find: &dyn Fn(&str) -> Option<String>| {
                let found = synonyms.iter().find_map(|synonym| Some((synonym, find(synonym.name)?)));
                found.map(|(synonym, value)| (scaled(value, synonym.scale), source))
            };
            let (value, source) = topic
                .get(key.name)
                .map(|value| (Some(value.clone()), Source::Topic))
                .or_else(|| at(Source::Broker, &|name| node.get(name).cloned()))
                .or_else(|| at(Source::Cluster, &|name| cluster.get(name).cloned()))
                .or_else(|| at(Source::File, &|name| file.settings().raw(name).map(str::to_owned)))
                .unwrap_or_else(|| (key.default_text().map(str::to_owned), Source::Default));
            let value = value.filter(|_| !key.is_sensitive());
            EffectiveConfig { name: key.name, value, source, is_sensitive: key.is_sensitive() }
        })
        .collect()
}

/// Converts a value to the topic key's unit. As in Kafka, a non-numeric value converts to 0.
fn scaled(value: String, scale: i64) -> Option<String> {
    if scale == 1 {
        return Some(value);
    }
    let number: i64 = value.trim().parse::<i32>().unwrap_or(0).into();
    Some((number * scale).to_string())
}
