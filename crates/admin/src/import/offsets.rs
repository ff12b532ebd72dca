//! Commits the groups' offsets as a client that is not a member, which the coordinator rejects while a group has members.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client::{CallError, Cluster, Connection, CoordinatorKind};
use ottla_import::importer::Failure;
use ottla_import::tracker::OFFSETS_TOPIC;
use ottla_import::{GroupOffset, GroupOffsets, Phase};
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use ottla_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use ottla_protocol::messages::{
    FindCoordinatorRequest, ListGroupsRequest, OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest,
};
use ottla_protocol::{ApiKey, ErrorCode};
use tokio::time::Instant;

use crate::GroupType;
use crate::links::{Attempt, Brokers, Link, TIMEOUT, error_code, join_all, rejected};

/// The last version that names the topics.
const VERSION: i16 = 9;
const COMMIT_TIMEOUT: Duration = Duration::from_secs(15);
/// The requests in flight on one connection.
const PIPELINED: usize = 64;
const KEYS_PER_REQUEST: usize = 1_000;
/// Unchanged offsets are committed again after this time: they expire, and a local consumer may have moved them.
const REPEAT_AFTER: Duration = Duration::from_secs(300);
const ACL: &str = "READ on the group and its topics";

type Topics = BTreeMap<String, BTreeMap<i32, GroupOffset>>;
type Group<'a> = (&'a String, &'a Topics);

/// Commits offsets, and remembers which it has committed.
pub(super) struct Committer {
    brokers: Brokers,
    /// The phase in which the topics must be; `None` for ordinary topics.
    phase: Option<Phase>,
    committed: GroupOffsets,
    cleared_at: Instant,
}

impl Committer {
    pub(super) fn new(cluster: &Cluster, phase: Option<Phase>) -> Committer {
        Committer {
            brokers: Brokers::new(cluster),
            phase,
            committed: GroupOffsets::new(),
            cleared_at: Instant::now(),
        }
    }

    /// Makes one attempt for every group whose offsets have changed. Returns the groups that have members.
    pub(super) async fn commit(&mut self, groups: &GroupOffsets) -> Attempt<Vec<String>> {
        if self.cleared_at.elapsed() >= REPEAT_AFTER {
            (self.committed, self.cleared_at) = (GroupOffsets::new(), Instant::now());
        }
        self.committed.retain(|group, topics| groups.get(group) == Some(topics));
        let changed: Vec<Group<'_>> =
            groups.iter().filter(|(group, _)| !self.committed.contains_key(*group)).collect();
        let (mut active, mut failures) = (Vec::new(), Vec::new());
        let by_broker = self.coordinators(&changed, &mut failures).await;
        let mut calls = Vec::new();
        for link in self.brokers.links() {
            if let Some(groups) = by_broker.get(&link.id()) {
                calls.push(commit_on(link, groups, self.phase));
            }
        }
        for ((group, topics), result) in join_all(calls).await.into_iter().flatten() {
            match result {
                Ok(true) => _ = self.committed.insert(group.clone(), topics.clone()),
                Ok(false) => active.push(group.clone()),
                Err(failure) => failures.push(failure),
            }
        }
        active.sort_unstable();
        let Some(worst) = failures.into_iter().max_by_key(|it| matches!(it, Failure::Fatal(_))) else {
            return Ok(active);
        };
        // The brokers may have changed. A failure shows in the next attempt.
        _ = self.brokers.metadata().await;
        Err(worst)
    }

    /// Reads the current offsets of the groups, for the same topics. Also returns the worst failure of those that it lacks.
    pub(super) async fn fetch(&mut self, groups: &GroupOffsets) -> (GroupOffsets, Option<Failure>) {
        let groups: Vec<Group<'_>> = groups.iter().collect();
        let mut failures = Vec::new();
        let by_broker = self.coordinators(&groups, &mut failures).await;
        let mut calls = Vec::new();
        for link in self.brokers.links() {
            calls.extend(by_broker.get(&link.id()).map(|groups| fetch_on(link, groups)));
        }
        let mut found = GroupOffsets::new();
        for result in join_all(calls).await.into_iter().flatten() {
            match result {
                Ok((group, topics)) => _ = found.insert(group, topics),
                Err(failure) => failures.push(failure),
            }
        }
        if !failures.is_empty() {
            _ = self.brokers.metadata().await;
        }
        (found, failures.into_iter().max_by_key(|it| matches!(it, Failure::Fatal(_))))
    }

    /// Returns the groups by coordinator. Every other group adds a failure.
    async fn coordinators<'a>(
        &mut self,
        groups: &[Group<'a>],
        failures: &mut Vec<Failure>,
    ) -> BTreeMap<i32, Vec<Group<'a>>> {
        let mut by_broker: BTreeMap<i32, Vec<Group<'a>>> = BTreeMap::new();
        for groups in groups.chunks(KEYS_PER_REQUEST) {
            let request = find_coordinators(groups.iter().map(|(group, _)| (*group).clone()).collect());
            let response = async { self.brokers.preferred()?.call(4..=6, &request, TIMEOUT).await };
            let mut found = BTreeMap::new();
            match response.await {
                Ok(response) => found.extend(
                    response.coordinators.into_iter().map(|it| (it.key, (it.error_code, it.node_id))),
                ),
                Err(failure) => {
                    failures.push(failure);
                    break;
                }
            }
            for group in groups {
                let code = match found.get(group.0) {
                    Some(&(0, broker)) if self.brokers.link(broker).is_ok() => {
                        by_broker.entry(broker).or_default().push(*group);
                        continue;
                    }
                    Some(&(code, _)) if code != 0 => error_code(code),
                    _ => ErrorCode::CoordinatorNotAvailable,
                };
                failures.push(rejected(
                    format!("find the coordinator of group {}", group.0),
                    code,
                    None,
                    ACL,
                ));
            }
        }
        by_broker
    }
}

async fn fetch_on(link: &mut Link, groups: &[Group<'_>]) -> Vec<Attempt<(String, Topics)>> {
    let wanted = |(id, topics): &Group<'_>| {
        let topics = topics.iter().map(|(name, partitions)| OffsetFetchRequestTopics {
            name: name.clone(),
            partition_indexes: partitions.keys().copied().collect(),
            ..Default::default()
        });
        OffsetFetchRequestGroup {
            group_id: (*id).clone(),
            member_id: None,
            member_epoch: -1,
            topics: Some(topics.collect()),
        }
    };
    let mut results = Vec::new();
    for groups in groups.chunks(PIPELINED) {
        let request =
            OffsetFetchRequest { groups: groups.iter().map(wanted).collect(), ..Default::default() };
        match link.call(VERSION..=VERSION, &request, TIMEOUT).await {
            Ok(response) => results.extend(response.groups.into_iter().map(fetched)),
            Err(failure) => {
                results.push(Err(failure));
                break;
            }
        }
    }
    results
}

fn fetched(group: OffsetFetchResponseGroup) -> Attempt<(String, Topics)> {
    let code = error_code(group.error_code);
    if !matches!(code, ErrorCode::None | ErrorCode::GroupIdNotFound) {
        return Err(rejected(format!("fetch the offsets of group {}", group.group_id), code, None, ACL));
    }
    let mut topics = Topics::new();
    for topic in group.topics {
        let committed = topic.partitions.iter().filter(|it| it.error_code == 0 && it.committed_offset >= 0);
        let offsets = committed
            .map(|it| (it.partition_index, GroupOffset::new(it.committed_offset, -1, String::new())));
        topics.insert(topic.name, offsets.collect());
    }
    Ok((group.group_id, topics))
}

async fn call(
    connection: &Connection,
    (group, topics): Group<'_>,
    phase: Option<Phase>,
) -> Result<OffsetCommitResponse, CallError> {
    let partition = |(index, it): (&i32, &GroupOffset)| OffsetCommitRequestPartition {
        partition_index: *index,
        committed_offset: it.offset,
        committed_leader_epoch: it.leader_epoch,
        committed_metadata: Some(it.metadata.clone()),
    };
    let topics = topics.iter().map(|(name, partitions)| OffsetCommitRequestTopic {
        name: name.clone(),
        partitions: partitions.iter().map(partition).collect(),
        ..Default::default()
    });
    let request = OffsetCommitRequest {
        group_id: group.clone(),
        generation_id_or_member_epoch: phase.map_or(-1, ottla_import::command::commit_generation),
        topics: topics.collect(),
        ..Default::default()
    };
    connection.call_within(VERSION, &request, COMMIT_TIMEOUT).await
}

/// Returns for each group whether its offsets are committed; false means that it has members. It stops at a failed request.
async fn commit_on<'a>(
    link: &mut Link,
    groups: &[Group<'a>],
    phase: Option<Phase>,
) -> Vec<(Group<'a>, Attempt<bool>)> {
    let mut results = Vec::new();
    for groups in groups.chunks(PIPELINED) {
        let connection = match link.connection().await {
            Ok(connection) => connection,
            Err(failure) => {
                results.push((groups[0], Err(failure)));
                break;
            }
        };
        let calls: Vec<_> = groups.iter().map(|group| call(&connection, *group, phase)).collect();
        for (group, response) in groups.iter().zip(join_all(calls).await) {
            match response {
                Ok(response) => {
                    link.throttle(response.throttle_time_ms);
                    results.push((*group, outcome(group.0, &response)));
                }
                Err(why) => {
                    results.push((*group, Err(link.fail(ApiKey::OffsetCommit, why))));
                    return results;
                }
            }
        }
    }
    results
}

fn outcome(group: &str, response: &OffsetCommitResponse) -> Attempt<bool> {
    let mut codes = response.topics.iter().flat_map(|topic| &topic.partitions).map(|it| it.error_code);
    let Some(code) = codes.find(|code| *code != 0).map(error_code) else { return Ok(true) };
    let failure = rejected(format!("commit the offsets of group {group}"), code, None, ACL);
    match code {
        // The last one is for a share group with the same ID.
        ErrorCode::UnknownMemberId
        | ErrorCode::IllegalGeneration
        | ErrorCode::RebalanceInProgress
        | ErrorCode::StaleMemberEpoch
        | ErrorCode::GroupIdNotFound => Ok(false),
        ErrorCode::PolicyViolation => Err(Failure::Retriable(format!(
            "failed to commit the offsets of group {group}: its coordinator has another import state for a topic"
        ))),
        ErrorCode::OffsetMetadataTooLarge => {
            Err(Failure::Fatal(format!("{failure}; raise offset.metadata.max.bytes at the destination")))
        }
        ErrorCode::InvalidCommitOffsetSize => Err(Failure::Fatal(format!(
            "{failure}; raise max.message.bytes of __consumer_offsets at the destination"
        ))),
        _ => Err(failure),
    }
}

/// The failure of a release that waits for groups.
pub(super) fn blocked_by(active: &[String]) -> Failure {
    let shown = active[..active.len().min(5)].join(", ");
    let more = if active.len() > 5 { format!(" and {} more", active.len() - 5) } else { String::new() };
    Failure::Retriable(format!(
        "failed to set the offsets of groups that have members at the destination: {shown}{more}; stop their consumers, or keep \
         their offsets as they are with --skip-active-groups"
    ))
}

async fn without_coordinator(brokers: &mut Brokers, groups: &GroupOffsets) -> Attempt<Vec<String>> {
    let mut offline = Vec::new();
    for keys in groups.keys().cloned().collect::<Vec<_>>().chunks(KEYS_PER_REQUEST) {
        let found =
            brokers.preferred()?.call(4..=6, &find_coordinators(keys.to_vec()), TIMEOUT).await?.coordinators;
        let is_offline = |code| error_code(code) == ErrorCode::CoordinatorNotAvailable;
        offline.extend(found.into_iter().filter(|it| is_offline(it.error_code)).map(|it| it.key));
    }
    Ok(offline)
}

fn find_coordinators(coordinator_keys: Vec<String>) -> FindCoordinatorRequest {
    FindCoordinatorRequest { key_type: CoordinatorKind::Group as i8, coordinator_keys, ..Default::default() }
}

/// Returns those of `groups` whose offsets cannot be committed now: they have members, or their coordinator is offline.
pub(super) async fn active(cluster: &Cluster, groups: &GroupOffsets) -> Attempt<Vec<String>> {
    let (mut brokers, mut active) = (Brokers::new(cluster), Vec::new());
    if groups.is_empty() {
        return Ok(active);
    }
    let topics = brokers.metadata().await?.topics;
    let mut partitions =
        topics.iter().filter(|it| it.name.as_deref() == Some(OFFSETS_TOPIC)).flat_map(|it| &it.partitions);
    if partitions.any(|it| it.leader_id < 0) {
        active.extend(without_coordinator(&mut brokers, groups).await?);
    }
    let request = ListGroupsRequest::default();
    let calls: Vec<_> = brokers.links().map(|link| link.call(5..=5, &request, TIMEOUT)).collect();
    for response in join_all(calls).await {
        let response = response?;
        if response.error_code != 0 {
            return Err(rejected(
                "list the groups",
                error_code(response.error_code),
                None,
                "DESCRIBE on the cluster",
            ));
        }
        for group in response.groups.into_iter().filter(|it| groups.contains_key(&it.group_id)) {
            let is_empty =
                ["Empty", "Dead"].iter().any(|state| state.eq_ignore_ascii_case(&group.group_state));
            if !is_empty || GroupType::of(&group.group_type) == GroupType::Share {
                active.push(group.group_id);
            }
        }
    }
    active.sort_unstable();
    active.dedup();
    Ok(active)
}
