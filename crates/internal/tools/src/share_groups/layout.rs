//! Formats the tables of `kafka-share-groups`, some of which `kafka-streams-groups` shares.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;

use ottla_admin::GroupOffsets;
use ottla_base::sort::{CollectBTree, StableSort};
use ottla_cli::runtime::{Out, Stop, ToolException, java};
use ottla_client::exception;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::list_groups_response::ListedGroup;

use crate::consumer_groups::layout::{assignment, length, or_missing, row, widest};
use crate::consumer_groups::server::Group;
use crate::consumer_groups::{Failure, error_line};

/// Parses `--state stable,empty`. An empty list means all states.
pub(crate) fn states(input: &str, valid: &[&str]) -> Result<Vec<String>, ToolException> {
    if input.is_empty() {
        return Ok(Vec::new());
    }
    let one = |name: &str| valid.iter().find(|valid| valid.eq_ignore_ascii_case(name.trim()));
    let named = input.split(',').map(|name| one(name).map(|name| (*name).to_owned()));
    named.collect::<Option<_>>().ok_or_else(|| {
        ToolException::illegal_argument(format!(
            "Invalid state list '{input}'. Valid states are: {}",
            valid.join(", ")
        ))
    })
}

/// Formats groups with their states.
pub(crate) fn list(groups: &[ListedGroup]) -> String {
    let width = widest(groups.iter().map(|group| group.group_id.as_str()));
    let mut text = row(&[("GROUP", width), ("STATE", 0)]) + "\n";
    for group in groups {
        let state = if group.group_state.is_empty() { "Unknown" } else { &group.group_state };
        text += &(row(&[(&group.group_id, width), (state, 0)]) + "\n");
    }
    text
}

/// Formats a group's offsets, with a leading empty line and a trailing newline.
pub(super) fn offsets(group: &str, offsets: &GroupOffsets, verbose: bool) -> String {
    let group_width = length(group).max(15);
    let partitions: BTreeSet<_> = offsets.offsets.keys().chain(&offsets.unread).collect_btree();
    let topic_width = widest(partitions.iter().map(|at| &*at.topic));
    let line = |cells: [&str; 6]| {
        let [group, topic, partition, epoch, start, lag] = cells;
        let mut cells = vec![(group, group_width), (topic, topic_width), (partition, 10)];
        if verbose {
            cells.push((epoch, 13));
        }
        cells.extend([(start, 13), (lag, 0)]);
        format!("\n{}", row(&cells))
    };
    let mut text = line(["GROUP", "TOPIC", "PARTITION", "LEADER-EPOCH", "START-OFFSET", "LAG"]);
    for at in partitions {
        let epoch = or_missing(offsets.leader_epochs.get(at));
        let (start, lag) = (or_missing(offsets.offsets.get(at)), or_missing(offsets.lag(at, None)));
        text += &line([group, &at.topic, &at.partition.to_string(), &epoch, &start, &lag]);
    }
    text + "\n"
}

/// Formats a group's state.
pub(super) fn state(group: &Group, verbose: bool) -> String {
    let coordinator = &group.coordinator;
    let at = format!("{}:{}  ({})", coordinator.host, coordinator.port, coordinator.id);
    let (group_width, at_width) = (length(&group.id).max(15), length(&at).max(25));
    let line = |cells: [&str; 6]| {
        let [name, at, state, epoch, target, members] = cells;
        let mut row_cells = vec![(name, group_width), (at, at_width), (state, 15)];
        if verbose {
            row_cells.extend([(epoch, 12), (target, 17)]);
        }
        row_cells.push((members, 0));
        format!("\n{}", row(&row_cells))
    };
    let head = line(["GROUP", "COORDINATOR (ID)", "STATE", "GROUP-EPOCH", "ASSIGNMENT-EPOCH", "#MEMBERS"]);
    let own = line([
        &group.id,
        &at,
        &group.state,
        &or_missing(group.epoch),
        &or_missing(group.target_epoch),
        &group.members.len().to_string(),
    ]);
    format!("{head}{own}\n")
}

/// Formats a group's members.
pub(super) fn members(group: &Group, verbose: bool) -> String {
    let mut all: Vec<_> = group.members.iter().collect();
    all.stable_sort_by(|a, b| a.id.cmp(&b.id));
    let name_width = length(&group.id).max(15);
    let id_width = widest(all.iter().map(|member| member.id.as_str()));
    let host_width = widest(all.iter().map(|member| member.host.as_str()));
    let client_width = widest(all.iter().map(|member| member.client.as_str()));
    let line = |cells: [&str; 7]| {
        let [name, id, host, client, count, epoch, assignment] = cells;
        let mut cells =
            vec![(name, name_width), (id, id_width), (host, host_width), (client, client_width), (count, 12)];
        if verbose {
            cells.push((epoch, 13));
        }
        cells.push((assignment, 0));
        format!("\n{}", row(&cells))
    };
    let mut text =
        line(["GROUP", "CONSUMER-ID", "HOST", "CLIENT-ID", "#PARTITIONS", "MEMBER-EPOCH", "ASSIGNMENT"]);
    for member in all {
        let partitions = &member.assignment;
        let given = if partitions.is_empty() { String::new() } else { assignment(partitions) };
        text += &line([
            &group.id,
            &member.id,
            &member.host,
            &member.client,
            &partitions.len().to_string(),
            &or_missing(member.epoch),
            &given,
        ]);
    }
    text + "\n"
}

/// Checks that a group in `state` may be deleted. `None` means that no group of this type has that name.
pub(crate) fn may_delete(kind: &str, name: &str, state: Option<&str>) -> Result<(), ToolException> {
    let lower = kind.to_lowercase();
    match state {
        None if kind == "Share" => Err(ToolException::new(
            exception::class(ErrorCode::GroupIdNotFound),
            format!("Group '{name}' is not a {lower} group."),
        )),
        None => Err(ToolException::illegal_argument(format!(
            "Group '{name}' does not exist or is not a {lower} group."
        ))),
        Some("Dead") => Err(ToolException::new(
            "java.lang.IllegalStateException",
            format!("{kind} group '{name}' group state is DEAD."),
        )),
        Some("Empty" | "") => Ok(()),
        Some(_) => Err(ToolException::new(
            exception::class(ErrorCode::NonEmptyGroup),
            format!("{kind} group '{name}' is not EMPTY."),
        )),
    }
}

/// Prints the results of deleting groups.
pub(crate) fn deletions(
    kind: &str,
    results: BTreeMap<String, Result<(), ToolException>>,
    out: &mut Out,
) -> Result<(), Failure> {
    let results = java::hash_order(results.into_iter().collect::<Vec<_>>(), |(name, _)| name);
    let done: Vec<String> =
        results.iter().filter(|(_, result)| result.is_ok()).map(|(name, _)| format!("'{name}'")).collect();
    let done = done.join(", ");
    if results.iter().all(|(_, result)| result.is_ok()) {
        // The streams group tool quotes the whole list rather than each name.
        let done = if done.is_empty() && kind == "streams" { "''" } else { &done };
        writeln!(out, "Deletion of requested {kind} groups ({done}) was successful.")?;
        return Ok(());
    }
    writeln!(out, "{}", error_line(&format!("Deletion of some {kind} groups failed:")))?;
    for (name, result) in &results {
        if let Err(exception) = result {
            let text = exception.clone().caused("").text();
            writeln!(out, "* Group '{name}' could not be deleted due to: {text}")?;
        }
    }
    if !done.is_empty() {
        let dot = if kind == "share" { "" } else { "." };
        writeln!(out, "\nThese {kind} groups were deleted successfully: {done}{dot}")?;
    }
    Err(Stop::quiet(1).into())
}

/// Formats the per-topic results of deleting offsets.
pub(super) fn deleted_offsets(rows: &BTreeMap<&str, Result<(), String>>) -> String {
    let width = widest(rows.keys().copied());
    let mut text = format!("\n{}", row(&[("TOPIC", width), ("STATUS", 0)]));
    for (topic, result) in rows {
        let status = match result {
            Ok(()) => "Successful".to_owned(),
            Err(why) => format!("Error: {why}"),
        };
        text += &format!("\n{}", row(&[(topic, width), (&status, 0)]));
    }
    text + "\n"
}
