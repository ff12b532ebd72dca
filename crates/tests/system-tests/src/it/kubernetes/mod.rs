//! The Helm chart and the Kubernetes guide, on a real kube-apiserver and kubelet.
//!
//! Each scenario has a Kubernetes of its own, and its steps build on each other. A word on the command line
//! therefore selects whole scenarios: `defaults`, `template`, `ipv6`, `dual-stack`, `load` or `guide`.

mod programs;
pub mod rendering;
mod sandbox;

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, anyhow, bail, ensure};

use super::images;
use crate::guide::markdown::{self, Block, Step};
use crate::machine::Need;
use crate::retry::retry;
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
const TEMPLATE: &[(&str, &str)] = &[
    ("apply_template", "kubectl applies the output of helm template, twice, and the quorum is founded once"),
    ("apply_changed_values", "Kustomize applies changed values, and scales out and in"),
    ("superseded_removal", "a Job stops removing a node that a later change has brought back"),
    ("lost_volume_and_record", "an empty first volume waits for the other nodes, even without the ConfigMap"),
    ("all_volumes_lost", "no quorum is founded when all volumes are lost"),
    ("only_broker_volume_left", "no quorum is founded beside a broker's volume, even before its pod starts"),
    ("sync_in_phases", "in the phases of Argo CD, the hooks found a quorum and drain before a scale-down"),
];
const IPV6: &[(&str, &str)] = &[("ipv6_only", "probes, hooks, racks, the console and external clients work")];
const DUAL_STACK: &[(&str, &str)] =
    &[("upgrade_to_dual_stack", "upgrade from the chart of 136d9fea to Services with both IP families")];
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
    let mut scenarios = vec![
        ("defaults", "IPv4", functions(DEFAULTS)),
        ("template", "IPv4", functions(TEMPLATE)),
        ("ipv6", "IPv6", functions(IPV6)),
        ("dual-stack", "IPv4 IPv6", functions(DUAL_STACK)),
        ("load", "IPv4", functions(LOAD)),
        ("guide", "IPv4", guide()?),
    ];
    let names: Vec<&str> = scenarios.iter().map(|(name, ..)| *name).collect();
    scenarios.retain(|(name, ..)| tally.word().is_none_or(|word| word == *name));
    ensure!(!scenarios.is_empty(), "unknown scenario; choose one of {}", names.join(", "));

    let tools = programs::tools()?;
    let common = [programs::pause_image(&tools)?, current_image()?];
    for (scenario, families, checks) in scenarios {
        let mut images = common.to_vec();
        if scenario == "load" {
            images.push(programs::previous_image()?);
        }
        let sandbox = Sandbox::start(scenario, families, &tools, &images)?;
        if scenario == "dual-stack" {
            programs::released_chart(&sandbox.home().join("released.tar"))?;
        }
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
    retry(Duration::from_secs(block.marks.within.unwrap_or(0)), 1000, || {
        let output = sandbox.run(&text)?;
        ensure!(
            output.status.success() != block.marks.fails,
            "unexpected {}{}",
            output.status,
            output.tail()
        );
        block.shown.as_deref().map_or(Ok(()), |shown| guide::compare::output(shown, &output.stdout))
    })
}
