//! Authorization: the ACL check that every request passes before its handler runs. Does nothing without an
//! authorizer. The ACLs that each API requires are defined in `ottla_security::guard`.

use std::sync::Arc;

use bytes::Bytes;
use ottla_metadata::Image;
use ottla_protocol::messages::{BrokerRegistrationResponse, EnvelopeResponse};
use ottla_protocol::{ApiKey, ErrorCode};
use ottla_security::authorizer::Access;
use ottla_security::guard::{self, AuthorizationResult, RequestContext, ResponseFilter, Topics};
use uuid::Uuid;

use super::HandlerFn;
use crate::handle::produce;
use crate::reply::{CloseReason, InsertData, Outcome, Reply, ReplyTo};
use crate::request::Call;

/// The topic metadata that the authorization checks need.
pub(super) struct TopicLookup {
    image: Arc<Image>,
    auto_create: bool,
}

impl TopicLookup {
    pub(super) fn of(call: &Call<'_>) -> Arc<TopicLookup> {
        let services = call.services();
        Arc::new(TopicLookup {
            image: services.metadata.image(),
            auto_create: services.config.current().topics.auto_create,
        })
    }
}

impl Topics for TopicLookup {
    fn name(&self, id: Uuid) -> Option<String> {
        self.image.topics.by_id(id).map(|topic| topic.name.to_string())
    }

    fn exists(&self, name: &str) -> bool {
        self.image.topics.by_name(name).is_some()
    }

    fn are_made_on_demand(&self) -> bool {
        self.auto_create
    }
}

/// Checks a request against the ACLs and runs its handler on the authorized part. The denied part gets the
/// API's authorization error.
pub(super) fn run(call: &Call<'_>, handler: HandlerFn) -> Result<Outcome, CloseReason> {
    let services = call.services();
    let Some(authorization) = &services.authorization else { return handler(call) };
    if !authorization.is_loaded() {
        let image = services.metadata.image();
        if services.controller.get().is_some_and(|host| host.is_initial_load_complete(&image)) {
            authorization.complete_initial_load();
        } else if let Some(retry) = retry_later(call) {
            return retry;
        }
    }
    let is_produce = call.api() == ApiKey::Produce;
    let permits = &call.context.permits;
    if is_produce && authorization.with_acls(|acls| permits.lock().allows(acls, call.version(), call.body)) {
        return handler(call);
    }
    let Some(access) = call.access() else { return handler(call) };
    let is_super = access.is_super();
    if is_super && access.authorizer.audit_allowed.is_none() {
        return handler(call);
    }
    // A client that may not use delegation tokens at all gets that error from the handler, not an
    // authorization error.
    if is_delegation_token_api(call.api()) && !call.context.may_use_delegation_tokens() {
        return handler(call);
    }
    if let Some(opa) = authorization.opa.as_ref().filter(|_| !is_super) {
        return super::opa::run(call, handler, opa, &access);
    }
    let lookup = TopicLookup::of(call);
    let result = check(call, &lookup, &access);
    // A super user's request was checked only for the audit log.
    if is_super {
        return handler(call);
    }
    let result = result?;
    if is_produce && matches!(result, AuthorizationResult::Allowed) {
        let topics: Arc<dyn Topics> = lookup.clone();
        permits.lock().remember(context(call, &topics), &access);
    }
    act(call, handler, result, &lookup, |outcome, filter| {
        with_denials(outcome, filter, lookup.clone(), call.reply_to())
    })
}

fn context<'a>(call: &Call<'a>, topics: &'a Arc<dyn Topics>) -> RequestContext<'a> {
    RequestContext {
        api: call.api(),
        version: call.version(),
        body: call.body,
        listener: call.context.listener,
        topics,
    }
}

/// Runs the guard of the request's API.
pub(super) fn check(
    call: &Call<'_>,
    lookup: &Arc<TopicLookup>,
    access: &Access,
) -> Result<AuthorizationResult, CloseReason> {
    let topics: Arc<dyn Topics> = lookup.clone();
    guard::authorize(context(call, &topics), access)
        .map_err(|error| CloseReason::AuthorizationCheck { api: call.api(), error })
}

/// Does what the guard has decided. `filtered` applies a filter to the handler's response.
pub(super) fn act(
    call: &Call<'_>,
    handler: HandlerFn,
    result: AuthorizationResult,
    lookup: &TopicLookup,
    filtered: impl FnOnce(Outcome, ResponseFilter) -> Outcome,
) -> Result<Outcome, CloseReason> {
    if call.api() == ApiKey::Produce && !matches!(result, AuthorizationResult::Allowed) {
        produce::remember_unknown_topics(call, &lookup.image)?;
    }
    match result {
        AuthorizationResult::Allowed => handler(call),
        AuthorizationResult::Changed(body) => handler(&call.with_frame(&call.with_body(&body))?),
        AuthorizationResult::Partly(None, filter) => Ok(filtered(handler(call)?, filter)),
        AuthorizationResult::Partly(Some(body), filter) => {
            Ok(filtered(handler(&call.with_frame(&call.with_body(&body))?)?, filter))
        }
        AuthorizationResult::Denied(body) => call.reply_to().with_body(&body).map(Outcome::Reply),
        AuthorizationResult::Closed => {
            Err(CloseReason::Other("authorization failed, and the response has no field to report it"))
        }
    }
}

/// NOT_CONTROLLER for the requests whose denial would be final although their ACLs may only be waiting to be
/// loaded: a denial would end a broker's start, or reach the client of a forwarded request. Brokers retry
/// both.
fn retry_later(call: &Call<'_>) -> Option<Result<Outcome, CloseReason>> {
    let error_code = ErrorCode::NotController.code();
    match call.api() {
        ApiKey::BrokerRegistration => {
            Some(call.reply(&BrokerRegistrationResponse { error_code, ..Default::default() }))
        }
        ApiKey::Envelope => Some(call.reply(&EnvelopeResponse { error_code, response_data: None })),
        _ => None,
    }
}

pub(super) fn is_delegation_token_api(api: ApiKey) -> bool {
    use ApiKey::*;
    matches!(
        api,
        CreateDelegationToken | RenewDelegationToken | ExpireDelegationToken | DescribeDelegationToken
    )
}

pub(super) fn with_denials(
    outcome: Outcome,
    filter: ResponseFilter,
    topics: Arc<TopicLookup>,
    to: ReplyTo,
) -> Outcome {
    let add = move |reply| add_denials(reply, filter, &*topics, to);
    match outcome {
        Outcome::Reply(reply) => Outcome::Delayed(Box::pin(async move { add(reply) })),
        Outcome::Delayed(pending) => Outcome::Delayed(Box::pin(async move { add(pending.await?) })),
        Outcome::Exclusive(pending) => Outcome::Exclusive(Box::pin(async move { add(pending.await?) })),
        Outcome::NoResponse => Outcome::NoResponse,
    }
}

/// Adds the errors for the denied resources, which the handler never saw, to its response.
fn add_denials(
    reply: Reply,
    filter: ResponseFilter,
    topics: &dyn Topics,
    to: ReplyTo,
) -> Result<Reply, CloseReason> {
    let last = reply.last;
    let body = filter(body_of(reply, to)?, topics)
        .map_err(|error| CloseReason::AuthorizationCheck { api: to.api, error })?;
    Ok(Reply { last, ..to.with_body(&body)? })
}

/// Returns the body of a response in one piece.
pub(super) fn body_of(reply: Reply, to: ReplyTo) -> Result<Bytes, CloseReason> {
    let mut bytes = Vec::new();
    let mut copied = 0;
    for insert in reply.inserts {
        bytes.extend_from_slice(&reply.bytes[copied..insert.at]);
        copied = insert.at;
        match insert.data {
            InsertData::Bytes(data) => bytes.extend_from_slice(&data),
            InsertData::File(slice) => {
                let start = bytes.len();
                bytes.resize(start + slice.len(), 0);
                slice.read_at(0, &mut bytes[start..])?;
            }
        }
    }
    bytes.extend_from_slice(&reply.bytes[copied..]);
    Ok(Bytes::from(bytes).slice(to.head_bytes()..))
}
