//! `cluster-disks`: nodes with several log directories. A cordoned directory gets no new replicas. A replica
//! moves to the requested directory, also on another broker. A directory that vanishes, even during a move,
//! takes only its own replicas offline, and its replacement is refilled. `ottla rebalance` evens out disk
//! usage and resumes after an interruption.

use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::super::{batch, directories::is_growing};
use super::mounted::Mounted;
use super::nodes::{Nodes, Shape, Voters};
use super::produce;
use crate::machine::Need;
use crate::peers::HEAP_OF_SERVER;
use crate::process;
use crate::programs::until;
use crate::server::{CLUSTER, System};
use crate::tally::Tally;

pub const NEEDS: &[Need] = &[Need::Mount];

const TOPIC: &str = "spread";
const SOON: Duration = Duration::from_secs(60);
const TWO_DIRS: &[(&str, &str)] = &[
    ("log.dirs", "{dir}/data,{dir}/data-2"),
    ("offsets.topic.replication.factor", "1"),
    ("min.insync.replicas", "1"),
];

pub fn run(tally: &mut Tally, system: System) {
    tally.check("a directory is cordoned and uncordoned while its broker runs", || cordoned(system));
    tally.check("a replica moves to the requested directory of another broker", || named(system));
    tally.check("the target directory of a move vanishes: the partition stays where it was", || {
        vanished(system, true)
    });
    tally.check(
        "the source directory of a move vanishes: the others keep serving, and its replacement is refilled",
        || vanished(system, false),
    );
    if system == System::Ottla {
        tally.check("ottla rebalance: within and between nodes, interrupted, throttled", rebalanced);
    }
}

/// Nodes with two directories each.
fn cluster(system: System, name: &str, count: usize) -> Result<Nodes> {
    let shape = Shape::Combined(count);
    let kinds = [system];
    let mut nodes = Nodes::of_kinds(&kinds, HEAP_OF_SERVER, name, shape, Voters::Static, TWO_DIRS)?;
    nodes.start_and_wait()?;
    Ok(nodes)
}

/// Runs a tool of the implementation under test.
fn tool(nodes: &Nodes, name: &str, words: &[&str]) -> Result<String> {
    let mut command = nodes.all[0].system.program(name)?;
    command.args(["--bootstrap-server", &nodes.bootstrap()]).args(words);
    process::checked(&mut command, SOON)
}

fn create(nodes: &Nodes, topic: &str, assignment: &str) -> Result<()> {
    tool(nodes, "kafka-topics", &["--create", "--topic", topic, "--replica-assignment", assignment])?;
    until("created", SOON, || nodes.leader(topic, 0).map(|_| true))
}

fn first(nodes: &Nodes, id: i32) -> PathBuf {
    nodes.node(id).data()
}

fn second(nodes: &Nodes, id: i32) -> PathBuf {
    nodes.node(id).data().with_file_name("data-2")
}

/// Counts the partitions of a topic in a directory.
fn count(dir: &std::path::Path, topic: &str) -> usize {
    let names = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.file_name());
    names.filter(|name| name.to_string_lossy().strip_prefix(topic).is_some_and(is_partition)).count()
}

/// `-7`, and not `-7.0123...-future`.
fn is_partition(rest: &str) -> bool {
    rest.strip_prefix('-').is_some_and(|number| number.bytes().all(|byte| byte.is_ascii_digit()))
}

fn cordoned(system: System) -> Result<()> {
    let nodes = cluster(system, "cluster-disks-cordoned", 2)?;
    create(&nodes, "before", "1,1,1,1")?;
    ensure!(count(&first(&nodes, 1), "before") == 2, "two in each directory");
    let configure = |change: &[&str]| {
        tool(
            &nodes,
            "kafka-configs",
            &[&["--alter", "--entity-type", "brokers", "--entity-name", "1"], change].concat(),
        )
    };
    let closed = second(&nodes, 1).display().to_string();
    configure(&["--add-config", &format!("cordoned.log.dirs={closed}")])?;
    create(&nodes, "meanwhile", "1,1,1,1")?;
    ensure!(count(&first(&nodes, 1), "meanwhile") == 4, "none in {closed}");
    let port = nodes.node(1).port.context("a port")?;
    for partition in 0..4 {
        let (code, _) = batch::produce_to(port, "before", partition, &batch::Batch::plain(1).bytes())?;
        ensure!(code == 0, "what lies in a cordoned directory is served: error {code}");
    }
    let plan = plan(&nodes, "meanwhile", &[1], &closed)?;
    let refused =
        tool(&nodes, "kafka-reassign-partitions", &["--reassignment-json-file", &plan, "--execute"]);
    ensure!(refused.is_err(), "nothing moves into a cordoned directory");
    configure(&["--add-config", "cordoned.log.dirs=*"])?;
    // The controller learns of it from the next heartbeat.
    let mut made = 0;
    until("no new replicas on a broker whose directories are all cordoned", SOON, || {
        made += 1;
        let name = format!("elsewhere-{made}");
        tool(
            &nodes,
            "kafka-topics",
            &["--create", "--topic", &name, "--partitions", "4", "--replication-factor", "1"],
        )?;
        Ok((0..4).all(|partition| nodes.leader(&name, partition).is_ok_and(|leader| leader == 2)))
    })?;
    configure(&["--delete-config", "cordoned.log.dirs"])?;
    create(&nodes, "afterwards", "1,1,1,1")?;
    ensure!(count(&second(&nodes, 1), "afterwards") > 0, "{closed} is open again");
    nodes.no_panic()
}

/// Writes a reassignment file that puts partition 0 on these brokers, with the first replica in `dir`.
fn plan(nodes: &Nodes, topic: &str, replicas: &[i32], dir: &str) -> Result<String> {
    let dirs: Vec<String> = replicas
        .iter()
        .map(|id| if *id == replicas[0] { format!("{dir:?}") } else { "\"any\"".into() })
        .collect();
    let text = format!(
        r#"{{"version":1,"partitions":[{{"topic":"{topic}","partition":0,"replicas":{replicas:?},"log_dirs":[{}]}}]}}"#,
        dirs.join(",")
    );
    let file = nodes.dir().join("plan.json");
    fs::write(&file, text)?;
    Ok(file.display().to_string())
}

fn named(system: System) -> Result<()> {
    let nodes = cluster(system, "cluster-disks-named", 2)?;
    create(&nodes, TOPIC, "1")?;
    let port = nodes.node(1).port.context("a port")?;
    for _ in 0..20 {
        batch::produce(port, TOPIC, &batch::Batch::plain(1).bytes())?;
    }
    // Try both directories: one of them is not the broker's default choice.
    for (to, dir) in [(2, second(&nodes, 2)), (1, second(&nodes, 1)), (2, first(&nodes, 2))] {
        let plan = plan(&nodes, TOPIC, &[to], &dir.display().to_string())?;
        let reassign =
            |what| tool(&nodes, "kafka-reassign-partitions", &["--reassignment-json-file", &plan, what]);
        reassign("--execute")?;
        until("in its directory", SOON, || {
            let output = reassign("--verify")?;
            Ok(output.contains("is completed") && output.contains("completed successfully"))
        })?;
        until("where it was told to be", SOON, || Ok(count(&dir, TOPIC) == 1))?;
        let port = nodes.node(to).port.context("a port")?;
        until("whole", SOON, || Ok(batch::end_offset(port, TOPIC)? == 20))?;
    }
    nodes.no_panic()
}

/// Removes one of node 1's two directories while partition 0 moves between them, and then restores it. If it
/// was the source directory, it is then replaced by an empty one.
fn vanished(system: System, is_target: bool) -> Result<()> {
    let name = if is_target { "cluster-disks-target" } else { "cluster-disks-source" };
    let mut nodes = cluster(system, name, 2)?;
    create(&nodes, TOPIC, "1:2,1:2,1:2,1:2")?;
    nodes.whole(TOPIC)?;
    let port = nodes.node(1).port.context("a port")?;
    let big = batch::Batch::of(batch::record(0, &[b'x'; 500_000]), 1).bytes();
    for _ in 0..20 {
        ensure!(batch::produce(port, TOPIC, &big)?.0 == 0, "a record was rejected");
    }
    // Remove the second directory. The first holds the metadata log, whose loss would stop the node.
    let (away, other) = (second(&nodes, 1), first(&nodes, 1));
    let lies_away = |partition: i32| away.join(format!("{TOPIC}-{partition}")).is_dir();
    let to = |nodes: &Nodes, dir: &std::path::Path, how: &[&str]| {
        let plan = plan(nodes, TOPIC, &[1, 2], &dir.display().to_string())?;
        let words = [&["--reassignment-json-file", &plan, "--execute"], how].concat();
        tool(nodes, "kafka-reassign-partitions", &words)
    };
    if lies_away(0) == is_target {
        to(&nodes, if is_target { &other } else { &away }, &[])?;
        until("where the move begins", SOON, || Ok(lies_away(0) != is_target))?;
    }
    to(&nodes, if is_target { &away } else { &other }, &["--replica-alter-log-dirs-throttle", "1000000"])?;
    until("on its way", SOON, || Ok(is_growing(if is_target { &away } else { &other }, TOPIC)))?;
    let gone: Vec<i32> = (0..4).filter(|partition| lies_away(*partition)).collect();
    ensure!(gone.contains(&0) != is_target, "it has not moved yet");
    fs::rename(&away, away.with_extension("away"))?;
    until("led by the other node, and nothing else", SOON, || {
        let leaders = (0..4).map(|partition| nodes.leader(TOPIC, partition)).collect::<Result<Vec<i32>>>()?;
        let right =
            |(partition, leader): (i32, &i32)| *leader == if gone.contains(&partition) { 2 } else { 1 };
        Ok((0..).zip(&leaders).all(right))
    })?;
    for partition in 0..4 {
        let answer = produce(&nodes, TOPIC, partition, &big)?;
        let next = if partition == 0 { 20 } else { 0 };
        ensure!(answer == (0, next), "partition {partition} goes on, with all its records: {answer:?}");
    }
    ensure!(nodes.is_there(1), "the node has another directory{}", nodes.node(1).tail());
    // With the disk restored, the node recovers all replicas.
    nodes.kill(1)?;
    fs::rename(away.with_extension("away"), &away)?;
    nodes.rejoin(1, TOPIC)?;
    if !is_target {
        replaced(&mut nodes, &big)?;
    }
    nodes.no_panic()
}

/// Replaces node 1's second directory as the operations guide describes. The node must refetch its replicas.
fn replaced(nodes: &mut Nodes, records: &[u8]) -> Result<()> {
    nodes.stop(1)?;
    let (kept, new) = (first(nodes, 1), second(nodes, 1));
    ensure!(count(&kept, TOPIC) < 4, "some partitions lie in {} alone", new.display());
    fs::remove_dir_all(&new)?;
    nodes.format_as(1, CLUSTER, &["-g"])?;
    nodes.rejoin(1, TOPIC)?;
    let bytes = |id: i32, partition: i32| -> u64 {
        let dirs = nodes.node(id).dirs().into_iter().map(|dir| dir.join(format!("{TOPIC}-{partition}")));
        let files = dirs.flat_map(|dir| fs::read_dir(dir).into_iter().flatten().flatten());
        let logs = files.filter(|file| file.path().extension().is_some_and(|it| it == "log"));
        logs.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum()
    };
    until("as much of each partition as the other node has", SOON, || {
        Ok((0..4).all(|partition| bytes(1, partition) > 0 && bytes(1, partition) == bytes(2, partition)))
    })?;
    ensure!(count(&new, TOPIC) > 0, "{} is in use", new.display());
    for partition in 0..4 {
        let answer = produce(nodes, TOPIC, partition, records)?;
        let next = if partition == 0 { 21 } else { 1 };
        ensure!(answer == (0, next), "partition {partition} goes on, with all its records: {answer:?}");
    }
    Ok(())
}

/// Rebalances two nodes with two small disks each. All data starts on node 1, with the large partitions on
/// one disk.
fn rebalanced() -> Result<()> {
    let name = "cluster-disks-rebalance";
    let kinds = [System::Ottla];
    let mut nodes =
        Nodes::of_kinds(&kinds, HEAP_OF_SERVER, name, Shape::Combined(2), Voters::Static, TWO_DIRS)?;
    let mut disks = Vec::new();
    for id in [1, 2] {
        for dir in [first(&nodes, id), second(&nodes, id)] {
            fs::remove_dir_all(&dir)?;
            disks.push(Mounted::at(&dir, 200)?);
        }
        nodes.format_as(id, CLUSTER, &[])?;
    }
    nodes.start_and_wait()?;
    create(&nodes, TOPIC, "1,1,1,1,1,1,1,1")?;
    let port = nodes.node(1).port.context("a port")?;
    let big = batch::Batch::of(batch::record(0, &[b'x'; 900_000]), 1).bytes();
    for partition in 0..8 {
        let dir = if second(&nodes, 1).join(format!("{TOPIC}-{partition}")).is_dir() { 30 } else { 3 };
        for _ in 0..dir {
            ensure!(batch::produce_to(port, TOPIC, partition, &big)?.0 == 0, "a record was rejected");
        }
    }
    let rebalance = |words: &[&str]| -> Result<Command> {
        let mut command = System::Ottla.program("rebalance")?;
        command.args(["-b", &nodes.bootstrap()]).args(words);
        Ok(command)
    };
    let plan = process::checked(&mut rebalance(&["--plan"])?, SOON)?;
    ensure!(plan.contains("replicas move") && plan.contains("next: ottla rebalance --execute"), "{plan}");
    println!("{}", plan.lines().map(|line| format!("      {line}\n")).collect::<String>().trim_end());
    // Kill it midway. The moves it started continue, still throttled.
    let mut interrupted = rebalance(&["--execute", "--throttle", "5M"])?;
    let mut child = interrupted.stdout(Stdio::piped()).spawn()?;
    until("on their way to the other node", SOON, || {
        ensure!(child.try_wait()?.is_none(), "5 MB/s take longer than this");
        Ok(count(&first(&nodes, 2), TOPIC) + count(&second(&nodes, 2), TOPIC) > 0)
    })?;
    child.kill()?;
    child.wait()?;
    let output = process::checked(&mut rebalance(&["--execute", "--throttle", "200M"])?, SOON)?;
    ensure!(output.contains("that are already moving") && output.ends_with("done\n"), "{output}");
    let output = process::checked(&mut rebalance(&["--plan"])?, SOON)?;
    ensure!(output.contains("balanced: nothing to move"), "{output}");
    let used = |dir: PathBuf| -> Result<u64> {
        let of =
            |entry: fs::DirEntry| process::checked(Command::new("du").arg("-sk").arg(entry.path()), SOON);
        let entries = fs::read_dir(dir)?.flatten().filter(|entry| {
            entry.file_name().to_string_lossy().strip_prefix(TOPIC).is_some_and(is_partition)
        });
        let kilobytes = entries
            .map(|entry| Ok(of(entry)?.split_whitespace().next().context("a size")?.parse::<u64>()?));
        kilobytes.sum()
    };
    let all = [first(&nodes, 1), second(&nodes, 1), first(&nodes, 2), second(&nodes, 2)];
    let all = all.into_iter().map(used).collect::<Result<Vec<u64>>>()?;
    println!("      kB on the four disks: {all:?}");
    // Of 132 MB in total. An imbalance of one large partition, or a tenth of a 200 MB disk, is not worth a
    // move.
    ensure!(all.iter().max() < Some(&62_000), "no disk has much more than the others: {all:?}");
    let limits = ["--describe", "--entity-type", "brokers", "--entity-name", "1"];
    let limits = tool(&nodes, "kafka-configs", &limits)?;
    ensure!(!limits.contains("max.bytes.per.second=") && !limits.contains("throttled.rate="), "{limits}");
    nodes.no_panic()?;
    drop(nodes);
    drop(disks);
    Ok(())
}
