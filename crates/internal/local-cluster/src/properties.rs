//! Generates a node's `server.properties`.

use crate::node::Node;
use crate::topology::{Quorum, Topology};

pub(crate) const HTTP_SECURITY: &str = "ottla.http.security.listener.name";
pub(crate) const REGISTRY_SECURITY: &str = "ottla.schema.registry.security.listener.name";

/// Returns the `server.properties` of `node`, which is one of `nodes`.
pub(crate) fn text(topology: &Topology, nodes: &[Node], node: &Node) -> String {
    let brokers = topology.brokers();
    // At least 1, which is also needed in a cluster without brokers.
    let copies = brokers.clamp(1, 3);
    let in_sync = if copies > 2 { 2 } else { 1 };
    let mut lines = vec![
        format!("process.roles={}", node.role.text()),
        format!("node.id={}", node.id),
        format!("log.dirs={}", node.data().display().to_string().replace('\\', "\\\\")),
        "controller.listener.names=CONTROLLER".to_owned(),
        quorum(topology, nodes),
    ];
    let mut listeners = Vec::new();
    if let Some(port) = node.port {
        let name = &topology.listener;
        listeners.push(format!("{name}://localhost:{port}"));
        lines.push(format!("advertised.listeners={name}://localhost:{port}"));
        lines.push(format!("inter.broker.listener.name={name}"));
    }
    if let Some(port) = node.controller_port {
        listeners.push(format!("CONTROLLER://localhost:{port}"));
    }
    lines.push(format!("listeners={}", listeners.join(",")));
    lines.push("listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT".to_owned());
    // With three brokers, auto-created topics also survive the loss of one.
    lines.push(format!("default.replication.factor={copies}"));
    lines.push(format!("min.insync.replicas={in_sync}"));
    lines.push(format!("offsets.topic.replication.factor={copies}"));
    lines.push(format!("transaction.state.log.replication.factor={copies}"));
    lines.push(format!("transaction.state.log.min.isr={in_sync}"));
    lines.push(format!("share.coordinator.state.topic.replication.factor={copies}"));
    lines.push(format!("share.coordinator.state.topic.min.isr={in_sync}"));
    lines.push("group.initial.rebalance.delay.ms=0".to_owned());
    if let Some(port) = node.schema_registry_port {
        lines.push(format!("ottla.schema.registry.listener=localhost:{port}"));
        lines.push(format!("{REGISTRY_SECURITY}={}", topology.listener));
    }
    if let Some(port) = node.http_port {
        lines.push(format!("ottla.http.listener=localhost:{port}"));
        lines.push(format!("{HTTP_SECURITY}={}", topology.listener));
    }
    for (key, value) in &topology.settings {
        lines.retain(|line| line.split('=').next() != Some(key));
        lines.push(format!("{key}={value}"));
    }
    lines.join("\n") + "\n"
}

fn quorum(topology: &Topology, nodes: &[Node]) -> String {
    let of = |show: &dyn Fn(i32, u16) -> String| {
        let all = nodes.iter().filter_map(|n| Some(show(n.id, n.controller_port?)));
        all.collect::<Vec<_>>().join(",")
    };
    match topology.quorum {
        Quorum::Static => {
            format!("controller.quorum.voters={}", of(&|id, port| format!("{id}@localhost:{port}")))
        }
        Quorum::InitialControllers | Quorum::Standalone => {
            format!("controller.quorum.bootstrap.servers={}", of(&|_, port| format!("localhost:{port}")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::topology::Role;

    fn nodes() -> Vec<Node> {
        vec![
            Node::new(1, Role::Broker, Some(9092), None, "/d/node-1".into()),
            Node::new(2, Role::Controller, None, Some(9093), "/d/node-2".into()),
        ]
    }

    #[test]
    fn a_broker_names_the_voters_and_listens_for_clients_alone() {
        let nodes = nodes();
        let text = text(&Topology::split(1, 1), &nodes, &nodes[0]);
        for line in [
            "process.roles=broker",
            "node.id=1",
            "listeners=PLAINTEXT://localhost:9092",
            "controller.quorum.voters=2@localhost:9093",
            "log.dirs=/d/node-1/data",
            "min.insync.replicas=1",
        ] {
            assert!(text.lines().any(|l| l == line), "{line} in {text}");
        }
    }

    #[test]
    fn only_brokers_serve_the_schema_registry() {
        let topology = Topology::split(2, 1).schema_registry();
        let nodes = topology.nodes("/d".as_ref(), &[9092, 9093, 9094, 8081, 8082]).unwrap();
        assert!(
            text(&topology, &nodes, &nodes[1]).contains("ottla.schema.registry.listener=localhost:8082\n")
        );
        assert!(!text(&topology, &nodes, &nodes[2]).contains("registry"));
        assert_eq!(
            topology.schema_registry_url(&nodes).unwrap(),
            "http://localhost:8081,http://localhost:8082"
        );
        let secured =
            topology.listener("A").with("listener.security.protocol.map", "CONTROLLER:PLAINTEXT,A:SASL_SSL");
        assert_eq!(secured.schema_registry_url(&nodes[..1]).unwrap(), "https://localhost:8081");
    }

    #[test]
    fn a_controller_has_no_advertised_listener_and_settings_replace() {
        let nodes = nodes();
        let topology = Topology::split(1, 1).quorum(Quorum::Standalone).with("min.insync.replicas", "7");
        let text = text(&topology, &nodes, &nodes[1]);
        assert!(!text.contains("advertised.listeners"), "{text}");
        assert!(text.contains("controller.quorum.bootstrap.servers=localhost:9093\n"), "{text}");
        assert!(!text.contains("controller.quorum.voters"), "{text}");
        assert_eq!(text.matches("min.insync.replicas=").count(), 1, "{text}");
        assert!(text.contains("min.insync.replicas=7\n"), "{text}");
    }
}
