//! Changes of the voter set (KIP-853).

use ottla_protocol::ErrorCode;
use ottla_protocol::messages::update_raft_voter_response::CurrentLeader;
use ottla_protocol::messages::{
    AddRaftVoterRequest, AddRaftVoterResponse, RemoveRaftVoterRequest, RemoveRaftVoterResponse,
    UpdateRaftVoterRequest, UpdateRaftVoterResponse,
};
use ottla_raft::message::{AddVoterRequest, RemoveVoterRequest, UpdateVoterRequest};
use ottla_raft::{Endpoints, HostPort, ReplicaKey, Request, Response, VersionRange, Voter};

use crate::reply::{CloseReason, Outcome};
use crate::request::Call;

pub(crate) fn add_voter(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: AddRaftVoterRequest = call.owned()?;
    let listeners = request.listeners.into_iter().map(|at| (at.name, HostPort::new(at.host, at.port)));
    let request = Request::AddVoter(AddVoterRequest {
        cluster_id: request.cluster_id,
        timeout_ms: request.timeout_ms,
        voter: ReplicaKey::new(request.voter_id, request.voter_directory_id),
        endpoints: Endpoints::from_pairs(listeners),
        ack_when_committed: call.version() < 1 || request.ack_when_committed,
    });
    super::submit(call, request, |response, _| {
        let (error_code, error_message) = changed(response);
        AddRaftVoterResponse { error_code, error_message, ..Default::default() }
    })
}

pub(crate) fn remove_voter(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: RemoveRaftVoterRequest = call.owned()?;
    let request = Request::RemoveVoter(RemoveVoterRequest {
        cluster_id: request.cluster_id,
        voter: ReplicaKey::new(request.voter_id, request.voter_directory_id),
    });
    super::submit(call, request, |response, _| {
        let (error_code, error_message) = changed(response);
        RemoveRaftVoterResponse { error_code, error_message, ..Default::default() }
    })
}

/// Returns the error code and message of a voter change.
fn changed(response: Response) -> (i16, Option<String>) {
    match response {
        Response::AddVoter(change) | Response::RemoveVoter(change) => (change.error.code(), change.message),
        Response::Refused(fault) => (fault.code(), None),
        _ => (ErrorCode::UnknownServerError.code(), None),
    }
}

pub(crate) fn update_voter(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: UpdateRaftVoterRequest = call.owned()?;
    let listeners = request.listeners.into_iter().map(|at| (at.name, HostPort::new(at.host, at.port)));
    let versions = request.kraft_version_feature;
    let request = Request::UpdateVoter(UpdateVoterRequest {
        cluster_id: request.cluster_id,
        epoch: request.current_leader_epoch,
        voter: Voter {
            key: ReplicaKey::new(request.voter_id, request.voter_directory_id),
            endpoints: Endpoints::from_pairs(listeners),
            kraft_versions: VersionRange {
                min: versions.min_supported_version,
                max: versions.max_supported_version,
            },
        },
    });
    super::submit(call, request, |response, _| updated(response))
}

fn updated(response: Response) -> UpdateRaftVoterResponse {
    let failed = |error_code| UpdateRaftVoterResponse { error_code, ..Default::default() };
    match response {
        Response::UpdateVoter(update) => {
            let at = update.leader.at.unwrap_or_else(|| HostPort::new("", 0));
            UpdateRaftVoterResponse {
                current_leader: CurrentLeader {
                    leader_id: update.leader.id.unwrap_or(-1),
                    leader_epoch: update.leader.epoch,
                    host: at.host,
                    port: at.port.into(),
                },
                ..failed(update.error.code())
            }
        }
        Response::Refused(fault) => failed(fault.code()),
        _ => failed(ErrorCode::UnknownServerError.code()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_raft::Fault;
    use ottla_raft::message::{ChangeResponse, Leader, UpdateVoterResponse};

    #[test]
    fn error_codes_and_messages_are_preserved() {
        let change = ChangeResponse { error: Fault::DuplicateVoter, message: Some("there is one".into()) };
        assert_eq!(changed(Response::AddVoter(change)), (126, Some("there is one".into())));
        assert_eq!(changed(Response::Refused(Fault::InconsistentClusterId)), (104, None));
    }

    #[test]
    fn updates_name_the_leader() {
        let at = Some(HostPort::new("h", 9));
        let leader = Leader { id: Some(3), epoch: 8, at };
        let response = updated(Response::UpdateVoter(UpdateVoterResponse { error: Fault::None, leader }));
        let actual = response.current_leader;
        assert_eq!(
            (actual.leader_id, actual.leader_epoch, actual.host.as_str(), actual.port),
            (3, 8, "h", 9)
        );
    }
}
