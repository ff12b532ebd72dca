//! The Python clients: kafka-python 2.0.2 on a Python old enough for it, and the latest confluent-kafka
//! (librdkafka) and aiokafka. The virtual environments are under `target/`.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use super::{Client, lines_of, sources};
use crate::{install, process};

const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];

/// A Python that imports kafka-python 2.0.2.
pub fn older_environment(python: &Path) -> Result<PathBuf> {
    install::python_environment("python-older", python, &sources("python").join("requirements-older.txt"))
}

/// A Python that imports the newest confluent-kafka and aiokafka.
pub fn newest_environment(python: &Path) -> Result<PathBuf> {
    install::python_environment("python-newest", python, &sources("python").join("requirements.txt"))
}

/// kafka-python 2.0.2.
pub fn kafka_python(python: &Path) -> Result<Client> {
    let python = older_environment(python)?;
    let mut checks = vec!["create"];
    checks.extend(CODECS);
    checks.extend(["headers", "times", "group", "commit", "configs", "partitions", "groups", "delete"]);
    Ok(client(
        format!("kafka-python {}", version(&python, "kafka-python")?),
        checks,
        python,
        "kafka_python.py",
    ))
}

/// confluent-kafka and aiokafka.
pub fn newest(python: &Path) -> Result<Vec<Client>> {
    let python = newest_environment(python)?;
    let mut checks = vec!["create"];
    checks.extend(CODECS);
    checks.extend(["headers", "times", "idempotent", "group", "commit", "configs", "partitions", "groups"]);
    checks.extend(["delete-records", "delete"]);
    let mut confluent = checks.clone();
    confluent.extend(["cooperative", "list-offsets"]);
    Ok(vec![
        client(
            format!("confluent-kafka {}", version(&python, "confluent-kafka")?),
            confluent,
            python.clone(),
            "confluent.py",
        ),
        client(format!("aiokafka {}", version(&python, "aiokafka")?), checks, python, "aio.py"),
    ])
}

fn client(name: String, checks: Vec<&'static str>, python: PathBuf, script: &'static str) -> Client {
    let run = move |bootstrap: &str, prefix: &str, phase: &str| {
        let mut command = Command::new(&python);
        command.arg("-B").arg(sources("python").join(script)).args([bootstrap, prefix, phase]);
        lines_of(&mut command)
    };
    Client { name, checks, run: Box::new(run) }
}

fn version(python: &Path, package: &str) -> Result<String> {
    let script = format!("import importlib.metadata as m; print(m.version('{package}'))");
    let text = process::checked(Command::new(python).args(["-c", &script]), Duration::from_secs(60));
    Ok(text.with_context(|| format!("{package} is not installed"))?.trim().to_owned())
}
