//! `cargo xtask ci STAGE`: what the hosted jobs call, one stage each. `cargo xtask test` runs the same stages.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};

use ottla_system_tests::compat::{self, clients, disk};
use ottla_system_tests::machine::{self, Need};
use ottla_system_tests::server::System;
use ottla_system_tests::tally::Tally;
use ottla_system_tests::{chaos, docs, it, process};

use crate::{codegen, fuzz, packages, promise, sim, tidy};

/// One stage.
pub struct Stage {
    pub name: &'static str,
    /// What it takes beyond what cargo brings.
    pub needs: &'static [Need],
    /// It does what it can with those of its needs that are there.
    pub some_will_do: bool,
    /// When it runs in `cargo xtask test`.
    pub turn: Turn,
    pub run: fn() -> Result<()>,
}

/// When a stage runs in `cargo xtask test`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Turn {
    /// Before all others.
    First,
    /// One after the other, in this process: judges wait a good deal for what they look at.
    Judge,
    /// One after the other, beside the judges: what only computes.
    Beside,
    /// Not at all: it is asked for by its name.
    Named,
}

const JAVA: &[Need] = &[Need::Jdk, Need::Maven];

/// Every stage; what fails fast comes first.
pub const STAGES: &[Stage] = &[
    Stage { name: "tidy", needs: &[], some_will_do: false, turn: Turn::First, run: style },
    Stage { name: "lint", needs: &[], some_will_do: false, turn: Turn::Beside, run: lint },
    Stage { name: "unit", needs: &[], some_will_do: false, turn: Turn::Beside, run: unit },
    Stage { name: "sim", needs: &[], some_will_do: false, turn: Turn::Beside, run: sim::stage },
    Stage {
        name: "it",
        needs: it::NEEDS,
        some_will_do: true,
        turn: Turn::Judge,
        run: || it::run(None, None),
    },
    Stage { name: "chaos", needs: chaos::NEEDS, some_will_do: false, turn: Turn::Judge, run: chaos::stage },
    Stage { name: "wire", needs: JAVA, some_will_do: false, turn: Turn::Judge, run: compat::wire::run },
    Stage { name: "config", needs: JAVA, some_will_do: false, turn: Turn::Judge, run: compat::config::run },
    Stage {
        name: "clients",
        needs: clients::NEEDS,
        some_will_do: true,
        turn: Turn::Judge,
        run: clients_against_ours,
    },
    Stage {
        name: "disk",
        needs: disk::NEEDS,
        some_will_do: false,
        turn: Turn::Judge,
        run: || disk::run(System::Ottla),
    },
    Stage {
        name: "mixed",
        needs: compat::mixed::NEEDS,
        some_will_do: false,
        turn: Turn::Judge,
        run: compat::mixed::short,
    },
    Stage {
        name: "docs",
        needs: docs::NEEDS,
        some_will_do: true,
        turn: Turn::Judge,
        run: || docs::run(&["--check"]),
    },
    Stage {
        name: "fuzz",
        needs: &[Need::Compiler],
        some_will_do: false,
        turn: Turn::Beside,
        run: fuzz_smoke,
    },
    Stage { name: "members", needs: &[], some_will_do: false, turn: Turn::Named, run: members },
    Stage { name: "packages", needs: &[], some_will_do: false, turn: Turn::Named, run: packages::run },
    Stage { name: "promise", needs: &[], some_will_do: false, turn: Turn::Named, run: promise::run },
    Stage { name: "deny", needs: &[], some_will_do: false, turn: Turn::Named, run: deny },
];

/// Runs one stage; what the machine lacks for it is an error.
pub fn run(name: &str) -> Result<()> {
    let names: Vec<&str> = STAGES.iter().map(|stage| stage.name).collect();
    let stage = STAGES.iter().find(|stage| stage.name == name);
    let stage = stage.with_context(|| format!("no stage '{name}': {}", names.join(", ")))?;
    let missing = machine::lacking(stage.needs);
    // A stage that can do without some still fails here: whoever asks for a stage asks for all of it.
    if !missing.is_empty() {
        let ways: Vec<&str> = missing.iter().map(|need| need.how()).collect();
        bail!("the stage {name} lacks {}", ways.join("; "));
    }
    (stage.run)()
}

fn style() -> Result<()> {
    let mut tally = Tally::new("tidy");
    tally.check("the project's rules", tidy::run);
    tally.check("the generated sources are those of the schema", || codegen::run(true));
    tally.check("cargo fmt", || process::stream(process::cargo().args(["fmt", "--all", "--check"])));
    tally.close()
}

fn lint() -> Result<()> {
    let mut tally = Tally::new("lint");
    tally.check("cargo clippy", || {
        let arguments = ["clippy", "--quiet", "--workspace", "--all-targets", "--", "--deny", "warnings"];
        process::stream(process::cargo().args(arguments))
    });
    tally.check("cargo doc", || {
        let mut cargo = process::cargo();
        cargo.args(["doc", "--quiet", "--workspace", "--no-deps"]).env("RUSTDOCFLAGS", "--deny warnings");
        packages::leave_out_own(&mut cargo);
        process::stream(&mut cargo)
    });
    tally.check("cargo package", packages::pack);
    tally.close()
}

/// Every test of the workspace; each counts.
fn unit() -> Result<()> {
    let mut tally = Tally::new("unit");
    tests(&mut tally, &["--workspace", "--no-fail-fast"])?;
    // Programs that embed a log may leave the codecs out.
    let two = ["--package", "ottla-records", "--package", "ottla-log"];
    tests(&mut tally, &[&two[..], &["--no-default-features", "--lib", "left_out"]].concat())?;
    tally.close()
}

/// Members of `ottla-raft-grpc` on simulated time, for which tokio and all that stands on it are built once more.
fn members() -> Result<()> {
    let mut tally = Tally::new("members");
    tests(&mut tally, &["--package", "ottla-raft-grpc", "--features", "simulation", "--lib", "simulation"])?;
    tally.close()
}

/// Runs `cargo test`, and counts.
fn tests(tally: &mut Tally, arguments: &[&str]) -> Result<()> {
    let mut cargo = process::cargo();
    cargo.arg("test").args(arguments);
    let mut child = cargo.stdout(Stdio::piped()).spawn().context("cargo test")?;
    let (mut passed, mut failed) = (0, 0);
    for line in BufReader::new(child.stdout.take().context("a pipe")?).lines() {
        let line = line?;
        if let Some((ok, bad)) = counts(&line) {
            passed += ok;
            failed += bad;
        }
        let dull = line.is_empty() || line.ends_with("... ok") || line.starts_with("running ");
        if !dull && !line.starts_with("test result: ok. 0 passed") {
            println!("{line}");
        }
    }
    let status = child.wait()?;
    tally.count(passed, failed);
    tally.note(
        &format!("cargo test {}", arguments.join(" ")),
        if status.success() { Ok(()) } else { Err(anyhow::anyhow!("{failed} failed ({status})")) },
    );
    ensure!(passed > 0, "no test ran");
    Ok(())
}

/// The figures of a line `test result: ok. 12 passed; 0 failed; ...`.
fn counts(line: &str) -> Option<(usize, usize)> {
    let rest = line.strip_prefix("test result: ")?;
    let number = |word: &str| -> Option<usize> {
        let before = rest.split(word).next()?;
        before.trim_end().rsplit(' ').next()?.parse().ok()
    };
    Some((number(" passed")?, number(" failed")?))
}

fn clients_against_ours() -> Result<()> {
    clients::run(&clients::Choice { against: System::Ottla, nodes: 1, only: None, all: false })
}

fn fuzz_smoke() -> Result<()> {
    fuzz::run(&["--seconds", "15"])
}

/// Licences, advisories and sources of what we depend on.
fn deny() -> Result<()> {
    ensure!(
        machine::on_path("cargo-deny").is_some(),
        "lacking: cargo-deny (cargo install --locked cargo-deny)"
    );
    process::stream(Command::new("cargo-deny").args(["check"]).current_dir(process::root()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cargo_s_figures_are_read() {
        let line = "test result: FAILED. 31 passed; 2 failed; 1 ignored; 0 measured; 0 filtered out";
        assert_eq!(counts(line), Some((31, 2)));
        assert_eq!(counts("test a ... ok"), None);
    }

    #[test]
    fn the_hosted_jobs_and_the_documentation_have_every_stage() {
        let read = |name: &str| std::fs::read_to_string(process::root().join(name)).expect(name);
        let stages: Vec<&str> = STAGES.iter().map(|stage| stage.name).collect();
        let (workflow, testing) = (read(".github/workflows/ci.yml"), read("docs/TESTING.md"));
        let jobs = workflow.lines().find_map(|line| line.trim().strip_prefix("stage: [")?.strip_suffix(']'));
        assert_eq!(jobs.expect("a list of stages").split(", ").collect::<Vec<_>>(), stages);
        let rows =
            testing.split("| Stage |").nth(1).and_then(|rest| rest.split("\n\n").next()).expect("a table");
        let told: Vec<&str> =
            rows.lines().filter_map(|row| row.strip_prefix("| `")?.split('`').next()).collect();
        assert_eq!(told, stages);
    }
}
