//! Finds the handler of a request, and the broker that must run it.

use std::sync::Arc;

use crate::call::{Call, number};
use crate::error::{Error, NO_PARTITION, NOT_FOUND, Result, WRONG_METHOD};
use crate::host::Boxed;
use crate::owner::{self, Shard};
use crate::reply::Reply;
use crate::{admin, consume, produce};

const OPENAPI: &str = include_str!("../openapi.json");

/// Serves a request here, or on the owner of its state.
pub(crate) async fn serve(call: Arc<Call>) -> Result<Reply> {
    let key = match &call.segments()[..] {
        ["consumers" | "queues", group, ..] => {
            Some(owner::digest(&[call.caller.principal.as_bytes(), group.as_bytes()]))
        }
        _ => produce::idempotency_key(&call)?,
    };
    match key {
        Some(key) => Box::pin(owner::serve(call, key)).await,
        None => execute(&call, None).await,
    }
}

/// Runs the handler. `shard` has the request's state, if it needs any.
pub(crate) async fn execute(call: &Arc<Call>, shard: Option<&Arc<Shard>>) -> Result<Reply> {
    let path = call.segments();
    let partition = |segment| number(segment, NO_PARTITION).map(Some);
    // Each handler is boxed, so that a request does not pay for the size of the others.
    let handler: Boxed<'_, Result<Reply>> = match (call.method(), &path[..], shard) {
        ("POST", ["topics", topic], _) => Box::pin(produce::v2(call, shard, topic, None)),
        ("POST", ["topics", topic, "partitions", index], _) => {
            Box::pin(produce::v2(call, shard, topic, partition(index)?))
        }
        ("POST", ["topics", topic, "records"], _) => Box::pin(produce::raw(call, shard, topic, None)),
        ("POST", ["topics", topic, "partitions", index, "records"], _) => {
            Box::pin(produce::raw(call, shard, topic, partition(index)?))
        }
        ("POST", ["v3", "clusters", _, "topics", topic, "records"], _) => {
            Box::pin(produce::v3(call, shard, topic))
        }
        ("POST", ["v3", "clusters", _, "topics", topic, "records:batch"], _) => {
            Box::pin(produce::v3_batch(call, shard, topic))
        }
        ("GET", ["topics", topic, "records"], _) => Box::pin(consume::read(call, topic, None)),
        ("GET", ["topics", topic, "partitions", index, "records"], _) => {
            Box::pin(consume::read(call, topic, partition(index)?))
        }
        ("POST", ["consumers", group], Some(shard)) => Box::pin(consume::create_instance(call, shard, group)),
        (_, ["consumers", group, "instances", name, ..], Some(shard)) => {
            Box::pin(consume::call_instance(call, shard, group, name))
        }
        ("POST", ["queues", group, "topics", topic, "receive" | "acknowledge"], Some(shard)) => {
            Box::pin(consume::call_queue(call, shard, group, topic))
        }
        ("GET", ["openapi.json"], _) => return Ok(Reply::new(200, OPENAPI)),
        ("GET", [] | ["brokers" | "topics", ..], _) => Box::pin(admin::v2(call, &path)),
        (_, ["v3", "clusters", rest @ ..], _) => Box::pin(admin::v3(call, rest)),
        _ => return Err(unknown(call)),
    };
    handler.await
}

/// Returns the error for a request without a handler.
pub(crate) fn unknown(call: &Call) -> Error {
    let (method, path) = (call.method(), call.head.uri.path());
    let methods = described_methods(&call.segments());
    match methods.is_empty() {
        true => Error::new(
            NOT_FOUND,
            format!("there is no route {method} {path}; /openapi.json lists the routes"),
        ),
        false => Error::new(
            WRONG_METHOD,
            format!("{path} does not support {method}; use {}", methods.join(" or ")),
        ),
    }
}

/// Returns the methods that the OpenAPI description has for a path.
fn described_methods(path: &[&str]) -> Vec<String> {
    static ROUTES: std::sync::LazyLock<Vec<(String, Vec<String>)>> = std::sync::LazyLock::new(|| {
        let description: serde_json::Value =
            serde_json::from_str(OPENAPI).expect("REST-4 the description is JSON");
        let keys = |item: &serde_json::Value| {
            let keys = item.as_object().into_iter().flatten().map(|(key, _)| key.to_uppercase());
            keys.filter(|key| key != "PARAMETERS").collect()
        };
        let paths = description["paths"].as_object().into_iter().flatten();
        paths.map(|(template, item)| (template.clone(), keys(item))).collect()
    });
    let matches = |template: &str| {
        let parts: Vec<&str> = template.split('/').filter(|part| !part.is_empty()).collect();
        parts.len() == path.len()
            && parts.iter().zip(path).all(|(part, own)| part == own || part.starts_with('{'))
    };
    ROUTES
        .iter()
        .find(|(template, _)| matches(template))
        .map(|(_, methods)| methods.clone())
        .unwrap_or_default()
}
