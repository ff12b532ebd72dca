//! `POST /topics/T/records`: any body is one record, as a web hook sends it.

use std::sync::Arc;

use bytes::Bytes;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use serde::{Deserialize, Serialize};

use super::{Blame, Destination, Record};
use crate::call::Call;
use crate::error::{BAD_REQUEST, Error, Result};
use crate::owner::Shard;
use crate::reply::Reply;

const KEY_HEADER: &str = "kafka-key";
const HEADER_PREFIX: &str = "kafka-header-";

#[derive(Deserialize)]
struct Query {
    partition: Option<i32>,
    key: Option<String>,
    /// The header that has the key.
    key_header: Option<String>,
    /// The headers to copy, separated by commas.
    headers: Option<String>,
}

#[derive(Serialize)]
struct Response<'a> {
    topic: &'a str,
    partition: i32,
    offset: i64,
    timestamp: i64,
}

pub(crate) async fn produce(
    call: &Call,
    shard: Option<&Arc<Shard>>,
    topic: &str,
    partition: Option<i32>,
) -> Result<Reply> {
    call.check_spelling(&["partition", "key", "key_header", "headers", "idempotency_header"])?;
    let query: Query = call.query()?;
    let partition = partition.or(query.partition);
    let key = match (query.key, &query.key_header) {
        (Some(key), _) => Some(key.into()),
        (None, Some(name)) => Some(bytes(named_header(call, name)?)),
        (None, None) => call.head.headers.get(KEY_HEADER).map(bytes),
    };
    let headers = headers(call, query.headers.as_deref().unwrap_or_default())?;
    let mut record = Record { partition, timestamp: None, key, value: Some(call.body.clone()), headers };
    let destination = Destination::open(call, topic).await?;
    destination.prepare(&mut record, destination.max_bytes())?;
    let mut written = destination.write(shard, vec![record], Blame::Request).await?;
    let it = written.outcomes.pop().expect("REST-5 each record has an outcome")?;
    Ok(written.mark(Reply::json(&Response {
        topic,
        partition: it.partition,
        offset: it.offset,
        timestamp: it.timestamp,
    })))
}

fn bytes(value: &HeaderValue) -> Bytes {
    Bytes::copy_from_slice(value.as_bytes())
}

/// Returns a header that the query names.
pub(super) fn named_header<'a>(call: &'a Call, name: &str) -> Result<&'a HeaderValue> {
    check_not_secret(name)?;
    let missing =
        || Error::new(BAD_REQUEST, format!("the query names the header {name}, which the request lacks"));
    call.head.headers.get(name).ok_or_else(missing)
}

fn check_not_secret(name: &str) -> Result<()> {
    match crate::owner::SECRET_HEADERS.iter().any(|secret| name.eq_ignore_ascii_case(secret)) {
        true => {
            Err(Error::new(BAD_REQUEST, format!("the header {name} has credentials, so it is never stored")))
        }
        false => Ok(()),
    }
}

fn headers(call: &Call, listed: &str) -> Result<Vec<(String, Option<Bytes>)>> {
    let listed: Vec<&str> = listed.split(',').map(str::trim).collect();
    listed.iter().try_for_each(|name| check_not_secret(name))?;
    let mut headers = Vec::new();
    for (name, value) in &call.head.headers {
        let name = name.as_str();
        // HTTP does not keep the case of a name, so the query's spelling is used.
        let as_listed = || listed.iter().copied().find(|listed| listed.eq_ignore_ascii_case(name));
        let stored =
            name.strip_prefix(HEADER_PREFIX).or_else(as_listed).or((name == CONTENT_TYPE).then_some(name));
        headers.extend(stored.map(|stored| (stored.to_owned(), Some(bytes(value)))));
    }
    Ok(headers)
}
