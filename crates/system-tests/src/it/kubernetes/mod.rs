//! The Helm chart and the Kubernetes guide, on a real kube-apiserver and kubelet.
//!
//! Each scenario has a Kubernetes of its own, and its steps build on each other. A word on the command line
//! therefore selects whole scenarios: `defaults`, `load` or `guide`.

mod programs;
mod sandbox;

use std::fs;
use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, bail, ensure};

use super::images;
use crate::guide::markdown::{self, Block, Step};
use crate::machine::Need;
use crate::server::System;
use crate::tally::Tally;
use crate::{dist, guide, process};
use sandbox::Sandbox;

pub const NEEDS: &[Need] = &[
    Need::Buildah,
    Need::Mmdebstrap,
    Need::Micromamba,
    Need::Dpkg,
    Need::Sandbox,
    Need::Namespaces,
    Need::Nftables,
    Need::Kcat,
];

const GUIDE: &str = "docs/guides/kubernetes.md";

/// The functions of `programs/kubernetes/checks.sh`, and what each proves.
const DEFAULTS: &[(&str, &str)] = &[
    ("install_defaults", "helm install without values gives a working cluster"),
    ("bad_values", "a wrong value is rejected and changes nothing"),
    ("bad_secrets", "a missing or incomplete Secret is rejected and changes nothing"),
    ("unsafe_scale_down", "a scale-down or rollback that would lose replicas is rejected"),
    ("foreign_volume", "a volume of another cluster is rejected and left unchanged"),
    ("second_stop_waits", "a second node does not stop while one is down"),
    ("cold_start", "a reinstall keeps the records, even with an empty first volume"),
    ("monitoring_resources", "the PodMonitors select the right pods, and the rules have every alert"),
];
const LOAD: &[(&str, &str)] = &[
    ("install_previous", "install 14cc782 with TLS and SCRAM, and start an acks=all producer"),
    ("upgrade_image", "upgrade to this build"),
    ("delete_pod", "delete a pod"),
    ("replace_volume", "replace a lost volume"),
    ("scale_out", "scale from 3 to 5 nodes"),
    ("scale_in", "scale from 5 to 3 nodes"),
    ("rotate_certificates", "rotate the certificate and the CA without a restart"),
    ("roll_two_pools", "roll two pools of brokers together"),
    ("no_record_is_lost", "no acknowledged record is lost"),
    ("no_isr_below_minimum", "no ISR ever fell below min.insync.replicas"),
];

/// The name and the action of a step.
type Check = (String, Box<dyn Fn(&Sandbox) -> Result<()>>);

pub fn run(tally: &mut Tally, _: System) {
    if let Err(error) = run_scenarios(tally) {
        tally.note("kubernetes: the setup", Err(error));
    }
}

fn run_scenarios(tally: &mut Tally) -> Result<()> {
    let mut scenarios =
        vec![("defaults", functions(DEFAULTS)), ("load", functions(LOAD)), ("guide", guide()?)];
    scenarios.retain(|(name, _)| tally.word().is_none_or(|word| word == *name));
    ensure!(!scenarios.is_empty(), "unknown scenario; choose one of defaults, load, guide");

    let tools = programs::tools()?;
    let common = [programs::pause_image(&tools)?, current_image()?];
    for (scenario, checks) in scenarios {
        let mut images = common.to_vec();
        if scenario == "load" {
            images.push(programs::previous_image()?);
        }
        let sandbox = Sandbox::start(scenario, &tools, &images)?;
        let failures = tally.failed().len();
        for (name, check) in checks {
            let name = format!("{scenario}: {name}");
            if tally.failed().len() > failures {
                tally.note(&name, Err(anyhow!("not reached; the logs are in {}", sandbox.logs().display())));
            } else {
                tally.check(&name, || check(&sandbox));
            }
        }
    }
    Ok(())
}

/// Builds this checkout's image under the name that the chart uses by default.
fn current_image() -> Result<PathBuf> {
    let (tree, archive) = (dist::tree(), process::scratch("kubernetes")?.join("current.tar"));
    let name = concat!("docker.io/library/ottla:", env!("CARGO_PKG_VERSION"));
    images::build(&tree, &tree.join("container/Dockerfile"), name, &archive)?;
    Ok(archive)
}

fn functions(list: &[(&str, &str)]) -> Vec<Check> {
    list.iter()
        .map(|(function, name)| script((*name).to_owned(), format!("bash /mnt/checks.sh {function}")))
        .collect()
}

/// A script that must succeed. Its lines that start with `note:` are printed.
fn script(name: String, text: String) -> Check {
    let check = move |sandbox: &Sandbox| {
        let output = sandbox.run(&text)?;
        ensure!(output.status.success(), "it failed ({}){}", output.status, output.tail());
        output
            .stdout
            .lines()
            .filter(|line| line.starts_with("note:"))
            .for_each(|line| println!("      {line}"));
        Ok(())
    };
    (name, Box::new(check))
}

fn guide() -> Result<Vec<Check>> {
    let mut checks: Vec<Check> = Vec::new();
    for step in markdown::steps(&fs::read_to_string(process::root().join(GUIDE))?)? {
        match step {
            Step::TestedBy(_) => {}
            Step::Hidden { line, text, .. } => checks.push(script(format!("{GUIDE}:{line}"), text)),
            Step::Block(block) if block.marks.not_run.is_some() => {}
            Step::Block(block) => {
                checks.push((
                    format!("{GUIDE}:{}", block.line),
                    Box::new(move |sandbox| run_block(sandbox, &block)),
                ));
            }
            other => bail!("{GUIDE} has a directive that this group does not support: {other:?}"),
        }
    }
    Ok(checks)
}

/// Runs a block of the guide in a new shell, and checks its status and output.
fn run_block(sandbox: &Sandbox, block: &Block) -> Result<()> {
    let text = guide::script(block)?;
    let deadline = Instant::now() + Duration::from_secs(block.marks.within.unwrap_or(0));
    let attempt = || {
        let output = sandbox.run(&text)?;
        ensure!(
            output.status.success() != block.marks.fails,
            "unexpected {}{}",
            output.status,
            output.tail()
        );
        block.shown.as_deref().map_or(Ok(()), |shown| guide::compare::output(shown, &output.stdout))
    };
    loop {
        match attempt() {
            Err(_) if Instant::now() < deadline => thread::sleep(Duration::from_secs(1)),
            outcome => return outcome,
        }
    }
}
