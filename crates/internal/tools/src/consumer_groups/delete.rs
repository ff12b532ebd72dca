//! `--delete` and `--delete-offsets`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use ottla_admin::Admin;
use ottla_base::sort::StableSort;
use ottla_cli::args::jopt::ParsedOptions;
use ottla_cli::runtime::{Out, Stop, java};
use ottla_client::{Cluster, TopicPartition, exception};
use ottla_protocol::ErrorCode;

use super::{Failure, command, error_line, got, layout, plan, server};

pub(super) async fn groups(cluster: &Cluster, opts: &ParsedOptions, out: &mut Out) -> Result<(), Failure> {
    let names = BTreeSet::from_iter(server::selected(cluster, opts).await?);
    let (mut deleted, mut failed) = (Vec::new(), Vec::new());
    for name in names {
        match command::delete(cluster, &name).await {
            Ok(()) => deleted.push(name),
            Err(exception) => failed.push((name, exception)),
        }
    }
    let deleted = java::hash_order(deleted, |name| name);
    let list = deleted.iter().map(|name| format!("'{name}'")).collect::<Vec<_>>().join(", ");
    if failed.is_empty() {
        writeln!(out, "Deletion of requested consumer groups ({list}) was successful.")?;
        return Ok(());
    }
    writeln!(out, "{}", error_line("Deletion of some consumer groups failed:"))?;
    for (name, exception) in java::hash_order(failed, |(name, _)| name) {
        writeln!(
            out,
            "* Group '{name}' could not be deleted due to: {}: {}",
            exception.class, exception.message
        )?;
    }
    if !deleted.is_empty() {
        writeln!(out, "\nThese consumer groups were deleted successfully: {list}")?;
    }
    Err(Stop::quiet(1).into())
}

type Results = BTreeMap<TopicPartition, Result<(), ErrorCode>>;

pub(super) async fn offsets(cluster: &Cluster, opts: &ParsedOptions, out: &mut Out) -> Result<(), Failure> {
    of_topics(cluster, opts.value("group").unwrap_or_default(), &opts.values("topic"), out).await
}

/// Deletes the offsets of a group in topics, or in some of their partitions (`topic:0,1`).
pub(crate) async fn of_topics(
    cluster: &Cluster,
    group: &str,
    topics: &[&str],
    out: &mut Out,
) -> Result<(), Failure> {
    let mut results = Results::new();
    let mut partitions: BTreeSet<TopicPartition> = BTreeSet::new();
    let (with, without): (Vec<&str>, Vec<&str>) = topics.iter().partition(|topic| topic.contains(':'));
    for arg in with {
        partitions.extend(plan::topic_with_partitions(arg)?);
    }
    if !without.is_empty() {
        for topic in cluster.metadata(Some(&without)).await?.topics {
            let name = topic.name.unwrap_or_default();
            match ErrorCode::from_i16(topic.error_code).unwrap_or(ErrorCode::UnknownServerError) {
                ErrorCode::None => partitions.extend(
                    topic.partitions.iter().map(|at| TopicPartition::new(name.as_str(), at.partition_index)),
                ),
                code => {
                    results.insert(TopicPartition::new(name, -1), Err(code));
                }
            }
        }
    }
    finish(cluster, group, &partitions, results, out).await
}

/// Deletes the offsets of a group in the given partitions.
pub(crate) async fn of_partitions(
    cluster: &Cluster,
    group: &str,
    partitions: BTreeSet<TopicPartition>,
    out: &mut Out,
) -> Result<(), Failure> {
    finish(cluster, group, &partitions, Results::new(), out).await
}

async fn finish(
    cluster: &Cluster,
    group: &str,
    partitions: &BTreeSet<TopicPartition>,
    mut results: Results,
    out: &mut Out,
) -> Result<(), Failure> {
    let top = delete_offsets(cluster, group, partitions, &mut results).await?;
    match top {
        ErrorCode::None => writeln!(out, "Request succeeded for deleting offsets from group {group}.")?,
        ErrorCode::InvalidGroupId
        | ErrorCode::GroupIdNotFound
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::NonEmptyGroup => writeln!(out, "{}", error_line(exception::message(top)))?,
        ErrorCode::GroupSubscribedToTopic
        | ErrorCode::TopicAuthorizationFailed
        | ErrorCode::UnknownTopicOrPartition => {
            let message = "Encountered some partition-level error, see the follow-up details.";
            writeln!(out, "{}", error_line(message))?;
        }
        other => writeln!(out, "{}", error_line(&format!("Encountered some unknown error: {other}")))?,
    }
    let mut rows: Vec<(TopicPartition, Result<(), String>)> = results
        .into_iter()
        .map(|(at, result)| (at, result.map_err(|code| exception::text(code, None))))
        .collect();
    rows.stable_sort_by_key(|(at, _)| format!("{}{}", at.topic, at.partition));
    write!(out, "{}", layout::deleted(&rows))?;
    if rows.iter().all(|(_, result)| result.is_ok()) { Ok(()) } else { Err(Stop::quiet(1).into()) }
}

/// Sends OffsetDelete and records each partition's result. Returns the top-level error, or else the first
/// partition error.
async fn delete_offsets(
    cluster: &Cluster,
    group: &str,
    partitions: &BTreeSet<TopicPartition>,
    results: &mut Results,
) -> Result<ErrorCode, Failure> {
    let each = match Admin::new(cluster).delete_group_offsets(group, partitions).await {
        Ok(each) => each,
        Err(error) => {
            let Some((code, _)) = error.rejection() else { return Err(got(error).into()) };
            results.extend(partitions.iter().map(|at| (at.clone(), Err(code))));
            return Ok(code);
        }
    };
    let failed: Vec<_> =
        each.into_iter().filter_map(|(at, result)| Some((at, result.err()?.code()?))).collect();
    let first = failed.first().map_or(ErrorCode::None, |(_, code)| *code);
    results.extend(partitions.iter().map(|at| (at.clone(), Ok(()))));
    results.extend(failed.into_iter().map(|(at, code)| (at, Err(code))));
    Ok(first)
}
