//! Envelope (key 58): a client request that a broker forwards to the active controller (KIP-590). Served only
//! on controller listeners.

use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::frame::LENGTH_BYTES;
use ottla_protocol::messages::{EnvelopeRequest, EnvelopeResponse};
use ottla_protocol::{ApiKey, ErrorCode};
use tracing::info;

use crate::controller::Client;
use crate::reply::{CloseReason, Outcome, Reply};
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
    dispatch: fn(&Call<'_>) -> Result<Outcome, CloseReason>,
) -> Result<Outcome, CloseReason> {
    let envelope: EnvelopeRequest = call.owned()?;
    let (thread, to) = (call.thread.clone(), call.reply_to());
    let client = match Client::of(&envelope) {
        Ok(_) if !call.services().controller().is_active() => Err(ErrorCode::NotController),
        client => client,
    };
    let context = match client {
        Ok(client) => Arc::new(RequestContext::forwarded(client, &call.context.listener_name)),
        Err(code) => return call.reply(&error_response(code)),
    };
    Ok(Outcome::Delayed(Box::pin(async move {
        let inner = Call::read(&thread, &context, &envelope.request_data);
        let response = match inner {
            Ok(inner) if !is_forwardable(inner.api()) => {
                return to.with(&error_response(ErrorCode::InvalidRequest));
            }
            Ok(inner) => match dispatch(&inner) {
                Ok(outcome) => {
                    outcome.reply(Err(CloseReason::Other("the forwarded request produced no response"))).await
                }
                Err(reason) => Err(reason),
            },
            Err(reason) => Err(reason),
        };
        to.with(&response.map_or_else(|reason| error_response(code(&reason)), wrap))
    })))
}

/// Wraps a response, without its length prefix, in an Envelope response.
fn wrap(response: Reply) -> EnvelopeResponse {
    if !response.inserts.is_empty() {
        return error_response(ErrorCode::UnknownServerError);
    }
    let response_data = Some(Bytes::from(response.bytes).slice(LENGTH_BYTES..));
    EnvelopeResponse { response_data, error_code: 0 }
}

fn error_response(code: ErrorCode) -> EnvelopeResponse {
    EnvelopeResponse { response_data: None, error_code: code.code() }
}

fn code(reason: &CloseReason) -> ErrorCode {
    if let CloseReason::ControllerUnavailable(_) = reason {
        // The forwarding broker then looks for the new controller.
        return ErrorCode::NotController;
    }
    info!("rejected a forwarded request: {reason}");
    match reason {
        CloseReason::Body { .. }
        | CloseReason::Head(_)
        | CloseReason::ResponseTooLarge { .. }
        | CloseReason::OverLimit { .. } => ErrorCode::InvalidRequest,
        CloseReason::NotServed { .. } | CloseReason::Version { .. } => ErrorCode::UnsupportedVersion,
        _ => ErrorCode::UnknownServerError,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_controller_apis_are_forwardable() {
        assert!(is_forwardable(ApiKey::IncrementalAlterConfigs) && is_forwardable(ApiKey::CreateTopics));
        assert!(!is_forwardable(ApiKey::Envelope) && !is_forwardable(ApiKey::Produce));
    }

    #[test]
    fn close_reasons_map_to_envelope_errors() {
        use crate::controller::Unavailable;
        let lost = CloseReason::ControllerUnavailable(Unavailable::Stopped);
        assert_eq!(code(&lost), ErrorCode::NotController);
        assert_eq!(
            code(&CloseReason::NotServed { api: ApiKey::CreateTopics }),
            ErrorCode::UnsupportedVersion
        );
        let response = Reply { bytes: b"\0\0\0\x02ab".to_vec(), ..Reply::default() };
        assert_eq!(wrap(response).response_data, Some(Bytes::from_static(b"ab")));
    }
}
