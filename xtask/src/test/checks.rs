//! The stages that run Cargo: format, lints, feature combinations, benchmarks and dependency checks.

use std::process::Command;

use anyhow::Result;
use ottla_harness::tally::Tally;
use ottla_harness::{build, process};

use super::unit;
use crate::{codegen, system_tests};

/// The crates outside the workspace that compare Ottla's libraries with others.
const COMPARISONS: [&str; 2] = ["crates/log/comparison", "crates/raft-grpc/comparison"];

pub fn tidy() -> Result<()> {
    let mut tally = Tally::new("tidy");
    tally.check("the project's rules", crate::tidy::run);
    tally.check("the generated sources match the schema", || codegen::run(true));
    tally.check("cargo fmt", || process::stream(process::cargo().args(["fmt", "--all", "--check"])));
    tally.close()
}

pub fn lint() -> Result<()> {
    let mut tally = Tally::new("lint");
    tally.check("cargo clippy", || clippy(&["--workspace", "--all-targets"]));
    tally.close()
}

fn clippy(arguments: &[&str]) -> Result<()> {
    let mut cargo = process::cargo();
    cargo.args(["clippy", "--quiet", "--keep-going"]).args(arguments).args(["--", "--deny", "warnings"]);
    process::stream(cargo.env("CARGO_TARGET_DIR", process::target()))
}

/// Runs each micro-benchmark once, and checks the comparisons with other libraries.
pub fn benchmarks() -> Result<()> {
    let mut tally = Tally::new("benchmarks");
    tally.check("every micro-benchmark runs", || {
        process::stream(process::cargo().args(["test", "--quiet", "--workspace", "--bench", "*"]))
    });
    for path in COMPARISONS {
        let manifest = format!("{path}/Cargo.toml");
        tally.check(path, || clippy(&["--locked", "--all-targets", "--manifest-path", &manifest]));
    }
    tally.close()
}

/// Tests the sets of features that the workspace build does not have.
pub fn features() -> Result<()> {
    let mut tally = Tally::new("features");
    tally.check("the binary without tiered storage and the schema registry", || {
        clippy(&["--package", "ottla-server", "--no-default-features"])
    });
    tally.check("the test cluster with the schema registry alone", || {
        let arguments = ["-p", "ottla-testing", "--features", "schema-registry", "--test", "it"];
        unit::selected("registry", &arguments, "schema_registry")
    });
    tally.check("the log without its codecs", || {
        let arguments = ["-p", "ottla-records", "-p", "ottla-log", "--no-default-features", "--lib"];
        unit::selected("codecs", &arguments, "disabled_codec")
    });
    tally.check("members of ottla-raft-grpc on simulated time", || {
        unit::selected(
            "members",
            &["-p", "ottla-raft-grpc", "--features", "simulation", "--lib"],
            "simulation",
        )
    });
    tally.check("the portable system calls", portable);
    tally.close()
}

/// Runs the system tests of single nodes and clusters on a binary that uses the portable system calls, as it does on macOS.
fn portable() -> Result<()> {
    let target = process::target().join("portable");
    let mut cargo = process::cargo();
    cargo.args(["build", "--quiet", "--package", "ottla-server", "--features", "portable"]);
    process::stream(cargo.env("CARGO_TARGET_DIR", &target))?;
    let mut tests = system_tests::command()?;
    tests.args(["it", "--set", "basic", "clusters"]);
    // macOS has no transparent huge pages, so this binary does not turn them off. They would inflate its memory use.
    tests.env("MIMALLOC_ALLOW_THP", "0");
    process::stream(tests.env("CARGO_TARGET_DIR", target).env(build::PREBUILT, "dev"))
}

/// Checks the licences, advisories and sources of the dependencies.
pub fn deny() -> Result<()> {
    let mut tally = Tally::new("deny");
    for check in ["licenses", "bans", "sources", "advisories"] {
        tally.check(check, || {
            process::stream(Command::new("cargo-deny").args(["check", check]).current_dir(process::root()))
        });
    }
    tally.close()
}
