//! Per-API authorization (the ACL checks in Kafka's `KafkaApis` and `ControllerApis`).
//!
//! [`authorize`] matches exhaustively on the API key, so a new API does not compile until it has a rule. Anything
//! not explicitly allowed is denied.
//!
//! The checks run around the request handler. Denied resources are removed from the request before the
//! handler sees it, and added to the response afterwards with an authorization error. Listings are filtered
//! so that they do not disclose resources that the client may not describe.

mod cluster;
mod configs;
mod groups;
mod imports;
mod members;
mod produce_cache;
mod records;
mod server_assigned;
mod shares;
mod tokens;
mod topics;
mod transactions;

use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::wire::{DecodeError, EncodeError, Message, Request};
use ottla_protocol::{ApiKey, ErrorCode, Listener};
use thiserror::Error;
use uuid::Uuid;

use crate::authorizer::{Access, Operation, Resource};
pub use produce_cache::ProduceAuthorizationCache;

/// The topic metadata at the time a request arrives.
pub trait Topics {
    /// Returns the name of the topic with this ID.
    fn name(&self, id: Uuid) -> Option<String>;

    /// Returns whether a topic with this name exists.
    fn exists(&self, name: &str) -> bool;

    /// Returns whether a Metadata request can create missing topics (`auto.create.topics.enable`).
    fn are_made_on_demand(&self) -> bool;
}

/// A request to authorize.
#[derive(Clone, Copy)]
pub struct RequestContext<'a> {
    /// The API.
    pub api: ApiKey,
    /// The API version.
    pub version: i16,
    /// The encoded request, after its header.
    pub body: &'a [u8],
    /// The type of listener that received the request.
    pub listener: Listener,
    /// The topic metadata, for resolving topic IDs.
    pub topics: &'a Arc<dyn Topics>,
}

impl RequestContext<'_> {
    /// Returns the error code if `operation` is denied on a topic, identified by `id` if given and otherwise
    /// by `name`.
    ///
    /// An unknown ID is rejected here with UNKNOWN_TOPIC_ID. Otherwise the handler could resolve it a moment
    /// later, or while the request waits, and use the topic without any ACL check.
    fn topic_error(
        &self,
        access: &Access,
        operation: Operation,
        name: &str,
        id: Option<Uuid>,
    ) -> Option<i16> {
        let decide =
            |name: &str| (!access.authorize(operation, Resource::Topic(name))).then_some(TOPIC_DENIED);
        match id {
            None => decide(name),
            Some(id) => self.topics.name(id).map_or(Some(UNKNOWN_TOPIC_ID), |name| decide(&name)),
        }
    }

    /// Returns `id` if this request version identifies topics by ID, that is, from `by_id_from` on.
    fn id(&self, by_id_from: i16, id: Uuid) -> Option<Uuid> {
        (self.version >= by_id_from).then_some(id)
    }
}

/// Removes the denied items and returns each with its error code.
fn take_denied<T>(all: &mut Vec<T>, topic_error: impl Fn(&T) -> Option<i16>) -> Vec<(T, i16)> {
    let mut errors = Vec::new();
    let taken: Vec<T> =
        all.extract_if(.., |it| topic_error(it).map(|error| errors.push(error)).is_some()).collect();
    taken.into_iter().zip(errors).collect()
}

/// Rewrites the handler's encoded response body: adds the denied resources and removes those that the client
/// may not see. Pass it the [`RequestContext::topics`] of the request.
pub type ResponseFilter = Box<dyn FnOnce(Bytes, &dyn Topics) -> Result<Vec<u8>, GuardError> + Send>;

/// The outcome of authorizing a request, which the caller must act on.
pub enum AuthorizationResult {
    /// Pass the request to the handler unchanged.
    Allowed,
    /// Pass the handler the replacement body, or the original if `None`. Its response must then go through
    /// the filter.
    Partly(Option<Vec<u8>>, ResponseFilter),
    /// Pass the handler this body instead of the original.
    Changed(Vec<u8>),
    /// Send this response body without calling the handler.
    Denied(Vec<u8>),
    /// Close the connection without a response, as for a denied Produce with `acks=0`.
    Closed,
}

/// A failure to decode or encode a message during authorization.
#[derive(Debug, Error)]
pub enum GuardError {
    /// The request is malformed.
    #[error("{0}")]
    Decode(#[from] DecodeError),
    /// The message cannot be encoded in this API version.
    #[error("{0}")]
    Encode(#[from] EncodeError),
}

/// The outcome of one API's check, before it is encoded as an [`AuthorizationResult`].
enum Decision<R: Request> {
    /// Handle the request unchanged.
    Allow,
    /// Handle the request unchanged, then filter the response.
    FilterResponse(TypedFilter<R>),
    /// Handle the modified request, then filter the response.
    RewriteAndFilter(TypedFilter<R>),
    /// Handle the modified request.
    Changed,
    /// Send this response without calling the handler.
    Deny(R::Response),
    Closed,
}

type TypedFilter<R> = Box<dyn FnOnce(&mut <R as Request>::Response, &dyn Topics) + Send>;

fn rewrite_and_filter<R: Request>(filter: impl FnOnce(&mut R::Response) + Send + 'static) -> Decision<R> {
    Decision::RewriteAndFilter(Box::new(|response, _| filter(response)))
}

fn filter_response<R: Request>(filter: impl FnOnce(&mut R::Response) + Send + 'static) -> Decision<R> {
    Decision::FilterResponse(Box::new(|response, _| filter(response)))
}

/// Decodes a request, runs `check` on it and encodes the outcome.
fn check_decoded<R: Request<Response: 'static> + 'static>(
    context: RequestContext<'_>,
    access: &Access,
    check: impl FnOnce(&mut R, &Access, RequestContext<'_>) -> Decision<R>,
) -> Result<AuthorizationResult, GuardError> {
    let version = context.version;
    let written = |request: &R| {
        let mut body = Vec::new();
        request.encode(&mut body, version).map(|()| body)
    };
    let encode_filter = |filter: TypedFilter<R>| -> ResponseFilter {
        Box::new(move |response: Bytes, topics: &dyn Topics| {
            let mut response = R::Response::decode_response(&response, version)?;
            filter(&mut response, topics);
            encoded(&response, version)
        })
    };
    let mut request = R::decode_front(context.body, version)?;
    Ok(match check(&mut request, access, context) {
        Decision::Allow => AuthorizationResult::Allowed,
        Decision::FilterResponse(filter) => AuthorizationResult::Partly(None, encode_filter(filter)),
        Decision::RewriteAndFilter(filter) => {
            AuthorizationResult::Partly(Some(written(&request)?), encode_filter(filter))
        }
        Decision::Changed => AuthorizationResult::Changed(written(&request)?),
        Decision::Deny(response) => AuthorizationResult::Denied(encoded(&response, version)?),
        Decision::Closed => AuthorizationResult::Closed,
    })
}

fn encoded<M: Message>(response: &M, version: i16) -> Result<Vec<u8>, GuardError> {
    let mut body = Vec::new();
    response.encode(&mut body, version)?;
    Ok(body)
}

const TOPIC_DENIED: i16 = ErrorCode::TopicAuthorizationFailed as i16;
const UNKNOWN_TOPIC_ID: i16 = ErrorCode::UnknownTopicId as i16;
const GROUP_DENIED: i16 = ErrorCode::GroupAuthorizationFailed as i16;
const CLUSTER_DENIED: i16 = ErrorCode::ClusterAuthorizationFailed as i16;
const TRANSACTIONAL_ID_DENIED: i16 = ErrorCode::TransactionalIdAuthorizationFailed as i16;

/// The value of an `authorized_operations` field that the client did not request.
const OPERATIONS_OMITTED: i32 = i32::MIN;

/// Returns Kafka's default error message for an authorization error code.
fn default_message(code: i16) -> Option<String> {
    let text = match code {
        TOPIC_DENIED => "Topic authorization failed.",
        UNKNOWN_TOPIC_ID => "This server does not host this topic ID.",
        GROUP_DENIED => "Group authorization failed.",
        CLUSTER_DENIED => "Cluster authorization failed.",
        _ => "Transactional Id authorization failed.",
    };
    Some(text.to_owned())
}

/// Authorizes one request. Callers skip this for super users.
///
/// # Errors
/// Returns [`GuardError`] if the request is malformed, or if the rewritten request or the response cannot be
/// encoded.
pub fn authorize(context: RequestContext<'_>, access: &Access) -> Result<AuthorizationResult, GuardError> {
    use ApiKey::*;
    match context.api {
        // These are needed to authenticate, or disclose no protected resource.
        ApiVersions | SaslHandshake | SaslAuthenticate | GetTelemetrySubscriptions | PushTelemetry => {
            Ok(AuthorizationResult::Allowed)
        }
        // The handler checks that the principal is the token's owner or one of its renewers.
        RenewDelegationToken | ExpireDelegationToken => Ok(AuthorizationResult::Allowed),
        CreateDelegationToken => check_decoded(context, access, tokens::create),
        DescribeDelegationToken => check_decoded(context, access, tokens::describe),

        Produce => records::produce(context, access),
        Fetch if context.listener == Listener::Broker => records::fetch(context, access),
        ListOffsets => check_decoded(context, access, records::list_offsets),
        DeleteRecords => check_decoded(context, access, records::delete_records),
        OffsetForLeaderEpoch => check_decoded(context, access, records::offset_for_leader_epoch),
        DescribeProducers => check_decoded(context, access, records::describe_producers),

        Metadata => check_decoded(context, access, topics::metadata),
        DescribeTopicPartitions => check_decoded(context, access, topics::describe_partitions),
        CreateTopics => check_decoded(context, access, topics::create),
        DeleteTopics => check_decoded(context, access, topics::delete),
        CreatePartitions => check_decoded(context, access, topics::create_partitions),

        OffsetCommit => check_decoded(context, access, groups::commit),
        OffsetFetch => check_decoded(context, access, groups::fetch_offsets),
        OffsetDelete => check_decoded(context, access, groups::delete_offsets),
        FindCoordinator => check_decoded(context, access, members::find_coordinator),
        JoinGroup => check_decoded(context, access, members::join),
        SyncGroup => check_decoded(context, access, members::sync),
        Heartbeat => check_decoded(context, access, members::heartbeat),
        LeaveGroup => check_decoded(context, access, members::leave),
        DescribeGroups => check_decoded(context, access, members::describe),
        ListGroups => check_decoded(context, access, members::list),
        DeleteGroups => check_decoded(context, access, members::delete),
        ConsumerGroupHeartbeat => check_decoded(context, access, server_assigned::consumer_heartbeat),
        ConsumerGroupDescribe => check_decoded(context, access, server_assigned::describe_consumers),
        ShareGroupHeartbeat => check_decoded(context, access, server_assigned::share_heartbeat),
        ShareGroupDescribe => check_decoded(context, access, server_assigned::describe_shares),
        StreamsGroupHeartbeat => check_decoded(context, access, server_assigned::streams_heartbeat),
        StreamsGroupDescribe => check_decoded(context, access, server_assigned::describe_streams),
        StreamsGroupTopologyDescriptionUpdate => {
            check_decoded(context, access, server_assigned::describe_topology)
        }

        InitProducerId => check_decoded(context, access, transactions::init_producer_id),
        AddPartitionsToTxn => check_decoded(context, access, transactions::add_partitions),
        AddOffsetsToTxn => check_decoded(context, access, transactions::add_offsets),
        EndTxn => check_decoded(context, access, transactions::end),
        WriteTxnMarkers => check_decoded(context, access, transactions::write_markers),
        TxnOffsetCommit => check_decoded(context, access, transactions::commit_offsets),
        DescribeTransactions => check_decoded(context, access, transactions::describe),
        ListTransactions => check_decoded(context, access, transactions::list),

        DescribeConfigs => check_decoded(context, access, configs::describe),
        AlterConfigs => check_decoded(context, access, configs::alter),
        IncrementalAlterConfigs => check_decoded(context, access, configs::alter_incremental),
        ListConfigResources => check_decoded(context, access, configs::list_resources),

        DescribeCluster => check_decoded(context, access, cluster::describe),
        CreateAcls => check_decoded(context, access, cluster::create_acls),
        DeleteAcls => check_decoded(context, access, cluster::delete_acls),
        AlterReplicaLogDirs => check_decoded(context, access, cluster::alter_replica_log_dirs),
        AlterUserScramCredentials => check_decoded(context, access, cluster::alter_scram_users),
        AlterClientQuotas => check_decoded(context, access, cluster::alter_client_quotas),
        DescribeAcls
        | DescribeLogDirs
        | DescribeQuorum
        | DescribeUserScramCredentials
        | ListPartitionReassignments => cluster::require(context, access, Operation::Describe),
        AlterPartitionReassignments => check_decoded(context, access, cluster::reassign),
        ElectLeaders | UpdateFeatures | UnregisterBroker | UnregisterController | AddRaftVoter
        | RemoveRaftVoter => cluster::require(context, access, Operation::Alter),
        Fetch
        | FetchSnapshot
        | Vote
        | BeginQuorumEpoch
        | EndQuorumEpoch
        | UpdateRaftVoter
        | Envelope
        | BrokerRegistration
        | ControllerRegistration
        | BrokerHeartbeat
        | AlterPartition
        | AllocateProducerIds
        | AssignReplicasToDirs => cluster::require(context, access, Operation::ClusterAction),

        DescribeClientQuotas => cluster::require(context, access, Operation::DescribeConfigs),

        ShareFetch => check_decoded(context, access, shares::fetch),
        ShareAcknowledge => check_decoded(context, access, shares::acknowledge),
        DescribeShareGroupOffsets => check_decoded(context, access, shares::describe_offsets),
        AlterShareGroupOffsets => check_decoded(context, access, shares::alter_offsets),
        DeleteShareGroupOffsets => check_decoded(context, access, shares::delete_offsets),
        InitializeShareGroupState => check_decoded(context, access, shares::initialize_state),
        ReadShareGroupState => check_decoded(context, access, shares::read_state),
        WriteShareGroupState => check_decoded(context, access, shares::write_state),
        DeleteShareGroupState => check_decoded(context, access, shares::delete_state),
        ReadShareGroupStateSummary => check_decoded(context, access, shares::summarize_state),
    }
}

#[cfg(test)]
mod tests;
