//! Clusters whose brokers and controllers authenticate each other with Kerberos, and allow nothing else.

use std::thread;

use anyhow::{Result, bail, ensure};

use super::{ALICE, AUTHORIZER, LIMIT, tool, with_jvm_options};
use crate::frame;
use crate::kdc::{Kdc, NODE};
use crate::process;
use crate::programs::until;
use crate::server::{Server, Site, System, free_ports};

/// Combined nodes. Each also has a plaintext listener, which only shows whether it is ready.
pub(super) struct Cluster {
    kdc: Kdc,
    /// The system whose tools are used.
    tools: System,
    servers: Vec<Server>,
    /// The port of each node's inter-broker listener, which clients use too.
    ports: Vec<u16>,
}

impl Cluster {
    fn start(
        name: &str,
        systems: &[System],
        principal_options: &str,
        settings: &[(&str, &str)],
    ) -> Result<Cluster> {
        let kdc = Kdc::start(&format!("{name}-kdc"))?;
        kdc.add(NODE, principal_options)?;
        kdc.add(ALICE, "")?;
        Cluster::with_kdc(kdc, name, systems, settings)
    }

    /// Starts the nodes as [`NODE`], unless `settings` replace their JAAS entries.
    pub(super) fn with_kdc(
        kdc: Kdc,
        name: &str,
        systems: &[System],
        settings: &[(&str, &str)],
    ) -> Result<Cluster> {
        let all = free_ports::<9>()?;
        let all = &all.as_chunks::<3>().0[..systems.len()];
        let voters: Vec<String> =
            all.iter().zip(1..).map(|(ports, id)| format!("{id}@localhost:{}", ports[1])).collect();
        let mut sites = Vec::new();
        for ((system, [plain, controller, nodes]), id) in systems.iter().zip(all).zip(1..) {
            let mut site = Site::fresh(&format!("it-{name}-{id}"))?
                .brief()
                .with("node.id", id.to_string())
                .with("controller.quorum.voters", voters.join(","))
                .with("listeners", format!("PLAINTEXT://localhost:{plain},CONTROLLER://localhost:{controller},NODES://localhost:{nodes}"))
                .with("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT,NODES:SASL_PLAINTEXT")
                .with("inter.broker.listener.name", "NODES")
                .with("offsets.topic.num.partitions", "3")
                .with("authorizer.class.name", AUTHORIZER)
                .with("super.users", "User:kafka;User:alice");
            (site.port, site.controller_port) = (*plain, *controller);
            site.settings.extend(kdc.node_settings(&["CONTROLLER", "NODES"]));
            site.settings
                .extend(settings.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())));
            sites.push(with_jvm_options(site, *system, kdc.jvm_option()));
        }
        // No node is ready before a majority is running.
        let servers = thread::scope(|scope| {
            let start = |(system, site)| scope.spawn(move || Server::start_within(system, site, LIMIT));
            let starts: Vec<_> = systems.iter().copied().zip(&sites).map(start).collect();
            starts
                .into_iter()
                .map(|start| start.join().unwrap_or_else(|_| bail!("a start panicked")))
                .collect::<Result<_>>()
        })?;
        let cluster =
            Cluster { kdc, tools: systems[0], servers, ports: all.iter().map(|ports| ports[2]).collect() };
        cluster.wait_for_brokers()?;
        Ok(cluster)
    }

    fn wait_for_brokers(&self) -> Result<()> {
        self.servers.iter().try_for_each(|server| {
            until("every broker is listed", LIMIT, || {
                Ok(frame::brokers(server.site.port, LIMIT)? as usize == self.ports.len())
            })
        })
    }

    /// Through each node in turn, creates a topic that it leads, writes a record that every replica must acknowledge,
    /// and reads it in a group.
    pub(super) fn replicate(&mut self, prefix: &str) -> Result<()> {
        let (count, properties) = (self.ports.len(), self.kdc.client_properties(ALICE));
        for (at, port) in self.ports.iter().enumerate() {
            let topic = format!("{prefix}-{at}");
            let tool = |name: &str| tool(&self.kdc, self.tools, name, *port, &properties);
            let replicas: Vec<String> =
                (0..count).map(|next| ((at + next) % count + 1).to_string()).collect();
            let mut create = tool("kafka-topics")?;
            create.args(["--create", "--topic", &topic, "--replica-assignment", &replicas.join(":")]);
            process::checked(create.args(["--config", &format!("min.insync.replicas={count}")]), LIMIT)?;
            let mut write = tool("kafka-console-producer")?;
            write.args([
                "--topic",
                &topic,
                "--request-timeout-ms",
                "60000",
                "--command-property",
                "acks=all",
            ]);
            let written = process::fed(&mut write, "replicated\n", LIMIT)?;
            ensure!(written.status.success(), "the producer:{}", written.tail());
            let mut read = tool("kafka-console-consumer")?;
            read.args([
                "--topic",
                &topic,
                "--from-beginning",
                "--max-messages",
                "1",
                "--timeout-ms",
                "60000",
            ]);
            let records = process::checked(&mut read, LIMIT)?;
            ensure!(records.contains("replicated"), "{topic} has {records:?}{}", written.tail());
        }
        self.servers.iter_mut().try_for_each(Server::ensure_healthy)
    }
}

/// The nodes' tickets last ten seconds. The restart then makes every node open new connections.
pub(super) fn short_tickets() -> Result<()> {
    let settings = [("sasl.kerberos.min.time.before.relogin", "1000")];
    let mut cluster = Cluster::start("kerberos-nodes", &[System::Ottla; 3], "-maxlife 10s", &settings)?;
    cluster.replicate("before")?;
    cluster.kdc.rotate(NODE)?;
    cluster.kdc.remove_old_keys(NODE)?;
    // A node has a login for brokers and one for controllers, so after three refreshes a first ticket has expired.
    for server in &cluster.servers {
        let refreshes = || server.log().matches("refreshed the Kerberos login").count();
        let before = refreshes();
        until("logins with the new key", LIMIT, || Ok(refreshes() > before.max(2)))?;
    }
    let first = cluster.servers.remove(0);
    let site = first.site.clone();
    first.stop()?;
    cluster.servers.insert(0, Server::start_within(System::Ottla, &site, LIMIT)?);
    cluster.wait_for_brokers()?;
    cluster.replicate("after")
}

/// Both nodes are needed for the quorum, and each follows a partition that the other leads.
pub(super) fn mixed(system: System) -> Result<()> {
    Cluster::start("kerberos-mixed", &[system, System::Apache], "", &[])?.replicate("mixed")
}
