//! The Compose file. Docker Compose parses it, and the services that it describes are started from the image.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::Check;
use super::container::{Container, Image, Network, Spec, eventually, strings};
use crate::it::{Background, run_ok};
use crate::{dist, install, process};

pub(super) const CHECKS: &[Check] = &[(
    "compose: three nodes serve the published ports, survive a lost node, and keep their records",
    cluster,
)];

/// Installs Docker Compose. It needs no engine to parse a file.
fn docker_compose() -> Result<PathBuf> {
    let dir = process::target().join("peers/docker-compose");
    install::once(&dir, "docker-compose", || {
        let mut micromamba = Command::new("micromamba");
        micromamba.args([
            "create",
            "--yes",
            "--quiet",
            "--override-channels",
            "--channel",
            "conda-forge",
            "docker-compose",
            "--prefix",
        ]);
        process::checked(micromamba.arg(dir.join("conda")), Duration::from_secs(900)).map(drop)
    })?;
    Ok(dir.join("conda/bin/docker-compose"))
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn spec(image: &Image, network: &Network, name: &str, service: &Value) -> Result<Spec> {
    let mut spec = Spec::new(image, name);
    spec.read_only = service["read_only"] == true;
    for (variable, value) in service["environment"].as_object().context("a service has no environment")? {
        spec.environment.insert(variable.clone(), text(value));
    }
    for volume in items(&service["volumes"]) {
        let target = text(&volume["target"]);
        spec = spec.mount(&network.volume(&text(&volume["source"]), image, &target)?, &target);
    }
    for target in strings(&service["tmpfs"]) {
        spec = spec.mount(&network.empty_dir(&format!("{name}-tmpfs"))?, &target);
    }
    Ok(spec)
}

/// Like `docker compose up --wait`.
fn up(image: &Image, network: &Network, specs: &[Spec]) -> Result<Vec<Container>> {
    let mut nodes = specs.iter().map(|spec| spec.start(network)).collect::<Result<Vec<_>>>()?;
    let check = image.health_check()?;
    nodes.iter_mut().try_for_each(|node| node.until_passes(&check))?;
    Ok(nodes)
}

fn cluster(image: &Image) -> Result<()> {
    let mut parse = Command::new(docker_compose()?);
    parse.arg("--file").arg(dist::tree().join("container/compose.yaml")).args(["config", "--format", "json"]);
    let project: Value = serde_json::from_str(&run_ok(&mut parse)?)?;
    let services = project["services"].as_object().context("the file has no services")?;
    let network = Network::new("image-compose", &services.keys().map(String::as_str).collect::<Vec<_>>())?;
    let mut publish = network.outside.command(super::python()?);
    publish.arg(super::program("publish.py"));
    let mut specs = Vec::new();
    for (name, service) in services {
        specs.push(spec(image, &network, name, service)?);
        for port in items(&service["ports"]) {
            ensure!(port["host_ip"] == "127.0.0.1", "{name} publishes a port to other machines: {port}");
            publish.arg(format!("{}:{}:{}", text(&port["published"]), network.address(name), port["target"]));
        }
    }
    let mut proxy = Background::spawn(&mut publish, network.dir.join("publish.out"))?;
    proxy.until("listening")?;
    let on_host = |script: &str| {
        let mut shell = network.outside.command("sh");
        run_ok(shell.args(["-ec", script]).current_dir(dist::tree().join("bin")))
    };

    let mut nodes = up(image, &network, &specs)?;
    eventually(|| {
        on_host("./kafka-topics --bootstrap-server localhost:9092 --create --topic numbers --partitions 6")
    })?;
    on_host("seq 100 | ./ottla produce -b localhost:9094 -t numbers")?;
    let (status, body) = network.outside.get("http://localhost:8781/api/topics/numbers/messages", &[])?;
    ensure!(status == 200, "the console responds with {status}: {body}");
    let (status, body) = network.outside.get("http://localhost:8082/schemas/types", &[])?;
    ensure!(status == 200 && body.contains("AVRO"), "the schema registry responds with {status}: {body}");
    // Dropping a container kills it.
    drop(nodes.remove(0));
    let script = "seq 101 200 | ottla produce -b kafka-2:9092 -t numbers";
    eventually(|| nodes[1].shell(script))?;
    // The last node cannot transfer its leadership, so it is killed.
    nodes.remove(0).stop()?;
    drop(nodes);

    let _nodes = up(image, &network, &specs)?;
    eventually(|| {
        let count = on_host("./ottla consume -b localhost:9092 -t numbers -e -q | sort -u")?.lines().count();
        ensure!(count == 200, "expected 200 records, got {count}");
        Ok(())
    })
}
