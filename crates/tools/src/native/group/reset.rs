//! `ottla group reset`: computes and commits new offsets for a group.

use std::collections::BTreeMap;

use ottla_client::{Cluster, OffsetSpec, TopicPartition};

use super::super::OutputFormat;
use super::{ExistingGroup, error_text, show};
use crate::consumer_groups::server;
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

/// The target of an offset reset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ResetTarget {
    Earliest,
    Latest,
    /// The committed offset, or the end offset if there is none.
    Current,
    Offset(i64),
    By(i64),
    /// The first record at or after this timestamp (milliseconds since the epoch).
    Time(i64),
}

impl ResetTarget {
    pub(super) fn read(text: &str, now_ms: i64) -> Result<ResetTarget, String> {
        let time = |parsed: Result<i64, ottla_cli::runtime::ToolException>| {
            parsed.map_err(|exception| format!("--to {text}: {}", exception.message))
        };
        Ok(match text {
            "earliest" => ResetTarget::Earliest,
            "latest" => ResetTarget::Latest,
            "current" => ResetTarget::Current,
            _ if text.starts_with(['+', '-']) => match text.parse() {
                Ok(by) => ResetTarget::By(by),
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
}

pub(super) async fn run(
    cluster: &Cluster,
    reset_args: &Arguments,
    found: Result<ExistingGroup, String>,
    form: OutputFormat,
) -> Result<String, String> {
    let to = ResetTarget::read(&reset_args.to, kafka::now_ms())?;
    let (committed, is_share_group) = match found {
        Ok(ExistingGroup { group, .. }) if group.state != "Empty" => {
            return Err(format!(
                "{}: the group is {}, with {} members; stop its consumers first",
                group.id,
                group.state.to_lowercase(),
                group.members.len()
            ));
        }
        Ok(found) => (found.offsets(cluster).await?, found.is_share_group),
        // Offsets can be set for a group that does not exist yet, if the topics are given.
        Err(message) if reset_args.topic.is_empty() => return Err(message),
        Err(_) => (server::committed(cluster, &reset_args.name).await.map_err(error_text)?, false),
    };
    let partitions = scope(cluster, reset_args, committed.keys().cloned().collect()).await?;
    let known = kafka::check(cluster, &partitions).await.map_err(error_text)?;
    let new = offsets(cluster, to, &partitions, &committed).await?;
    let moves: Vec<(TopicPartition, Option<i64>, i64)> =
        new.iter().map(|(at, to)| (at.clone(), committed.get(at).map(|(offset, _)| *offset), *to)).collect();
    if !reset_args.dry_run && !new.is_empty() {
        match is_share_group {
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
    partitions.sort();
    partitions.dedup();
    Ok(partitions)
}

async fn offsets(
    cluster: &Cluster,
    to: ResetTarget,
    partitions: &[TopicPartition],
    committed: &BTreeMap<TopicPartition, (i64, Option<i32>)>,
) -> Result<BTreeMap<TopicPartition, i64>, String> {
    let list_offsets =
        |spec| async move { server::offsets(cluster, partitions, spec).await.map_err(error_text) };
    let wanted: BTreeMap<TopicPartition, i64> = match to {
        ResetTarget::Earliest => return list_offsets(OffsetSpec::Earliest).await,
        ResetTarget::Latest => return list_offsets(OffsetSpec::Latest).await,
        ResetTarget::Time(timestamp) => {
            let mut found = list_offsets(OffsetSpec::Timestamp(timestamp)).await?;
            let ends = list_offsets(OffsetSpec::Latest).await?;
            for (at, offset) in found.iter_mut().filter(|(_, offset)| **offset < 0) {
                *offset = ends.get(at).copied().unwrap_or_default();
            }
            return Ok(found);
        }
        ResetTarget::Current => {
            let ends = list_offsets(OffsetSpec::Latest).await?;
            let current = |at: &TopicPartition| committed.get(at).map(|(offset, _)| *offset);
            let or_end = |at: &TopicPartition| current(at).or_else(|| ends.get(at).copied());
            partitions.iter().filter_map(|at| Some((at.clone(), or_end(at)?))).collect()
        }
        ResetTarget::Offset(offset) => partitions.iter().map(|at| (at.clone(), offset)).collect(),
        ResetTarget::By(by) => plan::shifted(partitions, committed, by).map_err(error_text)?,
    };
    let (starts, ends) = (list_offsets(OffsetSpec::Earliest).await?, list_offsets(OffsetSpec::Latest).await?);
    let (offsets, warnings) = plan::within(&wanted, &starts, &ends);
    for warning in warnings {
        eprintln!("{warning}");
    }
    Ok(offsets)
}
