//! Executes a plan with Kafka's partition reassignments and moves between log directories.
//!
//! Both continue on the brokers once started, so an interrupted run can simply be repeated and finds the
//! remaining work.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use ottla_base::sort::CollectBTree;
use ottla_client::{Cluster, TopicPartition};
use ottla_protocol::ErrorCode;

use super::{Changes, Observer, Progress, check_stop, describe, layout};
use crate::{Admin, ElectionType, Error, Reassignments, Replica};

/// How often to poll for ongoing moves.
const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// How long a broker's metadata may lag behind a completed reassignment.
const METADATA_DELAY: Duration = Duration::from_secs(15);

/// Returns the ongoing reassignments between brokers.
pub(super) async fn ongoing(cluster: &Cluster) -> Result<Reassignments, String> {
    Admin::new(cluster).list_reassignments(None).await.map_err(describe)
}

/// Returns the partitions that are moving between brokers or between log directories.
pub(super) async fn moving(cluster: &Cluster) -> Result<BTreeSet<TopicPartition>, String> {
    let mut moving: BTreeSet<TopicPartition> = ongoing(cluster).await?.into_keys().collect_btree();
    for node in cluster.nodes().into_iter().filter(|node| !node.fenced) {
        // An unresponsive broker is reported later, during planning.
        for dir in Admin::new(cluster).describe_log_dirs(node.id, None).await.unwrap_or_default() {
            for topic in dir.topics {
                let copies = topic.partitions.iter().filter(|partition| partition.is_future_key);
                moving.extend(copies.map(|p| TopicPartition::new(topic.name.as_str(), p.partition_index)));
            }
        }
    }
    Ok(moving)
}

/// Waits for moves that are already in progress, for example from an interrupted run, and returns their
/// partitions.
pub(super) async fn finish_earlier(
    cluster: &Cluster,
    observer: &mut dyn Observer,
) -> Result<BTreeSet<TopicPartition>, String> {
    let (mut all, mut last_count) = (BTreeSet::new(), usize::MAX);
    loop {
        check_stop(observer)?;
        let left = moving(cluster).await?;
        if left.is_empty() {
            return Ok(all);
        }
        if left.len() != last_count {
            observer.info(&format!("waiting for {} partitions that are already moving", left.len()));
            last_count = left.len();
        }
        all.extend(left);
        tokio::time::sleep(3 * POLL_INTERVAL).await;
    }
}

/// Executes all moves, in rounds that fit into the free disk space. Without `may_change_factor`, the controller
/// rejects a target of another size than the current one, which needs Kafka 4.1.
pub(super) async fn run(
    cluster: &Cluster,
    changes: &Changes,
    topics: &[String],
    may_change_factor: bool,
    observer: &mut dyn Observer,
) -> Result<(), String> {
    let mut left = changes.partitions();
    let mut failed = Vec::new();
    let mut progress = Progress {
        partitions: left.len(),
        partitions_left: left.len(),
        bytes: changes.bytes(),
        bytes_copied: 0,
    };
    while !left.is_empty() {
        let brokers = layout::fetch(cluster, topics, observer).await?.brokers;
        check_stop(observer)?;
        let round = changes.fitting(&left, &brokers);
        if round.is_empty() {
            return Err(format!(
                "{} partitions were not moved: their target brokers are down or lack free disk space\n    next: \
                 start them or free some space, then run the command again",
                left.len()
            ));
        }
        begin(cluster, changes, &round, may_change_factor).await?;
        progress.partitions_left -= round.len();
        failed.extend(finish(cluster, changes, &round, progress, observer).await?);
        progress.bytes_copied +=
            round.iter().flat_map(|at| changes.arrivals(*at)).map(|arrival| arrival.bytes).sum::<u64>();
        left.retain(|at| !round.contains(at));
    }
    if failed.is_empty() { Ok(()) } else { Err(failed.join("\n")) }
}

fn name(changes: &Changes, at: usize) -> TopicPartition {
    TopicPartition::new(changes.now[at].topic.as_str(), changes.now[at].partition)
}

async fn begin(
    cluster: &Cluster,
    changes: &Changes,
    round: &BTreeSet<usize>,
    may_change_factor: bool,
) -> Result<(), String> {
    // Set the directories before reassigning, so that the new brokers create the replicas in the right place.
    let dirs: BTreeMap<Replica, String> = round
        .iter()
        .flat_map(|at| changes.arrivals(*at))
        .filter_map(|to| Some((Replica { broker: to.broker, at: name(changes, to.at) }, to.dir?.to_owned())))
        .collect_btree();
    move_dirs(cluster, &dirs).await?;
    let replicas = round.iter().filter(|at| changes.now[**at] != changes.then[**at]);
    let replicas: BTreeMap<TopicPartition, Option<Vec<i32>>> =
        replicas.map(|at| (name(changes, *at), Some(changes.then[*at].replicas.clone()))).collect_btree();
    if replicas.is_empty() {
        return Ok(());
    }
    let errors = reassign(cluster, &replicas, may_change_factor).await?;
    let errors: Vec<String> = errors.into_iter().map(|(at, why)| format!("{at}: {why}")).collect();
    if errors.is_empty() { Ok(()) } else { Err(errors.join("\n")) }
}

/// Starts or cancels reassignments, and returns the partitions that fail.
pub(super) async fn reassign(
    cluster: &Cluster,
    targets: &BTreeMap<TopicPartition, Option<Vec<i32>>>,
    may_change_factor: bool,
) -> Result<Vec<(TopicPartition, Error)>, String> {
    let results =
        Admin::new(cluster).alter_reassignments(targets, may_change_factor).await.map_err(describe)?;
    Ok(results.into_iter().filter_map(|(at, result)| Some((at, result.err()?))).collect())
}

async fn move_dirs(cluster: &Cluster, targets: &BTreeMap<Replica, String>) -> Result<(), String> {
    let mut results =
        Admin::new(cluster).alter_replica_log_dirs(targets).await.map_err(describe)?.into_iter();
    results.try_for_each(|(replica, result)| {
        result.map_err(|error| format!("Failed to alter dir for {replica}\n{}", describe(error)))
    })
}

/// Waits for this round's moves and reports progress. `others` counts the partitions of later rounds and the
/// bytes of earlier ones. Exiting the program does not cancel the moves.
///
/// Returns a message for each replica that did not reach its directory.
async fn finish(
    cluster: &Cluster,
    changes: &Changes,
    round: &BTreeSet<usize>,
    others: Progress,
    observer: &mut dyn Observer,
) -> Result<Vec<String>, String> {
    loop {
        check_stop(observer)?;
        let moving = ongoing(cluster).await?;
        let Copies { bytes: copied, under_way, elsewhere } = copies(cluster, changes, round).await;
        let is_left = |at: &&usize| moving.contains_key(&name(changes, **at)) || under_way.contains(*at);
        let count = round.iter().filter(is_left).count();
        observer.progress(Progress {
            partitions_left: others.partitions_left + count,
            bytes_copied: others.bytes_copied + copied,
            ..others
        });
        if count == 0 {
            return Ok(elsewhere);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The progress of a round.
#[derive(Default)]
struct Copies {
    bytes: u64,
    /// Partitions that are being copied to another directory.
    under_way: BTreeSet<usize>,
    /// Messages for replicas that are in the wrong directory and not moving.
    elsewhere: Vec<String>,
}

async fn copies(cluster: &Cluster, changes: &Changes, round: &BTreeSet<usize>) -> Copies {
    let mut topics: BTreeMap<i32, Vec<TopicPartition>> = BTreeMap::new();
    for arrival in round.iter().flat_map(|at| changes.arrivals(*at)) {
        topics.entry(arrival.broker).or_default().push(name(changes, arrival.at));
    }
    let mut copies = Copies::default();
    for (broker, topics) in topics {
        let log_dirs = Admin::new(cluster).describe_log_dirs(broker, Some(&topics)).await;
        for arrival in round.iter().flat_map(|at| changes.arrivals(*at)).filter(|to| to.broker == broker) {
            let Ok(log_dirs) = &log_dirs else {
                // The broker may be restarting. It resumes its moves between directories afterwards.
                copies.under_way.extend(arrival.is_there.then_some(arrival.at));
                continue;
            };
            let placed = &changes.now[arrival.at];
            let found: Vec<(&str, i64, bool)> = log_dirs
                .iter()
                .flat_map(|dir| dir.topics.iter().map(move |topic| (dir, topic)))
                .filter(|(_, topic)| topic.name == placed.topic)
                .flat_map(|(dir, topic)| topic.partitions.iter().map(move |partition| (dir, partition)))
                .filter(|(_, partition)| partition.partition_index == placed.partition)
                .map(|(dir, partition)| {
                    (dir.log_dir.as_str(), partition.partition_size, partition.is_future_key)
                })
                .collect();
            let is_there =
                |(dir, _, _): &&(&str, i64, bool)| arrival.dir.is_none_or(|target_dir| target_dir == *dir);
            if let Some((_, size, _)) = found.iter().find(is_there) {
                copies.bytes += u64::try_from(*size).unwrap_or(0).min(arrival.bytes);
            }
            let Some(target_dir) = arrival.dir else { continue };
            if found.iter().any(|(_, _, is_copy)| *is_copy) {
                copies.under_way.insert(arrival.at);
            } else if let Some((dir, _, _)) = found.iter().find(|(dir, _, _)| *dir != target_dir) {
                copies.elsewhere.push(format!(
                    "{} is still in {dir} on broker {broker} and did not move to {target_dir}; see the broker's log",
                    name(changes, arrival.at)
                ));
            }
        }
    }
    copies
}

/// Fails unless every partition reaches its target. A reassignment also ends when another client cancels it.
pub(super) async fn verify(cluster: &Cluster, changes: &Changes) -> Result<(), String> {
    let changed = changes.partitions().into_iter().map(|at| &changes.then[at]);
    let targets: BTreeMap<_, _> =
        changed.map(|p| ((p.topic.as_str(), p.partition), &p.replicas)).collect_btree();
    let start = Instant::now();
    loop {
        let metadata = cluster.metadata(None).await.map_err(|error| error.to_string())?;
        let mut missed = 0;
        for topic in &metadata.topics {
            for partition in &topic.partitions {
                let target =
                    targets.get(&(topic.name.as_deref().unwrap_or_default(), partition.partition_index));
                missed += usize::from(target.is_some_and(|target| **target != partition.replica_nodes));
            }
        }
        if missed == 0 {
            return Ok(());
        }
        if start.elapsed() > METADATA_DELAY {
            return Err(format!(
                "{missed} partitions did not reach their target, because another client cancelled or changed their \
                 reassignments\n    next: plan again"
            ));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Cancels the moves of `partitions` between log directories, by moving each replica to the directory it is in.
pub(super) async fn cancel_dir_moves(
    cluster: &Cluster,
    partitions: &BTreeSet<TopicPartition>,
) -> Result<(), String> {
    let (mut current, mut future) = (BTreeMap::new(), BTreeSet::new());
    for node in cluster.nodes().into_iter().filter(|node| !node.fenced) {
        // A broker that has just died must not keep the reassignments to it from being cancelled.
        for dir in Admin::new(cluster).describe_log_dirs(node.id, None).await.unwrap_or_default() {
            for topic in &dir.topics {
                for partition in &topic.partitions {
                    let at = TopicPartition::new(topic.name.as_str(), partition.partition_index);
                    let replica = Replica { broker: node.id, at };
                    if partition.is_future_key {
                        future.insert(replica);
                    } else if partitions.contains(&replica.at) {
                        current.insert(replica, dir.log_dir.clone());
                    }
                }
            }
        }
    }
    current.retain(|replica, _| future.contains(replica));
    move_dirs(cluster, &current).await
}

/// Runs a preferred leader election for `partitions`, whose first replica may have changed.
pub(super) async fn elect_preferred_leaders(
    cluster: &Cluster,
    partitions: BTreeSet<TopicPartition>,
    observer: &mut dyn Observer,
) -> Result<(), String> {
    if partitions.is_empty() {
        return Ok(());
    }
    let (mut elected, partitions) = (0, Vec::from_iter(partitions));
    for (at, result) in Admin::new(cluster).elect_leaders(ElectionType::Preferred, Some(&partitions)).await? {
        match result {
            // `auto.leader.rebalance.enable` retries the election later.
            Err(why) if !why.is(ErrorCode::ElectionNotNeeded) => {
                observer.info(&format!("{at} keeps its leader for now: {why}"))
            }
            _ => elected += 1,
        }
    }
    observer.info(&format!("{elected} partitions are now led by their preferred leader"));
    Ok(())
}
