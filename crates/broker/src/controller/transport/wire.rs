//! Converts outgoing Raft requests to Kafka protocol messages, and their responses back. The request handlers
//! do the reverse.

mod change;
mod replicate;
#[cfg(test)]
mod tests;

use ottla_protocol::messages::{
    BeginQuorumEpochRequest, BeginQuorumEpochResponse, EndQuorumEpochRequest, EndQuorumEpochResponse,
    VoteRequest, VoteResponse, begin_quorum_epoch_request as begin, end_quorum_epoch_request as end,
    vote_request,
};
use ottla_raft::message::{self, Leader};
use ottla_raft::{Fault, HostPort, ReplicaKey, Response};
use uuid::Uuid;

pub(super) use change::{add_voter, added, remove_voter, removed, update_voter, updated, versions};
pub(super) use replicate::{fetch, fetch_snapshot, fetched, fetched_snapshot};

use crate::metadata::topic_names::METADATA;

/// The first version of Vote with pre-votes.
const PRE_VOTE_FROM: i16 = 2;

/// Returns the directory id for the wire, where zero means unknown.
fn directory(key: &ReplicaKey) -> Uuid {
    key.directory.unwrap_or_default()
}

/// Builds the leader, with its address from the response's node endpoints.
fn leader(id: i32, epoch: i32, mut endpoints: impl Iterator<Item = (i32, String, u16)>) -> Leader {
    let at = endpoints.find(|(node, ..)| *node == id).map(|(_, host, port)| HostPort::new(host, port));
    Leader { id: (id >= 0).then_some(id), epoch, at }
}

/// The top-level error, if there is one.
fn top_level_error(code: i16) -> Option<Response> {
    (code != 0).then(|| Response::Refused(Fault::from_code(code)))
}

/// Builds the Vote request. Returns `None` for a pre-vote if `version` does not support it.
pub(super) fn vote(vote: &message::VoteRequest, version: i16) -> Option<VoteRequest> {
    if vote.pre_vote && version < PRE_VOTE_FROM {
        return None;
    }
    let partition = vote_request::PartitionData {
        partition_index: 0,
        replica_epoch: vote.epoch,
        replica_id: vote.candidate.id,
        replica_directory_id: directory(&vote.candidate),
        voter_directory_id: vote.voter.as_ref().map(directory).unwrap_or_default(),
        last_offset_epoch: vote.last_epoch,
        last_offset: vote.end_offset,
        pre_vote: vote.pre_vote,
    };
    let topic = vote_request::TopicData { topic_name: METADATA.to_owned(), partitions: vec![partition] };
    let voter_id = vote.voter.as_ref().map_or(-1, |voter| voter.id);
    Some(VoteRequest { cluster_id: vote.cluster_id.clone(), voter_id, topics: vec![topic] })
}

pub(super) fn voted(mut response: VoteResponse) -> Option<Response> {
    if let Some(refused) = top_level_error(response.error_code) {
        return Some(refused);
    }
    let partition = response.topics.pop()?.partitions.pop()?;
    let endpoints = response.node_endpoints.into_iter().map(|at| (at.node_id, at.host, at.port));
    Some(Response::Vote(message::VoteResponse {
        error: Fault::from_code(partition.error_code),
        leader: leader(partition.leader_id, partition.leader_epoch, endpoints),
        granted: partition.vote_granted,
    }))
}

pub(super) fn begin_epoch(request: &message::BeginEpochRequest, version: i16) -> BeginQuorumEpochRequest {
    let partition = begin::PartitionData {
        partition_index: 0,
        voter_directory_id: request.voter.as_ref().map(directory).unwrap_or_default(),
        leader_id: request.leader_id,
        leader_epoch: request.epoch,
    };
    let endpoints = request.endpoints.iter().filter(|_| version >= 1);
    let endpoints = endpoints.map(|(name, at)| begin::LeaderEndpoint {
        name: name.to_owned(),
        host: at.host.clone(),
        port: at.port,
    });
    BeginQuorumEpochRequest {
        cluster_id: request.cluster_id.clone(),
        voter_id: request.voter.as_ref().map_or(-1, |voter| voter.id),
        topics: vec![begin::TopicData { topic_name: METADATA.to_owned(), partitions: vec![partition] }],
        leader_endpoints: endpoints.collect(),
    }
}

pub(super) fn began(mut response: BeginQuorumEpochResponse) -> Option<Response> {
    if let Some(refused) = top_level_error(response.error_code) {
        return Some(refused);
    }
    let partition = response.topics.pop()?.partitions.pop()?;
    let endpoints = response.node_endpoints.into_iter().map(|at| (at.node_id, at.host, at.port));
    Some(Response::BeginQuorumEpoch(message::EpochResponse {
        error: Fault::from_code(partition.error_code),
        leader: leader(partition.leader_id, partition.leader_epoch, endpoints),
    }))
}

pub(super) fn end_epoch(request: &message::EndEpochRequest, version: i16) -> EndQuorumEpochRequest {
    let (mut successors, mut candidates, mut endpoints) = (Vec::new(), Vec::new(), Vec::new());
    if version < 1 {
        successors = request.successors.iter().map(|key| key.id).collect();
    } else {
        let candidate = |key: &ReplicaKey| end::ReplicaInfo {
            candidate_id: key.id,
            candidate_directory_id: directory(key),
        };
        candidates = request.successors.iter().map(candidate).collect();
        let endpoint = |(name, at): (&str, &HostPort)| end::LeaderEndpoint {
            name: name.to_owned(),
            host: at.host.clone(),
            port: at.port,
        };
        endpoints = request.endpoints.iter().map(endpoint).collect();
    }
    let partition = end::PartitionData {
        partition_index: 0,
        leader_id: request.leader_id,
        leader_epoch: request.epoch,
        preferred_successors: successors,
        preferred_candidates: candidates,
    };
    EndQuorumEpochRequest {
        cluster_id: request.cluster_id.clone(),
        topics: vec![end::TopicData { topic_name: METADATA.to_owned(), partitions: vec![partition] }],
        leader_endpoints: endpoints,
    }
}

pub(super) fn ended(mut response: EndQuorumEpochResponse) -> Option<Response> {
    if let Some(refused) = top_level_error(response.error_code) {
        return Some(refused);
    }
    let partition = response.topics.pop()?.partitions.pop()?;
    let endpoints = response.node_endpoints.into_iter().map(|at| (at.node_id, at.host, at.port));
    Some(Response::EndQuorumEpoch(message::EpochResponse {
        error: Fault::from_code(partition.error_code),
        leader: leader(partition.leader_id, partition.leader_epoch, endpoints),
    }))
}
