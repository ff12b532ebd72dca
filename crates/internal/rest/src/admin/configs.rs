//! The configurations of topics, of brokers and of the whole cluster in v3.

use std::time::Duration;

use ottla_admin::{ConfigChange, ConfigEntry, ConfigResourceType};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::v3::{Api, topic_path};
use crate::call::segment;
use crate::error::{DENIED, Error, NOT_FOUND, Result, UNPROCESSABLE};
use crate::reply::Reply;
use crate::routes;

/// The names of DescribeConfigs' sources, by their codes.
const SOURCES: [&str; 7] = [
    "UNKNOWN",
    "DYNAMIC_TOPIC_CONFIG",
    "DYNAMIC_BROKER_CONFIG",
    "DYNAMIC_DEFAULT_BROKER_CONFIG",
    "STATIC_BROKER_CONFIG",
    "DEFAULT_CONFIG",
    "DYNAMIC_BROKER_LOGGER_CONFIG",
];
const VISIBILITY_WAIT: Duration = Duration::from_millis(200);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Alter {
    data: Vec<Change>,
    validate_only: Option<bool>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Change {
    #[serde(default)]
    name: String,
    #[serde(default)]
    value: Value,
    operation: Option<Operation>,
}

#[derive(Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum Operation {
    Set,
    Delete,
}

/// Returns the text of a value, which clients also send as a number or boolean.
pub(super) fn text(value: Value) -> Option<String> {
    match value {
        Value::Null => None,
        Value::String(text) => Some(text),
        other => Some(other.to_string()),
    }
}

impl Change {
    /// A missing value is no deletion, because the default of a retention may delete records.
    fn checked(self) -> Result<(String, Option<String>)> {
        match (self.operation, text(self.value)) {
            (Some(Operation::Delete), _) => Ok((self.name, None)),
            (_, Some(value)) => Ok((self.name, Some(value))),
            (_, None) => {
                Err(Error::new(UNPROCESSABLE, format!("{} has no value; to reset it, use DELETE", self.name)))
            }
        }
    }
}

/// Returns the kind and the path of a resource's configurations, and the field that names the resource.
fn place(kind: ConfigResourceType, name: &str) -> (&'static str, String, Value) {
    match (kind, name.parse::<i32>()) {
        (ConfigResourceType::Topic, _) => {
            ("KafkaTopicConfig", format!("{}/configs", topic_path(name)), json!({"topic_name": name}))
        }
        _ if name.is_empty() => {
            ("KafkaClusterConfig", "/broker-configs".to_owned(), json!({"config_type": "BROKER"}))
        }
        (_, id) => ("KafkaBrokerConfig", format!("/brokers/{name}/configs"), json!({"broker_id": id.ok()})),
    }
}

fn resource(api: &Api<'_>, kind: ConfigResourceType, name: &str, entry: &ConfigEntry) -> Value {
    let source = |code: i8| SOURCES.get(code as usize).unwrap_or(&SOURCES[0]);
    let (kind, path, mut fields) = place(kind, name);
    let synonyms = entry
        .synonyms
        .iter()
        .map(|it| json!({"name": it.name, "value": it.value, "source": source(it.source)}));
    for (key, value) in [
        ("name", json!(entry.name)),
        ("value", json!(entry.value)),
        ("is_default", json!(*source(entry.config_source) == "DEFAULT_CONFIG")),
        ("is_read_only", json!(entry.read_only)),
        ("is_sensitive", json!(entry.is_sensitive)),
        ("source", json!(source(entry.config_source))),
        ("synonyms", synonyms.collect()),
    ] {
        fields[key] = value;
    }
    api.resource(kind, &format!("{path}/{}", segment(&entry.name)), fields, &[])
}

/// Lists the configurations of all topics or brokers that the caller may read.
pub(super) async fn of_all(api: &Api<'_>, kind: ConfigResourceType, names: Vec<String>) -> Result<Value> {
    let mut data = Vec::new();
    for name in names {
        match api.admin.describe_configs(kind, &name, None).await.map_err(Error::from) {
            Ok(entries) => data.extend(entries.iter().map(|entry| resource(api, kind, &name, entry))),
            // A topic may have been deleted meanwhile.
            Err(error)
                if matches!(kind, ConfigResourceType::Topic)
                    && (error.code == DENIED || error.status() == 404) => {}
            Err(error) => return Err(error),
        }
    }
    let (kind, path, _) = place(kind, "-");
    Ok(api.list(kind, &path, data))
}

/// `path` starts with the name of the collection.
pub(super) async fn serve(
    api: &Api<'_>,
    kind: ConfigResourceType,
    name: &str,
    path: &[&str],
) -> Result<Reply> {
    let (changes, validate_only) = match (api.call.method(), path[0].ends_with(":alter"), &path[1..]) {
        ("GET", false, []) => {
            let (entries, (list_kind, path, _)) =
                (api.admin.describe_configs(kind, name, None).await?, place(kind, name));
            return Ok(Reply::json(&api.list(
                list_kind,
                &path,
                entries.iter().map(|entry| resource(api, kind, name, entry)),
            )));
        }
        ("GET", false, [key]) => {
            let entry = api.admin.describe_configs(kind, name, Some(&[key])).await?.pop();
            let entry =
                entry.ok_or_else(|| Error::new(NOT_FOUND, format!("there is no configuration {key}")))?;
            return Ok(Reply::json(&resource(api, kind, name, &entry)));
        }
        ("PUT", false, [key]) => {
            (vec![Change { name: (*key).to_owned(), ..api.call.json()? }.checked()?], false)
        }
        ("DELETE", false, [key]) => (vec![((*key).to_owned(), None)], false),
        ("POST", true, []) => {
            let Alter { data, validate_only } = api.call.json()?;
            (data.into_iter().map(Change::checked).collect::<Result<_>>()?, validate_only.unwrap_or(false))
        }
        _ => return Err(routes::unknown(api.call)),
    };
    let host = &api.call.gateway.host;
    let before = host.image().provenance.offset;
    api.admin.alter_configs(vec![ConfigChange::new(kind, name, changes)], validate_only).await?;
    // The client's next request should see the change, unless it has changed nothing.
    let since = Instant::now();
    while !validate_only && host.image().provenance.offset == before && since.elapsed() < VISIBILITY_WAIT {
        sleep(Duration::from_millis(2)).await;
    }
    Ok(Reply::no_content())
}
