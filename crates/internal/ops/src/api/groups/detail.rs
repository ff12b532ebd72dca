//! `GET /api/groups/{group}`: a group's members, and its lag in each partition.

use std::collections::{BTreeMap, BTreeSet};

use ottla_admin::{Admin, GroupType};
use ottla_base::sort::CollectBTree;
use ottla_client::TopicPartition;
use ottla_client::in_flight::{InFlight, Records};
use serde::Serialize;

use super::GroupPath;
use super::ages::RecordAges;
use super::described::{StreamsTasks, described};
use super::list::unknown_lag;
use super::problems::{GroupProblem, problems};
use super::progress::{self, LOG_END, LOG_START, log_offsets};
use crate::api::{ApiError, Call};

/// A group's members, and every partition that is assigned or has a committed offset. A group without members also lists the
/// other partitions of its topics.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct GroupPage {
    name: String,
    /// classic, consumer, share or streams.
    r#type: String,
    state: String,
    protocol: String,
    assignor: String,
    /// The group epoch. Null for a classic group.
    epoch: Option<i32>,
    /// The target assignment epoch. Null for a classic group.
    assignment_epoch: Option<i32>,
    /// The total lag over all partitions whose lag is known, or null if there is no such partition.
    lag: Option<i64>,
    /// The estimated age of the oldest unconsumed record, or null if it is not known yet.
    lag_seconds: Option<i64>,
    /// Share groups only: the records that were released or timed out and wait for another delivery.
    waiting: Option<i64>,
    members: Vec<GroupMember>,
    partitions: Vec<GroupPartition>,
    /// The group's problems, worst first.
    problems: Vec<GroupProblem>,
    /// The reasons why lag or in-flight records are missing.
    notices: Vec<String>,
}

/// The unacknowledged records of a share group.
#[derive(Debug, Clone, Copy, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct InFlightRecords {
    /// Share groups only: the records that were delivered and are not acknowledged yet.
    in_flight: i64,
    /// How long the oldest of them has been held.
    held_ms: i64,
    /// Their highest delivery count.
    deliveries: i16,
}

impl From<Records> for InFlightRecords {
    fn from(records: Records) -> InFlightRecords {
        let Records { count, oldest_ms, most_deliveries } = records;
        InFlightRecords { in_flight: count, held_ms: oldest_ms, deliveries: most_deliveries }
    }
}

#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct GroupMember {
    id: String,
    /// The `group.instance.id` of a static member.
    instance: Option<String>,
    client: String,
    host: String,
    epoch: Option<i32>,
    /// The assigned partitions, as in `orders-0`.
    partitions: Vec<String>,
    /// The lag in the assigned partitions. Null in a share group, whose members share partitions.
    lag: Option<i64>,
    /// Streams groups only.
    tasks: Option<StreamsTasks>,
    #[serde(flatten)]
    held: Option<InFlightRecords>,
}

#[derive(Debug, Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct GroupPartition {
    pub(super) topic: String,
    pub(super) partition: i32,
    /// The committed offset, or a share group's start offset.
    pub(super) committed: Option<i64>,
    /// The log start offset.
    pub(super) first_offset: Option<i64>,
    /// The log end offset (the high watermark).
    pub(super) next_offset: Option<i64>,
    pub(super) lag: Option<i64>,
    /// The estimated age of the oldest unconsumed record.
    pub(super) lag_seconds: Option<i64>,
    /// Whether a member owns the partition, but the committed offset stays at a record that is over a minute old.
    pub(super) is_stuck: bool,
    /// The ID of the member that owns the partition. In a share group, one of the members that share it.
    pub(super) member: Option<String>,
    /// The number of members that are assigned the partition. It exceeds 1 only in a share group.
    pub(super) owners: usize,
    #[serde(flatten)]
    pub(super) held: Option<InFlightRecords>,
}

pub(super) async fn one(call: Call, path: GroupPath) -> Result<GroupPage, ApiError> {
    let cluster = call.brokers().await?;
    let group = described(&cluster, &path.group).await?;
    let mut progress = progress::of_group(&cluster, &group).await?;
    let known = Admin::new(&cluster).topic_index_for(&group, &progress).await?;
    let owners = owners(&group.members);
    let uncommitted = progress.without_offset(Some(&group), &known);
    let all: BTreeSet<TopicPartition> = progress
        .offsets
        .keys()
        .chain(&progress.unread)
        .chain(&uncommitted)
        .chain(owners.keys().copied())
        .cloned()
        .collect_btree();
    // The end offsets are read after the group's offsets, so that the group does not appear to be ahead.
    let (starts, ends, ages) = tokio::join!(
        log_offsets(&cluster, &known, &all, LOG_START),
        log_offsets(&cluster, &known, &all, LOG_END),
        RecordAges::of(&call),
    );
    progress.add_uncommitted(uncommitted, &starts);
    let stalls = ages.stalls(&group.id).into_iter().filter(|stall| {
        // The sample may be older than the group's last commit.
        progress.offsets.get(stall.at).is_some_and(|committed| *committed <= stall.offset)
    });
    let stuck =
        super::confirm_stuck(&call, stalls.map(|stall| (stall.at, stall)).collect(), usize::MAX).await;
    let stuck: BTreeSet<&TopicPartition> = stuck.into_iter().map(|(at, _)| at).collect_btree();
    let in_flight = match group.group_type == GroupType::Share {
        true => {
            let reachable: Vec<TopicPartition> = ends.keys().cloned().collect();
            Some(InFlight::fetch(&cluster, &group.id, &reachable).await?)
        }
        false => None,
    };
    let lag = |at: &TopicPartition| progress.lag(at, ends.get(at));
    let partitions = all.iter().map(|at| GroupPartition {
        topic: at.topic.to_string(),
        partition: at.partition,
        committed: progress.offsets.get(at).copied(),
        first_offset: starts.get(at).copied(),
        next_offset: ends.get(at).copied(),
        lag: lag(at),
        lag_seconds: ages.of_partition(at, &progress, &ends),
        is_stuck: stuck.contains(at),
        member: owners.get(at).map(|(member, _)| member.id.clone()),
        owners: owners.get(at).map_or(0, |(_, count)| *count),
        held: in_flight.as_ref().and_then(|found| found.of_partition(at)).map(InFlightRecords::from),
    });
    let partitions: Vec<GroupPartition> = partitions.collect();
    let members = group.members.iter().enumerate().map(|(index, member)| GroupMember {
        id: member.id.clone(),
        instance: member.instance.clone(),
        client: member.client.clone(),
        host: member.host.clone(),
        epoch: member.epoch,
        partitions: member.assignment.iter().map(ToString::to_string).collect(),
        lag: member
            .assignment
            .iter()
            .filter_map(lag)
            .reduce(i64::saturating_add)
            .filter(|_| in_flight.is_none()),
        tasks: StreamsTasks::of(&group, index),
        held: in_flight.as_ref().and_then(|found| found.of_member(&member.id)).map(InFlightRecords::from),
    });
    let silent = in_flight.iter().flat_map(|found| found.silent.iter().cloned());
    Ok(GroupPage {
        name: group.id.clone(),
        r#type: group.group_type.name().to_owned(),
        state: group.state.clone(),
        protocol: group.protocol.clone(),
        assignor: group.assignor.clone(),
        epoch: group.epoch,
        assignment_epoch: group.target_epoch,
        lag: all.iter().filter_map(lag).reduce(i64::saturating_add),
        lag_seconds: ages.of_group(&progress, &ends),
        waiting: in_flight.as_ref().and_then(|found| found.all().map(|_| found.waiting().count)),
        members: members.collect(),
        problems: problems(&group, &partitions),
        partitions,
        notices: unknown_lag(&all, &ends).into_iter().chain(silent).collect(),
    })
}

/// Returns the last member that is assigned each partition, and the number of such members.
fn owners(
    members: &[ottla_admin::GroupMember],
) -> BTreeMap<&TopicPartition, (&ottla_admin::GroupMember, usize)> {
    let mut owners = BTreeMap::new();
    for member in members {
        for at in &member.assignment {
            let owner = owners.entry(at).or_insert((member, 0));
            *owner = (member, owner.1 + 1);
        }
    }
    owners
}
