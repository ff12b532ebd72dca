//! Authentication: OAUTHBEARER tokens from an issuer, the console's login, and `ottla dev --secure`, whose
//! printed client settings are run verbatim.

mod console;
mod pasted;
mod scram;
mod tokens;

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};

use super::Background;
use crate::machine::Need;
use crate::process::{self, scratch};
use crate::server::{System, binary, free_ports};
use crate::tally::Tally;

pub const NEEDS: &[Need] = &[Need::Jdk, Need::Maven, Need::Python, Need::OlderPython, Need::Node, Need::Go];

/// Generous, because a JVM is slow on a busy machine.
const LIMIT: Duration = Duration::from_secs(90);

pub fn run(tally: &mut Tally, _: System) {
    let ended = secured(tally);
    tally.note("dev --secure: the cluster keeps running, with no password in its log", ended);
    let ended = tokens::run(tally);
    tally.note("OAUTHBEARER: the node keeps running, with no token in its log", ended);
}

fn secured(tally: &mut Tally) -> Result<()> {
    let dir = scratch("dev-secure")?;
    let [port, _] = free_ports()?;
    let data = dir.join("data");
    let cluster = dev(&dir, port, &["--secure", "--nodes", "1"])?;
    let screen = cluster.text();
    let file = |user: &str| data.join("secrets").join(format!("{user}.properties")).display().to_string();
    tally.check("dev --secure: the printed Java, Python, Node and Go settings work verbatim", || {
        pasted::run(&screen, &dir, (port, &file("bob")))
    });
    tally.check("the console and gRPC require authentication and apply the user's ACLs", || {
        console::run(&screen, &data, port)
    });
    tally.check("kafkajs, kafka-python, Sarama, kafka-go and franz-go: SCRAM over TLS", || {
        scram::run(&data, port)
    });
    let log = fs::read_to_string(data.join("node-1/server.log"))?;
    cluster.end("INT")?;
    tally.check("a later dev without --secure keeps the certificates, users and ACLs", || {
        let cluster = dev(&dir, port, &[])?;
        let mut read = System::Ottla.program("kafka-console-consumer")?;
        read.args(["--bootstrap-server", &format!("localhost:{port}"), "--command-config", &file("bob")]);
        read.args([
            "--topic",
            "greetings",
            "--from-beginning",
            "--max-messages",
            "4",
            "--timeout-ms",
            "60000",
        ]);
        let got = process::checked(&mut read, LIMIT)?;
        ensure!(got.lines().count() == 4, "{got:?}");
        cluster.end("INT").map(drop)
    });
    let passwords = fs::read_to_string(data.join("secrets/users.properties"))?;
    let mut passwords =
        passwords.lines().filter_map(|line| line.split_once('=')).map(|(_, password)| password);
    ensure!(!passwords.any(|password| log.contains(password)), "a password is in the log");
    super::no_panic(&log)
}

/// `ottla dev` with its data below `dir`, once it is ready.
fn dev(dir: &Path, port: u16, options: &[&str]) -> Result<Background> {
    let mut command = Command::new(binary());
    command.arg("dev").args(options).args(["--port", &port.to_string(), "--data-dir"]).arg(dir.join("data"));
    let mut cluster = Background::spawn(&mut command, dir.join("out"))?;
    cluster.until("ready localhost")?;
    Ok(cluster)
}

/// Runs a command that reads `input`.
fn fed(command: &mut Command, input: &str) -> Result<process::Output> {
    process::fed(command, input, LIMIT)
}
