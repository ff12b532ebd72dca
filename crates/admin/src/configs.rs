//! Describes and alters the configurations of topics, brokers, loggers, groups and client metrics.

use std::collections::BTreeMap;

pub use ottla_config::Resource as ConfigResourceType;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
pub use ottla_protocol::messages::describe_configs_response::DescribeConfigsResourceResult as ConfigEntry;
use ottla_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use ottla_protocol::messages::{
    DescribeConfigsRequest, IncrementalAlterConfigsRequest, ListConfigResourcesRequest,
};

use crate::error::{check, only};
use crate::{Admin, Result, Results};

/// Changes to the configuration of one resource, which are applied together or not at all.
#[derive(Debug, Clone)]
pub struct ConfigChange {
    kind: ConfigResourceType,
    name: String,
    configs: Vec<AlterableConfig>,
}

impl ConfigChange {
    /// Sets keys of a resource, and deletes those whose value is `None`. The broker with the empty name is the cluster-wide
    /// default.
    pub fn new(
        kind: ConfigResourceType,
        name: &str,
        configs: impl IntoIterator<Item = (impl Into<String>, Option<String>)>,
    ) -> ConfigChange {
        // SET is 0, and DELETE is 1.
        ConfigChange::of_operations(
            kind,
            name,
            configs.into_iter().map(|(key, value)| (key.into(), value.is_none().into(), value)),
        )
    }

    /// Applies an operation of IncrementalAlterConfigs to each key.
    pub(crate) fn of_operations(
        kind: ConfigResourceType,
        name: &str,
        configs: impl Iterator<Item = (String, i8, Option<String>)>,
    ) -> ConfigChange {
        let configs =
            configs.map(|(name, config_operation, value)| AlterableConfig { name, config_operation, value });
        ConfigChange { kind, name: name.to_owned(), configs: configs.collect() }
    }
}

impl Admin {
    /// Returns the node that must handle a resource. Only a node itself knows its properties file and its loggers.
    fn owner(&self, kind: ConfigResourceType, name: &str) -> Option<i32> {
        let is_of_node = matches!(kind, ConfigResourceType::Broker | ConfigResourceType::BrokerLogger);
        self.node.or_else(|| name.parse().ok().filter(|_| is_of_node))
    }

    /// Returns the effective values of `keys`, or of all keys, of one resource.
    pub async fn describe_configs(
        &self,
        kind: ConfigResourceType,
        name: &str,
        keys: Option<&[&str]>,
    ) -> Result<Vec<ConfigEntry>> {
        only(self.describe_each(self.owner(kind, name), kind, vec![name.to_owned()], keys).await?)?.1
    }

    /// Like [`Admin::describe_configs`], for several topics in one request.
    pub async fn describe_topic_configs(
        &self,
        topics: Vec<String>,
        keys: Option<&[&str]>,
    ) -> Result<Results<String, Vec<ConfigEntry>>> {
        self.describe_each(self.node, ConfigResourceType::Topic, topics, keys).await
    }

    pub(crate) async fn describe_each(
        &self,
        node: Option<i32>,
        kind: ConfigResourceType,
        names: Vec<String>,
        keys: Option<&[&str]>,
    ) -> Result<Results<String, Vec<ConfigEntry>>> {
        if names.is_empty() {
            return Ok(Vec::new());
        }
        let resources = names.into_iter().map(|resource_name| DescribeConfigsResource {
            resource_type: kind.wire(),
            resource_name,
            configuration_keys: keys.map(|keys| keys.iter().map(|key| (*key).to_owned()).collect()),
        });
        let request = DescribeConfigsRequest {
            resources: resources.collect(),
            include_synonyms: self.include_synonyms,
            include_documentation: self.include_documentation,
        };
        let response = match node {
            Some(node) => self.cluster.node(node, &request).await?,
            None => self.cluster.any(&request).await?,
        };
        let results = response.results.into_iter();
        Ok(results
            .map(|it| (it.resource_name, check(it.error_code, it.error_message).map(|()| it.configs)))
            .collect())
    }

    /// Applies changes with IncrementalAlterConfigs, or with `validate_only` checks them. It stops at the first error; the
    /// changes to other resources may have taken effect by then.
    pub async fn alter_configs(&self, changes: Vec<ConfigChange>, validate_only: bool) -> Result<()> {
        let mut calls: BTreeMap<Option<i32>, Vec<AlterConfigsResource>> = BTreeMap::new();
        for ConfigChange { kind, name, configs } in changes {
            // The active controller changes a broker's settings without it, even if the broker is unreachable.
            let is_direct = self.cluster.of_controllers() && matches!(kind, ConfigResourceType::Broker);
            let node = if is_direct { self.node } else { self.owner(kind, &name) };
            calls.entry(node).or_default().push(AlterConfigsResource {
                resource_type: kind.wire(),
                resource_name: name,
                configs,
            });
        }
        for (node, resources) in calls {
            let request = IncrementalAlterConfigsRequest { resources, validate_only };
            let response = match node {
                Some(node) => self.cluster.node(node, &request).await?,
                None => self.cluster.controller(&request).await?,
            };
            let results = response.responses.into_iter().map(|it| check(it.error_code, it.error_message));
            only(results.collect::<Result<_>>()?)?;
        }
        Ok(())
    }

    /// Like [`Admin::alter_configs`] for topics, with a result for each.
    pub async fn alter_topic_configs(
        &self,
        changes: Vec<ConfigChange>,
        validate_only: bool,
    ) -> Result<Results<String>> {
        let resource = |ConfigChange { kind, name, configs }| AlterConfigsResource {
            resource_type: kind.wire(),
            resource_name: name,
            configs,
        };
        let request = IncrementalAlterConfigsRequest {
            resources: changes.into_iter().map(resource).collect(),
            validate_only,
        };
        let results = self.cluster.controller(&request).await?.responses.into_iter();
        Ok(results.map(|it| (it.resource_name, check(it.error_code, it.error_message))).collect())
    }

    /// Lists the resources of a type that can have a configuration (KIP-1142).
    pub async fn list_config_resources(&self, kind: ConfigResourceType) -> Result<Vec<String>> {
        let response =
            self.cluster.any(&ListConfigResourcesRequest { resource_types: vec![kind.wire()] }).await?;
        check(response.error_code, None)?;
        Ok(response.config_resources.into_iter().map(|resource| resource.resource_name).collect())
    }
}
