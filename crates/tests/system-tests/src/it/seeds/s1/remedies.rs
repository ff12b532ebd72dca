//! Runs the remedies that are printed when the voters were changed only in the configuration file, exactly as
//! printed. Uses a separate node in the tutorial's installation.

use std::fs;

use anyhow::{Context, Result, ensure};

use super::super::SOON;
use super::super::checklist::Checklist;
use super::super::host::until;
use super::super::vi;
use super::Site;

/// The indentation of commands and configuration lines in the message.
const TYPED: &str = "           ";
const FILE: &str = "/tmp/remedy/zero.properties";
const NEW: &str = "/tmp/remedy/one.properties";
const AT: &str = "--bootstrap-server localhost:9592";

/// Returns the commands and configuration lines of the remedy with this number.
pub fn lines(message: &str, number: u32) -> Vec<String> {
    let head = format!("    {number}. ");
    message
        .lines()
        .skip_while(|line| !line.starts_with(&head))
        .skip(1)
        .take_while(|line| line.starts_with("       "))
        .filter_map(|line| line.strip_prefix(TYPED))
        .map(str::to_owned)
        .collect()
}

fn file(id: u32, ports: (u32, u32), quorum: &str) -> String {
    let (client, controller) = ports;
    format!(
        "process.roles=broker,controller\nnode.id={id}\n{quorum}\n\
         listeners=PLAINTEXT://localhost:{client},CONTROLLER://localhost:{controller}\n\
         advertised.listeners=PLAINTEXT://localhost:{client},CONTROLLER://localhost:{controller}\n\
         controller.listener.names=CONTROLLER\nlog.dirs=/tmp/remedy/data-{id}\n\
         offsets.topic.replication.factor=1\n"
    )
}

/// Sets up a single node with a topic, adds a voter to its file, and returns the startup error.
fn refused(site: &Site<'_>) -> Result<String> {
    let sh = &site.sh;
    sh.run("rm -rf /tmp/remedy && mkdir -p /tmp/remedy")?.code(0)?;
    let path = site.vm.outside(FILE);
    fs::write(&path, file(0, (9592, 9593), "controller.quorum.voters=0@localhost:9593"))?;
    sh.run(&format!("bin/kafka-storage.sh format -t $(bin/kafka-storage.sh random-uuid) -c {FILE}"))?
        .code(0)?;
    sh.run(&format!("bin/kafka-server-start.sh -daemon {FILE}"))?.code(0)?;
    sh.run(&format!("bin/kafka-topics.sh --create --topic kept {AT}"))?.code(0)?;
    site.stop()?;
    vi(&path, &["controller.quorum.voters=0@localhost:9593,1@localhost:9595"])?;
    Ok(sh.run(&format!("bin/kafka-server-start.sh {FILE}"))?.code(1)?.stderr)
}

pub fn go(checklist: &mut Checklist, site: &Site<'_>) {
    checklist.row("S1-20 T-02", "remedy 1, as printed: the new controller joins the running cluster", || {
        online(site)
    });
    end(site);
    checklist.row(
        "S1-20 T-02",
        "adding two voters at once is rejected even with the override: they would be a majority without data",
        || {
            let sh = &site.sh;
            refused(site)?;
            vi(
                &site.vm.outside(FILE),
                &["controller.quorum.voters=0@localhost:9593,1@localhost:9595,2@localhost:9597"],
            )?;
            let typed = format!("bin/kafka-server-start.sh {FILE} --override ottla.voter.change.enable=true");
            sh.run(&typed)?.code(1)?.prints("does not help here")?.seen_at("does not help")
        },
    );
    checklist.row(
        "S1-20 T-02",
        "remedy 3, as printed: the reformatted node waits for the other voter",
        || {
            let sh = &site.sh;
            let commands = lines(&refused(site)?, 3);
            ensure!(commands.len() == 3, "{commands:?}");
            sh.run(&commands.join("\n"))?.code(0)?.out("Formatting")?;
            let node = sh.spawn(&format!("bin/kafka-server-start.sh {FILE}"), "anew")?;
            node.until("Waiting for controller quorum: 1 of 2 reachable", 1, SOON)?;
            node.end("TERM")?;
            Ok(commands.join("; "))
        },
    );
    end(site);
}

fn online(site: &Site<'_>) -> Result<String> {
    let sh = &site.sh;
    let message = refused(site)?;
    for line in lines(&message, 1) {
        let line = line.replace("NEW", NEW);
        if line.starts_with("controller.quorum.voters=") {
            vi(&site.vm.outside(FILE), &[&line])?;
        } else if line.starts_with("controller.quorum.bootstrap.servers=") {
            fs::write(site.vm.outside(NEW), file(1, (9594, 9595), &line))?;
        } else {
            ensure!(line.starts_with("bin/"), "what is this? {line}");
            sh.run(&line)?.code(0)?;
        }
    }
    let mut voters = String::new();
    until("two voters", SOON, || {
        let output = sh.run(&format!("bin/kafka-metadata-quorum.sh {AT} describe --status"))?;
        voters = output.line("CurrentVoters");
        Ok(voters.contains("\"id\": 0") && voters.contains("\"id\": 1"))
    })
    .with_context(|| voters.clone())?;
    sh.run(&format!("bin/kafka-topics.sh --list {AT}"))?.code(0)?.out("kept")?;
    Ok(voters)
}

/// Stops all nodes on the machine.
fn end(site: &Site<'_>) {
    let _ = site.sh.run("pkill -TERM -f '[k]afka.Kafka'");
    if let Err(error) = site.gone() {
        println!("      {error:#}");
        let _ = site.sh.run("pkill -9 -f '[k]afka.Kafka'");
        let _ = site.gone();
    }
}
