//! `cargo xtask it`: end-to-end tests of features, clusters, packages and tutorials, and the sets that they form. They run
//! against the release tree that `dist` lays out. The groups of the set `basic` are in `ottla-basic-tests`.

mod cases;
pub mod cluster;
mod compacted;
mod compaction;
mod completions;
mod console;
mod console_registry;
mod consumer_groups;
mod cruise_control;
mod damage;
mod disaster;
mod fixtures;
mod grpc;
mod http_api;
mod iceberg;
mod images;
mod isolation;
mod kerberos;
mod kubernetes;
mod logins;
mod logs;
mod monitoring;
mod nodes;
mod oauth;
mod opa;
mod packages;
mod quotas;
mod registry;
mod registry_security;
mod released_programs;
mod revocation;
mod security;
mod seeds;
mod share_groups;
mod streams_groups;
mod strimzi_quotas;
mod telemetry;
mod tiered;
mod transcript;
mod upgrade;

use anyhow::{Context, Result, bail, ensure};
use ottla_basic_tests::commands::{
    Background, LIMIT, config, contents, own_config, run_command, run_ok, script,
};
use ottla_basic_tests::it::{self as basic, Group, directories, ops, recovery, scripts, tier_tools};

use crate::batch;
use crate::dist;
use crate::machine::{self, Need};
use crate::process::scratch;
use crate::programs::expect_failure;
use crate::server::{System, no_panic};
use crate::tally::Tally;

pub use seeds::relay;

/// The groups that test only Ottla, apart from the basic ones.
const GROUPS: &[Group] = &[
    ("packages", packages::run),
    ("released-programs", released_programs::run),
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
    group("grpc", grpc::run, &[Need::Python]),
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
    group("kerberos-domain", kerberos::domain::run, kerberos::domain::NEEDS),
    group("consumer-groups", consumer_groups::run, consumer_groups::NEEDS),
    group("registry", registry::run, registry::NEEDS),
    group("registry-faults", registry::faults, &[]),
    group("registry-clients", registry::clients, registry::CLIENTS_NEED),
    group("registry-connect", registry::connect, registry::CONNECT_NEEDS),
    group("http", http_api::run, &[]),
    group("http-failover", http_api::failover::run, &[]),
    group("iceberg", iceberg::run, iceberg::NEEDS),
    group("iceberg-stores", iceberg::stores, iceberg::STORES_NEED),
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
    group("cluster-silence", cluster::silence::run, &[]),
    group("cluster-rolling", cluster::rolling, KCAT),
    group("cluster-wipe", cluster::wipe, KCAT),
    group("cluster-strangers", cluster::strangers::run, KCAT),
    group("cluster-full-disk", cluster::full_disk::run, cluster::full_disk::NEEDS),
    group("cluster-disks", cluster::disks::run, cluster::disks::NEEDS),
    group("damage", damage::run, &[]),
    group("damage-every-file", damage::every_file, &[]),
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
    group("disaster-bad-day", disaster::bad_day::run, &[]),
    group("disaster-store", disaster::store::run, &[]),
    group("upgrade", upgrade::run, upgrade::NEEDS),
    group("seeds", seeds::run, seeds::NEEDS),
];

/// The checks of one node that need root.
fn as_root(tally: &mut Tally, _: System) {
    tally.check("a full disk is logged clearly, and acknowledged records are kept", recovery::full);
    tally.check("as a user who owns nothing of the tree", scripts::as_any_user);
}

/// The groups of each test stage. Every group but the basic ones is in exactly one set.
const SETS: &[(&str, &[&str])] = &[
    (
        "features",
        &[
            "as-root",
            "grpc",
            "compaction",
            "security",
            "consumer-groups",
            "registry",
            "http",
            "iceberg",
            "disaster-recovery",
        ],
    ),
    (
        "clusters",
        &[
            "cluster-dev",
            "cluster-kills",
            "cluster-silence",
            "cluster-rolling",
            "cluster-outages",
            "cluster-wipe",
            "cluster-strangers",
            "cluster-full-disk",
            "cluster-transactions",
            "damage",
            "nodes",
            "http-failover",
        ],
    ),
    ("tiered-faults", &["tiered", "tiered-faults"]),
    ("console", &["console"]),
    ("released-programs", &["released-programs"]),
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
            "kerberos-domain",
            "cases",
            "share-groups",
            "streams-groups",
            "telemetry",
            "cruise-control",
            "strimzi-quotas",
            "logs",
            "fixtures",
            "isolation",
            "cluster-topologies",
            "cluster-pause",
            "cluster-disks",
            "damage-every-file",
            "cluster-history",
            "cluster-networks",
            "cluster-standalone",
            "cluster-coordinator",
            "cluster-tools",
        ],
    ),
    (
        "stores",
        &[
            "tiered-clouds",
            "disaster-kafka",
            "disaster-to-kafka",
            "disaster-minio",
            "disaster-security",
            "disaster-hosted",
            "disaster-accidents",
            "disaster-bad-day",
            "disaster-store",
            "iceberg-stores",
        ],
    ),
    ("upgrade", &["upgrade"]),
    ("deployment", &["packages", "monitoring", "chart", "images", "kubernetes"]),
    ("console-pages", &["console-pages", "console-registry", "console-scale"]),
    ("tiered-kafka", &["tiered-kafka"]),
    ("registry-connect", &["registry-connect"]),
    ("tutorials", &["seeds"]),
];

/// Runs the groups of these sets. A group whose prerequisites are missing is reported and skipped.
pub fn run_sets(sets: &[&str]) -> Result<()> {
    dist::lay_out()?;
    let mut tally = Tally::new("it");
    for set in sets {
        for group in groups_of(set)?.iter().filter(|group| !machine::skip_unless(group, needs_of(group))) {
            run_into(&mut tally, group);
        }
    }
    tally.close()
}

fn groups_of(set: &str) -> Result<Vec<&'static str>> {
    if set == "basic" {
        return Ok(basic::GROUPS.iter().map(|(name, _)| *name).collect());
    }
    let Some((_, groups)) = SETS.iter().find(|(name, _)| *name == set) else {
        let names: Vec<&str> = SETS.iter().map(|(name, _)| *name).collect();
        bail!("unknown set '{set}'; choose one of basic, {}", names.join(", "));
    };
    Ok(groups.to_vec())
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
    basic::GROUPS
        .iter()
        .chain(GROUPS)
        .map(|(name, _)| *name)
        .chain(CLUSTERS.iter().map(|group| group.name))
        .collect()
}

fn needs_of(name: &str) -> &'static [Need] {
    match CLUSTERS.iter().find(|group| group.name == name) {
        Some(group) => group.needs,
        None if name == "cluster-dev" => KCAT,
        None => &[],
    }
}

fn run_into(tally: &mut Tally, name: &str) {
    if let Some(group) = CLUSTERS.iter().find(|group| group.name == name) {
        println!("-- {name}");
        (group.run)(tally, System::Ottla);
    } else if let Some(group) = basic::GROUPS.iter().chain(GROUPS).find(|(group, _)| *group == name) {
        basic::run_group(tally, group);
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
    basic::prove_on_apache(&mut tally)?;
    tally.close()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_group_is_in_exactly_one_set() {
        let mut listed: Vec<&str> = SETS.iter().flat_map(|(_, groups)| groups.iter().copied()).collect();
        listed.extend(groups_of("basic").unwrap());
        let mut defined = group_names();
        listed.sort_unstable();
        defined.sort_unstable();
        assert_eq!(listed, defined);
    }
}
