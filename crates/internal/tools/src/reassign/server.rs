//! The admin operations of `kafka-reassign-partitions`.

use std::collections::{BTreeMap, BTreeSet};

use ottla_admin::ConfigResourceType::{self, Broker, Topic};
use ottla_admin::{Admin, Assignment, ConfigChange, Replica, Throttles};
use ottla_base::sort::CollectBTree;
use ottla_cli::runtime::{ToolException, java};
use ottla_client::{Cluster, TopicPartition, exception};
use ottla_metadata::balance::throttled_replicas::KEYS as THROTTLED_REPLICAS;
use ottla_metadata::decide::{UsableBroker, place};
use ottla_metadata::random::Random;
use ottla_protocol::ErrorCode;

use super::Failure;
use super::plan::command_failed;
use crate::consumer_groups::executed;
use crate::to_exception;

/// A replica's current log directory, and its future one during a move.
#[derive(Debug, Default, Clone)]
pub(super) struct Dirs {
    pub(super) current: Option<String>,
    pub(super) future: Option<String>,
}

/// Fetches the assignment of `topics`, skipping those that do not exist.
pub(super) async fn existing_replicas(
    cluster: &Cluster,
    topics: &BTreeSet<&str>,
) -> Result<Assignment, Failure> {
    let mut replicas = Assignment::new();
    if topics.is_empty() {
        return Ok(replicas);
    }
    let names: Vec<&str> = topics.iter().copied().collect();
    for topic in cluster.metadata(Some(&names)).await?.topics {
        if topic.error_code == ErrorCode::UnknownTopicOrPartition as i16 {
            continue;
        }
        ToolException::of_item(topic.error_code, None).map_err(executed)?;
        let name = topic.name.unwrap_or_default();
        for partition in topic.partitions {
            replicas.insert(
                TopicPartition::new(name.as_str(), partition.partition_index),
                partition.replica_nodes,
            );
        }
    }
    Ok(replicas)
}

/// Fetches the assignment of `topics`, which must all exist.
pub(super) async fn replicas_of_topics(
    cluster: &Cluster,
    topics: &BTreeSet<&str>,
) -> Result<Assignment, Failure> {
    let replicas = existing_replicas(cluster, topics).await?;
    match topics.iter().find(|topic| !replicas.contains_key(&TopicPartition::new(**topic, 0))) {
        Some(missing) => Err(unknown(format!("Topic {missing} not found."))),
        None => Ok(replicas),
    }
}

/// Fetches the assignment of `partitions`, which must all exist.
pub(super) async fn replicas_of(
    cluster: &Cluster,
    partitions: BTreeSet<TopicPartition>,
) -> Result<Assignment, Failure> {
    let topics = partitions.iter().map(|at| &*at.topic).collect();
    let mut replicas = replicas_of_topics(cluster, &topics).await?;
    replicas.retain(|at, _| partitions.contains(at));
    let missing: Vec<String> =
        partitions.iter().filter(|at| !replicas.contains_key(*at)).map(ToString::to_string).collect();
    if missing.is_empty() {
        return Ok(replicas);
    }
    Err(unknown(format!("Unable to find partition: {}", missing.join(", "))))
}

fn unknown(message: String) -> Failure {
    executed(ToolException::new(exception::class(ErrorCode::UnknownTopicOrPartition), message)).into()
}

/// Returns every replica of an assignment.
pub(super) fn replicas(assignment: &Assignment) -> BTreeSet<Replica> {
    let all = assignment.iter();
    all.flat_map(|(at, brokers)| brokers.iter().map(|broker| Replica { broker: *broker, at: at.clone() }))
        .collect_btree()
}

/// Fetches the replicas' log directories from their brokers. A replica that is in no online directory is
/// omitted.
pub(super) async fn dirs(
    cluster: &Cluster,
    replicas: &BTreeSet<Replica>,
) -> Result<BTreeMap<Replica, Dirs>, Failure> {
    let live: BTreeSet<i32> = cluster.nodes().iter().map(|node| node.id).collect_btree();
    let mut by_broker: BTreeMap<i32, Vec<TopicPartition>> = BTreeMap::new();
    for replica in replicas.iter().filter(|replica| live.contains(&replica.broker)) {
        by_broker.entry(replica.broker).or_default().push(replica.at.clone());
    }
    let mut found: BTreeMap<Replica, Dirs> = BTreeMap::new();
    for (broker, partitions) in by_broker {
        let log_dirs = Admin::new(cluster).describe_log_dirs(broker, Some(&partitions)).await?;
        for dir in log_dirs.iter().filter(|dir| dir.error_code == 0) {
            for topic in &dir.topics {
                for partition in &topic.partitions {
                    let at = TopicPartition::new(topic.name.as_str(), partition.partition_index);
                    let dirs = found.entry(Replica { broker, at }).or_default();
                    let slot = if partition.is_future_key { &mut dirs.future } else { &mut dirs.current };
                    *slot = Some(dir.log_dir.clone());
                }
            }
        }
    }
    Ok(found)
}

/// The source of randomness for replica placement.
struct UuidRandom;

impl Random for UuidRandom {
    fn next_u64(&mut self) -> u64 {
        uuid::Uuid::new_v4().as_u64_pair().1.rotate_left(17) ^ uuid::Uuid::new_v4().as_u64_pair().0
    }
}

/// Proposes an assignment by placing every topic on the given brokers with the controller's replica placer.
pub(super) fn propose(
    cluster: &Cluster,
    current: &Assignment,
    brokers: &[i32],
    rack_aware: bool,
) -> Result<Assignment, Failure> {
    let nodes = cluster.nodes();
    let usable: Vec<UsableBroker> = nodes
        .into_iter()
        .filter(|node| brokers.contains(&node.id))
        .map(|node| UsableBroker { id: node.id, rack: node.rack.filter(|_| rack_aware), fenced: false })
        .collect();
    let rackless = usable.iter().filter(|broker| broker.rack.is_none()).count();
    if rack_aware && rackless != 0 && rackless != usable.len() {
        return Err(ToolException::new(
            "org.apache.kafka.server.common.AdminOperationException",
            "Not all brokers have rack information. Add --disable-rack-aware in command line to make replica assignment without rack information.",
        )
        .into());
    }
    let mut topics: BTreeMap<&str, Vec<&Vec<i32>>> = BTreeMap::new();
    for (at, replicas) in current {
        topics.entry(&at.topic).or_default().push(replicas);
    }
    let mut proposed = Assignment::new();
    for (topic, partitions) in topics {
        let factor = i16::try_from(partitions[0].len()).unwrap_or(i16::MAX);
        let placed = place(&usable, partitions.len(), factor, &mut UuidRandom).map_err(|error| {
            ToolException::of_item(error.code.into(), error.message.as_deref())
                .expect_err("a placement error has a nonzero code")
        })?;
        for (partition, replicas) in (0..).zip(placed) {
            proposed.insert(TopicPartition::new(topic, partition), replicas);
        }
    }
    Ok(proposed)
}

/// Sends AlterPartitionReassignments (`None` cancels a reassignment) and returns the errors by partition.
pub(super) async fn alter(
    cluster: &Cluster,
    targets: BTreeMap<TopicPartition, Option<Vec<i32>>>,
    may_change_factor: bool,
) -> Result<BTreeMap<TopicPartition, String>, Failure> {
    let results = Admin::new(cluster).alter_reassignments(&targets, may_change_factor).await?;
    Ok(results.into_iter().filter_map(|(at, result)| Some((at, result.err()?.to_string()))).collect_btree())
}

/// Sends AlterReplicaLogDirs and returns the replicas whose move has started.
pub(super) async fn alter_dirs(
    cluster: &Cluster,
    targets: &BTreeMap<Replica, String>,
) -> Result<Vec<Replica>, Failure> {
    let mut started = Vec::new();
    for (replica, result) in Admin::new(cluster).alter_replica_log_dirs(targets).await? {
        let failed = |error| {
            command_failed(format!("Failed to alter dir for {replica}")).caused(&to_exception(error).text())
        };
        result.map_err(failed)?;
        started.push(replica);
    }
    started.sort_unstable();
    Ok(started)
}

/// Sets or deletes the same keys in several resources.
async fn set(
    cluster: &Cluster,
    kind: ConfigResourceType,
    names: Vec<String>,
    keys: &[&str],
    value: Option<i64>,
) -> Result<(), Failure> {
    let configs = || keys.iter().map(|key| (*key, value.map(|value| value.to_string())));
    let changes = names.iter().map(|name| ConfigChange::new(kind, name, configs())).collect();
    Ok(Admin::new(cluster).alter_configs(changes, false).await?)
}

/// Sets the topics' lists of throttled replicas.
pub(super) async fn throttle_topics(
    cluster: &Cluster,
    throttles: &BTreeMap<String, (String, String)>,
) -> Result<(), Failure> {
    let of = |(topic, (leaders, followers)): (&String, &(String, String))| {
        let values = [Some(leaders.clone()), Some(followers.clone())];
        ConfigChange::new(Topic, topic, THROTTLED_REPLICAS.into_iter().zip(values))
    };
    Ok(Admin::new(cluster).alter_configs(throttles.iter().map(of).collect(), false).await?)
}

/// Returns the brokers that are up. Only a broker itself takes a change of its configuration.
fn running(cluster: &Cluster, brokers: &BTreeSet<i32>) -> Vec<String> {
    let nodes = cluster.nodes();
    let (up, down): (Vec<i32>, Vec<i32>) =
        brokers.iter().partition(|id| nodes.iter().any(|node| node.id == **id && !node.fenced));
    for id in down {
        ottla_cli::runtime::warn(format!("broker {id} is down, so its throttle rates stay as they are"));
    }
    up.iter().map(i32::to_string).collect()
}

/// Sets the brokers' throttle rates.
pub(super) async fn throttle_brokers(
    cluster: &Cluster,
    brokers: &BTreeSet<i32>,
    keys: &[&'static str],
    rate: i64,
) -> Result<(), Failure> {
    set(cluster, Broker, running(cluster, brokers), keys, Some(rate)).await
}

/// Removes the brokers' throttle rates.
pub(super) async fn clear_broker_throttles(
    cluster: &Cluster,
    brokers: &BTreeSet<i32>,
) -> Result<(), Failure> {
    let keys = [&Throttles::REPLICATION_RATES[..], &[Throttles::LOG_DIR_RATE]].concat();
    set(cluster, Broker, running(cluster, brokers), &keys, None).await
}

/// Removes the topics' lists of throttled replicas.
pub(super) async fn clear_topic_throttles(cluster: &Cluster, topics: &BTreeSet<&str>) -> Result<(), Failure> {
    let topics = java::hash_order(topics.iter().copied().collect(), |topic: &&str| topic);
    set(cluster, Topic, topics.into_iter().map(str::to_owned).collect(), &THROTTLED_REPLICAS, None).await
}
