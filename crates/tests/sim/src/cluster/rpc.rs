//! The requests and responses between simulated nodes and clients. Controller requests are Kafka's messages.
//! Fetch and produce requests use the types that the broker's handlers pass to the replication state
//! machines.

use ottla_groups::share::{ShareRequest, ShareResponse};
use ottla_groups::{Marker, Request, Response};
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionRequest, AlterPartitionResponse,
    AssignReplicasToDirsRequest, BrokerHeartbeatRequest, BrokerHeartbeatResponse, BrokerRegistrationRequest,
    BrokerRegistrationResponse, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse,
    CreateAclsRequest, CreateTopicsRequest, DeleteAclsRequest, ElectLeadersRequest,
    IncrementalAlterConfigsRequest, StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
};
use ottla_replica::ProducerBatch;
use ottla_replication::EpochEnd;
use ottla_replication::follower::{Fetch, OffsetQuery};
use ottla_share::{Acknowledged, Acquired, SharePartitionKey};
use ottla_transactions::{Producer, Support};
use std::collections::VecDeque;
use std::fmt;
use uuid::Uuid;

/// A partition: its topic's id and its index.
pub type Key = (Uuid, i32);

/// The sender of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Party {
    /// A process on a node.
    Node { index: usize, incarnation: u64 },
    /// A producer.
    Client(usize),
    /// A new producer that pipelines its batches.
    Pipeline,
    /// A member of a classic consumer group.
    Member(usize),
    /// A member of a KIP-848 consumer group or a streams group.
    Consumer(usize),
    /// A member of a share group.
    Sharer(usize),
    /// A principal whose requests are authorized.
    Person(usize),
    /// A worker that reads and writes in transactions.
    Worker(usize),
    /// The `read_committed` consumer of the workers' output.
    Reader,
    /// A sender that ignores the response.
    Nobody,
}

/// A request to a node.
#[derive(Debug, Clone)]
pub enum NodeRequest {
    Register(BrokerRegistrationRequest),
    Heartbeat(BrokerHeartbeatRequest),
    AlterPartition(AlterPartitionRequest),
    CreateTopics(CreateTopicsRequest),
    Reassign(AlterPartitionReassignmentsRequest),
    AlterConfigs(IncrementalAlterConfigsRequest),
    Elect(ElectLeadersRequest),
    AssignDirs(AssignReplicasToDirsRequest),
    CreateAcls(CreateAclsRequest),
    DeleteAcls(DeleteAclsRequest),
    Fetch {
        key: Key,
        replica: i32,
        broker_epoch: i64,
        fetch: Fetch,
    },
    /// The fetch of a damaged replica.
    RepairFetch {
        key: Key,
        fetch: Fetch,
    },
    Offset {
        key: Key,
        query: OffsetQuery,
    },
    Produce {
        key: Key,
        acks_all: bool,
        number: u64,
        records: Vec<u8>,
        /// The transactional producer, if any.
        producer: Option<InTransaction>,
    },
    /// Several `acks=all` produce requests on one connection, each with its write number and batch.
    Pipeline {
        key: Key,
        batches: VecDeque<(u64, Vec<u8>)>,
    },
    /// A request to the group coordinator of a `__consumer_offsets` partition.
    Group {
        index: i32,
        version: i16,
        request: Box<Request>,
    },
    /// A consumer group heartbeat (KIP-848).
    ConsumerGroup {
        index: i32,
        request: Box<ConsumerGroupHeartbeatRequest>,
    },
    /// A streams group heartbeat.
    StreamsGroup {
        index: i32,
        request: Box<StreamsGroupHeartbeatRequest>,
    },
    /// A share group request.
    ShareGroup {
        index: i32,
        request: Box<ShareRequest>,
    },
    /// To the share coordinator on a partition of `__share_group_state`.
    ShareState {
        index: i32,
        of: SharePartitionKey,
        request: Box<ottla_share::Request>,
    },
    /// Acquires up to `most` records for a share group member.
    ShareFetch {
        of: SharePartitionKey,
        member: String,
        most: i64,
    },
    /// Acknowledges acquired records.
    ShareAcknowledge {
        of: SharePartitionKey,
        member: String,
        ranges: Vec<Acknowledged>,
    },
    /// Closes a member's share session.
    ShareLeave {
        group: String,
        member: String,
    },
    /// To the coordinator on a partition of `__transaction_state`.
    Transaction {
        index: i32,
        request: Box<ottla_transactions::Request>,
    },
    /// Writes a transaction marker to a partition.
    Mark {
        key: Key,
        producer: (i64, i16),
        marker: Marker,
    },
    /// A `read_committed` fetch from a leader whose epoch is at least `epoch`.
    Read {
        key: Key,
        from: i64,
        epoch: i32,
    },
}

/// A producer that writes in a transaction.
#[derive(Debug, Clone)]
pub struct InTransaction {
    pub producer: Producer,
    pub support: Support,
    /// The log's verification guard, set once the coordinator has verified the transaction.
    pub guard: Option<u64>,
}

/// The response to a `read_committed` fetch.
#[derive(Debug, Clone)]
pub struct Read {
    pub bytes: Vec<u8>,
    /// The producer id and first offset of each aborted transaction in `bytes`.
    pub aborted: Vec<(i64, i64)>,
    pub epoch: i32,
    /// Whether the leader knows which transaction markers are replicated. A leader that has just opened its
    /// log assumes that all are, as in Apache Kafka: the outcomes it exposes are decided, but their markers
    /// may have to be written again.
    pub knows_replicated_ends: bool,
}

/// The response to a follower's fetch.
#[derive(Debug, Clone)]
pub struct Fetched {
    pub diverging: Option<EpochEnd>,
    pub records: Vec<u8>,
    pub high_watermark: i64,
    pub log_start: i64,
    pub has_gaps: bool,
}

impl Fetched {
    pub fn borrowed(&self) -> ottla_replica::Fetched<'_> {
        let Fetched { diverging, ref records, high_watermark, log_start, has_gaps } = *self;
        ottla_replica::Fetched { diverging, records, high_watermark, log_start, has_gaps }
    }
}

/// A response from a node.
#[derive(Debug, Clone)]
pub enum NodeResponse {
    /// The node is not the active controller, or lost that role before the result was committed.
    NotController,
    /// The connection was refused.
    Refused,
    Registered(BrokerRegistrationResponse),
    Beat(BrokerHeartbeatResponse),
    Altered(AlterPartitionResponse),
    /// The response to any admin request.
    Administered,
    Fetched(Result<Fetched, ErrorCode>),
    Offset(Result<i64, ErrorCode>),
    Produced(Result<i64, ErrorCode>),
    /// The node does not lead the coordinator's partition.
    NotCoordinator,
    Group(Box<Response>),
    Transaction(Box<ottla_transactions::Response>),
    Read(Result<Read, ErrorCode>),
    ConsumerGroup(Box<ConsumerGroupHeartbeatResponse>),
    StreamsGroup(Box<StreamsGroupHeartbeatResponse>),
    ShareGroup(Box<ShareResponse>),
    ShareState(Box<ottla_share::Response>),
    Shared(Result<Vec<Acquired>, ErrorCode>),
    Acknowledged(Result<(), ErrorCode>),
}

/// The sender's context for handling a response.
#[derive(Debug, Clone)]
pub enum Purpose {
    BrokerLifecycle,
    Proposals,
    Fetch {
        key: Key,
        asked: Fetch,
    },
    Offset {
        key: Key,
        asked: OffsetQuery,
    },
    Repair {
        key: Key,
    },
    Write,
    /// One batch of a [`NodeRequest::Pipeline`].
    Pipelined {
        key: Key,
        number: u64,
        batch: ProducerBatch,
    },
    /// A transaction request between nodes; the sender keeps the details.
    TxnRequest,
    /// A share state request; the sender keeps the details.
    ShareState,
    Nothing,
}

/// The destination of a response.
#[derive(Debug, Clone)]
pub struct Route {
    pub party: Party,
    pub id: u64,
    pub purpose: Purpose,
}

impl fmt::Display for Party {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Party::Node { index, .. } => write!(f, "{}", index + 1),
            Party::Client(client) => write!(f, "client {client}"),
            Party::Member(member) => write!(f, "member {member}"),
            Party::Consumer(consumer) => write!(f, "consumer {consumer}"),
            Party::Sharer(sharer) => write!(f, "sharer {sharer}"),
            Party::Person(person) => write!(f, "person {person}"),
            Party::Worker(worker) => write!(f, "worker {worker}"),
            Party::Pipeline => write!(f, "pipeline"),
            Party::Reader => write!(f, "reader"),
            Party::Nobody => write!(f, "nobody"),
        }
    }
}

/// Formats a request for the trace. The text must include every field that a node's decisions depend on.
impl fmt::Display for NodeRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NodeRequest::Register(it) => {
                write!(
                    f,
                    "Register {} {} after {}",
                    it.broker_id, it.incarnation_id, it.previous_broker_epoch
                )
            }
            NodeRequest::Heartbeat(it) => write!(
                f,
                "Heartbeat {} of {} at {}, leaves: {}, cordoned: {:?}",
                it.broker_id,
                it.broker_epoch,
                it.current_metadata_offset,
                it.want_shut_down,
                it.cordoned_log_dirs
            ),
            NodeRequest::AlterPartition(it) => {
                write!(f, "AlterPartition by {} of {}", it.broker_id, it.broker_epoch)?;
                for data in it.topics.iter().flat_map(|topic| &topic.partitions) {
                    let isr = data.new_isr_with_epochs.iter().map(|it| (it.broker_id, it.broker_epoch));
                    let isr: Vec<_> = isr.collect();
                    let (index, epoch, version) =
                        (data.partition_index, data.leader_epoch, data.partition_epoch);
                    write!(f, " -{index} in {epoch} version {version} {isr:?}")?;
                }
                Ok(())
            }
            NodeRequest::CreateTopics(it) => write!(f, "CreateTopics {}", it.topics.len()),
            NodeRequest::AlterConfigs(it) => {
                let changes: Vec<_> =
                    it.resources[0].configs.iter().map(|it| (&it.name, &it.value)).collect();
                write!(f, "AlterConfigs {changes:?}")
            }
            NodeRequest::Reassign(it) => {
                let parts = it.topics.iter().flat_map(|topic| &topic.partitions);
                let parts: Vec<_> = parts.map(|it| (it.partition_index, &it.replicas)).collect();
                write!(f, "Reassign {parts:?}")
            }
            NodeRequest::AssignDirs(it) => write!(f, "AssignDirs {} of {}", it.broker_id, it.broker_epoch),
            NodeRequest::Elect(it) => write!(f, "Elect {}", it.election_type),
            NodeRequest::CreateAcls(it) => write!(f, "CreateAcls {:?}", it.creations),
            NodeRequest::DeleteAcls(it) => write!(f, "DeleteAcls {:?}", it.filters),
            NodeRequest::Fetch { key, replica, broker_epoch, fetch } => write!(
                f,
                "Fetch -{} by {replica} of {broker_epoch} in {} from {} of {:?}, committed {}",
                key.1, fetch.leader_epoch, fetch.offset, fetch.last_epoch, fetch.high_watermark
            ),
            NodeRequest::RepairFetch { key, fetch } => {
                write!(f, "RepairFetch -{} in {} from {}", key.1, fetch.leader_epoch, fetch.offset)
            }
            NodeRequest::Offset { key, query } => {
                write!(f, "Offset -{} in {} {:?}", key.1, query.leader_epoch, query.which)
            }
            NodeRequest::Produce { key, acks_all, number, records, producer } => {
                write!(f, "Produce -{} {number}, {} bytes, all: {acks_all}", key.1, records.len())?;
                producer.iter().try_for_each(|of| write!(f, " {of:?}"))
            }
            NodeRequest::Pipeline { key, batches } => {
                write!(f, "Pipeline -{} {:?}", key.1, batches.iter().map(|it| it.0).collect::<Vec<_>>())
            }
            NodeRequest::Transaction { index, request } => write!(f, "-{index} {request:?}"),
            NodeRequest::ConsumerGroup { index, request: it } => {
                let (group, member, epoch) = (&it.group_id, &it.member_id, it.member_epoch);
                let owned = it.topic_partitions.iter().flatten().map(|it| &it.partitions);
                write!(f, "-{index} ConsumerGroupHeartbeat {group} {member} in {epoch}, owns {:?}", {
                    owned.collect::<Vec<_>>()
                })
            }
            NodeRequest::StreamsGroup { index, request: it } => {
                let (group, member, epoch) = (&it.group_id, &it.member_id, it.member_epoch);
                let has = [&it.active_tasks, &it.standby_tasks, &it.warmup_tasks]
                    .map(|tasks| tasks.iter().flatten().map(|it| &it.partitions).collect::<Vec<_>>());
                write!(f, "-{index} StreamsGroupHeartbeat {group} {member} in {epoch}, has {has:?}")
            }
            NodeRequest::ShareGroup { index, request } => write!(f, "-{index} {request:?}"),
            NodeRequest::ShareState { index, of, request } => write!(f, "-{index} {of} {request:?}"),
            NodeRequest::ShareFetch { of, member, most } => write!(f, "ShareFetch {of} by {member}, {most}"),
            NodeRequest::ShareAcknowledge { of, member, ranges } => {
                write!(f, "{member} of {of} acknowledges {ranges:?}")
            }
            NodeRequest::ShareLeave { group, member } => write!(f, "{member} of {group} closes its session"),
            NodeRequest::Mark { key, producer, marker } => {
                write!(f, "Mark -{} {producer:?} {marker:?}", key.1)
            }
            NodeRequest::Read { key, from, epoch } => write!(f, "Read -{} in {epoch} from {from}", key.1),
            NodeRequest::Group { index, request, .. } => {
                write!(f, "-{index} ")?;
                match &**request {
                    Request::JoinGroup { request: it, .. } => {
                        let (member, instance) = (&it.member_id, it.group_instance_id.as_deref());
                        write!(f, "JoinGroup {} {member} {instance:?}", it.group_id)
                    }
                    Request::SyncGroup(it) => {
                        let shares =
                            it.assignments.iter().map(|share| (&share.member_id, &share.assignment[..]));
                        let shares: Vec<_> = shares.collect();
                        let (group, member) = (&it.group_id, &it.member_id);
                        write!(f, "SyncGroup {group} {} {member} {shares:?}", it.generation_id)
                    }
                    Request::Heartbeat(it) => {
                        write!(f, "Heartbeat {} {} {}", it.group_id, it.generation_id, it.member_id)
                    }
                    Request::OffsetCommit(it) => {
                        let (group, member) = (&it.group_id, &it.member_id);
                        write!(f, "OffsetCommit {group} {} {member}", it.generation_id_or_member_epoch)?;
                        let partitions = it.topics.iter().flat_map(|topic| &topic.partitions);
                        partitions.into_iter().try_for_each(|it| {
                            let (index, offset) = (it.partition_index, it.committed_offset);
                            write!(f, " {index}: {offset} {:?}", it.committed_metadata)
                        })
                    }
                    other => write!(f, "{other:?}"),
                }
            }
        }
    }
}

/// Formats a response for the trace.
impl fmt::Display for NodeResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NodeResponse::Registered(it) => write!(f, "Registered {} {}", it.error_code, it.broker_epoch),
            NodeResponse::Beat(it) => {
                write!(f, "Beat {} fenced {} stop {}", it.error_code, it.is_fenced, it.should_shut_down)
            }
            NodeResponse::Altered(it) => {
                write!(f, "Altered {}", it.error_code)?;
                for data in it.topics.iter().flat_map(|topic| &topic.partitions) {
                    let (index, code, version) =
                        (data.partition_index, data.error_code, data.partition_epoch);
                    write!(f, " -{index} {code} version {version} {:?}", data.isr)?;
                }
                Ok(())
            }
            NodeResponse::Fetched(Ok(it)) => {
                let (bytes, committed) = (it.records.len(), it.high_watermark);
                write!(f, "{bytes} bytes, committed {committed}, diverging {:?}", it.diverging)
            }
            NodeResponse::NotController
            | NodeResponse::NotCoordinator
            | NodeResponse::Refused
            | NodeResponse::Administered => {
                write!(f, "{self:?}")
            }
            NodeResponse::Group(response) => match &**response {
                Response::JoinGroup(it) => {
                    let (generation, leader) = (it.generation_id, &it.leader);
                    write!(f, "Joined {} {generation} {} led by {leader}", it.error_code, it.member_id)
                }
                Response::SyncGroup(it) => write!(f, "Synced {} {:?}", it.error_code, &it.assignment[..]),
                Response::OffsetCommit(it) => {
                    let partitions = it.topics.iter().flat_map(|topic| &topic.partitions);
                    let codes: Vec<_> = partitions.map(|it| (it.partition_index, it.error_code)).collect();
                    write!(f, "Committed {codes:?}")
                }
                Response::OffsetFetch(it) => {
                    write!(f, "Offsets {}", it.error_code)?;
                    let mut partitions = it.topics.iter().flat_map(|topic| &topic.partitions);
                    partitions.try_for_each(|it| {
                        let (index, offset) = (it.partition_index, it.committed_offset);
                        write!(f, " {index}: {offset} {:?}", it.metadata)
                    })
                }
                other => write!(f, "{other:?}"),
            },
            NodeResponse::Transaction(response) => write!(f, "{response:?}"),
            NodeResponse::ConsumerGroup(it) => {
                let reads = it.assignment.iter().flat_map(|it| &it.topic_partitions).map(|it| &it.partitions);
                let (code, epoch) = (it.error_code, it.member_epoch);
                write!(f, "Beat {code} in {epoch}, reads {:?}", reads.collect::<Vec<_>>())
            }
            NodeResponse::StreamsGroup(it) => {
                let has = [&it.active_tasks, &it.standby_tasks, &it.warmup_tasks]
                    .map(|tasks| tasks.iter().flatten().map(|it| &it.partitions).collect::<Vec<_>>());
                write!(f, "Beat {} in {}, has {has:?}", it.error_code, it.member_epoch)
            }
            NodeResponse::ShareGroup(it) => write!(f, "{it:?}"),
            NodeResponse::ShareState(it) => write!(f, "{it:?}"),
            NodeResponse::Shared(it) => write!(f, "Shared {it:?}"),
            NodeResponse::Acknowledged(it) => write!(f, "Acknowledged {it:?}"),
            NodeResponse::Read(Ok(it)) => {
                write!(f, "Read {} bytes in {}, aborted {:?}", it.bytes.len(), it.epoch, it.aborted)
            }
            NodeResponse::Read(Err(error)) => write!(f, "Read {error:?}"),
            NodeResponse::Fetched(Err(error)) => write!(f, "Fetched {error:?}"),
            NodeResponse::Offset(found) => write!(f, "Offset {found:?}"),
            NodeResponse::Produced(done) => write!(f, "Produced {done:?}"),
        }
    }
}
