//! `ottla config init`: generates consistent configuration files for a cluster and prints the format
//! commands.

use std::fmt::Write as _;
use std::process::ExitCode;

use ottla_base::uuid_text;
use ottla_config::NodeConfig;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Init, secure};

/// The port offset between two nodes on the same host.
const PORT_STEP: u16 = 10;

/// A comment with the settings below it.
pub(super) type Section = (&'static str, Vec<(&'static str, String)>);

/// The planned cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Cluster {
    pub(super) id: String,
    pub(super) is_static: bool,
    pub(super) first_port: u16,
    data_dir: String,
    /// The number of brokers at first, from which the defaults of topics follow.
    first_brokers: usize,
    pub(super) nodes: Vec<Node>,
    pub(super) security: Option<secure::Security>,
}

/// One node of the planned cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Node {
    pub(super) id: i32,
    pub(super) host: String,
    pub(super) broker: bool,
    pub(super) controller: bool,
    /// The first of its ports, which is the broker's.
    pub(super) port: u16,
    /// The controller's directory ID, which identifies a voter in a dynamic quorum. It is nil for a node that is added later.
    #[serde(skip)]
    pub(super) directory: Uuid,
}

impl Node {
    // The offsets of a node's other ports.
    const CONTROLLER: u16 = 1;
    pub(super) const CONSOLE: u16 = 2;
    pub(super) const REGISTRY: u16 = 3;

    pub(super) fn url(&self, offset: u16) -> String {
        format!("https://{}:{}", self.host, self.port + offset)
    }

    fn controller_address(&self) -> String {
        format!("{}:{}", self.host, self.port + Node::CONTROLLER)
    }
    fn file(&self) -> String {
        format!("server-{}.properties", self.id)
    }

    pub(super) fn is_local(&self) -> bool {
        let address = self.host.trim_matches(['[', ']']).parse::<std::net::IpAddr>();
        self.host.eq_ignore_ascii_case("localhost") || address.is_ok_and(|address| address.is_loopback())
    }

    pub(super) fn voter(&self) -> String {
        format!("{}@{}", self.id, self.controller_address())
    }
}

pub(super) fn run(arguments: &Init) -> Result<ExitCode, String> {
    for dir in [&*arguments.dir.to_string_lossy()].into_iter().chain(arguments.data_dir.as_deref()) {
        ottla_format::check_directory_name(dir).map_err(|error| error.to_string())?;
    }
    let cluster = plan(arguments)?;
    match arguments.secure {
        true => secure::init(arguments, cluster.clone())?,
        false => write(arguments, &cluster)?,
    }
    warn_of_even_voters(&cluster);
    Ok(ExitCode::SUCCESS)
}

fn write(arguments: &Init, cluster: &Cluster) -> Result<(), String> {
    std::fs::create_dir_all(&arguments.dir)
        .map_err(|error| format!("{}: {error}", arguments.dir.display()))?;
    let paths: Vec<_> = cluster.nodes.iter().map(|node| arguments.dir.join(node.file())).collect();
    if let Some(existing) = paths.iter().find(|path| path.exists() && !arguments.force) {
        return Err(format!(
            "{} already exists; nothing was written\n    next: use another --dir, or --force to overwrite it",
            existing.display()
        ));
    }
    for (node, path) in cluster.nodes.iter().zip(&paths) {
        let (text, shown) = (properties(node, cluster, None), path.display().to_string());
        NodeConfig::load(&shown, text.as_bytes(), &[]).map_err(|problems| problems.to_string())?;
        std::fs::write(path, text).map_err(|error| format!("{shown}: {error}"))?;
        println!("wrote {shown}");
    }
    print!("{}", next(&cluster.nodes, &cluster.id, arguments));
    Ok(())
}

pub(super) fn warn_of_even_voters(cluster: &Cluster) {
    let voters = cluster.nodes.iter().filter(|node| node.controller).count();
    if voters > 1 && voters % 2 == 0 {
        eprintln!(
            "warning: {voters} voters tolerate no more failures than {}; use an odd number of controllers (2 brokers and 1 \
             controller on a third machine, or 3 of each)",
            voters - 1
        );
    }
}

/// Assigns IDs, ports and directories. Brokers are numbered from 1, then the dedicated controllers.
fn plan(arguments: &Init) -> Result<Cluster, String> {
    let id = match &arguments.cluster_id {
        Some(text) => uuid_text::decode(text).map(|_| text.clone()).map_err(|_| {
            format!("--cluster-id {text}: not a valid cluster ID\n    next: ottla kafka-storage random-uuid")
        })?,
        None => uuid_text::encode(&uuid_text::random()),
    };
    let mut cluster = Cluster {
        id,
        is_static: arguments.fixed,
        first_port: arguments.port,
        data_dir: String::new(),
        first_brokers: arguments.nodes.len(),
        nodes: Vec::new(),
        security: None,
    };
    for host in &arguments.nodes {
        cluster.add(host, true, arguments.controllers.is_empty())?;
    }
    for host in &arguments.controllers {
        cluster.add(host, false, true)?;
    }
    cluster.nodes.iter_mut().for_each(|node| node.directory = uuid_text::random());
    // For a local cluster, keep the data next to the files, so that no special permissions are needed.
    cluster.data_dir = match &arguments.data_dir {
        Some(dir) => dir.trim_end_matches('/').to_owned(),
        None if cluster.nodes.iter().all(Node::is_local) => std::path::absolute(&arguments.dir)
            .map_err(|error| error.to_string())?
            .join("data")
            .display()
            .to_string(),
        None => "/var/lib/ottla".to_owned(),
    };
    Ok(cluster)
}

impl Cluster {
    /// Adds a node with the next ID, and the next ports of its host.
    pub(super) fn add(&mut self, host: &str, broker: bool, controller: bool) -> Result<Node, String> {
        let host = host.trim();
        if host.is_empty()
            || host.contains(['/', '@', ' ', ','])
            || (host.contains(':') && !host.starts_with('['))
        {
            return Err(format!(
                "'{host}' is not a host name or address\n    next: list hosts without ports, as in --nodes kafka1,kafka2,kafka3 (use --port for ports)"
            ));
        }
        let last = self.nodes.iter().filter(|node| node.host == host).map(|node| node.port).max();
        let port = last.map_or(Some(self.first_port), |port| port.checked_add(PORT_STEP));
        let port = port.filter(|port| port.checked_add(Node::REGISTRY).is_some());
        let port = port.ok_or_else(|| {
            format!("not enough ports for the nodes on {host}, starting at port {}", self.first_port)
        })?;
        let id = self.nodes.iter().map(|node| node.id).max().unwrap_or(0).saturating_add(1);
        let node = Node { id, host: host.to_owned(), broker, controller, port, directory: Uuid::nil() };
        self.nodes.push(node.clone());
        Ok(node)
    }
}

/// Returns a node's properties file. `home` is the directory of its other files in a secured cluster.
pub(super) fn properties(node: &Node, cluster: &Cluster, home: Option<&str>) -> String {
    let roles = match (node.broker, node.controller) {
        (true, true) => "broker,controller",
        (true, false) => "broker",
        (false, _) => "controller",
    };
    let mut sections: Vec<Section> = vec![
        ("This node.", vec![("process.roles", roles.to_owned()), ("node.id", node.id.to_string())]),
        quorum(node, cluster),
        listeners(node, home.is_some()),
        ("Data directories.", vec![("log.dirs", format!("{}/node-{}", cluster.data_dir, node.id))]),
    ];
    sections.extend(topic_defaults(node, cluster.first_brokers, home.is_some()));
    sections.extend(home.into_iter().flat_map(|home| secure::node_settings(node, home)));
    let section = |(comment, settings): Section| {
        settings.iter().fold(format!("# {comment}\n"), |text, (key, value)| format!("{text}{key}={value}\n"))
    };
    sections.into_iter().map(section).collect::<Vec<_>>().join("\n")
}

fn quorum(node: &Node, cluster: &Cluster) -> Section {
    let each = |name: fn(&Node) -> String| {
        cluster.nodes.iter().filter(|node| node.controller).map(name).collect::<Vec<_>>().join(",")
    };
    let mut settings = vec![match cluster.is_static {
        true => ("controller.quorum.voters", each(Node::voter)),
        false => ("controller.quorum.bootstrap.servers", each(Node::controller_address)),
    }];
    if node.controller && node.directory.is_nil() {
        settings.push(("controller.quorum.auto.join.enable", "true".to_owned()));
        return ("The controller quorum, which this node joins.", settings);
    }
    ("The controller quorum. Must be the same on every node.", settings)
}

fn listeners(node: &Node, is_secured: bool) -> Section {
    let (name, protocol) = if is_secured { ("SECURE", "SASL_SSL") } else { ("PLAINTEXT", "PLAINTEXT") };
    let at = |host: &str| {
        let own =
            [(node.broker, name, node.port), (node.controller, "CONTROLLER", node.port + Node::CONTROLLER)];
        own.iter()
            .filter(|(has, ..)| *has)
            .map(|(_, name, port)| format!("{name}://{host}:{port}"))
            .collect::<Vec<_>>()
            .join(",")
    };
    let mut settings = vec![
        // Other hosts cannot use a node that advertises loopback, so they must not reach it either.
        ("listeners", at(if node.is_local() { &node.host } else { "" })),
        ("advertised.listeners", at(&node.host)),
        ("controller.listener.names", "CONTROLLER".to_owned()),
        ("listener.security.protocol.map", format!("CONTROLLER:{protocol},{name}:{protocol}")),
    ];
    // A controller sends its audit events to the brokers.
    if node.broker || is_secured {
        settings.push(("inter.broker.listener.name", name.to_owned()));
    }
    ("The addresses to bind, and the addresses advertised to clients and other nodes.", settings)
}

fn topic_defaults(node: &Node, brokers: usize, is_secured: bool) -> Vec<Section> {
    let (replicas, in_sync) = (brokers.min(3).to_string(), if brokers >= 3 { "2" } else { "1" }.to_owned());
    let defaults = vec![
        ("num.partitions", brokers.max(1).to_string()),
        ("default.replication.factor", replicas.clone()),
        ("min.insync.replicas", in_sync.clone()),
    ];
    let internal = vec![
        ("offsets.topic.replication.factor", replicas.clone()),
        ("transaction.state.log.replication.factor", replicas.clone()),
        ("transaction.state.log.min.isr", in_sync.clone()),
        ("share.coordinator.state.topic.replication.factor", replicas),
        ("share.coordinator.state.topic.min.isr", in_sync),
    ];
    let mut sections = vec![(
        "Defaults for new topics. The active controller applies its own, so they must be the same on every node.",
        defaults,
    )];
    sections.extend((node.broker || is_secured).then_some(("Settings of the internal topics.", internal)));
    sections
}

pub(super) fn initial_controllers(nodes: &[Node]) -> String {
    let voters = nodes.iter().filter(|node| node.controller);
    voters
        .map(|node| format!("{}:{}", node.voter(), uuid_text::encode(&node.directory)))
        .collect::<Vec<_>>()
        .join(",")
}

/// Returns the commands that format and start the nodes, grouped by host.
fn next(nodes: &[Node], cluster_id: &str, arguments: &Init) -> String {
    let mut text = format!("\ncluster id {cluster_id}\n");
    let (initial, mut last) = (initial_controllers(nodes), "");
    for node in nodes {
        if node.host != last {
            let _ = writeln!(text, "\non {}:", node.host);
            last = &node.host;
        }
        let voters = match (arguments.fixed, node.controller) {
            (true, _) => String::new(),
            (false, true) => format!(" --initial-controllers {initial}"),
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
            secure: false,
            ca_cert: None,
            ca_key: None,
            install_dir: None,
        }
    }

    #[test]
    fn a_cluster_on_loopback_binds_only_loopback() {
        for (host, bound) in
            [("localhost", "localhost"), ("127.0.0.2", "127.0.0.2"), ("[::1]", "[::1]"), ("kafka1", "")]
        {
            let nodes = plan(&arguments(&[host], &[])).unwrap();
            let line = format!("\nlisteners=PLAINTEXT://{bound}:9092,CONTROLLER://{bound}:9093\n");
            assert!(properties(&nodes.nodes[0], &nodes, None).contains(&line), "{host}");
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
            let plan = plan(&Init { fixed, ..arguments(nodes, controllers) }).unwrap();
            let mut lists = std::collections::BTreeSet::new();
            for node in &plan.nodes {
                let text = properties(node, &plan, None);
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
        let text = properties(&plan.nodes[3], &plan, None);
        assert!(text.contains("default.replication.factor=3\nmin.insync.replicas=2\n"), "{text}");
    }

    #[test]
    fn nodes_of_one_host_have_ports_of_their_own() {
        let plan = plan(&arguments(&["h", "h", "g"], &["h"])).unwrap();
        let ports: Vec<_> = plan
            .nodes
            .iter()
            .map(|node| (node.host.as_str(), node.port, node.port + Node::CONTROLLER))
            .collect();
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
        let text = next(&plan.nodes, "ID", &arguments);
        let format: Vec<&str> = text.lines().filter(|line| line.contains("format -t ID")).collect();
        assert_eq!(format.len(), 3);
        assert!(format[0].contains("--no-initial-controllers -c server-1.properties"), "{text}");
        assert!(format[2].contains("--initial-controllers 3@c1:9093:"), "{text}");
    }
}
