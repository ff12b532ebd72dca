//! The routes of subjects, versions, IDs, contexts, configurations and modes.

use serde_json::json;

use super::Expected::{Error, Text};
use super::{NONE, Rig, avro, error, level, mode, ok, record, with};
use crate::{Access, Registry, Request, Response};

#[test]
fn requests_are_classified() {
    fn is_shared<T: Send + Sync>() {}
    is_shared::<(Registry, Request)>();
    for (line, access) in [
        ("GET /", Access::None),
        ("GET /schemas/types/", Access::None),
        ("GET /schemas/ids/1?subject=s&fetchMaxId=false&format=", Access::ReadById),
        ("GET /contexts/.c/schemas/ids/1/schema", Access::ReadById),
        ("GET /schemas/ids/1?format=serialized", Access::Read),
        ("GET /schemas/ids/1?fetchMaxId=true", Access::Read),
        ("GET /schemas/ids/1?includeSubjects=True", Access::Read),
        ("GET /schemas/ids/1/versions", Access::Read),
        ("GET /schemas/guids/095d71cf-1255-6b9d-5e33-0ad575b3df5d", Access::Read),
        ("POST /subjects/s", Access::Read),
        ("POST /compatibility/subjects/s/versions", Access::Read),
        ("POST /subjects/s/versions", Access::Write),
        ("DELETE /mode/s", Access::Write),
    ] {
        let (method, target) = line.split_once(' ').unwrap();
        assert_eq!(Request::parse(method, target, None, b"{}").unwrap().access(), access, "{line}");
    }
}

#[test]
fn malformed_requests_are_refused() {
    let status = |content_type, body: &str| {
        Request::parse("POST", "/subjects/s/versions", content_type, body.as_bytes())
            .map_or_else(|it| it.status, |_| 200)
    };
    assert_eq!(status(Some("application/vnd.schemaregistry.v1+json; charset=UTF-8"), "{}"), 200);
    assert_eq!(status(Some("Application/JSON"), r#"{"schema":null,"references":null,"new":1}"#), 200);
    assert_eq!(status(Some("text/plain"), "{}"), 415);
    assert_eq!(status(None, "{"), 400);
    assert_eq!(status(None, ""), 422);
    assert_eq!(status(None, "[]"), 422);
    assert_eq!(Response::error(50003, "").status, 500);
    Rig::new().run(&[
        ("GET /", NONE, Text("{}".into())),
        ("GET /schemas/types", NONE, ok!(["JSON", "PROTOBUF", "AVRO"])),
        ("GET /associations/resources/-/orders?resourceType=topic", NONE, error(404)),
        ("GET /schemas/ids/x", NONE, Error(404, "HTTP 404 Not Found")),
        ("GET /contexts/.c/subjects/s/versions/1/schema/more", NONE, error(404)),
        ("PUT /subjects", NONE, error(405)),
        ("GET /subjects/s", NONE, error(405)),
        ("GET /subjects/%ff/versions", NONE, error(400)),
        ("GET /subjects/%f/versions", NONE, error(400)),
        ("GET /subjects?limit=many", NONE, error(400)),
        (
            "GET /subjects/s/versions/0",
            NONE,
            Error(42202, "The specified version '0' is not a valid version id."),
        ),
        ("GET /subjects/s/versions/-2", NONE, error(42202)),
        ("DELETE /subjects/s/versions/2147483648", NONE, error(42202)),
        ("POST /subjects/s/versions", json!({ "schema": "" }), Error(42201, "Empty schema")),
        ("POST /subjects/s/versions", json!({ "schema": "{" }), Error(42201, "Invalid schema")),
        ("POST /subjects/s/versions", json!({ "schema": {} }), error(42201)),
        ("POST /subjects/s/versions", with(avro("a"), json!({ "schemaType": "XML" })), error(42201)),
        ("POST /subjects/s/versions", with(avro("a"), json!({ "schemaTagsToAdd": [{}] })), error(42201)),
        ("POST /subjects/a%0Ab/versions", avro("a"), error(42208)),
        ("POST /subjects//versions", avro("a"), error(42208)),
        ("POST /subjects/:.c:/versions", avro("a"), error(42208)),
        ("POST /subjects/__GLOBAL/versions", avro("a"), error(42208)),
        ("POST /subjects/:.c:__EMPTY/versions", avro("a"), error(42208)),
        ("POST /subjects/:.__GLOBAL:s/versions", avro("a"), error(42208)),
        ("POST /subjects/:*:s/versions", avro("a"), error(42208)),
    ]);
}

#[test]
fn versions_are_registered_and_read() {
    let mut rig = Rig::new();
    rig.run(&[
        ("GET /subjects/s/versions", NONE, Error(40401, "Subject 's' not found.")),
        ("POST /subjects/s", avro("a"), error(40401)),
        (
            "POST /subjects/s/versions",
            avro("a"),
            ok!({ "id": 1, "version": 1, "schemaType": "AVRO", "schema": record("a") }),
        ),
        ("POST /subjects/s/versions/?normalize=False", avro("ab"), ok!({ "id": 2, "version": 2 })),
        (
            "POST /subjects/s/versions",
            json!({ "schema": record("a").replace(',', ", ") }),
            ok!({ "id": 1, "version": 1 }),
        ),
        ("POST /subjects/a%2Fb+%C3%A9/versions", avro("ab"), ok!({ "id": 2, "version": 1 })),
        ("GET /subjects", NONE, ok!(["a/b+é", "s"])),
        ("GET /subjects?offset=1&limit=-1", NONE, ok!(["s"])),
        ("GET /subjects?limit=1", NONE, ok!(["a/b+é"])),
        ("GET /subjects?subjectPrefix=a%2F", NONE, ok!(["a/b+é"])),
        ("GET /subjects/s/versions", NONE, ok!([1, 2])),
        (
            "GET /subjects/s/versions/1",
            NONE,
            ok!({ "subject": "s", "id": 1, "ts": 1000, "deleted": false, "references": null }),
        ),
        ("GET /subjects/s/versions/latest", NONE, ok!({ "version": 2, "schema": record("ab") })),
        ("GET /subjects/s/versions/-1/schema", NONE, Text(record("ab"))),
        ("GET /subjects/s/versions/3", NONE, Error(40402, "Version 3 not found.")),
        ("POST /subjects/s", avro("a"), ok!({ "subject": "s", "version": 1, "id": 1 })),
        ("POST /subjects/s", avro("b"), error(40403)),
        ("POST /subjects/s", json!({ "schema": "{" }), error(42201)),
        (
            "GET /schemas/ids/1",
            NONE,
            ok!({ "schema": record("a"), "maxId": null, "subject": "s", "version": 1 }),
        ),
        (
            "GET /schemas/ids/1?fetchMaxId=true&includeSubjects=true",
            NONE,
            ok!({ "maxId": 2, "subjects": ["s"] }),
        ),
        ("GET /schemas/ids/1/schema", NONE, Text(record("a"))),
        ("GET /schemas/ids/2/subjects", NONE, ok!(["a/b+é", "s"])),
        ("GET /schemas/ids/2/versions?offset=1", NONE, ok!([{ "subject": "s", "version": 2 }])),
        ("GET /schemas/ids/3", NONE, Error(40403, "Schema 3 not found")),
        ("GET /schemas", NONE, ok!([{ "id": 2 }, { "id": 1 }, { "id": 2 }])),
        ("GET /schemas?subjectPrefix=s&latestOnly=true", NONE, ok!([{ "subject": "s", "version": 2 }])),
        ("GET /schemas?subjectPrefix=x", NONE, ok!([])),
        // A version in the body makes the registration conditional.
        ("POST /subjects/s/versions", with(avro("abc"), json!({ "version": 4 })), error(42201)),
        (
            "POST /subjects/s/versions",
            with(avro("abc"), json!({ "version": 3, "id": -1 })),
            ok!({ "version": 3 }),
        ),
    ]);
    assert_eq!((rig.end, rig.registry.counts(), rig.registry.ids_of(":.:s")), (4, (2, 3), vec![1, 2, 3]));
    assert_eq!(rig.registry.schema("any", 1).unwrap().1, record("a").len());
    assert!(rig.registry.schema(":.c:s", 1).is_err());
}

#[test]
fn guid_is_the_md5_of_the_content() {
    // The MD5 fingerprint of the Avro schema "string".
    let path = "GET /schemas/guids/095d71cf-1255-6b9d-5e33-0ad575b3df5d";
    let string = json!({ "schema": r#"{"type":"string"}"# });
    Rig::new().run(&[
        (path, NONE, error(40403)),
        ("GET /schemas/guids/nonsense", NONE, error(40403)),
        (
            "POST /subjects/s/versions",
            string.clone(),
            ok!({ "guid": "095d71cf-1255-6b9d-5e33-0ad575b3df5d" }),
        ),
        ("POST /subjects/:.c:s/versions", string, ok!({ "id": 1 })),
        (path, NONE, ok!({ "schema": "\"string\"" })),
        (&format!("{path}/ids"), NONE, ok!([{ "context": ".", "id": 1 }, { "context": ".c", "id": 1 }])),
        ("DELETE /subjects/s", NONE, ok!([1])),
        ("DELETE /subjects/s?permanent=true", NONE, ok!([1])),
        (&format!("{path}/ids"), NONE, ok!([{ "context": ".c" }])),
    ]);
}

#[test]
fn versions_are_deleted_in_two_steps() {
    let mut rig = Rig::new();
    rig.run(&[
        ("DELETE /subjects/s/versions/1", NONE, error(40401)),
        ("POST /subjects/s/versions", avro("a"), ok!({ "id": 1 })),
        ("POST /subjects/s/versions", avro("b"), ok!({ "id": 2 })),
        ("DELETE /subjects/s/versions/3", NONE, error(40402)),
        ("DELETE /subjects/s/versions/latest?permanent=true", NONE, error(40407)),
        ("DELETE /subjects/s/versions/latest", NONE, ok!(2)),
        ("DELETE /subjects/s/versions/2", NONE, error(40406)),
        ("DELETE /subjects/s/versions/latest?permanent=true", NONE, Error(40407, "Version 1")),
        ("GET /subjects/s/versions", NONE, ok!([1])),
        ("GET /subjects/s/versions?deleted=true", NONE, ok!([1, 2])),
        ("GET /subjects/s/versions?deleted=False&deleted_only=True", NONE, ok!([2])),
        ("GET /subjects/s/versions/2", NONE, error(40402)),
        ("GET /subjects/s/versions/2?deleted=true", NONE, ok!({ "id": 2, "deleted": true })),
        ("POST /subjects/s", avro("b"), error(40403)),
        ("POST /subjects/s?deleted=true", avro("b"), ok!({ "version": 2 })),
        ("GET /schemas/ids/2", NONE, ok!({ "schema": record("b") })),
        ("GET /schemas/ids/2/versions", NONE, ok!([])),
        ("GET /schemas/ids/2/subjects?deleted=true", NONE, ok!(["s"])),
        // Registered again, it keeps its ID, and the old version disappears.
        ("POST /subjects/s/versions", avro("b"), ok!({ "id": 2, "version": 3 })),
        ("GET /subjects/s/versions?deleted=true", NONE, ok!([1, 3])),
    ]);
    assert!(!rig.send("DELETE /subjects/s/versions/3", &NONE).removes_schemas);
    assert_eq!(rig.registry.ids_of("s"), [1]);
    assert!(rig.send("DELETE /subjects/s/versions/3?permanent=true", &NONE).removes_schemas);
    rig.run(&[
        ("GET /schemas/ids/2", NONE, error(40403)),
        ("DELETE /subjects/s/versions/3?permanent=true", NONE, error(40402)),
        ("POST /subjects/s/versions", avro("b"), ok!({ "id": 3, "version": 2 })),
    ]);
}

#[test]
fn subjects_are_deleted_in_two_steps() {
    Rig::new().run(&[
        ("DELETE /subjects/s", NONE, error(40401)),
        ("PUT /config/s", level("NONE"), ok!({})),
        ("PUT /mode/s", mode("READWRITE"), ok!({})),
        ("POST /subjects/s/versions", avro("A"), ok!({})),
        ("POST /subjects/s/versions", avro("B"), ok!({})),
        ("POST /subjects/s/versions", avro("C"), ok!({})),
        ("POST /subjects/t/versions", avro("C"), ok!({ "id": 3 })),
        ("DELETE /subjects/s?permanent=true", NONE, error(40405)),
        ("DELETE /subjects/s/versions/2", NONE, ok!(2)),
        ("DELETE /subjects/s", NONE, ok!([1, 3])),
        ("DELETE /subjects/s", NONE, error(40404)),
        ("GET /subjects", NONE, ok!(["t"])),
        ("GET /subjects?deleted=true", NONE, ok!(["s", "t"])),
        ("GET /subjects?deletedOnly=true", NONE, ok!(["s"])),
        ("GET /subjects/s/versions/latest", NONE, error(40401)),
        ("GET /config/s", NONE, ok!({ "compatibilityLevel": "NONE" })),
        ("DELETE /subjects/s?permanent=true", NONE, ok!([1, 2, 3])),
        ("GET /subjects?deleted=true", NONE, ok!(["t"])),
        ("GET /config/s", NONE, error(40408)),
        ("GET /mode/s", NONE, error(40409)),
        ("GET /schemas/ids/1", NONE, error(40403)),
        ("GET /schemas/ids/3", NONE, ok!({})),
        ("POST /subjects/s/versions", avro("A"), ok!({ "id": 4, "version": 1 })),
    ]);
}

#[test]
fn contexts_count_their_own_ids() {
    let mut rig = Rig::new();
    rig.run(&[
        ("GET /contexts", NONE, ok!(["."])),
        ("POST /subjects/:.:s/versions", avro("a"), ok!({ "id": 1 })),
        ("POST /subjects/%3A.c%3As/versions", avro("b"), ok!({ "id": 1 })),
        ("POST /contexts/.c/subjects/t/versions", avro("a"), ok!({ "id": 2 })),
        ("GET /contexts", NONE, ok!([".", ".c"])),
        ("GET /contexts?contextPrefix=.c", NONE, ok!([".c"])),
        ("GET /subjects", NONE, ok!(["s", ":.c:s", ":.c:t"])),
        ("GET /subjects?subjectPrefix=", NONE, ok!(["s"])),
        ("GET /subjects?subjectPrefix=:*:s", NONE, ok!(["s", ":.c:s"])),
        ("GET /subjects?subjectPrefix=:.c:t", NONE, ok!([":.c:t"])),
        ("GET /contexts/c/subjects", NONE, ok!([":.c:s", ":.c:t"])),
        ("GET /contexts/./subjects", NONE, ok!(["s"])),
        ("GET /schemas/ids/1?subject=s", NONE, ok!({ "schema": record("a") })),
        ("GET /schemas/ids/1?subject=:.c:", NONE, ok!({ "schema": record("b") })),
        ("GET /contexts/.c/schemas/ids/1?subject=s", NONE, ok!({ "schema": record("b") })),
        ("GET /schemas/ids/2", NONE, error(40403)),
        ("GET /contexts/.c/subjects/s/versions/1", NONE, ok!({ "subject": ":.c:s" })),
        ("GET /contexts/.c/subjects/:.:s/versions/1", NONE, ok!({ "subject": "s" })),
        ("DELETE /contexts/.c", NONE, error(42211)),
        ("DELETE /contexts/.", NONE, error(42205)),
    ]);
    for subject in [":.c:s", ":.c:s?permanent=true", ":.c:t", ":.c:t?permanent=true"] {
        rig.run(&[(&format!("DELETE /subjects/{subject}"), NONE, ok!([1]))]);
    }
    assert_eq!(rig.send("DELETE /contexts/.c", &NONE).response.status, 204);
    rig.compact_and_restart();
    rig.run(&[
        ("GET /contexts", NONE, ok!(["."])),
        ("POST /subjects/:.c:s/versions", avro("a"), ok!({ "id": 3 })),
    ]);
}

#[test]
fn configurations_are_inherited() {
    let is = |name: &str| ok!({ "compatibilityLevel": name });
    Rig::new().run(&[
        ("GET /config", NONE, is("BACKWARD")),
        ("GET /config/s", NONE, error(40408)),
        ("DELETE /config/s", NONE, error(40401)),
        ("PUT /config", level("sideways"), Error(42203, "Invalid compatibility level")),
        ("PUT /config", json!({}), Text("{}".into())),
        ("PUT /config/", level("full"), Text(r#"{"compatibility":"FULL"}"#.into())),
        ("GET /config/s?defaultToGlobal=true", NONE, is("FULL")),
        ("GET /config/:.c:s?defaultToGlobal=true", NONE, is("BACKWARD")),
        ("PUT /config/:.__GLOBAL:", level("FORWARD"), ok!({})),
        ("GET /contexts/.c/config", NONE, is("FORWARD")),
        ("PUT /contexts/.c/config", json!({ "compatibilityLevel": "NONE", "normalize": true }), ok!({})),
        ("PUT /config/:.c:s", level("FULL_TRANSITIVE"), ok!({})),
        ("GET /config/:.c:s", NONE, ok!({ "compatibilityLevel": "FULL_TRANSITIVE", "normalize": null })),
        (
            "GET /config/:.c:s?defaultToGlobal=true",
            NONE,
            ok!({ "compatibilityLevel": "FULL_TRANSITIVE", "normalize": true }),
        ),
        (
            "PUT /config/:.c:s",
            json!({ "compatibility": "", "normalize": false }),
            ok!({ "normalize": false }),
        ),
        ("GET /config/:.c:s", NONE, is("FULL_TRANSITIVE")),
        ("PUT /config/:.c:s", json!({ "compatibility": null }), ok!({})),
        ("GET /config/:.c:s", NONE, is("NONE")),
        ("DELETE /config", NONE, is("FULL")),
        ("GET /config", NONE, is("FORWARD")),
        ("PUT /config", json!({ "validateFields": "perhaps" }), Error(42203, "validateFields")),
        ("PUT /config", json!({ "compatibilityPolicy": "LAX" }), error(42203)),
        ("PUT /config/__ottla_highest_id", level("NONE"), error(42208)),
    ]);
}

#[test]
fn an_alias_stands_for_its_target() {
    let mut rig = Rig::new();
    rig.run(&[("POST /subjects/:.c:s/versions", avro("a"), ok!({}))]);
    assert!(rig.send("PUT /config/short", &json!({ "alias": ":.c:s" })).removes_schemas);
    rig.run(&[
        ("POST /subjects/short/versions", avro("ab"), ok!({ "version": 2 })),
        ("GET /subjects/short/versions/2", NONE, ok!({ "subject": ":.c:s" })),
        ("GET /schemas/ids/2?subject=short", NONE, ok!({ "schema": record("ab") })),
        ("GET /config/short", NONE, ok!({ "alias": ":.c:s" })),
    ]);
    assert_eq!(rig.registry.ids_of("short"), [1, 2]);
    assert!(rig.registry.schema("short", 2).is_ok());
    rig.run(&[
        ("PUT /config/short", json!({ "alias": "" }), ok!({})),
        ("GET /subjects/short/versions", NONE, error(40401)),
    ]);
}

#[test]
fn read_only_mode_bars_changes() {
    Rig::new().run(&[
        ("GET /mode", NONE, ok!({ "mode": "READWRITE" })),
        ("POST /subjects/s/versions", avro("a"), ok!({})),
        ("PUT /mode", mode("sometimes"), error(42204)),
        ("PUT /mode", mode("readonly"), ok!({ "mode": "READONLY" })),
        ("GET /mode/s", NONE, error(40409)),
        ("GET /mode/s?defaultToGlobal=true", NONE, ok!({ "mode": "READONLY" })),
        ("POST /subjects/s/versions", avro("a"), ok!({ "id": 1 })),
        ("POST /subjects/s/versions", avro("ab"), Error(42205, "read-only")),
        ("DELETE /subjects/s", NONE, error(42205)),
        ("DELETE /subjects/s/versions/1", NONE, error(42205)),
        ("PUT /config/s", level("NONE"), error(42205)),
        ("DELETE /config", NONE, error(42205)),
        ("PUT /mode/s", mode("READWRITE"), ok!({})),
        ("POST /subjects/s/versions", avro("ab"), ok!({ "id": 2 })),
        ("PUT /mode", mode("READONLY_OVERRIDE"), ok!({})),
        ("POST /subjects/s/versions", avro("abc"), error(42205)),
        ("DELETE /mode/s", NONE, ok!({ "mode": "READWRITE" })),
        ("DELETE /mode/s", NONE, error(40401)),
        ("DELETE /mode", NONE, ok!({ "mode": "READONLY_OVERRIDE" })),
        ("POST /subjects/s/versions", avro("abc"), ok!({ "id": 3 })),
    ]);
}

#[test]
fn import_mode_takes_ids_and_versions() {
    let at = |fields, id: i32, version: i32| with(avro(fields), json!({ "id": id, "version": version }));
    Rig::new().run(&[
        ("POST /subjects/s/versions", at("A", 7, 1), Error(42205, "not in import mode")),
        ("POST /subjects/s/versions", avro("A"), ok!({ "id": 1 })),
        ("POST /subjects/:.c:s/versions", avro("A"), ok!({})),
        ("PUT /mode", mode("IMPORT"), Error(42205, "existing subjects")),
        ("DELETE /subjects/s", NONE, ok!([1])),
        ("PUT /mode", mode("IMPORT"), ok!({})),
        ("GET /subjects?deleted=true", NONE, ok!([":.c:s"])),
        ("POST /subjects/s/versions", avro("A"), Error(42205, "needs an id")),
        ("POST /subjects/s/versions", at("A", 70, 5), ok!({ "id": 70, "version": 5 })),
        ("POST /subjects/s/versions", at("A", 70, 5), ok!({ "id": 70, "version": 5 })),
        ("POST /subjects/s/versions", at("A", 70, 0), ok!({ "id": 70, "version": 5 })),
        ("POST /subjects/s/versions", at("B", 20, 2), ok!({ "id": 20, "version": 2 })),
        ("POST /subjects/s/versions", at("C", 30, 0), ok!({ "id": 30, "version": 6 })),
        ("POST /subjects/t/versions", at("D", 70, 1), Error(42205, "belongs to another schema")),
        ("POST /subjects/s/versions", at("D", 40, 5), Error(42205, "has another schema")),
        ("DELETE /subjects/s/versions/2", NONE, ok!(2)),
        ("POST /subjects/t/versions", at("D", 20, 1), error(42205)),
        ("POST /subjects/s/versions", at("B", 20, 2), ok!({})),
        ("GET /subjects/s/versions", NONE, ok!([2, 5, 6])),
        ("PUT /mode", mode("READWRITE"), ok!({})),
        ("POST /subjects/t/versions", avro("D"), ok!({ "id": 71 })),
        ("PUT /mode/t?force=true", mode("IMPORT"), ok!({})),
        ("POST /subjects/t/versions", at("E", i32::MAX, i32::MAX), ok!({})),
        ("POST /subjects/t/versions", at("F", 9, 0), Error(42205, "no version numbers left")),
        ("POST /subjects/u/versions", avro("F"), Error(42205, "no IDs left")),
        ("POST /subjects/u/versions", avro("D"), ok!({ "id": 71 })),
    ]);
}
