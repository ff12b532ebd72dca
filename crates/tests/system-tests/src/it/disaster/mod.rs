//! Backup, restore and mirror of a busy cluster, from either kind of source and with each kind of store.

pub mod accidents;
pub mod bad_day;
mod groups;
pub mod hosted;
mod recopies;
pub mod security;
pub mod store;
mod switches;

use anyhow::{Context, Result, ensure};

use crate::clients::go;
use crate::cluster::nodes::Nodes;
use crate::disaster::check::{self, Snapshot};
use crate::disaster::drill::{self, MIRROR, at};
use crate::disaster::lab::{Lab, PREFIX, Software};
use crate::disaster::log::{Isolation, Log};
use crate::disaster::workload::{self, TRANSFERS, Workload};
use crate::machine::Need;
use crate::process;
use crate::server::System;
use crate::tally::Tally;

pub const NEEDS: &[Need] = &[Need::Python, Need::Go];
pub const KAFKA_NEEDS: &[Need] = &[Need::Python, Need::Go, Need::Jdk, Need::Maven];
pub const MINIO_NEEDS: &[Need] = &[Need::Python, Need::Go, Need::Micromamba];

/// Runs the group `disaster-recovery`.
pub fn run(tally: &mut Tally, _: System) {
    tally
        .check("a backup through kills is restored into a smaller cluster, and the clients continue", || {
            Lab::new("disaster-recovery/backup")?.run(|lab| backup(lab, Software::Ottla))
        });
    tally.check(
        "a mirror through kills fails over, fails back and is promoted, and the clients continue",
        || Lab::new("disaster-recovery/mirror")?.run(|lab| mirror(lab, Software::Ottla)),
    );
    tally.check("go vet of the teller", || {
        let mut vet = go::go(&workload::sources().join("teller"))?;
        process::checked(vet.args(["vet", "."]), go::BUILD_TIMEOUT).map(drop)
    });
}

/// Runs the group `disaster-kafka`.
pub fn from_kafka(tally: &mut Tally, _: System) {
    for (release, software) in
        [(crate::peers::VERSION, Software::Apache), ("3.3.2", Software::Older("3.3.2"))]
    {
        tally.check(&format!("a backup of Apache Kafka {release} through kills is restored"), || {
            Lab::new(&format!("disaster-kafka/backup-{release}"))?.run(|lab| backup(lab, software))
        });
        tally.check(&format!("a mirror of Apache Kafka {release} through kills fails over"), || {
            Lab::new(&format!("disaster-kafka/mirror-{release}"))?.run(|lab| mirror(lab, software))
        });
    }
}

/// Runs the group `disaster-minio`.
pub fn minio(tally: &mut Tally, _: System) {
    tally.check("a backup of tiered topics in MinIO, with credentials that cannot delete", || {
        Lab::with_minio("disaster-minio/backup", true)?.run(|lab| {
            backup(lab, Software::Ottla)?;
            nothing_is_deleted(lab)
        })
    });
    tally.check("a mirror with tiered topics on both sides fails over and back", || {
        Lab::with_minio("disaster-minio/mirror", true)?.run(|lab| mirror(lab, Software::Ottla))
    });
}

/// Runs the group `disaster-to-kafka`.
pub fn to_kafka(tally: &mut Tally, _: System) {
    tally.check("Apache Kafka serves a restored cluster, and one that has failed over", || {
        Lab::new("disaster-to-kafka/served")?.run(served_by_kafka)
    });
    tally.check("a cluster with an Apache Kafka node refuses a restore and a mirror", || {
        Lab::new("disaster-to-kafka/mixed")?.run(refused_in_mixed_cluster)
    });
}

fn backup(lab: &Lab, software: Software) -> Result<()> {
    let mut source = lab.cluster("source", software, 3)?;
    let mut workload = Workload::begin(lab, &source)?;
    drill::wait_until_aged(lab, &source)?;
    let mut backup = drill::start_backup(lab, &source)?;
    drill::wait_for_point(lab, &mut backup)?;

    backup.process.kill()?;
    let mut backup = drill::start_backup(lab, &source)?;
    let leader = source.leader(TRANSFERS, 0)?;
    drill::bounce(&mut source, leader)?;
    workload.advance()?;
    let acknowledged = workload.acknowledged();
    drill::wait_for_point(lab, &mut backup)?;
    backup.process.kill()?;
    let original = Snapshot::of_source(&source)?;
    drill::destroy(source)?;
    drop(workload);

    lab.succeeds("backup verify --from URL")?;
    let restored = lab.cluster("restored", Software::Ottla, 2)?;
    drill::restore_with_kill(lab, &restored, 1)?;
    let copy = Snapshot::of_copy(&restored)?;
    drill::verify(&original, &restored, &copy, &acknowledged).context("after the restore")?;
    check::self_test(&original, &copy, &acknowledged).context("the checker's self-test")?;
    drill::continue_on(lab, &restored, &copy)
}

fn mirror(lab: &Lab, software: Software) -> Result<()> {
    let mut source = lab.cluster("source", software, 3)?;
    let mut destination = lab.cluster("destination", Software::Ottla, 3)?;
    let mut workload = Workload::begin(lab, &source)?;
    drill::wait_until_aged(lab, &source)?;
    drill::create_mirror(lab, &source, &destination)?;
    drill::wait_for_mirror(lab, &destination)?;

    let (leader, runner) = (source.leader(TRANSFERS, 0)?, drill::mirror_broker(&destination)?);
    std::thread::scope(|scope| {
        let other = scope.spawn(|| drill::bounce(&mut destination, runner));
        drill::bounce(&mut source, leader).and(other.join().expect("a restart does not panic"))
    })?;
    workload.advance()?;
    let mut released = drill::fail_over(lab, &mut source, &destination, workload)?;
    // Only Ottla can import, so there is no failback to Apache Kafka.
    if software != Software::Ottla {
        return drill::continue_on(lab, &destination, &released);
    }
    released = drill::fail_back(lab, &source, &destination, Workload::resume(lab, &destination)?)?;
    drop(destination);
    drill::continue_on(lab, &source, &released)
}

/// The backup has not tried to delete, and its credentials really cannot.
fn nothing_is_deleted(lab: &Lab) -> Result<()> {
    let minio = lab.minio()?;
    let deletions = minio.proxy.requests(&["DELETE", &format!("/{PREFIX}/")]);
    ensure!(deletions.is_empty(), "the backup has sent {deletions:?}");
    let before = minio.store.bucket().list(PREFIX)?;
    lab.fails("backup prune --from URL --keep 1s", "denied")?;
    let after = minio.store.bucket().list(PREFIX)?;
    ensure!(before.iter().all(|key| after.contains(key)), "the credentials can delete");
    lab.succeeds("backup verify --from URL").map(drop)
}

fn served_by_kafka(lab: &Lab) -> Result<()> {
    let mut source = lab.cluster("source", Software::Ottla, 1)?;
    let destination = lab.cluster("destination", Software::Ottla, 1)?;
    let restored = lab.cluster("restored", Software::Ottla, 1)?;
    let workload = Workload::begin(lab, &source)?;
    drill::wait_until_aged(lab, &source)?;
    drill::create_mirror(lab, &source, &destination)?;
    let acknowledged = workload.acknowledged();
    lab.succeeds(&format!("backup run {} --to URL --once", at(&source)))?;
    drill::fail_over(lab, &mut source, &destination, workload)?;
    lab.succeeds(&format!("mirror delete {MIRROR} {} --yes", at(&destination)))?;
    lab.succeeds(&format!("restore --from URL {} --yes", at(&restored)))?;
    for (name, mut nodes) in [("restored", restored), ("failed over", destination)] {
        let before = Snapshot::of_copy(&nodes)?;
        nodes.stop(1)?;
        nodes.give(1, System::Apache)?;
        nodes.start_and_wait()?;
        let after = Snapshot::of_copy(&nodes)?;
        check::nothing_lost(&before, &after)
            .and_then(|()| check::released(&before, &after, &acknowledged))
            // Apache Kafka remembers the copied producers, but must not allocate their IDs.
            .and_then(|()| drill::probe(&nodes, false))
            .and_then(|()| drill::continue_on(lab, &nodes, &after))
            .with_context(|| format!("Apache Kafka on the cluster that was {name}"))?;
    }
    Ok(())
}

fn refused_in_mixed_cluster(lab: &Lab) -> Result<()> {
    let source = lab.cluster("source", Software::Ottla, 1)?;
    write_topic(&source, "orders", &[], &["one"])?;
    lab.succeeds(&format!("backup run {} --to URL --once", at(&source)))?;
    let mut mixed = lab.format("mixed", Software::Ottla, 3, &[])?;
    mixed.give(3, System::Apache)?;
    mixed.start_and_wait()?;
    let restore = format!("restore --from URL {} --yes", at(&mixed));
    lab.fails(&restore, "Apache Kafka")?;
    lab.fails(
        &format!("mirror create {MIRROR} {} --source {}", at(&mixed), source.bootstrap()),
        "Apache Kafka",
    )?;
    ensure_no_topic(&mixed)?;

    mixed.stop(3)?;
    mixed.give(3, System::Ottla)?;
    mixed.start_and_wait()?;
    lab.succeeds(&restore)?;
    ensure_values(&mixed, "orders", &["one"])
}

// ---- helpers for the groups

/// Creates a topic with one partition, and appends a batch for each value.
fn write_topic(nodes: &Nodes, topic: &str, configs: &[(&str, &str)], values: &[&str]) -> Result<()> {
    workload::create_topic(nodes, topic, 1, configs)?;
    write(nodes, topic, values)
}

fn write(nodes: &Nodes, topic: &str, values: &[&str]) -> Result<()> {
    values
        .iter()
        .try_for_each(|value| workload::append(nodes, topic, 0, &workload::batch_of(value)).map(drop))
}

fn ensure_values(nodes: &Nodes, topic: &str, expected: &[&str]) -> Result<()> {
    let log = Log::read(nodes, topic, 0, Isolation::Committed)?;
    let found: Vec<&str> = log.values().collect();
    ensure!(found == expected, "{topic} has {found:?}, not {expected:?}");
    Ok(())
}

/// Fails if the cluster has a topic other than those of the coordinators and the audit log.
fn ensure_no_topic(nodes: &Nodes) -> Result<()> {
    let topics = nodes.view()?.partitions.into_keys().map(|(topic, _)| topic);
    let internal = ["__consumer_offsets", "__transaction_state", "__ottla_audit"];
    let created: Vec<String> = topics.filter(|topic| !internal.contains(&topic.as_str())).collect();
    ensure!(created.is_empty(), "the command has created {created:?}");
    Ok(())
}
