//! Installs and runs the programs that read Iceberg tables.

use std::fs::File;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::cluster::rig::wait_for;
use crate::machine::{self, Need};
use crate::process::KillOnDrop;
use crate::registry::http::Api;
use crate::server::free_ports;
use crate::store::{ACCESS_KEY, REGION, SECRET_KEY, Store};
use crate::{install, process};

pub const LIMIT: Duration = Duration::from_secs(300);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reader {
    DuckDb,
    PyIceberg,
    Spark,
}

pub fn source(name: &str) -> PathBuf {
    process::root().join("crates/tests/system-tests/programs/iceberg").join(name)
}

fn python(environment: &str, requirements: &str, script: &str) -> Result<Command> {
    let mut command = Command::new(install::python_environment(
        environment,
        &Need::Python.require()?,
        &source(requirements),
    )?);
    command.arg("-B").arg(source(script));
    Ok(command)
}

/// Returns the command for a script that needs a Kafka client, DuckDB or PyIceberg.
pub fn program(script: &str) -> Result<Command> {
    python("python-iceberg", "requirements.txt", script)
}

/// Fetches the dependencies of a profile of `pom.xml` once, and returns their class path.
pub fn class_path(profile: &str) -> Result<String> {
    let (dir, pom) = (process::target().join(format!("peers/iceberg-{profile}")), source("pom.xml"));
    install::once(&dir, &std::fs::read_to_string(&pom)?, || {
        let mut mvn = Command::new(Need::Maven.require()?);
        mvn.args([
            "-q",
            "-B",
            "dependency:copy-dependencies",
            "-P",
            profile,
            &format!("-DoutputDirectory={}", dir.display()),
        ]);
        mvn.arg(format!("-Dottla.build={}", dir.join("build").display())).arg("-f").arg(&pom);
        process::checked(mvn.env("JAVA_HOME", machine::jdk().context("no JDK")?), LIMIT).map(drop)
    })?;
    Ok(format!("{}/*", dir.display()))
}

/// Starts Iceberg's own REST catalog, and returns its URL.
pub fn start_catalog() -> Result<(KillOnDrop, String)> {
    let (dir, [port]) = (process::scratch("it-iceberg-catalog")?, free_ports()?);
    let (log, mut java) =
        (File::create(dir.join("log"))?, Command::new(machine::jdk().context("no JDK")?.join("bin/java")));
    java.args(["-Xmx400m", "-XX:TieredStopAtLevel=1", "-cp", &class_path("catalog")?])
        .arg(source("Catalog.java"));
    let server =
        KillOnDrop(java.arg(port.to_string()).arg(&dir).stdout(log.try_clone()?).stderr(log).spawn()?);
    wait_for("Iceberg's catalog", || Api::on(port).get("/v1/config"))?;
    Ok((server, Api::on(port).url()))
}

impl Reader {
    pub const ALL: [Reader; 3] = [Reader::PyIceberg, Reader::DuckDb, Reader::Spark];

    /// Fails unless the workload's tables have these rows.
    pub fn expect(self, catalog: &str, store: Option<&Store>, expected: &Value) -> Result<()> {
        let mut command = if self == Reader::Spark {
            python("python-spark", "requirements-spark.txt", "readers.py")?
        } else {
            program("readers.py")?
        };
        if self == Reader::Spark {
            command
                .env("CLASSPATH", class_path("spark")?)
                .env("JAVA_HOME", machine::jdk().context("no JDK")?);
            command.env("SPARK_LOCAL_IP", "127.0.0.1").current_dir(process::scratch("it-iceberg-spark")?);
        }
        if let Some(store) = store {
            command.envs([
                ("AWS_ACCESS_KEY_ID", ACCESS_KEY),
                ("AWS_SECRET_ACCESS_KEY", SECRET_KEY),
                ("AWS_REGION", REGION),
            ]);
            command.env("S3_ENDPOINT", format!("127.0.0.1:{}", store.port));
        }
        let output = process::checked(command.args([&format!("{self:?}").to_lowercase(), catalog]), LIMIT)?;
        let found: Value = serde_json::from_str(output.lines().last().unwrap_or_default())
            .with_context(|| format!("{self:?} printed {output:.500}"))?;
        ensure!(
            found == *expected,
            "{self:?} finds {:.1000}, but a consumer gets {:.1000}",
            found.to_string(),
            expected.to_string()
        );
        Ok(())
    }
}
