//! `cargo xtask sim` and the simulator's test stages.

use std::ops::Range;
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
    // A run from seed 0 starts with the regression corpus, which the stage `unit` runs already.
    seeds("sim", &process::target().join("debug/ottla-sim"), 1..6, 6..61)
}

/// Runs more seeds with a fully optimised simulator, and then newly drawn ones for ten minutes.
pub fn long() -> Result<()> {
    let program = build(false)?;
    seeds("sim-long", &program, 0..50, 50..400)?;
    let mut tally = Tally::new("sim-long");
    tally.check("new seeds", || process::stream(Command::new(program).args(["--random", "--minutes", "10"])));
    tally.close()
}

/// Checks that the simulator finds every injected bug within its budget of seeds.
pub fn mutants() -> Result<()> {
    let mut tally = Tally::new("mutants");
    tally.check("every mutant is found", || run(&["--mutants"]));
    tally.close()
}

/// Runs the first range of seeds twice, and the second once.
fn seeds(stage: &'static str, program: &Path, twice: Range<u64>, once: Range<u64>) -> Result<()> {
    let range = |Range { start: first, end }: Range<u64>, flags: &[&str]| {
        let range = ["--first", &first.to_string(), "--seeds", &(end - first).to_string()].map(str::to_owned);
        process::stream(Command::new(program).args(flags).args(range))
    };
    let mut tally = Tally::new(stage);
    tally.check("the same seed gives the same run", || range(twice, &["--twice"]));
    tally.check("seeds", || range(once, &[]));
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
