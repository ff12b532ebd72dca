//! Requests between members.

use ottla_raft::message::{
    AddVoterRequest, BeginEpochRequest, EndEpochRequest, FetchRequest, FetchSnapshotRequest,
    RemoveVoterRequest, UpdateVoterRequest, VoteRequest,
};
use ottla_raft::{Request, Voter};

use super::{
    Malformed, endpoints_from_wire, endpoints_to_wire, key_from_wire, key_to_wire, needed_key,
    snapshot_from_wire, snapshot_to_wire, versions_from_wire,
};
use crate::messages as wire;
use crate::messages::raft_request::Body;

/// Encodes a request to another member. Returns `None` for requests that members never exchange.
pub(crate) fn request_to_wire(cluster_id: &str, request: Request) -> Option<wire::RaftRequest> {
    let body = match request {
        Request::Vote(vote) => Body::Vote(wire::VoteRequest {
            voter: vote.voter.as_ref().map(key_to_wire),
            candidate: Some(key_to_wire(&vote.candidate)),
            epoch: vote.epoch,
            last_epoch: vote.last_epoch,
            end_offset: vote.end_offset,
            pre_vote: vote.pre_vote,
        }),
        Request::BeginQuorumEpoch(begin) => Body::BeginEpoch(wire::BeginEpochRequest {
            voter: begin.voter.as_ref().map(key_to_wire),
            leader_id: begin.leader_id,
            epoch: begin.epoch,
            at: endpoints_to_wire(&begin.endpoints),
        }),
        Request::EndQuorumEpoch(end) => Body::EndEpoch(wire::EndEpochRequest {
            leader_id: end.leader_id,
            epoch: end.epoch,
            successors: end.successors.iter().map(key_to_wire).collect(),
            at: endpoints_to_wire(&end.endpoints),
        }),
        Request::Fetch(fetch) => Body::Fetch(wire::FetchRequest {
            replica: Some(key_to_wire(&fetch.replica)),
            epoch: fetch.epoch,
            offset: fetch.offset,
            last_epoch: fetch.last_epoch,
            high_watermark: fetch.high_watermark,
            max_wait_ms: fetch.max_wait_ms,
            max_bytes: fetch.max_bytes,
        }),
        Request::FetchSnapshot(fetch) => Body::FetchSnapshot(wire::FetchSnapshotRequest {
            replica: Some(key_to_wire(&fetch.replica)),
            epoch: fetch.epoch,
            snapshot: Some(snapshot_to_wire(fetch.snapshot)),
            position: fetch.position,
            max_bytes: fetch.max_bytes,
        }),
        Request::AddVoter(add) => Body::AddVoter(wire::AddVoterRequest {
            timeout_ms: add.timeout_ms,
            voter: Some(key_to_wire(&add.voter)),
            at: endpoints_to_wire(&add.endpoints),
            ack_when_committed: add.ack_when_committed,
        }),
        Request::RemoveVoter(remove) => {
            Body::RemoveVoter(wire::RemoveVoterRequest { voter: Some(key_to_wire(&remove.voter)) })
        }
        Request::UpdateVoter(update) => Body::UpdateVoter(wire::UpdateVoterRequest {
            epoch: update.epoch,
            voter: Some(key_to_wire(&update.voter.key)),
            at: endpoints_to_wire(&update.voter.endpoints),
            min_version: i32::from(update.voter.kraft_versions.min),
            max_version: i32::from(update.voter.kraft_versions.max),
        }),
        Request::ApiVersions => Body::Versions(wire::VersionsRequest {}),
        Request::DescribeQuorum => return None,
    };
    Some(wire::RaftRequest { cluster_id: cluster_id.to_owned(), body: Some(body) })
}

/// Decodes a request from another member. The Raft state machine checks its cluster id.
pub(crate) fn request_from_wire(request: wire::RaftRequest) -> Result<Request, Malformed> {
    let cluster_id = Some(request.cluster_id);
    Ok(match request.body.ok_or(Malformed("unknown request type"))? {
        Body::Vote(vote) => Request::Vote(VoteRequest {
            cluster_id,
            voter: vote.voter.as_ref().map(key_from_wire).transpose()?,
            candidate: needed_key(vote.candidate.as_ref())?,
            epoch: vote.epoch,
            last_epoch: vote.last_epoch,
            end_offset: vote.end_offset,
            pre_vote: vote.pre_vote,
        }),
        Body::BeginEpoch(begin) => Request::BeginQuorumEpoch(BeginEpochRequest {
            cluster_id,
            voter: begin.voter.as_ref().map(key_from_wire).transpose()?,
            leader_id: begin.leader_id,
            epoch: begin.epoch,
            endpoints: endpoints_from_wire(begin.at.as_ref())?,
        }),
        Body::EndEpoch(end) => Request::EndQuorumEpoch(EndEpochRequest {
            cluster_id,
            leader_id: end.leader_id,
            epoch: end.epoch,
            successors: end.successors.iter().map(key_from_wire).collect::<Result<_, _>>()?,
            endpoints: endpoints_from_wire(end.at.as_ref())?,
        }),
        Body::Fetch(fetch) => Request::Fetch(FetchRequest {
            cluster_id,
            replica: needed_key(fetch.replica.as_ref())?,
            epoch: fetch.epoch,
            offset: fetch.offset,
            last_epoch: fetch.last_epoch,
            high_watermark: fetch.high_watermark,
            max_wait_ms: fetch.max_wait_ms,
            max_bytes: fetch.max_bytes,
        }),
        Body::FetchSnapshot(fetch) => Request::FetchSnapshot(FetchSnapshotRequest {
            cluster_id,
            replica: needed_key(fetch.replica.as_ref())?,
            epoch: fetch.epoch,
            snapshot: snapshot_from_wire(fetch.snapshot.ok_or(Malformed("the snapshot id is missing"))?),
            position: fetch.position,
            max_bytes: fetch.max_bytes,
        }),
        Body::AddVoter(add) => Request::AddVoter(AddVoterRequest {
            cluster_id,
            timeout_ms: add.timeout_ms,
            voter: needed_key(add.voter.as_ref())?,
            endpoints: endpoints_from_wire(add.at.as_ref())?,
            ack_when_committed: add.ack_when_committed,
        }),
        Body::RemoveVoter(remove) => {
            Request::RemoveVoter(RemoveVoterRequest { cluster_id, voter: needed_key(remove.voter.as_ref())? })
        }
        Body::UpdateVoter(update) => Request::UpdateVoter(UpdateVoterRequest {
            cluster_id,
            epoch: update.epoch,
            voter: Voter {
                key: needed_key(update.voter.as_ref())?,
                endpoints: endpoints_from_wire(update.at.as_ref())?,
                kraft_versions: versions_from_wire(update.min_version, update.max_version)?,
            },
        }),
        Body::Versions(_) => Request::ApiVersions,
    })
}
