//! Validates the settings of the built-in plug-ins and of their Kafka clients, without connecting to anything.

use ottla_client::{Properties, Role};
use ottla_config::node::plugins::PluginClient;
use ottla_config::{NodeConfig, Problems};

use super::provided::hide_provided;
use crate::start_error::StartError;

/// Checks the settings of Cruise Control's reporter and Strimzi's quota plug-in, and loads their key stores once.
pub(crate) fn check(config: &NodeConfig) -> Result<(), StartError> {
    let invalid = |problems: Problems| StartError::setting(problems.to_string());
    let unknown_keys = |client: &PluginClient, role| {
        let wrong =
            |error| StartError::setting(format!("{}*: {}", client.prefix, hide_provided(config, error)));
        properties(client).check(role).map_err(wrong)
    };
    if let Some(reporter) = config.cruise_control().map_err(invalid)? {
        unknown_keys(&reporter.producer, Role::Producer)?;
    }
    if let Some(check) = config.static_quotas().map_err(invalid)?.and_then(|quotas| quotas.storage)
        && let Some(unknown) = unknown_keys(&check.admin, Role::Admin)?.first()
    {
        // With a misspelled key, every check could fail, and the storage limit would not be enforced.
        return Err(StartError::setting(format!("{}*: {unknown}", check.admin.prefix)));
    }
    Ok(())
}

/// Returns the configuration of a plug-in's client.
pub(crate) fn properties(client: &PluginClient) -> Properties {
    client.properties.iter().fold(Properties::new(), |all, (key, value)| all.with(key, value))
}
