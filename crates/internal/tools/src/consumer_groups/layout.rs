//! Formats the tables of `kafka-consumer-groups`. No I/O.

use std::fmt::Write;

use ottla_admin::{GroupDescription, GroupMember};
use ottla_client::TopicPartition;
use ottla_protocol::messages::list_groups_response::ListedGroup;

use super::server::Group;

/// The placeholder for an unknown value.
pub(super) const MISSING: &str = "-";

/// The table of groups with types, states or both.
pub(super) fn list(groups: &[ListedGroup], with_type: bool, with_state: bool) -> String {
    let width = widest(groups.iter().map(|group| group.group_id.as_str())) + 10;
    let mut text = String::new();
    let mut line = |group: &str, kind: &str, state: &str| {
        pad(&mut text, group, width);
        for (cell, _) in [(kind, with_type), (state, with_state)].iter().filter(|(_, with)| *with) {
            text.push(' ');
            pad(&mut text, cell, 20);
        }
        text.push('\n');
    };
    line("GROUP", "TYPE", "STATE");
    let known = |text: &str| if text.is_empty() { "Unknown".to_owned() } else { text.to_owned() };
    for group in groups {
        line(&group.group_id, &known(&group.group_type), &known(&group.group_state));
    }
    text
}

/// One row of a group's offsets.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct OffsetRow {
    pub(crate) topic: String,
    pub(crate) partition: i32,
    pub(crate) leader_epoch: Option<i32>,
    pub(crate) offset: Option<i64>,
    pub(crate) end: Option<i64>,
    pub(crate) member: String,
    pub(crate) host: String,
    pub(crate) client: String,
}

impl OffsetRow {
    /// Returns the lag, or `None` without a committed offset or a log end offset.
    pub(crate) fn lag(&self) -> Option<i64> {
        let offset = self.offset.filter(|offset| *offset != -1)?;
        Some(self.end? - offset)
    }
}

/// Formats a group's offsets, with a leading empty line and a trailing newline.
pub(super) fn offsets(group: &str, rows: &[OffsetRow], verbose: bool) -> String {
    let topic_width = widest(rows.iter().map(|row| row.topic.as_str()));
    let member_width = widest(rows.iter().map(|row| row.member.as_str()));
    let host_width = widest(rows.iter().map(|row| row.host.as_str()));
    let widths = [length(group).max(15), topic_width, 10, 15, 15, 15, 15, member_width, host_width, 0];
    let mut text = String::new();
    let mut line = |cells: [&str; 10]| {
        let mut cells: Vec<(&str, usize)> = cells.into_iter().zip(widths).collect();
        if !verbose {
            // The leader epoch.
            cells.remove(3);
        }
        text += &format!("\n{}", row(&cells));
    };
    line([
        "GROUP",
        "TOPIC",
        "PARTITION",
        "LEADER-EPOCH",
        "CURRENT-OFFSET",
        "LOG-END-OFFSET",
        "LAG",
        "CONSUMER-ID",
        "HOST",
        "CLIENT-ID",
    ]);
    for row in rows {
        line([
            group,
            &row.topic,
            &row.partition.to_string(),
            &or_missing(row.leader_epoch),
            &or_missing(row.offset),
            &or_missing(row.end),
            &or_missing(row.lag()),
            &row.member,
            &row.host,
            &row.client,
        ]);
    }
    text.push('\n');
    text
}

/// Formats a group's members. Like Kafka, prints the header even if there are none.
pub(super) fn members(described: &GroupDescription, verbose: bool, shown: bool) -> String {
    let (group, all) = (described.id.as_str(), &described.members);
    let known: &[GroupMember] = if shown { all } else { &[] };
    let widest = |least: usize, cell: &dyn Fn(&GroupMember) -> usize| {
        known.iter().map(cell).max().unwrap_or(0).max(least)
    };
    let group_width = if known.is_empty() { 15 } else { length(group).max(15) };
    let id_width = widest(15, &|member| length(&member.id));
    let instance_width = widest(17, &|member| length(instance(member)));
    let host_width = widest(15, &|member| length(&member.host));
    let client_width = widest(15, &|member| length(&member.client));
    let current_width = widest(20, &|member| length(&assignment(&member.assignment)));
    let target_width = widest(20, &|member| length(&assignment(&member.target)));
    let has_instance = known.iter().any(|member| !instance(member).is_empty());
    let has = |upgraded: bool| known.iter().any(|member| member.upgraded == Some(upgraded));
    let mixed = has(true) && has(false);
    let mut text = String::from("\n");
    let mut line = |cells: [&str; 11]| {
        let [group, id, instance, host, client, count, epoch, current, target_epoch, target, upgraded] =
            cells;
        let mut cells = vec![(group, group_width), (id, id_width)];
        if has_instance {
            cells.push((instance, instance_width));
        }
        cells.extend([(host, host_width), (client, client_width), (count, 15)]);
        if verbose {
            cells.extend([(epoch, 15), (current, current_width), (target_epoch, 15), (target, target_width)]);
            cells.extend(mixed.then_some((upgraded, 0)));
        }
        // Kafka's short format ends with a space.
        text += &row(&cells);
        text += if verbose { "\n" } else { " \n" };
    };
    line([
        "GROUP",
        "CONSUMER-ID",
        "GROUP-INSTANCE-ID",
        "HOST",
        "CLIENT-ID",
        "#PARTITIONS",
        "CURRENT-EPOCH",
        "CURRENT-ASSIGNMENT",
        "TARGET-EPOCH",
        "TARGET-ASSIGNMENT",
        "UPGRADED",
    ]);
    for member in all {
        line([
            group,
            &member.id,
            instance(member),
            &member.host,
            &member.client,
            &member.assignment.len().to_string(),
            &or_missing(member.epoch),
            &assignment(&member.assignment),
            &or_missing(described.target_epoch),
            &assignment(&member.target),
            &or_missing(member.upgraded),
        ]);
    }
    text
}

fn instance(member: &GroupMember) -> &str {
    member.instance.as_deref().unwrap_or_default()
}

/// Formats an assignment as `topic:0,1;other:2`.
pub(crate) fn assignment(partitions: &[TopicPartition]) -> String {
    if partitions.is_empty() {
        return MISSING.to_owned();
    }
    let mut topics: std::collections::BTreeMap<&str, Vec<i32>> = std::collections::BTreeMap::new();
    for partition in partitions {
        topics.entry(&partition.topic).or_default().push(partition.partition);
    }
    let mut parts: Vec<String> = Vec::new();
    for (topic, mut partitions) in topics {
        partitions.sort_unstable();
        let partitions: Vec<String> = partitions.iter().map(i32::to_string).collect();
        parts.push(format!("{topic}:{}", partitions.join(",")));
    }
    parts.sort_unstable();
    parts.join(";")
}

/// Formats a group's state.
pub(super) fn state(group: &Group, verbose: bool) -> String {
    let at = &group.coordinator;
    let coordinator = format!("{}:{}  ({})", at.host, at.port, at.id);
    let assignor = if group.assignor.is_empty() { MISSING } else { &group.assignor };
    let (group_width, at_width) = (length(&group.id).max(15), length(&coordinator).max(25));
    let mut text = String::new();
    let mut line = |cells: [&str; 7]| {
        let [name, at, assignor, state, epoch, target, members] = cells;
        let mut cells = vec![(name, group_width), (at, at_width), (assignor, 20), (state, 20)];
        if verbose {
            cells.extend([(epoch, 15), (target, 25)]);
        }
        cells.push((members, 0));
        text += &format!("\n{}", row(&cells));
    };
    line([
        "GROUP",
        "COORDINATOR (ID)",
        "ASSIGNMENT-STRATEGY",
        "STATE",
        "GROUP-EPOCH",
        "TARGET-ASSIGNMENT-EPOCH",
        "#MEMBERS",
    ]);
    line([
        &group.id,
        &coordinator,
        assignor,
        &group.state,
        &or_missing(group.epoch),
        &or_missing(group.target_epoch),
        &group.members.len().to_string(),
    ]);
    text.push('\n');
    text
}

/// Formats the new offsets of reset groups, in the order given.
pub(crate) fn resets(groups: &[(String, Vec<(TopicPartition, i64)>)]) -> String {
    let group_width = widest(groups.iter().map(|(group, _)| group.as_str()));
    let topic_width = widest(groups.iter().flat_map(|(_, offsets)| offsets).map(|(at, _)| &*at.topic));
    resets_in(groups, [group_width, topic_width, 10, 0])
}

/// Like [`resets`], with the given column widths.
pub(crate) fn resets_in(groups: &[(String, Vec<(TopicPartition, i64)>)], widths: [usize; 4]) -> String {
    let mut text = String::new();
    let mut line = |group: &str, topic: &str, partition: &str, offset: &str| {
        let cells: Vec<(&str, usize)> = [group, topic, partition, offset].into_iter().zip(widths).collect();
        text += &format!("\n{}", row(&cells));
    };
    if !groups.is_empty() {
        line("GROUP", "TOPIC", "PARTITION", "NEW-OFFSET");
    }
    for (group, offsets) in groups {
        for (at, offset) in offsets {
            line(group, &at.topic, &at.partition.to_string(), &offset.to_string());
        }
    }
    text.push('\n');
    text
}

/// Formats the per-partition results of `--delete-offsets`. Partition -1 stands for a whole topic.
pub(crate) fn deleted(rows: &[(TopicPartition, Result<(), String>)]) -> String {
    let width = widest(rows.iter().map(|(at, _)| &*at.topic));
    let mut text = String::new();
    let mut line = |topic: &str, partition: &str, status: &str| {
        text += &format!("\n{}", row(&[(topic, width), (partition, 10), (status, 15)]));
    };
    line("TOPIC", "PARTITION", "STATUS");
    for (at, result) in rows {
        let partition = if at.partition >= 0 { at.partition.to_string() } else { MISSING.to_owned() };
        let status = match result {
            Ok(()) => "Successful".to_owned(),
            Err(why) => format!("Error: {why}"),
        };
        line(&at.topic, &partition, &status);
    }
    text.push('\n');
    text
}

pub(crate) fn or_missing(value: Option<impl ToString>) -> String {
    value.map_or_else(|| MISSING.to_owned(), |value| value.to_string())
}

/// Joins cells with spaces, padding each to its width. A width of 0 means no padding.
pub(crate) fn row(cells: &[(&str, usize)]) -> String {
    let mut text = String::new();
    for (at, (cell, width)) in cells.iter().enumerate() {
        if at > 0 {
            text.push(' ');
        }
        pad(&mut text, cell, *width);
    }
    text
}

/// Returns the width of a column with these cells, which is at least 15.
pub(crate) fn widest<'a>(cells: impl Iterator<Item = &'a str>) -> usize {
    cells.map(length).max().unwrap_or(0).max(15)
}

/// Returns the length in UTF-16 units, as Java counts it.
pub(crate) fn length(text: &str) -> usize {
    text.encode_utf16().count()
}

/// Appends `cell` padded like Java's `%-WIDTHs`.
pub(crate) fn pad(text: &mut String, cell: &str, width: usize) {
    let blanks = width.saturating_sub(length(cell));
    write!(text, "{cell}{:blanks$}", "").expect("writing to a String cannot fail");
}
