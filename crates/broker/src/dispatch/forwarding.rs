//! Request forwarding (KIP-590, Kafka's `ForwardingManager`): decides whether this node or the active
//! controller handles a client request. The broker's own controller requests use the same channel
//! (`controller/forward.rs`).
//!
//! Most requests are handled locally. A request that needs the active controller goes to this node's
//! controller if that is active, and is forwarded otherwise. A handler that finds the local controller
//! inactive returns [`CloseReason::ControllerUnavailable`], and the next controller is tried. If none is
//! found before the timeout, the handler runs once more with the failure reason and builds its API's error
//! response.

use std::time::Duration;

use ottla_protocol::frame::LENGTH_BYTES;
use ottla_protocol::{ApiKey, Listener};

use crate::controller::Unavailable;
use crate::dispatch::startup;
use crate::dispatch::{self, Handler};
use crate::handle::envelope::is_forwardable;
use crate::reply::{CloseReason, Outcome, Reply};
use crate::request::{Call, OwnedCall, early};

/// How long a request may take to reach an active controller and come back (`request.timeout.ms`).
const FORWARD_TIMEOUT: Duration = Duration::from_secs(30);
const NO_RESPONSE: CloseReason = CloseReason::Other("a controller request produced no response");
/// As in Kafka, closing the connection makes the client negotiate again after an older controller has become active.
const STALE_VERSIONS: CloseReason =
    CloseReason::Other("the active controller does not support this version of the request");

/// Handles a client request: re-authentication, the wait for startup, then routing.
pub(crate) fn serve(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    if let Some(session) = &call.context.session
        && let Some(outcome) = session.intercept(call)?
    {
        return Ok(outcome);
    }
    let handler = dispatch::handler_of(call)?;
    let is_starting = call.context.listener == Listener::Broker && !call.services().lifecycle.is_serving();
    if call.api() != ApiKey::ApiVersions && (is_starting || !early::admits(call)?) {
        startup::check(call)?;
        let owned = call.to_owned_call();
        return Ok(Outcome::Delayed(Box::pin(async move {
            if is_starting && let Some(reply) = startup::wait(&owned.call()).await? {
                return Ok(reply);
            }
            early::wait(&owned.call()).await?;
            route(&owned.call(), handler)?.reply(Err(CloseReason::Starting)).await
        })));
    }
    route(call, handler)
}

fn route(call: &Call<'_>, handler: Handler) -> Result<Outcome, CloseReason> {
    match call.context.listener {
        Listener::Broker if is_forwarded_unchanged(call.api()) => {
            Ok(route_to_active_controller(call.to_owned_call(), handler))
        }
        Listener::Controller if is_forwardable(call.api()) => {
            Ok(handle_on_local_controller(call.to_owned_call(), handler))
        }
        _ => handler.run(call),
    }
}

/// Returns whether a broker forwards this API unchanged. Config changes are validated first and forwarded in
/// part. Delegation token requests are first rejected if the connection is not authenticated.
fn is_forwarded_unchanged(api: ApiKey) -> bool {
    is_forwardable(api)
        && !matches!(
            api,
            ApiKey::AlterConfigs
                | ApiKey::IncrementalAlterConfigs
                | ApiKey::CreateDelegationToken
                | ApiKey::RenewDelegationToken
                | ApiKey::ExpireDelegationToken
        )
}

/// Handles the request on this node's controller if it is active, and forwards it to the active controller
/// otherwise.
fn route_to_active_controller(mut owned: OwnedCall, handler: Handler) -> Outcome {
    Outcome::Delayed(Box::pin(async move {
        let result = {
            let call = owned.call();
            let (channel, client) = (call.services().controller().channel(), call.context.client());
            let (call, frame, client) = (&call, owned.frame(), &client);
            let local = |_| async move {
                match run_to_response(call, handler).await {
                    Err(CloseReason::ControllerUnavailable(reason)) => Err(reason),
                    response => Ok(response),
                }
            };
            let remote = |left| async move {
                let api = (call.api(), call.version());
                channel.forward(left, api, frame.clone(), client).await.map(|response| framed(&response))
            };
            channel.with_active_controller(FORWARD_TIMEOUT, local, remote).await
        };
        match result {
            Ok(response) => response,
            Err(Unavailable::Unsupported(_)) if has_common_version(&owned.call()) => Err(STALE_VERSIONS),
            Err(reason) => respond_unavailable(&mut owned, handler, reason).await,
        }
    }))
}

/// Returns whether the active controller supports any version of the request's API.
fn has_common_version(call: &Call<'_>) -> bool {
    let own = call.api().info().advertised(Listener::Broker, false);
    call.services().controller().channel().forwardable_versions(call.api(), own).is_some()
}

/// Handles the request on this node's controller, active or not. A client that connects to controllers
/// directly finds the active one itself.
fn handle_on_local_controller(mut owned: OwnedCall, handler: Handler) -> Outcome {
    Outcome::Delayed(Box::pin(async move {
        match run_to_response(&owned.call(), handler).await {
            Err(CloseReason::ControllerUnavailable(reason)) => {
                respond_unavailable(&mut owned, handler, reason).await
            }
            response => response,
        }
    }))
}

/// Runs the handler again so that it builds the error response for an unavailable controller.
async fn respond_unavailable(
    owned: &mut OwnedCall,
    handler: Handler,
    reason: Unavailable,
) -> Result<Reply, CloseReason> {
    owned.set_controller_error(reason);
    run_to_response(&owned.call(), handler).await
}

async fn run_to_response(call: &Call<'_>, handler: Handler) -> Result<Reply, CloseReason> {
    handler.run(call)?.reply(Err(NO_RESPONSE)).await
}

/// Adds the length prefix to a response that the controller returned in an Envelope.
fn framed(response: &[u8]) -> Result<Reply, CloseReason> {
    let length =
        i32::try_from(response.len()).map_err(|_| CloseReason::Other("the response is larger than 2 GiB"))?;
    let mut bytes = Vec::with_capacity(LENGTH_BYTES + response.len());
    bytes.extend_from_slice(&length.to_be_bytes());
    bytes.extend_from_slice(response);
    Ok(Reply { bytes, ..Reply::default() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forwarded_responses_get_a_length_prefix() {
        let reply = framed(b"answer").unwrap();
        assert_eq!(reply.bytes, b"\0\0\0\x06answer");
    }

    #[test]
    fn config_changes_are_not_forwarded_unchanged() {
        assert!(
            is_forwarded_unchanged(ApiKey::CreateTopics) && is_forwarded_unchanged(ApiKey::DescribeQuorum)
        );
        assert!(!is_forwarded_unchanged(ApiKey::IncrementalAlterConfigs));
        assert!(
            is_forwarded_unchanged(ApiKey::CreateAcls)
                && !is_forwarded_unchanged(ApiKey::CreateDelegationToken)
        );
    }
}
