//! `cargo xtask sim` and the simulator's test stages.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use ottla_harness::process;
use ottla_harness::tally::Tally;

/// Runs the simulator with these options; see `cargo xtask sim --help`.
pub fn run(words: &[&str]) -> Result<()> {
    let mutants = words.iter().any(|word| word.starts_with("--mutant"));
    process::stream(Command::new(build(mutants)?).args(words))
}

/// Runs the first seeds with the simulator of the workspace build, which has overflow checks.
pub fn short() -> Result<()> {
    seeds("sim", &process::target().join("debug/ottla-sim"), 20, 150)
}

/// Runs more seeds with a fully optimised simulator, and then newly drawn ones for two hours.
pub fn long() -> Result<()> {
    let program = build(false)?;
    seeds("sim-long", &program, 50, 400)?;
    let mut tally = Tally::new("sim-long");
    tally
        .check("new seeds", || process::stream(Command::new(program).args(["--random", "--minutes", "120"])));
    tally.close()
}

/// Checks that the simulator finds every injected bug within its budget of seeds.
pub fn mutants() -> Result<()> {
    let mut tally = Tally::new("mutants");
    tally.check("every mutant is found", || run(&["--mutants"]));
    tally.close()
}

/// Runs the seeds below `end`, and those below `repeated` twice.
fn seeds(stage: &'static str, program: &Path, repeated: u64, end: u64) -> Result<()> {
    let range = |first: u64, end: u64, flags: &[&str]| {
        let range = ["--first", &first.to_string(), "--seeds", &(end - first).to_string()].map(str::to_owned);
        process::stream(Command::new(program).args(flags).args(range))
    };
    let mut tally = Tally::new(stage);
    tally.check("the same seed gives the same run", || range(0, repeated, &["--twice"]));
    tally.check("seeds", || range(repeated, end, &[]));
    tally.close()
}

/// Builds the simulator in the `sim` profile and returns its path.
fn build(mutants: bool) -> Result<PathBuf> {
    let mut cargo = process::cargo();
    cargo.args(["build", "--quiet", "--package", "ottla-sim", "--profile", "sim"]);
    if mutants {
        cargo.args(["--features", "mutants"]);
    }
    process::stream(&mut cargo).context("failed to build the simulator")?;
    Ok(process::target().join("sim").join("ottla-sim"))
}
