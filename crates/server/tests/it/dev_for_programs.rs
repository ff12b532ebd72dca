//! Tests of `ottla dev --ready json`, used as a test fixture would use it.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::support::{LIMIT, OTTLA};

struct Dev {
    process: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

impl Dev {
    fn start(words: &[&str]) -> Result<Dev> {
        let mut command = Command::new(OTTLA);
        command.args(["dev", "--port", "0", "--ready", "json", "--until-eof"]).args(words);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut process = command.spawn()?;
        let input = process.stdin.take().context("piped")?;
        let output = BufReader::new(process.stdout.take().context("piped")?);
        Ok(Dev { process, input, output })
    }

    fn line(&mut self) -> Result<Value> {
        let mut line = String::new();
        self.output.read_line(&mut line)?;
        serde_json::from_str(&line).with_context(|| format!("unexpected output '{line}'"))
    }

    fn send(&mut self, command: &str) -> Result<Value> {
        writeln!(self.input, "{command}")?;
        self.line()
    }

    /// Closes its input and checks that it shuts down cleanly without further output.
    fn end(mut self) -> Result<()> {
        drop(self.input);
        let start = Instant::now();
        while self.process.try_wait()?.is_none() {
            ensure!(start.elapsed() < LIMIT, "ottla dev is still running");
            std::thread::sleep(Duration::from_millis(5));
        }
        let mut rest = String::new();
        self.output.read_to_string(&mut rest)?;
        ensure!(rest.is_empty() && self.process.wait()?.success(), "{rest}");
        Ok(())
    }
}

fn accepts_connections(port: &Value) -> bool {
    let port = port.as_u64().and_then(|port| u16::try_from(port).ok());
    port.is_some_and(|port| TcpStream::connect(("127.0.0.1", port)).is_ok())
}

#[test]
fn commands_control_nodes_and_eof_stops_the_cluster() -> Result<()> {
    let mut dev = Dev::start(&["--ephemeral", "--nodes", "3", "--override", "num.partitions=2"])?;
    let ready = dev.line()?;
    let nodes = ready["nodes"].as_array().context("nodes")?;
    ensure!(nodes.len() == 3 && ready["version"] == env!("CARGO_PKG_VERSION"), "{ready}");
    ensure!(ready["pid"] == dev.process.id() && ready["bootstrap_servers"].is_string(), "{ready}");
    for node in nodes {
        ensure!(node["state"] == "running" && node["pid"] != ready["pid"], "{node}");
        ensure!(
            ["port", "controller_port", "operations_port"]
                .iter()
                .all(|port| accepts_connections(&node[port])),
            "{node}"
        );
    }
    #[cfg(feature = "schema-registry")]
    {
        let urls = ready["schema_registry_url"].as_str().context("the registry's URLs")?.split(',');
        let open = urls.filter_map(|url| TcpStream::connect(url.strip_prefix("http://")?).ok());
        ensure!(open.count() == 3, "{ready}");
    }
    let dir = Path::new(ready["dir"].as_str().context("a directory")?).to_owned();
    let text = std::fs::read_to_string(dir.join("node-2/server.properties"))?;
    ensure!(text.contains("num.partitions=2\n"), "{text}");

    let killed = dev.send("kill 2")?;
    ensure!(killed["nodes"][1]["state"] == "ended" && killed["nodes"][1]["pid"].is_null(), "{killed}");
    ensure!(!accepts_connections(&killed["nodes"][1]["port"]), "the port is still open");
    let back = dev.send("restart")?;
    ensure!(back["nodes"][1]["state"] == "running" && back["nodes"][1]["port"] == nodes[1]["port"], "{back}");
    ensure!(back["nodes"][0]["pid"] == nodes[0]["pid"], "the others went on: {back}");
    ensure!(dev.send("restart 3")?["nodes"][2]["pid"] != nodes[2]["pid"], "one that runs is stopped before");
    ensure!(dev.send("pause 1")?["nodes"][0]["state"] == "paused", "the node must be paused");
    ensure!(dev.send("resume 1")?["nodes"][0]["state"] == "running", "the node must be resumed");
    for (wrong, why) in [("kill 7", "no node '7'"), ("dance 1", "'dance'")] {
        let refused = dev.send(wrong)?;
        ensure!(refused["error"].as_str().is_some_and(|error| error.contains(why)), "{refused}");
    }
    ensure!(dir.exists(), "its directory");
    dev.end()?;
    ensure!(!dir.exists(), "the directory is left over");
    Ok(())
}

#[test]
fn node_killed_as_soon_as_the_cluster_is_ready_is_fenced_early() -> Result<()> {
    // The kill races with the controllers' first connections, so one round proves little.
    for id in (1..=3).cycle().take(12) {
        let mut dev = Dev::start(&["--ephemeral", "--override", "broker.session.timeout.ms=600000"])?;
        dev.line()?;
        let state = dev.send(&format!("kill {id}"))?;
        let dir = Path::new(state["dir"].as_str().context("a directory")?);
        let has_fenced = |node: i32| {
            std::fs::read_to_string(dir.join(format!("node-{node}/server.log")))
                .is_ok_and(|log| log.contains(&format!("early fencing of broker {id}")))
        };
        let start = Instant::now();
        while !(1..=3).any(has_fenced) {
            ensure!(start.elapsed() < LIMIT, "broker {id} was not fenced early");
            std::thread::sleep(Duration::from_millis(10));
        }
        dev.end()?;
    }
    Ok(())
}

#[test]
fn one_node_with_a_directory_of_its_own_keeps_it() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let data = dir.path().join("data");
    let mut ids = Vec::new();
    for _ in 0..2 {
        let mut dev = Dev::start(&["--nodes", "1", "--data-dir", &data.display().to_string()])?;
        let ready = dev.line()?;
        ensure!(
            ready["nodes"][0]["pid"] == ready["pid"] && accepts_connections(&ready["nodes"][0]["port"]),
            "{ready}"
        );
        ids.push(ready["cluster_id"].clone());
        ensure!(dev.send("kill 1")?["error"].is_string(), "it is the program itself");
        dev.end()?;
    }
    ensure!(ids[0] == ids[1], "{ids:?}");
    Ok(())
}

#[test]
fn startup_error_goes_to_stderr_without_json() -> Result<()> {
    let mut dev = Dev::start(&["--ephemeral", "--nodes", "1", "--override", "num.partitions=many"])?;
    ensure!(dev.line().is_err(), "it is ready");
    let mut stderr_text = String::new();
    dev.process.stderr.take().context("piped")?.read_to_string(&mut stderr_text)?;
    ensure!(stderr_text.contains("num.partitions") && !dev.process.wait()?.success(), "{stderr_text}");
    Ok(())
}
