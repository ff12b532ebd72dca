//! Checks that a release is reproducible: two builds of one commit in different directories give the same packages.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use ottla_harness::process;
use ottla_harness::tally::Tally;

/// Builds a release in a fresh clone of `HEAD`, builds it again from its profile in another, and compares the checksums.
pub fn check() -> Result<()> {
    let mut tally = Tally::new("reproducible");
    tally.check("two builds of one commit are identical", || {
        let scratch = std::env::temp_dir().join(format!("ottla-reproducible-{}", std::process::id()));
        let clones = ["first", "second-build"].map(|name| scratch.join(name));
        // The second is a clone of the first, because `HEAD` may move during the builds.
        let first = checksums(&process::root(), &clones[0], &["--pgo"])?;
        let profile = clones[0].join("target/dist").join(super::profile_name()?);
        let second = checksums(&clones[0], &clones[1], &["--pgo-profile", &profile.to_string_lossy()])?;
        ensure!(
            first == second,
            "the checksums differ; compare target/dist/ottla of both builds in {}\n{first}\n{second}",
            scratch.display()
        );
        Ok(fs::remove_dir_all(scratch)?)
    });
    tally.close()
}

fn checksums(origin: &Path, clone: &Path, options: &[&str]) -> Result<String> {
    process::stream(Command::new("git").args(["clone", "--quiet"]).arg(origin).arg(clone))?;
    let mut cargo = process::cargo();
    cargo.current_dir(clone).env_remove("CARGO_TARGET_DIR");
    process::stream(cargo.args(["xtask", "dist", "--static", "--deb"]).args(options))?;
    Ok(fs::read_to_string(clone.join("target/dist/SHA256SUMS"))?)
}
