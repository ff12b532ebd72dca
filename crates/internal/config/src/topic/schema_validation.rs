//! The topic settings for the validation of records against the schema registry.

use super::Reader;

pub(super) const KEYS: [&str; 2] = ["ottla.schema.validation.key", "ottla.schema.validation.value"];

/// How the leader checks the keys or the values of a topic.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum SchemaValidation {
    /// Not at all.
    #[default]
    None,
    /// Each must carry the ID of a schema that is registered for the topic's subject.
    Id,
    /// Each must also be a valid encoding of that schema.
    Payload,
}

/// Returns the settings for keys and for values.
pub(super) fn read(read: &Reader<'_>) -> [SchemaValidation; 2] {
    KEYS.map(|key| match read.text(key).as_str() {
        "none" => SchemaValidation::None,
        "id" => SchemaValidation::Id,
        _ => SchemaValidation::Payload,
    })
}
