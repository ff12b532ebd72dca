//! Records administrative requests in the audit log. The node to which the client is connected does so, because only it knows the
//! client ID, and because the active controller may be Apache Kafka's.

use std::sync::Arc;

use bytes::Bytes;
use ottla_audit::Event;
use ottla_audit::changes::{self, Exchange};
use ottla_metadata::Image;
use ottla_protocol::ApiKey;
use ottla_protocol::messages::OffsetCommitRequestView;
use tokio::sync::oneshot;

use super::throttling;
use crate::event_loop;
use crate::reply::{CloseReason, Outcome, Pending, Reply};
use crate::request::{Call, OwnedCall};

/// The most groups for which one connection records a commit.
const MAX_GROUPS: usize = 1_000;

/// Handles one request, and records what it changes.
pub(crate) fn serve(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    if !changes::is_administrative(call.api()) || !call.services().audit.is_enabled() || !is_change(call) {
        return throttling::serve(call);
    }
    let image = call.services().metadata.image();
    let outcome = throttling::serve(call)?;
    let mut recorder = Recorder { call: call.to_owned_call(), image, response: None };
    Ok(match outcome {
        Outcome::Reply(reply) => {
            recorder.keep(&reply);
            Outcome::Reply(reply)
        }
        Outcome::Delayed(pending) => Outcome::Delayed(recorder.follow(pending)),
        Outcome::Exclusive(pending) => Outcome::Exclusive(recorder.follow(pending)),
        Outcome::NoResponse => Outcome::NoResponse,
    })
}

/// Tells an administrator's request from those that consumers and brokers send with the same API.
fn is_change(call: &Call<'_>) -> bool {
    let client_id = call.head.client_id.unwrap_or_default();
    match call.api() {
        ApiKey::WriteTxnMarkers => !client_id.starts_with("broker-"),
        // A reset looks like the commit of a consumer that assigns its own partitions. Only a consumer keeps its connection and repeats it.
        ApiKey::OffsetCommit => reset_group(call).is_some_and(|group| {
            let recorded = call.context.recorded_groups.lock();
            is_tool(client_id) || recorded.len() < MAX_GROUPS && !recorded.contains(group)
        }),
        _ => true,
    }
}

/// Returns whether a client ID is that of an admin client, which may reset a group several times on one connection.
fn is_tool(client_id: &str) -> bool {
    client_id.starts_with("adminclient") || matches!(client_id, "ottla" | "ottla-console")
}

/// Returns the group of a commit that comes from no member, unless it is a backup's report.
fn reset_group<'a>(call: &Call<'a>) -> Option<&'a str> {
    let request: OffsetCommitRequestView<'a> = call.view().ok()?;
    let is_reset = request.generation_id_or_member_epoch < 0
        && !request.group_id.starts_with(ottla_admin::backups::GROUP_PREFIX);
    is_reset.then_some(request.group_id)
}

/// Records a request when it is dropped, so that one without a response is recorded too.
struct Recorder {
    call: OwnedCall,
    image: Arc<Image>,
    response: Option<Bytes>,
}

impl Recorder {
    fn keep(&mut self, reply: &Reply) {
        self.response =
            reply.bytes.get(self.call.call().reply_to().head_bytes()..).map(Bytes::copy_from_slice);
    }

    /// Waits for the response in a task of its own. A client could otherwise hide the outcome by disconnecting.
    fn follow(mut self, pending: Pending) -> Pending {
        let permit = self.call.call().services().audit.detached.clone().try_acquire_owned();
        let recorded = async move {
            let reply = pending.await?;
            self.keep(&reply);
            drop(self);
            Ok(reply)
        };
        let Ok(permit) = permit else { return Box::pin(recorded) };
        let (done, reply) = oneshot::channel();
        event_loop::spawn(async move {
            drop(done.send(recorded.await));
            drop(permit);
        });
        Box::pin(async move { reply.await.unwrap_or(Err(CloseReason::Other("the node is shutting down"))) })
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        let call = self.call.call();
        let (api, caller) = (call.api(), call.caller());
        let exchange = Exchange {
            api,
            version: call.version(),
            request: call.body,
            response: self.response.as_ref(),
            image: &self.image,
        };
        let is_commit = api == ApiKey::OffsetCommit;

        for change in changes::describe(&exchange) {
            if is_commit && change.outcome == ottla_audit::Outcome::Success {
                let mut recorded = call.context.recorded_groups.lock();
                let has_room = recorded.len() < MAX_GROUPS;
                recorded.extend(reset_group(&call).filter(|_| has_room).map(str::to_owned));
            }
            let mut event = Event::new(caller.clone(), api.name(), change);
            event.is_routine |= is_commit;
            call.services().audit.record(event);
        }
    }
}
