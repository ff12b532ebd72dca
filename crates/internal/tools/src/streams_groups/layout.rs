//! Formats the tables of `kafka-streams-groups`. No I/O.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use ottla_base::sort::CollectBTree;
use ottla_cli::runtime::ToolException;
use ottla_client::{Node, TopicPartition, streams};
use ottla_protocol::messages::streams_group_describe_response::{Assignment, DescribedGroup, TaskIds};

use super::subtopologies;
use crate::consumer_groups::java_order;
use crate::consumer_groups::layout::{self, length, or_missing, pad, widest};

/// A group's offsets and lag in one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct PartitionLag {
    pub(super) committed: Option<i64>,
    pub(super) leader_epoch: Option<i32>,
    pub(super) end: i64,
    pub(super) lag: i64,
}

/// Formats a line of cells, with its newline.
fn row(cells: &[(&str, usize)]) -> String {
    layout::row(cells) + "\n"
}

/// Returns the partitions that the active tasks read.
pub(super) fn read_by_tasks(group: &DescribedGroup) -> Result<BTreeSet<TopicPartition>, ToolException> {
    let mut partitions = BTreeSet::new();
    for member in &group.members {
        let read = streams::source_partitions(group.topology.as_ref(), &member.assignment.active_tasks);
        partitions.extend(read.map_err(|error| {
            ToolException::illegal_argument(format!(
                "Subtopology {} not found in group description!",
                error.id
            ))
        })?);
    }
    Ok(partitions)
}

/// Returns a topology's internal topics: the repartition and changelog topics that are not also inputs.
pub(super) fn internal_topic_names(group: &DescribedGroup) -> BTreeSet<String> {
    let parts = subtopologies(group);
    let inputs: BTreeSet<&String> = parts.iter().flat_map(|part| &part.source_topics).collect_btree();
    let made = parts
        .iter()
        .flat_map(|part| part.repartition_source_topics.iter().chain(&part.state_changelog_topics));
    made.map(|topic| &topic.name).filter(|topic| !inputs.contains(topic)).cloned().collect_btree()
}

/// Formats a group's offsets.
pub(super) fn offsets(group: &str, lags: &BTreeMap<TopicPartition, PartitionLag>, verbose: bool) -> String {
    let group_width = length(group).max(15);
    let topic_width = widest(lags.keys().map(|at| &*at.topic));
    let line = |cells: [&str; 7]| {
        let [group, topic, partition, committed, epoch, end, lag] = cells;
        let mut cells = vec![(group, group_width), (topic, topic_width), (partition, 10)];
        match verbose {
            true => cells.extend([(committed, 15), (epoch, 15), (end, 15), (lag, 15)]),
            false => cells.push((lag, 0)),
        }
        row(&cells)
    };
    let mut text = line([
        "GROUP",
        "TOPIC",
        "PARTITION",
        "CURRENT-OFFSET",
        "LEADER-EPOCH",
        "LOG-END-OFFSET",
        "OFFSET-LAG",
    ]);
    for (at, lags) in java_order(lags.iter().map(|(at, it)| (at.clone(), it)).collect()) {
        text += &line([
            group,
            &at.topic,
            &at.partition.to_string(),
            &or_missing(lags.committed),
            &or_missing(lags.leader_epoch),
            &lags.end.to_string(),
            &lags.lag.to_string(),
        ]);
    }
    text
}

/// Formats a group's state.
pub(super) fn state(group: &DescribedGroup, coordinator: &Node, verbose: bool) -> String {
    let at = format!("{}:{} ({})", coordinator.host, coordinator.port, coordinator.id);
    let (group_width, at_width) = (length(&group.group_id).max(15), length(&at).max(25));
    let assignor = group.assignor_name.as_deref().unwrap_or_default();
    let assignor_width = length(assignor).max(15);
    let line = |cells: [&str; 7]| {
        let [name, at, assignor, state, epoch, target, members] = cells;
        let mut cells = vec![(name, group_width), (at, at_width), (assignor, assignor_width), (state, 25)];
        if verbose {
            cells.extend([(epoch, 15), (target, 25)]);
        }
        cells.push((members, 0));
        row(&cells)
    };
    let head = line([
        "GROUP",
        "COORDINATOR (ID)",
        "ASSIGNOR",
        "STATE",
        "GROUP-EPOCH",
        "TARGET-ASSIGNMENT-EPOCH",
        "#MEMBERS",
    ]);
    head + &line([
        &group.group_id,
        &at,
        assignor,
        &group.group_state,
        &group.group_epoch.to_string(),
        &group.assignment_epoch.to_string(),
        &group.members.len().to_string(),
    ])
}

fn tasks(tasks: &[TaskIds], kind: &str) -> String {
    if tasks.is_empty() {
        return String::new();
    }
    let mut text = format!("{kind}: ");
    for task in tasks {
        let partitions: Vec<String> = task.partitions.iter().map(i32::to_string).collect();
        let _ = write!(text, "{}:[{}]; ", task.subtopology_id, partitions.join(","));
    }
    text
}

fn given(assignment: &Assignment, prefix: &str) -> String {
    tasks(&assignment.active_tasks, &format!("{prefix}ACTIVE"))
        + &tasks(&assignment.standby_tasks, &format!("{prefix}STANDBY"))
        + &tasks(&assignment.warmup_tasks, &format!("{prefix}WARMUP"))
}

/// Formats a group's members.
pub(super) fn members(group: &DescribedGroup, verbose: bool) -> String {
    let name_width = length(&group.group_id).max(15);
    let id_width = widest(group.members.iter().map(|member| member.member_id.as_str()));
    let process_width = widest(group.members.iter().map(|member| member.process_id.as_str()));
    let client_width = widest(group.members.iter().map(|member| member.client_id.as_str()));
    let line = |cells: [&str; 9]| {
        let [name, target, topology, id, protocol, epoch, process, client, assignments] = cells;
        if !verbose {
            return row(&[
                (name, name_width),
                (id, id_width),
                (process, process_width),
                (client, client_width),
                (assignments, 0),
            ]);
        }
        // Kafka's format has no space after the topology epoch.
        let mut epoch_and_id = String::new();
        pad(&mut epoch_and_id, topology, 15);
        pad(&mut epoch_and_id, id, id_width);
        row(&[
            (name, name_width),
            (target, 25),
            (&epoch_and_id, 0),
            (protocol, 15),
            (epoch, 15),
            (process, process_width),
            (client, client_width),
            (assignments, 0),
        ])
    };
    let mut text = line([
        "GROUP",
        "TARGET-ASSIGNMENT-EPOCH",
        "TOPOLOGY-EPOCH",
        "MEMBER",
        "MEMBER-PROTOCOL",
        "MEMBER-EPOCH",
        "PROCESS",
        "CLIENT-ID",
        "ASSIGNMENTS",
    ]);
    let topology = group.topology.as_ref().map_or(-1, |topology| topology.epoch);
    for member in &group.members {
        let target = if verbose { given(&member.target_assignment, "TARGET-") } else { String::new() };
        text += &line([
            &group.group_id,
            &group.assignment_epoch.to_string(),
            &topology.to_string(),
            &member.member_id,
            if member.is_classic { "classic" } else { "streams" },
            &member.member_epoch.to_string(),
            &member.process_id,
            &member.client_id,
            &(given(&member.assignment, "") + &target),
        ]);
    }
    text
}

/// Formats the new offsets of reset groups.
pub(super) fn resets(groups: &[(String, Vec<(TopicPartition, i64)>)]) -> String {
    layout::resets_in(groups, [30, 30, 10, 15])
}

/// Formats the results of deleting the internal topics of deleted groups.
pub(super) fn topics_deleted<'a>(
    groups: impl Iterator<Item = &'a String>,
    failed: &[(String, ToolException)],
) -> String {
    if failed.is_empty() {
        let groups: Vec<&str> = groups.map(String::as_str).collect();
        return format!(
            "Deletion of associated internal topics of the streams groups ('{}') was successful.\n",
            groups.join("', '")
        );
    }
    let mut text = String::from("Deletion of some associated internal topics failed:\n");
    for (group, exception) in failed {
        let _ = writeln!(
            text,
            "* Internal topics of the streams group '{group}' could not be deleted due to: {}: {}",
            exception.class, exception.message
        );
    }
    text
}
