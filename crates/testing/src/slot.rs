//! The ports and configuration of one node, which outlive its restarts.

use std::net::{Ipv4Addr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_broker::{Node, StartError};
use ottla_config::NodeConfig;
use ottla_local_cluster::{self as local, Topology};
use parking_lot::Mutex;

use crate::Error;

pub(crate) struct NodeSlot {
    pub(crate) id: i32,
    pub(crate) port: u16,
    pub(crate) controller_port: u16,
    config: NodeConfig,
    node: Mutex<Option<Arc<Node>>>,
    is_cut: AtomicBool,
}

impl NodeSlot {
    /// Creates the slot for `node`, which is one of `all`.
    pub(crate) fn new(
        topology: &Topology,
        all: &[local::Node],
        node: &local::Node,
    ) -> Result<NodeSlot, Error> {
        let text = topology.configuration(all, node);
        let loaded = NodeConfig::load("ottla-testing", text.as_bytes(), &[]);
        let config = loaded.map_err(|problems| Error::Setup(problems.to_string()))?.config;
        let port = |port: Option<u16>| port.ok_or_else(|| Error::Setup("a node without a port".to_owned()));
        Ok(NodeSlot {
            id: node.id,
            port: port(node.port)?,
            controller_port: port(node.controller_port)?,
            config,
            node: Mutex::default(),
            is_cut: AtomicBool::new(false),
        })
    }

    /// Returns the node if it is running.
    pub(crate) fn node(&self) -> Option<Arc<Node>> {
        self.node.lock().clone()
    }

    /// Binds the node's client and controller listeners.
    pub(crate) fn listen(&self) -> std::io::Result<Vec<(String, TcpListener)>> {
        let at = |port| TcpListener::bind((Ipv4Addr::LOCALHOST, port));
        let [clients, controllers] = ["PLAINTEXT", "CONTROLLER"].map(str::to_owned);
        Ok(vec![(clients, at(self.port)?), (controllers, at(self.controller_port)?)])
    }

    /// Starts the node and blocks until it is ready.
    pub(crate) fn start(
        &self,
        sockets: Vec<(String, TcpListener)>,
        interrupt: Arc<AtomicBool>,
    ) -> Result<(), StartError> {
        let node = Node::start_on(self.config.clone(), sockets, interrupt)?;
        *self.node.lock() = Some(node);
        self.is_cut.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Isolates the node from the network, or reconnects it. Fails if it is not running.
    pub(crate) fn cut_off(&self, is_cut: bool) -> Result<(), Error> {
        self.node().ok_or(Error::NotRunning(self.id))?.cut_off(is_cut);
        self.is_cut.store(is_cut, Ordering::Relaxed);
        Ok(())
    }

    /// Returns whether the node is running and neither paused nor isolated.
    pub(crate) fn is_reachable(&self) -> bool {
        self.node().is_some_and(|node| !node.is_paused()) && !self.is_cut.load(Ordering::Relaxed)
    }

    /// Removes the node from the slot, so that the caller can stop or kill it.
    pub(crate) fn take_node(&self) -> Option<Arc<Node>> {
        self.node.lock().take()
    }
}
