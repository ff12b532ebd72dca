//! One request and its response: the checks in their order, and the limits on bodies.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Body, Incoming};
use hyper::header::{
    ACCEPT, CONNECTION, CONTENT_TYPE, HeaderMap, HeaderValue, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS,
};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use ottla_registry::{Access, MAX_BODY_BYTES, Request, Response};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::connections::Client;
use super::{authentication, authorization, browsers};

/// The time in which a request's body must arrive.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// A body up to this size needs no reserved memory, and is parsed on the server's thread.
const SMALL_BODY_BYTES: usize = 32 << 10;
/// The memory of all larger bodies together.
const REQUEST_MEMORY_BYTES: usize = 64 << 20;
const RESPONSE_MEMORY_BYTES: usize = 256 << 20;

/// The memory for large bodies, with one permit for each byte.
pub(super) struct Memory {
    requests: Arc<Semaphore>,
    responses: Arc<Semaphore>,
}

impl Default for Memory {
    fn default() -> Memory {
        let [requests, responses] =
            [REQUEST_MEMORY_BYTES, RESPONSE_MEMORY_BYTES].map(|bytes| Arc::new(Semaphore::new(bytes)));
        Memory { requests, responses }
    }
}

/// A body with the memory that is reserved for it.
#[derive(Default)]
struct Reserved<T> {
    bytes: T,
    permit: Option<OwnedSemaphorePermit>,
}

impl AsRef<[u8]> for Reserved<Bytes> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Returns an error that the client should retry.
pub(super) fn unavailable(why: &str) -> Response {
    Response::error(50301, &format!("the schema registry is unavailable: {why}; retry, or use another node"))
}

/// Serves a request. Also returns its kind, for the metrics.
pub(super) async fn respond(
    client: &Client,
    request: hyper::Request<Incoming>,
) -> (Access, hyper::Response<Full<Bytes>>) {
    let ((head, body), mut access) = (request.into_parts(), Access::None);
    let response = process(client, &head, body, &mut access).await;
    let Response { status, body, .. } =
        response.and_then(|it| reserve(it, &client.shared.memory.responses)).unwrap_or_else(|error| error);
    let mut response = hyper::Response::new(Full::new(body));
    *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, media_type(&head.headers));
    headers.insert(X_CONTENT_TYPE_OPTIONS, const { HeaderValue::from_static("nosniff") });
    if status == 401 {
        for challenge in authentication::challenges(client) {
            headers.append(WWW_AUTHENTICATE, HeaderValue::from_static(challenge));
        }
    } else if matches!(status, 408 | 413) {
        headers.insert(CONNECTION, HeaderValue::from_static("close"));
    }
    (access, response)
}

/// No body is read before the client is authenticated.
async fn process(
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
    let principal = authentication::authenticate(client, &head.headers).await?;
    // The parsed request is as large as the body, so the memory stays reserved.
    let Reserved { bytes, permit: _permit } = if body.is_end_stream() {
        Reserved::default()
    } else {
        let read = timeout(BODY_TIMEOUT, read(body, &shared.memory.requests)).await;
        read.map_err(|_| {
            Response::error(
                40801,
                &format!("the request's body did not arrive within {} s", BODY_TIMEOUT.as_secs()),
            )
        })??
    };
    let request = if bytes.len() <= SMALL_BODY_BYTES {
        parse(head, &bytes)?
    } else {
        let head = head.clone();
        let parsed = shared.parsers.run(move || parse(&head, &bytes)).await;
        parsed.ok_or_else(|| unavailable("too many large requests are waiting"))??
    };
    *access = request.access();
    let agent = head.headers.get(hyper::header::USER_AGENT).and_then(|value| value.to_str().ok());
    Ok(authorization::execute(client, principal, agent.unwrap_or_default(), request).await)
}

fn parse(head: &Parts, body: &[u8]) -> Result<Request, Response> {
    // Hyper omits the body of the response.
    let method = if head.method == Method::HEAD { "GET" } else { head.method.as_str() };
    let target = head.uri.path_and_query().map_or("/", |target| target.as_str());
    let content_type = head.headers.get(CONTENT_TYPE).map(|value| value.to_str().unwrap_or("?"));
    Request::parse(method, target, content_type, body)
}

/// Reads a body. Memory is reserved as the bytes arrive, so a client cannot hold it by announcing a length.
async fn read<B: Body<Data = Bytes> + Unpin>(
    mut body: B,
    memory: &Arc<Semaphore>,
) -> Result<Reserved<Vec<u8>>, Response> {
    let too_large =
        || Response::error(41301, &format!("the request's body is larger than {} MiB", MAX_BODY_BYTES >> 20));
    if body.size_hint().lower() > MAX_BODY_BYTES as u64 {
        return Err(too_large());
    }
    let mut read = Reserved::<Vec<u8>>::default();
    while let Some(frame) = body.frame().await {
        let frame =
            frame.map_err(|_| Response::error(40001, "the request's body is incomplete or malformed"))?;
        let Ok(data) = frame.into_data() else { continue };
        let size = read.bytes.len() + data.len();
        if size > MAX_BODY_BYTES {
            return Err(too_large());
        }
        if size > SMALL_BODY_BYTES {
            let more = memory.clone().try_acquire_many_owned(data.len() as u32);
            let mut more = more.map_err(|_| unavailable("too many large requests are in progress"))?;
            read.permit.take().into_iter().for_each(|held| more.merge(held));
            read.permit = Some(more);
        }
        read.bytes.extend_from_slice(&data);
    }
    Ok(read)
}

/// Reserves the memory of a large response until it is written, so that clients that do not read cannot pile them up.
fn reserve(mut response: Response, memory: &Arc<Semaphore>) -> Result<Response, Response> {
    if response.body.len() > SMALL_BODY_BYTES {
        let permit =
            memory.clone().try_acquire_many_owned(response.body.len().min(RESPONSE_MEMORY_BYTES) as u32);
        let permit = permit.map_err(|_| unavailable("too many large responses have not been read"))?;
        response.body =
            Bytes::from_owner(Reserved { bytes: std::mem::take(&mut response.body), permit: Some(permit) });
    }
    Ok(response)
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

    #[tokio::test]
    async fn large_bodies_share_the_memory_and_small_ones_need_none() {
        let memory = Arc::new(Semaphore::new(3 * SMALL_BODY_BYTES));
        let send = async |size: usize| {
            read(Full::new(Bytes::from(vec![0; size])), &memory).await.map_err(|error| error.status)
        };
        let held = send(2 * SMALL_BODY_BYTES).await.unwrap();
        assert_eq!(send(2 * SMALL_BODY_BYTES).await.err(), Some(503));
        assert_eq!(send(SMALL_BODY_BYTES).await.unwrap().bytes.len(), SMALL_BODY_BYTES);
        assert_eq!(send(MAX_BODY_BYTES + 1).await.err(), Some(413));
        drop(held);
        assert!(send(2 * SMALL_BODY_BYTES).await.is_ok());
    }

    #[test]
    fn a_large_response_holds_its_memory_until_its_bytes_are_dropped() {
        let memory = Arc::new(Semaphore::new(3 * SMALL_BODY_BYTES));
        let mut large = Response::error(40401, "");
        large.body = vec![0; 2 * SMALL_BODY_BYTES].into();
        let unread = reserve(large.clone(), &memory).unwrap().body;
        assert_eq!(reserve(large.clone(), &memory).unwrap_err().status, 503);
        drop(unread);
        assert_eq!(reserve(large.clone(), &memory), Ok(large));
    }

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
