//! The bounds on requests, references and comparisons.

use serde_json::json;

use super::Expected::Error;
use super::{NONE, Rig, avro, error, level, ok, referring, with};
use crate::name::Place;
use crate::record::Key;

fn store(rig: &mut Rig, subject: &str, version: i32, id: i32, body: serde_json::Value) {
    let key = String::from_utf8(Key::Schema(Place::new(subject, version)).bytes()).unwrap();
    rig.foreign(&key, &with(body, json!({ "id": id })).to_string());
}

#[test]
fn large_requests_are_refused() {
    let references: Vec<_> =
        (0..1001).map(|n| json!({ "name": n.to_string(), "subject": "s", "version": 1 })).collect();
    Rig::new().run(&[
        (&format!("POST /subjects/{}/versions", "s".repeat(1025)), avro("a"), error(42208)),
        ("POST /subjects/s/versions", json!({ "schema": " ".repeat((4 << 20) + 1) }), error(42209)),
        ("POST /subjects/s/versions", with(avro("a"), json!({ "padding": vec![0; 30_000] })), error(42209)),
        ("POST /subjects/s/versions", with(avro("a"), json!({ "padding": "\\\",".repeat(30_000) })), ok!({})),
        (
            "POST /subjects/t/versions",
            with(avro("a"), json!({ "references": references })),
            Error(42201, "more than 1000"),
        ),
        ("PUT /config", json!({ "compatibilityGroup": "g".repeat(300_000) }), error(42209)),
    ]);
}

#[test]
fn chains_and_cycles_of_references_end() {
    let mut rig = Rig::new();
    store(&mut rig, "T0", 1, 1, json!({ "schema": r#"{"type":"fixed","name":"T0","size":1}"# }));
    for n in 1..5_000 {
        let (name, before) = (format!("T{n}"), format!("T{}", n - 1));
        store(&mut rig, &name, 1, n + 1, referring(&name, &before, &before, 1));
    }
    store(&mut rig, "A", 1, 9_001, referring("A", "B", "B", 1));
    store(&mut rig, "B", 1, 9_002, referring("B", "A", "A", 1));
    assert!(rig.registry.schema("", 101).is_ok());
    assert!(rig.registry.schema("", 5_000).unwrap_err().to_string().contains("100 levels"));
    assert!(rig.registry.schema("", 9_001).is_err());
    rig.run(&[("POST /subjects/s/versions", referring("S", "T100", "T100", 1), Error(42201, "100 levels"))]);
}

#[test]
fn a_subject_with_many_versions_is_checked_within_a_budget_and_deleted() {
    let mut rig = Rig::new();
    for n in 1..=5_000 {
        store(&mut rig, "s", n, n, json!({ "schema": format!(r#"{{"type":"int","n":{n}}}"#) }));
    }
    let long = json!({ "schema": "\"long\"" });
    rig.run(&[
        ("POST /compatibility/subjects/s/versions", long.clone(), ok!({ "is_compatible": true })),
        ("PUT /config/s", level("BACKWARD_TRANSITIVE"), ok!({})),
        ("POST /compatibility/subjects/s/versions", long.clone(), Error(42209, "limit on work")),
    ]);
    assert_eq!(rig.send("DELETE /subjects/s", &NONE).records.len(), 1);
    assert_eq!(rig.send("DELETE /subjects/s?permanent=true", &NONE).records.len(), 5_002);
    rig.compact_and_restart();
    rig.run(&[("POST /subjects/s/versions", long, ok!({ "id": 5_001, "version": 1 }))]);
}
