//! The nodes of a cluster, their roles and the kind of controller quorum.

use std::path::Path;

use anyhow::{Result, ensure};

use crate::node::Node;
use crate::properties;

/// The roles of a node (`process.roles`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Broker and controller in one process.
    Combined,
    /// Broker only.
    Broker,
    /// Controller only.
    Controller,
}

impl Role {
    /// Returns the value of `process.roles`.
    pub fn text(self) -> &'static str {
        match self {
            Role::Combined => "broker,controller",
            Role::Broker => "broker",
            Role::Controller => "controller",
        }
    }

    /// Returns whether the node is a broker.
    pub fn is_broker(self) -> bool {
        self != Role::Controller
    }

    /// Returns whether the node is a controller.
    pub fn is_controller(self) -> bool {
        self != Role::Broker
    }
}

/// The way the voters of the controller quorum are configured.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Quorum {
    /// A static quorum: `controller.quorum.voters` lists the voters on every node.
    Static,
    /// A dynamic quorum (`controller.quorum.bootstrap.servers`) in which every controller is formatted with
    /// `--initial-controllers`.
    InitialControllers,
    /// A dynamic quorum (`controller.quorum.bootstrap.servers`) in which the first controller is formatted
    /// with `--standalone` and all other nodes with `--no-initial-controllers`. The other controllers are
    /// observers until they are added as voters.
    Standalone,
}

/// The nodes of a cluster and their shared configuration.
#[derive(Debug, Clone)]
pub struct Topology {
    pub(crate) roles: Vec<(i32, Role)>,
    pub(crate) quorum: Quorum,
    pub(crate) settings: Vec<(String, String)>,
    pub(crate) listener: String,
    has_schema_registry: bool,
    has_http_api: bool,
}

impl Topology {
    /// Creates `count` combined nodes with the ids 1 to `count`.
    pub fn combined(count: u16) -> Topology {
        Topology::of((1..=i32::from(count)).map(|id| (id, Role::Combined)).collect())
    }

    /// Creates brokers with the ids 1 to `brokers`, and dedicated controllers with the following ids.
    pub fn split(brokers: u16, controllers: u16) -> Topology {
        let brokers = i32::from(brokers);
        let last = brokers + i32::from(controllers);
        let role = |id| if id <= brokers { Role::Broker } else { Role::Controller };
        Topology::of((1..=last).map(|id| (id, role(id))).collect())
    }

    fn of(roles: Vec<(i32, Role)>) -> Topology {
        Topology {
            roles,
            quorum: Quorum::Static,
            settings: Vec::new(),
            listener: "PLAINTEXT".to_owned(),
            has_schema_registry: false,
            has_http_api: false,
        }
    }

    /// Sets the kind of quorum. The default is [`Quorum::Static`].
    pub fn quorum(mut self, quorum: Quorum) -> Topology {
        self.quorum = quorum;
        self
    }

    /// Sets the name of the brokers' listener. Configure its security with `listener.security.protocol.map`
    /// and related settings.
    ///
    /// [`crate::Cluster`] can only query a listener that needs neither TLS nor SASL.
    pub fn listener(mut self, name: &str) -> Topology {
        name.clone_into(&mut self.listener);
        self
    }

    /// Makes every broker serve the schema registry, with the security of its listener. Each then needs one more port.
    pub fn schema_registry(mut self) -> Topology {
        self.has_schema_registry = true;
        self
    }

    /// Makes every broker serve the HTTP API, with the security of its listener. Each then needs one more port.
    pub fn http_api(mut self) -> Topology {
        self.has_http_api = true;
        self
    }

    /// Returns the URLs of the schema registries of `nodes`, separated by commas, or `None` if they serve none.
    pub fn schema_registry_url(&self, nodes: &[Node]) -> Option<String> {
        self.urls(properties::REGISTRY_SECURITY, nodes.iter().filter_map(|node| node.schema_registry_port))
    }

    /// Returns the URLs of ports whose security is that of the listener in `security_key`.
    pub(crate) fn urls(&self, security_key: &str, ports: impl Iterator<Item = u16>) -> Option<String> {
        let setting =
            |key: &str| self.settings.iter().find(|(known, _)| known == key).map(|(_, value)| value.as_str());
        let listener = setting(security_key).unwrap_or(&self.listener);
        let mut protocols = setting("listener.security.protocol.map")
            .unwrap_or_default()
            .split(',')
            .filter_map(|entry| entry.trim().split_once(':'));
        let has_tls = protocols.any(|(name, protocol)| {
            name.eq_ignore_ascii_case(listener) && protocol.to_uppercase().ends_with("SSL")
        });
        let scheme = if has_tls { "https" } else { "http" };

        let urls: Vec<String> = ports.map(|port| format!("{scheme}://localhost:{port}")).collect();
        (!urls.is_empty()).then(|| urls.join(","))
    }

    /// Returns the number of ports that [`Topology::nodes`] needs.
    pub fn ports(&self) -> usize {
        self.brokers() * (1 + usize::from(self.has_schema_registry) + usize::from(self.has_http_api))
            + self.controllers()
    }

    /// Sets a property in every node's configuration, replacing any earlier value of `key`.
    pub fn with(mut self, key: &str, value: impl Into<String>) -> Topology {
        self.settings.retain(|(known, _)| known != key);
        self.settings.push((key.to_owned(), value.into()));
        self
    }

    /// Returns the nodes, with directories below `dir`, without starting them.
    ///
    /// `ports` holds one client port for each broker in order of id, then one port for each controller. With
    /// [`Topology::schema_registry`], one more for each broker follows, and then likewise with [`Topology::http_api`].
    pub fn nodes(&self, dir: &Path, ports: &[u16]) -> Result<Vec<Node>> {
        ensure!(self.controllers() > 0, "a cluster needs at least one controller");
        let needed = self.ports();
        ensure!(ports.len() == needed, "the cluster needs {needed} ports, but {} were given", ports.len());
        let (mut for_clients, mut for_controllers) =
            (ports[..self.brokers()].iter(), ports[self.brokers()..].iter());
        let rest = &ports[self.brokers() + self.controllers()..];
        let (for_registries, for_apis) =
            rest.split_at(if self.has_schema_registry { self.brokers() } else { 0 });
        let (mut for_registries, mut for_apis) = (for_registries.iter(), for_apis.iter());
        let nodes = self.roles.iter().map(|(id, role)| {
            let port = if role.is_broker() { for_clients.next().copied() } else { None };
            let controller_port = if role.is_controller() { for_controllers.next().copied() } else { None };
            let mut node = Node::new(*id, *role, port, controller_port, dir.join(format!("node-{id}")));
            node.schema_registry_port = port.and_then(|_| for_registries.next().copied());
            node.http_port = port.and_then(|_| for_apis.next().copied());
            node
        });
        Ok(nodes.collect())
    }

    /// Returns the `server.properties` of `node`, which is one of `nodes`.
    pub fn configuration(&self, nodes: &[Node], node: &Node) -> String {
        properties::text(self, nodes, node)
    }

    /// Returns the number of brokers, including combined nodes.
    pub fn brokers(&self) -> usize {
        self.roles.iter().filter(|(_, role)| role.is_broker()).count()
    }

    /// Returns the number of controllers, including combined nodes.
    pub fn controllers(&self) -> usize {
        self.roles.iter().filter(|(_, role)| role.is_controller()).count()
    }
}
