//! Compares this checkout with the released binary: commands, flags, metrics with their labels, routes and JSON fields. The
//! group `released-programs` checks the documented names without that binary.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::{format, tool};
use crate::client::Client;
use crate::cluster::nodes::Nodes;
use crate::cluster::rig::wait_for;
use crate::disaster::lab::Lab;
use crate::disaster::log::{Isolation, Log};
use crate::disaster::workload;
use crate::it::completions::commands_and_flags;
use crate::it::ops;
use crate::releases::{self, RELEASED};
use crate::server::{binary, free_ports};
use crate::tally::Tally;

type Names = BTreeSet<String>;

const ROUTES: &str = "overview node topics topics/letters topics/letters/configs topics/letters/messages \
                      groups groups/readers nodes/1/configs";
const COMMANDS: [&str; 7] = [
    "status",
    "health",
    "topic list",
    "topic describe letters",
    "group list",
    "group describe readers",
    "rebalance --plan",
];

/// The names that have changed on purpose, with a step in the changelog.
const CHANGED: [&str; 4] = [
    "kafka_server_raftmetrics_current_state{state}",
    "kafka_server_raft_metrics_current_state{state}",
    "kafka_server_raft_metrics_current_state_info{state}",
    "components.schemas.ClusterFigures.properties.voters_up.type=\"integer\"",
];

pub fn run(tally: &mut Tally) {
    tally.check("every command and flag of 0.3.0 exists", || {
        all_kept(&commands_and_flags(&releases::binary(RELEASED)?)?, &commands_and_flags(&binary())?)
    });
    tally
        .check("every metric, route and JSON field of 0.3.0 exists", || Lab::new("upgrade/names")?.run(node));
}

pub fn all_kept(before: &Names, now: &Names) -> Result<()> {
    ensure!(before.len() > 100, "only these names of the release were found: {before:?}");
    let missing = before.difference(now).map(String::as_str);
    let missing: Vec<&str> = missing.filter(|name| !CHANGED.contains(name)).collect();
    ensure!(missing.is_empty(), "{} of {} are missing:\n{}", missing.len(), before.len(), missing.join("\n"));
    Ok(())
}

/// Returns the name of each metric of these nodes, alone and with each of its labels.
pub fn metrics(ports: &[u16]) -> Result<Names> {
    let mut names = Names::new();
    for port in ports {
        for line in ops::get(*port, "/metrics")?.ok()?.body.lines().filter(|line| !line.starts_with('#')) {
            let (name, rest) = line.split_once(['{', ' ']).context("a sample without a value")?;
            let labels = rest.split("\",").filter_map(|label| label.split_once("=\""));
            names.extend(labels.map(|(label, _)| format!("{name}{{{label}}}")).chain([name.to_owned()]));
        }
    }
    Ok(names)
}

/// Fails if a node has found data that it cannot account for.
pub fn no_alarm(ports: &[u16]) -> Result<()> {
    for port in ports {
        let text = ops::get(*port, "/metrics")?.ok()?.body;
        for name in ["ottla_data_alarms", "ottla_tier_alarms"] {
            let samples: Vec<&str> = text.lines().filter(|line| line.starts_with(name)).collect();
            ensure!(
                !samples.is_empty() && samples.iter().all(|it| it.ends_with(" 0")),
                "{name}: {samples:?}"
            );
        }
    }
    Ok(())
}

/// Runs the release and this checkout in turn on one node, with each spelling of the metrics.
fn node(lab: &Lab) -> Result<()> {
    let (old, new) = (releases::binary(RELEASED)?, binary());
    let [.., port] = free_ports::<3>()?;
    for spelling in ["strimzi", "confluent", "strimzi-reporter"] {
        let listener = format!("127.0.0.1:{port}");
        let settings = [("ottla.ops.listener", listener.as_str()), ("ottla.metrics.names", spelling)];
        let mut nodes = format(lab, &old, 1, &settings)?;
        nodes.start_and_wait()?;
        workload::create_topic(&nodes, "letters", 1, &[])?;
        let before = wait_for("the release's node", || names_of(&nodes, port, &old))?;
        nodes.stop(1)?;
        nodes.binary = None;
        nodes.start_and_wait()?;
        wait_for(spelling, || all_kept(&before, &names_of(&nodes, port, &new)?))?;
    }
    Ok(())
}

/// Uses a node, and returns the names in its metrics, in its API and in the JSON output of `program`.
fn names_of(nodes: &Nodes, port: u16, program: &Path) -> Result<Names> {
    workload::append(nodes, "letters", 0, &workload::batch_of("letter"))?;
    Log::read(nodes, "letters", 0, Isolation::Committed)?;
    let mut client = Client::connect(nodes.ports()[0])?;
    client.find_coordinator("readers")?;
    client.commit("readers", "letters", 1)?;
    let mut names = Names::new();
    for route in ROUTES.split(' ') {
        add_fields(route, &ops::get(port, &format!("/api/{route}"))?.json()?, false, &mut names);
    }
    for line in COMMANDS {
        let output = tool(program, &nodes.bootstrap(), &format!("{line} -o json"))?;
        add_fields(&format!("ottla {line}"), &serde_json::from_str(&output)?, false, &mut names);
    }
    let description = ops::get(port, "/api/openapi.json")?.json()?;
    for part in ["paths", "components"] {
        add_fields(part, &description[part], true, &mut names);
    }
    names.extend(metrics(&[port])?);
    Ok(names)
}

/// Adds the path of every field. In a schema, the types, variants and required fields count too, but its prose does not.
fn add_fields(path: &str, value: &Value, is_schema: bool, names: &mut Names) {
    names.insert(path.to_owned());
    match value {
        Value::Object(fields) => {
            for (key, field) in fields {
                // A variant is a `const` of its own if it has a description, and else part of an `enum`.
                if is_schema && ["const", "enum"].contains(&key.as_str()) {
                    let variants = field.as_array().map_or(std::slice::from_ref(field), Vec::as_slice);
                    let owner = path.trim_end_matches(".oneOf[]");
                    names.extend(variants.iter().map(|variant| format!("{owner} variant {variant}")));
                    continue;
                }
                if !(is_schema && field.is_string() && ["description", "summary"].contains(&key.as_str())) {
                    add_fields(&format!("{path}.{key}"), field, is_schema, names);
                }
            }
        }
        Value::Array(items) => {
            for item in items {
                let parameter = item["name"].as_str().filter(|_| is_schema).unwrap_or_default();
                add_fields(&format!("{path}[{parameter}]"), item, is_schema, names);
            }
        }
        _ if is_schema => _ = names.insert(format!("{path}={value}")),
        _ => {}
    }
}
