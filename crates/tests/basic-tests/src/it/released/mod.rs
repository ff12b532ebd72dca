//! `released`: the data that each release stored opens whole. `released/README.md` describes the archives.

mod histories;
mod repairs;
mod tables;

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::{LIMIT, contents, ops, run_ok};
use crate::cluster::nodes::{Nodes, Shape, Voters};
use crate::cluster::rig::wait_for;
use crate::process;
use crate::server::{System, binary, free_ports};
use crate::tally::Tally;

const FORMATS: [&str; 7] = ["1", "2", "2-full", "3", "4", "5", "6"];

pub fn run(tally: &mut Tally) -> Result<()> {
    for format in FORMATS {
        tally.check(&format!("the data of format {format} opens whole, and takes new records"), || {
            open(format)
        });
    }
    Ok(())
}

fn open(format: &str) -> Result<()> {
    let mut nodes =
        Nodes::make(System::Ottla, &format!("released-{format}"), Shape::Combined(1), Voters::Static)?;
    let data = nodes.node(1).data();
    let dir = data.parent().context("no node directory")?;
    fs::remove_dir_all(&data)?;
    let archive = process::root().join(format!("crates/tests/basic-tests/released/format-{format}.tar.gz"));
    run_ok(Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(dir))?;
    let (node, [.., sasl_port, registry_port]) = (nodes.node(1), free_ports::<4>()?);
    let settings = fs::read_to_string(dir.join("settings.properties"))?
        .replace("{dir}", &dir.display().to_string())
        .replace("{port}", &node.port.context("no broker")?.to_string())
        .replace("{controller_port}", &node.controller_port.context("no controller")?.to_string())
        .replace("{sasl_port}", &sasl_port.to_string())
        .replace("{registry_port}", &registry_port.to_string());
    let transcript = match format {
        "2-full" => fs::read_to_string(dir.join("commands.txt"))?,
        _ => String::new(),
    };
    nodes.configure(1, &settings.lines().filter_map(|line| line.split_once('=')).collect::<Vec<_>>())?;
    let mut objects: Vec<_> =
        contents(&dir.join("store")).into_iter().filter(|(path, _)| path.is_file()).collect();
    let interrupted: Vec<_> =
        objects.extract_if(.., |(path, _)| path.to_string_lossy().contains("/store/interrupted-")).collect();

    let (has_copies, has_repairs) = (format >= "4", format >= "5");
    let bootstrap = nodes.bootstrap();
    let ottla = |line: &str| command(&bootstrap, dir, line);
    let read_all = || {
        let expected = contents(&dir.join("expected"));
        ensure!(expected.len() >= 4, "the archive lacks its records");
        for file in expected.keys() {
            let name = file.file_name().and_then(|name| name.to_str()?.split_once('.'));
            let (topic, isolation) = name.context("not TOPIC.ISOLATION_LEVEL")?;
            expect_records(&bootstrap, dir, topic, isolation)?;
        }
        for (line, expected) in transcript.split("$ ").filter_map(|entry| entry.split_once('\n')) {
            let is_sasl = line.contains("--command-config");
            let server = if is_sasl { format!("localhost:{sasl_port}") } else { bootstrap.clone() };
            let output = run_ok(ottla(line).args(["--bootstrap-server", &server]))?;
            ensure!(rows(&output) == rows(expected), "`{line}` prints:\n{output}\ninstead of:\n{expected}");
        }
        if has_copies { expect_schemas(registry_port, dir) } else { Ok(()) }
    };
    let repair_files = if has_repairs { repairs::files(&data)? } else { Default::default() };
    nodes.start_and_wait()?;
    read_all()?;
    expect_offset(&bootstrap, dir, "readers", "123")?;
    if !objects.is_empty() {
        ensure!(!interrupted.is_empty(), "the archive lacks its interrupted upload");
        wait_for("the interrupted upload to be replaced", || {
            ensure!(!interrupted.iter().any(|(path, _)| path.exists()), "its object is still there");
            ensure!(
                !data.join("interrupted-0/00000000000000000000.log").exists(),
                "the segment is still local"
            );
            Ok(())
        })?;
        run_ok(ottla("tier verify --records --config").arg(nodes.node(1).file()))?;
    }

    // What this release has made of the data opens too.
    nodes.stop(1)?;
    nodes.start_and_wait()?;
    read_all()?;
    for (path, bytes) in &objects {
        ensure!(fs::read(path).is_ok_and(|now| now == *bytes), "{} has changed", path.display());
    }
    if has_repairs {
        repairs::check(&bootstrap, dir, &repair_files)?;
        histories::check(dir)?;
    }
    if format >= "6" {
        tables::check(&bootstrap, dir)?;
    }
    let produced = process::fed(&mut ottla("produce -t plain"), "new\n", LIMIT)?;
    ensure!(produced.status.success(), "{}", produced.tail());
    ensure!(run_ok(&mut ottla("consume -e -q -t plain -o -1"))? == "new\n", "the new record is not the last");
    if has_copies {
        fail_over(&bootstrap, dir)?;
        restore(dir)?;
        run_ok(ottla("backup run --once --to").args(backup(dir)))?;
        run_ok(ottla("backup verify --from").args(backup(dir)))?;
    }
    nodes.no_panic()
}

/// Checks that the archive's mirror is still paused, and that a failover keeps its records and offsets.
fn fail_over(bootstrap: &str, dir: &Path) -> Result<()> {
    let ottla = |line: &str| command(bootstrap, dir, line);
    let status: serde_json::Value =
        serde_json::from_str(&run_ok(&mut ottla("mirror status standby --json"))?)?;
    ensure!(status["state"] == "paused", "the mirror is not paused: {status}");
    let produce = || process::fed(&mut ottla("produce -t mirrored"), "new\n", LIMIT);
    ensure!(!produce()?.status.success(), "the mirror's copy is writable before the failover");
    run_ok(&mut ottla("mirror failover standby --yes"))?;
    expect_records(bootstrap, dir, "mirrored", "read_committed")?;
    expect_offset(bootstrap, dir, "mirror-readers", "17")?;
    let produced = produce()?;
    ensure!(produced.status.success(), "{}", produced.tail());
    Ok(())
}

/// Restores the archive's backup into a new node, which must then serve what the release served.
fn restore(dir: &Path) -> Result<()> {
    let mut nodes = Nodes::make(System::Ottla, "released-restore", Shape::Combined(1), Voters::Static)?;
    let [.., registry_port] = free_ports::<3>()?;
    nodes.configure(1, &[("ottla.schema.registry.listener", &format!("127.0.0.1:{registry_port}"))])?;
    nodes.start_and_wait()?;
    let bootstrap = nodes.bootstrap();
    run_ok(command(&bootstrap, dir, "restore --yes --from").args(backup(dir)))?;
    for topic in ["plain", "compacted", "tiered"] {
        expect_records(&bootstrap, dir, topic, "read_committed")?;
    }
    expect_offset(&bootstrap, dir, "readers", "123")?;
    expect_schemas(registry_port, dir)?;
    nodes.no_panic()
}

/// Returns the URL of the archive's backup, followed by the option for its key.
fn backup(dir: &Path) -> [String; 2] {
    [format!("file://{}/backup", dir.display()), "--encryption-key-file=backup.key".to_owned()]
}

/// Returns an `ottla` command that runs in the archive's root.
fn command(bootstrap: &str, dir: &Path, line: &str) -> Command {
    let mut command = Command::new(binary());
    command.args(line.split(' ')).env("OTTLA_BOOTSTRAP", bootstrap).current_dir(dir);
    command
}

/// Reads a topic, in the format of the files in `expected`.
fn records(bootstrap: &str, dir: &Path, topic: &str, isolation: &str) -> Result<String> {
    let line = format!("consume -e -q -t {topic} -X isolation.level={isolation} -f");
    run_ok(command(bootstrap, dir, &line).arg("%o %T %k %s\\n"))
}

fn expect_records(bootstrap: &str, dir: &Path, topic: &str, isolation: &str) -> Result<()> {
    let read = records(bootstrap, dir, topic, isolation)?;
    let expected = fs::read_to_string(dir.join(format!("expected/{topic}.{isolation}")))?;
    ensure!(read == expected, "{topic} has other records with {isolation}");
    Ok(())
}

fn expect_offset(bootstrap: &str, dir: &Path, group: &str, offset: &str) -> Result<()> {
    let line = format!("kafka-consumer-groups --describe --group {group} --bootstrap-server {bootstrap}");
    let described = run_ok(&mut command(bootstrap, dir, &line))?;
    ensure!(
        described.split_whitespace().any(|word| word == offset),
        "the committed offset is lost:\n{described}"
    );
    Ok(())
}

/// Compares the responses of the schema registry with those of the release.
fn expect_schemas(port: u16, dir: &Path) -> Result<()> {
    let responses = fs::read_to_string(dir.join("registry.txt"))?;
    ensure!(!responses.is_empty(), "the archive lacks the registry's responses");
    for line in responses.lines() {
        let (path, expected) = line.split_once(' ').context("not PATH RESPONSE")?;
        let expected: serde_json::Value = serde_json::from_str(expected)?;
        // The registry responds with an error until it has loaded `_schemas`.
        wait_for(path, || {
            let mut found: serde_json::Value = serde_json::from_str(&ops::get(port, path)?.ok()?.body)?;
            // A later release may add members.
            if let Some(members) = found.as_object_mut() {
                members.retain(|name, _| expected.get(name).is_some());
            }
            ensure!(found == expected, "the response is {found} instead of {expected}");
            Ok(())
        })?;
    }
    Ok(())
}

/// Returns the lines of a tool's output, without their order and spacing.
fn rows(text: &str) -> BTreeSet<Vec<&str>> {
    text.lines().map(|line| line.split_whitespace().collect()).collect()
}
