//! The commands that `--ready json` accepts on standard input.

use std::time::Duration;

use ottla_local_cluster::{Cluster, Node};

use super::ready::{Served, ServedNode};

/// The time a node gets for its controlled shutdown.
const STOP: Duration = Duration::from_secs(30);

type Deed = fn(&mut Cluster, i32) -> anyhow::Result<()>;

/// Each command's name, whether to wait for readiness afterwards, and its action.
const DEEDS: [(&str, bool, Deed); 5] = [
    (RESTART, true, restart),
    ("stop", false, |cluster, id| cluster.stop(id, STOP)),
    ("kill", false, Cluster::kill),
    ("pause", false, Cluster::pause),
    ("resume", true, Cluster::resume),
];

const RESTART: &str = "restart";

/// Starts a node, stopping it first if it is running.
fn restart(cluster: &mut Cluster, id: i32) -> anyhow::Result<()> {
    if cluster.node(id).pid().is_some() {
        cluster.stop(id, STOP)?;
    }
    cluster.start(id)
}

/// Executes `line`: a command followed by node ids. Without ids, `restart` applies to the nodes that have
/// exited and the other commands to all nodes.
///
/// Returns whether the caller must wait until the nodes are ready.
pub(super) fn carry_out(cluster: &mut Cluster, line: &str) -> Result<bool, String> {
    let said = |error: anyhow::Error| format!("{error:#}");
    let mut words = line.split_whitespace();
    let word = words.next().unwrap_or(RESTART);
    let deed = DEEDS.iter().find(|(name, ..)| *name == word);
    let (_, is_awaited, deed) = deed.ok_or_else(|| {
        format!("unknown command '{word}'; expected one of {}", DEEDS.map(|(name, ..)| name).join(", "))
    })?;
    let all: Vec<i32> = cluster.nodes().iter().map(|node| node.id).collect();
    let known = |word: &str| word.parse().ok().filter(|id| all.contains(id));
    let mut ids = words
        .map(|word| known(word).ok_or_else(|| format!("there is no node '{word}'; the node ids are {all:?}")))
        .collect::<Result<Vec<i32>, String>>()?;
    // Collects the nodes that have exited on their own.
    cluster.exits().map_err(said)?;
    if ids.is_empty() {
        ids = all;
        ids.retain(|id| word != RESTART || cluster.node(*id).pid().is_none());
    }
    ids.into_iter().try_for_each(|id| deed(cluster, id)).map_err(said)?;
    Ok(*is_awaited)
}

/// Returns the current state of the cluster.
pub(super) fn served<'a>(cluster: &'a Cluster, bootstrap: &'a str) -> Served<'a> {
    let nodes = cluster.nodes().iter().map(node).collect();
    Served { bootstrap, cluster_id: cluster.cluster_id(), dir: cluster.dir(), nodes }
}

fn node(node: &Node) -> ServedNode<'_> {
    let state = match node.pid() {
        None => "ended",
        Some(_) if node.is_running() => "running",
        Some(_) => "paused",
    };
    ServedNode {
        id: node.id,
        state,
        pid: node.pid(),
        port: node.port,
        controller_port: node.controller_port,
        operations_port: node.ops_address().map(|at| at.port()),
        dir: &node.dir,
    }
}
