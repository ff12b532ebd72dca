//! ConsumerGroupHeartbeat and ConsumerGroupDescribe (KIP-848): routed to the group's coordinator shard.

use ottla_base::uuid_text;
use ottla_groups::Response;
use ottla_groups::consumer::VisibleTopics;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::consumer_group_describe_response::DescribedGroup;
use ottla_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse,
};
use ottla_security::authorizer::{Operation, Resource};

use crate::handle::groups::{are_served, client, describe_each, respond};
use crate::handle::operations;
use crate::reply::{CloseReason, Outcome};
use crate::request::Call;

/// The feature that enables the consumer group protocol.
const GROUP_VERSION: &str = "group.version";
/// The first version in which members generate their own ids.
const OWN_IDS_FROM: i16 = 1;

fn is_served(call: &Call<'_>) -> bool {
    are_served(call, GROUP_VERSION, "consumer")
}

pub(crate) fn heartbeat(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let mut request: ConsumerGroupHeartbeatRequest = call.owned()?;
    if !is_served(call) {
        let error_code = ErrorCode::UnsupportedVersion.code();
        return call.reply(&ConsumerGroupHeartbeatResponse { error_code, ..Default::default() });
    }
    if call.version() < OWN_IDS_FROM && request.member_epoch == 0 && request.member_id.is_empty() {
        request.member_id = uuid_text::encode(&uuid_text::random());
    }
    let visible = match call.access() {
        Some(access) if !access.is_super() => VisibleTopics::only(move |topic| {
            access.authorize_silently(Operation::Describe, Resource::Topic(topic))
        }),
        _ => VisibleTopics::default(),
    };
    let visible = match call.opa() {
        Some(opa) => visible.with_attachment(opa.clone()),
        None => visible,
    };
    let host = call.context.host();
    let (services, client) = (call.services(), client(call, &host));
    let pending = services.groups.schedule_operation(
        services.group_partition(&request.group_id),
        |shard, now, token| {
            let shard = shard.at(now).on_connection(call.context.members.number);
            shard.consumer_group_heartbeat(now.running_ms, client, token, &request, visible);
        },
    );
    call.note_member_alive(&request.group_id, &request.member_id);
    respond(call, pending)
}

pub(crate) fn describe(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: ConsumerGroupDescribeRequest = call.owned()?;
    if !is_served(call) {
        let with_error = |group_id| DescribedGroup {
            group_id,
            error_code: ErrorCode::UnsupportedVersion.code(),
            ..Default::default()
        };
        let groups = request.group_ids.into_iter().map(with_error).collect();
        return call.reply(&ConsumerGroupDescribeResponse { groups, ..Default::default() });
    }
    let operations = request.include_authorized_operations;
    describe_each(
        call,
        request.group_ids,
        |shard, _, token, groups| shard.consumer_group_describe(token, groups),
        |response| {
            if let Response::ConsumerGroupDescribe(groups) = response { Some(groups) } else { None }
        },
        move |mut groups: Vec<DescribedGroup>| {
            for group in groups.iter_mut().filter(|group| operations && group.error_code == 0) {
                group.authorized_operations = operations::GROUP;
            }
            ConsumerGroupDescribeResponse { groups, ..Default::default() }
        },
    )
}
