//! The requests that the author's other programs send to the two brokers: Spring's Kafka client and a web UI.

use anyhow::{Result, ensure};

use super::super::checklist::Checklist;
use super::super::host::Lan;
use super::{OUTSIDE, Site};
use crate::clients::java;
use crate::machine::{self, Need};
use crate::peers;

/// The kafka-clients version of Spring Kafka in June 2023.
const SPRING: &str = "3.4.1";

pub fn go(checklist: &mut Checklist, site: &Site<'_>, lan: &Lan) -> Result<()> {
    let needs = machine::lacking(&[Need::Jdk, Need::Maven]);
    if let Some(need) = needs.first() {
        checklist.not_run("S1-25", &format!("the machine lacks {}", need.how()));
    } else {
        spring(checklist, lan)?;
    }
    interfaces(checklist, site);
    Ok(())
}

fn spring(checklist: &mut Checklist, lan: &Lan) -> Result<()> {
    let office = lan.machine("office", &["10.178.0.77/24"], "")?;
    office.run(&format!("ip route add {OUTSIDE}/32 via 10.178.0.1"))?.code(0)?;
    checklist.row(
        "S1-25",
        "the Java client of that year: idempotent producer, a group over both brokers, rebalances",
        || {
            let both = format!("{OUTSIDE}:9092,{OUTSIDE}:9094");
            let line = java::typed(SPRING, &both, "spring", "first")?;
            let output = office.run(&line)?.code(0)?;
            // The program's other checks assume a node that was set up for it.
            let asked = ["group", "idempotent", "cooperative", "commit", "static", "none", "lz4"];
            let of_row = |l: &&str| asked.iter().any(|name| l.starts_with(&format!("fail {name}:")));
            let failed: Vec<&str> = output.stdout.lines().filter(of_row).collect();
            ensure!(failed.is_empty(), "{failed:?}");
            let passed = output.stdout.lines().filter(|l| l.starts_with("ok ")).count();
            let output =
                output.out("ok group")?.out("ok idempotent")?.out("ok cooperative")?.out("ok commit")?;
            Ok(format!(
                "kafka-clients {SPRING}: {passed} checks passed in {:.1} s",
                output.took.as_secs_f64()
            ))
        },
    );
    Ok(())
}

fn interfaces(checklist: &mut Checklist, site: &Site<'_>) {
    let sh = &site.sh;
    let at = format!("--bootstrap-server {OUTSIDE}:9092");
    let asks: &[(&str, &str)] = &[
        ("kafka-cluster.sh cluster-id", "Cluster ID"),
        ("kafka-topics.sh --describe", ""),
        ("kafka-configs.sh --describe --entity-type brokers --entity-name 0 --all", "log.dirs"),
        ("kafka-log-dirs.sh --describe", "kraft-combined-logs"),
        ("kafka-consumer-groups.sh --list", ""),
        ("kafka-get-offsets.sh", ""),
        ("kafka-metadata-quorum.sh describe --replication", "NodeId"),
    ];
    checklist.row(
        "S1-26",
        "cluster, topics, configurations, directories, groups, offsets, quorum are answered",
        || {
            for (typed, word) in asks {
                let (tool, rest) = typed.split_once(' ').unwrap_or((typed, ""));
                // Some tools need the server option first.
                sh.run(&format!("bin/{tool} {at} {rest}"))
                    .and_then(|output| output.code(0))
                    .or_else(|_| sh.run(&format!("bin/{tool} {rest} {at}"))?.code(0))?
                    .out(word)?;
            }
            Ok(format!("{} kinds of questions answered", asks.len()))
        },
    );
    if machine::lacking(&[Need::Jdk, Need::Maven]).is_empty() {
        checklist.row(
            "S1-26",
            "ACLs asked of a cluster without them: Kafka's error, by Kafka's own tool",
            || {
                let jars = peers::install()?;
                let output = sh.run(&format!(
                    "'{}' -cp '{}' org.apache.kafka.tools.AclCommand --list {at}",
                    jars.java().display(),
                    jars.class_path()
                ))?;
                output.prints("SecurityDisabledException")?.seen_at("SecurityDisabled")
            },
        );
    } else {
        checklist.not_run("S1-26", "the question for ACLs needs a JDK and Maven");
    }
    checklist.row("S1-26", "a Prometheus endpoint", || {
        let ports = sh.run("ss -Hltn | awk '{print $4}' | sed 's/.*://' | sort -u")?.stdout;
        for port in ports.split_whitespace().filter(|p| p.len() != 4 || !p.starts_with("909")) {
            let output = sh.run(&format!("curl -s -m 3 http://localhost:{port}/metrics"))?;
            if output.stdout.contains("# TYPE") {
                return output.seen();
            }
        }
        anyhow::bail!(
            "no port serves /metrics; ports: {}",
            ports.split_whitespace().collect::<Vec<_>>().join(" ")
        )
    });
}
