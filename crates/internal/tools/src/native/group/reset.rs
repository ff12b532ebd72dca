//! `ottla group reset`: computes and commits new offsets for a group.

use ottla_admin::{GroupType, Offsets, ResetTarget};
use ottla_base::sort::StableSort;
use ottla_client::{Cluster, TopicPartition};
use ottla_records::clock::now_ms;

use super::super::OutputFormat;
use super::{error_text, offsets, show};
use crate::consumer_groups::server::Group;
use crate::consumer_groups::{plan, reset as kafka};
use crate::share_groups;

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    /// The group ID.
    pub(super) name: String,
    /// The target: earliest, latest, current, an offset, +N or -N from the committed offset, a timestamp
    /// (2026-11-21T08:00:00.000) or a duration before now (PT1H, P1D).
    #[arg(long, value_name = "WHERE", allow_hyphen_values = true)]
    to: String,
    /// Reset only this topic or these partitions (orders:0,1). Defaults to all partitions with a committed
    /// offset.
    #[arg(short, long, value_name = "TOPIC[:PARTITIONS]")]
    topic: Vec<String>,
    /// Show the new offsets without committing them.
    #[arg(long)]
    dry_run: bool,
}

/// Parses the value of `--to`.
pub(super) fn read_target(text: &str, now_ms: i64) -> Result<ResetTarget, String> {
    let time = |parsed: Result<i64, ottla_cli::runtime::ToolException>| {
        parsed.map_err(|exception| format!("--to {text}: {}", exception.message))
    };
    Ok(match text {
        "earliest" => ResetTarget::Earliest,
        "latest" => ResetTarget::Latest,
        "current" => ResetTarget::Current,
        _ if text.starts_with(['+', '-']) => match text.parse() {
            Ok(by) => ResetTarget::Shift(by),
            Err(_) => return Err(format!("--to {text}: not a valid offset shift")),
        },
        _ if text.starts_with('P') => {
            ResetTarget::Time(now_ms.saturating_sub(time(plan::duration_ms(text))?))
        }
        _ => match text.parse() {
            Ok(offset) => ResetTarget::Offset(offset),
            Err(_) if text.contains('T') => ResetTarget::Time(time(plan::date_time(text))?),
            Err(_) => {
                return Err(format!(
                    "--to {text}: expected earliest, latest, current, an offset, +N, -N, a timestamp or a duration"
                ));
            }
        },
    })
}

pub(super) async fn run(
    cluster: &Cluster,
    reset_args: &Arguments,
    found: Result<Group, String>,
    form: OutputFormat,
) -> Result<String, String> {
    let to = read_target(&reset_args.to, now_ms())?;
    let group_type = match found {
        Ok(group) if group.state != "Empty" => {
            return Err(format!(
                "{}: the group is {}, with {} members; stop its consumers first",
                group.id,
                group.state.to_lowercase(),
                group.members.len()
            ));
        }
        Ok(group) => group.group_type,
        // Offsets can be set for a group that does not exist yet, if the topics are given.
        Err(message) if reset_args.topic.is_empty() => return Err(message),
        Err(_) => GroupType::Classic,
    };
    let committed = match group_type {
        GroupType::Share => {
            share_groups::offsets(cluster, &reset_args.name).await.map_err(error_text)?.offsets
        }
        _ => offsets(cluster, group_type, &reset_args.name).await?.offsets,
    };
    let partitions = scope(cluster, reset_args, committed.keys().cloned().collect()).await?;
    let known = kafka::check(cluster, &partitions).await.map_err(error_text)?;
    let mut targets = kafka::each(&partitions, to, &committed).map_err(error_text)?;
    // Unlike in Kafka's tools, a current offset outside the log moves into it.
    for (_, target) in
        targets.iter_mut().filter(|(at, _)| to == ResetTarget::Current && committed.contains_key(at))
    {
        *target = ResetTarget::Shift(0);
    }
    let resets = kafka::planned(cluster, &targets, &committed).await.map_err(error_text)?;
    for warning in resets.iter().filter_map(|(at, reset)| kafka::clamped(at, reset.requested, reset.to)) {
        eprintln!("{warning}");
    }
    let moves: Vec<_> = resets.iter().map(|(at, reset)| (at.clone(), reset.from, reset.to)).collect();
    let new: Offsets = resets.into_iter().map(|(at, reset)| (at, reset.to)).collect();
    if !reset_args.dry_run && !new.is_empty() {
        match group_type == GroupType::Share {
            true => share_groups::alter(cluster, &reset_args.name, &new).await.map_err(error_text)?,
            false => kafka::commit(cluster, &reset_args.name, &new, known).await.map_err(error_text)?,
        }
    }
    Ok(show::resets(&reset_args.name, &moves, !reset_args.dry_run, form))
}

async fn scope(
    cluster: &Cluster,
    reset_args: &Arguments,
    committed: Vec<TopicPartition>,
) -> Result<Vec<TopicPartition>, String> {
    if reset_args.topic.is_empty() {
        return Ok(committed);
    }
    let topics: Vec<&str> = reset_args.topic.iter().map(String::as_str).collect();
    let mut partitions = kafka::named(cluster, &topics).await.map_err(error_text)?;
    partitions.stable_sort();
    partitions.dedup();
    Ok(partitions)
}
