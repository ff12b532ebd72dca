//! `--describe --topology`: prints the topology description that the broker stores (KIP-1331).

use std::collections::BTreeSet;
use std::io::Write;

use ottla_base::sort::CollectBTree;
use ottla_cli::args::jopt::ParsedOptions;
use ottla_cli::runtime::{Out, Stop};
use ottla_client::Cluster;
use ottla_protocol::messages::streams_group_describe_response::{
    DescribedGroup, TopologyDescription, TopologyDescriptionNode as Node,
};

use super::{GROUP_TYPE, described_with};
use crate::consumer_groups::{Failure, command, error_line, executed};

/// Values of `topology_description_status`.
const NOT_STORED: i8 = 1;
const ERROR: i8 = 2;

/// Topology node types. Any other node is a processor.
const SOURCE: i8 = 1;
const SINK: i8 = 3;

pub(super) async fn describe(cluster: &Cluster, opts: &ParsedOptions, out: &mut Out) -> Result<(), Failure> {
    let mut has_failed = false;
    for name in command::names(cluster, GROUP_TYPE, opts).await? {
        let (group, _) = described_with(cluster, &name, true).await.map_err(executed)?;
        let shown = shown(&group);
        has_failed |= shown.is_err();
        writeln!(out, "{}", shown.unwrap_or_else(|why| error_line(&why)))?;
    }
    if has_failed { Err(Stop::quiet(1).into()) } else { Ok(()) }
}

/// Formats a group's topology. The error explains why there is none.
pub(super) fn shown(group: &DescribedGroup) -> Result<String, String> {
    let name = &group.group_id;
    group.topology_description.as_ref().map(text).ok_or_else(|| match group.topology_description_status {
        NOT_STORED => format!("No topology description is stored for streams group '{name}'."),
        ERROR => format!(
            "The broker failed to fetch the topology description for streams group '{name}'. See the broker logs for details."
        ),
        _ => format!("No topology description is available for streams group '{name}' (status: NOT_REQUESTED)."),
    })
}

/// Formats a topology like `Topology.describe()` of Kafka Streams.
fn text(topology: &TopologyDescription) -> String {
    let mut text = String::from("Topologies:\n");
    for part in &topology.subtopologies {
        let nodes: Vec<&Node> = part.nodes.iter().collect();
        text += &subtopology(&part.subtopology_id, &nodes);
    }
    for (id, store) in (topology.subtopologies.len()..).zip(&topology.global_stores) {
        let title = format!("{id} for global store (will not generate tasks)");
        text += &subtopology(&title, &[&store.source, &store.processor]);
    }
    text
}

fn subtopology(title: &str, nodes: &[&Node]) -> String {
    let mut text = format!("   Sub-topology: {title}\n");
    for node in nodes {
        let name = &node.name;
        let before = nodes.iter().filter(|other| other.successors.contains(name)).map(|other| &other.name);
        let (before, after) = (neighbours(before), neighbours(&node.successors));
        text += &match node.node_type {
            SOURCE => {
                format!("    Source: {name} (topics: [{}])\n      --> {after}\n", sorted(&node.source_topics))
            }
            SINK => {
                let topic = node.sink_topic.as_deref().unwrap_or("null");
                format!("    Sink: {name} (topic: {topic})\n      <-- {before}\n")
            }
            _ => {
                let stores = sorted(&node.stores);
                format!("    Processor: {name} (stores: [{stores}])\n      --> {after}\n      <-- {before}\n")
            }
        };
    }
    text + "\n"
}

fn sorted<'n>(names: impl IntoIterator<Item = &'n String>) -> String {
    let names: BTreeSet<&str> = names.into_iter().map(String::as_str).collect_btree();
    Vec::from_iter(names).join(", ")
}

fn neighbours<'n>(names: impl IntoIterator<Item = &'n String>) -> String {
    let names = sorted(names);
    if names.is_empty() { "none".to_owned() } else { names }
}
