//! One node with a backup, and another that mirrors it: a lagging copy, a lost source, a gap, and a recreated and an unreadable topic.

use std::net::TcpStream;
use std::process::Command;

use anyhow::Result;

use super::prometheus::Prometheus;
use crate::batch::{self, Batch};
use crate::cluster::rig::{Program, Rig, TIMEOUT, wait_for};
use crate::process::{self, scratch};
use crate::programs;
use crate::server::{System, free_ports};

pub const ALERTS: &[&str] = &[
    "OttlaBackupDown",
    "OttlaBackupGap",
    "OttlaBackupTopicsFailed",
    "OttlaMirrorLagHigh",
    "OttlaMirrorPointOld",
    "OttlaMirrorTopicsFailed",
    "OttlaRestorePointOld",
];

fn ottla(name: &str, arguments: &[&str], rig: &Rig) -> Result<Command> {
    let mut command = System::Ottla.program(name)?;
    command.args(arguments).args(["--bootstrap-server", &format!("127.0.0.1:{}", rig.node(1).port)]);
    Ok(command)
}

pub fn run() -> Result<()> {
    let dir = scratch("monitoring-recovery")?;
    let program = Program::of(System::Ottla);
    let authorizer = [
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
    ];
    let mut source = Rig::started(&program, &scratch("monitoring-recovery-source")?, 1, &authorizer)?;
    let mut standby = Rig::new(&program, &dir, 1)?;
    standby.cluster_id = "StandbyOfTheMonitoredA".to_owned();
    standby.start()?;
    source.topic("events", 1, &[])?;
    source.topic("scratch", 1, &[])?;
    let produce = |source: &Rig| {
        let batch = Batch::of(batch::record(0, &[b'x'; 100_000]), 1).bytes();
        let mut client = source.node(1).client()?;
        (0..200).try_for_each(|_| client.produce("events", &[0], &batch).map(drop))
    };
    let mirror = |arguments: &[&str]| process::checked(&mut ottla("mirror", arguments, &standby)?, TIMEOUT);
    mirror(&["create", "dr", "--no-acls", "--source", &format!("127.0.0.1:{}", source.node(1).port)])?;
    let [port] = free_ports()?;
    let (url, address) = (format!("file://{}", dir.join("store").display()), format!("127.0.0.1:{port}"));
    let start_backup = |source: &Rig| {
        let command = ottla("backup", &["run", "--to", &url, "--metrics-address", &address], source)?;
        programs::Program::start(&dir, "backup", command)
    };
    let backup = start_backup(&source)?;
    // Until the backup has bound its port, Prometheus would be given the same one.
    wait_for("the backup's metrics", || Ok(TcpStream::connect(&address)?))?;
    let mut prometheus = Prometheus::start_with_backup(&dir, &[standby.node(1).ops_port], Some(port))?;
    mirror(&["status", "dr", "--wait", "60"])?;
    prometheus.wait_for_data("ottla_backup_gaps_total == 0")?;

    let old = ["OttlaRestorePointOld", "OttlaMirrorPointOld"];
    old.iter().try_for_each(|alert| prometheus.resolves(alert))?;
    prometheus.inject(&old, || source.stop())?;
    mirror(&["pause", "dr"])?;
    prometheus.resolves("OttlaMirrorPointOld")?;
    source.start()?;
    prometheus.resolves("OttlaRestorePointOld")?;

    prometheus.inject(&["OttlaBackupDown"], || backup.end(true))?;
    prometheus.inject(&["OttlaMirrorLagHigh"], || {
        produce(&source)?;
        mirror(&["resume", "dr", "--throttle", "10000"])
    })?;
    mirror(&["resume", "dr", "--throttle", "1000000000"])?;
    prometheus.resolves("OttlaMirrorLagHigh")?;
    let _backup = prometheus.inject(&["OttlaBackupGap"], || {
        source.node(1).client()?.delete_records("events", 100)?;
        start_backup(&source)
    })?;
    prometheus.resolves("OttlaBackupDown")?;

    prometheus.inject(&["OttlaMirrorTopicsFailed"], || {
        source.delete_topic("scratch")?;
        source.topic("scratch", 1, &[])
    })?;
    prometheus.inject(&["OttlaBackupTopicsFailed"], || {
        let only_describe =
            ["--add", "--allow-principal", "User:ANONYMOUS", "--operation", "Describe", "--topic", "scratch"];
        process::checked(&mut ottla("kafka-acls", &only_describe, &source)?, TIMEOUT)
    })?;
    standby.check()?;
    prometheus.finish(ALERTS)
}
