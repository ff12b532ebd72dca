//! Runs a handler's operation on the controller.

use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::Decision;
use ottla_protocol::Listener;
use ottla_protocol::wire::Request;

use crate::controller::{Client, ControllerContext, ControllerHost, Unavailable};
use crate::reply::CloseReason;
use crate::request::Call;

/// A handle to this node's controller for one request.
pub(super) struct OwnController {
    host: Arc<ControllerHost>,
    controller_error: Option<Unavailable>,
}

impl OwnController {
    pub(super) fn of(call: &Call<'_>) -> OwnController {
        OwnController {
            host: call.services().controller().clone(),
            controller_error: call.controller_error().cloned(),
        }
    }

    /// Runs `decide`, commits its records and waits until this node's metadata reflects them. The inner error
    /// is the reason why that failed.
    ///
    /// # Errors
    /// Returns [`CloseReason::ControllerUnavailable`] if this node is not the active controller. The handler
    /// must propagate it, so that the dispatcher can try the active controller.
    pub(super) async fn submit<R: Send + 'static>(
        &self,
        timeout_ms: i32,
        decide: impl FnOnce(&mut ControllerContext<'_>) -> Decision<R> + Send + 'static,
    ) -> Result<Result<R, Unavailable>, CloseReason> {
        if let Some(why) = &self.controller_error {
            return Ok(Err(why.clone()));
        }
        match self.host.execute(timeout_ms, decide).await {
            Err(why @ (Unavailable::NotController | Unavailable::Stopped)) => {
                Err(CloseReason::ControllerUnavailable(why))
            }
            result => Ok(result),
        }
    }
}

/// Sends a request that a handler has validated or rebuilt to the controller, on behalf of a client. A broker
/// listener forwards it to the active controller; a controller listener uses only the local one.
pub(super) struct Decider {
    own: OwnController,
    version: i16,
    /// The client to forward for; `None` on a controller listener.
    client: Option<Client>,
}

impl Decider {
    pub(super) fn of(call: &Call<'_>) -> Decider {
        let client = (call.context.listener == Listener::Broker).then(|| call.context.client());
        Decider { own: OwnController::of(call), version: call.version(), client }
    }

    /// Runs `decide` locally or forwards `request`.
    ///
    /// # Errors
    /// See [`OwnController::submit`].
    pub(super) async fn decide<R: Request<Response: Send> + Send + Sync + 'static>(
        &self,
        request: R,
        timeout: Duration,
        decide: impl Fn(&R, &mut ControllerContext<'_>) -> Decision<R::Response> + Clone + Send + Sync + 'static,
    ) -> Result<Result<R::Response, Unavailable>, CloseReason> {
        let host = &self.own.host;
        match &self.client {
            Some(client) => {
                Ok(host.decide_or_forward((request, self.version), client, timeout, decide).await)
            }
            None => {
                let timeout_ms = i32::try_from(timeout.as_millis()).unwrap_or(i32::MAX);
                self.own.submit(timeout_ms, move |cx| decide(&request, cx)).await
            }
        }
    }
}
