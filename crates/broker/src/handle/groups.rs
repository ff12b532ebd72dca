//! JoinGroup, SyncGroup, Heartbeat, LeaveGroup, DescribeGroups, ListGroups and DeleteGroups: routed to the
//! group's coordinator shard.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use ottla_base::sort::CollectBTree;
use ottla_groups::{Client, Moment, Request, Response, Shard, Token};
use ottla_protocol::messages::describe_groups_response::DescribedGroup;
use ottla_protocol::messages::{
    DeleteGroupsRequest, DeleteGroupsResponse, DescribeGroupsRequest, DescribeGroupsResponse,
    HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, ListGroupsRequest, ListGroupsResponse,
    SyncGroupRequest,
};
use ottla_protocol::wire::Message;
use uuid::Uuid;

use crate::coordinator::GroupFuture;
use crate::handle::{operations, share_groups};
use crate::reply::{CloseReason, Outcome, Reply, ReplyTo};
use crate::request::Call;

pub(super) const COORDINATOR_STOPPED: CloseReason =
    CloseReason::Other("the group coordinator stopped before it responded");

const ASSEMBLED_ELSEWHERE: &str = "these responses are assembled by their own handlers";

/// Submits `request` to the coordinator shard of `group_id`.
pub(super) fn submit(call: &Call<'_>, group_id: &str, request: Request) -> GroupFuture {
    submit_to_partition(call, call.services().group_partition(group_id), request)
}

/// Like [`submit`], and records that the member is alive on this connection.
fn submit_for_member(call: &Call<'_>, group_id: &str, member_id: &str, request: Request) -> GroupFuture {
    let pending = submit(call, group_id, request);
    call.note_member_alive(group_id, member_id);
    pending
}

pub(super) fn submit_to_partition(call: &Call<'_>, partition: i32, request: Request) -> GroupFuture {
    let host = call.context.host();
    call.services().groups.submit_request(partition, client(call, &host), request)
}

pub(super) fn client<'a>(call: &Call<'a>, host: &'a str) -> Client<'a> {
    Client { id: call.head.client_id.unwrap_or_default(), host, api_version: call.version() }
}

/// Responds with the shard's response, immediately or when it is ready.
pub(super) fn respond(call: &Call<'_>, pending: GroupFuture) -> Result<Outcome, CloseReason> {
    let to = call.reply_to();
    match pending {
        GroupFuture::Ready(response) => encode(to, response).map(Outcome::Reply),
        later => Ok(Outcome::Delayed(Box::pin(async move {
            encode(to, later.wait().await.ok_or(COORDINATOR_STOPPED)?)
        }))),
    }
}

fn encode(to: ReplyTo, response: Response) -> Result<Reply, CloseReason> {
    match response {
        Response::JoinGroup(body) => to.with(&body),
        Response::SyncGroup(body) => to.with(&body),
        Response::Heartbeat(body) => to.with(&body),
        Response::LeaveGroup(body) => to.with(&body),
        Response::OffsetCommit(body) => to.with(&body),
        Response::OffsetDelete(body) => to.with(&body),
        Response::ListGroups(body) => to.with(&body),
        Response::ConsumerGroupHeartbeat(body) => to.with(&body),
        Response::ConsumerGroupDescribe(_)
        | Response::Share(_)
        | Response::StreamsGroupHeartbeat(..)
        | Response::StreamsGroupDescribe(_)
        | Response::OffsetFetch(_)
        | Response::TxnOffsetCommit(_)
        | Response::EndTransaction(_)
        | Response::DescribeGroups(_)
        | Response::DeleteGroups(_) => unreachable!("{ASSEMBLED_ELSEWHERE}"),
    }
}

pub(crate) fn join(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: JoinGroupRequest = call.owned()?;
    call.check_short_list(request.protocols.len(), "protocols")?;
    let (group, member) = (request.group_id.clone(), request.member_id.clone());
    respond(
        call,
        submit_for_member(call, &group, &member, Request::JoinGroup { request, fresh: Uuid::new_v4() }),
    )
}

pub(crate) fn sync(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: SyncGroupRequest = call.owned()?;
    let (group, member) = (request.group_id.clone(), request.member_id.clone());
    respond(call, submit_for_member(call, &group, &member, Request::SyncGroup(request)))
}

pub(crate) fn heartbeat(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: HeartbeatRequest = call.owned()?;
    let (group, member) = (request.group_id.clone(), request.member_id.clone());
    respond(call, submit_for_member(call, &group, &member, Request::Heartbeat(request)))
}

pub(crate) fn leave(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: LeaveGroupRequest = call.owned()?;
    call.check_results(request.members.len())?;
    let group_id = request.group_id.clone();
    respond(call, submit(call, &group_id, Request::LeaveGroup(request)))
}

/// Returns each ID once, in order. Every repeat would copy its stored state into the response.
pub(super) fn distinct(ids: impl IntoIterator<Item = String>) -> impl Iterator<Item = String> {
    let mut seen: HashSet<String> = HashSet::new();
    ids.into_iter().filter(move |id| seen.insert(id.clone()))
}

/// Groups the distinct group ids by their `__consumer_offsets` partition.
pub(super) fn by_partition(
    call: &Call<'_>,
    groups: impl IntoIterator<Item = String>,
) -> BTreeMap<i32, Vec<String>> {
    let mut shards: BTreeMap<i32, Vec<String>> = BTreeMap::new();
    for group in distinct(groups) {
        shards.entry(call.services().group_partition(&group)).or_default().push(group);
    }
    shards
}

/// Returns whether a group protocol is enabled both by its cluster feature and on this node. Its APIs are
/// advertised either way.
pub(super) fn are_served(call: &Call<'_>, feature: &str, protocol: &str) -> bool {
    let services = call.services();
    services.metadata.image().features.level(feature) >= 1
        && services.config.file().groups.protocols.iter().any(|served| served == protocol)
}

/// Describes the groups on their shards and merges the results into one response.
pub(super) fn describe_each<G: Send + 'static, M: Message>(
    call: &Call<'_>,
    group_ids: Vec<String>,
    submit: impl Fn(&mut Shard, Moment, Token, Vec<String>),
    extract: fn(Response) -> Option<Vec<G>>,
    body: impl FnOnce(Vec<G>) -> M + Send + 'static,
) -> Result<Outcome, CloseReason> {
    call.check_response_size(group_ids.len(), size_of::<G>())?;
    let shards = by_partition(call, group_ids).into_iter();
    let futures: Vec<GroupFuture> = shards
        .map(|(partition, groups)| {
            call.services()
                .groups
                .schedule_operation(partition, |shard, now, token| submit(shard, now, token, groups))
        })
        .collect();
    let to = call.reply_to();
    Ok(Outcome::Delayed(Box::pin(async move {
        let mut groups = Vec::new();
        for pending in futures {
            groups.extend(
                extract(pending.wait().await.ok_or(COORDINATOR_STOPPED)?).ok_or(COORDINATOR_STOPPED)?,
            );
        }
        to.with(&body(groups))
    })))
}

pub(crate) fn describe(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: DescribeGroupsRequest = call.owned()?;
    call.check_response_size(request.groups.len(), size_of::<DescribedGroup>())?;
    let operations = call.version() >= 3 && request.include_authorized_operations;
    let futures: Vec<GroupFuture> = by_partition(call, request.groups)
        .into_iter()
        .map(|(partition, groups)| submit_to_partition(call, partition, Request::DescribeGroups(groups)))
        .collect();
    let to = call.reply_to();
    Ok(Outcome::Delayed(Box::pin(async move {
        let mut groups = Vec::new();
        for pending in futures {
            if let Response::DescribeGroups(described) = pending.wait().await.ok_or(COORDINATOR_STOPPED)? {
                groups.extend(described);
            }
        }
        for group in &mut groups {
            let is_included = operations && group.error_code == 0;
            group.authorized_operations = if is_included { operations::GROUP } else { i32::MIN };
        }
        to.with(&DescribeGroupsResponse { groups, ..Default::default() })
    })))
}

pub(crate) fn list(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: ListGroupsRequest = call.owned()?;
    call.check_short_list(request.states_filter.len() + request.types_filter.len(), "filters")?;
    let futures: Vec<GroupFuture> = call
        .services()
        .groups
        .led()
        .into_iter()
        .map(|partition| submit_to_partition(call, partition, Request::ListGroups(request.clone())))
        .collect();
    let to = call.reply_to();
    Ok(Outcome::Delayed(Box::pin(async move {
        let mut all = ListGroupsResponse::default();
        for pending in futures {
            if let Response::ListGroups(listed) = pending.wait().await.ok_or(COORDINATOR_STOPPED)? {
                if listed.error_code != 0 && all.error_code == 0 {
                    all.error_code = listed.error_code;
                }
                all.groups.extend(listed.groups);
            }
        }
        to.with(&all)
    })))
}

pub(crate) fn delete(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: DeleteGroupsRequest = call.owned()?;
    call.check_results(request.groups_names.len())?;
    // As in Kafka, a group that is named twice is deleted once.
    let names: BTreeSet<String> = request.groups_names.into_iter().collect_btree();
    let (services, to) = (call.services().clone(), call.reply_to());
    let shared = share_groups::begin_deletes(&services, &names);
    let groups = by_partition(call, names);
    Ok(Outcome::Delayed(Box::pin(async move {
        // Delete the share groups' state in the share coordinator first.
        share_groups::forget(&services, shared).await;
        let client = Client { id: "", host: "", api_version: to.version };
        let futures: Vec<GroupFuture> = groups
            .into_iter()
            .map(|(partition, groups)| {
                services.groups.submit_request(partition, client, Request::DeleteGroups(groups))
            })
            .collect();
        let mut results = Vec::new();
        for pending in futures {
            if let Response::DeleteGroups(deleted) = pending.wait().await.ok_or(COORDINATOR_STOPPED)? {
                results.extend(deleted);
            }
        }
        to.with(&DeleteGroupsResponse { results, ..Default::default() })
    })))
}
