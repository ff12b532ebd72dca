//! Reads an encoded request or response by its schema: as JSON for the request log, or to count its errors.
//!
//! The JSON has Kafka's field names. It never has the content of a `bytes` or `records` field, which covers records,
//! SASL messages, SCRAM credentials, token HMACs and forwarded requests, nor a configuration value.

use ottla_base::uuid_text;
use ottla_protocol::ApiKey;
use ottla_protocol::schema::{self, Decoded, FieldSchema, MessageSchema, Visitor, Walk};
use ottla_protocol::wire::{DecodeError, ErrorCounts, Reader};
use serde_json::{Value, json};

use crate::reply::{Reply, ReplyTo};

/// The JSON of a message ends after about this many bytes.
const MAX_JSON_BYTES: usize = 64 * 1024;
/// The bytes that a value costs besides its text.
const VALUE_BYTES: usize = 24;
const HIDDEN: &str = "[hidden]";

pub(super) fn request_json(api: ApiKey, version: i16, body: &[u8]) -> Value {
    read(schema::request(api), version, body, Vec::new(), MAX_JSON_BYTES).0
}

pub(super) fn response_json(to: ReplyTo, reply: &Reply) -> Value {
    read_response(to, reply, MAX_JSON_BYTES).0
}

/// Counts the error codes of a response that was not encoded from a message on this node. A response that cannot be read
/// is still sent, and its errors count as far as it was read.
pub(super) fn errors(to: ReplyTo, reply: &Reply) -> ErrorCounts {
    read_response(to, reply, 0).1
}

fn read_response(to: ReplyTo, reply: &Reply, budget: usize) -> (Value, ErrorCounts) {
    let (message, head) = (schema::response(to.api), to.head_bytes());
    let inserts = reply.inserts.iter().rev().map(|insert| insert.at.saturating_sub(head)).collect();
    // ApiVersions responds to an unsupported version in version 0.
    let version = if message.versions.has(to.version) { to.version } else { 0 };
    read(message, version, reply.bytes.get(head..).unwrap_or_default(), inserts, budget)
}

fn read(
    message: &MessageSchema,
    version: i16,
    body: &[u8],
    inserts: Vec<usize>,
    budget: usize,
) -> (Value, ErrorCounts) {
    let mut logged = Logged { message, inserts, budget, errors: ErrorCounts::default() };
    let value = match Walk::read(message, version, body, &mut logged) {
        Ok((mut value, _)) if budget > 0 && logged.budget == 0 => {
            value["truncated"] = json!(true);
            value
        }
        Ok((value, _)) => value,
        Err(_) => json!({ "malformed": true }),
    };
    (value, logged.errors)
}

struct Logged<'a> {
    message: &'a MessageSchema,
    /// The positions at which record data is inserted when the message is sent, last first.
    inserts: Vec<usize>,
    /// The JSON bytes that may still be built. The rest of the message is only read.
    budget: usize,
    errors: ErrorCounts,
}

impl Visitor for Logged<'_> {
    type Value = Value;
    type Error = DecodeError;

    fn keeps(&mut self, name: &str) -> bool {
        self.spend(name.len())
    }

    fn value(&mut self, field: &FieldSchema, value: Decoded<'_, Value>) -> Result<Value, DecodeError> {
        Ok(match value {
            Decoded::Bool(value) => value.into(),
            Decoded::Int(number) => {
                if field.kind == "i16" && field.name.ends_with("ErrorCode") {
                    self.errors.record(number as i16);
                }
                number.into()
            }
            Decoded::Double(number) => number.into(),
            Decoded::Uuid(id) => uuid_text::encode(&id).into(),
            Decoded::Text(_) if is_secret(self.message, field) => HIDDEN.into(),
            Decoded::Text(text) if self.spend(text.len()) => text.into(),
            Decoded::Text(_) | Decoded::Null | Decoded::NullElement => Value::Null,
            Decoded::Array(elements) => Value::Array(elements),
        })
    }

    /// Skips the content and returns its size.
    fn bytes(&mut self, reader: &mut Reader<'_>) -> Result<Option<Value>, DecodeError> {
        let length = match reader.flexible() {
            true => i64::from(reader.uvarint()?) - 1,
            false => i64::from(reader.i32()?),
        };
        let Ok(size) = usize::try_from(length) else { return Ok(None) };
        if self.inserts.pop_if(|at| *at == reader.position()).is_none() {
            reader.take(size)?;
        }
        Ok(Some(size.into()))
    }

    fn object(&mut self, fields: &[FieldSchema], values: Vec<(usize, Value)>) -> Value {
        let suffix =
            |at: usize| if matches!(fields[at].kind, "bytes" | "records") { "SizeInBytes" } else { "" };
        values.into_iter().map(|(at, value)| (format!("{}{}", fields[at].json, suffix(at)), value)).collect()
    }
}

impl Logged<'_> {
    /// Charges a value with `bytes` of text to the budget. Returns whether it fits.
    fn spend(&mut self, bytes: usize) -> bool {
        self.budget = self.budget.saturating_sub(bytes + VALUE_BYTES);
        self.budget > 0
    }
}

/// Any configuration value may be a password, and the error message for an invalid one quotes it.
fn is_secret(message: &MessageSchema, field: &FieldSchema) -> bool {
    let alters_configs = || message.name.contains("AlterConfigs") || message.name == "CreateTopicsResponse";
    field.json == "value" || field.json == "errorMessage" && alters_configs()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use ottla_protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
    use ottla_protocol::messages::{FetchResponse, MetadataRequest, SaslAuthenticateRequest};
    use ottla_protocol::messages::{incremental_alter_configs_request as alter, metadata_request};
    use ottla_protocol::wire::Message;
    use ottla_protocol::{APIS, ErrorCode};

    use super::*;

    #[test]
    fn every_api_has_schemas_that_reject_garbage_without_a_panic() {
        for api in APIS.iter() {
            assert_eq!(schema::response(api.key).key, Some(api.key as i16));
            for version in api.min_version..=api.max_version {
                for byte in [0, 1, 2, 0x7f, 0xff] {
                    assert!(request_json(api.key, version, &[byte; 300]).is_object());
                }
            }
        }
    }

    #[test]
    fn secrets_are_hidden() {
        let configs = vec![alter::AlterableConfig {
            name: "key".into(),
            value: Some("secret".into()),
            ..Default::default()
        }];
        let resources = vec![alter::AlterConfigsResource { configs, ..Default::default() }];
        let body =
            alter::IncrementalAlterConfigsRequest { resources, ..Default::default() }.to_vec(1).unwrap();
        let logged = request_json(ApiKey::IncrementalAlterConfigs, 1, &body);
        assert_eq!(
            logged["resources"][0]["configs"][0],
            json!({"name": "key", "configOperation": 0, "value": HIDDEN})
        );
        let body = SaslAuthenticateRequest { auth_bytes: Bytes::from_static(b"secret") }.to_vec(2).unwrap();
        assert_eq!(request_json(ApiKey::SaslAuthenticate, 2, &body), json!({"authBytesSizeInBytes": 6}));
    }

    #[test]
    fn a_response_with_inserted_records_is_read_to_its_end() {
        let partition = |size: usize, error: ErrorCode| PartitionData {
            error_code: error.code(),
            records: Some(Bytes::from(vec![7; size]).into()),
            ..Default::default()
        };
        let partitions = vec![
            partition(9_000, ErrorCode::None),
            partition(3, ErrorCode::None),
            partition(0, ErrorCode::OffsetOutOfRange),
        ];
        let body = FetchResponse {
            responses: vec![FetchableTopicResponse { partitions, ..Default::default() }],
            ..Default::default()
        };
        for version in [11, 17] {
            let to = ReplyTo { api: ApiKey::Fetch, version, correlation_id: 1 };
            let reply = to.with(&body).unwrap();
            assert_eq!(reply.inserts.len(), 1);
            let logged = response_json(to, &reply);
            let sizes =
                [0, 1, 2].map(|at| logged["responses"][0]["partitions"][at]["recordsSizeInBytes"].as_u64());
            assert_eq!(sizes, [Some(9_000), Some(3), Some(0)]);
            let counted: Vec<_> = errors(to, &reply).iter().collect();
            assert_eq!(counted, [(ErrorCode::None, 3), (ErrorCode::OffsetOutOfRange, 1)]);
            assert_eq!(reply.errors.unwrap().iter().collect::<Vec<_>>(), counted);
        }
    }

    #[test]
    fn a_large_message_is_truncated() {
        let topic =
            metadata_request::MetadataRequestTopic { name: Some("topic".into()), ..Default::default() };
        let body =
            MetadataRequest { topics: Some(vec![topic; 100_000]), ..Default::default() }.to_vec(12).unwrap();
        let logged = request_json(ApiKey::Metadata, 12, &body);
        assert_eq!((&logged["truncated"], &logged["topics"][0]["name"]), (&json!(true), &json!("topic")));
        assert!(logged.to_string().len() < MAX_JSON_BYTES);
    }
}
