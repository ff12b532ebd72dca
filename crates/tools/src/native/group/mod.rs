//! `ottla group`: lists, describes (with lag), resets and deletes groups.

mod json_output;
mod reset;
mod share_offsets;
mod show;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand};
use ottla_cli::runtime::ToolException;
use ottla_cli::stdio;
use ottla_client::in_flight::InFlight;
use ottla_client::{Cluster, CoordinatorKind, OffsetSpec, TopicPartition, exception};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::DeleteGroupsRequest;

use super::outcomes::{Operation, Outcomes};
use super::{Output, OutputFormat, block_on, end, join, parse};
use crate::consumer_groups::describe;
use crate::consumer_groups::server::{self, Group};
use crate::not_found;
use crate::{share_groups, streams_groups};
use show::{GroupDescription, Members};

/// Manage groups. For Kafka's full set of options, use kafka-consumer-groups.
#[derive(Debug, Parser)]
#[command(disable_help_subcommand = true, after_help = EXAMPLES)]
struct Arguments {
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

pub(super) fn run(args: &[OsString]) -> ExitCode {
    let arguments: Arguments = match parse("group", args) {
        Ok(arguments) => arguments,
        Err(code) => return code,
    };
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
            groups.sort_by(|a, b| a.group_id.cmp(&b.group_id));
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
                let found = find_group(cluster, name).await?;
                let read = found.group.members.iter().flat_map(|member| &member.assignment).cloned();
                let in_flight = found.in_flight(cluster, read.collect()).await?;
                groups.push(Members { group: found.group, in_flight });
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
        let request = DeleteGroupsRequest { groups_names: vec![name.clone()] };
        let group = Operation::plain("group", name, "deleted");
        match cluster.coordinator(CoordinatorKind::Group, name, &request).await {
            Ok(response) => {
                let code = response.results.first().map_or(0, |result| result.error_code);
                outcomes.add(group, code, None);
            }
            Err(error) => {
                let code = error.code().unwrap_or(ErrorCode::UnknownServerError).code();
                outcomes.add(group, code, Some(&error_text(ToolException::from(error))));
            }
        }
    }
    let known = if outcomes.has_unknown_resource() { not_found::groups(cluster).await } else { Vec::new() };
    outcomes.end(form, &known)
}

/// An existing group.
struct ExistingGroup {
    group: Group,
    /// Whether this is a share group, which has a start offset per partition instead of a committed offset.
    is_share_group: bool,
}

impl ExistingGroup {
    /// Fetches the committed offsets, or a share group's start offsets.
    async fn offsets(&self, cluster: &Cluster) -> Result<Offsets, String> {
        let found = match self.is_share_group {
            true => share_groups::starts(cluster, &self.group.id).await,
            false => server::committed(cluster, &self.group.id).await,
        };
        found.map_err(error_text)
    }

    /// Fetches a share group's in-flight records in `partitions`. Returns `None` for other group types.
    async fn in_flight(
        &self,
        cluster: &Cluster,
        partitions: BTreeSet<TopicPartition>,
    ) -> Result<Option<InFlight>, String> {
        if !self.is_share_group {
            return Ok(None);
        }
        let partitions: Vec<TopicPartition> = partitions.into_iter().collect();
        let in_flight = InFlight::fetch(cluster, &self.group.id, &partitions).await;
        in_flight.map(Some).map_err(|error| error.to_string())
    }
}

/// Offsets with their leader epochs.
type Offsets = BTreeMap<TopicPartition, (i64, Option<i32>)>;

/// Looks up a classic, consumer, streams or share group.
async fn find_group(cluster: &Cluster, name: &str) -> Result<ExistingGroup, String> {
    match server::describe(cluster, name).await {
        Ok(group) if group.state != "Dead" => return Ok(ExistingGroup { group, is_share_group: false }),
        Err(exception) if exception.class != exception::class(ErrorCode::GroupIdNotFound) => {
            return Err(format!("{name}: {}", error_text(exception)));
        }
        _ => {}
    }
    if let Some(group) = streams_groups::as_consumers(cluster, name).await {
        return Ok(ExistingGroup { group, is_share_group: false });
    }
    match share_groups::as_consumers(cluster, name).await {
        Some(group) => Ok(ExistingGroup { group, is_share_group: true }),
        None => Err(not_found::no_group(cluster, name).await),
    }
}

async fn describe_one(cluster: &Cluster, name: &str) -> Result<GroupDescription, String> {
    let found = find_group(cluster, name).await?;
    let (committed, share_lags) = match found.is_share_group {
        true => share_offsets::fetch(cluster, name)
            .await
            .map(|(starts, lags)| (starts, Some(lags)))
            .map_err(error_text)?,
        false => (found.offsets(cluster).await?, None),
    };
    let all = describe::partitions_of(&found.group, &committed);
    let in_flight = found.in_flight(cluster, all.iter().copied().cloned().collect()).await?;
    let (led, gone) = describe::led(cluster, &all).await.map_err(error_text)?;
    let has_offset = |at: &TopicPartition| found.is_share_group || committed.contains_key(at);
    let uncommitted = led.iter().copied().filter(|at| !has_offset(at));
    let uncommitted =
        server::offsets(cluster, uncommitted, OffsetSpec::Earliest).await.map_err(error_text)?;
    let ends = server::offsets(cluster, led, OffsetSpec::Latest).await.map_err(error_text)?;
    let rows = describe::table(&found.group, &committed, &ends);
    Ok(GroupDescription { group: found.group, rows, gone, in_flight, share_lags, uncommitted })
}
