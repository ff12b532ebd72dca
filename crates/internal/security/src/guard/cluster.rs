//! Authorization of cluster-level APIs, where one permission on the cluster covers the whole request.

use std::collections::BTreeSet;

use ottla_protocol::ApiKey;
use ottla_protocol::Listener;
use ottla_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use ottla_protocol::messages::alter_replica_log_dirs_response::{
    AlterReplicaLogDirPartitionResult, AlterReplicaLogDirTopicResult,
};
use ottla_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use ottla_protocol::messages::create_acls_response::AclCreationResult;
use ottla_protocol::messages::delete_acls_response::DeleteAclsFilterResult;
use ottla_protocol::messages::*;

use super::{
    AuthorizationResult, CLUSTER_DENIED, Decision, GuardError, RequestContext, default_message, encoded,
    filter_response,
};
use crate::authorizer::{Access, Operation, Resource};

/// Returns Kafka's error message that names the missing permission.
fn missing_permission(context: RequestContext<'_>, operation: Operation) -> Option<String> {
    Some(format!("Request {} needs {} permission.", context.api.name(), operation.name()))
}

/// Requires `operation` on the cluster. A denied request gets a top-level CLUSTER_AUTHORIZATION_FAILED.
pub(super) fn require(
    context: RequestContext<'_>,
    access: &Access,
    operation: Operation,
) -> Result<AuthorizationResult, GuardError> {
    if access.authorize(operation, Resource::Cluster) {
        return Ok(AuthorizationResult::Allowed);
    }
    let version = context.version;
    /// Builds the error response. The second argument selects the message: `missing_permission` names the missing
    /// permission, and a number is the first version that carries the standard message.
    macro_rules! response {
        ($response:ident) => {
            encoded(&$response { error_code: CLUSTER_DENIED, ..Default::default() }, version)
        };
        ($response:ident, missing_permission) => {{
            let error_message = missing_permission(context, operation);
            encoded(&$response { error_code: CLUSTER_DENIED, error_message, ..Default::default() }, version)
        }};
        ($response:ident, $message_from:literal) => {{
            let error_message = default_message(CLUSTER_DENIED).filter(|_| version >= $message_from);
            encoded(&$response { error_code: CLUSTER_DENIED, error_message, ..Default::default() }, version)
        }};
    }
    let body = match context.api {
        ApiKey::DescribeAcls => response!(DescribeAclsResponse, missing_permission),
        ApiKey::DescribeClientQuotas => {
            let error_message = default_message(CLUSTER_DENIED);
            let entries = None;
            let response = DescribeClientQuotasResponse {
                error_code: CLUSTER_DENIED,
                error_message,
                entries,
                ..Default::default()
            };
            encoded(&response, version)
        }
        ApiKey::DescribeLogDirs if version < 3 => encoded(&DescribeLogDirsResponse::default(), version),
        ApiKey::DescribeLogDirs => response!(DescribeLogDirsResponse),
        ApiKey::DescribeQuorum => response!(DescribeQuorumResponse, 2),
        ApiKey::DescribeUserScramCredentials => response!(DescribeUserScramCredentialsResponse, 0),
        ApiKey::ListPartitionReassignments => {
            response!(ListPartitionReassignmentsResponse, missing_permission)
        }
        ApiKey::ElectLeaders if version == 0 => encoded(&ElectLeadersResponse::default(), version),
        ApiKey::ElectLeaders => response!(ElectLeadersResponse),
        ApiKey::UpdateFeatures => response!(UpdateFeaturesResponse, missing_permission),
        ApiKey::UnregisterBroker => response!(UnregisterBrokerResponse, missing_permission),
        ApiKey::UnregisterController => response!(UnregisterControllerResponse, missing_permission),
        ApiKey::AddRaftVoter => response!(AddRaftVoterResponse, 0),
        ApiKey::RemoveRaftVoter => response!(RemoveRaftVoterResponse, 0),
        ApiKey::Fetch => response!(FetchResponse),
        ApiKey::FetchSnapshot => response!(FetchSnapshotResponse),
        ApiKey::Vote => response!(VoteResponse),
        ApiKey::BeginQuorumEpoch => response!(BeginQuorumEpochResponse),
        ApiKey::EndQuorumEpoch => response!(EndQuorumEpochResponse),
        ApiKey::UpdateRaftVoter => response!(UpdateRaftVoterResponse),
        ApiKey::Envelope => response!(EnvelopeResponse),
        ApiKey::BrokerRegistration => response!(BrokerRegistrationResponse),
        ApiKey::ControllerRegistration => response!(ControllerRegistrationResponse, 0),
        ApiKey::BrokerHeartbeat => response!(BrokerHeartbeatResponse),
        ApiKey::AlterPartition => response!(AlterPartitionResponse),
        ApiKey::AllocateProducerIds => response!(AllocateProducerIdsResponse),
        ApiKey::AssignReplicasToDirs => response!(AssignReplicasToDirsResponse),
        _ => return Ok(AuthorizationResult::Closed),
    };
    body.map(AuthorizationResult::Denied)
}

/// Requires ALTER on the cluster. A denial is repeated for every partition, because the Java client expects a
/// result for each.
pub(super) fn reassign(
    request: &mut AlterPartitionReassignmentsRequest,
    access: &Access,
    context: RequestContext<'_>,
) -> Decision<AlterPartitionReassignmentsRequest> {
    if access.authorize(Operation::Alter, Resource::Cluster) {
        return Decision::Allow;
    }
    let error_message = missing_permission(context, Operation::Alter);
    let partition = |index: i32| ReassignablePartitionResponse {
        partition_index: index,
        error_code: CLUSTER_DENIED,
        error_message: error_message.clone(),
    };
    let responses = request.topics.drain(..).map(|topic| ReassignableTopicResponse {
        name: topic.name,
        partitions: topic.partitions.iter().map(|it| partition(it.partition_index)).collect(),
    });
    Decision::Deny(AlterPartitionReassignmentsResponse {
        responses: responses.collect(),
        error_code: CLUSTER_DENIED,
        error_message: missing_permission(context, Operation::Alter),
        ..Default::default()
    })
}

/// Open to every principal on a broker listener. On a controller listener it requires ALTER on the cluster.
pub(super) fn describe(
    _: &mut DescribeClusterRequest,
    access: &Access,
    context: RequestContext<'_>,
) -> Decision<DescribeClusterRequest> {
    if context.listener == Listener::Controller && !access.authorize(Operation::Alter, Resource::Cluster) {
        return Decision::Deny(DescribeClusterResponse {
            error_code: CLUSTER_DENIED,
            error_message: missing_permission(context, Operation::Alter),
            ..Default::default()
        });
    }
    let access = access.clone();
    filter_response(move |response: &mut DescribeClusterResponse| {
        if response.cluster_authorized_operations != i32::MIN {
            let can_describe = access.authorize_silently(Operation::Describe, Resource::Cluster);
            response.cluster_authorized_operations =
                if can_describe { access.operations(Resource::Cluster) } else { 0 };
        }
    })
}

pub(super) fn create_acls(
    request: &mut CreateAclsRequest,
    access: &Access,
    context: RequestContext<'_>,
) -> Decision<CreateAclsRequest> {
    if access.authorize(Operation::Alter, Resource::Cluster) {
        return Decision::Allow;
    }
    let denied = AclCreationResult {
        error_code: CLUSTER_DENIED,
        error_message: missing_permission(context, Operation::Alter),
    };
    let results = vec![denied; request.creations.len()];
    Decision::Deny(CreateAclsResponse { results, ..Default::default() })
}

pub(super) fn delete_acls(
    request: &mut DeleteAclsRequest,
    access: &Access,
    context: RequestContext<'_>,
) -> Decision<DeleteAclsRequest> {
    if access.authorize(Operation::Alter, Resource::Cluster) {
        return Decision::Allow;
    }
    let denied = DeleteAclsFilterResult {
        error_code: CLUSTER_DENIED,
        error_message: missing_permission(context, Operation::Alter),
        ..Default::default()
    };
    let filter_results = vec![denied; request.filters.len()];
    Decision::Deny(DeleteAclsResponse { filter_results, ..Default::default() })
}

pub(super) fn alter_replica_log_dirs(
    request: &mut AlterReplicaLogDirsRequest,
    access: &Access,
    _: RequestContext<'_>,
) -> Decision<AlterReplicaLogDirsRequest> {
    if access.authorize(Operation::Alter, Resource::Cluster) {
        return Decision::Allow;
    }
    let partition = |index: &i32| AlterReplicaLogDirPartitionResult {
        partition_index: *index,
        error_code: CLUSTER_DENIED,
    };
    let topics = request.dirs.drain(..).flat_map(|dir| dir.topics);
    let results = topics.map(|topic| AlterReplicaLogDirTopicResult {
        topic_name: topic.name,
        partitions: topic.partitions.iter().map(partition).collect(),
    });
    Decision::Deny(AlterReplicaLogDirsResponse { results: results.collect(), ..Default::default() })
}

pub(super) fn alter_scram_users(
    request: &mut AlterUserScramCredentialsRequest,
    access: &Access,
    context: RequestContext<'_>,
) -> Decision<AlterUserScramCredentialsRequest> {
    if access.authorize(Operation::Alter, Resource::Cluster) {
        return Decision::Allow;
    }
    let deleted = request.deletions.drain(..).map(|deletion| deletion.name);
    let users: BTreeSet<String> = deleted.chain(request.upsertions.drain(..).map(|set| set.name)).collect();
    let results = users.into_iter().map(|user| AlterUserScramCredentialsResult {
        user,
        error_code: CLUSTER_DENIED,
        error_message: missing_permission(context, Operation::Alter),
    });
    Decision::Deny(AlterUserScramCredentialsResponse { results: results.collect(), ..Default::default() })
}

pub(super) fn alter_client_quotas(
    request: &mut AlterClientQuotasRequest,
    access: &Access,
    _: RequestContext<'_>,
) -> Decision<AlterClientQuotasRequest> {
    if access.authorize(Operation::AlterConfigs, Resource::Cluster) {
        return Decision::Allow;
    }
    let entries = request.entries.drain(..).map(|entry| alter_client_quotas_response::EntryData {
        error_code: CLUSTER_DENIED,
        error_message: default_message(CLUSTER_DENIED),
        entity: entry
            .entity
            .into_iter()
            .map(|it| alter_client_quotas_response::EntityData {
                entity_type: it.entity_type,
                entity_name: it.entity_name,
            })
            .collect(),
    });
    Decision::Deny(AlterClientQuotasResponse { entries: entries.collect(), ..Default::default() })
}
