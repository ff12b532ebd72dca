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

use super::{Asked, CLUSTER_DENIED, GuardError, Left, Verdict, encoded, sentence, watched};
use crate::authorizer::{Access, Operation, Resource};

/// Returns Kafka's error message that names the missing permission.
fn needs(asked: Asked<'_>, operation: Operation) -> Option<String> {
    Some(format!("Request {} needs {} permission.", asked.api.name(), operation.name()))
}

/// Requires `operation` on the cluster. A denied request gets a top-level CLUSTER_AUTHORIZATION_FAILED.
pub(super) fn whole(asked: Asked<'_>, access: &Access, operation: Operation) -> Result<Verdict, GuardError> {
    if access.may(operation, Resource::Cluster) {
        return Ok(Verdict::Allowed);
    }
    let version = asked.version;
    /// Builds the error response. The second argument selects the message: `needs` names the missing
    /// permission, and a number is the first version that carries the standard message.
    macro_rules! answer {
        ($response:ident) => {
            encoded(&$response { error_code: CLUSTER_DENIED, ..Default::default() }, version)
        };
        ($response:ident, needs) => {{
            let error_message = needs(asked, operation);
            encoded(&$response { error_code: CLUSTER_DENIED, error_message, ..Default::default() }, version)
        }};
        ($response:ident, $message_from:literal) => {{
            let error_message = sentence(CLUSTER_DENIED).filter(|_| version >= $message_from);
            encoded(&$response { error_code: CLUSTER_DENIED, error_message, ..Default::default() }, version)
        }};
    }
    let body = match asked.api {
        ApiKey::DescribeAcls => answer!(DescribeAclsResponse, needs),
        ApiKey::DescribeClientQuotas => {
            let error_message = sentence(CLUSTER_DENIED);
            let entries = None;
            let answer = DescribeClientQuotasResponse {
                error_code: CLUSTER_DENIED,
                error_message,
                entries,
                ..Default::default()
            };
            encoded(&answer, version)
        }
        ApiKey::DescribeLogDirs if version < 3 => encoded(&DescribeLogDirsResponse::default(), version),
        ApiKey::DescribeLogDirs => answer!(DescribeLogDirsResponse),
        ApiKey::DescribeQuorum => answer!(DescribeQuorumResponse, 2),
        ApiKey::DescribeUserScramCredentials => answer!(DescribeUserScramCredentialsResponse, 0),
        ApiKey::ListPartitionReassignments => answer!(ListPartitionReassignmentsResponse, needs),
        ApiKey::ElectLeaders if version == 0 => encoded(&ElectLeadersResponse::default(), version),
        ApiKey::ElectLeaders => answer!(ElectLeadersResponse),
        ApiKey::UpdateFeatures => answer!(UpdateFeaturesResponse, needs),
        ApiKey::UnregisterBroker => answer!(UnregisterBrokerResponse, needs),
        ApiKey::UnregisterController => answer!(UnregisterControllerResponse, needs),
        ApiKey::AddRaftVoter => answer!(AddRaftVoterResponse, 0),
        ApiKey::RemoveRaftVoter => answer!(RemoveRaftVoterResponse, 0),
        ApiKey::Fetch => answer!(FetchResponse),
        ApiKey::FetchSnapshot => answer!(FetchSnapshotResponse),
        ApiKey::Vote => answer!(VoteResponse),
        ApiKey::BeginQuorumEpoch => answer!(BeginQuorumEpochResponse),
        ApiKey::EndQuorumEpoch => answer!(EndQuorumEpochResponse),
        ApiKey::UpdateRaftVoter => answer!(UpdateRaftVoterResponse),
        ApiKey::Envelope => answer!(EnvelopeResponse),
        ApiKey::BrokerRegistration => answer!(BrokerRegistrationResponse),
        ApiKey::ControllerRegistration => answer!(ControllerRegistrationResponse, 0),
        ApiKey::BrokerHeartbeat => answer!(BrokerHeartbeatResponse),
        ApiKey::AlterPartition => answer!(AlterPartitionResponse),
        ApiKey::AllocateProducerIds => answer!(AllocateProducerIdsResponse),
        ApiKey::AssignReplicasToDirs => answer!(AssignReplicasToDirsResponse),
        _ => return Ok(Verdict::Closed),
    };
    body.map(Verdict::Denied)
}

/// Requires ALTER on the cluster. A denial is repeated for every partition, because the Java client expects a
/// result for each.
pub(super) fn reassign(
    request: &mut AlterPartitionReassignmentsRequest,
    access: &Access,
    asked: Asked<'_>,
) -> Left<AlterPartitionReassignmentsRequest> {
    if access.may(Operation::Alter, Resource::Cluster) {
        return Left::Whole;
    }
    let error_message = needs(asked, Operation::Alter);
    let partition = |index: i32| ReassignablePartitionResponse {
        partition_index: index,
        error_code: CLUSTER_DENIED,
        error_message: error_message.clone(),
    };
    let responses = request.topics.drain(..).map(|topic| ReassignableTopicResponse {
        name: topic.name,
        partitions: topic.partitions.iter().map(|it| partition(it.partition_index)).collect(),
    });
    Left::Nothing(AlterPartitionReassignmentsResponse {
        responses: responses.collect(),
        error_code: CLUSTER_DENIED,
        error_message: needs(asked, Operation::Alter),
        ..Default::default()
    })
}

/// Open to every principal on a broker listener. On a controller listener it requires ALTER on the cluster.
pub(super) fn describe(
    _: &mut DescribeClusterRequest,
    access: &Access,
    asked: Asked<'_>,
) -> Left<DescribeClusterRequest> {
    if asked.listener == Listener::Controller && !access.may(Operation::Alter, Resource::Cluster) {
        return Left::Nothing(DescribeClusterResponse {
            error_code: CLUSTER_DENIED,
            error_message: needs(asked, Operation::Alter),
            ..Default::default()
        });
    }
    let access = access.clone();
    watched(move |answer: &mut DescribeClusterResponse| {
        if answer.cluster_authorized_operations != i32::MIN {
            let sees = access.sees(Operation::Describe, Resource::Cluster);
            answer.cluster_authorized_operations =
                if sees { access.operations(Resource::Cluster) } else { 0 };
        }
    })
}

pub(super) fn create_acls(
    request: &mut CreateAclsRequest,
    access: &Access,
    asked: Asked<'_>,
) -> Left<CreateAclsRequest> {
    if access.may(Operation::Alter, Resource::Cluster) {
        return Left::Whole;
    }
    let denied =
        AclCreationResult { error_code: CLUSTER_DENIED, error_message: needs(asked, Operation::Alter) };
    let results = vec![denied; request.creations.len()];
    Left::Nothing(CreateAclsResponse { results, ..Default::default() })
}

pub(super) fn delete_acls(
    request: &mut DeleteAclsRequest,
    access: &Access,
    asked: Asked<'_>,
) -> Left<DeleteAclsRequest> {
    if access.may(Operation::Alter, Resource::Cluster) {
        return Left::Whole;
    }
    let denied = DeleteAclsFilterResult {
        error_code: CLUSTER_DENIED,
        error_message: needs(asked, Operation::Alter),
        ..Default::default()
    };
    let filter_results = vec![denied; request.filters.len()];
    Left::Nothing(DeleteAclsResponse { filter_results, ..Default::default() })
}

pub(super) fn alter_replica_log_dirs(
    request: &mut AlterReplicaLogDirsRequest,
    access: &Access,
    _: Asked<'_>,
) -> Left<AlterReplicaLogDirsRequest> {
    if access.may(Operation::Alter, Resource::Cluster) {
        return Left::Whole;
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
    Left::Nothing(AlterReplicaLogDirsResponse { results: results.collect(), ..Default::default() })
}

pub(super) fn alter_scram_users(
    request: &mut AlterUserScramCredentialsRequest,
    access: &Access,
    asked: Asked<'_>,
) -> Left<AlterUserScramCredentialsRequest> {
    if access.may(Operation::Alter, Resource::Cluster) {
        return Left::Whole;
    }
    let deleted = request.deletions.drain(..).map(|deletion| deletion.name);
    let users: BTreeSet<String> = deleted.chain(request.upsertions.drain(..).map(|set| set.name)).collect();
    let results = users.into_iter().map(|user| AlterUserScramCredentialsResult {
        user,
        error_code: CLUSTER_DENIED,
        error_message: needs(asked, Operation::Alter),
    });
    Left::Nothing(AlterUserScramCredentialsResponse { results: results.collect(), ..Default::default() })
}

pub(super) fn alter_client_quotas(
    request: &mut AlterClientQuotasRequest,
    access: &Access,
    _: Asked<'_>,
) -> Left<AlterClientQuotasRequest> {
    if access.may(Operation::AlterConfigs, Resource::Cluster) {
        return Left::Whole;
    }
    let entries = request.entries.drain(..).map(|entry| alter_client_quotas_response::EntryData {
        error_code: CLUSTER_DENIED,
        error_message: sentence(CLUSTER_DENIED),
        entity: entry
            .entity
            .into_iter()
            .map(|it| alter_client_quotas_response::EntityData {
                entity_type: it.entity_type,
                entity_name: it.entity_name,
            })
            .collect(),
    });
    Left::Nothing(AlterClientQuotasResponse { entries: entries.collect(), ..Default::default() })
}
