//! The way of a client's request: the one place that decides between this node and the active controller (Kafka's
//! `ForwardingManager`). What the broker asks in its own words goes by the same channel (`controller/forward.rs`).
//!
//! Most requests are answered here. What only the active controller may decide is answered by this node's own while that is
//! active, else carried to the one that is. A handler whose question finds that this node does not lead (any more)
//! gives back [`Refusal::Undecided`]; then the next controller is tried, and when there is none in time, the handler is told so
//! and answers in its API's words.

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
const UNANSWERED: Refusal = Refusal::Told("a request that the controller decides on has an answer");

/// Answers a request of a client, now or later.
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

/// Whether a broker passes this request on as it came. Configurations are looked at first, and passed on in part;
/// whoever asks for a delegation token over a plain connection is refused first.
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

/// Answers by this node's controller while it is active, else by the one that is.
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

/// Answers by this node's controller, active or not: whoever asks a controller directly finds the active one alone.
fn by_own_controller(mut kept: KeptCall, handler: Handler) -> Outcome {
    Outcome::Later(Box::pin(async move {
        match answered(&kept.call(), handler).await {
            Err(Refusal::Undecided(why)) => told(&mut kept, handler, why).await,
            answer => answer,
        }
    }))
}

/// Has the handler say why nobody decides.
async fn told(kept: &mut KeptCall, handler: Handler, why: Unavailable) -> Result<Reply, Refusal> {
    kept.give_up(why);
    answered(&kept.call(), handler).await
}

async fn answered(call: &Call<'_>, handler: Handler) -> Result<Reply, Refusal> {
    handler.run(call)?.reply(Err(UNANSWERED)).await
}

/// A response as it goes to the client: the controller gives all of it but the length.
fn framed(answer: &[u8]) -> Result<Reply, Refusal> {
    let length = i32::try_from(answer.len()).map_err(|_| Refusal::Told("an answer of 2 GiB"))?;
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
