//! Client libraries with their own SCRAM implementation, over TLS. Each writes a record and reads it back.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

use super::LIMIT;
use crate::clients::{go, node, python};
use crate::machine::Need;
use crate::process;
use crate::server::System;

const TOPIC: &str = "scram";
const PASSWORD: &str = "scram-secret";

/// Runs against an `ottla dev --secure` cluster, after giving `admin` a SCRAM credential.
pub(super) fn run(data: &Path, port: u16) -> Result<()> {
    let address = format!("localhost:{port}");
    let secrets = data.join("secrets");
    let done = |name: &str, words: &[&str]| -> Result<String> {
        let mut tool = System::Ottla.program(name)?;
        tool.args(["--bootstrap-server", &address, "--command-config"]).arg(secrets.join("admin.properties"));
        process::checked(tool.args(words), LIMIT)
    };
    done("kafka-topics", &["--create", "--topic", TOPIC, "--partitions", "1"])?;
    let sources = process::root().join("crates/tests/system-tests/programs/security");
    let packages = node::install()?;
    let python = python::older_environment(&Need::OlderPython.require()?)?;
    let go = go::program(&sources.join("scram"), "scram")?;
    for mechanism in ["SCRAM-SHA-256", "SCRAM-SHA-512"] {
        let user = format!("{mechanism}=[password={PASSWORD}]");
        let of_admin = ["--alter", "--entity-type", "users", "--entity-name", "admin", "--add-config", &user];
        done("kafka-configs", &of_admin)?;
        let ca = secrets.join("ca.pem").display().to_string();
        let words = [&*address, &ca, mechanism, "admin", PASSWORD, TOPIC];
        let mut by_node = Command::new(Need::Node.require()?);
        by_node.arg(sources.join("scram.js")).env("NODE_PATH", packages.join("node_modules"));
        by_node.env("KAFKAJS_NO_PARTITIONER_WARNING", "1");
        let mut by_python = Command::new(&python);
        by_python.arg("-B").arg(sources.join("scram.py"));
        let mut output = String::new();
        for program in [&mut by_node, &mut by_python, &mut Command::new(&go)] {
            output += &process::checked(program.args(words), LIMIT)?;
        }
        let names = ["kafkajs", "kafka-python", "sarama", "kafka-go", "franz-go"];
        let wanted: Vec<String> = names.iter().map(|name| format!("{name} {mechanism}")).collect();
        ensure!(output.lines().eq(wanted.iter().map(String::as_str)), "{output}");
    }
    Ok(())
}
