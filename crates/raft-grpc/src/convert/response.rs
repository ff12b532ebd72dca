//! Responses between members.

use ottla_raft::message::{
    ApiVersionsResponse, ChangeResponse, EpochResponse, FetchResponse, FetchSnapshotResponse, Leader,
    UpdateVoterResponse, VoteResponse,
};
use ottla_raft::{EpochEnd, Fault, Response};

use super::{
    Malformed, address_from_wire, address_to_wire, snapshot_from_wire, snapshot_to_wire, versions_from_wire,
};
use crate::messages as wire;
use crate::messages::raft_response::Body;

/// Encodes a response to another member. Returns `None` for responses that members never exchange.
pub(crate) fn response_to_wire(response: Response) -> Option<wire::RaftResponse> {
    let (error, leader, body) = match response {
        Response::Refused(error) => (error, None, Body::Refused(wire::RefusedResponse {})),
        Response::Vote(vote) => {
            (vote.error, Some(vote.leader), Body::Vote(wire::VoteResponse { granted: vote.granted }))
        }
        Response::BeginQuorumEpoch(begin) => {
            (begin.error, Some(begin.leader), Body::BeginEpoch(wire::BeginEpochResponse { promised_ms: 0 }))
        }
        Response::EndQuorumEpoch(end) => {
            (end.error, Some(end.leader), Body::EndEpoch(wire::EndEpochResponse {}))
        }
        Response::Fetch(fetch) => {
            let end = |end: EpochEnd| wire::EpochEnd { epoch: end.epoch, end_offset: end.end_offset };
            let body = wire::FetchResponse {
                high_watermark: fetch.high_watermark,
                log_start: fetch.log_start,
                diverging: fetch.diverging.map(end),
                snapshot: fetch.snapshot.map(snapshot_to_wire),
                records: fetch.records,
            };
            (fetch.error, Some(fetch.leader), Body::Fetch(body))
        }
        Response::FetchSnapshot(fetch) => {
            let body = wire::FetchSnapshotResponse {
                snapshot: fetch.snapshot.map(snapshot_to_wire),
                size: fetch.size,
                position: fetch.position,
                bytes: fetch.bytes,
            };
            (fetch.error, Some(fetch.leader), Body::FetchSnapshot(body))
        }
        Response::AddVoter(change) => (change.error, None, Body::AddVoter(change_to_wire(change.message))),
        Response::RemoveVoter(change) => {
            (change.error, None, Body::RemoveVoter(change_to_wire(change.message)))
        }
        Response::UpdateVoter(update) => {
            (update.error, Some(update.leader), Body::UpdateVoter(wire::UpdateVoterResponse {}))
        }
        Response::ApiVersions(versions) => {
            let range = versions.kraft_versions.unwrap_or_default();
            let (min_version, max_version) = (i32::from(range.min), i32::from(range.max));
            (versions.error, None, Body::Versions(wire::VersionsResponse { min_version, max_version }))
        }
        Response::DescribeQuorum(_) => return None,
    };
    let leader = leader.map(|leader| wire::Leader {
        id: leader.id.unwrap_or(-1),
        epoch: leader.epoch,
        at: leader.at.as_ref().map(address_to_wire),
    });
    Some(wire::RaftResponse { error: i32::from(error.code()), leader, body: Some(body) })
}

fn change_to_wire(message: Option<String>) -> wire::ChangeResponse {
    wire::ChangeResponse { message: message.unwrap_or_default() }
}

/// Returns the read lease that the responding member granted, in milliseconds.
pub(crate) fn promised_ms(response: &wire::RaftResponse) -> i64 {
    match &response.body {
        Some(Body::BeginEpoch(begun)) => begun.promised_ms,
        _ => 0,
    }
}

/// Decodes a response from another member.
pub(crate) fn response_from_wire(response: wire::RaftResponse) -> Result<Response, Malformed> {
    let error = Fault::from_code(i16::try_from(response.error).unwrap_or(i16::MIN));
    let leader = match &response.leader {
        Some(leader) => Ok(Leader {
            id: (leader.id >= 0).then_some(leader.id),
            epoch: leader.epoch,
            at: leader.at.as_ref().map(address_from_wire).transpose()?,
        }),
        None => Err(Malformed("the response has no leader field")),
    };
    let change = |change: wire::ChangeResponse| ChangeResponse {
        error,
        message: (!change.message.is_empty()).then_some(change.message),
    };
    Ok(match response.body.ok_or(Malformed("unknown response type"))? {
        Body::Refused(_) => Response::Refused(error),
        Body::Vote(vote) => Response::Vote(VoteResponse { error, leader: leader?, granted: vote.granted }),
        Body::BeginEpoch(_) => Response::BeginQuorumEpoch(EpochResponse { error, leader: leader? }),
        Body::EndEpoch(_) => Response::EndQuorumEpoch(EpochResponse { error, leader: leader? }),
        Body::Fetch(fetch) => Response::Fetch(FetchResponse {
            error,
            leader: leader?,
            high_watermark: fetch.high_watermark,
            log_start: fetch.log_start,
            diverging: fetch.diverging.map(|end| EpochEnd { epoch: end.epoch, end_offset: end.end_offset }),
            snapshot: fetch.snapshot.map(snapshot_from_wire),
            records: fetch.records,
            // The quorum decodes and verifies the batches itself.
            batches: Vec::new(),
        }),
        Body::FetchSnapshot(fetch) => Response::FetchSnapshot(FetchSnapshotResponse {
            error,
            leader: leader?,
            snapshot: fetch.snapshot.map(snapshot_from_wire),
            size: fetch.size,
            position: fetch.position,
            bytes: fetch.bytes,
        }),
        Body::AddVoter(added) => Response::AddVoter(change(added)),
        Body::RemoveVoter(removed) => Response::RemoveVoter(change(removed)),
        Body::UpdateVoter(_) => Response::UpdateVoter(UpdateVoterResponse { error, leader: leader? }),
        Body::Versions(versions) => Response::ApiVersions(ApiVersionsResponse {
            error,
            kraft_versions: Some(versions_from_wire(versions.min_version, versions.max_version)?),
        }),
    })
}
