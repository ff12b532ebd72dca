//! The metadata and the rule set of a schema. The registry stores them, and clients run the rules.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};

/// The property in which a client can have the number of a version recorded.
const VERSION_PROPERTY: &str = "confluent:version";

/// An empty object differs from an absent one: it stops a version from inheriting.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Annotations {
    pub(crate) metadata: Option<Box<Metadata>>,
    pub(crate) rule_set: Option<Box<RuleSet>>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Metadata {
    #[serde(deserialize_with = "or_default", skip_serializing_if = "BTreeMap::is_empty")]
    tags: BTreeMap<String, BTreeSet<String>>,
    #[serde(deserialize_with = "strings", skip_serializing_if = "BTreeMap::is_empty")]
    properties: BTreeMap<String, String>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "BTreeSet::is_empty")]
    sensitive: BTreeSet<String>,
    #[serde(flatten, deserialize_with = "without_nulls")]
    unknown: Map<String, Value>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct RuleSet {
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    migration_rules: Vec<Rule>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    domain_rules: Vec<Rule>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    encoding_rules: Vec<Rule>,
    #[serde(flatten, deserialize_with = "without_nulls")]
    unknown: Map<String, Value>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Rule {
    #[serde(deserialize_with = "or_default")]
    name: String,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "String::is_empty")]
    doc: String,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "String::is_empty")]
    kind: String,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "String::is_empty")]
    mode: String,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "String::is_empty")]
    r#type: String,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "BTreeSet::is_empty")]
    tags: BTreeSet<String>,
    #[serde(deserialize_with = "strings", skip_serializing_if = "BTreeMap::is_empty")]
    params: BTreeMap<String, String>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "String::is_empty")]
    expr: String,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "String::is_empty")]
    on_success: String,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "String::is_empty")]
    on_failure: String,
    #[serde(deserialize_with = "or_default")]
    disabled: bool,
    #[serde(flatten, deserialize_with = "without_nulls")]
    unknown: Map<String, Value>,
}

impl Annotations {
    pub(crate) fn is_absent(&self) -> bool {
        self.metadata.is_none() && self.rule_set.is_none()
    }

    pub(crate) fn property(&self, name: &str) -> Option<&str> {
        self.metadata.as_ref()?.properties.get(name).map(String::as_str)
    }

    pub(crate) fn has_rule_of_type(&self, name: &str) -> bool {
        self.rule_set.iter().flat_map(|set| set.rules()).any(|rule| rule.r#type == name)
    }

    /// The version that the metadata names. A client sends 0 to have it filled in.
    pub(crate) fn version(&self) -> Option<i32> {
        self.property(VERSION_PROPERTY)?.parse().ok().filter(|version| *version > 0)
    }

    /// Updates the version in the metadata, if it has one.
    pub(crate) fn set_version(&mut self, version: i32) {
        if let Some(value) = self.metadata.as_mut().and_then(|it| it.properties.get_mut(VERSION_PROPERTY)) {
            *value = version.to_string();
        }
    }

    /// Makes the metadata record the number of its version.
    pub(crate) fn record_version(&mut self, version: i32) {
        self.metadata
            .get_or_insert_default()
            .properties
            .insert(VERSION_PROPERTY.to_owned(), version.to_string());
    }

    /// The names that no top-level field may have.
    pub(crate) fn reserved_names(&self) -> BTreeSet<&str> {
        let names = self.property("confluent:reserved").unwrap_or_default().split(',');
        names.map(str::trim).filter(|name| !name.is_empty()).collect()
    }

    /// Whether a request with these annotations means the version `number`, which has `stored`.
    pub(crate) fn selects(&self, stored: &Annotations, number: i32) -> bool {
        let numbered = |annotations: &Annotations, version| {
            let mut numbered = annotations.clone();
            numbered.record_version(version);
            numbered
        };
        match (self.version(), stored.version()) {
            (None, Some(version)) => numbered(self, version) == *stored,
            (Some(_), None) => *self == numbered(stored, number),
            _ => self == stored,
        }
    }

    /// Adds `later`, whose tags, properties and rules replace those of the same name.
    pub(crate) fn merge(&mut self, later: Annotations) {
        if let Some(later) = later.metadata {
            let metadata = self.metadata.get_or_insert_default();
            metadata.tags.extend(later.tags);
            metadata.properties.extend(later.properties);
            metadata.sensitive.extend(later.sensitive);
            metadata.unknown.extend(later.unknown);
        }
        if let Some(later) = later.rule_set {
            let set = self.rule_set.get_or_insert_default();
            for (rules, later) in [
                (&mut set.migration_rules, later.migration_rules),
                (&mut set.domain_rules, later.domain_rules),
                (&mut set.encoding_rules, later.encoding_rules),
            ] {
                let names: foldhash::HashSet<&str> = later.iter().map(|rule| &*rule.name).collect();
                rules.retain(|rule| !names.contains(&*rule.name));
                rules.extend(later);
            }
            set.unknown.extend(later.unknown);
        }
    }

    /// Passes on the bytes that are part of a GUID.
    pub(crate) fn digest(&self, add: &mut dyn FnMut(&str)) {
        if let Some(metadata) = &self.metadata {
            add("\u{1}");
            for (path, tags) in &metadata.tags {
                add(path);
                tags.iter().for_each(|tag| add(tag));
            }
            metadata.properties.iter().flat_map(|(key, value)| [key, value]).for_each(|text| add(text));
            metadata.sensitive.iter().for_each(|name| add(name));
        }
        if let Some(set) = &self.rule_set {
            add("\u{1}");
            for rule in set.rules() {
                let texts = [&rule.name, &rule.doc, &rule.kind, &rule.mode, &rule.r#type].into_iter();
                let texts =
                    texts.chain(&rule.tags).chain(rule.params.iter().flat_map(|(key, value)| [key, value]));
                texts.chain([&rule.expr, &rule.on_success, &rule.on_failure]).for_each(|text| add(text));
                if rule.disabled {
                    add("\u{1}");
                }
            }
        }
    }
}

impl RuleSet {
    fn rules(&self) -> impl Iterator<Item = &Rule> {
        self.migration_rules.iter().chain(&self.domain_rules).chain(&self.encoding_rules)
    }

    /// Checks that clients can read the rules. Expressions are not evaluated.
    pub(crate) fn check(&self) -> Result<(), String> {
        const ON_RECORDS: [&str; 3] = ["WRITE", "READ", "WRITEREAD"];
        let mut names = foldhash::HashSet::default();
        for (rules, modes) in [
            (&self.migration_rules, ["UPGRADE", "DOWNGRADE", "UPDOWN"]),
            (&self.domain_rules, ON_RECORDS),
            (&self.encoding_rules, ON_RECORDS),
        ] {
            for Rule { name, kind, mode, r#type, .. } in rules {
                if name.is_empty() || r#type.is_empty() {
                    return Err("every rule needs a name and a type".to_owned());
                } else if !names.insert(name) {
                    return Err(format!("two rules are named {name}"));
                } else if !["TRANSFORM", "CONDITION"].contains(&kind.as_str()) {
                    return Err(format!("the kind of the rule {name} must be TRANSFORM or CONDITION"));
                } else if !modes.contains(&mode.as_str()) {
                    return Err(format!("the mode of the rule {name} must be one of {}", modes.join(", ")));
                }
            }
        }
        Ok(())
    }
}

/// Reads `null` as the default value.
pub(crate) fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    from: D,
) -> Result<T, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}

fn without_nulls<'de, D: Deserializer<'de>>(from: D) -> Result<Map<String, Value>, D::Error> {
    let mut members = Map::deserialize(from)?;
    members.retain(|_, value| !value.is_null());
    Ok(members)
}

/// Reads an object of strings. Numbers and Booleans become strings.
fn strings<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeMap<String, String>, D::Error> {
    let mut strings = BTreeMap::new();
    for (key, value) in or_default::<D, Map<String, Value>>(from)? {
        match value {
            Value::Null => None,
            Value::String(text) => strings.insert(key, text),
            Value::Bool(_) | Value::Number(_) => strings.insert(key, value.to_string()),
            _ => return Err(D::Error::custom(format!("the value of {key} is not a string"))),
        };
    }
    Ok(strings)
}
