//! Compatibility, references, normalization, metadata and rules.

use serde_json::{Value, json};

use super::Expected::Error;
use super::{NONE, Rig, avro, error, level, ok, record, referring, with};

fn typed(schema_type: &str, text: &str) -> Value {
    json!({ "schemaType": schema_type, "schema": text })
}

#[test]
fn each_level_compares_its_versions() {
    // The subject has the versions `A` and `aB`. A reader needs every upper-case field of its own in the writer.
    let field = |name: &str, has_default: bool| match has_default {
        true => json!({ "name": name, "type": "int", "default": 0 }),
        false => json!({ "name": name, "type": "int" }),
    };
    let body = |fields: &str| {
        let fields: Vec<Value> =
            fields.chars().map(|it| field(&it.to_uppercase().to_string(), it.is_lowercase())).collect();
        json!({ "schema": json!({ "type": "record", "name": "R", "fields": fields }).to_string() })
    };
    let candidates = ["ab", "B", "c", "abC", "AB", "C", "b"];
    for (name, accepted) in [
        ("NONE", "ab B c abC AB C b"),
        ("BACKWARD", "ab B c AB b"),
        ("BACKWARD_TRANSITIVE", "ab c b"),
        ("FORWARD", "ab B abC AB b"),
        ("FORWARD_TRANSITIVE", "ab abC AB"),
        ("FULL", "ab B AB b"),
        ("FULL_TRANSITIVE", "ab"),
    ] {
        for fields in candidates {
            let is_compatible = accepted.split(' ').any(|it| it == fields);
            Rig::new().run(&[
                ("PUT /config", level("NONE"), ok!({})),
                ("POST /subjects/s/versions", body("A"), ok!({})),
                ("POST /subjects/s/versions", body("aB"), ok!({})),
                ("PUT /config/s", level(name), ok!({})),
                (
                    &format!("POST /compatibility/subjects/s/versions?{name}&{fields}"),
                    body(fields),
                    ok!({ "is_compatible": is_compatible }),
                ),
                (
                    "POST /subjects/s/versions",
                    body(fields),
                    if is_compatible { ok!({ "version": 3 }) } else { error(40901) },
                ),
            ]);
        }
    }
}

#[test]
fn compatibility_is_checked_and_explained() {
    let mut rig = Rig::new();
    rig.run(&[
        (
            "POST /compatibility/subjects/s/versions/latest",
            avro("A"),
            ok!({ "is_compatible": true, "messages": null }),
        ),
        (
            "POST /compatibility/subjects/s/versions?verbose=true",
            avro("A"),
            ok!({ "is_compatible": true, "messages": [] }),
        ),
        ("POST /compatibility/subjects/s/versions/1", avro("A"), error(40402)),
        ("POST /compatibility/subjects/s/versions/latest", json!({ "schema": "{" }), error(42201)),
        ("POST /subjects/s/versions", avro("AB"), ok!({})),
        ("POST /subjects/s/versions", avro("A"), ok!({})),
        ("POST /compatibility/subjects/s/versions/1", avro("B"), ok!({ "is_compatible": true })),
        ("POST /compatibility/subjects/s/versions/latest", avro("B"), ok!({ "is_compatible": false })),
        ("POST /subjects/s/versions", avro("B"), Error(40901, "READER_FIELD_MISSING_DEFAULT_VALUE")),
        ("POST /subjects/s/versions", typed("JSON", "{}"), Error(40901, "SCHEMA_TYPE_CHANGED")),
    ]);
    let messages =
        rig.json("POST /compatibility/subjects/s/versions?verbose=true", &avro("B"))["messages"].to_string();
    assert!(messages.contains("default") && messages.contains("version 2"), "{messages}");
    rig.run(&[
        ("DELETE /subjects/s/versions/2", NONE, ok!(2)),
        ("POST /subjects/s/versions", avro("B"), ok!({})),
    ]);
}

#[test]
fn configuration_changes_the_check() {
    let object =
        |properties: &str| typed("JSON", &format!(r#"{{"type":"object","properties":{{{properties}}}}}"#));
    let major =
        |fields, number: u8| with(avro(fields), json!({ "metadata": { "properties": { "major": number } } }));
    let bad_default = json!({ "schema": record("a").replace(":0", ":\"x\"") });
    Rig::new().run(&[
        ("POST /subjects/j/versions", object(r#""a":{"type":"string"}"#), ok!({})),
        ("POST /subjects/j/versions", object(r#""a":{"type":"string"},"b":{"type":"string"}"#), error(40901)),
        (
            "PUT /config/j",
            json!({ "compatibilityPolicy": "lenient" }),
            ok!({ "compatibilityPolicy": "LENIENT" }),
        ),
        (
            "POST /subjects/j/versions",
            object(r#""a":{"type":"string"},"b":{"type":"string"}"#),
            ok!({ "version": 2 }),
        ),
        ("PUT /config/g", json!({ "compatibilityGroup": "major" }), ok!({})),
        ("POST /subjects/g/versions", major("A", 1), ok!({})),
        ("POST /subjects/g/versions", major("B", 1), error(40901)),
        ("POST /subjects/g/versions", major("B", 2), ok!({})),
        ("POST /subjects/g/versions", major("Ac", 1), ok!({})),
        ("POST /subjects/d/versions", bad_default.clone(), error(42201)),
        ("PUT /config/d", json!({ "validateNewSchemas": false }), ok!({})),
        ("POST /subjects/d/versions", bad_default, ok!({})),
    ]);
}

#[test]
fn references_are_fixed_and_protect_their_targets() {
    let inlined =
        format!(r#"{{"type":"record","name":"Outer","fields":[{{"name":"f","type":{}}}]}}"#, record("a"));
    Rig::new().run(&[
        ("POST /subjects/outer/versions", referring("Outer", "R", "r", 1), Error(42201, "does not exist")),
        ("POST /subjects/outer/versions", referring("Outer", "R", "r", -1), Error(42201, "does not exist")),
        ("POST /subjects/outer/versions", referring("Outer", "R", "r", 0), error(42201)),
        ("POST /subjects/j/versions", typed("JSON", "{}"), ok!({ "id": 1 })),
        ("POST /subjects/outer/versions", referring("Outer", "R", "j", 1), Error(42201, "has the type JSON")),
        ("POST /subjects/r/versions", avro("a"), ok!({ "id": 2 })),
        (
            "POST /subjects/outer/versions",
            referring("Outer", "R", "r", -1),
            ok!({ "id": 3, "references": [{ "version": 1 }] }),
        ),
        ("POST /subjects/top/versions", referring("Top", "Outer", "outer", 1), ok!({ "id": 4 })),
        ("GET /subjects/r/versions/1/referencedby", NONE, ok!([3])),
        ("GET /schemas/ids/3", NONE, ok!({ "references": [{ "name": "R", "subject": "r", "version": 1 }] })),
        ("GET /schemas/ids/3?format=resolved", NONE, ok!({ "schema": inlined })),
        ("POST /subjects/outer", json!({ "schema": inlined }), ok!({ "id": 3 })),
        ("POST /subjects/outer/versions", json!({ "schema": inlined }), ok!({ "id": 3, "version": 1 })),
        // The same text with another reference is another schema.
        ("POST /subjects/r/versions", avro("ab"), ok!({ "id": 5 })),
        ("POST /subjects/other/versions", referring("Outer", "R", "r", 2), ok!({ "id": 6 })),
        ("DELETE /subjects/r", NONE, Error(42206, "version 1 of the subject 'outer'")),
        ("DELETE /subjects/r/versions/2", NONE, error(42206)),
        ("DELETE /subjects/other", NONE, ok!([1])),
        ("GET /subjects/r/versions/2/referencedby", NONE, ok!([])),
        ("DELETE /subjects/r/versions/2", NONE, ok!(2)),
        ("POST /subjects/new/versions", referring("New", "R", "r", 2), Error(42201, "which is deleted")),
        // The ID 6 is still served, so its reference must stay.
        ("DELETE /subjects/r/versions/2?permanent=true", NONE, error(42206)),
        ("POST /subjects/r/versions", avro("ab"), ok!({ "id": 5, "version": 3 })),
        ("GET /schemas/ids/6?format=resolved", NONE, ok!({})),
        ("DELETE /subjects/other?permanent=true", NONE, ok!([1])),
        ("DELETE /subjects/r/versions/2?permanent=true", NONE, ok!(2)),
    ]);
}

#[test]
fn references_are_relative_to_their_context() {
    Rig::new().run(&[
        ("POST /subjects/r/versions", avro("a"), ok!({})),
        ("POST /subjects/:.c:outer/versions", referring("Outer", "R", "r", 1), error(42201)),
        ("POST /subjects/:.c:far/versions", referring("Outer", "R", ":.:r", 1), ok!({ "id": 1 })),
        ("POST /subjects/:.c:r/versions", avro("b"), ok!({ "id": 2 })),
        ("POST /subjects/:.c:outer/versions", referring("Outer", "R", "r", 1), ok!({ "id": 3 })),
        ("POST /subjects/:.c:outer", referring("Outer", "R", ":.c:r", 1), ok!({ "id": 3 })),
        (
            "GET /schemas/ids/3?subject=:.c:&referenceFormat=qualified",
            NONE,
            ok!({ "references": [{ "subject": ":.c:r" }] }),
        ),
        ("DELETE /subjects/r", NONE, error(42206)),
        // References within a subject do not prevent its deletion.
        ("PUT /config/own", level("NONE"), ok!({})),
        ("POST /subjects/own/versions", avro("a"), ok!({})),
        ("POST /subjects/own/versions", referring("Outer", "R", "own", 1), ok!({})),
        ("DELETE /subjects/own", NONE, ok!([1, 2])),
        ("DELETE /subjects/own?permanent=true", NONE, ok!([1, 2])),
    ]);
}

#[test]
fn normalization_is_optional() {
    let one = typed("JSON", r#"{"type":"string","title":"t","minLength":1}"#);
    let other = typed("JSON", r#"{"title":"t","type":"string","minLength":1}"#);
    let sorted = r#"{"minLength":1,"title":"t","type":"string"}"#;
    Rig::new().run(&[
        ("POST /subjects/s/versions", one.clone(), ok!({ "id": 1, "schema": one["schema"] })),
        ("POST /subjects/s", other.clone(), ok!({ "id": 1 })),
        ("POST /subjects/s/versions?normalize=true", other.clone(), ok!({ "id": 1, "version": 1 })),
        ("POST /subjects/s/versions", other.clone(), ok!({ "id": 2, "version": 2 })),
        ("POST /subjects/s", one.clone(), ok!({ "id": 1 })),
        ("POST /subjects/t/versions?normalize=true", one.clone(), ok!({ "id": 3, "schema": sorted })),
        ("POST /subjects/t", one, ok!({ "id": 3 })),
        ("PUT /config", json!({ "normalize": true }), ok!({})),
        ("POST /subjects/u/versions", other, ok!({ "id": 3 })),
    ]);
}

#[test]
fn protobuf_has_a_text_and_a_descriptor() {
    let text =
        "syntax = \"proto3\"; package p; // Comment.\nmessage A { B b = 2; int32 a = 1; } message B {}";
    let mut rig = Rig::new();
    let stored = rig.json("POST /subjects/s/versions", &typed("PROTOBUF", text))["schema"].clone();
    assert!(
        stored.as_str().is_some_and(|it| it.contains("message A {") && !it.contains("Comment")),
        "{stored}"
    );
    let descriptor = rig.json("GET /schemas/ids/1?format=serialized", &NONE)["schema"].clone();
    let body = typed("PROTOBUF", descriptor.as_str().unwrap());
    assert_ne!(descriptor, stored);
    let swapped = "syntax = \"proto3\"; package p; message B {} message A { B b = 2; int32 a = 1; }";
    rig.run(&[
        ("GET /subjects/s/versions/1?format=serialized", NONE, ok!({ "schema": descriptor })),
        ("GET /schemas/ids/1?format=resolved", NONE, ok!({ "schema": stored })),
        ("POST /subjects/s", body.clone(), ok!({ "id": 1, "schema": stored })),
        ("POST /subjects/t/versions", body, ok!({ "schema": descriptor })),
        // The order of messages decides their indexes in a record.
        ("POST /subjects/s?normalize=true", typed("PROTOBUF", swapped), error(40403)),
    ]);
    assert!(rig.json("GET /subjects/t/versions/1", &NONE)["schema"].to_string().contains("message A {"));
}

#[test]
fn metadata_and_rules_are_content() {
    let rule = json!({ "name": "hide", "kind": "TRANSFORM", "mode": "WRITEREAD", "type": "ENCRYPT", "tags": ["PII"] });
    let owner = |name: &str| json!({ "metadata": { "properties": { "owner": name }, "tags": null } });
    let rules = |rules: Value| json!({ "ruleSet": { "domainRules": rules } });
    let mut rig = Rig::new();
    rig.run(&[
        ("POST /subjects/s/versions", avro("a"), ok!({ "id": 1, "metadata": null })),
        ("POST /subjects/s/versions", with(avro("a"), owner("ann")), ok!({ "id": 2, "version": 2 })),
        ("POST /subjects/s/versions", avro("a"), ok!({ "id": 1 })),
        (
            "POST /subjects/s/versions",
            rules(json!([rule])),
            ok!({ "id": 3, "schema": record("a"), "metadata": owner("ann")["metadata"] }),
        ),
        ("POST /subjects/s/versions", avro("ab"), ok!({ "id": 4, "ruleSet": { "domainRules": [rule] } })),
        ("POST /subjects/s/versions", avro("ab"), ok!({ "id": 4, "version": 4 })),
        ("POST /subjects/s", avro("ab"), ok!({ "id": 4 })),
        ("POST /subjects/s", with(avro("ab"), owner("bob")), error(40403)),
        (
            "POST /subjects/s/versions",
            with(with(avro("ab"), owner("bob")), rules(json!([]))),
            ok!({ "id": 5, "ruleSet": { "domainRules": null } }),
        ),
        ("GET /subjects/s/metadata?key=owner&value=ann", NONE, ok!({ "version": 4 })),
        ("GET /subjects/s/metadata?key=owner&value=ann&key=x&value=y", NONE, error(40403)),
        ("GET /subjects/s/metadata?key=owner", NONE, ok!({ "version": 5 })),
        ("GET /schemas?ruleType=ENCRYPT", NONE, ok!([{ "id": 3 }, { "id": 4 }])),
        ("POST /subjects/s/versions", rules(json!([rule, rule])), error(42210)),
        (
            "POST /subjects/s/versions",
            rules(json!([with(rule.clone(), json!({ "mode": "UPGRADE" }))])),
            error(42210),
        ),
    ]);
    let before = rig.json("GET /schemas", &NONE);
    let guids: foldhash::HashSet<String> =
        before.as_array().unwrap().iter().map(|it| it["guid"].to_string()).collect();
    assert_eq!(guids.len(), 5);
    rig.restart();
    assert_eq!(rig.json("GET /schemas", &NONE), before);
}

#[test]
fn configured_metadata_is_merged() {
    let properties = |properties: Value| json!({ "properties": properties });
    let config = json!({
        "defaultMetadata": properties(json!({ "a": "default", "b": "default" })),
        "overrideMetadata": properties(json!({ "c": "override" })),
    });
    let own = with(avro("a"), json!({ "metadata": properties(json!({ "b": "own", "c": "own" })) }));
    let numbered = |fields, version: &str| {
        with(avro(fields), json!({ "metadata": properties(json!({ "confluent:version": version })) }))
    };
    Rig::new().run(&[
        ("POST /subjects/s/versions", avro("a"), ok!({ "id": 1 })),
        ("PUT /config/s", config, ok!({})),
        (
            "POST /subjects/s/versions",
            avro("a"),
            ok!({ "id": 2, "metadata": properties(json!({ "b": "default" })) }),
        ),
        (
            "POST /subjects/s/versions",
            own.clone(),
            ok!({ "id": 3, "metadata": properties(json!({ "a": "default", "b": "own", "c": "override" })) }),
        ),
        ("POST /subjects/s/versions", own, ok!({ "version": 3 })),
        (
            "POST /subjects/m/versions",
            numbered("a", "7"),
            ok!({ "metadata": numbered("a", "1")["metadata"] }),
        ),
        ("POST /subjects/m/versions", numbered("a", "7"), ok!({ "version": 1 })),
        ("POST /subjects/plain/versions", avro("a"), ok!({ "id": 1 })),
        ("POST /subjects/plain", numbered("a", "1"), ok!({ "id": 1 })),
        ("POST /subjects/plain", numbered("a", "2"), error(40403)),
        (
            "POST /subjects/n/versions",
            numbered("a", "0"),
            ok!({ "metadata": properties(json!({ "confluent:version": "1" })) }),
        ),
        (
            "POST /subjects/n/versions",
            avro("ab"),
            ok!({ "metadata": properties(json!({ "confluent:version": "2" })) }),
        ),
        ("POST /subjects/n/versions", avro("a"), ok!({ "version": 1 })),
    ]);
}
