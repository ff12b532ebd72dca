//! Fetches Apache Kafka's jars, and those of its older clients, with Maven into `target/peers/`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::machine::{self, Need};
use crate::process;

/// The Apache Kafka release that the tests compare with. Set `KAFKA_VERSION=4.4.0` to use another one.
pub const VERSION: &str = "4.3.1";

/// Returns the reference release if it differs from [`VERSION`].
pub fn newer() -> Option<String> {
    Some(version()).filter(|version| version != VERSION)
}

fn version() -> String {
    let chosen = CHOSEN.lock().unwrap_or_else(PoisonError::into_inner).unwrap_or(VERSION);
    std::env::var("KAFKA_VERSION").unwrap_or_else(|_| chosen.to_owned())
}

/// The current override of [`VERSION`], if any.
static CHOSEN: Mutex<Option<&'static str>> = Mutex::new(None);

/// A guard that selects another reference release until it is dropped.
pub struct ReleaseOverride(());

impl ReleaseOverride {
    pub fn of(version: &'static str) -> ReleaseOverride {
        *CHOSEN.lock().unwrap_or_else(PoisonError::into_inner) = Some(version);
        ReleaseOverride(())
    }
}

impl Drop for ReleaseOverride {
    fn drop(&mut self) {
        *CHOSEN.lock().unwrap_or_else(PoisonError::into_inner) = None;
    }
}

/// A directory of jars and the JDK that runs them.
#[derive(Clone)]
pub struct Jars {
    pub dir: PathBuf,
    pub jdk: PathBuf,
}

impl Jars {
    /// The class path with every jar.
    pub fn class_path(&self) -> String {
        format!("{}/*", self.dir.display())
    }

    pub fn java(&self) -> PathBuf {
        self.jdk.join("bin/java")
    }

    pub fn javac(&self) -> PathBuf {
        self.jdk.join("bin/javac")
    }
}

/// Installs the server, tools and client of the reference release.
pub fn install() -> Result<Jars> {
    install_release(&version())
}

/// Like [`install`], for a given release.
pub fn install_release(version: &str) -> Result<Jars> {
    let jars = fetch("peers/pom.xml", &format!("kafka-{version}"), &[format!("-Dkafka.version={version}")])?;
    super::class_archive::create(&jars)?;
    Ok(jars)
}

/// Installs only the server and `kafka-storage` of any release from 3.3 on.
pub fn server_jars(version: &str) -> Result<Jars> {
    fetch("peers/older.xml", &format!("server-{version}"), &[format!("-Dkafka.version={version}")])
}

/// Kafka Streams, and Kafka Connect with its file connectors, of [`VERSION`].
pub fn program_jars() -> Result<Jars> {
    let version = version();
    fetch("compacted/pom.xml", &format!("programs-{version}"), &[format!("-Dkafka.version={version}")])
}

/// MirrorMaker 2 of [`VERSION`]. It runs together with the jars of [`install`].
pub fn mirror_maker_jars() -> Result<Jars> {
    let version = version();
    fetch("mirror-maker/pom.xml", &format!("mirror-maker-{version}"), &[format!("-Dkafka.version={version}")])
}

/// Kafka Streams alone, of [`VERSION`].
pub fn streams_jars() -> Result<Jars> {
    streams_jars_of(&version())
}

/// Like [`streams_jars`], for a given release.
pub fn streams_jars_of(version: &str) -> Result<Jars> {
    fetch("streams/pom.xml", &format!("streams-{version}"), &[format!("-Dkafka.version={version}")])
}

/// One version of the Java client with what it needs at run time.
pub fn client_jars(version: &str) -> Result<Jars> {
    fetch("clients/java/pom.xml", &format!("clients-{version}"), &[format!("-Dclients.version={version}")])
}

/// Installs Strimzi's OAuth handlers and principal builder.
pub fn strimzi_oauth_jars() -> Result<Jars> {
    fetch("oauth/pom.xml", "strimzi-oauth", &[])
}

/// Installs Confluent's Java client for the schema registry, as Flink bundles it.
pub fn registry_client_jars() -> Result<Jars> {
    fetch("registry/java/pom.xml", "registry-client", &[])
}

/// Returns a directory with Confluent's three converters for Kafka Connect and their dependencies: the one that
/// `CONFLUENT_CONVERTERS` names, or else one that Maven fills from Confluent's repository.
pub fn converter_jars() -> Result<PathBuf> {
    const VARIABLE: &str = "CONFLUENT_CONVERTERS";
    let Some(dir) = std::env::var_os(VARIABLE).filter(|dir| !dir.is_empty()).map(PathBuf::from) else {
        let settings = [format!("-Dkafka.version={VERSION}")];
        let jars = fetch("registry/connect/pom.xml", "converters", &settings).with_context(|| {
            format!(
                "failed to fetch Confluent's converters from packages.confluent.io; without access to it, \
                 set {VARIABLE} to a directory with their jars and dependencies"
            )
        })?;
        return Ok(jars.dir);
    };
    let setting = format!("{VARIABLE}={}", dir.display());
    let entries = fs::read_dir(&dir).with_context(|| format!("{setting}: failed to read the directory"))?;
    let has_jars = entries.flatten().any(|entry| entry.path().extension().is_some_and(|kind| kind == "jar"));
    ensure!(has_jars, "{setting}: the directory has no jars");
    Ok(dir.canonicalize()?)
}

/// Installs Kafka's `LogCompactionTester` from the last release that has it.
pub fn tester() -> Result<Jars> {
    fetch("compacted/tester.xml", "tester", &[])
}

/// Installs Aiven's tiered storage plug-in with the S3 back end of `programs/tiered`, and returns its class path.
pub fn tiered_plugin() -> Result<String> {
    let (plugin, kafka) = (fetch("tiered/pom.xml", "tiered-plugin", &[])?, install()?);
    let source = process::root().join("crates/tests/system-tests/programs/tiered/S3Storage.java");
    let classes = process::target().join("peers/classes/tiered");
    crate::install::once(&classes, &fs::read_to_string(&source)?, || {
        let mut javac = Command::new(plugin.javac());
        javac.args(["-proc:none", "-cp", &format!("{}:{}", plugin.class_path(), kafka.class_path()), "-d"]);
        process::checked(javac.arg(&classes).arg(&source), Duration::from_secs(600)).map(drop)
    })?;
    Ok(format!("{}:{}", classes.display(), plugin.class_path()))
}

/// Apicurio Registry's release, unpacked, and a JDK that runs it.
pub fn registry() -> Result<Jars> {
    let jdk = machine::jdk_of(21).with_context(|| format!("lacking: {}", Need::NewerJdk.how()))?;
    fetch_with(jdk, UNPACK, "compacted/registry.xml", "registry", &[])
}

fn fetch(pom: &str, name: &str, settings: &[String]) -> Result<Jars> {
    let jdk = machine::jdk().with_context(|| format!("lacking: {}", Need::Jdk.how()))?;
    fetch_with(jdk, COPY, pom, name, settings)
}

/// The Maven goals that fetch the artifacts of a POM.
const COPY: &str = "dependency:copy-dependencies";
const UNPACK: &str = "dependency:unpack-dependencies";

fn fetch_with(jdk: PathBuf, goal: &str, pom: &str, name: &str, settings: &[String]) -> Result<Jars> {
    let dir = process::target().join("peers").join(name);
    let _lock = crate::install::lock(&dir)?;
    let jars = Jars { dir, jdk };
    let complete = jars.dir.join(".complete");
    let pom = process::root().join("crates/tests/system-tests/programs").join(pom);
    // Fetch again whenever the POM changes.
    let wanted = fs::read_to_string(&pom).with_context(|| pom.display().to_string())?;
    if fs::read_to_string(&complete).ok().as_deref() == Some(&wanted) {
        return Ok(jars);
    }
    let mvn = Need::Maven.require()?;
    eprintln!("fetching {name} with Maven");
    process::empty_dir(&jars.dir)?;
    bring(&mvn, goal, &pom, &jars, settings)?;
    fs::write(&complete, wanted)?;
    Ok(jars)
}

fn bring(mvn: &Path, goal: &str, pom: &Path, jars: &Jars, settings: &[String]) -> Result<()> {
    let run = || {
        let mut command = Command::new(mvn);
        command.args(["-q", "-B", "-f"]).arg(pom).args(settings);
        command.arg(goal).arg("-DincludeScope=runtime");
        command.arg(format!("-DoutputDirectory={}", jars.dir.display())).env("JAVA_HOME", &jars.jdk);
        process::checked(&mut command, Duration::from_secs(600))
    };
    // Retry once: Maven resumes an interrupted download.
    run().or_else(|_| run()).map(drop)
}
