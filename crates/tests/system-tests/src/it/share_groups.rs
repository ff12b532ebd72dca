//! Share groups (KIP-932). The same requests must get the same responses and write the same records on Apache
//! Kafka and on the node under test. Kafka's share consumers and tools must keep working while members,
//! leaders and coordinators are killed.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::transcript::Script;
use crate::cluster::nodes::{Nodes, Shape, Voters};
use crate::cluster::wire;
use crate::machine::Need;
use crate::peers::{self, HEAP_OF_SERVER};
use crate::process;
use crate::programs::{self, Java, Program};
use crate::server::{Server, Site, System, no_panic};
use crate::share_members::{PARTITIONS, PATIENT, SHORT, ShareMembers, TOPIC, earliest};
use crate::tally::Tally;

pub const NEEDS: &[Need] = &[Need::Jdk, Need::Maven, Need::Kcat];

const LIMIT: Duration = Duration::from_secs(180);

const SCRIPT: Script = Script {
    class: "Shares",
    jars: peers::install,
    settings: &[
        ("offsets.topic.num.partitions", "1"),
        ("share.coordinator.state.topic.num.partitions", "1"),
        ("share.coordinator.state.topic.replication.factor", "1"),
        ("share.coordinator.state.topic.min.isr", "1"),
        SHORT[0],
        SHORT[1],
    ],
    topics: &[
        ("__consumer_offsets", "--offsets-decoder"),
        ("__share_group_state", "--share-group-state-decoder"),
    ],
};

/// `share-groups`.
pub fn run(tally: &mut Tally, system: System) {
    tally.check("a scripted session gives the same responses and records as Apache Kafka", || {
        SCRIPT.compare(system)
    });
    tally.check("Apache Kafka's and Ottla's share consumers and tools work", || tools(system));
    tally.check("kill -9 of a member, a leader and the coordinators loses and redelivers nothing", || {
        kills(system)
    });
}

// ---- the tools

fn tools(system: System) -> Result<()> {
    let mut site = Site::fresh("share-groups-tools")?
        .with("share.coordinator.state.topic.replication.factor", "1")
        .with("share.coordinator.state.topic.min.isr", "1");
    for (key, value) in SHORT {
        site = site.with(key, value);
    }
    let server = Server::start(system, &site)?;
    let bootstrap = site.bootstrap();
    let code = wire::create_topic(site.port, TOPIC, PARTITIONS, 1)?;
    ensure!(code == 0, "CreateTopics: error {code}");
    let records: BTreeSet<String> = (0..1_000).map(|n| n.to_string()).collect();
    let file = site.dir.join("lines");
    fs::write(&file, records.iter().map(|line| format!("{line}\n")).collect::<String>())?;
    let mut produce = std::process::Command::new(Need::Kcat.require()?);
    produce
        .args(["-P", "-b", &bootstrap, "-t", TOPIC, "-X", "sticky.partitioning.linger.ms=0", "-l"])
        .arg(&file);
    process::checked(&mut produce, LIMIT)?;
    for (group, maker) in [("theirs", System::Apache), ("ours", system)] {
        earliest(&bootstrap, group)?;
        let mut consumer = maker.program("kafka-console-share-consumer")?;
        consumer.args(["--bootstrap-server", &bootstrap, "--topic", TOPIC, "--group", group]);
        let mut consumer = Program::start(&site.dir, &format!("console-{group}"), consumer)?;
        programs::until("given all records", LIMIT, || {
            consumer.works()?;
            Ok(consumer.output().lines().map(str::to_owned).collect::<BTreeSet<_>>() == records)
        })?;
        ensure!(consumer.output().lines().count() == records.len(), "some came twice");
        let members = described(system, &bootstrap, &["--describe", "--members", "--group", group])?;
        ensure!(members.contains(&format!("{TOPIC}:0,1,2")), "{members}");
        // A program stopped by a signal has a non-zero status even after a clean shutdown.
        let ended = consumer.end(true);
        ended.or_else(|error| {
            let is_well = format!("{error:#}").contains("Processed a total of 1000 messages");
            if is_well { Ok(String::new()) } else { Err(error) }
        })?;
        programs::until("done with everything", LIMIT, || {
            let offsets = described(system, &bootstrap, &["--describe", "--offsets", "--group", group])?;
            let lag = offsets.lines().filter(|line| line.starts_with(group)).map(|line| {
                line.split_whitespace().last().and_then(|lag| lag.parse::<i64>().ok()).unwrap_or(-1)
            });
            let lag: Vec<i64> = lag.collect();
            Ok(lag.len() == PARTITIONS as usize && lag.iter().all(|lag| *lag == 0))
        })?;
    }
    for (group, maker) in [("fast-theirs", System::Apache), ("fast-ours", system)] {
        earliest(&bootstrap, group)?;
        let mut measure = maker.program("kafka-share-consumer-perf-test")?;
        measure.args(["--bootstrap-server", &bootstrap, "--topic", TOPIC, "--group", group]);
        let output = process::checked(measure.args(["--num-records", "1000", "--timeout", "60000"]), LIMIT)?;
        ensure!(output.contains(", 1000, ") && !output.contains("WARNING"), "{output}");
    }
    let output = process::checked(&mut Java::of("groups", "Shares")?.command(&bootstrap, &["cases"]), LIMIT)?;
    let expected = "read_committed [a, c]\nthen [d]\nby_duration [new]\nbefore [first]\nmade anew [second]\n";
    ensure!(output == expected, "{output}");
    no_panic(&server.log())?;
    server.stop().map(drop)
}

/// Runs both versions of `kafka-share-groups` and returns their output, which must be identical.
fn described(system: System, bootstrap: &str, words: &[&str]) -> Result<String> {
    let arguments = [&["--bootstrap-server", bootstrap][..], words].concat();
    let theirs = programs::tool("kafka-share-groups", &arguments)?;
    let mut ours = system.program("kafka-share-groups")?;
    let ours = process::checked(ours.args(&arguments), LIMIT)?;
    ensure!(theirs == ours, "kafka-share-groups {words:?}:\n{theirs}\nours:\n{ours}");
    Ok(theirs)
}

// ---- member and node failures

fn kills(system: System) -> Result<()> {
    let (shape, settings) = (Shape::Combined(3), [&SHORT[..], &PATIENT].concat());
    let mut nodes =
        Nodes::of_kinds(&[system], HEAP_OF_SERVER, "share-groups-kills", shape, Voters::Static, &settings)?;
    nodes.start_and_wait()?;
    nodes.create_in_sync(TOPIC, PARTITIONS, 3)?;
    let mut members = ShareMembers::start(nodes.dir(), &nodes.bootstrap())?;
    members.go_on().context("before any fault")?;
    members.kill_one()?;
    members.go_on().context("after kill -9 of a member")?;
    let mut killed = BTreeSet::new();
    for what in [TOPIC, "__share_group_state", "__consumer_offsets"] {
        let leader = nodes.leader(what, 0)?;
        killed.insert(leader);
        nodes.kill(leader)?;
        members.go_on().with_context(|| format!("after kill -9 of node {leader}, which led {what}"))?;
        nodes.rejoin(leader, what)?;
    }
    let found = members.end()?;
    println!("      {found}; nodes {killed:?} were killed");
    nodes.no_panic()
}
