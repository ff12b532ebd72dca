//! The `/api/topics` routes: topics and their partitions.

use std::time::Duration;

use ottla_client::{Cluster, TopicPartition};
use ottla_protocol::messages::metadata_response::{MetadataResponsePartition, MetadataResponseTopic};
use ottla_records::uuid_text;
use schemars::JsonSchema;
use serde::Serialize;
use tokio::time::timeout;

use super::{ApiError, offset_ranges, page};
use crate::query::Target;

pub(super) fn routes() -> Vec<super::Route> {
    use super::{Call, Route};
    vec![
        Route::get("/api/topics", "topics", |call: Call, _: super::Empty| async move {
            list(&call.brokers().await?, &call.target).await
        }),
        Route::get(
            "/api/topics/{topic}",
            "partitions of a topic: leader, replicas, ISR, offsets",
            |call: Call, at: TopicPath| async move { one(&call.brokers().await?, &at.topic, &call.target).await },
        ),
    ]
}

#[derive(serde::Deserialize, schemars::JsonSchema)]
struct TopicPath {
    topic: String,
}

/// How long the topic list waits for record counts.
const COUNT_TIMEOUT: Duration = Duration::from_millis(1_500);
/// The maximum number of partitions for which one topic list fetches offsets.
const MAX_COUNTED_PARTITIONS: usize = 2_000;

/// One page of the topic list.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Topics {
    all: usize,
    topics: Vec<Topic>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct Topic {
    name: String,
    is_internal: bool,
    partitions: usize,
    replication_factor: usize,
    offline: usize,
    under_replicated: usize,
    /// Null if a leader did not respond in time.
    records: Option<i64>,
}

/// A topic and one page of its partitions.
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct TopicPage {
    name: String,
    id: String,
    is_internal: bool,
    replication_factor: usize,
    all: usize,
    partitions: Vec<Partition>,
}

#[derive(Debug, Serialize, JsonSchema)]
struct Partition {
    partition: i32,
    leader: i32,
    leader_epoch: i32,
    replicas: Vec<i32>,
    in_sync: Vec<i32>,
    offline: Vec<i32>,
    first_offset: Option<i64>,
    next_offset: Option<i64>,
}

/// Lists one page of topics, sorted by name, partition count or health.
pub(super) async fn list(cluster: &Cluster, target: &Target) -> Result<Topics, ApiError> {
    let metadata = cluster.metadata(None).await?;
    let search = target.text("search").unwrap_or_default().to_lowercase();
    let internal = target.has("internal");
    let mut rows: Vec<Row> = metadata
        .topics
        .iter()
        .filter(|topic| internal || !topic.is_internal)
        .map(Row::of)
        .filter(|row| row.name.to_lowercase().contains(&search))
        .collect();
    sort(&mut rows, target.text("sort").unwrap_or("name"))?;
    let (all, rows) = page(target, 500, 50, rows)?;
    // Skip topics with offline partitions, because the request would wait for a leader.
    let partitions: Vec<TopicPartition> =
        rows.iter().filter(|row| row.offline == 0).flat_map(Row::partitions).collect();
    // If a leader does not respond, show the list without counts.
    let offsets = match partitions.len() {
        ..=MAX_COUNTED_PARTITIONS => {
            timeout(COUNT_TIMEOUT, offset_ranges(cluster, &partitions)).await.ok().transpose()?
        }
        _ => None,
    };
    let records = |row: &Row| {
        let offsets = offsets.as_ref()?;
        row.partitions().map(|at| offsets.get(&at).map(|(first, next)| next - first)).sum::<Option<i64>>()
    };
    let shown = rows.iter().map(|row| Topic {
        name: row.name.clone(),
        is_internal: row.is_internal,
        partitions: row.indexes.len(),
        replication_factor: row.replication_factor,
        offline: row.offline,
        under_replicated: row.under_replicated,
        records: records(row),
    });
    Ok(Topics { all, topics: shown.collect() })
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Row {
    name: String,
    is_internal: bool,
    indexes: Vec<i32>,
    replication_factor: usize,
    offline: usize,
    under_replicated: usize,
}

impl Row {
    fn of(topic: &MetadataResponseTopic) -> Row {
        let count = |is: fn(&MetadataResponsePartition) -> bool| {
            topic.partitions.iter().filter(|partition| is(partition)).count()
        };
        Row {
            name: topic.name.clone().unwrap_or_default(),
            is_internal: topic.is_internal,
            indexes: topic.partitions.iter().map(|partition| partition.partition_index).collect(),
            replication_factor: topic.partitions.first().map_or(0, |first| first.replica_nodes.len()),
            offline: count(|partition| partition.leader_id < 0),
            under_replicated: count(|partition| partition.isr_nodes.len() < partition.replica_nodes.len()),
        }
    }

    fn partitions(&self) -> impl Iterator<Item = TopicPartition> + '_ {
        let name: std::sync::Arc<str> = self.name.as_str().into();
        self.indexes.iter().map(move |index| TopicPartition::new(name.clone(), *index))
    }
}

fn sort(rows: &mut [Row], by: &str) -> Result<(), ApiError> {
    match by {
        "name" => rows.sort_by(|a, b| a.name.cmp(&b.name)),
        "partitions" => rows.sort_by(|a, b| b.indexes.len().cmp(&a.indexes.len()).then(a.name.cmp(&b.name))),
        "status" | "trouble" => rows.sort_by(|a, b| {
            (b.offline, b.under_replicated).cmp(&(a.offline, a.under_replicated)).then(a.name.cmp(&b.name))
        }),
        other => {
            return Err(ApiError::bad_request(format!(
                "invalid sort={other}: use name, partitions or status"
            )));
        }
    }
    Ok(())
}

/// Fetches a topic's metadata, or fails with 404.
pub(super) async fn found(cluster: &Cluster, name: &str) -> Result<MetadataResponseTopic, ApiError> {
    let metadata = cluster.metadata(Some(&[name])).await?;
    let topic = metadata.topics.into_iter().find(|topic| topic.name.as_deref() == Some(name));
    topic
        .filter(|topic| topic.error_code == 0)
        .ok_or_else(|| ApiError::not_found(format!("there is no topic {name}")))
}

pub(super) async fn one(cluster: &Cluster, name: &str, target: &Target) -> Result<TopicPage, ApiError> {
    let topic = found(cluster, name).await?;
    let row = Row::of(&topic);
    let mut partitions = topic.partitions;
    partitions.sort_by_key(|partition| partition.partition_index);
    let (all, partitions) = page(target, 1_000, 200, partitions)?;
    let online: Vec<TopicPartition> = partitions
        .iter()
        .filter(|partition| partition.leader_id >= 0)
        .map(|partition| TopicPartition::new(name, partition.partition_index))
        .collect();
    let offsets = offset_ranges(cluster, &online).await?;
    let shown = partitions.into_iter().map(|partition| {
        let extent = offsets.get(&TopicPartition::new(name, partition.partition_index));
        Partition {
            partition: partition.partition_index,
            leader: partition.leader_id,
            leader_epoch: partition.leader_epoch,
            replicas: partition.replica_nodes,
            in_sync: partition.isr_nodes,
            offline: partition.offline_replicas,
            first_offset: extent.map(|(first, _)| *first),
            next_offset: extent.map(|(_, next)| *next),
        }
    });
    Ok(TopicPage {
        name: name.to_owned(),
        id: uuid_text::encode(&topic.topic_id),
        is_internal: topic.is_internal,
        replication_factor: row.replication_factor,
        all,
        partitions: shown.collect(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(name: &str, partitions: i32, offline: usize, under_replicated: usize) -> Row {
        let indexes = (0..partitions).collect();
        let name = name.to_owned();
        Row { name, is_internal: false, indexes, replication_factor: 3, offline, under_replicated }
    }

    #[test]
    fn unhealthy_topics_sort_first() {
        let mut rows = vec![row("a", 1, 0, 0), row("b", 9, 0, 2), row("c", 3, 1, 1), row("d", 3, 0, 2)];
        let mut names = |by: &str| {
            sort(&mut rows, by).expect("an order");
            rows.iter().map(|row| row.name.clone()).collect::<String>()
        };
        assert_eq!(names("status"), "cbda");
        assert_eq!(names("trouble"), "cbda");
        assert_eq!(names("partitions"), "bcda");
        assert_eq!(names("name"), "abcd");
        assert_eq!(sort(&mut rows, "size").expect_err("no order").status, 400);
    }

    #[test]
    fn partitions_without_a_leader_or_a_replica_are_counted() {
        let partition = |leader_id, isr: &[i32]| MetadataResponsePartition {
            leader_id,
            replica_nodes: vec![1, 2, 3],
            isr_nodes: isr.to_vec(),
            ..Default::default()
        };
        let partitions = vec![partition(1, &[1, 2, 3]), partition(-1, &[1]), partition(2, &[2, 3])];
        let topic = MetadataResponseTopic { name: Some("t".into()), partitions, ..Default::default() };
        let row = Row::of(&topic);
        assert_eq!((row.offline, row.under_replicated, row.replication_factor), (1, 2, 3));
    }
}
