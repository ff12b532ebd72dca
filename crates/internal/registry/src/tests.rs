//! A registry with its topic, and the tables in which the tests are written.

mod authorization;
mod compaction;
mod confluent;
mod limits;
mod replay;
mod routes;
mod schemas;

use ottla_schemas::Compatibility;
use serde_json::{Value, json};

use crate::{Access, Authorizer, Decision, Operation, Record, Registry, Request};

struct Everything;

impl Authorizer for Everything {
    fn allows(&self, _: Operation, _: Option<&str>) -> bool {
        true
    }
}

/// A request as `METHOD target`, its body, and the expected response.
type Row<'a> = (&'a str, Value, Expected);

enum Expected {
    /// An object must have at least the given members, and lack those that are `null`.
    Ok(Value),
    Text(String),
    /// With a part of the message.
    Error(u32, &'static str),
}

const NONE: Value = Value::Null;

macro_rules! ok {
    ($($json:tt)+) => { $crate::tests::Expected::Ok(serde_json::json!($($json)+)) };
}
use ok;

fn error(code: u32) -> Expected {
    Expected::Error(code, "")
}

struct Rig {
    registry: Registry,
    /// The topic, with offsets.
    log: Vec<(i64, Record)>,
    end: i64,
}

impl Rig {
    fn new() -> Rig {
        Rig { registry: Registry::new(Compatibility::Backward), log: Vec::new(), end: 0 }
    }

    fn append(&mut self, record: Record) {
        self.registry.apply(self.end, 1_000 + self.end, &record.key, record.value.as_deref());
        self.log.push((self.end, record));
        self.end += 1;
    }

    /// Appends another registry's record. An empty value is a tombstone.
    fn foreign(&mut self, key: &str, value: &str) {
        self.append(Record { key: key.into(), value: (!value.is_empty()).then(|| value.into()) });
    }

    /// The records from an offset on, as `key value`.
    fn records_from(&self, offset: i64) -> Vec<String> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let records = self.log.iter().filter(|(at, _)| *at >= offset);
        records
            .map(|(_, it)| format!("{} {}", text(&it.key), text(it.value.as_deref().unwrap_or(b"null"))))
            .collect()
    }

    /// Compacts the records below `end`, and drops the remaining tombstones below `horizon`.
    fn compact(&mut self, end: i64, horizon: i64) {
        let cleaned = self.log.iter().filter(|(offset, _)| *offset < end);
        let last: foldhash::HashMap<Vec<u8>, i64> =
            cleaned.map(|(offset, it)| (it.key.clone(), *offset)).collect();
        self.log.retain(|(offset, it)| {
            *offset >= end || (last[&it.key] == *offset && (it.value.is_some() || *offset >= horizon))
        });
    }

    fn restart(&mut self) {
        self.registry = Registry::new(Compatibility::Backward);
        for (offset, record) in &self.log {
            self.registry.apply(*offset, 1_000 + offset, &record.key, record.value.as_deref());
        }
    }

    /// Appends the repairs, and checks that one batch was enough.
    fn repair(&mut self) {
        self.registry.repair().records.into_iter().for_each(|record| self.append(record));
        assert_eq!(self.registry.repair().records, []);
    }

    fn compact_and_restart(&mut self) {
        self.compact(self.end, self.end);
        self.restart();
    }

    fn send_as(&mut self, authorizer: &dyn Authorizer, line: &str, body: &Value) -> Decision {
        let (method, target) = line.split_once(' ').unwrap();
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let request = match Request::parse(method, target, Some("application/json"), body.as_bytes()) {
            Ok(request) => request,
            Err(response) => return Decision::of(response),
        };
        let decision = self.registry.decide(&request, authorizer, 0);
        assert!(
            decision.records.is_empty()
                || (request.access() == Access::Write && decision.response.status < 300)
        );
        decision.records.iter().for_each(|record| self.append(record.clone()));
        decision
    }

    fn send(&mut self, line: &str, body: &Value) -> Decision {
        self.send_as(&Everything, line, body)
    }

    fn json(&mut self, line: &str, body: &Value) -> Value {
        serde_json::from_slice(&self.send(line, body).response.body).unwrap_or_default()
    }

    #[track_caller]
    fn run(&mut self, rows: &[Row<'_>]) {
        self.run_as(&Everything, rows);
    }

    #[track_caller]
    fn run_as(&mut self, authorizer: &dyn Authorizer, rows: &[Row<'_>]) {
        for (index, (line, body, expected)) in rows.iter().enumerate() {
            let response = self.send_as(authorizer, line, body).response;
            let text = String::from_utf8_lossy(&response.body);
            let actual: Value = serde_json::from_str(&text).unwrap_or_default();
            let is_expected = match expected {
                Expected::Ok(expected) => response.status == 200 && has(&actual, expected),
                Expected::Text(expected) => response.status == 200 && text == **expected,
                Expected::Error(code, part) => {
                    code.to_string().starts_with(&response.status.to_string())
                        && actual["error_code"] == *code
                        && actual["message"].as_str().is_some_and(|message| message.contains(part))
                }
            };
            assert!(is_expected, "row {index}: {line}: {} {text:.1000}", response.status);
        }
    }
}

fn has(actual: &Value, expected: &Value) -> bool {
    match (actual, expected) {
        (Value::Object(_), Value::Object(members)) => {
            members.iter().all(|(name, value)| has(&actual[name], value))
        }
        (Value::Array(actual), Value::Array(items)) => {
            actual.len() == items.len() && actual.iter().zip(items).all(|(actual, item)| has(actual, item))
        }
        _ => actual == expected,
    }
}

/// The canonical text of an Avro record with an `int` field for each letter. Lower case has a default.
fn record(fields: &str) -> String {
    let field = |name: char| match name.is_lowercase() {
        true => json!({ "name": name, "type": "int", "default": 0 }),
        false => json!({ "name": name, "type": "int" }),
    };
    json!({ "type": "record", "name": "R", "fields": fields.chars().map(field).collect::<Vec<_>>() })
        .to_string()
}

fn avro(fields: &str) -> Value {
    json!({ "schema": record(fields) })
}

/// An Avro record `name` whose field has the type `of`, which it takes from a version of a subject.
fn referring(name: &str, of: &str, subject: &str, version: i32) -> Value {
    let schema =
        json!({ "type": "record", "name": name, "fields": [{ "name": "f", "type": of }] }).to_string();
    json!({ "schema": schema, "references": [{ "name": of, "subject": subject, "version": version }] })
}

/// Adds members to a body.
fn with(mut body: Value, members: Value) -> Value {
    body.as_object_mut().unwrap().extend(members.as_object().unwrap().clone());
    body
}

fn level(name: &str) -> Value {
    json!({ "compatibility": name })
}

fn mode(name: &str) -> Value {
    json!({ "mode": name })
}
