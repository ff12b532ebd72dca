//! Dynamic broker configuration (Kafka's `DynamicBrokerConfig`): which keys may be updated, at which level,
//! and how new values are validated.
//!
//! This module decides whether an update is accepted. A few accepted updates are not applied by a running
//! broker; `docs/CONFIGURATION.md` lists them.

mod components;
mod level;

use crate::error::ConfigError;
use crate::key::{Key, Update};
use crate::keys::{listener_base, node_key};
use crate::node::NodeConfig;
use crate::problem::Problem;
use crate::settings::Settings;
use crate::topic::Overrides;
use crate::value::ValueError;
pub(crate) use level::Level;

/// Keystore and truststore keys, which can be updated only with a listener prefix (Kafka's
/// `SslConfigs.RECONFIGURABLE_CONFIGS`).
const STORES: [&str; 10] = [
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];

/// Keys that may be set with a listener prefix as a cluster-wide default.
const CLUSTER_LISTENER_KEYS: [&str; 3] =
    ["max.connections", "max.connection.creation.rate", "num.network.threads"];

/// Returns the update mode of a broker key, including keys with a listener prefix. Unknown keys are assumed
/// to belong to plug-ins and may be set at any level.
#[must_use]
pub(crate) fn update_mode(name: &str) -> Update {
    match (node_key(name), listener_base(name)) {
        (Some(key), _) => key.update,
        (None, _) if crate::policy::is_key(name) => Update::ReadOnly,
        (None, Some(base)) if CLUSTER_LISTENER_KEYS.contains(&base) => Update::ClusterWide,
        (None, Some(_)) => Update::PerBroker,
        (None, None) => Update::ClusterWide,
    }
}

/// Returns the error message if `name` cannot be set at this level.
pub(crate) fn level_error(name: &str, per_broker: bool) -> Option<&'static str> {
    if update_mode(name) == Update::ReadOnly {
        return Some("Cannot update these configs dynamically");
    }
    if STORES.contains(&name) {
        return Some(
            "These security configs can be dynamically updated only per-listener using the listener prefix",
        );
    }
    if !per_broker && update_mode(name) == Update::PerBroker {
        return Some("Cannot update these configs at default cluster level, broker id must be specified");
    }
    None
}

fn base_key(name: &str) -> Option<&'static Key> {
    node_key(listener_base(name).unwrap_or(name))
}

/// Returns the entries of a level that can be applied, and reports the others in `problems`.
pub(crate) fn applicable(
    file: &Settings,
    values: &Overrides,
    per_broker: bool,
    problems: &mut Vec<Problem>,
) -> Level {
    without_invalid(Level::of(file, values), per_broker, problems)
}

/// Like [`applicable`], but an entry that can no longer be resolved keeps its value in `last`, the level that is in
/// force, if it is still `written` the same. Otherwise a lost file would bring back the value that it replaced.
pub(crate) fn applicable_after(
    (written, last): (&Overrides, &Level),
    file: &Settings,
    values: &Overrides,
    per_broker: bool,
    problems: &mut Vec<Problem>,
) -> Level {
    let (mut level, mut errors) = Level::of(file, values);
    errors.retain(|(name, why)| {
        let Some(value) = last.values.get(name).filter(|_| written.get(name) == values.get(name)) else {
            return true;
        };
        level.values.insert(name.clone(), value.clone());
        level.provided.insert(name.clone());
        problems.push(problem(
            name,
            per_broker,
            &format!("keeps its last value until the node restarts: {why}"),
        ));
        false
    });
    without_invalid((level, errors), per_broker, problems)
}

fn problem(name: &str, per_broker: bool, what: &str) -> Problem {
    let level = if per_broker { "broker" } else { "default cluster" };
    Problem {
        place: Some("dynamic configuration".to_owned()),
        key: Some(name.to_owned()),
        ..Problem::new(format!("{name} in the dynamic {level} configuration {what}"))
    }
}

/// Removes the entries that could not be resolved or are invalid, and reports them in `problems`.
pub(crate) fn without_invalid(
    (mut out, errors): (Level, Vec<(String, String)>),
    per_broker: bool,
    problems: &mut Vec<Problem>,
) -> Level {
    let ignored = |name: &str, why: String| problem(name, per_broker, &format!("is ignored: {why}"));
    for (name, error) in errors {
        out.values.remove(&name);
        problems.push(ignored(&name, error));
    }
    let Level { values, provided } = &mut out;
    values.retain(|name, value| {
        let is_hidden = provided.contains(name) || base_key(name).is_some_and(Key::is_sensitive);
        let parsed = || match base_key(name).map(|key| key.parse(value)) {
            Some(Err(_)) if is_hidden => Err("its value is not allowed".to_owned()),
            Some(Err(error)) => Err(error.to_string()),
            _ => Ok(()),
        };
        let result = level_error(name, per_broker).map_or(Ok(()), |why| Err(why.to_owned()));
        let result =
            result.and_then(|()| components::admits_connections(name, value)).and_then(|()| parsed());
        result.map_err(|why| problems.push(ignored(name, why))).is_ok()
    });
    provided.retain(|name| values.contains_key(name));
    out
}

/// Validates a dynamic update and returns the resulting configuration. `after` replaces the per-broker
/// (`per_broker`) or cluster-wide level; `cluster` and `broker` are the current levels.
///
/// # Errors
/// The first violation, with Kafka's message.
pub fn validate_broker(
    file: &NodeConfig,
    cluster: &Overrides,
    broker: &Overrides,
    after: &Overrides,
    per_broker: bool,
) -> Result<NodeConfig, ConfigError> {
    for why in [
        "Cannot update these configs dynamically",
        "These security configs can be dynamically updated only per-listener using the listener prefix",
    ] {
        reject_misplaced(after, per_broker, why)?;
    }
    let base = file.settings();
    let (after, errors) = Level::of(base, after);
    if let Some((name, error)) = errors.first() {
        return Err(ConfigError::request(format!("Invalid value for configuration {name}: {error}")));
    }
    for (name, value) in &after.values {
        let message_of = |error: ValueError| match after.provided.contains(name) {
            true => format!(
                "Invalid value for configuration {name}: the value resolved by its config provider is not allowed"
            ),
            false => error.to_string(),
        };
        if let Some(key) = base_key(name) {
            key.parse(value).map_err(|error| ConfigError::request(message_of(error)))?;
        }
    }
    reject_misplaced(
        &after.values,
        per_broker,
        "Cannot update these configs at default cluster level, broker id must be specified",
    )?;
    let mut unused = Vec::new();
    let cluster = applicable(base, cluster, false, &mut unused);
    let broker = applicable(base, broker, true, &mut unused);
    let now = file.overlaid(&cluster, &broker, &mut unused).unwrap_or_else(|_| file.clone());
    let settings = if per_broker { after.over(&cluster.over(base)) } else { broker.over(&after.over(base)) };
    let next = NodeConfig::of_settings(settings).map_err(|errors| {
        ConfigError::request(errors[0].kafka.clone().unwrap_or_else(|| errors[0].message.clone()))
    })?;
    let invalid = |why: String| ConfigError::request(format!("Invalid dynamic configuration: {why}"));
    components::check(&now, &next, &after.values).map_err(invalid)?;
    // Validate retention only if it changes: the file may hold values that are invalid only with remote
    // storage enabled.
    let retention = |config: &NodeConfig| {
        let topic = &config.topic_defaults;
        (topic.retention_ms, topic.retention_bytes, topic.local_retention_ms, topic.local_retention_bytes)
    };
    if retention(&now) != retention(&next) {
        next.topic_defaults
            .remote_retention(
                ["log.local.retention.ms", "log.retention.ms"],
                ["log.local.retention.bytes", "log.retention.bytes"],
            )
            .map_err(|error| invalid(error.to_string()))?;
    }
    Ok(next)
}

fn reject_misplaced(after: &Overrides, per_broker: bool, why: &str) -> Result<(), ConfigError> {
    let names: Vec<&str> =
        after.keys().map(String::as_str).filter(|name| level_error(name, per_broker) == Some(why)).collect();
    if names.is_empty() {
        Ok(())
    } else {
        Err(ConfigError::request(format!("{why}: [{}]", names.join(", "))))
    }
}
