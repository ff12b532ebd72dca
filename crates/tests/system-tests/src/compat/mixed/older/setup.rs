//! The configuration of the cluster: SASL between nodes and for clients, an authorizer, and a separate metadata directory.

use std::fs;

use anyhow::Result;

use super::super::{A, O, cluster};
use super::{LIMIT, Scenario};
use crate::cluster::nodes::{Nodes, Shape, Voters};
use crate::kdc::{Kdc, NODE, REALM};
use crate::server::{CLUSTER, PLAIN, SCRAM, free_ports};
use crate::{peers, process};

/// Settings that replace or add to the scenario's own, for example to authenticate in another way.
///
/// Nodes and clients use the SASL_PLAINTEXT listeners `SECURE` and `CONTROLLER`. `User:node` is the super user, and the
/// load runs as `User:alice`. The test's other clients need PLAIN on `SECURE`, and from Kafka 3.5 on SCRAM-SHA-512.
#[derive(Clone, Default)]
pub struct Extras {
    /// Properties of every node.
    pub node: Vec<(String, String)>,
    /// Properties of the load's Java clients.
    pub java: Vec<(String, String)>,
    /// Properties of the load's librdkafka clients.
    pub librdkafka: Vec<(String, String)>,
    /// JVM options, without spaces, of the nodes and the Java clients. Ottla and its `doctor` get them in `KAFKA_OPTS`.
    pub jvm: Vec<String>,
}

impl Extras {
    /// Brokers, controllers and the load's Java clients authenticate with GSSAPI.
    pub(super) fn kerberos(kdc: &Kdc) -> Result<Extras> {
        let alice = format!("alice@{REALM}");
        [NODE, &alice].into_iter().try_for_each(|principal| kdc.add(principal, ""))?;
        let owned = |pairs: &[(&str, &str)]| -> Vec<(String, String)> {
            pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
        };
        let node = owned(&[
            ("sasl.mechanism.controller.protocol", "GSSAPI"),
            ("sasl.mechanism.inter.broker.protocol", "GSSAPI"),
            ("listener.name.controller.sasl.enabled.mechanisms", "GSSAPI"),
            ("listener.name.secure.sasl.enabled.mechanisms", "GSSAPI,SCRAM-SHA-512,PLAIN"),
            ("super.users", "User:node;User:kafka"),
        ]);
        Ok(Extras {
            node: [node, kdc.node_settings(&["SECURE", "CONTROLLER"])].concat(),
            java: owned(&[
                ("sasl.mechanism", "GSSAPI"),
                ("sasl.kerberos.service.name", "kafka"),
                ("sasl.jaas.config", &kdc.jaas(&alice)),
            ]),
            librdkafka: Vec::new(),
            jvm: vec![kdc.jvm_option()],
        })
    }
}

impl Scenario {
    /// Returns whether the release has SCRAM in KRaft mode.
    pub(super) fn has_scram(&self) -> bool {
        self.is_at_least(3, 5)
    }

    /// Returns the SASL mechanism of brokers and Java clients, and the start of its JAAS configuration.
    pub(super) fn mechanism(&self) -> (&'static str, &'static str) {
        if self.has_scram() { ("SCRAM-SHA-512", SCRAM) } else { ("PLAIN", PLAIN) }
    }
}

/// Returns the formatted nodes, and the addresses of their `SECURE` listeners.
pub(super) fn cluster_of(scenario: &Scenario) -> Result<(Nodes, String)> {
    let jars = peers::server_jars(&scenario.release)?;
    let shape = if scenario.has_separate_roles { Shape::Split(3, 3) } else { Shape::Combined(3) };
    let name = format!("older-{}-{}", scenario.release, scenario.roles());
    // Ottla's format is fast, and is replaced below.
    let mut nodes = cluster(&name, &[O], shape, Voters::Static)?;
    let taken: Vec<Option<u16>> =
        nodes.all.iter().flat_map(|node| [node.port, node.controller_port]).collect();
    let mut ports = free_ports::<9>()?.into_iter().filter(|port| !taken.contains(&Some(*port)));

    let (mechanism, _) = scenario.mechanism();
    let login = "username=\"node\" password=\"node-secret\"";
    let users = ["node", "alice", "eve"].map(|user| format!("user_{user}=\"{user}-secret\"")).join(" ");
    let plain = format!("{PLAIN} {login} {users};");
    let scram = format!("{SCRAM} {login};");
    let mechanisms = if scenario.has_scram() { "SCRAM-SHA-512,PLAIN" } else { "PLAIN" };
    let (mut bootstrap, mut formats) = (Vec::new(), Vec::new());
    for id in nodes.all.iter().map(|node| node.id).collect::<Vec<_>>() {
        let node = nodes.node(id);
        let secure = node.port.and_then(|_| ports.next());
        bootstrap.extend(secure.map(|port| format!("localhost:{port}")));
        let listeners: Vec<String> =
            [("PLAINTEXT", node.port), ("SECURE", secure), ("CONTROLLER", node.controller_port)]
                .iter()
                .filter_map(|(name, port)| Some(format!("{name}://localhost:{}", (*port)?)))
                .collect();
        let listeners = listeners.join(",");
        let (file, metadata) = (node.file(), node.data().with_file_name("data-2").display().to_string());
        fs::remove_dir_all(node.data())?;
        let mut settings = vec![
            ("listeners", &*listeners),
            (
                "listener.security.protocol.map",
                "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_PLAINTEXT,SECURE:SASL_PLAINTEXT",
            ),
            ("sasl.mechanism.controller.protocol", "PLAIN"),
            ("listener.name.controller.sasl.enabled.mechanisms", "PLAIN"),
            ("listener.name.controller.plain.sasl.jaas.config", &plain),
            ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
            ("super.users", "User:node"),
            // Kafka 3.3 requires the same meta.properties in both directories.
            ("metadata.log.dir", &metadata),
            ("transaction.state.log.num.partitions", "3"),
        ];
        if secure.is_some() {
            settings.extend([
                ("inter.broker.listener.name", "SECURE"),
                ("sasl.mechanism.inter.broker.protocol", mechanism),
                ("listener.name.secure.sasl.enabled.mechanisms", mechanisms),
                ("listener.name.secure.plain.sasl.jaas.config", &plain),
                ("listener.name.secure.scram-sha-512.sasl.jaas.config", &scram),
            ]);
        }
        settings.extend(scenario.extras.node.iter().map(|(key, value)| (&**key, &**value)));
        nodes.configure(id, &settings)?;
        nodes.give(id, A)?;
        let mut format = peers::quick_tool(&jars, "kafka-storage")?;
        format.args(["format", "-t", CLUSTER, "-c"]).arg(file);
        if scenario.has_scram() {
            format.args(["--add-scram", "SCRAM-SHA-512=[name=node,password=node-secret]"]);
        }
        formats.push(format);
    }
    std::thread::scope(|scope| {
        let running: Vec<_> =
            formats.iter_mut().map(|format| scope.spawn(|| process::checked(format, LIMIT))).collect();
        running.into_iter().try_for_each(|format| format.join().expect("formatting does not panic").map(drop))
    })?;
    nodes.jars = Some(jars);
    if !scenario.extras.jvm.is_empty() {
        nodes
            .environment
            .extend(["JDK_JAVA_OPTIONS", "KAFKA_OPTS"].map(|name| (name, scenario.extras.jvm.join(" "))));
    }
    Ok((nodes, bootstrap.join(",")))
}
