//! The HTTP routes of the operations port and the schema registry.

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::{Names, Release, ensure_all};
use crate::cluster::rig::wait_for;
use crate::disaster::lab::{Lab, Software};
use crate::it::ops;
use crate::registry::http::Api;
use crate::registry::{avro, body};
use crate::server::free_ports;

/// The routes in the guides that the OpenAPI description does not have.
const OPERATIONS: [&str; 9] = [
    "/",
    "/healthz?verbose",
    "/insync",
    "/livez",
    "/metrics",
    "/metrics?only=cluster",
    "/metrics?only=node",
    "/ok-to-stop",
    "/readyz",
];

/// A request for each route of the table "REST API" in the registry's guide. Each succeeds if they are sent in this order.
const REGISTRY: [&str; 32] = [
    "POST /subjects/orders/versions",
    "POST /subjects/orders",
    "GET /subjects",
    "GET /subjects/orders/versions",
    "GET /subjects/orders/versions/1",
    "GET /subjects/orders/versions/1/schema",
    "GET /subjects/orders/versions/1/referencedby",
    "GET /subjects/orders/metadata?key=owner&value=billing",
    "GET /schemas?deleted=true&subjectPrefix=:*:",
    "GET /schemas/types",
    "GET /schemas/ids/1",
    "GET /schemas/ids/1/schema",
    "GET /schemas/ids/1/subjects",
    "GET /schemas/ids/1/versions",
    "GET /schemas/guids/GUID",
    "GET /schemas/guids/GUID/ids",
    "POST /compatibility/subjects/orders/versions",
    "POST /compatibility/subjects/orders/versions/1?verbose=true",
    "PUT /config",
    "GET /config",
    "PUT /config/orders",
    "GET /config/orders",
    "PUT /mode",
    "GET /mode",
    "PUT /mode/orders",
    "GET /mode/orders",
    "GET /contexts",
    "GET /contexts/other/subjects",
    "GET /v1/metadata/id",
    "GET /v1/metadata/version",
    "DELETE /subjects/orders/versions/1",
    "DELETE /subjects/orders?permanent=true",
];

pub fn check(lab: &Lab, release: &Release) -> Result<()> {
    let [.., ops_port, registry_port] = free_ports::<4>()?;
    let ops_listener = format!("127.0.0.1:{ops_port}");
    let registry_listener = format!("127.0.0.1:{registry_port}");
    let settings = [
        ("ottla.ops.listener", ops_listener.as_str()),
        ("ottla.schema.registry.listener", &registry_listener),
    ];
    let mut node = lab.format("node", Software::Ottla, 1, &settings)?;
    node.start_and_wait()?;

    let documented = operations(&serde_json::from_str(&release.read("crates/ops/openapi.json")?)?)?;
    let served = operations(&ops::get(ops_port, "/api/openapi.json")?.json()?)?;
    ensure_all(&documented, 57, |operation| served.contains(operation))?;
    for route in OPERATIONS {
        let response = wait_for(route, || ops::get(ops_port, route))?;
        // A probe fails with 503. For example, it is not safe to stop the only node.
        if response.status != 503 {
            response.ok().with_context(|| format!("GET {route}"))?;
        }
    }
    registry(Api::on(registry_port))
}

/// Returns the method and path of each operation in an OpenAPI description.
fn operations(description: &Value) -> Result<Names> {
    let mut names = Names::new();
    for (path, methods) in description["paths"].as_object().context("the description has no paths")? {
        let methods = methods.as_object().with_context(|| format!("{path} has no methods"))?;
        names.extend(methods.keys().map(|method| format!("{} {path}", method.to_uppercase())));
    }
    Ok(names)
}

fn registry(api: Api) -> Result<()> {
    let mut schema = body(&avro("Order", 0));
    schema["metadata"] = json!({"properties": {"owner": "billing"}});
    let mut guid = String::new();
    for line in REGISTRY {
        let body = match line {
            _ if line.starts_with("POST") => schema.clone(),
            _ if line.starts_with("PUT /config") => json!({"compatibility": "FULL"}),
            _ if line.starts_with("PUT /mode") => json!({"mode": "READWRITE"}),
            _ => Value::Null,
        };
        let response = api.ok(&line.replace("GUID", &guid), &body)?;
        if let Some(returned) = response["guid"].as_str() {
            guid = returned.to_owned();
        }
    }
    Ok(())
}
