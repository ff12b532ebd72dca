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

use super::{Asked, CLUSTER_DENIED, GROUP_DENIED, ID_DENIED, Left, NOT_ASKED, part, sentence, watched};
use crate::authorizer::{Access, Operation, Resource};

/// Coordinator key types.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
/// The first version of FindCoordinator that batches keys.
const SEVERAL_FROM: i16 = 4;

pub(super) fn find_coordinator(
    request: &mut FindCoordinatorRequest,
    access: &Access,
    asked: Asked<'_>,
) -> Left<FindCoordinatorRequest> {
    let code = match request.key_type {
        GROUP => GROUP_DENIED,
        TRANSACTION => ID_DENIED,
        _ => CLUSTER_DENIED,
    };
    let kind = request.key_type;
    let is_denied = |key: &str| !match kind {
        GROUP => access.may(Operation::Describe, Resource::Group(key)),
        TRANSACTION => access.may(Operation::Describe, Resource::TransactionalId(key)),
        _ => access.may(Operation::ClusterAction, Resource::Cluster),
    };
    if asked.version < SEVERAL_FROM {
        if !is_denied(&request.key) {
            return Left::Whole;
        }
        return Left::Nothing(FindCoordinatorResponse {
            error_code: code,
            error_message: sentence(code).filter(|_| asked.version >= 1),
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
        error_message: sentence(code),
        ..Default::default()
    });
    let denied: Vec<Coordinator> = denied.collect();
    if denied.is_empty() {
        return Left::Whole;
    }
    if request.coordinator_keys.is_empty() {
        return Left::Nothing(FindCoordinatorResponse { coordinators: denied, ..Default::default() });
    }
    part(move |answer: &mut FindCoordinatorResponse| answer.coordinators.extend(denied))
}

fn reads(access: &Access, group: &str) -> bool {
    access.may(Operation::Read, Resource::Group(group))
}

pub(super) fn join(
    request: &mut JoinGroupRequest,
    access: &Access,
    asked: Asked<'_>,
) -> Left<JoinGroupRequest> {
    if reads(access, &request.group_id) {
        return Left::Whole;
    }
    // `protocol_name` is not nullable before version 7.
    let protocol_name = if asked.version >= 7 { None } else { Some(String::new()) };
    Left::Nothing(JoinGroupResponse { error_code: GROUP_DENIED, protocol_name, ..Default::default() })
}

pub(super) fn sync(request: &mut SyncGroupRequest, access: &Access, _: Asked<'_>) -> Left<SyncGroupRequest> {
    if reads(access, &request.group_id) {
        return Left::Whole;
    }
    Left::Nothing(SyncGroupResponse { error_code: GROUP_DENIED, ..Default::default() })
}

pub(super) fn heartbeat(
    request: &mut HeartbeatRequest,
    access: &Access,
    _: Asked<'_>,
) -> Left<HeartbeatRequest> {
    if reads(access, &request.group_id) {
        return Left::Whole;
    }
    Left::Nothing(HeartbeatResponse { error_code: GROUP_DENIED, ..Default::default() })
}

pub(super) fn leave(
    request: &mut LeaveGroupRequest,
    access: &Access,
    _: Asked<'_>,
) -> Left<LeaveGroupRequest> {
    if reads(access, &request.group_id) {
        return Left::Whole;
    }
    Left::Nothing(LeaveGroupResponse { error_code: GROUP_DENIED, ..Default::default() })
}

/// The first version of DescribeGroups with an error message per group.
const MESSAGE_FROM: i16 = 6;

pub(super) fn describe(
    request: &mut DescribeGroupsRequest,
    access: &Access,
    asked: Asked<'_>,
) -> Left<DescribeGroupsRequest> {
    let is_denied = |group: &mut String| !access.may(Operation::Describe, Resource::Group(group));
    let denied = request.groups.extract_if(.., is_denied).map(|group_id| DescribedGroup {
        error_code: GROUP_DENIED,
        error_message: sentence(GROUP_DENIED).filter(|_| asked.version >= MESSAGE_FROM),
        group_id,
        ..Default::default()
    });
    let denied: Vec<DescribedGroup> = denied.collect();
    let (access, is_whole) = (access.clone(), denied.is_empty());
    if !is_whole && request.groups.is_empty() {
        return Left::Nothing(DescribeGroupsResponse { groups: denied, ..Default::default() });
    }
    let complete = move |answer: &mut DescribeGroupsResponse| {
        for group in answer.groups.iter_mut().filter(|group| group.authorized_operations != NOT_ASKED) {
            group.authorized_operations = access.operations(Resource::Group(&group.group_id));
        }
        answer.groups.extend(denied);
    };
    if is_whole { watched(complete) } else { part(complete) }
}

pub(super) fn list(_: &mut ListGroupsRequest, access: &Access, _: Asked<'_>) -> Left<ListGroupsRequest> {
    if access.sees(Operation::Describe, Resource::Cluster) {
        return Left::Whole;
    }
    let access = access.clone();
    watched(move |answer: &mut ListGroupsResponse| {
        answer.groups.retain(|group| access.sees(Operation::Describe, Resource::Group(&group.group_id)));
    })
}

pub(super) fn delete(
    request: &mut DeleteGroupsRequest,
    access: &Access,
    _: Asked<'_>,
) -> Left<DeleteGroupsRequest> {
    let is_denied = |group: &mut String| !access.may(Operation::Delete, Resource::Group(group));
    let denied = request.groups_names.extract_if(.., is_denied);
    let refused =
        |group_id| DeletableGroupResult { group_id, error_code: GROUP_DENIED, ..Default::default() };
    let denied: Vec<DeletableGroupResult> = denied.map(refused).collect();
    if denied.is_empty() {
        return Left::Whole;
    }
    part(move |answer: &mut DeleteGroupsResponse| answer.results.extend(denied))
}
