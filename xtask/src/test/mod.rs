//! `cargo xtask test` and `cargo xtask ci STAGE`: builds once, then runs the test stages side by side.

mod checks;
mod stages;

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use ottla_harness::{build, machine, process, tally};

use crate::system_tests;
use stages::{Action, Build, Lane, STAGES, Stage, Tier};

/// Each lane with the start of its own port range.
const LANES: [(Lane, u16); 3] = [(Lane::Compute, 20_000), (Lane::ReleaseTree, 23_000), (Lane::Peers, 26_000)];

/// Runs the default stages, or all of them. A missing prerequisite is a failure with `all`, and if `CI` is set.
pub fn run(all: bool) -> Result<()> {
    let start = Instant::now();
    let mut outcomes = run_side_by_side(|stage| stage.tier == Tier::Default)?;
    if all {
        outcomes.extend(run_side_by_side(|stage| stage.tier != Tier::Default)?);
    }
    let seconds: Vec<String> =
        outcomes.iter().map(|it| format!("{} {}", it.name, it.took.as_secs())).collect();
    println!("\nseconds per stage: {}", seconds.join(", "));
    println!("total: {:.1} minutes", start.elapsed().as_secs_f64() / 60.0);
    summarize(&outcomes, all || std::env::var_os("CI").is_some())
}

/// Runs one stage and streams its output. A missing prerequisite is a failure.
pub fn run_stage(name: &str) -> Result<()> {
    let stage = find(name)?;
    prepare(stage.build)?;
    summarize(&[spawn(stage, None)?], true)
}

/// Does the work of a stage in this process. [`spawn`] starts that process after the stage's build.
pub fn execute(name: &str) -> Result<()> {
    let stage = find(name)?;
    if machine::skip_unless(name, stage.needs) {
        return Ok(());
    }
    match stage.action {
        Action::Function(run) => run(),
        Action::SystemTests(lines) => {
            // Every command runs, and the first error is the result.
            let results: Vec<Result<()>> = lines.iter().map(|line| system_tests::run_line(line)).collect();
            results.into_iter().collect()
        }
    }
}

fn find(name: &str) -> Result<&'static Stage> {
    STAGES.iter().find(|stage| stage.name == name).with_context(|| {
        let names: Vec<&str> = STAGES.iter().map(|stage| stage.name).collect();
        format!("unknown stage '{name}'; choose one of {}", names.join(", "))
    })
}

fn prepare(build: Build) -> Result<()> {
    let commands: &[&[&str]] = match build {
        Build::Nothing => &[],
        // The same packages and features as `cargo test --workspace`, which then has nothing left to compile.
        Build::Workspace => &[&["--workspace", "--bins", "--tests", "--examples"]],
        Build::Release => {
            &[&["--package", system_tests::PACKAGE], &["--release", "--package", "ottla-server"]]
        }
    };
    for arguments in commands {
        let start = Instant::now();
        println!("=== cargo build {}", arguments.join(" "));
        process::stream(process::cargo().args(["build", "--quiet"]).args(*arguments))?;
        println!("built in {} s", start.elapsed().as_secs());
    }
    Ok(())
}

fn run_side_by_side(is_selected: impl Fn(&Stage) -> bool) -> Result<Vec<Outcome>> {
    let stages: Vec<&Stage> = STAGES.iter().filter(|stage| is_selected(stage)).collect();
    // The workspace build comes last, because both builds write the binary of the system tests.
    for build in [Build::Release, Build::Workspace] {
        if stages.iter().any(|stage| stage.build == build) {
            prepare(build)?;
        }
    }
    let run_lane = |lane: Lane, ports: u16| -> Result<Vec<Outcome>> {
        stages.iter().filter(|stage| stage.lane == lane).map(|stage| spawn(stage, Some(ports))).collect()
    };
    let lanes = thread::scope(|scope| {
        let threads = LANES.map(|(lane, ports)| scope.spawn(move || run_lane(lane, ports)));
        threads.map(|thread| thread.join().expect("a lane does not panic"))
    });
    Ok(lanes.into_iter().collect::<Result<Vec<_>>>()?.into_iter().flatten().collect())
}

/// The result of one stage.
struct Outcome {
    name: &'static str,
    succeeded: bool,
    took: Duration,
    output: String,
}

/// Runs a stage in a child process. In a lane (`first_port` is set) the output is printed in one piece at the end.
fn spawn(stage: &Stage, first_port: Option<u16>) -> Result<Outcome> {
    let is_in_lane = first_port.is_some();
    let mut command = Command::new(crate::own_path());
    if let Some(nice) = machine::on_path("nice").filter(|_| is_in_lane && stage.lane == Lane::Compute) {
        command = Command::new(nice);
        command.args(["-n", "5"]).arg(crate::own_path());
    }
    match stage.build {
        Build::Nothing => command.env_remove(build::PREBUILT),
        Build::Workspace => command.env(build::PREBUILT, "dev"),
        Build::Release => command.env(build::PREBUILT, "release"),
    };
    command.envs(first_port.map(|port| ("OTTLA_TEST_PORT_BASE", port.to_string())));
    println!("=== {} started", stage.name);
    let start = Instant::now();
    let (reader, writer) = std::io::pipe()?;
    command
        .args(["ci", "--execute", stage.name])
        .stdin(Stdio::null())
        .stdout(writer.try_clone()?)
        .stderr(writer);
    let mut child = command.spawn().with_context(|| format!("failed to start the stage {}", stage.name))?;
    drop(command);
    let (sender, lines) = mpsc::channel();
    thread::spawn(move || {
        for line in BufReader::new(reader).split(b'\n').map_while(Result::ok) {
            let line = String::from_utf8_lossy(&line).into_owned();
            if !is_in_lane {
                println!("{line}");
            }
            let _ = sender.send(line + "\n");
        }
    });
    let succeeded = child.wait()?.success();
    // A process that the stage left behind may keep the pipe open.
    let output: String = std::iter::from_fn(|| lines.recv_timeout(Duration::from_secs(10)).ok()).collect();
    let took = start.elapsed();
    if is_in_lane {
        let result = if succeeded { "finished" } else { "FAILED" };
        println!("\n=== {} {result} after {} s\n{output}", stage.name, took.as_secs());
    }
    Ok(Outcome { name: stage.name, succeeded, took, output })
}

fn summarize(outcomes: &[Outcome], missing_is_failure: bool) -> Result<()> {
    let (mut passed, mut failed) = (0, 0);
    for outcome in outcomes {
        let counts = tally::totals(&outcome.output);
        passed += counts.0;
        // A stage that fails before it has counted anything counts as one failure.
        failed += counts.1.max(usize::from(!outcome.succeeded));
    }
    let lines = outcomes.iter().flat_map(|outcome| outcome.output.lines());
    let missing: BTreeSet<&str> = lines.filter_map(|line| line.strip_prefix(machine::MISSING)).collect();
    for prerequisite in &missing {
        println!("Some tests were skipped. To run them, install {prerequisite}");
    }
    println!("{passed} passed, {failed} failed");
    let broken: Vec<&str> = outcomes.iter().filter(|it| !it.succeeded).map(|it| it.name).collect();
    ensure!(failed == 0, "failed stages: {}; run one again with `cargo xtask ci STAGE`", broken.join(", "));
    ensure!(
        missing.is_empty() || !missing_is_failure,
        "prerequisites are missing; install those listed above"
    );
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
        assert!(summarize(&outcome(true, "unit: 3 passed, 0 failed (1 s)"), true).is_ok());
        assert!(summarize(&outcome(false, "error: failed to compile"), false).is_err());
    }

    #[test]
    fn a_missing_prerequisite_fails_only_a_strict_run() {
        let skipped = outcome(true, &format!("{}kcat", machine::MISSING));
        assert!(summarize(&skipped, false).is_ok());
        assert!(summarize(&skipped, true).is_err());
    }
}
