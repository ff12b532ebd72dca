//! What tools and clients rely on because Confluent's registry does it.

use ottla_schemas::Compatibility;
use serde_json::{Value, json};

use super::Expected::{Error, Text};
use super::{NONE, Rig, avro, error, level, mode, ok, record, referring, with};
use crate::{Registry, Request};

/// Appends a version as another registry has stored it.
fn store(rig: &mut Rig, subject: &str, version: i32, id: i32, body: Value) {
    let key = json!({ "keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1 });
    rig.foreign(&key.to_string(), &with(body, json!({ "id": id })).to_string());
}

#[test]
fn a_subject_selects_the_context_of_an_id() {
    let mut rig = Rig::new();
    rig.run(&[("POST /subjects/clicks/versions", avro("a"), ok!({ "id": 1 }))]);
    assert!(!rig.send("GET /schemas/ids/1?subject=refunds", &NONE).needs_barrier);
    assert!(rig.send("POST /subjects/:.eu:refunds/versions", &avro("b")).removes_schemas);
    assert!(!rig.send("POST /subjects/:.us:refunds/versions", &avro("c")).removes_schemas);
    rig.run(&[
        ("POST /subjects/:.us:refunds/versions", avro("cd"), ok!({ "id": 2 })),
        (
            "GET /schemas/ids/1?subject=refunds",
            NONE,
            ok!({ "subject": ":.eu:refunds", "schema": record("b") }),
        ),
        ("GET /schemas/ids/2/schema?subject=refunds", NONE, Text(record("cd"))),
        ("GET /schemas/ids/1?subject=unknown", NONE, ok!({ "subject": "clicks", "schema": record("a") })),
        ("GET /schemas/ids/2?subject=clicks", NONE, error(40403)),
        ("GET /subjects/refunds/versions/latest", NONE, ok!({ "subject": ":.eu:refunds" })),
        ("POST /subjects/refunds", avro("cd"), ok!({ "subject": ":.us:refunds" })),
        // A consumer would get the schema of `.eu` for its ID.
        ("POST /subjects/refunds", avro("c"), error(40401)),
        ("POST /subjects/refunds", avro("e"), error(40401)),
        ("GET /schemas", NONE, ok!([{ "subject": "clicks" }])),
        ("GET /schemas?subjectPrefix=:*:&limit=0", NONE, ok!([{}, {}, {}, {}])),
        // The ID 1 of `.us` would mean another schema under this subject.
        ("POST /subjects/refunds/versions", avro("a"), ok!({ "id": 1 })),
        ("POST /subjects/refunds", avro("c"), error(40403)),
        ("GET /schemas/ids/1?subject=refunds", NONE, ok!({ "schema": record("a") })),
    ]);
    for (subject, needs_barrier) in [("unknown", true), ("clicks", false), (":.eu:", false), ("", false)] {
        let decision = rig.send(&format!("GET /schemas/ids/1?subject={subject}"), &NONE);
        assert_eq!(decision.needs_barrier, needs_barrier, "{subject}");
    }
}

#[test]
fn version_minus_one_makes_an_earlier_schema_the_latest() {
    let latest = with(avro("a"), json!({ "version": -1 }));
    let third = || ok!({ "version": 3, "id": 3, "metadata": { "properties": { "confluent:version": "3" } } });
    Rig::new().run(&[
        ("POST /subjects/s/versions", avro("a"), ok!({ "id": 1 })),
        ("POST /subjects/s/versions", latest.clone(), ok!({ "version": 1 })),
        ("POST /subjects/s/versions", avro("ab"), ok!({ "id": 2 })),
        ("POST /subjects/s/versions", latest.clone(), third()),
        ("POST /subjects/s/versions", latest, third()),
        ("POST /subjects/s/versions", avro("a"), ok!({ "version": 1, "id": 1 })),
        ("POST /subjects/s/versions", json!({}), third()),
        ("POST /subjects/s", json!({}), error(40403)),
        ("DELETE /subjects/s/versions/3", NONE, ok!(3)),
        ("GET /subjects/s/versions/latest?deleted=true", NONE, ok!({ "version": 2 })),
        ("GET /subjects/s/versions?deletedAsNegative=true", NONE, ok!([1, 2, -3])),
        ("GET /subjects/s/versions/3/referencedby", NONE, ok!([])),
    ]);
}

#[test]
fn a_stored_reference_to_version_minus_one_follows_its_subject() {
    let mut rig = Rig::new();
    let outer = |version| referring("Outer", "R", "r", version);
    store(&mut rig, "r", 1, 1, avro("a"));
    store(&mut rig, "outer", 1, 2, outer(-1));
    let resolved =
        |rig: &mut Rig| rig.json("GET /schemas/ids/2?format=resolved", &NONE)["schema"].to_string();
    let before = resolved(&mut rig);
    rig.run(&[
        ("POST /subjects/outer", outer(1), ok!({ "id": 2, "references": [{ "version": -1 }] })),
        ("POST /subjects/r/versions", avro("ab"), ok!({ "version": 2 })),
        ("POST /subjects/outer/versions", outer(-1), ok!({ "id": 2 })),
        ("POST /subjects/outer", outer(1), error(40403)),
    ]);
    assert_ne!(resolved(&mut rig), before);
    rig.run(&[("DELETE /subjects/r/versions/2", NONE, ok!(2))]);
    assert_eq!(resolved(&mut rig), before);
}

#[test]
fn a_fetched_configuration_can_be_changed_and_sent_back() {
    let is = |name: &str| ok!({ "compatibilityLevel": name });
    Rig::new().run(&[
        ("PUT /config/s", json!({ "compatibility": "FULL", "compatibilityLevel": "NONE" }), ok!({})),
        ("GET /config/s", NONE, is("FULL")),
        ("PUT /config/s", json!({ "compatibilityLevel": "FULL", "compatibility": "NONE" }), ok!({})),
        ("GET /config/s", NONE, is("NONE")),
        (
            "PUT /config/s",
            json!({ "subject": "s", "normalize": " True", "validateRules": 0, "compatibilityPolicy": "" }),
            ok!({ "compatibility": "NONE", "normalize": true, "validateRules": false, "subject": null }),
        ),
        ("GET /config/:.__GLOBAL:", NONE, is("BACKWARD")),
    ]);
}

#[test]
fn a_known_schema_keeps_its_id_without_the_annotations_of_a_farther_configuration() {
    let owned = json!({ "properties": { "owner": "ann" } });
    Rig::new().run(&[
        ("PUT /config/s", level("FULL"), ok!({})),
        ("POST /subjects/s/versions", avro("a"), ok!({ "id": 1 })),
        ("PUT /config", json!({ "defaultMetadata": owned }), ok!({})),
        ("POST /subjects/s/versions", avro("a"), ok!({ "id": 1 })),
        ("POST /subjects/s/versions", avro("ab"), ok!({ "id": 2, "metadata": owned })),
    ]);
}

#[test]
fn bodies_are_converted_to_the_types_of_their_members() {
    let mut quoted = referring("Outer", "R", "7", 1);
    quoted["references"] = json!([{ "name": "R", "subject": 7, "version": " 1 " }]);
    let rules = json!({ "ruleSet": { "domainRules": [{ "name": "r", "type": "CEL", "disabled": "false", "x": 1 }] } });
    let completed = json!({ "domainRules": [{ "kind": "TRANSFORM", "mode": "WRITEREAD", "x": null }] });
    let owned = |metadata| with(avro("a"), json!({ "metadata": metadata }));
    Rig::new().run(&[
        (
            "POST /subjects/7/versions",
            with(avro("a"), json!({ "id": "", "version": "null" })),
            ok!({ "id": 1 }),
        ),
        ("POST /subjects/outer/versions", with(quoted, json!({ "version": 1.0 })), ok!({ "id": 2 })),
        ("POST /subjects/outer/versions", with(avro("a"), json!({ "version": "next" })), error(42201)),
        (
            "POST /subjects/j/versions",
            json!({ "schemaType": "JSON", "schema": true }),
            ok!({ "schema": "true" }),
        ),
        ("POST /subjects/ruled/versions", with(avro("a"), rules), ok!({ "ruleSet": completed })),
        ("POST /subjects/owned/versions", owned(json!({ "sensitive": [1], "other": 1 })), ok!({ "id": 5 })),
        ("POST /subjects/owned", owned(json!({ "sensitive": ["1"] })), ok!({ "id": 5 })),
    ]);
    assert!(Request::parse("PUT", "/config", None, "\u{feff}{}".as_bytes()).is_ok());
}

#[test]
fn a_verbose_check_explains_an_invalid_schema_with_status_200() {
    let mut rig = Rig::new();
    for body in [json!({ "schema": "{" }), json!({ "schemaType": "XML" }), referring("Outer", "R", "r", 1)] {
        let check = "POST /compatibility/subjects/s/versions";
        rig.run(&[(check, body.clone(), error(42201))]);
        let verdict = rig.json(&format!("{check}?verbose=true"), &body);
        assert!(verdict["is_compatible"] == false && verdict["messages"][0].is_string(), "{verdict}");
    }
    rig.run(&[("POST /compatibility/subjects/s/versions/1?verbose=true", avro("a"), error(40402))]);
}

#[test]
fn the_server_names_its_cluster_and_release() {
    let mut rig = Rig::new();
    rig.registry = Registry::new(Compatibility::Backward).with_ids("cluster", "group");
    let clusters = json!({ "kafka-cluster": "cluster", "schema-registry-cluster": "group" });
    rig.run(&[
        ("GET /v1/metadata/id", NONE, ok!({ "scope": { "path": [], "clusters": clusters } })),
        ("GET /v1/metadata/version", NONE, ok!({ "version": "8.3.1" })),
        ("GET /schemas/guids/nonsense/ids", NONE, ok!([])),
    ]);
}

#[test]
fn lists_show_aliases_and_no_associations() {
    Rig::new().run(&[
        ("POST /subjects/long/versions", avro("a"), ok!({})),
        ("PUT /config/short", json!({ "alias": "long" }), ok!({})),
        ("GET /schemas?limit=&offset=", NONE, ok!([{ "subject": "long", "aliases": null }])),
        (
            "GET /schemas?aliases=true&subjectPrefix=sh",
            NONE,
            ok!([{ "subject": "long", "aliases": ["short"] }]),
        ),
        ("GET /schemas?aliases=true&subjectPrefix=lo", NONE, ok!([{ "subject": "long", "aliases": null }])),
        ("GET /schemas?resourceType=topic", NONE, ok!([])),
    ]);
}

#[test]
fn modes_are_removed_with_null_or_recursively() {
    Rig::new().run(&[
        ("PUT /mode/a", mode("READONLY"), ok!({})),
        ("PUT /mode/a", json!({ "mode": null }), ok!({})),
        ("GET /mode/a", NONE, error(40409)),
        ("PUT /mode/b", mode("READONLY"), ok!({})),
        ("PUT /mode/:.c:b", mode("READONLY"), ok!({})),
        ("DELETE /mode?recursive=true", NONE, ok!({})),
        ("GET /mode/b", NONE, error(40409)),
        ("GET /mode/:.c:b", NONE, ok!({ "mode": "READONLY" })),
    ]);
}

#[test]
fn reserved_names_are_checked_on_request() {
    let reserving = |body, names: &str| {
        with(body, json!({ "metadata": { "properties": { "confluent:reserved": names } } }))
    };
    let json = json!({ "schemaType": "JSON", "schema": r#"{"properties":{"b":{}}}"# });
    let protobuf = json!({ "schemaType": "PROTOBUF", "schema": "message M { oneof o { int32 b = 1; } }" });
    let conflict = || Error(40901, "FIELD_CONFLICTS_WITH_RESERVED_FIELD");
    Rig::new().run(&[
        ("POST /subjects/free/versions", reserving(avro("ab"), "b"), ok!({})),
        ("PUT /config", json!({ "validateFields": true, "compatibility": "NONE" }), ok!({})),
        ("POST /subjects/s/versions", reserving(avro("a"), "b, c"), ok!({})),
        ("POST /subjects/s/versions", avro("ac"), conflict()),
        ("POST /subjects/s/versions", reserving(avro("ad"), "b"), Error(40901, "RESERVED_FIELD_REMOVED")),
        ("POST /subjects/j/versions", reserving(json, "b"), conflict()),
        ("POST /subjects/p/versions", reserving(protobuf, "b"), conflict()),
    ]);
}

#[test]
fn a_request_to_copy_tags_is_refused_only_if_there_are_some() {
    let tagged = json!({ "schema": record("a").replace(":0", r#":0,"confluent:tags":["PII"]"#) });
    let copying = with(avro("ab"), json!({ "propagateSchemaTags": true }));
    Rig::new().run(&[
        ("POST /subjects/plain/versions", copying.clone(), ok!({})),
        ("POST /subjects/tagged/versions", tagged, ok!({})),
        ("POST /subjects/tagged/versions", copying, Error(42201, "propagateSchemaTags")),
    ]);
}

#[test]
fn only_a_version_of_another_registry_may_lack_a_part_of_the_request() {
    let protobuf = |text: &str| json!({ "schemaType": "PROTOBUF", "schema": text });
    let (plain, with_service) = ("message M {\n}\n", "message M {} service S { rpc Get(M) returns (M); }");
    let mut rig = Rig::new();
    rig.run(&[("POST /subjects/:.other:s/versions", protobuf(with_service), ok!({}))]);
    let descriptor =
        rig.json("GET /subjects/:.other:s/versions/1?format=serialized", &NONE)["schema"].clone();
    let descriptor = protobuf(descriptor.as_str().unwrap());
    store(&mut rig, "foreign", 1, 1, protobuf(plain));
    rig.run(&[
        ("POST /subjects/foreign/versions", descriptor.clone(), ok!({ "id": 1 })),
        ("POST /subjects/:.own:s/versions", protobuf(plain), ok!({ "id": 1 })),
        ("DELETE /subjects/:.own:s/versions/1", NONE, ok!(1)),
    ]);
    rig.compact_and_restart();
    rig.run(&[
        ("POST /subjects/:.own:s/versions", protobuf(plain), ok!({ "id": 1 })),
        ("POST /subjects/:.own:s/versions", descriptor, ok!({ "id": 2 })),
    ]);
}
