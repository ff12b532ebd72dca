//! Sends the requests of `programs/registry/requests.txt` to Ottla and to Apicurio Registry, which also implements
//! Confluent's API, and compares the responses.

use std::fs;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::cluster::rig::wait_for;
use crate::peers;
use crate::process::{self, KillOnDrop, scratch};
use crate::registry::cluster::rig;
use crate::registry::http::{Api, Response};
use crate::server::free_ports;

const SCRIPT: &str = include_str!("../../../programs/registry/requests.txt");

/// The requests whose responses differ: their names, Ottla's response, and the reason. An unlisted difference fails, and
/// so does an unused entry.
const DIFFERENCES: &[(&[&str], &str, &str)] = &[
    (
        &[
            "avro-incompatible",
            "level-transitive-refuses",
            "level-forward-refuses",
            "level-full-refuses",
            "protobuf-retyped",
            "json-tightened",
        ],
        "409 40901",
        "Apicurio repeats the status as the error code; Confluent's code is 40901",
    ),
    (&["avro-version-zero"], "422 42202", "Apicurio looks for version 0 instead of rejecting the number"),
    (&["level-unset"], "404 40408", "Apicurio reports NONE for a subject without a level of its own"),
    (&["delete-version-early"], "404 40407", OTHER_STATUS),
    (&["delete-version-again"], "404 40406", OTHER_STATUS),
    (&["delete-subject-early"], "404 40405", OTHER_STATUS),
    (&["mode-invalid"], "422 42204", "Apicurio uses the code of an invalid schema"),
    (&["mode-refuses"], "422 42205", "Apicurio registers a schema in a read-only subject"),
    (&["mode-imports"], r##"200 {"id":"#11"}"##, "Apicurio has given out one more id, in mode-refuses"),
    (&["mode-imported"], "200 [7]", "Apicurio ignores the version of an imported schema"),
];
const OTHER_STATUS: &str =
    "Apicurio has the same code with the status 409; Confluent's status is the code's first digits";

pub fn compare() -> Result<()> {
    let dir = scratch("compat-registry-responses")?;
    let (mut rig, ottla) = rig("compat-registry-node", 1)?;
    rig.start()?;
    ottla.get("/subjects")?;
    let [port] = free_ports()?;
    let mut java = peers::apicurio(port)?;
    process::log_to(&mut java, &dir.join("apicurio.log"))?;
    let _peer = KillOnDrop(java.spawn().context("failed to start Apicurio Registry")?);
    let apicurio = Api { port, prefix: "/apis/ccompat/v7" };
    wait_for("Apicurio Registry", || apicurio.once("GET /subjects", &Value::Null)?.ok())?;

    let (ours, theirs) = (transcript(ottla)?, transcript(apicurio)?);
    let (mut report, mut faults) = (String::new(), String::new());
    for ((name, ours), (_, theirs)) in ours.iter().zip(&theirs) {
        let both = format!("{name}\n  Ottla:    {ours}\n  Apicurio: {theirs}\n");
        report += &both;
        match DIFFERENCES.iter().find(|(names, ..)| names.contains(name)) {
            None if ours == theirs => {}
            None => faults += &format!("an unlisted difference: {both}"),
            Some((_, expected, _)) if ours != expected => {
                faults += &format!("Ottla must respond with {expected}: {both}")
            }
            Some(_) if ours == theirs => faults += &format!("a listed difference is gone: {both}"),
            Some((.., reason)) => report += &format!("  {reason}\n"),
        }
    }
    fs::write(dir.join("responses.txt"), report)?;
    let listed: Vec<&str> = DIFFERENCES.iter().flat_map(|(names, ..)| names.iter().copied()).collect();
    let unknown = listed.iter().find(|listed| ours.iter().all(|(name, _)| name != *listed));
    ensure!(unknown.is_none(), "the script has no request for {unknown:?}");
    ensure!(faults.is_empty(), "{faults}");
    println!("      {} requests, {} known differences", ours.len(), listed.len());
    rig.check()
}

/// Runs the script, and returns each request's name with its response.
fn transcript(api: Api) -> Result<Vec<(&'static str, String)>> {
    let (mut transcript, mut ids) = (Vec::new(), Vec::new());
    for line in SCRIPT.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let words: Vec<&str> = line.splitn(4, ' ').collect();
        let (name, method, mut path) = (words[0], words[1], words[2].to_owned());
        for (index, id) in ids.iter().enumerate().rev() {
            path = path.replace(&format!("#{}", index + 1), &format!("{id}"));
        }
        let mut body: Value = serde_json::from_str(words.get(3).unwrap_or(&"null")).context(name)?;
        if let Some(schema) = body.get_mut("schema").filter(|schema| !schema.is_string()) {
            *schema = json!(schema.to_string());
        }
        let response = api.once(&format!("{method} {path}"), &body).context(name)?;
        let is_registration =
            method == "POST" && path.starts_with("/subjects/") && path.ends_with("/versions");
        let mut summary = summary(&response).context(name)?;
        if is_registration && response.status == 200 {
            // Later releases of Confluent's registry add members, which clients treat as optional.
            summary = json!({"id": summary["id"]});
        }
        if let Some(members) = summary.as_object_mut().filter(|_| path.starts_with("/schemas/ids/")) {
            // They also name a subject and a version that use the ID.
            members.retain(|name, _| name != "subject" && name != "version");
        }
        if let Some(id) = summary.get_mut("id") {
            if !ids.contains(id) {
                ids.push(id.clone());
            }
            *id = alias(&ids, id);
        }
        if let Some(referrers) = summary.as_array_mut().filter(|_| path.ends_with("/referencedby")) {
            referrers.iter_mut().for_each(|id| *id = alias(&ids, id));
        }
        summary.sort_all_objects();
        transcript.push((name, format!("{} {summary}", response.status)));
    }
    Ok(transcript)
}

fn alias(ids: &[Value], id: &Value) -> Value {
    ids.iter().position(|known| known == id).map_or(id.clone(), |index| json!(format!("#{}", index + 1)))
}

/// Returns what a client acts on: the code of an error, and otherwise the body without messages, times, GUIDs, members that
/// have their default value, the order of lists and the layout of schemas.
fn summary(response: &Response) -> Result<Value> {
    if response.status != 200 {
        return Ok(json!(response.error_code()));
    }
    let mut body = response.json()?;
    if let Some(list) = body.as_array_mut() {
        list.iter_mut().for_each(Value::sort_all_objects);
        list.sort_by_key(Value::to_string);
    }
    if let Some(members) = body.as_object_mut() {
        members.retain(|name, member| match name.as_str() {
            "messages" | "ts" | "guid" => false,
            "schemaType" => member != "AVRO",
            "deleted" | "normalize" => member != false,
            _ => !member.is_null() && *member != json!([]),
        });
        if let Some(Value::String(text)) = members.get("schema") {
            let schema = serde_json::from_str(text)
                .unwrap_or_else(|_| json!(text.split_whitespace().collect::<String>()));
            members.insert("schema".to_owned(), schema);
        }
    }
    Ok(body)
}
