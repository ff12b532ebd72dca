//! The schemas, versions and settings that a registry returns.

use ottla_schemas::Format;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

/// A schema as the registry stores it. It serializes to the body of a registration.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SchemaSource {
    /// The schema's language.
    #[serde(rename = "schemaType", default, deserialize_with = "null_as_default")]
    pub format: Format,
    /// The schema's text.
    pub schema: String,
    /// The schemas that it imports directly.
    #[serde(default, deserialize_with = "null_as_default", skip_serializing_if = "Vec::is_empty")]
    pub references: Vec<Reference>,
    /// The rules that Confluent's serializers apply to the data, or null.
    #[serde(rename = "ruleSet", default, skip_serializing_if = "Value::is_null")]
    pub rule_set: Value,
}

impl SchemaSource {
    /// Creates a schema without rules.
    pub fn new(format: Format, schema: String, references: Vec<Reference>) -> SchemaSource {
        SchemaSource { format, schema, references, rule_set: Value::Null }
    }

    /// Returns why a producer that runs no rules must not use this schema: an enabled rule transforms the data when it
    /// is written. Without its `ENCRYPT` rule, for example, a secret field would be stored in clear text.
    pub fn write_obstacle(&self) -> Option<String> {
        let lists = self.rule_set.as_object().into_iter().flat_map(|lists| lists.values());
        lists.filter_map(Value::as_array).flatten().find_map(|rule| {
            let text = |member: &str| rule[member].as_str().unwrap_or_default();
            let is = |member: &str, values: &[&str]| values.iter().any(|it| text(member).eq_ignore_ascii_case(it));
            let encrypts = is("type", &["ENCRYPT", "ENCRYPT_PAYLOAD"]);
            // A kind or mode that is missing or unknown counts as a transformation on writes.
            let is_harmless = is("kind", &["CONDITION"]) || is("mode", &["READ", "UPGRADE", "DOWNGRADE", "UPDOWN"]);
            (rule["disabled"] != true && (encrypts || !is_harmless)).then(|| {
                let effect = if encrypts { "encrypts" } else { "transforms" };
                format!(
                    "its rule {:.100} ({:.100}) {effect} the data, and Ottla does not run rules. Produce with a serializer that does",
                    text("name"),
                    text("type")
                )
            })
        })
    }
}

/// A schema that another schema imports.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Reference {
    /// The Avro type name, Protobuf import path or JSON Schema `$ref`.
    pub name: String,
    /// The subject of the imported schema.
    pub subject: String,
    /// Its version, or -1 for the latest.
    pub version: i32,
}

impl Reference {
    /// Creates a reference.
    pub fn new(name: String, subject: String, version: i32) -> Reference {
        Reference { name, subject, version }
    }
}

/// A version of a subject.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Version {
    /// The version's number, from 1.
    pub version: i32,
    /// The schema's ID.
    pub id: i32,
    /// The schema's GUID, if the registry has GUIDs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guid: Option<String>,
    /// The schema.
    #[serde(flatten)]
    pub source: SchemaSource,
}

/// The settings that apply to a subject.
#[derive(Debug, Clone, Deserialize)]
#[non_exhaustive]
pub struct SubjectConfig {
    /// The compatibility level, such as `BACKWARD`.
    #[serde(rename = "compatibilityLevel")]
    pub level: Option<String>,
    /// `STRICT` or `LENIENT`, for JSON Schema.
    #[serde(rename = "compatibilityPolicy")]
    pub policy: Option<String>,
}

fn null_as_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(from: D) -> Result<T, D::Error> {
    Option::<T>::deserialize(from).map(Option::unwrap_or_default)
}
