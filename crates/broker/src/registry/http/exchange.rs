//! One request and its response: the checks in their order.

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::header::{
    ACCEPT, CONNECTION, CONTENT_TYPE, HeaderMap, HeaderValue, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS,
};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use ottla_http::{BodyError, SMALL_BODY_BYTES};
use ottla_registry::{Access, Request, Response};

use super::{Registry, authorization};
use crate::http_port::authentication::{self, Rejection};
use crate::http_port::{Client, browsers};

fn body_error(error: BodyError) -> Response {
    match error {
        BodyError::TooLarge(_) => Response::error(41301, &error.to_string()),
        BodyError::Malformed => Response::error(40001, &error.to_string()),
        BodyError::TimedOut(_) => Response::error(40801, &error.to_string()),
        BodyError::RequestsFull | BodyError::ResponsesFull => unavailable(&error.to_string()),
    }
}

/// Returns an error that the client should retry.
pub(super) fn unavailable(why: &str) -> Response {
    Response::error(50301, &format!("the schema registry is unavailable: {why}; retry, or use another node"))
}

/// Serves a request. Also returns its kind, for the metrics.
pub(super) async fn respond(
    registry: &Registry,
    client: &Client,
    request: hyper::Request<Incoming>,
) -> (Access, hyper::Response<Full<Bytes>>) {
    let ((head, body), mut access) = (request.into_parts(), Access::None);
    let response = process(registry, client, &head, body, &mut access).await.and_then(|mut response| {
        response.body = registry.memory.hold(std::mem::take(&mut response.body)).map_err(body_error)?;
        Ok(response)
    });
    let Response { status, body, .. } = response.unwrap_or_else(|error| error);
    let mut response = hyper::Response::new(Full::new(body));
    *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, media_type(&head.headers));
    headers.insert(X_CONTENT_TYPE_OPTIONS, const { HeaderValue::from_static("nosniff") });
    if status == 401 {
        for challenge in authentication::challenges(client) {
            headers.append(WWW_AUTHENTICATE, challenge);
        }
    } else if matches!(status, 408 | 413) {
        headers.insert(CONNECTION, HeaderValue::from_static("close"));
    }
    (access, response)
}

/// No body is read before the client is authenticated.
async fn process(
    registry: &Registry,
    client: &Client,
    head: &Parts,
    body: Incoming,
    access: &mut Access,
) -> Result<Response, Response> {
    let shared = &*client.shared;
    browsers::check(&head.method, &head.headers, &shared.settings.names)
        .map_err(|why| Response::error(40301, why))?;
    if !shared.wait_until_ready().await {
        return Err(unavailable("this broker is starting"));
    }
    let principal =
        authentication::authenticate(client, &head.headers).await.map_err(|rejection| match rejection {
            Rejection::Unauthenticated(why) => Response::error(40101, why),
            Rejection::Overloaded(why) => unavailable(why),
        })?;
    let mut received = registry.memory.buffer();
    received.read(body).await.map_err(body_error)?;
    // The parsed request is as large as the body, so the memory stays reserved.
    let bytes = received.into_bytes();
    let request = if bytes.len() <= SMALL_BODY_BYTES {
        parse(head, &bytes)?
    } else {
        let (head, bytes) = (head.clone(), bytes.clone());
        let parsed = registry.parsers.run(move || parse(&head, &bytes)).await;
        parsed.ok_or_else(|| unavailable("too many large requests are waiting"))??
    };
    *access = request.access();
    let agent = head.headers.get(hyper::header::USER_AGENT).and_then(|value| value.to_str().ok());
    Ok(authorization::execute((registry, client), principal, agent.unwrap_or_default(), request).await)
}

fn parse(head: &Parts, body: &[u8]) -> Result<Request, Response> {
    // Hyper omits the body of the response.
    let method = if head.method == Method::HEAD { "GET" } else { head.method.as_str() };
    let target = head.uri.path_and_query().map_or("/", |target| target.as_str());
    let content_type = head.headers.get(CONTENT_TYPE).map(|value| value.to_str().unwrap_or("?"));
    Request::parse(method, target, content_type, body)
}

/// Returns the first of the API's media types that the client names in Accept, or else the preferred one.
fn media_type(headers: &HeaderMap) -> HeaderValue {
    const TYPES: [&str; 3] =
        ["application/vnd.schemaregistry.v1+json", "application/vnd.schemaregistry+json", "application/json"];
    let accepted = headers.get(ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
    HeaderValue::from_static(TYPES.into_iter().find(|name| accepted.contains(name)).unwrap_or(TYPES[0]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_media_type_follows_accept() {
        for (accept, expected) in [
            ("*/*", "application/vnd.schemaregistry.v1+json"),
            ("text/html", "application/vnd.schemaregistry.v1+json"),
            ("application/json, text/plain, */*", "application/json"),
            (
                "application/json, application/vnd.schemaregistry.v1+json",
                "application/vnd.schemaregistry.v1+json",
            ),
        ] {
            let headers = HeaderMap::from_iter([(ACCEPT, HeaderValue::from_static(accept))]);
            assert_eq!(media_type(&headers), expected);
        }
    }
}
