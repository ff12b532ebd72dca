//! Requests from nodes to the active controller: registrations, broker heartbeats, AllocateProducerIds,
//! AlterPartition (ISR changes) and AssignReplicasToDirs. Served only on controller listeners.

use ottla_protocol::messages::BrokerHeartbeatRequest;

use crate::controller::{ControllerRequest, Origin};
use crate::reply::{CloseReason, Outcome};
use crate::request::Call;

/// The timeout for requests that have none of their own.
const TIMEOUT_MS: i32 = 30_000;

/// Runs the request on this node's controller and responds with the result or the error.
pub(crate) fn handle<R: ControllerRequest>(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    decide::<R>(call, call.owned()?)
}

/// Like [`handle`], and records this connection as the one that shows the broker is alive.
pub(crate) fn broker_heartbeat(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: BrokerHeartbeatRequest = call.owned()?;
    let token = call.context.heartbeat_token.get_or_init(Default::default);
    call.services().controller().note_heartbeat_connection(request.broker_id, token);
    decide(call, request)
}

fn decide<R: ControllerRequest>(call: &Call<'_>, request: R) -> Result<Outcome, CloseReason> {
    let origin = Origin { version: call.version(), own_process: false };
    let (services, to) = (call.services().clone(), call.reply_to());
    Ok(Outcome::Delayed(Box::pin(async move {
        let decide = move |cx: &mut crate::controller::ControllerContext<'_>| request.decide(cx, origin);
        let result = services.controller().committed(TIMEOUT_MS, decide).await;
        to.with(&result.map_or_else(R::failed, |(reply, _)| reply))
    })))
}
