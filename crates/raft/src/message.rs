//! Raft's requests and responses. The caller chooses their encoding, and must carry every field except
//! [`FetchResponse::batches`]. The numbers in parentheses are Kafka's API keys.

use bytes::Bytes;
use ottla_base::ids::{LeaderEpoch, Offset};

use crate::{
    Control, Endpoints, EpochEnd, Fault, HostPort, Millis, ReplicaKey, SnapshotId, VersionRange, Voter,
};

/// A request, inbound or outbound.
#[derive(Clone, PartialEq, Debug)]
#[allow(missing_docs)]
pub enum Request {
    Vote(VoteRequest),
    BeginQuorumEpoch(BeginEpochRequest),
    EndQuorumEpoch(EndEpochRequest),
    Fetch(FetchRequest),
    FetchSnapshot(FetchSnapshotRequest),
    DescribeQuorum,
    AddVoter(AddVoterRequest),
    RemoveVoter(RemoveVoterRequest),
    UpdateVoter(UpdateVoterRequest),
    /// Requests the `kraft.version` range of a would-be voter. The receiving caller must respond itself, with
    /// [`Config::kraft_versions`](crate::Config::kraft_versions), because the node refuses this request.
    ApiVersions,
}

/// The response to a [`Request`].
#[derive(Clone, PartialEq, Debug)]
#[allow(missing_docs)]
pub enum Response {
    /// A top-level error and nothing else; for requests without a partition level, the error itself.
    Refused(Fault),
    Vote(VoteResponse),
    BeginQuorumEpoch(EpochResponse),
    EndQuorumEpoch(EpochResponse),
    Fetch(FetchResponse),
    FetchSnapshot(FetchSnapshotResponse),
    DescribeQuorum(DescribeResponse),
    AddVoter(ChangeResponse),
    RemoveVoter(ChangeResponse),
    UpdateVoter(UpdateVoterResponse),
    ApiVersions(ApiVersionsResponse),
}

/// The leader according to the responding node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Leader {
    /// Its id, or `None` if unknown (-1 on the wire).
    pub id: Option<i32>,
    /// The responding node's epoch.
    pub epoch: LeaderEpoch,
    /// The leader's address on the listener that received the request.
    pub at: Option<HostPort>,
}

/// Vote (52): standard vote or pre-vote.
#[derive(Clone, PartialEq, Debug)]
pub struct VoteRequest {
    /// The cluster id. `None` is not checked.
    pub cluster_id: Option<String>,
    /// The intended recipient.
    pub voter: Option<ReplicaKey>,
    /// The candidate.
    pub candidate: ReplicaKey,
    /// The epoch that the candidate wants to win or, for a pre-vote, its current epoch.
    pub epoch: LeaderEpoch,
    /// Epoch of its last record.
    pub last_epoch: LeaderEpoch,
    /// Its log end.
    pub end_offset: Offset,
    /// Whether this is a pre-vote (KIP-996).
    pub pre_vote: bool,
}

/// The response to Vote.
#[derive(Clone, PartialEq, Debug)]
pub struct VoteResponse {
    /// Partition-level error.
    pub error: Fault,
    /// The voter's epoch and leader.
    pub leader: Leader,
    /// Whether the vote was granted.
    pub granted: bool,
}

/// BeginQuorumEpoch (53): a leader announces itself to voters that do not fetch from it.
#[derive(Clone, PartialEq, Debug)]
pub struct BeginEpochRequest {
    /// The cluster id. `None` is not checked.
    pub cluster_id: Option<String>,
    /// The intended recipient.
    pub voter: Option<ReplicaKey>,
    /// The leader.
    pub leader_id: i32,
    /// Its epoch.
    pub epoch: LeaderEpoch,
    /// Its addresses (version 1 and later).
    pub endpoints: Endpoints,
}

/// EndQuorumEpoch (54): a leader resigns and names its preferred successors.
#[derive(Clone, PartialEq, Debug)]
pub struct EndEpochRequest {
    /// The cluster id. `None` is not checked.
    pub cluster_id: Option<String>,
    /// The leader that resigns.
    pub leader_id: i32,
    /// Its epoch.
    pub epoch: LeaderEpoch,
    /// The preferred successors, most up to date first.
    pub successors: Vec<ReplicaKey>,
    /// Its addresses (version 1 and later).
    pub endpoints: Endpoints,
}

/// The response to BeginQuorumEpoch and EndQuorumEpoch.
#[derive(Clone, PartialEq, Debug)]
pub struct EpochResponse {
    /// Partition-level error.
    pub error: Fault,
    /// The responding node's leader and epoch.
    pub leader: Leader,
}

/// Fetch (1): a replica requests records, and so acknowledges those before its offset.
#[derive(Clone, PartialEq, Debug)]
pub struct FetchRequest {
    /// The cluster id. `None` is not checked.
    pub cluster_id: Option<String>,
    /// The fetching replica. A negative id means a client.
    pub replica: ReplicaKey,
    /// The fetcher's epoch.
    pub epoch: LeaderEpoch,
    /// Its log end.
    pub offset: Offset,
    /// Epoch of its last record.
    pub last_epoch: LeaderEpoch,
    /// Its high watermark, or -1 if unknown. Versions before 18 use `i64::MAX`, so a new high watermark never
    /// completes their fetch.
    pub high_watermark: Offset,
    /// How long the leader may park the request.
    pub max_wait_ms: i32,
    /// The response's size limit. At least one batch is returned regardless.
    pub max_bytes: i32,
}

/// The response to Fetch.
#[derive(Clone, PartialEq, Debug)]
pub struct FetchResponse {
    /// Partition-level error.
    pub error: Fault,
    /// The responding node's leader and epoch.
    pub leader: Leader,
    /// The leader's high watermark, -1 while unknown.
    pub high_watermark: Offset,
    /// The leader's log start.
    pub log_start: Offset,
    /// The diverging epoch: the follower must truncate and fetch again.
    pub diverging: Option<EpochEnd>,
    /// Load this snapshot first.
    pub snapshot: Option<SnapshotId>,
    /// Complete batches. Empty in a leader's [`Effect::Reply`](crate::Effect::Reply); the caller reads them
    /// from the log.
    pub records: Bytes,
    /// The metadata of each batch in `records`. The receiving caller verifies the batches and fills this in. The
    /// node appends only the batches that are listed here.
    pub batches: Vec<BatchMeta>,
}

/// One batch of a fetched run.
#[derive(Clone, PartialEq, Debug)]
pub struct BatchMeta {
    /// First offset.
    pub base_offset: Offset,
    /// Last offset.
    pub last_offset: Offset,
    /// The epoch of the leader that appended it.
    pub epoch: LeaderEpoch,
    /// Bytes of the batch in the run.
    pub len: usize,
    /// Control records with their offsets; empty for data.
    pub control: Vec<(Offset, Control)>,
    /// Whether the local log has a batch with other bytes at this offset. It matters only for the first batch of a response.
    pub conflicts: bool,
}

/// FetchSnapshot (59).
#[derive(Clone, PartialEq, Debug)]
pub struct FetchSnapshotRequest {
    /// The cluster id. `None` is not checked.
    pub cluster_id: Option<String>,
    /// The fetching replica.
    pub replica: ReplicaKey,
    /// The fetcher's epoch.
    pub epoch: LeaderEpoch,
    /// The snapshot's id.
    pub snapshot: SnapshotId,
    /// The byte position to read from.
    pub position: i64,
    /// At most this many bytes.
    pub max_bytes: i32,
}

/// The response to FetchSnapshot.
#[derive(Clone, PartialEq, Debug)]
pub struct FetchSnapshotResponse {
    /// Partition-level error.
    pub error: Fault,
    /// The responding node's leader and epoch.
    pub leader: Leader,
    /// Echo of the id; `None` when it is not there.
    pub snapshot: Option<SnapshotId>,
    /// Bytes of the whole snapshot.
    pub size: i64,
    /// Echo of the position.
    pub position: i64,
    /// The requested bytes. Empty in a leader's [`Effect::Reply`](crate::Effect::Reply); the caller reads
    /// them from the file.
    pub bytes: Bytes,
}

/// DescribeQuorum (55). Times are on the machine's own clock, `None` if never.
#[derive(Clone, PartialEq, Debug)]
pub struct DescribeResponse {
    /// Partition-level error; all else is empty then.
    pub error: Fault,
    /// The responding node's leader and epoch.
    pub leader: Leader,
    /// The high watermark, or -1 if unknown.
    pub high_watermark: Offset,
    /// Voters, the leader among them.
    pub voters: Vec<ReplicaInfo>,
    /// The non-voters that fetched within the last five minutes.
    pub observers: Vec<ReplicaInfo>,
    /// The time of the request, which the leader reports as its own last fetch and caught-up times.
    pub now: Millis,
}

/// One replica as its leader sees it.
#[derive(Clone, PartialEq, Debug)]
pub struct ReplicaInfo {
    /// Id and directory.
    pub key: ReplicaKey,
    /// Last fetch offset; -1 unknown; the leader's own log end for itself.
    pub end_offset: Offset,
    /// Last fetch.
    pub last_fetch: Option<Millis>,
    /// The last time it was caught up.
    pub last_caught_up: Option<Millis>,
    /// Listeners; empty for observers.
    pub endpoints: Endpoints,
}

/// AddRaftVoter (80).
#[derive(Clone, PartialEq, Debug)]
pub struct AddVoterRequest {
    /// The cluster id. `None` is not checked.
    pub cluster_id: Option<String>,
    /// The client's timeout.
    pub timeout_ms: i32,
    /// The new voter.
    pub voter: ReplicaKey,
    /// The new voter's endpoints.
    pub endpoints: Endpoints,
    /// Whether to respond after the commit instead of right after the append.
    pub ack_when_committed: bool,
}

/// RemoveRaftVoter (81).
#[derive(Clone, PartialEq, Debug)]
pub struct RemoveVoterRequest {
    /// The cluster id. `None` is not checked.
    pub cluster_id: Option<String>,
    /// The voter to remove.
    pub voter: ReplicaKey,
}

/// The response to AddRaftVoter and RemoveRaftVoter.
#[derive(Clone, PartialEq, Debug)]
pub struct ChangeResponse {
    /// The error.
    pub error: Fault,
    /// The error message for the user.
    pub message: Option<String>,
}

/// UpdateRaftVoter (82).
#[derive(Clone, PartialEq, Debug)]
pub struct UpdateVoterRequest {
    /// The cluster id. `None` is not checked.
    pub cluster_id: Option<String>,
    /// The sender's epoch.
    pub epoch: LeaderEpoch,
    /// The sender's current voter entry.
    pub voter: Voter,
}

/// The response to UpdateRaftVoter.
#[derive(Clone, PartialEq, Debug)]
pub struct UpdateVoterResponse {
    /// The error.
    pub error: Fault,
    /// The responding node's leader and epoch.
    pub leader: Leader,
}

/// The parts of an ApiVersions response that Raft uses.
#[derive(Clone, PartialEq, Debug)]
pub struct ApiVersionsResponse {
    /// Top-level error.
    pub error: Fault,
    /// The `kraft.version` range among the supported features.
    pub kraft_versions: Option<VersionRange>,
}
