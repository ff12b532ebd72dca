//! Feature upgrades and downgrades with Apache Kafka's tool, under a controller of each implementation.

use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::{A, HEAP, O, QUICK, agree, kind, programs, quorum, shown};
use crate::cluster::ledger::Ledger;
use crate::cluster::nodes::{Nodes, Shape, Voters};
use crate::peers;
use crate::server::System;
use crate::tally::Tally;

const TOPIC: &str = "ledger";
const SOME: usize = 150;
const MINUTE: Duration = Duration::from_secs(60);

/// A metadata version: its level and its name.
type Version = (i16, &'static str);

/// The versions to test with a release.
struct Versions {
    /// The initial version.
    first: Version,
    /// A version that can be downgraded to the first.
    next: Version,
    /// The release's own version, which cannot be downgraded.
    last: Version,
    /// The highest `share.version`.
    share: i16,
}

const OF_4_3: Versions =
    Versions { first: (28, "4.2-IV0"), next: (29, "4.2-IV1"), last: (30, "4.3-IV0"), share: 1 };
const OF_4_4: Versions =
    Versions { first: (30, "4.3-IV0"), next: (31, "4.4-IV0"), last: (33, "4.4-IV2"), share: 2 };

pub fn run(tally: &mut Tally) {
    let versions = if peers::newer().is_some() { OF_4_4 } else { OF_4_3 };
    for kinds in [[A, O, O], [O, A, A]] {
        let Versions { first, next, .. } = &versions;
        let name = format!("{}: from {} to {} and back under each kind", shown(&kinds), first.1, next.1);
        tally.check(&name, || raised(&kinds, &versions));
    }
}

fn raised(kinds: &[System], versions: &Versions) -> Result<()> {
    let name = format!("mixed-features-{}", kinds[0].name().replace(' ', "-"));
    let first = Some(versions.first.1);
    let mut nodes = Nodes::at_release(first, kinds, HEAP, &name, Shape::Combined(3), Voters::Static, QUICK)?;
    nodes.start_and_wait()?;
    let ledger = Ledger::open_in_sync(&nodes, TOPIC, 3, 3)?;
    for leads in [A, O] {
        quorum::elect(&mut nodes, &ledger, leads)?;
        let to = Features { nodes: &nodes };
        to.set("upgrade", "metadata.version", versions.next)?;
        let share = versions.share.to_string();
        to.set("upgrade", "share.version", (versions.share, &share))?;
        ledger.until_more(SOME)?;
        agree::metadata(&nodes).with_context(|| format!("at {}", versions.next.1))?;
        to.set("downgrade", "share.version", (0, "0"))?;
        to.set("downgrade", "metadata.version", versions.first)?;
        ledger.until_more(SOME)?;
        ensure!(kind(&nodes, nodes.controller()?) == leads, "the controller changed on the way: try again");
    }
    let to = Features { nodes: &nodes };
    to.set("upgrade", "metadata.version", versions.last)?;
    let back = format!("metadata.version={}", versions.first.0);
    let lowered = to.tool(&["downgrade", "--feature", &back]);
    ensure!(
        lowered.is_err(),
        "there is a way back from {}: {}",
        versions.last.1,
        lowered.unwrap_or_default()
    );
    ledger.until_more(SOME)?;
    ledger.close_and_report(&nodes)?;
    agree::everything(&nodes, &[TOPIC])
}

/// `kafka-features` on a cluster.
struct Features<'a> {
    nodes: &'a Nodes,
}

impl Features<'_> {
    fn tool(&self, words: &[&str]) -> Result<String> {
        programs::tool("kafka-features", &[&["--bootstrap-server", &self.nodes.bootstrap()], words].concat())
    }

    /// Sets a feature and waits until the brokers report it.
    fn set(&self, command: &str, feature: &str, (level, name): (i16, &str)) -> Result<()> {
        self.tool(&[command, "--feature", &format!("{feature}={level}")])?;
        programs::until(&format!("{feature} {name}"), MINUTE, || Ok(self.level(feature)? == name))
    }

    /// The finalized level of a feature, as the tool shows it.
    fn level(&self, feature: &str) -> Result<String> {
        let text = self.tool(&["describe"])?;
        let line = text.lines().find(|line| line.split_whitespace().any(|word| word == feature));
        let (_, level) =
            line.and_then(|line| line.split_once("FinalizedVersionLevel: ")).context(text.clone())?;
        Ok(level.split_whitespace().next().unwrap_or_default().to_owned())
    }
}
