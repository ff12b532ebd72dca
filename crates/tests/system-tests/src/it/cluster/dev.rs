//! `ottla dev` with three nodes: the README's failover exercise and the messages it prints.

use std::fs;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::super::{Background, contents, expect_failure, ops, scratch};
use super::wire;
use crate::machine::Need;
use crate::server::{binary, free_ports};
use crate::tally::Tally;
use crate::{process, programs};

const LIMIT: Duration = Duration::from_secs(60);
const TOPIC: &str = "greetings";

/// `cluster-dev`.
pub fn run(tally: &mut Tally) {
    tally.check(
        "three nodes: write, kill -9 the leader, read everything, Enter, Ctrl-C, the same data",
        exercise,
    );
    tally.check("kill -9 of dev itself leaves no node behind", orphans);
    tally.check("the number of nodes in an existing directory cannot be changed", held);
}

/// Starts `ottla dev` with a pipe to its standard input, and waits until it serves.
fn start(dir: &Path, port: u16) -> Result<Background> {
    let mut command = Command::new(binary());
    command.args(["dev", "--nodes", "3", "--port", &port.to_string()]).current_dir(dir);
    let mut dev = Background::with_input(&mut command, Stdio::piped(), dir.join("out"))?;
    dev.until("Ctrl-C")?;
    Ok(dev)
}

/// Returns the node ids and pids in its output.
fn pids(dev: &Background) -> Vec<(i32, u32)> {
    let line = |line: &str| {
        let (node, rest) = line.trim().strip_prefix("node ")?.split_once("pid ")?;
        Some((node.trim().parse().ok()?, rest.split_whitespace().next()?.parse().ok()?))
    };
    dev.text().lines().filter_map(line).collect()
}

/// Returns the first of six consecutive free ports.
fn port() -> Result<u16> {
    let mut ports = free_ports::<32>()?;
    ports.sort_unstable();
    let row = ports.windows(6).find(|w| w[5] == w[0] + 5).context("no six free ports in a row")?;
    Ok(row[0])
}

fn kcat(port: u16, arguments: &[&str], input: Option<&Path>) -> Result<String> {
    let servers: Vec<String> = (port..port + 3).map(|port| format!("localhost:{port}")).collect();
    let mut command = Command::new(Need::Kcat.require()?);
    command.args(["-b", &servers.join(","), "-t", TOPIC]).args(arguments);
    if let Some(input) = input {
        command.arg("-l").arg(input);
    }
    process::checked(&mut command, LIMIT)
}

/// Waits until every node knows the topic, and then until dev, the only client, has polled the metadata again.
fn until_polled(dir: &Path, port: u16) -> Result<()> {
    for port in port..port + 3 {
        programs::until("every node knows the topic", LIMIT, || {
            Ok(wire::view(port)?.partitions.contains_key(&(TOPIC.to_owned(), 0)))
        })?;
    }
    let requests_of = |id: i32| {
        let read =
            |name| fs::read_to_string(dir.join(format!("ottla-data/node-{id}/{name}"))).unwrap_or_default();
        let port =
            ops::logged_port(&(read("server.log") + &read("output.log"))).context("no operations port")?;
        let metrics = ops::get(port, "/metrics?only=node")?.body;
        ops::metric(&metrics, "kafka_network_requestmetrics_requests_total{request=\"Metadata\"}")
    };
    let requests = || (1..=3).map(requests_of).sum::<Result<f64>>();
    // A poll asks up to three nodes, and the first poll may have begun too early.
    let enough = requests()? + 7.0;
    programs::until("dev polls the metadata", LIMIT, || Ok(requests()? >= enough))
}

fn exercise() -> Result<()> {
    let dir = scratch("cluster-dev")?;
    let port = port()?;
    let mut dev = start(&dir, port)?;
    let pids = pids(&dev);
    ensure!(pids.len() == 3, "three nodes with their pids:\n{}", dev.text());
    ensure!(dev.text().lines().count() <= 24, "one screen:\n{}", dev.text());
    let code = wire::create_topic(port, TOPIC, 1, 3)?;
    ensure!(code == 0, "CreateTopics: error {code}");
    let lines = dir.join("lines");
    fs::write(&lines, (0..100).map(|n| format!("hello {n}\n")).collect::<String>())?;
    kcat(port, &["-P", "-X", "acks=all"], Some(&lines))?;

    let leader =
        wire::view_blocking(port)?.partitions.get(&(TOPIC.to_owned(), 0)).context("the topic")?.leader;
    let (_, pid) = *pids.iter().find(|(id, _)| *id == leader).context("the leader's pid")?;
    // dev can only report a leader change if it saw the old leader.
    until_polled(&dir, port)?;
    process::signal(pid, "KILL");
    dev.until(&format!("node {leader} (pid {pid}) was killed (SIGKILL). Enter starts it again"))?;
    dev.until(&format!("{TOPIC}-0: the leader is node "))?;
    let read = kcat(port, &["-C", "-e", "-q"], None)?;
    ensure!(read == fs::read_to_string(&lines)?, "everything that was written, not:\n{read}");

    dev.child.stdin.as_mut().context("its input")?.write_all(b"\n")?;
    dev.until(&format!("node {leader} starts again"))?;
    dev.until(&format!("node {leader} is back and serves clients"))?;
    dev.end("INT")?;
    let running = pids.iter().filter(|(_, pid)| process::signal(*pid, "0"));
    ensure!(running.count() == 0, "a node is still there");

    let dev = start(&dir, port)?;
    let read = kcat(port, &["-C", "-e", "-q"], None)?;
    ensure!(read == fs::read_to_string(&lines)?, "the same data again, not:\n{read}");
    dev.end("INT").map(drop)
}

fn orphans() -> Result<()> {
    let dir = scratch("cluster-dev-orphans")?;
    let dev = start(&dir, port()?)?;
    let pids = pids(&dev);
    ensure!(pids.len() == 3, "three nodes:\n{}", dev.text());
    drop(dev);
    programs::until("the nodes end with dev", LIMIT, || {
        Ok(pids.iter().all(|(_, pid)| !process::signal(*pid, "0")))
    })
}

fn held() -> Result<()> {
    let dir = scratch("cluster-dev-held")?;
    let port = port()?.to_string();
    for node in ["ottla-data/node-1", "ottla-data/node-2"] {
        fs::create_dir_all(dir.join(node))?;
        fs::write(dir.join(node).join("server.properties"), "process.roles=broker,controller\n")?;
    }
    fs::create_dir_all(dir.join("one"))?;
    fs::write(dir.join("one/meta.properties"), "version=1\n")?;
    let before = contents(&dir);
    let dev = |arguments: &[&str]| {
        let mut command = Command::new(binary());
        command.args(["dev", "--port", &port]).args(arguments).current_dir(&dir);
        command
    };
    expect_failure(&mut dev(&["--nodes", "3"]), &["holds a cluster of 2 nodes", "--data-dir"])?;
    expect_failure(&mut dev(&["--nodes", "1"]), &["holds a cluster of 2 nodes", "--data-dir"])?;
    expect_failure(
        &mut dev(&["--nodes", "3", "--data-dir", "one"]),
        &["holds a cluster of 1 node", "--data-dir"],
    )?;
    ensure!(contents(&dir) == before, "the directory was modified");
    Ok(())
}
