//! The complete configuration of a topic, including keys added after Kafka 4.3.

use std::collections::BTreeMap;
use std::ops::Deref;

use super::{
    Overrides, Reader, RemoteRules, SchemaValidation, TopicConfig, default_value, schema_validation,
};
use crate::keys::topic_key;
use crate::settings::Settings;
use crate::value::{Value, ValueError};

/// A [`TopicConfig`], to which it dereferences, plus the keys added after Kafka 4.3. `TopicConfig` is
/// exhaustive and cannot gain fields; this type can.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct TopicRules {
    /// The keys of Kafka 4.3.
    pub config: TopicConfig,
    /// `max.decompressed.message.bytes`
    pub max_decompressed_message_bytes: i32,
    /// `errors.deadletterqueue.group.enable`
    pub takes_dead_letters: bool,
    /// The tiered storage settings.
    pub remote: RemoteRules,
    /// `ottla.schema.validation.key` and `ottla.schema.validation.value`
    pub schema_validation: [SchemaValidation; 2],
    /// Whether a setting that governs deletion cannot be read, so that nothing may be deleted or compacted.
    pub is_deletion_suspended: bool,
}

impl TopicRules {
    /// Extends `config`, which must come from [`TopicConfig::of_node`], with the broker's defaults for the
    /// newer keys.
    #[must_use]
    pub fn of_node(settings: &Settings, config: TopicConfig) -> TopicRules {
        TopicRules::read(config, &|key| default_value(settings, key))
    }

    /// Like [`TopicConfig::of_topic`].
    ///
    /// # Errors
    /// An override is invalid.
    pub fn of_topic(settings: &Settings, overrides: &Overrides) -> Result<TopicRules, ValueError> {
        let mut own: BTreeMap<&str, Value> = BTreeMap::new();
        for (name, text) in overrides {
            if let Some(key) = topic_key(name) {
                own.insert(key.name, key.parse(text)?);
            }
        }
        let value = |key: &str| own.get(key).cloned().or_else(|| default_value(settings, key));
        Ok(TopicRules::of_values(&value))
    }

    pub(super) fn of_values(value: &dyn Fn(&str) -> Option<Value>) -> TopicRules {
        TopicRules::read(TopicConfig::read(value), value)
    }

    fn read(config: TopicConfig, value: &dyn Fn(&str) -> Option<Value>) -> TopicRules {
        let read = Reader(value);
        TopicRules {
            remote: RemoteRules::read(&config, &read),
            config,
            schema_validation: schema_validation::read(&read),
            is_deletion_suspended: false,
            max_decompressed_message_bytes: read.int("max.decompressed.message.bytes"),
            takes_dead_letters: read.boolean("errors.deadletterqueue.group.enable"),
        }
    }
}

impl From<TopicConfig> for TopicRules {
    /// With Kafka's defaults for the later keys.
    fn from(config: TopicConfig) -> TopicRules {
        TopicRules::of_node(&Settings::default(), config)
    }
}

impl Default for TopicRules {
    fn default() -> TopicRules {
        TopicConfig::default().into()
    }
}

impl Deref for TopicRules {
    type Target = TopicConfig;

    fn deref(&self) -> &TopicConfig {
        &self.config
    }
}
