//! The bodies of requests: a schema, a configuration or a mode.

use ottla_schemas::{Compatibility, MAX_REFERENCES, MAX_SCHEMA_BYTES};
use serde::Deserialize;
use serde_json::Value;

use super::MAX_BODY_BYTES;
use crate::annotations::{Annotations, Metadata, RuleSet, or_default};
use crate::content::{Content, Reference};
use crate::record::Members;
use crate::response::{Response, code};
use crate::state::{IMPORT, LEVEL, READ_ONLY, READ_ONLY_OVERRIDE, READ_WRITE};

/// The number of JSON values in a body. Each takes far more memory than its text.
const MAX_VALUES: usize = 20_000;
/// The size of a configuration.
const MAX_CONFIG_BYTES: usize = 256 << 10;
const MEDIA_TYPES: [&str; 4] = [
    "application/vnd.schemaregistry.v1+json",
    "application/vnd.schemaregistry+json",
    "application/json",
    "application/octet-stream",
];

pub(super) fn parse(content_type: Option<&str>, body: &[u8]) -> Result<Value, Response> {
    let media_type = content_type.and_then(|it| it.split(';').next()).map(str::trim);
    if media_type.is_some_and(|it| !MEDIA_TYPES.iter().any(|known| known.eq_ignore_ascii_case(it))) {
        return Err(Response::error(415, "HTTP 415 Unsupported Media Type"));
    }
    if body.len() > MAX_BODY_BYTES || count_values(body) > MAX_VALUES {
        let limits = format!("{} MiB or {MAX_VALUES} JSON values", MAX_BODY_BYTES >> 20);
        return Err(Response::error(code::TOO_LARGE, &format!("The body has more than {limits}.")));
    }
    match serde_json::from_slice(body) {
        Ok(object @ Value::Object(_)) => Ok(object),
        Err(error) if !body.is_empty() => {
            Err(Response::error(code::BAD_REQUEST, &format!("The body is not valid JSON: {error}")))
        }
        _ => Err(Response::error(code::UNSUPPORTED, "The body must be a JSON object.")),
    }
}

/// Counts the commas and opening brackets outside strings.
fn count_values(json: &[u8]) -> usize {
    let (mut count, mut is_in_string, mut bytes) = (0, false, json.iter());
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => drop(bytes.next()),
            b'"' => is_in_string = !is_in_string,
            b',' | b'[' | b'{' if !is_in_string => count += 1,
            _ => {}
        }
    }
    count
}

/// The schema of a registration, lookup or compatibility check.
#[derive(Debug, Clone)]
pub(crate) struct SchemaBody {
    /// Its text is empty if the request only changes the annotations. A reference to the latest version has -1.
    pub(crate) content: std::sync::Arc<Content>,
    pub(crate) id: Option<i32>,
    pub(crate) version: Option<i32>,
}

impl SchemaBody {
    pub(super) fn parse(body: Value) -> Result<SchemaBody, Response> {
        #[derive(Deserialize)]
        #[serde(rename_all = "camelCase")]
        struct Read {
            schema: Option<Box<str>>,
            schema_type: Option<String>,
            #[serde(default, deserialize_with = "or_default")]
            references: Vec<Reference>,
            metadata: Option<Box<Metadata>>,
            rule_set: Option<Box<RuleSet>>,
            id: Option<i32>,
            version: Option<i32>,
        }
        for member in ["schemaTagsToAdd", "schemaTagsToRemove"] {
            if body[member].as_array().is_some_and(|tags| !tags.is_empty()) {
                return Err(Response::invalid_schema(format!(
                    "{member} is not supported; edit the tags in the text"
                )));
            }
        }
        let read: Read = serde_json::from_value(body).map_err(Response::invalid_schema)?;
        let annotations = Annotations { metadata: read.metadata, rule_set: read.rule_set };
        let (schema_type, text) = (read.schema_type.unwrap_or_default(), read.schema.unwrap_or_default());
        let content = Content::new(&schema_type, text, read.references, annotations);
        if content.format().is_none() {
            return Err(Response::invalid_schema(format!(
                "its type {schema_type} is not AVRO, JSON or PROTOBUF"
            )));
        }
        if content.text.len() > MAX_SCHEMA_BYTES {
            let message = format!("The schema is larger than {} MiB.", MAX_SCHEMA_BYTES >> 20);
            return Err(Response::error(code::TOO_LARGE, &message));
        }
        check_references(&content.references).map_err(Response::invalid_schema)?;
        content.annotations.rule_set.as_deref().map_or(Ok(()), check_rules)?;
        // Clients send 0 and -1 for none.
        let (id, version) = (read.id.filter(|id| *id > 0), read.version.filter(|version| *version > 0));
        Ok(SchemaBody { content: content.into(), id, version })
    }
}

fn check_references(references: &[Reference]) -> Result<(), String> {
    if references.len() > MAX_REFERENCES {
        return Err(format!("it has more than {MAX_REFERENCES} references"));
    }
    let mut by_name = foldhash::HashMap::default();
    for reference @ Reference { name, subject, version } in references {
        if name.is_empty() || subject.is_empty() || (*version < 1 && *version != -1) {
            return Err(
                "a reference needs a name, a subject, and a version that is positive or -1".to_owned()
            );
        }
        if by_name.insert(name, reference).is_some_and(|other| other != reference) {
            return Err(format!("two different references are named {name}"));
        }
    }
    Ok(())
}

fn check_rules(rules: &RuleSet) -> Result<(), Response> {
    rules.check().map_err(|why| Response::error(code::INVALID_RULE_SET, &format!("Invalid rule set: {why}")))
}

/// The members of a configuration to change, under their stored names. `null` removes one.
#[derive(Debug, Clone)]
pub(crate) struct ConfigBody(pub(crate) Members);

impl ConfigBody {
    pub(super) fn parse(body: Value) -> Result<ConfigBody, Response> {
        if body.to_string().len() > MAX_CONFIG_BYTES {
            let message = format!("The configuration is larger than {} KiB.", MAX_CONFIG_BYTES >> 10);
            return Err(Response::error(code::TOO_LARGE, &message));
        }
        let mut members = Members::new();
        for (name, value) in body.as_object().into_iter().flatten() {
            let name = if name == "compatibility" { LEVEL } else { name };
            // Go clients send an empty level with a change of another member.
            if name == LEVEL && (*value == "" || (value.is_null() && members.contains_key(LEVEL))) {
                continue;
            }
            let value = if value.is_null() { Value::Null } else { config_member(name, value)? };
            members.insert(name.to_owned(), value);
        }
        match members.is_empty() {
            true => Err(invalid_level()),
            false => Ok(ConfigBody(members)),
        }
    }
}

/// Returns a member of a configuration in the form that is stored.
fn config_member(name: &str, value: &Value) -> Result<Value, Response> {
    let invalid = |why: &dyn std::fmt::Display| {
        Response::error(code::INVALID_CONFIG, &format!("Invalid configuration: {name}: {why}"))
    };
    match (name, value) {
        (LEVEL, _) => {
            let level = value.as_str().and_then(|it| it.parse::<Compatibility>().ok());
            Ok(level.ok_or_else(invalid_level)?.to_string().into())
        }
        ("compatibilityPolicy", _) => match value.as_str().map(str::to_ascii_uppercase) {
            Some(policy) if policy == "STRICT" || policy == "LENIENT" => Ok(policy.into()),
            _ => Err(invalid(&"it must be STRICT or LENIENT")),
        },
        ("alias" | "compatibilityGroup", Value::String(text)) if text.is_empty() => Ok(Value::Null),
        ("alias" | "compatibilityGroup", Value::String(_))
        | ("normalize" | "validateNewSchemas", Value::Bool(_))
        | ("validateFields", Value::Bool(false))
        | ("validateRules", Value::Bool(true)) => Ok(value.clone()),
        ("alias" | "compatibilityGroup", _) => Err(invalid(&"it must be a string")),
        ("normalize" | "validateNewSchemas", _) => Err(invalid(&"it must be true or false")),
        ("validateFields", _) => {
            Err(invalid(&"only false is supported; reserved field names are not checked"))
        }
        ("validateRules", _) => Err(invalid(&"only true is supported; the form of rules is always checked")),
        ("defaultMetadata" | "overrideMetadata", _) => {
            Metadata::deserialize(value).and_then(serde_json::to_value).map_err(|error| invalid(&error))
        }
        ("defaultRuleSet" | "overrideRuleSet", _) => {
            let rules = RuleSet::deserialize(value).map_err(|error| invalid(&error))?;
            check_rules(&rules)?;
            serde_json::to_value(rules).map_err(|error| invalid(&error))
        }
        _ => Err(invalid(&"this member is not supported")),
    }
}

fn invalid_level() -> Response {
    let message = "Invalid compatibility level. Valid values are none, backward, forward, full, backward_transitive, \
                   forward_transitive, and full_transitive";
    Response::error(code::INVALID_CONFIG, message)
}

pub(super) fn mode(body: &Value) -> Result<&'static str, Response> {
    let modes = [READ_WRITE, READ_ONLY, READ_ONLY_OVERRIDE, IMPORT];
    let given = body["mode"].as_str().unwrap_or_default();
    modes.into_iter().find(|mode| mode.eq_ignore_ascii_case(given)).ok_or_else(|| {
        Response::error(code::INVALID_MODE, &format!("Invalid mode. Valid values are {}.", modes.join(", ")))
    })
}
