//! Changes configurations with IncrementalAlterConfigs, and keeps secrets out of the response.

use std::collections::{BTreeMap, BTreeSet};

use ottla_admin::{Admin, ConfigChange};
use ottla_client::Cluster;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::keys::{RETENTION_KEYS, check_known, entry_of, in_unit_of, retention_ms};
use super::{ConfigEntry, ConfigSource, ConfigSynonym, Resource, registered};
use crate::api::topics::{Operation, TopicNamePath, await_visible, found, piped};
use crate::api::{ApiError, Call, Change, Command};

/// The longest string in a metadata record.
const MAX_VALUE: usize = i16::MAX as usize;
const MAX_KEY: usize = 255;
const MAX_KEYS: usize = 500;
/// The file from which the equivalent command reads secrets.
const SECRETS_FILE: &str = "changes.properties";

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct ConfigNodeParameters {
    /// The broker's ID.
    node: String,
    /// Changes the default of all brokers instead of this broker's own value.
    cluster_wide: Option<bool>,
}

/// Changes that are applied together or not at all.
#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct ConfigAlteration {
    /// The keys to set, with their values.
    set: Option<BTreeMap<String, String>>,
    /// The keys whose values to remove, so that the next level applies.
    reset: Option<BTreeSet<String>>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct ConfigAltered {
    changes: Vec<ConfigKeyChange>,
    /// If a value is secret: the properties file, to be written by hand, from which the command reads the new values.
    secrets_file: Option<&'static str>,
}

#[derive(Debug, PartialEq, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ConfigKeyChange {
    name: String,
    is_reset: bool,
    /// If true, both values are null.
    is_sensitive: bool,
    /// The value that applies at the changed level before the change, if known.
    before: Option<String>,
    /// The same after the change. Null after a reset if the broker does not report the next level's value.
    after: Option<String>,
    /// Whether this broker's own value takes precedence over the changed cluster-wide default.
    is_overridden: bool,
}

pub(super) async fn topic(
    call: Call,
    at: TopicNamePath,
    body: ConfigAlteration,
) -> Result<Change<ConfigAltered>, ApiError> {
    let cluster = call.brokers().await?;
    let id = found(&cluster, &at.topic).await?.topic_id;
    alter(call, &cluster, (Resource::Topic(&at.topic), id), ConfigSource::Topic, body).await
}

pub(super) async fn node(
    call: Call,
    at: ConfigNodeParameters,
    body: ConfigAlteration,
) -> Result<Change<ConfigAltered>, ApiError> {
    let cluster = call.brokers().await?;
    let id = registered(&cluster, &at.node).await?;
    let level = if at.cluster_wide == Some(true) { ConfigSource::Brokers } else { ConfigSource::Broker };
    alter(call, &cluster, (Resource::Node(id), Uuid::nil()), level, body).await
}

async fn alter(
    call: Call,
    cluster: &Cluster,
    (resource, topic_id): (Resource<'_>, Uuid),
    level: ConfigSource,
    body: ConfigAlteration,
) -> Result<Change<ConfigAltered>, ApiError> {
    let (set, reset) = (body.set.unwrap_or_default(), body.reset.unwrap_or_default());
    check(&set, &reset)?;
    let before = resource.describe(cluster).await?;
    if level != ConfigSource::Topic {
        set.keys().try_for_each(|key| check_known(&before, key))?;
    }
    let mut changes: Vec<_> =
        set.iter().map(|(key, value)| preview(&before, level, key, Some(value))).collect();
    changes.extend(reset.iter().map(|key| preview(&before, level, key, None)));
    // The synonyms of these keys omit `log.retention.hours`, which is their default.
    for change in &mut changes {
        if change.name == "log.retention.ms" {
            let inherited = || retention_ms(&before, &RETENTION_KEYS[1..]);
            change.before = change.before.take().or_else(inherited);
            change.after = change.after.take().or_else(inherited);
        } else if change.name == "retention.ms" && change.after.is_none() {
            let of_node = Resource::Node(call.shared.node.status().node_id).describe(cluster).await;
            change.after = retention_ms(&of_node.unwrap_or_default(), &RETENTION_KEYS);
        }
    }
    let call = &call.pinned((topic_id, changes.iter().map(|change| &change.before).collect::<Vec<_>>()))?;
    let secrets: Vec<&str> = changes
        .iter()
        .filter(|change| change.is_sensitive)
        .filter_map(|change| set.get(&change.name))
        .map(String::as_str)
        .collect();

    let (resource_type, name) = resource.id();
    let tool = call.command("kafka-configs.sh").await?.flag("--alter");
    let on_cluster = "the AlterConfigs permission on the cluster";
    let (tool, owner, permission) = match level {
        ConfigSource::Topic => (
            tool.option("--entity-type", "topics").option("--entity-name", &name),
            format!("topic {name}"),
            "the AlterConfigs permission on the topic",
        ),
        ConfigSource::Brokers => (
            tool.option("--entity-type", "brokers").flag("--entity-default"),
            "all brokers".to_owned(),
            on_cluster,
        ),
        _ => (
            tool.option("--entity-type", "brokers").option("--entity-name", &name),
            format!("node {name}"),
            on_cluster,
        ),
    };
    let operation = Operation::new(call, format!("change the configuration of {owner}"), permission);
    let configs = set.iter().map(|(key, value)| (key, Some(value.clone())));
    let name = if level == ConfigSource::Brokers { "" } else { &name };
    let change = ConfigChange::new(resource_type, name, configs.chain(reset.iter().map(|key| (key, None))));
    let admin = match resource {
        Resource::Topic(_) => Admin::new(cluster),
        // The broker validates the change against its properties file.
        Resource::Node(id) => Admin::new(cluster).configs_on(id),
    };
    admin.alter_configs(vec![change], call.dry_run).await.map_err(|error| match error.rejection() {
        Some((code, Some(message))) => operation.rejected(code, Some(&redact(message.to_owned(), &secrets))),
        _ => operation.failed(&error),
    })?;

    // A changed secret or an unchanged value looks the same afterwards, so there is nothing to wait for.
    if !call.dry_run && changes.iter().any(|change| change.before != change.after) {
        let before = &before;
        await_visible(
            move || async move { resource.describe(cluster).await.is_ok_and(|now| now != *before) },
        )
        .await;
    }
    let secrets_file = (!secrets.is_empty()).then_some(SECRETS_FILE);
    Ok(call.change(command(tool, &set, &reset, secrets_file), ConfigAltered { changes, secrets_file }))
}

/// Rejects a key that Kafka's tools would reject, or a value that the metadata log cannot hold.
pub(in crate::api) fn check_entry(key: &str, value: &str) -> Result<(), ApiError> {
    let is_legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '$' | '.' | '_' | '-');
    if key.is_empty() || key.len() > MAX_KEY || !key.chars().all(is_legal) {
        // The key is not quoted, because it may be a pasted `key=password`.
        return Err(ApiError::bad_request(format!(
            "invalid configuration key: use 1 to {MAX_KEY} ASCII letters, digits, '.', '_', '-' and '$'"
        )));
    }
    if value.len() > MAX_VALUE {
        return Err(ApiError::bad_request(format!("the value of {key} is longer than {MAX_VALUE} bytes")));
    }
    Ok(())
}

fn check(set: &BTreeMap<String, String>, reset: &BTreeSet<String>) -> Result<(), ApiError> {
    if !(1..=MAX_KEYS).contains(&(set.len() + reset.len())) {
        return Err(ApiError::bad_request(format!("give 1 to {MAX_KEYS} keys in set and reset")));
    }
    set.iter().try_for_each(|(key, value)| check_entry(key, value))?;
    reset.iter().try_for_each(|key| check_entry(key, ""))?;
    match reset.iter().find(|key| set.contains_key(*key)) {
        Some(key) => Err(ApiError::bad_request(format!("{key} cannot be both set and reset"))),
        None => Ok(()),
    }
}

/// Returns whether a node key may hold a secret. Like Kafka, this assumes so for a key that it does not know.
fn is_sensitive(known: &[ConfigEntry], key: &str) -> bool {
    entry_of(known, key).is_none_or(|entry| entry.is_sensitive)
}

/// Describes the effect of setting a key at a level, or of resetting it if `value` is `None`.
fn preview(known: &[ConfigEntry], level: ConfigSource, key: &str, value: Option<&String>) -> ConfigKeyChange {
    let entry = known.iter().find(|entry| entry.name == key);
    let is_sensitive = match level {
        // This key is described only once it is set.
        ConfigSource::Topic if key == "ottla.mirror.source.config" => true,
        ConfigSource::Topic => entry.is_some_and(|entry| entry.is_sensitive),
        _ => is_sensitive(known, key),
    };
    let is_cluster_wide = level == ConfigSource::Brokers;
    let is_overridden = is_cluster_wide && entry.is_some_and(|entry| entry.source == ConfigSource::Broker);
    let levels: Vec<&ConfigSynonym> = entry
        .into_iter()
        .flat_map(|entry| &entry.synonyms)
        .filter(|synonym| !(is_cluster_wide && synonym.source == ConfigSource::Broker))
        .collect();
    let value_of = |synonym: &&ConfigSynonym| in_unit_of(key, &synonym.name, synonym.value.as_deref()?);
    let before = match is_overridden {
        true => levels.first().and_then(value_of),
        false => entry.and_then(|entry| entry.value.clone()).or_else(|| levels.first().and_then(value_of)),
    };
    let after = match value {
        Some(value) => Some(value.clone()),
        None if levels.iter().all(|synonym| synonym.source != level) => before.clone(),
        None => levels.iter().find(|synonym| synonym.source != level).and_then(value_of),
    };
    ConfigKeyChange {
        name: key.to_owned(),
        is_reset: value.is_none(),
        is_sensitive,
        before: before.filter(|_| !is_sensitive),
        after: after.filter(|_| !is_sensitive),
        is_overridden,
    }
}

/// Removes secrets from a broker's error message, which may quote the value that it rejects.
fn redact(message: String, secrets: &[&str]) -> String {
    let secrets = secrets.iter().map(|secret| secret.trim()).filter(|secret| !secret.is_empty());
    secrets.fold(message, |message, secret| message.replace(secret, "[hidden]"))
}

/// Completes a `kafka-configs.sh --alter` command.
fn command(
    mut tool: Command,
    set: &BTreeMap<String, String>,
    reset: &BTreeSet<String>,
    secrets_file: Option<&str>,
) -> String {
    if !reset.is_empty() {
        tool = tool.option("--delete-config", reset.iter().map(String::as_str).collect::<Vec<_>>().join(","));
    }
    if let Some(file) = secrets_file {
        return tool.option("--add-config-file", file).to_string();
    }
    if set.is_empty() {
        return tool.to_string();
    }
    // `--add-config` drops brackets and outer spaces from a value.
    if set
        .values()
        .any(|value| value.contains(['[', ']']) || value.contains(char::is_control) || value.trim() != value)
    {
        let lines: Vec<String> =
            set.iter().map(|(key, value)| format!("{key}={}", property_value(value))).collect();
        return piped(&lines, &tool.option("--add-config-file", "/dev/stdin"));
    }
    let pairs = set.iter().map(|(key, value)| match value.is_empty() || value.contains([',', '=']) {
        true => format!("{key}=[{value}]"),
        false => format!("{key}={value}"),
    });
    tool.option("--add-config", pairs.collect::<Vec<_>>().join(",")).to_string()
}

/// Escapes a value for a Java properties file.
fn property_value(value: &str) -> String {
    let escape = |(index, unit): (usize, u16)| match u8::try_from(unit) {
        Ok(b'\\') => r"\\".to_owned(),
        Ok(byte) if byte.is_ascii_graphic() || byte == b' ' && index > 0 => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    value.encode_utf16().enumerate().map(escape).collect()
}

#[cfg(test)]
mod tests {
    use ConfigSource::{Broker, Brokers, File, Topic};
    use ottla_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;

    use super::*;

    fn entry(name: &str, is_sensitive: bool, levels: &[(&str, &str, ConfigSource)]) -> ConfigEntry {
        let synonym = |(name, value, source): &(&str, &str, ConfigSource)| ConfigSynonym {
            name: (*name).to_owned(),
            value: Some((*value).to_owned()),
            source: *source,
        };
        ConfigEntry {
            name: name.to_owned(),
            value: levels.first().map(|level| level.1.to_owned()),
            source: levels.first().map_or(ConfigSource::Default, |level| level.2),
            is_sensitive,
            synonyms: levels.iter().map(synonym).collect(),
            ..DescribeConfigsResourceResult::default().into()
        }
    }

    #[test]
    fn a_reset_uncovers_the_next_level() {
        let known = [
            entry("k", false, &[("k", "1", Broker), ("k", "2", Brokers), ("k", "3", File)]),
            entry("retention.ms", false, &[("retention.ms", "5", Topic), ("log.retention.hours", "1", File)]),
        ];
        let reset = |level, key| {
            let change = preview(&known, level, key, None);
            (change.before, change.after, change.is_overridden)
        };
        assert_eq!(reset(Broker, "k"), (Some("1".into()), Some("2".into()), false));
        assert_eq!(reset(Brokers, "k"), (Some("2".into()), Some("3".into()), true));
        assert_eq!(reset(Topic, "retention.ms"), (Some("5".into()), Some("3600000".into()), false));
    }

    #[test]
    fn secrets_stay_out_of_previews_and_errors() {
        let known = [entry("ssl.key.password", true, &[]), entry("ssl.keystore.location", false, &[])];
        let after = |key| preview(&known, Broker, key, Some(&"hunter2".to_owned())).after;
        for key in [
            "ssl.key.password",
            "listener.name.a.ssl.key.password",
            "plugin.token",
            "x.ssl.keystore.location",
        ] {
            assert_eq!(after(key), None, "{key}");
        }
        assert!(after("listener.name.a.ssl.keystore.location").is_some());
        assert_eq!(redact("Invalid value hunter2".into(), &["", "hunter2 "]), "Invalid value [hidden]");
    }

    #[test]
    fn the_command_carries_every_value_unchanged_except_secrets() {
        let line = |value: &str, file| {
            command(Command::new("t"), &[("k".to_owned(), value.to_owned())].into(), &BTreeSet::new(), file)
        };
        assert_eq!(line("1", None), "t --add-config k=1");
        assert_eq!(line("a,b", None), "t --add-config 'k=[a,b]'");
        assert_eq!(line("", None), "t --add-config 'k=[]'");
        assert_eq!(
            line(" [\\]\n", None),
            r"printf '%s\n' 'k=\u0020[\\]\u000a' | t --add-config-file /dev/stdin"
        );
        assert_eq!(line("hunter2", Some("f")), "t --add-config-file f");
    }

    #[test]
    fn malformed_changes_are_rejected() {
        let set = |key: &str, value: String| BTreeMap::from([(key.to_owned(), value)]);
        let none = BTreeSet::new();
        assert!(check(&set("a.b", "1".into()), &none).is_ok());
        assert!(check(&BTreeMap::new(), &none).is_err());
        assert!(check(&set("a=b", "1".into()), &none).is_err());
        assert!(check(&set("a", "x".repeat(MAX_VALUE + 1)), &none).is_err());
        assert!(check(&set("a", "1".into()), &["a".to_owned()].into()).is_err());
    }
}
