//! The bytes of the records, and topics that other registries wrote.

use serde_json::{Value, json};

use super::Expected::Error;
use super::{NONE, Rig, avro, error, level, mode, ok, record, referring, with};

const MARK: &str = r#"{"keytype":"CONFIG","subject":"__ottla_highest_id","magic":0}"#;

fn key(subject: &str, version: i32) -> String {
    format!(r#"{{"keytype":"SCHEMA","subject":"{subject}","version":{version},"magic":1}}"#)
}

fn karapace_key(subject: &str, version: i32) -> String {
    format!(r#"{{"subject":"{subject}","version":{version},"magic":1,"keytype":"SCHEMA"}}"#)
}

fn redpanda_key(subject: &str, version: i32, seq: i64) -> String {
    format!(
        r#"{{"keytype":"SCHEMA","subject":"{subject}","version":{version},"magic":1,"seq":{seq},"node":1}}"#
    )
}

fn value(subject: &str, version: i32, id: i32, body: Value) -> String {
    with(json!({ "subject": subject, "version": version, "id": id, "deleted": false }), body).to_string()
}

#[test]
fn records_are_written_as_confluent_writes_them() {
    let mut rig = Rig::new();
    let with_reference =
        json!({ "schema": "\"int\"", "references": [{ "name": "n", "subject": "t", "version": 1 }] });
    rig.run(&[
        ("POST /subjects/t/versions", json!({ "schema": "\"string\"" }), ok!({})),
        ("POST /subjects/s/versions", with_reference, ok!({})),
        ("PUT /config", level("NONE"), ok!({})),
        ("PUT /config", level("NONE"), ok!({})),
        ("PUT /config/s", level("FULL"), ok!({})),
        ("PUT /mode/s?force=true", mode("IMPORT"), ok!({})),
        ("DELETE /subjects/s", NONE, ok!([1])),
        ("DELETE /subjects/s?permanent=true", NONE, ok!([1])),
        ("DELETE /subjects/t/versions/1", NONE, ok!(1)),
        (
            "POST /subjects/:.c:s/versions",
            json!({ "schemaType": "JSON", "schema": "{}", "metadata": { "sensitive": ["b", "a"] } }),
            ok!({}),
        ),
    ]);
    let expected = r#"
{"keytype":"SCHEMA","subject":"t","version":1,"magic":1} {"subject":"t","version":1,"id":1,"schemaType":"AVRO","schema":"\"string\"","deleted":false}
{"keytype":"SCHEMA","subject":"s","version":1,"magic":1} {"subject":"s","version":1,"id":2,"schemaType":"AVRO","references":[{"name":"n","subject":"t","version":1}],"schema":"\"int\"","deleted":false}
{"keytype":"CONFIG","magic":0} {"compatibilityLevel":"NONE"}
{"keytype":"CONFIG","subject":"s","magic":0} {"subject":"s","compatibilityLevel":"FULL"}
{"keytype":"MODE","subject":"s","magic":0} {"subject":"s","mode":"IMPORT"}
{"keytype":"DELETE_SUBJECT","subject":"s","magic":0} {"subject":"s","version":1}
{"keytype":"CONFIG","subject":"__ottla_highest_id","magic":0} {"subject":"__ottla_highest_id=2","compatibilityLevel":"NONE"}
{"keytype":"SCHEMA","subject":"s","version":1,"magic":1} null
{"keytype":"MODE","subject":"s","magic":0} null
{"keytype":"CONFIG","subject":"s","magic":0} null
{"keytype":"SCHEMA","subject":"t","version":1,"magic":1} {"subject":"t","version":1,"id":1,"schemaType":"AVRO","schema":"\"string\"","deleted":true}
{"keytype":"CONTEXT","tenant":"default","context":".c","magic":0} {"tenant":"default","context":".c"}
{"keytype":"SCHEMA","subject":":.c:s","version":1,"magic":1} {"subject":":.c:s","version":1,"id":1,"schemaType":"JSON","metadata":{"sensitive":["a","b"]},"schema":"{}","deleted":false}"#;
    assert_eq!(rig.records_from(0), expected.trim().lines().collect::<Vec<_>>());
    rig.run(&[
        ("GET /config/__ottla_highest_id", NONE, error(40408)),
        ("DELETE /config/__ottla_highest_id", NONE, error(40401)),
        ("POST /subjects/__ottla_highest_id/versions", avro("a"), error(42208)),
    ]);
}

#[test]
fn old_and_unknown_records_are_read() {
    let mut rig = Rig::new();
    rig.foreign(r#"{"keytype":"NOOP","magic":0}"#, "");
    rig.foreign(r#"{"keytype":"ASSOC","subject":"s","magic":0}"#, r#"{"id":99}"#);
    rig.foreign("not JSON", "neither");
    rig.foreign(r#"{"subject": null, "magic": 0, "keytype": "CONFIG"}"#, r#"{"compatibilityLevel": "NONE"}"#);
    rig.foreign(
        r#"{"subject":"s","magic":0,"keytype":"CONFIG"}"#,
        r#"{"compatibilityLevel":"FULL","future":[1]}"#,
    );
    rig.foreign(r#"{"keytype":"MODE","subject":"moved","magic":0}"#, r#"{"mode":"FORWARD"}"#);
    // The reference comes after the schema that needs it.
    rig.foreign(&key("outer", 1), &value("outer", 1, 4, referring("Outer", "R", "s", 1)));
    rig.run(&[
        ("GET /schemas/ids/4?format=resolved", NONE, error(42201)),
        ("POST /subjects/x/versions", avro("x"), ok!({ "id": 5 })),
    ]);
    let old_key = r#"{"subject":"s","version":1,"magic":0,"keytype":"SCHEMA"}"#;
    rig.foreign(
        old_key,
        &value("s", 1, 3, with(avro("a"), json!({ "md5": "x", "metadata": { "future": 1 } }))),
    );
    rig.foreign(&key("xml", 1), &value("xml", 1, 6, json!({ "schemaType": "XML", "schema": "<a/>" })));
    rig.foreign(&key("bad", 1), &value("bad", 1, 7, json!({ "schema": "{\"foo\":1}" })));
    rig.run(&[
        ("GET /config", NONE, ok!({ "compatibilityLevel": "NONE" })),
        ("PUT /config/s", level("NONE"), ok!({})),
        ("GET /config/s", NONE, ok!({ "future": [1] })),
        ("POST /subjects/moved/versions", avro("a"), Error(42205, "FORWARD")),
        ("GET /schemas/ids/4?format=resolved", NONE, ok!({})),
        ("POST /subjects/again/versions", referring("Outer", "R", "s", 1), ok!({ "id": 4 })),
        ("GET /schemas/ids/6", NONE, ok!({ "schemaType": "XML", "schema": "<a/>" })),
        ("POST /subjects/bad/versions", json!({ "schema": "{\"foo\":1}" }), ok!({ "id": 7 })),
        ("PUT /config/bad", level("BACKWARD"), ok!({})),
        ("POST /subjects/bad/versions", avro("a"), Error(40901, "version 1 cannot be parsed")),
        ("DELETE /subjects/outer", NONE, ok!([1])),
        ("DELETE /subjects/again", NONE, ok!([1])),
        ("DELETE /subjects/s/versions/1", NONE, ok!(1)),
    ]);
    let rewritten = rig.records_from(rig.end - 1).concat();
    assert!(
        rewritten.contains(r#""metadata":{"future":1}"#) && rewritten.ends_with(r#"true,"md5":"x"}"#),
        "{rewritten}"
    );
}

#[test]
fn a_taken_over_schema_keeps_its_id() {
    let sent_avro =
        r#"{"type":"record","name":"a.R","z":1,"b":2,"fields":[{"name":"f","type":{"type":"int"}}]}"#;
    let sorted_avro =
        r#"{"b":2,"fields":[{"name":"f","type":{"type":"int"}}],"name":"a.R","type":"record","z":1}"#;
    let (sent_proto, printed_proto) =
        ("syntax=\"proto3\";message A{int32 a=1;}", "syntax = \"proto3\";\nmessage A {\n\tint32 a = 1;\n}");
    for (schema_type, sent, stored) in [
        ("AVRO", sent_avro, sorted_avro),
        ("JSON", r#"{"type":"string","title":"t"}"#, r#"{"title":"t","type":"string"}"#),
        ("PROTOBUF", sent_proto, printed_proto),
    ] {
        let body = |text| json!({ "schemaType": schema_type, "schema": text });
        let mut rig = Rig::new();
        rig.foreign(&karapace_key("s", 1), &value("s", 1, 7, body(stored)));
        rig.run(&[
            ("POST /subjects/s", body(sent), ok!({ "id": 7, "schema": stored })),
            ("POST /subjects/s/versions", body(sent), ok!({ "id": 7, "version": 1 })),
            ("POST /subjects/t/versions", body(sent), ok!({ "id": 7, "schema": stored })),
            ("POST /subjects/u/versions?normalize=true", body(sent), ok!({ "id": 7 })),
        ]);
    }
    // Karapace's records for a known ID have its own print of the text.
    let mut rig = Rig::new();
    rig.foreign(&key("s", 1), &value("s", 1, 7, json!({ "schema": sent_avro })));
    rig.foreign(&key("s", 1), &value("s", 1, 7, json!({ "schema": sorted_avro, "deleted": true })));
    rig.run(&[("GET /subjects?deletedOnly=true", NONE, ok!(["s"]))]);
}

#[test]
fn every_spelling_gets_a_tombstone() {
    let mut rig = Rig::new();
    rig.foreign(&redpanda_key("s", 1, 0), &value("s", 1, 1, avro("a")));
    rig.foreign(&karapace_key("s", 1), &value("s", 1, 1, avro("a")));
    rig.foreign(
        r#"{"keytype":"CONFIG","seq":2,"node":1,"subject":"s","magic":0}"#,
        r#"{"compatibilityLevel":"FULL"}"#,
    );
    rig.run(&[
        ("DELETE /subjects/s/versions/1", NONE, ok!(1)),
        ("DELETE /subjects/s/versions/1?permanent=true", NONE, ok!(1)),
    ]);
    rig.compact_and_restart();
    assert_eq!(rig.records_from(0).len(), 1);
    rig.run(&[
        ("GET /config/s", NONE, error(40408)),
        ("POST /subjects/s/versions", avro("a"), ok!({ "id": 2 })),
    ]);
}

#[test]
fn redpanda_records_count_at_their_offset() {
    let mut rig = Rig::new();
    rig.foreign(&redpanda_key("s", 1, 0), &value("s", 1, 1, avro("a")));
    rig.foreign(&redpanda_key("t", 1, 0), &value("t", 1, 9, avro("b")));
    rig.foreign(&redpanda_key("u", 1, 2), &value("u", 1, 2, avro("c")));
    rig.foreign(&redpanda_key("u", 1, 2), "");
    rig.run(&[
        ("GET /subjects?deleted=true", NONE, ok!(["s"])),
        ("POST /subjects/v/versions", avro("d"), ok!({ "id": 10 })),
    ]);
    // A topic that was copied to other offsets has only such records, so they are left alone.
    rig.compact_and_restart();
    assert!(rig.records_from(0).concat().contains(&redpanda_key("t", 1, 0)));
}

#[test]
fn skipped_records_keep_their_id_and_version() {
    for (value, id) in [
        (r#"{"subject":"s","version":1,"id":41,"schema":"{\"id\":77"#, 42),
        (r#"{"schema":"{\"id\":77}", "id" : "41"}"#, 42),
        (r#"{"id":41,"schema":"\"int\"","ruleSet":[[]]}"#, 42),
        (r#"{"id":99999999999,"schema":"\"int\""}"#, 1),
    ] {
        let mut rig = Rig::new();
        rig.foreign(&key("s", 1), value);
        rig.run(&[
            ("GET /subjects", NONE, ok!([])),
            ("POST /subjects/s/versions", avro("a"), ok!({ "id": id, "version": 2 })),
        ]);
    }
}

#[test]
fn deleting_a_version_leaves_the_unreadable_ones() {
    let mut rig = Rig::new();
    rig.foreign(&key("s", 1), r#"{"id":41,"schema":"\"int\"","ruleSet":[[]]}"#);
    rig.run(&[
        ("POST /subjects/s/versions", avro("a"), ok!({ "version": 2 })),
        ("DELETE /subjects/s/versions/2", NONE, ok!(2)),
        ("DELETE /subjects/s/versions/2?permanent=true", NONE, ok!(2)),
    ]);
    rig.compact_and_restart();
    let records = rig.records_from(0);
    assert!(records.iter().any(|it| it.contains(&key("s", 1)) && it.contains("ruleSet")), "{records:?}");
}

#[test]
fn the_next_write_repairs_what_compaction_would_change() {
    let live = || value("s", 1, 5, avro("a"));
    let delete = r#"{"keytype":"DELETE_SUBJECT","subject":"s","magic":0}"#.to_owned();
    let clear = r#"{"keytype":"CLEAR_SUBJECT","magic":0}"#.to_owned();
    let up_to = |version: i32| json!({ "subject": "s", "version": version }).to_string();
    for (records, expected) in [
        (vec![(key("s", 1), String::new())], json!([])),
        (vec![(karapace_key("s", 1), String::new())], json!([])),
        (vec![(key("s", 1), "garbage".to_owned())], json!([[1, false]])),
        (vec![(key("s", 1), value("s", 1, 5, avro("b")))], json!([[1, false]])),
        (vec![(delete.clone(), up_to(1)), (delete.clone(), up_to(0))], json!([[1, true]])),
        (vec![(delete.clone(), up_to(1)), (delete.clone(), String::new())], json!([[1, true]])),
        (vec![(delete.clone(), up_to(1)), (clear, "{}".to_owned()), (delete.clone(), up_to(1))], json!([])),
        (vec![(MARK.to_owned(), String::new())], json!([[1, false]])),
    ] {
        let mut rig = Rig::new();
        rig.foreign(&key("s", 1), &live());
        records.iter().for_each(|(key, value)| rig.foreign(key, value));
        rig.run(&[("PUT /config/other", level("NONE"), ok!({}))]);
        rig.compact_and_restart();
        let versions = rig.json("GET /schemas?deleted=true", &NONE);
        let versions =
            versions.as_array().unwrap().iter().inspect(|it| assert_eq!(it["schema"], record("a")));
        assert_eq!(
            versions.map(|it| json!([it["version"], it["deleted"]])).collect::<Value>(),
            expected,
            "{records:?}"
        );
        rig.run(&[("POST /subjects/t/versions", avro("z"), ok!({ "id": 6 }))]);
    }
}

#[test]
fn a_second_schema_for_an_id_never_counts() {
    let mut rig = Rig::new();
    rig.foreign(&key("s", 1), &value("s", 1, 5, avro("a")));
    rig.foreign(&key("t", 1), &value("t", 1, 5, avro("b")));
    rig.foreign(&karapace_key("t", 1), "garbage");
    // The soft delete moves the first record behind the second.
    rig.run(&[("GET /subjects", NONE, ok!(["s"])), ("DELETE /subjects/s/versions/1", NONE, ok!(1))]);
    rig.compact_and_restart();
    rig.run(&[("GET /schemas/ids/5", NONE, ok!({ "schema": record("a") }))]);
}

#[test]
fn an_invalid_key_reserves_an_id_only_if_it_may_be_that_of_a_schema() {
    let mut rig = Rig::new();
    rig.foreign("order-1", r#"{"id":2147483647}"#);
    rig.foreign(r#"{"keytype":"SCHEMA","subj"#, r#"{"id":41}"#);
    rig.run(&[("POST /subjects/s/versions", avro("a"), ok!({ "id": 42 }))]);
}

#[test]
fn a_repair_needs_no_request() {
    let large = json!({ "schema": json!({ "type": "int", "doc": "d".repeat(600_000) }).to_string() });
    for (body, foreign, expected) in
        [(avro("a"), "garbage", ok!({})), (large, "garbage", ok!({})), (avro("a"), "", error(40403))]
    {
        let mut rig = Rig::new();
        rig.run(&[("POST /subjects/s/versions", body, ok!({ "id": 1 }))]);
        rig.foreign(&key("s", 1), foreign);
        rig.repair();
        rig.compact_and_restart();
        rig.run(&[
            ("GET /schemas/ids/1", NONE, expected),
            ("POST /subjects/t/versions", avro("b"), ok!({ "id": 2 })),
        ]);
    }
}
