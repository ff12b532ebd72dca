//! Envelope on the inter-broker listener, with which the HTTP API of one broker uses the others.
//!
//! Apache Kafka serves Envelope only on controllers, and closes the connection here, so a request never runs with the node's own
//! permissions by mistake. The first byte of `request_data` is a [`Kind`].

use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{EnvelopeRequest, EnvelopeResponse};
use ottla_security::authorizer::{Operation, Resource};

use super::{Call, RequestContext, early};
use crate::controller::Client;
use crate::reply::{CloseReason, Outcome};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Kind {
    /// Every later request on the connection is that of the Envelope's client. An unspecified address keeps the connection's.
    Act = 1,
    /// The same, and the client may also use the HTTP API's state topic and transactional IDs.
    ActWithState = 2,
    /// The rest is a message for this broker's HTTP API.
    Forward = 3,
}

impl Kind {
    #[cfg(feature = "schema-registry")]
    pub(crate) fn message(self, rest: &[u8]) -> Bytes {
        [&[self as u8], rest].concat().into()
    }
}

fn response(error: ErrorCode, response_data: Option<Bytes>) -> EnvelopeResponse {
    EnvelopeResponse { error_code: error.code(), response_data }
}

/// Handles an Envelope on a broker listener. Also returns the connection's new context, if it has one.
#[cold]
pub(crate) fn handle(call: &Call<'_>) -> Result<(Outcome, Option<Arc<RequestContext>>), CloseReason> {
    let (services, context) = (call.services(), call.context);
    let is_inter_broker =
        context.listener_name.eq_ignore_ascii_case(&services.config.file().listeners.inter_broker_name);
    if !is_inter_broker || call.version() != 0 {
        return Err(CloseReason::NotServed { api: call.api() });
    }
    let finish = |error| call.reply(&response(error, None)).map(|outcome| (outcome, None));
    if let Some(session) = &context.session
        && let Some(outcome) = session.intercept(call)?
    {
        return Ok((outcome, None));
    }
    if !services.lifecycle.is_serving() || !early::admits(call)? {
        return finish(ErrorCode::BrokerNotAvailable);
    }
    if let Some(authorization) = services.authorization.as_ref().filter(|it| !it.is_loaded()) {
        if !services.controller().is_initial_load_complete(&services.metadata.image()) {
            return finish(ErrorCode::BrokerNotAvailable);
        }
        authorization.complete_initial_load();
    }
    if call.access().is_some_and(|access| !access.authorize(Operation::ClusterAction, Resource::Cluster)) {
        return finish(ErrorCode::ClusterAuthorizationFailed);
    }
    let envelope: EnvelopeRequest = call.owned()?;
    let first = envelope.request_data.first().copied();
    match [Kind::Act, Kind::ActWithState, Kind::Forward].into_iter().find(|kind| Some(*kind as u8) == first) {
        None => finish(ErrorCode::InvalidRequest),
        Some(Kind::Forward) => {
            let Some(receive) = services.http_receiver.get() else {
                return finish(ErrorCode::UnsupportedVersion);
            };
            let (received, to) = (receive(envelope.request_data.slice(1..)), call.reply_to());
            let reply = async move {
                let message = received.await;
                to.with(&response(
                    if message.is_some() { ErrorCode::None } else { ErrorCode::BrokerNotAvailable },
                    message,
                ))
            };
            Ok((Outcome::Exclusive(Box::pin(reply)), None))
        }
        Some(kind) => match Client::of(&envelope) {
            Ok(client) => {
                let context = context.acting_for(client, kind == Kind::ActWithState);
                Ok((call.reply(&response(ErrorCode::None, None))?, Some(Arc::new(context))))
            }
            Err(error) => finish(error),
        },
    }
}
