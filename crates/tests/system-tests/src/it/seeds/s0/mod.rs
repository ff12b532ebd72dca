//! S0: three named hosts, from the download to the consumer, followed by the loss of one host.

mod cluster;
mod install;
mod nodes;
mod topics;

use anyhow::Result;

use super::Release;
use super::checklist::Checklist;
use super::host::{Host, Lan, Shell};
use super::vi;

/// The tutorial's id.
const ID: &str = "L5PYZLFDQZGPtCwp-Yj2lg";
const FILE: &str = "config/kraft/server.properties";
const DATA: &str = "/tmp/kraft-combined-logs";
const VOTERS: &str = "controller.quorum.voters=1@kafka1.mydomain.com:9093,2@kafka2.mydomain.com:9093,3@kafka3.mydomain.com:9093";

/// The three hosts, each with a shell in its installation.
struct Site<'h> {
    sh: Vec<Shell<'h>>,
}

impl<'h> Site<'h> {
    /// The shell on host 1, 2, 3.
    fn on(&self, id: usize) -> &Shell<'h> {
        &self.sh[id - 1]
    }

    /// Applies the tutorial's changes to the configuration of node `id`.
    fn edit(&self, id: usize) -> Result<()> {
        vi(
            &self.on(id).cwd.join(FILE),
            &[
                &format!("node.id={id}"),
                VOTERS,
                &format!("listeners=PLAINTEXT://kafka{id}:9092,CONTROLLER://kafka{id}:9093"),
                "inter.broker.listener.name=PLAINTEXT",
                &format!("advertised.listeners=PLAINTEXT://kafka{id}.mydomain.com:9092"),
                "num.partitions=6",
                "offsets.topic.replication.factor=2",
                "transaction.state.log.replication.factor=2",
            ],
        )
    }
}

pub fn replay(checklist: &mut Checklist, release: &Release) -> Result<()> {
    let lan = Lan::new('a')?;
    let names: String =
        (1..=3).map(|id| format!("10.20.0.{id} kafka{id}.mydomain.com kafka{id}\n")).collect();
    let machine = |id: usize| lan.machine(&format!("kafka{id}"), &[&format!("10.20.0.{id}/24")], &names);
    let hosts: Vec<Host> = (1..=3).map(machine).collect::<Result<_>>()?;
    install::first(checklist, &hosts[0], release)?;
    let site = Site {
        sh: hosts
            .iter()
            .enumerate()
            .map(|(at, host)| match at {
                0 => Ok(host.shell(host.work().join("kafka"))),
                _ => release.unpack(host),
            })
            .collect::<Result<_>>()?,
    };
    install::scripts(checklist, site.on(1));
    nodes::slips(checklist, &site)?;
    nodes::formats(checklist, &site)?;
    cluster::not_running(checklist, &site);
    cluster::starts(checklist, &site)?;
    cluster::asked(checklist, &site);
    topics::created(checklist, &site);
    topics::console(checklist, &site)?;
    topics::internal(checklist, &site);
    cluster::one_goes(checklist, &site)?;
    nodes::refused(checklist, &site)?;
    checklist.not_run("S0-34", "screenshots; their commands are tested by S0-03, S0-05, S0-22, S0-29, S0-30");
    Ok(())
}
