//! What a principal with some permissions can see and do.

use serde_json::json;

use super::Expected::Error;
use super::{NONE, Rig, avro, error, level, mode, ok, referring, with};
use crate::Authorizer;
use crate::Operation::{self, AlterConfig, Delete, DescribeConfig, Read, Write};

/// `*` is the registry as a whole.
struct Grants(&'static [(Operation, &'static str)]);

impl Authorizer for Grants {
    fn allows(&self, operation: Operation, subject: Option<&str>) -> bool {
        self.0.contains(&(operation, subject.unwrap_or("*")))
    }
}

/// `top` refers to `middle`, which refers to version 1 of `base`. The IDs are 1 to 5.
fn rig() -> Rig {
    let mut rig = Rig::new();
    rig.run(&[
        ("POST /subjects/base/versions", avro("a"), ok!({})),
        ("POST /subjects/base/versions", avro("ab"), ok!({})),
        ("POST /subjects/middle/versions", referring("Middle", "R", "base", 1), ok!({})),
        ("POST /subjects/top/versions", referring("Top", "Middle", "middle", 1), ok!({})),
        ("POST /subjects/secret/versions", json!({ "schema": "\"string\"" }), ok!({ "id": 5 })),
        ("POST /subjects/copy/versions", referring("Top", "Middle", "middle", 1), ok!({ "id": 4 })),
        ("POST /subjects/:.c:top/versions", avro("a"), ok!({})),
    ]);
    rig
}

#[test]
fn without_permissions_nothing_is_revealed() {
    let mut rig = rig();
    let end = rig.end;
    for subject in ["top", "missing"] {
        for (line, body, needed) in [
            ("GET /subjects/S/versions", NONE, "Read on the subject"),
            ("GET /subjects/S/versions/1", NONE, "Read on the subject"),
            ("GET /subjects/S/versions/1/schema", NONE, "Read"),
            ("GET /subjects/S/versions/1/referencedby", NONE, "Read"),
            ("GET /subjects/S/metadata", NONE, "Read"),
            ("POST /subjects/S", avro("a"), "Read"),
            ("POST /compatibility/subjects/S/versions", avro("a"), "Read"),
            ("POST /compatibility/subjects/S/versions/1", avro("a"), "Read"),
            ("POST /subjects/S/versions", avro("a"), "Write"),
            ("DELETE /subjects/S", NONE, "Delete"),
            ("DELETE /subjects/S/versions/1", NONE, "Delete"),
            ("GET /config/S", NONE, "DescribeConfig"),
            ("GET /mode", NONE, "DescribeConfig on the registry"),
            ("PUT /config/S", level("NONE"), "AlterConfig"),
            ("PUT /mode/:.c:", mode("READONLY"), "AlterConfig on the registry"),
            ("DELETE /config/S", NONE, "AlterConfig"),
            ("DELETE /mode/S", NONE, "AlterConfig"),
            ("DELETE /contexts/.c", NONE, "Delete on the registry"),
        ] {
            rig.run_as(
                &Grants(&[]),
                &[(&line.replace("/S", &format!("/{subject}")), body, Error(40301, needed))],
            );
        }
    }
    rig.run_as(
        &Grants(&[]),
        &[
            ("GET /subjects", NONE, ok!([])),
            ("GET /schemas", NONE, ok!([])),
            ("GET /contexts", NONE, ok!(["."])),
        ],
    );
    assert_eq!(rig.end, end);

    for line in [
        "GET /schemas/ids/5",
        "GET /schemas/ids/5/subjects",
        "GET /schemas/guids/095d71cf-1255-6b9d-5e33-0ad575b3df5d",
    ] {
        let of_existing = rig.send_as(&Grants(&[(Read, "top")]), line, &NONE).response;
        assert_eq!(of_existing.status, 403);
        assert_eq!(Rig::new().send_as(&Grants(&[(Read, "top")]), line, &NONE).response, of_existing);
    }
}

#[test]
fn a_reader_gets_its_schemas_and_their_references() {
    rig().run_as(
        &Grants(&[(Read, "top")]),
        &[
            ("GET /subjects", NONE, ok!(["top"])),
            ("GET /schemas", NONE, ok!([{ "subject": "top" }])),
            ("GET /schemas/ids/4", NONE, ok!({})),
            ("GET /schemas/ids/4/versions", NONE, ok!([{ "subject": "top" }])),
            ("GET /schemas/ids/5?subject=top", NONE, error(40301)),
            ("GET /schemas/ids/1?subject=:.c:top", NONE, error(40301)),
            ("GET /subjects/:.c:top/versions/1", NONE, error(40301)),
            ("GET /subjects/middle/versions/1?deleted=true", NONE, ok!({ "id": 3 })),
            ("GET /subjects/base/versions/1", NONE, ok!({ "id": 1 })),
            ("GET /subjects/base/versions/2", NONE, error(40301)),
            ("GET /subjects/base/versions/latest", NONE, error(40301)),
            ("GET /subjects/base/versions/1/referencedby", NONE, error(40301)),
            ("POST /subjects/top", referring("Top", "Middle", "middle", 1), ok!({ "id": 4 })),
            ("POST /compatibility/subjects/top/versions", referring("Top", "R", "base", 2), error(40301)),
        ],
    );
    rig().run_as(
        &Grants(&[(Read, "*")]),
        &[("GET /schemas/ids/5", NONE, ok!({})), ("GET /schemas/ids/9", NONE, error(40403))],
    );
    rig()
        .run_as(&Grants(&[(Read, "base")]), &[("GET /subjects/base/versions/1/referencedby", NONE, ok!([]))]);
}

#[test]
fn a_writer_cannot_reach_other_subjects() {
    let mut rig = rig();
    let grants = Grants(&[
        (Read, "top"),
        (Read, "own"),
        (Write, "own"),
        (AlterConfig, "own"),
        (DescribeConfig, "own"),
        (Delete, "base"),
    ]);
    rig.run_as(
        &grants,
        &[
            ("POST /subjects/own/versions", referring("Own", "R", "base", 1), Error(40301, "'base'")),
            ("POST /subjects/own/versions", referring("Own", "R", "base", -1), error(40301)),
            ("POST /subjects/own/versions", referring("Own", "R", "missing", 1), error(40301)),
            ("PUT /config/own", json!({ "alias": "secret" }), error(40301)),
            ("POST /subjects/own/versions", referring("Own", "Top", "top", 1), ok!({})),
            ("DELETE /subjects/base", NONE, Error(42206, "the version that refers to it")),
        ],
    );
    rig.run(&[("DELETE /subjects/own", NONE, ok!([1]))]);
    rig.run_as(
        &grants,
        &[
            ("PUT /mode/own", mode("IMPORT"), Error(40301, "Delete")),
            ("PUT /mode/own?force=true", mode("IMPORT"), ok!({})),
            (
                "POST /subjects/own/versions",
                with(avro("z"), json!({ "id": i32::MAX })),
                Error(40301, "the registry"),
            ),
        ],
    );
    rig.run(&[("PUT /config/own", json!({ "alias": "secret" }), ok!({}))]);
    rig.run_as(&grants, &[("GET /subjects/own/versions/1", NONE, error(40301))]);
}

#[test]
fn a_search_in_other_contexts_reveals_nothing_and_yields_no_other_schema() {
    let mut rig = rig();
    rig.run(&[("POST /subjects/:.c:only/versions", avro("z"), ok!({ "id": 2 }))]);
    rig.run_as(
        &Grants(&[(Read, "only"), (Read, "base")]),
        &[
            ("GET /subjects/only/versions/1", NONE, error(40401)),
            ("POST /subjects/only", avro("z"), error(40401)),
            ("GET /schemas/ids/2?subject=only", NONE, error(40301)),
        ],
    );
    rig.run_as(&Grants(&[(Read, "*")]), &[("GET /schemas/ids/5", NONE, ok!({ "subject": null }))]);
}
