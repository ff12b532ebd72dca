//! Fetches librdkafka's sources through Cargo and builds its test suite and load generator.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::machine::Need;
use crate::process;

/// A build takes two to four minutes on two cores.
const LIMIT: Duration = Duration::from_secs(1800);

/// Returns the directory for the build and for cached test results.
pub fn directory() -> PathBuf {
    process::target().join("system-tests/librdkafka")
}

/// A built librdkafka test suite.
pub struct Built {
    /// The tests directory, with the sources, the `test-runner` executable and the tests' data files.
    pub tests: PathBuf,
    /// librdkafka's version.
    pub version: String,
}

/// Fetches, configures and builds librdkafka, unless it is already built.
pub fn build() -> Result<Built> {
    made("", &["--disable-ssl", "--disable-curl", "--disable-zstd"])
}

/// Like [`build`], with TLS and SCRAM (OpenSSL), OAuth token retrieval (libcurl) and zstd. The build is
/// unoptimized, because no benchmark uses it.
pub fn whole() -> Result<Built> {
    let with = [
        "--enable-ssl",
        "--enable-curl",
        "--enable-zstd",
        "--disable-optimization",
        "--disable-debug-symbols",
    ];
    made("-whole", &with).context(
        "it needs the headers of OpenSSL, libcurl and zstd (apt-get install libssl-dev libcurl4-openssl-dev libzstd-dev)",
    )
}

fn made(kind: &str, more: &[&str]) -> Result<Built> {
    let (package, version) = fetch()?;
    let dir = directory().join(format!("librdkafka-{version}{kind}"));
    let built = Built { tests: dir.join("tests"), version };
    let complete = dir.join(".complete");
    if complete.exists() {
        return Ok(built);
    }
    eprintln!("building librdkafka {} and its tests", built.version);
    if dir.exists() {
        fs::remove_dir_all(&dir)?;
    }
    fs::create_dir_all(directory())?;
    process::checked(Command::new("cp").arg("-r").arg(&package).arg(&dir), Duration::from_secs(120))?;
    // Disable optional features, so that the set of tests does not depend on the machine's libraries.
    let options = ["--disable-gssapi", "--disable-lz4-ext", "--disable-syslog"];
    process::checked(Command::new("./configure").args(options).args(more).current_dir(&dir), LIMIT)?;
    let jobs = std::thread::available_parallelism().map_or(2, usize::from);
    process::checked(Command::new("make").arg(format!("-j{jobs}")).arg("libs").current_dir(&dir), LIMIT)?;
    let mut tests = Command::new("make");
    tests.arg(format!("-j{jobs}")).args(["-C", "tests", "build"]).current_dir(&dir);
    process::checked(&mut tests, LIMIT)?;
    fs::write(complete, "")?;
    Ok(built)
}

/// Builds librdkafka's load generator, `rdkafka_performance`, and returns its path.
pub fn performance() -> Result<PathBuf> {
    Need::Compiler.require()?;
    let examples = build()?.tests.with_file_name("examples");
    let program = examples.join("rdkafka_performance");
    if !program.exists() {
        let mut make = Command::new("make");
        make.arg("rdkafka_performance").current_dir(&examples);
        process::checked(&mut make, LIMIT)?;
    }
    Ok(program)
}

/// Returns librdkafka's source directory inside the fetched package, and its version.
fn fetch() -> Result<(PathBuf, String)> {
    let manifest = process::root().join("crates/tests/system-tests/programs/librdkafka/Cargo.toml");
    let mut cargo = process::cargo();
    cargo.args(["metadata", "--format-version", "1", "--manifest-path"]).arg(&manifest);
    let text = process::checked(&mut cargo, Duration::from_secs(600))
        .context("librdkafka's sources cannot be fetched")?;
    let metadata: Value = serde_json::from_str(&text)?;
    let packages = metadata["packages"].as_array().context("cargo metadata lists no packages")?;
    let package = packages.iter().find(|p| p["name"] == "rdkafka-sys").context("rdkafka-sys is not there")?;
    let path = package["manifest_path"].as_str().context("a package has a manifest")?;
    // 4.11.1+2.16.0: the package's version, then librdkafka's.
    let version =
        package["version"].as_str().and_then(|v| v.split('+').nth(1)).context("a version of librdkafka")?;
    Ok((Path::new(path).with_file_name("librdkafka"), version.to_owned()))
}
