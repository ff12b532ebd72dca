//! Lets the web pages of `ottla.http.cors.origins` use the HTTP API, and keeps all others out.

use hyper::header::{
    ACCEPT_LANGUAGE, ACCESS_CONTROL_ALLOW_CREDENTIALS, ACCESS_CONTROL_ALLOW_HEADERS,
    ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS,
    ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS, AUTHORIZATION, HeaderMap, HeaderValue, ORIGIN,
    VARY,
};
use hyper::{Method, Request, Response, StatusCode};
use ottla_http::{Credentials, HostNames};
use ottla_rest::Body;

use crate::http_port::browsers;

const ANY: &str = "*";
const FOREIGN: &str =
    "requests from web pages are not allowed, unless their origin is in ottla.http.cors.origins";

pub(super) struct Cors {
    origins: Vec<String>,
}

impl Cors {
    pub(super) fn new(origins: Vec<String>) -> Cors {
        Cors { origins }
    }

    /// Returns the value of Access-Control-Allow-Origin if the request is that of an allowed page, or the reason to reject it.
    pub(super) fn admit<B>(
        &self,
        request: &Request<B>,
        names: &HostNames,
    ) -> Result<Option<HeaderValue>, &'static str> {
        let headers = request.headers();
        match headers.get(ORIGIN) {
            Some(origin)
                if self.origins.iter().any(|it| it.as_bytes().eq_ignore_ascii_case(origin.as_bytes())) =>
            {
                Ok(Some(origin.clone()))
            }
            Some(_) if self.origins.iter().any(|it| it == ANY) => Ok(Some(HeaderValue::from_static(ANY))),
            Some(_) => Err(FOREIGN),
            None => match headers.get("sec-fetch-site").map(HeaderValue::as_bytes) {
                // Reading an instance's records moves its position, so not even a link may do it.
                Some(b"cross-site" | b"same-site") => Err(FOREIGN),
                // A page that a proxy serves beside the API reads without an Origin.
                Some(b"same-origin") if self.has_host_of(headers) => Ok(None),
                // Over plain HTTP a browser sends no Sec-Fetch-Site, and an image of any page could read an instance.
                None if request.uri().path().contains("consumers/")
                    && headers.contains_key(ACCEPT_LANGUAGE)
                    && !headers.contains_key("sec-fetch-mode") =>
                {
                    Err(
                        "a request with Accept-Language and without Origin may be a foreign page's, and cannot use an instance; omit that header",
                    )
                }
                _ => browsers::check(request.method(), headers, names).map(|()| None),
            },
        }
    }

    fn has_host_of(&self, headers: &HeaderMap) -> bool {
        let host = headers.get(hyper::header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
        self.origins.iter().any(|it| {
            it == ANY || it.split_once("://").is_some_and(|(_, own)| own.eq_ignore_ascii_case(host))
        })
    }
}

/// Returns whether an unlisted page may have made the browser add a stored password or certificate. No browser adds a token.
pub(super) fn may_have_borrowed_credentials(origin: Option<&HeaderValue>, headers: &HeaderMap) -> bool {
    let credentials = headers.get(AUTHORIZATION).and_then(|value| Credentials::parse(value.to_str().ok()?));
    origin.is_some_and(|origin| origin == ANY) && !matches!(credentials, Some(Credentials::Token(_)))
}

/// Responds to the request with which a browser asks for permission. It has no credentials.
pub(super) fn preflight<B>(request: &Request<B>) -> Option<Response<Body>> {
    let mut response = (request.method() == Method::OPTIONS).then(Response::<Body>::default)?;
    *response.status_mut() = StatusCode::NO_CONTENT;
    let headers = response.headers_mut();
    headers.insert(ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static("GET, POST, PUT, PATCH, DELETE"));
    headers.insert(ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static("600"));
    headers.extend(
        request
            .headers()
            .get(ACCESS_CONTROL_REQUEST_HEADERS)
            .map(|it| (ACCESS_CONTROL_ALLOW_HEADERS, it.clone())),
    );
    Some(response)
}

/// Only a listed page may use the password or certificate that a browser has stored.
pub(super) fn allow(origin: HeaderValue, headers: &mut HeaderMap) {
    if origin != ANY {
        headers.insert(ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
    }
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(
        ACCESS_CONTROL_EXPOSE_HEADERS,
        HeaderValue::from_static("idempotent-replayed, kafka-next-offset, retry-after"),
    );
    headers.insert(VARY, HeaderValue::from_static("origin"));
}
