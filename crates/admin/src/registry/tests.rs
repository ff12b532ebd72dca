//! Tests of the errors, the rules, the references and the framing.

use std::pin::Pin;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_schemas::{Compatibility, Format, Schema};
use serde_json::{Value, json};
use uuid::Uuid;

use super::*;

const NAMES: SettingNames = SettingNames::new("the.url", "the.credentials");

/// A registry whose function returns `None` for "not found".
struct Fixed(fn(&str) -> Option<Value>);

impl Transport for Fixed {
    fn call(
        &self,
        _: &str,
        target: &str,
        _: Option<String>,
    ) -> Pin<Box<dyn Future<Output = (u16, String)> + Send>> {
        let (status, body) =
            self.0(target).map_or((404, json!({"message": "not found"})), |body| (200, body));
        Box::pin(std::future::ready((status, body.to_string())))
    }
}

fn client(respond: fn(&str) -> Option<Value>) -> RegistryClient {
    RegistryClient::in_process(String::new(), Box::new(Fixed(respond)), NAMES)
}

fn referring(subject: &str, version: i32) -> SchemaSource {
    let reference = Reference::new(format!("{subject}{version}"), subject.to_owned(), version);
    SchemaSource::new(Format::Avro, "\"E\"".to_owned(), vec![reference])
}

#[test]
fn a_subject_is_one_path_segment() {
    let path = |subject| subject_path("subjects", subject);
    assert_eq!(path("a.b-value").as_deref(), Ok("/subjects/a.b-value"));
    assert_eq!(path("../é?x#%\\").as_deref(), Ok("/subjects/..%2F%C3%A9%3Fx%23%25%5C"));
    for subject in ["", ".", ".."] {
        assert_eq!(path(subject), Err(RegistryError::InvalidSubject));
    }
}

#[test]
fn errors_never_contain_the_credentials() {
    let token = STANDARD.encode("ann:hunter2");
    for (credentials, sent) in [
        (Credentials::Basic("ann:hunter2".to_owned()), format!("ann:hunter2 sent Basic {token}")),
        (Credentials::Bearer("hunter2".to_owned()), "Bearer hunter2".to_owned()),
    ] {
        let client =
            RegistryClient::new("http://localhost:1/api/?key=hunter2", &|_| None, Some(credentials), NAMES)
                .unwrap();
        assert_eq!(client.url(), "http://localhost:1/api");
        let body = json!({ "message": sent }).to_string();
        for status in [200, 302, 401, 403, 404, 422, 500, 503] {
            let message = format!("{client:?} {}", client.parse::<Vec<String>>(status, &body).unwrap_err());
            assert!(!message.contains("hunter2") && !message.contains(&token), "{message}");
        }
    }
    let message = RegistryClient::new("http://ann:hunter2@localhost:1", &|_| None, None, NAMES)
        .unwrap_err()
        .to_string();
    assert!(message.contains("the.url") && !message.contains("hunter2"), "{message}");
}

#[test]
fn the_format_references_and_rules_are_optional() {
    for rest in ["", r#", "schemaType": null, "references": null, "ruleSet": null, "guid": null"#] {
        let body = format!(r#"{{"id": 7, "version": 2, "schema": "\"int\""{rest}}}"#);
        let found: Version = serde_json::from_str(&body).unwrap();
        assert_eq!((found.id, found.source.format, found.source.write_obstacle()), (7, Format::Avro, None));
    }
}

#[test]
fn only_enabled_rules_that_transform_writes_are_an_obstacle() {
    for (list, rule, is_obstacle) in [
        ("domainRules", json!({"type": "ENCRYPT", "kind": "TRANSFORM", "mode": "WRITEREAD"}), true),
        ("encodingRules", json!({"type": "ENCRYPT_PAYLOAD", "kind": "TRANSFORM", "mode": "WRITEREAD"}), true),
        ("domainRules", json!({"type": "ENCRYPT", "kind": "CONDITION", "disabled": false}), true),
        ("domainRules", json!({"type": "CEL_FIELD", "kind": "TRANSFORM", "mode": "WRITE"}), true),
        ("domainRules", json!({"type": "CUSTOM"}), true),
        (
            "domainRules",
            json!({"type": "ENCRYPT", "kind": "TRANSFORM", "mode": "WRITE", "disabled": true}),
            false,
        ),
        ("domainRules", json!({"type": "CEL", "kind": "CONDITION", "mode": "WRITE"}), false),
        ("domainRules", json!({"type": "CEL_FIELD", "kind": "TRANSFORM", "mode": "READ"}), false),
        ("migrationRules", json!({"type": "JSONATA", "kind": "TRANSFORM", "mode": "UPGRADE"}), false),
    ] {
        let source = json!({"schema": "\"int\"", "ruleSet": {list: [rule]}});
        let obstacle = SchemaSource::write_obstacle(&serde_json::from_value(source.clone()).unwrap());
        assert_eq!(obstacle.is_some(), is_obstacle, "{source}");
    }
}

#[tokio::test]
async fn references_are_fetched_if_soft_deleted_and_from_the_context_of_their_owner() {
    let client = client(|target| {
        let schema = r#"{"type":"enum","name":"E","symbols":["A"]}"#;
        ["/subjects/old/versions/1?deleted=true", "/subjects/%3A.c%3Aown/versions/1?deleted=true"]
            .contains(&target)
            .then(|| json!({"id": 1, "version": 1, "schema": schema}))
    });
    for (source, subject) in [(referring("old", 1), None), (referring("own", 1), Some(":.c:root"))] {
        let (imports, _) = client.imports(&source, subject).await.unwrap();
        Schema::parse(source.format, &source.schema, &imports).unwrap();
    }
    let missing = client.imports(&referring("own", 1), Some("root")).await.unwrap_err();
    assert!(missing.to_string().starts_with("failed to fetch its reference own, version 1"), "{missing}");
}

#[tokio::test]
async fn an_endless_chain_of_references_is_rejected() {
    let client = client(|target| {
        let version: i32 =
            target.strip_prefix("/subjects/s/versions/")?.strip_suffix("?deleted=true")?.parse().ok()?;
        Some(
            json!({"id": 1, "version": version, "schema": "1", "references": referring("s", version + 1).references}),
        )
    });
    let error = client.imports(&referring("s", 1), None).await.unwrap_err();
    assert_eq!(error.to_string(), "it has more than 1000 references");
}

#[tokio::test]
async fn a_transitive_level_compares_every_version() {
    let client = client(|target| (target == "/subjects/s/versions").then(|| json!([1, 4, 2])));
    assert_eq!(client.compared_versions("s", Compatibility::Full).await, Ok(vec![4]));
    assert_eq!(client.compared_versions("s", Compatibility::FullTransitive).await, Ok(vec![4, 2, 1]));
    assert_eq!(client.compared_versions("new", Compatibility::Full).await, Ok(vec![]));
}

#[test]
fn the_first_bytes_name_a_schema_unless_they_are_a_small_number() {
    let find =
        |part, bytes: &[u8]| Framed::find(part, bytes, std::iter::empty()).map(|it| (it.id, it.may_be_long));
    assert_eq!(find(Part::Key, &[0, 0, 0, 1, 2]), Some((SchemaId::Number(258), false)));
    let timestamp = 0x019b_7654_3210_i64.to_be_bytes();
    assert_eq!(find(Part::Key, &timestamp), Some((SchemaId::Number(0x01_9b76), true)));
    assert_eq!(find(Part::Value, &timestamp), Some((SchemaId::Number(0x01_9b76), false)));
    for bytes in [&[0, 0, 0, 1][..], &[1, 0, 0, 0, 1], &[0, 255, 0, 0, 1], &7_i64.to_be_bytes()] {
        assert_eq!(find(Part::Key, bytes), None);
    }
}

#[test]
fn a_header_names_the_schema_and_the_protobuf_message() {
    let text = "syntax = \"proto3\"; message A { int32 a = 1; } message B { int32 b = 1; }";
    let schema = Schema::parse(Format::Protobuf, text, &[]).unwrap();
    let guid = [&[1][..], &[7; 16]].concat();
    for (header, id, json) in [
        (guid.clone(), SchemaId::Guid(Uuid::from_bytes([7; 16])), r#"{"a":5}"#),
        ([&guid[..], &[2, 2]].concat(), SchemaId::Guid(Uuid::from_bytes([7; 16])), r#"{"@type":"B","b":5}"#),
        (vec![0, 0, 0, 0, 9, 0], SchemaId::Number(9), r#"{"a":5}"#),
    ] {
        let headers =
            [(&b"__value_schema_id"[..], Some(&[0, 0, 0, 0, 1][..])), (b"__value_schema_id", Some(&header))];
        let framed = Framed::find(Part::Value, &[8, 5], headers.into_iter()).unwrap();
        assert_eq!((framed.id, framed.decode(&schema).unwrap().as_str()), (id, json));
        assert_eq!(Framed::find(Part::Key, &[8, 5], headers.into_iter()), None);
    }
    let truncated = [(&b"__value_schema_id"[..], Some(&guid[..9]))];
    assert_eq!(Framed::find(Part::Value, &[8, 5], truncated.into_iter()), None);
}
