//! The configuration keys of the release's reference, which also lists every key that its guides use.

use std::process::Command;

use anyhow::{Result, ensure};

use super::{Names, Release, ensure_all};
use crate::it::run_command;
use crate::server::binary;

pub fn check(release: &Release) -> Result<()> {
    let reference = release.read("docs/CONFIGURATION.md")?;
    let first_cell = |row: &str| Some(row.strip_prefix("| `")?.split_once("` |")?.0.to_owned());
    let keys: Names = reference.lines().filter_map(first_cell).collect();
    ensure!(!is_known("no.such.key"), "`ottla config explain` accepts any key");
    ensure_all(&keys, 500, is_known)
}

fn is_known(key: &str) -> bool {
    let explained = run_command(Command::new(binary()).args(["config", "explain", key]));
    explained.is_ok_and(|output| output.status.success())
}
