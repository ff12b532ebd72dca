//! Raft's own requests, handed to the quorum: Vote, BeginQuorumEpoch, EndQuorumEpoch, Fetch and FetchSnapshot
//! of the metadata partition, AddRaftVoter, RemoveRaftVoter, UpdateRaftVoter.
//!
//! The wire format allows many partitions, but only the metadata partition exists. Any other request is
//! rejected as in Kafka. `wire` converts between the protocol and Raft types.

mod voters;
pub(crate) mod wire;

use ottla_protocol::wire::Message;
use ottla_raft::{Request, Response};
use tokio::sync::oneshot;

use crate::controller::Unavailable;
use crate::reply::{CloseReason, Outcome, Reply, ReplyTo};
use crate::request::Call;

pub(crate) use voters::{add_voter, remove_voter, update_voter};

/// Submits a request to the quorum and responds with the result of `encode`.
pub(super) fn submit<M: Message + 'static>(
    call: &Call<'_>,
    request: Request,
    encode: impl FnOnce(Response, i16) -> M + Send + 'static,
) -> Result<Outcome, CloseReason> {
    let (sender, receiver) = oneshot::channel();
    let quorum = call.services().controller().quorum();
    // The client may have disconnected by then.
    quorum.request(&call.context.listener_name, request, move |response| _ = sender.send(response));
    Ok(Outcome::Delayed(Box::pin(respond(call.reply_to(), receiver, encode))))
}

/// A quorum that has stopped gives no response. No error code tells that to a peer, so its connection is closed. A
/// forwarded request goes to the next controller.
async fn respond<M: Message>(
    to: ReplyTo,
    receiver: oneshot::Receiver<Response>,
    encode: impl FnOnce(Response, i16) -> M,
) -> Result<Reply, CloseReason> {
    let response = receiver.await.map_err(|_| CloseReason::ControllerUnavailable(Unavailable::Stopped))?;
    to.with(&encode(response, to.version))
}

pub(crate) fn vote(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    match wire::vote(call.owned()?) {
        Some(request) => submit(call, Request::Vote(request), wire::to_vote_response),
        None => call.reply(&wire::to_vote_response(wire::INVALID, call.version())),
    }
}

pub(crate) fn begin_epoch(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    match wire::begin_epoch(call.owned()?) {
        Some(request) => submit(call, Request::BeginQuorumEpoch(request), wire::to_begin_epoch_response),
        None => call.reply(&wire::to_begin_epoch_response(wire::INVALID, call.version())),
    }
}

pub(crate) fn end_epoch(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    match wire::end_epoch(call.owned()?, call.version()) {
        Some(request) => submit(call, Request::EndQuorumEpoch(request), wire::to_end_epoch_response),
        None => call.reply(&wire::to_end_epoch_response(wire::INVALID, call.version())),
    }
}

pub(crate) fn fetch(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let version = call.version();
    match wire::fetch(call.owned()?, version) {
        Some(request) => submit(call, Request::Fetch(request), wire::to_fetch_response),
        None => call.reply(&wire::to_fetch_response(wire::INVALID, version)),
    }
}

pub(crate) fn fetch_snapshot(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    match wire::fetch_snapshot(call.owned()?) {
        Ok(request) => submit(call, Request::FetchSnapshot(request), wire::to_fetch_snapshot_response),
        Err(refused) => call.reply(&refused),
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ApiKey;

    use super::*;

    #[tokio::test]
    async fn a_stopped_quorum_gives_no_response() {
        let to = ReplyTo { api: ApiKey::Vote, version: 2, correlation_id: 1 };
        let (sender, receiver) = oneshot::channel();
        drop(sender);
        let result = respond(to, receiver, wire::to_vote_response).await;
        assert!(matches!(result, Err(CloseReason::ControllerUnavailable(Unavailable::Stopped))));
    }
}
