//! An Ottla extension to DescribeConfigs: the in-flight records of a share group's members, returned only if
//! the key is requested by name.

use ottla_client::TopicPartition;
use ottla_client::in_flight::{IN_FLIGHT, InFlightEntry};
use ottla_config::describe::Source;
use ottla_metadata::image::config::GROUP;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use ottla_security::authorizer::{Operation, Resource};

use crate::request::Call;

/// Returns whether the resource requests the in-flight key.
pub(super) fn is_requested(resource: &DescribeConfigsResource) -> bool {
    let mut keys = resource.configuration_keys.iter().flatten();
    resource.resource_type == GROUP && keys.any(|key| key == IN_FLIGHT)
}

/// Lists the group's in-flight records in the partitions that this node leads, limited to what the client may
/// describe.
pub(super) fn config_entries(call: &Call<'_>, group: &str) -> Vec<DescribeConfigsResourceResult> {
    let (services, access) = (call.services(), call.access());
    let sees = |on: Resource<'_>| {
        access.as_ref().is_none_or(|access| access.authorize_silently(Operation::Describe, on))
    };
    let image = services.metadata.image();
    let stats = if sees(Resource::Group(group)) { services.share.stats(Some(group)) } else { Vec::new() };
    let mut values = vec![String::new()];
    for (key, stats) in stats {
        let topic = image.topics.by_id(key.topic_id).filter(|topic| sees(Resource::Topic(&topic.name)));
        let Some(topic) = topic else { continue };
        let at = TopicPartition::new(topic.name.clone(), key.partition);
        values.extend(stats.held.into_iter().map(|(member, records)| {
            InFlightEntry { at: at.clone(), member: member.map(|member| member.to_string()), records }
                .to_string()
        }));
    }
    let value = |value| DescribeConfigsResourceResult {
        name: IN_FLIGHT.to_owned(),
        value: Some(value),
        read_only: true,
        config_source: Source::Default.wire(),
        documentation: None,
        ..Default::default()
    };
    values.into_iter().map(value).collect()
}
