//! Checks the dependencies in `cargo metadata` against the layers in `docs/internals/architecture.md`.

use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::Value;

use super::{Finding, Source};
use ottla_harness::process;

/// A workspace crate, its layer, and the crates in lower layers that it may use (`None`: all of them).
struct CrateRule {
    name: &'static str,
    layer: u8,
    uses: Option<&'static [&'static str]>,
}

const fn rule(name: &'static str, layer: u8, uses: Option<&'static [&'static str]>) -> CrateRule {
    CrateRule { name, layer, uses }
}

/// Ids and other basic types, which every layer may use.
const BASE: &str = "ottla-base";

/// The calls that differ between operating systems. Only the crates in [`PLATFORM_USERS`] may depend on it.
const PLATFORM: &str = "ottla-platform";
const PLATFORM_USERS: &[&str] = &[
    "ottla-log",
    "ottla-broker",
    "ottla-cli",
    "ottla-tools",
    "ottla-ops",
    "ottla-server",
    "ottla-testing",
    LOCAL_CLUSTER,
];

const RULES: &[CrateRule] = &[
    rule(BASE, 0, Some(&[])),
    rule(PLATFORM, 0, Some(&[])),
    rule("ottla-kerberos", 0, Some(&[])),
    rule("ottla-pattern", 0, Some(&[])),
    rule("ottla-records", 0, Some(&[])),
    rule("ottla-protocol", 0, Some(&[])),
    rule("ottla-schemas", 1, Some(&["ottla-pattern"])),
    rule("ottla-status", 0, Some(&[])),
    rule("ottla-http", 0, Some(&[])),
    rule("ottla-log", 1, Some(&["ottla-records"])),
    rule("ottla-registry", 2, Some(&["ottla-schemas"])),
    rule("ottla-import", 1, Some(&["ottla-protocol", "ottla-records"])),
    rule("ottla-raft", 1, Some(&[])),
    rule("ottla-coordinator", 1, Some(&["ottla-protocol", "ottla-records"])),
    rule("ottla-groups", 2, Some(&["ottla-coordinator", "ottla-pattern", "ottla-protocol", "ottla-records"])),
    rule("ottla-transactions", 2, Some(&["ottla-coordinator", "ottla-protocol", "ottla-records"])),
    rule("ottla-share", 2, Some(&["ottla-coordinator", "ottla-protocol", "ottla-records"])),
    rule("ottla-metadata", 1, Some(&["ottla-protocol"])),
    rule("ottla-config", 1, Some(&["ottla-pattern"])),
    rule("ottla-security", 1, Some(&["ottla-kerberos", "ottla-pattern", "ottla-protocol"])),
    rule("ottla-replication", 1, Some(&[])),
    rule("ottla-tables", 1, Some(&[])),
    rule("ottla-tiering", 1, Some(&["ottla-protocol"])),
    rule(
        "ottla-remote-storage",
        2,
        Some(&["ottla-config", "ottla-records", "ottla-security", "ottla-tiering"]),
    ),
    rule(
        "ottla-metrics",
        2,
        Some(&[
            "ottla-config",
            "ottla-metadata",
            "ottla-pattern",
            "ottla-protocol",
            "ottla-records",
            "ottla-status",
        ]),
    ),
    rule("ottla-audit", 2, Some(&["ottla-config", "ottla-metadata", "ottla-protocol"])),
    rule("ottla-quota", 2, Some(&["ottla-config", "ottla-metadata", "ottla-status"])),
    rule("ottla-quorum", 2, Some(&["ottla-raft", "ottla-log", "ottla-records"])),
    rule(
        "ottla-replica",
        2,
        Some(&[
            "ottla-config",
            "ottla-import",
            "ottla-log",
            "ottla-protocol",
            "ottla-records",
            "ottla-replication",
            "ottla-tiering",
        ]),
    ),
    rule(
        "ottla-client",
        2,
        Some(&[
            "ottla-config",
            "ottla-kerberos",
            "ottla-protocol",
            "ottla-records",
            "ottla-security",
            "ottla-status",
        ]),
    ),
    rule(
        "ottla-controller",
        3,
        Some(&[
            "ottla-quorum",
            "ottla-metadata",
            "ottla-protocol",
            "ottla-raft",
            "ottla-records",
            "ottla-replication",
        ]),
    ),
    rule(
        "ottla-format",
        3,
        Some(&["ottla-config", "ottla-log", "ottla-metadata", "ottla-quorum", "ottla-raft"]),
    ),
    rule("ottla-raft-grpc", 3, Some(&["ottla-quorum", "ottla-raft", "ottla-log"])),
    rule("ottla-cli", 3, Some(&["ottla-client", "ottla-config", "ottla-protocol", "ottla-security"])),
    rule(
        "ottla-admin",
        3,
        Some(&[
            "ottla-client",
            "ottla-config",
            "ottla-import",
            "ottla-metadata",
            "ottla-pattern",
            "ottla-protocol",
            "ottla-records",
            "ottla-schemas",
            "ottla-security",
            "ottla-status",
        ]),
    ),
    rule(
        "ottla-backup",
        4,
        Some(&[
            "ottla-admin",
            "ottla-client",
            "ottla-http",
            "ottla-import",
            "ottla-protocol",
            "ottla-records",
            "ottla-remote-storage",
            "ottla-status",
        ]),
    ),
    rule(
        "ottla-rest",
        4,
        Some(&[
            "ottla-admin",
            "ottla-client",
            "ottla-http",
            "ottla-metadata",
            "ottla-pattern",
            "ottla-protocol",
            "ottla-records",
            "ottla-schemas",
        ]),
    ),
    rule(
        "ottla-iceberg",
        4,
        Some(&[
            "ottla-admin",
            "ottla-client",
            "ottla-config",
            "ottla-import",
            "ottla-protocol",
            "ottla-records",
            "ottla-remote-storage",
            "ottla-schemas",
            "ottla-status",
            "ottla-tables",
        ]),
    ),
    rule("ottla-broker", 5, None),
    rule(
        "ottla-record-tools",
        4,
        Some(&[
            "ottla-admin",
            "ottla-cli",
            "ottla-client",
            "ottla-pattern",
            "ottla-protocol",
            "ottla-records",
            "ottla-tiering",
        ]),
    ),
    rule("ottla-tools", 6, None),
    rule(
        "ottla-ops",
        6,
        Some(&[
            "ottla-admin",
            "ottla-audit",
            "ottla-client",
            "ottla-config",
            "ottla-http",
            "ottla-metadata",
            "ottla-protocol",
            "ottla-records",
            "ottla-schemas",
            "ottla-security",
            "ottla-status",
        ]),
    ),
    rule("ottla-server", 7, None),
    rule("ottla-testing", 7, None),
];

/// Packages outside the layers. Except for [`LOCAL_CLUSTER`], no layered crate may depend on them.
const UNLAYERED: &[&str] = &["xtask", "ottla-sim", HARNESS, BASIC_TESTS, SYSTEM_TESTS, LOCAL_CLUSTER];

/// Code shared by `xtask` and the system tests.
const HARNESS: &str = "ottla-harness";

/// The black-box tests of the binary. `cargo xtask` runs them, and they link no layered crate.
const SYSTEM_TESTS: &str = "ottla-system-tests";

/// The black-box tests of the test command, and the nodes and clients that [`SYSTEM_TESTS`] uses too.
const BASIC_TESTS: &str = "ottla-basic-tests";

/// Also outside the layers. It supervises the processes of `ottla dev`, and the examples use it too.
const LOCAL_CLUSTER: &str = "ottla-local-cluster";

/// Third-party crates that only the listed crates may use outside tests.
const RESTRICTED: &[(&str, &[&str])] = &[
    (
        "tokio",
        &[
            "ottla-admin",
            "ottla-backup",
            "ottla-iceberg",
            "ottla-client",
            "ottla-http",
            "ottla-quota",
            "ottla-rest",
            "ottla-broker",
            "ottla-raft-grpc",
            "ottla-remote-storage",
            "ottla-cli",
            "ottla-record-tools",
            "ottla-tools",
            "ottla-ops",
            "ottla-server",
        ],
    ),
    ("anyhow", &["ottla-server", "ottla-sim", LOCAL_CLUSTER, HARNESS, BASIC_TESTS, SYSTEM_TESTS, "xtask"]),
    ("memmap2", &["ottla-log"]),
    ("clap", &["ottla-tools", "ottla-server", "ottla-sim"]),
    ("tracing-subscriber", &["ottla-server"]),
    ("mimalloc", &["ottla-server", "ottla-sim"]),
    ("object_store", &["ottla-remote-storage"]),
    ("aws-lc-rs", &["ottla-backup", "ottla-security", "ottla-remote-storage", SYSTEM_TESTS]),
    ("rustls", &["ottla-security"]),
];

/// Returns the workspace's `cargo metadata`, without dependencies.
pub fn metadata() -> Result<Value> {
    let mut cargo = process::cargo();
    cargo.args(["metadata", "--no-deps", "--format-version", "1", "--offline"]);
    let text = process::checked(&mut cargo, Duration::from_secs(120))?;
    serde_json::from_str(&text).context("cargo metadata")
}

fn packages(metadata: &Value) -> Result<&Vec<Value>> {
    metadata["packages"].as_array().context("cargo metadata lists packages")
}

/// The names of the workspace's packages.
pub fn names(metadata: &Value) -> Result<Vec<String>> {
    Ok(packages(metadata)?.iter().filter_map(|p| p["name"].as_str().map(str::to_owned)).collect())
}

/// Returns every forbidden dependency.
pub fn check(metadata: &Value) -> Result<Vec<Finding>> {
    let names = names(metadata)?;
    let mut findings = Vec::new();
    for package in packages(metadata)? {
        let name = package["name"].as_str().context("a package has a name")?;
        let example = package["manifest_path"].as_str().is_some_and(|p| p.contains("/examples/"));
        if !example && !UNLAYERED.contains(&name) && !RULES.iter().any(|r| r.name == name) {
            findings.push(Finding::new(name, "has no layer: add it to xtask/src/tidy/layers.rs"));
        }
        for dependency in package["dependencies"].as_array().into_iter().flatten() {
            let to = dependency["name"].as_str().context("a dependency has a name")?;
            let kind = dependency["kind"].as_str().unwrap_or("normal");
            let fault = if names.iter().any(|n| n == to) {
                check_internal(name, to, kind, example)
            } else {
                check_external(name, to, kind, example)
            };
            findings.extend(fault.map(|message| Finding::new(name, message)));
        }
    }
    Ok(findings)
}

/// Checks a dependency between two workspace crates.
fn check_internal(from: &str, to: &str, kind: &str, example: bool) -> Option<String> {
    let dependency = format!("{kind} dependency on {to}");
    if to == PLATFORM {
        let allowed = PLATFORM_USERS.contains(&from);
        return (!allowed).then(|| format!("{dependency}: only {} may use it", PLATFORM_USERS.join(", ")));
    }
    // The simulator runs the state machines of the lower layers; the other test packages see only what a user
    // sees.
    if from == "ottla-sim" && RULES.iter().any(|rule| rule.name == to && rule.layer <= 3) {
        return None;
    }
    if matches!(
        (from, to),
        ("xtask", HARNESS)
            | (BASIC_TESTS | SYSTEM_TESTS, HARNESS | LOCAL_CLUSTER)
            | (SYSTEM_TESTS, BASIC_TESTS)
    ) {
        return None;
    }
    if UNLAYERED.contains(&from) {
        return Some(format!("{dependency}: this package may not depend on other workspace crates"));
    }
    if to == LOCAL_CLUSTER && (example || matches!(from, "ottla-server" | "ottla-testing")) {
        return None;
    }
    let Some(target) = RULES.iter().find(|r| r.name == to) else {
        return Some(format!("{dependency}: packages outside the layers may not be dependencies"));
    };
    let Some(source) = RULES.iter().find(|r| r.name == from) else {
        return (!example).then(|| format!("{dependency}: this package has no layer"));
    };
    if to == BASE && from != BASE {
        return None;
    }
    if target.layer >= source.layer {
        return Some(format!(
            "{dependency}: layer {} may not depend on layer {}",
            source.layer, target.layer
        ));
    }
    match source.uses {
        // Tests may use any crate of a lower layer.
        Some(uses) if kind == "normal" && !uses.contains(&to) => Some(format!(
            "{dependency}: it may use only {}",
            if uses.is_empty() { "nothing".into() } else { uses.join(", ") }
        )),
        _ => None,
    }
}

/// Checks a dependency on a third-party crate.
fn check_external(from: &str, to: &str, kind: &str, example: bool) -> Option<String> {
    let (_, users) = RESTRICTED.iter().find(|(name, _)| *name == to)?;
    let allowed = kind == "dev" || example || users.contains(&from);
    (!allowed).then(|| format!("{kind} dependency on {to}: only {} may use it", users.join(", ")))
}

/// Checks the keys that every crate's manifest must have.
pub fn manifests(sources: &[Source], crates: &[String]) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut seen = 0;
    for source in sources.iter().filter(|s| s.path.ends_with("Cargo.toml") && s.path != "Cargo.toml") {
        let text = source.text.as_deref().unwrap_or_default();
        if !text.contains("[package]") || text.contains("[workspace]") {
            continue;
        }
        seen += 1;
        for line in ["version.workspace = true", "edition.workspace = true", "license.workspace = true"] {
            if !text.contains(line) {
                findings.push(Finding::new(&source.path, format!("must contain `{line}`")));
            }
        }
        if !text.contains("[lints]\nworkspace = true") {
            findings.push(Finding::new(&source.path, "must inherit the workspace's lints"));
        }
        if !text.lines().any(|l| l.starts_with("description = \"")) {
            findings.push(Finding::new(&source.path, "must have a description"));
        }
    }
    if seen < crates.len() {
        findings.push(Finding::new(
            "Cargo.toml",
            format!("{} packages, but {seen} manifests in git", crates.len()),
        ));
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn package(name: &str, dependencies: Value) -> Value {
        serde_json::json!({ "name": name, "manifest_path": format!("/x/crates/{name}/Cargo.toml"), "dependencies": dependencies })
    }

    fn faults(from: &str, dependencies: Value) -> Vec<String> {
        let mut packages: Vec<Value> =
            RULES.iter().filter(|r| r.name != from).map(|r| package(r.name, serde_json::json!([]))).collect();
        packages.push(package(LOCAL_CLUSTER, serde_json::json!([])));
        if from != "xtask" {
            packages.push(package("xtask", serde_json::json!([])));
        }
        packages.push(package(from, dependencies));
        let findings = check(&serde_json::json!({ "packages": packages })).expect("well formed");
        findings.into_iter().map(|f| f.message).collect()
    }

    #[test]
    fn only_listed_dependencies_on_lower_layers_are_allowed() {
        use serde_json::json;
        assert!(faults("ottla-log", json!([{"name": "ottla-records", "kind": null}])).is_empty());
        assert_eq!(faults("ottla-log", json!([{"name": "ottla-protocol", "kind": null}])).len(), 1);
        assert_eq!(faults("ottla-log", json!([{"name": "ottla-raft", "kind": "dev"}])).len(), 1);
        assert_eq!(faults("ottla-records", json!([{"name": "ottla-broker", "kind": null}])).len(), 1);
        assert_eq!(faults("xtask", json!([{"name": "ottla-records", "kind": null}])).len(), 1);
        assert_eq!(faults("ottla-log", json!([{"name": "xtask", "kind": null}])).len(), 1);
        assert!(faults("ottla-records", json!([{"name": "ottla-base", "kind": null}])).is_empty());
        assert_eq!(faults("ottla-base", json!([{"name": "ottla-records", "kind": null}])).len(), 1);
        assert!(
            faults("ottla-system-tests", json!([{"name": "ottla-local-cluster", "kind": null}])).is_empty()
        );
        assert_eq!(faults("ottla-system-tests", json!([{"name": "ottla-client", "kind": null}])).len(), 1);
        assert!(faults("ottla-broker", json!([{"name": "ottla-quorum", "kind": null}])).is_empty());
        assert!(faults("ottla-server", json!([{"name": "ottla-local-cluster", "kind": null}])).is_empty());
        assert_eq!(faults("ottla-broker", json!([{"name": "ottla-local-cluster", "kind": null}])).len(), 1);
        assert_eq!(faults("ottla-newcomer", json!([])).len(), 1);
    }

    #[test]
    fn the_console_uses_the_admin_crate_and_never_the_tools() {
        use serde_json::json;
        assert!(faults("ottla-ops", json!([{"name": "ottla-admin", "kind": null}])).is_empty());
        for kind in [Value::Null, json!("dev")] {
            assert_eq!(faults("ottla-ops", json!([{"name": "ottla-tools", "kind": kind}])).len(), 1);
        }
    }

    #[test]
    fn some_external_crates_are_restricted() {
        use serde_json::json;
        assert_eq!(faults("ottla-quorum", json!([{"name": "tokio", "kind": null}])).len(), 1);
        assert!(faults("ottla-quorum", json!([{"name": "anyhow", "kind": "dev"}])).is_empty());
        assert!(faults("ottla-broker", json!([{"name": "tokio", "kind": null}])).is_empty());
        assert_eq!(faults("ottla-broker", json!([{"name": "anyhow", "kind": null}])).len(), 1);
    }
}
