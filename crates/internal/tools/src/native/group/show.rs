//! Text output of `ottla group`; JSON output is in [`json_output`]. No I/O.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use ottla_base::sort::CollectBTree;
use ottla_client::TopicPartition;
use ottla_client::in_flight::{InFlight, Records};
use ottla_protocol::messages::list_groups_response::ListedGroup;

use super::super::OutputFormat;
use super::super::status::{plain, table};
use super::json_output;
use crate::consumer_groups::layout::{OffsetRow, assignment};
use crate::consumer_groups::server::Group;

/// A group with its offsets in each partition.
pub(super) struct GroupDescription {
    pub(super) group: Group,
    pub(super) rows: Vec<OffsetRow>,
    /// Deleted topics for which the group still has committed offsets.
    pub(super) gone: Vec<String>,
    /// A share group's in-flight records.
    pub(super) in_flight: Option<InFlight>,
    /// A share group's lag. Records after the start offset may be completed too, so only the broker knows it.
    pub(super) share_lags: Option<BTreeMap<TopicPartition, i64>>,
    /// The log start offsets of assigned partitions that have no committed offset. All their records count as lag.
    pub(super) uncommitted: BTreeMap<TopicPartition, i64>,
}

impl GroupDescription {
    pub(super) fn lag(&self, row: &OffsetRow) -> Option<i64> {
        let at = TopicPartition::new(row.topic.as_str(), row.partition);
        match &self.share_lags {
            Some(lags) => lags.get(&at).copied(),
            None => row.lag().or_else(|| Some((row.end? - self.uncommitted.get(&at)?).max(0))),
        }
    }

    /// Returns the total known lag, the number of partitions with unknown lag, and the partition count. A
    /// partition shared by several members counts once.
    pub(super) fn total_lag(&self) -> (i64, usize, usize) {
        let each: BTreeMap<_, _> =
            self.rows.iter().map(|row| ((&row.topic, row.partition), self.lag(row))).collect_btree();
        let known = each.values().flatten();
        (known.clone().sum(), each.len() - known.count(), each.len())
    }
}

/// A group with its members.
pub(super) struct Members {
    pub(super) group: Group,
    pub(super) in_flight: Option<InFlight>,
}

pub(super) fn list(groups: &[ListedGroup], form: OutputFormat) -> String {
    if form == OutputFormat::Json {
        return json_output::list(groups) + "\n";
    }
    if groups.is_empty() {
        return "no groups yet: start a consumer with a group.id to create one\n".to_owned();
    }
    let or_dash = |text: &str| if text.is_empty() { "-".to_owned() } else { text.to_owned() };
    let rows = groups.iter().map(|group| {
        vec![
            group.group_id.clone(),
            or_dash(&group.group_type).to_lowercase(),
            or_dash(&group.protocol_type),
            or_dash(&group.group_state).to_lowercase(),
        ]
    });
    let mut out = String::new();
    table(&mut out, &["group", "type", "protocol", "state"], rows.collect());
    out
}

/// Formats a duration in seconds or minutes.
fn span(ms: i64) -> String {
    match ms {
        ..120_000 => format!("{} s", ms / 1_000),
        _ => format!("{} min", ms / 60_000),
    }
}

/// The column headings for a share group's in-flight records.
const HELD: [&str; 3] = ["in flight", "held", "deliveries"];

fn held(records: Option<Records>) -> [String; 3] {
    match records {
        None => ["-"; 3].map(str::to_owned),
        Some(Records { count: 0, .. }) => ["0", "-", "-"].map(str::to_owned),
        Some(of) => [of.count.to_string(), span(of.oldest_ms), of.most_deliveries.to_string()],
    }
}

/// Returns a line for each leader that did not report its in-flight records.
fn notices(in_flight: Option<&InFlight>) -> impl Iterator<Item = &String> {
    in_flight.into_iter().flat_map(|all| &all.silent)
}

pub(super) fn describe(all: &[GroupDescription], form: OutputFormat) -> String {
    if form == OutputFormat::Json {
        return json_output::describe(all) + "\n";
    }
    let mut out = String::new();
    for (n, described) in all.iter().enumerate() {
        let GroupDescription { group, rows, gone, in_flight, .. } = described;
        if n > 0 {
            out.push('\n');
        }
        let (behind, unknown, partitions) = described.total_lag();
        let _ = write!(out, "{}: {}, lag {behind}", heading(group), count(partitions, "partition"));
        if unknown > 0 {
            let _ = write!(out, " (unknown for {unknown})");
        }
        if let Some(all) = in_flight {
            let _ = match all.all() {
                None => write!(out, ", in flight unknown"),
                Some(Records { count, .. }) if all.silent.is_empty() => write!(out, ", in flight {count}"),
                Some(Records { count, .. }) => write!(out, ", in flight at least {count}"),
            };
        }
        out.push('\n');
        for topic in gone {
            let _ = writeln!(out, "  {} has committed offsets but no longer exists", plain(topic));
        }
        match in_flight.as_ref().map(InFlight::waiting) {
            None | Some(Records { count: 0, .. }) => {}
            // A new leader does not know the delivery count.
            Some(Records { count, most_deliveries: 0, .. }) => {
                let _ = writeln!(out, "  awaiting redelivery: {count}");
            }
            Some(Records { count, most_deliveries: most, .. }) => {
                let _ = writeln!(out, "  awaiting redelivery: {count}, delivered up to {most} times");
            }
        }
        for notice in notices(in_flight.as_ref()) {
            let _ = writeln!(out, "  {notice}");
        }
        let number = |number: Option<i64>| number.map_or("-".to_owned(), |number| number.to_string());
        let mut heads = vec!["topic", "partition", "committed", "end", "lag", "client", "host"];
        let mut cells: Vec<Vec<String>> = rows
            .iter()
            .map(|row| {
                vec![
                    row.topic.clone(),
                    row.partition.to_string(),
                    number(row.offset),
                    number(row.end),
                    number(described.lag(row)),
                    row.client.clone(),
                    row.host.trim_start_matches('/').to_owned(),
                ]
            })
            .collect();
        if let Some(all) = in_flight {
            heads.splice(5..5, HELD);
            for (cells, row) in cells.iter_mut().zip(rows) {
                let at = TopicPartition::new(row.topic.as_str(), row.partition);
                cells.splice(5..5, held(all.of_both(&at, &row.member)));
            }
        }
        if !cells.is_empty() {
            table(&mut out, &heads, cells);
        }
    }
    out
}

fn heading(group: &Group) -> String {
    let assignor = if group.assignor.is_empty() {
        String::new()
    } else {
        format!(", assignor {}", plain(&group.assignor))
    };
    // Until the target assignment is recomputed, members keep the previous epoch.
    let epoch = match (group.epoch, group.target_epoch) {
        (Some(epoch), Some(target)) if target != epoch => format!(", epoch {epoch} (assigned: {target})"),
        (Some(epoch), _) => format!(", epoch {epoch}"),
        (None, _) => String::new(),
    };
    format!(
        "group {}: {}, {}{assignor}{epoch}, coordinator {}",
        plain(&group.id),
        group.state.to_lowercase(),
        count(group.members.len(), "member"),
        group.coordinator.id
    )
}

fn count(n: usize, noun: &str) -> String {
    if n == 1 { format!("1 {noun}") } else { format!("{n} {noun}s") }
}

pub(super) fn members(groups: &[Members], form: OutputFormat) -> String {
    if form == OutputFormat::Json {
        return json_output::members(groups) + "\n";
    }
    let mut out = String::new();
    for (n, Members { group, in_flight }) in groups.iter().enumerate() {
        if n > 0 {
            out.push('\n');
        }
        let _ = writeln!(out, "{}", heading(group));
        for notice in notices(in_flight.as_ref()) {
            let _ = writeln!(out, "  {notice}");
        }
        let mut heads = vec!["member", "instance", "client", "host", "partitions"];
        let mut rows: Vec<Vec<String>> = group
            .members
            .iter()
            .map(|member| {
                vec![
                    member.id.clone(),
                    member.instance.clone().unwrap_or_else(|| "-".to_owned()),
                    member.client.clone(),
                    member.host.trim_start_matches('/').to_owned(),
                    assignment(&member.assignment),
                ]
            })
            .collect();
        if group.epoch.is_some() {
            heads.insert(4, "epoch");
            for (row, member) in rows.iter_mut().zip(&group.members) {
                row.insert(4, member.epoch.map_or("-".to_owned(), |epoch| epoch.to_string()));
            }
        }
        if let Some(all) = in_flight {
            let at = heads.len() - 1;
            heads.splice(at..at, HELD);
            for (row, member) in rows.iter_mut().zip(&group.members) {
                row.splice(at..at, held(all.of_member(&member.id)));
            }
        }
        if !rows.is_empty() {
            table(&mut out, &heads, rows);
        }
    }
    out
}

/// Offsets before and after a reset.
pub(super) fn resets(
    group: &str,
    moves: &[(TopicPartition, Option<i64>, i64)],
    done: bool,
    form: OutputFormat,
) -> String {
    if form == OutputFormat::Json {
        return json_output::resets(group, moves, done) + "\n";
    }
    let mut out = String::new();
    let verb = if done { "moved" } else { "would move" };
    let _ = writeln!(out, "{verb} {} in {}", plain(group), count(moves.len(), "partition"));
    let rows: Vec<Vec<String>> = moves
        .iter()
        .map(|(at, from, to)| {
            vec![
                at.topic.to_string(),
                at.partition.to_string(),
                from.map_or("-".to_owned(), |from| from.to_string()),
                to.to_string(),
            ]
        })
        .collect();
    if !rows.is_empty() {
        table(&mut out, &["topic", "partition", "from", "to"], rows);
    }
    out
}
