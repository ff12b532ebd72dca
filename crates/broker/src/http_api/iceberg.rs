//! Serves the Iceberg catalog below `/iceberg`, to the users who may read a table's topic.
//!
//! Iceberg's clients exchange a user and a password for a token. The token is that pair itself, so any broker can check it, and a
//! changed password takes effect at once.

use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, HeaderValue};
use hyper::{Method, Request, Response};

use ottla_iceberg::Agent;
use ottla_iceberg::catalog::{self, Response as Reply};
use ottla_rest::Body;
use ottla_security::Principal;
use ottla_security::authorizer::{Access, Operation, Resource};
use serde_json::json;

use crate::http_port::Client;
use crate::http_port::authentication::{self, Rejection};

const PREFIX: &str = "/iceberg/";
const TOKEN_PATH: &str = "/iceberg/v1/oauth/tokens";
const TOKEN_PREFIX: &str = "Bearer ottla.";
const MAX_FORM_BYTES: usize = 16 << 10;
const FORM_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) fn is_requested(request: &Request<Incoming>) -> bool {
    request.uri().path().starts_with(PREFIX)
}

pub(super) fn unauthenticated(why: &str) -> Response<Body> {
    response(Reply::error(401, why))
}

fn response(Reply(status, json): Reply) -> Response<Body> {
    let headers = [(CONTENT_TYPE, "application/json"), (CACHE_CONTROL, "no-store")];
    let mut response = Response::new(Body::from(json));
    *response.status_mut() = status.try_into().unwrap_or_default();
    response.headers_mut().extend(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
    response
}

/// Prepares a request for its authentication: a token of this catalog becomes the credentials that it stands for. A request for a token
/// gets its response as the error.
pub(super) async fn admit(
    client: &Client,
    mut request: Request<Incoming>,
) -> Result<Request<Incoming>, Response<Body>> {
    if !is_requested(&request) {
        return Ok(request);
    }
    let token = request
        .headers()
        .get(AUTHORIZATION)
        .and_then(|value| value.to_str().ok()?.strip_prefix(TOKEN_PREFIX));
    if let Some(basic) = token.and_then(|token| HeaderValue::try_from(format!("Basic {token}")).ok()) {
        request.headers_mut().insert(AUTHORIZATION, basic);
    }
    match request.method() == Method::POST && request.uri().path() == TOKEN_PATH {
        true => Err(response(Box::pin(issue_token(client, request)).await)),
        false => Ok(request),
    }
}

/// Serves OAuth's grant `client_credentials`. The client ID is the user.
async fn issue_token(client: &Client, request: Request<Incoming>) -> Reply {
    let failed = |status, error, why: &str| {
        Reply(status, json!({"error": error, "error_description": why}).to_string())
    };
    let (mut head, body) = request.into_parts();
    let Ok(Ok(form)) = tokio::time::timeout(FORM_TIMEOUT, Limited::new(body, MAX_FORM_BYTES).collect()).await
    else {
        return failed(400, "invalid_request", "the form is incomplete or too large");
    };
    let form = form.to_bytes();
    let field =
        |name: &str| form_urlencoded::parse(&form).find(|(key, _)| key == name).map(|(_, value)| value);
    if let Some(secret) = field("client_secret") {
        let basic = format!(
            "Basic {}",
            BASE64_STANDARD.encode(format!("{}:{secret}", field("client_id").unwrap_or_default()))
        );
        head.headers.extend(HeaderValue::try_from(basic).ok().map(|value| (AUTHORIZATION, value)));
    }
    let basic = head.headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok()?.strip_prefix("Basic "));
    match (basic, authentication::authenticate(client, &head.headers).await) {
        (_, Err(Rejection::Overloaded(why))) => Reply::error(503, why),
        (_, Err(Rejection::Unauthenticated(why))) => failed(401, "invalid_client", why),
        (None, Ok(_)) => failed(
            400,
            "invalid_request",
            "send a Kafka user as client_id, and its password as client_secret",
        ),
        (Some(basic), Ok(_)) => {
            let token = format!("{}{basic}", TOKEN_PREFIX.trim_start_matches("Bearer "));
            let kind = "urn:ietf:params:oauth:token-type:access_token";
            Reply(200, json!({"access_token": token, "token_type": "bearer", "issued_token_type": kind, "expires_in": 31_536_000}).to_string())
        }
    }
}

pub(super) async fn respond(
    agent: &Arc<Agent>,
    client: &Client,
    principal: Principal,
    request: Request<Incoming>,
) -> Response<Body> {
    let (Ok(reply) | Err(reply)) = Box::pin(execute(agent, client, principal, request.into_parts().0)).await;
    response(reply)
}

async fn execute(
    agent: &Agent,
    client: &Client,
    principal: Principal,
    head: hyper::http::request::Parts,
) -> Result<Reply, Reply> {
    let request = catalog::Request::parse(
        head.method.as_str(),
        &head.uri.path()[PREFIX.len()..],
        head.uri.query().unwrap_or_default(),
    )?;
    let topics = request.topics(agent).await?;
    let readable = |access: &Access| {
        topics
            .iter()
            .filter(|topic| access.authorize_silently(Operation::Read, Resource::Topic(topic)))
            .cloned()
            .collect::<Vec<_>>()
    };
    let allowed = match client.access(principal) {
        None => topics.clone(),
        Some(access) => match client.opa(&access, "iceberg-catalog") {
            None => readable(&access),
            Some(opa) => opa.settle(0, readable).await.map_err(|why| {
                Reply::error(503, format_args!("Open Policy Agent made no decision: {why}"))
            })?,
        },
    };
    Ok(request.respond(agent, &allowed).await)
}
