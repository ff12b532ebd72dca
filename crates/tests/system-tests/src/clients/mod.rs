//! Third-party client libraries, each with a test program in its language and the checks that it must pass.

pub mod go;
pub mod java;
pub mod kcat;
pub mod node;
pub mod python;

use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Result, bail};

use crate::process;

/// How long one phase of a program may take.
const LIMIT: Duration = Duration::from_secs(240);

/// One client library in one version.
pub struct Client {
    pub name: String,
    /// The checks that it must report as passed.
    pub checks: Vec<&'static str>,
    pub run: Box<Run>,
}

/// (bootstrap, prefix of topics and groups, phase) -> the lines `ok NAME` and `fail NAME: REASON`.
pub type Run = dyn Fn(&str, &str, &str) -> Result<String> + Send + Sync;

/// The replication factor of the programs' topics. They read it from the environment.
pub static COPIES: AtomicUsize = AtomicUsize::new(1);

fn copies() -> usize {
    COPIES.load(Ordering::Relaxed)
}

/// Runs a client's program, checks its exit status and returns its output.
fn lines_of(command: &mut Command) -> Result<String> {
    command.env("SUITE_COPIES", copies().to_string());
    let output = process::capture(command, LIMIT)?;
    if !output.status.success() {
        bail!("{} ended with {}{}", process::shown(command), output.status, output.tail());
    }
    Ok(output.stdout)
}

/// Returns the directory of the test programs' sources.
fn sources(name: &str) -> std::path::PathBuf {
    process::root().join("crates/tests/system-tests/programs/clients").join(name)
}
