//! `released`: the data that each release stored opens whole. `released/README.md` describes the archives.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::{LIMIT, contents, run_ok};
use crate::cluster::nodes::{Nodes, Shape, Voters};
use crate::cluster::rig::wait_for;
use crate::process;
use crate::server::{System, binary, free_ports};
use crate::tally::Tally;

const FORMATS: [&str; 4] = ["1", "2", "2-full", "3"];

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
    let archive = process::root().join(format!("crates/basic-tests/released/format-{format}.tar.gz"));
    run_ok(Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(dir))?;
    let (node, [.., sasl_port]) = (nodes.node(1), free_ports::<3>()?);
    let settings = fs::read_to_string(dir.join("settings.properties"))?
        .replace("{dir}", &dir.display().to_string())
        .replace("{port}", &node.port.context("no broker")?.to_string())
        .replace("{controller_port}", &node.controller_port.context("no controller")?.to_string())
        .replace("{sasl_port}", &sasl_port.to_string());
    let transcript = match format {
        "2-full" => fs::read_to_string(dir.join("commands.txt"))?,
        _ => String::new(),
    };
    nodes.configure(1, &settings.lines().filter_map(|line| line.split_once('=')).collect::<Vec<_>>())?;
    let mut objects: Vec<_> =
        contents(&dir.join("store")).into_iter().filter(|(path, _)| path.is_file()).collect();
    let interrupted: Vec<_> =
        objects.extract_if(.., |(path, _)| path.to_string_lossy().contains("/store/interrupted-")).collect();

    let bootstrap = nodes.bootstrap();
    let ottla = |line: &str| {
        let mut command = Command::new(binary());
        command.args(line.split(' ')).env("OTTLA_BOOTSTRAP", &bootstrap);
        command
    };
    let read_all = || {
        let expected = contents(&dir.join("expected"));
        ensure!(expected.len() >= 4, "the archive lacks its records");
        for (file, records) in expected {
            let name = file.file_name().and_then(|name| name.to_str()?.split_once('.'));
            let (topic, isolation) = name.context("not TOPIC.ISOLATION_LEVEL")?;
            let mut consume = ottla(&format!("consume -e -q -t {topic} -X isolation.level={isolation} -f"));
            let read = run_ok(consume.arg("%o %T %k %s\\n"))?;
            ensure!(read.as_bytes() == records, "{topic} has other records with {isolation}");
        }
        for (line, expected) in transcript.split("$ ").filter_map(|entry| entry.split_once('\n')) {
            let is_sasl = line.contains("--command-config");
            let server = if is_sasl { format!("localhost:{sasl_port}") } else { bootstrap.clone() };
            let output = run_ok(ottla(line).args(["--bootstrap-server", &server]).current_dir(dir))?;
            ensure!(rows(&output) == rows(expected), "`{line}` prints:\n{output}\ninstead of:\n{expected}");
        }
        Ok(())
    };
    nodes.start_and_wait()?;
    read_all()?;
    let group =
        run_ok(ottla("kafka-consumer-groups --describe --group readers --bootstrap-server").arg(&bootstrap))?;
    ensure!(group.split_whitespace().any(|word| word == "123"), "the committed offset is lost:\n{group}");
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
    let produced = process::fed(&mut ottla("produce -t plain"), "new\n", LIMIT)?;
    ensure!(produced.status.success(), "{}", produced.tail());
    ensure!(run_ok(&mut ottla("consume -e -q -t plain -o -1"))? == "new\n", "the new record is not the last");
    nodes.no_panic()
}

/// Returns the lines of a tool's output, without their order and spacing.
fn rows(text: &str) -> BTreeSet<Vec<&str>> {
    text.lines().map(|line| line.split_whitespace().collect()).collect()
}
