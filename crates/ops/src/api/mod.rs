//! The JSON API, with one module per resource. The console gets all its data from here.

mod clients;
mod configs;
pub(crate) mod groups;
mod messages;
mod overview;
mod topics;

use hyper::StatusCode;
use ottla_client::{Cluster, Isolation, OffsetSpec, TopicPartition};
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeMap;

use crate::auth::ConsoleUser;
use crate::health::Node;
use crate::query::Target;
use crate::route::Shared;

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

    fn bad_request(why: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::BAD_REQUEST, why)
    }

    fn not_found(why: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::NOT_FOUND, why)
    }
}

/// An entry of the API index.
#[derive(Serialize)]
struct RouteInfo {
    path: &'static str,
    what: &'static str,
}

/// The routes listed by `GET /api`.
const INDEX: &[(&str, &str)] = &[
    ("/api/node", "this node's readiness, with the reasons if it is not ready"),
    ("/api/overview", "cluster health, brokers, quorum and unhealthy partitions; this node's traffic"),
    ("/api/watch", "a stream of changes to brokers, leaders, ISRs and lag, one JSON object per line"),
    ("/api/topics?search=&sort=name&offset=0&limit=50", "topics"),
    ("/api/topics/NAME?offset=0&limit=200", "partitions of a topic: leader, replicas, ISR, offsets"),
    ("/api/topics/NAME/configs", "the configuration of a topic"),
    (
        "/api/topics/NAME/messages?partition=&from=latest|earliest|OFFSET|@MILLISECONDS&contains=&limit=50",
        "records of a topic, the newest first",
    ),
    ("/api/nodes/ID/configs", "the configuration of a node"),
    ("/api/groups?search=&offset=0&limit=50", "groups with their lag"),
    ("/api/clients?search=&offset=0&limit=50", "clients that push their metrics to this node"),
    ("/api/clients/ID", "the metrics that a client last pushed"),
    ("/api/groups/NAME", "members of a group, its lag by partition, and what a share group has in flight"),
    (
        "POST /api/groups/NAME/offsets?to=earliest|latest|OFFSET|@MILLISECONDS&topic=&dry_run",
        "resets the offsets of an empty group; requires a login or, without authentication, a request from the node's own machine",
    ),
];

/// Handles an API request. `path` holds the segments after `/api/`.
pub(crate) async fn handle(
    shared: &Shared,
    caller: &ConsoleUser,
    path: &[&str],
    target: &Target,
) -> Result<Value, ApiError> {
    let client_handle = &caller.client_handle;
    match *path {
        [] | [""] => to_json(INDEX.iter().map(|(path, what)| RouteInfo { path, what }).collect::<Vec<_>>()),
        ["node"] => to_json(Node::from(shared.node.standing())),
        ["overview"] => to_json(overview::get(shared, caller).await),
        ["topics"] => to_json(topics::list(&client_handle.brokers().await?, target).await?),
        ["topics", name] => to_json(topics::one(&client_handle.brokers().await?, name, target).await?),
        ["topics", name, "configs"] => {
            to_json(configs::of_topic(&client_handle.brokers().await?, name).await?)
        }
        ["topics", name, "messages"] => to_json(messages::browse(client_handle, name, target).await?),
        ["nodes", id, "configs"] => to_json(configs::of_node(&client_handle.brokers().await?, id).await?),
        ["clients"] => {
            to_json(clients::list(&*shared.node, caller.visible_topics().await?.as_ref(), target)?)
        }
        ["clients", id] => to_json(clients::one(&*shared.node, caller.visible_topics().await?.as_ref(), id)?),
        ["groups"] => to_json(groups::list(&client_handle.brokers().await?, target).await?),
        ["groups", name, "offsets"] => {
            to_json(groups::reset(&client_handle.brokers().await?, name, target).await?)
        }
        ["groups", name] => to_json(groups::one(&client_handle.brokers().await?, name).await?),
        _ => Err(ApiError::not_found("unknown API route; GET /api lists the routes")),
    }
}

fn to_json(value: impl Serialize) -> Result<Value, ApiError> {
    serde_json::to_value(value)
        .map_err(|error| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))
}

/// Applies the request's `offset` and `limit` to a list. Returns the total count and the page.
fn page<T>(target: &Target, max: i64, default: i64, rows: Vec<T>) -> Result<(usize, Vec<T>), ApiError> {
    let offset = target.number("offset", 0, 0, i64::MAX).map_err(ApiError::bad_request)?;
    let limit = target.number("limit", default, 1, max).map_err(ApiError::bad_request)?;
    let all = rows.len();
    let skip = usize::try_from(offset).unwrap_or(usize::MAX);
    Ok((all, rows.into_iter().skip(skip).take(usize::try_from(limit).unwrap_or(1)).collect()))
}

/// Fetches the earliest and latest offset of each partition. Partitions that return an error are omitted.
pub(crate) async fn offset_ranges(
    cluster: &Cluster,
    partitions: &[TopicPartition],
) -> Result<BTreeMap<TopicPartition, (i64, i64)>, ApiError> {
    let queries_for =
        |spec: OffsetSpec| partitions.iter().map(move |at| (at.clone(), spec)).collect::<Vec<_>>();
    let (first, next) = (queries_for(OffsetSpec::Earliest), queries_for(OffsetSpec::Latest));
    let isolation = Isolation::ReadUncommitted;
    let (first, next) =
        tokio::join!(cluster.list_offsets(&first, isolation), cluster.list_offsets(&next, isolation));
    let (first, next) = (first?, next?);
    let extent = |(at, found): (TopicPartition, Result<ottla_client::OffsetAndTimestamp, _>)| {
        let next = found.ok()?.offset;
        let first = first.get(&at)?.as_ref().ok()?.offset;
        Some((at, (first, next)))
    };
    Ok(next.into_iter().filter_map(extent).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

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
