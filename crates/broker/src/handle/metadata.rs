//! Metadata (key 3): brokers, topics, partitions; creates missing topics when the client and the node allow it.

use std::collections::HashSet;
use std::sync::Arc;

use ottla_metadata::Image;
use ottla_metadata::image::Topic;
use ottla_metadata::image::describe::Leader;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use ottla_protocol::messages::{MetadataRequestView, MetadataResponse};
use uuid::Uuid;

use crate::handle::operations;
use crate::metadata::topic_names;
use crate::reply::{CloseReason, Outcome};
use crate::request::Call;
use crate::services::Services;

/// The first version in which a topic may be named by its id (KIP-516).
const IDS_FROM: i16 = 12;
/// The first version that distinguishes LISTENER_NOT_FOUND from LEADER_NOT_AVAILABLE.
const LISTENER_ERROR_FROM: i16 = 6;
/// The memory per topic for duplicate detection.
const SEEN_BYTES: usize = 2 * size_of::<&str>();

/// The options of a request, apart from its topics.
#[derive(Clone)]
struct Options {
    version: i16,
    listener_name: Arc<str>,
    cluster_operations: bool,
    topic_operations: bool,
}

impl Options {
    fn topic_operations(&self) -> i32 {
        if self.topic_operations { operations::TOPIC } else { i32::MIN }
    }
}

pub(crate) fn handle(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: MetadataRequestView<'_> = call.view()?;
    let version = call.version();
    let options = Options {
        version,
        listener_name: call.context.listener_name.clone(),
        cluster_operations: (8..=10).contains(&version) && request.include_cluster_authorized_operations,
        topic_operations: version >= 8 && request.include_topic_authorized_operations,
    };
    let services = call.services();
    let image = services.metadata.image();
    // Version 0 requests all topics with an empty array, later versions with null.
    let Some(topics) = request.topics.filter(|t| version > 0 || !t.is_empty()) else {
        let topics = image.topics.iter_by_name().map(|t| describe(&image, t, &options)).collect();
        return call.reply(&build_response(services, &image, &options, topics));
    };
    call.check_response_size(topics.len(), size_of::<MetadataResponseTopic>() + SEEN_BYTES)?;
    if version < IDS_FROM && topics.iter().any(|t| t.name.is_none() || !t.topic_id.is_nil()) {
        // Versions 10 and 11 have a topic id field, but no broker ever supported it.
        let name = |name: Option<&str>| {
            error_topic(ErrorCode::InvalidRequest, Some(name.unwrap_or_default()), Uuid::nil())
        };
        let topics = topics.iter().map(|t| name(t.name)).collect();
        return call.reply(&MetadataResponse { topics, ..Default::default() });
    }
    let mut found = Vec::with_capacity(topics.len().min(4096));
    let mut missing: Vec<String> = Vec::new();
    // A duplicated topic appears once in the response.
    let (mut names, mut ids) = (HashSet::new(), HashSet::new());
    for wanted in topics {
        let by_id = !wanted.topic_id.is_nil();
        if !by_id && wanted.name.is_none() {
            continue;
        }
        let is_new = if by_id { ids.insert(wanted.topic_id) } else { names.insert(wanted.name) };
        if !is_new {
            continue;
        }
        if by_id {
            found.push(match image.topics.by_id(wanted.topic_id) {
                Some(topic) => describe(&image, topic, &options),
                None => error_topic(ErrorCode::UnknownTopicId, None, wanted.topic_id),
            });
            continue;
        }
        let name = wanted.name.unwrap_or_default();
        match image.topics.by_name(name) {
            Some(topic) => found.push(describe(&image, topic, &options)),
            None if topic_names::check(name).is_err() => {
                found.push(missing_topic(ErrorCode::InvalidTopicException, name, &options));
            }
            None => missing.push(name.to_owned()),
        }
    }
    let create =
        services.config.current().topics.auto_create && (version < 4 || request.allow_auto_topic_creation);
    if missing.is_empty() || !create {
        found.extend(missing.iter().map(|n| missing_topic(ErrorCode::UnknownTopicOrPartition, n, &options)));
        return call.reply(&build_response(services, &image, &options, found));
    }
    let (services, to, caller) = (services.clone(), call.reply_to(), call.caller());
    Ok(Outcome::Delayed(Box::pin(async move {
        let created = services.controller().auto_create(missing).await;
        let image = services.metadata.image();
        for (name, error) in created {
            if error.is_none() && !topic_names::is_internal(&name) {
                let change = ottla_audit::changes::created_topic(&image, &name);
                services.audit.record(ottla_audit::Event::new(caller.clone(), "AutoCreateTopics", change));
            }
            found.push(match (image.topics.by_name(&name), error) {
                (Some(topic), _) => describe(&image, topic, &options),
                (None, Some(error)) => missing_topic(error, &name, &options),
                (None, None) => missing_topic(ErrorCode::LeaderNotAvailable, &name, &options),
            });
        }
        to.with(&build_response(&services, &image, &options, found))
    })))
}

/// Builds the entry for a topic name that does not exist. It still includes the authorized operations.
fn missing_topic(error: ErrorCode, name: &str, options: &Options) -> MetadataResponseTopic {
    MetadataResponseTopic {
        topic_authorized_operations: options.topic_operations(),
        ..error_topic(error, Some(name), Uuid::nil())
    }
}

fn error_topic(error: ErrorCode, name: Option<&str>, topic_id: Uuid) -> MetadataResponseTopic {
    MetadataResponseTopic {
        error_code: error.code(),
        name: name.map(str::to_owned),
        topic_id,
        is_internal: name.is_some_and(topic_names::is_internal),
        ..Default::default()
    }
}

fn describe(image: &Image, topic: &Topic, options: &Options) -> MetadataResponseTopic {
    let partitions = topic
        .partitions
        .iter()
        .map(|(&partition_index, partition)| {
            let view = image.describe(partition, &options.listener_name);
            // Version 0 omits unavailable replicas and reports REPLICA_NOT_AVAILABLE.
            let is_there = |id: &i32| options.version > 0 || image.is_alive(*id, &options.listener_name);
            let replica_nodes: Vec<i32> = partition.replicas.iter().copied().filter(is_there).collect();
            let isr_nodes: Vec<i32> = partition.isr.iter().copied().filter(is_there).collect();
            let all_there =
                replica_nodes.len() == partition.replicas.len() && isr_nodes.len() == partition.isr.len();
            let error = match view.leader {
                Leader::Reachable(_) if !all_there => ErrorCode::ReplicaNotAvailable,
                Leader::Reachable(_) => ErrorCode::None,
                Leader::ListenerMissing(_) if options.version >= LISTENER_ERROR_FROM => {
                    ErrorCode::ListenerNotFound
                }
                Leader::ListenerMissing(_) | Leader::None => ErrorCode::LeaderNotAvailable,
            };
            MetadataResponsePartition {
                error_code: error.code(),
                partition_index,
                leader_id: view.leader.id(),
                leader_epoch: partition.leader_epoch,
                replica_nodes,
                isr_nodes,
                offline_replicas: view.offline_replicas,
            }
        })
        .collect();
    MetadataResponseTopic {
        error_code: 0,
        name: Some(topic.name.to_string()),
        topic_id: topic.id,
        is_internal: topic_names::is_internal(&topic.name),
        partitions,
        topic_authorized_operations: options.topic_operations(),
    }
}

/// Returns the broker to advertise as the controller: this node if it is usable, else any usable broker, else
/// -1. Every broker forwards controller requests (KIP-590).
pub(super) fn advertised_controller(image: &Image, node_id: i32, listener: &str) -> i32 {
    if image.is_alive(node_id, listener) {
        return node_id;
    }
    image.alive_brokers(listener).next().map_or(-1, |(broker, _)| broker.id)
}

/// Returns the live brokers that have this listener.
fn brokers(image: &Image, listener: &str) -> Vec<MetadataResponseBroker> {
    let alive = image.alive_brokers(listener);
    alive
        .map(|(broker, endpoint)| MetadataResponseBroker {
            node_id: broker.id,
            host: endpoint.host.to_string(),
            port: endpoint.port.into(),
            rack: broker.rack.as_ref().map(ToString::to_string),
        })
        .collect()
}

fn build_response(
    services: &Services,
    image: &Image,
    options: &Options,
    topics: Vec<MetadataResponseTopic>,
) -> MetadataResponse {
    MetadataResponse {
        brokers: brokers(image, &options.listener_name),
        cluster_id: Some(services.lifecycle.cluster_id().to_owned()),
        controller_id: advertised_controller(image, services.config.node_id(), &options.listener_name),
        topics,
        cluster_authorized_operations: if options.cluster_operations {
            operations::CLUSTER
        } else {
            i32::MIN
        },
        ..Default::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::handle::three_brokers::image;

    /// Error, leader, replicas, ISR and offline replicas.
    type PartitionSummary = (ErrorCode, i32, Vec<i32>, Vec<i32>, Vec<i32>);

    /// The partitions of the topic.
    fn partitions(version: i16, listener: &str) -> Vec<PartitionSummary> {
        let image = image("t");
        let options = Options {
            version,
            listener_name: listener.into(),
            cluster_operations: false,
            topic_operations: false,
        };
        let topic = describe(&image, image.topics.by_name("t").unwrap(), &options);
        assert!(topic.partitions.iter().all(|p| p.leader_epoch == 5));
        let shown = topic.partitions.into_iter().map(|p| {
            let error = ErrorCode::from_i16(p.error_code).unwrap();
            (error, p.leader_id, p.replica_nodes, p.isr_nodes, p.offline_replicas)
        });
        shown.collect()
    }

    #[test]
    fn brokers_are_listed_with_the_request_listener() {
        let actual = |listener: &str| -> Vec<(i32, String, i32, Option<String>)> {
            let brokers = brokers(&image("t"), listener).into_iter();
            brokers.map(|b| (b.node_id, b.host, b.port, b.rack)).collect()
        };
        let first = |port| (1, "host1".to_owned(), port, Some("r1".to_owned()));
        assert_eq!(actual("PLAIN"), [first(9000), (3, "host3".into(), 9000, None)]);
        assert_eq!(actual("INSIDE"), [first(9001)]);
        assert_eq!(actual("NOWHERE"), []);
    }

    #[test]
    fn leaders_and_replicas_reflect_reachability() {
        let (all, isr) = (vec![1, 2, 3], vec![1, 3]);
        let led = |leader| (ErrorCode::None, leader, all.clone(), isr.clone(), vec![2]);
        let nobody = (ErrorCode::LeaderNotAvailable, -1, all.clone(), isr.clone(), vec![2]);
        // As in Kafka, a fenced leader is returned as long as the metadata lists it.
        assert_eq!(partitions(9, "PLAIN"), [led(1), led(2), led(3), nobody.clone()]);

        let offline = vec![2, 3];
        let inside = partitions(9, "INSIDE");
        assert_eq!(inside[0], (ErrorCode::None, 1, all.clone(), isr.clone(), offline.clone()));
        assert_eq!(inside[2], (ErrorCode::ListenerNotFound, -1, all.clone(), isr.clone(), offline.clone()));
        assert_eq!(inside[3].0, ErrorCode::LeaderNotAvailable);
        // Versions before 6 do not know that error.
        assert_eq!(partitions(5, "INSIDE")[2].0, ErrorCode::LeaderNotAvailable);
    }

    #[test]
    fn version_0_omits_unavailable_replicas() {
        let actual = partitions(0, "PLAIN");
        assert_eq!(actual[0], (ErrorCode::ReplicaNotAvailable, 1, vec![1, 3], vec![1, 3], vec![2]));
        assert_eq!(actual[3].0, ErrorCode::LeaderNotAvailable);
    }

    #[test]
    fn the_controller_of_clients_is_a_broker_that_they_can_use() {
        let image = image("t");
        assert_eq!(advertised_controller(&image, 3, "PLAIN"), 3);
        assert_eq!(advertised_controller(&image, 2, "PLAIN"), 1, "a fenced broker advertises another broker");
        assert_eq!(advertised_controller(&image, 3, "INSIDE"), 1);
        assert_eq!(advertised_controller(&image, 1, "NOWHERE"), -1);
    }
}
