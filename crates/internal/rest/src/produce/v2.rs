//! `POST /topics/T`: the records of Confluent's v2, with the headers and timestamps of Karapace and Strimzi.

use std::sync::Arc;

use bytes::Bytes;
use hyper::header::CONTENT_TYPE;
use ottla_admin::registry::Part;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::{Blame, Destination, Record, Records, Written};
use crate::call::Call;
use crate::error::{
    BAD_REQUEST, Error, FAILED, NO_KEY_SCHEMA, NO_VALUE_SCHEMA, RETRIABLE, Result, UNPROCESSABLE,
    WRONG_MEDIA_TYPE,
};
use crate::format::{Format, from_base64};
use crate::owner::Shard;
use crate::reply::{Reply, V2_JSON};
use crate::schemas::{Choice, Codec};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Request<'a> {
    #[serde(borrow)]
    records: Records<Entry<'a>>,
    key_schema: Option<String>,
    key_schema_id: Option<Id>,
    value_schema: Option<String>,
    value_schema_id: Option<Id>,
}

/// Clients send an ID as a string too.
#[derive(Deserialize)]
#[serde(try_from = "serde_json::Value")]
struct Id(i32);

impl TryFrom<serde_json::Value> for Id {
    type Error = &'static str;

    fn try_from(value: serde_json::Value) -> Result<Id, &'static str> {
        value
            .as_str()
            .map_or_else(|| value.to_string(), str::to_owned)
            .parse()
            .map(Id)
            .map_err(|_| "a schema ID must be an integer")
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry<'a> {
    #[serde(borrow)]
    key: Option<&'a RawValue>,
    #[serde(borrow)]
    value: Option<&'a RawValue>,
    partition: Option<i32>,
    timestamp: Option<i64>,
    #[serde(borrow)]
    headers: Option<&'a RawValue>,
}

/// Strimzi calls a header's name `key`, and Karapace and v3 `name`. Its value is base64.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Header {
    key: Option<String>,
    name: Option<String>,
    value: Option<String>,
}

pub(super) fn decode_headers(json: Option<&RawValue>) -> Result<Vec<(String, Option<Bytes>)>> {
    let Some(json) = json else { return Ok(Vec::new()) };
    let invalid = |why: String| Error::new(UNPROCESSABLE, format!("invalid headers: {why}"));
    let headers: Records<Header> =
        serde_json::from_str(json.get()).map_err(|error| invalid(error.to_string()))?;
    let decode = |Header { key, name, value }| {
        let name = key.or(name).ok_or_else(|| invalid("one has no name".to_owned()))?;
        let value = value.map(|value| from_base64(&value)).transpose();
        value.map_err(|error| invalid(format!("{name}: {}", error.message))).map(|value| (name, value))
    };
    headers.0.into_iter().map(decode).collect()
}

#[derive(Serialize)]
struct Response<'a> {
    #[serde(flatten)]
    failure: Option<Error>,
    offsets: Vec<Offset<'a>>,
    key_schema_id: Option<i32>,
    value_schema_id: Option<i32>,
}

#[derive(Serialize)]
struct Offset<'a> {
    partition: Option<i32>,
    offset: Option<i64>,
    error_code: Option<u32>,
    error: Option<&'a str>,
}

pub(crate) async fn produce(
    call: &Call,
    shard: Option<&Arc<Shard>>,
    topic: &str,
    partition: Option<i32>,
) -> Result<Reply> {
    let format = format_of(call, topic)?;
    let request: Request<'_> = serde_json::from_slice(call.text()).map_err(|error| {
        // As in Confluent's proxy, only a missing or unknown member gives 422.
        let is_wrong_type = error.to_string().starts_with("invalid type");
        let error = Error::from(error);
        if is_wrong_type { Error { code: BAD_REQUEST, ..error } } else { error }
    })?;
    let entries = request.records.0;
    if entries.is_empty() {
        return Err(Error::new(UNPROCESSABLE, "the request has no records"));
    }
    let destination = Destination::open(call, topic).await?;
    let (mut key_codec, mut value_codec) = (None, None);
    if format.language().is_some() && entries.iter().any(|entry| entry.key.is_some()) {
        key_codec =
            Some(codec(&destination, format, Part::Key, request.key_schema_id, request.key_schema).await?);
    }
    if format.language().is_some() && entries.iter().any(|entry| entry.value.is_some()) {
        let (id, text) = (request.value_schema_id, request.value_schema);
        value_codec = Some(codec(&destination, format, Part::Value, id, text).await?);
    }
    let encode = |data: Option<&RawValue>, codec: &Option<Arc<Codec>>, part: Part| {
        let bytes = data.map(|data| match codec {
            Some(codec) => destination.encode(codec, data.get()),
            None => format.to_bytes(data, &call.body),
        });
        bytes.transpose().map_err(|error| error.at(part))
    };
    let max_bytes = destination.max_bytes();
    let convert = |entry: Entry<'_>| {
        let mut record = Record {
            partition: partition.or(entry.partition),
            timestamp: entry.timestamp,
            key: encode(entry.key, &key_codec, Part::Key)?,
            value: encode(entry.value, &value_codec, Part::Value)?,
            headers: decode_headers(entry.headers)?,
        };
        destination.prepare(&mut record, max_bytes).map(|()| record)
    };
    let mut records = Vec::with_capacity(entries.len());
    for (index, entry) in entries.into_iter().enumerate() {
        records.push(
            convert(entry)
                .map_err(|error| error.at(format_args!("no record was written: records[{index}]")))?,
        );
        // Encoding with a schema is slow enough to delay other requests.
        if format.language().is_some() {
            tokio::task::coop::consume_budget().await;
        }
    }
    let written = destination.write(shard, records, Blame::Request).await?;
    Ok(reply(&written, [&key_codec, &value_codec].map(|codec| codec.as_ref().map(|codec| codec.id))))
}

fn format_of(call: &Call, topic: &str) -> Result<Format> {
    let content_type = call.header(CONTENT_TYPE).unwrap_or_default();
    match Format::of_media_type(content_type) {
        Some(format) if format != Format::Auto => Ok(format),
        _ if content_type.starts_with(V2_JSON) => Ok(Format::Binary),
        _ => Err(Error::new(
            WRONG_MEDIA_TYPE,
            format!(
                "the Content-Type must be application/vnd.kafka.FORMAT.v2+json, with the format json, binary, text, avro, protobuf or jsonschema; to store any body as one record, post it to /topics/{topic}/records"
            ),
        )),
    }
}

async fn codec(
    destination: &Destination<'_>,
    format: Format,
    part: Part,
    id: Option<Id>,
    text: Option<String>,
) -> Result<Arc<Codec>> {
    let Destination { client, topic, .. } = destination;
    let choice = match (id, text, format.language()) {
        (Some(Id(id)), ..) => Choice::Id { id, subject: Some(part.subject(topic)) },
        (None, Some(text), Some(format)) => Choice::Text { subject: part.subject(topic), format, text },
        _ => {
            let code = if part == Part::Key { NO_KEY_SCHEMA } else { NO_VALUE_SCHEMA };
            return Err(Error::new(
                code,
                format!("a record has a {part}, so the request needs {part}_schema or {part}_schema_id"),
            ));
        }
    };
    client.schemas.codec(&client.cluster, topic, choice).await
}

/// The status is 200 only if every record was written, because many clients never read the body.
fn reply(written: &Written, [key_schema_id, value_schema_id]: [Option<i32>; 2]) -> Reply {
    let mut errors = written.outcomes.iter().filter_map(|outcome| outcome.as_ref().err());
    let failure = errors.next().map(|first| {
        first.clone().at(format_args!("{} of {} records failed", 1 + errors.count(), written.outcomes.len()))
    });
    let offsets = written.outcomes.iter().map(|outcome| Offset {
        partition: outcome.as_ref().ok().map(|it| it.partition),
        offset: outcome.as_ref().ok().map(|it| it.offset),
        error_code: outcome.as_ref().err().map(|it| if it.status() == 503 { RETRIABLE } else { FAILED }),
        error: outcome.as_ref().err().map(|it| it.message.as_str()),
    });
    let status = failure.as_ref().map_or(200, Error::status);
    let response = Response { failure, offsets: offsets.collect(), key_schema_id, value_schema_id };
    written.mark(Reply::json(&response).with_status(status))
}
