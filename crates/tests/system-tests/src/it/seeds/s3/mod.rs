//! S3: a lecture. An existing node becomes broker and controller, and a second broker joins it. The
//! lecturer's computer runs kafka-python 2.0.2 and NiFi's Java clients. Then broker 2 is killed.

mod clients;
mod failover;
mod groups;
mod nodes;

use anyhow::Result;

use super::Release;
use super::checklist::Checklist;
use super::host::{Host, Lan, Shell};
use crate::clients::python;
use crate::machine::Need;

const ONE: &str = "192.168.56.101";
const TWO: &str = "192.168.57.101";
const BOTH: &str = "192.168.56.101:9092,192.168.57.101:9092";
const DATA: &str = "/tmp/kraft-combined-logs";
const FILE: &str = "config/kraft/server.properties";

/// The two virtual machines and the computer that they run on.
struct Site<'h> {
    pc: &'h Host,
    /// Shells in the installations on the first VM, the second VM and the host computer.
    sh1: Shell<'h>,
    sh2: Shell<'h>,
    own: Shell<'h>,
}

impl Site<'_> {
    /// Runs a tool on the first VM with both bootstrap servers.
    fn tool(&self, line: &str) -> Result<super::command_output::CommandOutput> {
        let (tool, rest) = line.split_once(' ').unwrap_or((line, ""));
        self.sh1.run(&format!("./bin/{tool} --bootstrap-server {BOTH} {rest}"))
    }

    /// Returns all logs of a node.
    fn logs(shell: &Shell<'_>) -> Result<String> {
        Ok(shell.run("cat logs/*")?.stdout)
    }
}

pub fn replay(checklist: &mut Checklist, release: &Release) -> Result<()> {
    let lan = Lan::new('d')?;
    // VirtualBox's two host-only networks, with a computer that is in both.
    let one = lan.machine("ubuntu-server", &["192.168.56.101/16"], "")?;
    let two = lan.machine("ubuntu-server2", &["192.168.57.101/16"], "")?;
    let pc = lan.machine("notebook", &["192.168.56.1/16"], "")?;
    let site =
        Site { sh1: release.unpack(&one)?, sh2: release.unpack(&two)?, own: release.unpack(&pc)?, pc: &pc };
    nodes::last_week(checklist, &site)?;
    nodes::first(checklist, &site)?;
    nodes::second(checklist, &site)?;
    nodes::sockets(checklist, &site);
    let python = match Need::OlderPython.find() {
        Some(found) => Some(python::older_environment(&found)?.display().to_string()),
        None => {
            let reason = format!("the machine lacks {}", Need::OlderPython.how());
            checklist.not_run("S3-21 S3-22 S3-23 T-19 S3-25 S3-26 S3-39", &reason);
            None
        }
    };
    if let Some(python) = &python {
        groups::lecture(checklist, &site, python)?;
    }
    clients::nifi(checklist, &site)?;
    clients::files(checklist, &site)?;
    failover::killed(checklist, &site, python.as_deref())?;
    failover::controller_gone(checklist, &site)?;
    nodes::stopping(checklist, &site);
    Ok(())
}
