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

use crate::health::Node;
use crate::query::Target;
use crate::route::Shared;
use crate::visitors::Visitor;

/// A failed API request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Problem {
    pub(crate) status: StatusCode,
    /// A human-readable message.
    pub(crate) why: String,
}

impl Problem {
    pub(crate) fn new(status: StatusCode, why: impl Into<String>) -> Problem {
        Problem { status, why: why.into() }
    }

    fn asked_wrongly(why: impl Into<String>) -> Problem {
        Problem::new(StatusCode::BAD_REQUEST, why)
    }

    fn not_found(why: impl Into<String>) -> Problem {
        Problem::new(StatusCode::NOT_FOUND, why)
    }
}

/// An entry of the API index.
#[derive(Serialize)]
struct Question {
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
pub(crate) async fn answer(
    shared: &Shared,
    visitor: &Visitor,
    path: &[&str],
    target: &Target,
) -> Result<Value, Problem> {
    let reach = &visitor.reach;
    match *path {
        [] | [""] => told(INDEX.iter().map(|(path, what)| Question { path, what }).collect::<Vec<_>>()),
        ["node"] => told(Node::from(shared.node.standing())),
        ["overview"] => told(overview::told(shared, visitor).await),
        ["topics"] => told(topics::list(&reach.brokers().await?, target).await?),
        ["topics", name] => told(topics::one(&reach.brokers().await?, name, target).await?),
        ["topics", name, "configs"] => told(configs::of_topic(&reach.brokers().await?, name).await?),
        ["topics", name, "messages"] => told(messages::look(reach, name, target).await?),
        ["nodes", id, "configs"] => told(configs::of_node(&reach.brokers().await?, id).await?),
        ["clients"] => told(clients::list(&*shared.node, visitor.seen().await?.as_ref(), target)?),
        ["clients", id] => told(clients::one(&*shared.node, visitor.seen().await?.as_ref(), id)?),
        ["groups"] => told(groups::list(&reach.brokers().await?, target).await?),
        ["groups", name, "offsets"] => told(groups::reset(&reach.brokers().await?, name, target).await?),
        ["groups", name] => told(groups::one(&reach.brokers().await?, name).await?),
        _ => Err(Problem::not_found("unknown API route; GET /api lists the routes")),
    }
}

fn told(answer: impl Serialize) -> Result<Value, Problem> {
    serde_json::to_value(answer)
        .map_err(|error| Problem::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))
}

/// Applies the request's `offset` and `limit` to a list. Returns the total count and the page.
fn page<T>(target: &Target, most: i64, otherwise: i64, rows: Vec<T>) -> Result<(usize, Vec<T>), Problem> {
    let offset = target.number("offset", 0, 0, i64::MAX).map_err(Problem::asked_wrongly)?;
    let limit = target.number("limit", otherwise, 1, most).map_err(Problem::asked_wrongly)?;
    let all = rows.len();
    let skip = usize::try_from(offset).unwrap_or(usize::MAX);
    Ok((all, rows.into_iter().skip(skip).take(usize::try_from(limit).unwrap_or(1)).collect()))
}

/// Fetches the earliest and latest offset of each partition. Partitions that return an error are omitted.
pub(crate) async fn extents(
    cluster: &Cluster,
    partitions: &[TopicPartition],
) -> Result<BTreeMap<TopicPartition, (i64, i64)>, Problem> {
    let ask = |spec: OffsetSpec| partitions.iter().map(move |at| (at.clone(), spec)).collect::<Vec<_>>();
    let (first, next) = (ask(OffsetSpec::Earliest), ask(OffsetSpec::Latest));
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
    fn a_page_is_a_part_of_a_list_within_bounds() {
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
