//! A shard's inputs and outputs: requests, responses, appends and log events.

use std::fmt;
use std::sync::Arc;

use ottla_base::ids::{ProducerEpoch, ProducerId};
pub use ottla_coordinator::{Append, AppendId, InTransaction, Marker, Record, Token};
use ottla_protocol::error_code::ErrorCode;
use ottla_protocol::messages::consumer_group_describe_response::DescribedGroup as DescribedConsumerGroup;
use ottla_protocol::messages::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::delete_groups_response::DeletableGroupResult;
use ottla_protocol::messages::describe_groups_response::DescribedGroup;
use ottla_protocol::messages::heartbeat_request::HeartbeatRequest;
use ottla_protocol::messages::heartbeat_response::HeartbeatResponse;
use ottla_protocol::messages::join_group_request::JoinGroupRequest;
use ottla_protocol::messages::join_group_response::JoinGroupResponse;
use ottla_protocol::messages::leave_group_request::LeaveGroupRequest;
use ottla_protocol::messages::leave_group_response::LeaveGroupResponse;
use ottla_protocol::messages::list_groups_request::ListGroupsRequest;
use ottla_protocol::messages::list_groups_response::ListGroupsResponse;
use ottla_protocol::messages::offset_commit_request::OffsetCommitRequest;
use ottla_protocol::messages::offset_commit_response::OffsetCommitResponse;
use ottla_protocol::messages::offset_delete_request::OffsetDeleteRequest;
use ottla_protocol::messages::offset_delete_response::OffsetDeleteResponse;
use ottla_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use ottla_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use ottla_protocol::messages::streams_group_describe_response::DescribedGroup as DescribedStreamsGroup;
use ottla_protocol::messages::streams_group_heartbeat_response::StreamsGroupHeartbeatResponse;
use ottla_protocol::messages::sync_group_request::SyncGroupRequest;
use ottla_protocol::messages::sync_group_response::SyncGroupResponse;
use ottla_protocol::messages::txn_offset_commit_request::TxnOffsetCommitRequest;
use ottla_protocol::messages::txn_offset_commit_response::TxnOffsetCommitResponse;
use uuid::Uuid;

use crate::consumer::Resolve;
use crate::shard::Assign;
use crate::share::ShareResponse;

/// The client that sent a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Client<'a> {
    /// The `client_id` of the request header, empty if null. It is the prefix of dynamic member ids.
    pub id: &'a str,
    /// The peer's address as Java prints it: `/127.0.0.1`.
    pub host: &'a str,
    /// The request's API version, which affects several responses.
    pub api_version: i16,
}

/// A request for the shard that owns its group (see [`partition_for`](crate::partition_for)).
///
/// The caller has already authorized the request and removed the entries that it answers itself: unauthorized
/// topics and, for offset commits and deletions, unknown topics and partitions.
#[derive(Debug, Clone, PartialEq)]
pub enum Request {
    /// JoinGroup. `fresh` becomes part of the member id if this join creates one.
    JoinGroup {
        /// The request, unchanged.
        request: JoinGroupRequest,
        /// A random uuid, drawn by the caller for this request.
        fresh: Uuid,
    },
    /// SyncGroup.
    SyncGroup(SyncGroupRequest),
    /// Heartbeat.
    Heartbeat(HeartbeatRequest),
    /// LeaveGroup of any version. For versions 0 to 2 the single top-level member id is used.
    LeaveGroup(LeaveGroupRequest),
    /// OffsetCommit. `topic_id` is stored with the offset (nil if unknown). For version 10 the caller
    /// resolves topic ids to names first; a topic whose name is still empty gets UNKNOWN_TOPIC_ID.
    OffsetCommit(OffsetCommitRequest),
    /// TxnOffsetCommit. The offsets become visible when the producer's transaction commits.
    TxnOffsetCommit {
        /// The request, without unknown topics.
        request: TxnOffsetCommitRequest,
        /// The log's verification guard (KIP-890). The shard only passes it back with the append.
        guard: Option<u64>,
    },
    /// Writes a transaction marker to this shard's partition (WriteTxnMarkers).
    EndTransaction {
        /// The producer and its epoch in the marker.
        producer: (ProducerId, ProducerEpoch),
        /// The transaction result and the coordinator epoch.
        marker: Marker,
    },
    /// One group of an OffsetFetch. [`offset_fetch::groups`](crate::offset_fetch::groups) splits a request
    /// and [`offset_fetch::response`](crate::offset_fetch::response) merges the results.
    ///
    /// Topics are named as in `OffsetCommit`. `topics: None` fetches all offsets, with a nil `topic_id` in
    /// the result: for version 10 the caller looks up the ids by name and drops unknown topics.
    OffsetFetch {
        /// The group and the partitions to fetch.
        group: OffsetFetchRequestGroup,
        /// Wait for in-flight commits, and return an error for partitions with an open transaction.
        require_stable: bool,
    },
    /// OffsetDelete.
    OffsetDelete(OffsetDeleteRequest),
    /// DescribeGroups, for the groups that belong to this shard.
    DescribeGroups(Vec<String>),
    /// ListGroups. The caller queries every shard and merges the lists.
    ListGroups(ListGroupsRequest),
    /// DeleteGroups, for the groups that belong to this shard.
    DeleteGroups(Vec<String>),
}

/// The response to a request for any group type, ready to be encoded in the client's version.
#[derive(Debug, Clone, PartialEq)]
pub enum Response {
    /// The JoinGroup response.
    JoinGroup(JoinGroupResponse),
    /// The SyncGroup response.
    SyncGroup(SyncGroupResponse),
    /// The Heartbeat response.
    Heartbeat(HeartbeatResponse),
    /// The LeaveGroup response.
    LeaveGroup(LeaveGroupResponse),
    /// The OffsetCommit response.
    OffsetCommit(OffsetCommitResponse),
    /// The TxnOffsetCommit response.
    TxnOffsetCommit(TxnOffsetCommitResponse),
    /// The result of writing a transaction marker: NONE once it is committed.
    EndTransaction(ErrorCode),
    /// The OffsetFetch result for one group.
    OffsetFetch(OffsetFetchResponseGroup),
    /// The OffsetDelete response.
    OffsetDelete(OffsetDeleteResponse),
    /// The DescribeGroups results.
    DescribeGroups(Vec<DescribedGroup>),
    /// The ListGroups response.
    ListGroups(ListGroupsResponse),
    /// The DeleteGroups results.
    DeleteGroups(Vec<DeletableGroupResult>),
    /// The ConsumerGroupHeartbeat response.
    ConsumerGroupHeartbeat(ConsumerGroupHeartbeatResponse),
    /// The ConsumerGroupDescribe results.
    ConsumerGroupDescribe(Vec<DescribedConsumerGroup>),
    /// The response to a [`ShareRequest`](crate::share::ShareRequest).
    Share(ShareResponse),
    /// The StreamsGroupHeartbeat response, and the internal topics that the caller must create as the
    /// client's principal.
    StreamsGroupHeartbeat(StreamsGroupHeartbeatResponse, Vec<CreatableTopic>),
    /// The StreamsGroupDescribe results.
    StreamsGroupDescribe(Vec<DescribedStreamsGroup>),
}

/// Slow work that the caller runs outside the shard, so that it does not block other groups.
#[derive(Debug, Clone, PartialEq)]
pub enum BackgroundTask {
    /// Call [`Resolve::run`] and pass the result to [`Shard::resolved`](crate::Shard::resolved).
    Resolve(Resolve),
    /// Call [`Assign::run`] and pass the result to [`Shard::assigned`](crate::Shard::assigned). The group
    /// gets no other assignment until then.
    Assign(Assign),
}

/// An event for logs and metrics.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Notice {
    /// A group began to rebalance.
    RebalanceStarted { group: Arc<str>, generation: i32, reason: String },
    /// A join phase ended with members; the group waits for the leader's assignment.
    GenerationStarted { group: Arc<str>, generation: i32, members: usize },
    /// The assignment of a generation is stored and handed out.
    RebalanceCompleted { group: Arc<str>, generation: i32 },
    /// A member was removed.
    MemberRemoved { group: Arc<str>, member: Arc<str>, reason: &'static str },
    /// The last member of a group left.
    GroupEmpty { group: Arc<str>, generation: i32 },
    /// Records of the group could not be stored.
    WriteFailed { group: Arc<str>, error: ErrorCode },
    /// Tombstones were written for expired offsets and for the groups left without offsets.
    Expired { offsets: usize, groups: usize },
}

impl fmt::Display for Notice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Notice::RebalanceStarted { group, generation, reason } => {
                write!(f, "preparing to rebalance group {group} with old generation {generation} ({reason})")
            }
            Notice::GenerationStarted { group, generation, members } => {
                write!(f, "group {group} started generation {generation} with {members} members")
            }
            Notice::RebalanceCompleted { group, generation } => {
                write!(f, "group {group} is stable in generation {generation}")
            }
            Notice::MemberRemoved { group, member, reason } => {
                write!(f, "group {group} removed member {member}: {reason}")
            }
            Notice::GroupEmpty { group, generation } => {
                write!(f, "group {group} is empty in generation {generation}")
            }
            Notice::WriteFailed { group, error } => {
                write!(f, "failed to write the records of group {group}: {error}")
            }
            Notice::Expired { offsets, groups } => {
                write!(f, "expired {offsets} offsets and {groups} groups")
            }
        }
    }
}

/// An action that a [`Shard`](crate::Shard) asks its caller to perform.
pub type Effect = ottla_coordinator::Effect<crate::Shard>;
