//! Configurations of topics, brokers, loggers, groups and client metrics.

use std::collections::BTreeSet;
use std::io::Write;

use ottla_admin::{Admin, ConfigChange, ConfigEntry, ConfigResourceType};
use ottla_base::sort::{CollectBTree, StableSort};
use ottla_cli::runtime::Out;
use ottla_client::Cluster;

use super::options::{BROKERS, CLIENT_METRICS, GROUPS, LOGGERS, TOPICS};
use super::{Failure, reject, singular};
use crate::consumer_groups::server;
use crate::topics::filter;

/// Returns an entity's resource type and the config source of its own dynamic configuration.
fn wire(kind: &str, name: &str) -> (ConfigResourceType, Option<i8>) {
    match kind {
        TOPICS => (ConfigResourceType::Topic, Some(1)),
        BROKERS if name.is_empty() => (ConfigResourceType::Broker, Some(3)),
        BROKERS => (ConfigResourceType::Broker, Some(2)),
        LOGGERS => (ConfigResourceType::BrokerLogger, None),
        CLIENT_METRICS => (ConfigResourceType::ClientMetrics, Some(7)),
        _ => (ConfigResourceType::Group, Some(8)),
    }
}

/// Returns Kafka's name for a config source.
fn source(source: i8) -> &'static str {
    match source {
        1 => "DYNAMIC_TOPIC_CONFIG",
        2 => "DYNAMIC_BROKER_CONFIG",
        3 => "DYNAMIC_DEFAULT_BROKER_CONFIG",
        4 => "STATIC_BROKER_CONFIG",
        5 => "DEFAULT_CONFIG",
        6 => "DYNAMIC_BROKER_LOGGER_CONFIG",
        7 => "DYNAMIC_CLIENT_METRICS_CONFIG",
        8 => "DYNAMIC_GROUP_CONFIG",
        _ => "UNKNOWN",
    }
}

/// Rejects a broker's name that is not an id.
fn check_broker(kind: &str, name: &str) -> Result<(), Failure> {
    if (kind == LOGGERS || kind == BROKERS && !name.is_empty()) && name.parse::<i32>().is_err() {
        return reject(format!(
            "The entity name for {kind} must be a valid integer broker id, found: {name}"
        ));
    }
    Ok(())
}

pub(super) async fn alter(
    cluster: &Cluster,
    kind: &str,
    name: &str,
    add: &[(String, String)],
    delete: &[String],
) -> Result<(), Failure> {
    if kind == LOGGERS {
        let known: BTreeSet<String> = configs(cluster, kind, name, false, false)
            .await?
            .into_iter()
            .map(|config| config.name)
            .collect_btree();
        let all = delete.iter().chain(add.iter().map(|(key, _)| key));
        let unknown: Vec<&str> = all.filter(|key| !known.contains(*key)).map(String::as_str).collect();
        if !unknown.is_empty() {
            return reject(format!("Invalid broker logger(s): {}", unknown.join(",")));
        }
    }
    check_broker(kind, name)?;
    let set = add.iter().map(|(key, value)| (key, Some(value.clone())));
    let change = ConfigChange::new(wire(kind, name).0, name, delete.iter().map(|key| (key, None)).chain(set));
    Ok(Admin::new(cluster).alter_configs(vec![change], false).await?)
}

pub(super) async fn describe(
    cluster: &Cluster,
    kind: &str,
    name: Option<&str>,
    all: bool,
    out: &mut Out,
) -> Result<(), Failure> {
    if let Some(name) = name
        && !all
    {
        if kind == TOPICS {
            filter::validate(name)?;
        }
        let default_of_brokers = matches!(kind, BROKERS | LOGGERS) && name.is_empty();
        if !default_of_brokers && !entities(cluster, kind).await?.contains(name) {
            writeln!(out, "The {} '{name}' doesn't exist and doesn't have dynamic config.", singular(kind))?;
            return Ok(());
        }
    }
    let named: Vec<String> = match name {
        Some(name) => vec![name.to_owned()],
        None => {
            let mut named: Vec<String> = entities(cluster, kind).await?.into_iter().collect();
            if kind == BROKERS {
                named.stable_sort_by_key(|id| id.parse::<i32>().unwrap_or_default());
                named.push(String::new());
            }
            named
        }
    };
    for name in named {
        if name.is_empty() {
            writeln!(out, "Default configs for {kind} in the cluster are:")?;
        } else {
            let which = if all { "All" } else { "Dynamic" };
            writeln!(out, "{which} configs for {} {name} are:", singular(kind))?;
        }
        for config in configs(cluster, kind, &name, true, all).await? {
            let synonyms: Vec<String> = config
                .synonyms
                .iter()
                .map(|synonym| {
                    let value = synonym.value.as_deref().unwrap_or("null");
                    format!("{}:{}={value}", source(synonym.source), synonym.name)
                })
                .collect();
            writeln!(
                out,
                "  {}={} sensitive={} synonyms={{{}}}",
                config.name,
                config.value.as_deref().unwrap_or("null"),
                config.is_sensitive,
                synonyms.join(", ")
            )?;
        }
    }
    Ok(())
}

/// Lists all existing entities of a type.
async fn entities(cluster: &Cluster, kind: &str) -> Result<BTreeSet<String>, Failure> {
    Ok(match kind {
        TOPICS => cluster.metadata(None).await?.topics.into_iter().filter_map(|topic| topic.name).collect(),
        BROKERS | LOGGERS => cluster.nodes().iter().map(|node| node.id.to_string()).collect(),
        GROUPS => {
            let mut groups = BTreeSet::from_iter(
                server::list(cluster, &[], &[], None).await?.into_iter().map(|it| it.group_id),
            );
            // Older brokers cannot list groups that exist only as a configuration.
            match Admin::new(cluster)
                .list_config_resources(ConfigResourceType::Group)
                .await
                .map_err(Failure::from)
            {
                Ok(named) => groups.extend(named),
                Err(Failure::Exception(exception)) if exception.class == super::UNSUPPORTED => {}
                Err(other) => return Err(other),
            }
            groups
        }
        _ => Admin::new(cluster).list_config_resources(wire(kind, "").0).await?.into_iter().collect(),
    })
}

/// Fetches an entity's configuration, sorted by name: every key with `all`, otherwise only its dynamic
/// overrides.
async fn configs(
    cluster: &Cluster,
    kind: &str,
    name: &str,
    synonyms: bool,
    all: bool,
) -> Result<Vec<ConfigEntry>, Failure> {
    if kind == TOPICS && !name.is_empty() {
        filter::validate(name)?;
    }
    let (resource_type, own_source) = wire(kind, name);
    check_broker(kind, name)?;
    let mut configs =
        Admin::new(cluster).include_synonyms(synonyms).describe_configs(resource_type, name, None).await?;
    configs.retain(|config| all || own_source.is_none_or(|own| config.config_source == own));
    configs.stable_sort_by(|a, b| a.name.cmp(&b.name));
    Ok(configs)
}
