//! `--reset-offsets` for streams groups, with `--dry-run`, `--export` or `--execute`.

use std::collections::BTreeMap;
use std::io::Write;

use ottla_admin::ResetTarget;
use ottla_cli::args::jopt::{ParsedOptions, Parser};
use ottla_cli::runtime::{self, Out, Stop, ToolException, java};
use ottla_client::{Cluster, TopicPartition, exception};
use ottla_protocol::ErrorCode;

use super::{GROUP_TYPE, committed, committed_inputs, delete_topics, described, internal_topics, options};
use crate::consumer_groups::command;
use crate::consumer_groups::plan::{self, Offsets};
use crate::consumer_groups::{self as groups, Failure, error_line, rethrown, server};

pub(super) async fn reset(
    cluster: &Cluster,
    p: &Parser,
    opts: &ParsedOptions,
    out: &mut Out,
) -> Result<(), Failure> {
    let mut done: BTreeMap<String, Vec<(TopicPartition, i64)>> = BTreeMap::new();
    let mut has_failed = false;
    let names = command::names(cluster, GROUP_TYPE, opts).await?;
    let mut file = groups::reset::plan_file(opts, &names)?;
    for name in names {
        let group = match described(cluster, &name).await {
            Ok((group, _)) => Some(group),
            Err(exception) if exception.class == exception::class(ErrorCode::GroupIdNotFound) => None,
            Err(exception) => return Err(rethrown(exception).into()),
        };
        let state = group.as_ref().map_or("Dead", |group| group.group_state.as_str());
        if !matches!(state, "Empty" | "Dead") {
            let line = format!(
                "Assignments can only be reset if the group '{name}' is inactive, but the current state is {state}."
            );
            writeln!(out, "{}", error_line(&line))?;
            has_failed = true;
            done.insert(name, Vec::new());
            continue;
        }
        let targets = match (partitions(cluster, p, opts, &name, out).await?, &mut file) {
            (None, _) => None,
            (Some(partitions), None) => Some(targets(cluster, p, opts, &name, &partitions, out).await?),
            (Some(_), Some(file)) => from_file(cluster, &name, file.remove(&name), out).await?,
        };
        // A group that was not reset keeps its internal topics too.
        let Some(targets) = targets else {
            has_failed = true;
            done.insert(name, Vec::new());
            continue;
        };
        if opts.has("execute") {
            if !targets.is_empty() {
                groups::reset::commit(cluster, &name, &targets, Default::default()).await?;
            }
            // A group that does not exist has no internal topics, so delete nothing for it.
            has_failed |= group.is_some() && !delete_internal(cluster, opts, &name, out).await?;
        }
        done.insert(name, plan::java_order(targets.into_iter().collect()));
    }
    let done = java::hash_order(done.into_iter().collect(), |(group, _)| group);
    if opts.has("export") {
        writeln!(out, "{}", plan::to_csv(&done, opts.values("group").len() != 1))?;
    } else {
        write!(out, "{}", super::layout::resets(&done))?;
    }
    if has_failed { Err(Stop::quiet(1).into()) } else { Ok(()) }
}

/// Returns the partitions in the scope of the reset, or `None` if the group lacks committed offsets in them.
async fn partitions(
    cluster: &Cluster,
    p: &Parser,
    opts: &ParsedOptions,
    name: &str,
    out: &mut Out,
) -> Result<Option<Vec<TopicPartition>>, Failure> {
    if opts.has("all-input-topics") {
        return Ok(Some(committed_inputs(cluster, name).await?.offsets.into_keys().collect()));
    }
    if opts.has("input-topic") {
        let partitions = groups::reset::named(cluster, &opts.values("input-topic")).await?;
        groups::reset::check(cluster, &partitions).await?;
        let own = server::committed(cluster, name).await.map_err(rethrown)?;
        if partitions.iter().all(|at| own.offsets.contains_key(at)) {
            return Ok(Some(partitions));
        }
        let line = format!("One or more topics are not part of the group '{name}'.");
        writeln!(out, "{}", error_line(&line))?;
        return Ok(None);
    }
    if !opts.has("from-file") {
        return Err(p
            .usage("One of the reset scopes should be defined: --all-input-topics, --input-topic.")
            .into());
    }
    Ok(Some(Vec::new()))
}

/// Plans the offsets that the file has for the group. Returns `None` if it has none.
async fn from_file(
    cluster: &Cluster,
    name: &str,
    requested: Option<Offsets>,
    out: &mut Out,
) -> Result<Option<Offsets>, Failure> {
    let Some(requested) = requested else {
        writeln!(out, "{}", error_line(&format!("No reset plan for group {name} found.")))?;
        return Ok(None);
    };
    groups::reset::new_offsets(cluster, &groups::reset::exactly(requested), &Offsets::new(), out)
        .await
        .map(Some)
}

async fn targets(
    cluster: &Cluster,
    p: &Parser,
    opts: &ParsedOptions,
    name: &str,
    partitions: &[TopicPartition],
    out: &mut Out,
) -> Result<Offsets, Failure> {
    let mut current = Offsets::new();
    let targets = if let Some(target) = groups::reset::target(opts)? {
        if matches!(target, ResetTarget::Shift(_) | ResetTarget::Current) {
            let (group, _) = described(cluster, name).await.map_err(rethrown)?;
            current = committed(cluster, &group).await?.offsets;
        }
        groups::reset::each(partitions, target, &current)?
    } else {
        let scenarios: Vec<String> = options::SCENARIOS.iter().map(|name| format!("[{name}]")).collect();
        let message = format!(
            "Option '[reset-offsets]' requires one of the following scenarios: {}",
            runtime::java_list(scenarios)
        );
        return Err(p.usage(message).into());
    };
    groups::reset::new_offsets(cluster, &targets, &current, out).await
}

/// Deletes the selected internal topics and returns whether that succeeded.
async fn delete_internal(
    cluster: &Cluster,
    opts: &ParsedOptions,
    name: &str,
    out: &mut Out,
) -> Result<bool, Failure> {
    let topics = if opts.has("delete-all-internal-topics") {
        internal_topics(cluster, name, out).await?
    } else {
        opts.values("delete-internal-topic").into_iter().map(str::to_owned).collect()
    };
    if topics.is_empty() {
        return Ok(true);
    }
    let failed: Result<Vec<(String, ToolException)>, ToolException> = delete_topics(cluster, &topics).await;
    let exception = match failed {
        Ok(failed) => failed.into_iter().next().map(|(_, exception)| exception),
        Err(exception) => Some(exception),
    };
    let Some(exception) = exception else { return Ok(true) };
    let line = if exception.class == exception::class(ErrorCode::UnknownTopicOrPartition) {
        format!("Deleting internal topics for group '{name}' failed because the topics do not exist.")
    } else {
        format!(
            "Deleting internal topics for group '{name}' failed due to {}",
            groups::executed(exception).message
        )
    };
    writeln!(out, "{}", error_line(&line))?;
    Ok(false)
}
