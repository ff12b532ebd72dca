//! Cached node metadata, and the choice of a connection.

use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_base::sort::StableSort;
use ottla_protocol::ErrorCode;
use ottla_protocol::messages::{
    DescribeClusterRequest, DescribeClusterResponse, MetadataRequest, MetadataResponse,
};
use tokio::time::timeout;

use super::{Cluster, ClusterError, Node, bootstrap};
use crate::{Connection, Peer};

/// DescribeCluster's endpoint types.
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

/// The cluster metadata from the latest response.
#[derive(Default)]
pub(super) struct View {
    pub(super) cluster_id: String,
    pub(super) controller_id: i32,
    pub(super) nodes: Vec<Node>,
}

/// A connection and its address for error messages.
#[derive(Clone)]
pub(super) struct NodeConnection {
    pub(super) at: String,
    pub(super) connection: Connection,
}

impl Cluster {
    /// Refreshes the cached nodes, cluster id and controller id.
    ///
    /// # Errors
    /// [`ClusterError`] if no node responds in time.
    pub async fn refresh(&self) -> Result<(), ClusterError> {
        if self.0.controllers {
            self.describe(false, false).await?;
        } else {
            // An empty list requests no topics; null would request all.
            let request = MetadataRequest { topics: Some(Vec::new()), ..MetadataRequest::default() };
            let response = self.any(&request).await?;
            self.update_metadata(&response);
        }
        Ok(())
    }

    /// Sends DescribeCluster and updates the cached nodes. It lists brokers, or controllers if bootstrapped
    /// from controllers. `include_fenced` needs version 2.
    ///
    /// # Errors
    /// [`ClusterError`] if the request fails or the response has an error code.
    pub async fn describe(
        &self,
        include_fenced: bool,
        authorized_operations: bool,
    ) -> Result<DescribeClusterResponse, ClusterError> {
        let endpoint_type = if self.0.controllers { CONTROLLERS } else { BROKERS };
        let request = DescribeClusterRequest {
            include_cluster_authorized_operations: authorized_operations,
            endpoint_type,
            include_fenced_brokers: include_fenced,
        };
        let response = self.any(&request).await?;
        if response.error_code == ErrorCode::MismatchedEndpointType.code()
            || response.error_code == ErrorCode::UnsupportedEndpointType.code()
        {
            let at = self.first_address();
            return Err(ClusterError::WrongListener { at, is_controller: !self.0.controllers });
        }
        if response.error_code != 0 {
            let message = response.error_message;
            return Err(ClusterError::of_code("DescribeCluster", response.error_code, message));
        }
        let nodes = response.brokers.iter().map(|broker| Node {
            id: broker.broker_id,
            host: broker.host.clone(),
            port: broker.port as u16,
            rack: broker.rack.clone(),
            fenced: broker.is_fenced,
        });
        self.see(response.cluster_id.clone(), response.controller_id, nodes.collect());
        Ok(response)
    }

    /// Like [`Cluster::describe`] with the fenced brokers. A broker before Apache Kafka 4.0 cannot list them, so they are then
    /// left out.
    ///
    /// # Errors
    /// As [`Cluster::describe`].
    pub async fn describe_listed(
        &self,
        authorized_operations: bool,
    ) -> Result<DescribeClusterResponse, ClusterError> {
        match self.describe(true, authorized_operations).await {
            Err(ClusterError::Call { why: crate::CallError::Encode { .. }, .. }) => {
                self.describe(false, authorized_operations).await
            }
            described => described,
        }
    }

    /// Updates the cached nodes from a Metadata response.
    pub(crate) fn update_metadata(&self, response: &MetadataResponse) {
        let nodes = response.brokers.iter().map(|broker| Node {
            id: broker.node_id,
            host: broker.host.clone(),
            port: broker.port as u16,
            rack: broker.rack.clone(),
            fenced: false,
        });
        let cluster_id = response.cluster_id.clone().unwrap_or_default();
        self.see(cluster_id, response.controller_id, nodes.collect());
    }

    /// Returns whether the node is in the cached metadata.
    pub(crate) fn knows(&self, id: i32) -> bool {
        self.0.view.read().nodes.iter().any(|node| node.id == id)
    }

    /// Caches a node endpoint that came with a new leader in a Produce or Fetch response (KIP-951).
    pub(crate) fn update_node(&self, id: i32, host: &str, port: i32, rack: Option<String>) {
        let node = Node { id, host: host.to_owned(), port: port as u16, rack, fenced: false };
        let mut view = self.0.view.write();
        match view.nodes.iter_mut().find(|known| known.id == id) {
            Some(known) => *known = node,
            None => {
                view.nodes.push(node);
                view.nodes.stable_sort_by_key(|node| node.id);
            }
        }
    }

    fn see(&self, cluster_id: String, controller_id: i32, mut nodes: Vec<Node>) {
        // An empty list comes from a node that has not loaded the cluster metadata yet.
        if nodes.is_empty() {
            return;
        }
        nodes.stable_sort_by_key(|node| node.id);
        let mut view = self.0.view.write();
        let moved = view.nodes.iter().any(|old| {
            nodes.iter().all(|new| (new.id, &new.host, new.port) != (old.id, &old.host, old.port))
        });
        *view = View { cluster_id, controller_id, nodes };
        if moved {
            let nodes = view.nodes.clone();
            drop(view);
            self.0.peers.retain(|peer| {
                let same = |node: &Node| (node.id, &node.host, node.port) == (peer.id, &peer.host, peer.port);
                peer.id < 0 || nodes.iter().any(same)
            });
        }
    }

    /// Returns the open connection to a node, or makes one attempt to connect.
    ///
    /// # Errors
    /// [`ClusterError::UnknownNode`], [`ClusterError::Connect`].
    pub async fn connection(&self, id: i32) -> Result<Connection, ClusterError> {
        Ok(self.line(id).await?.connection)
    }

    /// Makes one attempt to open a connection that is not shared. Use it for requests that the server delays, because later
    /// requests on a connection wait behind them.
    ///
    /// # Errors
    /// [`ClusterError::Connect`].
    pub async fn dedicated_connection(&self, node: &Node) -> Result<Connection, ClusterError> {
        let settings = &self.0.settings;
        let opened = Connection::secured(&node.host, node.port, &settings.options, &settings.security).await;
        opened.map_err(|why| ClusterError::Connect { node: Box::new(node.clone()), why })
    }

    pub(super) async fn line(&self, id: i32) -> Result<NodeConnection, ClusterError> {
        let node = self.0.view.read().nodes.iter().find(|node| node.id == id && !node.fenced).cloned();
        let node = node.ok_or(ClusterError::UnknownNode(id))?;
        let peer = Peer { id, host: node.host.clone(), port: node.port };
        match self.0.peers.connection(&peer).await {
            Ok(connection) => {
                Ok(NodeConnection { at: bootstrap::address(&node.host, node.port), connection })
            }
            Err(why) => Err(ClusterError::Connect { node: Box::new(node), why }),
        }
    }

    /// Returns a connection to any node. Prefers the bootstrap connection, then tries the known nodes
    /// round-robin, and finally rebootstraps (KIP-1102).
    pub(super) async fn any_connection(&self) -> Result<NodeConnection, ClusterError> {
        let standing = self.0.first.lock().clone().filter(|(_, connection)| !connection.is_closed());
        if let Some((at, connection)) = standing {
            return Ok(NodeConnection { at, connection });
        }
        let nodes = self.nodes();
        let turn = self.0.turn.fetch_add(1, Ordering::Relaxed);
        let mut last = None;
        for offset in 0..nodes.len() {
            let node = &nodes[(turn + offset) % nodes.len()];
            // Give up quickly on an unresponsive node if there are others.
            let connect_timeout =
                if nodes.len() > 1 { Duration::from_secs(2) } else { Duration::from_secs(30) };
            match timeout(connect_timeout, self.line(node.id)).await {
                Ok(Ok(line)) => return Ok(line),
                Ok(Err(error)) => last = Some(error),
                Err(_) => {}
            }
        }
        match bootstrap::first(&self.0.bootstrap, &self.0.settings).await {
            Ok(found) => {
                *self.0.first.lock() = Some((found.at.clone(), found.connection.clone()));
                Ok(NodeConnection { at: found.at, connection: found.connection })
            }
            Err(error) => Err(last.unwrap_or(error)),
        }
    }

    /// Returns a connection to some node that is running.
    pub(crate) async fn any_open_connection(&self) -> Result<Connection, ClusterError> {
        Ok(self.any_connection().await?.connection)
    }

    /// Stops preferring `connection` if it is the bootstrap connection.
    pub(super) fn leave_first(&self, connection: &Connection) {
        let mut first = self.0.first.lock();
        if first.as_ref().is_some_and(|(_, first)| first.is_same(connection)) {
            *first = None;
        }
    }

    fn first_address(&self) -> String {
        let first = self.0.first.lock().as_ref().map(|(at, _)| at.clone());
        first.unwrap_or_else(|| {
            let peer = &self.0.bootstrap[0];
            bootstrap::address(&peer.host, peer.port)
        })
    }
}
