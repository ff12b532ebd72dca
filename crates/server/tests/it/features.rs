//! Tests that `kafka-features` describes and upgrades stable and unstable feature levels as Apache Kafka 4.4
//! does.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use ottla_local_cluster::{Quorum, Topology};

use crate::support::{OTTLA, ready_cluster};

fn features(words: &[&str]) -> Result<(bool, String)> {
    let output = Command::new(OTTLA).arg("kafka-features").args(words).output()?;
    let text = [output.stdout, output.stderr].concat();
    Ok((output.status.success(), String::from_utf8(text)?))
}

/// Returns the highest supported and the finalized level of `metadata.version`.
fn metadata_version(flag: &str, port: u16) -> Result<(String, String)> {
    let (_, text) = features(&[flag, &format!("localhost:{port}"), "describe"])?;
    let line =
        text.lines().find(|line| line.starts_with("Feature: metadata.version ")).context(text.clone())?;
    let after = |name: &str| line.split(name).nth(1)?.split_whitespace().next().map(str::to_owned);
    Ok((
        after("SupportedMaxVersion:").context("a level")?,
        after("FinalizedVersionLevel:").context("a level")?,
    ))
}

#[test]
fn unstable_levels_are_described_as_in_apache_kafka() -> Result<()> {
    // In Apache Kafka, controllers follow the setting for unstable APIs, and brokers the one for unstable
    // features.
    for (key, of_broker, of_controller, finalized) in [
        ("unstable.feature.versions.enable", "4.5-IV0", "4.4-IV2", "4.5-IV0"),
        ("unstable.api.versions.enable", "4.4-IV2", "4.5-IV0", "4.3-IV0"),
    ] {
        let cluster = ready_cluster(Topology::combined(1).with(key, "true"))?;
        let node = &cluster.nodes()[0];
        let (port, controller_port) =
            (node.port.context("broker")?, node.controller_port.context("controller")?);
        let versions = metadata_version("--bootstrap-server", port)?;
        ensure!(versions == (of_broker.to_owned(), finalized.to_owned()), "{key}: {versions:?}");
        let versions = metadata_version("--bootstrap-controller", controller_port)?;
        ensure!(versions == (of_controller.to_owned(), finalized.to_owned()), "{key}: {versions:?}");
        let at = format!("localhost:{port}");
        let (done, text) = features(&["--bootstrap-server", &at, "upgrade", "--metadata", "4.5-IV0"])?;
        ensure!(done == (finalized == "4.5-IV0"), "{key}: {text}");
        if finalized == "4.3-IV0" {
            let (done, text) = features(&["--bootstrap-server", &at, "upgrade", "--release-version", "4.4"])?;
            ensure!(done && text.contains("metadata.version was upgraded to 33."), "{text}");
            ensure!(text.contains("share.version was upgraded to 2."), "{text}");
            ensure!(
                metadata_version("--bootstrap-server", port)?.1 == "4.4-IV2",
                "the upgrade must be visible immediately"
            );
            let (done, text) = features(&["--bootstrap-server", &at, "downgrade", "--metadata", "4.3-IV0"])?;
            ensure!(!done && text.contains("Refusing to perform the requested downgrade"), "{text}");
        }
    }
    Ok(())
}

#[test]
fn a_change_of_release_keeps_a_static_quorum() -> Result<()> {
    let cluster = ready_cluster(Topology::combined(1).quorum(Quorum::Static))?;
    let at = format!("localhost:{}", cluster.nodes()[0].port.context("broker")?);
    let (done, text) =
        features(&["--bootstrap-server", &at, "downgrade", "--release-version", "4.3", "--dry-run"])?;
    ensure!(done && text.contains("metadata.version can be downgraded"), "{text}");
    let (done, text) = features(&["--bootstrap-server", &at, "upgrade", "--release-version", "4.4"])?;
    ensure!(
        done && text.contains("kraft.version stays at 0") && !text.contains("kraft.version was"),
        "{text}"
    );
    Ok(())
}
