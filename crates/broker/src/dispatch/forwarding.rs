//! Request forwarding (KIP-590, Kafka's `ForwardingManager`): decides whether this node or the active
//! controller handles a client request. The broker's own controller requests use the same channel
//! (`controller/forward.rs`).
//!
//! Most requests are handled locally. A request that needs the active controller goes to this node's
//! controller if that is active, and is forwarded otherwise. A handler that finds the local controller
//! inactive returns [`Refusal::Undecided`], and the next controller is tried. If none is found before the
//! timeout, the handler runs once more with the failure reason and builds its API's error response.

use std::time::Duration;

use ottla_protocol::frame::LENGTH_BYTES;
use ottla_protocol::{ApiKey, Listener};

use crate::controller::Unavailable;
use crate::dispatch::early;
use crate::dispatch::{self, Handler};
use crate::handle::envelope::is_forwardable;
use crate::reply::{Outcome, Refusal, Reply};
use crate::request::{Call, KeptCall};

/// How long a request may take to reach an active controller and come back (`request.timeout.ms`).
const FORWARD: Duration = Duration::from_secs(30);
const UNANSWERED: Refusal = Refusal::Told("a controller request produced no response");

/// Handles a client request: re-authentication, the wait for startup, then routing.
pub(crate) fn serve(call: &Call<'_>) -> Result<Outcome, Refusal> {
    if let Some(session) = &call.context.session
        && let Some(outcome) = session.meet(call)?
    {
        return Ok(outcome);
    }
    let handler = dispatch::handler_of(call)?;
    let is_early = call.context.listener == Listener::Broker && !call.services().life.is_serving();
    if is_early && call.api() != ApiKey::ApiVersions {
        early::check(call)?;
        let kept = call.keep();
        return Ok(Outcome::Later(Box::pin(async move {
            match early::wait(&kept.call()).await? {
                Some(reply) => Ok(reply),
                None => route(&kept.call(), handler)?.reply(Err(Refusal::NotYet)).await,
            }
        })));
    }
    route(call, handler)
}

fn route(call: &Call<'_>, handler: Handler) -> Result<Outcome, Refusal> {
    call.services().requests.note(call.api());
    match call.context.listener {
        Listener::Broker if is_passed_on(call.api()) => Ok(by_active_controller(call.keep(), handler)),
        Listener::Controller if is_forwardable(call.api()) => Ok(by_own_controller(call.keep(), handler)),
        _ => handler.run(call),
    }
}

/// Returns whether a broker forwards this API unchanged. Config changes are validated first and forwarded in
/// part. Delegation token requests are first rejected if the connection is not authenticated.
fn is_passed_on(api: ApiKey) -> bool {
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
fn by_active_controller(mut kept: KeptCall, handler: Handler) -> Outcome {
    Outcome::Later(Box::pin(async move {
        let settled = {
            let call = kept.call();
            let (channel, client) = (call.services().controller().channel(), call.context.client());
            let here = async |_| match answered(&call, handler).await {
                Err(Refusal::Undecided(why)) => Err(why),
                answer => Ok(answer),
            };
            let there = async |attempts: &mut _| {
                channel.forward(attempts, kept.frame().clone(), &client).await.map(|answer| framed(&answer))
            };
            channel.settle(FORWARD, here, there).await
        };
        match settled {
            Ok(answer) => answer,
            Err(why) => told(&mut kept, handler, why).await,
        }
    }))
}

/// Handles the request on this node's controller, active or not. A client that connects to controllers
/// directly finds the active one itself.
fn by_own_controller(mut kept: KeptCall, handler: Handler) -> Outcome {
    Outcome::Later(Box::pin(async move {
        match answered(&kept.call(), handler).await {
            Err(Refusal::Undecided(why)) => told(&mut kept, handler, why).await,
            answer => answer,
        }
    }))
}

/// Runs the handler again so that it builds the error response for an unavailable controller.
async fn told(kept: &mut KeptCall, handler: Handler, why: Unavailable) -> Result<Reply, Refusal> {
    kept.give_up(why);
    answered(&kept.call(), handler).await
}

async fn answered(call: &Call<'_>, handler: Handler) -> Result<Reply, Refusal> {
    handler.run(call)?.reply(Err(UNANSWERED)).await
}

/// Adds the length prefix to a response that the controller returned in an Envelope.
fn framed(answer: &[u8]) -> Result<Reply, Refusal> {
    let length =
        i32::try_from(answer.len()).map_err(|_| Refusal::Told("the response is larger than 2 GiB"))?;
    let mut bytes = Vec::with_capacity(LENGTH_BYTES + answer.len());
    bytes.extend_from_slice(&length.to_be_bytes());
    bytes.extend_from_slice(answer);
    Ok(Reply { bytes, inserts: Vec::new(), last: false })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_framed_again() {
        let reply = framed(b"answer").unwrap();
        assert_eq!(reply.bytes, b"\0\0\0\x06answer");
    }

    #[test]
    fn configurations_are_looked_at_before_they_are_passed_on() {
        assert!(is_passed_on(ApiKey::CreateTopics) && is_passed_on(ApiKey::DescribeQuorum));
        assert!(!is_passed_on(ApiKey::IncrementalAlterConfigs));
        assert!(is_passed_on(ApiKey::CreateAcls) && !is_passed_on(ApiKey::CreateDelegationToken));
    }
}
