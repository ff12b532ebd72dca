//! ShareGroupHeartbeat (key 76) and ShareGroupDescribe (key 77): routed to the group's coordinator shard. New
//! partitions are initialized in the share coordinator in the background.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ottla_groups::share::{PartitionsToInitialize, ShareRequest, ShareResponse};
use ottla_groups::{Client, Response};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::share_group_describe_response::DescribedGroup;
use ottla_protocol::messages::{
    ShareGroupDescribeRequest, ShareGroupDescribeResponse, ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse,
};
use ottla_share as state;
use tokio::time::timeout;
use uuid::Uuid;

use crate::coordinator::GroupFuture;
use crate::handle::groups::{COORDINATOR_STOPPED, client, describe_each};
use crate::handle::operations;
use crate::metadata::topic_names;
use crate::reply::{CloseReason, Outcome, Reply, ReplyTo};
use crate::request::Call;
use crate::services::Services;
use crate::share;

/// How long a heartbeat waits for `__share_group_state` to be created.
const CREATE_TOPIC_TIMEOUT: Duration = Duration::from_secs(3);
/// The client identity of the node's own requests to a shard.
const INTERNAL_CLIENT: Client<'static> = Client { id: "", host: "", api_version: 0 };

/// The share coordinator's result for one partition.
type InitResult = ((Uuid, i32), Result<(), ErrorCode>);

/// Submits a request to the group's coordinator shard.
pub(super) fn submit_to_shard(services: &Services, group: &str, request: ShareRequest) -> GroupFuture {
    submit_as(services, services.group_partition(group), INTERNAL_CLIENT, request)
}

fn submit_as(services: &Services, partition: i32, client: Client<'_>, request: ShareRequest) -> GroupFuture {
    services.groups.schedule_operation(partition, |shard, now, token| {
        shard.at(now).share_group(now.running_ms, client, token, request);
    })
}

/// Like [`submit_to_shard`], and waits for the response.
pub(super) async fn call_shard(
    services: &Services,
    group: &str,
    request: ShareRequest,
) -> Option<ShareResponse> {
    match submit_to_shard(services, group, request).wait().await? {
        Response::Share(response) => Some(response),
        _ => None,
    }
}

pub(crate) fn heartbeat(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: ShareGroupHeartbeatRequest = call.owned()?;
    call.check_stored_id(&request.group_id)?;
    if !share::is_served(&call.services().metadata.image()) {
        let error_code = ErrorCode::UnsupportedVersion.code();
        return call.reply(&ShareGroupHeartbeatResponse { error_code, ..Default::default() });
    }
    let (group, member) = (request.group_id.clone(), request.member_id.clone());
    let (host, partition) = (call.context.host(), call.services().group_partition(&group));
    let pending =
        submit_as(call.services(), partition, client(call, &host), ShareRequest::Heartbeat(request));
    call.note_member_alive(&group, &member);
    let (services, to) = (call.services().clone(), call.reply_to());
    match pending {
        GroupFuture::Ready(response) if !lacks_topic(&services, &response) => {
            heartbeat_response(&services, to, group, response).map(Outcome::Reply)
        }
        pending => Ok(Outcome::Delayed(Box::pin(async move {
            let response = pending.wait().await.ok_or(COORDINATOR_STOPPED)?;
            if lacks_topic(&services, &response) {
                create_state_topic(&services).await;
            }
            heartbeat_response(&services, to, group, response)
        }))),
    }
}

/// Returns whether partitions must be initialized but `__share_group_state` does not exist.
fn lacks_topic(services: &Services, response: &Response) -> bool {
    let initializes = match response {
        Response::Share(ShareResponse::Heartbeat(_, begin)) => !begin.partitions.is_empty(),
        _ => false,
    };
    initializes
        && services.persister.stores_state()
        && services.metadata.image().topics.by_name(topic_names::SHARE).is_none()
}

/// Creates `__share_group_state` if it is needed and missing. Failures are ignored, because clients retry.
pub(super) async fn create_state_topic(services: &Services) {
    if services.persister.stores_state()
        && services.metadata.image().topics.by_name(topic_names::SHARE).is_none()
    {
        let made = services.controller().auto_create(vec![topic_names::SHARE.to_owned()]);
        let _ = timeout(CREATE_TOPIC_TIMEOUT, made).await;
    }
}

fn heartbeat_response(
    services: &Arc<Services>,
    to: ReplyTo,
    group: String,
    response: Response,
) -> Result<Reply, CloseReason> {
    let Response::Share(ShareResponse::Heartbeat(body, begin)) = response else {
        return Err(COORDINATOR_STOPPED);
    };
    if !begin.partitions.is_empty() {
        let services = services.clone();
        crate::event_loop::spawn(async move { drop(initialize(&services, &group, begin).await) });
    }
    to.with(&body)
}

/// Initializes partitions in the share coordinator and reports the results to the group.
pub(super) async fn initialize(
    services: &Services,
    group: &str,
    begin: PartitionsToInitialize,
) -> Vec<InitResult> {
    let PartitionsToInitialize { state_epoch, partitions } = begin;
    let requests = partitions.into_iter().map(|(topic, partition, start_offset)| {
        ((topic, partition), state::Request::Initialize { state_epoch, start_offset })
    });
    let results = services.persister.send_all(group, requests.collect()).await;
    let results: Vec<_> = results.into_iter().map(|(at, outcome)| (at, outcome.map(drop))).collect();
    let (known, failed): (Vec<_>, Vec<_>) = results.iter().partition(|(_, outcome)| outcome.is_ok());
    let places = |of: Vec<&InitResult>| of.into_iter().map(|(at, _)| *at).collect();
    let (known, failed) = (places(known), places(failed));
    call_shard(services, group, ShareRequest::Initialized { group: group.to_owned(), known, failed }).await;
    results
}

pub(crate) fn describe(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: ShareGroupDescribeRequest = call.owned()?;
    if !share::is_served(&call.services().metadata.image()) {
        let with_error = |group_id| DescribedGroup {
            group_id,
            error_code: ErrorCode::UnsupportedVersion.code(),
            ..Default::default()
        };
        let groups = request.group_ids.into_iter().map(with_error).collect();
        return call.reply(&ShareGroupDescribeResponse { groups, ..Default::default() });
    }
    let operations = request.include_authorized_operations;
    describe_each(
        call,
        request.group_ids,
        |shard, now, token, groups| {
            shard.at(now).share_group(now.running_ms, INTERNAL_CLIENT, token, ShareRequest::Describe(groups));
        },
        |response| {
            if let Response::Share(ShareResponse::Describe(groups)) = response { Some(groups) } else { None }
        },
        move |mut groups: Vec<DescribedGroup>| {
            for group in groups.iter_mut().filter(|group| operations && group.error_code == 0) {
                group.authorized_operations = operations::GROUP;
            }
            ShareGroupDescribeResponse { groups, ..Default::default() }
        },
    )
}

/// Starts deleting share groups. Each shard's response lists the share partitions whose state must be
/// deleted.
pub(super) fn begin_deletes(services: &Services, groups: &BTreeSet<String>) -> Vec<(String, GroupFuture)> {
    let begin = |group: &String| {
        let request = ShareRequest::BeginDelete { group: group.clone(), topics: None };
        (group.clone(), submit_to_shard(services, group, request))
    };
    groups.iter().map(begin).collect()
}

/// Deletes the groups' state in the share coordinator. Skips groups that have members or are not share
/// groups.
pub(super) async fn forget(services: &Services, groups: Vec<(String, GroupFuture)>) {
    for (group, pending) in groups {
        if let Some(Response::Share(ShareResponse::Gone(Ok(gone)))) = pending.wait().await {
            let requests = gone.into_iter().map(|at| (at, state::Request::Delete)).collect();
            services.persister.send_all(&group, requests).await;
        }
    }
}
