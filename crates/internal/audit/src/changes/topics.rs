//! Changes to topics and their partitions.

use std::collections::BTreeMap;

use ottla_base::uuid_text;
use ottla_config::Resource;
use ottla_metadata::Image;
use ottla_metadata::image::config::ConfigResource;
use ottla_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterReplicaLogDirsRequest, CreatePartitionsRequest,
    CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest, ElectLeadersRequest,
    WriteTxnMarkersRequest,
};
use serde_json::{Value, json};

use super::configs::shown;
use super::{Codes, Exchange, Parts};
use crate::{Activity, Change};

const TOPIC: &str = "topic";

/// Returns what is needed to create a topic again, or null if there is none.
fn state(image: &Image, name: &str) -> Value {
    let Some(topic) = image.topics.by_name(name) else { return Value::Null };
    let configs = image.configs.of(&ConfigResource::topic(name)).into_iter().flat_map(|all| all.iter());
    json!({
        "id": uuid_text::encode(&topic.id),
        "partitions": topic.partitions.len(),
        "replication_factor": topic.partition(0).map(|partition| partition.replicas.len()),
        "configs": shown(Some(Resource::Topic), configs.map(|(key, value)| (key, Some(value)))),
    })
}

/// Describes a topic that a broker has created for a client. `image` must have it.
pub fn created_topic(image: &Image, name: &str) -> Change {
    Change::new(Activity::Create, TOPIC, name).values((), state(image, name))
}

pub(super) fn create(exchange: &Exchange<'_>) -> Option<Vec<Change>> {
    let (request, response) = exchange.decode::<CreateTopicsRequest>().filter(|(it, _)| !it.validate_only)?;
    let results: BTreeMap<_, _> =
        response.iter().flat_map(|it| &it.topics).map(|it| (&it.name, it)).collect();
    let changes = request.topics.iter().map(|topic| {
        let result = results.get(&topic.name);
        // The response has the values that the cluster's defaults supplied.
        let (partitions, replication_factor) = result
            .filter(|it| it.num_partitions > 0)
            .map_or((topic.num_partitions, topic.replication_factor), |it| {
                (it.num_partitions, it.replication_factor)
            });
        let configs =
            shown(Some(Resource::Topic), topic.configs.iter().map(|it| (&it.name, it.value.as_ref())));
        let after =
            json!({"partitions": partitions, "replication_factor": replication_factor, "configs": configs});
        Change::new(Activity::Create, TOPIC, &topic.name)
            .values((), after)
            .with_code(result.map(|it| it.error_code))
    });
    Some(changes.collect())
}

pub(super) fn delete(exchange: &Exchange<'_>) -> Option<Vec<Change>> {
    let ((request, response), image) = (exchange.decode::<DeleteTopicsRequest>()?, exchange.image);
    let targets: Vec<_> = match response {
        Some(response) => {
            response.responses.into_iter().map(|it| (it.name, it.topic_id, Some(it.error_code))).collect()
        }
        None => {
            let named = request.topic_names.into_iter().map(|name| (Some(name), Default::default(), None));
            named.chain(request.topics.into_iter().map(|it| (it.name, it.topic_id, None))).collect()
        }
    };
    let changes = targets.into_iter().map(|(name, id, code)| {
        let name = name.or_else(|| Some(image.topics.by_id(id)?.name.to_string()));
        let name = name.unwrap_or_else(|| uuid_text::encode(&id));
        Change::new(Activity::Delete, TOPIC, &name).values(state(image, &name), ()).with_code(code)
    });
    Some(changes.collect())
}

pub(super) fn create_partitions(exchange: &Exchange<'_>) -> Option<Vec<Change>> {
    let (request, response) =
        exchange.decode::<CreatePartitionsRequest>().filter(|(it, _)| !it.validate_only)?;
    let codes =
        Codes::new(None, response.iter().flat_map(|it| &it.results).map(|it| (&it.name, it.error_code)));
    let changes = request.topics.iter().map(|topic| {
        let before =
            exchange.image.topics.by_name(&topic.name).map(|it| json!({"partitions": it.partitions.len()}));
        let change = Change::new(Activity::Update, TOPIC, &topic.name);
        change.values(before, json!({"partitions": topic.count})).with_code(codes.of(&&topic.name))
    });
    Some(changes.collect())
}

pub(super) fn delete_records(exchange: &Exchange<'_>) -> Option<Vec<Change>> {
    let (request, response) = exchange.decode::<DeleteRecordsRequest>()?;
    let topics = response.iter().flat_map(|it| &it.topics);
    let results: BTreeMap<_, _> = topics
        .flat_map(|topic| topic.partitions.iter().map(|it| ((&topic.name, it.partition_index), it)))
        .collect();
    let mut parts = Parts::default();
    for topic in &request.topics {
        for partition in &topic.partitions {
            let result = results.get(&(&topic.name, partition.partition_index));
            let start =
                result.filter(|it| it.error_code == 0).map_or(partition.offset, |it| it.low_watermark);
            let values = [Value::Null, json!({"log_start_offset": start})];
            parts.add(&topic.name, partition.partition_index, result.map(|it| it.error_code), values);
        }
    }
    Some(parts.into_changes(Activity::Delete, TOPIC))
}

pub(super) fn reassign(exchange: &Exchange<'_>) -> Option<Vec<Change>> {
    let (request, response) = exchange.decode::<AlterPartitionReassignmentsRequest>()?;
    let topics = response.iter().flat_map(|it| &it.responses);
    let each = topics.flat_map(|topic| {
        topic.partitions.iter().map(|it| ((&topic.name, it.partition_index), it.error_code))
    });
    let (codes, mut parts) = (Codes::new(response.as_ref().map(|it| it.error_code), each), Parts::default());
    for topic in &request.topics {
        for partition in &topic.partitions {
            let index = partition.partition_index;
            let before = exchange.image.partition(&topic.name, index).map(|it| it.replicas.to_vec());
            let after = partition.replicas.as_ref().map_or(json!("cancelled"), |replicas| json!(replicas));
            parts.add(&topic.name, index, codes.of(&(&topic.name, index)), [before.into(), after]);
        }
    }
    Some(parts.into_changes(Activity::Update, TOPIC))
}

pub(super) fn elect_leaders(exchange: &Exchange<'_>) -> Option<Vec<Change>> {
    let (request, response) = exchange.decode::<ElectLeadersRequest>()?;
    let election = json!({"election": if request.election_type == 0 { "preferred" } else { "unclean" }});
    let code = response.as_ref().map(|it| it.error_code);
    let Some(response) = response.filter(|it| it.error_code == 0) else {
        return Some(vec![
            Change::new(Activity::Update, "cluster", "kafka-cluster").values((), election).with_code(code),
        ]);
    };
    let mut parts = Parts::default();
    for topic in &response.replica_election_results {
        for result in &topic.partition_result {
            let before = exchange
                .image
                .partition(&topic.topic, result.partition_id)
                .map(|it| json!({"leader": it.leader}));
            parts.add(
                &topic.topic,
                result.partition_id,
                Some(result.error_code),
                [before.into(), election.clone()],
            );
        }
    }
    Some(parts.into_changes(Activity::Update, TOPIC))
}

pub(super) fn move_replicas(exchange: &Exchange<'_>) -> Option<Vec<Change>> {
    let (request, response) = exchange.decode::<AlterReplicaLogDirsRequest>()?;
    let topics = response.iter().flat_map(|it| &it.results);
    let each = topics.flat_map(|topic| {
        topic.partitions.iter().map(|it| ((&topic.topic_name, it.partition_index), it.error_code))
    });
    let (codes, mut parts) = (Codes::new(None, each), Parts::default());
    for dir in &request.dirs {
        // It is repeated for each partition.
        let path = &dir.path[..dir.path.floor_char_boundary(200)];
        for topic in &dir.topics {
            for &index in &topic.partitions {
                parts.add(
                    &topic.name,
                    index,
                    codes.of(&(&topic.name, index)),
                    [Value::Null, json!({"log_dir": path})],
                );
            }
        }
    }
    Some(parts.into_changes(Activity::Update, TOPIC))
}

pub(super) fn end_transactions(exchange: &Exchange<'_>) -> Option<Vec<Change>> {
    let (request, response) = exchange.decode::<WriteTxnMarkersRequest>()?;
    let topics = response.iter().flat_map(|it| &it.markers).flat_map(|it| &it.topics);
    let each = topics.flat_map(|topic| {
        topic.partitions.iter().map(|it| ((&topic.name, it.partition_index), it.error_code))
    });
    let (codes, mut parts) = (Codes::new(None, each), Parts::default());
    for marker in &request.markers {
        let after = json!({"producer_id": marker.producer_id, "is_committed": marker.transaction_result});
        for topic in &marker.topics {
            for &index in &topic.partition_indexes {
                parts.add(&topic.name, index, codes.of(&(&topic.name, index)), [Value::Null, after.clone()]);
            }
        }
    }
    Some(parts.into_changes(Activity::Update, TOPIC))
}
