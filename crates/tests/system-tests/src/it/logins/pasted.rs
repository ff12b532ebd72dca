//! The settings that `ottla dev --secure` prints, taken from the screen and run.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::{LIMIT, fed};
use crate::clients::{go, node, python};
use crate::machine::Need;
use crate::process;
use crate::server::System;

/// Returns the output section under `--- TITLE...`.
fn section<'a>(screen: &'a str, title: &str) -> Result<&'a str> {
    let (_, rest) =
        screen.split_once(&format!("--- {title}")).with_context(|| format!("no {title}:\n{screen}"))?;
    let (_, text) = rest.split_once('\n').context("nothing below it")?;
    Ok(text.split("\n--- ").next().unwrap_or(text).split("\nTo see a failover").next().unwrap_or(text))
}

pub(super) fn run(screen: &str, dir: &Path, (port, bob): (u16, &str)) -> Result<()> {
    let address = format!("localhost:{port}");
    // Java: the producer of Apache's distribution.
    let alice = dir.join("pasted.properties");
    fs::write(&alice, section(screen, "Java")?)?;
    let writes = |login: &str| -> Result<process::Output> {
        let mut write = System::Apache.program("kafka-console-producer")?;
        write.args(["--bootstrap-server", &address, "--topic", "greetings", "--command-config", login]);
        fed(&mut write, "hello from Java\n")
    };
    let sent = writes(&alice.display().to_string())?;
    ensure!(sent.status.success() && !sent.stderr.contains("ERROR"), "Java:{}", sent.tail());

    let script = dir.join("pasted.py");
    fs::write(&script, section(screen, "Python")?)?;
    let inside = python::newest_environment(&Need::Python.require()?)?;
    process::checked(Command::new(inside).arg("-B").arg(&script), LIMIT).context("Python")?;

    let packages = node::install()?;
    let script = dir.join("pasted.js");
    fs::write(&script, section(screen, "Node")?)?;
    let mut command = Command::new(Need::Node.require()?);
    command.arg(&script).env("NODE_PATH", packages.join("node_modules"));
    process::checked(command.env("KAFKAJS_NO_PARTITIONER_WARNING", "1"), LIMIT).context("Node")?;

    let module = process::root().join("crates/tests/system-tests/programs/transactions/franz");
    let sources = dir.join("go");
    fs::create_dir_all(&sources)?;
    for file in ["go.mod", "go.sum"] {
        fs::copy(module.join(file), sources.join(file))?;
    }
    fs::write(sources.join("main.go"), section(screen, "Go")?)?;
    process::checked(&mut Command::new(go::program(&sources, "pasted")?), LIMIT).context("Go")?;

    // A read-only user sees all records and cannot write.
    let mut read = System::Apache.program("kafka-console-consumer")?;
    read.args(["--bootstrap-server", &address, "--topic", "greetings", "--command-config", bob]);
    read.args([
        "--from-beginning",
        "--max-messages",
        "4",
        "--timeout-ms",
        "60000",
        "--group",
        "greetings-judge",
    ]);
    let got = process::checked(&mut read, LIMIT)?;
    for language in ["Java", "Python", "Node", "Go"] {
        ensure!(got.contains(&format!("hello from {language}")), "none from {language}: {got:?}");
    }
    let refused = writes(bob)?;
    // An idempotent producer with no write access is denied at InitProducerId, before it reaches the topic.
    ensure!(refused.stderr.contains("uthoriz"), "bob writes:{}", refused.tail());
    Ok(())
}
