//! The JSON API, with one module per resource. The console gets all its data from here.

mod audit;
mod authorized;
mod call;
mod clients;
mod command;
mod configs;
mod groups;
mod history;
mod messages;
pub(crate) mod nodes;
#[cfg(test)]
mod openapi;
mod overview;
mod recovery;
mod router;
mod schemas;
mod security;
mod session;
mod tables;
mod topics;
mod usage;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use bytes::Bytes;
use hyper::{Method, StatusCode};
use tokio::time::timeout;

use crate::guard::RouteKind;
use crate::query::Target;
use crate::response::HttpResponse;
pub(crate) use call::{Call, Change};
pub(crate) use command::Command;
pub(crate) use overview::OverviewCache;
use router::Input;
pub(crate) use router::{Empty, Route};

static ROUTES: LazyLock<Vec<Route>> = LazyLock::new(|| {
    let resources = [
        session::routes,
        overview::routes,
        recovery::routes,
        tables::routes,
        history::routes,
        topics::routes,
        messages::routes,
        configs::routes,
        schemas::routes,
        groups::routes,
        nodes::routes,
        clients::routes,
        usage::routes,
        security::routes,
        audit::routes,
    ];
    resources.into_iter().flat_map(|routes| routes()).collect()
});

/// A failed API request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ApiError {
    pub(crate) status: StatusCode,
    /// A human-readable message.
    pub(crate) why: String,
}

impl ApiError {
    pub(crate) fn new(status: StatusCode, why: impl Into<String>) -> ApiError {
        ApiError { status, why: why.into() }
    }

    pub(crate) fn bad_request(why: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::BAD_REQUEST, why)
    }

    pub(crate) fn not_found(why: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::NOT_FOUND, why)
    }
}

impl From<ottla_admin::Error> for ApiError {
    fn from(error: ottla_admin::Error) -> ApiError {
        match error.cluster_error() {
            Some(cause) => cause.clone().into(),
            None => ApiError::new(StatusCode::BAD_GATEWAY, error),
        }
    }
}

/// Finds the route for a method and a percent-decoded path.
pub(crate) fn find(method: &Method, path: &[String]) -> Option<&'static Route> {
    let path = match path {
        [first, ..] if first != "api" => return None,
        [_, last] if last.is_empty() => &path[..1],
        _ => path,
    };
    let method = if method == Method::HEAD { &Method::GET } else { method };
    ROUTES.iter().find(|route| route.method() == *method && route.matches(path))
}

/// Runs a route's handler within its time limit.
pub(crate) async fn handle(route: &Route, call: Call, body: Bytes) -> Result<HttpResponse, ApiError> {
    if route.kind == RouteKind::Change && !call.dry_run && has_misplaced_dry_run(&call.target, &body) {
        return Err(ApiError::bad_request("nothing was changed: for a preview, add ?dry_run to the address"));
    }
    let parameters = {
        // The first value of a name counts, so the query cannot override the path. It can only fill a segment that
        // is empty or `-`. That is how the console names the groups `..` and `a/b`: browsers resolve dot segments,
        // and proxies decode and merge slashes.
        let mut seen = BTreeSet::new();
        let in_path = route.path_parameters().map(|(name, index)| match call.target.path[index].as_str() {
            "-" if call.target.has(name) => (name, ""),
            value => (name, value),
        });
        let (empty, given): (Vec<_>, Vec<_>) = in_path.partition(|(_, value)| value.is_empty());
        let pairs = given.into_iter().chain(call.target.pairs()).chain(empty);
        let pairs = pairs.filter(|(name, _)| seen.insert(*name));
        form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish()
    };
    let late = match route.kind == RouteKind::Change && !call.dry_run {
        true => {
            "timed out waiting for the cluster; the change may still take effect, so check before you try again"
        }
        false => "timed out waiting for the cluster",
    };
    let response = timeout(route.timeout, (route.handler)(call, Input { parameters, body })?).await;
    response.unwrap_or_else(|_| Err(ApiError::new(StatusCode::GATEWAY_TIMEOUT, late)))
}

/// Returns whether a request asks for a preview in another spelling, or in its body. Ignoring that would make the change.
fn has_misplaced_dry_run(target: &Target, body: &[u8]) -> bool {
    let fields: BTreeMap<String, serde::de::IgnoredAny> = serde_json::from_slice(body).unwrap_or_default();
    let mut names = target.keys().chain(fields.keys().map(String::as_str));
    names.any(|name| name.replace(['-', '_'], "").eq_ignore_ascii_case("dryrun"))
}

/// Applies the request's `offset` and `limit` to a list. Returns the total count and the page.
fn page<T>(target: &Target, max: i64, default: i64, rows: Vec<T>) -> Result<(usize, Vec<T>), ApiError> {
    let offset = target.number("offset", 0, 0, i64::MAX).map_err(ApiError::bad_request)?;
    let limit = target.number("limit", default, 1, max).map_err(ApiError::bad_request)?;
    let all = rows.len();
    let skip = usize::try_from(offset).unwrap_or(usize::MAX);
    Ok((all, rows.into_iter().skip(skip).take(usize::try_from(limit).unwrap_or(1)).collect()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelled_preview_is_recognized() {
        let has = |query, body: &str| {
            has_misplaced_dry_run(&Target::read("/", Some(query)).expect("a target"), body.as_bytes())
        };
        assert!(has("dry-run", "") && has("dryRun=true", "") && has("", r#"{"dry_run": true}"#));
        assert!(!has("to=dry_run", r#"{"configs": {"dry_run": "1"}}"#));
    }

    #[test]
    fn pagination_stays_within_bounds() {
        let of = |query: &str| {
            let target = Target::read("/", Some(query)).expect("a target");
            page(&target, 3, 2, (0..10).collect::<Vec<i32>>())
        };
        assert_eq!(of("").expect("a page"), (10, vec![0, 1]));
        assert_eq!(of("offset=8&limit=3").expect("a page"), (10, vec![8, 9]));
        assert_eq!(of("limit=1000000").expect("a page"), (10, vec![0, 1, 2]));
        assert_eq!(of("offset=99").expect("a page"), (10, vec![]));
        assert_eq!(of("limit=x").expect_err("no number").status, 400);
    }
}
