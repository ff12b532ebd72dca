//! Builds HTTP responses, each with the port's security headers.

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderName, HeaderValue};
use hyper::{Response, StatusCode};
use serde::Serialize;
use tonic::body::Body;

pub(crate) const TEXT: &str = "text/plain; charset=utf-8";
pub(crate) const JSON: &str = "application/json";
pub(crate) const JSON_LINES: &str = "application/x-ndjson";

/// The Content Security Policy: the page may load only its own files and call only its own origin, and may
/// not be framed.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

pub(crate) type HttpResponse = Response<Body>;

/// The body of an error response.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(crate) struct ErrorBody {
    /// A message for people.
    pub(crate) error: String,
}

pub(crate) fn json(status: StatusCode, value: &impl Serialize) -> HttpResponse {
    with(status, JSON, json_text(value))
}

/// Serializes a value as one line.
pub(crate) fn json_text(value: &impl Serialize) -> String {
    let failed = |error| serde_json::json!({"error": format!("failed to encode the response: {error}")});
    serde_json::to_string(value).unwrap_or_else(|error| failed(error).to_string()) + "\n"
}

pub(crate) fn with(status: StatusCode, kind: &'static str, body: impl Into<Bytes>) -> HttpResponse {
    with_body(status, kind, Body::new(Full::new(body.into())))
}

pub(crate) fn with_body(status: StatusCode, kind: &'static str, body: Body) -> HttpResponse {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    headers.insert(CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
    // Data is valid only momentarily, and the console's files change with each release.
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    for (name, value) in [
        ("x-content-type-options", "nosniff"),
        ("x-frame-options", "DENY"),
        ("referrer-policy", "no-referrer"),
        ("cross-origin-resource-policy", "same-origin"),
    ] {
        headers.insert(HeaderName::from_static(name), HeaderValue::from_static(value));
    }
    response
}
