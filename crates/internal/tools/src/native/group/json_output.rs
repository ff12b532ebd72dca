//! JSON output of `ottla group`.

use ottla_client::TopicPartition;
use ottla_client::in_flight::Records;
use ottla_protocol::messages::list_groups_response::ListedGroup;
use serde::Serialize;

use super::show::{GroupDescription, Members};
use crate::json_output::json;

#[derive(Serialize)]
struct ListedJson<'a> {
    group: &'a str,
    r#type: &'a str,
    protocol: &'a str,
    state: &'a str,
}

#[derive(Serialize)]
struct GroupJson<'a> {
    group: &'a str,
    state: &'a str,
    assignor: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    epoch: Option<i32>,
    coordinator: i32,
    members: usize,
    lag: i64,
    #[serde(flatten)]
    share: Option<ShareJson<'a>>,
    partitions: Vec<OffsetsJson<'a>>,
}

/// Fields that only share groups have.
#[derive(Serialize)]
struct ShareJson<'a> {
    in_flight: Option<i64>,
    /// Records that await redelivery.
    waiting: i64,
    /// One line for each partition leader that did not report its in-flight records.
    notices: &'a [String],
}

#[derive(Serialize)]
struct OffsetsJson<'a> {
    topic: &'a str,
    partition: i32,
    committed: Option<i64>,
    end: Option<i64>,
    lag: Option<i64>,
    member: Option<&'a str>,
    host: Option<&'a str>,
    client: Option<&'a str>,
    #[serde(flatten)]
    held: Option<AcquiredJson>,
}

/// The records that a share group member has acquired. All fields are null if the leader did not report them.
#[derive(Serialize)]
struct AcquiredJson {
    in_flight: Option<i64>,
    held_ms: Option<i64>,
    deliveries: Option<i16>,
}

impl AcquiredJson {
    fn of(records: Option<Records>) -> AcquiredJson {
        AcquiredJson {
            in_flight: records.map(|records| records.count),
            held_ms: records.map(|records| records.oldest_ms),
            deliveries: records.map(|records| records.most_deliveries),
        }
    }
}

#[derive(Serialize)]
struct MembersJson<'a> {
    group: &'a str,
    state: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    notices: Option<&'a [String]>,
    members: Vec<MemberJson<'a>>,
}

#[derive(Serialize)]
struct MemberJson<'a> {
    member: &'a str,
    instance: Option<&'a str>,
    client: &'a str,
    host: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    epoch: Option<i32>,
    #[serde(flatten)]
    held: Option<AcquiredJson>,
    partitions: Vec<PartitionJson<'a>>,
}

#[derive(Serialize)]
struct PartitionJson<'a> {
    topic: &'a str,
    partition: i32,
}

#[derive(Serialize)]
struct ResetJson<'a> {
    group: &'a str,
    done: bool,
    partitions: Vec<MoveJson<'a>>,
}

#[derive(Serialize)]
struct MoveJson<'a> {
    topic: &'a str,
    partition: i32,
    from: Option<i64>,
    to: i64,
}

pub(super) fn list(groups: &[ListedGroup]) -> String {
    let rows = groups.iter().map(|group| ListedJson {
        group: &group.group_id,
        r#type: &group.group_type,
        protocol: &group.protocol_type,
        state: &group.group_state,
    });
    json(&rows.collect::<Vec<_>>())
}

fn known(text: &str) -> Option<&str> {
    (text != "-").then_some(text)
}

pub(super) fn describe(all: &[GroupDescription]) -> String {
    let groups = all.iter().map(|described| {
        let GroupDescription { group, rows, in_flight, .. } = described;
        let partitions = rows.iter().map(|row| OffsetsJson {
            topic: &row.topic,
            partition: row.partition,
            committed: row.offset,
            end: row.end,
            lag: described.lag(row),
            member: known(&row.member),
            host: known(&row.host),
            client: known(&row.client),
            held: in_flight.as_ref().map(|all| {
                let at = TopicPartition::new(row.topic.as_str(), row.partition);
                AcquiredJson::of(all.of_both(&at, &row.member))
            }),
        });
        GroupJson {
            group: &group.id,
            state: &group.state,
            assignor: &group.assignor,
            epoch: group.epoch,
            coordinator: group.coordinator.id,
            members: group.members.len(),
            lag: described.total_lag().0,
            share: in_flight.as_ref().map(|all| ShareJson {
                in_flight: all.all().map(|records| records.count),
                waiting: all.waiting().count,
                notices: &all.silent,
            }),
            partitions: partitions.collect(),
        }
    });
    json(&groups.collect::<Vec<_>>())
}

pub(super) fn members(groups: &[Members]) -> String {
    let groups = groups.iter().map(|Members { group, in_flight }| {
        let members = group.members.iter().map(|member| {
            let partitions = member.assignment.iter();
            let partitions = partitions.map(|at| PartitionJson { topic: &at.topic, partition: at.partition });
            MemberJson {
                member: &member.id,
                instance: member.instance.as_deref(),
                client: &member.client,
                host: &member.host,
                epoch: member.epoch,
                held: in_flight.as_ref().map(|all| AcquiredJson::of(all.of_member(&member.id))),
                partitions: partitions.collect(),
            }
        });
        MembersJson {
            group: &group.id,
            state: &group.state,
            notices: in_flight.as_ref().map(|all| all.silent.as_slice()),
            members: members.collect(),
        }
    });
    json(&groups.collect::<Vec<_>>())
}

/// Offsets before and after a reset.
pub(super) fn resets(group: &str, moves: &[(TopicPartition, Option<i64>, i64)], done: bool) -> String {
    let partitions = moves.iter().map(|(at, from, to)| MoveJson {
        topic: &at.topic,
        partition: at.partition,
        from: *from,
        to: *to,
    });
    json(&ResetJson { group, done, partitions: partitions.collect() })
}
