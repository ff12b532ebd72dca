//! Per-API authorization (the ACL checks in Kafka's `KafkaApis` and `ControllerApis`).
//!
//! [`check`] matches exhaustively on the API key, so a new API does not compile until it has a rule. Anything
//! not explicitly allowed is denied.
//!
//! The checks run around the request handler. Denied resources are removed from the request before the
//! handler sees it, and added to the response afterwards with an authorization error. Listings are filtered
//! so that they do not disclose resources that the client may not describe.

mod cluster;
mod configs;
mod groups;
mod members;
mod modern;
mod permits;
mod records;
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
pub use permits::WritePermits;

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
pub struct Asked<'a> {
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

impl Asked<'_> {
    /// Returns the error code if `operation` is denied on a topic, identified by `id` if given and otherwise
    /// by `name`.
    ///
    /// An unknown ID is rejected here with UNKNOWN_TOPIC_ID. Otherwise the handler could resolve it a moment
    /// later, or while the request waits, and use the topic without any ACL check.
    fn refusal(&self, access: &Access, operation: Operation, name: &str, id: Option<Uuid>) -> Option<i16> {
        let decide = |name: &str| (!access.may(operation, Resource::Topic(name))).then_some(TOPIC_DENIED);
        match id {
            None => decide(name),
            Some(id) => self.topics.name(id).map_or(Some(UNKNOWN_ID), |name| decide(&name)),
        }
    }

    /// Returns `id` if this request version identifies topics by ID, that is, from `by_id_from` on.
    fn id(&self, by_id_from: i16, id: Uuid) -> Option<Uuid> {
        (self.version >= by_id_from).then_some(id)
    }
}

/// Removes the denied items and returns each with its error code.
fn take_refused<T>(all: &mut Vec<T>, refusal: impl Fn(&T) -> Option<i16>) -> Vec<(T, i16)> {
    let mut errors = Vec::new();
    let taken: Vec<T> =
        all.extract_if(.., |it| refusal(it).map(|error| errors.push(error)).is_some()).collect();
    taken.into_iter().zip(errors).collect()
}

/// Rewrites the handler's encoded response body: adds the denied resources and removes those that the client
/// may not see.
pub type Complete = Box<dyn FnOnce(Bytes) -> Result<Vec<u8>, GuardError>>;

/// The outcome of authorizing a request, which the caller must act on.
pub enum Verdict {
    /// Pass the request to the handler unchanged.
    Allowed,
    /// Pass the handler the replacement body, or the original if `None`. Its response must then go through
    /// the filter.
    Partly(Option<Vec<u8>>, Complete),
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
enum Left<R: Request> {
    /// Handle the request unchanged.
    Whole,
    /// Handle the request unchanged, then filter the response.
    Watched(Completed<R>),
    /// Handle the modified request, then filter the response.
    Part(Completed<R>),
    /// Handle the modified request.
    Changed,
    /// Send this response without calling the handler.
    Nothing(R::Response),
    Closed,
}

type Completed<R> = Box<dyn FnOnce(&mut <R as Request>::Response)>;

fn part<R: Request>(complete: impl FnOnce(&mut R::Response) + 'static) -> Left<R> {
    Left::Part(Box::new(complete))
}

fn watched<R: Request>(complete: impl FnOnce(&mut R::Response) + 'static) -> Left<R> {
    Left::Watched(Box::new(complete))
}

/// Decodes a request, runs `check` on it and encodes the outcome.
fn typed<R: Request<Response: 'static> + 'static>(
    asked: Asked<'_>,
    access: &Access,
    check: impl FnOnce(&mut R, &Access, Asked<'_>) -> Left<R>,
) -> Result<Verdict, GuardError> {
    let version = asked.version;
    let written = |request: &R| {
        let mut body = Vec::new();
        request.encode(&mut body, version).map(|()| body)
    };
    let completing = |complete: Completed<R>| -> Complete {
        Box::new(move |answer: Bytes| {
            let mut answer = R::Response::decode_sharing(&answer, version)?;
            complete(&mut answer);
            encoded(&answer, version)
        })
    };
    let mut request = R::decode_front(asked.body, version)?;
    Ok(match check(&mut request, access, asked) {
        Left::Whole => Verdict::Allowed,
        Left::Watched(complete) => Verdict::Partly(None, completing(complete)),
        Left::Part(complete) => Verdict::Partly(Some(written(&request)?), completing(complete)),
        Left::Changed => Verdict::Changed(written(&request)?),
        Left::Nothing(answer) => Verdict::Denied(encoded(&answer, version)?),
        Left::Closed => Verdict::Closed,
    })
}

fn encoded<M: Message>(answer: &M, version: i16) -> Result<Vec<u8>, GuardError> {
    let mut body = Vec::new();
    answer.encode(&mut body, version)?;
    Ok(body)
}

const TOPIC_DENIED: i16 = ErrorCode::TopicAuthorizationFailed as i16;
const UNKNOWN_ID: i16 = ErrorCode::UnknownTopicId as i16;
const GROUP_DENIED: i16 = ErrorCode::GroupAuthorizationFailed as i16;
const CLUSTER_DENIED: i16 = ErrorCode::ClusterAuthorizationFailed as i16;
const ID_DENIED: i16 = ErrorCode::TransactionalIdAuthorizationFailed as i16;

/// The value of an `authorized_operations` field that the client did not request.
const NOT_ASKED: i32 = i32::MIN;

/// Returns Kafka's default error message for an authorization error code.
fn sentence(code: i16) -> Option<String> {
    let text = match code {
        TOPIC_DENIED => "Topic authorization failed.",
        UNKNOWN_ID => "This server does not host this topic ID.",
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
pub fn check(asked: Asked<'_>, access: &Access) -> Result<Verdict, GuardError> {
    use ApiKey::*;
    match asked.api {
        // These are needed to authenticate, or disclose no protected resource.
        ApiVersions | SaslHandshake | SaslAuthenticate | GetTelemetrySubscriptions | PushTelemetry => {
            Ok(Verdict::Allowed)
        }
        // The handler checks that the principal is the token's owner or one of its renewers.
        RenewDelegationToken | ExpireDelegationToken => Ok(Verdict::Allowed),
        CreateDelegationToken => typed(asked, access, tokens::create),
        DescribeDelegationToken => typed(asked, access, tokens::describe),

        Produce => records::produce(asked, access),
        Fetch if asked.listener == Listener::Broker => records::fetch(asked, access),
        ListOffsets => typed(asked, access, records::list_offsets),
        DeleteRecords => typed(asked, access, records::delete_records),
        OffsetForLeaderEpoch => typed(asked, access, records::offset_for_leader_epoch),
        DescribeProducers => typed(asked, access, records::describe_producers),

        Metadata => typed(asked, access, topics::metadata),
        DescribeTopicPartitions => typed(asked, access, topics::describe_partitions),
        CreateTopics => typed(asked, access, topics::create),
        DeleteTopics => typed(asked, access, topics::delete),
        CreatePartitions => typed(asked, access, topics::create_partitions),

        OffsetCommit => typed(asked, access, groups::commit),
        OffsetFetch => typed(asked, access, groups::fetch_offsets),
        OffsetDelete => typed(asked, access, groups::delete_offsets),
        FindCoordinator => typed(asked, access, members::find_coordinator),
        JoinGroup => typed(asked, access, members::join),
        SyncGroup => typed(asked, access, members::sync),
        Heartbeat => typed(asked, access, members::heartbeat),
        LeaveGroup => typed(asked, access, members::leave),
        DescribeGroups => typed(asked, access, members::describe),
        ListGroups => typed(asked, access, members::list),
        DeleteGroups => typed(asked, access, members::delete),
        ConsumerGroupHeartbeat => typed(asked, access, modern::consumer_heartbeat),
        ConsumerGroupDescribe => typed(asked, access, modern::describe_consumers),
        ShareGroupHeartbeat => typed(asked, access, modern::share_heartbeat),
        ShareGroupDescribe => typed(asked, access, modern::describe_shares),
        StreamsGroupHeartbeat => typed(asked, access, modern::streams_heartbeat),
        StreamsGroupDescribe => typed(asked, access, modern::describe_streams),
        StreamsGroupTopologyDescriptionUpdate => typed(asked, access, modern::describe_topology),

        InitProducerId => typed(asked, access, transactions::init_producer_id),
        AddPartitionsToTxn => typed(asked, access, transactions::add_partitions),
        AddOffsetsToTxn => typed(asked, access, transactions::add_offsets),
        EndTxn => typed(asked, access, transactions::end),
        WriteTxnMarkers => typed(asked, access, transactions::write_markers),
        TxnOffsetCommit => typed(asked, access, transactions::commit_offsets),
        DescribeTransactions => typed(asked, access, transactions::describe),
        ListTransactions => typed(asked, access, transactions::list),

        DescribeConfigs => typed(asked, access, configs::describe),
        AlterConfigs => typed(asked, access, configs::alter),
        IncrementalAlterConfigs => typed(asked, access, configs::alter_incremental),
        ListConfigResources => typed(asked, access, configs::list_resources),

        DescribeCluster => typed(asked, access, cluster::describe),
        CreateAcls => typed(asked, access, cluster::create_acls),
        DeleteAcls => typed(asked, access, cluster::delete_acls),
        AlterReplicaLogDirs => typed(asked, access, cluster::alter_replica_log_dirs),
        AlterUserScramCredentials => typed(asked, access, cluster::alter_scram_users),
        AlterClientQuotas => typed(asked, access, cluster::alter_client_quotas),
        DescribeAcls
        | DescribeLogDirs
        | DescribeQuorum
        | DescribeUserScramCredentials
        | ListPartitionReassignments => cluster::whole(asked, access, Operation::Describe),
        AlterPartitionReassignments => typed(asked, access, cluster::reassign),
        ElectLeaders | UpdateFeatures | UnregisterBroker | UnregisterController | AddRaftVoter
        | RemoveRaftVoter => cluster::whole(asked, access, Operation::Alter),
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
        | AssignReplicasToDirs => cluster::whole(asked, access, Operation::ClusterAction),

        DescribeClientQuotas => cluster::whole(asked, access, Operation::DescribeConfigs),

        ShareFetch => typed(asked, access, shares::fetch),
        ShareAcknowledge => typed(asked, access, shares::acknowledge),
        DescribeShareGroupOffsets => typed(asked, access, shares::describe_offsets),
        AlterShareGroupOffsets => typed(asked, access, shares::alter_offsets),
        DeleteShareGroupOffsets => typed(asked, access, shares::delete_offsets),
        InitializeShareGroupState => typed(asked, access, shares::initialize_state),
        ReadShareGroupState => typed(asked, access, shares::read_state),
        WriteShareGroupState => typed(asked, access, shares::write_state),
        DeleteShareGroupState => typed(asked, access, shares::delete_state),
        ReadShareGroupStateSummary => typed(asked, access, shares::summarize_state),
    }
}

#[cfg(test)]
mod tests;
