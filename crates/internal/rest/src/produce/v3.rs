//! `POST /v3/clusters/C/topics/T/records` and `records:batch`: the records of Confluent's v3.

use std::sync::Arc;

use bytes::Bytes;
use ottla_admin::registry::Part;
use ottla_client::Delivered;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::v2::decode_headers;
use super::{Blame, Destination, MAX_RECORDS, Record, Records, Written, too_many};
use crate::admin::check_cluster_id;
use crate::call::Call;
use crate::error::{BAD_REQUEST, Error, Result, UNPROCESSABLE};
use crate::format::Format;
use crate::owner::Shard;
use crate::reply::{Reply, to_json};
use crate::schemas::{Choice, Codec};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Request<'a> {
    /// Only in a batch.
    #[serde(rename = "id")]
    _id: Option<String>,
    partition_id: Option<i32>,
    #[serde(borrow)]
    headers: Option<&'a RawValue>,
    #[serde(borrow)]
    key: Option<Data<'a>>,
    #[serde(borrow)]
    value: Option<Data<'a>>,
    timestamp: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Data<'a> {
    #[serde(rename = "type")]
    kind: Option<String>,
    subject: Option<String>,
    subject_name_strategy: Option<String>,
    schema_id: Option<i32>,
    schema_version: Option<i32>,
    schema: Option<String>,
    #[serde(borrow)]
    data: Option<&'a RawValue>,
}

/// How a key or value was encoded.
struct Encoding {
    format: Format,
    size: usize,
    codec: Option<Arc<Codec>>,
}

type Encodings = [Option<Encoding>; 2];

#[derive(Serialize)]
pub(super) struct Produced<'a> {
    error_code: u16,
    cluster_id: &'a str,
    topic_name: &'a str,
    partition_id: i32,
    offset: i64,
    timestamp: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<Encoding>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Encoding>,
}

impl Serialize for Encoding {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        use serde::ser::SerializeMap as _;
        let mut map = to.serialize_map(None)?;
        let name =
            if self.format == Format::Text { "STRING".to_owned() } else { self.format.name().to_uppercase() };
        map.serialize_entry("type", &name)?;
        map.serialize_entry("size", &self.size)?;
        if let Some(codec) = &self.codec {
            map.serialize_entry("schema_id", &codec.id)?;
            if let Some((subject, version)) = &codec.version {
                map.serialize_entry("subject", subject)?;
                map.serialize_entry("schema_version", version)?;
            }
        }
        map.end()
    }
}

/// Serves a request whose whole body has arrived. Its status is that of the first record that failed.
pub(crate) async fn produce(call: &Call, shard: Option<&Arc<Shard>>, topic: &str) -> Result<Reply> {
    check_cluster_id(call)?;
    let objects = serde_json::Deserializer::from_slice(call.text()).into_iter::<&RawValue>();
    let objects: Vec<&RawValue> = objects.take(MAX_RECORDS + 1).collect::<Result<_, _>>()?;
    match objects.len() {
        0 => return Err(Error::new(UNPROCESSABLE, "the request has no records")),
        count if count > MAX_RECORDS => return Err(Error::new(UNPROCESSABLE, too_many())),
        _ => {}
    }
    let destination = Destination::open(call, topic).await?;
    let (results, written) = write(&destination, shard, &objects, &call.body).await?;
    let status = results.iter().find_map(|result| result.as_ref().err()).map_or(200, Error::status);
    Ok(written.mark(Reply::new(status, lines(&results))))
}

/// Serves `records:batch`. The status is 207 only if every record was written.
pub(crate) async fn produce_batch(call: &Call, shard: Option<&Arc<Shard>>, topic: &str) -> Result<Reply> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Batch<'a> {
        #[serde(borrow)]
        entries: Records<&'a RawValue>,
    }
    #[derive(Deserialize)]
    struct Named {
        id: String,
    }
    check_cluster_id(call)?;
    let entries = serde_json::from_slice::<Batch<'_>>(call.text())?.entries.0;
    let ids: Vec<Named> =
        entries.iter().map(|entry| serde_json::from_str(entry.get())).collect::<Result<_, _>>()?;
    if ids.is_empty() {
        return Err(Error::new(UNPROCESSABLE, "the request has no entries"));
    }
    let destination = Destination::open(call, topic).await?;
    let (results, written) = write(&destination, shard, &entries, &call.body).await?;
    let status = results.iter().find_map(|result| result.as_ref().err()).map_or(207, Error::status);
    #[derive(Serialize)]
    struct Entry<T> {
        id: String,
        #[serde(flatten)]
        result: T,
    }
    #[derive(Serialize, Default)]
    struct Response<'a> {
        successes: Vec<Entry<Produced<'a>>>,
        failures: Vec<Entry<Error>>,
    }
    let mut response = Response::default();
    for (Named { id }, result) in ids.into_iter().zip(results) {
        match result {
            Ok(result) => response.successes.push(Entry { id, result }),
            Err(result) => response.failures.push(Entry { id, result }),
        }
    }
    Ok(written.mark(Reply::json(&response).with_status(status)))
}

/// Returns one line for each result.
pub(super) fn lines(results: &[Result<Produced<'_>>]) -> Vec<u8> {
    let mut lines = Vec::new();
    for result in results {
        lines.extend(result.as_ref().map_or_else(to_json, to_json));
        lines.extend_from_slice(b"\r\n");
    }
    lines
}

/// Writes the records among `objects`, which are slices of `body`. An invalid one fails alone, unless the request is atomic.
pub(super) async fn write<'a>(
    destination: &'a Destination<'_>,
    shard: Option<&Arc<Shard>>,
    objects: &[&RawValue],
    body: &Bytes,
) -> Result<(Vec<Result<Produced<'a>>>, Written)> {
    let (mut records, mut parsed, max_bytes) = (Vec::new(), Vec::new(), destination.max_bytes());
    for (index, object) in objects.iter().enumerate() {
        let converted = convert(destination, object, body).await.and_then(|(mut record, encodings)| {
            destination.prepare(&mut record, max_bytes)?;
            records.push(record);
            Ok(encodings)
        });
        match converted {
            Err(error) if shard.is_some() => {
                return Err(error.at(format_args!("no record was written: record {index}")));
            }
            converted => parsed.push(converted),
        }
        tokio::task::coop::consume_budget().await;
    }
    let mut written = destination.write(shard, records, Blame::Record).await?;
    let mut outcomes = std::mem::take(&mut written.outcomes).into_iter();
    let result = |encodings: Result<Encodings>| {
        let [key, value] = encodings?;
        let Delivered { partition, offset, timestamp } =
            outcomes.next().expect("REST-5 each record has an outcome")?;
        let time = OffsetDateTime::from_unix_timestamp_nanos(i128::from(timestamp) * 1_000_000).ok();
        Ok(Produced {
            error_code: 200,
            cluster_id: &destination.call.gateway.settings.cluster_id,
            topic_name: destination.topic,
            partition_id: partition,
            offset,
            timestamp: time.and_then(|time| time.format(&Rfc3339).ok()),
            key,
            value,
        })
    };
    Ok((parsed.into_iter().map(result).collect(), written))
}

async fn convert(
    destination: &Destination<'_>,
    object: &RawValue,
    body: &Bytes,
) -> Result<(Record, Encodings)> {
    let request: Request<'_> =
        serde_json::from_str(object.get()).map_err(|error| Error::new(BAD_REQUEST, error))?;
    let (key, key_encoding) = encode(destination, Part::Key, request.key, body).await?.unzip();
    let (value, value_encoding) = encode(destination, Part::Value, request.value, body).await?.unzip();
    let record = Record {
        partition: request.partition_id,
        timestamp: request.timestamp.as_deref().map(crate::consume::parse_time).transpose()?,
        key,
        value,
        headers: decode_headers(request.headers)?,
    };
    Ok((record, [key_encoding, value_encoding]))
}

async fn encode(
    destination: &Destination<'_>,
    part: Part,
    data: Option<Data<'_>>,
    body: &Bytes,
) -> Result<Option<(Bytes, Encoding)>> {
    let Some((json, data)) = data.and_then(|data| Some((data.data?, data))) else { return Ok(None) };
    let invalid = |why: String| Error::new(BAD_REQUEST, why).at(part);
    let format = match data.kind.as_deref() {
        None => None,
        Some(name) if name.eq_ignore_ascii_case("string") => Some(Format::Text),
        Some(name) => {
            Some(Format::named(name).filter(|format| *format != Format::Auto).ok_or_else(|| {
                invalid(format!(
                    "the type {name} is not one of BINARY, JSON, STRING, AVRO, PROTOBUF and JSONSCHEMA"
                ))
            })?)
        }
    };
    if let Some(format) = format.filter(|format| format.language().is_none()) {
        if data.schema.is_some()
            || data.schema_id.is_some()
            || data.schema_version.is_some()
            || data.subject.is_some()
        {
            return Err(invalid("the types BINARY, JSON and STRING cannot have a schema".to_owned()));
        }
        let bytes = format.to_bytes(json, body).map_err(|error| error.at(part))?;
        return Ok(Some((bytes.clone(), Encoding { format, size: bytes.len(), codec: None })));
    }
    let Destination { client, topic, .. } = destination;
    let choice = choose(topic, part, format.and_then(Format::language), data).map_err(invalid)?;
    let codec = client.schemas.codec(&client.cluster, topic, choice).await.map_err(|error| error.at(part))?;
    let bytes = destination.encode(&codec, json.get()).map_err(|error| error.at(part))?;
    let encoding = Encoding {
        format: Format::of_language(codec.schema.format()),
        size: bytes.len(),
        codec: Some(codec),
    };
    Ok(Some((bytes, encoding)))
}

fn choose(
    topic: &str,
    part: Part,
    language: Option<ottla_schemas::Format>,
    data: Data<'_>,
) -> Result<Choice, String> {
    let name = || {
        let name =
            language.zip(data.schema.as_deref()).and_then(|(language, text)| record_name(language, text));
        name.ok_or("this subject_name_strategy needs a schema that has a name; set subject instead")
    };
    let subject = || match (&data.subject, data.subject_name_strategy.as_deref()) {
        (Some(subject), _) => Ok(subject.clone()),
        (None, None | Some("TOPIC_NAME")) => Ok(part.subject(topic)),
        (None, Some("RECORD_NAME")) => name(),
        (None, Some("TOPIC_RECORD_NAME")) => name().map(|name| format!("{topic}-{name}")),
        (None, Some(_)) => Err("subject_name_strategy must be TOPIC_NAME, RECORD_NAME or TOPIC_RECORD_NAME"),
    };
    match (data.schema_id, data.schema_version, &data.schema) {
        (Some(id), None, None) => Ok(Choice::Id { id, subject: subject().ok() }),
        (None, version, None) => Ok(Choice::Version { subject: subject()?, version }),
        (None, None, Some(text)) => {
            let format = language.ok_or("a schema needs the type AVRO, PROTOBUF or JSONSCHEMA")?;
            Ok(Choice::Text { subject: subject()?, format, text: text.clone() })
        }
        _ => Err("set only one of schema, schema_id and schema_version".to_owned()),
    }
}

/// Returns the full name of an Avro type or of the first Protobuf message, or the title of a JSON schema.
fn record_name(language: ottla_schemas::Format, text: &str) -> Option<String> {
    let schema = ottla_schemas::Schema::parse(language, text, &[]).ok()?;
    if language == ottla_schemas::Format::Protobuf {
        return schema.messages().into_iter().next();
    }
    let json: Value = serde_json::from_str(&schema.canonical()).unwrap_or(json!({}));
    match (language, json["namespace"].as_str()) {
        (ottla_schemas::Format::Avro, Some(namespace)) => {
            Some(format!("{namespace}.{}", json["name"].as_str()?))
        }
        (ottla_schemas::Format::Avro, None) => json["name"].as_str().map(str::to_owned),
        _ => json["title"].as_str().map(str::to_owned),
    }
}
