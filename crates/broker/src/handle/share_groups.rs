//! ShareGroupHeartbeat (key 76) and ShareGroupDescribe (key 77): routed to the group's coordinator shard. New
//! partitions are initialized in the share coordinator in the background.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ottla_groups::share::{Begin, ShareRequest, ShareResponse};
use ottla_groups::{Client, GroupResponse};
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
use crate::handle::groups::{GONE, client, describe_each};
use crate::handle::operations;
use crate::metadata::topic_names;
use crate::reply::{Outcome, Refusal, Reply, ReplyTo};
use crate::request::Call;
use crate::services::Services;
use crate::share;

/// How long a heartbeat waits for `__share_group_state` to be created.
const PATIENCE: Duration = Duration::from_secs(3);
/// The client identity of the node's own requests to a shard.
const ITSELF: Client<'static> = Client { id: "", host: "", api_version: 0 };

/// The share coordinator's result for one partition.
type Told = ((Uuid, i32), Result<(), ErrorCode>);

/// Submits a request to the group's coordinator shard.
pub(super) fn ask_shard(services: &Services, group: &str, request: ShareRequest) -> GroupFuture {
    ask_as(services, services.group_partition(group), ITSELF, request)
}

fn ask_as(services: &Services, partition: i32, client: Client<'_>, request: ShareRequest) -> GroupFuture {
    services.groups.put(partition, |shard, now, token| {
        shard.at(now).share_group(now.running_ms, client, token, request);
    })
}

/// Like [`ask_shard`], and waits for the response.
pub(super) async fn asked(services: &Services, group: &str, request: ShareRequest) -> Option<ShareResponse> {
    match ask_shard(services, group, request).wait().await? {
        GroupResponse::Share(response) => Some(response),
        _ => None,
    }
}

pub(crate) fn heartbeat(call: &Call<'_>) -> Result<Outcome, Refusal> {
    let request: ShareGroupHeartbeatRequest = call.owned()?;
    if !share::is_served(&call.services().metadata.image()) {
        let error_code = ErrorCode::UnsupportedVersion.code();
        return call.reply(&ShareGroupHeartbeatResponse { error_code, ..Default::default() });
    }
    let (group, member) = (request.group_id.clone(), request.member_id.clone());
    let (host, partition) = (call.context.host(), call.services().group_partition(&group));
    let answer = ask_as(call.services(), partition, client(call, &host), ShareRequest::Heartbeat(request));
    call.hears(&group, &member);
    let (services, to) = (call.services().clone(), call.reply_to());
    match answer {
        GroupFuture::Ready(response) if !lacks_topic(&services, &response) => {
            answered(&services, to, group, response).map(Outcome::Reply)
        }
        answer => Ok(Outcome::Later(Box::pin(async move {
            let response = answer.wait().await.ok_or(GONE)?;
            if lacks_topic(&services, &response) {
                make_topic(&services).await;
            }
            answered(&services, to, group, response)
        }))),
    }
}

/// Returns whether partitions must be initialized but `__share_group_state` does not exist.
fn lacks_topic(services: &Services, response: &GroupResponse) -> bool {
    let tells = match response {
        GroupResponse::Share(ShareResponse::Heartbeat(_, begin)) => !begin.partitions.is_empty(),
        _ => false,
    };
    tells
        && services.persister.stores_state()
        && services.metadata.image().topics.by_name(topic_names::SHARE).is_none()
}

/// Creates `__share_group_state` if it is needed and missing. Failures are ignored, because clients retry.
pub(super) async fn make_topic(services: &Services) {
    if services.persister.stores_state()
        && services.metadata.image().topics.by_name(topic_names::SHARE).is_none()
    {
        let made = services.controller().auto_create(vec![topic_names::SHARE.to_owned()]);
        let _ = timeout(PATIENCE, made).await;
    }
}

fn answered(
    services: &Arc<Services>,
    to: ReplyTo,
    group: String,
    response: GroupResponse,
) -> Result<Reply, Refusal> {
    let GroupResponse::Share(ShareResponse::Heartbeat(body, begin)) = response else { return Err(GONE) };
    if !begin.partitions.is_empty() {
        let services = services.clone();
        tokio::spawn(async move { drop(initialize(&services, &group, begin).await) });
    }
    to.with(&body)
}

/// Initializes partitions in the share coordinator and reports the results to the group.
pub(super) async fn initialize(services: &Services, group: &str, begin: Begin) -> Vec<Told> {
    let Begin { state_epoch, partitions } = begin;
    let requests = partitions.into_iter().map(|(topic, partition, start_offset)| {
        ((topic, partition), state::Request::Initialize { state_epoch, start_offset })
    });
    let told = services.persister.ask_all(group, requests.collect()).await;
    let told: Vec<_> = told.into_iter().map(|(at, outcome)| (at, outcome.map(drop))).collect();
    let (known, failed): (Vec<_>, Vec<_>) = told.iter().partition(|(_, outcome)| outcome.is_ok());
    let places = |of: Vec<&Told>| of.into_iter().map(|(at, _)| *at).collect();
    let (known, failed) = (places(known), places(failed));
    asked(services, group, ShareRequest::Initialized { group: group.to_owned(), known, failed }).await;
    told
}

pub(crate) fn describe(call: &Call<'_>) -> Result<Outcome, Refusal> {
    let request: ShareGroupDescribeRequest = call.owned()?;
    if !share::is_served(&call.services().metadata.image()) {
        let refused = |group_id| DescribedGroup {
            group_id,
            error_code: ErrorCode::UnsupportedVersion.code(),
            ..Default::default()
        };
        let groups = request.group_ids.into_iter().map(refused).collect();
        return call.reply(&ShareGroupDescribeResponse { groups, ..Default::default() });
    }
    let operations = request.include_authorized_operations;
    describe_each(
        call,
        request.group_ids,
        |shard, now, token, groups| {
            shard.at(now).share_group(now.running_ms, ITSELF, token, ShareRequest::Describe(groups));
        },
        |said| {
            if let GroupResponse::Share(ShareResponse::Describe(groups)) = said { Some(groups) } else { None }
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
        (group.clone(), ask_shard(services, group, request))
    };
    groups.iter().map(begin).collect()
}

/// Deletes the groups' state in the share coordinator. Skips groups that have members or are not share
/// groups.
pub(super) async fn forget(services: &Services, groups: Vec<(String, GroupFuture)>) {
    for (group, answer) in groups {
        if let Some(GroupResponse::Share(ShareResponse::Gone(Ok(gone)))) = answer.wait().await {
            let requests = gone.into_iter().map(|at| (at, state::Request::Delete)).collect();
            services.persister.ask_all(&group, requests).await;
        }
    }
}
