//! Takes over a `_schemas` topic and hands it back. The test plays the other registry: it writes records in each one's
//! spelling, joins the group of writers, and finally replays the topic as strictly as Confluent's registry does.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};

use crate::client::Client;
use crate::cluster::rig::wait_for;
use crate::frame::{self, Bytes};
use crate::registry::cluster::rig;
use crate::registry::http::Api;
use crate::registry::records::{self, Entry, end_offset, schema_entry, schema_key};
use crate::registry::{TOPIC, avro, body};
use crate::server::free_ports;
use crate::tally::Tally;

const GROUP: &str = "schema-registry";
const JOIN_GROUP: i16 = 11;
const LEAVE_GROUP: i16 = 13;
const SYNC_GROUP: i16 = 14;

/// How a registry writes its records.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Spelling {
    Confluent,
    /// `keytype` last, `magic` 0, and no `deleted` unless it is true.
    OldConfluent,
    /// `keytype` last, and the members of Avro schemas sorted.
    OldKarapace,
    /// Keys have `seq`, which must be the record's offset, and `node`.
    Redpanda,
}

pub fn run(tally: &mut Tally) {
    for spelling in [Spelling::Confluent, Spelling::OldConfluent, Spelling::OldKarapace, Spelling::Redpanda] {
        let name = format!("{spelling:?} records are served with the same ids, changed, and handed back");
        tally.check(&name, || take_over(spelling));
    }
    tally.check(
        "writes are refused while another registry is the writer, and its writes are served",
        other_writer,
    );
}

/// The log of another registry.
struct Log {
    spelling: Spelling,
    entries: Vec<Entry>,
}

impl Log {
    /// `members` are the key's members between `keytype` and `magic`, each followed by a comma.
    fn push(&mut self, keytype: &str, members: &str, value: Option<Value>) {
        let magic = i32::from(keytype == "SCHEMA" && self.spelling != Spelling::OldConfluent);
        let key = match self.spelling {
            Spelling::Confluent => format!(r#"{{"keytype":"{keytype}",{members}"magic":{magic}}}"#),
            Spelling::OldConfluent | Spelling::OldKarapace => {
                format!(r#"{{{members}"magic":{magic},"keytype":"{keytype}"}}"#)
            }
            Spelling::Redpanda => {
                format!(
                    r#"{{"keytype":"{keytype}",{members}"magic":{magic},"seq":{},"node":0}}"#,
                    self.entries.len()
                )
            }
        };
        self.entries.push((key, value.map(|value| value.to_string())));
    }

    /// Adds a version, whose `request` has the text, the format and the references.
    fn schema(
        &mut self,
        subject: &str,
        version: i64,
        id: i64,
        request: &Value,
        is_deleted: bool,
    ) -> Result<()> {
        let mut value = request.clone();
        (value["subject"], value["version"], value["id"]) = (json!(subject), json!(version), json!(id));
        if is_deleted || self.spelling != Spelling::OldConfluent {
            value["deleted"] = json!(is_deleted);
        }
        if self.spelling == Spelling::OldKarapace && request["schemaType"].is_null() {
            let mut schema: Value = serde_json::from_str(request["schema"].as_str().context("no schema")?)?;
            schema.sort_all_objects();
            value["schema"] = json!(schema.to_string());
        }
        self.push("SCHEMA", &format!(r#""subject":"{subject}","version":{version},"#), Some(value));
        Ok(())
    }
}

/// The live versions of the other registry: subject, version, id and the request that registered it.
fn live_versions() -> [(&'static str, i64, i64, Value); 6] {
    let order = r#"{"type":"record","name":"Order","fields":[{"name":"user","type":"User"}]}"#;
    let references = json!([{"name": "User", "subject": "users-value", "version": 3}]);
    // Another printer's layout.
    let city = "syntax = \"proto3\";\npackage geo;\nmessage City {\n    string name = 1;\n}\n";
    [
        ("users-value", 2, 21, body(&avro("User", 1))),
        ("users-value", 3, 41, body(&avro("User", 2))),
        ("copies-value", 1, 21, body(&avro("User", 1))),
        ("orders-value", 1, 42, json!({"schema": order, "references": references})),
        ("cities-value", 1, 43, json!({"schemaType": "PROTOBUF", "schema": city})),
        (
            "notes-value",
            1,
            44,
            json!({"schemaType": "JSON", "schema": r#"{"type": "object", "title": "Note"}"#}),
        ),
    ]
}

fn history(spelling: Spelling) -> Result<Vec<Entry>> {
    let mut log = Log { spelling, entries: Vec::new() };
    if spelling != Spelling::Redpanda {
        log.push("NOOP", "", None);
    }
    let registry = if spelling == Spelling::Confluent { "" } else { r#""subject":null,"# };
    log.push("CONFIG", registry, Some(json!({"compatibilityLevel": "FULL"})));
    log.push("CONFIG", r#""subject":"users-value","#, Some(json!({"compatibilityLevel": "BACKWARD"})));
    log.schema("users-value", 1, 1, &body(&avro("User", 0)), false)?;
    for (subject, version, id, request) in live_versions() {
        log.schema(subject, version, id, &request, false)?;
    }
    log.schema("users-value", 1, 1, &body(&avro("User", 0)), true)?;
    log.schema("retired-value", 1, 61, &body(&avro("Retired", 0)), false)?;
    log.push(
        "DELETE_SUBJECT",
        r#""subject":"retired-value","#,
        Some(json!({"subject": "retired-value", "version": 1})),
    );
    if spelling == Spelling::Redpanda {
        // A write that lost a race: its `seq` is not its offset.
        log.schema("lost-value", 1, 50, &body(&avro("Lost", 0)), false)?;
        let lost = log.entries.pop().context("no entry")?;
        log.push("CONFIG", registry, Some(json!({"compatibilityLevel": "FULL"})));
        log.entries.push(lost);
    }
    Ok(log.entries)
}

fn take_over(spelling: Spelling) -> Result<()> {
    let (mut rig, api) = rig(&format!("compat-registry-{spelling:?}"), 1)?;
    rig.start()?;
    records::create_topic(&rig)?;
    let history = history(spelling)?;
    records::append(&mut rig.node(1).client()?, history.clone())?;
    rig.stop()?;
    rig.start()?;
    let mut leader = rig.node(1).client()?;

    api.expect(
        "/subjects",
        &json!(["cities-value", "copies-value", "notes-value", "orders-value", "users-value"]),
    )?;
    api.expect("/subjects/users-value/versions", &json!([2, 3]))?;
    api.expect("/subjects/users-value/versions/3/referencedby", &json!([42]))?;
    api.expect("/subjects/retired-value/versions?deleted=true", &json!([1]))?;
    api.expect("/config", &json!({"compatibilityLevel": "FULL"}))?;
    api.expect("/config/users-value", &json!({"compatibilityLevel": "BACKWARD"}))?;
    api.get("/schemas/ids/1")?;
    for (subject, version, id, request) in live_versions() {
        api.expect(&format!("/subjects/{subject}/versions/{version}"), &json!({"id": id}))?;
        let found = api.call(&format!("POST /subjects/{subject}"), &request)?.id()?;
        let registered = api.register_body(subject, &request)?;
        ensure!(
            found == id && registered == id,
            "{request} has the id {id}, but got {found} and {registered}"
        );
    }
    ensure!(end_offset(&mut leader, TOPIC)? == history.len() as i64, "a known schema caused a write");
    for (subject, _, id, request) in live_versions() {
        let registered = api.register_body(&format!("again-{id}-{subject}"), &request)?;
        ensure!(registered == id, "in a new subject, the schema {id} got the second id {registered}");
    }
    let id = api.register("users-value", &avro("User", 3))?;
    ensure!(id == 62, "the id after 61 is {id}");
    api.expect("/subjects/users-value/versions/latest", &json!({"version": 4}))?;
    api.ok("DELETE /subjects/users-value/versions/1?permanent=true", &Value::Null)?;
    api.ok("DELETE /subjects/users-value/versions/2", &Value::Null)?;
    api.ok("DELETE /subjects/notes-value", &Value::Null)?;
    api.ok("DELETE /config/users-value", &Value::Null)?;
    api.purge("cities-value")?;

    let mut log = records::read(&mut leader)?;
    log[history.len()..].iter().try_for_each(is_confluents)?;
    // Redpanda skips this record, whose offset is wrong.
    log.retain(|(key, _)| !key.contains("lost-value"));
    // The other registry may read the log before or after its compaction.
    let compacted = compact(&log);
    let served = served_versions(api)?;
    for (name, log) in [("log", &log), ("compacted log", &compacted)] {
        let replayed = replay(log)?;
        ensure!(replayed == served, "the {name} has {replayed:?}, but Ottla serves {served:?}");
    }
    let is_removed_config = |(key, _): &&Entry| key.contains("CONFIG") && key.contains("users-value");
    let revived = compacted.iter().find(is_removed_config);
    ensure!(revived.is_none(), "compaction would bring back {revived:?}");
    rig.check()
}

/// Fails unless Confluent's registry can read a record that Ottla wrote, and can later replace it.
fn is_confluents((key, value): &Entry) -> Result<()> {
    let parsed: Value = serde_json::from_str(key)?;
    match (parsed["keytype"].as_str(), parsed["subject"].as_str(), parsed["version"].as_i64()) {
        // A tombstone has the spelling of the record that it removes.
        (Some("SCHEMA"), Some(subject), Some(version)) => {
            ensure!(
                value.is_none() || *key == schema_key(subject, version),
                "the key {key} is not spelled as Confluent's"
            )
        }
        (Some("CONFIG" | "MODE" | "DELETE_SUBJECT" | "CLEAR_SUBJECT" | "CONTEXT" | "NOOP"), ..) => {}
        _ => bail!("the key {key} would stop Confluent's registry"),
    }
    Ok(())
}

/// Keeps the last record of each key, by its bytes, unless that is a tombstone.
fn compact(log: &[Entry]) -> Vec<Entry> {
    let last: BTreeMap<&str, usize> =
        log.iter().enumerate().map(|(offset, (key, _))| (key.as_str(), offset)).collect();
    let kept = log
        .iter()
        .enumerate()
        .filter(|(offset, (key, value))| last[key.as_str()] == *offset && value.is_some());
    kept.map(|(_, entry)| entry.clone()).collect()
}

/// The id of each subject's versions, and whether the version is soft-deleted.
type Versions = BTreeMap<(String, i64), (i64, bool)>;

fn replay(log: &[Entry]) -> Result<Versions> {
    let (mut versions, mut texts) = (Versions::new(), BTreeMap::new());
    for (key, value) in log {
        let key: Value = serde_json::from_str(key)?;
        let value: Option<Value> = value.as_deref().map(serde_json::from_str).transpose()?;
        let subject = key["subject"].as_str().unwrap_or_default().to_owned();
        match (key["keytype"].as_str(), key["version"].as_i64(), value) {
            (Some("SCHEMA"), Some(version), Some(value)) => {
                let id = value["id"].as_i64().with_context(|| format!("no id in {value}"))?;
                // A record that gives a known id another text is ignored.
                if *texts.entry(id).or_insert_with(|| value["schema"].clone()) == value["schema"] {
                    versions.insert((subject, version), (id, value["deleted"] == true));
                }
            }
            (Some("SCHEMA"), Some(version), None) => _ = versions.remove(&(subject, version)),
            (Some("DELETE_SUBJECT"), _, Some(value)) => {
                let last = value["version"].as_i64().with_context(|| format!("no version in {value}"))?;
                versions
                    .range_mut((subject.clone(), 0)..=(subject, last))
                    .for_each(|(_, version)| version.1 = true);
            }
            _ => {}
        }
    }
    Ok(versions)
}

fn served_versions(api: Api) -> Result<Versions> {
    let list =
        |path: &str| api.get(path)?.as_array().cloned().with_context(|| format!("{path} is not a list"));
    let mut versions = Versions::new();
    for subject in list("/subjects?deleted=true")?.iter().filter_map(Value::as_str) {
        for version in
            list(&format!("/subjects/{subject}/versions?deleted=true"))?.iter().filter_map(Value::as_i64)
        {
            let path = format!("/subjects/{subject}/versions/{version}");
            let id = api.call(&format!("GET {path}?deleted=true"), &Value::Null)?.id()?;
            let is_deleted = api.call(&format!("GET {path}"), &Value::Null)?.status == 404;
            versions.insert((subject.to_owned(), version), (id, is_deleted));
        }
    }
    Ok(versions)
}

/// Joins the group as its only member, as an instance of Confluent's registry or Karapace does. Returns the member's id.
fn join(client: &mut Client, port: u16, is_eligible: bool) -> Result<String> {
    let identity = json!({"host": "localhost", "port": port, "master_eligibility": is_eligible, "scheme": "http", "version": 1});
    let with_json = |bytes: Bytes, value: &Value| {
        bytes.i32(value.to_string().len() as i32).raw(value.to_string().as_bytes())
    };
    let (generation, member) = wait_for("the group coordinator", || {
        client.find_coordinator(GROUP)?;
        let request =
            Bytes::new().string(GROUP).i32(300_000).i32(300_000).string("").string("sr").i32(1).string("v0");
        let mut at =
            client.exchange(&frame::request(JOIN_GROUP, 2, 0, false, with_json(request, &identity)))?;
        let (_, error, generation) = (at.i32()?, at.i16()?, at.i32()?);
        ensure!(error == 0, "JoinGroup: error {error}");
        Ok((generation, (at.string()?, at.string()?, at.string()?).2.to_owned()))
    })?;
    let (master, identity) = if is_eligible { (json!(member), identity) } else { (Value::Null, Value::Null) };
    let assignment = json!({"error": 0, "master": master, "master_identity": identity, "version": 1});
    let request = Bytes::new().string(GROUP).i32(generation).string(&member).i32(1).string(&member);
    let error =
        client.exchange(&frame::request(SYNC_GROUP, 0, 0, false, with_json(request, &assignment)))?.i16()?;
    ensure!(error == 0, "SyncGroup: error {error}");
    Ok(member)
}

fn leave(client: &mut Client, member: &str) -> Result<()> {
    let request = frame::request(LEAVE_GROUP, 0, 0, false, Bytes::new().string(GROUP).string(member));
    let error = client.exchange(&request)?.i16()?;
    ensure!(error == 0, "LeaveGroup: error {error}");
    Ok(())
}

fn other_writer() -> Result<()> {
    let (mut rig, api) = rig("compat-registry-writer", 1)?;
    rig.start()?;
    records::create_topic(&rig)?;
    let mut other = rig.node(1).client()?;
    // Nothing listens there: the port of the other registry is only a part of its identity.
    let [port] = free_ports()?;
    let is_refused = |other: &mut Client, line: &str, body: &Value| {
        let before = end_offset(other, TOPIC)?;
        let response = api.once(line, body)?;
        ensure!(response.status >= 400 && response.to_string().contains(GROUP), "{line} returned {response}");
        ensure!(end_offset(other, TOPIC)? == before, "{line} was refused, but wrote to {TOPIC}");
        Ok(())
    };

    let member = join(&mut other, port, true)?;
    for id in 1..=3 {
        let schema = avro("Theirs", id as usize);
        records::append(&mut other, [schema_entry("theirs-value", id, id, &schema)])?;
        api.expect("/subjects/theirs-value/versions/latest", &json!({"id": id, "schema": schema}))?;
    }
    is_refused(&mut other, "POST /subjects/ours-value/versions", &body(&avro("Ours", 0)))?;
    is_refused(&mut other, "PUT /config", &json!({"compatibility": "NONE"}))?;
    is_refused(&mut other, "DELETE /subjects/theirs-value", &Value::Null)?;
    // A serializer that registers a known schema needs no write.
    ensure!(api.register("theirs-value", &avro("Theirs", 3))? == 3, "a known schema got another id");

    // An instance that only reads does not stop Ottla's writes.
    leave(&mut other, &member)?;
    let member = join(&mut other, port, false)?;
    let id = wait_for("Ottla to become the writer", || api.register("ours-value", &avro("Ours", 0)))?;
    ensure!(id == 4, "the id after 3 is {id}");

    // The other registry takes the topic back.
    leave(&mut other, &member)?;
    join(&mut other, port, true)?;
    let mut attempt = 0;
    wait_for("Ottla to stop writing", || {
        attempt += 1;
        is_refused(&mut other, "POST /subjects/back-value/versions", &body(&avro("Back", attempt)))
    })?;
    records::append(&mut other, [schema_entry("theirs-value", 4, 10_000, &avro("Theirs", 4))])?;
    api.expect("/subjects/theirs-value/versions/latest", &json!({"id": 10_000}))?;
    rig.check()
}
