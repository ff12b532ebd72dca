//! `--describe`: offsets and lag, members, or state.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use ottla_admin::GroupOffsets;
use ottla_base::sort::{CollectBTree, StableSort};
use ottla_cli::args::jopt::ParsedOptions;
use ottla_cli::runtime::{Out, ToolException};
use ottla_client::{Cluster, OffsetSpec, TopicPartition, exception};
use ottla_protocol::ErrorCode;

use super::layout::{self, OffsetRow};
use super::server::{self, Group};
use super::{Failure, error_line, executed, rethrown};
use crate::not_found;

pub(super) async fn describe(cluster: &Cluster, opts: &ParsedOptions, out: &mut Out) -> Result<(), Failure> {
    let mut groups: BTreeMap<String, Group> = BTreeMap::new();
    for name in server::selected(cluster, opts).await? {
        let group = match server::describe(cluster, &name).await {
            Err(exception) if exception.class == exception::class(ErrorCode::GroupIdNotFound) => {
                return Err(not_found(cluster, &name, exception).await.into());
            }
            described => server::got(described)?,
        };
        groups.insert(name, group);
    }
    let verbose = opts.has("verbose");
    if opts.has("members") {
        for group in groups.values() {
            let shown = may_show(group, group.members.len(), out)?;
            write!(out, "{}", layout::members(group, verbose, shown))?;
        }
        return Ok(());
    }
    if opts.has("state") {
        for group in groups.values() {
            if may_show(group, 1, out)? {
                write!(out, "{}", layout::state(group, verbose))?;
            }
        }
        return Ok(());
    }
    let mut tables = Vec::new();
    for group in groups.values() {
        tables.push((group, rows(cluster, group).await?));
    }
    for (group, rows) in tables {
        if may_show(group, rows.len(), out)? {
            write!(out, "{}", layout::offsets(&group.id, &rows, verbose))?;
        }
    }
    Ok(())
}

/// Returns the error for an unknown consumer group, suggesting the right tool or a similar name.
async fn not_found(cluster: &Cluster, name: &str, exception: ToolException) -> ToolException {
    let others = server::list(cluster, &["Share".to_owned(), "Streams".to_owned()], &[], None).await;
    if let Some(other) = others.unwrap_or_default().iter().find(|group| group.group_id == name) {
        let kind = other.group_type.to_lowercase();
        return executed(exception)
            .caused(&format!("    next: it is a {kind} group: kafka-{kind}-groups describes it"));
    }
    // Print the message of Kafka before 4.0 first; the message of 4.3 follows.
    let hint = not_found::hint(name, &not_found::groups(cluster).await);
    eprintln!("Error: Consumer group '{name}' does not exist.{hint}");
    executed(exception)
}

/// Prints Kafka's notice for the group's state, and returns whether there is a table to print.
fn may_show(group: &Group, rows: usize, out: &mut Out) -> Result<bool, Failure> {
    let name = &group.id;
    match group.state.as_str() {
        "Dead" => writeln!(out, "{}", error_line(&format!("Consumer group '{name}' does not exist.")))?,
        "Empty" => eprintln!("\nConsumer group '{name}' has no active members."),
        "PreparingRebalance" | "CompletingRebalance" | "Assigning" | "Reconciling" => {
            eprintln!("\nWarning: Consumer group '{name}' is rebalancing.");
        }
        "Stable" => {}
        other => {
            return Err(ToolException::new(
                "org.apache.kafka.common.KafkaException",
                format!("Expected a valid consumer group state, but found '{other}'."),
            )
            .into());
        }
    }
    Ok(group.state != "Dead" && rows > 0)
}

async fn rows(cluster: &Cluster, group: &Group) -> Result<Vec<OffsetRow>, Failure> {
    let committed = server::committed(cluster, &group.id).await.map_err(rethrown)?;
    let ends = ends(cluster, &partitions_of(group, &committed)).await?;
    Ok(table(group, &committed, &ends))
}

/// Returns the partitions that a group is assigned or has committed offsets for.
pub(crate) fn partitions_of<'a>(
    group: &'a Group,
    committed: &'a GroupOffsets,
) -> BTreeSet<&'a TopicPartition> {
    let owned = group.members.iter().flat_map(|member| &member.assignment);
    committed.offsets.keys().chain(owned).collect_btree()
}

/// Returns the partitions that have a leader, and the topics that no longer exist.
pub(crate) async fn led<'a>(
    cluster: &Cluster,
    partitions: &BTreeSet<&'a TopicPartition>,
) -> Result<(Vec<&'a TopicPartition>, Vec<String>), ToolException> {
    let names: BTreeSet<&str> = partitions.iter().map(|at| &*at.topic).collect_btree();
    let names: Vec<&str> = names.into_iter().collect();
    let metadata = if names.is_empty() { Default::default() } else { cluster.metadata(Some(&names)).await? };
    let mut led: BTreeSet<(&str, i32)> = BTreeSet::new();
    let mut gone = Vec::new();
    for topic in &metadata.topics {
        let name = topic.name.as_deref().unwrap_or_default();
        if topic.error_code != 0 {
            gone.push(name.to_owned());
        }
        let alive = topic.partitions.iter().filter(|at| at.leader_id >= 0);
        led.extend(alive.map(|at| (name, at.partition_index)));
    }
    let led = partitions.iter().copied().filter(|at| led.contains(&(&*at.topic, at.partition)));
    Ok((led.collect(), gone))
}

/// Fetches the log end offsets, skipping partitions without a leader.
async fn ends(
    cluster: &Cluster,
    partitions: &BTreeSet<&TopicPartition>,
) -> Result<BTreeMap<TopicPartition, i64>, Failure> {
    let names: BTreeSet<&str> = partitions.iter().map(|at| &*at.topic).collect_btree();
    let metadata = server::topics(cluster, &names).await.map_err(rethrown)?;
    let mut leaderless: BTreeSet<TopicPartition> = BTreeSet::new();
    for topic in &metadata.topics {
        for partition in topic.partitions.iter().filter(|partition| partition.leader_id < 0) {
            let name = topic.name.as_deref().unwrap_or_default();
            leaderless.insert(TopicPartition::new(name, partition.partition_index));
        }
    }
    let led = partitions.iter().copied().filter(|at| !leaderless.contains(at));
    Ok(server::offsets(cluster, led, OffsetSpec::Latest).await?)
}

/// Builds a group's rows: members with the most partitions first, then unassigned partitions. Each member's
/// rows are sorted by topic and partition.
pub(crate) fn table(
    group: &Group,
    committed: &GroupOffsets,
    ends: &BTreeMap<TopicPartition, i64>,
) -> Vec<OffsetRow> {
    let row = |at: &TopicPartition, owner: [&str; 3]| OffsetRow {
        topic: at.topic.to_string(),
        partition: at.partition,
        leader_epoch: committed.leader_epochs.get(at).copied(),
        offset: committed.offsets.get(at).copied(),
        end: ends.get(at).copied(),
        member: owner[0].to_owned(),
        host: owner[1].to_owned(),
        client: owner[2].to_owned(),
    };
    let mut members: Vec<_> = group.members.iter().filter(|member| !member.assignment.is_empty()).collect();
    members.stable_sort_by_key(|member| std::cmp::Reverse(member.assignment.len()));
    let mut rows = Vec::new();
    let mut owned = BTreeSet::new();
    for member in members {
        let assignment: BTreeSet<&TopicPartition> = member.assignment.iter().collect_btree();
        rows.extend(assignment.iter().map(|at| row(at, [&member.id, &member.host, &member.client])));
        owned.extend(assignment);
    }
    let free = committed.offsets.keys().filter(|at| !owned.contains(at));
    rows.extend(free.map(|at| row(at, [layout::MISSING; 3])));
    rows
}
