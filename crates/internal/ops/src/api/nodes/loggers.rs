//! `/api/nodes/{id}/loggers`: a node's log levels, through the BROKER_LOGGER resource (KIP-412).

use ottla_admin::ConfigResourceType::BrokerLogger;
use ottla_admin::{Admin, ConfigChange};
use ottla_base::sort::StableSort;
use serde::{Deserialize, Serialize};

use super::{NodePath, check_reachable, failure};
use crate::api::{ApiError, Call, Change, Empty};

/// A logger with its effective level.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct LoggerLevel {
    name: String,
    level: String,
}

#[derive(Debug, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct LoggerChange {
    logger: String,
    /// FATAL, ERROR, WARN, INFO, DEBUG or TRACE. Null makes the logger inherit its level again.
    level: Option<String>,
}

/// Lists the loggers by name, `root` first.
pub(super) async fn list(call: Call, NodePath { id }: NodePath) -> Result<Vec<LoggerLevel>, ApiError> {
    let cluster = call.cluster().await?;
    check_reachable(&cluster, id).await?;
    let configs = Admin::new(&cluster).describe_configs(BrokerLogger, &id.to_string(), None).await;
    let configs = configs.map_err(|error| failure("DescribeConfigs", error))?.into_iter();
    let mut loggers: Vec<_> =
        configs.map(|it| LoggerLevel { name: it.name, level: it.value.unwrap_or_default() }).collect();
    loggers.stable_sort_by(|a, b| (a.name != "root", &a.name).cmp(&(b.name != "root", &b.name)));
    Ok(loggers)
}

pub(super) async fn alter(
    call: Call,
    NodePath { id }: NodePath,
    change: LoggerChange,
) -> Result<Change<Empty>, ApiError> {
    let cluster = call.cluster().await?;
    check_reachable(&cluster, id).await?;
    let command = call.command("kafka-configs.sh").await?;
    let command =
        command.option("--entity-type", "broker-loggers").option("--entity-name", id).flag("--alter");
    let command = match &change.level {
        Some(level) => command.option("--add-config", format!("{}={level}", change.logger)),
        None => command.option("--delete-config", &change.logger),
    };
    let change = ConfigChange::new(BrokerLogger, &id.to_string(), [(change.logger, change.level)]);
    let altered = Admin::new(&cluster).alter_configs(vec![change], call.dry_run).await;
    altered.map_err(|error| failure("IncrementalAlterConfigs", error))?;
    Ok(call.change(command, Empty {}))
}
