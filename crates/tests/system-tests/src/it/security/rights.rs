//! Tests the authorizer through the tools: whatever no ACL allows is denied.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

use super::{LIMIT, PLAIN, Secured};
use crate::process::{self, Output, fed};
use crate::server::{Server, Site, System, free_ports};
use crate::tally::Tally;

/// Starts a node with an authorizer. ANONYMOUS is a super user so that the node can connect to itself.
pub(super) fn run(tally: &mut Tally, system: System) -> Result<()> {
    let site = Site::fresh(&format!("it-rights-{system:?}"))?;
    let [_, _, port] = free_ports::<3>()?;
    let users = "user_alice=\"alice-secret\" user_admin=\"admin-secret\"";
    let site = site
        .with_listeners(&[("LOGIN", "SASL_PLAINTEXT", port)])
        .with("sasl.enabled.mechanisms", "PLAIN")
        .with("listener.name.login.plain.sasl.jaas.config", format!("{PLAIN} {users};"))
        .with("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
        .with("super.users", "User:ANONYMOUS;User:admin");
    let mut server = Server::start(system, &site)?;
    let node = Secured { system, dir: site.dir.clone(), internal: site.bootstrap(), ports: [port; 3] };
    for whose in [System::Apache, System::Ottla] {
        tally.check(&format!("{}'s tools: access is denied until an ACL allows it", whose.name()), || {
            denied_and_allowed(&node, whose)
        });
    }
    server.ensure_healthy()
}

fn denied_and_allowed(node: &Secured, whose: System) -> Result<()> {
    let logins = ["alice", "admin"].map(|user| {
        let config = node.login(user, "SASL_PLAINTEXT", "PLAIN", [user, &format!("{user}-secret")])?;
        // Remove the trust store, which is not needed here.
        let text = fs::read_to_string(&config)?;
        let lines: Vec<&str> = text.lines().filter(|line| !line.starts_with("ssl.")).collect();
        fs::write(&config, lines.join("\n"))?;
        Ok::<_, anyhow::Error>(config)
    });
    let [alice, admin] = logins;
    let (alice, admin) = (alice?, admin?);
    let address = node.address(0);
    let tool = |name: &str, config: &Path| -> Result<Command> {
        let mut tool = whose.program(name)?;
        tool.args(["--bootstrap-server", &address]);
        tool.arg("--command-config").arg(config);
        Ok(tool)
    };
    let [open, closed] = ["open", "closed"].map(|name| format!("{name}-{whose:?}"));
    for topic in [&open, &closed] {
        process::checked(tool("kafka-topics", &admin)?.args(["--create", "--topic", topic]), LIMIT)?;
    }
    let write = |topic: &str| {
        fed(tool("kafka-console-producer", &alice)?.args(["--topic", topic]), "one\ntwo\n", LIMIT)
    };
    let refused = |output: &Output, expected: &str| {
        let all = format!("{}{}", output.stdout, output.stderr);
        ensure!(all.contains(expected), "the output lacks `{expected}`:{}", output.tail());
        Ok(())
    };
    refused(&write(&open)?, "Not authorized to access topics: [open")?;
    let listed = process::checked(tool("kafka-topics", &alice)?.arg("--list"), LIMIT)?;
    ensure!(!listed.contains(&open), "alice knows of {listed}");
    let create = process::capture(tool("kafka-topics", &alice)?.args(["--create", "--topic", "x"]), LIMIT)?;
    refused(&create, "Authorization failed.")?;
    for rights in
        [&["--producer", "--topic", &open][..], &["--consumer", "--topic", &open, "--group", "readers"]]
    {
        let mut add = tool("kafka-acls", &admin)?;
        process::checked(add.args(["--add", "--allow-principal", "User:alice"]).args(rights), LIMIT)?;
    }
    let sent = write(&open)?;
    ensure!(
        sent.status.success() && !sent.stderr.contains("Not authorized"),
        "it is allowed now:{}",
        sent.tail()
    );
    refused(&write(&closed)?, "Not authorized to access topics: [closed")?;
    let read = |group: &str| {
        let mut read = tool("kafka-console-consumer", &alice)?;
        read.args([
            "--topic",
            &open,
            "--from-beginning",
            "--max-messages",
            "2",
            "--timeout-ms",
            "60000",
            "--group",
            group,
        ]);
        process::capture(&mut read, LIMIT)
    };
    let got = read("readers")?;
    ensure!(got.stdout == "one\ntwo\n", "{:?}{}", got.stdout, got.tail());
    refused(&read("others")?, "Not authorized to access group: others")?;
    let listed = process::checked(tool("kafka-topics", &alice)?.arg("--list"), LIMIT)?;
    let sees = listed.lines().any(|topic| topic == open);
    ensure!(sees && !listed.contains(&closed), "alice knows of {listed}");
    let mut deny = tool("kafka-acls", &admin)?;
    deny.args(["--add", "--deny-principal", "User:alice", "--operation", "Write", "--topic", &open]);
    process::checked(&mut deny, LIMIT)?;
    // An idempotent producer with no write access is denied at InitProducerId, before it reaches the topic.
    refused(&write(&open)?, "uthoriz")
}
