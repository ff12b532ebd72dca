//! `/api/nodes/{id}/loggers`: a node's log levels, through the BROKER_LOGGER resource (KIP-412).

use ottla_metadata::image::config::BROKER_LOGGER;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use ottla_protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{NodePath, check_code, check_reachable};
use crate::api::{ApiError, Call, Change, Empty};

const SET: i8 = 0;
const DELETE: i8 = 1;

/// A logger with its effective level.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct LoggerLevel {
    name: String,
    level: String,
}

#[derive(Debug, Deserialize, JsonSchema)]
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
    let resource = DescribeConfigsResource {
        resource_type: BROKER_LOGGER,
        resource_name: id.to_string(),
        configuration_keys: None,
    };
    let request = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    let mut loggers = Vec::new();
    for result in cluster.node(id, &request).await?.results {
        check_code("DescribeConfigs", result.error_code, result.error_message.as_deref())?;
        for config in result.configs {
            loggers.push(LoggerLevel { name: config.name, level: config.value.unwrap_or_default() });
        }
    }
    loggers.sort_by(|a, b| (a.name != "root", &a.name).cmp(&(b.name != "root", &b.name)));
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
    let (command, config_operation) = match &change.level {
        Some(level) => (command.option("--add-config", format!("{}={level}", change.logger)), SET),
        None => (command.option("--delete-config", &change.logger), DELETE),
    };
    let configs = vec![AlterableConfig { name: change.logger, config_operation, value: change.level }];
    let resource =
        AlterConfigsResource { resource_type: BROKER_LOGGER, resource_name: id.to_string(), configs };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: call.dry_run };
    for result in cluster.node(id, &request).await?.responses {
        check_code("IncrementalAlterConfigs", result.error_code, result.error_message.as_deref())?;
    }
    Ok(call.change(command, Empty {}))
}
