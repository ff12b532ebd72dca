//! `ottla config init`: generates consistent configuration files for a cluster and prints the format
//! commands.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::process::ExitCode;

use ottla_base::uuid_text;
use ottla_config::NodeConfig;
use uuid::Uuid;

use super::Init;

/// The port offset between two nodes on the same host.
const PORT_STEP: u16 = 10;

/// One node of the planned cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Node {
    id: i32,
    host: String,
    broker: bool,
    controller: bool,
    port: u16,
    controller_port: u16,
    data: String,
    /// The controller's directory ID, which identifies a voter in a dynamic quorum.
    directory: Uuid,
}

impl Node {
    fn file(&self) -> String {
        format!("server-{}.properties", self.id)
    }

    fn is_local(&self) -> bool {
        let address = self.host.trim_matches(['[', ']']).parse::<std::net::IpAddr>();
        self.host.eq_ignore_ascii_case("localhost") || address.is_ok_and(|address| address.is_loopback())
    }

    fn voter(&self) -> String {
        format!("{}@{}:{}", self.id, self.host, self.controller_port)
    }
}

pub(super) fn run(arguments: &Init) -> Result<ExitCode, String> {
    let cluster_id = match &arguments.cluster_id {
        Some(text) => uuid_text::decode(text).map(|_| text.clone()).map_err(|_| {
            format!("--cluster-id {text}: not a valid cluster ID\n    next: ottla kafka-storage random-uuid")
        })?,
        None => uuid_text::encode(&uuid_text::random()),
    };
    ottla_format::check_directory_name(&arguments.dir.to_string_lossy())
        .map_err(|error| error.to_string())?;
    arguments
        .data_dir
        .as_deref()
        .map_or(Ok(()), ottla_format::check_directory_name)
        .map_err(|error| error.to_string())?;
    let nodes = plan(arguments)?;
    std::fs::create_dir_all(&arguments.dir)
        .map_err(|error| format!("{}: {error}", arguments.dir.display()))?;
    let paths: Vec<_> = nodes.iter().map(|node| arguments.dir.join(node.file())).collect();
    if let Some(existing) = paths.iter().find(|path| path.exists() && !arguments.force) {
        return Err(format!(
            "{} already exists; nothing was written\n    next: use another --dir, or --force to overwrite it",
            existing.display()
        ));
    }
    for (node, path) in nodes.iter().zip(&paths) {
        let text = properties(node, &nodes, arguments.fixed);
        let shown = path.display().to_string();
        NodeConfig::load(&shown, text.as_bytes(), &[]).map_err(|problems| problems.to_string())?;
        std::fs::write(path, text).map_err(|error| format!("{shown}: {error}"))?;
        println!("wrote {shown}");
    }
    print!("{}", next(&nodes, &cluster_id, arguments));
    let voters = nodes.iter().filter(|node| node.controller).count();
    if voters > 1 && voters % 2 == 0 {
        eprintln!(
            "warning: {voters} voters tolerate no more failures than {}; use an odd number of controllers (2 brokers and 1 \
             controller on a third machine, or 3 of each)",
            voters - 1
        );
    }
    Ok(ExitCode::SUCCESS)
}

/// Assigns IDs, ports and directories. Brokers are numbered from 1, then the dedicated controllers.
fn plan(arguments: &Init) -> Result<Vec<Node>, String> {
    let mut on_host: BTreeMap<String, u16> = BTreeMap::new();
    let combined = arguments.controllers.is_empty();
    let mut nodes = Vec::new();
    let hosts = arguments
        .nodes
        .iter()
        .map(|host| (host, true))
        .chain(arguments.controllers.iter().map(|host| (host, false)));
    for (host, broker) in hosts {
        let host = host.trim();
        if host.is_empty() || host.contains(['/', '@', ' ']) || (host.contains(':') && !host.starts_with('['))
        {
            return Err(format!(
                "'{host}' is not a host name or address\n    next: list hosts without ports, as in --nodes kafka1,kafka2,kafka3 (use --port for ports)"
            ));
        }
        let number = on_host.entry(host.to_owned()).or_default();
        let port = arguments.port.checked_add(*number * PORT_STEP).filter(|port| *port < u16::MAX);
        *number += 1;
        let port = port.ok_or_else(|| {
            format!("not enough ports for the nodes on {host}, starting at port {}", arguments.port)
        })?;
        let id = i32::try_from(nodes.len()).expect("the node count fits in an i32") + 1;
        nodes.push(Node {
            id,
            host: host.to_owned(),
            broker,
            controller: combined || !broker,
            port,
            controller_port: port + 1,
            data: String::new(),
            directory: uuid_text::random(),
        });
    }
    // For a local cluster, keep the data next to the files, so that no special permissions are needed.
    let is_local = nodes.iter().all(Node::is_local);
    let root = match &arguments.data_dir {
        Some(dir) => dir.trim_end_matches('/').to_owned(),
        None if is_local => std::path::absolute(&arguments.dir)
            .map_err(|error| error.to_string())?
            .join("data")
            .display()
            .to_string(),
        None => "/var/lib/ottla".to_owned(),
    };
    for node in &mut nodes {
        node.data = format!("{root}/node-{}", node.id);
    }
    Ok(nodes)
}

fn properties(node: &Node, nodes: &[Node], fixed: bool) -> String {
    let controllers: Vec<&Node> = nodes.iter().filter(|node| node.controller).collect();
    let brokers = nodes.iter().filter(|node| node.broker).count();
    let replicas = brokers.min(3);
    let in_sync = if replicas == 3 { 2 } else { 1 };
    let mut text = String::new();
    let mut put = |comment: &str, lines: &[(&str, String)]| {
        let _ = writeln!(text, "{}# {comment}", if text.is_empty() { "" } else { "\n" });
        for (key, value) in lines {
            let _ = writeln!(text, "{key}={value}");
        }
    };
    let roles = match (node.broker, node.controller) {
        (true, true) => "broker,controller",
        (true, false) => "broker",
        (false, _) => "controller",
    };
    put(
        &format!("Node {} of {}.", node.id, nodes.len()),
        &[("process.roles", roles.to_owned()), ("node.id", node.id.to_string())],
    );
    let quorum = if fixed {
        let voters: Vec<String> = controllers.iter().map(|node| node.voter()).collect();
        ("controller.quorum.voters", voters.join(","))
    } else {
        let servers: Vec<String> =
            controllers.iter().map(|node| format!("{}:{}", node.host, node.controller_port)).collect();
        ("controller.quorum.bootstrap.servers", servers.join(","))
    };
    put("The controller quorum. Must be the same on every node.", &[quorum]);
    let (mut listeners, mut advertised) = (Vec::new(), Vec::new());
    // Other hosts cannot use a node that advertises loopback, so they must not reach it either.
    let bound = if node.is_local() { &node.host } else { "" };
    if node.broker {
        listeners.push(format!("PLAINTEXT://{bound}:{}", node.port));
        advertised.push(format!("PLAINTEXT://{}:{}", node.host, node.port));
    }
    if node.controller {
        listeners.push(format!("CONTROLLER://{bound}:{}", node.controller_port));
        advertised.push(format!("CONTROLLER://{}:{}", node.host, node.controller_port));
    }
    put(
        "The addresses to bind, and the addresses advertised to clients and other nodes.",
        &[
            ("listeners", listeners.join(",")),
            ("advertised.listeners", advertised.join(",")),
            ("controller.listener.names", "CONTROLLER".to_owned()),
            ("listener.security.protocol.map", "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT".to_owned()),
        ],
    );
    if node.broker {
        put("", &[("inter.broker.listener.name", "PLAINTEXT".to_owned())]);
    }
    put("Data directories.", &[("log.dirs", node.data.clone())]);
    put(
        "Defaults for new topics. The active controller applies its own, so they must be the same on every node.",
        &[
            ("num.partitions", brokers.max(1).to_string()),
            ("default.replication.factor", replicas.to_string()),
            ("min.insync.replicas", in_sync.to_string()),
        ],
    );
    if node.broker {
        put(
            "Settings of the internal topics.",
            &[
                ("offsets.topic.replication.factor", replicas.to_string()),
                ("transaction.state.log.replication.factor", replicas.to_string()),
                ("transaction.state.log.min.isr", in_sync.to_string()),
                ("share.coordinator.state.topic.replication.factor", replicas.to_string()),
                ("share.coordinator.state.topic.min.isr", in_sync.to_string()),
            ],
        );
    }
    text.replace("\n# \n", "")
}

/// Returns the commands that format and start the nodes, grouped by host.
fn next(nodes: &[Node], cluster_id: &str, arguments: &Init) -> String {
    let mut text = format!("\ncluster id {cluster_id}\n");
    let initial: Vec<String> = nodes
        .iter()
        .filter(|node| node.controller)
        .map(|node| format!("{}:{}", node.voter(), uuid_text::encode(&node.directory)))
        .collect();
    let mut last = "";
    for node in nodes {
        if node.host != last {
            let _ = writeln!(text, "\non {}:", node.host);
            last = &node.host;
        }
        let voters = match (arguments.fixed, node.controller) {
            (true, _) => String::new(),
            (false, true) => format!(" --initial-controllers {}", initial.join(",")),
            (false, false) => " --no-initial-controllers".to_owned(),
        };
        let file = arguments.dir.join(node.file());
        let file = file.strip_prefix(".").unwrap_or(&file).display();
        let _ = writeln!(text, "  bin/kafka-storage.sh format -t {cluster_id}{voters} -c {file}");
        let _ = writeln!(text, "  bin/kafka-server-start.sh -daemon {file}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arguments(nodes: &[&str], controllers: &[&str]) -> Init {
        Init {
            nodes: nodes.iter().map(ToString::to_string).collect(),
            controllers: controllers.iter().map(ToString::to_string).collect(),
            dir: ".".into(),
            data_dir: Some("/d/".to_owned()),
            port: 9092,
            fixed: true,
            cluster_id: None,
            force: false,
        }
    }

    #[test]
    fn a_cluster_on_loopback_binds_only_loopback() {
        for (host, bound) in
            [("localhost", "localhost"), ("127.0.0.2", "127.0.0.2"), ("[::1]", "[::1]"), ("kafka1", "")]
        {
            let nodes = plan(&arguments(&[host], &[])).unwrap();
            let line = format!("\nlisteners=PLAINTEXT://{bound}:9092,CONTROLLER://{bound}:9093\n");
            assert!(properties(&nodes[0], &nodes, true).contains(&line), "{host}");
        }
    }

    #[test]
    fn every_file_loads_and_all_agree_on_the_voters() {
        for (nodes, controllers, fixed) in [
            (&["kafka1", "kafka2", "kafka3"][..], &[][..], true),
            (&["localhost", "localhost"], &[], false),
            (&["b1", "b2"], &["c1"], true),
            (&["b1", "b2", "b3", "b4"], &["c1", "c2", "c3"], false),
        ] {
            let plan = plan(&arguments(nodes, controllers)).unwrap();
            let mut lists = std::collections::BTreeSet::new();
            for node in &plan {
                let text = properties(node, &plan, fixed);
                let loaded =
                    NodeConfig::load("f", text.as_bytes(), &[]).unwrap_or_else(|p| panic!("{p}\n{text}"));
                assert!(loaded.unserved.is_empty());
                assert_eq!(loaded.config.node_id, node.id);
                assert_eq!(
                    (loaded.config.roles.broker, loaded.config.roles.controller),
                    (node.broker, node.controller)
                );
                assert_eq!(loaded.config.dirs.data, [format!("/d/node-{}", node.id)]);
                lists.insert(
                    text.lines().find(|line| line.starts_with("controller.quorum")).unwrap().to_owned(),
                );
            }
            assert_eq!(lists.len(), 1, "{lists:?}");
        }
    }

    #[test]
    fn a_dedicated_controller_has_the_defaults_for_new_topics() {
        let plan = plan(&arguments(&["b1", "b2", "b3"], &["c1"])).unwrap();
        let text = properties(&plan[3], &plan, true);
        assert!(text.contains("default.replication.factor=3\nmin.insync.replicas=2\n"), "{text}");
    }

    #[test]
    fn nodes_of_one_host_have_ports_of_their_own() {
        let plan = plan(&arguments(&["h", "h", "g"], &["h"])).unwrap();
        let ports: Vec<_> =
            plan.iter().map(|node| (node.host.as_str(), node.port, node.controller_port)).collect();
        assert_eq!(ports, [("h", 9092, 9093), ("h", 9102, 9103), ("g", 9092, 9093), ("h", 9112, 9113)]);
    }

    #[test]
    fn invalid_host_is_rejected() {
        for host in ["", "a:9092", "1@h", "http://h"] {
            assert!(plan(&arguments(&[host], &[])).unwrap_err().contains("not a host name"), "{host}");
        }
    }

    #[test]
    fn prints_a_format_command_for_every_node() {
        let mut arguments = arguments(&["b1", "b2"], &["c1"]);
        arguments.fixed = false;
        let plan = plan(&arguments).unwrap();
        let text = next(&plan, "ID", &arguments);
        let format: Vec<&str> = text.lines().filter(|line| line.contains("format -t ID")).collect();
        assert_eq!(format.len(), 3);
        assert!(format[0].contains("--no-initial-controllers -c server-1.properties"), "{text}");
        assert!(format[2].contains("--initial-controllers 3@c1:9093:"), "{text}");
    }
}
