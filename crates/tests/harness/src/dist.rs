//! Runs `cargo xtask dist` for the system tests, and locates its output.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::{build, process};

/// Holds the path of the `xtask` binary that started this process.
pub const XTASK: &str = "OTTLA_XTASK";

/// The directory of the packages. Each test stage has its own, so that it replaces neither a release nor another stage's tree.
pub fn directory() -> PathBuf {
    if !build::is_prebuilt() {
        return process::target().join("dist");
    }
    process::target()
        .join(format!("system-tests/dist{}", std::env::var(process::PORT_BASE).unwrap_or_default()))
}

/// The release tree, which [`lay_out`] creates.
pub fn tree() -> PathBuf {
    directory().join("ottla")
}

/// Builds the binary and recreates the release tree.
pub fn lay_out() -> Result<()> {
    run(&["--tree"])
}

/// Runs `cargo xtask dist` with these options.
pub fn run(options: &[&str]) -> Result<()> {
    process::stream(&mut command(options))
}

/// Like [`run`], and signs the packages with a key from the GnuPG directory `home`.
pub fn run_signed(options: &[&str], key: &str, home: &Path) -> Result<()> {
    process::stream(command(options).args(["--sign", key]).env("GNUPGHOME", home))
}

fn command(options: &[&str]) -> Command {
    let mut command = match std::env::var_os(XTASK) {
        Some(xtask) => Command::new(xtask),
        None => {
            let mut cargo = process::cargo();
            cargo.arg("xtask");
            cargo
        }
    };
    command.arg("dist").args(options);
    command
}

/// Removes the `<!-- docs: ... -->` test directives from a page that is shipped as plain text.
pub fn without_directives(text: &str) -> String {
    let mut out = String::new();
    let mut lines = text.lines();
    while let Some(line) = lines.next() {
        if !line.trim_start().starts_with("<!-- docs: ") {
            out.push_str(line);
            out.push('\n');
        } else if !line.trim_end().ends_with("-->") {
            lines.by_ref().take_while(|line| line.trim() != "-->").for_each(drop);
        }
    }
    out
}
