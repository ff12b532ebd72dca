//! Checks that the tests use the server's crates with the same features as `cargo run`.
//!
//! Cargo builds a crate with the features that any selected package needs. If a test or another package adds a feature to
//! a dependency of the server, `cargo xtask test` compiles that crate and everything above it a second time.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use ottla_harness::process;

use super::Finding;

/// Returns a finding for each of the server's crates that the workspace builds with other features.
pub fn check() -> Result<Vec<Finding>> {
    let server = tree(&["--package", "ottla-server", "--edges", "normal,build"])?;
    let workspace = tree(&["--workspace", "--edges", "normal,build,dev"])?;
    Ok(compare(&server, &workspace))
}

/// Returns a line `PACKAGE|FEATURES` for each crate that Cargo builds for this selection.
fn tree(selection: &[&str]) -> Result<String> {
    let mut cargo = process::cargo();
    cargo.args(["tree", "--prefix", "none", "--format", "{p}|{f}"]).args(selection);
    process::checked(&mut cargo, Duration::from_secs(600))
}

fn compare(server: &str, workspace: &str) -> Vec<Finding> {
    let server = crates(server);
    let mut findings = Vec::new();
    for (package, features) in crates(workspace).difference(&server) {
        let Some((_, own)) = server.iter().find(|(name, _)| name == package) else { continue };
        let added: Vec<&str> = features.difference(own).copied().collect();
        let message = format!(
            "the tests build {package} with the additional features {added:?}, which compiles it a second time; \
             do without them, or turn them on in this file"
        );
        findings.push(Finding::new("crates/server/Cargo.toml", message));
    }
    findings
}

fn crates(tree: &str) -> BTreeSet<(&str, BTreeSet<&str>)> {
    // `(*)` marks a crate that was listed before.
    let lines = tree.lines().filter_map(|line| line.trim_end_matches(" (*)").split_once('|'));
    lines.map(|(package, features)| (package, features.split_terminator(',').collect())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_added_feature_of_one_of_the_servers_crates_is_reported() {
        let server = "tokio v1.0.0|net,rt\nbytes v1.0.0|\ntokio v1.0.0|net,rt (*)";
        let workspace = "tokio v1.0.0|net,rt,test-util (*)\nbytes v1.0.0| (*)\n\nproptest v1.0.0|std";
        let findings = compare(server, workspace);
        assert_eq!(findings.len(), 1);
        assert!(findings[0].message.contains("tokio v1.0.0 with the additional features [\"test-util\"]"));
        assert!(compare(server, server).is_empty());
    }
}
