//! `cargo xtask it`: end-to-end tests of processes, directories, scripts, messages and malformed network
//! input. They run against the release tree that `dist` lays out.

mod batches;
mod cases;
pub mod cluster;
mod compacted;
mod compaction;
mod completions;
mod console;
mod console_registry;
mod consumer_groups;
mod cruise_control;
mod dev;
mod directories;
mod disaster;
mod fixtures;
mod frames;
mod grpc;
mod images;
mod isolation;
mod kerberos;
mod kubernetes;
mod logins;
mod logs;
mod misuse;
mod monitoring;
mod nodes;
mod oauth;
mod opa;
mod ops;
mod packages;
mod quotas;
mod recovery;
mod registry;
mod registry_security;
mod released;
mod revocation;
mod schema_commands;
mod scripts;
mod security;
mod seeds;
mod share_groups;
mod start;
mod storage;
mod streams_groups;
mod strimzi_quotas;
mod telemetry;
mod tier_repair;
mod tier_tools;
mod tiered;
mod transcript;
mod upgrade;

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use crate::batch;
use crate::dist;
use crate::machine::{self, Need};
use crate::process::{self, KillOnDrop, Output, scratch};
use crate::programs::expect_failure;
use crate::server::{Server, Site, System, no_panic};
use crate::tally::Tally;

pub use seeds::relay;

/// Hang guard for one Ottla command or its effects, allowing for a busy machine.
const LIMIT: Duration = Duration::from_secs(60);

type Group = fn(&mut Tally) -> Result<()>;
const GROUPS: &[(&str, Group)] = &[
    ("storage", storage::run),
    ("start", start::run),
    ("scripts", scripts::run),
    ("packages", packages::run),
    ("dev", dev::run),
    ("tier-tools", tier_tools::run),
    ("schema-commands", schema_commands::run),
    ("recovery", recovery::run),
    ("released", released::run),
    ("directories", directories::run),
    ("misuse", misuse::run),
    ("ops", ops::run),
    ("frames", |tally| on_a_node(tally, System::Ottla, "frames", frames::run)),
    ("batches", |tally| on_a_node(tally, System::Ottla, "batches", batches::run)),
    ("cluster-dev", |tally| {
        cluster::dev(tally);
        Ok(())
    }),
];

/// A group that can run against Apache Kafka too. Most of them start several nodes.
struct ClusterGroup {
    name: &'static str,
    run: fn(&mut Tally, System),
    needs: &'static [Need],
}

const fn group(name: &'static str, run: fn(&mut Tally, System), needs: &'static [Need]) -> ClusterGroup {
    ClusterGroup { name, run, needs }
}

const KCAT: &[Need] = &[Need::Kcat];

const CLUSTERS: &[ClusterGroup] = &[
    group("as-root", as_root, &[Need::Mount]),
    group("grpc", ops::run_grpc, &[Need::Python]),
    group("compaction", compaction::run, KCAT),
    group("compaction-clients", compacted::clients, compacted::CLIENTS_NEED),
    group("compaction-programs", compacted::programs, compacted::PROGRAMS_NEED),
    group("security", security::run, security::NEEDS),
    group("quotas", quotas::run, quotas::NEEDS),
    group("opa", opa::run, opa::NEEDS),
    group("logins", logins::run, logins::NEEDS),
    group("oauth", oauth::run, oauth::NEEDS),
    group("revocation", revocation::run, revocation::NEEDS),
    group("registry-security", registry_security::run, &[]),
    group("kerberos", kerberos::run, kerberos::NEEDS),
    group("consumer-groups", consumer_groups::run, consumer_groups::NEEDS),
    group("registry", registry::run, registry::NEEDS),
    group("registry-faults", registry::faults, &[]),
    group("registry-clients", registry::clients, registry::CLIENTS_NEED),
    group("share-groups", share_groups::run, share_groups::NEEDS),
    group("fixtures", fixtures::run, fixtures::NEEDS),
    group("streams-groups", streams_groups::run, streams_groups::NEEDS),
    group("telemetry", telemetry::run, telemetry::NEEDS),
    group("cruise-control", cruise_control::run, cruise_control::NEEDS),
    group("strimzi-quotas", strimzi_quotas::run, strimzi_quotas::NEEDS),
    group("cluster-topologies", cluster::topologies, KCAT),
    group("cluster-kills", cluster::kills, KCAT),
    group("cluster-outages", cluster::outages, KCAT),
    group("cluster-pause", cluster::pause, KCAT),
    group("cluster-rolling", cluster::rolling, KCAT),
    group("cluster-wipe", cluster::wipe, KCAT),
    group("cluster-strangers", cluster::strangers::run, KCAT),
    group("cluster-full-disk", cluster::full_disk::run, cluster::full_disk::NEEDS),
    group("cluster-disks", cluster::disks::run, cluster::disks::NEEDS),
    group("cluster-transactions", cluster::transactions::run, cluster::transactions::NEEDS),
    group("isolation", isolation::run, isolation::NEEDS),
    group("console", console::run, console::NEEDS),
    group("console-pages", console::pages, console::PAGES_NEEDS),
    group("console-registry", console_registry::run, console_registry::NEEDS),
    group("console-scale", console::scale, console::NEEDS),
    group("cases", cases::run, cases::NEEDS),
    group("compaction-registry", compacted::registry, compacted::REGISTRY_NEEDS),
    group("cluster-history", cluster::history::run, &[]),
    group("cluster-networks", cluster::networks::run, cluster::networks::NEEDS),
    group("cluster-standalone", cluster::standalone::run, cluster::standalone::NEEDS),
    group("cluster-coordinator", cluster::coordinator::run, cluster::coordinator::NEEDS),
    group("cluster-tools", cluster::tools::run, cluster::tools::NEEDS),
    group("images", images::run, images::NEEDS),
    group("kubernetes", kubernetes::run, kubernetes::NEEDS),
    group("chart", kubernetes::rendering::run, kubernetes::rendering::NEEDS),
    group("logs", logs::run, logs::NEEDS),
    group("monitoring", monitoring::run, monitoring::NEEDS),
    group("nodes", nodes::run, nodes::NEEDS),
    group("tiered", tiered::run, tiered::NEEDS),
    group("tiered-faults", tiered::faults, tiered::FAULTS_NEED),
    group("tiered-clouds", tiered::clouds, tiered::CLOUDS_NEED),
    group("tiered-kafka", tiered::kafka, tiered::KAFKA_NEEDS),
    group("disaster-recovery", disaster::run, disaster::NEEDS),
    group("disaster-kafka", disaster::from_kafka, disaster::KAFKA_NEEDS),
    group("disaster-to-kafka", disaster::to_kafka, disaster::KAFKA_NEEDS),
    group("disaster-minio", disaster::minio, disaster::MINIO_NEEDS),
    group("disaster-security", disaster::security::run, disaster::KAFKA_NEEDS),
    group("disaster-hosted", disaster::hosted::run, disaster::hosted::NEEDS),
    group("disaster-accidents", disaster::accidents::run, disaster::NEEDS),
    group("disaster-store", disaster::store::run, &[]),
    group("upgrade", upgrade::run, upgrade::NEEDS),
    group("seeds", seeds::run, seeds::NEEDS),
];

/// The checks of one node that need root.
fn as_root(tally: &mut Tally, _: System) {
    tally.check("a full disk is logged clearly, and acknowledged records are kept", recovery::full);
    tally.check("as a user who owns nothing of the tree", scripts::as_any_user);
}

/// The groups of each test stage. Every group is in exactly one set.
const SETS: &[(&str, &[&str])] = &[
    (
        "basic",
        &[
            "storage",
            "start",
            "scripts",
            "dev",
            "tier-tools",
            "schema-commands",
            "recovery",
            "released",
            "directories",
            "misuse",
            "ops",
            "frames",
            "batches",
        ],
    ),
    (
        "features",
        &["as-root", "grpc", "compaction", "security", "consumer-groups", "registry", "disaster-recovery"],
    ),
    (
        "clusters",
        &[
            "cluster-dev",
            "cluster-kills",
            "cluster-rolling",
            "cluster-outages",
            "cluster-wipe",
            "cluster-strangers",
            "cluster-full-disk",
            "cluster-transactions",
            "nodes",
        ],
    ),
    ("tiered-faults", &["tiered", "tiered-faults"]),
    ("console", &["console"]),
    (
        "long",
        &[
            "compaction-clients",
            "compaction-programs",
            "compaction-registry",
            "registry-faults",
            "registry-clients",
            "quotas",
            "opa",
            "logins",
            "oauth",
            "revocation",
            "registry-security",
            "kerberos",
            "cases",
            "share-groups",
            "streams-groups",
            "telemetry",
            "cruise-control",
            "strimzi-quotas",
            "logs",
            "fixtures",
            "isolation",
            "tiered-clouds",
            "disaster-kafka",
            "disaster-to-kafka",
            "disaster-minio",
            "disaster-security",
            "disaster-hosted",
            "disaster-accidents",
            "disaster-store",
            "cluster-topologies",
            "cluster-pause",
            "cluster-disks",
            "cluster-history",
            "cluster-networks",
            "cluster-standalone",
            "cluster-coordinator",
            "cluster-tools",
            "upgrade",
        ],
    ),
    ("deployment", &["packages", "monitoring", "chart", "images", "kubernetes"]),
    ("console-pages", &["console-pages", "console-registry", "console-scale"]),
    ("tiered-kafka", &["tiered-kafka"]),
    ("tutorials", &["seeds"]),
];

/// Runs the groups of these sets. A group whose prerequisites are missing is reported and skipped.
pub fn run_sets(sets: &[&str]) -> Result<()> {
    dist::lay_out()?;
    let mut tally = Tally::new("it");
    for set in sets {
        let names: Vec<&str> = SETS.iter().map(|(name, _)| *name).collect();
        let (_, groups) = SETS
            .iter()
            .find(|(name, _)| name == set)
            .with_context(|| format!("unknown set '{set}'; choose one of {}", names.join(", ")))?;
        for group in groups.iter().filter(|group| !machine::skip_unless(group, needs_of(group))) {
            run_into(&mut tally, group);
        }
    }
    tally.close()
}

/// Runs one group, or only its checks with `word` in their names.
pub fn run_group(name: &str, word: Option<&str>) -> Result<()> {
    let names = group_names();
    ensure!(names.contains(&name), "unknown group '{name}'; choose one of {}", names.join(", "));
    if let Some(need) = machine::lacking(needs_of(name)).first() {
        bail!("the group {name} needs {}", need.how());
    }
    dist::lay_out()?;
    let mut tally = Tally::new("it").only(word);
    run_into(&mut tally, name);
    tally.close()
}

fn group_names() -> Vec<&'static str> {
    GROUPS.iter().map(|(name, _)| *name).chain(CLUSTERS.iter().map(|group| group.name)).collect()
}

fn needs_of(name: &str) -> &'static [Need] {
    match CLUSTERS.iter().find(|group| group.name == name) {
        Some(group) => group.needs,
        None if name == "cluster-dev" => KCAT,
        None => &[],
    }
}

fn run_into(tally: &mut Tally, name: &str) {
    println!("-- {name}");
    if let Some(group) = CLUSTERS.iter().find(|group| group.name == name) {
        (group.run)(tally, System::Ottla);
    } else if let Some((_, run)) = GROUPS.iter().find(|(group, _)| *group == name)
        && let Err(error) = run(tally)
    {
        tally.note(&format!("{name}: the group as a whole"), Err(error));
    }
}

/// Runs the malformed input groups, or one cluster group, against Apache Kafka, to prove that they expect
/// Kafka's own behavior.
pub fn prove_on_apache(only: Option<&str>, word: Option<&str>) -> Result<()> {
    let mut tally = Tally::new("it against Apache Kafka").only(word);
    if let Some(only) = only {
        let group = CLUSTERS.iter().find(|group| group.name == only);
        let group = group.with_context(|| format!("no group '{only}' of clusters"))?;
        (group.run)(&mut tally, System::Apache);
        return tally.close();
    }
    on_a_node(&mut tally, System::Apache, "frames-apache", frames::run)?;
    on_a_node(&mut tally, System::Apache, "batches-apache", batches::run)?;
    tally.close()
}

fn on_a_node(
    tally: &mut Tally,
    system: System,
    name: &str,
    group: fn(&mut Tally, &mut Server) -> Result<()>,
) -> Result<()> {
    let site = Site::fresh(&format!("it-{name}"))?.with("message.max.bytes", "8000000");
    let mut server = Server::start(system, &site)?;
    group(tally, &mut server)?;
    let alive = server.alive();
    tally.note("the node is still running", if alive { Ok(()) } else { bail_dead(&server) });
    tally.note("no panic in its log", no_panic(&server.log()));
    Ok(())
}

fn bail_dead(server: &Server) -> Result<()> {
    bail!("the node exited; its last log lines:\n{}", process::last_lines(&server.log(), 15))
}

// ---- helpers for the groups

/// A script of the release tree.
fn script(name: &str) -> Command {
    let mut command = Command::new(dist::tree().join("bin").join(name));
    command.env_remove("LOG_DIR");
    command
}

/// Runs a command and returns its output, whatever the exit status.
fn run_command(command: &mut Command) -> Result<Output> {
    process::capture(command, LIMIT)
}

/// Runs a command that must succeed, and returns its standard output.
fn run_ok(command: &mut Command) -> Result<String> {
    process::checked(command, LIMIT)
}

/// Writes a copy of the default configuration with these properties overridden.
fn config(dir: &Path, changes: &[(&str, &str)]) -> Result<PathBuf> {
    let stock = fs::read_to_string(dist::tree().join("config/kraft/server.properties"))?;
    let key = |line: &str| line.split('=').next().unwrap_or_default().trim().to_owned();
    let changed: Vec<&str> = changes.iter().map(|(key, _)| *key).collect();
    let mut lines: Vec<String> =
        stock.lines().filter(|line| !changed.contains(&key(line).as_str())).map(str::to_owned).collect();
    lines.extend(changes.iter().map(|(key, value)| format!("{key}={value}")));
    let file = dir.join("server.properties");
    fs::write(&file, lines.join("\n") + "\n")?;
    Ok(file)
}

/// Writes the default configuration with the given ports and node id, and a log directory in `dir`.
fn own_config(dir: &Path, node: u16, ports: [u16; 2]) -> Result<PathBuf> {
    let data = dir.join("data").display().to_string();
    config(
        dir,
        &[
            ("node.id", &node.to_string()),
            ("controller.quorum.voters", &format!("{node}@localhost:{}", ports[1])),
            ("listeners", &format!("PLAINTEXT://:{},CONTROLLER://:{}", ports[0], ports[1])),
            ("advertised.listeners", &format!("PLAINTEXT://localhost:{}", ports[0])),
            ("log.dirs", &data),
        ],
    )
}

/// A process in the background whose output goes to a file.
struct Background {
    child: KillOnDrop,
    log: PathBuf,
}

impl Background {
    fn spawn(command: &mut Command, log: PathBuf) -> Result<Background> {
        Background::with_input(command, Stdio::null(), log)
    }

    fn with_input(command: &mut Command, input: Stdio, log: PathBuf) -> Result<Background> {
        let file = File::create(&log)?;
        command.stdin(input).stdout(file.try_clone()?).stderr(file);
        let child = KillOnDrop(command.spawn().with_context(|| process::shown(command))?);
        Ok(Background { child, log })
    }

    fn text(&self) -> String {
        process::read_log(&self.log)
    }

    /// Waits until the output contains `word`. Fails if the process exits first.
    fn until(&mut self, word: &str) -> Result<()> {
        let start = Instant::now();
        while !self.text().contains(word) {
            if let Some(status) = self.child.try_wait()? {
                // It may have printed the word just before it exited.
                ensure!(
                    self.text().contains(word),
                    "the process exited ({status}) without printing `{word}`:\n{}",
                    self.text()
                );
                break;
            }
            ensure!(start.elapsed() < LIMIT, "no `{word}` within {} s:\n{}", LIMIT.as_secs(), self.text());
            thread::sleep(Duration::from_millis(5));
        }
        Ok(())
    }

    /// Sends the signal and returns the output. The process must exit with status 0.
    fn end(mut self, signal: &str) -> Result<String> {
        process::signal(self.child.id(), signal);
        let status = process::wait(&mut self.child, LIMIT)?;
        let status =
            status.with_context(|| format!("still there {} s after SIG{signal}", LIMIT.as_secs()))?;
        ensure!(status.success(), "the process exited with {status} after SIG{signal}:\n{}", self.text());
        no_panic(&self.text())?;
        Ok(self.text())
    }
}

/// Returns the contents of every file under a directory, for checking that nothing changed.
fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_dir() {
            all.extend(contents(&path));
            all.insert(path, Vec::new());
        } else {
            let bytes = fs::read(&path).unwrap_or_default();
            all.insert(path, bytes);
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_basic_set_needs_no_outside_program() {
        assert_eq!(SETS[0].0, "basic");
        assert!(SETS[0].1.iter().all(|group| needs_of(group).is_empty()));
    }

    #[test]
    fn every_group_is_in_exactly_one_set() {
        let mut listed: Vec<&str> = SETS.iter().flat_map(|(_, groups)| groups.iter().copied()).collect();
        let mut defined = group_names();
        listed.sort_unstable();
        defined.sort_unstable();
        assert_eq!(listed, defined);
    }
}
