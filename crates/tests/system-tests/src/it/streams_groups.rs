//! Streams groups (KIP-1071). The same requests must get the same responses and write the same records on
//! Apache Kafka and on the node under test. A Kafka Streams application must count every word exactly once
//! while a member and the coordinator are killed and a new member warms up.

use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::transcript::Script;
use crate::cluster::nodes::{Nodes, Shape, Voters};
use crate::cluster::wire;
use crate::machine::Need;
use crate::peers::{self, HEAP_OF_SERVER, ReleaseOverride};
use crate::process;
use crate::programs;
use crate::server::System;
use crate::tally::Tally;
use crate::word_count::{GROUP, SHORT, TOPICS, WordCount};

pub const NEEDS: &[Need] = &[Need::Jdk, Need::Maven, Need::Kcat];

const LIMIT: Duration = Duration::from_secs(120);
/// The transaction timeout: short enough to abort a killed member's transaction soon, but long enough for a
/// coordinator failover on a busy machine.
const SOON: Duration = Duration::from_secs(10);
const SCRIPT: Script = Script {
    class: "Streams",
    jars: peers::streams_jars,
    settings: &[("offsets.topic.num.partitions", "1"), ("group.streams.initial.rebalance.delay.ms", "3000")],
    topics: &[("__consumer_offsets", "--offsets-decoder")],
};

/// Runs `streams-groups`. Static members, task offsets and client tags need Apache Kafka 4.4.
pub fn run(tally: &mut Tally, system: System) {
    tally.check("a scripted session gives the same responses and records as Apache Kafka 4.4", || {
        let _release = ReleaseOverride::of("4.4.0");
        SCRIPT.compare(system)
    });
    tally.check("kill -9 of a member and of the coordinator: every word is counted once", || kills(system));
}

fn kills(system: System) -> Result<()> {
    let shape = Shape::Combined(3);
    let mut nodes =
        Nodes::of_kinds(&[system], HEAP_OF_SERVER, "streams-groups-kills", shape, Voters::Static, &SHORT)?;
    nodes.start_and_wait()?;
    for topic in TOPICS {
        nodes.create_in_sync(topic, 3, 3)?;
    }
    let bootstrap = nodes.bootstrap();
    let mut words = WordCount::start(nodes.dir(), &bootstrap, SOON)?;
    shown(system, &bootstrap)?;
    words.goes_on().context("before any fault")?;
    words.kill_member()?;
    words.goes_on().context("after kill -9 of a member")?;
    // A new member would get the dead one's tasks at once, without a warm-up.
    wait_until_stable(system, &bootstrap, 1)?;
    words.warm_up()?;
    let coordinator = wire::coordinator(nodes.ports()[0], GROUP)?;
    nodes.kill(coordinator)?;
    words.goes_on().context("after kill -9 of the coordinator")?;
    nodes.start(coordinator)?;
    let lines = words.end()?;
    println!("      {lines} lines; node {coordinator} was the coordinator");
    nodes.no_panic()
}

fn describe(system: System, bootstrap: &str, words: &[&str]) -> Result<String> {
    let _release = ReleaseOverride::of("4.4.0");
    let arguments = [&["--bootstrap-server", bootstrap, "--describe", "--group", GROUP][..], words].concat();
    process::checked(system.program("kafka-streams-groups")?.args(&arguments), LIMIT)
}

fn wait_until_stable(system: System, bootstrap: &str, members: usize) -> Result<()> {
    programs::until(&format!("stable with {members} members"), LIMIT, || {
        let state = describe(system, bootstrap, &["--state"])?;
        let count = format!(" {members}");
        let is_stable =
            state.lines().any(|line| line.contains("Stable") && line.trim_end().ends_with(&count));
        Ok(is_stable && !describe(system, bootstrap, &["--members", "--verbose"])?.contains("WARMUP"))
    })
}

/// Checks that both versions of `kafka-streams-groups` describe the group identically. Ottla's follows Kafka
/// 4.4.
fn shown(system: System, bootstrap: &str) -> Result<()> {
    wait_until_stable(system, bootstrap, 2)?;
    let _release = ReleaseOverride::of("4.4.0");
    for words in [&["--state", "--verbose"][..], &["--members", "--verbose"]] {
        let arguments =
            [&["--bootstrap-server", bootstrap, "--describe", "--group", GROUP][..], words].concat();
        let (theirs, ours) =
            (programs::tool("kafka-streams-groups", &arguments)?, describe(system, bootstrap, words)?);
        ensure!(theirs == ours, "kafka-streams-groups {words:?}:\n{theirs}\nours:\n{ours}");
    }
    Ok(())
}
