//! Static linking with musl, so that the binary does not depend on the host's C library.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use ottla_harness::machine;
use ottla_harness::process;

/// Returns the musl target triple, after checking that this machine can build for it.
pub fn target() -> Result<String> {
    let target = format!("{}-unknown-linux-musl", std::env::consts::ARCH);
    ensure!(
        machine::on_path("musl-gcc").is_some(),
        "dist --static: the C parts (AWS-LC, zstd, mimalloc) need musl's compiler\n    next: apt-get install musl-tools"
    );
    has_library(&target)?;
    Ok(target)
}

/// Installs Rust's standard library for `target` with rustup, if it is missing.
fn has_library(target: &str) -> Result<()> {
    let limit = Duration::from_secs(300);
    let place = process::checked(
        Command::new("rustc").args(["--print", "target-libdir", "--target", target]),
        limit,
    )?;
    if PathBuf::from(place.trim()).exists() {
        return Ok(());
    }
    process::checked(Command::new("rustup").args(["target", "add", target]), limit).map(drop).with_context(
        || format!("dist --static needs Rust's library for {target}\n    next: rustup target add {target}"),
    )
}
