//! Authorization by Open Policy Agent. A request whose decisions are cached is handled immediately. Any other waits, with
//! the later requests of its connection, and its handler runs only when its decisions are known.
//!
//! Some decisions only shape the response, such as those that filter a listing. The response waits for these.

use std::sync::Arc;

use ottla_config::Resource;
use ottla_protocol::messages::IncrementalAlterConfigsRequest;
use ottla_protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use ottla_protocol::{ApiKey, Listener};
use ottla_security::authorizer::Access;
use ottla_security::authorizer::opa::{Decisions, RequestInfo};
use ottla_security::guard::{AuthorizationResult, ResponseFilter};

use super::HandlerFn;
use super::authorization::{self, TopicLookup};
use crate::handle;
use crate::handle::envelope::is_forwardable;
use crate::reply::{CloseReason, Outcome, Reply};
use crate::request::{Call, OwnedCall};
use crate::security::opa::{Opa, OpaRequest};

/// The result of a request's checks, and what they were made with.
struct Checked {
    result: AuthorizationResult,
    lookup: Arc<TopicLookup>,
    access: Access,
}

/// Authorizes the request of a principal that is not a super user, and runs its handler on the authorized part.
pub(super) fn run(
    call: &Call<'_>,
    handler: HandlerFn,
    opa: &Arc<Opa>,
    access: &Access,
) -> Result<Outcome, CloseReason> {
    let request = opa.begin(describe(call, access), access);
    if let Some(checked) = request.attempt(|access| check(call, handler, &request, access))? {
        return proceed(call, handler, &request, checked?);
    }
    let owned = call.to_owned_call();
    Ok(Outcome::Exclusive(Box::pin(async move {
        let call = owned.call();
        let checked =
            request.settle(call.frame().len(), |access| check(&call, handler, &request, access)).await??;
        let outcome = proceed(&call, handler, &request, checked)?;
        drop(owned);
        // With acks=0 nothing is sent.
        outcome.reply(Ok(Reply::default())).await
    })))
}

/// Returns whether the request changes log levels, which the broker does itself.
fn changes_loggers(call: &Call<'_>) -> bool {
    let is_logger = |resource: &AlterConfigsResource| resource.resource_type == Resource::BrokerLogger.wire();
    call.api() == ApiKey::IncrementalAlterConfigs
        && call
            .owned::<IncrementalAlterConfigsRequest>()
            .is_ok_and(|request| request.resources.iter().any(is_logger))
}

/// Describes a request for the policy.
fn describe(call: &Call<'_>, access: &Access) -> RequestInfo {
    let (context, services) = (call.context, call.services());
    let config = services.config.peek();
    let listeners = &config.listeners;
    // Kafka authorizes these on the controller. The policy sees the same, whichever node is the active controller.
    let is_for_controller = context.listener == Listener::Broker
        && is_forwardable(call.api())
        && !authorization::is_delegation_token_api(call.api())
        && !changes_loggers(call);
    let listener = match listeners.controller_names.first() {
        Some(name) if is_for_controller => name.as_str(),
        _ => &*context.listener_name,
    };
    let protocol = listeners.protocols.iter().find(|(name, _)| name == listener);
    let local = services.lifecycle.bound().iter().find(|(name, _)| **name == *context.listener_name);
    let local = local.map(|(_, address)| address.to_string()).unwrap_or_default();
    let mut request = RequestInfo::new(access.principal.clone(), call.api(), call.version());
    request.host = access.host.to_string();
    request.listener_name = listener.to_owned();
    request.security_protocol = protocol.map_or("", |(_, protocol)| protocol.name());
    request.connection_id = format!("{local}-{}:{}-0-0", access.host, context.address.port());
    request.software =
        if is_for_controller { ("unknown".into(), "unknown".into()) } else { context.telemetry.software() };
    request.correlation_id = call.head.correlation_id;
    request.client_id = call.head.client_id.unwrap_or_default().to_owned();
    request
}

/// Makes the checks of the guard, and those that the handler will make before it returns. Has no effects.
fn check(
    call: &Call<'_>,
    handler: HandlerFn,
    request: &OpaRequest,
    access: &Access,
) -> Result<Checked, CloseReason> {
    let lookup = TopicLookup::of(call);
    let result = authorization::check(call, &lookup, access)?;
    let rehearse = |call: &Call<'_>| match call.api() {
        ApiKey::Produce => handle::produce::check_conditions(call, access),
        ApiKey::ShareFetch => handle::share::check_topics(call, access),
        // These handlers only read. An error recurs when they run again.
        ApiKey::DescribeTopicPartitions | ApiKey::DescribeConfigs => {
            _ = handler(&call.with_opa(&request.within(access)));
        }
        _ => {}
    };
    match &result {
        AuthorizationResult::Allowed | AuthorizationResult::Partly(None, _) => rehearse(call),
        AuthorizationResult::Partly(Some(body), _) if call.api() != ApiKey::Produce => {
            rehearse(&call.with_frame(&call.with_body(body))?);
        }
        // The records of a Produce request are not copied for this.
        AuthorizationResult::Partly(Some(_), _) => rehearse(call),
        _ => {}
    }
    Ok(Checked { result, lookup, access: access.clone() })
}

fn proceed(
    call: &Call<'_>,
    handler: HandlerFn,
    request: &OpaRequest,
    checked: Checked,
) -> Result<Outcome, CloseReason> {
    let Checked { result, lookup, access } = checked;
    let call = call.with_opa(request);
    authorization::act(&call, handler, result, &lookup, |outcome, filter| {
        // Its filter makes no decisions, so its records need not be kept.
        if call.api() == ApiKey::Produce {
            return authorization::with_denials(outcome, filter, lookup.clone(), call.reply_to());
        }
        let (call, request, lookup) = (call.to_owned_call(), request.clone(), lookup.clone());
        let filtering = Filtering { call, request, lookup, access, filter };
        match outcome {
            Outcome::Reply(reply) => Outcome::Delayed(Box::pin(filtering.apply(reply))),
            Outcome::Delayed(it) => {
                Outcome::Delayed(Box::pin(async move { filtering.apply(it.await?).await }))
            }
            Outcome::Exclusive(it) => {
                Outcome::Exclusive(Box::pin(async move { filtering.apply(it.await?).await }))
            }
            Outcome::NoResponse => Outcome::NoResponse,
        }
    })
}

/// A response filter, and what is needed to make it again.
struct Filtering {
    call: OwnedCall,
    request: OpaRequest,
    lookup: Arc<TopicLookup>,
    /// The permissions that `filter` uses.
    access: Access,
    filter: ResponseFilter,
}

impl Filtering {
    async fn apply(self, reply: Reply) -> Result<Reply, CloseReason> {
        let Filtering { call, request, lookup, access, filter } = self;
        let (call, last) = (call.call(), reply.last);
        let (to, body) = (call.reply_to(), authorization::body_of(reply, call.reply_to())?);
        let run = |filter: ResponseFilter| {
            filter(body.clone(), &*lookup)
                .map_err(|error| CloseReason::AuthorizationCheck { api: to.api, error })
        };
        let mut filtered = run(filter)?;
        if Decisions::has_missed(&access) {
            // A filter runs only once. The same metadata and decisions make the same filter.
            let again = |access: &Access| match authorization::check(&call, &lookup, access)? {
                AuthorizationResult::Partly(_, filter) => run(filter),
                _ => Err(CloseReason::Other("the authorization changed while the request was handled")),
            };
            filtered = request.settle(call.frame().len() + body.len(), again).await??;
        }
        Ok(Reply { last, ..to.with_body(&filtered)? })
    }
}
