//! The delegation token APIs (keys 38 to 41), with the errors of Kafka's `KafkaApis` and `ControllerApis`.
//! The client must be authenticated, and not with a token. The active controller makes the changes.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::Decision;
use ottla_metadata::image::Token;
use ottla_protocol::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use ottla_protocol::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse, ExpireDelegationTokenRequest, ExpireDelegationTokenResponse,
    RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};
use ottla_protocol::wire::Request;
use ottla_protocol::{ErrorCode, Listener};

use super::own_controller::Decider;
use crate::controller::ControllerContext;
use crate::reply::{CloseReason, Outcome};
use crate::request::Call;
use crate::security::tokens::DelegationTokens;

/// The first version that reports a token's requester as well as its owner.
const REQUESTER_FROM: i16 = 3;
/// The requests have no timeout of their own.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the node's token manager, or the error code and timestamp for the response. As in Kafka, the
/// timestamp is -1 if the client may not use these APIs, and 0 if the node has no secret key.
fn tokens(call: &Call<'_>) -> Result<Arc<DelegationTokens>, (i16, i64)> {
    if !call.context.may_use_delegation_tokens() {
        return Err((ErrorCode::DelegationTokenRequestNotAllowed.code(), -1));
    }
    call.services().tokens.clone().ok_or((ErrorCode::DelegationTokenAuthDisabled.code(), 0))
}

/// Runs the request on the active controller and responds with the result.
fn run_on_controller<R: Request<Response: Send> + Send + Sync + 'static>(
    call: &Call<'_>,
    request: R,
    decide: impl Fn(&R, &mut ControllerContext<'_>) -> Decision<R::Response> + Clone + Send + Sync + 'static,
    failed: fn(i16) -> R::Response,
) -> Result<Outcome, CloseReason> {
    let (decider, to) = (Decider::of(call), call.reply_to());
    Ok(Outcome::Delayed(Box::pin(async move {
        let result = decider.decide(request, TIMEOUT, decide).await?;
        to.with(&result.unwrap_or_else(|error| failed(error.code().code())))
    })))
}

pub(crate) fn create_token(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: CreateDelegationTokenRequest = call.owned()?;
    let principal = call.context.principal.clone();
    let has_requester = call.version() >= REQUESTER_FROM;
    let tokens = match tokens(call) {
        Ok(tokens) => tokens,
        Err((error_code, time)) => {
            let (owner_type, owner) = match request.owner_principal_name {
                Some(name) if !name.is_empty() => (request.owner_principal_type.unwrap_or_default(), name),
                _ => (principal.r#type.clone(), principal.name.clone()),
            };
            // Before version 3, the requester was always the owner.
            let (requester_type, requester) =
                if has_requester { (principal.r#type.as_str(), principal.name.as_str()) } else { ("", "") };
            return call.reply(&CreateDelegationTokenResponse {
                error_code,
                principal_type: owner_type,
                principal_name: owner,
                token_requester_principal_type: requester_type.into(),
                token_requester_principal_name: requester.into(),
                issue_timestamp_ms: time,
                expiry_timestamp_ms: time,
                max_timestamp_ms: time,
                ..Default::default()
            });
        }
    };
    let now_ms = call.now_ms();
    let decide = move |request: &CreateDelegationTokenRequest, cx: &mut ControllerContext<'_>| {
        let (requester, times) = ((principal.r#type.as_str(), principal.name.as_str()), tokens.times(now_ms));
        let view = cx.controller.view();
        let decision = view.create_delegation_token(request, requester, tokens.fresh(), times);
        decision.map(|mut response| {
            if !has_requester {
                response.token_requester_principal_type.clear();
                response.token_requester_principal_name.clear();
            }
            response
        })
    };
    let failed = |error_code| CreateDelegationTokenResponse { error_code, ..Default::default() };
    run_on_controller(call, request, decide, failed)
}

pub(crate) fn renew_token(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: RenewDelegationTokenRequest = call.owned()?;
    let tokens = match tokens(call) {
        Ok(tokens) => tokens,
        Err((error_code, expiry_timestamp_ms)) => {
            return call.reply(&RenewDelegationTokenResponse {
                error_code,
                expiry_timestamp_ms,
                ..Default::default()
            });
        }
    };
    let (principal, now_ms) = (call.context.principal_text(), call.now_ms());
    let decide = move |request: &RenewDelegationTokenRequest, cx: &mut ControllerContext<'_>| {
        let id = tokens.id_of(cx.controller.image(), &request.hmac);
        let (view, times) = (cx.controller.view(), tokens.times(now_ms));
        view.renew_delegation_token(id.as_deref(), &principal, request.renew_period_ms, times)
    };
    let failed = |error_code| RenewDelegationTokenResponse { error_code, ..Default::default() };
    run_on_controller(call, request, decide, failed)
}

pub(crate) fn expire_token(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: ExpireDelegationTokenRequest = call.owned()?;
    let tokens = match tokens(call) {
        Ok(tokens) => tokens,
        Err((error_code, expiry_timestamp_ms)) => {
            return call.reply(&ExpireDelegationTokenResponse {
                error_code,
                expiry_timestamp_ms,
                ..Default::default()
            });
        }
    };
    let (principal, now_ms) = (call.context.principal_text(), call.now_ms());
    let decide = move |request: &ExpireDelegationTokenRequest, cx: &mut ControllerContext<'_>| {
        let id = tokens.id_of(cx.controller.image(), &request.hmac);
        let (view, times) = (cx.controller.view(), tokens.times(now_ms));
        view.expire_delegation_token(id.as_deref(), &principal, request.expiry_time_period_ms, times)
    };
    let failed = |error_code| ExpireDelegationTokenResponse { error_code, ..Default::default() };
    run_on_controller(call, request, decide, failed)
}

/// Describes the tokens of the given principals, or all tokens. The authorization step removes those that the
/// client may not see. As in Kafka, a controller listener advertises the API but does not implement it.
pub(crate) fn describe_tokens(call: &Call<'_>) -> Result<Outcome, CloseReason> {
    let request: DescribeDelegationTokenRequest = call.owned()?;
    let with_error = |error_code| DescribeDelegationTokenResponse { error_code, ..Default::default() };
    if call.context.listener == Listener::Controller {
        return call.reply(&with_error(ErrorCode::UnknownServerError.code()));
    }
    let tokens = match tokens(call) {
        Ok(tokens) => tokens,
        Err((error_code, _)) => return call.reply(&with_error(error_code)),
    };
    let owners: Option<HashSet<String>> = request.owners.map(|owners| {
        owners.iter().map(|owner| format!("{}:{}", owner.principal_type, owner.principal_name)).collect()
    });
    let is_requested = |token: &&Arc<Token>| {
        owners.as_ref().is_none_or(|owners| principals(token).any(|it| owners.contains(it)))
    };
    let image = call.services().metadata.image();
    let found = image.tokens.values().filter(is_requested);
    let descriptions = found.map(|token| described(token, &tokens, call.version()));
    call.reply(&DescribeDelegationTokenResponse { tokens: descriptions.collect(), ..Default::default() })
}

/// Returns the token's owner, its requester and its renewers.
fn principals(token: &Token) -> impl Iterator<Item = &String> {
    [&token.owner, &token.requester].into_iter().chain(&token.renewers)
}

fn described(token: &Token, tokens: &DelegationTokens, version: i16) -> DescribedDelegationToken {
    let parts = |text: &str| {
        let (kind, name) = text.split_once(':').unwrap_or_default();
        (kind.to_owned(), name.to_owned())
    };
    let (principal_type, principal_name) = parts(&token.owner);
    let requester = if version >= REQUESTER_FROM { parts(&token.requester) } else { Default::default() };
    let renewers = token.renewers.iter().map(|renewer| {
        let (principal_type, principal_name) = parts(renewer);
        DescribedDelegationTokenRenewer { principal_type, principal_name }
    });
    DescribedDelegationToken {
        principal_type,
        principal_name,
        token_requester_principal_type: requester.0,
        token_requester_principal_name: requester.1,
        issue_timestamp: token.issue_timestamp,
        expiry_timestamp: token.expiration_timestamp,
        max_timestamp: token.max_timestamp,
        token_id: token.token_id.clone(),
        hmac: tokens.hmac(&token.token_id),
        renewers: renewers.collect(),
    }
}
