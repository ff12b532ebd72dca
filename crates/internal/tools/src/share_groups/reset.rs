//! `--reset-offsets` for share groups, with `--dry-run`, `--export` or `--execute`.

use std::collections::BTreeSet;
use std::io::Write;

use ottla_admin::ResetTarget;
use ottla_cli::args::jopt::ParsedOptions;
use ottla_cli::runtime::{Out, Stop};
use ottla_client::{Cluster, TopicPartition, exception};
use ottla_protocol::ErrorCode;

use super::{alter, described, offsets};
use crate::consumer_groups::plan::{self, Offsets};
use crate::consumer_groups::reset::{check, each, exactly, named, new_offsets, plan_file};
use crate::consumer_groups::{Failure, error_line, executed, layout};

pub(super) async fn reset(cluster: &Cluster, opts: &ParsedOptions, out: &mut Out) -> Result<(), Failure> {
    let name = opts.value("group").unwrap_or_default();
    inactive(cluster, name).await?;
    let partitions = if opts.has("topic") {
        named(cluster, &opts.values("topic")).await?
    } else {
        let found = offsets(cluster, name).await?;
        BTreeSet::from_iter(found.offsets.into_keys().chain(found.unread)).into_iter().collect()
    };
    check(cluster, &partitions).await?;
    let Some(targets) = targets(cluster, opts, name, &partitions, out).await? else {
        writeln!(out, "{}\n", error_line(&format!("No reset plan for group {name} found.")))?;
        return Err(Stop::quiet(1).into());
    };
    if opts.has("execute") {
        alter(cluster, name, &targets).await?;
    }
    let mut done = vec![(name.to_owned(), plan::java_order(targets.into_iter().collect()))];
    done.retain(|(_, targets)| !targets.is_empty());
    match opts.has("export") {
        true => writeln!(out, "{}", plan::to_csv(&done, false))?,
        false => write!(out, "{}", layout::resets(&done))?,
    }
    Ok(())
}

/// Checks that the group has no members. A group that does not exist passes.
async fn inactive(cluster: &Cluster, name: &str) -> Result<(), Failure> {
    match described(cluster, name).await {
        Ok(group) if matches!(group.state.as_str(), "Empty" | "Dead") => Ok(()),
        Ok(_) => Err(Stop::error(format!("Share group '{name}' is not empty.")).into()),
        Err(exception) if exception.class == exception::class(ErrorCode::GroupIdNotFound) => Ok(()),
        Err(exception) if exception.class == exception::class(ErrorCode::UnsupportedVersion) => {
            Err(executed(exception).into())
        }
        Err(exception) => Err(Stop::error(exception.message).and_err(exception.causes).into()),
    }
}

/// Computes the new start offsets. Returns `None` if the plan file has no line for the group.
async fn targets(
    cluster: &Cluster,
    opts: &ParsedOptions,
    name: &str,
    partitions: &[TopicPartition],
    out: &mut Out,
) -> Result<Option<Offsets>, Failure> {
    let mut current = Offsets::new();
    let targets = if let Some(offset) = opts.long("to-offset") {
        each(partitions, ResetTarget::Offset(offset), &current)?
    } else if let Some(mut plan) = plan_file(opts, &[name.to_owned()])? {
        let Some(requested) = plan.remove(name) else { return Ok(None) };
        exactly(requested)
    } else if let Some(text) = opts.value("to-datetime") {
        each(partitions, ResetTarget::Time(plan::date_time(text)?), &current)?
    } else if opts.has("to-current") {
        current = offsets(cluster, name).await?.offsets;
        each(partitions, ResetTarget::Current, &current)?
    } else {
        each(
            partitions,
            if opts.has("to-earliest") { ResetTarget::Earliest } else { ResetTarget::Latest },
            &current,
        )?
    };
    new_offsets(cluster, &targets, &current, out).await.map(Some)
}
