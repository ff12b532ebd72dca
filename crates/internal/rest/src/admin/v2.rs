//! The brokers, topics and partitions of Confluent's v2.

use ottla_admin::{Admin, ConfigResourceType};
use ottla_client::{OffsetSpec, TopicPartition};
use ottla_protocol::messages::metadata_response::MetadataResponsePartition;
use serde_json::{Value, json};

use super::{name, offsets, partition, topic};
use crate::call::{Call, number};
use crate::error::{DENIED, Error, NO_INSTANCE, NO_PARTITION, NO_TOPIC, Result};
use crate::reply::Reply;
use crate::routes;

pub(crate) async fn serve(call: &Call, path: &[&str]) -> Result<Reply> {
    let client = call.client().await?;
    let cluster = &client.cluster;
    Ok(Reply::json(&match path {
        [] => json!({}),
        ["brokers"] => {
            cluster.refresh().await?;
            json!({"brokers": cluster.nodes().iter().map(|node| node.id).collect::<Value>()})
        }
        ["topics"] => {
            cluster.metadata(None).await?.topics.iter().filter(|it| !it.is_internal).map(name).collect()
        }
        ["topics", name] => {
            // Confluent's proxy and Karapace both use this code here.
            let recode = |error: Error| {
                if error.code == NO_TOPIC { Error { code: NO_INSTANCE, ..error } } else { error }
            };
            let partitions: Value =
                topic(cluster, name).await.map_err(recode)?.partitions.iter().map(describe).collect();
            let configs = match Admin::new(cluster)
                .describe_configs(ConfigResourceType::Topic, name, None)
                .await
                .map_err(Error::from)
            {
                Ok(entries) => {
                    Value::Object(entries.into_iter().map(|entry| (entry.name, entry.value.into())).collect())
                }
                // A producer need not be able to read them.
                Err(error) if error.code == DENIED => Value::Null,
                Err(error) => return Err(error),
            };
            json!({"name": name, "configs": configs, "partitions": partitions})
        }
        ["topics", name, "partitions"] => {
            topic(cluster, name).await?.partitions.iter().map(describe).collect()
        }
        ["topics", name, "partitions", index] => {
            describe(partition(&topic(cluster, name).await?, number(index, NO_PARTITION)?)?)
        }
        ["topics", name, "partitions", index, "offsets"] => {
            let index =
                partition(&topic(cluster, name).await?, number(index, NO_PARTITION)?)?.partition_index;
            let at = TopicPartition::new(*name, index);
            let starts = offsets(cluster, [at.clone()], OffsetSpec::Earliest).await?;
            let ends = offsets(cluster, [at.clone()], OffsetSpec::Latest).await?;
            json!({"beginning_offset": starts.get(&at), "end_offset": ends.get(&at)})
        }
        _ => return Err(routes::unknown(call)),
    }))
}

fn describe(partition: &MetadataResponsePartition) -> Value {
    let replica = |id: &i32| json!({"broker": id, "leader": *id == partition.leader_id, "in_sync": partition.isr_nodes.contains(id)});
    let replicas: Value = partition.replica_nodes.iter().map(replica).collect();
    json!({"partition": partition.partition_index, "leader": partition.leader_id, "replicas": replicas})
}
