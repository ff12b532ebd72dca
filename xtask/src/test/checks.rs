//! The stages that run Cargo: format, lints, rustdoc, unit tests and feature combinations.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, anyhow, ensure};
use ottla_harness::tally::Tally;
use ottla_harness::{build, process};

use crate::{codegen, packages, system_tests};

pub fn tidy() -> Result<()> {
    let mut tally = Tally::new("tidy");
    tally.check("the project's rules", crate::tidy::run);
    tally.check("the generated sources match the schema", || codegen::run(true));
    tally.check("cargo fmt", || process::stream(process::cargo().args(["fmt", "--all", "--check"])));
    tally.close()
}

pub fn lint() -> Result<()> {
    let mut tally = Tally::new("lint");
    tally.check("cargo clippy", || {
        let arguments = ["clippy", "--quiet", "--workspace", "--all-targets", "--keep-going"];
        process::stream(process::cargo().args(arguments).args(["--", "--deny", "warnings"]))
    });
    tally.close()
}

pub fn rustdoc() -> Result<()> {
    let mut tally = Tally::new("rustdoc");
    tally.check("cargo doc", || {
        let mut cargo = process::cargo();
        cargo.args(["doc", "--quiet", "--workspace", "--no-deps", "--keep-going"]);
        packages::exclude_unpublished(cargo.env("RUSTDOCFLAGS", "--deny warnings"));
        process::stream(&mut cargo)
    });
    tally.check("cargo package", packages::pack);
    tally.close()
}

pub fn unit() -> Result<()> {
    cargo_test("unit", &["--workspace", "--no-fail-fast"])
}

/// Checks the broker without tiered storage and tests the log without its codecs. An embedding program may omit both.
pub fn features() -> Result<()> {
    let lint = ["clippy", "--quiet", "--package", "ottla-server", "--no-default-features"];
    process::stream(process::cargo().args(lint).args(["--", "--deny", "warnings"]))?;
    let packages = ["--package", "ottla-records", "--package", "ottla-log"];
    cargo_test("features", &[&packages[..], &["--no-default-features", "--lib", "disabled_codec"]].concat())
}

/// Runs members of `ottla-raft-grpc` on simulated time. This rebuilds tokio and everything that depends on it.
pub fn members() -> Result<()> {
    cargo_test(
        "members",
        &["--package", "ottla-raft-grpc", "--features", "simulation", "--lib", "simulation"],
    )
}

/// Runs the basic system tests on a binary that uses the portable system calls, as it does on macOS.
pub fn portable() -> Result<()> {
    let target = process::target().join("portable");
    let mut cargo = process::cargo();
    cargo.args(["build", "--quiet", "--package", "ottla-server", "--features", "portable"]);
    process::stream(cargo.env("CARGO_TARGET_DIR", &target))?;
    let mut tests = system_tests::command()?;
    process::stream(
        tests.args(["it", "--set", "basic"]).env("CARGO_TARGET_DIR", target).env(build::PREBUILT, "dev"),
    )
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

/// Runs `cargo test`, counts the results and prints everything but the passing tests.
fn cargo_test(stage: &'static str, arguments: &[&str]) -> Result<()> {
    let mut tally = Tally::new(stage);
    let mut cargo = process::cargo();
    let mut child = cargo.arg("test").args(arguments).stdout(Stdio::piped()).spawn().context("cargo test")?;
    let (mut passed, mut failed) = (0, 0);
    for line in BufReader::new(child.stdout.take().context("cargo has no output pipe")?).lines() {
        let line = line?;
        if let Some(counts) = counts(&line) {
            passed += counts.0;
            failed += counts.1;
        }
        let is_noise = line.is_empty() || line.ends_with("... ok") || line.starts_with("running ");
        if !is_noise && !line.starts_with("test result: ok. 0 passed") {
            println!("{line}");
        }
    }
    let status = child.wait()?;
    tally.count(passed);
    let result = if status.success() { Ok(()) } else { Err(anyhow!("{failed} tests failed ({status})")) };
    tally.note(&format!("cargo test {}", arguments.join(" ")), result);
    tally.close()?;
    ensure!(passed > 0, "no test ran");
    Ok(())
}

/// Parses `test result: ok. 12 passed; 0 failed; ...`.
fn counts(line: &str) -> Option<(usize, usize)> {
    let rest = line.strip_prefix("test result: ")?;
    let number = |word: &str| -> Option<usize> {
        let before = rest.split(word).next()?;
        before.trim_end().rsplit(' ').next()?.parse().ok()
    };
    Some((number(" passed")?, number(" failed")?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn test_counts_are_parsed() {
        let line = "test result: FAILED. 31 passed; 2 failed; 1 ignored; 0 measured; 0 filtered out";
        assert_eq!(counts(line), Some((31, 2)));
        assert_eq!(counts("test a ... ok"), None);
    }
}
