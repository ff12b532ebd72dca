//! What members of share groups have, told with the group's configuration to those who ask for it by its name.

use ottla_client::TopicPartition;
use ottla_client::in_flight::{Held, IN_FLIGHT};
use ottla_config::describe::Source;
use ottla_metadata::image::config::GROUP;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use ottla_security::authorizer::{Operation, Resource};

use crate::request::Call;

/// Whether it is asked for.
pub(super) fn is_asked(resource: &DescribeConfigsResource) -> bool {
    let mut keys = resource.configuration_keys.iter().flatten();
    resource.resource_type == GROUP && keys.any(|key| key == IN_FLIGHT)
}

/// What members of a group have of the partitions that this node leads, as far as the client may know of these.
pub(super) fn told(call: &Call<'_>, group: &str) -> Vec<DescribeConfigsResourceResult> {
    let (services, access) = (call.services(), call.access());
    let sees = |on: Resource<'_>| access.as_ref().is_none_or(|access| access.sees(Operation::Describe, on));
    let image = services.metadata.image();
    let figures = if sees(Resource::Group(group)) { services.share.figures(Some(group)) } else { Vec::new() };
    let mut values = vec![String::new()];
    for (key, figures) in figures {
        let topic = image.topics.by_id(key.topic_id).filter(|topic| sees(Resource::Topic(&topic.name)));
        let Some(topic) = topic else { continue };
        let at = TopicPartition::new(topic.name.clone(), key.partition);
        values.extend(figures.held.into_iter().map(|(member, records)| {
            Held { at: at.clone(), member: member.map(|member| member.to_string()), records }.to_string()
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
