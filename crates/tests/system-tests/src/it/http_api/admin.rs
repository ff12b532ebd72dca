//! The administration of v3, the OpenAPI description, and web pages.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{Nodes, expect};
use crate::cluster::rig::wait_for;
use crate::tally::Tally;

pub(super) fn run(tally: &mut Tally, nodes: &Nodes) {
    tally.check("v3 creates, changes and describes a topic", || topic(nodes));
    tally.check("every route of the OpenAPI description has a handler", || described(nodes));
    tally.check("only the configured web pages are let in", || pages(nodes));
}

fn topic(nodes: &Nodes) -> Result<()> {
    let (topics, path) = (format!("POST {}/topics", nodes.v3), format!("{}/topics/managed", nodes.v3));
    nodes.call(&topics, json!({"topic_name": "managed", "validate_only": true}), 200)?;
    nodes.call(&format!("GET {path}"), Value::Null, 404)?;
    nodes.topic("managed", 2, &[("retention.ms", "1000000")])?;
    expect(&nodes.call(&topics, json!({"topic_name": "managed"}), 400)?["error_code"], json!(40002))?;
    nodes.call(&format!("PUT {path}/configs/retention.ms"), json!({}), 422)?;
    nodes.call(&format!("PUT {path}/configs/retension.ms"), json!({"value": "1"}), 400)?;
    nodes.call(
        &format!("POST {path}/configs:alter"),
        json!({"data": [{"name": "retention.ms", "value": 2_000_000}]}),
        204,
    )?;
    wait_for("the new retention", || {
        expect(&nodes.get(&format!("{path}/configs/retention.ms"))?["value"], json!("2000000"))
    })?;
    let grown = nodes.call(&format!("PATCH {path}"), json!({"partitions_count": 3}), 200)?;
    expect(
        &json!([grown["kind"], grown["partitions_count"], grown["replication_factor"]]),
        json!(["KafkaTopic", 3, 3]),
    )?;
    let link = grown["partitions"]["related"].as_str().and_then(|url| url.find("/v3/").map(|at| &url[at..]));
    expect(&nodes.get(link.context("no link")?)?["kind"], json!("KafkaPartitionList"))?;
    nodes.call("DELETE /v3/clusters/another/topics/managed", Value::Null, 404)?;
    nodes.call(&format!("DELETE {}/topics/__ottla_audit", nodes.v3), Value::Null, 400).map(drop)
}

/// A request without a handler gets 405 if the description has its path.
fn described(nodes: &Nodes) -> Result<()> {
    nodes.topic("described", 1, &[])?;
    let description = nodes.get("/openapi.json")?;
    let paths = description["paths"].as_object().context("the description has no paths")?;
    let mut routes: Vec<(&str, &str)> = Vec::new();
    for (path, item) in paths {
        routes.extend(
            item.as_object()
                .into_iter()
                .flatten()
                .filter(|(key, _)| *key != "parameters")
                .map(|(key, _)| (&**key, &**path)),
        );
    }
    ensure!(routes.len() > 70, "only {} routes", routes.len());
    // Deletions come last, and the longest path first.
    routes.sort_by_key(|(method, path)| (*method == "delete", std::cmp::Reverse(path.len())));
    nodes.call("POST /consumers/described", json!({"name": "i"}), 200)?;
    nodes.call(
        "POST /consumers/described/instances/i/subscription",
        json!({"topics": ["described"]}),
        204,
    )?;
    let names = [
        ("{topic}", "described"),
        ("{group}", "described"),
        ("{instance}", "i"),
        ("{consumer}", "c"),
        ("{name}", "retention.ms"),
        ("{partition}", "0"),
        ("{broker}", "1"),
    ];
    for (method, path) in routes {
        let path =
            names.iter().fold(path.replace("/v3/clusters/{cluster}", &nodes.v3), |path, (name, value)| {
                path.replace(name, value)
            });
        // An invalid body keeps most handlers from doing anything.
        let response = nodes.next().send(&format!("{} {path}?timeout=x", method.to_uppercase()), &[], "[")?;
        let is_unknown = response.status == 405 || response.to_string().contains("there is no route");
        ensure!(!is_unknown && response.status < 500, "{method} {path}: {response}");
    }
    nodes.call("PUT /topics/orders/records", Value::Null, 405).map(drop)
}

fn pages(nodes: &Nodes) -> Result<()> {
    let allowed = nodes.send(
        "OPTIONS /topics/hooks/records",
        &["Origin: https://shop.example", "Access-Control-Request-Headers: idempotency-key"],
        "",
        204,
    )?;
    ensure!(allowed.header("access-control-allow-headers") == Some("idempotency-key"), "{}", allowed.headers);
    let read = nodes.send("GET /topics", &["Origin: https://shop.example"], "", 200)?;
    ensure!(read.header("access-control-allow-origin") == Some("https://shop.example"), "{}", read.headers);
    for headers in [
        &["Origin: https://shop.example.evil"][..],
        &["Origin: null"],
        &["Sec-Fetch-Site: cross-site", "Sec-Fetch-Mode: navigate"],
    ] {
        nodes.send("POST /topics/hooks/records", headers, "x", 403)?;
        ensure!(nodes.send("GET /topics", headers, "", 403)?.header("access-control-allow-origin").is_none());
    }
    Ok(())
}
