//! HTTP routing: the console's files, health checks, metrics, and admission to the API.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, LengthLimitError, Limited};
use hyper::header::{ALLOW, HeaderValue, RETRY_AFTER, SET_COOKIE, WWW_AUTHENTICATE};
use hyper::http::request::Parts;
use hyper::{StatusCode, Uri};
use ottla_audit::{Activity, Caller, Change, Event, Service};
use ottla_http::HostNames;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use tonic::body::Body;
use tracing::info;

use crate::api::{self, ApiError, Call};
use crate::auth::{AuthError, ConsoleUser, Peer, Sessions};
use crate::guard::{self, CONSOLE_HEADER, RouteKind};
use crate::observed::{ConsoleSettings, LocalNode};
use crate::query::Target;
use crate::response::{ErrorBody, HttpResponse, TEXT, json, with, with_body};
use crate::visibility::Visibility;
use crate::{health, metrics, schemas};

/// The maximum number of concurrent watch streams.
const WATCHERS: usize = 24;
/// The maximum numbers of concurrent POST requests, which bound the memory of their bodies. Searches must not block changes.
const CHANGES: usize = 8;
const QUERIES: usize = 32;
/// The time limit for receiving a request body.
const BODY_TIMEOUT: Duration = Duration::from_secs(20);

const TOKEN_REQUIRED: &str = "this node has no authentication, so a change needs the token in the file console.token of its metadata log directory: send it as the header X-Ottla-Console, or open the console at /#token=TOKEN";
const READ_ONLY: &str =
    "this console is read-only (ottla.ops.read.only=true): use the command-line tools to make changes";

const NOT_FOUND: &str = "not found; the console is at /. A proxy that serves it under a path prefix must remove the prefix: in nginx, end the address of proxy_pass with a slash\n";

/// The console's static files, embedded in the binary. The first is addressed by a query alone, so that a page at
/// `/prefix`, whose relative paths lead outside the prefix, can load it.
const PAGE: &[(&str, &str, &str)] = &[
    ("/?add-slash.js", "text/javascript; charset=utf-8", include_str!("page/add-slash.js")),
    ("/", "text/html; charset=utf-8", include_str!("page/index.html")),
    ("/console.css", "text/css; charset=utf-8", include_str!("page/console.css")),
    ("/console.js", "text/javascript; charset=utf-8", include_str!("page/console.js")),
    ("/icon.svg", "image/svg+xml", include_str!("page/icon.svg")),
];

/// The state shared by all connections.
pub(crate) struct Shared {
    pub(crate) names: HostNames,
    pub(crate) node: Arc<dyn LocalNode>,
    pub(crate) runs: api::nodes::Runs,
    pub(crate) sessions: Sessions,
    pub(crate) settings: ConsoleSettings,
    pub(crate) schemas: schemas::Registry,
    pub(crate) health_watches: crate::grpc::HealthWatches,
    change_permits: Arc<Semaphore>,
    query_permits: Arc<Semaphore>,
    watch_permits: Arc<Semaphore>,
    exporter: metrics::Exporter,
}

impl Shared {
    pub(crate) fn new(names: HostNames, node: Arc<dyn LocalNode>) -> Arc<Shared> {
        let watch_permits = Arc::new(Semaphore::new(WATCHERS));
        let settings = node.console();
        Arc::new(Shared {
            names,
            schemas: schemas::Registry::new(&settings, node.clone()),
            settings,
            change_permits: Arc::new(Semaphore::new(CHANGES)),
            query_permits: Arc::new(Semaphore::new(QUERIES)),
            sessions: Sessions::new(node.clone()),
            node,
            runs: api::nodes::Runs::default(),
            watch_permits,
            health_watches: Default::default(),
            exporter: metrics::Exporter::default(),
        })
    }

    /// Acquires a permit for a cluster watch, or fails with 429.
    pub(crate) fn permit(&self) -> Result<OwnedSemaphorePermit, ApiError> {
        let why = format!("too many watch streams: this node allows {WATCHERS}");
        self.watch_permits
            .clone()
            .try_acquire_owned()
            .map_err(|_| ApiError::new(StatusCode::TOO_MANY_REQUESTS, why))
    }
}

/// Handles one HTTP request. Every failure, including a timeout, becomes a response.
pub(crate) async fn handle(shared: &Arc<Shared>, head: &Parts, body: Body, from: Peer) -> HttpResponse {
    let stripped = without_extra_slash(head);
    let head = stripped.as_ref().unwrap_or(head);
    let (path, address) = (head.uri.path(), address_of(head));
    let file = PAGE.iter().find(|(known, ..)| *known == address || *known == path);
    let check = if file.is_some() { guard::check_file } else { guard::check };
    if let Err(rejection) = check(head, &shared.names) {
        let mut response = with(rejection.status, TEXT, rejection.why + "\n");
        if rejection.status == StatusCode::METHOD_NOT_ALLOWED {
            let allowed = guard::allowed_methods(path);
            response.headers_mut().insert(ALLOW, HeaderValue::from_static(allowed));
        }
        return response;
    }
    if let Some((_, kind, body)) = file {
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
        ["api", ..] => context.api(body).await,
        _ => return with(StatusCode::NOT_FOUND, TEXT, NOT_FOUND),
    };
    result.unwrap_or_else(|auth_error| auth_error_response(&shared.sessions, head, &auth_error))
}

/// Returns the path and the query.
fn address_of(head: &Parts) -> &str {
    head.uri.path_and_query().map_or("", |address| address.as_str())
}

/// Returns the request for `/x` if it is for `//x`, which a proxy sends when it replaces the prefix `/kafka` with `/`.
fn without_extra_slash(head: &Parts) -> Option<Parts> {
    let address = address_of(head).strip_prefix('/').filter(|rest| rest.starts_with('/'))?;
    let mut uri = head.uri.clone().into_parts();
    uri.path_and_query = Some(address.parse().ok()?);
    let mut head = head.clone();
    head.uri = Uri::from_parts(uri).ok()?;
    Some(head)
}

/// The context of one HTTP request.
struct RequestContext<'a> {
    shared: &'a Arc<Shared>,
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
        let mut node_status = node.status();
        let is_open = !node.requires_authentication() || node.public_endpoints().health;
        let is_verbose = parts == ["healthz"] && self.target.has("verbose");
        if is_verbose && !is_open {
            node_status = self.caller().await?.visible_status(&**node).await;
        } else if node.authorizer().is_some() {
            // They can name any topic.
            node_status.notices.clear();
        }
        Ok(match parts {
            ["livez"] => with(
                StatusCode::OK,
                TEXT,
                format!("ok: node {} {}\n", node_status.node_id, node_status.state.name()),
            ),
            ["v1", ..] => with(StatusCode::OK, TEXT, format!("{}\n", node_status.state as u8)),
            _ => {
                let (status, text) = health::ready(&node_status);
                let first = text.lines().next().unwrap_or_default();
                match (is_verbose, is_open) {
                    (true, _) => json(status, &health::Node::from(node_status)),
                    (false, true) => with(status, TEXT, text),
                    (false, false) => with(status, TEXT, format!("{first}\n")),
                }
            }
        })
    }

    /// Like readiness, the result needs no login, and the reasons may.
    fn restart_check(&self, state: &str, check: &crate::RestartCheck) -> HttpResponse {
        let (status, mut text) = health::check_response(state, &check.obstacles, &check.notices);
        if self.shared.node.requires_authentication() && !self.shared.node.public_endpoints().health {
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
        let respond = |offsets, visibility| {
            let scrape = metrics::Scrape { format, scope, offsets, visibility };
            let page = self.shared.exporter.scrape(&**node, scrape);
            with_body(StatusCode::OK, format.content_type(), Body::new(page))
        };
        let caller = match self.caller().await {
            // The node's own metrics are public here.
            Err(
                AuthError::MissingCredentials
                | AuthError::NoSaslListener
                | AuthError::NotStarted
                | AuthError::TlsRequired,
            ) if node.public_endpoints().metrics => self.shared.sessions.anonymous().clone(),
            // The cluster's metrics and the ACLs would be read with the node's address instead of the caller's.
            Err(AuthError::RestrictedHost(_)) if node.public_endpoints().metrics => {
                return Ok(respond(None, None));
            }
            Err(AuthError::RestrictedHost(_)) if !node.requires_authentication() => {
                return Ok(respond(None, Some(&Visibility::unnamed())));
            }
            Err(AuthError::LocalOnly) => self.shared.sessions.anonymous().clone(),
            caller => caller?,
        };
        let survey = match scope {
            metrics::MetricScope::Node => None,
            _ => caller.offset_cache.newest(&caller.client_handle).await,
        };
        let is_open = caller.user.is_none() && node.public_endpoints().metrics;
        if is_open || !caller.is_restricted(&**node) {
            return Ok(respond(survey.as_deref(), None));
        }
        match caller.visibility().await {
            Ok(visibility) => Ok(respond(survey.as_deref(), Some(&visibility))),
            // A scraper without credentials still gets the node's totals while the ACLs cannot be checked.
            Err(_) if caller.user.is_none() => Ok(respond(None, Some(&Visibility::unnamed()))),
            Err(api_error) => Ok(with(api_error.status, TEXT, api_error.why + "\n")),
        }
    }

    async fn api(&self, body: Body) -> Result<HttpResponse, AuthError> {
        let failure = |error: ApiError| json(error.status, &ErrorBody { error: error.why });
        let caller = self.caller().await?;
        let Some(route) = api::find(&self.head.method, &self.target.path) else {
            return Ok(failure(ApiError::not_found("unknown API route; GET /api lists the routes")));
        };
        let change_denied = self.change_denied(&caller);
        if route.kind == RouteKind::Change {
            // A preview changes nothing, so this machine needs no token for one.
            let is_local_preview = self.target.has("dry_run") && guard::is_local(self.head, self.from);
            if let Some(why) = change_denied.filter(|why| *why != TOKEN_REQUIRED || !is_local_preview) {
                self.shared.node.record_audit_event(self.auditor(route, &caller)(StatusCode::FORBIDDEN));
                return Ok(failure(ApiError::new(StatusCode::FORBIDDEN, why)));
            }
            self.shared.sessions.confirm(&caller).await?;
        }
        let (body, permit) = match route.kind {
            RouteKind::Read => (Bytes::new(), None),
            kind => {
                let Shared { change_permits, query_permits, .. } = &**self.shared;
                let permits = if kind == RouteKind::Change { change_permits } else { query_permits };
                let Ok(permit) = permits.clone().try_acquire_owned() else {
                    let why = "this node is handling too many console requests: try again";
                    return Ok(failure(ApiError::new(StatusCode::TOO_MANY_REQUESTS, why)));
                };
                match read_body(body, route.body_limit).await {
                    Ok(body) => (body, Some(permit)),
                    Err(error) => return Ok(failure(error)),
                }
            }
        };
        let (shared, target) = (self.shared.clone(), self.target.clone());
        let (peer, event, node) = (self.from.address, self.auditor(route, &caller), shared.node.clone());
        let call =
            Call { shared, caller, peer, dry_run: target.has("dry_run"), target, change_denied, state: None };
        if route.kind != RouteKind::Change || call.dry_run {
            return Ok(api::handle(route, call, body).await.unwrap_or_else(failure));
        }
        // A change may take several requests to the cluster, and must not stop halfway if the client disconnects.
        let path = address_of(self.head).to_owned();
        let change = tokio::spawn(async move {
            let (_permit, user) =
                (permit, call.caller.user.clone().unwrap_or_else(|| "ANONYMOUS".to_owned()));
            let response = api::handle(route, call, body).await.unwrap_or_else(failure);
            node.record_audit_event(event(response.status()));
            info!(
                "console change by {user:?} from {peer}: POST {path} returned {}",
                response.status().as_u16()
            );
            response
        });
        let stopped =
            |_| failure(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "this node is shutting down"));
        Ok(change.await.unwrap_or_else(stopped))
    }

    /// Returns a function that makes the audit event of a change. Brokers record its requests too, but with this node's address.
    fn auditor(
        &self,
        route: &'static api::Route,
        user: &ConsoleUser,
    ) -> impl FnOnce(StatusCode) -> Event + use<> {
        let principal = format!("User:{}", user.user.as_deref().unwrap_or("ANONYMOUS"));
        let agent = self.head.headers.get(hyper::header::USER_AGENT).and_then(|value| value.to_str().ok());
        let caller =
            Caller::new(Service::Console, &principal, Some(self.from.address), agent.unwrap_or_default());
        let change = Change::new(Activity::Update, "path", address_of(self.head));
        move |status| Event::new(caller, &format!("POST {}", route.path), change.with_status(status.as_u16()))
    }

    /// Returns the reason why this client may not change the cluster, if there is one.
    fn change_denied(&self, caller: &ConsoleUser) -> Option<&'static str> {
        if self.shared.settings.read_only {
            return Some(READ_ONLY);
        }
        // The address proves nothing: a proxy or a tunnel makes every visitor a local client.
        let token = self.head.headers.get(CONSOLE_HEADER);
        let has_token = || token.is_some_and(|token| self.shared.node.is_change_token(token.as_bytes()));
        (caller.user.is_none() && !has_token()).then_some(TOKEN_REQUIRED)
    }
}

async fn read_body(body: Body, limit: usize) -> Result<Bytes, ApiError> {
    match timeout(BODY_TIMEOUT, Limited::new(body, limit).collect()).await {
        Ok(Ok(body)) => Ok(body.to_bytes()),
        Ok(Err(error)) if error.is::<LengthLimitError>() => Err(ApiError::new(
            StatusCode::PAYLOAD_TOO_LARGE,
            format!(
                "the request is larger than this route's limit of {limit} bytes: use the command-line tools"
            ),
        )),
        Ok(Err(error)) => Err(ApiError::bad_request(format!("failed to read the request body: {error}"))),
        Err(_) => Err(ApiError::new(StatusCode::REQUEST_TIMEOUT, "timed out reading the request body")),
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

#[cfg(test)]
mod tests;
