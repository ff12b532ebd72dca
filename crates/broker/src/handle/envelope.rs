//! Envelope (key 58): a client request that a broker forwards to the active controller (KIP-590). Served only
//! on controller listeners.

use std::rc::Rc;

use bytes::Bytes;
use ottla_protocol::frame::LENGTH_BYTES;
use ottla_protocol::messages::{EnvelopeRequest, EnvelopeResponse};
use ottla_protocol::{ApiKey, ErrorCode};
use tracing::info;

use crate::controller::Client;
use crate::reply::{Outcome, Refusal, Reply};
use crate::request::{Call, RequestContext};

/// Returns whether an Envelope may carry this API.
pub(crate) fn is_forwardable(api: ApiKey) -> bool {
    matches!(
        api,
        ApiKey::CreateTopics
            | ApiKey::DeleteTopics
            | ApiKey::CreateAcls
            | ApiKey::DeleteAcls
            | ApiKey::AlterConfigs
            | ApiKey::CreatePartitions
            | ApiKey::CreateDelegationToken
            | ApiKey::RenewDelegationToken
            | ApiKey::ExpireDelegationToken
            | ApiKey::ElectLeaders
            | ApiKey::IncrementalAlterConfigs
            | ApiKey::AlterPartitionReassignments
            | ApiKey::ListPartitionReassignments
            | ApiKey::AlterClientQuotas
            | ApiKey::AlterUserScramCredentials
            | ApiKey::DescribeQuorum
            | ApiKey::UpdateFeatures
            | ApiKey::UnregisterBroker
            | ApiKey::UnregisterController
            | ApiKey::AddRaftVoter
            | ApiKey::RemoveRaftVoter
    )
}

/// Handles the embedded request with `dispatch`, as the client that the Envelope names.
pub(crate) fn handle(
    call: &Call<'_>,
    dispatch: fn(&Call<'_>) -> Result<Outcome, Refusal>,
) -> Result<Outcome, Refusal> {
    let envelope: EnvelopeRequest = call.owned()?;
    let (thread, to) = (call.thread.clone(), call.reply_to());
    let client = match Client::of(&envelope) {
        Ok(_) if !call.services().controller().is_active() => Err(ErrorCode::NotController),
        client => client,
    };
    let context = match client {
        Ok(client) => Rc::new(RequestContext::forwarded(client, &call.context.listener_name)),
        Err(code) => return call.reply(&refused(code)),
    };
    Ok(Outcome::Later(Box::pin(async move {
        let inner = Call::read(&thread, &context, &envelope.request_data);
        let answer = match inner {
            Ok(inner) if !is_forwardable(inner.api()) => return to.with(&refused(ErrorCode::InvalidRequest)),
            Ok(inner) => match dispatch(&inner) {
                Ok(outcome) => {
                    outcome.reply(Err(Refusal::Told("the forwarded request produced no response"))).await
                }
                Err(refusal) => Err(refusal),
            },
            Err(refusal) => Err(refusal),
        };
        to.with(&answer.map_or_else(|refusal| refused(code(&refusal)), sealed))
    })))
}

/// Wraps a response, without its length prefix, in an Envelope response.
fn sealed(answer: Reply) -> EnvelopeResponse {
    if !answer.inserts.is_empty() {
        return refused(ErrorCode::UnknownServerError);
    }
    let response_data = Some(Bytes::from(answer.bytes).slice(LENGTH_BYTES..));
    EnvelopeResponse { response_data, error_code: 0 }
}

fn refused(code: ErrorCode) -> EnvelopeResponse {
    EnvelopeResponse { response_data: None, error_code: code.code() }
}

fn code(refusal: &Refusal) -> ErrorCode {
    if let Refusal::Undecided(_) = refusal {
        // The forwarding broker then looks for the new controller.
        return ErrorCode::NotController;
    }
    info!("rejected a forwarded request: {refusal}");
    match refusal {
        Refusal::Body { .. } | Refusal::Head(_) => ErrorCode::InvalidRequest,
        Refusal::NotServed { .. } | Refusal::Version { .. } => ErrorCode::UnsupportedVersion,
        _ => ErrorCode::UnknownServerError,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_controllers_decide_travels_in_envelopes() {
        assert!(is_forwardable(ApiKey::IncrementalAlterConfigs) && is_forwardable(ApiKey::CreateTopics));
        assert!(!is_forwardable(ApiKey::Envelope) && !is_forwardable(ApiKey::Produce));
    }

    #[test]
    fn whoever_passed_a_request_on_learns_what_to_do() {
        use crate::controller::Unavailable;
        let lost = Refusal::Undecided(Unavailable::Stopped);
        assert_eq!(code(&lost), ErrorCode::NotController);
        assert_eq!(code(&Refusal::NotServed { api: ApiKey::CreateTopics }), ErrorCode::UnsupportedVersion);
        let answer = Reply { bytes: b"\0\0\0\x02ab".to_vec(), ..Reply::default() };
        assert_eq!(sealed(answer).response_data, Some(Bytes::from_static(b"ab")));
    }
}
