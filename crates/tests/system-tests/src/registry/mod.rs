//! Support for the tests and benchmarks of the schema registry: an HTTP client, clusters that serve it, and the
//! records of its topic.

pub mod cluster;
pub mod http;
pub mod records;

use serde_json::{Value, json};

/// The registry's topic.
pub const TOPIC: &str = "_schemas";

/// Returns the canonical text of an Avro record. The first field is a `long`, and `extra` optional fields follow,
/// so all schemas of one name are compatible.
pub fn avro(name: &str, extra: usize) -> String {
    let optional = (1..=extra).map(|index| format!(r#",{{"name":"f{index}","type":"int","default":0}}"#));
    let optional: String = optional.collect();
    format!(r#"{{"type":"record","name":"{name}","fields":[{{"name":"id","type":"long"}}{optional}]}}"#)
}

/// Returns the request body that registers or looks up an Avro schema.
pub fn body(schema: &str) -> Value {
    json!({"schema": schema})
}

/// Prefixes a payload with the magic byte and the schema's id, as Confluent's serializers do.
pub fn framed(id: i64, payload: &[u8]) -> Vec<u8> {
    [&[0], &(id as i32).to_be_bytes()[..], payload].concat()
}
