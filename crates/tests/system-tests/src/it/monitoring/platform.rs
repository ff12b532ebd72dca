//! The alerts that announce tomorrow's trouble: an expiring certificate, a missed backup, and audit events that were not stored.

use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use anyhow::Result;

use super::prometheus::Prometheus;
use crate::batch::{self, Batch};
use crate::cluster::rig::{Program, Rig, TIMEOUT};
use crate::process::{self, scratch};
use crate::server::System;

pub const ALERTS: &[&str] = &[
    "OttlaAuditEventsUnstored",
    "OttlaBackupOverdue",
    "OttlaCertificateExpiring",
    "OttlaTableFailing",
    "OttlaTableGap",
];

/// How late a scheduled backup may be, at least.
const GRACE: Duration = Duration::from_secs(300);

pub fn run() -> Result<()> {
    let dir = scratch("monitoring-platform")?;
    let issue = |days: u32| {
        let script = format!(
            "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=node -days {days} -keyout key -out cert && \
             cat key cert >new && mv new node.pem"
        );
        process::checked(Command::new("sh").args(["-c", &script]).current_dir(&dir), TIMEOUT)
    };
    issue(365)?;
    let mut rig = Rig::new(&Program::of(System::Ottla), &dir, 1)?;
    // With TLS on a client listener, the scraper would need a login.
    rig.nodes[0].set("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:SSL");
    rig.nodes[0].set("ssl.endpoint.identification.algorithm", "");
    rig.nodes[0].set("ssl.truststore.type", "PEM");
    rig.nodes[0].set("ssl.truststore.location", dir.join("cert").display());
    rig.nodes[0].set("ssl.keystore.type", "PEM");
    rig.nodes[0].set("ssl.keystore.location", dir.join("node.pem").display());
    let warehouse = dir.join("warehouse");
    rig.nodes[0].set("ottla.iceberg.warehouse", format!("file://{}", warehouse.display()));
    rig.start()?;
    rig.topic("events", 1, &[])?;
    let mut prometheus = Prometheus::start(&dir, &rig)?;
    let ottla = |name: &str, arguments: &[&str]| {
        let mut command = System::Ottla.program(name)?;
        command.args(arguments).args(["--bootstrap-server", &format!("127.0.0.1:{}", rig.node(1).port)]);
        process::checked(&mut command, TIMEOUT)
    };
    let url = format!("file://{}", dir.join("store").display());
    let back_up = || ottla("backup", &["run", "--to", &url, "--once", "--interval", "1s"]);
    back_up()?;
    prometheus.wait_for_data("ottla_cluster_backup_overdue == 0")?;

    prometheus.inject(&["OttlaCertificateExpiring"], || issue(1))?;
    issue(365)?;
    prometheus.resolves("OttlaCertificateExpiring")?;

    // A file in the place of the tables' folder makes every upload fail.
    std::fs::create_dir_all(&warehouse)?;
    std::fs::write(warehouse.join("kafka"), "")?;
    prometheus.inject(&["OttlaTableFailing"], || {
        rig.topic("table", 1, &[("ottla.iceberg.mode", "auto")])?;
        sleep(Duration::from_secs(30));
        Ok(())
    })?;
    prometheus.inject(&["OttlaTableGap"], || {
        let mut client = rig.node(1).client()?;
        client.produce("table", &[0], &Batch::of(batch::record(0, b"x"), 1).bytes())?;
        client.delete_records("table", 1)?;
        Ok(std::fs::remove_file(warehouse.join("kafka"))?)
    })?;
    prometheus.resolves("OttlaTableFailing")?;

    prometheus.inject(&["OttlaAuditEventsUnstored", "OttlaBackupOverdue"], || {
        // No event fits into such a batch, starting with the one about this change.
        ottla(
            "kafka-configs",
            &["--alter", "--topic", "__ottla_audit", "--add-config", "max.message.bytes=100"],
        )?;
        rig.topic("later", 1, &[])?;
        sleep(GRACE);
        Ok(())
    })?;
    back_up()?;
    prometheus.resolves("OttlaBackupOverdue")?;
    prometheus.finish(ALERTS)
}
