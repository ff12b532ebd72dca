//! What a program that started the cluster has done to its nodes: `--ready json` takes lines on standard input.

use std::time::Duration;

use ottla_local_cluster::{Cluster, Node};

use super::ready::{Served, ServedNode};

/// How long a node may take to stop.
const STOP: Duration = Duration::from_secs(30);

type Deed = fn(&mut Cluster, i32) -> anyhow::Result<()>;

/// The words, and whether nodes serve again afterwards.
const DEEDS: [(&str, bool, Deed); 5] = [
    (RESTART, true, restart),
    ("stop", false, |cluster, id| cluster.stop(id, STOP)),
    ("kill", false, Cluster::kill),
    ("pause", false, Cluster::pause),
    ("resume", true, Cluster::resume),
];

const RESTART: &str = "restart";

/// One that runs is stopped before.
fn restart(cluster: &mut Cluster, id: i32) -> anyhow::Result<()> {
    if cluster.node(id).pid().is_some() {
        cluster.stop(id, STOP)?;
    }
    cluster.start(id)
}

/// Does what `line` says: a word, then the ids of nodes. Without ids it is about all of them, and a restart about those that have
/// ended. True when nodes begin to serve now, which is to be waited for.
pub(super) fn carry_out(cluster: &mut Cluster, line: &str) -> Result<bool, String> {
    let said = |error: anyhow::Error| format!("{error:#}");
    let mut words = line.split_whitespace();
    let word = words.next().unwrap_or(RESTART);
    let deed = DEEDS.iter().find(|(name, ..)| *name == word);
    let (_, is_awaited, deed) =
        deed.ok_or_else(|| format!("'{word}' is none of {}", DEEDS.map(|(name, ..)| name).join(", ")))?;
    let all: Vec<i32> = cluster.nodes().iter().map(|node| node.id).collect();
    let known = |word: &str| word.parse().ok().filter(|id| all.contains(id));
    let mut ids = words
        .map(|word| known(word).ok_or_else(|| format!("there is no node '{word}', but {all:?}")))
        .collect::<Result<Vec<i32>, String>>()?;
    // Those that ended by themselves are known to have.
    cluster.exits().map_err(said)?;
    if ids.is_empty() {
        ids = all;
        ids.retain(|id| word != RESTART || cluster.node(*id).pid().is_none());
    }
    ids.into_iter().try_for_each(|id| deed(cluster, id)).map_err(said)?;
    Ok(*is_awaited)
}

/// The cluster as it is now.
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
