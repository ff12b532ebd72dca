//! The releases of Ottla, which are read and built from the git history.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::{install, process};

const TIMEOUT: Duration = Duration::from_secs(3600);

/// The released commit, 0.3.0. Programs that follow its user docs keep working.
pub const RELEASED: &str = "43885b8a617c1212f0d8915a97b2159546066228";
/// The commits of earlier releases, by their data format.
pub const FORMAT_2: &str = "14cc7824040ebd6192cffd5e020c0e1d021d11f4";
pub const FORMAT_3: &str = "136d9fea35dd1c3f3b0692d07dcf0c9113ea7c75";

/// Runs a git command that reads `commit`, and returns its output.
pub fn git(commit: &str, arguments: &[&str]) -> Result<String> {
    process::checked(Command::new("git").args(arguments).current_dir(process::root()), TIMEOUT)
        .with_context(|| format!("this checkout lacks commit {commit}; next: git fetch --unshallow"))
}

/// Writes the tree of a release to `dir/source`, and returns that directory.
pub fn extract(commit: &str, dir: &Path) -> Result<PathBuf> {
    let archive = dir.join("source.tar");
    git(commit, &["archive", "--prefix=source/", "--output", &archive.to_string_lossy(), commit])?;
    process::checked(Command::new("tar").arg("-xmf").arg(&archive).arg("-C").arg(dir), TIMEOUT)?;
    Ok(dir.join("source"))
}

/// Returns the source of a release, with its binary in `target/debug`. It is built once.
pub fn source(commit: &str) -> Result<PathBuf> {
    let dir = process::target().join(format!("peers/ottla-{}", &commit[..7]));
    let source = dir.join("source");
    install::once(&dir, commit, || {
        eprintln!("building Ottla at commit {commit}");
        extract(commit, &dir)?;
        let mut cargo = process::cargo();
        cargo.args(["build", "--locked", "--package", "ottla-server", "--bin", "ottla"]).current_dir(&source);
        cargo.env("CARGO_TARGET_DIR", source.join("target"));
        cargo.env("CARGO_PROFILE_DEV_DEBUG", "false").env("CARGO_INCREMENTAL", "0");
        process::checked(&mut cargo, TIMEOUT).map(drop)
    })?;
    Ok(source)
}

/// Returns the binary of a release.
pub fn binary(commit: &str) -> Result<PathBuf> {
    Ok(source(commit)?.join("target/debug/ottla"))
}
