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

use ottla_cli::args::jopt::ParsedOptions;
use ottla_cli::runtime::{self, Out, Stop, ToolException};
use ottla_client::{Cluster, CoordinatorKind, Node, TopicPartition};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use ottla_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use ottla_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use ottla_protocol::messages::share_group_describe_response::DescribedGroup;
use ottla_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequest,
    ShareGroupDescribeRequest,
};

use crate::consumer_groups::command::{self, Command};
use crate::consumer_groups::{Failure, error_line, executed, java_order, server};
use layout::Offset;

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

/// A share group and its coordinator.
struct Group {
    described: DescribedGroup,
    coordinator: Node,
}

async fn described(cluster: &Cluster, name: &str) -> Result<Group, ToolException> {
    let coordinator = server::coordinator(cluster, name).await?;
    let request =
        ShareGroupDescribeRequest { group_ids: vec![name.to_owned()], include_authorized_operations: false };
    let response = cluster.coordinator(CoordinatorKind::Group, name, &request).await?;
    let Some(mut described) = response.groups.into_iter().find(|group| group.group_id == name) else {
        let message = format!("the coordinator did not describe {name}");
        return Err(ToolException::new("java.lang.IllegalStateException", message));
    };
    ToolException::of_item(described.error_code, described.error_message.as_deref())?;
    described.group_state = server::java_spelling(&STATES, &described.group_state);
    Ok(Group { described, coordinator })
}

/// Describes a share group in the form of a consumer group. Returns `None` if it cannot be described.
pub(crate) async fn as_consumers(cluster: &Cluster, name: &str) -> Option<server::Group> {
    let Group { described: group, coordinator } = described(cluster, name).await.ok()?;
    let members = group.members.into_iter().map(|member| {
        let topics = member.assignment.topic_partitions.iter();
        let assignment: Vec<TopicPartition> = topics
            .flat_map(|it| it.partitions.iter().map(|at| TopicPartition::new(it.topic_name.as_str(), *at)))
            .collect();
        server::Member {
            id: member.member_id,
            client: member.client_id,
            host: member.client_host,
            target: assignment.clone(),
            assignment,
            epoch: Some(member.member_epoch),
            target_epoch: Some(group.assignment_epoch),
            ..server::Member::default()
        }
    });
    Some(server::Group {
        members: members.collect(),
        id: group.group_id,
        state: group.group_state,
        assignor: group.assignor_name,
        coordinator,
        epoch: Some(group.group_epoch),
        target_epoch: Some(group.assignment_epoch),
    })
}

/// Fetches each partition's start offset (its first unfinished record) and leader epoch, in the form of
/// committed offsets.
pub(crate) async fn starts(
    cluster: &Cluster,
    name: &str,
) -> Result<BTreeMap<TopicPartition, (i64, Option<i32>)>, ToolException> {
    let offsets = offsets(cluster, name).await?.into_iter();
    Ok(offsets.filter_map(|(at, offset)| offset.map(|it| (at, (it.start, it.leader_epoch)))).collect())
}

async fn describe(cluster: &Cluster, opts: &ParsedOptions, out: &mut Out) -> Result<(), Failure> {
    let mut groups = Vec::new();
    let names: BTreeSet<String> = command::names(cluster, GROUP_TYPE, opts).await?.into_iter().collect();
    for name in names {
        groups.push(described(cluster, &name).await.map_err(executed)?);
    }
    let verbose = opts.has("verbose");
    for Group { described: group, coordinator } in &groups {
        let (name, state) = (&group.group_id, group.group_state.as_str());
        if opts.has("members") {
            if may_show(name, state, group.members.len(), out)? {
                write!(out, "{}", layout::members(group, verbose))?;
            }
        } else if opts.has("state") {
            may_show(name, state, 1, out)?;
            write!(out, "{}", layout::state(group, coordinator, verbose))?;
        } else {
            let offsets = offsets(cluster, name).await?;
            match offsets.is_empty() {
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

/// Fetches the group's start offsets. An offset that is not initialized yet is `None`.
async fn offsets(
    cluster: &Cluster,
    name: &str,
) -> Result<BTreeMap<TopicPartition, Option<Offset>>, ToolException> {
    let group = DescribeShareGroupOffsetsRequestGroup { group_id: name.to_owned(), topics: None };
    let request = DescribeShareGroupOffsetsRequest { groups: vec![group] };
    let response = cluster.coordinator(CoordinatorKind::Group, name, &request).await?;
    let mut offsets = BTreeMap::new();
    for group in response.groups.into_iter().filter(|group| group.group_id == name) {
        ToolException::of_item(group.error_code, group.error_message.as_deref())?;
        for topic in group.topics {
            for part in topic.partitions {
                let at = TopicPartition::new(topic.topic_name.as_str(), part.partition_index);
                if part.error_code != 0 {
                    runtime::warn(format_args!(
                        "Skipping return offset for {at} due to error {}: {}.",
                        part.error_code,
                        part.error_message.as_deref().unwrap_or("null")
                    ));
                    continue;
                }
                let offset = (part.start_offset >= 0).then_some(Offset {
                    start: part.start_offset,
                    leader_epoch: (part.leader_epoch >= 0).then_some(part.leader_epoch),
                    lag: (part.lag >= 0).then_some(part.lag),
                });
                offsets.insert(at, offset);
            }
        }
    }
    Ok(offsets)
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
    let mut topics: Vec<AlterShareGroupOffsetsRequestTopic> = Vec::new();
    for (at, offset) in targets {
        if topics.last().is_none_or(|topic| topic.topic_name != *at.topic) {
            topics.push(AlterShareGroupOffsetsRequestTopic {
                topic_name: at.topic.to_string(),
                partitions: Vec::new(),
            });
        }
        let topic = topics.last_mut().expect("a topic was just pushed");
        topic.partitions.push(AlterShareGroupOffsetsRequestPartition {
            partition_index: at.partition,
            start_offset: *offset,
        });
    }
    let request = AlterShareGroupOffsetsRequest { group_id: name.to_owned(), topics };
    let response = cluster.coordinator(CoordinatorKind::Group, name, &request).await?;
    let mut failed: Vec<(TopicPartition, ToolException)> = Vec::new();
    if let Err(exception) = ToolException::of_item(response.error_code, response.error_message.as_deref()) {
        failed.extend(targets.keys().map(|at| (at.clone(), exception.clone())));
    } else {
        for topic in &response.responses {
            for part in &topic.partitions {
                let at = TopicPartition::new(topic.topic_name.as_str(), part.partition_index);
                let wrong = ToolException::of_item(part.error_code, part.error_message.as_deref()).err();
                failed.extend(wrong.map(|exception| (at, exception)));
            }
        }
    }
    let failed = java_order(failed);
    let Some((_, first)) = failed.first() else { return Ok(()) };
    let partitions = runtime::java_list(failed.iter().map(|(at, _)| at));
    let message =
        format!("{} Failed altering group offsets for the following partitions: {partitions}", first.message);
    Err(ToolException { message, ..first.clone() })
}

async fn delete_offsets(cluster: &Cluster, opts: &ParsedOptions, out: &mut Out) -> Result<(), Failure> {
    let name = opts.value("group").unwrap_or_default();
    let topics: BTreeSet<&str> = opts.values("topic").into_iter().collect();
    let topic = |name: &&str| DeleteShareGroupOffsetsRequestTopic { topic_name: (*name).to_owned() };
    let request = DeleteShareGroupOffsetsRequest {
        group_id: name.to_owned(),
        topics: topics.iter().map(topic).collect(),
    };
    let response = cluster.coordinator(CoordinatorKind::Group, name, &request).await?;
    let mut rows: BTreeMap<&str, Result<(), String>> = BTreeMap::new();
    let whole = ToolException::of_item(response.error_code, response.error_message.as_deref());
    if let Err(exception) = &whole {
        let expected = matches!(
            ErrorCode::from_i16(response.error_code),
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
        let own = response.responses.iter().find(|result| result.topic_name == topic);
        let result = whole.clone().and_then(|()| {
            own.map_or(Ok(()), |own| ToolException::of_item(own.error_code, own.error_message.as_deref()))
        });
        rows.insert(topic, result.map_err(|exception| exception.message));
    }
    write!(out, "{}", layout::deleted_offsets(&rows))?;
    if rows.values().all(Result::is_ok) { Ok(()) } else { Err(Stop::quiet(1).into()) }
}
