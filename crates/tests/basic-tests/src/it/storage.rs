//! `kafka-storage.sh`: cluster ids, formatting and error messages.

use std::fs;

use anyhow::{Context, Result, ensure};

use super::{config, contents, expect_failure, own_config, run_command, run_ok, scratch, script};
use crate::dist;
use crate::tally::Tally;

/// The cluster id from one of the tutorials.
const SEED: &str = "L5PYZLFDQZGPtCwp-Yj2lg";

pub fn run(tally: &mut Tally) -> Result<()> {
    tally.check("random-uuid: one line and nothing else", random_uuid);
    tally.check("format: Kafka's line, the directory with its parents", format);
    tally.check("format with an empty id or a missing file fails", format_without);
    tally.check("the default configuration files have the commonly edited keys", stock_files);
    tally.check("invalid process.roles: names the file, line and allowed values", roles);
    tally.check("non-numeric node.id: names the file, line and value", placeholder);
    tally.check("formatting twice fails and changes nothing; -g succeeds", twice);
    tally.check("meta.properties can be read with cat and grep", meta);
    tally.check("format --standalone makes a dynamic quorum; info describes it", standalone);
    tally.check("format names a directory that it cannot create", not_a_directory);
    Ok(())
}

fn random_uuid() -> Result<()> {
    for _ in 0..30 {
        let output = run_command(script("kafka-storage.sh").arg("random-uuid"))?;
        ensure!(output.status.success() && output.stderr.is_empty(), "{}{}", output.status, output.tail());
        let id = output.stdout.strip_suffix('\n').context("a line ends with a newline")?;
        ensure!(id.len() == 22 && !id.starts_with('-'), "22 characters and no dash in front, not '{id}'");
        ensure!(
            id.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_'),
            "URL-safe base64, not '{id}'"
        );
    }
    Ok(())
}

fn format() -> Result<()> {
    let dir = scratch("format")?;
    let data = dir.join("not/there/yet");
    let file = config(&dir, &[("log.dirs", &data.display().to_string())])?;
    let output = run_ok(script("kafka-storage.sh").args(["format", "-t", SEED, "-c"]).arg(&file))?;
    let line = output.lines().find(|l| l.contains("Formatting")).context("a line with Formatting")?;
    ensure!(line.contains(&data.display().to_string()), "the directory in '{line}'");
    ensure!(line.contains("with metadata.version 4.3-IV0"), "the version in '{line}'");
    let meta = fs::read_to_string(data.join("meta.properties"))?;
    ensure!(meta.contains(&format!("cluster.id={SEED}\n")), "the id as it was given: {meta}");
    Ok(())
}

fn format_without() -> Result<()> {
    let dir = scratch("format-without")?;
    let data = dir.join("data");
    let file = config(&dir, &[("log.dirs", &data.display().to_string())])?;
    // An unset shell variable expands to an empty argument.
    expect_failure(script("kafka-storage.sh").args(["format", "-t", "", "-c"]).arg(&file), &["random-uuid"])?;
    ensure!(!data.exists(), "files were created");
    let missing = dir.join("missing.properties");
    expect_failure(
        script("kafka-storage.sh").args(["format", "-t", SEED, "-c"]).arg(&missing),
        &[&missing.display().to_string()],
    )
}

fn stock_files() -> Result<()> {
    let keys = [
        "process.roles",
        "node.id",
        "controller.quorum.voters",
        "listeners",
        "inter.broker.listener.name",
        "advertised.listeners",
        "controller.listener.names",
        "log.dirs",
        "num.partitions",
        "num.recovery.threads.per.data.dir",
        "offsets.topic.replication.factor",
        "transaction.state.log.replication.factor",
        "transaction.state.log.min.isr",
        "log.retention.hours",
        "log.segment.bytes",
        "log.retention.check.interval.ms",
    ];
    let config = dist::tree().join("config");
    let text = fs::read_to_string(config.join("kraft/server.properties"))?;
    for key in keys {
        let set = text.lines().any(|l| l.split('=').next().is_some_and(|k| k.trim() == key));
        ensure!(set, "config/kraft/server.properties sets {key}");
    }
    for file in ["server.properties", "broker.properties", "controller.properties"] {
        ensure!(config.join(file).exists(), "config/{file}");
    }
    for file in ["LICENSE", "NOTICE", "README", "bin/kafka-storage.sh", "bin/kafka-server-start.sh"] {
        ensure!(dist::tree().join(file).exists(), "{file} in the release tree");
    }
    Ok(())
}

fn roles() -> Result<()> {
    let dir = scratch("roles")?;
    for roles in ["broker,conductor", "broker,broker"] {
        let file =
            config(&dir, &[("process.roles", roles), ("log.dirs", &dir.join("data").display().to_string())])?;
        let line = line_of(&file, "process.roles")?;
        let place = format!("{}:{line}", file.display());
        expect_failure(
            script("kafka-storage.sh").args(["format", "-t", SEED, "-c"]).arg(&file),
            &[&place, "process.roles"],
        )?;
        expect_failure(script("kafka-server-start.sh").arg(&file), &[&place, "process.roles"])?;
    }
    // Users often put a space after the comma.
    let file = config(
        &dir,
        &[("process.roles", "broker, controller"), ("log.dirs", &dir.join("data").display().to_string())],
    )?;
    run_ok(script("kafka-storage.sh").args(["format", "-t", SEED, "-c"]).arg(&file)).map(drop)
}

fn placeholder() -> Result<()> {
    let dir = scratch("placeholder")?;
    let file =
        config(&dir, &[("node.id", "node_number"), ("log.dirs", &dir.join("data").display().to_string())])?;
    let expected = format!("{}:{}: node.id", file.display(), line_of(&file, "node.id")?);
    let words = [expected.as_str(), "integer", "'node_number'"];
    expect_failure(script("kafka-storage.sh").args(["format", "-t", SEED, "-c"]).arg(&file), &words)?;
    expect_failure(script("kafka-server-start.sh").arg(&file), &words)?;
    ensure!(!dir.join("data").exists(), "files were created");
    Ok(())
}

fn twice() -> Result<()> {
    let dir = scratch("twice")?;
    let file = own_config(&dir, 1, [9092, 9093])?;
    run_ok(script("kafka-storage.sh").args(["format", "-t", SEED, "-c"]).arg(&file))?;
    let before = contents(&dir);
    let expected = format!(
        "Log directory {} is already formatted. Use --ignore-formatted to ignore this directory and format the others.",
        dir.join("data").display()
    );
    let again = ["format", "-t", "MkU3OEVBNTcwNTJENDM2Qg", "-c"];
    expect_failure(script("kafka-storage.sh").args(again).arg(&file), &[&expected, SEED])?;
    ensure!(contents(&dir) == before, "the directory was modified");
    for flag in ["-g", "--ignore-formatted"] {
        let output =
            run_ok(script("kafka-storage.sh").args(["format", "-t", SEED, "-c"]).arg(&file).arg(flag))?;
        ensure!(
            output.contains("All of the log directories are already formatted."),
            "{flag} says: {output}"
        );
    }
    ensure!(contents(&dir) == before, "the directory was modified");
    Ok(())
}

fn meta() -> Result<()> {
    let dir = scratch("meta")?;
    let file = own_config(&dir, 3, [9092, 9093])?;
    run_ok(script("kafka-storage.sh").args(["format", "-t", SEED, "-c"]).arg(&file))?;
    let text = fs::read_to_string(dir.join("data/meta.properties"))?;
    ensure!(text.starts_with('#'), "a comment first: {text}");
    for line in ["version=1", "node.id=3", &format!("cluster.id={SEED}")] {
        ensure!(text.lines().any(|l| l == line), "the line {line} in {text}");
    }
    let id = text.lines().find_map(|l| l.strip_prefix("directory.id=")).context("directory.id")?;
    ensure!(id.len() == 22, "an id of 22 characters, not '{id}'");
    Ok(())
}

fn standalone() -> Result<()> {
    let dir = scratch("standalone")?;
    let data = dir.join("data").display().to_string();
    let file =
        config(&dir, &[("controller.quorum.bootstrap.servers", "localhost:9093"), ("log.dirs", &data)])?;
    let text = fs::read_to_string(&file)?;
    let dynamic: Vec<&str> = text.lines().filter(|l| !l.starts_with("controller.quorum.voters")).collect();
    fs::write(&file, dynamic.join("\n") + "\n")?;
    let format = ["format", "-t", SEED, "-c"];
    expect_failure(script("kafka-storage.sh").args(format).arg(&file), &["--standalone"])?;
    let output = run_ok(script("kafka-storage.sh").args(format).arg(&file).arg("--standalone"))?;
    ensure!(output.contains("Formatting dynamic metadata voter directory"), "Kafka's line, not: {output}");
    let output = run_ok(script("kafka-storage.sh").args(["info", "-c"]).arg(&file))?;
    ensure!(output.contains("Found log director") && output.contains(&data), "the directory: {output}");
    ensure!(output.contains("Found metadata:") && output.contains(SEED), "the id: {output}");
    Ok(())
}

fn not_a_directory() -> Result<()> {
    let dir = scratch("not-a-directory")?;
    fs::write(dir.join("file"), "this is a file")?;
    let data = dir.join("file/data").display().to_string();
    let file = config(&dir, &[("log.dirs", &data)])?;
    expect_failure(script("kafka-storage.sh").args(["format", "-t", SEED, "-c"]).arg(&file), &[&data])
}

/// The number of the line that sets `key`.
fn line_of(file: &std::path::Path, key: &str) -> Result<usize> {
    let text = fs::read_to_string(file)?;
    let found = text.lines().position(|l| l.split('=').next().is_some_and(|k| k.trim() == key));
    Ok(found.with_context(|| format!("no {key}"))? + 1)
}
