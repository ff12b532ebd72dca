//! The bodies of requests: a schema, a configuration or a mode.

use ottla_schemas::{Compatibility, MAX_REFERENCES, MAX_SCHEMA_BYTES};
use serde::Deserialize;
use serde_json::Value;

use super::{MAX_BODY_BYTES, coerce};
use crate::annotations::{Annotations, Metadata, RuleSet, or_default};
use crate::content::{Content, LATEST, Reference};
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
    // PowerShell begins its files with a byte order mark.
    match serde_json::from_slice(body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body)) {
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
    /// Whether the version is -1, which asks for the schema to become the latest one even if an earlier version has it.
    pub(crate) must_be_latest: bool,
    /// Whether it asks for the tags in the latest version's text to be copied.
    pub(crate) propagates_tags: bool,
}

impl SchemaBody {
    pub(crate) fn is_without_text(&self) -> bool {
        self.content.text.trim().is_empty()
    }

    /// Whether it has neither a text nor annotations.
    pub(crate) fn is_empty(&self) -> bool {
        self.is_without_text() && self.content.annotations.is_absent()
    }

    pub(super) fn parse(mut body: Value) -> Result<SchemaBody, Response> {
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
        coerce::schema_body(&mut body);
        let propagates_tags = body["propagateSchemaTags"] == true;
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
        Ok(SchemaBody {
            content: content.into(),
            // Clients send 0 and -1 for none.
            id: read.id.filter(|id| *id > 0),
            version: read.version.filter(|version| *version > 0),
            must_be_latest: read.version == Some(LATEST),
            propagates_tags,
        })
    }
}

fn check_references(references: &[Reference]) -> Result<(), String> {
    if references.len() > MAX_REFERENCES {
        return Err(format!("it has more than {MAX_REFERENCES} references"));
    }
    let is_valid = |it: &Reference| !it.subject.is_empty() && (it.version > 0 || it.version == LATEST);
    match references.iter().all(is_valid) {
        true => Ok(()),
        false => Err("a reference needs a subject, and a version that is positive or -1".to_owned()),
    }
}

fn check_rules(rules: &RuleSet) -> Result<(), Response> {
    rules.check().map_err(|why| Response::error(code::INVALID_RULE_SET, &format!("Invalid rule set: {why}")))
}

/// The members of a configuration to change, under their stored names. `null` removes one.
#[derive(Debug, Clone)]
pub(crate) struct ConfigBody(pub(crate) Members);

impl ConfigBody {
    pub(super) fn parse(mut body: Value) -> Result<ConfigBody, Response> {
        if body.to_string().len() > MAX_CONFIG_BYTES {
            let message = format!("The configuration is larger than {} KiB.", MAX_CONFIG_BYTES >> 10);
            return Err(Response::error(code::TOO_LARGE, &message));
        }
        coerce::config_body(&mut body);
        let mut members = Members::new();
        members.extend(level(&body)?.map(|level| (LEVEL.to_owned(), level)));
        for (name, value) in body.as_object().into_iter().flatten() {
            members.extend(config_member(name, value)?.map(|value| (name.clone(), value)));
        }
        Ok(ConfigBody(members))
    }
}

/// Returns the new compatibility level, or `null` to remove it. A configuration that was fetched and changed also has the old
/// level, under its stored name.
fn level(body: &Value) -> Result<Option<Value>, Response> {
    let parse = |value: &Value| Some(Value::from(value.as_str()?.parse::<Compatibility>().ok()?.to_string()));
    let fetched = parse(&body[LEVEL]);
    match body.get("compatibility") {
        Some(Value::Null) => Ok(fetched.or(Some(Value::Null))),
        // Go clients send an empty level with a change of another member.
        Some(level) if *level != "" => parse(level).map(Some).ok_or_else(invalid_level),
        _ => Ok(fetched),
    }
}

/// Returns a member of a configuration in the form that is stored, or `None` for an unknown one.
fn config_member(name: &str, value: &Value) -> Result<Option<Value>, Response> {
    let invalid = |why: &dyn std::fmt::Display| {
        Response::error(code::INVALID_CONFIG, &format!("Invalid configuration: {name}: {why}"))
    };
    let convert: &dyn Fn() -> Result<Value, Response> = match name {
        "compatibilityPolicy" => &|| match value.as_str().map(str::to_ascii_uppercase) {
            Some(policy) if policy == "STRICT" || policy == "LENIENT" => Ok(policy.into()),
            _ => Err(invalid(&"it must be STRICT or LENIENT")),
        },
        "alias" | "aliasForDeks" | "compatibilityGroup" => {
            &|| value.as_str().map(Value::from).ok_or_else(|| invalid(&"it must be a string"))
        }
        "normalize" | "validateNewSchemas" | "validateFields" | "validateRules" => {
            &|| value.as_bool().map(Value::from).ok_or_else(|| invalid(&"it must be true or false"))
        }
        "defaultMetadata" | "overrideMetadata" => {
            &|| Metadata::deserialize(value).and_then(serde_json::to_value).map_err(|error| invalid(&error))
        }
        "defaultRuleSet" | "overrideRuleSet" => &|| {
            let rules = RuleSet::deserialize(value).map_err(|error| invalid(&error))?;
            check_rules(&rules)?;
            serde_json::to_value(rules).map_err(|error| invalid(&error))
        },
        _ => return Ok(None),
    };
    if value.is_null() || *value == "" { Ok(Some(Value::Null)) } else { convert().map(Some) }
}

fn invalid_level() -> Response {
    let message = "Invalid compatibility level. Valid values are none, backward, forward, full, backward_transitive, \
                   forward_transitive, and full_transitive";
    Response::error(code::INVALID_CONFIG, message)
}

pub(super) fn mode(body: &Value) -> Result<Option<&'static str>, Response> {
    if body.get("mode").is_some_and(Value::is_null) {
        return Ok(None);
    }
    let modes = [READ_WRITE, READ_ONLY, READ_ONLY_OVERRIDE, IMPORT];
    let given = body["mode"].as_str().unwrap_or_default();
    modes.into_iter().find(|mode| mode.eq_ignore_ascii_case(given)).map(Some).ok_or_else(|| {
        Response::error(code::INVALID_MODE, &format!("Invalid mode. Valid values are {}.", modes.join(", ")))
    })
}
