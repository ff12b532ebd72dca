//! Routes about the port itself: the route index, the OpenAPI description, the session and the node's status.

use std::convert::Infallible;

use bytes::Bytes;
use http_body_util::StreamBody;
use hyper::StatusCode;
use hyper::body::Frame;
use hyper::header::HeaderValue;
use serde::Serialize;
use tonic::body::Body;

use super::{ApiError, Call, Empty, ROUTES, Route};
use crate::guard::RouteKind;
use crate::health::Node;
use crate::messages::WatchResponse;
use crate::response::{HttpResponse, JSON, JSON_LINES, json_text, with, with_body};
use crate::watch::{self, Watches};

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/api", "the routes of this API", index),
        Route::raw("/api/openapi.json", "the OpenAPI description of this API", JSON, description),
        Route::get("/api/session", "the caller, and whether the caller may make changes here", session),
        Route::get("/api/node", "this node's readiness, with the reasons if it is not ready", node),
        Route::raw(
            "/api/watch",
            "a stream of changes to brokers, leaders, ISRs and lag, one JSON object per line",
            JSON_LINES,
            watch,
        ),
    ]
}

/// An entry of the route index.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct RouteInfo {
    /// The path, after the method unless that is GET.
    path: String,
    /// A summary.
    what: &'static str,
}

async fn index(_: Call, _: Empty) -> Result<Vec<RouteInfo>, ApiError> {
    let info = |route: &Route| {
        let method = if route.kind == RouteKind::Read { "" } else { "POST " };
        RouteInfo { path: format!("{method}{}", route.path), what: route.summary }
    };
    Ok(ROUTES.iter().map(info).collect())
}

async fn description(_: Call, _: Empty) -> Result<HttpResponse, ApiError> {
    Ok(with(StatusCode::OK, JSON, include_str!("../../openapi.json")))
}

/// The caller's session. It does not fail if the cluster is unavailable.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct Session {
    /// The logged-in user. Null if authentication is disabled.
    user: Option<String>,
    /// The node that serves this API.
    node: Node,
    /// Ottla's version on this node.
    version: &'static str,
    /// Whether the port accepts changes from this client. The user's ACLs apply too.
    can_change: bool,
    /// The reason, if `can_change` is false.
    reason: Option<&'static str>,
    /// Whether `ottla.ops.read.only` is set.
    is_read_only: bool,
    /// Whether a schema registry is configured.
    has_schema_registry: bool,
}

async fn session(call: Call, _: Empty) -> Result<Session, ApiError> {
    Ok(Session {
        user: call.caller.user.clone(),
        node: call.node().await,
        version: env!("CARGO_PKG_VERSION"),
        can_change: call.change_denied.is_none(),
        reason: call.change_denied,
        is_read_only: call.shared.settings.read_only,
        has_schema_registry: call.shared.schemas.exists(),
    })
}

async fn node(call: Call, _: Empty) -> Result<Node, ApiError> {
    Ok(call.node().await)
}

async fn watch(call: Call, _: Empty) -> Result<HttpResponse, ApiError> {
    let permit = call.shared.permit()?;
    let seen = Watches::join(&call.shared.node, &call.caller).await?;
    let lines = StreamBody::new(watch::stream_changes(seen, permit, json_line));
    let mut response = with_body(StatusCode::OK, JSON_LINES, Body::new(lines));
    // nginx would hold the lines back until its buffer is full.
    response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    Ok(response)
}

fn json_line(change: WatchResponse) -> Result<Frame<Bytes>, Infallible> {
    Ok(Frame::data(json_text(&change).into()))
}
