//! Three nodes with TLS, SASL and ACLs between them, one of which is killed.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};

use super::{LIMIT, PLAIN, SCRAM, Secured};
use crate::certificates::certificates;
use crate::frame;
use crate::it::no_panic;
use crate::process::{self, fed};
use crate::programs::until;
use crate::server::{CLUSTER, Server, Site, System, free_ports};

/// Controllers authenticate with PLAIN and brokers with SCRAM. The SCRAM user is in the bootstrap metadata.
pub(super) fn lose_one(systems: [System; 3]) -> Result<()> {
    let name = format!("it-secured-{:?}", systems[0]);
    let ports = free_ports::<9>()?;
    let voters: Vec<String> =
        (0..3).map(|at| format!("{}@localhost:{}", at + 1, ports[at * 3 + 1])).collect();
    let plain = format!("{PLAIN} username=\"node\" password=\"node-secret\" user_node=\"node-secret\";");
    let scram = format!("{SCRAM} username=\"node\" password=\"node-secret\";");
    let mut sites = Vec::new();
    for (at, system) in systems.into_iter().enumerate() {
        let mut site = Site::fresh(&format!("{name}-{}", at + 1))?;
        [site.port, site.controller_port] = [ports[at * 3], ports[at * 3 + 1]];
        match sites.first() {
            None => certificates(&site.dir)?,
            // All nodes share one CA and one certificate.
            Some(Site { dir, .. }) => {
                for file in ["server.p12", "trust.jks"] {
                    fs::copy(dir.join(file), site.dir.join(file))?;
                }
            }
        }
        let store = |file: &str| site.dir.join(file).display().to_string();
        let (keys, trust) = (store("server.p12"), store("trust.jks"));
        let nodes = ports[at * 3 + 2];
        let listeners = format!(
            "PLAINTEXT://localhost:{},CONTROLLER://localhost:{},NODES://localhost:{nodes}",
            site.port, site.controller_port
        );
        let site = site
            .with("node.id", (at + 1).to_string())
            .with("controller.quorum.voters", voters.join(","))
            .with("listeners", listeners)
            .with("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_SSL,NODES:SASL_SSL")
            .with("inter.broker.listener.name", "NODES")
            .with("sasl.enabled.mechanisms", "SCRAM-SHA-512")
            .with("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-512")
            .with("sasl.mechanism.controller.protocol", "PLAIN")
            .with("listener.name.controller.sasl.enabled.mechanisms", "PLAIN")
            .with("listener.name.controller.plain.sasl.jaas.config", &*plain)
            .with("listener.name.nodes.scram-sha-512.sasl.jaas.config", &*scram)
            .with("ssl.keystore.location", keys)
            .with("ssl.keystore.password", "store-secret")
            .with("ssl.truststore.location", trust)
            .with("ssl.truststore.password", "store-secret")
            .with("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
            .with("super.users", "User:node");
        site.write_properties()?;
        let mut format = system.program("kafka-storage")?;
        format.args([
            "format",
            "-t",
            CLUSTER,
            "--add-scram",
            "SCRAM-SHA-512=[name=node,password=node-secret]",
            "-c",
        ]);
        process::checked(format.arg(site.properties()), LIMIT)?;
        sites.push(site);
    }
    // Start them concurrently: no node is ready before two are running.
    let started: Vec<Result<Server>> = std::thread::scope(|scope| {
        let starts: Vec<_> = systems
            .iter()
            .zip(&sites)
            .map(|(system, site)| scope.spawn(|| Server::start_within(*system, site, LIMIT)))
            .collect();
        starts
            .into_iter()
            .map(|start| start.join().unwrap_or_else(|_| anyhow::bail!("a start panicked")))
            .collect()
    });
    let mut servers = started.into_iter().collect::<Result<Vec<Server>>>()?;
    // An Apache Kafka node responds before the controller unfences it.
    for site in &sites {
        until("known to all", LIMIT, || Ok(frame::brokers(site.port, LIMIT)? == 3))?;
    }
    let node = Secured {
        system: systems[1],
        dir: sites[1].dir.clone(),
        internal: sites[1].bootstrap(),
        ports: [ports[5]; 3],
    };
    let login = node.login("node", "SASL_SSL", "SCRAM-SHA-512", ["node", "node-secret"])?;
    let all = [ports[5], ports[8]].map(|port| format!("localhost:{port}")).join(",");
    let tool = |name: &str, option: &str| -> Result<Command> {
        let mut tool = System::Ottla.program(name)?;
        tool.args(["--bootstrap-server", &all, option]).arg(&login);
        Ok(tool)
    };
    let create = [
        "--create",
        "--topic",
        "t",
        "--partitions",
        "6",
        "--replication-factor",
        "3",
        "--config",
        "min.insync.replicas=2",
    ];
    process::checked(tool("kafka-topics", "--command-config")?.args(create), LIMIT)?;
    let write = |lines: &str| {
        let mut write = tool("kafka-console-producer", "--command-config")?;
        let sent = fed(
            write.args(["--topic", "t", "--request-timeout-ms", "60000", "--command-property", "acks=all"]),
            lines,
            LIMIT,
        )?;
        ensure!(sent.status.success() && !sent.stderr.contains("rror"), "the producer:{}", sent.tail());
        Ok(())
    };
    write("one\ntwo\n")?;
    drop(servers.remove(0));
    write("three\nfour\n")?;
    let mut read = tool("kafka-console-consumer", "--command-config")?;
    read.args(["--topic", "t", "--from-beginning", "--max-messages", "4", "--timeout-ms", "60000"]);
    let got = process::checked(&mut read, LIMIT)?;
    let mut got: Vec<&str> = got.lines().collect();
    got.sort_unstable();
    ensure!(got == ["four", "one", "three", "two"], "{got:?}");
    for server in &mut servers {
        ensure!(server.alive(), "a node ended");
        let log = server.log();
        no_panic(&log)?;
        ensure!(!log.contains("node-secret"), "the nodes' password is in a log");
    }
    Ok(())
}
