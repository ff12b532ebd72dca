//! `ottla group`: lists, describes (with lag), resets and deletes groups.

mod json_output;
mod reset;

mod show;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand};
use ottla_admin::{Admin, GroupOffsets, GroupType};
use ottla_base::sort::StableSort;
use ottla_cli::runtime::ToolException;
use ottla_cli::stdio;
use ottla_client::in_flight::InFlight;
use ottla_client::{Cluster, OffsetSpec, TopicPartition};
use ottla_protocol::ErrorCode;

use super::outcomes::{Operation, Outcomes};
use super::{Output, OutputFormat, block_on, end, join};
use crate::consumer_groups::describe;
use crate::consumer_groups::server::{self, Group};
use crate::not_found;
use crate::to_exception;
use show::{GroupDescription, Members};

/// Manage groups. For Kafka's full set of options, use kafka-consumer-groups.
#[derive(Debug, Parser)]
#[command(disable_help_subcommand = true, after_help = EXAMPLES)]
pub(super) struct Arguments {
    #[command(subcommand)]
    command: Command,
    /// Bootstrap servers, as a comma-separated list of host:port.
    #[arg(short, long, env = "OTTLA_BOOTSTRAP", default_value = "localhost:9092", global = true)]
    bootstrap: String,
    #[command(flatten)]
    output: Output,
    /// Repeat list, describe or members at this interval until Ctrl-C.
    #[arg(long, value_name = "SECONDS", num_args = 0..=1, default_missing_value = "2", global = true)]
    watch: Option<f64>,
}

const EXAMPLES: &str = "\
Examples:
  ottla group list
  ottla group describe billing --watch 1
  ottla group reset billing --to earliest -t orders --dry-run
  ottla group reset billing --to 2026-11-21T08:00:00.000 -t orders:0,1
  ottla group delete billing";

#[derive(Debug, Subcommand)]
enum Command {
    /// List all groups with their type and state.
    List,
    /// Show committed offsets, end offsets, lag and assignments; for share groups, also in-flight records.
    Describe {
        #[arg(required = true)]
        names: Vec<String>,
    },
    /// Show members and their assignments; for share groups, also in-flight records.
    Members {
        #[arg(required = true)]
        names: Vec<String>,
    },
    /// Reset the offsets of a group that has no members.
    Reset(reset::Arguments),
    /// Delete groups and their committed offsets.
    Delete {
        #[arg(required = true)]
        names: Vec<String>,
    },
}

pub(super) fn run(arguments: Arguments) -> ExitCode {
    block_on(async {
        loop {
            let again = arguments.watch.filter(|_| arguments.command.can_be_watched());
            let done = work(&arguments, again.is_some()).await;
            let code = end(done);
            match again {
                Some(seconds) if stdio::is_read() => {
                    tokio::time::sleep(Duration::from_secs_f64(seconds.clamp(0.1, 3600.0))).await;
                }
                _ => return code,
            }
        }
    })
}

impl Command {
    fn can_be_watched(&self) -> bool {
        matches!(self, Command::List | Command::Describe { .. } | Command::Members { .. })
    }
}

/// Formats an exception for the user: its innermost message and any known causes, without the Java class.
fn error_text(exception: ToolException) -> String {
    let message = &exception.innermost().message;
    if exception.causes.is_empty() { message.to_owned() } else { format!("{message}\n{}", exception.causes) }
}

/// Runs the subcommand once. With `in_place` (for `--watch`), clears the terminal before printing.
async fn work(arguments: &Arguments, in_place: bool) -> Result<ExitCode, String> {
    let cluster = join(&arguments.bootstrap).await?;
    let form = arguments.output.form();
    let done = match &arguments.command {
        Command::Delete { names } => Ok(delete(&cluster, names, form).await),
        _ => render(&cluster, arguments, form).await.map(|shown| {
            if in_place && form == OutputFormat::Text {
                stdio::clear_screen();
            }
            print!("{shown}");
            ExitCode::SUCCESS
        }),
    };
    cluster.close();
    done
}

async fn render(cluster: &Cluster, arguments: &Arguments, form: OutputFormat) -> Result<String, String> {
    match &arguments.command {
        Command::List => {
            let mut groups = server::list(cluster, &[], &[], None).await.map_err(error_text)?;
            groups.stable_sort_by(|a, b| a.group_id.cmp(&b.group_id));
            Ok(show::list(&groups, form))
        }
        Command::Describe { names } => {
            let mut described = Vec::new();
            for name in names {
                described.push(describe_one(cluster, name).await?);
            }
            Ok(show::describe(&described, form))
        }
        Command::Members { names } => {
            let mut groups = Vec::new();
            for name in names {
                let group = find_group(cluster, name).await?;
                let read = group.members.iter().flat_map(|member| &member.assignment).cloned();
                let in_flight = in_flight(cluster, &group, read.collect()).await?;
                groups.push(Members { group, in_flight });
            }
            Ok(show::members(&groups, form))
        }
        Command::Reset(reset_args) => {
            let group = find_group(cluster, &reset_args.name).await;
            reset::run(cluster, reset_args, group, form).await
        }
        Command::Delete { .. } => Ok(String::new()),
    }
}

async fn delete(cluster: &Cluster, names: &[String], form: OutputFormat) -> ExitCode {
    let mut outcomes = Outcomes::default();
    for name in names {
        let group = Operation::plain("group", name, "deleted");
        match Admin::new(cluster).delete_group(name).await {
            Ok(()) => outcomes.record(group, None),
            Err(error) => {
                let code = error.code().unwrap_or(ErrorCode::UnknownServerError).code();
                outcomes.add(group, code, Some(&error_text(to_exception(error))));
            }
        }
    }
    let known = if outcomes.has_unknown_resource() { not_found::groups(cluster).await } else { Vec::new() };
    outcomes.end(form, &known)
}

/// Looks up a classic, consumer, streams or share group.
async fn find_group(cluster: &Cluster, name: &str) -> Result<Group, String> {
    let (admin, failed) = (Admin::new(cluster), |exception| format!("{name}: {}", error_text(exception)));
    let coordinator = admin.group_coordinator(name).await.map_err(to_exception).map_err(failed)?;
    match admin.describe_group(name).await.map_err(to_exception).map_err(failed)? {
        Some(described) => Group::new(described, coordinator).of_consumers().map_err(failed),
        None => Err(not_found::no_group(cluster, name).await),
    }
}

/// Fetches the committed offsets, or a share group's start offsets.
async fn offsets(cluster: &Cluster, group_type: GroupType, name: &str) -> Result<GroupOffsets, String> {
    Admin::new(cluster).group_offsets(group_type, name, None).await.map_err(to_exception).map_err(error_text)
}

/// Fetches a share group's in-flight records in `partitions`. Returns `None` for other group types.
async fn in_flight(
    cluster: &Cluster,
    group: &Group,
    partitions: BTreeSet<TopicPartition>,
) -> Result<Option<InFlight>, String> {
    if group.group_type != GroupType::Share {
        return Ok(None);
    }
    let in_flight = InFlight::fetch(cluster, &group.id, &Vec::from_iter(partitions)).await;
    in_flight.map(Some).map_err(|error| error.to_string())
}

async fn describe_one(cluster: &Cluster, name: &str) -> Result<GroupDescription, String> {
    let group = find_group(cluster, name).await?;
    let committed = offsets(cluster, group.group_type, name).await?;
    let all = describe::partitions_of(&group, &committed);
    let in_flight = in_flight(cluster, &group, all.iter().copied().cloned().collect()).await?;
    let (led, gone) = describe::led(cluster, &all).await.map_err(error_text)?;
    let has_offset =
        |at: &TopicPartition| group.group_type == GroupType::Share || committed.offsets.contains_key(at);
    let uncommitted = led.iter().copied().filter(|at| !has_offset(at));
    let uncommitted =
        server::offsets(cluster, uncommitted, OffsetSpec::Earliest).await.map_err(error_text)?;
    let ends = server::offsets(cluster, led, OffsetSpec::Latest).await.map_err(error_text)?;
    let rows = describe::table(&group, &committed, &ends);
    Ok(GroupDescription { group, rows, gone, in_flight, share_lags: committed.share_lags, uncommitted })
}
