//! `cargo xtask test`, `gate` and `ci STAGE`: builds once, then runs the test stages side by side.

mod checks;
mod pool;
mod results;
mod stages;
mod unit;

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::mpsc::RecvTimeoutError;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use ottla_harness::{build, machine, process, tally};

use crate::system_tests;
use results::Results;
pub use stages::Tier;
use stages::{Action, Build, STAGES, Stage};

/// The start of the port range of each stage that runs at the same time.
const FIRST_PORTS: [u16; 3] = [20_000, 23_000, 26_000];

/// The arguments of `cargo build` for the test command. The stage `unit` then has nothing left to compile.
const TESTS: &[&str] =
    &["--workspace", "--exclude", system_tests::PACKAGE, "--bins", "--tests", "--examples"];

/// Runs the stages of one tier.
pub fn run(tier: Tier) -> Result<()> {
    let start = Instant::now();
    let outcomes = run_side_by_side(tier, &Results::of_checkout(), false)?;
    print_times(&outcomes, start);
    summarize(&outcomes)
}

/// Runs every stage that has not passed at this commit, and prints what is still open.
pub fn run_all() -> Result<()> {
    let (start, results) = (Instant::now(), Results::of_checkout());
    print_status();
    let mut outcomes = Vec::new();
    for tier in Tier::ALL {
        outcomes.extend(run_side_by_side(tier, &results, true)?);
    }
    print_times(&outcomes, start);
    print_status();
    summarize(&outcomes)
}

/// Prints which stages have passed at this commit.
pub fn print_status() {
    println!("{}", Results::of_checkout().status(&names()));
}

/// Runs one stage and streams its output.
pub fn run_stage(name: &str) -> Result<()> {
    let (stage, results) = (find(name)?, Results::of_checkout());
    prepare(stage.build)?;
    summarize(&[spawn(stage, None, &results)?])
}

/// Does the work of a stage in this process. [`spawn`] starts that process after the stage's build.
pub fn execute(name: &str) -> Result<()> {
    let stage = find(name)?;
    if machine::skip_unless(name, stage.needs) {
        return Ok(());
    }
    match stage.action {
        Action::Function(run) => run(),
        Action::BasicTests => system_tests::run_basic(),
        Action::SystemTests(lines) => {
            // Every command runs, and the first error is the result.
            let results: Vec<Result<()>> = lines.iter().map(|line| system_tests::run_line(line)).collect();
            results.into_iter().collect()
        }
    }
}

fn names() -> Vec<&'static str> {
    STAGES.iter().map(|stage| stage.name).collect()
}

fn find(name: &str) -> Result<&'static Stage> {
    let stage = STAGES.iter().find(|stage| stage.name == name);
    stage.with_context(|| format!("unknown stage '{name}'; choose one of {}", names().join(", ")))
}

fn prepare(build: Build) -> Result<()> {
    let commands: &[&[&str]] = match build {
        Build::Nothing => &[],
        Build::Tests => &[TESTS],
        Build::SystemTests => &[TESTS, system_tests::SELECTION],
        // The hosted workflow builds the binary once for all of its jobs.
        Build::Release if build::is_prebuilt() && build::profile() == "release" => &[system_tests::SELECTION],
        Build::Release => &[system_tests::SELECTION, &["--release", "--package", "ottla-server"]],
    };
    for arguments in commands {
        let start = Instant::now();
        println!("=== cargo build {}", arguments.join(" "));
        process::stream(process::cargo().arg("build").args(*arguments))?;
        println!("built in {} s", start.elapsed().as_secs());
    }
    Ok(())
}

fn run_side_by_side(tier: Tier, results: &Results, resume: bool) -> Result<Vec<Outcome>> {
    let is_open = |stage: &&Stage| stage.tier == tier && !(resume && results.has_passed(stage.name));
    let stages: Vec<&Stage> = STAGES.iter().filter(is_open).collect();
    for build in [Build::Release, Build::SystemTests, Build::Tests] {
        if stages.iter().any(|stage| stage.build == build) {
            prepare(build)?;
        }
    }
    // Most of the long stages keep a small machine busy by themselves.
    let workers = if tier == Tier::Long { 2 } else { FIRST_PORTS.len() };
    let run = |worker: usize, stage: &Stage| spawn(stage, Some(FIRST_PORTS[worker]), results);
    pool::map(stages, workers, run).into_iter().collect()
}

/// The result of one stage.
struct Outcome {
    name: &'static str,
    succeeded: bool,
    took: Duration,
    output: String,
}

impl Outcome {
    fn missing(&self) -> impl Iterator<Item = &str> {
        self.output.lines().filter_map(|line| line.strip_prefix(machine::MISSING))
    }

    /// Returns true if every test of the stage ran and passed.
    fn passed(&self) -> bool {
        self.succeeded && tally::totals(&self.output).1 == 0 && self.missing().next().is_none()
    }
}

/// Runs a stage in a child process. Beside others (`first_port` is set), its output is printed in one piece at the end.
fn spawn(stage: &Stage, first_port: Option<u16>, results: &Results) -> Result<Outcome> {
    let is_alone = first_port.is_none();
    let mut command = Command::new(crate::own_path());
    // The stages that are functions need the CPU, while system tests mostly wait for nodes that must not starve.
    let is_cpu_bound = matches!(stage.action, Action::Function(_));
    if let Some(nice) = machine::on_path("nice").filter(|_| is_cpu_bound && !is_alone) {
        command = Command::new(nice);
        command.args(["-n", "5"]).arg(crate::own_path());
    }
    match stage.build {
        Build::Nothing => command.env_remove(build::PREBUILT),
        Build::Tests | Build::SystemTests => command.env(build::PREBUILT, "dev"),
        Build::Release => command.env(build::PREBUILT, "release"),
    };
    command.envs(first_port.map(|port| (process::PORT_BASE, port.to_string())));
    command.args(["ci", "--execute", stage.name]);
    println!("=== {} started", stage.name);
    let start = Instant::now();
    let (mut child, lines) = pool::spawn_merged(command)?;
    let mut output = String::new();
    loop {
        match lines.recv_timeout(pool::LAST_OUTPUT) {
            Ok(line) => {
                if is_alone {
                    println!("{line}");
                }
                output += &(line + "\n");
            }
            Err(RecvTimeoutError::Timeout) if child.try_wait()?.is_none() => {}
            // A process that the stage left behind may keep the pipe open.
            Err(_) => break,
        }
    }
    let outcome =
        Outcome { name: stage.name, succeeded: child.wait()?.success(), took: start.elapsed(), output };
    results.record(stage.name, outcome.passed())?;
    if !is_alone {
        let result = if outcome.passed() { "finished" } else { "FAILED" };
        println!("\n=== {} {result} after {} s\n{}", stage.name, outcome.took.as_secs(), outcome.output);
    }
    Ok(outcome)
}

fn print_times(outcomes: &[Outcome], start: Instant) {
    let seconds: Vec<String> =
        outcomes.iter().map(|it| format!("{} {}", it.name, it.took.as_secs())).collect();
    println!("\nseconds per stage: {}", seconds.join(", "));
    println!("total: {:.1} minutes", start.elapsed().as_secs_f64() / 60.0);
}

fn summarize(outcomes: &[Outcome]) -> Result<()> {
    let (mut passed, mut failed) = (0, 0);
    for outcome in outcomes {
        let counts = tally::totals(&outcome.output);
        passed += counts.0;
        // A stage that fails before it has counted anything counts as one failure.
        failed += counts.1.max(usize::from(!outcome.passed()));
    }
    for prerequisite in outcomes.iter().flat_map(Outcome::missing).collect::<BTreeSet<&str>>() {
        println!("Some tests could not run. Install {prerequisite}");
    }
    println!("{passed} passed, {failed} failed");
    let broken: Vec<&str> = outcomes.iter().filter(|it| !it.passed()).map(|it| it.name).collect();
    ensure!(failed == 0, "failed stages: {}; run one again with `cargo xtask ci STAGE`", broken.join(", "));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(succeeded: bool, output: &str) -> [Outcome; 1] {
        [Outcome { name: "unit", succeeded, took: Duration::ZERO, output: output.to_owned() }]
    }

    #[test]
    fn a_stage_that_fails_without_a_count_fails_the_run() {
        assert!(summarize(&outcome(true, "unit: 3 passed, 0 failed (1 s)")).is_ok());
        assert!(summarize(&outcome(false, "error: failed to compile")).is_err());
    }

    #[test]
    fn a_missing_prerequisite_fails_the_run() {
        assert!(summarize(&outcome(true, &format!("{}kcat", machine::MISSING))).is_err());
    }
}
