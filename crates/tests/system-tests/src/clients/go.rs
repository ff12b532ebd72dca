//! Builds the Go programs, with a private module cache under `target/`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::Result;

use crate::machine::Need;
use crate::process;

/// A first build also compiles Go's standard library, which can take over ten minutes beside other test stages.
pub const BUILD_TIMEOUT: Duration = Duration::from_secs(3600);

/// Builds the program in `sources` and returns its path.
pub fn program(sources: &Path, name: &str) -> Result<PathBuf> {
    let program = process::target().join("peers").join(name);
    let mut build = go(sources)?;
    process::checked(build.args(["build", "-o"]).arg(&program).arg("."), BUILD_TIMEOUT)?;
    Ok(program)
}

/// Returns a `go` command for a module, with its caches under `target/`.
pub fn go(module: &Path) -> Result<Command> {
    let program = Need::Go.require()?;
    let kept = process::target().join("peers/go");
    fs::create_dir_all(&kept)?;
    let mut go = Command::new(program);
    go.current_dir(module).env("GOMODCACHE", kept.join("modules")).env("GOCACHE", kept.join("built"));
    go.env("GOTOOLCHAIN", "local").env("GOFLAGS", "-mod=readonly");
    Ok(go)
}
