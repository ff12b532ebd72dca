//! Misconfigured clusters. Each mistake must give a clear error, lose no data and stop no other node.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::cluster::nodes::{Nodes, Shape, Voters};
use super::{Background, config, contents, expect_failure, own_config, run_ok, scratch, script};
use crate::programs::until;
use crate::server::{CLUSTER, System, free_ports};
use crate::tally::Tally;

const O: System = System::Ottla;
const OTHER: &str = "L5PYZLFDQZGPtCwp-Yj2lg";
const SOON: Duration = Duration::from_secs(60);

pub fn run(tally: &mut Tally) -> Result<()> {
    tally.check("a node of another cluster exits with an error, and the others keep running", other_cluster);
    tally.check(
        "a broker that registers with another cluster's controller exits with an error",
        broker_of_another,
    );
    tally.check("a node with an id in use names the registered owner and exits with status 1", same_id);
    tally.check("voters changed only in the file: Kafka's message, and nothing is modified", other_voters);
    tally.check("voter lists that differ between nodes: the cluster serves", unlike_voters);
    tally.check("the node's own voter entry has a client port: the error names the right port", own_entry);
    tally.check("an unresolvable voter is logged once", unresolved);
    tally.check("a listener that cannot be bound: its address, exit 1", unbound);
    tally.check("unreachable voters are logged with the cause, once per change", missing);
    tally.check("one and two voters cause a warning", even);
    Ok(())
}

fn expect_contains(log: &str, words: &[&str]) -> Result<()> {
    for word in words {
        ensure!(log.contains(word), "the output lacks `{word}`:\n{log}");
    }
    Ok(())
}

fn created(nodes: &Nodes, topic: &str, copies: i16) -> Result<()> {
    nodes.create_topic(topic, 1, copies)
}

fn other_cluster() -> Result<()> {
    let mut nodes = Nodes::make(O, "misuse-cluster", Shape::Combined(3), Voters::Static)?;
    fs::remove_dir_all(nodes.node(3).data())?;
    nodes.format_as(3, OTHER, &[])?;
    nodes.start(1)?;
    nodes.start(2)?;
    nodes.ready()?;
    let before = contents(&nodes.node(3).data());
    let output = nodes.refuses(3, SOON)?;
    expect_contains(
        &output,
        &[&format!("formatted for cluster {OTHER}"), "controller 1@", "controller.quorum.voters"],
    )?;
    let meta = |files: &std::collections::BTreeMap<_, Vec<u8>>| {
        files.get(&nodes.node(3).data().join("meta.properties")).cloned()
    };
    ensure!(meta(&before) == meta(&contents(&nodes.node(3).data())), "meta.properties changed");
    created(&nodes, "goes-on", 2)?;
    // Once it is formatted with the right cluster id, it joins.
    nodes.wipe(3)?;
    nodes.start(3)?;
    nodes.ready()?;
    created(&nodes, "whole", 3)?;
    nodes.no_panic()
}

fn broker_of_another() -> Result<()> {
    let mut nodes = Nodes::make(O, "misuse-broker", Shape::Split(2, 1), Voters::Static)?;
    fs::remove_dir_all(nodes.node(2).data())?;
    nodes.format_as(2, OTHER, &[])?;
    nodes.start(1)?;
    nodes.start(3)?;
    nodes.ready()?;
    let output = nodes.refuses(2, SOON)?;
    expect_contains(&output, &[&format!("formatted for cluster {OTHER}"), "INCONSISTENT_CLUSTER_ID"])?;
    created(&nodes, "goes-on", 1)
}

fn same_id() -> Result<()> {
    let mut nodes = Nodes::make(O, "misuse-id", Shape::Split(2, 1), Voters::Static)?;
    // The node first waits for this long, in case the registered broker is its own previous incarnation.
    nodes.configure(2, &[("node.id", "1"), ("broker.session.timeout.ms", "3000")])?;
    fs::remove_dir_all(nodes.node(2).data())?;
    nodes.format_as(2, CLUSTER, &[])?;
    nodes.start(3)?;
    nodes.start(1)?;
    let port = nodes.node(1).port.context("a broker")?;
    nodes.ready()?;
    let output = nodes.refuses(2, SOON)?;
    expect_contains(
        &output,
        &["node id 1 is already registered by", &port.to_string(), "this node will not start"],
    )?;
    created(&nodes, "goes-on", 1)
}

fn other_voters() -> Result<()> {
    let mut nodes = Nodes::make(O, "misuse-voters", Shape::Combined(1), Voters::Static)?;
    nodes.start(1)?;
    nodes.ready()?;
    created(&nodes, "kept", 1)?;
    nodes.stop(1)?;
    let own = nodes.node(1).controller_port.context("a controller")?;
    let [new] = free_ports()?;
    // Ignore the server log, which is in the same directory.
    let data = |nodes: &Nodes| {
        let mut files = contents(&nodes.node(1).data());
        files.retain(|path, _| !path.ends_with("server.log"));
        files
    };
    let before = data(&nodes);
    nodes.configure(1, &[("controller.quorum.voters", &format!("1@localhost:{own},2@localhost:{new}"))])?;
    let output = nodes.refuses(1, SOON)?;
    let sentence = "Configured voter set: [1, 2] is different from the voter set read from the state file: [1]. Check if \
                    the quorum configuration is up to date, or wipe out the local state file if necessary";
    expect_contains(&output, &[sentence, "quorum-state", "add-controller"])?;
    ensure!(data(&nodes) == before, "something changed");
    nodes.configure(1, &[("controller.quorum.voters", &format!("1@localhost:{own}"))])?;
    nodes.start(1)?;
    nodes.ready()?;
    let kept = nodes.view()?.partitions.contains_key(&("kept".to_owned(), 0));
    ensure!(kept, "the topic is there again");
    Ok(())
}

fn unlike_voters() -> Result<()> {
    let mut nodes = Nodes::make(O, "misuse-lists", Shape::Combined(3), Voters::Static)?;
    let at = |id: i32| nodes.node(id).controller_port.map(|port| format!("{id}@localhost:{port}"));
    let (Some(one), Some(three)) = (at(1), at(3)) else { anyhow::bail!("controllers") };
    nodes.configure(3, &[("controller.quorum.voters", &format!("{one},{three}"))])?;
    nodes.start_and_wait()?;
    created(&nodes, "one", 3)?;
    nodes.whole("one")?;
    let controller = nodes.controller()?;
    nodes.stop(controller)?;
    nodes.rejoin(controller, "one")?;
    created(&nodes, "two", 3)?;
    nodes.no_panic()
}

fn own_entry() -> Result<()> {
    let dir = scratch("misuse-entry")?;
    let [client, controller] = free_ports()?;
    let file = own_config(&dir, 1, [client, controller])?;
    run_ok(script("kafka-storage.sh").args(["format", "-t", CLUSTER, "-c"]).arg(&file))?;
    let text = fs::read_to_string(&file)?
        .replace(&format!("1@localhost:{controller}"), &format!("1@localhost:{client}"));
    fs::write(&file, text)?;
    let expected = format!(
        "controller.quorum.voters says node 1 is at localhost:{client}, but {client} is the PLAINTEXT (client) listener; \
         the controller listener is {controller}. Use 1@localhost:{controller}"
    );
    expect_failure(script("kafka-server-start.sh").arg(&file), &[&expected])
}

/// Starts a node whose only other voter is `peer`, waits for `word` and then for `then`, and returns the log.
fn with_peer(name: &str, peer: &str, word: &str, then: Duration) -> Result<String> {
    let dir = scratch(name)?;
    let ports = free_ports()?;
    let file = own_config(&dir, 1, ports)?;
    let text = fs::read_to_string(&file)?;
    let own = format!("1@localhost:{}", ports[1]);
    fs::write(&file, text.replace(&own, &format!("{own},2@{peer}")))?;
    run_ok(script("kafka-storage.sh").args(["format", "-t", CLUSTER, "-c"]).arg(&file))?;
    let mut node = Background::spawn(script("kafka-server-start.sh").arg(&file), dir.join("out"))?;
    node.until(word)?;
    std::thread::sleep(then);
    let text = node.text();
    node.end("TERM")?;
    Ok(text)
}

fn unresolved() -> Result<()> {
    let word = "cannot resolve kafka2.mydomain.invalid";
    let output = with_peer("misuse-name", "kafka2.mydomain.invalid:9093", word, Duration::from_secs(6))?;
    expect_contains(&output, &["check DNS or /etc/hosts; from controller.quorum.voters", "controller 2"])?;
    let lines = output.lines().filter(|line| line.contains(word)).count();
    ensure!(lines == 1, "{lines} times:\n{output}");
    Ok(())
}

fn unbound() -> Result<()> {
    let dir = scratch("misuse-bind")?;
    let ports: [u16; 2] = free_ports()?;
    // 192.0.2.1 is reserved for documentation, so no interface has it.
    for (host, words) in [
        ("192.0.2.1", ["192.0.2.1", "PLAINTEXT", "address"]),
        ("kafka1.mydomain.invalid", ["cannot resolve kafka1.mydomain.invalid", "PLAINTEXT", "listen on all"]),
    ] {
        let data = dir.join("data").display().to_string();
        let listeners = format!("PLAINTEXT://{host}:{},CONTROLLER://:{}", ports[0], ports[1]);
        let changes = [
            ("node.id", "1"),
            ("controller.quorum.voters", &*format!("1@localhost:{}", ports[1])),
            ("listeners", &*listeners),
            ("advertised.listeners", &*format!("PLAINTEXT://{host}:{}", ports[0])),
            ("log.dirs", &*data),
        ];
        let file = config(&dir, &changes)?;
        let mut format = script("kafka-storage.sh");
        run_ok(format.args(["format", "--ignore-formatted", "-t", CLUSTER, "-c"]).arg(&file))?;
        expect_failure(script("kafka-server-start.sh").arg(&file), &words)?;
    }
    Ok(())
}

fn missing() -> Result<()> {
    let mut nodes = Nodes::make(O, "misuse-missing", Shape::Combined(3), Voters::Static)?;
    nodes.start(1)?;
    let expected =
        ["Waiting for controller quorum: 1 of 3 reachable, need 2. Missing: 2@localhost:", "refused"];
    until("logged", SOON, || Ok(!nodes.node(1).log().is_empty()))?;
    // Long enough for many connection attempts, which must not each log a line.
    std::thread::sleep(Duration::from_secs(8));
    until("logged", SOON, || expect_contains(&nodes.node(1).log(), &expected).map(|()| true))?;
    let log = nodes.node(1).log();
    let of_peers = |log: &str| {
        let words = ["cannot be reached", "Waiting for controller quorum", "was broken", "cannot resolve"];
        log.lines().filter(|line| words.iter().any(|word| line.contains(word))).count()
    };
    ensure!(of_peers(&log) <= 6, "{} lines in 8 s:\n{log}", of_peers(&log));
    nodes.start(2)?;
    nodes.ready()?;
    until("logged", SOON, || {
        expect_contains(&nodes.node(1).log(), &["Quorum formed: leader "]).map(|()| true)
    })?;
    nodes.start(3)?;
    nodes.ready()?;
    created(&nodes, "all", 3)
}

fn even() -> Result<()> {
    let [absent] = free_ports()?;
    let peer = format!("localhost:{absent}");
    let output = with_peer("misuse-even", &peer, "tolerate no failure", Duration::ZERO)?;
    expect_contains(&output, &["2 controllers tolerate no failure; use 1 or 3"])?;
    let mut nodes = Nodes::make(O, "misuse-one", Shape::Combined(1), Voters::Static)?;
    nodes.start(1)?;
    nodes.ready()?;
    expect_contains(&nodes.node(1).log(), &["1 controller: no fault tolerance for metadata"])
}
