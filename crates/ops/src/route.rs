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

use crate::api::{self, Problem};
use crate::guard::{self, CONSOLE, Deed, Names};
use crate::messages::WatchResponse;
use crate::observed::Observed;
use crate::query::Target;
use crate::visitors::{Peer, Stranger, Visitor, Visitors};
use crate::watch::{self, Watches};
use crate::{health, metrics};

/// The timeout of an API request.
const DEADLINE: Duration = Duration::from_secs(10);

/// The maximum number of concurrent watch streams.
const WATCHERS: usize = 24;

/// The error for a remote change request when authentication is disabled.
const FAR: &str = "this node has no authentication, so changes are accepted only from its own machine: use `ottla group reset` from other hosts";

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
    pub(crate) node: Arc<dyn Observed>,
    pub(crate) visitors: Visitors,
    places: Arc<Semaphore>,
}

impl Shared {
    pub(crate) fn new(names: Names, node: Arc<dyn Observed>) -> Arc<Shared> {
        let places = Arc::new(Semaphore::new(WATCHERS));
        Arc::new(Shared { names, visitors: Visitors::new(node.clone()), node, places })
    }

    /// Acquires a permit for a watch stream, or fails with 429.
    pub(crate) fn place(&self) -> Result<OwnedSemaphorePermit, Problem> {
        let why = format!("too many watch streams: this node allows {WATCHERS}");
        self.places.clone().try_acquire_owned().map_err(|_| Problem::new(StatusCode::TOO_MANY_REQUESTS, why))
    }
}

pub(crate) type HttpResponse = Response<Body>;

/// Handles one HTTP request. Every failure, including a timeout, becomes a response.
pub(crate) async fn answer(shared: &Shared, head: &Parts, from: Peer) -> HttpResponse {
    if let Err(refused) = guard::check(head, &shared.names) {
        let mut answer = with(refused.status, TEXT, refused.why + "\n");
        if refused.status == StatusCode::METHOD_NOT_ALLOWED {
            let allowed = if Deed::of(head.uri.path()) == Deed::None { "GET, HEAD" } else { "POST" };
            answer.headers_mut().insert(ALLOW, HeaderValue::from_static(allowed));
        }
        return answer;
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
    let asked = Asked { shared, head, from, target: &target };
    let answered = match parts[..] {
        ["login"] => match shared.visitors.log_in(head, from).await {
            Ok(cookie) => Ok(visit(&cookie)),
            Err(stranger) => Err(stranger),
        },
        ["logout"] => Ok(visit(&shared.visitors.log_out(head, from).await)),
        ["livez" | "readyz" | "healthz"] | ["v1", "broker-state"] => asked.health(&parts).await,
        ["metrics"] => asked.metrics().await,
        ["api", "watch"] => asked.watch().await,
        ["api", ref rest @ ..] => asked.api(rest).await,
        _ => return with(StatusCode::NOT_FOUND, TEXT, "not found; the console is at /\n"),
    };
    answered.unwrap_or_else(|stranger| turned_away(&shared.visitors, head, &stranger))
}

/// The context of one HTTP request.
struct Asked<'a> {
    shared: &'a Shared,
    head: &'a Parts,
    from: Peer,
    target: &'a Target,
}

impl Asked<'_> {
    async fn visitor(&self) -> Result<Arc<Visitor>, Stranger> {
        self.shared.visitors.of(self.head, self.from).await
    }

    /// Liveness and readiness need no login, because probes have no credentials. The details may.
    async fn health(&self, parts: &[&str]) -> Result<HttpResponse, Stranger> {
        let node = &self.shared.node;
        // If the node is stuck, this blocks and the probe times out, as intended.
        let standing = node.standing();
        let is_open = !node.asks() || node.open().health;
        let is_verbose = parts == ["healthz"] && self.target.has("verbose");
        if is_verbose && !is_open {
            self.visitor().await?;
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

    async fn metrics(&self) -> Result<HttpResponse, Stranger> {
        let node = &self.shared.node;
        let format = metrics::Format::wanted(&self.head.headers);
        let whose = match metrics::Whose::read(self.target.text("only")) {
            Ok(whose) => whose,
            Err(why) => return Ok(with(StatusCode::BAD_REQUEST, TEXT, why)),
        };
        let visitor = match self.visitor().await {
            // The node's own metrics are public here.
            Err(Stranger::Unnamed | Stranger::NoDoor | Stranger::Early) if node.open().metrics => {
                self.shared.visitors.everybody().clone()
            }
            // The node's own metrics are open there; those of the cluster would be read with the node's address.
            Err(Stranger::RestrictedHost(_)) if !node.asks() || node.open().metrics => {
                let text = metrics::text(&**node, None, (whose, None), format);
                return Ok(with(StatusCode::OK, format.content_type(), text));
            }
            visitor => visitor?,
        };
        let survey = match whose {
            metrics::Whose::Node => None,
            _ => visitor.surveys.newest(&visitor.reach).await,
        };
        // Hide the metrics of topics that the user may not describe.
        let seen = match visitor.seen().await {
            Ok(seen) => seen,
            Err(problem) => return Ok(with(problem.status, TEXT, problem.why + "\n")),
        };
        let text = metrics::text(&**node, survey.as_deref(), (whose, seen.as_ref()), format);
        Ok(with(StatusCode::OK, format.content_type(), text))
    }

    /// Streams cluster changes, one JSON object per line.
    async fn watch(&self) -> Result<HttpResponse, Stranger> {
        let visitor = self.visitor().await?;
        let place = match self.shared.place() {
            Ok(place) => Watches::join(&self.shared.node, &visitor).await.map(|seen| (seen, place)),
            Err(problem) => Err(problem),
        };
        Ok(match place {
            Ok((seen, place)) => {
                let lines = StreamBody::new(watch::tell(seen, place, line));
                with_body(StatusCode::OK, "application/x-ndjson", Body::new(lines))
            }
            Err(problem) => json(problem.status, &Refused { error: problem.why }),
        })
    }

    async fn api(&self, rest: &[&str]) -> Result<HttpResponse, Stranger> {
        let visitor = self.visitor().await?;
        // Without authentication, more hosts may reach this port than can reach the brokers, so only local
        // clients may make changes.
        let is_change = Deed::of(self.head.uri.path()) == Deed::Change;
        if is_change && visitor.user.is_none() && !guard::is_near(self.head, self.from) {
            return Ok(json(StatusCode::FORBIDDEN, &Refused { error: FAR.to_owned() }));
        }
        if is_change {
            self.shared.visitors.confirm(&visitor).await?;
        }
        let late = || Err(Problem::new(StatusCode::GATEWAY_TIMEOUT, "timed out waiting for the cluster"));
        let answer = timeout(DEADLINE, api::answer(self.shared, &visitor, rest, self.target)).await;
        Ok(match answer.unwrap_or_else(|_| late()) {
            Ok(value) => json(StatusCode::OK, &value),
            Err(problem) => json(problem.status, &Refused { error: problem.why }),
        })
    }
}

/// Builds the login or logout response, which sets the session cookie.
fn visit(cookie: &str) -> HttpResponse {
    let mut answer = with(StatusCode::NO_CONTENT, TEXT, "");
    let cookie =
        HeaderValue::from_str(cookie).expect("OPS-1 the cookie contains only valid header characters");
    answer.headers_mut().insert(SET_COOKIE, cookie);
    answer
}

fn turned_away(visitors: &Visitors, head: &Parts, stranger: &Stranger) -> HttpResponse {
    let status = match stranger {
        Stranger::Unnamed | Stranger::Denied => StatusCode::UNAUTHORIZED,
        Stranger::Wait(_) => StatusCode::TOO_MANY_REQUESTS,
        Stranger::Overheard | Stranger::RestrictedHost(_) => StatusCode::FORBIDDEN,
        Stranger::NoDoor | Stranger::Early => StatusCode::SERVICE_UNAVAILABLE,
        Stranger::Trouble(_) => StatusCode::BAD_GATEWAY,
    };
    let mut answer = json(status, &Refused { error: stranger.to_string() });
    let headers = answer.headers_mut();
    // The console has its own login form. With a challenge, the browser would prompt for the password itself
    // and keep it after logout.
    if status == StatusCode::UNAUTHORIZED && !head.headers.contains_key(CONSOLE) {
        for challenge in visitors.challenges() {
            headers.append(WWW_AUTHENTICATE, HeaderValue::from_static(challenge));
        }
    }
    if let Stranger::Wait(wait) = stranger {
        headers.insert(RETRY_AFTER, HeaderValue::from(wait.as_secs() + 1));
    }
    answer
}

/// The JSON body of an error response.
#[derive(Serialize)]
struct Refused {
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
    let mut answer = Response::new(body);
    *answer.status_mut() = status;
    let headers = answer.headers_mut();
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
    answer
}

#[cfg(test)]
mod tests;
