//! Starts the system tests, which are a separate program so that `tidy` and `dist` do not wait for them to compile.

use std::os::unix::process::CommandExt as _;
use std::process::Command;

use anyhow::{Context, Result};
use ottla_harness::{build, dist, process};

pub const PACKAGE: &str = "ottla-system-tests";

/// The arguments of `cargo build` for the program. The server is selected but not built: that gives the dependencies the
/// features which they have in the server's build, so that they are not compiled again.
pub const SELECTION: &[&str] = &["--package", "ottla-server", "--package", PACKAGE, "--bin", PACKAGE];

/// Builds the program if necessary, and returns a command without arguments.
pub fn command() -> Result<Command> {
    if !build::is_prebuilt() {
        process::stream(process::cargo().args(["build", "--quiet"]).args(SELECTION))?;
    }
    Ok(program(PACKAGE))
}

/// Runs the basic system tests, which must be built already.
pub fn run_basic() -> Result<()> {
    process::stream(&mut program("ottla-basic-tests"))
}

fn program(name: &str) -> Command {
    let mut command = Command::new(process::target().join("debug").join(name));
    command.env(dist::XTASK, crate::own_path());
    command
}

/// Replaces this process with the system tests, so that they receive its signals and set its exit status.
pub fn exec(words: &[&str]) -> Result<()> {
    Err(command()?.args(words).exec()).context("failed to start the system tests")
}

/// Runs a command line. `KEY=VALUE` words at its start set environment variables.
pub fn run_line(line: &str) -> Result<()> {
    let words = line.split(' ');
    let variables = words.clone().map_while(|word| word.split_once('='));
    process::stream(command()?.envs(variables).args(words.skip_while(|word| word.contains('='))))
}
