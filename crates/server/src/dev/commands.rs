//! The commands that `--ready json` accepts on standard input.

use std::time::Duration;

use ottla_local_cluster::{Cluster, Node};

use super::ready::{ClusterState, NodeState};

/// The time a node gets for its controlled shutdown.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

type Action = fn(&mut Cluster, i32) -> anyhow::Result<()>;

/// Each command's name, whether to wait for readiness afterwards, and its action.
const COMMANDS: [(&str, bool, Action); 5] = [
    (RESTART, true, restart),
    ("stop", false, |cluster, id| cluster.stop(id, STOP_TIMEOUT)),
    ("kill", false, Cluster::kill),
    ("pause", false, Cluster::pause),
    ("resume", true, Cluster::resume),
];

const RESTART: &str = "restart";

/// Starts a node, stopping it first if it is running.
fn restart(cluster: &mut Cluster, id: i32) -> anyhow::Result<()> {
    if cluster.node(id).pid().is_some() {
        cluster.stop(id, STOP_TIMEOUT)?;
    }
    cluster.start(id)
}

/// Executes `line`: a command followed by node ids. Without ids, `restart` applies to the nodes that have
/// exited and the other commands to all nodes.
///
/// Returns whether the caller must wait until the nodes are ready.
pub(super) fn execute(cluster: &mut Cluster, line: &str) -> Result<bool, String> {
    let to_message = |error: anyhow::Error| format!("{error:#}");
    let mut words = line.split_whitespace();
    let word = words.next().unwrap_or(RESTART);
    let action = COMMANDS.iter().find(|(name, ..)| *name == word);
    let (_, needs_wait, action) = action.ok_or_else(|| {
        format!("unknown command '{word}'; expected one of {}", COMMANDS.map(|(name, ..)| name).join(", "))
    })?;
    let all: Vec<i32> = cluster.nodes().iter().map(|node| node.id).collect();
    let known = |word: &str| word.parse().ok().filter(|id| all.contains(id));
    let mut ids = words
        .map(|word| known(word).ok_or_else(|| format!("there is no node '{word}'; the node ids are {all:?}")))
        .collect::<Result<Vec<i32>, String>>()?;
    // Collects the nodes that have exited on their own.
    cluster.exits().map_err(to_message)?;
    if ids.is_empty() {
        ids = all;
        ids.retain(|id| word != RESTART || cluster.node(*id).pid().is_none());
    }
    ids.into_iter().try_for_each(|id| action(cluster, id)).map_err(to_message)?;
    Ok(*needs_wait)
}

/// Returns the current state of the cluster.
pub(super) fn cluster_state<'a>(cluster: &'a Cluster, bootstrap: &'a str) -> ClusterState<'a> {
    let nodes = cluster.nodes().iter().map(node).collect();
    ClusterState {
        bootstrap,
        cluster_id: cluster.cluster_id(),
        dir: cluster.dir(),
        nodes,
        schema_registry_url: cluster.schema_registry_url(),
        http_url: cluster.http_url(),
    }
}

fn node(node: &Node) -> NodeState<'_> {
    let state = match node.pid() {
        None => "ended",
        Some(_) if node.is_running() => "running",
        Some(_) => "paused",
    };
    NodeState {
        id: node.id,
        state,
        pid: node.pid(),
        port: node.port,
        controller_port: node.controller_port,
        operations_port: node.ops_address().map(|at| at.port()),
        dir: &node.dir,
    }
}
