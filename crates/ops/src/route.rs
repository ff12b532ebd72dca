//! Paths, and the heads of answers.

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

/// An answer takes at most this long.
const DEADLINE: Duration = Duration::from_secs(10);

/// So many may stay and watch at a time.
const WATCHERS: usize = 24;

/// To who would change something from elsewhere.
const FAR: &str = "nobody logs in at this node, so that only its own machine may change something here: `ottla group reset` does it from elsewhere";

const TEXT: &str = "text/plain; charset=utf-8";
const JSON: &str = "application/json";

/// The console, as it lies in the binary.
const PAGE: &[(&str, &str, &str)] = &[
    ("/", "text/html; charset=utf-8", include_str!("page/index.html")),
    ("/console.css", "text/css; charset=utf-8", include_str!("page/console.css")),
    ("/console.js", "text/javascript; charset=utf-8", include_str!("page/console.js")),
    ("/views.js", "text/javascript; charset=utf-8", include_str!("page/views.js")),
    ("/records.js", "text/javascript; charset=utf-8", include_str!("page/records.js")),
    ("/icon.svg", "image/svg+xml", include_str!("page/icon.svg")),
];

/// What the page may do: load its own files and ask its own origin, and nothing else; nobody may frame it.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// What all connections share.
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

    /// A place for somebody who stays and watches.
    pub(crate) fn place(&self) -> Result<OwnedSemaphorePermit, Problem> {
        let why = format!("{WATCHERS} watch this node already");
        self.places.clone().try_acquire_owned().map_err(|_| Problem::new(StatusCode::TOO_MANY_REQUESTS, why))
    }
}

pub(crate) type HttpResponse = Response<Body>;

/// Answers one request, always and in time.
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
        return with(StatusCode::BAD_REQUEST, TEXT, "this target is no text\n");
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
        _ => return with(StatusCode::NOT_FOUND, TEXT, "nothing is here; / is the console\n"),
    };
    answered.unwrap_or_else(|stranger| turned_away(&shared.visitors, head, &stranger))
}

/// One question.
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

    /// Whether it lives and is ready everybody hears: probes have no password.
    async fn health(&self, parts: &[&str]) -> Result<HttpResponse, Stranger> {
        let node = &self.shared.node;
        // A node whose state cannot be read hangs here, and is found out by the prober's patience.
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
            // Its own figures it may tell everybody.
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
        // Of topics that somebody may not see there are no figures, either.
        let seen = match visitor.seen().await {
            Ok(seen) => seen,
            Err(problem) => return Ok(with(problem.status, TEXT, problem.why + "\n")),
        };
        let text = metrics::text(&**node, survey.as_deref(), (whose, seen.as_ref()), format);
        Ok(with(StatusCode::OK, format.content_type(), text))
    }

    /// The cluster as it changes, a line of JSON for each change.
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
        // Where nobody is asked who he is, the port may be open to more people than the brokers are.
        let is_change = Deed::of(self.head.uri.path()) == Deed::Change;
        if is_change && visitor.user.is_none() && !guard::is_near(self.head, self.from) {
            return Ok(json(StatusCode::FORBIDDEN, &Refused { error: FAR.to_owned() }));
        }
        if is_change {
            self.shared.visitors.confirm(&visitor).await?;
        }
        let late = || Err(Problem::new(StatusCode::GATEWAY_TIMEOUT, "the cluster did not answer in time"));
        let answer = timeout(DEADLINE, api::answer(self.shared, &visitor, rest, self.target)).await;
        Ok(match answer.unwrap_or_else(|_| late()) {
            Ok(value) => json(StatusCode::OK, &value),
            Err(problem) => json(problem.status, &Refused { error: problem.why }),
        })
    }
}

/// A visit began or ended.
fn visit(cookie: &str) -> HttpResponse {
    let mut answer = with(StatusCode::NO_CONTENT, TEXT, "");
    let cookie =
        HeaderValue::from_str(cookie).expect("OPS-1 letters, digits and signs that a header may have");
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
    // The console has a form of its own; a browser that asked by itself would never forget the password.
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

/// Why there is no answer.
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
    // What is told is true for a moment; the page changes with the program.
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
