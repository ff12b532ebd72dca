//! DescribeConfigs (key 32) and ListConfigResources (key 74).

use std::collections::HashSet;

use ottla_config::describe::{ConfigEntry, OPS_LISTENER, describe_client_metrics};
use ottla_config::{BrokerConfigs, Resource};
use ottla_metadata::image::ConfigResource;
use ottla_metadata::image::config::{CLIENT_METRICS, GROUP};
use ottla_metadata::{ApiError, Image};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use ottla_protocol::messages::list_config_resources_response::ConfigResource as Listed;
use ottla_protocol::messages::{
    DescribeConfigsRequest, DescribeConfigsResponse, ListConfigResourcesRequest, ListConfigResourcesResponse,
};

use super::{in_flight, invalid, loggers, node_report, values};
use crate::metadata::topic_names;
use crate::reply::{CloseReason, Outcome};
use crate::request::Call;

/// The memory for the configurations in a response, besides those of topics. It suffices for 10,000 groups.
const MAX_DESCRIBED_BYTES: usize = 128 << 20;
const MAX_BROKERS: usize = 1_000;
/// Each repetition of a resource reads its stored values again, whichever keys it selects.
const MAX_REPEATED: usize = 100;

/// Kafka's default message for INVALID_REQUEST.
const INVALID_REQUEST: &str = "This most likely occurs because of a request being malformed by the client library or \
                               the message was sent to an incompatible broker. See the broker logs for more details.";

pub(crate) fn describe(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: DescribeConfigsRequest = call.owned()?;
    call.check_results(request.resources.len())?;
    if let Some(outcome) = crate::handle::repair::check(call, &request) {
        return Ok(outcome);
    }
    // A broker has hundreds of keys, and all are described before the requested ones are selected.
    let of_brokers = request.resources.iter().filter(|it| {
        matches!(Resource::of_wire(it.resource_type), Some(Resource::Broker | Resource::BrokerLogger))
    });
    call.check_limit(of_brokers.count(), MAX_BROKERS, "broker resources")?;
    let distinct: HashSet<(i8, &str)> =
        request.resources.iter().map(|it| (it.resource_type, it.resource_name.as_str())).collect();
    call.check_limit(request.resources.len() - distinct.len(), MAX_REPEATED, "repeated resources")?;
    let services = call.services();
    let image = services.metadata.image();
    let configs = services.config.levels();
    let describer = Describer {
        image: &image,
        configs: &configs,
        node_id: services.config.node_id(),
        synonyms: request.include_synonyms,
        documentation: call.version() >= 3 && request.include_documentation,
    };
    if request.resources.iter().any(|resource| Resource::of_wire(resource.resource_type).is_none()) {
        let results = request.resources.into_iter().map(|it| result(it, Err(invalid(INVALID_REQUEST))));
        return call.reply(&DescribeConfigsResponse { results: results.collect(), ..Default::default() });
    }
    let mut report = node_report::requested(&request.resources);
    let (mut results, mut bytes) = (Vec::new(), 0);
    for (at, resource) in request.resources.into_iter().enumerate() {
        let has_in_flight = in_flight::is_requested(&resource);
        let mut result = describer.describe_one(resource);
        if result.error_code == 0 {
            if has_in_flight {
                result.configs.extend(in_flight::config_entries(call, &result.resource_name));
            }
            if result.resource_type != Resource::Topic.wire() {
                bytes += result.configs.iter().map(size_in_memory).sum::<usize>();
                call.check_limit(bytes, MAX_DESCRIBED_BYTES, "bytes of requested configurations")?;
            }
            if let Some((_, parts)) = report.take_if(|(position, _)| *position == at) {
                result
                    .configs
                    .extend(parts.into_iter().flat_map(|part| node_report::config_entries(call, part)));
            }
        }
        results.push(result);
    }
    call.reply(&DescribeConfigsResponse { results, ..Default::default() })
}

fn size_in_memory(entry: &DescribeConfigsResourceResult) -> usize {
    let length = |text: &Option<String>| text.as_ref().map_or(0, String::len);
    let synonyms = entry.synonyms.iter().map(|it| size_of_val(it) + it.name.len() + length(&it.value));
    size_of_val(entry)
        + entry.name.len()
        + length(&entry.value)
        + length(&entry.documentation)
        + synonyms.sum::<usize>()
}

/// The state and options used to answer one request.
struct Describer<'a> {
    image: &'a Image,
    configs: &'a BrokerConfigs,
    node_id: i32,
    synonyms: bool,
    documentation: bool,
}

impl Describer<'_> {
    fn describe_one(&self, resource: DescribeConfigsResource) -> DescribeConfigsResult {
        let configs = self.describe(&resource).map(|configs| self.select(&resource, configs));
        result(resource, configs)
    }

    fn describe(&self, resource: &DescribeConfigsResource) -> Result<Vec<ConfigEntry>, ApiError> {
        let name = resource.resource_name.as_str();
        let keys = resource.configuration_keys.as_deref().unwrap_or_default();
        let own = || values(self.image, &ConfigResource::new(resource.resource_type, name));
        match Resource::of_wire(resource.resource_type) {
            Some(Resource::Topic) => {
                topic_names::check(name)
                    .map_err(|why| ApiError::new(ErrorCode::InvalidTopicException, why))?;
                if self.image.topics.by_name(name).is_none() {
                    // Kafka's message is empty, not missing.
                    return Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, ""));
                }
                Ok(self.configs.describe_topic_keys(&own(), keys))
            }
            Some(Resource::Broker) if name.is_empty() => Ok(self.configs.describe_cluster()),
            Some(Resource::Broker) => {
                self.check_own_id(name, " or empty string,")?;
                let mut all = self.configs.describe_broker();
                if keys.iter().any(|key| key == OPS_LISTENER) {
                    // Report the bound address, not the configured one: the OS may have chosen the port.
                    all.retain(|config| config.name != OPS_LISTENER);
                    all.extend(self.configs.describe_ops_listener());
                }
                Ok(all)
            }
            Some(Resource::BrokerLogger) if name.is_empty() => Err(invalid("Broker id must not be empty")),
            Some(Resource::BrokerLogger) => {
                self.check_own_id(name, "")?;
                Ok(loggers::describe())
            }
            Some(Resource::ClientMetrics) if name.is_empty() => {
                Err(invalid("Client metrics subscription name must not be empty"))
            }
            Some(Resource::ClientMetrics) => Ok(describe_client_metrics(&own())),
            Some(Resource::Group) if name.is_empty() => Err(invalid("Group name must not be empty")),
            Some(Resource::Group) => Ok(self.configs.describe_group(&own())),
            None => Err(invalid(INVALID_REQUEST)),
        }
    }

    fn check_own_id(&self, name: &str, or: &str) -> Result<(), ApiError> {
        let Ok(id) = name.parse::<i32>() else {
            return Err(invalid(format!("Broker id must be an integer, but it is: {name}")));
        };
        if id == self.node_id {
            return Ok(());
        }
        Err(invalid(format!("Unexpected broker id, expected {}{or} but received {name}", self.node_id)))
    }

    fn select(
        &self,
        resource: &DescribeConfigsResource,
        configs: Vec<ConfigEntry>,
    ) -> Vec<DescribeConfigsResourceResult> {
        let keys = resource.configuration_keys.as_deref().unwrap_or_default();
        let wanted = |config: &ConfigEntry| keys.is_empty() || keys.contains(&config.name);
        configs.into_iter().filter(wanted).map(|config| self.entry(config)).collect()
    }

    fn entry(&self, config: ConfigEntry) -> DescribeConfigsResourceResult {
        let synonyms = if self.synonyms { config.synonyms } else { Vec::new() };
        DescribeConfigsResourceResult {
            name: config.name,
            value: config.value,
            read_only: config.read_only,
            config_source: config.source.wire(),
            is_sensitive: config.is_sensitive,
            synonyms: synonyms
                .into_iter()
                .map(|synonym| DescribeConfigsSynonym {
                    name: synonym.name,
                    value: synonym.value,
                    source: synonym.source.wire(),
                })
                .collect(),
            config_type: config.kind,
            documentation: config.documentation.filter(|_| self.documentation).map(str::to_owned),
        }
    }
}

fn result(
    resource: DescribeConfigsResource,
    configs: Result<Vec<DescribeConfigsResourceResult>, ApiError>,
) -> DescribeConfigsResult {
    let (error_code, error_message, configs) = match configs {
        Ok(configs) => (0, Some(String::new()), configs),
        Err(rejection) => (rejection.code.code(), rejection.message, Vec::new()),
    };
    DescribeConfigsResult {
        error_code,
        error_message,
        resource_type: resource.resource_type,
        resource_name: resource.resource_name,
        configs,
    }
}

pub(crate) fn list_resources(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: ListConfigResourcesRequest = call.owned()?;
    let image = call.services().metadata.image();
    call.reply(&list(&image, &call.context.listener_name, call.version(), &request.resource_types))
}

fn list(image: &Image, listener: &str, version: i16, requested: &[i8]) -> ListConfigResourcesResponse {
    // Version 0 was ListClientMetricsResources.
    let known: &[Resource] = if version == 0 {
        &[Resource::ClientMetrics]
    } else {
        &[Resource::Group, Resource::ClientMetrics, Resource::BrokerLogger, Resource::Broker, Resource::Topic]
    };
    if requested.iter().any(|kind| !known.iter().any(|known| known.wire() == *kind)) {
        return ListConfigResourcesResponse {
            error_code: ErrorCode::UnsupportedVersion.code(),
            ..Default::default()
        };
    }
    let configured = |kind: i8| {
        let of_kind = image.configs.iter().filter(move |(resource, _)| resource.kind == kind);
        of_kind.map(|(resource, _)| resource.name.to_string()).collect::<Vec<_>>()
    };
    let brokers = || {
        let here = image.brokers.values().filter(|broker| broker.endpoint(listener).is_some());
        here.map(|broker| broker.id.to_string()).collect::<Vec<_>>()
    };
    let mut config_resources = Vec::new();
    for kind in known.iter().filter(|kind| requested.is_empty() || requested.contains(&kind.wire())) {
        let names = match kind {
            Resource::Group => configured(GROUP),
            Resource::ClientMetrics => configured(CLIENT_METRICS),
            Resource::BrokerLogger | Resource::Broker => brokers(),
            Resource::Topic => image.topics.iter_by_name().map(|topic| topic.name.to_string()).collect(),
        };
        let listed = |resource_name| Listed { resource_name, resource_type: kind.wire() };
        config_resources.extend(names.into_iter().map(listed));
    }
    ListConfigResourcesResponse { config_resources, ..Default::default() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_config::NodeConfig;
    use ottla_metadata::Delta;
    use ottla_protocol::metadata_records::register_broker_record::BrokerEndpoint;
    use ottla_protocol::metadata_records::{ConfigRecord, MetadataRecord, RegisterBrokerRecord, TopicRecord};
    use uuid::Uuid;

    fn image() -> Image {
        let config = |resource_type: i8, name: &str, key: &str, value: &str| {
            MetadataRecord::from(ConfigRecord {
                resource_type,
                resource_name: name.to_owned(),
                name: key.to_owned(),
                value: Some(value.to_owned()),
            })
        };
        let broker = RegisterBrokerRecord {
            broker_id: 1,
            end_points: vec![BrokerEndpoint {
                name: "PLAINTEXT".into(),
                host: "h".into(),
                port: 9092,
                ..Default::default()
            }],
            ..Default::default()
        };
        let mut delta = Delta::default();
        for record in [
            TopicRecord { name: "t".into(), topic_id: Uuid::from_u128(9) }.into(),
            broker.into(),
            config(2, "t", "retention.ms", "5"),
            config(4, "", "log.segment.bytes", "2097152"),
            config(32, "g", "consumer.session.timeout.ms", "46000"),
            config(16, "m", "interval.ms", "200"),
        ] {
            delta.replay(&record).unwrap();
        }
        delta.after().clone()
    }

    fn configs(image: &Image) -> BrokerConfigs {
        let file =
            b"process.roles=broker,controller\nnode.id=1\nlisteners=PLAINTEXT://:9092,CONTROLLER://:9093\n\
                     controller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@localhost:9093\n";
        let mut configs = BrokerConfigs::new(NodeConfig::load("test", file, &[]).unwrap().config);
        configs.set_dynamic(&values(image, &ConfigResource::cluster()), &Default::default());
        configs
    }

    fn describe_one(kind: i8, name: &str, keys: Option<&[&str]>) -> DescribeConfigsResult {
        let image = image();
        let resource = DescribeConfigsResource {
            resource_type: kind,
            resource_name: name.to_owned(),
            configuration_keys: keys.map(|keys| keys.iter().map(|key| (*key).to_owned()).collect()),
        };
        let configs = configs(&image);
        let describer =
            Describer { image: &image, configs: &configs, node_id: 1, synonyms: true, documentation: true };
        describer.describe_one(resource)
    }

    #[test]
    fn a_topic_shows_its_own_values_over_the_clusters_over_defaults() {
        let result = describe_one(2, "t", Some(&["retention.ms", "segment.bytes", "cleanup.policy"]));
        let found: Vec<_> = result
            .configs
            .iter()
            .map(|c| (c.name.as_str(), c.value.as_deref().unwrap_or(""), c.config_source))
            .collect();
        assert_eq!(
            found,
            [("cleanup.policy", "delete", 5), ("retention.ms", "5", 1), ("segment.bytes", "2097152", 3)]
        );
        let segment = &result.configs[2];
        assert_eq!(segment.synonyms[0].name, "log.segment.bytes");
        assert!(segment.documentation.is_some() && segment.config_type == 3);
        assert!(describe_one(2, "t", None).configs.len() > 20);
        assert!(describe_one(2, "t", Some(&[])).configs.len() > 20, "an empty list of keys means all");
    }

    #[test]
    fn every_resource_type_gets_a_result() {
        assert!(describe_one(4, "1", None).configs.len() > 100);
        let cluster = describe_one(4, "", None);
        assert_eq!(cluster.configs.len(), 1);
        assert_eq!((describe_one(8, "1", None).error_code, describe_one(8, "1", None).configs.len()), (0, 0));
        let group = describe_one(32, "g", Some(&["consumer.session.timeout.ms"]));
        assert_eq!((group.configs[0].value.as_deref(), group.configs[0].config_source), (Some("46000"), 8));
        let metrics = describe_one(16, "m", Some(&["interval.ms"]));
        assert_eq!((metrics.configs[0].value.as_deref(), metrics.configs[0].config_source), (Some("200"), 7));
    }

    #[test]
    fn errors_match_kafka() {
        let refused = |kind, name: &str| {
            let result = describe_one(kind, name, None);
            (result.error_code, result.error_message.expect("no message is null"))
        };
        assert_eq!(refused(2, "nothing"), (3, String::new()));
        assert_eq!(refused(2, "a/b").0, 17);
        assert_eq!(
            refused(4, "2"),
            (42, "Unexpected broker id, expected 1 or empty string, but received 2".to_owned())
        );
        assert_eq!(refused(4, "x"), (42, "Broker id must be an integer, but it is: x".to_owned()));
        assert_eq!(refused(8, "2"), (42, "Unexpected broker id, expected 1 but received 2".to_owned()));
        assert_eq!(refused(32, ""), (42, "Group name must not be empty".to_owned()));
        assert_eq!(refused(99, "x"), (42, INVALID_REQUEST.to_owned()));
    }

    #[test]
    fn resources_are_listed_by_kind() {
        let listed = |version, requested: &[i8]| {
            let response = list(&image(), "PLAINTEXT", version, requested);
            assert_eq!(response.error_code, 0);
            let pair = |r: Listed| (r.resource_type, r.resource_name);
            response.config_resources.into_iter().map(pair).collect::<Vec<_>>()
        };
        let owned = |all: &[(i8, &str)]| all.iter().map(|(k, n)| (*k, (*n).to_owned())).collect::<Vec<_>>();
        assert_eq!(listed(0, &[]), owned(&[(16, "m")]));
        assert_eq!(listed(1, &[]), owned(&[(32, "g"), (16, "m"), (8, "1"), (4, "1"), (2, "t")]));
        assert_eq!(listed(1, &[2, 32]), owned(&[(32, "g"), (2, "t")]));
        assert_eq!(list(&image(), "OTHER", 1, &[4]).config_resources, []);
        assert_eq!(list(&image(), "PLAINTEXT", 1, &[7]).error_code, 35);
        assert_eq!(list(&image(), "PLAINTEXT", 0, &[2]).error_code, 35);
    }
}
