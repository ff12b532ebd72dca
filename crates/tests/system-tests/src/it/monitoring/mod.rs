//! `monitoring`: the dashboard and the alert rules in `packaging/monitoring`, against a real Prometheus that
//! scrapes real nodes. Every query must find data, and every alert must fire when its fault is injected.

mod cluster;
mod names;
mod node;
mod platform;
mod prometheus;
mod recovery;
mod scale;
mod tier;
mod vanishing;

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use anyhow::{Result, ensure};

use crate::cluster::rig::TIMEOUT;
use crate::machine::Need;
use crate::process;
use crate::server::System;
use crate::tally::Tally;

pub const NEEDS: &[Need] = &[Need::Prometheus, Need::Mount];

const GUIDE: &str = "docs/guides/troubleshooting.md";
/// A chart can only read files in its own directory.
const CHART_COPY: &str = "packaging/helm/ottla/files/alerts.yaml";

pub fn run(tally: &mut Tally, system: System) {
    if system == System::Apache {
        return println!("skipped: Apache Kafka has no /metrics");
    }
    tally.check("promtool accepts the rules; each alert has a test and a troubleshooting section", rules);
    tally.check("vanishing: each rule on bad values and on series that vanish, in promtool", vanishing::run);
    tally.check(
        "names: each spelling has Kafka's names, types and labels, and promtool parses it",
        names::run,
    );
    tally.check("cluster: the dashboard finds data, and stopped brokers fire their alerts", cluster::run);
    tally.check("quorums: two quorums in one job fire their alert", cluster::two_quorums);
    tally.check("node: disk faults and a shortage of files fire their alerts", node::run);
    tally.check("tier: its panels find data, and store faults fire their alerts", tier::run);
    tally.check("recovery: faults of a backup and a mirror fire their alerts", recovery::run);
    tally
        .check("platform: a certificate, a missed backup and the audit log fire their alerts", platform::run);
    tally.check("scale: scrapes of 100,000 partitions need bounded memory", scale::run);
}

fn packaged(name: &str) -> PathBuf {
    process::root().join("packaging/monitoring").join(name)
}

fn rules() -> Result<()> {
    let file = packaged("alerts.yaml");
    process::checked(prometheus::promtool()?.args(["check", "rules", "--lint-fatal"]).arg(&file), TIMEOUT)?;
    let (rules, guide) = (fs::read_to_string(file)?, fs::read_to_string(process::root().join(GUIDE))?);
    let copy = fs::read_to_string(process::root().join(CHART_COPY))?;
    ensure!(copy == rules, "{CHART_COPY} differs: copy packaging/monitoring/alerts.yaml there");
    let anchor = |heading: &str| heading.to_lowercase().replace('`', "").replace(' ', "-");
    let sections = guide.lines().filter_map(|line| line.strip_prefix("### "));
    let links: Vec<String> = sections.map(|it| format!("runbook_url: {GUIDE}#{}\n", anchor(it))).collect();
    let mut alerts = BTreeSet::new();
    for rule in rules.split("- alert: ").skip(1) {
        let name = rule.lines().next().unwrap_or_default();
        ensure!(links.iter().any(|link| rule.contains(link)), "{name} links to no section of {GUIDE}");
        alerts.insert(name);
    }
    let tested: BTreeSet<&str> = [
        cluster::ALERTS,
        cluster::QUORUM_ALERTS,
        node::ALERTS,
        tier::ALERTS,
        recovery::ALERTS,
        platform::ALERTS,
    ]
    .concat()
    .into_iter()
    .collect();
    ensure!(alerts == tested, "not both shipped and tested: {:?}", &alerts ^ &tested);
    Ok(())
}
