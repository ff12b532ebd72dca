//! Consumer groups with broker-side assignment (KIP-848). The same requests must get the same responses and
//! write the same `__consumer_offsets` records on Apache Kafka and on the node under test. Java and
//! librdkafka members share a topic while one of them and their coordinator are killed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use super::transcript::Script;
use crate::clients::python;
use crate::cluster::nodes::{Nodes, Shape, Voters};
use crate::cluster::wire;
use crate::machine::Need;
use crate::peers::{self, HEAP_OF_SERVER};
use crate::process;
use crate::programs::{self, Java, Librdkafka, Program};
use crate::server::{Server, Site, System, no_panic};
use crate::tally::Tally;

pub const NEEDS: &[Need] = &[Need::Jdk, Need::Maven, Need::Python, Need::Kcat];

const TOPIC: &str = "orders";
const PARTITIONS: i32 = 6;
const GROUP: &str = "billing";
const LIMIT: Duration = Duration::from_secs(180);
/// A short session timeout and heartbeat interval.
const SESSION: [(&str, &str); 4] = [
    ("group.consumer.min.session.timeout.ms", "4000"),
    ("group.consumer.session.timeout.ms", "4000"),
    ("group.consumer.min.heartbeat.interval.ms", "500"),
    ("group.consumer.heartbeat.interval.ms", "500"),
];

const SCRIPT: Script = Script {
    class: "Groups",
    jars: peers::install,
    settings: &[("offsets.topic.num.partitions", "1")],
    topics: &[("__consumer_offsets", "--offsets-decoder")],
};

/// `consumer-groups`.
pub fn run(tally: &mut Tally, system: System) {
    tally.check("a scripted session gives the same responses and records as Apache Kafka", || {
        SCRIPT.compare(system)
    });
    tally.check("Kafka's console consumer joins, and both group tools describe it identically", || {
        console(system)
    });
    tally.check("our console consumer, which commits and leaves", || own_console(system));
    tally.check("a group large enough for its assignment to be offloaded", || large(system));
    tally.check("kill -9 of a member and of the coordinator: no partition has two owners", || kills(system));
}

// ---- the release's tools

/// Starts the console consumer and waits until it has read all records of a new topic.
fn has_read(site: &Site, partitions: i32) -> Result<Program> {
    let bootstrap = site.bootstrap();
    let code = wire::create_topic(site.port, TOPIC, partitions, 1)?;
    ensure!(code == 0, "CreateTopics: error {code}");
    let lines: String = (0..300).map(|n| format!("{n}\n")).collect();
    let file = site.dir.join("lines");
    fs::write(&file, lines)?;
    let mut produce = Command::new(Need::Kcat.require()?);
    produce
        .args(["-P", "-b", &bootstrap, "-t", TOPIC, "-X", "sticky.partitioning.linger.ms=0", "-l"])
        .arg(&file);
    process::checked(&mut produce, LIMIT)?;
    let words = [
        "--bootstrap-server",
        &bootstrap,
        "--topic",
        TOPIC,
        "--group",
        GROUP,
        "--from-beginning",
        "--consumer-property",
        "group.protocol=consumer",
    ];
    let mut consumer = peers::quick_tool(&peers::install()?, "kafka-console-consumer")?;
    let mut consumer = Program::start(&site.dir, "console-consumer", {
        consumer.args(words);
        consumer
    })?;
    programs::until("given all records", LIMIT, || {
        consumer.works()?;
        // Skip its deprecation warning.
        let read: BTreeSet<u32> = consumer.output().lines().filter_map(|line| line.parse().ok()).collect();
        Ok(read.len() == 300)
    })?;
    Ok(consumer)
}

fn own_console(system: System) -> Result<()> {
    let site = Site::fresh("consumer-groups-own")?;
    let server = Server::start(system, &site)?;
    drop(has_read(&site, PARTITIONS)?);
    let bootstrap = site.bootstrap();
    let mut read = BTreeSet::new();
    for _ in 0..2 {
        let mut consumer = System::Ottla.program("kafka-console-consumer")?;
        consumer.args([
            "--bootstrap-server",
            &bootstrap,
            "--topic",
            TOPIC,
            "--group",
            "ours",
            "--from-beginning",
        ]);
        consumer.args(["--command-property", "group.protocol=consumer", "--max-messages", "150"]);
        let output = process::checked(&mut consumer, LIMIT)?;
        read.extend(output.lines().filter_map(|line| line.parse::<u32>().ok()));
    }
    ensure!(read.len() == 300, "two in turn have read {} different records", read.len());
    let mut groups = System::Ottla.program("kafka-consumer-groups")?;
    let groups = process::checked(
        groups.args(["--bootstrap-server", &bootstrap, "--list", "--type", "--state"]),
        LIMIT,
    )?;
    let is_ours = |line: &str| line.split_whitespace().eq(["ours", "Consumer", "Empty"]);
    ensure!(groups.lines().any(is_ours), "{groups}");
    no_panic(&server.log())?;
    server.stop().map(drop)
}

fn large(system: System) -> Result<()> {
    let site = Site::fresh("consumer-groups-large")?;
    let server = Server::start(system, &site)?;
    drop(has_read(&site, 1_000)?);
    no_panic(&server.log())?;
    server.stop().map(drop)
}

fn console(system: System) -> Result<()> {
    let site = Site::fresh("consumer-groups-console")?;
    let server = Server::start(system, &site)?;
    let (bootstrap, consumer) = (site.bootstrap(), has_read(&site, PARTITIONS)?);
    // A member can read its partitions before it has acknowledged the assignment.
    programs::until("stable", LIMIT, || {
        let mut state = System::Ottla.program("kafka-consumer-groups")?;
        state.args(["--bootstrap-server", &bootstrap, "--describe", "--state", "--group", GROUP]);
        Ok(process::checked(&mut state, LIMIT)?.contains("Stable"))
    })?;
    let mut shown = Vec::new();
    for what in
        [&["--describe", "--state"][..], &["--describe", "--members", "--verbose"], &["--list", "--state"]]
    {
        let mut arguments = vec!["--bootstrap-server", &bootstrap];
        arguments.extend(what);
        if what[0] == "--describe" {
            arguments.extend(["--group", GROUP]);
        }
        let theirs = programs::tool("kafka-consumer-groups", &arguments)?;
        let mut ours = System::Ottla.program("kafka-consumer-groups")?;
        let ours = process::checked(ours.args(&arguments), LIMIT)?;
        ensure!(theirs == ours, "kafka-consumer-groups {what:?}:\n{theirs}\nours:\n{ours}");
        shown.push(theirs);
    }
    ensure!(shown[0].contains("Stable") && shown[0].contains("uniform"), "{}", shown[0]);
    ensure!(shown[1].contains(&format!("{TOPIC}:0,1,2,3,4,5")), "{}", shown[1]);
    drop(consumer);
    no_panic(&server.log())?;
    server.stop().map(drop)
}

// ---- member failures

fn kills(system: System) -> Result<()> {
    let java = Java::of("groups", "Members")?;
    let python = python::newest_environment(&Need::Python.require()?)?;
    let shape = Shape::Combined(3);
    let mut nodes =
        Nodes::of_kinds(&[system], HEAP_OF_SERVER, "consumer-groups-kills", shape, Voters::Static, &SESSION)?;
    nodes.start_and_wait()?;
    nodes.create_in_sync(TOPIC, PARTITIONS, 3)?;
    let (dir, bootstrap) = (nodes.dir().to_owned(), nodes.bootstrap());
    let mut producer = Librdkafka::produce(&dir, &bootstrap, TOPIC, "p")?;
    let mut members = Vec::new();
    let newer = java.running_with(peers::streams_jars_of("4.4.0")?);
    for (name, java) in [("java-1", &java), ("java-2", &java), ("java-4.4", &newer)] {
        let book = dir.join(format!("{name}.book"));
        let shown = book.display().to_string();
        let program =
            Program::start(&dir, name, java.command(&bootstrap, &["consumer", TOPIC, GROUP, &shown]))?;
        members.push(Member { name, program: Some(program), book });
    }
    let book = dir.join("librdkafka.book");
    let mut command = Command::new(&python);
    command.arg("-B").arg(process::root().join("crates/tests/system-tests/programs/failover/new.py"));
    command.args([&bootstrap, "consume", TOPIC, GROUP]).arg(&book).arg("consumer");
    let program = Program::start(&dir, "librdkafka", command)?;
    members.push(Member { name: "librdkafka", program: Some(program), book });

    all_read(&mut members, 4).context("before any fault")?;
    members[0].program.take().context("a member")?.kill()?;
    all_read(&mut members, 3).context("after kill -9 of a member")?;
    let mut coordinator = None;
    programs::until("a coordinator", LIMIT, || {
        coordinator = nodes.ports().iter().find_map(|port| wire::coordinator(*port, GROUP).ok());
        Ok(coordinator.is_some())
    })?;
    let coordinator = coordinator.context("a coordinator")?;
    nodes.kill(coordinator)?;
    all_read(&mut members, 3).context("after kill -9 of the coordinator")?;
    nodes.start(coordinator)?;
    nodes.ready()?;
    all_read(&mut members, 3).context("with the coordinator's node again")?;

    producer.works()?;
    producer.end()?;
    let written = programs::read_all(&bootstrap, TOPIC)?;
    let places: BTreeSet<(i32, i64)> = written.values().flatten().copied().collect();
    programs::until("given everything", LIMIT, || {
        let given: BTreeSet<(i32, i64)> = members.iter().flat_map(Member::places).collect();
        match places.difference(&given).count() {
            0 => Ok(true),
            lacking => bail!("{lacking} records were never delivered"),
        }
    })?;
    one_owner(&members)?;
    for member in &mut members {
        if let Some(program) = member.program.take() {
            program.end(false)?;
        }
    }
    println!("      {} records; node {coordinator} was the coordinator", places.len());
    nodes.no_panic()
}

struct Member {
    name: &'static str,
    program: Option<Program>,
    book: PathBuf,
}

impl Member {
    /// Parses its journal. An incomplete last line is skipped.
    fn lines(&self) -> Vec<(i64, i64, i64)> {
        let text = process::read_log(&self.book);
        let whole = &text[..text.rfind('\n').map_or(0, |at| at + 1)];
        let line = |line: &str| {
            let mut words = line.split(' ');
            let mut next = || words.next()?.parse::<i64>().ok();
            Some((next()?, next()?, next().unwrap_or(-1)))
        };
        whole.lines().filter_map(line).collect()
    }

    fn is_java(&self) -> bool {
        self.name.starts_with("java")
    }

    /// Returns the (partition, offset) of each record it received.
    fn places(&self) -> Vec<(i32, i64)> {
        let place = |(first, second, third): (i64, i64, i64)| match self.is_java() {
            true => (second as i32, third),
            false => (first as i32, second),
        };
        self.lines().into_iter().map(place).collect()
    }
}

/// Waits until every running member receives new records, covering all partitions.
fn all_read(members: &mut [Member], living: usize) -> Result<()> {
    let before: Vec<usize> = members.iter().map(|member| member.places().len()).collect();
    programs::until("read by all members", LIMIT, || {
        let (mut partitions, mut readers) = (BTreeSet::new(), 0);
        for (member, before) in members.iter_mut().zip(&before) {
            let Some(program) = &mut member.program else { continue };
            program.works()?;
            let new = member.places().split_off(*before);
            readers += usize::from(!new.is_empty());
            partitions.extend(new.into_iter().map(|(partition, _)| partition));
        }
        ensure!(
            readers == living && partitions.len() == PARTITIONS as usize,
            "{readers} of {living} members read {partitions:?}"
        );
        Ok(true)
    })
}

/// Checks that each partition had one owner per epoch. Only the Java client reports its epoch.
fn one_owner(members: &[Member]) -> Result<()> {
    let mut owners: BTreeMap<(i64, i64), &str> = BTreeMap::new();
    for member in members.iter().filter(|member| member.is_java()) {
        for (epoch, partition, _) in member.lines() {
            let owner = *owners.entry((epoch, partition)).or_insert(member.name);
            ensure!(
                owner == member.name,
                "in epoch {epoch} partition {partition} was read by {owner} and {}",
                member.name
            );
        }
    }
    Ok(())
}
