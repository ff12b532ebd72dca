//! `kafka-streams-groups`: lists, describes and deletes streams groups (KIP-1071), and resets and deletes
//! their offsets.

mod layout;
mod options;
mod reset;
#[cfg(test)]
mod tests;
mod topology;

#[cfg(test)]
pub(crate) use options::parser;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io::Write;
use std::process::ExitCode;

use ottla_admin::{Admin, GroupOffsets};
use ottla_base::sort::{CollectBTree, StableSort};
use ottla_cli::args::jopt::{ParsedOptions, Parser};
use ottla_cli::runtime::{self, Out, Stop, ToolException};
use ottla_client::{Cluster, Node, OffsetSpec, TopicPartition, exception};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::streams_group_describe_response::{DescribedGroup, Subtopology};

use crate::consumer_groups::command::{self, Command};
use crate::consumer_groups::{self, Failure, error_line, executed, rethrown, server};
use crate::share_groups::layout as shared;
use crate::streams_reset::is_internal;
use crate::to_exception;
use layout::PartitionLag;

/// The group type, as ListGroups spells it.
const GROUP_TYPE: &str = "Streams";
/// The states of a streams group.
const STATES: [&str; 6] = ["Stable", "Dead", "Empty", "Assigning", "Reconciling", "NotReady"];

/// Runs the tool.
pub fn run(args: &[OsString]) -> ExitCode {
    runtime::tool("kafka-streams-groups", args, streams_groups)
}

const COMMAND: Command = Command {
    kind: "streams",
    parser: options::parser,
    check: options::check,
    unsupported_hint: Some(
        "    cause: this cluster does not support streams groups (KIP-1071); they require the streams.version feature\n    next: applications with group.protocol=classic use consumer groups; see kafka-consumer-groups",
    ),
};

fn streams_groups(args: &[String], out: &mut Out) -> Result<(), Stop> {
    let (parser, opts) = COMMAND.read(args, out)?;
    COMMAND.on_cluster(&parser, &opts, async |cluster| act(cluster, &parser, &opts, out).await)
}

async fn act(cluster: &Cluster, p: &Parser, opts: &ParsedOptions, out: &mut Out) -> Result<(), Failure> {
    if opts.has("list") {
        command::list(cluster, GROUP_TYPE, &STATES, opts, out).await
    } else if opts.has("topology") {
        topology::describe(cluster, opts, out).await
    } else if opts.has("describe") {
        describe(cluster, opts, out).await
    } else if opts.has("reset-offsets") {
        reset::reset(cluster, p, opts, out).await
    } else if opts.has("delete") {
        delete(cluster, opts, out).await
    } else {
        delete_offsets(cluster, opts, out).await
    }
}

/// Describes a group and returns it with its coordinator.
async fn described(cluster: &Cluster, name: &str) -> Result<(DescribedGroup, Node), ToolException> {
    described_with(cluster, name, false).await
}

/// Like [`described`], optionally including the topology description that the application reported.
async fn described_with(
    cluster: &Cluster,
    name: &str,
    include_topology_description: bool,
) -> Result<(DescribedGroup, Node), ToolException> {
    let admin = Admin::new(cluster);
    let coordinator = admin.group_coordinator(name).await.map_err(to_exception)?;
    let group =
        admin.describe_streams_group(name, include_topology_description).await.map_err(to_exception)?;
    let mut described = *group.streams.unwrap_or_default();
    described.group_state = server::java_spelling(&STATES, &described.group_state);
    Ok((described, coordinator))
}

/// Returns the subtopologies of a group.
fn subtopologies(group: &DescribedGroup) -> &[Subtopology] {
    group.topology.as_ref().and_then(|topology| topology.subtopologies.as_deref()).unwrap_or_default()
}

async fn describe(cluster: &Cluster, opts: &ParsedOptions, out: &mut Out) -> Result<(), Failure> {
    let verbose = opts.has("verbose");
    for name in command::names(cluster, GROUP_TYPE, opts).await? {
        let (group, coordinator) = described(cluster, &name).await.map_err(executed)?;
        if opts.has("state") {
            notice(&group, out)?;
            write!(out, "{}", layout::state(&group, &coordinator, verbose))?;
            continue;
        }
        let lags = match opts.has("members") {
            true => BTreeMap::new(),
            false => lags(cluster, &group).await?,
        };
        if group.group_state == "Dead" || group.members.is_empty() {
            continue;
        }
        notice(&group, out)?;
        match opts.has("members") {
            true => write!(out, "{}", layout::members(&group, verbose))?,
            false => write!(out, "{}", layout::offsets(&name, &lags, verbose))?,
        }
    }
    Ok(())
}

/// Prints Kafka's notice for a dead or empty group.
fn notice(group: &DescribedGroup, out: &mut Out) -> Result<(), Failure> {
    let name = &group.group_id;
    match group.group_state.as_str() {
        "Dead" => writeln!(out, "{}", error_line(&format!("Streams group '{name}' does not exist.")))?,
        "Empty" => {
            writeln!(out, "{}", error_line(&format!("Streams group '{name}' has no active members.")))?;
        }
        _ => {}
    }
    Ok(())
}

/// Fetches the offsets and lag of the partitions that the active tasks read.
async fn lags(
    cluster: &Cluster,
    group: &DescribedGroup,
) -> Result<BTreeMap<TopicPartition, PartitionLag>, Failure> {
    let partitions: Vec<TopicPartition> = layout::read_by_tasks(group)?.into_iter().collect();
    let starts = server::offsets(cluster, &partitions, OffsetSpec::Earliest).await?;
    let ends = server::offsets(cluster, &partitions, OffsetSpec::Latest).await?;
    let committed = committed(cluster, group).await?;
    let of = |at: &TopicPartition| {
        let (start, end) = (*starts.get(at)?, *ends.get(at)?);
        let own = committed.offsets.get(at).copied();
        Some(PartitionLag {
            committed: own,
            leader_epoch: own.and(committed.leader_epochs.get(at).copied()),
            end,
            lag: end - own.unwrap_or(start),
        })
    };
    Ok(partitions.iter().filter_map(|at| Some((at.clone(), of(at)?))).collect_btree())
}

/// Fetches a group's committed offsets in its source and repartition topics.
async fn committed(cluster: &Cluster, group: &DescribedGroup) -> Result<GroupOffsets, Failure> {
    let sources: BTreeSet<&str> = subtopologies(group)
        .iter()
        .flat_map(|part| {
            let between = part.repartition_source_topics.iter().map(|topic| topic.name.as_str());
            part.source_topics.iter().map(String::as_str).chain(between)
        })
        .collect_btree();
    let mut offsets = server::committed(cluster, &group.group_id).await.map_err(rethrown)?;
    offsets.offsets.retain(|at, _| sources.contains(&*at.topic));
    Ok(offsets)
}

/// Fetches a group's committed offsets in its input topics.
async fn committed_inputs(cluster: &Cluster, name: &str) -> Result<GroupOffsets, Failure> {
    let (group, _) = described(cluster, name).await.map_err(rethrown)?;
    let inputs: BTreeSet<&str> =
        subtopologies(&group).iter().flat_map(|part| &part.source_topics).map(String::as_str).collect_btree();
    let mut offsets = server::committed(cluster, name).await.map_err(rethrown)?;
    offsets.offsets.retain(|at, _| inputs.contains(&*at.topic));
    Ok(offsets)
}

/// Returns the internal topics that Kafka Streams created for a group.
async fn internal_topics(cluster: &Cluster, name: &str, out: &mut Out) -> Result<Vec<String>, Failure> {
    let group = match described(cluster, name).await {
        Ok((group, _)) => group,
        Err(exception) => {
            let line = format!("Retrieving internal topics failed due to {}", executed(exception).message);
            writeln!(out, "{}", error_line(&line))?;
            return Ok(Vec::new());
        }
    };
    let mut internal = Vec::new();
    for topic in layout::internal_topic_names(&group) {
        if is_internal(&topic, name) {
            internal.push(topic);
        } else {
            let line = format!(
                "The internal topic '{topic}' is not inferred as internal and thus will not be deleted with the group '{name}'."
            );
            writeln!(out, "{}", error_line(&line))?;
        }
    }
    Ok(internal)
}

/// Deletes topics and returns those that failed, with their errors.
async fn delete_topics(
    cluster: &Cluster,
    topics: &[String],
) -> Result<Vec<(String, ToolException)>, ToolException> {
    let mut results = Admin::new(cluster).delete_topics(topics.to_vec()).await.map_err(to_exception)?;
    results.stable_sort_by(|one, other| one.0.cmp(&other.0));
    let failed = results.into_iter().filter_map(|(name, result)| Some((name, to_exception(result.err()?))));
    Ok(failed.collect())
}

async fn delete(cluster: &Cluster, opts: &ParsedOptions, out: &mut Out) -> Result<(), Failure> {
    let existing = command::listed(cluster, GROUP_TYPE, &[]).await.map_err(rethrown)?;
    let requested = command::names(cluster, GROUP_TYPE, opts).await?;
    let (mut results, mut topics) = (BTreeMap::new(), BTreeMap::new());
    for name in requested {
        let listed = existing.iter().find(|group| group.group_id == name);
        let may = shared::may_delete("Streams", &name, listed.map(|group| &*group.group_state));
        if may.is_ok() && opts.has("delete-all-internal-topics") {
            let internal = internal_topics(cluster, &name, out).await?;
            if !internal.is_empty() {
                topics.insert(name.clone(), internal);
            }
        }
        let result = match may {
            Ok(()) => command::delete(cluster, &name).await,
            Err(exception) => Err(exception),
        };
        results.insert(name, result);
    }
    topics.retain(|name, _| results.get(name).is_some_and(Result::is_ok));
    let mut failed: Vec<(String, ToolException)> = Vec::new();
    for (name, topics) in &topics {
        match delete_topics(cluster, topics).await {
            Ok(wrong) => {
                for (topic, _) in &wrong {
                    writeln!(out, "Failed to delete internal topic: {topic}")?;
                }
                failed.extend(wrong.into_iter().next().map(|(_, exception)| (name.clone(), exception)));
            }
            Err(exception) => failed.push((name.clone(), exception)),
        }
    }
    let ended = shared::deletions("streams", results, out);
    if !topics.is_empty() {
        write!(out, "{}", layout::topics_deleted(topics.keys(), &failed))?;
    }
    let unknown = exception::class(ErrorCode::UnknownTopicOrPartition);
    if failed.iter().any(|(_, exception)| exception.class != unknown) {
        return Err(Stop::quiet(1).into());
    }
    ended
}

async fn delete_offsets(cluster: &Cluster, opts: &ParsedOptions, out: &mut Out) -> Result<(), Failure> {
    let name = opts.value("group").unwrap_or_default();
    if opts.has("all-input-topics") {
        let partitions = committed_inputs(cluster, name).await?.offsets.into_keys().collect();
        return consumer_groups::delete::of_partitions(cluster, name, partitions, out).await;
    }
    consumer_groups::delete::of_topics(cluster, name, &opts.values("input-topic"), out).await
}
