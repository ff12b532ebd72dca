//! Builds the `ottla` binary, or finds the one that `cargo xtask test` has built.

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;

use crate::process;

/// Names the profile of a build that is already complete. `cargo xtask test` sets it for its stages, so that they
/// neither compile again nor wait for Cargo's lock.
pub const PREBUILT: &str = "OTTLA_PREBUILT";

/// The profile of tagged releases: link-time optimisation, and a binary that does not depend on where it was built.
const TAGGED_PROFILE: &str = "release-lto";

/// Returns true if the caller has already built the binary.
pub fn is_prebuilt() -> bool {
    std::env::var_os(PREBUILT).is_some()
}

/// The Cargo profile of the binary: `release`, unless `OTTLA_PROFILE` names another.
pub fn profile() -> String {
    let chosen = std::env::var(PREBUILT).or_else(|_| std::env::var("OTTLA_PROFILE"));
    chosen.unwrap_or_else(|_| "release".to_owned())
}

/// The path of the binary for `target`, or for the host.
pub fn path(target: Option<&str>) -> PathBuf {
    path_in(&profile(), target)
}

fn path_in(profile: &str, target: Option<&str>) -> PathBuf {
    let directory = if profile == "dev" { "debug" } else { profile };
    process::target().join(target.unwrap_or_default()).join(directory).join("ottla")
}

/// Builds the binary for `target`, or for the host, unless it is prebuilt, and returns its path.
pub fn binary(target: Option<&str>) -> Result<PathBuf> {
    if target.is_some() || !is_prebuilt() {
        process::stream(&mut command(&profile(), target, &[]))?;
    }
    Ok(path(target))
}

/// Builds the binary of a tagged release with these additional compiler flags, and returns its path.
pub fn tagged(target: Option<&str>, flags: &[String]) -> Result<PathBuf> {
    process::stream(&mut command(TAGGED_PROFILE, target, flags))?;
    Ok(path_in(TAGGED_PROFILE, target))
}

fn command(profile: &str, target: Option<&str>, flags: &[String]) -> Command {
    let mut cargo = process::cargo();
    cargo.args(["build", "--profile", profile, "--package", "ottla-server"]);
    cargo.args(target.map(|target| format!("--target={target}")));
    // Other compiler flags would compile everything again.
    if profile == TAGGED_PROFILE {
        make_reproducible(&mut cargo, flags);
    }
    cargo
}

/// Keeps this machine's directories and the time of the build out of the binary.
fn make_reproducible(cargo: &mut Command, flags: &[String]) {
    let cargo_home = std::env::var_os("CARGO_HOME").map(PathBuf::from);
    let cargo_home = cargo_home.or_else(|| Some(std::env::home_dir()?.join(".cargo")));
    let mut maps = vec![(process::root(), "/ottla"), (process::target(), "/ottla/target")];
    maps.extend(cargo_home.map(|home| (home, "/cargo")));
    let maps: Vec<String> = maps.iter().map(|(from, to)| format!("{}={to}", from.display())).collect();

    let inherited = std::env::var("RUSTFLAGS").unwrap_or_default();
    let mut rust_flags: Vec<String> = inherited.split_whitespace().map(str::to_owned).collect();
    rust_flags.extend_from_slice(flags);
    rust_flags.extend(maps.iter().map(|map| format!("--remap-path-prefix={map}")));
    cargo.env("CARGO_ENCODED_RUSTFLAGS", rust_flags.join("\x1f"));

    let mut c_flags = std::env::var("CFLAGS").unwrap_or_default();
    // CFLAGS is split at spaces, so it cannot hold a directory with a space in its name.
    for map in maps.iter().filter(|map| !map.contains(' ')) {
        c_flags.push_str(&format!(" -ffile-prefix-map={map}"));
    }
    // mimalloc embeds `__DATE__` and `__TIME__`.
    cargo.env("CFLAGS", c_flags.trim()).env("SOURCE_DATE_EPOCH", "0");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_tagged_releases_have_compiler_flags_of_their_own() {
        let has_flags = |profile| command(profile, None, &[]).get_envs().any(|(_, value)| value.is_some());
        assert_eq!(["release", TAGGED_PROFILE].map(has_flags), [false, true]);
    }
}
