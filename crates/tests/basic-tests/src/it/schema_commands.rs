//! `schema-commands`: `ottla schema`, `ottla produce` and `ottla consume` with the built-in registry, and the console's use of it.

use std::fs;

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::dev_cluster::Dev;
use super::{LIMIT, ops};
use crate::retry::retry;
use crate::tally::Tally;

pub fn run(tally: &mut Tally) -> Result<()> {
    let dev = Dev::start("schema-commands", &[])?;
    tally.check("schema register, list, get, diff and delete", || lifecycle(&dev));
    tally
        .check("schema check exits with 1 only for an incompatible file, also at a transitive level", || {
            check(&dev)
        });
    tally.check("produce encodes three formats, and consume and the console decode them", || formats(&dev));
    tally.check("long keys stay bytes, and a header can name the schema", || keys_and_headers(&dev));
    tally.check("nothing is produced with a schema that has an encryption rule", || rules(&dev));
    tally.check("nothing is produced with the ID of another context's subject", || {
        dev.register(":.staging:staged-value", "staged.avsc", &order(&[]))?;
        dev.run("produce -t staged --value-schema", "{\"id\": 1}\n", 1).map(drop)
    });
    dev.process.end("INT")?;
    tally.check("with dev --secure, the commands and the console follow the user's ACLs", secured);
    Ok(())
}

/// An Avro record with `id` and these further fields.
fn order(fields: &[Value]) -> String {
    let fields = [&[json!({"name": "id", "type": "long"})], fields].concat();
    json!({"type": "record", "name": "Order", "fields": fields}).to_string()
}

impl Dev {
    /// Registers a schema, and returns its ID.
    fn register(&self, subject: &str, file: &str, text: &str) -> Result<i32> {
        self.write(file.split(' ').next().unwrap_or(file), text)?;
        let registered = self.json(&format!("schema register {subject} {file} -o json"))?;
        Ok(registered["id"].as_i64().context("no ID")?.try_into()?)
    }

    /// Sends a request to the registry.
    fn registry(&self, request: &str, body: &Value) -> Result<Value> {
        let port = self.ready["schema_registry_url"].as_str().and_then(|url| url.rsplit(':').next());
        let (status, body) = http(port.context("no registry")?.parse()?, request, "", body)?;
        ensure!(status == 200, "{request}: {status} {body}");
        Ok(body)
    }

    fn console(&self, request: &str, user_info: &str, body: &Value) -> Result<(u16, Value)> {
        let port = self.ready["nodes"][0]["operations_port"].as_u64().context("no console")?;
        let headers = if user_info.is_empty() {
            let token = std::fs::read_to_string(self.dir.join("ottla-data/console.token"))?;
            format!("X-Ottla-Console: {}\r\n", token.trim())
        } else {
            format!("X-Ottla-Console: 1\r\nAuthorization: Basic {}\r\n", STANDARD.encode(user_info))
        };
        http(port.try_into()?, request, &headers, body)
    }

    /// Returns the records of a topic as the console shows them.
    fn records(&self, topic: &str, user_info: &str) -> Result<Value> {
        let (status, mut page) = self.console(
            &format!("POST /api/topics/{topic}/records/read"),
            user_info,
            &json!({"from": "earliest"}),
        )?;
        ensure!(status == 200, "{status} {page}");
        Ok(page["records"].take())
    }
}

fn http(port: u16, request: &str, headers: &str, body: &Value) -> Result<(u16, Value)> {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let head = "Connection: close\r\nContent-Type: application/json";
    let length = body.len();
    let response = ops::send(
        port,
        &format!(
            "{request} HTTP/1.1\r\nHost: localhost:{port}\r\n{head}\r\n{headers}Content-Length: {length}\r\n\r\n{body}"
        ),
    )?;
    Ok((response.status, serde_json::from_str(&response.body).with_context(|| response.body.clone())?))
}

fn lifecycle(dev: &Dev) -> Result<()> {
    let first = dev.register("life-value", "one.avsc", &format!("\u{feff}{}\r\n", order(&[])))?;
    dev.register(
        "life-value",
        "two.txt --type avro",
        &order(&[json!({"name": "note", "type": "string", "default": ""})]),
    )?;
    dev.prints(
        "schema register life-value one.avsc",
        0,
        &[&format!("registered life-value:1 with ID {first}")],
    )?;
    dev.prints("schema list", 0, &["life-value\n"])?;
    dev.prints("schema get life-value", 0, &["\"name\": \"note\""])?;
    ensure!(
        dev.run("schema get life-value:1", "", 0)? == dev.run(&format!("schema get --id {first}"), "", 0)?
    );
    dev.prints("schema get life-valeu", 1, &["did you mean: life-value?"])?;
    dev.prints("schema get life-value:9", 1, &["no such version"])?;
    dev.prints(
        "schema diff life-value",
        0,
        &["--- life-value:1\n+++ life-value:2\n@@ ", "+      \"name\": \"note\","],
    )?;
    dev.prints("schema diff life-value one.avsc --from 1", 0, &["do not differ"])?;

    dev.prints("schema delete life-value", 1, &["versions 1, 2 of life-value", "--yes"])?;
    dev.prints("schema delete life-value:latest --yes", 0, &["deleted version 2 of life-value\n"])?;
    let versions = dev.json("schema list life-value --deleted -o json")?;
    ensure!(versions[0]["deleted"] == false && versions[1]["deleted"] == true, "{versions}");
    dev.prints(
        "schema delete life-value --permanent --yes",
        0,
        &["deleted versions 1, 2 of life-value permanently"],
    )?;
    dev.prints("schema list life-value --deleted", 1, &["no such subject"])
}

fn check(dev: &Dev) -> Result<()> {
    dev.write("required.avsc", &order(&[json!({"name": "city", "type": "string"})]))?;
    dev.prints("schema check check-value required.avsc", 0, &["would be the first version"])?;
    dev.register("check-value", "plain.avsc", &order(&[]))?;
    let report = [
        "not compatible with check-value:1",
        "field:  Order.city",
        "rule:   READER_FIELD_MISSING_DEFAULT_VALUE",
        "remedy: ",
    ];
    dev.prints("schema check check-value required.avsc", 1, &report)?;
    dev.prints("schema register check-value required.avsc", 1, &["409", "next: ottla schema check"])?;
    dev.register(
        "check-value",
        "optional.avsc",
        &order(&[json!({"name": "city", "type": "string", "default": ""})]),
    )?;
    dev.prints(
        "schema check check-value required.avsc",
        0,
        &["is compatible with check-value:2 (BACKWARD)"],
    )?;
    dev.registry("PUT /config/check-value", &json!({"compatibility": "BACKWARD_TRANSITIVE"}))?;
    dev.prints("schema check check-value required.avsc", 1, &report)?;
    let body = json!({"format": "AVRO", "schema": fs::read_to_string(dev.dir.join("required.avsc"))?});
    let (status, preview) = dev.console("POST /api/schemas/check-value/versions?dry_run", "", &body)?;
    ensure!(
        status == 409 && preview.to_string().contains("not compatible with version 1"),
        "{status} {preview}"
    );

    // No request is made, so the URL can be invalid.
    dev.prints("schema check --local plain.avsc required.avsc --registry none", 1, &report[1..])?;
    dev.prints(
        "schema check --local plain.avsc required.avsc --registry none --level FORWARD",
        0,
        &["is compatible"],
    )?;
    dev.write("broken.avsc", "{")?;
    for rest in [
        "check-value broken.avsc",
        "check-value missing.avsc",
        "check-value plain.avsc --registry none",
        "plain.avsc required.avsc",
    ] {
        dev.run(&format!("schema check {rest}"), "", 3)?;
    }
    Ok(())
}

fn formats(dev: &Dev) -> Result<()> {
    dev.register("cities", "city.proto", "syntax = \"proto3\"; message City { string name = 1; }")?;
    let city = json!({"type": "record", "name": "City", "fields": [{"name": "name", "type": "string"}]});
    let proto =
        "syntax = \"proto3\";\r\nimport \"city.proto\";\r\nmessage Order { int32 id = 1; City to = 2; }\r\n";
    let line = r#"{"id":7,"to":{"name":"서울"}}"#;
    for (topic, file, schema) in [
        ("avro", "a.avsc", order(&[json!({"name": "to", "type": city})])),
        ("protobuf", "a.proto --reference city.proto=cities:1", proto.to_owned()),
        ("json", "a.json", json!({"type": "object", "properties": {"id": {"type": "integer"}}}).to_string()),
    ] {
        let id = dev.register(&format!("{topic}-value"), file, &schema)?;
        dev.register(&format!("{topic}-key"), "key.avsc", "\"string\"")?;
        dev.run(&format!("topic create {topic} -p 1"), "", 0)?;
        let produce = format!("produce -t {topic} -K | --key-schema --value-schema {topic}-value:1");
        dev.run(&produce, &format!("\"k\"|{line}\r\n\r\n"), 0)?;
        let mismatch = dev.run(&produce, "\"k\"|{\"id\":\"seven\"}\n", 1)?;
        ensure!(
            mismatch.contains(&format!("record 1: the value does not match {topic}-value:1")),
            "{mismatch}"
        );
        if topic == "protobuf" {
            // Old records stay readable after their schema and its reference are soft-deleted.
            dev.run("schema delete protobuf-value --yes", "", 0)?;
            dev.run("schema delete cities --yes", "", 0)?;
        }

        let decoded = dev.run(&format!("consume -t {topic} -e -K | --decode"), "", 0)?;
        ensure!(decoded == format!("\"k\"|{line}\n"), "{topic}: {decoded}");
        let mut exported = dev.json(&format!("consume -t {topic} -e -J --decode"))?;
        let members = exported.as_object_mut().context("no object")?;
        ensure!(
            members.remove("key_json") == Some(json!("k"))
                && members.remove("payload_json") == Some(line.parse()?)
        );
        ensure!(exported == dev.json(&format!("consume -t {topic} -e -J"))?, "{exported}");

        let value = &dev.records(topic, "")?[0]["value"];
        ensure!(value["decoded"]["json"] == line && value["decoded"]["schema_id"] == id, "{topic}: {value}");
        let bytes = STANDARD.decode(value["base64"].as_str().context("no bytes")?)?;
        ensure!(bytes.starts_with(&[&[0], &id.to_be_bytes()[..]].concat()), "{bytes:?}");
    }
    Ok(())
}

fn keys_and_headers(dev: &Dev) -> Result<()> {
    dev.register("mixed-value", "int.avsc", "\"int\"")?;
    let guid = dev.registry("GET /subjects/mixed-value/versions/1", &Value::Null)?["guid"].take();
    let guid = u128::from_str_radix(&guid.as_str().context("no GUID")?.replace('-', ""), 16)?;
    let bytes = |bytes: &[u8]| json!({"base64": STANDARD.encode(bytes)});
    let header = bytes(&[&[1], &guid.to_be_bytes()[..]].concat());
    let key = bytes(&0x019b_7654_3210_i64.to_be_bytes());
    dev.run("topic create mixed -p 1", "", 0)?;
    let record = json!({"key": key, "payload": bytes(&[42]), "headers": [["__value_schema_id", header]]});
    dev.run("produce -t mixed -J", &record.to_string(), 0)?;
    let exported = dev.json("consume -t mixed -e -J --decode")?;
    ensure!(exported["payload_json"] == 21 && exported.get("key_json").is_none(), "{exported}");
    let shown = &dev.records("mixed", "")?[0];
    ensure!(shown["value"]["decoded"]["json"] == "21", "{shown}");
    ensure!(shown["key"]["decoded"].is_null() && shown["key"]["decode_error"].is_null(), "{shown}");

    dev.run("produce -t mixed -J", &json!({"payload": bytes(&[0, 0, 1, 0, 0, 2])}).to_string(), 0)?;
    dev.prints(
        "consume -t mixed -e -J --decode",
        1,
        &["at offset 1: cannot decode the value with schema 65536"],
    )
}

fn rules(dev: &Dev) -> Result<()> {
    let rule =
        json!({"name": "pii", "kind": "TRANSFORM", "mode": "WRITEREAD", "type": "ENCRYPT", "tags": ["PII"]});
    dev.registry(
        "POST /subjects/secret-value/versions",
        &json!({"schema": "\"string\"", "ruleSet": {"domainRules": [rule]}}),
    )?;
    dev.run("topic create secret -p 1", "", 0)?;
    dev.write("secret.txt", "\"4111\"\n")?;
    dev.prints("produce -t secret --value-schema -l secret.txt", 1, &["its rule pii (ENCRYPT) encrypts"])?;
    let record = json!({"value": {"format": "schema", "subject": "secret-value", "data": "\"4111\""}});
    let (status, error) = dev.console("POST /api/topics/secret/records/produce", "", &record)?;
    ensure!(status == 400 && error.to_string().contains("its rule pii"), "{status} {error}");
    ensure!(dev.run("consume -t secret -e", "", 0)?.is_empty());
    Ok(())
}

fn secured() -> Result<()> {
    let mut dev = Dev::start("schema-commands-secure", &["--secure"])?;
    let secrets = dev.dir.join("ottla-data/secrets");
    let passwords = fs::read_to_string(secrets.join("users.properties"))?;
    let user_info = |user: &str| {
        passwords.lines().find(|line| line.starts_with(user)).unwrap_or_default().replacen('=', ":", 1)
    };
    let login = |user: &str| Some(secrets.join(format!("{user}.properties")));

    dev.login = login("admin");
    let salary = json!({"type": "record", "name": "Pay", "fields": [{"name": "salary", "type": "int"}]});
    dev.register("payroll-value", "pay.avsc", &salary.to_string())?;
    dev.login = login("alice");
    dev.register("greetings-value", "order.avsc", &order(&[]))?;
    dev.run("produce -t greetings -p 0 --value-schema", "{\"id\":7}\n", 0)?;
    dev.login = login("admin");
    dev.run("produce -t greetings -p 0 --value-schema payroll-value", "{\"salary\":9}\n", 0)?;

    dev.login = login("bob");
    ensure!(dev.json("schema list -o json")? == json!(["greetings-value"]));
    dev.prints("schema get payroll-value", 1, &["denies this request"])?;
    dev.prints("schema register greetings-value order.avsc", 1, &["denies this request"])?;
    dev.prints("schema check greetings-value order.avsc --level FULL", 0, &["is compatible"])?;
    let output = dev.run("consume -t greetings -e -J --decode", "", 1)?;
    ensure!(output.contains("\"payload_json\":{\"id\":7}") && !output.contains("salary"), "{output}");

    // The administrator goes first, so that the console has both schemas in its cache.
    for (user, sees_salary) in [("admin", true), ("bob", false)] {
        let records = dev.records("greetings", &user_info(user))?;
        ensure!(records[0]["value"]["decoded"]["json"] == "{\"id\":7}", "{user}: {records}");
        ensure!(records.to_string().contains("salary") == sees_salary, "{user}: {records}");
    }
    // The console's own rules let this user delete the subject, and the registry's do not.
    dev.login = login("admin");
    let bootstrap = dev.ready["bootstrap_servers"].as_str().unwrap_or_default();
    let grant = "--add --allow-principal User:bob --operation AlterConfigs --topic greetings";
    dev.run(&format!("kafka-acls --bootstrap-server {bootstrap} --command-config ottla-data/secrets/admin.properties {grant}"), "", 0)?;
    let delete = |query: &str| {
        dev.console(
            &format!("POST /api/schemas/greetings-value/delete{query}"),
            &user_info("bob"),
            &json!({}),
        )
    };
    retry(LIMIT, 20, || {
        let (status, preview) = delete("?dry_run")?;
        ensure!(status == 200, "{status} {preview}");
        Ok(())
    })?;
    let (status, error) = delete("")?;
    ensure!(status == 403, "{status} {error}");
    dev.prints("schema list", 0, &["greetings-value"])?;
    dev.process.end("INT").map(drop)
}
