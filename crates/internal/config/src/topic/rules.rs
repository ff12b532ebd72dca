//! The complete configuration of a topic, including keys added after Kafka 4.3.

use std::collections::BTreeMap;
use std::ops::Deref;

use ottla_base::import::{ImportState, STATE_KEY};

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
    /// `ottla.import`, or its text if that is invalid.
    import: Option<Box<Result<ImportState, String>>>,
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

    /// Returns the state of the import that writes the topic, or the text of `ottla.import` if this version cannot read it.
    /// The topic is read-only for clients in both cases.
    #[must_use]
    pub fn import(&self) -> Option<Result<&ImportState, &str>> {
        self.import.as_deref().map(|state| state.as_ref().map_err(String::as_str))
    }

    /// Returns these rules with another import state.
    #[must_use]
    pub fn with_import(self, state: Option<ImportState>) -> TopicRules {
        TopicRules { import: state.map(|state| Box::new(Ok(state))), ..self }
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
            import: value(STATE_KEY)
                .map(|text| text.to_java())
                .map(|text| Box::new(text.parse::<ImportState>().map_err(|_| text))),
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
