//! Conversion between Raft's messages and their protobuf form. Incoming messages are untrusted and validated
//! here.

mod request;
mod response;

use ottla_raft::{Endpoints, HostPort, ReplicaKey, SnapshotId, VersionRange};
use uuid::Uuid;

use crate::LISTENER;
use crate::messages as wire;

pub(crate) use request::{request_from_wire, request_to_wire};
pub(crate) use response::{promised_ms, response_from_wire, response_to_wire};

/// An invalid message, with the reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Malformed(&'static str);

fn key_to_wire(key: &ReplicaKey) -> wire::ReplicaKey {
    let directory_id = key.directory.map(|id| id.into_bytes().to_vec()).unwrap_or_default().into();
    wire::ReplicaKey { id: key.id, directory_id }
}

fn key_from_wire(key: &wire::ReplicaKey) -> Result<ReplicaKey, Malformed> {
    let directory = match key.directory_id.len() {
        0 => Uuid::nil(),
        _ => Uuid::from_slice(&key.directory_id).map_err(|_| Malformed("a directory id is not 16 bytes"))?,
    };
    Ok(ReplicaKey::new(key.id, directory))
}

fn needed_key(key: Option<&wire::ReplicaKey>) -> Result<ReplicaKey, Malformed> {
    key_from_wire(key.ok_or(Malformed("the replica key is missing"))?)
}

pub(crate) fn address_to_wire(at: &HostPort) -> wire::Address {
    wire::Address { host: at.host.clone(), port: u32::from(at.port) }
}

fn address_from_wire(at: &wire::Address) -> Result<HostPort, Malformed> {
    let port = u16::try_from(at.port).map_err(|_| Malformed("a port is larger than 65535"))?;
    Ok(HostPort::new(at.host.clone(), port))
}

fn endpoints_to_wire(endpoints: &Endpoints) -> Option<wire::Address> {
    endpoints.get(LISTENER).map(address_to_wire)
}

fn endpoints_from_wire(at: Option<&wire::Address>) -> Result<Endpoints, Malformed> {
    Ok(match at {
        Some(at) => Endpoints::single(LISTENER, address_from_wire(at)?),
        None => Endpoints::empty(),
    })
}

fn snapshot_to_wire(id: SnapshotId) -> wire::SnapshotId {
    wire::SnapshotId { epoch: id.epoch, end_offset: id.end_offset }
}

fn snapshot_from_wire(id: wire::SnapshotId) -> SnapshotId {
    SnapshotId { epoch: id.epoch, end_offset: id.end_offset }
}

fn versions_from_wire(min: i32, max: i32) -> Result<VersionRange, Malformed> {
    let level = |level| i16::try_from(level).map_err(|_| Malformed("a version is out of range"));
    Ok(VersionRange { min: level(min)?, max: level(max)? })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use ottla_raft::message::*;
    use ottla_raft::{EpochEnd, Fault, Request, Response, Voter};

    use super::*;

    fn key(id: i32) -> ReplicaKey {
        ReplicaKey::new(id, Uuid::from_u128(id as u128))
    }

    #[test]
    fn requests_arrive_as_they_were_sent() {
        let cluster_id = Some("c".to_owned());
        let endpoints = Endpoints::single(LISTENER, HostPort::new("h", 7));
        let snapshot = SnapshotId { epoch: 2, end_offset: 9 };
        let kraft_versions = VersionRange { min: 0, max: 1 };
        let requests = [
            Request::Vote(VoteRequest {
                cluster_id: cluster_id.clone(),
                voter: Some(key(1)),
                candidate: key(2),
                epoch: 3,
                last_epoch: 2,
                end_offset: 5,
                pre_vote: true,
            }),
            Request::BeginQuorumEpoch(BeginEpochRequest {
                cluster_id: cluster_id.clone(),
                voter: None,
                leader_id: 1,
                epoch: 3,
                endpoints: endpoints.clone(),
            }),
            Request::EndQuorumEpoch(EndEpochRequest {
                cluster_id: cluster_id.clone(),
                leader_id: 1,
                epoch: 3,
                successors: vec![key(2), key(3)],
                endpoints: Endpoints::empty(),
            }),
            Request::Fetch(FetchRequest {
                cluster_id: cluster_id.clone(),
                replica: ReplicaKey { id: 4, directory: None },
                epoch: 3,
                offset: 8,
                last_epoch: 2,
                high_watermark: -1,
                max_wait_ms: 250,
                max_bytes: 99,
            }),
            Request::FetchSnapshot(FetchSnapshotRequest {
                cluster_id: cluster_id.clone(),
                replica: key(2),
                epoch: 3,
                snapshot,
                position: 64,
                max_bytes: 99,
            }),
            Request::AddVoter(AddVoterRequest {
                cluster_id: cluster_id.clone(),
                timeout_ms: 5,
                voter: key(2),
                endpoints: endpoints.clone(),
                ack_when_committed: true,
            }),
            Request::RemoveVoter(RemoveVoterRequest { cluster_id: cluster_id.clone(), voter: key(2) }),
            Request::UpdateVoter(UpdateVoterRequest {
                cluster_id: cluster_id.clone(),
                epoch: 3,
                voter: Voter { key: key(2), endpoints, kraft_versions },
            }),
            Request::ApiVersions,
        ];
        for request in requests {
            let sent = request_to_wire("c", request.clone()).expect("a request between peers");
            assert_eq!(request_from_wire(sent), Ok(request));
        }
        assert!(request_to_wire("c", Request::DescribeQuorum).is_none());
    }

    #[test]
    fn responses_arrive_as_they_were_sent() {
        let leader = Leader { id: Some(1), epoch: 3, at: Some(HostPort::new("h", 7)) };
        let no_leader = Leader { id: None, epoch: 3, at: None };
        let snapshot = Some(SnapshotId { epoch: 2, end_offset: 9 });
        let change = ChangeResponse { error: Fault::VoterNotFound, message: Some("no".into()) };
        let responses = [
            Response::Refused(Fault::InconsistentClusterId),
            Response::Vote(VoteResponse { error: Fault::None, leader: no_leader.clone(), granted: true }),
            Response::BeginQuorumEpoch(EpochResponse { error: Fault::FencedLeaderEpoch, leader: no_leader }),
            Response::EndQuorumEpoch(EpochResponse { error: Fault::None, leader: leader.clone() }),
            Response::Fetch(FetchResponse {
                error: Fault::None,
                leader: leader.clone(),
                high_watermark: 7,
                log_start: 1,
                diverging: Some(EpochEnd { epoch: 1, end_offset: 4 }),
                snapshot,
                records: Bytes::from_static(b"batches"),
                batches: Vec::new(),
            }),
            Response::FetchSnapshot(FetchSnapshotResponse {
                error: Fault::None,
                leader: leader.clone(),
                snapshot,
                size: 70,
                position: 64,
                bytes: Bytes::from_static(b"snap"),
            }),
            Response::AddVoter(change.clone()),
            Response::RemoveVoter(ChangeResponse { message: None, ..change }),
            Response::UpdateVoter(UpdateVoterResponse { error: Fault::None, leader }),
            Response::ApiVersions(ApiVersionsResponse {
                error: Fault::None,
                kraft_versions: Some(VersionRange { min: 0, max: 1 }),
            }),
        ];
        for response in responses {
            let sent = response_to_wire(response.clone()).expect("a response between peers");
            assert_eq!(response_from_wire(sent), Ok(response));
        }
    }

    #[test]
    fn malformed_messages_are_rejected() {
        let request = |body| wire::RaftRequest { cluster_id: "c".into(), body };
        assert!(request_from_wire(request(None)).is_err());
        let key = |length| Some(wire::ReplicaKey { id: 1, directory_id: vec![1; length].into() });
        let remove = |voter| wire::raft_request::Body::RemoveVoter(wire::RemoveVoterRequest { voter });
        assert!(request_from_wire(request(Some(remove(None)))).is_err());
        assert!(request_from_wire(request(Some(remove(key(15))))).is_err());
        assert!(request_from_wire(request(Some(remove(key(16))))).is_ok());
        let at = Some(wire::Address { host: "h".into(), port: 65_536 });
        let begin = wire::BeginEpochRequest { voter: None, leader_id: 1, epoch: 1, at };
        assert!(request_from_wire(request(Some(wire::raft_request::Body::BeginEpoch(begin)))).is_err());
        assert!(response_from_wire(wire::RaftResponse::default()).is_err());
    }
}
