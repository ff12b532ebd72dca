//! What each API checks, before its handler and behind it. One table has a row for every API: what has none does not
//! compile, and what is not known to be allowed is denied.
//!
//! A handler knows nothing of rights. What is denied is taken out of its request, and put into its answer; where an answer
//! leaves out what the client may not know of, it is looked through.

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

/// What is known of topics when a request comes.
pub trait Topics {
    /// The name of the topic of that id.
    fn name(&self, id: Uuid) -> Option<String>;

    /// Whether there is one of that name.
    fn exists(&self, name: &str) -> bool;

    /// Whether one that is asked for may come into being by that.
    fn are_made_on_demand(&self) -> bool;
}

/// One request.
#[derive(Clone, Copy)]
pub struct Asked<'a> {
    /// The API.
    pub api: ApiKey,
    /// Its version.
    pub version: i16,
    /// The request behind its head.
    pub body: &'a [u8],
    /// Who serves it.
    pub listener: Listener,
    /// The topics.
    pub topics: &'a Arc<dyn Topics>,
}

impl Asked<'_> {
    /// Why a topic may not be used that the request has by its id, or else by its name. An id that is not known is refused here:
    /// the handler may know it a moment later, or while it waits, and nobody would have decided.
    fn refusal(&self, access: &Access, operation: Operation, name: &str, id: Option<Uuid>) -> Option<i16> {
        let decide = |name: &str| (!access.may(operation, Resource::Topic(name))).then_some(TOPIC_DENIED);
        match id {
            None => decide(name),
            Some(id) => self.topics.name(id).map_or(Some(UNKNOWN_ID), |name| decide(&name)),
        }
    }

    /// An id, if this version is one of those from `by_id_from` on.
    fn id(&self, by_id_from: i16, id: Uuid) -> Option<Uuid> {
        (self.version >= by_id_from).then_some(id)
    }
}

/// Takes those out that are refused, each with its error.
fn take_refused<T>(all: &mut Vec<T>, refusal: impl Fn(&T) -> Option<i16>) -> Vec<(T, i16)> {
    let mut errors = Vec::new();
    let taken: Vec<T> =
        all.extract_if(.., |it| refusal(it).map(|error| errors.push(error)).is_some()).collect();
    taken.into_iter().zip(errors).collect()
}

/// Completes the body of an answer.
pub type Complete = Box<dyn FnOnce(Bytes) -> Result<Vec<u8>, GuardError>>;

/// What is to be done with a request.
pub enum Verdict {
    /// The handler has it as it came.
    Allowed,
    /// The handler has it as it came, or this instead; its answer is completed.
    Partly(Option<Vec<u8>>, Complete),
    /// The handler has this instead.
    Changed(Vec<u8>),
    /// This is the answer.
    Denied(Vec<u8>),
    /// The connection ends: the client wants no answer.
    Closed,
}

/// A request, or an answer, that cannot be read or written.
#[derive(Debug, Error)]
pub enum GuardError {
    /// The request is malformed.
    #[error("{0}")]
    Decode(#[from] DecodeError),
    /// The answer has no room for it in this version.
    #[error("{0}")]
    Encode(#[from] EncodeError),
}

/// What is left of a request of type `R`.
enum Left<R: Request> {
    /// All.
    Whole,
    /// All; the answer is completed.
    Watched(Completed<R>),
    /// What the request is now; the answer is completed.
    Part(Completed<R>),
    /// What the request is now.
    Changed,
    /// Nothing.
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

/// Reads a request, has it checked, and writes what came of it.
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

/// Nobody asked which operations are allowed.
const NOT_ASKED: i32 = i32::MIN;

/// The standard sentence of a code, which answers give where they have room for one.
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

/// Checks one request of somebody who is no super user.
///
/// # Errors
/// [`GuardError`] for a request that cannot be read.
pub fn check(asked: Asked<'_>, access: &Access) -> Result<Verdict, GuardError> {
    use ApiKey::*;
    match asked.api {
        // Who asks for these is to be known by them, or learns nothing.
        ApiVersions | SaslHandshake | SaslAuthenticate | GetTelemetrySubscriptions | PushTelemetry => {
            Ok(Verdict::Allowed)
        }
        // Whoever holds a token is asked whose it is.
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
