//! Authorization of FindCoordinator and of the classic group membership and administration APIs.

use ottla_protocol::messages::delete_groups_response::DeletableGroupResult;
use ottla_protocol::messages::describe_groups_response::DescribedGroup;
use ottla_protocol::messages::find_coordinator_response::Coordinator;
use ottla_protocol::messages::{
    DeleteGroupsRequest, DeleteGroupsResponse, DescribeGroupsRequest, DescribeGroupsResponse,
    FindCoordinatorRequest, FindCoordinatorResponse, HeartbeatRequest, HeartbeatResponse, JoinGroupRequest,
    JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse, ListGroupsRequest, ListGroupsResponse,
    SyncGroupRequest, SyncGroupResponse,
};

use super::{
    CLUSTER_DENIED, Decision, GROUP_DENIED, OPERATIONS_OMITTED, RequestContext, TRANSACTIONAL_ID_DENIED,
    default_message, filter_response, rewrite_and_filter,
};
use crate::authorizer::{Access, Operation, Resource};

/// Coordinator key types.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
/// The first version of FindCoordinator that batches keys.
const BATCHED_FROM: i16 = 4;

pub(super) fn find_coordinator(
    request: &mut FindCoordinatorRequest,
    access: &Access,
    context: RequestContext<'_>,
) -> Decision<FindCoordinatorRequest> {
    let code = match request.key_type {
        GROUP => GROUP_DENIED,
        TRANSACTION => TRANSACTIONAL_ID_DENIED,
        _ => CLUSTER_DENIED,
    };
    let kind = request.key_type;
    let is_denied = |key: &str| !match kind {
        GROUP => access.authorize(Operation::Describe, Resource::Group(key)),
        TRANSACTION => access.authorize(Operation::Describe, Resource::TransactionalId(key)),
        _ => access.authorize(Operation::ClusterAction, Resource::Cluster),
    };
    if context.version < BATCHED_FROM {
        if !is_denied(&request.key) {
            return Decision::Allow;
        }
        return Decision::Deny(FindCoordinatorResponse {
            error_code: code,
            error_message: default_message(code).filter(|_| context.version >= 1),
            node_id: -1,
            port: -1,
            ..Default::default()
        });
    }
    let denied = request.coordinator_keys.extract_if(.., |key| is_denied(key)).map(|key| Coordinator {
        key,
        node_id: -1,
        port: -1,
        error_code: code,
        error_message: default_message(code),
        ..Default::default()
    });
    let denied: Vec<Coordinator> = denied.collect();
    if denied.is_empty() {
        return Decision::Allow;
    }
    if request.coordinator_keys.is_empty() {
        return Decision::Deny(FindCoordinatorResponse { coordinators: denied, ..Default::default() });
    }
    rewrite_and_filter(move |response: &mut FindCoordinatorResponse| response.coordinators.extend(denied))
}

fn can_read_group(access: &Access, group: &str) -> bool {
    access.authorize(Operation::Read, Resource::Group(group))
}

pub(super) fn join(
    request: &mut JoinGroupRequest,
    access: &Access,
    context: RequestContext<'_>,
) -> Decision<JoinGroupRequest> {
    if can_read_group(access, &request.group_id) {
        return Decision::Allow;
    }
    // `protocol_name` is not nullable before version 7.
    let protocol_name = if context.version >= 7 { None } else { Some(String::new()) };
    Decision::Deny(JoinGroupResponse { error_code: GROUP_DENIED, protocol_name, ..Default::default() })
}

pub(super) fn sync(
    request: &mut SyncGroupRequest,
    access: &Access,
    _: RequestContext<'_>,
) -> Decision<SyncGroupRequest> {
    if can_read_group(access, &request.group_id) {
        return Decision::Allow;
    }
    Decision::Deny(SyncGroupResponse { error_code: GROUP_DENIED, ..Default::default() })
}

pub(super) fn heartbeat(
    request: &mut HeartbeatRequest,
    access: &Access,
    _: RequestContext<'_>,
) -> Decision<HeartbeatRequest> {
    if can_read_group(access, &request.group_id) {
        return Decision::Allow;
    }
    Decision::Deny(HeartbeatResponse { error_code: GROUP_DENIED, ..Default::default() })
}

pub(super) fn leave(
    request: &mut LeaveGroupRequest,
    access: &Access,
    _: RequestContext<'_>,
) -> Decision<LeaveGroupRequest> {
    if can_read_group(access, &request.group_id) {
        return Decision::Allow;
    }
    Decision::Deny(LeaveGroupResponse { error_code: GROUP_DENIED, ..Default::default() })
}

/// The first version of DescribeGroups with an error message per group.
const MESSAGE_FROM: i16 = 6;

pub(super) fn describe(
    request: &mut DescribeGroupsRequest,
    access: &Access,
    context: RequestContext<'_>,
) -> Decision<DescribeGroupsRequest> {
    let is_denied = |group: &mut String| !access.authorize(Operation::Describe, Resource::Group(group));
    let denied = request.groups.extract_if(.., is_denied).map(|group_id| DescribedGroup {
        error_code: GROUP_DENIED,
        error_message: default_message(GROUP_DENIED).filter(|_| context.version >= MESSAGE_FROM),
        group_id,
        ..Default::default()
    });
    let denied: Vec<DescribedGroup> = denied.collect();
    let (access, none_denied) = (access.clone(), denied.is_empty());
    if !none_denied && request.groups.is_empty() {
        return Decision::Deny(DescribeGroupsResponse { groups: denied, ..Default::default() });
    }
    let filter = move |response: &mut DescribeGroupsResponse| {
        for group in
            response.groups.iter_mut().filter(|group| group.authorized_operations != OPERATIONS_OMITTED)
        {
            group.authorized_operations = access.operations(Resource::Group(&group.group_id));
        }
        response.groups.extend(denied);
    };
    if none_denied { filter_response(filter) } else { rewrite_and_filter(filter) }
}

pub(super) fn list(
    _: &mut ListGroupsRequest,
    access: &Access,
    _: RequestContext<'_>,
) -> Decision<ListGroupsRequest> {
    if access.authorize_silently(Operation::Describe, Resource::Cluster) {
        return Decision::Allow;
    }
    let access = access.clone();
    filter_response(move |response: &mut ListGroupsResponse| {
        response
            .groups
            .retain(|group| access.authorize_silently(Operation::Describe, Resource::Group(&group.group_id)));
    })
}

pub(super) fn delete(
    request: &mut DeleteGroupsRequest,
    access: &Access,
    _: RequestContext<'_>,
) -> Decision<DeleteGroupsRequest> {
    let is_denied = |group: &mut String| !access.authorize(Operation::Delete, Resource::Group(group));
    let denied = request.groups_names.extract_if(.., is_denied);
    let error_result =
        |group_id| DeletableGroupResult { group_id, error_code: GROUP_DENIED, ..Default::default() };
    let denied: Vec<DeletableGroupResult> = denied.map(error_result).collect();
    if denied.is_empty() {
        return Decision::Allow;
    }
    rewrite_and_filter(move |response: &mut DeleteGroupsResponse| response.results.extend(denied))
}
