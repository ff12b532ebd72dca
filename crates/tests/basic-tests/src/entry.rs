//! The `main` function of both test programs.

use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitCode};

use anyhow::Result;

/// Restarts this program if it ignores SIGINT, as the background jobs of a script do. A JVM would inherit that, and not react
/// when a test interrupts it.
fn restore_interrupts() -> Result<()> {
    const SIGINT: u64 = 1 << 1;
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored =
        status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    if ignored.unwrap_or(0) & SIGINT == 0 {
        return Ok(());
    }
    let mut command = Command::new("env");
    command.arg("--default-signal=INT").arg(std::env::current_exe()?).args(std::env::args_os().skip(1));
    Err(anyhow::Error::from(command.exec()).context("failed to restart with SIGINT enabled"))
}

/// Passes the arguments of this process to `run`, and prints its error.
pub fn main(run: fn(&[&str]) -> Result<()>) -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match restore_interrupts().and_then(|()| run(&words)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}
