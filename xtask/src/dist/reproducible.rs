//! Checks that a release is reproducible: two builds of one commit in different directories give the same packages.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use ottla_harness::process;
use ottla_harness::tally::Tally;

/// Runs `cargo xtask dist --deb` in two fresh clones of `HEAD` and compares the checksums.
pub fn check() -> Result<()> {
    let mut tally = Tally::new("reproducible");
    tally.check("two builds of one commit are identical", || {
        let scratch = std::env::temp_dir().join(format!("ottla-reproducible-{}", std::process::id()));
        let sums = ["first", "second-build"].map(|name| checksums(&scratch.join(name)));
        fs::remove_dir_all(scratch)?;
        let [first, second] = sums;
        let (first, second) = (first?, second?);
        ensure!(first == second, "the checksums differ:\n{first}\n{second}");
        Ok(())
    });
    tally.close()
}

fn checksums(clone: &Path) -> Result<String> {
    process::stream(Command::new("git").args(["clone", "--quiet"]).arg(process::root()).arg(clone))?;
    let mut cargo = process::cargo();
    cargo.current_dir(clone).env_remove("CARGO_TARGET_DIR").env_remove("OTTLA_PROFILE");
    process::stream(cargo.args(["xtask", "dist", "--deb"]))?;
    Ok(fs::read_to_string(clone.join("target/dist/SHA256SUMS"))?)
}
