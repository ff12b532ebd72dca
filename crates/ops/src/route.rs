//! HTTP routing and response headers.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{Full, StreamBody};
use hyper::body::Frame;
use hyper::header::{
    ALLOW, CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderName, HeaderValue, RETRY_AFTER,
    SET_COOKIE, WWW_AUTHENTICATE,
};
use hyper::http::request::Parts;
use hyper::{Response, StatusCode};
use serde::Serialize;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use tonic::body::Body;

use crate::api::{self, ApiError};
use crate::auth::{AuthError, ConsoleUser, Peer, Sessions};
use crate::guard::{self, CONSOLE_HEADER, Names, RouteKind};
use crate::messages::WatchResponse;
use crate::observed::MonitoredNode;
use crate::query::Target;
use crate::watch::{self, Watches};
use crate::{health, metrics};

/// The timeout of an API request.
const DEADLINE: Duration = Duration::from_secs(10);

/// The maximum number of concurrent watch streams.
const WATCHERS: usize = 24;

/// The error for a remote change request when authentication is disabled.
const REMOTE_CHANGE_DENIED: &str = "this node has no authentication, so changes are accepted only from its own machine: use `ottla group reset` from other hosts";

const TEXT: &str = "text/plain; charset=utf-8";
const JSON: &str = "application/json";

/// The console's static files, embedded in the binary.
const PAGE: &[(&str, &str, &str)] = &[
    ("/", "text/html; charset=utf-8", include_str!("page/index.html")),
    ("/console.css", "text/css; charset=utf-8", include_str!("page/console.css")),
    ("/console.js", "text/javascript; charset=utf-8", include_str!("page/console.js")),
    ("/views.js", "text/javascript; charset=utf-8", include_str!("page/views.js")),
    ("/records.js", "text/javascript; charset=utf-8", include_str!("page/records.js")),
    ("/icon.svg", "image/svg+xml", include_str!("page/icon.svg")),
];

/// The Content Security Policy: the page may load only its own files and call only its own origin, and may
/// not be framed.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// The state shared by all connections.
pub(crate) struct Shared {
    pub(crate) names: Names,
    pub(crate) node: Arc<dyn MonitoredNode>,
    pub(crate) sessions: Sessions,
    watch_permits: Arc<Semaphore>,
    exporter: metrics::Exporter,
}

impl Shared {
    pub(crate) fn new(names: Names, node: Arc<dyn MonitoredNode>) -> Arc<Shared> {
        let watch_permits = Arc::new(Semaphore::new(WATCHERS));
        Arc::new(Shared {
            names,
            sessions: Sessions::new(node.clone()),
            node,
            watch_permits,
            exporter: metrics::Exporter::default(),
        })
    }

    /// Acquires a permit for a watch stream, or fails with 429.
    pub(crate) fn permit(&self) -> Result<OwnedSemaphorePermit, ApiError> {
        let why = format!("too many watch streams: this node allows {WATCHERS}");
        self.watch_permits
            .clone()
            .try_acquire_owned()
            .map_err(|_| ApiError::new(StatusCode::TOO_MANY_REQUESTS, why))
    }
}

pub(crate) type HttpResponse = Response<Body>;

/// Handles one HTTP request. Every failure, including a timeout, becomes a response.
pub(crate) async fn handle(shared: &Shared, head: &Parts, from: Peer) -> HttpResponse {
    if let Err(rejection) = guard::check(head, &shared.names) {
        let mut response = with(rejection.status, TEXT, rejection.why + "\n");
        if rejection.status == StatusCode::METHOD_NOT_ALLOWED {
            let allowed =
                if RouteKind::of(head.uri.path()) == RouteKind::Read { "GET, HEAD" } else { "POST" };
            response.headers_mut().insert(ALLOW, HeaderValue::from_static(allowed));
        }
        return response;
    }
    let path = head.uri.path();
    if let Some((_, kind, body)) = PAGE.iter().find(|(known, ..)| *known == path) {
        return with(StatusCode::OK, kind, *body);
    }
    let Some(target) = Target::read(path, head.uri.query()) else {
        return with(
            StatusCode::BAD_REQUEST,
            TEXT,
            "the request target is not valid percent-encoded UTF-8\n",
        );
    };
    let parts: Vec<&str> = target.path.iter().map(String::as_str).collect();
    let context = RequestContext { shared, head, from, target: &target };
    let result = match parts[..] {
        ["login"] => match shared.sessions.log_in(head, from).await {
            Ok(cookie) => Ok(session_response(&cookie)),
            Err(auth_error) => Err(auth_error),
        },
        ["logout"] => Ok(session_response(&shared.sessions.log_out(head, from).await)),
        ["livez" | "readyz" | "healthz"] | ["v1", "broker-state"] => context.health(&parts).await,
        ["insync"] => Ok(context.restart_check("in sync", &shared.node.in_sync())),
        ["ok-to-stop"] => Ok(context.restart_check("ok to stop", &shared.node.ok_to_stop().await)),
        ["metrics"] => context.metrics().await,
        ["api", "watch"] => context.watch().await,
        ["api", ref rest @ ..] => context.api(rest).await,
        _ => return with(StatusCode::NOT_FOUND, TEXT, "not found; the console is at /\n"),
    };
    result.unwrap_or_else(|auth_error| auth_error_response(&shared.sessions, head, &auth_error))
}

/// The context of one HTTP request.
struct RequestContext<'a> {
    shared: &'a Shared,
    head: &'a Parts,
    from: Peer,
    target: &'a Target,
}

impl RequestContext<'_> {
    async fn caller(&self) -> Result<Arc<ConsoleUser>, AuthError> {
        self.shared.sessions.of(self.head, self.from).await
    }

    /// Liveness and readiness need no login, because probes have no credentials. The details may.
    async fn health(&self, parts: &[&str]) -> Result<HttpResponse, AuthError> {
        let node = &self.shared.node;
        // If the node is stuck, this blocks and the probe times out, as intended.
        let standing = node.standing();
        let is_open = !node.asks() || node.open().health;
        let is_verbose = parts == ["healthz"] && self.target.has("verbose");
        if is_verbose && !is_open {
            self.caller().await?;
        }
        Ok(match parts {
            ["livez"] => with(
                StatusCode::OK,
                TEXT,
                format!("ok: node {} {}\n", standing.node_id, standing.state.name()),
            ),
            ["v1", ..] => with(StatusCode::OK, TEXT, format!("{}\n", standing.state as u8)),
            _ => {
                let (status, text) = health::ready(&standing);
                let first = text.lines().next().unwrap_or_default();
                match (is_verbose, is_open) {
                    (true, _) => json(status, &health::Node::from(standing)),
                    (false, true) => with(status, TEXT, text),
                    (false, false) => with(status, TEXT, format!("{first}\n")),
                }
            }
        })
    }

    /// Like readiness, the result needs no login, and the reasons may.
    fn restart_check(&self, state: &str, check: &crate::RestartCheck) -> HttpResponse {
        let (status, mut text) = health::check_response(state, &check.obstacles, &check.notices);
        if self.shared.node.asks() && !self.shared.node.open().health {
            text.truncate(text.find('\n').map_or(0, |end| end + 1));
        }
        with(status, TEXT, text)
    }

    async fn metrics(&self) -> Result<HttpResponse, AuthError> {
        let node = &self.shared.node;
        let format = metrics::Format::wanted(&self.head.headers);
        let scope = match metrics::MetricScope::read(self.target.text("only")) {
            Ok(scope) => scope,
            Err(why) => return Ok(with(StatusCode::BAD_REQUEST, TEXT, why)),
        };
        let respond = |offsets, visible_topics| {
            let scrape = metrics::Scrape { format, scope, offsets, visible_topics };
            let page = self.shared.exporter.scrape(&**node, scrape);
            with_body(StatusCode::OK, format.content_type(), Body::new(page))
        };
        let caller = match self.caller().await {
            // The node's own metrics are public here.
            Err(AuthError::MissingCredentials | AuthError::NoSaslListener | AuthError::NotStarted)
                if node.open().metrics =>
            {
                self.shared.sessions.anonymous().clone()
            }
            // The node's own metrics are open there; those of the cluster would be read with the node's address.
            Err(AuthError::RestrictedHost(_)) if !node.asks() || node.open().metrics => {
                return Ok(respond(None, None));
            }
            Err(AuthError::LocalOnly) => self.shared.sessions.anonymous().clone(),
            caller => caller?,
        };
        let survey = match scope {
            metrics::MetricScope::Node => None,
            _ => caller.offset_cache.newest(&caller.client_handle).await,
        };
        // Hide the metrics of topics that the user may not describe.
        let seen = match caller.visible_topics().await {
            Ok(seen) => seen,
            Err(api_error) => return Ok(with(api_error.status, TEXT, api_error.why + "\n")),
        };
        Ok(respond(survey.as_deref(), seen.as_ref()))
    }

    /// Streams cluster changes, one JSON object per line.
    async fn watch(&self) -> Result<HttpResponse, AuthError> {
        let caller = self.caller().await?;
        let permit = match self.shared.permit() {
            Ok(permit) => Watches::join(&self.shared.node, &caller).await.map(|seen| (seen, permit)),
            Err(api_error) => Err(api_error),
        };
        Ok(match permit {
            Ok((seen, permit)) => {
                let lines = StreamBody::new(watch::stream_changes(seen, permit, line));
                with_body(StatusCode::OK, "application/x-ndjson", Body::new(lines))
            }
            Err(api_error) => json(api_error.status, &ErrorBody { error: api_error.why }),
        })
    }

    async fn api(&self, rest: &[&str]) -> Result<HttpResponse, AuthError> {
        let caller = self.caller().await?;
        // Without authentication, more hosts may reach this port than can reach the brokers, so only local
        // clients may make changes.
        let is_change = RouteKind::of(self.head.uri.path()) == RouteKind::Change;
        if is_change && caller.user.is_none() && !guard::is_local(self.head, self.from) {
            return Ok(json(StatusCode::FORBIDDEN, &ErrorBody { error: REMOTE_CHANGE_DENIED.to_owned() }));
        }
        if is_change {
            self.shared.sessions.confirm(&caller).await?;
        }
        let late = || Err(ApiError::new(StatusCode::GATEWAY_TIMEOUT, "timed out waiting for the cluster"));
        let response = timeout(DEADLINE, api::handle(self.shared, &caller, rest, self.target)).await;
        Ok(match response.unwrap_or_else(|_| late()) {
            Ok(value) => json(StatusCode::OK, &value),
            Err(api_error) => json(api_error.status, &ErrorBody { error: api_error.why }),
        })
    }
}

/// Builds the login or logout response, which sets the session cookie.
fn session_response(cookie: &str) -> HttpResponse {
    let mut response = with(StatusCode::NO_CONTENT, TEXT, "");
    let cookie =
        HeaderValue::from_str(cookie).expect("OPS-1 the cookie contains only valid header characters");
    response.headers_mut().insert(SET_COOKIE, cookie);
    response
}

fn auth_error_response(sessions: &Sessions, head: &Parts, auth_error: &AuthError) -> HttpResponse {
    let status = match auth_error {
        AuthError::MissingCredentials | AuthError::InvalidCredentials => StatusCode::UNAUTHORIZED,
        AuthError::RateLimited(_) => StatusCode::TOO_MANY_REQUESTS,
        AuthError::TlsRequired | AuthError::RestrictedHost(_) | AuthError::LocalOnly => StatusCode::FORBIDDEN,
        AuthError::NoSaslListener | AuthError::NotStarted => StatusCode::SERVICE_UNAVAILABLE,
        AuthError::ClusterUnavailable(_) => StatusCode::BAD_GATEWAY,
    };
    let mut response = json(status, &ErrorBody { error: auth_error.to_string() });
    let headers = response.headers_mut();
    // The console has its own login form. With a challenge, the browser would prompt for the password itself
    // and keep it after logout.
    if status == StatusCode::UNAUTHORIZED && !head.headers.contains_key(CONSOLE_HEADER) {
        for challenge in sessions.challenges() {
            headers.append(WWW_AUTHENTICATE, HeaderValue::from_static(challenge));
        }
    }
    if let AuthError::RateLimited(wait) = auth_error {
        headers.insert(RETRY_AFTER, HeaderValue::from(wait.as_secs() + 1));
    }
    response
}

/// The JSON body of an error response.
#[derive(Serialize)]
struct ErrorBody {
    error: String,
}

fn json(status: StatusCode, value: &impl Serialize) -> HttpResponse {
    let text = serde_json::to_string(value).expect("strings as keys, numbers that are finite");
    with(status, JSON, text + "\n")
}

fn line(message: WatchResponse) -> Result<Frame<Bytes>, Infallible> {
    let text = serde_json::to_string(&message).expect("strings as keys, numbers that are finite");
    Ok(Frame::data((text + "\n").into()))
}

fn with(status: StatusCode, kind: &'static str, body: impl Into<Bytes>) -> HttpResponse {
    with_body(status, kind, Body::new(Full::new(body.into())))
}

fn with_body(status: StatusCode, kind: &'static str, body: Body) -> HttpResponse {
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

#[cfg(test)]
mod tests;
