//! `--describe`: one line per topic and per partition, with filters such as `--under-replicated-partitions`.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::time::Duration;

use ottla_admin::{Admin, ConfigEntry, Reassignment, Reassignments, all_ok};
use ottla_base::sort::{CollectBTree, StableSort};
use ottla_base::uuid_text;
use ottla_cli::args::jopt::ParsedOptions;
use ottla_cli::runtime::{Out, ToolException, java};
use ottla_client::{Cluster, ClusterError, TopicPartition};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::describe_topic_partitions_request::{Cursor, TopicRequest};
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::{DescribeTopicPartitionsRequest, MetadataRequest, MetadataResponse};
use uuid::Uuid;

use super::{Failure, must_exist, named, written};
use crate::to_exception;

/// The config source `DEFAULT_CONFIG`.
const DEFAULT: i8 = 5;

struct Topic {
    name: String,
    id: Uuid,
    partitions: Vec<Partition>,
}

struct Partition {
    index: i32,
    leader: i32,
    replicas: Vec<i32>,
    isr: Vec<i32>,
    /// The eligible leader replicas, or `None` if the broker does not report them.
    elr: Option<Vec<i32>>,
    last_known_elr: Option<Vec<i32>>,
}

pub(super) async fn describe(cluster: &Cluster, opts: &ParsedOptions, out: &mut Out) -> Result<(), Failure> {
    let id = match opts.value("topic-id") {
        Some(text) => {
            let id = uuid_text::decode(text).map_err(|error| {
                // Java's Base64 decoder rejects a single trailing character before the UUID's length is
                // checked.
                let single = text.len() % 4 == 1
                    && text.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b));
                ToolException::illegal_argument(match single {
                    true => "Last unit does not have enough valid bits".to_owned(),
                    false => error.to_string(),
                })
            })?;
            Some(id).filter(|id| !id.is_nil())
        }
        None => None,
    };
    let topics = match id {
        Some(id) => by_id(cluster, opts, id).await?,
        None => by_name(cluster, opts).await?,
    };
    let configs = configs(cluster, &topics).await?;
    let live: Vec<i32> = cluster.nodes().iter().map(|node| node.id).collect();
    let reassignments = reassignments(cluster, &topics).await?;
    let report = Report { opts, live };
    for (topic, configs) in topics.iter().zip(configs) {
        written(report.print(topic, &configs, &reassignments, out))?;
    }
    Ok(())
}

async fn by_id(cluster: &Cluster, opts: &ParsedOptions, id: Uuid) -> Result<Vec<Topic>, Failure> {
    let exclude = opts.has("exclude-internal");
    let all = cluster.metadata(None).await?;
    let exists = all.topics.iter().any(|topic| topic.topic_id == id && !(exclude && topic.is_internal));
    if !exists && opts.has("if-exists") {
        return Ok(Vec::new());
    }
    if !exists {
        let id = uuid_text::encode(&id);
        return Err(
            ToolException::illegal_argument(format!("TopicId '{id}' does not exist as expected")).into()
        );
    }
    let requested = MetadataRequestTopic { topic_id: id, name: None };
    let request = MetadataRequest {
        topics: Some(vec![requested]),
        allow_auto_topic_creation: false,
        ..MetadataRequest::default()
    };
    of_metadata(cluster.any(&request).await?)
}

async fn by_name(cluster: &Cluster, opts: &ParsedOptions) -> Result<Vec<Topic>, Failure> {
    let names = named(cluster, opts).await?;
    must_exist(cluster, &names, opts).await?;
    let mut topics: BTreeMap<String, Topic> = BTreeMap::new();
    let mut cursor = None;
    let limit = opts.integer("partition-size-limit-per-response").unwrap_or(2000);
    while !names.is_empty() {
        let from: Option<&Cursor> = cursor.as_ref();
        let rest = names.iter().filter(|name| from.is_none_or(|from| **name >= from.topic_name));
        let request = DescribeTopicPartitionsRequest {
            topics: rest.map(|name| TopicRequest { name: name.clone() }).collect(),
            response_partition_limit: limit,
            cursor: cursor.clone(),
        };
        let response = match cluster.any(&request).await {
            // Brokers before Kafka 3.8 lack DescribeTopicPartitions and do not report eligible leader
            // replicas.
            Err(error) if error.code() == Some(ErrorCode::UnsupportedVersion) => {
                return by_metadata(cluster, &names).await;
            }
            other => other?,
        };
        for topic in response.topics {
            ToolException::of_item(topic.error_code, None)?;
            let name = topic.name.unwrap_or_default();
            let id = topic.topic_id;
            let slot =
                topics.entry(name.clone()).or_insert_with(|| Topic { name, id, partitions: Vec::new() });
            slot.partitions.extend(topic.partitions.into_iter().map(|partition| Partition {
                index: partition.partition_index,
                leader: partition.leader_id,
                replicas: partition.replica_nodes,
                isr: partition.isr_nodes,
                elr: Some(partition.eligible_leader_replicas.unwrap_or_default()),
                last_known_elr: Some(partition.last_known_elr.unwrap_or_default()),
            }));
        }
        match response.next_cursor {
            Some(next) => {
                cursor = Some(Cursor { topic_name: next.topic_name, partition_index: next.partition_index });
            }
            None => break,
        }
    }
    Ok(sorted(topics.into_values().collect()))
}

async fn by_metadata(cluster: &Cluster, names: &[String]) -> Result<Vec<Topic>, Failure> {
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    of_metadata(cluster.metadata(Some(&names)).await?)
}

fn of_metadata(response: MetadataResponse) -> Result<Vec<Topic>, Failure> {
    let mut topics = Vec::new();
    for topic in response.topics {
        ToolException::of_item(topic.error_code, None)?;
        let partitions = topic.partitions.into_iter().map(|partition| Partition {
            index: partition.partition_index,
            leader: partition.leader_id,
            replicas: partition.replica_nodes,
            isr: partition.isr_nodes,
            elr: None,
            last_known_elr: None,
        });
        let partitions = partitions.collect();
        topics.push(Topic { name: topic.name.unwrap_or_default(), id: topic.topic_id, partitions });
    }
    Ok(sorted(topics))
}

fn sorted(mut topics: Vec<Topic>) -> Vec<Topic> {
    topics.stable_sort_by(|a, b| a.name.cmp(&b.name));
    for topic in &mut topics {
        topic.partitions.stable_sort_by_key(|partition| partition.index);
    }
    topics
}

/// Fetches each topic's configuration, in the iteration order of Java's map.
async fn configs(cluster: &Cluster, topics: &[Topic]) -> Result<Vec<Vec<ConfigEntry>>, Failure> {
    let names = topics.iter().map(|topic| topic.name.clone()).collect();
    let results = Admin::new(cluster)
        .describe_topic_configs(names, None)
        .await
        .and_then(all_ok)
        .map_err(to_exception)?;
    let ordered = |(name, configs): (String, Vec<ConfigEntry>)| {
        (name, java::hash_order(configs, |config| &config.name))
    };
    let mut by_name: BTreeMap<_, _> = results.into_iter().map(ordered).collect_btree();
    Ok(topics.iter().map(|topic| by_name.remove(&topic.name).unwrap_or_default()).collect())
}

async fn reassignments(cluster: &Cluster, topics: &[Topic]) -> Result<Reassignments, Failure> {
    if topics.is_empty() {
        return Ok(Reassignments::new());
    }
    let partitions = topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|it| TopicPartition::new(topic.name.as_str(), it.index))
    });
    let admin = Admin::new(cluster).broker_timeout(Duration::from_secs(30));
    match admin.list_reassignments(Some(&partitions.collect::<Vec<_>>())).await {
        Err(error) if error.cluster_error().is_some_and(is_unavailable) => Ok(Reassignments::new()),
        ongoing => Ok(ongoing.map_err(to_exception)?),
    }
}

/// Returns whether listing reassignments is unsupported or unauthorized, in which case `--describe` omits
/// them.
fn is_unavailable(error: &ClusterError) -> bool {
    matches!(error.code(), Some(ErrorCode::UnsupportedVersion | ErrorCode::ClusterAuthorizationFailed))
}

struct Report<'a> {
    opts: &'a ParsedOptions,
    live: Vec<i32>,
}

impl Report<'_> {
    fn print(
        &self,
        topic: &Topic,
        configs: &[ConfigEntry],
        reassignments: &Reassignments,
        out: &mut Out,
    ) -> io::Result<()> {
        let reports = ["unavailable", "under-replicated", "under-min-isr", "at-min-isr"];
        let everything = reports.iter().all(|report| !self.opts.has(&format!("{report}-partitions")));
        let overridden: Vec<&ConfigEntry> =
            configs.iter().filter(|config| config.config_source != DEFAULT).collect();
        let only_overridden = self.opts.has("topics-with-overrides");
        let of = |partition: &Partition| {
            reassignments.get(&TopicPartition::new(topic.name.as_str(), partition.index))
        };
        if everything && (!only_overridden || !overridden.is_empty()) {
            let factor = topic.partitions.first().map_or(0, |first| first.replication_factor(of(first)));
            write!(out, "Topic: {}", topic.name)?;
            if !topic.id.is_nil() {
                write!(out, "\tTopicId: {}", uuid_text::encode(&topic.id))?;
            }
            let configs: Vec<String> = overridden
                .iter()
                .map(|config| format!("{}={}", config.name, config.value.as_deref().unwrap_or("null")))
                .collect();
            writeln!(
                out,
                "\tPartitionCount: {}\tReplicationFactor: {factor}\tConfigs: {}",
                topic.partitions.len(),
                configs.join(",")
            )?;
        }
        if only_overridden {
            return Ok(());
        }
        let min_isr = configs.iter().find(|config| config.name == "min.insync.replicas");
        let min_isr: usize = min_isr.and_then(|config| config.value.as_deref()?.parse().ok()).unwrap_or(1);
        for partition in &topic.partitions {
            if everything || self.reported(partition, of(partition), min_isr) {
                partition.print(&topic.name, of(partition), out)?;
            }
        }
        Ok(())
    }

    fn reported(&self, partition: &Partition, moving: Option<&Reassignment>, min_isr: usize) -> bool {
        let in_sync = partition.isr.len();
        let leaderless = partition.leader < 0;
        (self.opts.has("under-replicated-partitions") && partition.replication_factor(moving) > in_sync)
            || (self.opts.has("unavailable-partitions") && !self.live.contains(&partition.leader))
            || (self.opts.has("under-min-isr-partitions") && (leaderless || in_sync < min_isr))
            || (self.opts.has("at-min-isr-partitions") && in_sync == min_isr)
    }
}

impl Partition {
    /// Returns the replication factor. During a reassignment, the replicas being added do not count.
    fn replication_factor(&self, moving: Option<&Reassignment>) -> usize {
        match moving {
            Some(moving)
                if self.replicas.iter().any(|id| {
                    moving.adding_replicas.contains(id) || moving.removing_replicas.contains(id)
                }) =>
            {
                moving.replicas.len().saturating_sub(moving.adding_replicas.len())
            }
            _ => self.replicas.len(),
        }
    }

    fn print(&self, topic: &str, moving: Option<&Reassignment>, out: &mut Out) -> io::Result<()> {
        let leader = if self.leader < 0 { "none".to_owned() } else { self.leader.to_string() };
        write!(
            out,
            "\tTopic: {topic}\tPartition: {}\tLeader: {leader}\tReplicas: {}\tIsr: {}",
            self.index,
            ids(&self.replicas),
            ids(&self.isr)
        )?;
        if let Some(moving) = moving {
            let (adding, removing) = (ids(&moving.adding_replicas), ids(&moving.removing_replicas));
            write!(out, "\tAdding Replicas: {adding}\tRemoving Replicas: {removing}")?;
        }
        let or_unknown = |list: &Option<Vec<i32>>| list.as_deref().map_or("N/A".into(), ids);
        writeln!(out, "\tElr: {}\tLastKnownElr: {}", or_unknown(&self.elr), or_unknown(&self.last_known_elr))
    }
}

fn ids(ids: &[i32]) -> String {
    ids.iter().map(i32::to_string).collect::<Vec<_>>().join(",")
}
