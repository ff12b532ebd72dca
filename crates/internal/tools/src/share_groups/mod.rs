//! `kafka-share-groups`: lists, describes and deletes share groups (KIP-932), and resets and deletes their
//! offsets.

pub(crate) mod layout;
mod options;
mod reset;
#[cfg(test)]
mod tests;

#[cfg(test)]
pub(crate) use options::parser;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use ottla_admin::{Admin, GroupOffsets, GroupType, TopicIndex};
use ottla_base::sort::CollectBTree;
use ottla_cli::args::jopt::ParsedOptions;
use ottla_cli::runtime::{self, Out, Stop, ToolException};
use ottla_client::{Cluster, TopicPartition};
use ottla_protocol::ErrorCode;

use crate::consumer_groups::command::{self, Command};
use crate::consumer_groups::server::Group;
use crate::consumer_groups::{Failure, error_line, executed, got, java_order};
use crate::to_exception;

/// The group type, as ListGroups spells it.
const GROUP_TYPE: &str = "Share";
/// States that share groups may have.
const STATES: [&str; 3] = ["Stable", "Dead", "Empty"];

/// Runs the tool.
pub fn run(args: &[OsString]) -> ExitCode {
    runtime::tool("kafka-share-groups", args, share_groups)
}

const COMMAND: Command = Command {
    kind: "share",
    parser: options::parser,
    check: options::check,
    unsupported_hint: Some(
        "    cause: this cluster does not support share groups (KIP-932); they require the share.version feature\n    next: kafka-groups --list shows the existing groups",
    ),
};

fn share_groups(args: &[String], out: &mut Out) -> Result<(), Stop> {
    let (parser, opts) = COMMAND.read(args, out)?;
    COMMAND.on_cluster(&parser, &opts, async |cluster| act(cluster, &opts, out).await)
}

async fn act(cluster: &Cluster, opts: &ParsedOptions, out: &mut Out) -> Result<(), Failure> {
    if opts.has("list") {
        command::list(cluster, GROUP_TYPE, &STATES, opts, out).await
    } else if opts.has("describe") {
        describe(cluster, opts, out).await
    } else if opts.has("delete") {
        delete(cluster, opts, out).await
    } else if opts.has("reset-offsets") {
        reset::reset(cluster, opts, out).await
    } else {
        delete_offsets(cluster, opts, out).await
    }
}

async fn described(cluster: &Cluster, name: &str) -> Result<Group, ToolException> {
    let admin = Admin::new(cluster);
    let coordinator = admin.group_coordinator(name).await.map_err(to_exception)?;
    Ok(Group::new(admin.describe_share_group(name).await.map_err(to_exception)?, coordinator))
}

async fn describe(cluster: &Cluster, opts: &ParsedOptions, out: &mut Out) -> Result<(), Failure> {
    let mut groups = Vec::new();
    let names: BTreeSet<String> =
        command::names(cluster, GROUP_TYPE, opts).await?.into_iter().collect_btree();
    for name in names {
        groups.push(described(cluster, &name).await.map_err(executed)?);
    }
    let verbose = opts.has("verbose");
    for group in &groups {
        let (name, state) = (&group.id, group.state.as_str());
        if opts.has("members") {
            if may_show(name, state, group.members.len(), out)? {
                write!(out, "{}", layout::members(group, verbose))?;
            }
        } else if opts.has("state") {
            may_show(name, state, 1, out)?;
            write!(out, "{}", layout::state(group, verbose))?;
        } else {
            let offsets = offsets(cluster, name).await?;
            match offsets.offsets.is_empty() && offsets.unread.is_empty() {
                true => writeln!(out, "\nShare group '{name}' has no offset information.")?,
                false => write!(out, "{}", layout::offsets(name, &offsets, verbose))?,
            }
        }
    }
    Ok(())
}

/// Prints Kafka's notice for the group's state, and returns whether there is a table to print.
fn may_show(name: &str, state: &str, rows: usize, out: &mut Out) -> Result<bool, Failure> {
    match state {
        "Dead" => writeln!(out, "{}", error_line(&format!("Share group '{name}' does not exist.")))?,
        "Empty" => eprintln!("\nShare group '{name}' has no active members."),
        _ => {}
    }
    Ok(state != "Dead" && rows > 0)
}

/// Fetches the group's start offsets, and warns about the partitions that fail.
pub(crate) async fn offsets(cluster: &Cluster, name: &str) -> Result<GroupOffsets, ToolException> {
    let found =
        Admin::new(cluster).group_offsets(GroupType::Share, name, None).await.map_err(to_exception)?;
    for (at, (code, message)) in found.errors.iter().filter_map(|(at, error)| Some((at, error.rejection()?)))
    {
        let (code, message) = (code.code(), message.unwrap_or("null"));
        runtime::warn(format_args!("Skipping return offset for {at} due to error {code}: {message}."));
    }
    Ok(found)
}

async fn delete(cluster: &Cluster, opts: &ParsedOptions, out: &mut Out) -> Result<(), Failure> {
    let existing = command::listed(cluster, GROUP_TYPE, &[]).await?;
    let requested: Vec<String> = match opts.has("all-groups") {
        true => existing.iter().map(|group| group.group_id.clone()).collect(),
        false => opts.values("group").into_iter().map(str::to_owned).collect(),
    };
    let mut results: BTreeMap<String, Result<(), ToolException>> = BTreeMap::new();
    for name in requested {
        let listed = existing.iter().find(|group| group.group_id == name);
        let result = match layout::may_delete("Share", &name, listed.map(|group| &*group.group_state)) {
            Ok(()) => command::delete(cluster, &name).await,
            Err(exception) => Err(exception),
        };
        results.insert(name, result);
    }
    layout::deletions("share", results, out)
}

/// Sets the start offsets of a group that has no members.
pub(crate) async fn alter(
    cluster: &Cluster,
    name: &str,
    targets: &BTreeMap<TopicPartition, i64>,
) -> Result<(), ToolException> {
    let failed = match Admin::new(cluster)
        .alter_group_offsets(GroupType::Share, name, targets, &TopicIndex::default())
        .await
    {
        Ok(results) => results.into_iter().filter_map(|(at, result)| Some((at, result.err()?))).collect(),
        Err(error) if error.rejection().is_some() => {
            targets.keys().map(|at| (at.clone(), error.clone())).collect()
        }
        Err(error) => return Err(to_exception(error)),
    };
    let failed = java_order(failed);
    let Some((_, first)) = failed.first() else { return Ok(()) };
    let partitions = runtime::java_list(failed.iter().map(|(at, _)| at));
    let message = format!("{first} Failed altering group offsets for the following partitions: {partitions}");
    Err(ToolException { message, ..to_exception(first.clone()) })
}

async fn delete_offsets(cluster: &Cluster, opts: &ParsedOptions, out: &mut Out) -> Result<(), Failure> {
    let name = opts.value("group").unwrap_or_default();
    let topics: BTreeSet<&str> = opts.values("topic").into_iter().collect_btree();
    let names = topics.iter().map(|topic| (*topic).to_owned()).collect();
    let results = Admin::new(cluster).delete_share_group_offsets(name, names).await;
    let mut rows: BTreeMap<&str, Result<(), String>> = BTreeMap::new();
    if let Err(error) = &results {
        if error.rejection().is_none() {
            return Err(got(error.clone()).into());
        }
        let exception = to_exception(error.clone());
        let expected = matches!(
            error.code(),
            Some(
                ErrorCode::InvalidGroupId
                    | ErrorCode::GroupIdNotFound
                    | ErrorCode::GroupAuthorizationFailed
                    | ErrorCode::NonEmptyGroup
            )
        );
        let line = match expected {
            true => exception.message.clone(),
            false => format!("Encounter some unknown error: {}: {}", exception.class, exception.message),
        };
        writeln!(out, "{}", error_line(&line))?;
    }
    for topic in topics {
        let result = match &results {
            Ok(each) => {
                each.iter().find(|(name, _)| name == topic).map_or(Ok(()), |(_, result)| result.clone())
            }
            Err(error) => Err(error.clone()),
        };
        rows.insert(topic, result.map_err(String::from));
    }
    write!(out, "{}", layout::deleted_offsets(&rows))?;
    if rows.values().all(Result::is_ok) { Ok(()) } else { Err(Stop::quiet(1).into()) }
}
