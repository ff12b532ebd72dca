//! The topic and broker config routes.

use ottla_client::{Cluster, exception};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::DescribeConfigsRequest;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use schemars::JsonSchema;
use serde::Serialize;

use super::ApiError;
use super::topics::found;

pub(super) fn routes() -> Vec<super::Route> {
    use super::{Call, Route};
    vec![
        Route::get(
            "/api/topics/{topic}/configs",
            "the configuration of a topic",
            |call: Call, at: TopicPath| async move { of_topic(&call.brokers().await?, &at.topic).await },
        ),
        Route::get(
            "/api/nodes/{node}/configs",
            "the configuration of a node",
            |call: Call, at: NodePath| async move { of_node(&call.brokers().await?, &at.node).await },
        ),
    ]
}

#[derive(serde::Deserialize, schemars::JsonSchema)]
struct TopicPath {
    topic: String,
}

#[derive(serde::Deserialize, schemars::JsonSchema)]
struct NodePath {
    node: String,
}

const TOPIC: i8 = 2;
const BROKER: i8 = 4;

/// A config entry with its effective value.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Config {
    name: String,
    /// Null for a sensitive value.
    value: Option<String>,
    source: &'static str,
    is_default: bool,
    is_sensitive: bool,
    is_read_only: bool,
    meaning: Option<String>,
}

/// Returns the name of a Kafka `ConfigSource` code.
fn source(number: i8) -> &'static str {
    match number {
        1 => "topic",
        2 => "broker",
        3 => "brokers",
        4 => "file",
        5 => "default",
        8 => "group",
        _ => "unknown",
    }
}

pub(super) async fn of_topic(cluster: &Cluster, name: &str) -> Result<Vec<Config>, ApiError> {
    found(cluster, name).await?;
    let request = request(TOPIC, name);
    to_configs(cluster.any(&request).await?.results.pop())
}

pub(super) async fn of_node(cluster: &Cluster, id: &str) -> Result<Vec<Config>, ApiError> {
    let number: i32 = id.parse().map_err(|_| ApiError::not_found(format!("{id} is not a valid node ID")))?;
    if !cluster.describe(true, false).await?.brokers.iter().any(|broker| broker.broker_id == number) {
        return Err(ApiError::not_found(format!("there is no broker {number}")));
    }
    // Only the broker itself knows its static configuration.
    let request = request(BROKER, &number.to_string());
    to_configs(cluster.node(number, &request).await?.results.pop())
}

fn request(resource_type: i8, name: &str) -> DescribeConfigsRequest {
    let resource =
        DescribeConfigsResource { resource_type, resource_name: name.to_owned(), configuration_keys: None };
    DescribeConfigsRequest { resources: vec![resource], include_synonyms: false, include_documentation: true }
}

fn to_configs(
    result: Option<ottla_protocol::messages::describe_configs_response::DescribeConfigsResult>,
) -> Result<Vec<Config>, ApiError> {
    let result = result
        .ok_or_else(|| ApiError::not_found("the DescribeConfigs response has no result for this resource"))?;
    match ErrorCode::from_i16(result.error_code) {
        Some(ErrorCode::None) => {}
        code => {
            let code = code.unwrap_or(ErrorCode::UnknownServerError);
            return Err(ApiError::bad_request(exception::text(code, result.error_message.as_deref())));
        }
    }
    Ok(result.configs.into_iter().map(Config::from).collect())
}

impl From<DescribeConfigsResourceResult> for Config {
    fn from(config: DescribeConfigsResourceResult) -> Config {
        Config {
            name: config.name,
            value: config.value.filter(|_| !config.is_sensitive),
            source: source(config.config_source),
            is_default: config.config_source == 5,
            is_sensitive: config.is_sensitive,
            is_read_only: config.read_only,
            meaning: config.documentation,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sensitive_values_are_hidden() {
        let config = DescribeConfigsResourceResult {
            name: "ssl.key.password".into(),
            value: Some("hunter2".into()),
            config_source: 4,
            is_sensitive: true,
            ..Default::default()
        };
        let open = DescribeConfigsResourceResult { is_sensitive: false, ..config.clone() };
        assert_eq!(Config::from(config).value, None);
        let open = Config::from(open);
        assert_eq!((open.value.as_deref(), open.source, open.is_default), (Some("hunter2"), "file", false));
    }
}
